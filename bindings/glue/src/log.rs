//! Forwards log records from clients, recipes and embedded servers to the host language's logger.
//!
//! The records cover events such as lost and restored connections, expired sessions and rejected
//! requests. Runtime threads emit the records, but those threads must not run host code. This
//! module therefore buffers the records. The binding collects them from its own thread or event
//! loop. Until a binding listens, the most important records are printed to standard error.

use std::cell::Cell;
use std::collections::{BTreeSet, VecDeque};
use std::fmt::{self, Write};
use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::Duration;

use arc_swap::ArcSwapOption;
use pinfold_recipes::internal::{FAILED_ATTEMPT, JOB_LOG};
use pinfold_system::internal::{ignore_poison, lock};
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::subscriber::{Interest, Subscriber, set_global_default};
use tracing::{Event, Level, Metadata};

use crate::Waker;
use crate::fork::{Owner, without_forks};
use crate::runtime::stack_size;

/// The maximum number of buffered records. When the buffer is full, the oldest record is dropped.
const MAX_RECORDS: usize = 16_384;
/// The value of [`LogRecord::level`] for a warning.
const WARNING: i32 = 2;

/// The process-wide log. We don't use a mutex here, because it could stay locked in a forked child.
static LOG: ArcSwapOption<Log> = ArcSwapOption::const_empty();
/// The most verbose level to record, on the scale of [`LogRecord::level`]. 0 disables logging.
static MAX_LEVEL: AtomicI32 = AtomicI32::new(WARNING);
/// The log that prints to standard error until [`Log::listen`] is called. It is created along with
/// its first record, so that most programs never start its thread.
static DEFAULT_LOG: ArcSwapOption<Log> = ArcSwapOption::const_empty();
/// Whether the global subscriber has been installed.
///
/// We use this flag to attempt the installation only once. Each attempt takes a lock inside
/// `tracing`, and the application could fork while that lock is held.
static IS_INSTALLED: AtomicBool = AtomicBool::new(false);

thread_local! {
    /// Whether this thread calls a listener, and therefore must not wait for one.
    static IS_LISTENER_THREAD: Cell<bool> = const { Cell::new(false) };
}

/// Installs the global `tracing` subscriber.
///
/// Call this function before spawning any thread that logs. If a thread reaches a log statement for
/// the first time during the installation, `tracing` can disable that statement permanently.
pub(crate) fn install_subscriber() {
    if IS_INSTALLED.load(Ordering::Acquire) {
        return;
    }
    without_forks(|| {
        if !IS_INSTALLED.load(Ordering::Acquire) {
            // The installation fails if the application already has its own subscriber. We keep the
            // application's subscriber in that case.
            let _ = set_global_default(Recorder);
            IS_INSTALLED.store(true, Ordering::Release);
        }
    });
}

/// A single log record.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogRecord {
    /// The severity, as a value of the `log_level` enum in [`crate::api`].
    pub level: i32,
    /// The component that emitted the record, such as `client`, `recipes` or `server`.
    pub source: String,
    /// The message, followed by any fields as `name=value`.
    pub message: String,
    /// Whether the record is printed even if the application does not listen to the log.
    ///
    /// This applies to the warnings that no call reports, such as those about dead letters. Lost
    /// connections are left out, because they show in the session's state.
    pub is_shown_by_default: bool,
}

/// A buffer of log records that are waiting to be collected by the binding.
#[derive(Debug)]
pub struct Log {
    owner: Owner,
    state: Mutex<LogState>,
    filled: Condvar,
}

#[derive(Debug, Default)]
struct LogState {
    records: VecDeque<LogRecord>,
    waker: Option<Arc<Waker>>,
    /// The number of listeners registered with [`Log::set_listener`] so far. Only the latest one
    /// receives records.
    listener_generation: u64,
    /// The generations whose listener has not been dropped yet.
    live_listeners: BTreeSet<u64>,
    /// Whether [`Log::end`] has been called.
    is_ended: bool,
}

