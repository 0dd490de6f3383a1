//! Runs an application's jobs in a child of `pinfold work --exec`.
//!
//! A thread reads the supervisor's messages, so that a cancellation arrives even if a handler
//! blocks the runtime. Messages to the supervisor are written at once, because the next instruction
//! of a handler may crash the process.

use std::io::{self, BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::{Error, ErrorCode};
use pinfold_system::internal::lock;
use pinfold_system::monotonic_time;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;

use super::App;
use super::attempt::{Attempts, Cancellation, Notice, Run};
use super::handlers::HandlerTable;
use super::protocol::{
    AppDefinition, CHILD_VARIABLE, ChildMessage, SOCKET_DESCRIPTOR, SOCKET_VARIABLE,
    SupervisorMessage, TaskDefinition,
};
use crate::base::session::invalid_argument;
use crate::jobs::worker::start::Start;

/// The socket to the supervisor, if this process has one.
static CHANNEL: LazyLock<Option<Channel>> = LazyLock::new(|| {
    let inode = std::env::var(SOCKET_VARIABLE).ok()?.parse().ok()?;
    let socket = pinfold_system::duplicate_inherited_socket(SOCKET_DESCRIPTOR, inode)?;
    Some(Channel { socket, writing: Mutex::new(()), is_taken: AtomicBool::new(false) })
});

pub(super) struct Channel {
    socket: UnixStream,
    /// Keeps the lines of different threads apart.
    writing: Mutex<()>,
    is_taken: AtomicBool,
}

impl Channel {
    pub(super) fn exists() -> bool {
        CHANNEL.is_some()
    }

    /// Returns the channel to the supervisor, or `None` if there is no supervisor.
    pub(super) fn take() -> Result<Option<&'static Channel>, Error> {
        match &*CHANNEL {
            Some(channel) if channel.is_taken.swap(true, Ordering::Relaxed) => Err(
                invalid_argument("under pinfold work --exec, a process can only run one worker"),
            ),
            None if std::env::var(CHILD_VARIABLE) == Ok(std::process::id().to_string()) => {
                let message = format!(
                    "pinfold work --exec has started this process, but its socket is gone; keep \
                     descriptor {SOCKET_DESCRIPTOR} open and {SOCKET_VARIABLE} set"
                );
                // Log the error, because the supervisor is unreachable and the caller may drop it.
                tracing::error!("{message}");
                Err(invalid_argument(message))
            }
            channel => Ok(channel.as_ref()),
        }
    }

    fn send(&self, message: &ChildMessage) {
        let line = message.to_line();
        let _writing = lock(&self.writing);
        // The write only fails if the supervisor has gone, in which case this process is killed.
        drop((&self.socket).write_all(&line));
    }
}

/// A run that the supervisor has started, and that waits for its turn.
struct WaitingRun {
    run: u64,
    start: Start,
    payload: Bytes,
    deadline: Duration,
    concurrency: usize,
    cancellation: Arc<Cancellation>,
}

struct Reader {
    channel: &'static Channel,
    /// The attempts by the number of their run.
    attempts: Attempts<u64>,
    starts: mpsc::UnboundedSender<WaitingRun>,
    is_stopping: Arc<AtomicBool>,
}

struct ChildRunner {
    channel: &'static Channel,
    app: App,
    functions: HandlerTable,
    attempts: Attempts<u64>,
    /// Whether the program or the supervisor is stopping, after which waiting runs are given back.
    is_stopping: Arc<AtomicBool>,
}

