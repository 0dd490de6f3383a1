//! Rebuilds the scheduler from the znodes of a queue.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use super::{Action, FETCH_WINDOW, READY_BYTES, Scheduler};
use crate::jobs::master::backlog::Backlog;
use crate::jobs::master::controls::TaskControls;
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::graph::Graph;
use crate::jobs::master::workers::AssignmentTerms;
use crate::jobs::read::controls::Controls;
use crate::jobs::record::window::WindowRecord;
use crate::jobs::record::{JobId, WorkerHead};

/// The details of an assignment that a scan found.
#[derive(Clone, Debug)]
pub(crate) struct FoundAssignment {
    pub(crate) czxid: i64,
    pub(crate) terms: AssignmentTerms,
    /// How long the worker has held the job, according to the servers' clock.
    pub(crate) age: Duration,
    /// The zxid of the attempt's latest progress report, if it has a heartbeat timeout.
    pub(crate) reported: Option<i64>,
}

/// An assignment that a scan has listed.
#[derive(Debug)]
pub(crate) struct ListedAssignment {
    pub(crate) worker: String,
    pub(crate) job: JobId,
    /// `None` if the assignment was deleted during the scan. The watch event for that deletion is
    /// still pending.
    pub(crate) found: Option<FoundAssignment>,
}

/// The state of the queue, which the master reads when it is elected and after every reconnect.
#[derive(Debug)]
pub(crate) struct QueueSnapshot {
    /// The waiting jobs, none of which has been read yet.
    pub(crate) backlog: Backlog,
    /// The live workers, each with the czxid of its registration and its record. The record is
    /// `None` if it is invalid.
    pub(crate) workers: BTreeMap<String, (i64, Option<WorkerHead>)>,
    /// The IDs of all workers that have an `assign/<id>` znode.
    pub(crate) parents: Vec<String>,
    pub(crate) assignments: Vec<ListedAssignment>,
    /// The recent starts of the keys that have a rate limit.
    pub(crate) windows: Vec<WindowRecord>,
    pub(crate) controls: Controls,
    pub(crate) is_paused: bool,
    /// The version of the znode `assign`.
    pub(crate) assign_version: i32,
}

impl Default for QueueSnapshot {
    fn default() -> QueueSnapshot {
        QueueSnapshot {
            backlog: Backlog::new(FETCH_WINDOW, READY_BYTES, 0),
            workers: BTreeMap::new(),
            parents: Vec::new(),
            assignments: Vec::new(),
            windows: Vec::new(),
            controls: Controls::new(),
            is_paused: false,
            assign_version: 0,
        }
    }
}

impl Scheduler {
    /// Releases the memory of the waiting jobs, which the next scan reads again.
    pub(crate) fn clear_backlog(&mut self) {
        self.backlog.clear();
        self.graph = Graph::default();
    }

    /// Notes that the master receives no events from `since` until the next scan.
    pub(crate) fn on_disconnected(&mut self, since: Instant) {
        self.disconnected_at.get_or_insert(since);
    }

    /// Reads a waiting job again after a delay, because the server has rejected a read.
    pub(crate) fn on_read_rejected(&mut self, job: &JobId, generation: u64) {
        self.backlog.on_read_rejected(job, generation, self.now);
    }

