//! The event loop that a master runs while it is the leader.
//!
//! The loop scans the queue, follows changes through one recursive watch, and executes the
//! scheduler's actions with many requests in flight.

mod arrivals;
mod follow;
mod retention;
mod scan;
mod unsent;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use futures::future::join;
use pinfold_client::internal::watch_tree_with_sequential_data;
use pinfold_client::{Client, Error, EventKind, SessionState, Stat, Watch, WatchEvent};
use tokio::sync::watch;
use tokio::time::Instant;

use self::arrivals::Arrivals;
use crate::base::events::EventQueue;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::declared::periods::Periods;
use crate::jobs::layout::{Layout, QueueNode, RecordKind};
use crate::jobs::manage::retention::RetentionSweep;
use crate::jobs::master::assignment_request::Answer;
use crate::jobs::master::backlog::hidden::HiddenJobs;
use crate::jobs::master::call_receipts::ReceiptKeeper;
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::expiry::Expiry;
use crate::jobs::master::failed_jobs::FailedJobs;
use crate::jobs::master::limiter::WindowWrite;
use crate::jobs::master::ordered_writes::{Fault, OrderedWrites, Planned, Unconfirmed};
use crate::jobs::master::requests::{Reply, is_deposed};
use crate::jobs::master::scheduler::{Action, AssignFailure, Scheduler};
use crate::jobs::master::schedules::Submitter;
use crate::jobs::master::strategy::Strategy;
use crate::jobs::read::clock::poller::ClockPoller;
use crate::jobs::read::clock::refresh_server_time;
use crate::jobs::read::controls::Controls;
use crate::jobs::record::{DeadHead, JobId};
use crate::jobs::settle::job_log;
use crate::jobs::settle::reclaim::Reclaimed;
use crate::lock::election::Leadership;

/// The reason why a master's term ended.
#[derive(Debug)]
pub(crate) enum TermEnd {
    /// The candidate znode has been deleted, or the session may have expired.
    Deposed(String),
    /// The session has ended, or the server rejected a request that the master depends on.
    Failed(Error),
}

/// The outcome of a request that has not ended the master's term.
struct Classified<T> {
    /// `None` if the request was rejected or the connection was lost.
    value: Option<T>,
    disconnected: bool,
}

/// The retention of results, dead letters and receipts.
struct Expiries {
    results: Expiry,
    dead: Expiry,
    failed: FailedJobs,
    receipts: Arc<ReceiptKeeper>,
}

/// The queue's watch during one connection, and the state besides the scheduler that follows it.
struct QueueWatch<'a> {
    events: Watch,
    expiries: &'a Expiries,
    hidden: HiddenJobs,
    arrivals: Arrivals,
}

pub(crate) struct LeaderLoop<'a> {
    pub(crate) client: &'a Client,
    pub(crate) layout: &'a Layout,
    pub(crate) leadership: &'a Leadership,
    pub(crate) clock: ClockPoller,
    pub(crate) max_attempts: u32,
    /// The periods of the tasks for which no App has stored any.
    pub(crate) periods: Periods,
    pub(crate) max_results: Option<u64>,
    pub(crate) strategy: Option<&'a dyn Strategy>,
    pub(crate) answers: &'a EventQueue<Answer>,
    pub(crate) events: &'a EventQueue<MasterEvent>,
    pub(crate) is_muted: &'a AtomicBool,
}

