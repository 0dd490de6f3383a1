//! Matches waiting jobs with claim requests when there is no master.
//!
//! All claims on a `TaskQueue` share one dispatcher. It watches the queue, keeps a backlog of the
//! waiting jobs, and claims a suitable job for each pending request. It also reclaims the jobs
//! of workers that have vanished.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, OptionFuture, join_all, try_join_all};
use futures::stream::{FuturesUnordered, SelectAll, StreamExt};
use pinfold_client::internal::runtime_of;
use pinfold_client::{AddWatchMode, Client, Error, EventKind, SessionState, Watch, WatchEvent};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use crate::base::bulk::{self, Batcher, window};
use crate::base::in_transit::Transits;
use crate::base::payload::encode;
use crate::base::registration::Registration;
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify, has_ended, session_ended_error, wait_for_watch};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::claim::claim::Claim;
use crate::jobs::claim::orphans::reclaim_orphans;
use crate::jobs::claim::pending::{ClaimOutcome, PendingClaim};
use crate::jobs::claim::policy::ClaimPolicy;
use crate::jobs::layout::identity::is_generated;
use crate::jobs::layout::{Creator, Layout, QueueNode};
use crate::jobs::master::backlog::hidden::HiddenJobs;
use crate::jobs::master::backlog::{
    AbilitySet, AbilitySets, Backlog, Expired, PROMOTION_INTERVAL, Ready,
};
use crate::jobs::master::graph::Graph;
use crate::jobs::master::requests::decode_job;
use crate::jobs::master::step::StepRunner;
use crate::jobs::read::clock::poller::{ClockPoller, ClockReadings};
use crate::jobs::read::clock::refresh_server_time;
use crate::jobs::read::controls::read_controls;
use crate::jobs::record::{JobId, WorkerHead, worker_head};
use crate::jobs::settle::start_deadline::{Expiry, expire_waiting_job};
use crate::jobs::worker::pause_marker;

/// The maximum number of jobs or workers that are read or reclaimed concurrently.
const MAX_IN_FLIGHT: usize = 64;
/// The maximum total size of cached job records, in bytes.
const CACHE_BYTES: usize = 4 << 20;
/// The number of claimable jobs to read before picking one. The dispatcher reads fewer jobs if
/// their total size exceeds `LOOKAHEAD_BYTES`. Note that it only compares the priorities of the
/// jobs that it has read.
const LOOKAHEAD: usize = 1_024;
const LOOKAHEAD_BYTES: usize = 64 << 20;
/// The time after which a pass stops reading ahead, so that a slow link still gets to its claims.
const LOOKAHEAD_TIME: Duration = Duration::from_secs(5);
/// The maximum delay before reclaiming the jobs of a vanished worker, in milliseconds. The actual
/// delay is random.
const MAX_RECLAIM_DELAY_MS: u64 = 500;
/// The delay before a reclaim that the server rejected is repeated.
const REJECTION_DELAY: Duration = Duration::from_secs(5);
/// The upper limit for `spread`. When workers compete for jobs, the dispatcher picks at random
/// from at most this many jobs of equal priority.
const MAX_SPREAD: usize = 64;

/// A caller's request for a job.
#[derive(Debug)]
pub(super) struct ClaimRequest {
    pub(super) worker: String,
    pub(super) abilities: AbilitySet,
    pub(super) registration: Arc<Registration>,
    /// Receives the claim, or `None` if the worker must register again. If the receiver has been
    /// dropped, the job is returned to the queue.
    pub(super) reply: oneshot::Sender<Result<Option<Claim>, Error>>,
}

/// The outcome of a [`PendingClaim`], with its request and its job.
struct ClaimReply {
    request: ClaimRequest,
    job: JobId,
    outcome: Result<ClaimOutcome, Error>,
}

