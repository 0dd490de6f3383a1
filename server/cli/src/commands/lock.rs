//! `pinfold lock` and `pinfold elect`, which run a program while holding a lock or leadership.

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::os::unix::process::ExitStatusExt;
use std::pin::pin;
use std::process::ExitStatus;
use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand, ValueEnum};
use pinfold_client::{Client, Error};
use pinfold_recipes::internal::{OnExpiredClient, terms};
use pinfold_recipes::{
    ElectionLayout, Hold, LeaderElection, LockLayout, Participant, ReadWriteLock, Semaphore,
};
use rustix::process::Signal;
use tokio::time::timeout;

use super::Failure;
use super::child::Program;
use super::contenders::{self, InspectArgs};
use super::credentials::Inheritance;
use super::duration::parse_duration;
use super::holder::holder;
use super::session::{Session, add_path_context, close, default_name, grace_period, parse_path};
use super::signals::{FORWARDED_SIGNALS, Signals, killed_by, propagate_status};

/// How often to poll the lock's queue after the wait has timed out. We stop polling once this
/// client acquires the lock, or once we find the holder to name in the error message.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Arguments of `pinfold lock`: either a lock and a program to run, or a subcommand.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[command(disable_help_subcommand = true)]
pub(crate) struct Lock {
    #[command(subcommand)]
    command: Option<LockCommand>,
    #[command(flatten)]
    run: RunArgs,
}

#[derive(Debug, Subcommand)]
enum LockCommand {
    /// Lists the holders and waiters of a lock, semaphore or election in queue order.
    Ls(InspectArgs),
}

/// Runs `lock ls` if it was given, and otherwise runs the program under the lock.
pub(crate) async fn lock(arguments: &Lock) -> Result<u8, Failure> {
    match &arguments.command {
        Some(LockCommand::Ls(stop_signal)) => contenders::list(stop_signal).await,
        None => run(&arguments.run).await,
    }
}

/// The arguments for running a program under a lock.
#[derive(Debug, Args)]
struct RunArgs {
    /// Names the lock's znode, which is created if it does not exist.
    #[arg(required = true)]
    path: Option<String>,
    /// Acquires a shared read lock instead of an exclusive lock.
    #[arg(long, conflicts_with = "permits")]
    read: bool,
    /// Uses a semaphore with this many permits. All clients must pass the same number.
    #[arg(long, value_name = "NUMBER")]
    permits: Option<u32>,
    /// Fails immediately if another client holds the lock, like `--wait 0`.
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
    /// Fails if the lock is still held after this duration, such as 500ms, 5s or 1h30m [default: no
    /// limit].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Sets the exit status for a lock that is held by another client. Use this if CMD can also
    /// exit with 124.
    #[arg(long, value_name = "STATUS", default_value_t = 124)]
    conflict_exit_code: u8,
    /// Uses the znode layout of this library, so that the lock can be shared with the library's
    /// clients.
    #[arg(long, default_value = "pinfold", conflicts_with = "permits")]
    layout: Layout,
    /// Deletes the lock's znode when no client holds the lock or waits for it.
    #[arg(long)]
    remove_when_empty: bool,
    /// Sets the data that identifies this process to other clients [default: HOSTNAME-PID].
    #[arg(long)]
    data: Option<String>,
    /// Gives the program to run and its arguments. The program receives the fencing token in
    /// PINFOLD_TOKEN and the holder's znode in PINFOLD_ZNODE. If a multi includes a check of this
    /// znode, the multi fails once the lock is lost.
    #[arg(last = true, required = true, value_name = "CMD")]
    program: Vec<OsString>,
    #[command(flatten)]
    inheritance: Inheritance,
    #[command(flatten)]
    session: Session,
}

