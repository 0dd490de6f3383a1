//! `pinfold queue`, which submits, runs and inspects the jobs of a task queue.

use std::time::Duration;

use bytes::Bytes;
use clap::{Args, Subcommand};
use pinfold_client::Client;
use pinfold_recipes::internal::inspect::{HoldUp, JobReader, JobState};
use pinfold_recipes::{
    Cause, DeadLetter, JobId, JobResult, JobStatus, Place, QueueCounts, SubmittedJob, TaskOptions,
    TaskQueue, max_payload,
};

use super::Failure;
use super::duration::parse_duration;
use super::session::{Session, add_path_context, parse_path};
use super::text::write_failure;
use crate::output::{self, escape};

mod attempts;
mod counts;
mod existence;
mod failure_details;
mod jobs;
mod key_check;
mod limit;
mod log;
mod metadata;
mod operator;
mod purge;
mod retry;
mod run_now;
mod schedule;
mod selection;
mod stdin;
mod worker;

use attempts::parse_attempts;
use existence::warn_if_missing;
use key_check::KeyCheck;
use operator::{Cancel, DeadArgs, Drain, PauseArgs, Replay, ReportArgs, Selection};
use selection::with_aliases;
use worker::Work;

/// Subcommands of `queue`.
#[derive(Debug, Subcommand)]
pub(crate) enum QueueCommand {
    /// Submits a job and prints its ID.
    Submit(Box<Submit>),
    /// Runs a program for each job, passing the payload as its input and storing its output as the
    /// result.
    ///
    /// If the program exits with a non-zero status, the attempt fails and the job is retried.
    /// After the last attempt the job becomes a dead letter that includes the end of the program's
    /// standard error. Standard error is also forwarded as it is written, with the job ID at the
    /// start of each line.
    ///
    /// The worker runs with or without a master. After SIGINT or SIGTERM it finishes the current
    /// job and exits. If the signal also ends the program, the job returns to the queue without
    /// using an attempt. A second signal, at least 500 ms later, stops and returns the job at once.
    /// In both cases, a job whose only attempt has begun fails instead.
    ///
    /// If the servers do not confirm that job's outcome, the worker exits with status 75, and the
    /// job may count as crashed. If the program is not found, the worker takes no job and exits
    /// with status 127.
    Work(Work),
    /// Prints the number of jobs in each state, the number of workers, and the master.
    Ls(ListArgs),
    /// Prints the number of jobs in each state for each task, with its pause and its limit.
    ///
    /// The command reads every job, result and dead letter of the queue.
    Counts(counts::Counts),
    /// Prints a line for each job: its ID, state, task, time in that state, worker and arguments.
    ///
    /// The jobs are in the order of submission. Long arguments are shortened, and a dash stands for
    /// an empty column.
    Jobs(jobs::Jobs),
    /// Prints the ID of the job that has an idempotency key. Exits with status 1 if there is none.
    Find(Find),
    /// Waits for a job to finish and prints its result.
    Show(JobArgs),
    /// Prints a job's state and the outcome of its last attempt. Exits with status 1 if the job
    /// does not exist.
    ///
    /// For a dead letter, the command also prints the task, the arguments, the error's type and the
    /// stack trace to standard error. With --json, the object has `name`, `error_type` and `trace`
    /// instead.
    ///
    /// If a waiting job is delayed or blocked, the command prints that state to standard error,
    /// with the job that holds up a blocked one. With --json, the object has `state` and
    /// `held_up_by` instead.
    Status(JobArgs),
    /// Prints job counts, waiting times and processing times.
    Metrics(ReportArgs),
    /// Pauses job assignment for the whole queue, for one worker or for the jobs of a task,
    /// until `resume`. Running jobs continue.
    Pause(PauseArgs),
    /// Resumes job assignment for the whole queue, for one worker or for the jobs of a task.
    Resume(PauseArgs),
    /// Limits the jobs of a task across all workers, including those that are already waiting.
    ///
    /// The limit replaces that of an earlier command. The limits that were submitted with each job
    /// apply as well.
    Limit(limit::Limit),
    /// Ends the delay or the backoff of waiting jobs, and prints their number.
    ///
    /// The jobs still wait for their inputs, their limits and the end of a pause. Exits with
    /// status 1 if a job that is given by its ID has no delay.
    RunNow(run_now::RunNow),
    /// Waits until the queue has no waiting or running jobs. With --worker, waits until that
    /// worker has no jobs left.
    Drain(Drain),
    /// Cancels waiting or running jobs and turns them into dead letters.
    ///
    /// A program that is running one of the jobs is stopped. Exits with status 1 if a job has
    /// already finished or does not exist.
    Cancel(Cancel),
    /// Lists the dead letters and the reason why each job failed.
    ///
    /// With --json, each object also has the job's payload, `name`, `error_type` and `trace`.
    /// `queue status` shows those for one job.
    Dead(DeadArgs),
    /// Runs failed jobs again under their IDs, and prints the IDs.
    ///
    /// Without job IDs or a filter, selects all dead letters except the cancelled ones. Finished
    /// work is not repeated: for a job that failed because of other jobs, the command retries
    /// those, and the job waits for them again. Exits with status 1 if a job that is given by its
    /// ID is not retried.
    Retry(retry::Retry),
    /// Resubmits dead letters and prints the new job IDs. Prefer `retry`.
    ///
    /// In a queue that has ever had a workflow, the jobs are retried and keep their IDs.
    Replay(Replay),
    /// Deletes results and dead letters, along with their idempotency keys.
    Forget(Selection),
    /// Deletes waiting jobs, or the jobs in other states, and prints their number.
    ///
    /// The jobs and their idempotency keys are deleted permanently, without a dead letter, so the
    /// command also works when a quota or the servers are full. A program that is running one of
    /// the jobs is stopped. Jobs that are submitted or change their state meanwhile may remain.
    Purge(purge::Purge),
    /// Manages schedules, which submit jobs periodically.
    #[command(subcommand)]
    Schedule(schedule::ScheduleCommand),
}