/// The background task that watches a queue and serves claim requests until the request channel
/// closes.
pub(super) struct Dispatcher {
    client: Client,
    layout: Layout,
    inbox: mpsc::UnboundedReceiver<ClaimRequest>,
    /// The pending requests, in order of arrival.
    requests: Vec<ClaimRequest>,
    pending_claims: FuturesUnordered<BoxFuture<'static, ClaimReply>>,
    /// The jobs that have left the backlog until the job that they follow has ended.
    successors: FuturesUnordered<BoxFuture<'static, JobId>>,
    transits: Transits,
    /// The persistent watches on the queue. If there are none, the next pass sets them.
    watches: SelectAll<Watch>,
    states: watch::Receiver<SessionState>,
    /// Whether the queue must be listed again. Set at startup and after every disconnect.
    stale: bool,
    /// Whether the last pass stopped reading early, in which case the next pass is due at once.
    has_more_to_read: bool,
    /// Whether the queue has been listed before.
    has_listed: bool,
    /// Whether the dispatcher has warned that it skips jobs with a limit.
    has_warned_of_limit: bool,
    backlog: Backlog,
    /// This is `None` until the queue has been listed.
    hidden: Option<HiddenJobs>,
    graph: Graph,
    /// Whether the dispatcher has read a job with inputs. It then watches the whole queue, because
    /// the graph needs to know when jobs finish.
    follows_results: bool,
    /// The abilities of all requests so far.
    abilities: AbilitySets,
    policy: ClaimPolicy,
    batcher: Batcher,
    clock: ClockReadings,
    is_paused: bool,
    /// The tasks that are paused, or have a limit, which only a master can enforce. This is
    /// `None` if they must be read again.
    held_tasks: Option<BTreeSet<String>>,
    /// The IDs of paused workers, which receive no jobs, and whether each marker has been checked
    /// for adoption.
    paused_workers: BTreeMap<String, bool>,
    /// The vanished workers whose jobs we still have to reclaim. Each entry includes the time at
    /// which to reclaim them, and the earliest time comes first.
    vanished: BTreeSet<(Instant, String)>,
    /// The number of jobs at the front of the queue that are candidates for the next claim. The
    /// dispatcher picks one candidate at random, so that workers do not all compete for the same
    /// job. The number starts at 1, and doubles each time another worker claims our chosen job
    /// first. It decreases by 1 after each successful claim.
    spread: usize,
}

impl Dispatcher {
    /// Starts a dispatcher, and returns the channel for its requests.
    pub(super) fn start(
        client: &Client,
        layout: &Layout,
        transits: Transits,
    ) -> mpsc::UnboundedSender<ClaimRequest> {
        let (requests, inbox) = mpsc::unbounded_channel();
        let dispatcher = Dispatcher {
            client: client.clone(),
            layout: layout.clone(),
            inbox,
            requests: Vec::new(),
            pending_claims: FuturesUnordered::new(),
            successors: FuturesUnordered::new(),
            transits,
            watches: SelectAll::new(),
            states: client.states(),
            stale: true,
            has_more_to_read: false,
            has_listed: false,
            has_warned_of_limit: false,
            backlog: Backlog::new(MAX_IN_FLIGHT, CACHE_BYTES, 0),
            hidden: None,
            graph: Graph::default(),
            follows_results: false,
            abilities: AbilitySets::new(),
            policy: ClaimPolicy::new(),
            batcher: Batcher::start(client),
            clock: ClockPoller::for_claims(client, layout).subscribe(),
            is_paused: false,
            held_tasks: None,
            paused_workers: BTreeMap::new(),
            vanished: BTreeSet::new(),
            spread: 1,
        };

        let runtime = runtime_of(client);
        let client = client.clone();
        let layout = layout.clone();
        runtime.spawn(async move { layout.keep_acl_fresh(&client, dispatcher.run()).await });
        requests
    }

    async fn run(mut self) {
        let mut backoff = Backoff::new();
        loop {
            match self.serve().await {
                Ok(()) => backoff.reset(),
                Err(error) => {
                    self.stale = true;
                    match backoff.retry_on_disconnect(&self.client, error).await {
                        Ok(()) => continue,
                        Err(error) => self.fail_requests(&error),
                    }
                }
            }
            if !self.wait().await {
                break;
            }
        }
        // Let the claims in flight finish. If a claim succeeds but its caller has gone, the job
        // returns to the queue.
        while self.pending_claims.next().await.is_some() {}
    }

