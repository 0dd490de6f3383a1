//! One attempt of a job, as its handler and its worker see it.

use std::collections::HashMap;
use std::error::Error as StdError;
use std::hash::Hash;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Error, ErrorKind};
use pinfold_system::internal::lock;
use serde::Serialize;
use tokio::sync::watch;

use super::App;
use crate::base::payload::check_size_limit;
use crate::base::session::invalid_argument;
use crate::jobs::record::{JobId, MAX_PROGRESS};
use crate::jobs::settle::settlement::Failure;
use crate::jobs::worker::details::AttemptDetails;
use crate::jobs::worker::outcome::HandlerOutcome;
use crate::jobs::worker::start::Start;

/// One attempt of a job, with the state `S` that all handlers share. Any thread can use a clone.
pub struct Attempt<S = ()> {
    pub(super) run: Arc<Run>,
    pub(super) state: Arc<S>,
}

impl<S> Attempt<S> {
    /// Returns the state that was passed to [`Handlers::with_state`](super::Handlers::with_state).
    pub fn state(&self) -> &S {
        &self.state
    }

    /// Returns the application, through which the handler can submit other jobs.
    pub fn app(&self) -> &App {
        &self.run.app
    }

    /// Returns the ID of the job.
    pub fn job_id(&self) -> &JobId {
        &self.run.start.id
    }

    /// Returns the attempt number, starting at 1.
    pub fn number(&self) -> u32 {
        self.run.start.attempt
    }

    /// Returns the fencing token, which increases with each assignment. Other jobs can share it.
    pub fn token(&self) -> i64 {
        self.run.start.token
    }

    /// Returns the job's metadata, its limit on attempts and its time of submission.
    pub fn details(&self) -> &AttemptDetails {
        &self.run.start.details
    }

    /// Reports progress, which also counts as a heartbeat. The call does not wait for the servers,
    /// and frequent reports are coalesced.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the attempt is cancelled, and `INVALID_ARGUMENT` if the value is not
    /// JSON or exceeds [`MAX_PROGRESS`] bytes.
    pub fn report(&self, progress: &(impl Serialize + ?Sized)) -> Result<(), Error> {
        if self.is_cancelled() {
            let message = format!("the attempt of job {} is cancelled", self.job_id());
            return Err(Error::new(ErrorKind::ClaimLost, message));
        }
        let json = serde_json::to_string(progress)
            .map_err(|error| invalid_argument(format!("the progress is not JSON: {error}")))?;
        check_size_limit("the progress", json.as_bytes(), MAX_PROGRESS)?;
        (self.run.notify)(Notice::Progress(json));
        Ok(())
    }

    /// Returns `true` if the job was cancelled, or if the attempt has timed out or lost its worker.
    /// Once the handler has learned that, its outcome is discarded.
    pub fn is_cancelled(&self) -> bool {
        self.run.cancellation.reveal()
    }

    /// Waits until the attempt [is cancelled](Attempt::is_cancelled).
    pub async fn cancelled(&self) {
        self.run.cancellation.wait().await;
        self.run.cancellation.reveal();
    }

    /// Blocks for up to `timeout`, and returns `true` as soon as the attempt
    /// [is cancelled](Attempt::is_cancelled). Only a blocking handler may call this method.
    pub fn wait_cancelled(&self, timeout: Duration) -> bool {
        let Cancellation { lock: mutex, changed, .. } = &*self.run.cancellation;
        let guard = lock(mutex);
        drop(changed.wait_timeout_while(guard, timeout, |()| !self.is_cancelled()));
        self.is_cancelled()
    }
}

impl<S> Clone for Attempt<S> {
    fn clone(&self) -> Self {
        Attempt { run: self.run.clone(), state: self.state.clone() }
    }
}

impl<S> std::fmt::Debug for Attempt<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let job = self.job_id();
        let number = self.number();
        f.debug_struct("Attempt").field("job", job).field("number", &number).finish_non_exhaustive()
    }
}

/// The failure of an attempt.
///
/// Any error or string converts into a failure that is retried after the job's backoff, so a
/// handler can use `?`.
#[derive(Debug)]
pub struct AttemptError(pub(super) HandlerOutcome);

impl AttemptError {
    /// Fails the job without another attempt.
    pub fn fatal(reason: impl Into<String>) -> AttemptError {
        AttemptError::failed(Failure::fatal(reason), None)
    }

    /// Fails the attempt, and starts the next one after `delay` instead of the job's backoff. The
    /// attempt counts, so the job fails if it was the last one.
    pub fn retry_after(delay: Duration, reason: impl Into<String>) -> AttemptError {
        AttemptError::failed(Failure::from(reason), Some(delay))
    }

