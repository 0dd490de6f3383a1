//! The format of the records in a queue's znodes.
//!
//! A record is a one-line JSON header followed by the caller's bytes. This keeps records readable
//! in any ZooKeeper shell, and lets a job move between znodes without its payload being parsed.
//!
//! Programs of different releases share a queue, so a header that is rewritten keeps the fields
//! that this release does not know. That applies to its top level only. The nested objects
//! (`backoff`, `limits`, `last`, `last_error_type` and `cancelled`) must not gain fields, and
//! neither must the list `own` gain names.
//!
//! A stored key never changes. If its field has another name, `serde(rename)` gives the key.

pub(crate) mod aliases;
pub(crate) mod arguments;
pub(crate) mod call_receipt;
pub(crate) mod compact;
pub(crate) mod error_type;
mod fields;
mod finished;
#[cfg(test)]
mod format_tests;
mod id;
pub(crate) mod key_limit;
pub(crate) mod links;
pub(crate) mod mark;
pub(crate) mod metadata;
pub(crate) mod needs;
pub(crate) mod option_set;
pub(crate) mod pointers;
mod registration;
pub(crate) mod row_id;
pub(crate) mod starts;
pub(crate) mod task_control;
mod truncation;
pub(crate) mod window;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use self::error_type::LastErrorType;
pub(crate) use self::finished::{DeadHead, ResultHead};
pub use self::id::JobId;
use self::key_limit::KeyLimit;
use self::links::Links;
use self::mark::Mark;
use self::metadata::Metadata;
use self::needs::{Needs, task_ability};
use self::option_set::OptionSet;
pub(crate) use self::registration::{
    ExclusiveSlots, PublishedDefinitions, WorkerHead, worker_head,
};
pub use self::truncation::json_suffix;
pub(crate) use self::truncation::{short_reason, truncate_reason, truncate_trace};
use crate::jobs::record::compact::CompactId;

/// The default maximum number of attempts for a job.
pub const DEFAULT_MAX_ATTEMPTS: u32 = 3;

/// The limit on attempts that stands for no limit. At one attempt per second it lasts for 136
/// years, so it needs no special case.
pub const UNLIMITED_ATTEMPTS: u32 = u32::MAX;

/// The maximum length of an idempotence key or a limit key, in bytes.
pub const MAX_KEY: usize = 255;

/// The maximum size of a progress report, in bytes.
pub const MAX_PROGRESS: usize = 16_384;

/// The fields of a header that a later release has added. A header without such fields is decoded
/// without buffering or extra allocation.
pub(crate) type UnknownFields = BTreeMap<String, serde_json::Value>;

/// See [`JobHead::limit_keys`].
pub(crate) type LimitKeys = [Option<String>; 2];

/// The header of a waiting or assigned job.
///
/// Fields with default values are omitted. This keeps the record of a simple job short, and lets a
/// stored record lack a newer field. The three parts are stored as one flat object, which `fields`
/// decodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct JobHead {
    /// The number of the current attempt, or of the next one if the job is waiting. Starts at 1.
    pub(crate) attempt: u32,
    /// The submission ID, which is used to find the job after a lost reply.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) id: String,
    #[serde(flatten)]
    pub(crate) options: StoredOptions,
    #[serde(flatten)]
    pub(crate) scheduling: Scheduling,
    #[serde(flatten)]
    pub(crate) history: History,
    /// The cancellation of this assignment. [`JobHead::mark`] reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cancelled: Option<Box<Mark>>,
    #[serde(flatten)]
    pub(crate) unknown: UnknownFields,
}

