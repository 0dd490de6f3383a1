//! The options that control how a submitted job is scheduled and retried.

mod failure;
mod getters;
pub(crate) mod inheritance;
pub(crate) mod key_policy;
pub(crate) mod stored_call;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pinfold_client::Error;
use serde::{Deserialize, Deserializer, Serialize};

use crate::base::session::invalid_argument;
use crate::jobs::model::job_key::{TaskKeys, job_key};
use crate::jobs::model::options::key_policy::{KeyPolicy, KeyUntil};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::links::{Links, MAX_INPUTS};
use crate::jobs::record::metadata::{self, Metadata};
use crate::jobs::record::needs::Needs;
use crate::jobs::record::option_set::{Inheritable, OptionSet};
use crate::jobs::record::pointers::find_placeholders;
use crate::jobs::record::{
    JobBackoff, JobHead, JobId, MAX_KEY, Scheduling, StoredOptions, Timeouts, is_default,
};

/// The maximum length of a job's task name, in bytes.
const MAX_NAME: usize = 255;

/// The maximum combined length of a job's needs, in bytes.
const MAX_NEEDS: usize = 2_048;

/// Checks the name of a task.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` unless the name has 1 to 255 bytes.
pub fn check_name(name: &str) -> Result<(), Error> {
    match name.len() {
        1..=MAX_NAME => Ok(()),
        len => Err(invalid_argument(format!(
            "task name has {len} bytes, but must have 1 to {MAX_NAME}"
        ))),
    }
}

/// The options of a job, for [`crate::TaskQueue::submit_with`] and for schedules.
///
/// The leading master enforces the deadlines. If there is no master, the workers that claim jobs
/// enforce them. Points in time refer to the servers' clock.
///
/// If an App in Python or Node defines the job's task, the job inherits the attempts, the backoff,
/// the time limits, the limit, the needs and `on_failure` of that definition, unless you set them.
///
/// ```
/// use std::time::Duration;
///
/// let options = pinfold_recipes::TaskOptions::new()
///     .name("report")
///     .needs(["gpu"])
///     .start_to_close(Duration::from_secs(600));
/// options.validate()?;
/// # Ok::<(), pinfold_client::Error>(())
/// ```
///
/// The options can also be deserialized from a map with the names that the bindings use, such as
/// `{"name": "report", "start_to_close_ms": 600000}`. There, 0 or an empty string leaves an option
/// without a default unset. A job with such options inherits nothing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(default)]
#[must_use]
pub struct TaskOptions {
    // The bindings pass options by name, so each field has the name that it has in the API table.
    #[serde(deserialize_with = "none_if_default")]
    pub(crate) name: Option<String>,
    #[serde(deserialize_with = "none_if_default")]
    pub(crate) key: Option<String>,
    key_until: String,
    pub(crate) replace: bool,
    needs: Vec<String>,
    priority: i32,
    pub(crate) delay_ms: u64,
    #[serde(deserialize_with = "none_if_default")]
    pub(crate) not_before_ms: Option<i64>,
    #[serde(deserialize_with = "none_if_default")]
    max_attempts: Option<u32>,
    initial_backoff_ms: u64,
    backoff_factor: f64,
    pub(super) max_backoff_ms: u64,
    backoff_jitter: f64,
    schedule_to_start_ms: u64,
    start_to_close_ms: u64,
    heartbeat_ms: u64,
    keep_result_ms: u64,
    limit_key: String,
    max_running: u32,
    max_starts: u32,
    period_ms: u64,
    pub(crate) max_waiting: u32,
    metadata: Metadata,
    pub(crate) after: Vec<String>,
    /// The JSON pointer of each placeholder in the payload, and the job whose result replaces it.
    #[serde(skip)]
    pub(crate) inputs: Vec<(String, JobId)>,
    /// Like `inputs`, for the jobs whose failure also replaces the placeholder.
    #[serde(skip)]
    outcomes: Vec<(String, JobId)>,
    on_failure: String,
    share_last_attempt: bool,
    fairness_key: String,
    on_failure_options: Option<Box<TaskOptions>>,
    submit_once: bool,
    /// See [`StoredOptions::own`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) own: Option<OptionSet>,
    /// The former names of the job's task, under which an earlier job may have its key.
    #[serde(skip)]
    pub(crate) aliases: Vec<String>,
    /// The row of an outbox and the job of `on_failure` are no parts, so they do not store this.
    #[serde(skip_serializing)]
    pub(crate) detached: bool,
    /// The name of the submission's receipt, or an empty string.
    #[serde(skip)]
    pub(crate) receipt: String,
}

