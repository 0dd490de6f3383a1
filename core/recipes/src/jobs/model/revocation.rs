//! Keeps the retry of a cancelled job from starting beside its handler, if the assignment was
//! deleted instead of [marked](crate::jobs::record::mark).
//!
//! That happens for workers without an App, and if the servers refuse the mark. The retry waits
//! until the worker has had time to report the handler, and then for as long as the worker's
//! registration lists it.

use crate::jobs::model::offers::REPORT_DELAY;
use crate::jobs::model::options::millis;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{CancelledRun, DeadHead, JobHead, JobId, WorkerHead};

impl CancelledRun {
    /// Returns the cancelled attempt whose handler may still be running, given the dead letter of
    /// `job` and the time of its creation.
    pub(crate) fn of(job: &JobId, letter: &DeadHead, at_ms: i64) -> Option<CancelledRun> {
        if letter.is_cancelled() && !letter.worker.is_empty() && !letter.stopped {
            Some(CancelledRun { job: CompactId::of(job)?, at_ms })
        } else {
            letter.job.as_ref()?.scheduling.cancelled_run
        }
    }

    /// Returns the milliseconds from `now_ms` until the worker must have reported the handler.
    pub(crate) fn report_delay_ms(self, now_ms: i64) -> u64 {
        let elapsed_ms = u64::try_from(now_ms.saturating_sub(self.at_ms)).unwrap_or(0);
        millis(REPORT_DELAY).saturating_sub(elapsed_ms)
    }
}

impl JobHead {
    /// Returns `true` if one of `workers` reports the cancelled handler that this job waits for.
    pub(crate) fn awaits_handler<'a>(
        &self,
        mut workers: impl Iterator<Item = &'a WorkerHead>,
    ) -> bool {
        let run = self.scheduling.cancelled_run;
        run.is_some_and(|run| workers.any(|worker| worker.lingering_jobs.contains(&run.job)))
    }
}