/// The options with which a job was submitted. `needs` implements their encoding.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
#[serde(remote = "Self")]
pub(crate) struct StoredOptions {
    /// The maximum number of attempts. If it is absent, the limit of the master or the worker
    /// applies.
    #[serde(rename = "max", skip_serializing_if = "Option::is_none")]
    pub(crate) max_attempts: Option<u32>,
    /// The priority. Higher values are assigned first.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) priority: i32,
    /// The job's task and the abilities that it requires.
    #[serde(skip_serializing_if = "Needs::is_empty")]
    pub(crate) needs: Needs,
    /// The limit on the jobs with the same key, which is stored in `needs`.
    #[serde(skip)]
    pub(crate) key_limit: Option<Arc<KeyLimit>>,
    /// The links to other jobs, which are stored in `needs`.
    #[serde(skip)]
    pub(crate) links: Links,
    /// The idempotence key. Its znode is deleted together with the job's result or dead letter.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(crate) key: String,
    /// How long the result is kept in milliseconds, or 0 if the master's retention applies.
    #[serde(rename = "keep", skip_serializing_if = "is_default")]
    pub(crate) keep_result_ms: u64,
    /// The delay between a failed attempt and the next one.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) backoff: JobBackoff,
    /// The largest fraction by which each delay of `backoff` is shortened at random.
    #[serde(rename = "jitter", skip_serializing_if = "is_default")]
    pub(crate) backoff_jitter: f64,
    #[serde(rename = "limits", skip_serializing_if = "is_default")]
    pub(crate) timeouts: Timeouts,
    #[serde(skip_serializing_if = "Metadata::is_empty")]
    pub(crate) metadata: Metadata,
    /// Whether the last attempt may share a supervised process with other jobs.
    #[serde(rename = "share_last", skip_serializing_if = "is_default")]
    pub(crate) share_last_attempt: bool,
    /// For a job that `on_failure` has submitted, the type of the other job's exception.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) failure_type: Option<String>,
    /// Whether the end of the job lets another one start that must not overlap it. That is the
    /// next job of its key, of its schedule, or of its task's limit.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) exclusive: bool,
    /// Whether later submissions with the key depend on the exact time of the job's start. A
    /// stored record can lack the field, which means `true` for a job with a key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) debounced: Option<bool>,
    /// Whether the job was submitted with `replace`, so that it only starts while it has its key.
    #[serde(rename = "replace", skip_serializing_if = "is_default")]
    pub(crate) replaces: bool,
    /// The key by which jobs of one priority take turns.
    #[serde(rename = "fair", skip_serializing_if = "String::is_empty")]
    pub(crate) fairness_key: String,
    /// The inheritable options that the caller has given. The job takes the others from the
    /// definition of its task, as `model::definition` describes. If absent, it inherits nothing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) own: Option<OptionSet>,
    /// Whether the job continues if the workflow that it belongs to is cancelled.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) detached: bool,
}

impl StoredOptions {
    /// Returns `true` if later submissions with the key can share or replace this job's run.
    pub(crate) fn is_debounced(&self) -> bool {
        self.debounced.unwrap_or(!self.key.is_empty())
    }
}

/// The state that decides when and where a job runs next, and how its assignment counts.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct Scheduling {
    /// The number of times that the job has been assigned, including assignments that did not
    /// count as attempts.
    #[serde(rename = "turn", skip_serializing_if = "is_default")]
    pub(crate) assignments: u32,
    /// The earliest time at which the job can be assigned, in milliseconds since the Unix epoch.
    #[serde(rename = "not_before", skip_serializing_if = "is_default")]
    pub(crate) not_before_ms: i64,
    /// The relative delay behind `not_before_ms`, in milliseconds. It is 0 if `not_before_ms` was
    /// given as an absolute time. This delay caps the job's wait in case the servers' clock is set
    /// back.
    #[serde(rename = "delay", skip_serializing_if = "is_default")]
    pub(crate) delay_ms: u64,
    /// How long the job had been due when this record was written, in milliseconds: in an outbox,
    /// or since the end of the job that it follows. This counts towards its next start deadline.
    #[serde(rename = "waited", skip_serializing_if = "is_default")]
    pub(crate) outbox_wait_ms: u64,
    /// Whether the job has a znode under `progress`, which must be deleted when the job finishes.
    #[serde(rename = "progress", skip_serializing_if = "is_default")]
    pub(crate) has_progress: bool,
    /// The worker that last declined or failed the job. Only set while the job is waiting.
    #[serde(rename = "from", skip_serializing_if = "String::is_empty")]
    pub(crate) last_worker: String,
    /// The value of `attempt` at the latest assignment, or 0 if no earlier attempt had failed. If
    /// the two are equal in a waiting job, the worker in `last_worker` declined the job.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) assigned_attempt: u32,
    /// Whether a worker has returned the job before its handler ran. That assignment does not
    /// count against a rate limit.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) unstarted: bool,
    /// How long the next attempt is kept apart from other suspects, in milliseconds. The value is 0
    /// unless the job is a suspect, which is a job that may have crashed a worker.
    #[serde(rename = "apart", skip_serializing_if = "is_default")]
    pub(crate) keep_apart_ms: u64,
    /// Whether the handler must wait until the worker's start record covers this assignment.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) offer: bool,
    /// Whether the handler may run before the start record covers this assignment.
    /// [`JobHead::is_ordinary`] reads it. A job that its worker returns `unstarted` keeps it.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ordinary: bool,
    /// Whether another job waits for this ordinary assignment, so that its result is urgent.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) awaited: bool,
    /// Whether the handler of this assignment has returned, and its outcome waits to be stored.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) ended: bool,
    /// Whether the job may have crashed or blocked a supervised process. A worker that supervises
    /// processes gives such a job one to itself.
    #[serde(rename = "alone", skip_serializing_if = "is_default")]
    pub(crate) needs_own_process: bool,
    /// The cancelled attempt whose handler must return before the job is assigned again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) cancelled_run: Option<CancelledRun>,
    /// The job whose key this one has taken, and whose assignment must end first.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) follows: Option<CompactId>,
}

