//! The list of recipes, and the arguments that several recipes share.

pub(super) mod app;
mod barrier;
mod claim;
mod election;
mod group;
pub(super) mod host;
mod lock;
mod master;
mod partitioner;
mod persistent_node;
mod queue;
mod retention;
mod schedule;
mod task_queue;
mod tree;
mod worker;

use super::operations::{PATH, arg, opt};
use super::{Arg, Default, Kind, Operation, OptionSet, Ordering, Recipe};

const ROOT: Arg = arg(
    "root",
    Kind::Path,
    "The root znode of the task queue. It is created if it does not exist.",
);
const RECIPE: Arg = arg("recipe", Kind::Recipe, "The handle of the running recipe.");
const TASK: Arg = arg("task", Kind::Text, "The ID of the job.");
const PARTICIPANT_DATA: Arg = opt(
    "data",
    Kind::Bytes,
    Default::Empty,
    "Data that other clients can read while this client is waiting or is the holder.",
);
const WAIT_MS: Arg = opt(
    "wait_ms",
    Kind::I64,
    Default::Number(-1),
    "The maximum time to wait, in milliseconds. 0 tries once without waiting, and -1 waits \
     indefinitely.",
);

pub(super) static OPTION_SETS: &[OptionSet] = &[OptionSet {
    name: "submit_options",
    doc: "Options that control the scheduling, retries and deadlines of a job. The leading master \
          enforces the deadlines. In a queue without a master, the clients that claim jobs enforce \
          them.",
    options: task_queue::SUBMIT_OPTIONS,
}];

pub(super) static RECIPES: &[Recipe] = &[
    Recipe {
        name: "election",
        doc: "Leader election among the clients that campaign at the same path.",
        operations: election::OPERATIONS,
    },
    Recipe {
        name: "lock",
        doc: "Locks, read-write locks and semaphores, granted in request order.",
        operations: lock::OPERATIONS,
    },
    Recipe {
        name: "barrier",
        doc: "Barriers that block clients until they are removed or until enough clients arrive.",
        operations: barrier::OPERATIONS,
    },
    Recipe {
        name: "counter",
        doc: "Shared counters that apply each update exactly once.",
        operations: barrier::COUNTER_OPERATIONS,
    },
    Recipe {
        name: "group",
        doc: "Groups that track their live members, each with its own data and capacity.",
        operations: group::OPERATIONS,
    },
    Recipe {
        name: "cache",
        doc: "Caches that keep a local copy of a znode or subtree and report changes.",
        operations: group::CACHE_OPERATIONS,
    },
    Recipe {
        name: "tree",
        doc: "Recursive operations that create a path, or delete or copy a subtree.",
        operations: tree::OPERATIONS,
    },
    Recipe {
        name: "persistent_node",
        doc: "Persistent nodes, which recreate a znode whenever it disappears.",
        operations: persistent_node::OPERATIONS,
    },
    Recipe {
        name: "partitioner",
        doc: "Partitioners, which assign each item to one live member of a group at a time.",
        operations: partitioner::OPERATIONS,
    },
    Recipe {
        name: "queue",
        doc: "FIFO and priority queues that deliver each item to one consumer.",
        operations: queue::OPERATIONS,
    },
    Recipe {
        name: "locking_queue",
        doc: "Locking queues, which keep each item until a consumer completes it.",
        operations: queue::LOCKING_OPERATIONS,
    },
    Recipe {
        name: "task_queue",
        doc: "Task queues, in which every job ends with one result or one dead letter.",
        operations: task_queue::OPERATIONS,
    },
    Recipe {
        name: "retention",
        doc: "Retention of the results and dead letters of a task queue.",
        operations: retention::OPERATIONS,
    },
    Recipe {
        name: "schedule",
        doc: "Schedules that submit jobs to a task queue at recurring times.",
        operations: schedule::OPERATIONS,
    },
    Recipe {
        name: "claim",
        doc: "Claims, which let clients take jobs from a task queue without a master.",
        operations: claim::OPERATIONS,
    },
    Recipe {
        name: "master",
        doc: "Masters, which assign the jobs of a task queue to workers.",
        operations: master::OPERATIONS,
    },
    Recipe {
        name: "worker",
        doc: "Workers, which process the jobs that a master assigns to them.",
        operations: worker::OPERATIONS,
    },
];
