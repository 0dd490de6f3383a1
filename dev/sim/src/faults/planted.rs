//! Bugs that can be planted in servers, disks and recipes to verify that the checks detect them.

use pinfold_server::environment::Fault;

use crate::Scenario;
use crate::world::disk::Defect;

/// A deliberate bug that can be enabled for a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bug(Planted);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Planted {
    Server(Fault),
    Disk(Defect),
    /// A failpoint in `core/recipes`, identified by its name.
    Recipes(&'static str),
    /// A failpoint in `core/recipes` that only a misbehaving worker triggers.
    Workers(&'static str),
    /// A failpoint in `core/recipes` that only affects late or lost replies, or keys.
    Submits(&'static str),
    /// A failpoint in `core/recipes` that only affects a full queue.
    Capacity(&'static str),
    /// A failpoint in `core/recipes` that only affects jobs with limits, links or retries.
    Jobs(&'static str),
    /// A failpoint in `core/recipes` that only affects assignments that share a multi.
    Drain(&'static str),
}

impl Bug {
    /// All available bugs, each with its command-line name and a description.
    pub const ALL: [(&'static str, Bug, &'static str); 97] = [
        (
            "ack-before-fsync",
            server(Fault::AckBeforeFsync),
            "a write is acknowledged before any server has synced it",
        ),
        (
            "ack-before-persist",
            server(Fault::AckBeforePersist),
            "a follower acknowledges entries to the leader before persisting them",
        ),
        (
            "read-before-own-write",
            server(Fault::ReadBeforeOwnWrite),
            "a read does not wait for earlier writes in the same session",
        ),
        (
            "deposed-expiry",
            server(Fault::DeposedExpiry),
            "a follower expires sessions based only on the activity that it has seen",
        ),
        (
            "watch-after-reply",
            server(Fault::WatchAfterReply),
            "a watch event is sent after the reply to the write that triggered it",
        ),
        (
            "truncate-committed",
            server(Fault::TruncateCommitted),
            "recovery truncates the last log entry",
        ),
        (
            "repeated-read-context",
            server(Fault::RepeatedReadContext),
            "a leader counts an old heartbeat response for a repeated read index request",
        ),
        (
            "stale-membership",
            server(Fault::StaleMembership),
            "a server that crashed while it stored two membership changes restarts without them",
        ),
        (
            "unconfirmed-lease",
            server(Fault::UnconfirmedLease),
            "a server keeps serving for as long as its link to the leader is open",
        ),
        (
            "lease-survives-pause",
            server(Fault::LeaseSurvivesPause),
            "a server that resumes from a pause keeps serving",
        ),
        (
            "control-behind-data",
            server(Fault::ControlBehindData),
            "heartbeats and their responses wait behind large writes",
        ),
        (
            "stall-restarts-timeouts",
            server(Fault::StallRestartsTimeouts),
            "a short stall of a server restarts all session timeouts",
        ),
        (
            "late-handshake",
            server(Fault::LateHandshake),
            "a handshake that its client has abandoned takes the session away later",
        ),
        (
            "early-disconnect",
            server(Fault::EarlyDisconnect),
            "a server closes all connections shortly after its lease has lapsed",
        ),
        (
            "blocking-syncs",
            server(Fault::BlockingSyncs),
            "a server neither sends nor answers heartbeats during a slow sync",
        ),
        (
            "fixed-election-timeout",
            server(Fault::FixedElectionTimeout),
            "a candidate does not wait for the votes of servers with slow disks",
        ),
        (
            "election-restarts-timeouts",
            server(Fault::ElectionRestartsTimeouts),
            "an election restarts the timeouts of sessions whose server is healthy",
        ),
        (
            "unconfirmed-leader",
            server(Fault::UnconfirmedLeader),
            "a server that has lost its disk gives a deposed leader a majority",
        ),
        (
            "found-beside-data",
            server(Fault::FoundBesideData),
            "new servers bootstrap an ensemble even though they can reach a server with data",
        ),
        (
            "members-by-list",
            server(Fault::MembersByList),
            "a server takes the membership from its own configuration file",
        ),
        (
            "vote-of-emptied",
            server(Fault::VoteOfEmptied),
            "a server that has lost its disk votes before it has caught up",
        ),
        (
            "commit-of-old-copy",
            server(Fault::CommitOfOldCopy),
            "a server on an old copy of its disk commits its own entries when a heartbeat arrives",
        ),
        (
            "lone-founder",
            server(Fault::LoneFounder),
            "a restored server acknowledges writes before the other voters have joined",
        ),
        (
            "vote-of-damaged",
            server(Fault::VoteOfDamaged),
            "a server takes a damaged end of its log for a torn write, and votes",
        ),
        (
            "discard-without-leader",
            server(Fault::DiscardWithoutLeader),
            "a damaged server sets its files aside without waiting for a leader",
        ),
        (
            "exit-during-repair",
            server(Fault::ExitDuringRepair),
            "a server whose repair lacks disk space exits instead of trying again",
        ),
        (
            "unnoticed-mount",
            disk(Defect::HidesMounts),
            "a server takes any volume that is mounted on its data directory for its own",
        ),
        (
            "disk-loses-syncs",
            disk(Defect::LosesSyncs),
            "syncing a file succeeds without making its data durable",
        ),
        (
            "disk-loses-names",
            disk(Defect::LosesNames),
            "syncing a directory does not persist created, renamed or removed files",
        ),
        (
            "disk-tears-tails",
            disk(Defect::TearsTails),
            "syncing a file skips its last write, which the next power loss can tear",
        ),
        (
            "disk-flips-bits",
            disk(Defect::FlipsBits),
            "the disk flips one bit in a random file on every restart",
        ),
        (
            "skip-owner-check",
            recipes("skip-owner-check"),
            "a client treats a claim as its own without checking which session owns it",
        ),
        (
            "resume-on-new-session",
            recipes("resume-on-new-session"),
            "a hold stays valid after its session ends, as if a new session inherited it",
        ),
        (
            "commit-without-check",
            recipes("commit-without-check"),
            "guarded writes and results are committed without checking the claim",
        ),
        (
            "move-bound-calls",
            recipes("move-bound-calls"),
            "renew_session moves the unsent calls of a recipe into the next session",
        ),
        (
            "guard-by-reused-name",
            recipes("guard-by-reused-name"),
            "the check of a queue item names the claim that the next consumer reuses",
        ),
        (
            "assume-absent",
            recipes("assume-absent"),
            "a contender concludes from a lost reply that its znode was not created",
        ),
        (
            "unpaced-reads",
            recipes("unpaced-reads"),
            "a cache sends its reads without a limit on their bytes",
        ),
        (
            "abandon-dropped",
            recipes("abandon-dropped"),
            "a cancelled acquisition or a dropped hold leaves its znode behind",
        ),
        (
            "give-up-on-read-only",
            recipes("give-up-on-read-only"),
            "a recipe does not retry a write that a read-only server has rejected",
        ),
        (
            "discard-overtaken-reads",
            recipes("discard-overtaken-reads"),
            "a cache discards a reply if the znode has changed again",
        ),
        (
            "schedule-without-version",
            recipes("schedule-without-version"),
            "a due job is submitted even if its schedule has changed since it was read",
        ),
        (
            "schedule-without-lead",
            recipes("schedule-without-lead"),
            "a master submits a due job without checking that it is still the leader",
        ),
        (
            "release-running-item",
            recipes("release-running-item"),
            "a partitioner releases a revoked item while its work is still running",
        ),
        (
            "start-without-hold",
            recipes("start-without-hold"),
            "a worker starts a job although the hold for one of its abilities has ended",
        ),
        (
            "move-running-shard",
            recipes("move-running-shard"),
            "a call of provide returns while a handler that needs its ability is still running",
        ),
        (
            "divide-evenly-alone",
            recipes("divide-evenly-alone"),
            "a member divides the items evenly although another member does not",
        ),
        (
            "retry-together",
            workers("retry-together"),
            "a master retries the jobs of a crashed worker next to each other",
        ),
        (
            "ignore-start-record",
            workers("ignore-start-record"),
            "a master reclaims a started job without counting the attempt",
        ),
        (
            "repeat-ordinary",
            workers("repeat-ordinary"),
            "a job runs before its start is recorded again after its worker has vanished",
        ),
        (
            "ordinary-only-attempt",
            workers("ordinary-only-attempt"),
            "a job with one attempt runs before its start is recorded",
        ),
        (
            "withdraw-ordinary",
            workers("withdraw-ordinary"),
            "the master withdraws an ordinary assignment from a live worker",
        ),
        (
            "overtake-rollback",
            Bug(Planted::Drain("overtake-rollback")),
            "later assignments overtake those of a multi that the server has rejected",
        ),
        (
            "record-whole-multi",
            Bug(Planted::Drain("record-whole-multi")),
            "a start record covers the assignments of a multi that have not arrived yet",
        ),
        (
            "free-revoked-slot",
            workers("free-revoked-slot"),
            "a worker frees the slot of a revoked job while its handler is still running",
        ),
        (
            "forget-running-tasks",
            jobs("forget-running-tasks"),
            "a new master does not count the running jobs of a limit key",
        ),
        (
            "forget-recent-starts",
            jobs("forget-recent-starts"),
            "a new master does not count the recent starts of a limit key",
        ),
        (
            "hide-revoked-handlers",
            jobs("hide-revoked-handlers"),
            "a worker does not report that the handler of a revoked job is still running",
        ),
        (
            "resend-unproven",
            Bug(Planted::Submits("resend-unproven")),
            "a submitter sends a job again because it cannot find it after a lost reply",
        ),
        (
            "trust-dangling-key",
            Bug(Planted::Submits("trust-dangling-key")),
            "a key whose job has been deleted blocks all later submissions",
        ),
        (
            "unguarded-key",
            Bug(Planted::Submits("unguarded-key")),
            "a late takeover, update or deletion of a key matches a key that was created again",
        ),
        (
            "skip-row-receipts",
            Bug(Planted::Submits("skip-row-receipts")),
            "a relay submits the rows of an outbox without receipts",
        ),
        (
            "ignore-receipt-epoch",
            Bug(Planted::Submits("ignore-receipt-epoch")),
            "a relay that has stood still submits rows whose receipts have been removed",
        ),
        (
            "trim-held-receipts",
            Bug(Planted::Submits("trim-held-receipts")),
            "a receipt is removed early although its row is still in the table",
        ),
        (
            "fill-quota",
            Bug(Planted::Capacity("fill-quota")),
            "submitters use the part of a quota that accepted jobs need",
        ),
        (
            "hide-ended-attempt",
            Bug(Planted::Capacity("hide-ended-attempt")),
            "a worker does not tell the master that an outcome is waiting for room",
        ),
        (
            "keep-whole-failure",
            Bug(Planted::Capacity("keep-whole-failure")),
            "a worker does not shorten a failure that has no room",
        ),
        (
            "ignore-inputs",
            jobs("ignore-inputs"),
            "the master assigns a job without waiting for its inputs",
        ),
        (
            "ignore-failed-input",
            jobs("ignore-failed-input"),
            "an input that has a dead letter is treated as unfinished",
        ),
        (
            "sort-inputs",
            jobs("sort-inputs"),
            "a worker passes the results of the inputs in the order of their IDs",
        ),
        (
            "ignore-pins",
            jobs("ignore-pins"),
            "retention deletes a result that an unfinished job needs",
        ),
        (
            "retry-alone",
            jobs("retry-alone"),
            "a retry does not revive the jobs that failed because of its job",
        ),
        (
            "skip-failure-task",
            jobs("skip-failure-task"),
            "a dead letter is created without its on_failure job",
        ),
        (
            "rerun-returned-handler",
            jobs("rerun-returned-handler"),
            "a retry runs a handler again that has returned an output",
        ),
        (
            "leave-receipts-open",
            jobs("leave-receipts-open"),
            "a handler can submit parts after its workflow has been cancelled",
        ),
        (
            "cancel-found-parts",
            jobs("cancel-found-parts"),
            "a workflow's cancellation includes the jobs that a handler has only found",
        ),
        (
            "retry-without-causes",
            jobs("retry-without-causes"),
            "a retry leaves out the inputs that have made its job fail",
        ),
        (
            "revive-cancelled",
            jobs("revive-cancelled"),
            "a retry revives a cancelled input that it was not asked for",
        ),
        (
            "drop-inputs-of-failed",
            jobs("drop-inputs-of-failed"),
            "retention deletes the inputs of a failed job",
        ),
        (
            "retry-ignores-key",
            jobs("retry-ignores-key"),
            "a retry revives a job beside another one with its key",
        ),
        (
            "retry-ignores-overlap",
            jobs("retry-ignores-overlap"),
            "a retry revives a job beside another run of its schedule",
        ),
        (
            "forget-function-controls",
            jobs("forget-function-controls"),
            "a new master ignores the pause and the limit of a function",
        ),
        ("retry-drops-limit", jobs("retry-drops-limit"), "a retry drops the limit of its job"),
        (
            "hide-cancelled-handlers",
            jobs("hide-cancelled-handlers"),
            "a retried job starts while its cancelled handler is running",
        ),
        (
            "after-needs-result",
            jobs("after-needs-result"),
            "after only works while the result of the input exists",
        ),
        (
            "skip-discards",
            jobs("skip-discards"),
            "a deleted job counts as done although it never succeeded",
        ),
        ("unordered-keys", jobs("unordered-keys"), "submits with one key overtake each other"),
        (
            "replay-renames",
            jobs("replay-renames"),
            "a replay gives a new ID in a queue with a workflow",
        ),
        (
            "cancel-deletes-assignment",
            jobs("cancel-deletes-assignment"),
            "a cancellation deletes the assignment of an App's worker while its handler runs",
        ),
        (
            "outage-ignores-successors",
            jobs("outage-ignores-successors"),
            "a cut-off worker continues a last attempt although another job can take its place",
        ),
        (
            "keep-spared-key",
            jobs("keep-spared-key"),
            "retention keeps the key of a result that another job needs",
        ),
        (
            "restart-replaced",
            jobs("restart-replaced"),
            "a job starts again although a later one has replaced it",
        ),
        (
            "declare-only-at-start",
            recipes("declare-only-at-start"),
            "an App's schedules stay as a canary has left them",
        ),
        (
            "ignore-inherited-limit",
            recipes("ignore-inherited-limit"),
            "a remote job is assigned without the limit of its task's definition",
        ),
        (
            "rename-restarts-schedule",
            recipes("rename-restarts-schedule"),
            "a schedule that gets another name forgets its last due time",
        ),
        (
            "restart-only-attempt",
            jobs("restart-only-attempt"),
            "a job with one attempt returns to the queue after its handler was interrupted",
        ),
        (
            "ignore-lingering-jobs",
            jobs("ignore-lingering-jobs"),
            "a retry is assigned while the handler of the last attempt is listed as lingering",
        ),
    ];

    /// Returns the bug called `name`, or `None` if there is no such bug.
    pub fn from_name(name: &str) -> Option<Bug> {
        Bug::ALL.iter().find(|(known, ..)| *known == name).map(|(_, bug, _)| *bug)
    }

    /// Returns the scenario that can trigger this bug.
    pub fn scenario(self) -> Scenario {
        match self.0 {
            Planted::Server(
                Fault::FoundBesideData | Fault::MembersByList | Fault::VoteOfEmptied,
            ) => Scenario::Lifecycle,
            Planted::Server(
                Fault::CommitOfOldCopy | Fault::LoneFounder | Fault::UnconfirmedLeader,
            ) => Scenario::Recovery,
            Planted::Server(
                Fault::VoteOfDamaged | Fault::DiscardWithoutLeader | Fault::ExitDuringRepair,
            )
            | Planted::Disk(Defect::HidesMounts) => Scenario::Damage,
            Planted::Server(_) => Scenario::Requests,
            Planted::Disk(_) => Scenario::Storage,
            Planted::Recipes(_) => Scenario::Recipes,
            Planted::Workers(_) => Scenario::Workers,
            Planted::Submits(_) => Scenario::Submits,
            Planted::Capacity(_) => Scenario::Capacity,
            Planted::Jobs(_) => Scenario::Jobs,
            Planted::Drain(_) => Scenario::Drain,
        }
    }

    pub(crate) fn server_fault(self) -> Option<Fault> {
        match self.0 {
            Planted::Server(fault) => Some(fault),
            _ => None,
        }
    }

    pub(crate) fn disk_defect(self) -> Option<Defect> {
        match self.0 {
            Planted::Disk(defect) => Some(defect),
            _ => None,
        }
    }

    pub(crate) fn is_failpoint(self, name: &str) -> bool {
        match self.0 {
            Planted::Recipes(own)
            | Planted::Workers(own)
            | Planted::Submits(own)
            | Planted::Capacity(own)
            | Planted::Jobs(own)
            | Planted::Drain(own) => own == name,
            Planted::Server(_) | Planted::Disk(_) => false,
        }
    }
}

const fn server(fault: Fault) -> Bug {
    Bug(Planted::Server(fault))
}

const fn disk(defect: Defect) -> Bug {
    Bug(Planted::Disk(defect))
}

const fn recipes(name: &'static str) -> Bug {
    Bug(Planted::Recipes(name))
}

const fn workers(name: &'static str) -> Bug {
    Bug(Planted::Workers(name))
}

const fn jobs(name: &'static str) -> Bug {
    Bug(Planted::Jobs(name))
}
