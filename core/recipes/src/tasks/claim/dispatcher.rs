//! Matches waiting tasks with claim requests when there is no master.
//!
//! All claims on a `TaskQueue` share one dispatcher. It watches the queue, keeps a backlog of the
//! waiting tasks, and claims a suitable task for each pending request. It also reclaims the tasks
//! of workers that have vanished.
//!
//! If the queue has many workers, only one dispatcher watches it. See [`roles`].

mod reading;
mod roles;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use futures::future::{BoxFuture, join_all};
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::{Client, Error, EventKind, SessionState, WatchEvent};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, sleep_until};

use self::roles::ClaimRole;
use crate::base::bulk::window;
use crate::base::payload::encode;
use crate::base::registration::Registration;
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify, has_ended, session_ended_error};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::claim::attempt::{ClaimOutcome, start_claim};
use crate::tasks::claim::claim::Claim;
use crate::tasks::claim::crowd::{Crowd, random};
use crate::tasks::claim::orphans::Orphans;
use crate::tasks::claim::policy::{Admission, ClaimPolicy};
use crate::tasks::claim::seat::Seat;
use crate::tasks::claim::watches::Watches;
use crate::tasks::clock::poller::{ClockPoller, ClockReadings};
use crate::tasks::clock::refresh_server_time;
use crate::tasks::layout::{Layout, QueueNode};
use crate::tasks::master::backlog::{AbilitySets, Backlog, PROMOTION_INTERVAL, Ready};
use crate::tasks::master::requests::worker_head;
use crate::tasks::record::{TaskId, WorkerHead};
use crate::tasks::settlement::batcher::Batcher;
use crate::tasks::worker::needs::can_run;

/// The maximum number of concurrent task reads. This also limits how many vanished workers are
/// processed concurrently.
const MAX_IN_FLIGHT: usize = 64;
/// The maximum total size of cached task records, in bytes.
const CACHE_BYTES: usize = 4 << 20;
/// The maximum delay before reclaiming the tasks of a vanished worker, in milliseconds. The actual
/// delay is random.
const MAX_RECLAIM_DELAY_MS: u64 = 500;
/// The upper limit for `spread`. When workers compete for tasks, the dispatcher picks at random
/// from at most this many tasks of equal priority.
const MAX_SPREAD: usize = 64;

/// A caller's request for a task.
#[derive(Debug)]
pub(crate) struct ClaimRequest {
    pub(crate) worker: String,
    pub(crate) abilities: Vec<String>,
    pub(crate) registration: Arc<Registration>,
    /// Receives the claim, or `None` if the worker must register again. If the receiver has been
    /// dropped, the task is returned to the queue.
    pub(crate) reply: oneshot::Sender<Result<Option<Claim>, Error>>,
}

/// A claim attempt that has ended, with its request and its task.
type EndedAttempt = (ClaimRequest, TaskId, Result<ClaimOutcome, Error>);

/// The background task that watches a queue and serves claim requests until the request channel
/// closes.
pub(crate) struct Dispatcher {
    client: Client,
    layout: Layout,
    orphans: Orphans,
    inbox: mpsc::UnboundedReceiver<ClaimRequest>,
    /// The pending requests, in order of arrival.
    requests: Vec<ClaimRequest>,
    attempts: FuturesUnordered<BoxFuture<'static, EndedAttempt>>,
    /// The tasks of `attempts`.
    claiming: BTreeSet<TaskId>,
    /// Has one receiver for each claim that is in flight, held or being returned.
    open_claims: watch::Sender<()>,
    crowd: Crowd,
    /// The candidacy for the scout's seat, while the dispatcher is part of a crowd.
    seat: Option<Seat>,
    role: ClaimRole,
    /// The error of a mailbox request that failed between two passes.
    mail_error: Option<Error>,
    watches: Option<Watches>,
    states: watch::Receiver<SessionState>,
    /// Whether the queue must be listed again. Set at startup and after every disconnect.
    stale: bool,
    /// Whether the last pass stopped reading early, in which case the next pass is due at once.
    has_more_to_read: bool,
    /// Whether the queue has been listed before.
    has_listed: bool,
    /// Whether the dispatcher has warned that it skips tasks with a limit.
    has_warned_of_limit: bool,
    backlog: Backlog,
    /// The abilities of all requests so far.
    abilities: AbilitySets,
    policy: ClaimPolicy,
    batcher: Batcher,
    clock: ClockReadings,
    is_paused: bool,
    /// The IDs of paused workers, which receive no tasks.
    paused_workers: BTreeSet<String>,
    /// The vanished workers whose tasks we still have to reclaim. Each entry includes the time at
    /// which to reclaim them, and the earliest time comes first.
    vanished: BTreeSet<(Instant, String)>,
    /// The number of tasks at the front of the queue that are candidates for the next claim. The
    /// dispatcher picks one candidate at random, so that workers do not all compete for the same
    /// task. The number starts at 1, and doubles each time another worker claims our chosen task
    /// first. It decreases by 1 after each successful claim.
    spread: usize,
}