/// An attempt whose assignment a cancellation has deleted. `model::revocation` has the rules.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CancelledRun {
    /// The ID under which the job ran, which a replay can change.
    #[serde(rename = "task")]
    pub(crate) job: CompactId,
    /// The time of the cancellation, in milliseconds since the Unix epoch.
    #[serde(rename = "at")]
    pub(crate) at_ms: i64,
}

impl Scheduling {
    /// Returns the number of a waiting job's next assignment. The first has the number 1.
    pub(crate) fn next_assignment(&self) -> u32 {
        self.assignments.wrapping_add(1)
    }
}

/// The times and the failures of a job so far.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct History {
    /// The time of submission, in milliseconds since the Unix epoch.
    #[serde(rename = "submitted", skip_serializing_if = "is_default")]
    pub(crate) submitted_ms: i64,
    /// The latest `not_before_ms` of an assigned job, from which its waiting time counts.
    #[serde(rename = "due", skip_serializing_if = "is_default")]
    pub(crate) due_ms: i64,
    /// The time of the latest assignment, in milliseconds since the Unix epoch.
    #[serde(rename = "started", skip_serializing_if = "is_default")]
    pub(crate) started_ms: i64,
    /// The failure that ended the previous attempt.
    #[serde(rename = "last", skip_serializing_if = "Option::is_none")]
    pub(crate) last_failure: Option<LastFailure>,
    /// The type of that failure's exception. [`History::error_type`] reads it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) last_error_type: Option<LastErrorType>,
    /// The workers of the most recent attempts, oldest first. Each of them failed the job, missed
    /// its deadline or vanished while running it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) failed_on: Vec<String>,
    /// The live workers whose task does not fit the payload, each with the fencing token of the
    /// assignment that it declined.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) declined_by: BTreeMap<String, i64>,
    /// The version at which the job's next dead letter starts. It continues from the previous one,
    /// so that a version check tells the two apart.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) letter_version: u8,
    /// Whether the job was assigned when it was cancelled with its workflow, so that its handler
    /// may submit no more parts. This only counts while the job is cancelled.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) with_workflow: bool,
    /// Whether the job has given up its key and its receipt, because it was cancelled with another
    /// job's workflow. This only counts while the job is cancelled.
    #[serde(skip_serializing_if = "is_default")]
    pub(crate) repeatable: bool,
}

impl JobHead {
    /// Returns the header of a job that has no deadlines, and otherwise the default options.
    pub(crate) fn without_deadlines() -> JobHead {
        let mut head = JobHead::default();
        head.options.timeouts =
            Timeouts { schedule_to_start_ms: 0, start_to_close_ms: 0, heartbeat_ms: 0 };
        head
    }