/// Arguments of `pinfold elect`.
#[derive(Debug, Args)]
pub(crate) struct Elect {
    /// Names the election's znode, which is created if it does not exist.
    path: String,
    /// Exits when leadership is lost, instead of rejoining the election.
    #[arg(long)]
    once: bool,
    /// Uses the znode layout of this library, so that the library's clients can join the same
    /// election.
    #[arg(long, default_value = "pinfold")]
    layout: ElectLayout,
    /// Sets this candidate's priority, from 0 to 999. Whenever there is no leader, the candidate
    /// with the highest priority wins. The default counts as 0.
    #[arg(long, value_name = "NUMBER")]
    priority: Option<u16>,
    /// Deletes the election's znode when the last candidate leaves.
    #[arg(long)]
    remove_when_empty: bool,
    /// Sets the data that identifies this leader to other clients [default: HOSTNAME-PID].
    #[arg(long)]
    data: Option<String>,
    /// Gives the program to run and its arguments. The program receives the fencing token in
    /// PINFOLD_TOKEN and the leader's znode in PINFOLD_ZNODE. If a multi includes a check of this
    /// znode, the multi fails once leadership is lost.
    #[arg(last = true, required = true, value_name = "CMD")]
    program: Vec<OsString>,
    #[command(flatten)]
    inheritance: Inheritance,
    #[command(flatten)]
    session: Session,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Layout {
    Pinfold,
    Curator,
    Kazoo,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum ElectLayout {
    Pinfold,
    CuratorLatch,
    CuratorSelector,
    Kazoo,
}

/// Acquires the lock, runs the program, and releases the lock.
async fn run(arguments: &RunArgs) -> Result<u8, Failure> {
    let raw_path = arguments.path.as_deref().unwrap_or_default();
    let path = parse_path(raw_path)?;
    let mut signals = Signals::listen(&FORWARDED_SIGNALS)?;
    let client = match arguments.session.connect(signals.next_shutdown()).await? {
        ControlFlow::Continue(client) => client,
        ControlFlow::Break(signal) => return Ok(propagate_status(killed_by(signal))),
    };
    let hold = tokio::select! {
        biased;
        signal = signals.next_shutdown() => Err(Ok(killed_by(signal))),
        hold = acquire(arguments, path, &client) => match hold {
            Err(failure) => Err(Err(add_path_context(&client, raw_path, failure).await)),
            Ok(hold) => Ok(hold),
        },
    };
    let hold = match hold {
        Ok(hold) => hold,
        Err(outcome) => {
            // Closing the session also removes this client from the lock's queue.
            close(&client).await;
            return match outcome {
                Err(Failure::Timeout(holder)) => {
                    crate::print_error(holder);
                    Ok(arguments.conflict_exit_code)
                }
                outcome => outcome.map(propagate_status),
            };
        }
    };
    let outcome =
        supervise(&hold, &client, &mut signals, &arguments.program, arguments.inheritance).await;
    release_and_close(hold, &client, &mut signals).await;
    match outcome? {
        Outcome::Program(status) => Ok(propagate_status(status)),
        Outcome::Lost(reason) => {
            Err(Failure::Lost(format!("{}: the lock was lost: {reason}", raw_path)))
        }
    }
}

/// Releases the lock and closes the session.
///
/// If the servers are unreachable, this function keeps waiting until the session expires or pinfold
/// receives a signal.
async fn release_and_close(hold: Hold, client: &Client, signals: &mut Signals) {
    let released = async {
        // Ignore errors. If the session has expired, the lock has already been released.
        let _ = hold.release().await;
        close(client).await;
    };
    tokio::select! {
        biased;
        () = released => {}
        _ = signals.next_shutdown() => {}
    }
}

/// An exclusive lock, a read lock or a semaphore.
enum AnyLock {
    Exclusive(pinfold_recipes::Lock),
    Shared(ReadWriteLock),
    Semaphore(Semaphore),
}

impl AnyLock {
    fn new(arguments: &RunArgs, path: &str, client: &Client) -> AnyLock {
        let client = client.clone();
        let layout = match arguments.layout {
            Layout::Pinfold => LockLayout::Pinfold,
            Layout::Curator => LockLayout::Curator,
            Layout::Kazoo => LockLayout::Kazoo,
        };
        let removes = arguments.remove_when_empty;
        match (arguments.permits, arguments.read) {
            (Some(permits), _) => {
                AnyLock::Semaphore(Semaphore::new(client, path, permits).remove_when_empty(removes))
            }
            (None, true) => AnyLock::Shared(
                ReadWriteLock::new(client, path).with_layout(layout).remove_when_empty(removes),
            ),
            (None, false) => AnyLock::Exclusive(
                pinfold_recipes::Lock::new(client, path)
                    .with_layout(layout)
                    .remove_when_empty(removes),
            ),
        }
    }

    async fn acquire(&self, data: Bytes) -> Result<Hold, Error> {
        match self {
            AnyLock::Exclusive(lock) => lock.acquire(data).await,
            AnyLock::Shared(lock) => lock.read(data).await,
            AnyLock::Semaphore(semaphore) => semaphore.acquire(data).await,
        }
    }

    async fn participants(&self) -> Result<Vec<Participant>, Error> {
        match self {
            AnyLock::Exclusive(lock) => lock.participants().await,
            AnyLock::Shared(lock) => lock.participants().await,
            AnyLock::Semaphore(semaphore) => semaphore.participants().await,
        }
    }
}

/// Acquires the lock. If the wait times out, this function returns an error that describes the lock
/// holder.
///
/// The timeout only applies while another client holds the lock. A free lock is always acquired, no
/// matter how slowly the servers respond.
async fn acquire(arguments: &RunArgs, path: &str, client: &Client) -> Result<Hold, Failure> {
    let any_lock = AnyLock::new(arguments, path, client);
    let mut acquired = pin!(any_lock.acquire(identity(&arguments.data)));
    let limit = if arguments.no_wait { Some(Duration::ZERO) } else { arguments.wait };
    let Some(mut limit) = limit else { return Ok(acquired.await?) };
    loop {
        if let Ok(acquired) = timeout(limit, &mut acquired).await {
            return Ok(acquired?);
        }
        if let Some(holder) = holder(client, &any_lock.participants().await?).await? {
            let raw_path = arguments.path.as_deref().unwrap_or(path);
            return Err(Failure::Timeout(format!("{raw_path}: {holder}")));
        }
        limit = POLL_INTERVAL;
    }
}

/// Returns the data that identifies this process to other clients.
fn identity(data: &Option<String>) -> Bytes {
    data.clone().unwrap_or_else(default_name).into()
}

/// Runs the program each time this process becomes the leader, until the program exits on its own.
pub(crate) async fn elect(arguments: &Elect) -> Result<u8, Failure> {
    let layout = match arguments.layout {
        ElectLayout::Pinfold => ElectionLayout::Pinfold,
        ElectLayout::CuratorLatch => ElectionLayout::CuratorLatch,
        ElectLayout::CuratorSelector => ElectionLayout::CuratorSelector,
        ElectLayout::Kazoo => ElectionLayout::Kazoo,
    };
    let path = parse_path(&arguments.path)?;
    let mut signals = Signals::listen(&FORWARDED_SIGNALS)?;
    let client = match arguments.session.connect(signals.next_shutdown()).await? {
        ControlFlow::Continue(client) => client,
        ControlFlow::Break(signal) => return Ok(propagate_status(killed_by(signal))),
    };
    let election = LeaderElection::new(client, path).with_layout(layout);
    let election = election.remove_when_empty(arguments.remove_when_empty);
    let election = match arguments.priority {
        Some(priority) => election.with_priority(priority),
        None => election,
    };
    let mut terms = terms(&election, identity(&arguments.data), OnExpiredClient::Lead);
    let outcome = loop {
        let term = tokio::select! {
            biased;
            signal = signals.next_shutdown() => break Ok(killed_by(signal)),
            term = terms.next() => term,
        };
        let hold = match term {
            Ok(leadership) => Hold::from(leadership),
            Err(error) => {
                break Err(add_path_context(terms.client(), &arguments.path, error.into()).await);
            }
        };
        tracing::info!(token = hold.token(), path = arguments.path, "became the leader");
        let end = supervise(
            &hold,
            terms.client(),
            &mut signals,
            &arguments.program,
            arguments.inheritance,
        )
        .await;
        // Ignore errors. If the session has expired, this process has already lost leadership.
        let _ = hold.release().await;
        match end {
            Ok(Outcome::Program(status)) => break Ok(status),
            Ok(Outcome::Lost(reason)) if arguments.once => {
                let reason = format!("{}: leadership was lost: {reason}", arguments.path);
                break Err(Failure::Lost(reason));
            }
            Ok(Outcome::Lost(reason)) => {
                tracing::warn!(reason, "lost leadership; rejoining the election")
            }
            Err(failure) => break Err(failure),
        }
    };
    close(terms.client()).await;
    outcome.map(propagate_status)
}

/// The reason why a supervised program stopped running.
enum Outcome {
    Program(ExitStatus),
    Lost(String),
}

/// Runs the program and forwards signals to it, until the program exits or `hold` is lost. The
/// program has stopped by the time this function returns.
async fn supervise(
    hold: &Hold,
    client: &Client,
    signals: &mut Signals,
    argv: &[OsString],
    inheritance: Inheritance,
) -> Result<Outcome, Failure> {
    let variables =
        [("PINFOLD_TOKEN", hold.token().to_string()), ("PINFOLD_ZNODE", hold.path().to_owned())];
    let mut program = Program::start(client, argv, inheritance, &variables, None).await?;
    let mut stop_signal = None;
    loop {
        tokio::select! {
            biased;
            status = program.wait() => {
                // The guard kills the program if pinfold stays suspended past the guard's deadline.
                // We report this case as a lost lock or lost leadership, not as a normal exit of
                // the program.
                let is_killed = status.signal() == Some(Signal::KILL.as_raw());
                if is_killed && !hold.is_held() && stop_signal.is_none() {
                    return Ok(Outcome::Lost(hold.lost().await));
                }
                return Ok(Outcome::Program(status));
            }
            reason = hold.lost() => {
                program.stop(grace_period(client)).await;
                // If the user has already sent a stop signal, exit instead of rejoining the
                // election.
                let stopped = stop_signal.map(killed_by);
                return Ok(stopped.map_or(Outcome::Lost(reason), Outcome::Program));
            }
            signal = signals.next() => {
                // Ctrl-Z suspends the program and does not count as a request to stop.
                stop_signal = Some(signal).filter(|signal| *signal != Signal::TSTP).or(stop_signal);
                program.signal(signal);
            }
        }
    }
}