/// The options of a subcommand that makes a few calls and exits.
#[derive(Debug, Args)]
struct QueueSession {
    /// Exits with status 124 after this duration, such as 500ms, 5s or 1h30m. A change that was in
    /// progress may still take effect [default: no limit].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    session: Session,
}

/// Arguments of `queue submit`.
#[derive(Debug, Args)]
pub(crate) struct Submit {
    /// Names the queue's root znode, which is created if it does not exist.
    root: String,
    /// Sets the job's payload. If omitted, it is read from standard input.
    payload: Option<String>,
    /// Limits the number of attempts before the job becomes a dead letter. `unlimited` sets no
    /// limit [default: that of the task's definition, or else the master's setting].
    #[arg(long, value_name = "NUMBER", value_parser = parse_attempts)]
    max_attempts: Option<u32>,
    /// Sets the job's priority. Jobs with a higher priority are assigned first.
    #[arg(long, default_value_t = 0, value_name = "NUMBER", allow_negative_numbers = true)]
    priority: i32,
    /// Sets a key such as a customer. Within a priority, the keys that have waiting jobs take
    /// turns.
    #[arg(long, value_name = "KEY", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    fairness_key: Option<String>,
    /// Delays the job by this duration, such as 500ms, 5s or 1h30m.
    #[arg(long, default_value = "0", value_name = "TIME", value_parser = parse_duration)]
    delay: Duration,
    /// Delays the job until this time, in milliseconds since the Unix epoch.
    #[arg(long, value_name = "MS")]
    not_before_ms: Option<i64>,
    /// Sets the delay after the first failed attempt [default: the definition's, or 1s].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    initial_backoff: Option<Duration>,
    /// Multiplies the delay by this factor after each further failed attempt [default: the
    /// definition's, or 2].
    #[arg(long, value_name = "NUMBER")]
    backoff_factor: Option<f64>,
    /// Limits the delay between attempts. A longer --initial-backoff replaces the default limit
    /// [default: the definition's, or 1m].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    max_backoff: Option<Duration>,
    /// Holds the job back until these jobs of the same queue are done. If one of them fails or is
    /// cancelled, the job fails too. Separate IDs with commas, or repeat the option.
    #[arg(long, value_name = "JOB", value_delimiter = ',')]
    after: Vec<String>,
    /// Requires a worker with this ability (see `queue work --able`). May be repeated.
    #[arg(long = "need", value_name = "ABILITY")]
    needs: Vec<String>,
    /// Limits how long the job can wait for a worker once it is due. After this time, the job
    /// becomes a dead letter. 0 means no limit.
    #[arg(long, default_value = "0", value_name = "TIME", value_parser = parse_duration)]
    schedule_to_start: Duration,
    /// Limits how long a worker can take to finish the job. After this time, the job is revoked
    /// and the attempt fails. 0 means no limit [default: the definition's, or 0].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    start_to_close: Option<Duration>,
    /// Limits how long a worker can go without reporting progress. After this time, the job is
    /// revoked and the attempt fails. 0 means no limit. `queue work` never reports progress
    /// [default: the definition's, or 0].
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    heartbeat: Option<Duration>,
    /// Sets an idempotency key. If the queue still has a record of a job with this key, that job
    /// is returned and no new job is submitted. With --json, the field `existed` reports that.
    /// All tasks share these keys. To use the key that an App gives a job, pass TASK:KEY.
    #[arg(long)]
    key: Option<String>,
    /// Names the job's task. Only a worker that has this task receives the job.
    #[arg(long, visible_alias = "task")]
    name: Option<String>,
    #[command(flatten)]
    limit: limit::LimitArgs,
    #[command(flatten)]
    metadata: metadata::MetadataArgs,
    /// Fails with QUEUE_FULL if more than this number of jobs would be waiting. 0 means no limit.
    #[arg(long, default_value_t = 0, value_name = "NUMBER")]
    max_waiting: u32,
    /// Waits for the result and prints it instead of the job ID.
    #[arg(long)]
    wait: bool,
    /// Submits each line of standard input as a separate job. The input is checked and submitted
    /// in parts of 32 MiB.
    #[arg(long, conflicts_with_all = ["payload", "key", "wait"])]
    lines: bool,
    /// Reads each line of --lines as an idempotency key, a tab and the payload. The command can
    /// then be repeated without creating duplicates.
    #[arg(long, requires = "lines")]
    keyed: bool,
    /// Prints JSON, one object per job.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Arguments of `queue ls`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// Names the queue's root znode.
    root: String,
    /// Prints the counts as a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Arguments of `queue show` and `queue status`.
#[derive(Debug, Args)]
pub(crate) struct JobArgs {
    /// Names the queue's root znode.
    root: String,
    /// Selects the job by its ID.
    #[arg(value_name = "JOB")]
    job: String,
    /// Prints a JSON object. `show` encodes a result that is not valid UTF-8 in hexadecimal.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Arguments of `queue find`.
#[derive(Debug, Args)]
pub(crate) struct Find {
    /// Names the queue's root znode.
    root: String,
    /// Sets the key, as it was submitted.
    key: String,
    /// Finds only a job of this task. An App's job can only be found with its task.
    #[arg(long, visible_alias = "task", value_name = "NAME")]
    name: Option<String>,
    /// Prints a JSON object.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

/// Runs a `queue` subcommand and returns its exit status.
pub(crate) async fn run(command: &QueueCommand) -> Result<u8, Failure> {
    match command {
        QueueCommand::Submit(submit) => self::submit(submit).await,
        QueueCommand::Work(work) => worker::work(work).await,
        QueueCommand::Ls(show) => ls(show).await,
        QueueCommand::Counts(args) => counts::run(args).await,
        QueueCommand::Jobs(args) => jobs::run(args).await,
        QueueCommand::Find(args) => find(args).await,
        QueueCommand::Show(show) => self::show(show).await,
        QueueCommand::Status(args) => status(args).await,
        QueueCommand::Metrics(args) => operator::metrics(args).await,
        QueueCommand::Pause(args) => operator::set_paused(args, true).await,
        QueueCommand::Resume(args) => operator::set_paused(args, false).await,
        QueueCommand::Limit(args) => limit::run(args).await,
        QueueCommand::RunNow(args) => run_now::run(args).await,
        QueueCommand::Drain(drain) => operator::drain(drain).await,
        QueueCommand::Cancel(cancel) => operator::cancel(cancel).await,
        QueueCommand::Dead(args) => operator::dead(args).await,
        QueueCommand::Retry(args) => retry::run(args).await,
        QueueCommand::Replay(args) => operator::replay(args).await,
        QueueCommand::Forget(args) => operator::forget(args).await,
        QueueCommand::Purge(args) => purge::purge(args).await,
        QueueCommand::Schedule(command) => schedule::run(command).await,
    }
}

async fn submit(arguments: &Submit) -> Result<u8, Failure> {
    let options = arguments.options();
    with_client(&arguments.session, &arguments.root, async |client| {
        let queue = TaskQueue::new(client.clone(), &arguments.root);
        let limit = max_payload(client);
        let name = arguments.name.as_deref();
        if arguments.lines {
            let reader = stdin::LineReader::new(limit, arguments.keyed, name.is_some());
            stdin::submit_lines(&queue, reader, name, &options, arguments.json).await?;
            return Ok(0);
        }

        let payload = match &arguments.payload {
            Some(payload) => Bytes::from(payload.clone()),
            None => stdin::read_payload(limit).await?,
        };
        let mut check = None;
        if let Some((name, key)) = name.zip(arguments.key.as_deref()) {
            check.insert(KeyCheck::new(&queue, name).await).reject_key_of_app(key).await?;
        }
        let mut jobs = queue.find_or_submit(vec![(payload, options)]).await?;
        if let Some(check) = check {
            check.reject_other_tasks(&jobs).await?;
        }
        let job = jobs.remove(0);

        if arguments.wait {
            let (result, cause) = queue.result_with_cause(&job.id).await?;
            return print_result(&result, cause, arguments.json);
        }
        print(&submitted_line(&job, arguments.key.is_some(), arguments.json))?;
        Ok(0)
    })
    .await
}

/// Connects and runs `work` on the queue at `root`, with a warning if it does not exist.
async fn with_queue(
    session: &QueueSession,
    root: &str,
    work: impl AsyncFnOnce(TaskQueue) -> Result<u8, Failure>,
) -> Result<u8, Failure> {
    with_client(session, root, async |client| {
        let queue = TaskQueue::new(client.clone(), root);
        warn_if_missing(client, root, work(queue)).await
    })
    .await
}

/// Connects and runs `work`, whose errors concern the queue at `root`. The session is closed
/// afterwards, even if a signal interrupts the work.
async fn with_client(
    QueueSession { timeout, session }: &QueueSession,
    root: &str,
    work: impl AsyncFnOnce(&Client) -> Result<u8, Failure>,
) -> Result<u8, Failure> {
    parse_path(root)?;
    let running = session.run(async |client| match work(client).await {
        Err(failure) => Err(add_path_context(client, root, failure).await),
        status => status,
    });
    let Some(limit) = *timeout else { return running.await };
    // The session holds nothing, so it does no harm if the servers have to expire it.
    tokio::time::timeout(limit, running).await.unwrap_or_else(|_| {
        let outcome = "a change that was in progress may still take effect";
        Err(Failure::Timeout(format!("{root}: timed out after {limit:?}; {outcome}")))
    })
}

/// Formats the output line for a submitted job.
fn submitted_line(
    SubmittedJob { id, existed, .. }: &SubmittedJob,
    has_key: bool,
    json: bool,
) -> String {
    if json && has_key {
        format!("{}\n", serde_json::json!({ "task": id.as_str(), "existed": existed }))
    } else {
        id_line(id, json)
    }
}

fn id_line(job: &JobId, json: bool) -> String {
    if json {
        format!("{}\n", serde_json::json!({ "task": job.as_str() }))
    } else {
        format!("{job}\n")
    }
}

impl Submit {
    fn options(&self) -> TaskOptions {
        let mut options = TaskOptions::new()
            .delay(self.delay)
            .priority(self.priority)
            .fairness_key(self.fairness_key.as_deref().unwrap_or_default())
            .after(&self.after)
            .schedule_to_start(self.schedule_to_start)
            .max_waiting(self.max_waiting)
            .metadata(self.metadata.entries());
        // The job inherits each option whose setter is not called.
        if !self.needs.is_empty() {
            options = options.needs(&self.needs);
        }
        options = self.limit.limit().into_iter().fold(options, TaskOptions::limit);
        options = self.initial_backoff.into_iter().fold(options, TaskOptions::initial_backoff);
        options = self.backoff_factor.into_iter().fold(options, TaskOptions::backoff_factor);
        options = self.max_backoff.into_iter().fold(options, TaskOptions::max_backoff);
        options = self.start_to_close.into_iter().fold(options, TaskOptions::start_to_close);
        options = self.heartbeat.into_iter().fold(options, TaskOptions::heartbeat);
        options = self.max_attempts.into_iter().fold(options, TaskOptions::max_attempts);
        options = self.not_before_ms.into_iter().fold(options, TaskOptions::not_before_ms);
        options = self.key.iter().fold(options, TaskOptions::key);
        self.name.iter().fold(options, TaskOptions::name)
    }
}

async fn ls(arguments: &ListArgs) -> Result<u8, Failure> {
    with_queue(&arguments.session, &arguments.root, async |queue| {
        print(&format_counts(&queue.counts().await?, arguments.json))?;
        Ok(0)
    })
    .await
}

/// Formats `counts` as a JSON object or as a table.
fn format_counts(counts: &QueueCounts, json: bool) -> String {
    let master = counts.master.as_ref().map(|master| String::from_utf8_lossy(master));
    let QueueCounts { waiting, assigned, done, dead, workers, .. } = counts;
    if json {
        let counts = serde_json::json!({
            "waiting": waiting,
            "assigned": assigned,
            "done": done,
            "dead": dead,
            "workers": workers,
            "master": master,
        });
        return format!("{counts}\n");
    }
    let master = escape::line(master.as_deref().unwrap_or("none"));
    format!(
        "waiting   {waiting}\nassigned  {assigned}\ndone      {done}\ndead      {dead}\n\
         workers   {workers}\nmaster    {master}\n"
    )
}

/// Parses a job ID from the command line.
fn parse_job_id(job: &str) -> Result<JobId, Failure> {
    JobId::parse(job).ok_or_else(|| {
        Failure::System(format!("invalid job ID {job:?}: expected t- followed by a number"))
    })
}

async fn show(arguments: &JobArgs) -> Result<u8, Failure> {
    let job = parse_job_id(&arguments.job)?;
    with_queue(&arguments.session, &arguments.root, async |queue| {
        let (result, cause) = queue.result_with_cause(&job).await?;
        print_result(&result, cause, arguments.json)
    })
    .await
}

async fn find(Find { root, key, name, json, session }: &Find) -> Result<u8, Failure> {
    with_queue(session, root, async |queue| {
        let names = with_aliases(&queue, name.as_slice()).await?;
        // An App stores the name in the key, and `queue submit` does not.
        let mut found = queue.find_job(&names, key).await?;
        if found.is_none() {
            let holder = queue.holder_of(key).await?;
            found = holder
                .filter(|(_, task)| name.is_none() || names.contains(task))
                .map(|(job, _)| job);
        }
        let Some(job) = found else {
            let hint = if name.is_none() { "; for the job of an App, pass --task" } else { "" };
            crate::print_error(format_args!("no job has the key {key:?}{hint}"));
            return Ok(1);
        };
        print(&id_line(&job, *json))?;
        Ok(0)
    })
    .await
}

async fn status(arguments: &JobArgs) -> Result<u8, Failure> {
    let job = parse_job_id(&arguments.job)?;
    with_queue(&arguments.session, &arguments.root, async |queue| {
        let Some((view, hold_up)) = JobReader::job_with_hold_up(&queue, &job).await? else {
            return Ok(report_missing(&job));
        };
        let state = view.state;
        let found = JobStatus::from(view);
        let letter = match found.state {
            Place::Dead => queue.dead_letter(&job).await?,
            _ => None,
        };
        print(&status_line(&found, (state, hold_up.as_ref()), letter.as_ref(), arguments.json))?;
        if arguments.json {
            return Ok(0);
        }

        if let Some(letter) = letter {
            output::print_diagnostic(&failure_details::describe(&letter));
        }
        // The line says `waiting` for these states too.
        if matches!(state, JobState::Delayed | JobState::Blocked) {
            let describe = |it: HoldUp| it.describe(jobs::short_arguments(&it.job).as_deref());
            let hold_up = hold_up.map(|it| format!(": {}", escape::line(&describe(it))));
            let (state, hold_up) = (state.as_str(), hold_up.unwrap_or_default());
            output::print_diagnostic(&format!("job {job} is {state}{hold_up}\n"));
        }
        Ok(0)
    })
    .await
}

/// Reports that a job does not exist, and returns the exit status for that.
fn report_missing(job: &JobId) -> u8 {
    crate::print_error(format_args!("job {job} does not exist, or its record was deleted"));
    1
}

fn status_line(
    found: &JobStatus,
    (state, hold_up): (JobState, Option<&HoldUp>),
    letter: Option<&DeadLetter>,
    json: bool,
) -> String {
    let JobStatus { job, state: place, attempt, worker, setback, waits_for } = found;
    let place = place.as_str();
    let cause = setback.as_ref().map(|(cause, _)| cause.as_str());
    let reason = setback.as_ref().map(|(_, reason)| reason);
    let line = if json {
        let mut object = serde_json::json!({
            "task": job.as_str(),
            "place": place,
            "attempt": attempt,
            "worker": worker,
            "cause": cause,
            "reason": reason,
            "waits_for": waits_for,
            "state": state,
            "held_up_by": hold_up.map(|hold_up| jobs::to_json(&hold_up.job)),
        });
        if let Some(letter) = letter {
            failure_details::add_fields(&mut object, letter);
        }
        object.to_string()
    } else {
        let setback = cause.zip(reason).map(|(cause, reason)| format!("{cause}: {reason}"));
        let columns = [&format!("{job}  {place}  attempt {attempt}"), worker];
        let columns = columns.into_iter().chain(&setback).chain([waits_for]);
        let columns = columns.filter(|column| !column.is_empty());
        columns.map(|column| escape::line(column)).collect::<Vec<_>>().join("  ")
    };
    format!("{line}\n")
}

/// Prints the result of a job. Returns exit status 0 if the job succeeded and 1 if it became a
/// dead letter.
fn print_result(result: &JobResult, cause: Option<Cause>, json: bool) -> Result<u8, Failure> {
    let status = u8::from(result.result.is_err());
    if json {
        let text = |bytes: &Bytes| match std::str::from_utf8(bytes) {
            Ok(text) => ("result", text.to_owned()),
            Err(_) => ("hex", escape::hex(bytes)),
        };
        let (name, value) = match &result.result {
            Ok(bytes) => text(bytes),
            Err(reason) => ("dead", reason.clone()),
        };
        let mut line = serde_json::json!({
            "task": result.job.as_str(),
            "attempt": result.attempt,
            "worker": result.worker,
            name: value,
        });
        if let Some(cause) = cause {
            line["cause"] = cause.as_str().into();
        }
        print(&format!("{line}\n"))?;
        return Ok(status);
    }
    match &result.result {
        Ok(bytes) => output::print_data(bytes).map_err(write_failure)?,
        Err(reason) => crate::print_error(format_args!("job {} failed: {reason}", result.job)),
    }
    Ok(status)
}

fn print(text: &str) -> Result<(), Failure> {
    output::print(text).map_err(write_failure)
}