    /// Returns `true` if the job becomes a dead letter when its current attempt fails.
    pub(crate) fn is_last_attempt(&self) -> bool {
        self.attempt >= self.options.max_attempts.unwrap_or(DEFAULT_MAX_ATTEMPTS)
    }

    /// Returns `true` if this attempt may continue without a session, because nothing can start in
    /// its place. Without its own `max_attempts`, a job gets as many attempts as the master
    /// allows.
    pub(crate) fn may_run_through_outage(&self) -> bool {
        let StoredOptions { max_attempts, key_limit, exclusive, replaces, .. } = &self.options;
        let is_limited = key_limit.as_ref().is_some_and(|limit| limit.max_running > 0);
        max_attempts.is_some() && self.is_last_attempt() && !is_limited && !exclusive && !replaces
    }

    /// Returns `true` if a later job may have replaced this assigned one. A submit overwrites a
    /// job that has never started, so that can only happen after an assignment or a retry.
    pub(crate) fn may_be_replaced(&self) -> bool {
        self.options.replaces
            && (self.scheduling.assignments > 1 || self.history.last_failure.is_some())
    }

    /// Returns the keys whose limits the job counts against: its own, and that of its task.
    pub(crate) fn limit_keys(&self) -> LimitKeys {
        let task = Some(self.options.needs.task()).filter(|name| !name.is_empty());
        [self.options.key_limit.as_ref().map(|limit| limit.key.clone()), task.map(task_ability)]
    }

    /// Returns the delay after the current attempt in milliseconds. `seed` determines the jitter.
    pub(crate) fn retry_delay_ms(&self, seed: impl Hash) -> u64 {
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(seed);
        let fraction =
            self.options.backoff_jitter.clamp(0.0, 1.0) * (hash as f64 / u64::MAX as f64);
        let delay = self.options.backoff.after(self.attempt);
        delay.saturating_sub((delay as f64 * fraction) as u64)
    }

    /// Returns `true` if the handler of this assignment may run at once, so that no master may
    /// withdraw it. A stored record can have the flag in a later attempt, where it means nothing.
    pub(crate) fn is_ordinary(&self) -> bool {
        let Scheduling { ordinary, offer, assignments, .. } = self.scheduling;
        ordinary && !offer && (assignments <= 1 || self.attempt == 1)
    }

    /// Returns `true` if this assignment only counts as an attempt once the worker's start record
    /// covers it. Any other assignment counts from its creation.
    pub(crate) fn counts_from_start(&self) -> bool {
        self.scheduling.offer || self.is_ordinary()
    }

    /// Returns `true` if the outcome of this assignment waits to be stored. A stored offer can have
    /// `ended` from its previous assignment, where it means nothing.
    pub(crate) fn has_ended(&self) -> bool {
        self.scheduling.ended && !self.scheduling.offer
    }
}

/// Returns the initial version of a waiting job that has had this number of `assignments`. The
/// `layout` module explains why it is not always 0.
pub(crate) fn waiting_version(assignments: u32) -> i32 {
    (2 * (assignments % 4)) as i32
}

/// Returns the initial version of the job's assignment with this `number`.
///
/// Each version above 0 costs a write and a watch event, so the first assignment, which is usually
/// the only one, starts at 0. Later assignments cycle through 4, 6, 8 and 2.
pub(crate) fn assignment_version(number: u32) -> i32 {
    match number {
        0 | 1 => 0,
        later => 2 * ((later - 1) % 4) as i32 + 2,
    }
}

/// Returns the header to store in an assignment of the job that is made at `started_ms`.
pub(crate) fn assigned_head(head: &JobHead, started_ms: i64) -> JobHead {
    let mut head = head.clone().unmarked();
    let JobHead { attempt, scheduling, history, .. } = &mut head;
    history.due_ms = history.due_ms.max(scheduling.not_before_ms.min(started_ms));
    history.started_ms = started_ms;
    *scheduling = Scheduling {
        assignments: scheduling.next_assignment(),
        assigned_attempt: if history.last_failure.is_some() { *attempt } else { 0 },
        has_progress: scheduling.has_progress,
        keep_apart_ms: scheduling.keep_apart_ms,
        needs_own_process: scheduling.needs_own_process,
        ..Scheduling::default()
    };
    head
}