impl Default for TaskOptions {
    fn default() -> TaskOptions {
        TaskOptions::from_head(&JobHead::without_deadlines())
    }
}

impl TaskOptions {
    /// Returns the default options.
    pub fn new() -> TaskOptions {
        TaskOptions::default()
    }

    /// Names the job's task, in at most 255 bytes. Only a worker that has this
    /// task receives the job. By default, a worker's handler for unnamed jobs runs it.
    pub fn name(self, name: impl Into<String>) -> TaskOptions {
        TaskOptions { name: Some(name.into()), ..self }
    }

    /// Sets the idempotence key, of at most [`MAX_KEY`] bytes. If a job with the same key is
    /// waiting, assigned, done or dead, submitting returns that job instead of creating a new one.
    pub fn key(self, key: impl Into<String>) -> TaskOptions {
        TaskOptions { key: Some(key.into()), ..self }
    }

    /// Sets how long an earlier job with the same key prevents this submission from creating a new
    /// one. The new job then takes the key over. A schedule can have a key only with
    /// [`KeyUntil::Finished`].
    pub fn key_until(self, until: KeyUntil) -> TaskOptions {
        TaskOptions { key_until: until.as_str().to_owned(), ..self }
    }

    /// Replaces the payload, the delay and the other options of the job with the same key, if that
    /// job has not started. It keeps its ID. Together with a delay, this debounces submissions.
    ///
    /// The default of [`TaskOptions::key_until`] becomes [`KeyUntil::Started`], so that the last
    /// payload always runs. Schedules ignore this option.
    pub fn replace(self, replace: bool) -> TaskOptions {
        TaskOptions { replace, ..self }
    }

    /// Sets the abilities that a worker must have to receive the job.
    pub fn needs(self, needs: impl IntoIterator<Item = impl Into<String>>) -> TaskOptions {
        TaskOptions { needs: needs.into_iter().map(Into::into).collect(), ..self }
            .giving(Inheritable::Needs)
    }

    /// Sets the priority, which defaults to 0. Higher priorities are assigned first, and equal
    /// priorities are assigned oldest first.
    ///
    /// Low priorities do not starve. One in every 16 assignments goes to the longest-waiting job,
    /// if it has waited for more than 10 seconds.
    pub fn priority(self, priority: i32) -> TaskOptions {
        TaskOptions { priority, ..self }
    }

    /// Sets how long after submission the job becomes due. By default, it is due at once.
    pub fn delay(self, delay: Duration) -> TaskOptions {
        TaskOptions { delay_ms: millis(delay), ..self }
    }

    /// Sets the earliest time at which the job can be assigned, in milliseconds since the Unix
    /// epoch. If a delay is also set, the later of the two times applies.
    pub fn not_before_ms(self, time_ms: i64) -> TaskOptions {
        TaskOptions { not_before_ms: Some(time_ms), ..self }
    }

    /// Sets the maximum number of attempts before the job becomes a dead letter. By default, the
    /// master's limit applies. [`crate::UNLIMITED_ATTEMPTS`] sets no limit.
    pub fn max_attempts(self, attempts: u32) -> TaskOptions {
        TaskOptions { max_attempts: Some(attempts), ..self }.giving(Inheritable::MaxAttempts)
    }

    /// Sets the delay after the first failed attempt, which defaults to 1 second.
    pub fn initial_backoff(self, delay: Duration) -> TaskOptions {
        TaskOptions { initial_backoff_ms: millis(delay), ..self }
            .giving(Inheritable::InitialBackoff)
    }

    /// Sets the factor by which the delay grows after each failed attempt. It must be at least 1,
    /// and defaults to 2.
    pub fn backoff_factor(self, factor: f64) -> TaskOptions {
        TaskOptions { backoff_factor: factor, ..self }.giving(Inheritable::BackoffFactor)
    }

    /// Sets the maximum delay between two attempts, which defaults to 1 minute. While it has the
    /// default value, a longer initial backoff replaces it.
    pub fn max_backoff(self, delay: Duration) -> TaskOptions {
        TaskOptions { max_backoff_ms: millis(delay), ..self }.giving(Inheritable::MaxBackoff)
    }

