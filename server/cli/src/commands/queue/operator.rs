//! The `queue` subcommands for operators: pausing, draining, metrics, cancellation and dead
//! letters.

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use futures::stream::{self, StreamExt};
use pinfold_client::{ErrorCode, Outcome};
use pinfold_recipes::{Cause, DeadLetter, JobId, Latency, QueueMetrics, TaskQueue};

use super::failure_details::{add_fields, task_name};
use super::selection::{warn_of_unknown_names, with_aliases};
use super::{QueueSession, format_counts, id_line, parse_job_id, print, with_queue};
use crate::commands::Failure;
use crate::commands::duration::parse_duration;
use crate::commands::text::stream_stdout;
use crate::output::{Progress, escape};

/// The number of dead letters to read, replay or delete before the command prints its progress.
const BATCH_SIZE: usize = 256;
/// The maximum number of jobs that are cancelled concurrently.
const MAX_CANCELS_IN_FLIGHT: usize = 64;

/// The arguments that identify a queue and its servers.
#[derive(Debug, Args)]
pub(crate) struct QueueArgs {
    /// Names the queue's root znode.
    root: String,
    #[command(flatten)]
    session: QueueSession,
}

/// Arguments of `queue pause` and `queue resume`.
#[derive(Debug, Args)]
pub(crate) struct PauseArgs {
    #[command(flatten)]
    queue: QueueArgs,
    /// Applies only to the worker with this ID, regardless of which process uses the ID [default:
    /// the whole queue].
    #[arg(long, value_name = "ID")]
    worker: Option<String>,
    /// Applies only to the jobs of this task. May be repeated [default: the whole queue].
    #[arg(long = "name", visible_alias = "task", value_name = "NAME", conflicts_with = "worker")]
    names: Vec<String>,
}

/// Arguments of `queue drain`.
#[derive(Debug, Args)]
pub(crate) struct Drain {
    #[command(flatten)]
    queue: QueueArgs,
    /// Exits with status 124 after this duration, such as 500ms, 5s or 1h30m [default: no limit].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    wait: Option<Duration>,
    /// Pauses this worker and waits until it has no jobs or has left the queue [default: the whole
    /// queue].
    #[arg(long, value_name = "ID")]
    worker: Option<String>,
    /// Prints the final counts as a JSON object.
    #[arg(long)]
    json: bool,
}

/// The arguments that `queue metrics` and `queue dead` share.
#[derive(Debug, Args)]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    queue: QueueArgs,
    /// Prints JSON, one object per line.
    #[arg(long)]
    json: bool,
}

/// Arguments of `queue dead`.
#[derive(Debug, Args)]
pub(crate) struct DeadArgs {
    /// Lists only the dead letters with one of these causes: failed, vanished, deadline, cancelled
    /// or unreadable. Separate several causes with commas.
    #[arg(long = "cause", value_name = "CAUSE", value_delimiter = ',', value_parser = parse_cause)]
    causes: Vec<Cause>,
    /// Lists only the dead letters of this task. May be repeated [default: any task].
    #[arg(long = "name", visible_alias = "task", value_name = "NAME")]
    names: Vec<String>,
    #[command(flatten)]
    report: ReportArgs,
}

