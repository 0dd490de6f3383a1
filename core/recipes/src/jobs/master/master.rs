//! The master's public handle and its election loop.
//!
//! The leading master assigns waiting jobs to workers, while the other masters stand by. All state
//! is stored in znodes, so any standby master can take over.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::ErrorKind::{ClaimLost, Closed, Protocol};
use pinfold_client::{Client, Error, SessionState};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::base::events::EventQueue;
use crate::base::guard::wait_for_session_lapse;
use crate::base::retry::{retry_on_disconnect, retry_until_room};
use crate::base::session::{
    ErrorClass, classify, has_ended, next_session, session_ended_error, wait_for_connection,
    wait_for_end, wait_for_stop,
};
use crate::jobs::declared::periods::Periods;
use crate::jobs::layout::identity::resolve_id;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::master::assignment_request::Answer;
use crate::jobs::master::event::MasterEvent;
use crate::jobs::master::leader_loop::{LeaderLoop, TermEnd};
use crate::jobs::master::strategy::{LeastLoaded, Strategy};
use crate::jobs::read::clock::poller::ClockPoller;
use crate::jobs::record::{DEFAULT_MAX_ATTEMPTS, JobId};
use crate::lock::election::{LeaderElection, Leadership};
use crate::lock::lock_queue::LockQueue;
use crate::lock::naming::ELECTION;

/// The configuration of a [`Master`].
#[derive(Clone, Debug)]
pub struct MasterOptions {
    /// The ID that other clients see while this master leads. It must not contain a slash. If it is
    /// empty, a unique ID is generated.
    pub id: String,
    /// The maximum number of attempts for jobs that do not set their own limit. After the last
    /// attempt, a job becomes a dead letter. Defaults to 3, and 0 is treated as 1.
    pub max_attempts: u32,
    /// The strategy that chooses a worker for each job. Defaults to [`crate::LeastLoaded`]. If it
    /// is `None`, the application chooses by answering [`MasterEvent::Asked`].
    pub strategy: Option<Arc<dyn Strategy>>,
    /// How long to keep each result. After this time, the master deletes the result and its
    /// idempotence key. The deletion can be late by a second, and a job can set its own time.
    /// The jobs of an App have that App's periods. The default, `None`, keeps results forever.
    pub retention: Option<Duration>,
    /// How long to keep each dead letter. After this time, the master deletes the dead letter and
    /// its idempotence key. The default, `None`, keeps dead letters forever.
    pub dead_retention: Option<Duration>,
    /// The maximum number of kept results. Twice a second, the master deletes the results that
    /// exceed it, oldest first and whatever their retention. The default, 0, sets no limit.
    pub max_results: u64,
}

impl Default for MasterOptions {
    /// Returns the default options. The ID is empty, so the master generates a unique one.
    fn default() -> MasterOptions {
        MasterOptions::new("")
    }
}

impl MasterOptions {
    /// Returns the default options for a master with the given ID. Each job gets 3 attempts.
    pub fn new(id: impl Into<String>) -> MasterOptions {
        MasterOptions {
            id: id.into(),
            max_attempts: DEFAULT_MAX_ATTEMPTS,
            strategy: Some(Arc::new(LeastLoaded)),
            retention: None,
            dead_retention: None,
            max_results: 0,
        }
    }
}

/// A master that assigns jobs to workers while it is the leader, and stands by otherwise.
///
/// Dropping the handle stops the master in the background.
#[derive(Debug)]
#[must_use = "the master stops when its handle is dropped"]
pub struct Master {
    events: Arc<EventQueue<MasterEvent>>,
    answers: Arc<EventQueue<Answer>>,
    is_muted: Arc<AtomicBool>,
    stop: watch::Sender<bool>,
    task: Option<JoinHandle<Result<(), Error>>>,
}