    /// Shortens each delay between attempts by a random fraction of up to `jitter`, so that jobs
    /// that failed together do not retry together. It must be between 0, the default, and 1.
    pub fn backoff_jitter(self, jitter: f64) -> TaskOptions {
        TaskOptions { backoff_jitter: jitter, ..self }.giving(Inheritable::BackoffJitter)
    }

    /// Limits how long the job may wait for a worker once it is due. After that, it becomes a dead
    /// letter. The default, zero, means no limit.
    pub fn schedule_to_start(self, limit: Duration) -> TaskOptions {
        TaskOptions { schedule_to_start_ms: millis(limit), ..self }
    }

    /// Limits how long one attempt may run. After that, the job is reclaimed and the attempt
    /// counts as failed. The default, zero, means no limit.
    pub fn start_to_close(self, limit: Duration) -> TaskOptions {
        TaskOptions { start_to_close_ms: millis(limit), ..self }.giving(Inheritable::TimeLimit)
    }

    /// Limits how long a worker may go without reporting progress. After that, the job is
    /// reclaimed and the attempt counts as failed. With the default, zero, a hung worker keeps it.
    pub fn heartbeat(self, limit: Duration) -> TaskOptions {
        TaskOptions { heartbeat_ms: millis(limit), ..self }.giving(Inheritable::Heartbeat)
    }

    /// Sets how long the job's result is kept, instead of [`crate::MasterOptions::retention`].
    /// With zero, the master deletes the result within a second, and `Duration::MAX` keeps it
    /// forever. [`crate::MasterOptions::max_results`] still applies.
    pub fn keep_result(self, age: Duration) -> TaskOptions {
        TaskOptions { keep_result_ms: millis(age).max(1), ..self }.giving(Inheritable::KeepResult)
    }

    /// Lets the last attempt share a process with other jobs under `pinfold work --concurrency`.
    /// A job with only one attempt then fails if that process ends because of another job.
    pub fn share_last_attempt(self, share: bool) -> TaskOptions {
        TaskOptions { share_last_attempt: share, ..self }.giving(Inheritable::ShareLastAttempt)
    }

    /// Sets a key, such as a customer. Within a priority, the keys that have waiting jobs take
    /// turns, and each task's jobs without one count as one key.
    pub fn fairness_key(self, key: impl Into<String>) -> TaskOptions {
        TaskOptions { fairness_key: key.into(), ..self }
    }

    /// Limits the jobs that share a key. The default, `KeyLimit::default()`, sets no limit.
    pub fn limit(self, limit: KeyLimit) -> TaskOptions {
        let KeyLimit { key: limit_key, max_running, max_starts, period_ms } = limit;
        TaskOptions { limit_key, max_running, max_starts, period_ms, ..self }
            .giving(OptionSet::LIMIT)
    }

    /// Replaces the key of the limit.
    #[doc(hidden)]
    pub fn limit_key(self, limit_key: String) -> TaskOptions {
        TaskOptions { limit_key, ..self }.giving(Inheritable::LimitKey)
    }

    /// Sets an option that an App has computed from the arguments of a call.
    pub(crate) fn with_computed_key(self, option: &str, key: String) -> Result<TaskOptions, Error> {
        match option {
            "key" => Ok(self.key(key)),
            "limit_key" => Ok(self.limit_key(key)),
            "fairness_key" => Ok(self.fairness_key(key)),
            "needs" => match serde_json::from_str::<Vec<String>>(&key) {
                Ok(needs) => Ok(self.needs(needs)),
                Err(_) => Err(invalid_argument(format!(
                    "the needs function returned {key}, but must return a list of strings"
                ))),
            },
            _ => Err(invalid_argument(format!("{option} cannot be a function"))),
        }
    }

    /// Converts the key to the one under which a job of the App's task `name` is stored.
    pub(crate) fn with_job_key(mut self, name: &str) -> TaskOptions {
        if let Some(key) = &mut self.key
            && !key.is_empty()
        {
            *key = job_key(name, key);
        }
        self
    }

    /// Returns the job's key under each name of its task, if it has a key and the task has aliases.
    pub(crate) fn task_keys(&self) -> Option<TaskKeys> {
        TaskKeys::new(self.key.as_ref()?, self.name.as_ref()?, &self.aliases)
    }

