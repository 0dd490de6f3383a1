//! Operations on the schedules of a task queue.

use pinfold_recipes::{
    MissedTimes, Overlap, ScheduleDefinition, ScheduleStatus, Schedules, Timing, from_json,
};

use super::{Recipes, not_implemented};
use crate::enumeration::name_of;
use crate::invocation::Invocation;
use crate::operations::jobs::options::task_options;
use crate::value::{Field, Record};
use crate::{Error, Value};

/// The policies for handling a schedule's missed runs. The index of each policy is its
/// `missed_times` value in the API table.
const MISSED_POLICIES: [MissedTimes; 3] = [MissedTimes::Once, MissedTimes::All, MissedTimes::Skip];

impl Recipes {
    pub(super) async fn run_schedule(
        &self,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        let schedules = Schedules::new(self.session.clone(), &call.text("root")?);
        let has_name = !matches!(verb, "list" | "declare");
        let name = if has_name { call.text("schedule")? } else { String::new() };
        match verb {
            "declare" => {
                let declared: Vec<ScheduleDefinition> =
                    from_json(call.text("schedules")?.as_bytes())?;
                schedules.declare_definitions(&call.strings("tasks")?, &declared).await?;
            }
            "add" => schedules.add(&definition(name, &mut call)?).await?,
            "add_skip_overlap" => {
                let definition = definition(name, &mut call)?.overlap(Overlap::Skip);
                schedules.add(&definition).await?;
            }
            "pause" => schedules.pause(&name).await?,
            "resume" => schedules.resume(&name).await?,
            "remove" => return Ok(Value::Bool(schedules.remove(&name).await?)),
            "run" => return Ok(Value::Task(schedules.run(&name).await?.to_string())),
            "list" => {
                let listed = schedules.list().await?;
                return Ok(Value::Records(listed.into_iter().map(record).collect()));
            }
            _ => return Err(not_implemented(&call)),
        }
        Ok(Value::Done)
    }
}

fn definition(name: String, call: &mut Invocation) -> Result<ScheduleDefinition, Error> {
    let cron = call.text("cron")?;
    let zone = call.text("zone")?;
    let timing = Timing::from_arguments(cron, zone, call.milliseconds("every_ms")?)?;
    let missed = usize::try_from(call.number("missed")?).ok();
    let missed = missed.and_then(|index| MISSED_POLICIES.get(index).copied()).unwrap_or_default();
    let definition = ScheduleDefinition::new(name, timing).missed(missed);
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
