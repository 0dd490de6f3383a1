//! A job as a reader finds it, in one form for all four kinds of record.

use bytes::Bytes;
use pinfold_client::Stat;

use crate::base::payload::decode;
use crate::jobs::layout::Layout;
use crate::jobs::model::delays::DueTime;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::links::MAX_INPUTS;
use crate::jobs::record::mark::Sequel;
use crate::jobs::record::needs::Needs;
use crate::jobs::record::{Cause, DeadHead, JobHead, JobId, LastFailure, ResultHead};

/// The state of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Place {
    /// The job is waiting for a worker or is not due yet.
    Waiting,
    /// The job is held by a worker. [`crate::JobStatus::waits_for`] is empty if it is running.
    Assigned,
    /// The job has a committed result.
    Done,
    /// The job failed permanently or was cancelled, and has a dead letter.
    Dead,
}

/// Every place of a job, in the order in which a job moves through them.
pub(crate) const PLACES: [Place; 4] = [Place::Waiting, Place::Assigned, Place::Done, Place::Dead];

impl Place {
    /// Returns the path of the znode under which the jobs in this state are stored.
    pub(crate) fn parent(self, layout: &Layout) -> String {
        match self {
            Place::Waiting => layout.jobs(),
            Place::Assigned => layout.assign(),
            Place::Done => layout.results(),
            Place::Dead => layout.dead(),
        }
    }

    /// Returns the name of the state: `waiting`, `assigned`, `done` or `dead`.
    pub fn as_str(self) -> &'static str {
        match self {
            Place::Waiting => "waiting",
            Place::Assigned => "assigned",
            Place::Done => "done",
            Place::Dead => "dead",
        }
    }
}

/// The decoded record of a job, in one form for all states.
#[derive(Clone)]
pub(crate) struct FoundJob {
    pub(crate) id: JobId,
    pub(crate) place: Place,
    pub(crate) worker: String,
    pub(crate) stat: Stat,
    /// The header. For a result, it has only the fields that the result keeps.
    pub(crate) head: JobHead,
    /// The known part of the payload and the size of the whole, unless a result does not keep it.
    pub(crate) payload: Option<(Bytes, usize)>,
    pub(crate) result: Option<Bytes>,
    pub(crate) ended_ms: Option<i64>,
    /// For a dead letter, the input whose failure has caused it.
    pub(crate) failed_input: Option<CompactId>,
    /// For an assignment that has been cancelled, what follows the end of its handler.
    pub(crate) sequel: Option<Sequel>,
    /// For a result, the jobs that it depended on.
    former_inputs: Vec<[CompactId; 2]>,
}

impl FoundJob {
    pub(crate) fn new(id: JobId, place: Place, worker: String, data: Bytes, stat: Stat) -> Self {
        let is_finished = matches!(place, Place::Done | Place::Dead);
        let head = JobHead::without_deadlines();
        let payload = None;
        let mut found = FoundJob {
            id,
            place,
            worker,
            stat,
            head,
            payload,
            result: None,
            ended_ms: is_finished.then_some(stat.ctime),
            failed_input: None,
            sequel: None,
            former_inputs: Vec::new(),
        };

        if let Err(reason) = found.read_record(&data) {
            found.head.history.last_failure =
                Some(LastFailure { cause: Cause::Unreadable, reason, trace: String::new() });
            found.payload = Some((data.clone(), data.len()));
        }
        found.order_times();
        found
    }

    /// Keeps the start from preceding the submission, and the end from preceding either. Each time
    /// is a different client's estimate of the servers' clock.
    fn order_times(&mut self) {
        let history = &mut self.head.history;
        if history.started_ms != 0 {
            history.started_ms = history.started_ms.max(history.submitted_ms);
        }
        self.ended_ms =
            self.ended_ms.map(|ended| ended.max(history.started_ms).max(history.submitted_ms));
    }

