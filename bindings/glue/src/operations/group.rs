//! Operations on groups.

use crate::api::{Default, Kind, Operation, PATH, arg, opt};
use crate::operations::{Entry, HANDLE, Ordering};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "group_join",
        doc: "Joins a group. The membership lasts until the client leaves or its session \
              ends.{events: If the membership is lost, the {loss:returned handle emits a `lost` \
              event}.} If another member has the same ID, the call waits until that member is \
              gone, even if it belongs to this client.",
        args: &[
            PATH,
            arg("id", Kind::Text, "The ID of this member, which must be unique within the group."),
            opt(
                "data",
                Kind::Bytes,
                Default::Empty,
                "Data that other clients can read about this member.",
            ),
            opt(
                "capacity",
                Kind::U32,
                Default::Number(1),
                "The amount of work that this member can take, relative to the other members.",
            ),
        ],
        result: "hold",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "group_update",
        doc: "Replaces the data of this member. Calls that wait for an earlier one share one write \
              of the newest data. Fails with `CLAIM_LOST` if the membership has been lost.",
        args: &[HANDLE, arg("data", Kind::Bytes, "The new data, which other clients can read.")],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Membership.update"]),
    Operation {
        name: "group_leave",
        doc: "Leaves the group. Once the call completes, other clients do not see this client as a \
              member. If the membership has been lost, the first call fails with `CLAIM_LOST`. If \
              another client deletes the member's znode during the call, the call can delete the \
              znode of the next member with that ID.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Membership.leave"])
    .ends_handle(),
    Operation {
        name: "group_members",
        doc: "Returns the members of a group, sorted by ID.",
        args: &[PATH],
        result: "members",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "group_watch",
        doc: "Starts watching a group.{events: The returned {handle} {emits} `member_joined` for \
              each current member, then `initialized`, and then `member_joined`, `member_updated` \
              or `member_left` for each change.} No change is missed, even if the connection is \
              lost.{events: When the watch continues in a new session, the {handle} {emits} \
              `session_renewed`.} That event and `initialized` have an empty `member`.",
        args: &[PATH],
        result: "recipe",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .needs_listener(),
    Operation {
        name: "group_ignore",
        doc: "Stops watching the group.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Members.close"])
    .in_node(&["EventStream.close"])
    .ends_handle(),
];