    /// Fails all pending requests with `error`.
    fn fail_requests(&mut self, error: &Error) {
        for request in self.requests.drain(..) {
            drop(request.reply.send(Err(error.clone())));
        }
    }

    /// Starts a claim for each pending request that has a suitable job.
    async fn serve(&mut self) -> Result<(), Error> {
        while let Ok(request) = self.inbox.try_recv() {
            self.requests.push(request);
        }
        while let Some(ended) = self.pending_claims.next().now_or_never().flatten() {
            self.on_claim_outcome(ended);
        }
        while let Some(job) = self.successors.next().now_or_never().flatten() {
            self.backlog.insert(job, None);
        }
        self.requests.retain(|request| !request.reply.is_closed());
        if self.requests.is_empty() {
            return Ok(());
        }

        self.refresh().await?;
        for request in &self.requests {
            if !self.abilities.contains(&request.abilities) {
                self.abilities.insert(request.abilities.clone());
            }
        }
        self.backlog.serve(&self.abilities, self.held_tasks.as_ref().unwrap_or(&BTreeSet::new()));
        // Read the waiting jobs even if the queue is paused. We still have to enforce their start
        // deadlines.
        self.read_ahead().await?;
        self.has_more_to_read |= self.held_tasks.is_none();
        if self.watches.is_empty() || self.held_tasks.is_none() {
            // The next pass follows at once. It also considers the jobs that have inputs, and the
            // tasks that have been paused meanwhile.
            return Ok(());
        }

        let creator = self.layout.creator(&self.client).await?;
        self.policy.begin_pass(&self.backlog, Instant::now());
        self.exchange_registrations().await?;

        // Start no claim for a cancelled call, because its caller may already be in `settled`.
        // The guard comes first, so that `settled` cannot return between the check and the claim.
        let _in_transit = self.transits.begin();
        self.requests.retain(|request| !request.reply.is_closed());
        for request in std::mem::take(&mut self.requests) {
            match self.pick_job(&request) {
                Some(ready) => self.begin_claim(&creator, request, ready),
                None => self.requests.push(request),
            }
        }
        self.policy.finish_pass();
        self.backlog.check_invariants();
        Ok(())
    }

    /// Publishes which of the requesting workers are failing, and reads the registrations that the
    /// policy needs. Neither is necessary as long as no job fails. Also adopts the pause markers
    /// of generated IDs.
    async fn exchange_registrations(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        for ClaimRequest { worker, abilities, registration, .. } in &self.requests {
            if let Some(is_checked @ false) = self.paused_workers.get_mut(worker) {
                if is_generated(worker) {
                    pause_marker::adopt(&self.client, &self.layout, worker).await?;
                }
                *is_checked = true;
            }
            if let Some(failing) = self.policy.unpublished_failing(worker, now) {
                let abilities = abilities.to_vec();
                let head = WorkerHead { failing, ..WorkerHead::for_claims(abilities) };
                none_if_unreadable(registration.write(encode(&head, b"")).await)?;
                self.policy.on_published(worker, failing);
            }
        }

        for workers in self.policy.peers_to_read(&self.backlog, now).chunks(self.window()) {
            let reads = workers.iter().map(|worker| self.client.get(&self.layout.worker(worker)));
            for (worker, read) in workers.iter().zip(join_all(reads).await) {
                let head = none_if_unreadable(read)?.and_then(|(data, _)| worker_head(&data));
                self.policy.on_peer_read(worker, head);
            }
        }
        Ok(())
    }