impl Log {
    /// Returns the process-wide log, and starts recording messages up to `level`.
    ///
    /// If the application has installed its own `tracing` subscriber, that subscriber receives the
    /// records and this log stays empty.
    pub fn listen(level: i32) -> Arc<Log> {
        MAX_LEVEL.store(level, Ordering::Relaxed);
        install_subscriber();
        let current = LOG.load_full();
        if let Some(log) = current.as_ref().filter(|log| log.owner.is_here()) {
            return log.clone();
        }
        let log = Log::new();
        LOG.store(Some(log.clone()));
        log
    }

    fn new() -> Arc<Log> {
        Arc::new(Log {
            owner: Owner::this_process(),
            state: Mutex::default(),
            filled: Condvar::new(),
        })
    }

    /// Returns the log that prints to standard error. It prints on its own thread, because a write
    /// to a full pipe would block the runtime and delay heartbeats.
    fn printing() -> Arc<Log> {
        if let Some(log) = DEFAULT_LOG.load_full().filter(|log| log.owner.is_here()) {
            return log;
        }
        // If two threads get here at once, each creates a log that prints its own record.
        let log = Log::new();
        // If the thread cannot be spawned or the write fails, there is nowhere to report the error.
        let _ = log.set_listener(|record| {
            let line = format!("pinfold: {}\n", record.message);
            let _ = std::io::stderr().write_all(line.as_bytes());
        });
        DEFAULT_LOG.store(Some(log.clone()));
        log
    }

    fn state(&self) -> MutexGuard<'_, LogState> {
        lock(&self.state)
    }

    fn push(&self, record: LogRecord) {
        let mut state = self.state();
        if state.records.len() == MAX_RECORDS {
            state.records.pop_front();
        }
        state.records.push_back(record);
        let waker = state.waker.clone();
        drop(state);
        self.filled.notify_all();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Prepares the log for process exit. After this call, [`Log::next`] returns any buffered
    /// records and then returns `None` without blocking.
    pub fn end(&self) {
        self.state().is_ended = true;
        self.filled.notify_all();
    }

    /// Returns the next record, or `None` if no record arrives within `timeout`.
    pub fn next(&self, timeout: Duration) -> Option<LogRecord> {
        let state = self.state();
        let is_idle = |state: &mut LogState| state.records.is_empty() && !state.is_ended;
        let waited = self.filled.wait_timeout_while(state, timeout, is_idle);
        ignore_poison(waited).0.records.pop_front()
    }

    /// Spawns a thread that calls `listener` for each record. This replaces any previous listener,
    /// and waits for it like [`Log::remove_listener`].
    ///
    /// # Errors
    ///
    /// Fails if the thread cannot be spawned.
    pub fn set_listener(
        self: &Arc<Log>,
        listener: impl Fn(&LogRecord) + Send + 'static,
    ) -> std::io::Result<()> {
        let generation = self.replace_listener(|state| {
            state.live_listeners.insert(state.listener_generation);
        });
        let log = self.clone();
        let forward = move || {
            // Two listeners never run at once, even if one has replaced itself.
            log.wait_for_listeners_before(generation);
            IS_LISTENER_THREAD.set(true);
            while let Some(record) = log.next_for(generation) {
                listener(&record);
            }
            drop(listener);
            log.forget_listener(generation);
        };
        let thread = std::thread::Builder::new().name("pinfold-log".to_owned());
        let spawned = thread.stack_size(stack_size()).spawn(forward);
        if spawned.is_err() {
            self.forget_listener(generation);
        }
        self.wait_for_listeners_before(generation);
        spawned.map(drop)
    }

    /// Removes the listener, and discards the records that it has not received. Blocks until the
    /// listener has returned and has been dropped, unless the listener itself calls this method.
    pub fn remove_listener(&self) {
        let generation = self.replace_listener(|state| state.records.clear());
        self.wait_for_listeners_before(generation);
    }

    /// Asks the current listener to end, and returns the next generation.
    fn replace_listener(&self, update: impl FnOnce(&mut LogState)) -> u64 {
        let mut state = self.state();
        state.listener_generation += 1;
        update(&mut state);
        self.filled.notify_all();
        state.listener_generation
    }

    fn forget_listener(&self, generation: u64) {
        self.state().live_listeners.remove(&generation);
        self.filled.notify_all();
    }

    fn wait_for_listeners_before(&self, generation: u64) {
        if !IS_LISTENER_THREAD.get() {
            let is_live =
                |state: &mut LogState| state.live_listeners.range(..generation).count() > 0;
            drop(self.filled.wait_while(self.state(), is_live));
        }
    }

    /// Blocks until the next record arrives. Returns `None` once the listener has been replaced.
    fn next_for(&self, generation: u64) -> Option<LogRecord> {
        let is_idle = |state: &mut LogState| {
            state.listener_generation == generation && state.records.is_empty()
        };
        let waited = self.filled.wait_while(self.state(), is_idle);
        let mut state = ignore_poison(waited);
        if state.listener_generation == generation { state.records.pop_front() } else { None }
    }

    /// Sets a waker that is called after each new record, for bindings that use an event loop.
    pub fn set_waker(&self, waker: Waker) {
        self.state().waker = Some(Arc::new(waker));
    }
}

