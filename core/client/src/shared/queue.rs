//! The queue that carries calls from the client's handles to the session task.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;
use std::time::Duration;

use pinfold_system::internal::lock;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::task::Task;
use crate::watches::{Target, WatchKey};
use crate::{Error, ErrorCode, ErrorKind, Request, Response};

/// A request that is queued for the session task.
pub(crate) struct Call {
    pub(crate) request: Request,
    pub(crate) completion: Completion,
    /// The receiver of events, if the request sets a watch.
    pub(crate) watch: Option<Target>,
    /// The watch that the request removes.
    pub(crate) remove: Option<WatchKey>,
    pub(crate) extension: Option<Box<crate::wire::Extension>>,
    /// The instant at which the call began to wait for the session's first connection.
    pub(crate) queued_at: Option<Instant>,
    /// The number of connections that were lost while the call was in flight.
    pub(crate) lost_connections: u8,
    /// Whether the call moves to the next session if this one expires before the call is sent.
    pub(crate) outlives_session: bool,
    /// Whether the call was made in an earlier session.
    pub(crate) has_moved: bool,
    /// Whether the request's paths are sent without the chroot.
    pub(crate) ignores_chroot: bool,
}

impl Call {
    pub(crate) fn new(request: Request, completion: Completion) -> Call {
        Call {
            request,
            completion,
            watch: None,
            remove: None,
            extension: None,
            queued_at: None,
            lost_connections: 0,
            outlives_session: false,
            has_moved: false,
            ignores_chroot: false,
        }
    }

    /// Adds the request's path, if it has one, to `error`.
    pub(crate) fn add_path(&self, error: Error) -> Error {
        match self.request.path() {
            Some(path) => error.with_path(path),
            None => error,
        }
    }
}

/// The receiver of a request's result.
pub(crate) enum Completion {
    Sink(u64),
    Future(oneshot::Sender<Result<Response, Error>>),
    Discard,
}

impl Completion {
    /// Returns `true` if the client has made the call for itself.
    fn is_internal(&self) -> bool {
        matches!(self, Completion::Discard)
    }
}

/// The calls that the session task has not taken yet, in submission order.
#[derive(Default)]
pub(crate) struct CallQueue {
    inner: Mutex<QueueState>,
    /// Wakes the session task when calls are queued.
    pub(crate) notify: Notify,
    task: OnceLock<Arc<Task>>,
    /// The number of accepted calls that have not completed yet. This includes both queued calls
    /// and sent calls.
    in_flight: AtomicUsize,
    /// The number of those calls that count towards the limit. Internal calls do not, because
    /// dropping thousands of watches must leave room for the application's requests.
    limited: AtomicUsize,
}

#[derive(Default)]
struct QueueState {
    calls: Vec<Call>,
    /// Whether the session task has been woken for the queued calls.
    woken: bool,
    /// Whether a call was submitted in the current turn of the application's event loop.
    in_turn: bool,
    /// The error with which new calls are rejected after the session has ended.
    end_reason: Option<Error>,
    /// Whether `Close` has been queued. After that, only further `Close` requests are accepted.
    closing: bool,
    /// Whether the client has been closed, although `Close` may not have been queued yet.
    refuses_calls: bool,
    /// Whether the session has been established. Until then, `connect_timeout` limits how long a
    /// call stays in the queue.
    established: bool,
}

/// How to wake the session task after a call was queued.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wake {
    /// No other call is in flight, so the calling thread may poll the task itself.
    Poll,
    /// The task must be notified.
    Notify,
    /// The task has already been woken, or will be woken at the end of the turn.
    Skip,
}

