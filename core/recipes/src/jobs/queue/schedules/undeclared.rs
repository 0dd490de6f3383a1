//! Schedules that an application adds and removes while it runs.
//!
//! These are ordinary schedules, which workers leave alone. The calls refuse to touch a declared
//! schedule. Replacing one would disable its declaration permanently, and removing one would last
//! only until the next worker starts.

use bytes::Bytes;
use pinfold_client::Error;
use serde::Serialize;

use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;
use crate::base::turns::in_turn;
use crate::jobs::model::schedule::definition::{Overlap, ScheduleDefinition};
use crate::jobs::model::schedule::due::{MissedTimes, Timing};
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::queue::schedules::Schedules;
use crate::jobs::read::clock::now;

/// A schedule as an App lists it. Times are in milliseconds since the Unix epoch.
#[derive(Debug, Serialize)]
pub struct ScheduleInfo {
    name: String,
    task: String,
    #[serde(flatten)]
    timing: Timing,
    missed: MissedTimes,
    skip_overlap: bool,
    is_declared: bool,
    is_paused: bool,
    last_ms: Option<i64>,
    next_ms: Option<i64>,
    #[serde(skip)]
    payload: Bytes,
}

impl ScheduleInfo {
    pub(crate) fn new(name: String, record: ScheduleRecord, now_ms: i64) -> ScheduleInfo {
        let is_declared = record.is_declared();
        let status = record.status(name, now_ms);
        ScheduleInfo {
            name: status.name,
            task: status.schedule.options.name.unwrap_or_default(),
            timing: status.schedule.timing,
            missed: status.schedule.missed,
            skip_overlap: status.schedule.overlap == Overlap::Skip,
            is_declared,
            is_paused: status.is_paused,
            last_ms: status.last_ms,
            next_ms: status.next_ms,
            payload: status.schedule.payload,
        }
    }

    /// Returns the payload of each job.
    pub fn payload(&self) -> Bytes {
        self.payload.clone()
    }
}

#[doc(hidden)]
impl Schedules {
    /// Adds a schedule like [`Schedules::add`], but does not replace a declared one.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a declared schedule has the name, and otherwise the same
    /// errors as [`Schedules::add`].
    pub async fn add_undeclared(&self, definition: &ScheduleDefinition) -> Result<(), Error> {
        self.add_if(definition, check_undeclared).await
    }

    /// Removes a schedule like [`Schedules::remove`], unless it is declared.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the schedule is declared, and otherwise the same errors as
    /// [`Schedules::remove`].
    pub async fn remove_undeclared(&self, name: &str) -> Result<bool, Error> {
        let path = self.path(name)?;
        let delete = self.clone().delete_undeclared(name.to_owned(), path.clone());
        in_turn(&self.client, path, delete).await
    }

    async fn delete_undeclared(self, name: String, path: String) -> Result<bool, Error> {
        match retry_on_disconnect(&self.client, || self.read(&path)).await? {
            None => return Ok(false),
            Some((Ok(record), _)) => check_undeclared(&name, &record)?,
            Some((Err(_), _)) => {}
        }
        // The master rewrites the record at each due time, so on a slow link a version check could
        // fail for ever. Workers never turn an existing schedule into a declared one.
        self.delete(&path).await
    }

    /// Returns all schedules, sorted by name.
    ///
    /// # Errors
    /// Returns the same errors as [`Schedules::list`].
    pub async fn describe(&self) -> Result<Vec<ScheduleInfo>, Error> {
        let records = retry_on_disconnect(&self.client, || self.read_all()).await?;
        let now_ms = now(&self.client);
        Ok(records
            .into_iter()
            .map(|(name, record)| ScheduleInfo::new(name, record, now_ms))
            .collect())
    }
}

fn check_undeclared(name: &str, record: &ScheduleRecord) -> Result<(), Error> {
    if !record.is_declared() {
        return Ok(());
    }
    let task = record.task();
    // Workers never remove a paused schedule.
    let remedy = if record.head.is_paused {
        "; if no App declares it any longer, remove it with `pinfold queue schedule rm`"
    } else {
        ""
    };
    Err(invalid_argument(format!(
        "schedule {name:?} is declared in the code of task {task:?}; change or delete the \
         declaration and restart the workers, or use another name{remedy}"
    )))
}