impl Dispatcher {
    pub(crate) fn new(
        orphans: Orphans,
        inbox: mpsc::UnboundedReceiver<ClaimRequest>,
        open_claims: watch::Sender<()>,
    ) -> Dispatcher {
        Dispatcher {
            client: orphans.client.clone(),
            layout: orphans.layout.clone(),
            inbox,
            requests: Vec::new(),
            attempts: FuturesUnordered::new(),
            claiming: BTreeSet::new(),
            open_claims,
            crowd: Crowd::default(),
            seat: None,
            role: ClaimRole::Independent,
            mail_error: None,
            watches: None,
            states: orphans.client.states(),
            batcher: Batcher::start(&orphans.client),
            abilities: AbilitySets::new(),
            policy: ClaimPolicy::new(),
            clock: ClockPoller::for_claims(&orphans.client, &orphans.layout).subscribe(),
            orphans,
            stale: true,
            has_more_to_read: false,
            has_listed: false,
            has_warned_of_limit: false,
            backlog: Backlog::new(MAX_IN_FLIGHT, CACHE_BYTES, 0),
            is_paused: false,
            paused_workers: BTreeSet::new(),
            vanished: BTreeSet::new(),
            spread: 1,
        }
    }

    pub(crate) async fn run(mut self) {
        let mut backoff = Backoff::new();
        loop {
            match self.serve().await {
                // A pass can learn of more workers after it has chosen its role. There may be no
                // further event to cause another pass.
                Ok(()) if self.is_crowded() != self.seat.is_some() => continue,
                Ok(()) => backoff.reset(),
                Err(error) => {
                    self.stale = true;
                    match backoff.retry_on_disconnect(&self.client, error).await {
                        Ok(()) => continue,
                        Err(error) if self.seat.is_some() => {
                            self.leave_crowd(&error);
                            continue;
                        }
                        Err(error) => self.fail_requests(&error),
                    }
                }
            }
            if !self.wait().await {
                break;
            }
        }
        (self.seat, self.role) = (None, ClaimRole::Independent);
        // Let the claims in flight finish. If a claim succeeds but its caller has gone, the task
        // returns to the queue.
        while self.attempts.next().await.is_some() {}
    }

    /// Fails all pending requests with `error`.
    fn fail_requests(&mut self, error: &Error) {
        for request in self.requests.drain(..) {
            drop(request.reply.send(Err(error.clone())));
        }
    }

    /// Starts a claim for each pending request that has a suitable task, and exchanges mail with
    /// the other dispatchers of a crowd.
    async fn serve(&mut self) -> Result<(), Error> {
        while let Ok(request) = self.inbox.try_recv() {
            self.requests.push(request);
        }
        while let Some(ended) = self.attempts.next().now_or_never().flatten() {
            self.on_claim_outcome(ended);
        }
        self.requests.retain(|request| !request.reply.is_closed());
        self.mail_error.take().map_or(Ok(()), Err)?;
        if self.requests.is_empty() && self.seat.is_none() && !self.is_crowded() {
            return Ok(());
        }
        self.refresh().await?;
        self.read_mail().await?;
        if self.has_demand() {
            self.dispatch().await?;
        }
        self.post_wants();
        Ok(())
    }