impl Master {
    /// Starts a master for the queue under `root`, creating the root if it does not exist.
    ///
    /// Returns as soon as the root exists. [`MasterEvent::Elected`] reports when the master becomes
    /// the leader. If the session expires, the master continues on a new session until the client
    /// is closed.
    ///
    /// This function must be called from within a Tokio runtime.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the ID is not a valid znode name. Also fails if the session
    /// ends or the server rejects a request.
    pub async fn start(
        client: &Client,
        root: &str,
        options: MasterOptions,
    ) -> Result<Master, Error> {
        let options = MasterOptions { id: resolve_id(client, &options.id)?, ..options };
        let layout = Layout::new(root);
        let client = &client.living();
        prepare(client, &layout).await?;
        let events =
            Arc::new(EventQueue::with_pinned(|event| matches!(event, MasterEvent::Asked(_))));
        let answers = Arc::new(EventQueue::with_pinned(|_| true));
        let (stop, stopped) = watch::channel(false);
        let is_muted = Arc::<AtomicBool>::default();
        let candidate = Candidacy {
            layout,
            options,
            events: Arc::clone(&events),
            answers: Arc::clone(&answers),
            is_muted: Arc::clone(&is_muted),
            client: client.clone(),
        };
        let task = candidate.spawn(stopped);
        Ok(Master { events, answers, is_muted, stop, task: Some(task) })
    }

    /// Returns the next event, or `None` once the master has stopped and all events have been
    /// received.
    ///
    /// If more than 65,536 events are queued, the oldest are dropped. [`MasterEvent::Asked`] is
    /// never dropped.
    ///
    /// This method is cancel safe.
    pub async fn next(&self) -> Option<MasterEvent> {
        self.events.next().await
    }

    /// Answers a [`MasterEvent::Asked`] event.
    ///
    /// `worker` must be one of the workers listed in the question. With `None`, the job waits
    /// until one of those workers changes or another worker becomes eligible.
    ///
    /// It is safe to answer late. If the chosen worker has left or is at capacity, the master asks
    /// again. If the job is no longer waiting or this master has lost leadership, the answer is
    /// ignored.
    pub fn assign(&self, job: JobId, worker: Option<String>) {
        self.answers.push(Answer { job, worker });
    }

    /// Sets whether the master omits `Assigned` and `Completed`, which it reports for every job.
    #[doc(hidden)]
    pub fn mute_job_events(&self, is_muted: bool) {
        self.is_muted.store(is_muted, Ordering::Relaxed);
    }

    /// Stops the master and passes leadership to the next candidate. Workers keep the jobs that
    /// they hold. The call also succeeds if the master has already stopped because its client was
    /// closed.
    ///
    /// # Errors
    /// If the master had already stopped because the server rejected a request or its credentials,
    /// returns that error.
    pub async fn stop(mut self) -> Result<(), Error> {
        self.stop.send_replace(true);
        match self.task.take() {
            Some(task) => task.await.unwrap_or(Ok(())),
            None => Ok(()),
        }
    }
}

impl Drop for Master {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

/// Creates the queue's znodes, as soon as there is room for them.
async fn prepare(client: &Client, layout: &Layout) -> Result<Creator, Error> {
    let prepare = || retry_on_disconnect(client, || layout.prepare(client));
    retry_until_room("create the queue", prepare).await?;
    retry_on_disconnect(client, || layout.creator(client)).await
}

/// The delay before the master rejoins the election. It applies when another client has deleted one
/// of the queue's znodes.
const REJOIN_DELAY: Duration = Duration::from_millis(200);

struct Candidacy {
    layout: Layout,
    options: MasterOptions,
    events: Arc<EventQueue<MasterEvent>>,
    answers: Arc<EventQueue<Answer>>,
    is_muted: Arc<AtomicBool>,
    client: Client,
}

impl Candidacy {
    /// Starts the master's task. An `async fn` is compiled in each crate that awaits it, together
    /// with everything that it spawns. Spawning from this function compiles the master only once.
    fn spawn(self, stopped: watch::Receiver<bool>) -> JoinHandle<Result<(), Error>> {
        tokio::spawn(self.run(stopped))
    }