/// Ends the thread that reads the socket when it is dropped.
struct StopReading(&'static Channel);

impl Drop for StopReading {
    fn drop(&mut self) {
        // This fails if the supervisor has already closed the socket.
        drop(self.0.socket.shutdown(Shutdown::Read));
    }
}

pub(super) async fn work(
    channel: &'static Channel,
    app: &App,
    functions: Result<HandlerTable, Error>,
    concurrency: u32,
    stop: BoxFuture<'_, ()>,
) -> Result<(), Error> {
    let functions = functions.inspect_err(|error| {
        channel.send(&ChildMessage::LoadError { message: error.message().to_owned(), trace: None });
    })?;
    let is_async = concurrency > 1;
    let define = |name: &String| TaskDefinition { name: name.clone(), is_async, alias_of: None };
    let tasks = functions.names().map(define).collect();
    let definition = AppDefinition { tasks, ..app.0.definition.clone() };

    let attempts = Attempts::default();
    let is_stopping = Arc::<AtomicBool>::default();
    let (starts, waiting) = mpsc::unbounded_channel();
    let reader =
        Reader { channel, attempts: attempts.clone(), starts, is_stopping: is_stopping.clone() };
    let runner = ChildRunner {
        channel,
        app: app.clone(),
        functions,
        attempts: attempts.clone(),
        is_stopping: is_stopping.clone(),
    };
    let runner = tokio::spawn(runner.run(waiting));
    let (sender, mut ended) = oneshot::channel();
    let read = move || {
        reader.channel.send(&ChildMessage::Ready(Box::new(definition)));
        drop(sender.send(reader.read()));
    };
    let failed = |error: io::Error| {
        Error::new(ErrorCode::SystemError, format!("cannot read from pinfold work: {error}"))
    };
    std::thread::Builder::new().name("pinfold-child".to_owned()).spawn(read).map_err(failed)?;
    let reading = StopReading(channel);
    let outcome = tokio::select! {
        outcome = &mut ended => outcome,
        () = stop => {
            let retire =
                ChildMessage::Retire { fault: None, can_wait: false, has_left_work: false };
            channel.send(&retire);
            is_stopping.store(true, Ordering::SeqCst);
            // The running handlers must still receive their cancellations.
            attempts.wait_until_empty().await;
            drop(reading);
            ended.await
        }
    };
    // The runner ends after the reader and the last handler.
    drop(runner.await);
    outcome.unwrap_or(Ok(())).map_err(failed)
}

impl Reader {
    /// Handles the supervisor's messages until it closes the socket.
    fn read(self) -> io::Result<()> {
        for line in BufReader::new(&self.channel.socket).lines() {
            match serde_json::from_str(&line?) {
                Ok(SupervisorMessage::Start {
                    run,
                    start,
                    payload,
                    raw_payload,
                    deadline_ms,
                    concurrency,
                    ..
                }) => {
                    let waiting = WaitingRun {
                        run,
                        start,
                        payload: raw_payload.unwrap_or_else(|| payload.into_owned().into()).into(),
                        deadline: Duration::from_millis(deadline_ms),
                        concurrency,
                        cancellation: self.attempts.insert(run),
                    };
                    // This only fails if the runtime has ended.
                    drop(self.starts.send(waiting));
                }
                Ok(SupervisorMessage::Cancel { run, .. }) => _ = self.attempts.cancel(&run),
                Ok(SupervisorMessage::Drain) => self.is_stopping.store(true, Ordering::SeqCst),
                Ok(_) => {}
                // The socket was closed in the middle of a message.
                Err(error) if error.is_eof() => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }
}

impl ChildRunner {
    /// Runs the starts in order, and returns once all have been answered.
    async fn run(self, mut starts: mpsc::UnboundedReceiver<WaitingRun>) {
        let mut running = JoinSet::new();
        while let Some(waiting) = starts.recv().await {
            while running.try_join_next().is_some() {}
            while running.len() >= waiting.concurrency.max(1) {
                running.join_next().await;
            }
            running.spawn(self.start(waiting));
        }
        while running.join_next().await.is_some() {}
        self.functions.join().await;
    }

    /// Starts the handler of a run. The future completes once the run has been answered.
    fn start(&self, waiting: WaitingRun) -> impl Future<Output = ()> + use<> {
        let WaitingRun { run, start, payload, deadline, cancellation, .. } = waiting;
        let channel = self.channel;
        let attempts = self.attempts.clone();
        let app = self.app.clone();
        let is_stopping = self.is_stopping.clone();
        let is_expired = move || is_stopping.load(Ordering::SeqCst) || monotonic_time() >= deadline;
        let refusal = cancellation.clone();
        let notify = Box::new(move |notice| match notice {
            Notice::Started => {
                if !is_expired() {
                    channel.send(&ChildMessage::Started { run });
                }
                // The supervisor may have looked for that message before it was written.
                if is_expired() {
                    refusal.set();
                }
            }
            Notice::Progress(progress) => channel.send(&ChildMessage::Progress { run, progress }),
        });
        let started = monotonic_time();
        let ended = self.functions.start(Run { app, start, payload, cancellation, notify });
        async move {
            let outcome = ended.await;
            channel.send(&ChildMessage::answer(run, outcome, monotonic_time() - started));
            attempts.remove(&run);
        }
    }
}