    /// Waits for a request, a claim outcome, a watch event, a session state change or a timer.
    /// Returns `false` if the request channel has closed.
    async fn wait(&mut self) -> bool {
        let state = self.client.state();
        let is_alive = !has_ended(state);
        if !is_alive {
            self.fail_requests(&session_ended_error(state));
        }

        let has_demand = !self.requests.is_empty();
        let vanished = self.vanished.first().map(|(at, _)| *at);
        let resume = self.has_more_to_read.then(Instant::now);
        let timers = [self.backlog.next_timer(), vanished, self.policy.take_timer(), resume];
        let timers = timers.into_iter().chain([self.graph.next_timer()]);
        let timer = timers.flatten().min().filter(|_| has_demand);
        let needs_clock = self.backlog.needs_clock() && has_demand;
        let hidden = self.hidden.as_mut().filter(|_| has_demand && is_alive).map(HiddenJobs::next);

        tokio::select! {
            request = self.inbox.recv() => match request {
                Some(request) => self.requests.push(request),
                None => return false,
            },
            Some(ended) = self.pending_claims.next() => self.on_claim_outcome(ended),
            Some(job) = self.successors.next() => self.backlog.insert(job, None),
            Some(event) = self.watches.next(), if is_alive => self.handle_event(event),
            _ = self.states.changed(), if is_alive => self.stale = true,
            Some(finding) = OptionFuture::from(hidden) => {
                self.handle_queued_events();
                if let Some(hidden) = &mut self.hidden {
                    hidden.apply(finding, &mut self.backlog);
                }
            }
            () = self.policy.claim_ended() => {}
            reading = self.clock.next(needs_clock) => self.backlog.follow_clock(&reading),
            Some(()) = async { sleep_until(timer?).map(Some).await } => {}
        }
        true
    }

    /// Updates the dispatcher's view of the queue and reclaims the jobs of vanished workers.
    async fn refresh(&mut self) -> Result<(), Error> {
        if self.states.has_changed().unwrap_or(false) {
            self.states.mark_unchanged();
            self.stale = true;
        }
        loop {
            self.handle_queued_events();
            if self.stale || self.watches.is_empty() {
                self.list().await?;
                self.stale = false;
                self.held_tasks = None;
            } else if self.held_tasks.is_none() {
                let controls = read_controls(&self.client, &self.layout).await?;
                self.held_tasks = Some(controls.into_keys().collect());
            } else {
                return self.reclaim().await;
            }
        }
    }

    /// Reclaims the jobs of the vanished workers whose delay has elapsed. If this method fails,
    /// the next listing finds those workers again.
    async fn reclaim(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        let due: Vec<_> = self.vanished.extract_if(.., |(at, _)| *at <= now).collect();
        let client = &self.client;
        let layout = &self.layout;
        for batch in due.chunks(self.window()) {
            let reclaims = batch.iter().map(|(_, id)| reclaim_orphans(client, layout, id, None));
            for ((_, worker), outcome) in batch.iter().zip(join_all(reclaims).await) {
                if self.skip_rejection(outcome, worker)?.is_none() {
                    self.vanished.insert((now + REJECTION_DELAY, worker.clone()));
                }
            }
        }
        Ok(())
    }

