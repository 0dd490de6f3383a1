//! The state that a client's handles share with the session task.
//!
//! Each part of the state has its own type. [`Shared`] owns the parts and implements the operations
//! that involve several of them, such as submitting a call and delivering its result.

mod clock;
mod config;
pub(crate) mod default_acl;
mod identity;
mod last_failure;
mod lifecycle;
mod locals;
mod queue;
mod sleep;
mod task;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

pub(crate) use clock::SessionClock;
pub(crate) use config::Config;
use identity::Identity;
pub(crate) use identity::PASSWORD_SCHEME;
use last_failure::LastFailure;
use lifecycle::Lifecycle;
pub(crate) use locals::Locals;
pub(crate) use queue::{Call, Completion};
use queue::{CallQueue, Wake};
pub(crate) use task::Task;
use tokio::time::Instant;

use crate::watches::WatchKey;
use crate::{Error, Request, Response, SessionState, Sink};

/// The shared state of one session. No lock is held during I/O or during a call to the sink.
pub(crate) struct Shared {
    pub(crate) config: Config,
    pub(crate) sink: Option<Arc<dyn Sink>>,
    pub(crate) queue: CallQueue,
    pub(crate) lifecycle: Lifecycle,
    pub(crate) identity: Identity,
    /// The highest zxid in a response of this session.
    pub(crate) last_zxid: AtomicI64,
    pub(crate) clock: SessionClock,
    pub(crate) last_failure: LastFailure,
    /// Has one more reference for each lock that the session holds.
    pub(crate) holders: Arc<()>,
    /// The next watch ID. All sessions of a client share it, because watches can outlive a session.
    next_watch: Arc<AtomicU64>,
    /// The values that all handles of this session share.
    pub(crate) locals: Locals,
}

impl Shared {
    /// Creates the state of a client's first session.
    pub(crate) fn new(mut config: Config, sink: Option<Arc<dyn Sink>>) -> Shared {
        config.shuffle_hosts();
        let lifecycle = Lifecycle::new(config.options.renew_session);
        let identity = Identity::new(&config.options);
        Shared::from_parts(config, sink, lifecycle, identity, Arc::new(AtomicU64::new(1)))
    }

    /// Creates the state of the client's next session.
    ///
    /// If `renew_session` is set, the next session takes over the watches and queued calls that are
    /// not bound to this session. In that case, the caller passes this session's sink as `sink`.
    pub(crate) fn successor(&self, sink: Option<Arc<dyn Sink>>) -> Shared {
        let Config { options, hosts, connector } = &self.config;
        let options = options.for_new_session(self.identity.credentials());
        let config = Config { options, hosts: hosts.clone(), connector: connector.clone() };
        let lifecycle = self.lifecycle.successor();
        let identity = self.identity.successor(&config.options);
        Shared::from_parts(config, sink, lifecycle, identity, self.next_watch.clone())
    }

    fn from_parts(
        config: Config,
        sink: Option<Arc<dyn Sink>>,
        lifecycle: Lifecycle,
        identity: Identity,
        next_watch: Arc<AtomicU64>,
    ) -> Shared {
        Shared {
            queue: CallQueue::default(),
            identity,
            last_zxid: AtomicI64::new(0),
            clock: SessionClock::new(config.options.session_timeout, config.sleep_clock()),
            last_failure: LastFailure::default(),
            holders: Arc::default(),
            config,
            sink,
            lifecycle,
            next_watch,
            locals: Locals::default(),
        }
    }

    /// Returns `true` if the session has a hold, which binds new writes to it.
    pub(crate) fn has_holders(&self) -> bool {
        Arc::strong_count(&self.holders) > 1
    }

    /// Closes the session and reports it as expired. The client does not connect a new session
    /// until [`Lifecycle::resume`] is called.
    pub(crate) fn suspend(&self) {
        self.lifecycle.suspend();
        // This fails only if the session has already ended.
        let _ = self.enqueue(Call::new(Request::Close, Completion::Discard));
    }

    /// Queues a call and wakes the session task. Never polls the task on the calling thread.
    pub(crate) fn enqueue(&self, call: Call) -> Result<(), Error> {
        self.push(call, false).map(|wake| self.queue.wake(wake, || false))
    }

    /// Queues the removal of a watch, without reporting the result.
    pub(crate) fn remove_watch(&self, key: WatchKey) {
        let removal = Call::new(Request::RemoveWatches { ticket: 0 }, Completion::Discard);
        // This fails only if the session has ended, in which case the watch is already gone.
        let _ = self.enqueue(Call { remove: Some(key), outlives_session: true, ..removal });
    }

    /// Queues a call, and sends it from the calling thread if no other call is in flight.
    ///
    /// The caller must not hold a lock that the sink may take.
    pub(crate) fn submit(&self, call: Call) -> Result<(), Error> {
        self.push(call, false).map(|wake| self.queue.wake(wake, || self.caller_may_poll()))
    }

