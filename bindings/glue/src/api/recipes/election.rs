//! Operations for leader election.

use super::{Arg, Default, Kind, Operation, Ordering, PARTICIPANT_DATA, PATH, RECIPE, opt};

pub(super) const LAYOUT: Arg = opt(
    "layout",
    Kind::ElectionLayout,
    Default::Variant("pinfold"),
    "The naming scheme for the candidates' znodes. Use another library's layout to share the \
     election with clients of that library.",
);

pub(super) const PRIORITY: Arg = opt(
    "priority",
    Kind::I32,
    Default::Number(-1),
    "The priority of this candidate, from 0 to 999. The default counts as 0. When leadership \
     becomes vacant, the waiting candidate with the highest priority is elected. Only the \
     `pinfold` layout supports priorities.",
);

pub(super) static OPERATIONS: &[Operation] = &[
    Operation {
        name: "election_campaign",
        doc: "Joins the election and waits until this client becomes the leader. Cancelling the \
              call withdraws the candidate. If leadership is lost, the returned handle emits a \
              `leadership_lost` event before the server can expire the session.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "hold",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_resign",
        doc: "Resigns leadership so that the next candidate can become the leader. If leadership \
              has been lost, the first call fails with `CLAIM_LOST`.",
        args: &[RECIPE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_terms",
        doc: "Returns a handle for campaigning repeatedly with `election_next_term`. The handle \
              survives session expiry, and each term starts with a new candidacy.",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, PRIORITY],
        result: "recipe",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_next_term",
        doc: "Resigns the previous term if it is still active, rejoins the election and waits \
              until this process becomes the leader. As with `election_campaign`, the returned \
              handle emits a `leadership_lost` event if the term is lost. Use `hold_write` for \
              writes during the term, because the term may belong to a different session than the \
              client's.",
        args: &[RECIPE],
        result: "hold",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_end_terms",
        doc: "Resigns the current term and withdraws from the election.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_leader",
        doc: "Returns the current leader, or null if there is no leader.",
        args: &[PATH, LAYOUT],
        result: "nullable_leader",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_candidates",
        doc: "Returns the leader, followed by the waiting candidates in order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_observe",
        doc: "Starts observing the election. The returned handle emits a `leader_changed` event \
              for the current leader and for each later change. A change replaces an earlier one \
              that has not been delivered, so a slow observer skips to the latest leader.",
        args: &[PATH, LAYOUT],
        result: "recipe",
        errors: &[],
        ordering: Ordering::Plain,
    },
    Operation {
        name: "election_ignore",
        doc: "Stops observing the election.",
        args: &[RECIPE],
        result: "done",
        errors: &["INVALID_HANDLE"],
        ordering: Ordering::Plain,
    },
];
