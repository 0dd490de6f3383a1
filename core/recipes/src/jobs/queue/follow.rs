//! Follows the states of a workflow's jobs, at a cost that depends only on their changes.
//!
//! Each job that is not done has a one-shot watch on its znode, and is read again when that fires.
//! A job stops being blocked or delayed without a write, so those states are derived in memory.

mod parts;
mod records;

use std::collections::{BTreeMap, BTreeSet};
use std::future::{pending, poll_fn};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt};
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, SessionState, Watch};
use tokio::sync::watch;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, sleep, sleep_until};

use self::parts::PartFollower;
use self::records::{Reading, RecordReader, Watched};
use super::TaskQueue;
use crate::base::retry::Backoff;
use crate::jobs::layout::Layout;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Facts, JobState, Standing, classify};
use crate::jobs::model::workflow::Workflow;
use crate::jobs::read::clock::{ensure_server_time, now};
use crate::jobs::read::status::{MAX_IN_FLIGHT, StateReader};
use crate::jobs::record::compact::CompactId;
use crate::jobs::submit::discards::retain_succeeded;

/// The shortest time between two updates, so that a job that moves several times is read once.
const INTERVAL: Duration = Duration::from_millis(200);
/// How soon an assignment that has not started is examined again. A start changes only the
/// worker's start record, which also changes for the worker's other jobs.
const START_POLL_DELAY: Duration = Duration::from_millis(400);
/// The longest timer for a delayed job, because the servers' clock can be set meanwhile.
const MAX_TIMER: Duration = Duration::from_secs(10);

/// A workflow that is kept up to date. Dropping it removes its watches.
pub(crate) struct WorkflowFollower {
    client: Client,
    layout: Layout,
    states: watch::Receiver<SessionState>,
    workflow: Workflow,
    /// The jobs that must be read.
    changed: BTreeSet<CompactId>,
    /// Each future returns its job once that job's znode has changed.
    watches: FuturesUnordered<BoxFuture<'static, CompactId>>,
    /// The jobs that have such a future.
    watched: BTreeSet<CompactId>,
    /// The jobs under `tasks` that have a delay or await other jobs.
    waiting: BTreeMap<CompactId, FoundJob>,
    /// The assigned jobs that are not known to be running.
    unstarted: BTreeMap<CompactId, FoundJob>,
    records: RecordReader,
    parts: PartFollower,
    /// The time until a state can change without an event, as of the last update.
    timer: Option<Duration>,
    /// The end of the last update, or `None` before the first one in this session.
    updated_at: Option<Instant>,
}

impl WorkflowFollower {
    pub(crate) fn new(queue: &TaskQueue, root: CompactId) -> WorkflowFollower {
        let (client, layout) = queue.session();
        WorkflowFollower {
            states: client.states(),
            client,
            layout,
            workflow: Workflow::new(root),
            changed: BTreeSet::new(),
            watches: FuturesUnordered::new(),
            watched: BTreeSet::new(),
            waiting: BTreeMap::new(),
            unstarted: BTreeMap::new(),
            records: RecordReader::default(),
            parts: PartFollower::default(),
            timer: None,
            updated_at: None,
        }
    }

