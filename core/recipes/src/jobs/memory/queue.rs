//! The records of a queue in memory, and the operations that an operator applies to them.

use std::collections::{BTreeMap, HashMap, HashSet};

use bytes::Bytes;
use pinfold_client::{EventKind, MultiOp, Stat};
use tokio::time::Instant;

use super::submission::NewJob;
use super::{Agenda, Step};
use crate::base::payload::decode;
use crate::jobs::layout::{Creator, Layout, QueueNode};
use crate::jobs::manage::cancellation::Scope;
use crate::jobs::master::graph::Graph;
use crate::jobs::model::job::Place;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::queue::progress::JobProgress;
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::read::locate::Location;
use crate::jobs::record::{Cause, JobHead, JobId};
use crate::jobs::settle::failure_job::FailureJob;
use crate::jobs::settle::new_dead_letter::{NewDeadLetter, last_trace};

/// A task queue in memory. See the [module documentation](super).
#[derive(Debug)]
pub struct MemoryQueue {
    pub(super) layout: Layout,
    pub(super) creator: Creator,
    pub(super) is_eager: bool,
    pub(super) is_paused: bool,
    pub(super) paused_tasks: HashSet<String>,
    pub(super) now_ms: i64,
    pub(super) jobs: BTreeMap<JobId, StoredJob>,
    /// The last job that was stored with each key. The key is free if that job was forgotten.
    pub(super) keys: HashMap<String, JobId>,
    /// The job that was submitted with each receipt.
    pub(super) receipts: BTreeMap<String, JobId>,
    /// The jobs whose workflows have been cancelled while they may have had parts.
    pub(super) closed: HashSet<JobId>,
    /// The number of jobs that have been created.
    pub(super) created: u64,
    /// The jobs whose results have been forgotten.
    pub(super) expired: HashSet<JobId>,
    pub(super) schedules: BTreeMap<String, ScheduleRecord>,
    /// The number of records that have been written, which stands in for the zxid.
    writes: i64,
    pub(super) graph: Graph,
    /// The time that the graph is given. It never advances, because no step has to be repeated.
    pub(super) instant: Instant,
}

/// The state of one job.
#[derive(Debug)]
pub(super) struct StoredJob {
    pub(super) record: Location,
    /// The fencing token of the latest attempt.
    pub(super) token: i64,
    pub(super) progress: Option<JobProgress>,
    /// Why the job has not run although it was ready. It stays waiting until the queue is resumed.
    pub(super) skipped: Option<String>,
}

impl StoredJob {
    pub(super) fn is_unfinished(&self) -> bool {
        matches!(self.record, Location::Waiting(..) | Location::Assigned { .. })
    }
}

impl MemoryQueue {
    /// Creates an empty queue. Only an eager queue asks its callers to run jobs.
    pub fn new(root: &str, is_eager: bool) -> MemoryQueue {
        MemoryQueue {
            layout: Layout::new(root),
            creator: Creator::in_memory(),
            is_eager,
            is_paused: false,
            paused_tasks: HashSet::new(),
            now_ms: 0,
            jobs: BTreeMap::new(),
            keys: HashMap::new(),
            receipts: BTreeMap::new(),
            closed: HashSet::new(),
            created: 0,
            expired: HashSet::new(),
            schedules: BTreeMap::new(),
            writes: 0,
            graph: Graph::default(),
            instant: Instant::now(),
        }
    }

    /// Sets the time of the following calls, in milliseconds since the Unix epoch.
    pub fn set_time(&mut self, now_ms: i64) {
        self.now_ms = now_ms;
    }

    /// Returns the caller's next step, or `None` once its call is complete.
    pub fn next_step(&mut self, agenda: &mut Agenda) -> Option<Step> {
        loop {
            if let Some(change) = agenda.changes.pop_front() {
                return Some(change);
            }
            match agenda.ready.pop_front() {
                Some(job) if self.can_start(&job) => {
                    return Some(Step::Ready { name: self.name_of(&job)?, job: job.to_string() });
                }
                Some(_) => {}
                None => {
                    let batch = agenda.batch.take()?;
                    self.continue_batch(agenda, batch);
                }
            }
        }
    }

    /// Cancels a job like [`crate::TaskQueue::cancel`].
    pub fn cancel(&mut self, agenda: &mut Agenda, job: &JobId, reason: &str) -> bool {
        self.cancel_in(agenda, job, reason, Scope::Job)
    }

