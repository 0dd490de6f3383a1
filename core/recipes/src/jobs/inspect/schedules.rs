//! Lists the schedules of a queue.

use pinfold_client::Error;
use serde::Serialize;

use super::Inspector;
use super::excerpt::{Excerpt, PREVIEW, label};
use crate::jobs::model::schedule::definition::Overlap;
use crate::jobs::model::schedule::due::{MissedTimes, Timing};
use crate::jobs::model::schedule::record::ScheduleRecord;

/// A schedule, or the reason why its record is invalid.
#[derive(Debug, Serialize)]
pub struct ScheduleView {
    name: String,
    #[serde(flatten)]
    definition: Option<DefinitionView>,
    error: Option<String>,
}

#[derive(Debug, Serialize)]
struct DefinitionView {
    #[serde(flatten)]
    timing: Timing,
    missed: MissedTimes,
    skips_overlap: bool,
    #[serde(rename = "function")]
    task: String,
    payload: Excerpt,
    is_paused: bool,
    last_ms: Option<i64>,
    next_ms: Option<i64>,
}

impl Inspector<'_> {
    /// Examines up to `limit` schedules after the name `after`. Returns those that the user may
    /// read, and the position of the next page if there is one.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not list the schedules.
    pub fn schedules(
        &self,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<ScheduleView>, Option<String>), Error> {
        let (children, next) = self.page_of(&self.layout.schedules(), after, limit)?;
        let views = children.into_iter().map(|(name, znode)| {
            match ScheduleRecord::read(&znode.data, &znode.stat) {
                Ok(record) => {
                    ScheduleView { name, definition: Some(self.definition(record)), error: None }
                }
                Err(reason) => ScheduleView { name, definition: None, error: Some(label(&reason)) },
            }
        });
        Ok((views.collect(), next))
    }

    fn definition(&self, record: ScheduleRecord) -> DefinitionView {
        let status = record.status(String::new(), self.tree.now_ms());
        DefinitionView {
            timing: status.schedule.timing,
            missed: status.schedule.missed,
            skips_overlap: status.schedule.overlap == Overlap::Skip,
            task: label(status.schedule.options.get_name().unwrap_or_default()),
            payload: Excerpt::new(&status.schedule.payload, PREVIEW),
            is_paused: status.is_paused,
            last_ms: status.last_ms,
            next_ms: status.next_ms,
        }
    }
}
