//! `pinfold queue work`, which claims jobs one at a time and runs a program for each.

use std::ffi::OsString;
use std::io;
use std::ops::ControlFlow;
use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use pinfold_client::{Client, Error, ErrorKind, Outcome, SessionState};
use pinfold_recipes::internal::{settle_stopped_claim, wait_for_return_limit};
use pinfold_recipes::{Claim, JobId, TaskQueue, max_payload};
use pinfold_system::internal::{SIGNAL_COPY_WINDOW, StopRequests};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::log::Log;
use crate::commands::Failure;
use crate::commands::child::{Program, check_program_exists, exit_code};
use crate::commands::credentials::Inheritance;
use crate::commands::guard::Streams;
use crate::commands::session::{
    Session, add_path_context, close, default_name, grace_period, parse_path,
};
use crate::commands::signals::{SHUTDOWN_SIGNALS, Signals, killed_by};

/// How long to keep forwarding standard error after a program has been stopped.
const LOG_FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the worker keeps trying to store an outcome after a second signal.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(2);
/// How long the return of a job waits for each response after a second signal.
const RETURN_LIMIT: Duration = Duration::from_secs(2);

/// Arguments of `queue work`.
#[derive(Debug, Args)]
pub(crate) struct Work {
    /// Names the queue's root znode, which is created if it does not exist.
    root: String,
    /// Sets the ID of this worker [default: HOSTNAME-PID].
    #[arg(long)]
    id: Option<String>,
    /// Declares an ability of this worker, for jobs submitted with --need. May be repeated.
    #[arg(long = "able", value_name = "ABILITY")]
    abilities: Vec<String>,
    /// Exits after running this many jobs, counting each attempt [default: no limit].
    #[arg(long, value_name = "NUMBER")]
    tasks: Option<u64>,
    /// Gives the program to run and its arguments. Its environment contains the job ID in
    /// PINFOLD_TASK, the attempt number (starting at 1) in PINFOLD_ATTEMPT, and the fencing token
    /// in PINFOLD_TOKEN.
    #[arg(last = true, required = true, value_name = "CMD")]
    program: Vec<OsString>,
    #[command(flatten)]
    inheritance: Inheritance,
    #[command(flatten)]
    session: Session,
}

/// Returns a channel that counts the `SIGINT` and `SIGTERM` signals received, without copies.
///
/// After the first signal the worker claims no more jobs. After the second it stops the current
/// job.
fn count_signals() -> Result<watch::Receiver<usize>, Failure> {
    let mut signals = Signals::listen(&SHUTDOWN_SIGNALS)?;
    StopRequests::observe_host();
    let mut requests = StopRequests::start();
    let (sender, signal_count) = watch::channel(0);
    tokio::spawn(async move {
        loop {
            signals.next().await;
            sender.send_modify(|count| *count += requests.on_signal());
        }
    });
    Ok(signal_count)
}

/// Waits until at least `times` signals have been received.
async fn wait_for_signals(signal_count: &mut watch::Receiver<usize>, times: usize) {
    // This cannot fail, because the sender lives as long as the runtime.
    let _ = signal_count.wait_for(|count| *count >= times).await;
}

/// Waits until the worker must stop trying to return a job.
async fn wait_to_give_up(client: &Client, signal_count: &mut watch::Receiver<usize>) {
    wait_for_signals(signal_count, 2).await;
    wait_for_return_limit(client.clone(), RETURN_LIMIT).await;
}

/// Returns `true` if a program has exited with `status` because the whole service is being stopped.
///
/// A shell or a JVM that such a signal ends has the same status as a process that it kills.
async fn is_ended_by_stop(status: u8, signal_count: &mut watch::Receiver<usize>) -> bool {
    // The signal can reach the program before it reaches the worker.
    SHUTDOWN_SIGNALS.into_iter().any(|signal| status == exit_code(killed_by(signal)))
        && timeout(SIGNAL_COPY_WINDOW, wait_for_signals(signal_count, 1)).await.is_ok()
}