    pub(super) fn cancel_in(
        &mut self,
        agenda: &mut Agenda,
        job: &JobId,
        reason: &str,
        scope: Scope,
    ) -> bool {
        let (place, worker, data, stat) = match self.record(job) {
            Some(Location::Waiting(data, stat)) => (Place::Waiting, "", data, stat),
            Some(Location::Assigned { worker, data, stat }) => {
                (Place::Assigned, worker.as_str(), data, stat)
            }
            _ => return false,
        };
        let Ok((head, payload)) = decode::<JobHead>(data) else { return false };
        let head = scope.cancelled_head(head, (place, stat), place == Place::Assigned);
        let letter = NewDeadLetter {
            job,
            head: &head,
            payload: &payload,
            worker,
            cause: Cause::Cancelled,
            reason,
            trace: last_trace(&head),
            error_type: None,
            by: String::new(),
            now_ms: self.now_ms,
        };
        let ops = letter.ops(&self.creator, &self.layout);
        self.write(agenda, job, ops);
        self.follow_dependencies(agenda);
        true
    }

    /// Deletes a finished job and frees its key, like [`crate::TaskQueue::forget`].
    pub fn forget(&mut self, job: &JobId) -> bool {
        if let Some(Location::Done(..)) = self.record(job) {
            self.expired.insert(job.clone());
        }
        if let Some(letter) = self.dead_job(job)
            && self.receipts.get(&letter.head.id) == Some(job)
        {
            self.receipts.remove(&letter.head.id);
        }
        self.is_finished(job) && self.jobs.remove(job).is_some()
    }

    /// Keeps further attempts from starting.
    pub fn pause(&mut self) {
        self.is_paused = true;
    }

    /// Ends a pause, and leaves all jobs that can run to the caller.
    pub fn resume(&mut self, agenda: &mut Agenda) {
        if std::mem::take(&mut self.is_paused) {
            for (job, entry) in &mut self.jobs {
                entry.skipped = None;
                agenda.ready.push_back(job.clone());
            }
        }
    }

    pub(crate) fn layout(&self) -> &Layout {
        &self.layout
    }

    pub(super) fn record(&self, job: &JobId) -> Option<&Location> {
        Some(&self.jobs.get(job)?.record)
    }

    pub(super) fn is_finished(&self, job: &JobId) -> bool {
        self.jobs.get(job).is_some_and(|entry| !entry.is_unfinished())
    }

    /// Returns the header and the payload of a job if it is waiting.
    pub(super) fn waiting_job(&self, job: &JobId) -> Option<(JobHead, Bytes)> {
        let Location::Waiting(data, _) = self.record(job)? else { return None };
        decode(data).ok()
    }

    pub(super) fn dead_job(&self, job: &JobId) -> Option<DeadJob> {
        let Location::Dead(data, stat) = self.record(job)? else { return None };
        Some(DeadJob::decode(job.clone(), data.clone(), *stat))
    }

    /// Moves `job` to the znode that `ops` would create on the servers.
    ///
    /// The caller must call [`MemoryQueue::follow_dependencies`] after its last write.
    pub(super) fn write(&mut self, agenda: &mut Agenda, job: &JobId, ops: Vec<MultiOp>) {
        let written = ops.into_iter().rev().find_map(|op| match op {
            MultiOp::Create { path, data, .. } | MultiOp::SetData { path, data, .. } => {
                Some((self.layout.parse_path(&path)?, data?))
            }
            _ => None,
        });
        let Some((node, data)) = written else { return };

        let previous = self.jobs.remove(job);
        let (mut token, progress) =
            previous.map_or((0, None), |entry| (entry.token, entry.progress));
        self.writes += 1;
        let stat =
            Stat { czxid: self.writes, ctime: self.now_ms, mtime: self.now_ms, ..Stat::default() };
        let (record, progress) = match &node {
            QueueNode::Assignment(worker, _) => {
                token += 1;
                (Location::Assigned { worker: worker.clone(), data, stat }, progress)
            }
            QueueNode::Result(_) => (Location::Done(data, stat), None),
            QueueNode::Dead(_) => (Location::Dead(data, stat), None),
            _ => (Location::Waiting(data, stat), progress),
        };
        self.jobs.insert(job.clone(), StoredJob { record, token, progress, skipped: None });

        self.graph.on_event(&node, EventKind::Created, self.instant);
        if self.track(job) {
            agenda.ready.push_back(job.clone());
        } else if let Some(letter) = self.dead_job(job) {
            self.on_dead_letter(agenda, letter);
        }
    }

    fn on_dead_letter(&mut self, agenda: &mut Agenda, DeadJob { job, head, .. }: DeadJob) {
        let handler = FailureJob::of(&job, &head);
        agenda.changes.push_back(Step::Dead {
            job: job.to_string(),
            name: self.name_of(&job).unwrap_or_default(),
            cause: head.cause,
            reason: head.reason,
            trace: head.trace,
            input: head.failed_input.map(|input| input.expand().to_string()),
        });
        if let Some(FailureJob { head, payload, policy }) = handler {
            self.submit_one(agenda, NewJob { head, payload, policy }, None);
        }
    }
}