/// The details of a job's most recent failed attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LastFailure {
    pub(crate) cause: Cause,
    pub(crate) reason: String,
    /// The most recent stack trace of any attempt. Empty if there is none.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub(crate) trace: String,
}

/// The reason why an attempt or an entire job failed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Cause {
    /// The worker reported a failure.
    #[default]
    Failed,
    /// The worker's session ended.
    Vanished,
    /// The job missed one of its deadlines.
    Deadline,
    /// A client cancelled the job.
    Cancelled,
    /// The job's znode does not contain a valid job record.
    Unreadable,
}

impl Cause {
    /// Returns the lowercase name of the cause, as it is stored in records.
    pub fn as_str(self) -> &'static str {
        match self {
            Cause::Failed => "failed",
            Cause::Vanished => "vanished",
            Cause::Deadline => "deadline",
            Cause::Cancelled => "cancelled",
            Cause::Unreadable => "unreadable",
        }
    }
}

/// The exponential backoff between the attempts of a job, in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct JobBackoff {
    #[serde(rename = "initial")]
    pub(crate) initial_ms: u64,
    pub(crate) factor: f64,
    #[serde(rename = "cap")]
    pub(crate) max_ms: u64,
}

impl Default for JobBackoff {
    fn default() -> JobBackoff {
        JobBackoff { initial_ms: 1_000, factor: 2.0, max_ms: 60_000 }
    }
}

impl JobBackoff {
    /// The default maximum never shortens the first delay, but one that the caller has chosen does.
    pub(crate) fn new(initial_ms: u64, factor: f64, max_ms: u64) -> JobBackoff {
        let is_default = max_ms == JobBackoff::default().max_ms;
        let max_ms = if is_default { max_ms.max(initial_ms) } else { max_ms };
        JobBackoff { initial_ms, factor, max_ms }
    }

    /// Returns the delay in milliseconds after the given attempt. Attempts are numbered from 1.
    pub(crate) fn after(&self, attempt: u32) -> u64 {
        let exponent = i32::try_from(attempt.saturating_sub(1)).unwrap_or(i32::MAX);
        let wait = self.initial_ms as f64 * self.factor.powi(exponent);
        // The cast saturates on overflow and converts NaN to 0.
        (wait as u64).min(self.max_ms)
    }
}

/// The start-to-close timeout for job records that do not specify one: 30 minutes, in
/// milliseconds.
///
/// This does not apply to jobs submitted with [`crate::TaskOptions`], whose default is no limit.
pub const DEFAULT_START_TO_CLOSE_MS: u64 = 30 * 60 * 1_000;

/// The timeouts of one attempt in milliseconds, where 0 means no limit.
///
/// The master enforces them. Without a master, the claiming workers do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timeouts {
    /// The maximum time from when the job is due until it is assigned.
    #[serde(rename = "start", default, skip_serializing_if = "is_default")]
    pub(crate) schedule_to_start_ms: u64,
    /// The maximum time from the start of the attempt until its end.
    #[serde(
        rename = "close",
        default = "default_start_to_close",
        skip_serializing_if = "is_default_start_to_close"
    )]
    pub(crate) start_to_close_ms: u64,
    /// The maximum time between two progress reports.
    #[serde(rename = "beat", default, skip_serializing_if = "is_default")]
    pub(crate) heartbeat_ms: u64,
}

impl Default for Timeouts {
    fn default() -> Timeouts {
        Timeouts {
            schedule_to_start_ms: 0,
            start_to_close_ms: DEFAULT_START_TO_CLOSE_MS,
            heartbeat_ms: 0,
        }
    }
}

fn default_start_to_close() -> u64 {
    DEFAULT_START_TO_CLOSE_MS
}

fn is_default_start_to_close(timeout_ms: &u64) -> bool {
    *timeout_ms == DEFAULT_START_TO_CLOSE_MS
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// The header of a progress report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ProgressHead {
    pub(crate) attempt: u32,
    pub(crate) worker: String,
    /// The time of the report, in milliseconds since the Unix epoch.
    #[serde(rename = "at")]
    pub(crate) at_ms: i64,
}

