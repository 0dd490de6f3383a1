//! Maps the operations of the API table to the hand-written classes of Python and Node.
//!
//! `examples/guides/test_reference.py` checks that each name exists.

use crate::node::camel;

/// The prefixes of operations, each with the class that has those operations as methods.
const CLASSES: &[(&str, &str)] = &[
    ("barrier_", "Barrier"),
    ("cache_", "TreeCache"),
    ("claim_", "Claim"),
    ("client_", "Client"),
    ("counter_", "Counter"),
    ("double_barrier_", "DoubleBarrier"),
    ("election_", "LeaderElection"),
    ("group_", "Group"),
    ("hold_", "Hold"),
    ("lock_", "Lock"),
    ("locking_queue_", "LockingQueue"),
    ("master_", "Master"),
    ("partitioner_", "Partitioner"),
    ("persistent_node_", "PersistentNode"),
    ("queue_", "Queue"),
    ("read_write_lock_", "ReadWriteLock"),
    ("schedule_", "Schedules"),
    ("semaphore_", "Semaphore"),
    ("task_queue_", "TaskQueue"),
    ("worker_", "Worker"),
];

/// The operations that do not follow [`CLASSES`], each with its names in Python and in Node.
const EXCEPTIONS: &[(&str, &[&str], &[&str])] = &[
    ("cache_start", &["tree_cache"], &["TreeCache.start"]),
    ("cache_stop", &["TreeCache.close"], &["TreeCache.close"]),
    ("double_barrier_leave", &["Round.leave"], &["Round.leave"]),
    ("election_ignore", &["Observer.close"], &["EventStream.close"]),
    ("election_resign", &["Leadership.resign"], &["Leadership.resign"]),
    ("group_ignore", &["Members.close"], &["EventStream.close"]),
    ("group_leave", &["Membership.leave"], &["Membership.leave"]),
    ("group_update", &["Membership.update"], &["Membership.update"]),
    ("locking_queue_complete", &["Consumption.complete"], &["Consumption.complete"]),
    ("partitioner_start", &["partitioner"], &["Partitioner.start"]),
    ("persistent_node_start", &["persistent_node"], &["PersistentNode.start"]),
    ("queue_put", &["Queue.put", "PriorityQueue.put"], &["Queue.put", "PriorityQueue.put"]),
    (
        "queue_put_many",
        &["Queue.put_many", "PriorityQueue.put_many"],
        &["Queue.putMany", "PriorityQueue.putMany"],
    ),
    (
        "read_write_lock_acquire",
        &["ReadWriteLock.acquire_read", "ReadWriteLock.acquire_write"],
        &["ReadWriteLock.read", "ReadWriteLock.write"],
    ),
    ("schedule_add_skip_overlap", &["Schedules.add"], &["Schedules.add"]),
    ("task_queue_ignore", &["Results.close"], &["EventStream.close"]),
    ("task_queue_submit_many_keyed", &["TaskQueue.submit_many"], &["TaskQueue.submitMany"]),
    ("tree_copy", &["copy_tree"], &["copyTree"]),
    ("tree_delete", &["delete_tree"], &["deleteTree"]),
    ("tree_ensure", &["ensure_path"], &["ensurePath"]),
    ("tree_put", &["put_data"], &["putData"]),
];

/// The operations without a method in Python and Node, where an iterator, a handler or an App does
/// their work.
const IMPLICIT: &[&str] = &[
    "election_end_terms",
    "election_next_term",
    "schedule_declare",
    "task_queue_dead_letters_of",
    "task_queue_last_progress",
    "task_queue_limit_events",
    "worker_complete",
    "worker_fail",
    "worker_progress",
    "worker_release",
    "worker_retry",
];

/// The operations that Python and Node reach through an option of another operation's method.
const VARIANTS: &[&str] = &["schedule_add_skip_overlap", "task_queue_submit_many_keyed"];

/// Returns the heading for the C function `pinfold_{function}`. As in the guides, that is its name
/// in Python, if it has one of its own.
pub(super) fn heading(function: &str) -> String {
    if IMPLICIT.contains(&function) || VARIANTS.contains(&function) {
        return format!("`pinfold_{function}`");
    }
    let (python, _) = python_and_node(function);
    format!("`{python}`")
}

/// Returns a line with the names of the C function `pinfold_{function}` in each language.
pub(super) fn in_each_language(function: &str) -> String {
    if IMPLICIT.contains(&function) {
        return format!("C: `pinfold_{function}`");
    }
    let (python, node) = python_and_node(function);
    format!("Python: `{python}` · Node: `{node}` · C: `pinfold_{function}`")
}

fn python_and_node(function: &str) -> (String, String) {
    if let Some((_, python, node)) = EXCEPTIONS.iter().find(|(name, ..)| *name == function) {
        return (python.join("`, `"), node.join("`, `"));
    }
    for (prefix, class) in CLASSES {
        if let Some(method) = function.strip_prefix(prefix) {
            return (format!("{class}.{method}"), format!("{class}.{}", camel(method)));
        }
    }
    panic!("{function} has no name in Python and Node; add it to {}", file!());
}