    /// Returns `true` if a local worker or a standby is waiting for a task.
    fn has_demand(&self) -> bool {
        !self.requests.is_empty() || self.role.scout().is_some_and(|scout| scout.planner.is_asked())
    }

    /// Matches the waiting tasks with the local requests, and then with the wants of the standbys.
    async fn dispatch(&mut self) -> Result<(), Error> {
        for request in &self.requests {
            if !self.abilities.contains(&request.abilities) {
                self.abilities.insert(request.abilities.clone());
            }
        }
        self.backlog.serve(&self.abilities);
        // Promote the longest-waiting task first, so that the read below fetches its payload.
        self.backlog.promote(Instant::now());
        // Read the waiting tasks even if the queue is paused. We still have to enforce their start
        // deadlines.
        self.read_ahead().await?;
        self.policy.begin_pass(&self.backlog, Instant::now());
        if self.is_paused {
            return Ok(());
        }
        self.exchange_registrations().await?;
        // Start no claim for a cancelled call, because its caller may already be in `settled`.
        // Subscribe first, so that `settled` cannot return between the check and the claim.
        let _open_claim = self.open_claims.subscribe();
        self.requests.retain(|request| !request.reply.is_closed());
        for request in std::mem::take(&mut self.requests) {
            let ready = match self.paused_workers.contains(&request.worker) {
                false => self.pick_task(&request),
                true => None,
            };
            match ready {
                Some(ready) => self.begin_claim(request, &ready),
                None => self.requests.push(request),
            }
        }
        self.policy.finish_pass();
        self.send_hints();
        Ok(())
    }

    /// Publishes which of the requesting workers are failing, and reads the registrations that the
    /// policy needs. Neither is necessary as long as no task fails.
    async fn exchange_registrations(&mut self) -> Result<(), Error> {
        let now = Instant::now();
        for ClaimRequest { worker, abilities, registration, .. } in &self.requests {
            if let Some(failing) = self.policy.unpublished_failing(worker, now) {
                let abilities = abilities.clone();
                let head = WorkerHead { abilities, failing, ..WorkerHead::default() };
                none_if_unreadable(registration.write(encode(&head, b"")).await)?;
                self.policy.mark_published(worker, failing);
            }
        }
        for workers in self.policy.peers_to_read(&self.backlog, now).chunks(MAX_IN_FLIGHT) {
            let reads = workers.iter().map(|worker| self.client.get(&self.layout.worker(worker)));
            for (worker, read) in workers.iter().zip(join_all(reads).await) {
                let head = none_if_unreadable(read)?.and_then(|(data, _)| worker_head(&data));
                self.policy.on_peer_read(worker, head);
            }
        }
        Ok(())
    }