    /// Sets the watches if necessary, and rebuilds the dispatcher's view of the queue.
    async fn list(&mut self) -> Result<(), Error> {
        // Finish the claims in flight before listing the waiting jobs. Otherwise, the list could
        // include a job that we are in the middle of claiming.
        while let Some(ended) = self.pending_claims.next().await {
            self.on_claim_outcome(ended);
        }

        let client = &self.client;
        let layout = &self.layout;
        // The first listing follows a registration, which has revealed the servers' time.
        if std::mem::replace(&mut self.has_listed, true) {
            refresh_server_time(client, layout).await;
        }

        // The watches precede the listing, so that no change falls between the two.
        if self.watches.is_empty() {
            let tree = |path: String| client.add_watch(&path, AddWatchMode::PersistentRecursive);
            let mut watches = Vec::new();
            if self.follows_results {
                watches.push(tree(layout.root().to_owned()));
            } else {
                watches.extend([layout.jobs(), layout.workers()].map(tree));
                watches.extend([layout.paused_workers(), layout.controls()].map(tree));
                watches.push(client.add_watch(&layout.paused(), AddWatchMode::Persistent));
            }
            self.watches.extend(try_join_all(watches).await?);
        }

        let hidden = HiddenJobs::start(client, layout).await?;
        // The `cversion` includes these events already.
        self.handle_queued_events();
        self.hidden = Some(hidden);

        let client = &self.client;
        let layout = &self.layout;
        let paused = client.exists(&layout.paused());
        let paused_workers = client.get_children(&layout.paused_workers());
        let parents = client.get_children(&layout.assign());
        let workers = client.get_children(&layout.workers());
        self.is_paused = paused.await?.is_some();
        let paused_workers = none_if_missing(paused_workers.await)?.unwrap_or_default().0;
        self.paused_workers = paused_workers.into_iter().map(|worker| (worker, false)).collect();

        let since_promotion = 1 + self.random() as u32 % PROMOTION_INTERVAL;
        self.backlog = Backlog::new(self.window(), CACHE_BYTES, since_promotion);
        self.graph = Graph::default();
        self.successors.clear();
        self.backlog.insert_listing(&self.client, &self.layout).await?;

        let parents = parents.await?.0;
        let workers = BTreeSet::from_iter(workers.await?.0);
        let now = Instant::now();
        let orphaned = parents.into_iter().filter(|name| !workers.contains(name));
        self.vanished = orphaned.map(|name| (now, name)).collect();
        self.policy.set_peers(workers);
        Ok(())
    }

    fn handle_queued_events(&mut self) {
        while let Some(event) = self.watches.iter_mut().find_map(Watch::try_next) {
            self.handle_event(event);
        }
    }

    fn handle_event(&mut self, event: WatchEvent) {
        let node = self.layout.parse_path(&event.path);
        if self.follows_results
            && let Some(node) = &node
        {
            self.graph.on_event(node, event.kind, Instant::now());
        }
        if let Some(QueueNode::Job(_)) = &node
            && let Some(hidden) = &mut self.hidden
        {
            hidden.on_event(&event);
        }

        match (node, event.kind) {
            // A watch has overflowed, so events are missing.
            (_, EventKind::PersistentWatchRemoved) => self.watches.clear(),
            (Some(QueueNode::Job(job)), EventKind::Created | EventKind::DataChanged) => {
                self.backlog.insert(job, Some(Instant::now()));
            }
            (Some(QueueNode::Job(job)), EventKind::Deleted) => self.backlog.remove(&job),
            (Some(QueueNode::Paused), kind) => self.is_paused = kind != EventKind::Deleted,
            (Some(QueueNode::Control(_)), _) => self.held_tasks = None,
            (Some(QueueNode::PausedWorker(worker)), EventKind::Deleted) => {
                self.paused_workers.remove(&worker);
            }
            (Some(QueueNode::PausedWorker(worker)), _) => {
                self.paused_workers.insert(worker, false);
            }
            (Some(QueueNode::Worker(worker)), EventKind::Deleted) => {
                // This event may refer to an earlier registration with the same worker ID. We
                // compare zxids to ignore such events. We also ignore an event that has no zxid. In
                // that case, the next claim detects the missing registration.
                let is_own = |request: &mut ClaimRequest| {
                    request.worker == worker && request.registration.czxid() < event.zxid
                };
                for request in self.requests.extract_if(.., is_own) {
                    drop(request.reply.send(Ok(None)));
                }
                // Every claiming worker receives this event at the same time, so each one waits for
                // a random delay. Usually, the first worker reclaims all the jobs before the
                // others start.
                let wait = Duration::from_millis(self.random() as u64 % MAX_RECLAIM_DELAY_MS);
                self.policy.on_peer_left(&worker);
                self.vanished.insert((Instant::now() + wait, worker));
            }
            (Some(QueueNode::Worker(worker)), _) => self.policy.on_peer_changed(worker),
            _ => {}
        }
    }

