//! The two kinds of assignments, and their limits, on which masters and workers must agree.
//!
//! An *offer* runs once the worker's start record covers it, and the master withdraws it if that
//! takes too long. An *ordinary* assignment runs at once and is never withdrawn from a live worker.
//! If that worker vanishes before it has recorded the start, the run does not count as an attempt.

use std::time::Duration;

use rustc_hash::FxHashMap;

use crate::jobs::record::{JobHead, JobId, Timeouts};

/// The time within which the application must start a job that was assigned to its worker.
///
/// After this time, the worker returns the job to the queue without using an attempt, and accepts
/// no jobs until the application responds.
pub const OFFER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long the handler of an ordinary assignment runs before the worker records its start.
pub(crate) const RECORD_DELAY: Duration = Duration::from_millis(10);

/// How long a job's first ordinary assignment may wait for its handler once it has been handed to
/// a host or to a child process. After that, it returns to the queue.
pub const HANDOVER_TIMEOUT: Duration = Duration::from_millis(250);

/// The longest such wait. An event loop can need two steps to call a handler, and a child whose
/// steps take [`OFFER_TIMEOUT`] is replaced.
const MAX_HANDOVER_TIMEOUT: Duration = OFFER_TIMEOUT.saturating_mul(2);

/// The part of each payload that does not count as a download, in bytes. The number of a worker's
/// jobs already bounds the sum of these parts.
const PAYLOAD_ALLOWANCE: usize = 16 << 10;

/// The total size of a worker's [`Downloads`] at which it receives no more, in bytes.
pub(crate) const MAX_DOWNLOAD_BYTES: usize = 1 << 20;
/// The lowest rate at which a worker is expected to download its jobs, in bytes per second.
const MIN_DOWNLOAD_RATE: usize = 128 << 10;

impl JobHead {
    /// Returns `true` if the next assignment of this waiting job may be an ordinary one.
    ///
    /// A job may have at most one run that does not count. Each earlier assignment must therefore
    /// have been an ordinary one that its live worker returned unstarted. Debouncing, limits and
    /// short deadlines all depend on the exact time of the start.
    pub(crate) fn may_be_ordinary(&self) -> bool {
        let has_never_run = self.scheduling.assignments == 0 || self.is_unstarted_ordinary();
        has_never_run
            && !self.is_last_attempt()
            && !self.is_suspect()
            && !self.options.is_debounced()
            && self.options.key_limit.is_none()
            && delivery_timeout(self.options.timeouts) == OFFER_TIMEOUT
    }

    /// Returns how long this assignment may wait for its handler in a slot of its own.
    ///
    /// A job gets more time after each return, so that a slow event loop still starts it. An offer
    /// skips the shortest deadline, because its return wastes a write of the start record.
    pub(crate) fn handover_timeout(&self, runs_at_once: bool) -> Duration {
        let returns = self.scheduling.assignments.saturating_sub(self.attempt);
        let shortest = if runs_at_once { HANDOVER_TIMEOUT } else { OFFER_TIMEOUT };
        OFFER_TIMEOUT.saturating_mul(returns).clamp(shortest, MAX_HANDOVER_TIMEOUT)
    }

    /// Returns `true` if a worker vouches that it has not run this ordinary first attempt.
    pub(crate) fn is_unstarted_ordinary(&self) -> bool {
        self.attempt == 1 && self.scheduling.unstarted && self.is_ordinary()
    }
}

/// Returns how many bytes of a payload count as a download.
pub(crate) fn download_bytes(payload: &[u8]) -> usize {
    payload.len().saturating_sub(PAYLOAD_ALLOWANCE)
}

/// The payloads of the jobs that one worker is not known to have started.
///
/// Their limit bounds the memory of the jobs that a worker prefetches. It also keeps a worker on a
/// slow link from holding jobs that faster workers could run.
#[derive(Debug, Default)]
pub(crate) struct Downloads {
    /// The [`download_bytes`] of each job that has any.
    sizes: FxHashMap<JobId, usize>,
    /// The sum of `sizes`.
    bytes: usize,
}