    /// Waits for a request, a claim outcome, a watch event, mail, a change of role or session
    /// state, or a timer. Returns `false` if the request channel has closed.
    async fn wait(&mut self) -> bool {
        let state = self.client.state();
        let is_alive = !has_ended(state);
        if !is_alive {
            self.fail_requests(&session_ended_error(state));
        }
        let vanished = self.vanished.first().map(|(at, _)| *at);
        let resume = std::mem::take(&mut self.has_more_to_read).then(Instant::now);
        let timers = [self.backlog.next_timer(), vanished, self.policy.take_timer(), resume];
        let timer = timers.into_iter().flatten().min().filter(|_| self.has_demand());
        let timer_expired = async { sleep_until(timer?).map(Some).await };
        let needs_clock = self.backlog.needs_clock() && self.has_demand();
        let event = async {
            match &mut self.watches {
                Some(watches) => watches.next().await,
                None => std::future::pending().await,
            }
        };
        let seat_changed = async {
            match &mut self.seat {
                Some(seat) => seat.changed().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            request = self.inbox.recv() => match request {
                Some(request) => self.requests.push(request),
                None => return false,
            },
            Some(ended) = self.attempts.next() => self.on_claim_outcome(ended),
            () = seat_changed => {}
            mail = self.role.next(&mut self.backlog) => self.mail_error = mail.err(),
            event = event, if is_alive => match event {
                Some(event) => self.handle_event(event),
                None => self.watches = None,
            },
            _ = self.states.changed(), if is_alive => self.stale = true,
            () = self.policy.claim_ended() => {}
            reading = self.clock.next(needs_clock) => self.backlog.follow_clock(&reading),
            Some(()) = timer_expired => {}
        }
        true
    }

    /// Updates the dispatcher's view of the queue and reclaims the tasks of vanished workers.
    async fn refresh(&mut self) -> Result<(), Error> {
        if self.states.has_changed().unwrap_or(false) {
            self.states.mark_unchanged();
            self.stale = true;
        }
        self.update_role().await?;
        if self.watches.is_none() {
            let paths = self.role.watched_paths(&self.layout);
            self.watches = Some(Watches::open(&self.client, &self.layout, &paths).await?);
            self.stale = true;
        }
        if self.stale {
            // Finish the claims in flight before listing the waiting tasks. Otherwise, the list
            // could include a task that we are in the middle of claiming.
            while let Some(ended) = self.attempts.next().await {
                self.on_claim_outcome(ended);
            }
            // The first listing follows a registration, which has revealed the servers' time.
            if std::mem::replace(&mut self.has_listed, true) {
                refresh_server_time(&self.client, &self.layout).await;
            }
            while self.try_next_event().is_some() {}
            self.list().await?;
            self.stale = false;
        }
        while let Some(event) = self.try_next_event() {
            self.handle_event(event);
        }
        self.reclaim().await
    }

    /// Reclaims the tasks of the vanished workers whose delay has elapsed. A worker is skipped if
    /// the server rejects the request.
    async fn reclaim(&mut self) -> Result<(), Error> {
        let mut failure = Ok(());
        let now = Instant::now();
        while failure.is_ok() {
            let mut batch = Vec::new();
            while batch.len() < MAX_IN_FLIGHT
                && self.vanished.first().is_some_and(|(at, _)| *at <= now)
            {
                batch.extend(self.vanished.pop_first());
            }
            if batch.is_empty() {
                break;
            }
            let reclaims = batch.iter().map(|(_, worker)| self.orphans.reclaim(worker, None));
            for ((at, worker), outcome) in batch.iter().zip(join_all(reclaims).await) {
                match outcome {
                    Err(error) if classify(&error) == ErrorClass::Rejected => {
                        tracing::warn!(%error, worker, "cannot reclaim a vanished worker's tasks");
                    }
                    Err(error) => {
                        self.vanished.insert((*at, worker.clone()));
                        failure = Err(error);
                    }
                    Ok(()) => {}
                }
            }
        }
        failure
    }

    /// Returns the next queued watch event without waiting.
    fn try_next_event(&mut self) -> Option<WatchEvent> {
        self.watches.as_mut()?.try_next()
    }

    async fn list(&mut self) -> Result<(), Error> {
        let (client, layout) = (&self.client, &self.layout);
        let paused = client.exists(&layout.paused());
        let paused_workers = client.get_children(&layout.paused_workers());
        let is_standby = matches!(self.role, ClaimRole::Standby(_));
        let tasks = (!is_standby).then(|| client.get_children(&layout.tasks()));
        let parents = client.get_children(&layout.assign());
        let workers = client.get_children(&layout.workers());
        self.is_paused = paused.await?.is_some();
        let paused_workers = none_if_missing(paused_workers.await)?.unwrap_or_default().0;
        self.paused_workers = paused_workers.into_iter().collect();
        let since_promotion = 1 + random(&self.client) as u32 % PROMOTION_INTERVAL;
        self.backlog = Backlog::new(window(client, MAX_IN_FLIGHT), CACHE_BYTES, since_promotion);
        if let Some(tasks) = tasks {
            self.backlog.insert_listing(&tasks.await?.0).await;
        }
        let (parents, workers) = (parents.await?.0, BTreeSet::from_iter(workers.await?.0));
        let now = Instant::now();
        let orphaned = parents.into_iter().filter(|name| !workers.contains(name));
        self.vanished = orphaned.map(|name| (now, name)).collect();
        self.crowd.workers.clone_from(&workers);
        self.policy.set_peers(workers);
        self.role.restart().await
    }

    fn handle_event(&mut self, event: WatchEvent) {
        let node = self.layout.parse_path(&event.path);
        if let ClaimRole::Scout(scout) = &mut self.role {
            scout.on_event(&event, node.as_ref(), &mut self.backlog);
        }
        match (node, event.kind) {
            (Some(QueueNode::Task(task)), EventKind::Created | EventKind::DataChanged) => {
                self.backlog.insert(task, Some(Instant::now()));
            }
            (Some(QueueNode::Task(task)), EventKind::Deleted) => self.backlog.remove(&task),
            (Some(QueueNode::Paused), kind) => self.is_paused = kind != EventKind::Deleted,
            (Some(QueueNode::PausedWorker(worker)), EventKind::Deleted) => {
                self.paused_workers.remove(&worker);
            }
            (Some(QueueNode::PausedWorker(worker)), _) => {
                self.paused_workers.insert(worker);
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
                // a random delay. Usually, the first worker reclaims all the tasks before the
                // others start.
                let wait =
                    Duration::from_millis(random(&self.client) as u64 % MAX_RECLAIM_DELAY_MS);
                self.policy.on_peer_left(&worker);
                self.crowd.workers.remove(&worker);
                self.vanished.insert((Instant::now() + wait, worker));
            }
            (Some(QueueNode::Worker(worker)), _) => {
                self.crowd.workers.insert(worker.clone());
                self.policy.on_peer_changed(worker);
            }
            _ => {}
        }
    }

    /// Takes a task from the front of the backlog. Only tasks that the requesting worker can and
    /// may run are considered.
    fn pick_task(&mut self, request: &ClaimRequest) -> Option<Ready> {
        let ahead = match self.spread {
            1 => 0,
            spread => random(&self.client) % spread,
        };
        let (mut lanes, now) = (self.backlog.lanes_by_rank(), Instant::now());
        lanes.retain(|lane| can_run(&request.abilities, &lane.needs));
        let has_ordinary = lanes.iter().any(|lane| !lane.is_suspect);
        for lane in &lanes {
            let waited = self.backlog.front_wait(lane, now);
            match self.policy.admit(&request.worker, lane, waited, has_ordinary, now) {
                Admission::Granted => match self.backlog.take(lane, ahead) {
                    None => {}
                    ready => return ready,
                },
                Admission::SkipLane => {}
                Admission::Drain => break,
            }
        }
        None
    }

    /// Starts claiming a task and removes it from the backlog. If the task returns to the queue
    /// later, the watch adds it again.
    fn begin_claim(&mut self, request: ClaimRequest, ready: &Ready) {
        self.backlog.remove(&ready.task);
        let registered = (request.worker.as_str(), Arc::clone(&request.registration));
        let ticket = self.policy.issue_ticket(&request.worker, ready, Instant::now());
        let (client, layout) = (&self.client, &self.layout);
        let open_claim = self.open_claims.subscribe();
        let outcome =
            start_claim(client, layout, &self.batcher, registered, ready, ticket, open_claim);
        let task = ready.task.clone();
        self.claiming.insert(task.clone());
        self.attempts.push(Box::pin(async move { (request, task, outcome.await) }));
    }

    /// Handles the outcome of a claim by answering or requeueing its request.
    fn on_claim_outcome(&mut self, (request, task, outcome): EndedAttempt) {
        self.claiming.remove(&task);
        let response = match outcome {
            Ok(ClaimOutcome::Claimed(claim)) => {
                self.spread = (self.spread - 1).max(1);
                Ok(Some(*claim))
            }
            Ok(ClaimOutcome::Unregistered) => {
                self.backlog.insert(task, None);
                Ok(None)
            }
            Ok(ClaimOutcome::NotApplied) => {
                self.backlog.insert(task, None);
                return self.requests.insert(0, request);
            }
            Ok(ClaimOutcome::RegistrationLost) => Ok(None),
            Ok(ClaimOutcome::Unavailable) => {
                self.spread = (self.spread * 2).min(MAX_SPREAD);
                return self.requests.insert(0, request);
            }
            Err(error) => {
                // The task may or may not still be waiting, so list the queue again.
                self.stale = true;
                Err(error)
            }
        };
        drop(request.reply.send(response));
    }
}
