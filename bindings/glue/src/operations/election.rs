//! Operations for leader election.

pub(crate) mod run;

use crate::api::{Arg, Default, Kind, Operation, PATH, opt};
use crate::operations::{Entry, HANDLE, Ordering, PARTICIPANT_DATA};

pub(crate) const LAYOUT: Arg = opt(
    "layout",
    Kind::ElectionLayout,
    Default::Variant("pinfold"),
    "The naming scheme for the candidates' znodes. Use another library's layout to share the \
     election with clients of that library.",
);

pub(crate) const PRIORITY: Arg = opt(
    "priority",
    Kind::I32,
    Default::Number(-1),
    "The priority of this candidate, from 0 to 999. The default counts as 0. When leadership \
     becomes vacant, the waiting candidate with the highest priority is elected. Only the \
     `pinfold` layout supports priorities.",
);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "election_campaign",
        doc: "Joins the election and waits until this client becomes the leader. Cancelling the \
              call withdraws the candidate.{events: If leadership is lost, the {loss:returned \
              handle emits a `leadership_lost` event} before the server can expire the session.}",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "hold",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_resign",
        doc: "Resigns leadership so that the next candidate can become the leader. If leadership \
              has been lost, the first call fails with `CLAIM_LOST`.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Leadership.resign"])
    .ends_handle(),
    Operation {
        name: "election_terms",
        doc: "Returns a handle for campaigning repeatedly with `election_next_term`. The handle \
              survives session expiry, and each term starts with a new candidacy.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "recipe",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_next_term",
        doc: "Resigns the previous term if it is still active, rejoins the election and waits \
              until this process becomes the leader.{events: As with `election_campaign`, the \
              {loss:returned handle emits a `leadership_lost` event} if the term is lost.} Use \
              `hold_write` for writes during the term, because the term may belong to a different \
              session than the client's.",
        args: &[HANDLE],
        result: "hold",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "election_end_terms",
        doc: "Resigns the current term and withdraws from the election.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .without_method()
    .ends_handle(),
    Operation {
        name: "election_leader",
        doc: "Returns the current leader, or {null} if there is no leader.",
        args: &[PATH, LAYOUT],
        result: "nullable_leader",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_candidates",
        doc: "Returns the leader, followed by the waiting candidates in order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "election_observe",
        doc: "Starts observing the election.{events: The returned {handle} {emits} a \
              `leader_changed` event for the current leader and for each later change.} A change \
              replaces an earlier one that has not been delivered, so a slow observer skips to the \
              latest leader.",
        args: &[PATH, LAYOUT],
        result: "recipe",
        errors: &[],
    }
    .ordered(Ordering::Plain)
    .needs_listener(),
    Operation {
        name: "election_ignore",
        doc: "Stops observing the election.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .methods(&["Observer.close"])
    .in_node(&["EventStream.close"])
    .ends_handle(),
];