    /// Expires overdue jobs, then reads enough waiting jobs to claim them in priority order.
    ///
    /// If a worker can run none of the jobs, the whole queue must be read. One pass reads only
    /// twice the lookahead, so that the other workers are served in the meantime.
    async fn read_ahead(&mut self) -> Result<(), Error> {
        let mut read_count = 0;
        let began = Instant::now();
        loop {
            self.run_steps().await?;
            let client = &self.client;
            let layout = &self.layout;
            for Expired { job, generation, version } in self.backlog.tick(Instant::now()) {
                let expired = expire_waiting_job(client, layout, None, &job, version).await;
                let Some(expiry) = self.skip_rejection(expired, job.as_str())? else { continue };
                self.backlog.on_job_read(&job, generation, None, Instant::now());
                if expiry == Expiry::Restarted {
                    self.backlog.insert(job, None);
                }
            }

            let ahead = (LOOKAHEAD_BYTES / self.backlog.average_size().max(1)).clamp(1, LOOKAHEAD);
            let needs_more = self.requests.iter().any(|request| {
                !request.reply.is_closed()
                    && self.backlog.count(|lane| lane.accepts(&request.abilities)) < ahead
            });
            let may_read = read_count < 2 * ahead && began.elapsed() < LOOKAHEAD_TIME;
            self.has_more_to_read = needs_more && !may_read;
            let wanted =
                self.backlog.next_reads(if needs_more && may_read { CACHE_BYTES } else { 0 });
            if wanted.is_empty() {
                // A watch may have overflowed during the steps.
                self.has_more_to_read |= self.watches.is_empty();
                return Ok(());
            }

            read_count += wanted.len();
            let reads = wanted.iter().map(|(job, generation)| {
                let read = bulk::get(client, &layout.job(job));
                async { decode_job(client, layout, None, job, *generation, read.await).await }
            });
            for ((job, generation), read) in wanted.iter().zip(join_all(reads).await) {
                let Some(mut ready) = self.skip_rejection(read, job.as_str())? else {
                    self.backlog.on_read_rejected(job, *generation, Instant::now());
                    continue;
                };
                // Programs rely on claiming a job again after they have released it once.
                if let Some(ready) =
                    ready.as_mut().filter(|ready| ready.head.scheduling.assignments > 1)
                {
                    ready.delay_if_returned();
                }
                if let Some(ready) = &ready {
                    self.warn_once_of_limit(ready);
                }

                if !self.follows_results
                    && ready
                        .as_ref()
                        .is_some_and(|ready| ready.head.options.links.has_dependencies())
                {
                    // The next pass sets the new watch, and lists the queue again.
                    self.watches.clear();
                    self.follows_results = true;
                    self.has_more_to_read = true;
                    return Ok(());
                }
                self.graph.on_job_read(&mut self.backlog, job, *generation, ready, Instant::now());
            }
        }
    }

    fn warn_once_of_limit(&mut self, ready: &Ready) {
        if !self.has_warned_of_limit && ready.head.options.key_limit.is_some() {
            self.has_warned_of_limit = true;
            tracing::warn!(
                task = %ready.job,
                root = self.layout.root(),
                "jobs with a limit cannot be claimed; they wait for a master to assign them to a \
                 worker"
            );
        }
    }

    /// Looks up inputs and fails dependent jobs, until the graph needs no more requests.
    async fn run_steps(&mut self) -> Result<(), Error> {
        while self.follows_results && !self.watches.is_empty() {
            let steps = self.graph.next_steps(&mut self.backlog, |_| false, Instant::now());
            if steps.is_empty() {
                break;
            }
            let runner = StepRunner {
                client: self.client.clone(),
                layout: self.layout.clone(),
                check: None,
            };
            let mut runs = Vec::with_capacity(steps.len());
            for step in &steps {
                runs.push(runner.run(step));
            }
            let outcomes = join_all(runs).await;
            self.handle_queued_events();
            for (step, outcome) in steps.iter().zip(outcomes) {
                let finding = self.skip_rejection(outcome, step.job.expand().as_str())?;
                self.graph.on_step(step.job, finding, Instant::now());
            }
        }
        Ok(())
    }