    /// Makes the submission fail with `QUEUE_FULL` if more than `jobs` jobs would be waiting in
    /// the queue, including delayed ones. The default, 0, is no limit. Schedules ignore the limit.
    ///
    /// A batch is accepted or refused as a whole. The limit is exact for one queue handle. Each
    /// other handle that submits at the same moment can exceed it by an eighth, or by one batch.
    pub fn max_waiting(self, jobs: u32) -> TaskOptions {
        TaskOptions { max_waiting: jobs, ..self }
    }

    /// Attaches strings to the job, such as a request ID or a trace context. They take at most
    /// [`crate::MAX_METADATA`] bytes as JSON, and a name must not be empty or contain `=`.
    ///
    /// The queue keeps them through retries, dead letters and replays, and never reads them. A
    /// handler finds them in [`crate::AttemptDetails`].
    pub fn metadata(
        self,
        entries: impl IntoIterator<Item = (impl Into<String>, impl Into<String>)>,
    ) -> TaskOptions {
        let entries = entries.into_iter().map(|(name, value)| (name.into(), value.into()));
        TaskOptions { metadata: entries.collect(), ..self }
    }

    /// Holds the job back until all of `jobs` are done. They must be in the same queue. Together
    /// with [`TaskOptions::inputs`], there can be up to [`MAX_INPUTS`] of them.
    ///
    /// If one of them fails or is cancelled, this job fails with a reason that names it, and
    /// [`crate::TaskQueue::retry`] revives both. [`TaskOptions::schedule_to_start`] counts from
    /// the last of them.
    pub fn after(self, jobs: impl IntoIterator<Item = impl AsRef<str>>) -> TaskOptions {
        TaskOptions { after: jobs.into_iter().map(|job| job.as_ref().to_owned()).collect(), ..self }
    }