impl LeaderLoop<'_> {
    /// Runs until the master loses leadership or the session ends.
    ///
    /// The future can be dropped at any time. Writes in flight are safe, because the server checks
    /// the master's leadership when it applies them.
    pub(crate) async fn run(&self) -> TermEnd {
        let check = self.leadership.check();
        let submitter = Submitter::new(self.client, self.layout, check, &self.clock);
        tokio::select! {
            biased;
            reason = self.leadership.lost() => TermEnd::Deposed(reason),
            error = self.layout.wait_for_refusal() => TermEnd::Failed(error),
            end = self.layout.keep_acl_fresh(self.client, self.lead()) => end,
            never = submitter.run() => match never {},
        }
    }

    fn sweep(&self) -> RetentionSweep {
        RetentionSweep {
            client: self.client.clone(),
            layout: self.layout.clone(),
            check: Some(self.leadership.check()),
            discards: Arc::default(),
        }
    }

    async fn lead(&self) -> TermEnd {
        let mut scheduler = Scheduler::new(Instant::now());
        let mut backoff = Backoff::new();
        loop {
            let mut states = self.client.states();
            states.mark_unchanged();
            match self.run_connection(&mut scheduler, &mut states).await {
                Ok(()) => backoff.reset(),
                Err(TermEnd::Failed(error)) if classify(&error) == ErrorClass::Connection => {}
                Err(end) => return end,
            }
            if let Err(error) = backoff.wait_connected(self.client).await {
                return TermEnd::Failed(error);
            }
        }
    }

    /// Sets the one watch that covers the whole queue. Each connection needs its own, because a
    /// restored watch does not receive the records of new jobs.
    async fn watch_queue(&self) -> Result<(Watch, HiddenJobs), Error> {
        let watch = watch_tree_with_sequential_data(self.client, self.layout.root());
        let hidden = HiddenJobs::start(self.client, self.layout).await?;
        let mut events = watch.await?;
        // `hidden` has already counted these changes, and the scan will include them.
        while events.try_next().is_some() {}
        Ok((events, hidden))
    }

    /// Scans the queue, then follows it until the connection is lost.
    async fn run_connection(
        &self,
        scheduler: &mut Scheduler,
        states: &mut watch::Receiver<SessionState>,
    ) -> Result<(), TermEnd> {
        scheduler.clear_backlog();
        // The scan compares timestamps with the servers' time, which may have changed since this
        // session last wrote.
        let clock = refresh_server_time(self.client, self.layout);
        let (watched, _) = join(self.watch_queue(), clock).await;
        let (events, hidden) = watched.map_err(TermEnd::Failed)?;
        let scan = match self.scan_queue().await {
            Ok(scan) => scan,
            Err(error) if classify(&error) == ErrorClass::Connection => return Ok(()),
            Err(error) => return Err(TermEnd::Failed(error)),
        };
        let mut out = Vec::new();
        let check = self.leadership.check();
        let writes = OrderedWrites::new(self.client, self.layout, check, scan.assign_version);
        *scheduler = Scheduler::from_scan(scan, scheduler, Instant::now(), &mut out);

        // Retention relies on the watch, so it starts over after a disconnect too.
        let sweep = self.sweep();
        let receipts = Arc::new(ReceiptKeeper::new(scheduler.graph.pins().clone()));
        let expiries = Expiries {
            results: Expiry::new(RecordKind::Done).with_receipts(receipts.clone()),
            dead: Expiry::new(RecordKind::Dead),
            failed: FailedJobs::new(scheduler.graph.pins().clone()),
            receipts,
        };
        let watch =
            QueueWatch { events, expiries: &expiries, hidden, arrivals: Arrivals::default() };
        // A busy `follow` uses up Tokio's cooperative budget, so it is polled last.
        tokio::select! {
            biased;
            never = self.expire(&sweep, &expiries) => match never {},
            never = expiries.receipts.run(&sweep) => match never {},
            followed = self.follow(scheduler, watch, writes, states, out) => followed,
        }
    }

    /// Handles the events that are queued.
    fn handle_events(
        &self,
        scheduler: &mut Scheduler,
        watch: &mut QueueWatch<'_>,
        out: &mut Vec<Action>,
    ) {
        while let Some((event, record)) = watch.events.try_next_with_data() {
            self.handle_event(scheduler, watch, &event, record, out);
        }
    }

    fn handle_event(
        &self,
        scheduler: &mut Scheduler,
        watch: &mut QueueWatch<'_>,
        event: &WatchEvent,
        record: Option<(Bytes, Stat)>,
        out: &mut Vec<Action>,
    ) {
        let expiries = watch.expiries;
        if event.kind == EventKind::Created
            && let Some(job) = self.layout.parse_receipts_path(&event.path)
        {
            expiries.receipts.track(&job);
        }

        let Some(node) = self.layout.parse_path(&event.path) else { return };
        expiries.receipts.on_event(&node, event.kind);
        match &node {
            QueueNode::Job(job) => {
                watch.hidden.on_event(event);
                watch.arrivals.on_event(job, record);
            }
            QueueNode::Result(job) => expiries.results.on_event(job, event.kind),
            QueueNode::Dead(job) => {
                expiries.dead.on_event(job, event.kind);
                expiries.failed.on_event(job, event.kind);
            }
            QueueNode::Progress(job) if event.kind != EventKind::Deleted => {
                scheduler.on_progress(job, event.zxid);
            }
            _ => {}
        }
        scheduler.on_event(node, event.kind, out);
    }

    /// Passes a reply to the scheduler. Returns `true` if the connection was lost.
    fn handle_reply(
        &self,
        scheduler: &mut Scheduler,
        reply: Reply,
        out: &mut Vec<Action>,
    ) -> Result<bool, TermEnd> {
        match reply {
            Reply::Fetched(job, generation, outcome) => {
                let Classified { value: ready, disconnected } =
                    self.classify_outcome(outcome, job.as_str())?;
                match ready {
                    Some(ready) => scheduler.on_job_read(&job, generation, ready),
                    None => scheduler.on_read_rejected(&job, generation),
                }
                Ok(disconnected)
            }
            Reply::PageFetched(request, outcome) => self.handle_page(scheduler, &request, outcome),
            Reply::Assigned { assignments, outcome: Ok(()) } => {
                self.handle_assigned(scheduler, assignments, out);
                Ok(false)
            }
            Reply::Assigned { assignments, outcome: Err(unconfirmed) } => {
                self.handle_unconfirmed(scheduler, assignments, unconfirmed, out)
            }
            Reply::WindowsWritten { writes, outcome } => {
                self.handle_windows_written(scheduler, writes, outcome)
            }
            Reply::ControlsRead(outcome) => self.handle_controls(scheduler, outcome),
            Reply::WorkerRead { worker, outcome } => {
                let Classified { value: head, disconnected } =
                    self.classify_outcome(outcome, &worker)?;
                scheduler.on_worker_read(&worker, head.flatten(), out);
                Ok(disconnected)
            }
            Reply::AssignmentRead { worker, job, outcome } => {
                let Classified { value: terms, disconnected } =
                    self.classify_outcome(outcome, job.as_str())?;
                if let Some(terms) = terms.flatten() {
                    scheduler.on_assignment_read(&worker, &job, terms);
                }
                Ok(disconnected)
            }
            Reply::StartsRead { worker, outcome } => {
                let Classified { value: found, disconnected } =
                    self.classify_outcome(outcome, &worker)?;
                scheduler.on_starts_read(&worker, found, out);
                Ok(disconnected)
            }
            Reply::StepRun { job, outcome } => {
                let Classified { value: finding, disconnected } =
                    self.classify_outcome(outcome, job.expand().as_str())?;
                scheduler.graph.on_step(job, finding, Instant::now());
                Ok(disconnected)
            }
            Reply::DeadRead { job, outcome } => self.handle_dead_letter(scheduler, job, outcome),
            Reply::Reclaimed { worker, job, outcome } => {
                self.handle_reclaimed(scheduler, worker, job, outcome)
            }
            Reply::ProgressChecked { overdue, outcome } => {
                let Classified { value: checked, disconnected } =
                    self.classify_outcome(outcome, overdue.job.as_str())?;
                if checked.is_some() {
                    scheduler.on_progress_checked(overdue, out);
                }
                Ok(disconnected)
            }
            Reply::Event(outcome) => {
                let Classified { value: event, disconnected } =
                    self.classify_outcome(outcome, "")?;
                if let Some(event) = event.flatten() {
                    self.events.push(event);
                }
                Ok(disconnected)
            }
        }
    }

    /// Handles the reply to a read of the controls. Returns `true` if a new scan must read them.
    fn handle_controls(
        &self,
        scheduler: &mut Scheduler,
        outcome: Result<Controls, Error>,
    ) -> Result<bool, TermEnd> {
        let controls = self.classify_outcome(outcome, &self.layout.controls())?.value;
        let Some(controls) = controls else { return Ok(true) };
        scheduler.on_controls_read(controls);
        Ok(false)
    }

    fn handle_assigned(
        &self,
        scheduler: &mut Scheduler,
        assignments: Vec<Planned>,
        out: &mut Vec<Action>,
    ) {
        for Planned { worker, ready } in assignments {
            if ready.head.scheduling.ordinary
                && is_planted(self.client, Failpoint::WithdrawOrdinary)
            {
                out.push(Action::Withdraw { worker: worker.clone(), job: ready.job.clone() });
            }
            scheduler.on_assign_reply(&worker, ready, None, out);
        }
    }

    /// Handles a multi of assignments that has failed. Returns `true` if a new scan is needed.
    fn handle_unconfirmed(
        &self,
        scheduler: &mut Scheduler,
        assignments: Vec<Planned>,
        Unconfirmed { error, fault }: Unconfirmed,
        out: &mut Vec<Action>,
    ) -> Result<bool, TermEnd> {
        for Planned { worker, ready } in &assignments {
            job_log::not_assigned(&ready.job, worker, &error);
        }
        if matches!(fault, Fault::Master) {
            return Ok(self.classify_outcome::<()>(Err(error), "")?.disconnected);
        }
        for (position, Planned { worker, ready }) in assignments.into_iter().enumerate() {
            let failure = match &fault {
                Fault::Assignment(rejected, failure) if *rejected == position => failure.clone(),
                _ => AssignFailure::RolledBack,
            };
            scheduler.on_assign_reply(&worker, ready, Some(failure), out);
        }
        Ok(matches!(fault, Fault::UnknownVersion))
    }

    /// Handles the reply to a reclaim or a withdrawal. Returns `true` if the connection was lost.
    fn handle_reclaimed(
        &self,
        scheduler: &mut Scheduler,
        worker: String,
        job: JobId,
        outcome: Result<Reclaimed, Error>,
    ) -> Result<bool, TermEnd> {
        let Classified { value: reclaimed, disconnected } =
            self.classify_outcome(outcome, job.as_str())?;
        if matches!(reclaimed, Some(Reclaimed::Withdrawn)) {
            scheduler.on_withdrawn(&job);
        }
        match reclaimed {
            Some(Reclaimed::Returned | Reclaimed::Withdrawn) => {
                self.events.push(MasterEvent::Reassigned { task: job, from: worker });
            }
            Some(Reclaimed::Kept) => scheduler.restore_assignment(worker, job),
            None if !disconnected => scheduler.on_reclaim_rejected(worker, job),
            Some(Reclaimed::Gone | Reclaimed::Started) | None => {}
        }
        Ok(disconnected)
    }

    /// Handles the reply to a write of windows. Returns `true` if the connection was lost.
    ///
    /// A write that the server rejects is dropped, because the previous record of its window never
    /// counts too few starts. The other writes of the multi are repeated.
    fn handle_windows_written(
        &self,
        scheduler: &mut Scheduler,
        mut writes: Vec<WindowWrite>,
        outcome: Result<(), Error>,
    ) -> Result<bool, TermEnd> {
        let failed_op = outcome.as_ref().err().and_then(Error::op_index);
        let Classified { value: written, disconnected } =
            self.classify_outcome(outcome, &self.layout.limits())?;
        if written.is_none() && !disconnected {
            // The first operation checks the master's leadership.
            if let Some(at) = failed_op.filter(|at| (1..=writes.len()).contains(at)) {
                writes.remove(at - 1);
            }
            scheduler.repeat_window_writes(&writes);
        }
        Ok(disconnected)
    }

    /// Reports a new dead letter. Returns `true` if the connection was lost.
    fn handle_dead_letter(
        &self,
        scheduler: &mut Scheduler,
        job: JobId,
        outcome: Result<Option<DeadHead>, Error>,
    ) -> Result<bool, TermEnd> {
        let Classified { value: letter, disconnected } =
            self.classify_outcome(outcome, job.as_str())?;
        if let Some(letter) = letter.flatten() {
            scheduler.on_dead_letter_read(&job, &letter);
            self.events.push(MasterEvent::Dead { task: job, reason: letter.reason });
        }
        Ok(disconnected)
    }

    /// Classifies the outcome of a request.
    ///
    /// Returns an error if the master's term has ended. Any other rejection only affects `subject`,
    /// so we log it and let the loop continue.
    fn classify_outcome<T>(
        &self,
        outcome: Result<T, Error>,
        subject: &str,
    ) -> Result<Classified<T>, TermEnd> {
        let error = match outcome {
            Ok(value) => return Ok(Classified { value: Some(value), disconnected: false }),
            Err(error) => error,
        };
        match classify(&error) {
            ErrorClass::Session => Err(TermEnd::Failed(error)),
            ErrorClass::Connection => Ok(Classified { value: None, disconnected: true }),
            ErrorClass::Rejected if is_deposed(&error) => Err(deposed()),
            ErrorClass::Rejected => {
                tracing::warn!(%error, subject, "the master skips a rejected request");
                Ok(Classified { value: None, disconnected: false })
            }
        }
    }
}

fn deposed() -> TermEnd {
    TermEnd::Deposed("the master's candidate znode was removed".to_owned())
}