    /// Logs a rejected request and converts it to `None`, so that a single job or worker, which
    /// `subject` names, cannot stop all claims.
    fn skip_rejection<T>(
        &self,
        outcome: Result<T, Error>,
        subject: &str,
    ) -> Result<Option<T>, Error> {
        match outcome {
            Err(error) if classify(&error) == ErrorClass::Rejected => {
                let root = self.layout.root();
                tracing::warn!(%error, root, subject, "a claiming client skips a rejected request");
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }

    /// Takes a job from the front of the backlog. Only jobs that the requesting worker can and
    /// may run are considered.
    fn pick_job(&mut self, request: &ClaimRequest) -> Option<Ready> {
        if self.is_paused || self.paused_workers.contains_key(&request.worker) {
            return None;
        }
        let skip = if self.spread == 1 { 0 } else { self.random() % self.spread };
        let ClaimRequest { worker, abilities, .. } = request;
        self.policy.take_job(&mut self.backlog, worker, abilities, skip, Instant::now())
    }

    /// Starts claiming a job and removes it from the backlog. If the job returns to the queue
    /// later, the watch adds it again.
    fn begin_claim(&mut self, creator: &Creator, request: ClaimRequest, ready: Ready) {
        self.backlog.remove(&ready.job);
        let pending = PendingClaim {
            client: self.client.clone(),
            layout: self.layout.clone(),
            batcher: self.batcher.clone(),
            worker: request.worker.clone(),
            job: ready.job.clone(),
            registration: Arc::clone(&request.registration),
            ticket: self.policy.issue_ticket(&request.worker, &ready, Instant::now()),
            in_transit: self.transits.begin(),
        };
        let job = ready.job.clone();
        let outcome = match ready.head.scheduling.follows {
            None => pending.start(creator, &ready).left_future(),
            Some(_) => pending.start_successor(creator.clone(), ready).boxed().right_future(),
        };
        self.pending_claims
            .push(Box::pin(async move { ClaimReply { request, job, outcome: outcome.await } }));
    }

    /// Handles the outcome of a claim by answering or requeueing its request.
    fn on_claim_outcome(&mut self, ended: ClaimReply) {
        let ClaimReply { request, job, outcome } = ended;
        let reply = match outcome {
            Ok(ClaimOutcome::Claimed(claim)) => {
                self.spread = (self.spread - 1).max(1);
                Ok(Some(*claim))
            }
            Ok(ClaimOutcome::Unregistered) => {
                self.backlog.insert(job, None);
                Ok(None)
            }
            Ok(ClaimOutcome::NotApplied) => {
                self.backlog.insert(job, None);
                return self.requests.insert(0, request);
            }
            Ok(ClaimOutcome::Follows(assignment)) => {
                self.postpone_successor(job, &assignment);
                return self.requests.insert(0, request);
            }
            Ok(ClaimOutcome::Unavailable) => {
                self.spread = (self.spread * 2).min(MAX_SPREAD);
                return self.requests.insert(0, request);
            }
            Err(error) => {
                // The job may or may not still be waiting, so list the queue again.
                self.stale = true;
                Err(error)
            }
        };
        drop(request.reply.send(reply));
    }

    /// Returns `job` to the backlog when `assignment` may have ended. Its next claim checks again.
    fn postpone_successor(&mut self, job: JobId, assignment: &str) {
        let client = self.client.clone();
        let watched = client.exists_watch(assignment);
        self.successors.push(Box::pin(async move {
            if let Ok((Some(_), watch)) = watched.await {
                drop(wait_for_watch(&client, watch).await);
            }
            job
        }));
    }

    fn window(&self) -> usize {
        window(&self.client, MAX_IN_FLIGHT)
    }

    /// Returns a random number, or 0 if no source of randomness is available. Dispatchers use it to
    /// avoid acting in step.
    fn random(&self) -> usize {
        let mut bytes = [0; 4];
        let _ = self.client.fill_random(&mut bytes);
        u32::from_ne_bytes(bytes) as usize
    }
}