impl CallQueue {
    fn lock(&self) -> MutexGuard<'_, QueueState> {
        lock(&self.inner)
    }

    /// Returns the session task, or `None` if it has not been spawned yet.
    pub(crate) fn task(&self) -> Option<Arc<Task>> {
        self.task.get().cloned()
    }

    pub(crate) fn set_task(&self, task: Arc<Task>) {
        // A session keeps the same task for its whole life.
        let _ = self.task.set(task);
    }

    /// Appends a call. The caller must pass the result to [`CallQueue::wake`].
    ///
    /// If `in_turn` is `true`, only the first call of the turn wakes the session task.
    ///
    /// # Errors
    /// Returns the session's error if it has ended, `closing_error` if it is closing, and
    /// `IN_FLIGHT_FULL` if `limit` calls are in flight. `Close` and internal calls ignore `limit`.
    pub(super) fn push(
        &self,
        mut call: Call,
        limit: usize,
        in_turn: bool,
        closing_error: impl FnOnce() -> Error,
    ) -> Result<Wake, Error> {
        let is_close = call.request == Request::Close;
        let is_internal = call.completion.is_internal();
        let mut queue = self.lock();
        if let Some(error) = &queue.end_reason {
            return Err(call.add_path(error.clone()));
        }
        if (queue.closing || (queue.refuses_calls && !is_internal)) && !is_close {
            return Err(call.add_path(closing_error()));
        }
        if self.limited.load(Ordering::Relaxed) >= limit && !is_close && !is_internal {
            let message = format!("too many requests in flight; the limit is {limit}");
            return Err(Error::new(ErrorKind::InFlightFull, message));
        }

        let in_flight = self.record_start(&call.completion);
        queue.closing |= is_close;
        if !queue.established && !is_close {
            call.queued_at = Some(Instant::now());
        }
        queue.calls.push(call);

        let is_deferred = in_turn && !is_close && std::mem::replace(&mut queue.in_turn, true);
        // Always wake the session task for a `Close` request, even if another call has already
        // woken it. The task ignores those other calls while it is disconnected.
        let must_wake = is_close || (!is_deferred && !queue.woken);
        queue.woken |= must_wake;
        if !must_wake {
            return Ok(Wake::Skip);
        }
        let is_idle = in_flight == 0 && queue.established && !is_close;
        Ok(if is_idle { Wake::Poll } else { Wake::Notify })
    }

    /// Wakes the session task. If both `wake` and `may_poll` allow it, this method polls the task
    /// on the current thread instead.
    pub(super) fn wake(&self, wake: Wake, may_poll: impl FnOnce() -> bool) {
        if wake == Wake::Skip {
            return;
        }
        if wake == Wake::Poll
            && may_poll()
            && let Some(task) = self.task.get()
        {
            task.poll_inline();
            if !self.is_ready() {
                return;
            }
        }
        self.notify.notify_one();
    }

    /// Ends the current turn, and wakes the session task if calls are still queued.
    pub(crate) fn end_turn(&self) {
        let mut queue = self.lock();
        queue.in_turn = false;
        if !queue.calls.is_empty() && !std::mem::replace(&mut queue.woken, true) {
            drop(queue);
            self.notify.notify_one();
        }
    }

    fn is_ready(&self) -> bool {
        self.lock().woken
    }

    /// Waits until calls are queued and the session task has been woken to process them.
    pub(crate) async fn ready(&self) {
        let mut notified = pin!(self.notify.notified());
        poll_fn(|context| {
            if self.is_ready() {
                return Poll::Ready(());
            }
            notified.as_mut().poll(context)
        })
        .await;
    }

    /// Moves all queued calls into `calls`, which must be empty.
    pub(crate) fn take_all(&self, calls: &mut Vec<Call>) {
        let mut queue = self.lock();
        std::mem::swap(&mut queue.calls, calls);
        queue.woken = false;
    }

    /// Returns `calls` to the front of the queue.
    pub(crate) fn put_back(&self, mut calls: Vec<Call>) {
        let mut queue = self.lock();
        for call in &mut calls {
            let since = call.queued_at.unwrap_or_else(Instant::now);
            call.queued_at = (!queue.established).then_some(since);
        }
        queue.calls.splice(..0, calls);
    }

    /// Moves the previous session's calls to the front of this queue, and restarts their timeouts.
    pub(crate) fn take_over(&self, mut calls: Vec<Call>) {
        let now = Instant::now();
        for call in &mut calls {
            call.queued_at = Some(now);
            call.has_moved = true;
            self.record_start(&call.completion);
        }
        self.put_back(calls);
    }

    /// Keeps the queued write with this ticket from moving to another session. If it has already
    /// moved, removes and returns it.
    pub(crate) fn bind_write(&self, ticket: u64) -> Option<Call> {
        let mut queue = self.lock();
        let index = queue.calls.iter().position(|call| {
            matches!(call.completion, Completion::Sink(own) if own == ticket)
                && call.request.is_write()
        })?;
        queue.calls[index].outlives_session = false;
        queue.calls[index].has_moved.then(|| queue.calls.remove(index))
    }

    /// Returns `true` if any accepted call has not completed.
    pub(crate) fn has_pending_calls(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) > 0
    }

    /// Removes the calls that have timed out while waiting for the first connection. A call times
    /// out after `limit`. Returns the removed calls and the deadline of the next queued call.
    pub(super) fn take_timed_out(&self, limit: Duration) -> (Vec<Call>, Option<Instant>) {
        let now = Instant::now();
        let deadline = |call: &Call| call.queued_at.and_then(|since| since.checked_add(limit));
        let mut queue = self.lock();
        let calls = queue.calls.iter();
        let count = calls.take_while(|call| deadline(call).is_some_and(|at| at <= now)).count();
        let timed_out = queue.calls.drain(..count).collect();
        // If the queue is empty, the next call must wake the task again.
        queue.woken &= !queue.calls.is_empty();
        (timed_out, queue.calls.first().and_then(deadline))
    }

    /// Adds a call to the in-flight counts, and returns how many calls were in flight before it.
    fn record_start(&self, completion: &Completion) -> usize {
        if !completion.is_internal() {
            self.limited.fetch_add(1, Ordering::Relaxed);
        }
        self.in_flight.fetch_add(1, Ordering::Relaxed)
    }

    /// Removes a completed call from the in-flight counts.
    pub(super) fn record_completion(&self, completion: &Completion) {
        if !completion.is_internal() {
            self.limited.fetch_sub(1, Ordering::Relaxed);
        }
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }

    /// Records that the session has been established with the ensemble. `connect_timeout` does not
    /// apply to calls that are queued after this point.
    pub(crate) fn set_established(&self) {
        self.lock().established = true;
    }

    /// Rejects all further calls of the application except `Close`.
    pub(crate) fn refuse_calls(&self) {
        self.lock().refuses_calls = true;
    }

    /// Returns `true` if the application's calls are rejected because the client is closing.
    pub(crate) fn refuses_calls(&self) -> bool {
        let queue = self.lock();
        queue.closing || queue.refuses_calls
    }

    /// Returns `true` if `Close` has been queued.
    pub(crate) fn is_closing(&self) -> bool {
        self.lock().closing
    }

    /// Rejects all future calls with `reason`, and returns the calls that were still queued.
    pub(crate) fn end(&self, reason: Error) -> Vec<Call> {
        let mut queue = self.lock();
        queue.end_reason = Some(reason);
        std::mem::take(&mut queue.calls)
    }

    /// Returns the error that ended the session, or `None` if the session has not ended.
    pub(crate) fn end_reason(&self) -> Option<Error> {
        self.lock().end_reason.clone()
    }

    /// Returns `true` if the session ended with `SESSION_EXPIRED`.
    pub(crate) fn has_expired(&self) -> bool {
        self.lock().end_reason.as_ref().is_some_and(|error| error.is(ErrorCode::SessionExpired))
    }
}