/// The header of an idempotence key's znode. It holds the submission ID, and also the job ID once
/// that is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct KeyHead {
    pub(crate) id: String,
    #[serde(rename = "task", default, skip_serializing_if = "String::is_empty")]
    pub(crate) job: String,
}

/// A partial header that extracts the submission ID from a job, a result or a dead letter.
#[derive(Debug, Deserialize)]
pub(crate) struct IdHead {
    #[serde(default)]
    pub(crate) id: String,
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::base::payload::{decode, encode};
    use crate::base::registration::validate_id;

    #[test]
    fn record_body_round_trips_unchanged() {
        let mut head = JobHead { attempt: 2, id: "a\nb".into(), ..JobHead::default() };
        head.options.max_attempts = Some(3);
        head.scheduling.assignments = 4;
        head.history.due_ms = 5;
        for body in [&b""[..], b"\n", b"{}\n\0\xff"] {
            let (decoded, rest) = decode::<JobHead>(&encode(&head, body)).expect("valid record");
            assert_eq!((decoded, rest.as_ref()), (head.clone(), body));
        }
    }

    #[test]
    fn invalid_record_fails_to_decode() {
        for data in [&b""[..], b"plain", b"plain\n", b"{}\n", b"\xff\n"] {
            let error = decode::<JobHead>(&Bytes::from_static(data)).expect_err("not a record");
            assert!(error.starts_with("not a record"), "{error}");
        }
    }

    #[test]
    fn records_from_earlier_releases_decode() {
        let old = Bytes::from_static(b"{\"attempt\":1,\"id\":\"x\",\"max\":3}\npayload");
        let (head, body) = decode::<JobHead>(&old).expect("valid record");
        assert_eq!(
            (head.attempt, head.options.max_attempts, head.options.priority),
            (1, Some(3), 0)
        );
        assert_eq!(head.options.timeouts, Timeouts::default());
        assert_eq!((head.options.backoff, &body[..]), (JobBackoff::default(), &b"payload"[..]));
        // A job with default options keeps its stored form.
        let plain = JobHead { attempt: 1, id: "x".into(), ..JobHead::default() };
        assert_eq!(&encode(&plain, b"")[..], b"{\"attempt\":1,\"id\":\"x\"}\n");
        let dead = Bytes::from_static(b"{\"attempt\":3,\"worker\":\"w\",\"reason\":\"r\"}\n");
        let (head, _) = decode::<DeadHead>(&dead).expect("valid record");
        assert_eq!((head.cause, head.job), (Cause::Failed, None));
    }

    #[test]
    fn assignment_version_differs_from_the_three_before_it() {
        let released = |number: u32| (2 * (number % 4)) as i32;
        for number in 1..20 {
            for later in number + 1..number + 4 {
                assert_ne!(
                    assignment_version(number),
                    assignment_version(later),
                    "{number}, {later}"
                );
                assert_ne!(released(number), assignment_version(later), "{number}, {later}");
            }
            for later in number + 1..number + 3 {
                assert_ne!(assignment_version(number), released(later), "{number}, {later}");
            }
        }
    }

    #[test]
    fn backoff_grows_up_to_its_cap() {
        let waits = |backoff: JobBackoff| [1, 2, 3, 7, u32::MAX].map(|n| backoff.after(n));
        assert_eq!(waits(JobBackoff::default()), [1_000, 2_000, 4_000, 60_000, 60_000]);
        let steady = JobBackoff { initial_ms: 50, factor: 1.0, max_ms: 60_000 };
        assert_eq!(waits(steady), [50; 5]);
        assert_eq!(waits(JobBackoff { initial_ms: 0, ..steady }), [0; 5]);
    }

    #[test]
    fn job_and_worker_ids_are_validated() {
        assert_eq!(JobId::parse("t-0000000012").map(|t| t.sequence()), Some(12));
        for name in ["t-", "x-1", "t-1a", "t-1/2", ""] {
            assert_eq!(JobId::parse(name), None, "{name}");
        }
        assert!(validate_id("w 1").is_ok());
        for name in ["", "a/b", ".", "..", "a\0"] {
            assert!(validate_id(name).is_err(), "{name}");
        }
    }
}