    /// Queues a call like [`Shared::submit`], but batches the calls of one event loop turn. Only
    /// the first call of the turn wakes the session task. The remaining calls wait for
    /// [`CallQueue::end_turn`].
    pub(crate) fn submit_in_turn(&self, call: Call) -> Result<(), Error> {
        self.push(call, true).map(|wake| self.queue.wake(wake, || self.caller_may_poll()))
    }

    fn push(&self, mut call: Call, in_turn: bool) -> Result<Wake, Error> {
        if call.request.is_write() && self.has_holders() {
            call.outlives_session = false;
        }
        let Config { options, hosts, .. } = &self.config;
        call.request.check(options.max_request, hosts.chroot.len())?;
        let closing_error = || Error::session_ended(self.lifecycle.closed_state());
        self.queue.push(call, options.in_flight_limit, in_turn, closing_error)
    }

    fn caller_may_poll(&self) -> bool {
        self.sink.as_ref().is_none_or(|sink| sink.takes_from_callers())
    }

    /// Fails any calls that have timed out while waiting for the first connection. The limit is
    /// `connect_timeout`. Returns the deadline of the next queued call.
    pub(crate) fn fail_timed_out(&self) -> Option<Instant> {
        let (calls, next_deadline) = self.queue.take_timed_out(self.config.options.connect_timeout);
        if !calls.is_empty() {
            let error = self.last_failure.timeout_error(&self.config.options);
            for call in calls {
                let error = call.add_path(error.clone());
                self.complete(call.completion, Err(error));
            }
            self.flush();
        }
        next_deadline
    }

    /// Delivers the result of a call.
    pub(crate) fn complete(&self, completion: Completion, result: Result<Response, Error>) {
        self.queue.record_completion(&completion);
        let result = result.map_err(|error| {
            default_acl::explain(error, &self.config.options, self.identity.has_credentials())
        });
        match completion {
            Completion::Sink(ticket) => {
                if let Some(sink) = &self.sink {
                    sink.reply(ticket, result);
                }
            }
            // If the future was dropped, the result is discarded. The request is not undone.
            Completion::Future(sender) => {
                let _ = sender.send(result);
            }
            Completion::Discard => {}
        }
    }

    /// Notifies the sink that the session task has delivered everything it has for the moment.
    pub(crate) fn flush(&self) {
        if let Some(sink) = &self.sink {
            sink.flush();
        }
    }

    /// Sets the session's state, and publishes the state if it changed.
    pub(crate) fn set_state(&self, state: SessionState) {
        if self.lifecycle.state.send_replace(state) != state {
            self.publish_state(state);
        }
    }

    /// Reports `state` to the sink, and to the state receivers that are shared by all of the
    /// client's sessions.
    pub(crate) fn publish_state(&self, state: SessionState) {
        if let Some(client_state) = &self.lifecycle.client_state {
            client_state.send_replace(state);
        }
        if let Some(sink) = &self.sink {
            sink.state(state);
        }
    }

    /// Returns a watch ID that is unique within the client.
    pub(crate) fn next_watch(&self) -> u64 {
        self.next_watch.fetch_add(1, Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::{Context, Waker};

    use super::*;

    fn call() -> Call {
        let request = Request::Sync { path: "/".to_owned() };
        Call::new(request, Completion::Discard)
    }

    /// Returns `true` if the session task was woken since the previous check.
    fn woken(shared: &Shared) -> bool {
        let notified = pin!(shared.queue.notify.notified());
        notified.poll(&mut Context::from_waker(Waker::noop())).is_ready()
    }

    #[test]
    fn only_the_first_call_and_the_end_of_a_turn_wake_the_task() {
        let shared = Shared::new(Config::load(crate::Options::new("a")).unwrap(), None);
        let take = || {
            let mut calls = Vec::new();
            shared.queue.take_all(&mut calls);
            calls.len()
        };
        shared.submit_in_turn(call()).unwrap();
        assert!(woken(&shared));
        assert_eq!(take(), 1);
        for _ in 0..2 {
            shared.submit_in_turn(call()).unwrap();
        }
        assert!(!woken(&shared));
        shared.queue.end_turn();
        assert!(woken(&shared));
        assert_eq!(take(), 2);
        shared.queue.end_turn();
        assert!(!woken(&shared));
        // A call submitted outside the turn wakes the task without waiting for `end_turn`.
        for _ in 0..2 {
            shared.submit_in_turn(call()).unwrap();
        }
        assert!(woken(&shared));
        assert_eq!(take(), 2);
        shared.submit_in_turn(call()).unwrap();
        shared.enqueue(call()).unwrap();
        assert!(woken(&shared));
    }
}