/// Claims and runs jobs until a signal arrives or the `--tasks` limit is reached.
pub(crate) async fn work(arguments: &Work) -> Result<u8, Failure> {
    parse_path(&arguments.root)?;
    check_program_exists(&arguments.program)?;
    let mut signal_count = count_signals()?;
    let ControlFlow::Continue(mut client) =
        arguments.session.connect(wait_for_signals(&mut signal_count, 1)).await?
    else {
        return Ok(0);
    };
    let id = arguments.id.clone().unwrap_or_else(default_name);
    let mut queue = TaskQueue::new(client.clone(), &arguments.root);
    let mut done = 0;
    while arguments.tasks.is_none_or(|tasks| done < tasks) {
        let claimed = tokio::select! {
            biased;
            () = wait_for_signals(&mut signal_count, 1) => break,
            claimed = queue.claim_able(&id, &arguments.abilities) => claimed,
        };
        match claimed {
            Ok(claim) => {
                let job = claim.job.clone();
                let is_confirmed = attempt(arguments, claim, &client, &mut signal_count).await?;
                if !is_confirmed && *signal_count.borrow() > 0 {
                    close(&client).await;
                    return Err(Failure::Lost(format!(
                        "stopped before the servers confirmed the outcome of job {job}; it may \
                         count as interrupted by a crash"
                    )));
                }
            }
            Err(_) if client.state() == SessionState::Expired => {
                tracing::warn!("session expired; opening a new session");
                client = tokio::select! {
                    biased;
                    () = wait_for_signals(&mut signal_count, 1) => break,
                    renewed = renew(&client) => renewed?,
                };
                queue = TaskQueue::new(client.clone(), &arguments.root);
                continue;
            }
            Err(error) => {
                return Err(add_path_context(&client, &arguments.root, error.into()).await);
            }
        }
        done += 1;
    }
    // A claim may be in flight. If the session ended first, its job would use an attempt.
    tokio::select! {
        () = queue.settled() => {}
        () = wait_to_give_up(&client, &mut signal_count) => {}
    }
    close(&client).await;
    Ok(0)
}

/// Opens a new session, retrying for as long as the servers are unreachable.
async fn renew(client: &Client) -> Result<Client, Failure> {
    loop {
        match client.renew().await {
            // `renew` has already retried until its own timeout, so no extra delay is needed.
            Err(error) if error.kind() == ErrorKind::NotConnected => {
                tracing::debug!(%error, "cannot open a new session yet; retrying");
            }
            outcome => return Ok(outcome?),
        }
    }
}

/// Runs the program for one claimed job and records the outcome. Returns `false` if the servers
/// have not confirmed the end of the attempt.
async fn attempt(
    Work { program: argv, inheritance, .. }: &Work,
    claim: Claim,
    client: &Client,
    signal_count: &mut watch::Receiver<usize>,
) -> Result<bool, Failure> {
    let variables = [
        ("PINFOLD_TASK", claim.job.to_string()),
        ("PINFOLD_ATTEMPT", claim.attempt.to_string()),
        ("PINFOLD_TOKEN", claim.token().to_string()),
    ];
    let start = async {
        let (pipes, streams) = Pipes::new(&claim.job)?;
        let program = Program::start(client, argv, *inheritance, &variables, Some(streams)).await?;
        Ok::<_, Failure>((pipes, program))
    };
    let (mut pipes, mut program) = match start.await {
        Ok(started) => started,
        Err(failure) => {
            // The program never ran, so the job must not use an attempt.
            if let Err(error) = leave(claim, client, signal_count).await {
                tracing::warn!(%error, "cannot return the job; holding it until the session ends");
            }
            return Err(failure);
        }
    };
    let limit = max_payload(client);
    let outcome = tokio::select! {
        biased;
        () = wait_for_signals(signal_count, 2) => Err("the worker got a second signal".to_owned()),
        (_, reason) = claim.lost() => Err(reason),
        outcome = pipes.communicate(&mut program, &claim.payload, limit) => Ok(outcome?),
    };
    if !matches!(outcome, Ok(ProgramEnd::Succeeded(_) | ProgramEnd::Failed { .. })) {
        program.stop(grace_period(client)).await;
        pipes.finish().await;
    }

    let outcome = match outcome {
        Ok(ProgramEnd::Failed { status, .. }) if is_ended_by_stop(status, signal_count).await => {
            Err("the worker's signal has also ended the program".to_owned())
        }
        outcome => outcome,
    };
    Ok(record(claim, outcome, client, signal_count).await)
}

/// Records the outcome of an attempt. Returns `false` if the servers have not confirmed its end.
///
/// If there is no room for the outcome, the worker waits for room or a second signal. After any
/// other rejection it logs the error and continues. The attempt is then recorded as failed, with
/// the server's error as the reason, unless the job already belongs to another worker.
async fn record(
    claim: Claim,
    outcome: Result<ProgramEnd, String>,
    client: &Client,
    signal_count: &mut watch::Receiver<usize>,
) -> bool {
    let give_up = async {
        wait_for_signals(signal_count, 2).await;
        sleep(SETTLE_TIMEOUT).await;
    };
    let recorded = tokio::select! {
        recorded = settle(&claim, outcome, max_payload(client)) => recorded,
        () = give_up => Err(second_signal_error()),
    };
    let Err(error) = recorded else { return true };
    tracing::warn!(task = %claim.job, %error, "cannot settle the job; abandoning it");
    if error.outcome() == Outcome::SessionOver || client.state() == SessionState::Expired {
        return false;
    }

    // Wait until the failure has been recorded. If this is the last job, the process is about to
    // exit. Exiting before the write completes would lose the failure reason.
    let Err(error) = leave(claim, client, signal_count).await else { return true };
    tracing::warn!(%error, "cannot abandon the job; holding it until the session ends");
    false
}

