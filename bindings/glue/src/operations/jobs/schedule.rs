//! Operations on schedules, which submit jobs at recurring times.

use crate::api::{Arg, Default, Kind, Operation, SUBMIT_OPTIONS, arg, opt, with_submit_options};
use crate::operations::{Entry, Ordering, ROOT};

const SCHEDULE: Arg =
    arg("schedule", Kind::Text, "The name of the schedule. It must not contain a slash.");

const ADD_ARGS: &[Arg] = &with_submit_options::<7, { 7 + SUBMIT_OPTIONS.len() }>([
    ROOT,
    SCHEDULE,
    arg("payload", Kind::Bytes, "The payload of each job, up to 500,000 bytes."),
    opt(
        "cron",
        Kind::Text,
        Default::Empty,
        "A cron expression with five fields (minute, hour, day of month, month and day of week), \
         or one of `@hourly`, `@daily`, `@weekly`, `@monthly` and `@yearly`. Leave this empty when \
         using `every_ms`.",
    ),
    opt(
        "zone",
        Kind::Text,
        Default::Empty,
        "The time zone for `cron`, such as `Europe/Berlin`. If empty, the schedule uses UTC.",
    ),
    opt(
        "every_ms",
        Kind::I64,
        Default::Number(0),
        "The interval between jobs, in milliseconds. Must be at least 100, or 0 when using `cron`.",
    ),
    opt(
        "missed",
        Kind::MissedTimes,
        Default::Variant("once"),
        "The policy for runs that were missed because no master was available.",
    ),
]);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "schedule_add",
        doc: "Adds a schedule that is timed by either `cron` or `every_ms`. The leading master \
              submits one job each time the schedule is due. Adding an identical schedule again \
              has no effect, so a program can add its schedules each time it starts. A different \
              definition replaces the existing schedule of that name. Scheduled jobs cannot use \
              `delay_ms` or `not_before_ms`, and can have a `key` only if `key_until` is \
              `finished`.",
        args: ADD_ARGS,
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "schedule_add_skip_overlap",
        doc: "Adds a schedule that skips a run while the job of its previous run is waiting, \
              running or waiting for a retry. A skipped run is not made up for later. In all other \
              respects, the schedule is like any other.",
        args: ADD_ARGS,
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch)
    .option_of("Schedules.add"),
    Operation {
        name: "schedule_declare",
        doc: "Stores the schedules that a worker declares for its tasks, and removes schedules \
              that were declared earlier for these tasks and are missing from the list. An \
              unchanged schedule keeps its due times. A schedule that was added in another way is \
              never changed or removed. Many workers can make this call at the same time.",
        args: &[
            ROOT,
            arg("tasks", Kind::TextList, "The names of the worker's handlers."),
            arg(
                "schedules",
                Kind::Text,
                "A JSON array with one object for each schedule. An object has the fields `name`, \
                 `task`, `payload` (a string), and `cron` or `every_ms`. It can also have `zone`, \
                 `missed`, `skip_overlap`, and the submit options in the object `options`.",
            ),
        ],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Plain)
    .without_method(),
    Operation {
        name: "schedule_list",
        doc: "Returns all schedules, sorted by name.",
        args: &[ROOT],
        result: "schedules",
        errors: &[],
    }
    .ordered(Ordering::Plain),
    Operation {
        name: "schedule_remove",
        doc: "Removes a schedule and returns whether it existed. Jobs that were already submitted \
              are not affected.",
        args: &[ROOT, SCHEDULE],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "schedule_pause",
        doc: "Pauses a schedule. The master submits no jobs for the schedule until it is resumed. \
              Fails with `NO_NODE` if the schedule does not exist.",
        args: &[ROOT, SCHEDULE],
        result: "done",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "schedule_resume",
        doc: "Resumes a paused schedule. Runs that were due during the pause are skipped. Fails \
              with `NO_NODE` if the schedule does not exist.",
        args: &[ROOT, SCHEDULE],
        result: "done",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Switch),
    Operation {
        name: "schedule_run",
        doc: "Submits the schedule's job immediately, in addition to the regular runs, and returns \
              the job's ID. Fails with `NO_NODE` if the schedule does not exist.",
        args: &[ROOT, SCHEDULE],
        result: "task",
        errors: &["NO_NODE"],
    }
    .ordered(Ordering::Plain),
];