/// Arguments of `queue cancel`.
#[derive(Debug, Args)]
pub(crate) struct Cancel {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs by their IDs.
    #[arg(required = true, value_name = "JOBS")]
    jobs: Vec<String>,
    /// Sets the reason that is recorded in the dead letter.
    #[arg(long, default_value = "cancelled from the command line")]
    reason: String,
    /// Also cancels every unfinished job that only one of these jobs needs. This works on a job
    /// that has failed or was cancelled too, and exits with status 1 only if nothing is left to
    /// cancel.
    #[arg(long)]
    workflow: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Arguments of `queue replay`.
#[derive(Debug, Args)]
pub(crate) struct Replay {
    #[command(flatten)]
    selection: Selection,
    /// Prints JSON, one object per new job.
    #[arg(long)]
    json: bool,
}

/// The arguments that select the jobs for `queue forget` and `queue replay`.
#[derive(Debug, Args)]
pub(crate) struct Selection {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs by their IDs.
    #[arg(required_unless_present_any = ["all_dead", "causes"], value_name = "JOBS")]
    jobs: Vec<String>,
    /// Selects all dead letters that exist when the command starts.
    #[arg(long, conflicts_with = "jobs")]
    all_dead: bool,
    /// Selects the dead letters with one of these causes: failed, vanished, deadline, cancelled or
    /// unreadable. Separate several causes with commas.
    #[arg(long = "cause", value_name = "CAUSE", value_delimiter = ',', value_parser = parse_cause)]
    #[arg(conflicts_with = "jobs")]
    causes: Vec<Cause>,
    #[command(flatten)]
    session: QueueSession,
}

impl QueueArgs {
    /// Connects and runs `work` on the queue.
    async fn run(
        &self,
        work: impl AsyncFnOnce(TaskQueue) -> Result<u8, Failure>,
    ) -> Result<u8, Failure> {
        with_queue(&self.session, &self.root, work).await
    }
}

/// Pauses or resumes the queue, a single worker, or some tasks.
pub(crate) async fn set_paused(arguments: &PauseArgs, paused: bool) -> Result<u8, Failure> {
    let work = async |queue: TaskQueue| {
        match (paused, &arguments.worker) {
            _ if !arguments.names.is_empty() => {
                for name in &with_aliases(&queue, &arguments.names).await? {
                    if paused {
                        queue.pause_task(name).await?
                    } else {
                        queue.resume_task(name).await?
                    }
                }
                warn_of_unknown_names(&queue, &arguments.names).await;
            }
            (true, None) => queue.pause().await?,
            (false, None) => queue.resume().await?,
            (true, Some(worker)) => queue.pause_worker(worker).await?,
            (false, Some(worker)) => queue.resume_worker(worker).await?,
        }
        Ok(0)
    };
    arguments.queue.run(work).await
}

pub(crate) async fn drain(arguments: &Drain) -> Result<u8, Failure> {
    let limit = arguments.wait;
    let work = async |queue: TaskQueue| {
        let drained = async {
            match &arguments.worker {
                None => queue.drain().await,
                Some(worker) => {
                    queue.drain_worker(worker).await?;
                    queue.counts().await
                }
            }
        };
        let counts = match limit {
            None => drained.await?,
            Some(limit) => tokio::time::timeout(limit, drained).await.map_err(|_| {
                let subject = arguments.worker.as_ref().unwrap_or(&arguments.queue.root);
                Failure::Timeout(format!("{subject} still had jobs after {limit:?}"))
            })??,
        };
        print(&format_counts(&counts, arguments.json))?;
        Ok(0)
    };
    arguments.queue.run(work).await
}

pub(crate) async fn metrics(arguments: &ReportArgs) -> Result<u8, Failure> {
    let work = async |queue: TaskQueue| {
        let metrics = queue.metrics().await?;
        let text = if arguments.json { json(&metrics) } else { table(&metrics) };
        print(&text)?;
        Ok(0)
    };
    arguments.queue.run(work).await
}

fn json(metrics: &QueueMetrics) -> String {
    let latency = |latency: &Latency| {
        serde_json::json!({
            "count": latency.count,
            "mean_ms": latency.mean_ms,
            "median_ms": latency.median_ms,
            "p95_ms": latency.p95_ms,
            "max_ms": latency.max_ms,
        })
    };
    let line = serde_json::json!({
        "waiting": metrics.counts.waiting,
        "due": metrics.due,
        "delayed": metrics.delayed,
        "blocked": metrics.blocked,
        "running": metrics.running,
        "assigned": metrics.counts.assigned,
        "done": metrics.counts.done,
        "dead": metrics.counts.dead,
        "workers": metrics.counts.workers,
        "paused": metrics.is_paused,
        "oldest_waiting_ms": metrics.oldest_waiting_ms,
        "waited": latency(&metrics.waited),
        "worked": latency(&metrics.worked),
        "done_bytes": metrics.done_bytes,
        "dead_bytes": metrics.dead_bytes,
    });
    format!("{line}\n")
}

fn table(metrics: &QueueMetrics) -> String {
    let QueueMetrics { due, delayed, blocked, running, .. } = metrics;
    let latency = |latency: &Latency| match latency.count {
        0 => "nothing known".to_owned(),
        count => format!(
            "median {} ms, 95% {} ms, at most {} ms, of {count}",
            latency.median_ms, latency.p95_ms, latency.max_ms
        ),
    };
    let oldest = metrics.oldest_waiting_ms.map_or("none".to_owned(), |age| format!("{age} ms"));
    format!(
        "{}paused    {}\ndue       {due}\ndelayed   {delayed}\nblocked   {blocked}\n\
         running   {running}\noldest    {oldest}\nwaited    {}\nworked    {}\n\
         size      {} bytes of results, {} of dead letters\n",
        format_counts(&metrics.counts, false),
        if metrics.is_paused { "yes" } else { "no" },
        latency(&metrics.waited),
        latency(&metrics.worked),
        metrics.done_bytes,
        metrics.dead_bytes,
    )
}

pub(crate) async fn cancel(arguments: &Cancel) -> Result<u8, Failure> {
    let jobs = parse_job_ids(&arguments.jobs)?;
    with_queue(&arguments.session, &arguments.root, async |queue| {
        let mut status = 0;
        let progress = Progress::counting("cancelling jobs", Some(jobs.len()));
        let cancel = async |job| {
            if arguments.workflow {
                queue.cancel_workflow(job, &arguments.reason).await
            } else {
                queue.cancel(job, &arguments.reason).await
            }
        };
        // Workflows that were cancelled side by side could each spare a job for the other.
        let in_flight = if arguments.workflow { 1 } else { MAX_CANCELS_IN_FLIGHT };
        let cancels = stream::iter(&jobs).map(cancel);
        let mut outcomes = cancels.buffered(in_flight).zip(stream::iter(&jobs));
        while let Some((is_cancelled, job)) = outcomes.next().await {
            progress.add(1);
            if !is_cancelled? {
                crate::print_error(format_args!(
                    "job {job} has already finished or does not exist"
                ));
                status = 1;
            }
        }
        Ok(status)
    })
    .await
}

/// Prints the selected dead letters, fetching them in batches.
pub(crate) async fn dead(DeadArgs { causes, names, report }: &DeadArgs) -> Result<u8, Failure> {
    let work = async |queue: TaskQueue| {
        let names = if names.is_empty() { Vec::new() } else { with_aliases(&queue, names).await? };
        for jobs in queue.dead_jobs(causes).await?.chunks(BATCH_SIZE) {
            let mut letters = queue.dead_letters_of(jobs).await?;
            if !names.is_empty() {
                letters.retain(|letter| names.iter().any(|name| name == task_name(letter)));
            }
            let lines: String = letters.iter().map(|letter| line(letter, report.json)).collect();
            if !stream_stdout(lines).await? {
                break;
            }
        }
        Ok(0)
    };
    report.queue.run(work).await
}

fn line(letter: &DeadLetter, json: bool) -> String {
    let DeadLetter { job, attempt, worker, reason, ended_ms, payload, .. } = letter;
    let cause = letter.cause.as_str();
    if !json {
        let worker = escape::line(if worker.is_empty() { "-" } else { worker });
        return format!("{job}  {cause:<10}  attempt {attempt}  {worker}  {}\n", one_line(reason));
    }
    let (name, payload) = encode_payload(payload);
    let mut line = serde_json::json!({
        "task": job.as_str(),
        "attempt": attempt,
        "worker": worker,
        "cause": cause,
        "reason": reason,
        "ended_ms": ended_ms,
        name: payload,
    });
    add_fields(&mut line, letter);
    format!("{line}\n")
}

/// Collapses whitespace, so that a multi-line reason takes a single line in the listing.
fn one_line(reason: &str) -> String {
    escape::line(&reason.split_whitespace().collect::<Vec<_>>().join(" "))
}

fn encode_payload(payload: &Bytes) -> (&'static str, String) {
    match std::str::from_utf8(payload) {
        Ok(text) => ("payload", text.to_owned()),
        Err(_) => ("hex", escape::hex(payload)),
    }
}

/// Resubmits the selected dead letters and prints one new job ID per line.
pub(crate) async fn replay(arguments: &Replay) -> Result<u8, Failure> {
    let selection = &arguments.selection;
    with_queue(&selection.session, &selection.root, async |queue| {
        let selected = selection.jobs(&queue).await?;
        let progress = Progress::counting("replaying dead letters", Some(selected.len()));
        for jobs in selected.chunks(BATCH_SIZE) {
            let mut lines = String::new();
            let mut first_error = None;
            for outcome in queue.replay_many(jobs).await {
                match outcome {
                    Ok(new_job) => lines.push_str(&id_line(&new_job, arguments.json)),
                    // Another client replayed this dead letter after it was listed.
                    Err(error)
                        if selection.jobs.is_empty()
                            && error.is(ErrorCode::NoNode)
                            && error.outcome() == Outcome::NotApplied => {}
                    Err(error) => first_error = first_error.or(Some(error)),
                }
            }
            // Print every job that was created, even if another replay of the batch failed.
            print(&lines)?;
            first_error.map_or(Ok(()), Err)?;
            progress.add(jobs.len());
        }
        Ok(0)
    })
    .await
}

/// Deletes the results and dead letters of the selected jobs.
pub(crate) async fn forget(selection: &Selection) -> Result<u8, Failure> {
    with_queue(&selection.session, &selection.root, async |queue| {
        let mut status = 0;
        let selected = selection.jobs(&queue).await?;
        let progress = Progress::counting("forgetting jobs", Some(selected.len()));
        for jobs in selected.chunks(BATCH_SIZE) {
            for (job, outcome) in jobs.iter().zip(queue.forget_many(jobs).await) {
                progress.add(1);
                if !outcome? && !selection.jobs.is_empty() {
                    crate::print_error(format_args!("job {job} has no result or dead letter"));
                    status = 1;
                }
            }
        }
        Ok(status)
    })
    .await
}

impl Selection {
    /// Returns the IDs of the selected jobs.
    ///
    /// Without job IDs, this function lists the dead letters up front. Jobs that fail while the
    /// command is running are not included.
    async fn jobs(&self, queue: &TaskQueue) -> Result<Vec<JobId>, Failure> {
        let _progress = Progress::timing("listing dead letters");
        if self.jobs.is_empty() {
            Ok(queue.dead_jobs(&self.causes).await?)
        } else {
            parse_job_ids(&self.jobs)
        }
    }
}

pub(super) fn parse_cause(name: &str) -> Result<Cause, String> {
    name.parse().map_err(|error: pinfold_client::Error| error.message().to_owned())
}

pub(super) fn parse_job_ids(jobs: &[String]) -> Result<Vec<JobId>, Failure> {
    jobs.iter().map(|job| parse_job_id(job)).collect()
}