impl Downloads {
    pub(crate) fn insert(&mut self, job: &JobId, payload: &[u8]) {
        if let bytes @ 1.. = download_bytes(payload) {
            self.bytes -= self.sizes.insert(job.clone(), bytes).unwrap_or(0);
            self.bytes += bytes;
        }
    }

    pub(crate) fn remove(&mut self, job: &JobId) {
        self.bytes -= self.sizes.remove(job).unwrap_or(0);
    }

    pub(crate) fn contains(&self, job: &JobId) -> bool {
        self.sizes.contains_key(job)
    }

    /// Returns `true` if the worker may be assigned a job with this payload.
    pub(crate) fn admits(&self, payload: &[u8]) -> bool {
        self.bytes < MAX_DOWNLOAD_BYTES || download_bytes(payload) == 0
    }

    /// Returns the time that the worker may need for these jobs before it sees a later one.
    pub(crate) fn transfer_time(&self) -> Duration {
        Duration::from_secs((self.bytes / MIN_DOWNLOAD_RATE) as u64)
    }
}

/// Returns how long a started job with these limits may wait for its handler.
///
/// The limits run from the recorded start, so the handler must keep most of the shortest one.
pub(crate) fn delivery_timeout(timeouts: Timeouts) -> Duration {
    let limits = [timeouts.start_to_close_ms, timeouts.heartbeat_ms]
        .into_iter()
        .filter(|limit_ms| *limit_ms > 0);
    limits.map(|limit_ms| Duration::from_millis(limit_ms) / 4).fold(OFFER_TIMEOUT, Duration::min)
}

/// The time that a worker has to report that the handler of a revoked job is still running. A
/// responsive worker needs less than a second.
pub(crate) const REPORT_DELAY: Duration = Duration::from_secs(2);

/// The longest time for which a job waits for the work of an earlier attempt. That work may hang,
/// and only the retry can then finish the job.
pub(crate) const LINGERING_LIMIT: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::base::payload::MAX_PAYLOAD;
    use crate::jobs::model::options::TaskOptions;

    fn stored(options: TaskOptions) -> Value {
        json!(options.max_attempts(3).head(b"", 0, MAX_PAYLOAD).unwrap())
    }

    fn may_be_ordinary(record: &Value) -> bool {
        serde_json::from_str::<JobHead>(&record.to_string()).unwrap().may_be_ordinary()
    }

    #[test]
    fn handover_timeout_grows_with_the_returns_of_a_job() {
        let timeouts_ms = |attempt: u32, runs_at_once| {
            let mut head = TaskOptions::new().head(b"", 0, MAX_PAYLOAD).unwrap();
            head.attempt = attempt;
            [0, 1, 2, 9].map(|returns| {
                head.scheduling.assignments = attempt + returns;
                head.handover_timeout(runs_at_once).as_millis()
            })
        };
        assert_eq!(timeouts_ms(1, true), [250, 3_000, 6_000, 6_000]);
        assert_eq!(timeouts_ms(4, false), [3_000, 3_000, 6_000, 6_000]);
    }

    #[test]
    fn keyed_job_is_an_offer_unless_its_record_says_otherwise() {
        let plain = stored(TaskOptions::new());
        assert_eq!(plain.get("debounced"), None);
        assert!(may_be_ordinary(&plain));

        let replaceable = stored(TaskOptions::new().key("k").replace(true));
        assert_eq!(replaceable["debounced"], true);
        assert!(!may_be_ordinary(&replaceable));

        let mut keyed = stored(TaskOptions::new().key("k"));
        assert!(may_be_ordinary(&keyed));
        assert_eq!(keyed.as_object_mut().unwrap().remove("debounced"), Some(json!(false)));
        assert!(!may_be_ordinary(&keyed));
    }
}
