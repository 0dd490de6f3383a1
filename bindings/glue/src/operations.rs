//! The operations of the recipes.
//!
//! Each operation has one [`Entry`] with its declaration, from which the SDKs are generated, and
//! its function. A function takes the arguments from its call by name.

mod barrier;
mod cache;
mod call;
mod counter;
mod election;
mod entry;
mod group;
mod jobs;
mod lock;
mod locking_queue;
mod partitioner;
mod persistent_node;
mod queue;
mod tree;
mod view;

pub use call::RecipeCall;
pub use entry::{Entry, Methods};
pub(crate) use jobs::options::task_options;
pub(crate) use jobs::records::described;
use serde::Serialize;

use crate::api::{Arg, Default, Kind, arg, opt};

/// A group of high-level operations that are built from session requests.
///
/// Many recipe operations return a handle to a recipe that keeps running in the background.
#[derive(Debug, Serialize)]
pub struct Recipe {
    /// The name in snake case. Most of the recipe's operations use it as a prefix.
    pub name: &'static str,
    /// A one-line summary, which is also the title of the recipe's section in the C header.
    pub doc: &'static str,
    /// The class that has the recipe's operations in Python and Node. See [`Methods::Derived`].
    #[serde(skip)]
    pub class: Option<&'static str>,
    /// The recipe's operations, in documentation order.
    pub operations: &'static [Entry],
}

const ROOT: Arg = arg(
    "root",
    Kind::Path,
    "The root znode of the task queue. It is created if it does not exist.",
);
const HANDLE: Arg = arg("recipe", Kind::Recipe, "The handle of the running recipe.");
const JOB_ID: Arg = arg("task", Kind::Text, "The ID of the job.");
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

pub(crate) static RECIPES: &[Recipe] = &[
    Recipe {
        name: "election",
        doc: "Leader election among the clients that campaign at the same path.",
        class: Some("LeaderElection"),
        operations: election::OPERATIONS,
    },
    Recipe {
        name: "lock",
        doc: "Locks, read-write locks and semaphores, granted in request order.",
        class: Some("Lock"),
        operations: lock::OPERATIONS,
    },
    Recipe {
        name: "barrier",
        doc: "Barriers that block clients until they are removed or until enough clients arrive.",
        class: Some("Barrier"),
        operations: barrier::OPERATIONS,
    },
    Recipe {
        name: "counter",
        doc: "Shared counters that apply each update exactly once.",
        class: Some("Counter"),
        operations: counter::OPERATIONS,
    },
    Recipe {
        name: "group",
        doc: "Groups that track their live members, each with its own data and capacity.",
        class: Some("Group"),
        operations: group::OPERATIONS,
    },
    Recipe {
        name: "cache",
        doc: "Caches that keep a local copy of a znode or subtree and report changes.",
        class: Some("TreeCache"),
        operations: cache::OPERATIONS,
    },
    Recipe {
        name: "tree",
        doc: "Recursive operations that create a path, or delete or copy a subtree.",
        class: None,
        operations: tree::OPERATIONS,
    },
    Recipe {
        name: "persistent_node",
        doc: "Persistent nodes, which recreate a znode whenever it disappears.",
        class: Some("PersistentNode"),
        operations: persistent_node::OPERATIONS,
    },
    Recipe {
        name: "partitioner",
        doc: "Partitioners, which assign each item to one live member of a group at a time.",
        class: Some("Partitioner"),
        operations: partitioner::OPERATIONS,
    },
    Recipe {
        name: "queue",
        doc: "FIFO and priority queues that deliver each item to one consumer.",
        class: Some("Queue"),
        operations: queue::OPERATIONS,
    },
    Recipe {
        name: "locking_queue",
        doc: "Locking queues, which keep each item until a consumer completes it.",
        class: Some("LockingQueue"),
        operations: locking_queue::OPERATIONS,
    },
    Recipe {
        name: "task_queue",
        doc: "Task queues, in which every job ends with one result or one dead letter.",
        class: Some("TaskQueue"),
        operations: jobs::task_queue::OPERATIONS,
    },
    Recipe {
        name: "retention",
        doc: "Retention of the results and dead letters of a task queue.",
        class: Some("TaskQueue"),
        operations: jobs::retention::OPERATIONS,
    },
    Recipe {
        name: "schedule",
        doc: "Schedules that submit jobs to a task queue at recurring times.",
        class: Some("Schedules"),
        operations: jobs::schedule::OPERATIONS,
    },
    Recipe {
        name: "claim",
        doc: "Claims, which let clients take jobs from a task queue without a master.",
        class: Some("Claim"),
        operations: jobs::claim::OPERATIONS,
    },
    Recipe {
        name: "master",
        doc: "Masters, which assign the jobs of a task queue to workers.",
        class: Some("Master"),
        operations: jobs::master::OPERATIONS,
    },
    Recipe {
        name: "worker",
        doc: "Workers, which process the jobs that a master assigns to them.",
        class: Some("Worker"),
        operations: jobs::worker::OPERATIONS,
    },
];

/// The operations that are private to the SDKs. No generator lists them, so they have no C symbol
/// and can change with any release.
static PRIVATE: &[&[Entry]] = &[
    jobs::task::OPERATIONS,
    jobs::job::OPERATIONS,
    jobs::app::OPERATIONS,
    jobs::relay::OPERATIONS,
    jobs::worker::host::OPERATIONS,
    election::run::OPERATIONS,
    partitioner::run::OPERATIONS,
    view::OPERATIONS,
];

/// Returns the private and the public operations.
pub(crate) fn entries() -> impl Iterator<Item = &'static Entry> {
    let public = RECIPES.iter().map(|recipe| recipe.operations);
    PRIVATE.iter().copied().chain(public).flatten()
}

pub(crate) fn find(name: &str) -> Option<&'static Entry> {
    entries().find(|entry| entry.name == name)
}