    /// Holds the job back like [`TaskOptions::after`], and passes the other jobs' results to it.
    ///
    /// The payload and the results must be JSON. Each input is a JSON pointer to a `null` in the
    /// payload, and the job whose result the worker puts there. The payload can grow to 256 MiB.
    ///
    /// ```no_run
    /// # use pinfold_client::Error;
    /// # use pinfold_recipes::{JobId, TaskOptions, TaskQueue};
    /// # async fn doc(queue: TaskQueue, a: JobId, b: JobId) -> Result<(), Error> {
    /// let options = TaskOptions::new().name("sum").inputs([("/0", a), ("/1", b)]);
    /// queue.submit_with("[null, null]".into(), options).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn inputs(
        self,
        inputs: impl IntoIterator<Item = (impl Into<String>, JobId)>,
    ) -> TaskOptions {
        let inputs = inputs.into_iter().map(|(pointer, job)| (pointer.into(), job)).collect();
        TaskOptions { inputs, ..self }
    }

    /// Passes the outcomes of other jobs to this one, like [`TaskOptions::inputs`]. The job waits
    /// until each of them has finished, and also runs if they have failed or were cancelled.
    ///
    /// In place of such a job's result, the payload has `{"$pinfold.type": "pinfold.JobFailure",
    /// "value": failure}`. [`TaskOptions::on_failure`] lists the fields.
    pub fn outcomes(
        self,
        outcomes: impl IntoIterator<Item = (impl Into<String>, JobId)>,
    ) -> TaskOptions {
        let outcomes = outcomes.into_iter().map(|(pointer, job)| (pointer.into(), job)).collect();
        TaskOptions { outcomes, ..self }
    }

    /// Submits a job for the task `name` when this job becomes a dead letter, whatever the
    /// cause. Both are created in one multi.
    ///
    /// The new job has this job's priority and metadata. Its payload is `{"args": [failure]}`,
    /// where `failure` has the fields `id`, `name`, `cause`, `reason`, `error_type` and
    /// `attempts`.
    pub fn on_failure(self, name: impl Into<String>) -> TaskOptions {
        TaskOptions { on_failure: name.into(), ..self }.giving(Inheritable::OnFailure)
    }

    /// Sets the options of the job that [`TaskOptions::on_failure`] submits. They take at most
    /// 4,096 bytes as JSON, and must not have inputs.
    ///
    /// A priority other than 0 replaces that of the failed job, and the metadata is added to that
    /// of the failed job. The name is ignored, and so is [`TaskOptions::max_waiting`], because a
    /// full queue must not keep a job from ending.
    pub fn on_failure_options(self, options: TaskOptions) -> TaskOptions {
        TaskOptions { on_failure_options: Some(Box::new(options)), ..self }
    }

    /// Marks a job whose handler submits other jobs with [`crate::internal::CallReceipts`].
    #[doc(hidden)]
    pub fn submit_once(self, submit_once: bool) -> TaskOptions {
        TaskOptions { submit_once, ..self }
    }

    /// Keeps the job from being cancelled with a workflow that it belongs to.
    #[doc(hidden)]
    pub fn detached(self, detached: bool) -> TaskOptions {
        TaskOptions { detached, ..self }
    }

    /// Checks the options as a submission does.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with the name of the invalid option.
    pub fn validate(&self) -> Result<(), Error> {
        self.check()?;
        self.key_policy()?;
        count_inputs(&Links::new(Default::default(), self.after_ids()?, ""))?;
        self.checked_needs()?;
        self.stored_failure_options()?;
        self.checked_limit().map(drop)
    }

    /// Checks the options of a task, which each of its jobs can still complete or override.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` with the name of the invalid option.
    #[doc(hidden)]
    pub fn validate_definition(&self, is_scheduled: bool) -> Result<(), Error> {
        if is_scheduled {
            self.check_schedulable()?;
        }
        self.check()?;
        self.key_lifetime()?;
        match self.get_limit() {
            limit if limit == KeyLimit::default() => Ok(()),
            limit => limit.check_terms(),
        }
    }

    /// Rejects the options that only apply to a single submission.
    pub(crate) fn check_schedulable(&self) -> Result<(), Error> {
        if self.delay_ms > 0 || self.not_before_ms.is_some() {
            let message = "a schedule cannot set delay_ms or not_before_ms: each of its jobs is \
                           submitted when it is due";
            return Err(invalid_argument(message));
        }
        if self.key.is_some() && (self.replace || self.key_lifetime()? != KeyUntil::Finished) {
            let message =
                "a schedule can set key only with key_until finished, and without replace";
            return Err(invalid_argument(message));
        }
        if self.has_inputs() {
            let message =
                "a schedule cannot set after or inputs: its jobs cannot depend on another job";
            return Err(invalid_argument(message));
        }
        Ok(())
    }

    /// Recovers the options from a job's header. It omits those that only concern the submission,
    /// such as the delay and the inputs.
    pub(crate) fn from_head(head: &JobHead) -> TaskOptions {
        let head = &head.options;
        let limit = head.key_limit.as_deref().cloned().unwrap_or_default();
        let name = Some(head.needs.task().to_owned()).filter(|name| !name.is_empty());
        let needs = head.needs.abilities().map(str::to_owned).collect();
        let options = TaskOptions {
            name,
            key: (!head.key.is_empty()).then(|| head.key.clone()),
            key_until: String::new(),
            replace: false,
            needs,
            priority: head.priority,
            delay_ms: 0,
            not_before_ms: None,
            max_attempts: head.max_attempts,
            initial_backoff_ms: head.backoff.initial_ms,
            backoff_factor: head.backoff.factor,
            max_backoff_ms: head.backoff.max_ms,
            backoff_jitter: head.backoff_jitter,
            schedule_to_start_ms: head.timeouts.schedule_to_start_ms,
            start_to_close_ms: head.timeouts.start_to_close_ms,
            heartbeat_ms: head.timeouts.heartbeat_ms,
            keep_result_ms: head.keep_result_ms,
            limit_key: limit.key,
            max_running: limit.max_running,
            max_starts: limit.max_starts,
            period_ms: limit.period_ms,
            max_waiting: 0,
            metadata: head.metadata.clone(),
            after: Vec::new(),
            inputs: Vec::new(),
            outcomes: Vec::new(),
            on_failure: head.links.on_failure().to_owned(),
            share_last_attempt: head.share_last_attempt,
            fairness_key: head.fairness_key.clone(),
            on_failure_options: head.failure_options().map(Box::new),
            submit_once: head.links.submits_once(),
            own: head.own,
            aliases: Vec::new(),
            detached: head.detached,
            receipt: String::new(),
        };
        // An unnamed job has no definition, so its header does not say what the caller has given.
        if options.name.is_some() { options } else { inheritance::inherit_defaults(options) }
    }

    /// Validates the options and converts them into the header of a job with `payload`.
    pub(crate) fn head(
        &self,
        payload: &[u8],
        now_ms: i64,
        max_payload: usize,
    ) -> Result<JobHead, Error> {
        self.check()?;

        let delayed = match self.delay_ms {
            0 => 0,
            delay => now_ms.saturating_add_unsigned(delay),
        };
        let at = self.not_before_ms.unwrap_or(0);
        let scheduling = Scheduling {
            not_before_ms: delayed.max(at),
            delay_ms: if delayed > at { self.delay_ms } else { 0 },
            ..Scheduling::default()
        };

        let is_debounced = self.replace || self.key_lifetime()? == KeyUntil::Started;
        let options = StoredOptions {
            max_attempts: self.max_attempts,
            priority: self.priority,
            needs: self.checked_needs()?,
            key_limit: self.checked_limit()?.map(Arc::new),
            links: self.links(payload, max_payload)?,
            key: self.key.clone().unwrap_or_default(),
            keep_result_ms: self.keep_result_ms,
            backoff: JobBackoff::new(
                self.initial_backoff_ms,
                self.backoff_factor,
                self.max_backoff_ms,
            ),
            backoff_jitter: self.backoff_jitter,
            timeouts: Timeouts {
                schedule_to_start_ms: self.schedule_to_start_ms,
                start_to_close_ms: self.start_to_close_ms,
                heartbeat_ms: self.heartbeat_ms,
            },
            metadata: self.metadata.clone(),
            share_last_attempt: self.share_last_attempt,
            failure_type: None,
            exclusive: self.key_lifetime()? == KeyUntil::Finished,
            debounced: (is_debounced || self.key.is_some()).then_some(is_debounced),
            replaces: self.replace && self.key.is_some(),
            fairness_key: self.fairness_key.clone(),
            own: self.own.filter(|_| self.name.is_some()),
            detached: self.detached,
        };

        Ok(JobHead {
            attempt: 1,
            id: self.receipt.clone(),
            options,
            scheduling,
            ..JobHead::default()
        })
    }

    /// Validates and returns the options that apply if the key exists.
    pub(crate) fn key_policy(&self) -> Result<KeyPolicy, Error> {
        let until = self.key_lifetime()?;
        if self.replace && self.key.is_none() {
            return Err(invalid_argument("replace needs a key, which names the job to replace"));
        }
        // The replaced job keeps its ID, so it could be older than its inputs and close a cycle.
        if self.replace && self.has_inputs() {
            return Err(invalid_argument("replace cannot be combined with inputs or after"));
        }
        Ok(KeyPolicy { until, replaces: self.replace })
    }

    fn key_lifetime(&self) -> Result<KeyUntil, Error> {
        match self.key_until.as_str() {
            "" if self.replace => Ok(KeyUntil::Started),
            "" => Ok(KeyUntil::default()),
            name => KeyUntil::parse(name).ok_or_else(|| {
                let valid = "started, finished or deleted";
                invalid_argument(format!("key_until is {name:?}, but must be {valid}"))
            }),
        }
    }

    /// Returns `true` if both options fill the same placeholders from the same jobs.
    pub(crate) fn has_same_inputs(&self, other: &TaskOptions) -> bool {
        self.inputs == other.inputs && self.outcomes == other.outcomes
    }

    fn has_inputs(&self) -> bool {
        !self.after.is_empty() || !self.inputs.is_empty() || !self.outcomes.is_empty()
    }

    fn after_ids(&self) -> Result<Vec<CompactId>, Error> {
        self.after.iter().map(|job| input_id(job)).collect()
    }

    /// Validates and returns the links of a job with `payload`.
    fn links(&self, payload: &[u8], limit: usize) -> Result<Links, Error> {
        if !self.has_inputs() && self.on_failure.is_empty() && !self.submit_once {
            return Ok(Links::default());
        }
        let all = self.inputs.iter().chain(&self.outcomes);
        let all = all.map(|(at, job)| Ok((&**at, input_id(job.as_str())?)));
        let all = all.collect::<Result<Vec<_>, Error>>()?;
        let placeholders = find_placeholders(payload, &all).map_err(invalid_argument)?;
        let after = self.after_ids()?;
        let (inputs, outcomes) = all.split_at(self.inputs.len());
        let required: BTreeSet<_> =
            inputs.iter().map(|(_, job)| *job).chain(after.clone()).collect();
        let links = Links::new(placeholders, after, &self.on_failure)
            .with_outcomes(
                outcomes.iter().map(|(_, job)| *job).filter(|job| !required.contains(job)),
            )
            .with_failure_options(self.stored_failure_options()?)
            .with_submit_once(self.submit_once);
        let count = count_inputs(&links)?;
        // A header has no room of its own for thousands of IDs.
        let bytes = payload.len() + links.stored_len();
        if self.has_inputs() && bytes > limit {
            return Err(invalid_argument(format!(
                "the payload and the IDs of its {count} inputs have {bytes} bytes, the limit is \
                 {limit}"
            )));
        }
        Ok(links)
    }

    fn checked_needs(&self) -> Result<Needs, Error> {
        let bytes: usize = self.needs.iter().map(String::len).sum();
        if bytes > MAX_NEEDS || self.needs.iter().any(String::is_empty) {
            return Err(invalid_argument(format!(
                "needs has {bytes} bytes; the limit is {MAX_NEEDS}, and no entry may be empty"
            )));
        }
        if let Some(need) = self.needs.iter().find(|need| KeyLimit::from_need(need).is_some()) {
            return Err(invalid_argument(format!(
                "needs has the entry {need:?}, which is a limit; a job may have one limit, set \
                 with max_running or max_starts"
            )));
        }
        if let Some(need) = self.needs.iter().find(|need| Links::from_need(need).is_some()) {
            return Err(invalid_argument(format!("needs has the reserved entry {need:?}")));
        }
        Ok(Needs::new(self.name.as_deref().unwrap_or_default(), &self.needs))
    }

    /// Returns the job's limit, whose key defaults to the job's name.
    fn checked_limit(&self) -> Result<Option<KeyLimit>, Error> {
        let mut limit = self.get_limit();
        if limit == KeyLimit::default() {
            return Ok(None);
        }
        if limit.key.is_empty() {
            limit.key = self.name.clone().unwrap_or_default();
        }
        limit.check().map(|()| Some(limit))
    }

    fn check(&self) -> Result<(), Error> {
        metadata::check(&self.metadata)?;
        let length = self.fairness_key.len();
        if length > MAX_KEY {
            let message = format!("fairness_key has {length} bytes, the limit is {MAX_KEY}");
            return Err(invalid_argument(message));
        }

        if self.max_attempts == Some(0) {
            return Err(invalid_argument("max_attempts must be at least 1"));
        }
        if !(self.backoff_factor >= 1.0 && self.backoff_factor.is_finite()) {
            let factor = self.backoff_factor;
            return Err(invalid_argument(format!(
                "backoff_factor is {factor}, but must be finite and at least 1"
            )));
        }
        if !(0.0..=1.0).contains(&self.backoff_jitter) {
            let jitter = self.backoff_jitter;
            return Err(invalid_argument(format!(
                "backoff_jitter is {jitter}, but must be between 0 and 1"
            )));
        }
        if self.not_before_ms.is_some_and(|at| at < 0) {
            return Err(invalid_argument("not_before_ms must not be negative"));
        }

        self.name.as_deref().map_or(Ok(()), check_name)?;
        if self.on_failure.len() > MAX_NAME {
            let len = self.on_failure.len();
            return Err(invalid_argument(format!(
                "on_failure has {len} bytes, but must have at most {MAX_NAME}"
            )));
        }
        match &self.key {
            Some(key) if key.is_empty() || key.len() > MAX_KEY => {
                let len = key.len();
                Err(invalid_argument(format!("key has {len} bytes, but must have 1 to {MAX_KEY}")))
            }
            _ => Ok(()),
        }
    }
}

fn input_id(job: &str) -> Result<CompactId, Error> {
    let invalid = || format!("invalid input {job:?}: a job ID is \"t-\" followed by its number");
    CompactId::parse(job).ok_or_else(|| invalid_argument(invalid()))
}

/// Returns the number of distinct inputs, or `INVALID_ARGUMENT` if it exceeds the limit.
fn count_inputs(links: &Links) -> Result<usize, Error> {
    let count = links.inputs().len();
    if count > MAX_INPUTS {
        return Err(invalid_argument(format!(
            "the job has {count} inputs, but the limit is {MAX_INPUTS}"
        )));
    }
    Ok(count)
}

/// Converts a duration to whole milliseconds, saturating on overflow.
pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Deserializes an optional value for which 0 or an empty string means that it is not set.
fn none_if_default<'de, D, T>(deserializer: D) -> Result<Option<T>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de> + Default + PartialEq,
{
    Ok(Option::deserialize(deserializer)?.filter(|value| !is_default(value)))
}
