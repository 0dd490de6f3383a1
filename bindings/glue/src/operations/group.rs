//! Operations on groups.

use pinfold_client as core;
use pinfold_recipes::{Group, GroupEvent, Member, Members, Membership};

use crate::api::{Default as DefaultValue, Kind, Operation, PATH, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE};
use crate::running::{Ordering, Recipe, Recipes};
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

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
                DefaultValue::Empty,
                "Data that other clients can read about this member.",
            ),
            opt(
                "capacity",
                Kind::U32,
                DefaultValue::Number(1),
                "The amount of work that this member can take, relative to the other members.",
            ),
        ],
        result: "hold",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let id = call.text("id")?;
        let data = call.bytes("data")?;
        let capacity = call.u32("capacity")?;
        let membership = recipes.group(&mut call)?.join(&id, data, capacity).await?;
        let record = Record::new([
            ("recipe", Field::Handle(call.ticket)),
            ("token", Field::Long(membership.token())),
            ("path", Field::Text(membership.path().to_owned())),
        ]);
        recipes.register(call.ticket, membership);
        Ok(Value::Record(record))
    }),
    Operation {
        name: "group_update",
        doc: "Replaces the data of this member. Calls that wait for an earlier one share one write \
              of the newest data. Fails with `CLAIM_LOST` if the membership has been lost.",
        args: &[HANDLE, arg("data", Kind::Bytes, "The new data, which other clients can read.")],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let data = call.bytes("data")?;
        let update = async |membership: &Membership| membership.update(data).await;
        recipes.find::<Membership>(recipe)?.write(recipe, update).await??;
        Ok(Value::Done)
    })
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.release::<Membership>(call.ticket, call.handle()?).await
    })
    .methods(&["Membership.leave"])
    .ends_handle(),
    Operation {
        name: "group_members",
        doc: "Returns the members of a group, sorted by ID.",
        args: &[PATH],
        result: "members",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let record = |member: Member| {
            Record::new([
                ("id", Field::Text(member.id)),
                ("data", Field::Bytes(member.data)),
                ("capacity", Field::Int(member.capacity)),
                ("token", Field::Long(member.token)),
            ])
        };
        let members = recipes.group(&mut call)?.members().await?;
        Ok(Value::Records(members.into_iter().map(record).collect()))
    }),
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let members = recipes.group(&mut call)?.watch()?;
        Ok(recipes.register(call.ticket, members))
    })
    .needs_listener(),
    Operation {
        name: "group_ignore",
        doc: "Stops watching the group.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| recipes.stop::<Members>(call.handle()?).await)
    .methods(&["Members.close"])
    .in_node(&["EventStream.close"])
    .ends_handle(),
];

impl Recipe for Membership {
    const DESCRIPTION: &'static str = "a group membership";
    const ENDS_ON_LOSS: bool = true;

    fn is_held(&self) -> bool {
        self.is_member()
    }

    async fn next(&self) -> Option<RecipeEvent> {
        let reason = self.lost().await;
        Some(RecipeEvent { reason, ..RecipeEvent::of(RecipeEventKind::Lost) })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.leave().await
    }
}

impl Recipe for Members {
    const DESCRIPTION: &'static str = "a group watch";

    async fn next(&self) -> Option<RecipeEvent> {
        let member = |kind, member: Member| RecipeEvent {
            worker: member.id,
            payload: member.data,
            token: member.token,
            attempt: member.capacity,
            ..RecipeEvent::of(kind)
        };
        let event = tokio::select! {
            biased;
            () = self.renewed() => return Some(RecipeEvent::of(RecipeEventKind::SessionRenewed)),
            event = Members::next(self) => event?,
        };
        Some(match event {
            GroupEvent::Joined(joined) => member(RecipeEventKind::MemberJoined, joined),
            GroupEvent::Updated(updated) => member(RecipeEventKind::MemberUpdated, updated),
            GroupEvent::Left { id } => {
                RecipeEvent { worker: id, ..RecipeEvent::of(RecipeEventKind::MemberLeft) }
            }
            GroupEvent::Initialized => RecipeEvent::of(RecipeEventKind::Initialized),
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.error().map_or(Ok(()), Err)
    }
}

impl Recipes {
    fn group(&self, call: &mut Invocation) -> Result<Group, Error> {
        Ok(Group::new(self.session.clone(), &call.text("path")?))
    }
}
