//! Finds the next due time of a queue's schedules and its latest failure, in steps of a bounded
//! size.

use bytes::Bytes;
use pinfold_client::Error;

use super::{BATCH, Inspector, StoredZnode};
use crate::base::payload::decode;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::record::{Cause, DeadHead};

/// A pass over the schedules and the dead letters. Its size does not depend on their number.
#[derive(Clone, Debug, Default)]
pub struct QueueSurvey {
    /// The earliest due time of any schedule for which no job has been submitted, in milliseconds
    /// since the Unix epoch.
    pub next_schedule_ms: Option<i64>,
    /// The time of the newest dead letter of a job that has failed by itself.
    pub last_failure_ms: Option<i64>,
    schedules: Cursor,
    dead: Cursor,
    /// The zxid of the last change to the list of dead letters, at the start.
    dead_zxid: i64,
}

/// The progress through the children of a znode.
#[derive(Clone, Debug, Default)]
struct Cursor {
    position: Option<String>,
    is_complete: bool,
}

/// Returns `false` for the dead letter of a job that was cancelled, or that failed because of an
/// input. That input has its own dead letter, and may have been cancelled too.
fn is_own_failure(data: &Bytes) -> bool {
    !decode::<DeadHead>(data)
        .is_ok_and(|(dead, _)| dead.cause == Cause::Cancelled || dead.failed_input.is_some())
}

impl Inspector<'_> {
    /// Starts a survey. It does not read the dead letters again if they are the same as in `last`.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn start_survey(&self, last: Option<&QueueSurvey>) -> Result<QueueSurvey, Error> {
        let dead_zxid = self.tree.get(&self.layout.dead())?.map_or(0, |znode| znode.stat.pzxid);
        Ok(match last.filter(|last| last.dead_zxid == dead_zxid) {
            Some(last) => {
                QueueSurvey { next_schedule_ms: None, schedules: Cursor::default(), ..last.clone() }
            }
            None => QueueSurvey { dead_zxid, ..QueueSurvey::default() },
        })
    }

    /// Reads about `budget` further znodes, and subtracts them from it. Returns `true` once the
    /// survey is complete.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not list the schedules or the dead letters.
    pub fn continue_survey(
        &self,
        survey: &mut QueueSurvey,
        budget: &mut usize,
    ) -> Result<bool, Error> {
        let QueueSurvey { next_schedule_ms, last_failure_ms, schedules, dead, .. } = survey;
        self.visit(&self.layout.schedules(), schedules, budget, |StoredZnode { data, stat }| {
            let due_ms =
                ScheduleRecord::read(data, stat).ok().and_then(|record| record.first_pending_ms());
            *next_schedule_ms = next_schedule_ms.iter().copied().chain(due_ms).min();
        })?;
        self.visit(&self.layout.dead(), dead, budget, |StoredZnode { data, stat }| {
            if Some(stat.ctime) > *last_failure_ms && is_own_failure(data) {
                *last_failure_ms = Some(stat.ctime);
            }
        })?;
        Ok(schedules.is_complete && dead.is_complete)
    }

    /// Passes further children of `path` to `read`, in descending order. The newest jobs thus come
    /// first, and few of the others need to be decoded.
    fn visit(
        &self,
        path: &str,
        cursor: &mut Cursor,
        budget: &mut usize,
        mut read: impl FnMut(&StoredZnode),
    ) -> Result<(), Error> {
        while !cursor.is_complete && *budget > 0 {
            let mut batch = self.tree.children(path, cursor.position.as_deref(), true, BATCH)?;
            for znode in batch.iter().filter_map(|(_, znode)| znode.as_ref()) {
                read(znode);
            }
            *budget = budget.saturating_sub(batch.len());
            let is_complete = batch.len() < BATCH;
            *cursor = Cursor { position: batch.pop().map(|(name, _)| name), is_complete };
        }
        Ok(())
    }
}