/// The `tracing` subscriber that is installed if the application has none of its own.
struct Recorder;

fn level_number(level: Level) -> i32 {
    match level {
        Level::ERROR => 1,
        Level::WARN => 2,
        Level::INFO => 3,
        _ => 4,
    }
}

impl Subscriber for Recorder {
    fn register_callsite(&self, metadata: &'static Metadata<'static>) -> Interest {
        let target = metadata.target();
        // Don't record the log events for failed job attempts. The binding reports those failures
        // itself, because it has the original exception. Only the commands log a job's steps.
        if target.starts_with("pinfold") && target != FAILED_ATTEMPT && target != JOB_LOG {
            // The level can change at run time, so `tracing` must not cache the decision.
            Interest::sometimes()
        } else {
            Interest::never()
        }
    }

    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        level_number(*metadata.level()) <= MAX_LEVEL.load(Ordering::Relaxed)
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        let metadata = event.metadata();
        let crate_name = metadata.target().split("::").next().unwrap_or_default();
        let source = crate_name.trim_start_matches("pinfold").trim_start_matches('_');
        let level = level_number(*metadata.level());
        let is_unreported = matches!(source, "recipes" | "glue");

        let mut formatter = EventFormatter::default();
        event.record(&mut formatter);
        let record = LogRecord {
            level,
            source: source.to_owned(),
            message: escape_controls(&(formatter.message + &formatter.fields)),
            is_shown_by_default: level <= WARNING && is_unreported,
        };
        match LOG.load().as_ref().filter(|log| log.owner.is_here()) {
            Some(log) => log.push(record),
            None if record.is_shown_by_default => Log::printing().push(record),
            None => {}
        }
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

/// Escapes control characters other than line feeds and tabs. A message can contain the failure
/// reason of a job, which must not be able to send commands to a terminal.
fn escape_controls(message: &str) -> String {
    let mut escaped = String::with_capacity(message.len());
    for character in message.chars() {
        if character.is_control() && !matches!(character, '\n' | '\t') {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Formats the message and fields of a `tracing` event.
#[derive(Default)]
struct EventFormatter {
    message: String,
    fields: String,
}

impl Visit for EventFormatter {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        // Writing to a `String` never fails.
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_filtered_by_level_and_buffered_up_to_the_limit() {
        let log = Log::listen(2);
        tracing::info!("below the configured level");
        tracing::warn!(path = "/a", "znode was deleted");
        let record = log.next(Duration::from_secs(60)).unwrap();
        assert_eq!((record.level, &record.source[..]), (2, "glue"));
        assert_eq!(record.message, "znode was deleted path=\"/a\"");
        tracing::warn!("\x1b[2J");
        assert_eq!(log.next(Duration::ZERO).unwrap().message, "\\u{1b}[2J");
        assert_eq!(log.next(Duration::ZERO), None);
        for i in 0..=MAX_RECORDS {
            tracing::error!("{i}");
        }
        assert_eq!(log.next(Duration::ZERO).unwrap().message, "1");
    }
}
