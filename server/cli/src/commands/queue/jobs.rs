//! `pinfold queue jobs`, which lists jobs, and the description of a job that it shares with
//! `queue status`.

use clap::Args;
use jiff::{SignedDuration, Timestamp};
use pinfold_recipes::internal::inspect::{JobQuery, JobReader, JobState, JobView, PageRange};
use serde_json::{Value, json};

use super::failure_details::arguments;
use super::selection::with_aliases;
use super::{QueueSession, parse_job_id, report_missing, with_queue};
use crate::commands::Failure;
use crate::commands::text::stream_stdout;
use crate::output::{escape, truncate};

/// The number of jobs that are read before they are printed.
const PAGE_LEN: u32 = 1_000;
/// The size above which the middle of the arguments is left out of a line.
const MAX_ARGUMENTS_BYTES: usize = 120;

/// Arguments of `queue jobs`.
#[derive(Debug, Args)]
pub(crate) struct Jobs {
    /// Names the queue's root znode.
    root: String,
    /// Selects the jobs in one of these states: waiting, delayed, blocked, running, done, failed or
    /// cancelled. Separate several states with commas [default: any state].
    #[arg(long = "state", value_name = "STATE", value_delimiter = ',', value_parser = parse_state)]
    states: Vec<JobState>,
    /// Selects only the jobs of this task. May be repeated [default: any task].
    #[arg(long = "name", visible_alias = "task", value_name = "NAME")]
    names: Vec<String>,
    /// Selects only this job and the jobs of its workflow. Exits with status 1 if it does not
    /// exist.
    #[arg(long, value_name = "JOB")]
    workflow: Option<String>,
    /// Prints JSON, one object per job, with the fields of an App's `JobInfo`.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: QueueSession,
}

fn parse_state(name: &str) -> Result<JobState, String> {
    name.parse().map_err(|error: pinfold_client::Error| error.message().to_owned())
}

pub(super) async fn run(arguments: &Jobs) -> Result<u8, Failure> {
    let Jobs { root, states, names, workflow, json, session } = arguments;
    let workflow = workflow.as_deref().map(parse_job_id).transpose()?;
    with_queue(session, root, async |queue| {
        let tasks = if names.is_empty() { Vec::new() } else { with_aliases(&queue, names).await? };
        let query = JobQuery { states: states.clone(), tasks, ..JobQuery::default() };
        let reader = JobReader::open(&queue).await?;
        let mut among = None;
        if let Some(job) = &workflow {
            let Some(jobs) = reader.workflow(job).await? else { return Ok(report_missing(job)) };
            among = Some(jobs);
        }

        let mut range = PageRange { after: None, is_descending: false, limit: PAGE_LEN };
        loop {
            let now_ms = reader.now_ms().await;
            let page = reader.page(&query, among.as_deref(), &range).await?;
            let format =
                |job| if *json { format!("{}\n", to_json(job)) } else { line(job, now_ms) };
            let is_read = stream_stdout(page.iter().map(format).collect()).await?;
            if !is_read || page.len() < PAGE_LEN as usize {
                return Ok(0);
            }
            range.after = page.last().map(|job| job.id.clone());
        }
    })
    .await
}

fn line(job: &JobView, now_ms: i64) -> String {
    let or_dash = |text: &str| if text.is_empty() { "-".to_owned() } else { escape::line(text) };
    let seconds = i64::try_from(job.age_ms(now_ms) / 1_000).unwrap_or(i64::MAX);
    let age = format!("{:#}", SignedDuration::from_secs(seconds)).replace(' ', "");
    let [task, worker] = [&job.name, &job.worker].map(|text| or_dash(text));
    let arguments = or_dash(&short_arguments(job).unwrap_or_default());
    format!("{}  {:<9}  {task}  {age}  {worker}  {arguments}\n", job.id, job.state.as_str())
}

/// Returns the arguments of a job for a line of text, unless it has none or does not keep them.
pub(super) fn short_arguments(job: &JobView) -> Option<String> {
    let payload = job.payload.as_ref().filter(|payload| !payload.is_empty())?;
    Some(truncate(&arguments(payload), MAX_ARGUMENTS_BYTES).into_owned())
}

/// Describes a job with the fields of `JobInfo`. A time is in RFC 3339, or null.
pub(super) fn to_json(job: &JobView) -> Value {
    let mut object = json!(job);
    for name in ["submitted", "due", "started", "finished"] {
        let ms = object.as_object_mut().and_then(|fields| fields.remove(&format!("{name}_ms")));
        let ms = ms.and_then(|ms| ms.as_i64()).filter(|ms| *ms != 0);
        let time = ms.map(|ms| Timestamp::from_millisecond(ms).unwrap_or(Timestamp::MAX));
        object[format!("{name}_at")] = json!(time.map(|time| time.to_string()));
    }

    // Only the payload of an App's job is a call.
    let payload = job.payload.as_ref().and_then(|payload| serde_json::from_slice(payload).ok());
    let call = payload.filter(Value::is_object);
    for (name, none) in [("args", json!([])), ("kwargs", json!({}))] {
        object[name] = json!(call.as_ref().map(|call| call.get(name).unwrap_or(&none)));
    }
    object
}