    /// Reads the workflow. Each later call first waits until a state may have changed. Continues in
    /// a new session if the session expires.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the root does not exist at first, or is deleted without a result. Also
    /// fails if the server rejects a request, the client is closed or a new session cannot connect.
    pub(crate) fn next(&mut self) -> BoxFuture<'_, Result<&Workflow, Error>> {
        Box::pin(async move {
            if let Some(updated_at) = self.updated_at {
                self.wait_for_change().await;
                sleep_until(updated_at + INTERVAL).await;
            }
            let mut backoff = Backoff::new();
            while let Err(error) = self.update().await {
                let before = self.client.clone();
                backoff.retry_in_any_session(&mut self.client, error).await?;
                if self.client != before {
                    self.begin_session();
                }
            }
            self.updated_at = Some(Instant::now());
            Ok(&self.workflow)
        })
    }

    fn begin_session(&mut self) {
        self.states = self.client.states();
        self.watches.clear();
        self.changed.append(&mut self.watched);
        self.parts.drop_watches();
        self.updated_at = None;
    }

    async fn wait_for_change(&mut self) {
        let WorkflowFollower { watches, watched, changed, parts, states, timer, .. } = self;
        let timer = *timer;
        let timer = async move {
            match timer {
                Some(delay) => sleep(delay).await,
                None => pending().await,
            }
        };
        tokio::select! {
            biased;
            Some(job) = watches.next() => {
                watched.remove(&job);
                changed.insert(job);
            }
            () = poll_fn(|context| parts.poll_event(context)) => {}
            _ = states.changed() => states.mark_changed(),
            () = timer => {}
        }
    }

    async fn update(&mut self) -> Result<(), Error> {
        let is_interrupted = self.states.has_changed().unwrap_or(true);
        if is_interrupted || self.updated_at.is_none() {
            self.states.mark_unchanged();
            self.parts.doubt();
            StateReader::new(&self.client, &self.layout).sync().await?;
        }

        self.read_changes().await?;
        // The last counts must include everything that has happened before the root's end.
        if self.workflow.has_root_finished() {
            self.read_changes().await?;
        }
        if self.workflow.state(self.workflow.root()).is_none() {
            return Err(Error::protocol(NoNode));
        }
        self.find_starts().await?;
        self.derive_states().await;
        Ok(())
    }

    /// Reads the jobs whose watches have fired, and those that have joined the workflow.
    async fn read_changes(&mut self) -> Result<(), Error> {
        while let Some(Some(job)) = unconstrained(self.watches.next()).now_or_never() {
            self.watched.remove(&job);
            self.changed.insert(job);
        }
        // The watch of a job that has left the workflow can still fire.
        self.changed.retain(|job| self.workflow.has_seen(*job));
        self.parts.take_events();

        loop {
            self.parts.update(&self.client, &self.layout, &mut self.workflow).await?;
            self.changed.extend(self.workflow.take_unread());
            if self.changed.is_empty() {
                break;
            }
            let reading = self.records.read(&self.client, &self.layout, &self.changed).await?;
            self.apply(reading).await?;
        }

        self.workflow.remove_unrelated();
        let is_member = |job: &CompactId| self.workflow.state(*job).is_some();
        self.waiting.retain(|job, _| is_member(job));
        self.unstarted.retain(|job, _| is_member(job));
        self.parts.retain(is_member);
        Ok(())
    }

    /// Applies what has been read. A job that has moved meanwhile stays in `changed`.
    async fn apply(&mut self, reading: Reading) -> Result<(), Error> {
        let Reading { found, deleted, unreadable } = reading;
        let root = self.workflow.root();
        if let Some((_, error)) = unreadable.iter().find(|(job, _)| *job == root) {
            return Err(error.clone());
        }
        let mut expired = deleted.clone();
        // A root that is missing from the start may never have existed.
        expired.retain(|job| *job != root || self.workflow.state(root).is_some());
        retain_succeeded(&self.client, &self.layout, &mut expired).await?;

        for job in expired.iter().copied() {
            self.forget(job);
            self.workflow.add_expired(job);
        }
        for job in deleted.into_iter().chain(unreadable.into_iter().map(|(job, _)| job)) {
            if expired.binary_search(&job).is_err() {
                self.forget(job);
                self.workflow.remove(job);
            }
        }
        for Watched { id, job, watch } in found {
            self.add(id, job, watch);
        }
        Ok(())
    }

    fn forget(&mut self, job: CompactId) {
        self.changed.remove(&job);
        self.waiting.remove(&job);
        self.unstarted.remove(&job);
        self.parts.remove(job);
    }

    fn add(&mut self, id: CompactId, mut job: FoundJob, watch: Option<Watch>) {
        self.changed.remove(&id);
        self.waiting.remove(&id);
        self.unstarted.remove(&id);
        self.parts.on_read(id, &job);
        if let Some(mut watch) = watch {
            self.watched.insert(id);
            self.watches.push(async move { watch.next().map(|_| id).await }.boxed());
        }

        // Without further facts, an unfinished job counts as waiting.
        let facts = Facts { now_ms: i64::MAX, ..Facts::default() };
        self.workflow.add(&job, classify(&job, &facts).state());
        self.workflow.take_handlers();

        job.payload = None;
        let may_be_held = job.due_ms().is_some() || job.head.options.links.has_dependencies();
        if job.state() == Place::Assigned {
            self.unstarted.insert(id, job);
        } else if job.place == Place::Waiting && may_be_held {
            self.waiting.insert(id, job);
        }
    }

    /// Finds out which of the assigned jobs have started.
    async fn find_starts(&mut self) -> Result<(), Error> {
        let reader = StateReader::new(&self.client, &self.layout);
        let jobs: Vec<_> = self.unstarted.values().cloned().collect();
        for jobs in jobs.chunks(MAX_IN_FLIGHT) {
            for (job, standing) in reader.classify(jobs.to_vec()).await? {
                if let (Some(id), Standing::Running) = (CompactId::of(&job.id), standing) {
                    self.unstarted.remove(&id);
                    self.workflow.set_state(id, JobState::Running);
                }
            }
        }
        Ok(())
    }

    /// Decides which waiting jobs are blocked or delayed, and sets the timer.
    async fn derive_states(&mut self) {
        if self.waiting.values().any(|job| job.due_ms().is_some()) {
            ensure_server_time(&self.client, &self.layout).await;
        }
        let now_ms = now(&self.client);
        self.timer = (!self.unstarted.is_empty()).then_some(START_POLL_DELAY);
        for (id, job) in &self.waiting {
            let inputs = self.workflow.inputs_of(&job.head);
            let standing = classify(job, &Facts { now_ms, inputs, holder: None });
            self.workflow.set_state(*id, standing.state());
            if let Standing::Delayed { until_ms } = standing {
                let delay = Duration::from_millis(until_ms.abs_diff(now_ms));
                self.timer = Some(self.timer.unwrap_or(MAX_TIMER).min(delay));
            }
        }
    }
}