    /// Gives the failure a type, such as `Timeout`. Operators select failed jobs by it, as they do
    /// by the class of an exception in other languages. By default, a failure has no type.
    #[must_use]
    pub fn with_type(mut self, name: impl Into<String>) -> AttemptError {
        if let HandlerOutcome::Failed { error_type, .. } = &mut self.0 {
            *error_type = Some(name.into());
        }
        self
    }

    /// Leaves the job to other workers, because its arguments do not fit the handler. If all of
    /// them decline it, the job fails.
    #[doc(hidden)]
    pub fn decline(reason: String) -> AttemptError {
        AttemptError(HandlerOutcome::Declined { reason, fallback: None })
    }

    pub(super) fn failed(failure: Failure, delay: Option<Duration>) -> AttemptError {
        AttemptError(HandlerOutcome::Failed {
            failure,
            trace: String::new(),
            error_type: Some(String::new()),
            delay,
        })
    }
}

impl std::fmt::Display for AttemptError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match &self.0 {
            HandlerOutcome::Failed { failure, .. } => &failure.reason,
            HandlerOutcome::Declined { reason, .. } => reason,
            _ => "the attempt is cancelled",
        })
    }
}

impl<E: Into<Box<dyn StdError>>> From<E> for AttemptError {
    fn from(error: E) -> AttemptError {
        let error = error.into();
        let causes = std::iter::successors(Some(&*error), |&error| error.source());
        let reason = causes.map(ToString::to_string).collect::<Vec<_>>().join(": ");
        AttemptError::failed(Failure::from(reason), None)
    }
}

/// A message from a running handler to its worker.
pub(super) enum Notice {
    /// The handler is about to be called, unless its worker answers by cancelling the attempt.
    Started,
    Progress(String),
}

/// The state of an attempt that its worker and its handler share.
pub(super) struct Run {
    pub(super) app: App,
    pub(super) start: Start,
    pub(super) payload: Bytes,
    pub(super) cancellation: Arc<Cancellation>,
    pub(super) notify: Box<dyn Fn(Notice) + Send + Sync>,
}

/// A flag that both futures and threads can wait for.
#[derive(Default)]
pub(super) struct Cancellation {
    is_set: watch::Sender<bool>,
    /// Whether the handler has found the flag set, and so may have left work undone.
    is_seen: AtomicBool,
    lock: Mutex<()>,
    changed: Condvar,
}

impl Cancellation {
    pub(super) fn set(&self) {
        self.is_set.send_replace(true);
        // A thread that has just found the flag unset holds the lock until it waits.
        drop(self.lock.lock());
        self.changed.notify_all();
    }

    pub(super) fn is_set(&self) -> bool {
        *self.is_set.borrow()
    }

    /// Returns the flag to the handler, and records it if the flag is set.
    fn reveal(&self) -> bool {
        let is_set = self.is_set();
        if is_set {
            self.is_seen.store(true, Ordering::Release);
        }
        is_set
    }

    pub(super) fn is_seen(&self) -> bool {
        self.is_seen.load(Ordering::Acquire)
    }

    pub(super) async fn wait(&self) {
        // The wait cannot fail, because `self` owns the sender.
        drop(self.is_set.subscribe().wait_for(|is_set| *is_set).await);
    }
}

/// The unfinished attempts of a worker, each under a key that the worker chooses.
#[derive(Clone)]
pub(super) struct Attempts<K>(watch::Sender<HashMap<K, Arc<Cancellation>>>);

impl<K> Default for Attempts<K> {
    fn default() -> Attempts<K> {
        Attempts(watch::Sender::default())
    }
}

impl<K: Eq + Hash> Attempts<K> {
    pub(super) fn insert(&self, key: K) -> Arc<Cancellation> {
        let cancellation = Arc::<Cancellation>::default();
        self.0.send_if_modified(|all| all.insert(key, cancellation.clone()).is_some());
        cancellation
    }

    pub(super) fn remove(&self, key: &K) {
        self.0.send_if_modified(|all| all.remove(key).is_some() && all.is_empty());
    }

    /// Cancels an attempt. Returns `false` if it has finished.
    pub(super) fn cancel(&self, key: &K) -> bool {
        self.0.borrow().get(key).inspect(|cancellation| cancellation.set()).is_some()
    }

    pub(super) fn cancel_all(&self) {
        for cancellation in self.0.borrow().values() {
            cancellation.set();
        }
    }

    pub(super) async fn wait_until_empty(&self) {
        // The wait cannot fail, because `self` owns the sender.
        drop(self.0.subscribe().wait_for(HashMap::is_empty).await);
    }
}
