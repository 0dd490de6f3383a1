//! Operations on the master, which assigns jobs to workers.

use crate::api::{Default, Kind, Operation, arg, opt};
use crate::operations::{Entry, HANDLE, JOB_ID, Ordering, ROOT};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "master_start",
        doc: "Starts a master, which campaigns for leadership of a task queue. While it is the \
              leader, the master assigns waiting jobs to workers.{events: The master runs until it \
              is stopped, and the returned {handle} {emits} events about its activity.}",
        args: &[
            ROOT,
            arg("id", Kind::Text, "The ID of this master. If empty, a unique ID is generated."),
            opt(
                "max_attempts",
                Kind::U32,
                Default::Number(3),
                "The maximum number of attempts for jobs that do not set their own limit.",
            ),
            opt(
                "strategy",
                Kind::AssignmentStrategy,
                Default::Variant("least_loaded"),
                "The strategy for choosing a worker for each job.",
            ),
            opt(
                "keep_results_ms",
                Kind::I64,
                Default::Number(0),
                "The age at which the master deletes a result, in milliseconds. 0 keeps results \
                 forever.",
            ),
            opt(
                "keep_dead_ms",
                Kind::I64,
                Default::Number(0),
                "The age at which the master deletes a dead letter, in milliseconds. 0 keeps dead \
                 letters forever.",
            ),
            opt(
                "max_results",
                Kind::U32,
                Default::Number(0),
                "The number of results above which the master deletes the oldest, whatever their \
                 age. 0 means no limit.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "master_assign",
        doc: "Chooses the worker for a job, in response to a `worker_wanted` event from a master \
              that uses the `own` strategy. It is safe to respond late. If the worker has left or \
              is full by then, the master emits the event again. If the job is gone, the call has \
              no effect.",
        args: &[
            HANDLE,
            JOB_ID,
            opt(
                "worker",
                Kind::Text,
                Default::Empty,
                "The ID of one of the workers listed in the event. If empty, the job waits until \
                 one of those workers changes or a new worker becomes available.",
            ),
        ],
        result: "done",
        errors: &["INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "master_stop",
        doc: "Stops the master, which resigns if it is the leader. Succeeds if the master has \
              already stopped.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .ordered(Ordering::Plain)
    .ends_handle(),
];
