//! The definition of a schedule: its builder and its JSON form.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use serde::Deserialize;
use serde_json::{Map, Value};

use crate::base::session::invalid_argument;
use crate::jobs::model::options::{TaskOptions, millis};
use crate::jobs::model::schedule::due::{MissedTimes, Timing};

/// The policy for a run that is due while the schedule's previous job is unfinished.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Overlap {
    /// Submits the run's job regardless. This is the default.
    #[default]
    Allow,
    /// Skips the run if the previous job is waiting, running or waiting for a retry. A skipped run
    /// is not made up for later.
    Skip,
}

/// The maximum payload size of a scheduled job, in bytes.
///
/// The limit is half of [`crate::MAX_PAYLOAD`], because the multi that submits the job contains
/// the payload twice: once in the job and once in the schedule.
pub const MAX_SCHEDULED_PAYLOAD: usize = 500_000;

/// The definition of a recurring job, for [`crate::Schedules::add`].
///
/// ```
/// use pinfold_recipes::{MissedTimes, Overlap, ScheduleDefinition, TaskOptions};
///
/// let nightly = ScheduleDefinition::cron("nightly", "30 2 * * *", "Europe/Berlin")
///     .payload("{}")
///     .missed(MissedTimes::Skip)
///     .overlap(Overlap::Skip)
///     .options(TaskOptions::new().name("report").max_attempts(5));
///
/// // Other languages pass a definition as JSON, in which null means the same as a missing field.
/// let from_json: ScheduleDefinition = pinfold_recipes::from_json(br#"{
///     "name": "nightly", "task": "report", "payload": "{}",
///     "cron": "30 2 * * *", "zone": "Europe/Berlin", "every_ms": null,
///     "missed": "skip", "skip_overlap": true, "options": {"max_attempts": 5}
/// }"#)?;
/// assert_eq!(from_json.get_timing(), nightly.get_timing());
/// # Ok::<(), pinfold_client::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(try_from = "DefinitionJson")]
#[must_use]
pub struct ScheduleDefinition {
    pub(crate) name: String,
    pub(crate) timing: Timing,
    pub(crate) missed: MissedTimes,
    pub(crate) overlap: Overlap,
    pub(crate) payload: Bytes,
    pub(crate) options: TaskOptions,
    /// The names of declared schedules whose state this one takes over.
    pub(crate) former_names: Vec<String>,
}

impl ScheduleDefinition {
    /// Defines the schedule `name`, which must be a valid znode name and unique within the queue.
    pub fn new(name: impl Into<String>, timing: Timing) -> ScheduleDefinition {
        ScheduleDefinition {
            name: name.into(),
            timing,
            missed: MissedTimes::default(),
            overlap: Overlap::default(),
            payload: Bytes::new(),
            options: TaskOptions::new(),
            former_names: Vec::new(),
        }
    }

    /// Defines a schedule by a cron expression and a time zone. See [`Timing::Cron`].
    pub fn cron(
        name: impl Into<String>,
        cron: impl Into<String>,
        zone: impl Into<String>,
    ) -> ScheduleDefinition {
        ScheduleDefinition::new(name, Timing::Cron { cron: cron.into(), zone: zone.into() })
    }

    /// Defines a schedule with a fixed interval. See [`Timing::Every`].
    pub fn every(name: impl Into<String>, interval: Duration) -> ScheduleDefinition {
        ScheduleDefinition::new(name, Timing::Every { every_ms: millis(interval) })
    }

    /// Sets the payload of each job, of at most [`MAX_SCHEDULED_PAYLOAD`] bytes. By default, it is
    /// empty.
    pub fn payload(self, payload: impl Into<Bytes>) -> ScheduleDefinition {
        ScheduleDefinition { payload: payload.into(), ..self }
    }

    /// Sets the options of each job. They must not include a delay or a start time. A key needs
    /// [`crate::KeyUntil::Finished`], and a due time is skipped while another job has it.
    pub fn options(self, options: TaskOptions) -> ScheduleDefinition {
        ScheduleDefinition { options, ..self }
    }

    /// Sets the policy for due times that were missed because no master was running.
    pub fn missed(self, missed: MissedTimes) -> ScheduleDefinition {
        ScheduleDefinition { missed, ..self }
    }

    /// Sets the policy for runs that are due while the schedule's previous job is unfinished.
    pub fn overlap(self, overlap: Overlap) -> ScheduleDefinition {
        ScheduleDefinition { overlap, ..self }
    }

    /// Returns the name of the schedule.
    pub fn get_name(&self) -> &str {
        &self.name
    }

    /// Returns the rule that determines when a job is submitted.
    pub fn get_timing(&self) -> &Timing {
        &self.timing
    }

    /// Returns the payload of each job.
    pub fn get_payload(&self) -> &Bytes {
        &self.payload
    }

    /// Returns the options of each job.
    pub fn get_options(&self) -> &TaskOptions {
        &self.options
    }

    /// Returns the policy for due times that were missed.
    pub fn get_missed(&self) -> MissedTimes {
        self.missed
    }

    /// Returns the policy for runs that are due while the previous job is unfinished.
    pub fn get_overlap(&self) -> Overlap {
        self.overlap
    }
}

impl Timing {
    /// Creates a timing from the arguments of a binding, in which 0 or an empty string is not set.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` unless exactly one kind of timing is set.
    #[doc(hidden)]
    pub fn from_arguments(cron: String, zone: String, every_ms: u64) -> Result<Timing, Error> {
        match (cron.is_empty(), zone.is_empty(), every_ms) {
            (false, true, 0) => Ok(Timing::Cron { cron, zone: "UTC".to_owned() }),
            (false, false, 0) => Ok(Timing::Cron { cron, zone }),
            (true, true, 1..) => Ok(Timing::Every { every_ms }),
            _ => Err(invalid_argument(
                "a schedule needs either cron (with an optional zone) or every_ms, but not both",
            )),
        }
    }
}

/// The JSON form of a [`ScheduleDefinition`].
#[derive(Deserialize)]
struct DefinitionJson {
    name: String,
    task: String,
    payload: String,
    cron: Option<String>,
    zone: Option<String>,
    every_ms: Option<u64>,
    missed: Option<MissedTimes>,
    skip_overlap: Option<bool>,
    options: Option<Map<String, Value>>,
    former_names: Option<Vec<String>>,
}

impl TryFrom<DefinitionJson> for ScheduleDefinition {
    type Error = String;

    fn try_from(json: DefinitionJson) -> Result<ScheduleDefinition, String> {
        let invalid = |reason: &str| format!("schedule {:?}: {reason}", json.name);
        let cron = json.cron.unwrap_or_default();
        let zone = json.zone.unwrap_or_default();
        let timing = Timing::from_arguments(cron, zone, json.every_ms.unwrap_or(0))
            .map_err(|error| invalid(error.message()))?;
        let mut options = json.options.unwrap_or_default();
        options.retain(|_, value| !value.is_null());
        let options: TaskOptions =
            serde_json::from_value(options.into()).map_err(|error| invalid(&error.to_string()))?;
        Ok(ScheduleDefinition {
            name: json.name,
            timing,
            missed: json.missed.unwrap_or_default(),
            overlap: if json.skip_overlap == Some(true) { Overlap::Skip } else { Overlap::Allow },
            payload: json.payload.into(),
            options: options.name(json.task),
            former_names: json.former_names.unwrap_or_default(),
        })
    }
}
