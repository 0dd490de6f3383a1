//! Operations on schedules, which submit jobs at recurring times.

use pinfold_recipes::{
    MissedTimes, Overlap, ScheduleDefinition, ScheduleStatus, Schedules, Timing, from_json,
};

use super::options::task_options;
use crate::api::{Arg, Default, Kind, Operation, SUBMIT_OPTIONS, arg, opt, with_submit_options};
use crate::enumeration::name_of;
use crate::invocation::Invocation;
use crate::operations::{Entry, ROOT};
use crate::running::{Ordering, Recipes};
use crate::value::{Field, Record};
use crate::{Error, Value};

/// The policies for handling a schedule's missed runs. The index of each policy is its
/// `missed_times` value in the API table.
const MISSED_POLICIES: [MissedTimes; 3] = [MissedTimes::Once, MissedTimes::All, MissedTimes::Skip];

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
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.schedules(&mut call)?.add(&definition(&mut call)?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "schedule_add_skip_overlap",
        doc: "Adds a schedule that skips a run while the job of its previous run is waiting, \
              running or waiting for a retry. A skipped run is not made up for later. In all other \
              respects, the schedule is like any other.",
        args: ADD_ARGS,
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.schedules(&mut call)?.add(&definition(&mut call)?.overlap(Overlap::Skip)).await?;
        Ok(Value::Done)
    })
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
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let declared: Vec<ScheduleDefinition> = from_json(call.text("schedules")?.as_bytes())?;
        let schedules = recipes.schedules(&mut call)?;
        schedules.declare_definitions(&call.strings("tasks")?, &declared).await?;
        Ok(Value::Done)
    })
    .without_method(),
    Operation {
        name: "schedule_list",
        doc: "Returns all schedules, sorted by name.",
        args: &[ROOT],
        result: "schedules",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let listed = recipes.schedules(&mut call)?.list().await?;
        Ok(Value::Records(listed.into_iter().map(record).collect()))
    }),
    Operation {
        name: "schedule_remove",
        doc: "Removes a schedule and returns whether it existed. Jobs that were already submitted \
              are not affected.",
        args: &[ROOT, SCHEDULE],
        result: "truth",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        Ok(Value::Bool(recipes.schedules(&mut call)?.remove(&call.text("schedule")?).await?))
    }),
    Operation {
        name: "schedule_pause",
        doc: "Pauses a schedule. The master submits no jobs for the schedule until it is resumed. \
              Fails with `NO_NODE` if the schedule does not exist.",
        args: &[ROOT, SCHEDULE],
        result: "done",
        errors: &["NO_NODE"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.schedules(&mut call)?.pause(&call.text("schedule")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "schedule_resume",
        doc: "Resumes a paused schedule. Runs that were due during the pause are skipped. Fails \
              with `NO_NODE` if the schedule does not exist.",
        args: &[ROOT, SCHEDULE],
        result: "done",
        errors: &["NO_NODE"],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.schedules(&mut call)?.resume(&call.text("schedule")?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "schedule_run",
        doc: "Submits the schedule's job immediately, in addition to the regular runs, and returns \
              the job's ID. Fails with `NO_NODE` if the schedule does not exist.",
        args: &[ROOT, SCHEDULE],
        result: "task",
        errors: &["NO_NODE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let job = recipes.schedules(&mut call)?.run(&call.text("schedule")?).await?;
        Ok(Value::Job(job.to_string()))
    }),
];

impl Recipes {
    fn schedules(&self, call: &mut Invocation) -> Result<Schedules, Error> {
        Ok(Schedules::new(self.session.clone(), &call.text("root")?))
    }
}

fn definition(call: &mut Invocation) -> Result<ScheduleDefinition, Error> {
    let cron = call.text("cron")?;
    let zone = call.text("zone")?;
    let timing = Timing::from_arguments(cron, zone, call.milliseconds("every_ms")?)?;
    let missed = usize::try_from(call.number("missed")?).ok();
    let missed = missed.and_then(|index| MISSED_POLICIES.get(index).copied()).unwrap_or_default();
    let definition = ScheduleDefinition::new(call.text("schedule")?, timing).missed(missed);
    Ok(definition.payload(call.bytes("payload")?).options(task_options(call)?))
}

fn record(status: ScheduleStatus) -> Record {
    let ScheduleStatus { name, schedule, is_paused, last_ms, next_ms } = status;
    let (cron, zone, every_ms) = match schedule.get_timing().clone() {
        Timing::Cron { cron, zone } => (cron, zone, 0),
        Timing::Every { every_ms } => (String::new(), String::new(), every_ms),
    };
    let missed = MISSED_POLICIES
        .iter()
        .position(|policy| *policy == schedule.get_missed())
        .unwrap_or_default();
    Record::new([
        ("name", Field::Text(name)),
        ("cron", Field::Text(cron)),
        ("zone", Field::Text(zone)),
        ("every_ms", Field::Long(i64::try_from(every_ms).unwrap_or(i64::MAX))),
        ("missed", Field::Text(name_of("missed_times", missed as i32).to_owned())),
        ("is_paused", Field::Bool(is_paused)),
        ("last_ms", Field::Long(last_ms.unwrap_or_default())),
        ("next_ms", Field::Long(next_ms.unwrap_or_default())),
        ("payload", Field::Bytes(schedule.get_payload().clone())),
    ])
}