    /// Builds a scheduler from a scan of the queue.
    ///
    /// `before` is the previous scheduler, which was in use until the connection was lost. The new
    /// scheduler compares the scan with `before`, and reports only the differences as events. It
    /// continues the timers of `before`, so that only a newly elected master relies on the servers'
    /// clock for the age of an assignment.
    pub(crate) fn from_scan(
        scan: QueueSnapshot,
        before: &Scheduler,
        now: Instant,
        out: &mut Vec<Action>,
    ) -> Scheduler {
        let mut scheduler = Scheduler {
            backlog: scan.backlog,
            tasks: TaskControls::new(scan.controls),
            is_paused: scan.is_paused,
            max_payload: before.max_payload,
            lingering: before.lingering.resume(now),
            ..Scheduler::new(now)
        };
        scheduler.backlog.resume(&before.backlog);
        scheduler.backlog.forget_unlisted();
        let gap = before.disconnected_at.map(|since| now.duration_since(since));
        scheduler.graph.pins().set_read_progress(scheduler.backlog.read_progress());

        // The limiter must know the assignments before it is restored, because it treats those
        // that only `before` has as ended.
        for ListedAssignment { worker, job, found } in &scan.assignments {
            let Some(FoundAssignment { terms, .. }) = found else { continue };
            scheduler.graph.on_assigned(job, &terms.links, now);
            scheduler.adopt(job, worker, terms, terms.is_offer);
        }
        scheduler.limiter.restore(&scan.windows, &before.limiter, now);

        // The workers come first, because `track` ignores the assignment of an unknown worker.
        scheduler.restore_workers(&scan.workers, before, out);
        for ListedAssignment { worker, job, found } in scan.assignments {
            // If an assignment predates the worker's registration, it belongs to an earlier worker
            // that had the same ID.
            let registered = scan.workers.get(&worker).map(|(registered, _)| *registered);
            let is_newer = |registered| found.as_ref().is_none_or(|found| registered < found.czxid);
            if registered.is_some_and(is_newer) {
                if !before.is_owner(&worker, &job) {
                    let job = job.clone();
                    let worker = worker.clone();
                    out.push(Action::Emit(MasterEvent::Assigned { task: job, worker }));
                }
                if let Some(found) = found {
                    let age = if gap.is_some() { Duration::ZERO } else { found.age };
                    scheduler.track(&worker, &job, &found.terms, age);
                    let gap = gap.unwrap_or_default();
                    scheduler.deadlines.resume(&job, &before.deadlines, gap, found.reported, now);
                    scheduler.deadlines.mark_outdated(&worker);
                }
                scheduler.record_owner(worker, job);
            } else {
                scheduler.add_orphan(worker, job, out);
            }
        }

        let orphaned: BTreeSet<&String> = scheduler.orphans.iter().map(|(from, _)| from).collect();
        let is_abandoned =
            |name: &String| !scan.workers.contains_key(name) && !orphaned.contains(name);
        let workers: Vec<String> = scan.parents.into_iter().filter(is_abandoned).collect();
        if !workers.is_empty() {
            out.push(Action::DeleteAssignmentParents { workers });
        }

        scheduler.read_missed_outcomes(before, out);
        scheduler
    }

    /// Adds the live workers, and reports those that have joined or left since `before`.
    fn restore_workers(
        &mut self,
        workers: &BTreeMap<String, (i64, Option<WorkerHead>)>,
        before: &Scheduler,
        out: &mut Vec<Action>,
    ) {
        for (worker, (_, head)) in workers {
            if let Some(head) = head {
                self.limiter.set_lingering(worker, &head.lingering_keys);
            }
            self.set_lingering_jobs(worker, head.as_ref().map_or(&[], |head| &head.lingering_jobs));
            let known = before.workers.states.get(worker);
            let throttle = known.map(|state| state.throttle).unwrap_or_default();
            let state = self.workers.states.entry(worker.clone()).or_default();
            state.throttle = throttle;
            if let Some(head) = head {
                state.set_head(worker, head.clone());
            }
            if known.is_none() {
                out.push(Action::Emit(MasterEvent::WorkerJoined { worker: worker.clone() }));
            }
        }

        let has_left = |worker: &&String| !workers.contains_key(*worker);
        for worker in before.workers.states.keys().filter(has_left) {
            self.set_lingering_jobs(worker, &[]);
            out.push(Action::Emit(MasterEvent::WorkerLeft { worker: worker.clone() }));
        }
    }

    /// Asks for the outcome of each job that was assigned in `before`, and is now neither assigned
    /// nor waiting. The assignments must have been restored first.
    fn read_missed_outcomes(&mut self, before: &Scheduler, out: &mut Vec<Action>) {
        let orphans: BTreeSet<&JobId> = self.orphans.iter().map(|(_, job)| job).collect();
        for (job, worker) in before.owners.iter() {
            let known = self.owners.current(job).is_some() || self.backlog.contains(job);
            if !known && !orphans.contains(job) {
                self.pending_outcomes.insert(job.clone());
                out.push(Action::ReadOutcome { worker: worker.clone(), job: job.clone() });
            }
        }
    }
}
