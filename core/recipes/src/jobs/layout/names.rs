//! The names of the children of a queue's root. The parent module describes their contents.

pub(super) const MASTER: &str = "master";
pub(super) const WORKERS: &str = "workers";
pub(super) const JOBS: &str = "tasks";
pub(super) const ASSIGN: &str = "assign";
pub(super) const RESULTS: &str = "results";
pub(super) const DEAD: &str = "dead";
pub(super) const PROGRESS: &str = "progress";
pub(super) const KEYS: &str = "keys";
pub(super) const SUBMITTERS: &str = "submitters";
pub(super) const RECEIPTS: &str = "receipts";
pub(super) const OUTBOX: &str = "outbox";
pub(super) const SCHEDULES: &str = "schedules";
pub(super) const RETIRED: &str = "retired";
pub(super) const LIMITS: &str = "limits";
pub(super) const PAUSED: &str = "paused";
pub(super) const CONTROLS: &str = "functions";
pub(super) const ALIASES: &str = "aliases";
pub(super) const RETENTION: &str = "retention";
pub(super) const VERSIONS: &str = "versions";
pub(super) const RESTING: &str = "resting";
pub(super) const KEEP_IDS: &str = "keep-ids";
// No client uses these two, but stored queues can have them.
const SCOUT: &str = "scout";
const STANDBY: &str = "standby";

/// The children by which a queue is recognized, because every queue has them.
pub(crate) const QUEUE_MARKS: [&str; 4] = [ASSIGN, JOBS, MASTER, WORKERS];

/// The other children that can have children of their own.
pub(crate) const OTHER_PARENTS: [&str; 15] = [
    DEAD, CONTROLS, KEYS, LIMITS, OUTBOX, PROGRESS, RECEIPTS, RESTING, RESULTS, RETIRED, SCHEDULES,
    SCOUT, STANDBY, SUBMITTERS, VERSIONS,
];