/// Calls [`Claim::leave`], for a limited time after a second signal.
async fn leave(
    claim: Claim,
    client: &Client,
    signal_count: &mut watch::Receiver<usize>,
) -> Result<(), Error> {
    tokio::select! {
        left = claim.leave() => left,
        () = wait_to_give_up(client, signal_count) => Err(second_signal_error()),
    }
}

fn second_signal_error() -> Error {
    Error::new(ErrorKind::Closed, "received a second signal").with_outcome(Outcome::MaybeApplied)
}

/// Stores the outcome of a program that has exited. An error is the reason why the worker stopped
/// the program, and `limit` is the maximum size of a result.
async fn settle(
    claim: &Claim,
    outcome: Result<ProgramEnd, String>,
    limit: usize,
) -> Result<(), Error> {
    match outcome {
        Ok(ProgramEnd::Succeeded(out)) => claim.complete(out).await,
        Ok(ProgramEnd::Failed { status, stderr_tail }) => {
            claim.fail(format!("exit status {status}: {stderr_tail}")).await
        }
        Ok(ProgramEnd::TooMuchOutput) => {
            let reason = format!(
                "the result of job {} has {} bytes or more, the limit is {limit}",
                claim.job,
                limit + 1
            );
            tracing::warn!(task = %claim.job, reason, "stopped the program; failing the attempt");
            claim.fail(reason).await
        }
        Err(reason) => {
            tracing::warn!(task = %claim.job, reason, "stopped the program; giving up the job");
            settle_stopped_claim(claim, &reason).await
        }
    }
}

/// How the program's run for one job ended.
enum ProgramEnd {
    /// The program exited with status 0, and wrote this result.
    Succeeded(Bytes),
    Failed {
        status: u8,
        stderr_tail: String,
    },
    /// The program wrote more than a result can hold, and may still be running.
    TooMuchOutput,
}

/// The worker's ends of the pipes to a program's standard streams.
struct Pipes {
    input: Option<pipe::Sender>,
    output: pipe::Receiver,
    /// The task that forwards standard error and returns its tail.
    log: JoinHandle<String>,
}

impl Pipes {
    /// Creates the pipes and returns the worker's ends together with the program's ends.
    fn new(job: &JobId) -> Result<(Pipes, Streams), Failure> {
        let create = || {
            let (stdin, input) = io::pipe()?;
            let (output, stdout) = io::pipe()?;
            let (log, stderr) = io::pipe()?;
            let log = pipe::Receiver::from_owned_fd(log.into())?;
            let pipes = Pipes {
                input: Some(pipe::Sender::from_owned_fd(input.into())?),
                output: pipe::Receiver::from_owned_fd(output.into())?,
                log: tokio::spawn(Log::new(job).forward(log)),
            };
            Ok((pipes, [OwnedFd::from(stdin), stdout.into(), stderr.into()]))
        };
        create()
            .map_err(|error: io::Error| Failure::System(format!("cannot create a pipe: {error}")))
    }

    /// Writes `input` to the program and waits for it to exit. Returns early if its standard
    /// output exceeds `limit` bytes.
    async fn communicate(
        &mut self,
        program: &mut Program,
        input: &Bytes,
        limit: usize,
    ) -> Result<ProgramEnd, Failure> {
        let write_input = async {
            if let Some(mut stdin) = self.input.take() {
                // Ignore write errors, because a program may close its input without reading it.
                let _ = stdin.write_all(input).await;
            }
        };
        let mut out = Vec::new();
        let mut output = (&mut self.output).take(limit as u64 + 1);
        let read_output = async {
            if output.read_to_end(&mut out).await? > limit {
                Err(io::Error::from(io::ErrorKind::FileTooLarge))
            } else {
                Ok(())
            }
        };
        let others = async { Ok(tokio::join!(write_input, &mut self.log).1.unwrap_or_default()) };
        match tokio::try_join!(read_output, others) {
            Ok(((), stderr_tail)) => Ok(match exit_code(program.wait().await) {
                0 => ProgramEnd::Succeeded(out.into()),
                status => ProgramEnd::Failed { status, stderr_tail },
            }),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => {
                Ok(ProgramEnd::TooMuchOutput)
            }
            Err(error) => {
                Err(Failure::System(format!("cannot read the program's output: {error}")))
            }
        }
    }

    /// Waits briefly after a program has been stopped, so that the rest of its standard error can
    /// be forwarded.
    async fn finish(mut self) {
        if !self.log.is_finished() {
            let _ = timeout(LOG_FLUSH_TIMEOUT, &mut self.log).await;
        }
    }
}