    async fn run(mut self, mut stopped: watch::Receiver<bool>) -> Result<(), Error> {
        let outcome = loop {
            let mut leadership = None;
            let end = tokio::select! {
                biased;
                () = wait_for_stop(&mut stopped) => None,
                end = self.term(&mut leadership) => Some(end),
            };

            let was_leader = leadership.is_some();
            if let Some(leadership) = leadership {
                // Resign, because a leftover candidate znode would block the next master.
                let resigned = leadership.resign();
                if end.is_none() {
                    // Do not wait indefinitely for unreachable servers. The candidate znode is also
                    // deleted when the session ends.
                    tokio::select! {
                        _ = resigned => {}
                        _ = wait_for_session_lapse(&self.client) => {}
                    }
                } else {
                    tokio::spawn(resigned);
                }
            }

            let failed = match end {
                None => break Ok(()),
                Some(TermEnd::Deposed(reason)) => {
                    if was_leader {
                        self.events.push(MasterEvent::Deposed { reason });
                    }
                    None
                }
                Some(TermEnd::Failed(error)) => {
                    if was_leader {
                        let reason = error.to_string();
                        self.events.push(MasterEvent::Deposed { reason });
                    }
                    Some(error)
                }
            };

            let recovered = tokio::select! {
                biased;
                () = wait_for_stop(&mut stopped) => break Ok(()),
                recovered = self.recover(failed) => recovered,
            };
            if let Err(error) = recovered {
                break Err(error);
            }
        };

        self.events.close();
        match outcome {
            Err(error) if error.kind() == Closed => Ok(()),
            outcome => outcome,
        }
    }

    /// Waits to be elected, then runs one term as the leader.
    ///
    /// The `Leadership` is stored in `leadership`. This allows the caller to resign even after
    /// dropping this future.
    async fn term(&self, leadership: &mut Option<Leadership>) -> TermEnd {
        let client = match prepare(&self.client, &self.layout).await {
            Ok(creator) => creator.attach(&self.client),
            Err(error) => return TermEnd::Failed(error),
        };

        let mut queue = LockQueue::new(client, &self.layout.master(), ELECTION);
        // This election protects none of the application's own data.
        queue.binds_writes = false;
        let election = LeaderElection::from_queue(queue);
        let data = Bytes::from(self.options.id.clone());
        let campaign = || election.campaign(data.clone());
        let leadership = match retry_until_room("register the master", campaign).await {
            Ok(won) => leadership.insert(won),
            Err(error) => return TermEnd::Failed(error),
        };
        self.events.push(MasterEvent::Elected { token: leadership.token() });

        let leading = LeaderLoop {
            client: &self.client,
            layout: &self.layout,
            leadership,
            clock: ClockPoller::for_master(&self.client, &self.layout),
            max_attempts: self.options.max_attempts.max(1),
            periods: Periods::new(self.options.retention, self.options.dead_retention),
            max_results: Some(self.options.max_results).filter(|count| *count > 0),
            strategy: self.options.strategy.as_deref(),
            answers: &self.answers,
            events: &self.events,
            is_muted: &self.is_muted,
        };
        leading.run().await
    }

    /// Waits until the master can rejoin the election, switching to a new session if the current
    /// one has expired.
    async fn recover(&mut self, failed: Option<Error>) -> Result<(), Error> {
        if failed.as_ref().is_some_and(|error| classify(error) == ErrorClass::Session) {
            wait_for_end(&self.client).await;
        }
        if !has_ended(self.client.state()) {
            // The session is still alive, so wait for it to reconnect.
            match (wait_for_connection(&self.client).await, failed) {
                (Ok(()), Some(error)) if classify(&error) == ErrorClass::Rejected => {
                    // If a znode was deleted externally, the next term recreates it. Any other
                    // rejection is permanent.
                    if !matches!(error.kind(), ClaimLost | Protocol(NoNode)) {
                        return Err(error);
                    }
                    sleep(REJOIN_DELAY).await;
                    return Ok(());
                }
                (Ok(()), _) => return Ok(()),
                (Err(_), _) => {}
            }
        }
        if self.client.state() != SessionState::Expired {
            // The client was closed or authentication failed, so a new session would not help.
            return Err(session_ended_error(self.client.state()));
        }
        self.client = next_session(&self.client).await?;
        Ok(())
    }
}