    fn read_record(&mut self, data: &Bytes) -> Result<(), String> {
        let payload = match self.place {
            Place::Waiting | Place::Assigned => {
                let (head, payload) = decode(data)?;
                self.read_unfinished(head);
                // A client that has not learned the servers' time yet records no submission time.
                if self.place == Place::Waiting && self.head.history.submitted_ms == 0 {
                    self.head.history.submitted_ms = self.stat.ctime;
                }
                payload
            }
            Place::Dead => {
                let (dead, payload) = decode::<DeadHead>(data)?;
                self.record_end(dead.ended_ms);
                self.failed_input = dead.failed_input;
                let DeadHead { attempt, worker, cause, reason, trace, error_type, job, .. } = dead;
                let last = LastFailure { cause, reason, trace };
                let job = job.map_or_else(|| self.head.clone(), |job| job.unmarked());
                let history = job.history.with_failure(last, error_type);
                self.head = JobHead { attempt, history, ..job };
                self.worker = worker;
                payload
            }
            Place::Done => {
                let (done, result) = decode::<ResultHead>(data)?;
                self.record_end(done.ended_ms);
                let JobHead { attempt, options, history, .. } = &mut self.head;
                *attempt = done.attempt;
                history.submitted_ms = done.submitted_ms;
                history.started_ms = done.started_ms;
                options.needs = Needs::new(&done.name, &[]);
                options.key = done.key;
                options.metadata = done.metadata;
                self.payload = done.args.map(|kept| (Bytes::from(kept.text), kept.bytes));
                self.worker = done.worker;
                self.result = Some(result);
                self.former_inputs = done.inputs;
                return Ok(());
            }
        };

        self.payload = Some((payload.clone(), payload.len()));
        Ok(())
    }

    /// Reads the header of a waiting or assigned job. A job with a mark appears as it will once
    /// its handler has ended.
    fn read_unfinished(&mut self, head: JobHead) {
        let mark = head.mark().filter(|_| self.place == Place::Assigned).cloned();
        self.head = head.unmarked();
        let Some(mark) = mark else { return };
        let history = std::mem::take(&mut self.head.history);
        let trace =
            history.last_failure.as_ref().map(|last| last.trace.clone()).unwrap_or_default();
        let last = LastFailure { cause: Cause::Cancelled, reason: mark.reason, trace };
        self.head.history = history.with_failure(last, None);
        self.sequel = Some(mark.sequel);
        match mark.sequel {
            Sequel::Retry => self.head.attempt = 1,
            _ => self.ended_ms = Some(mark.at_ms),
        }
    }

    /// Returns the state that callers see, which differs from `place` for a job with a mark.
    pub(crate) fn state(&self) -> Place {
        match self.sequel {
            None => self.place,
            Some(Sequel::Retry) => Place::Waiting,
            Some(_) => Place::Dead,
        }
    }

    /// Returns `true` if the job has been deleted, and only its handler has not ended yet.
    pub(crate) fn is_deleted(&self) -> bool {
        self.sequel.is_some_and(Sequel::is_deletion)
    }

    /// Prefers a record's own time to the creation time of its znode, which a copy changes.
    fn record_end(&mut self, ended_ms: i64) {
        if ended_ms != 0 {
            self.ended_ms = Some(ended_ms);
        }
    }

    pub(crate) fn task(&self) -> &str {
        self.head.options.needs.task()
    }

    /// Returns the job's inputs, followed by the job whose output its handler has returned.
    pub(crate) fn dependencies(&self) -> Vec<CompactId> {
        self.head.options.links.dependencies()
    }

    /// Returns the jobs that a job with a result depended on.
    pub(crate) fn former_dependencies(&self) -> impl Iterator<Item = CompactId> {
        CompactId::in_ranges(&self.former_inputs).take(MAX_INPUTS + 1)
    }

    pub(crate) fn due_ms(&self) -> Option<i64> {
        let due = DueTime::of(&self.head, &self.stat).filter(|_| self.place == Place::Waiting);
        due.map(|due| due.at_ms)
    }

    pub(crate) fn path(&self, layout: &Layout) -> String {
        FoundJob::path_of(layout, &self.id, self.place, &self.worker)
    }

    pub(crate) fn path_of(layout: &Layout, id: &JobId, place: Place, worker: &str) -> String {
        match place {
            Place::Waiting => layout.job(id),
            Place::Assigned => layout.assignment(worker, id),
            Place::Done => layout.result(id),
            Place::Dead => layout.dead_letter(id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::payload::encode;

    #[test]
    fn times_are_in_order_although_the_clients_disagree_about_the_clock() {
        for (started_ms, ended_ms, expected) in [
            (98, 99, (100, 100)),
            (105, 103, (105, 105)),
            (101, 102, (101, 102)),
            (0, 102, (0, 102)),
        ] {
            let head =
                ResultHead { submitted_ms: 100, started_ms, ended_ms, ..ResultHead::default() };
            let id = JobId::parse("t-0000000001").expect("valid job ID");
            let data = encode(&head, b"");
            let found = FoundJob::new(id, Place::Done, String::new(), data, Stat::default());
            assert_eq!((found.head.history.started_ms, found.ended_ms.unwrap_or(0)), expected);
        }
    }
}
