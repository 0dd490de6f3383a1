//! The description of a job that every reader returns, and the lower layer's summary of it.

use bytes::Bytes;
use serde::{Serialize, Serializer};

use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{JobState, Standing};
use crate::jobs::model::waiting::WaitReason;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::metadata::Metadata;
use crate::jobs::record::{Cause, JobId};

/// A job in any state. Times are in milliseconds since the Unix epoch, or 0 if there is none.
#[derive(Debug, Serialize)]
pub struct JobView {
    /// The payload, or `None` if the job is done and its result does not keep all of it.
    #[serde(skip)]
    pub payload: Option<Bytes>,
    /// Where the lower layer reports the job.
    #[serde(skip)]
    place: Place,
    /// The number of the next, the current or the last attempt, or 0 if it is unknown.
    #[serde(skip)]
    attempt: u32,
    /// For a blocked job, the input that it waits for.
    #[serde(skip)]
    pub(crate) blocked_by: Option<CompactId>,
    /// The time at which the job reached its state.
    #[serde(skip)]
    since_ms: i64,
    /// The ID of the job.
    #[serde(serialize_with = "serialize_id")]
    pub id: JobId,
    /// The name of the job's task, which is empty for an unnamed job.
    pub name: String,
    /// The state of the job.
    pub state: JobState,
    /// The jobs that this one depends on. A result does not keep them.
    inputs: Vec<String>,
    /// The number of attempts that have started.
    pub(crate) attempts: u32,
    /// The worker that holds or has finished the job, or an empty string.
    pub worker: String,
    submitted_ms: i64,
    due_ms: i64,
    started_ms: i64,
    finished_ms: i64,
    /// The last failure. A result does not keep it.
    cause: Option<Cause>,
    reason: String,
    error_type: String,
    trace: String,
    /// Why the job has not started. A page of jobs leaves it empty.
    pub(crate) waits_for: String,
    metadata: Metadata,
}

impl JobView {
    pub(crate) fn new(found: FoundJob, standing: Standing) -> JobView {
        let state = standing.state();
        let place = found.state();
        let attempts = standing.attempts(&found);
        let name = found.task().to_owned();
        let due_ms = found.due_ms().unwrap_or(0);
        let inputs = found.dependencies().iter().map(|input| input.expand().to_string()).collect();
        let blocked_by =
            if let Standing::Blocked { input, .. } = standing { Some(input) } else { None };
        let since_ms = match standing {
            Standing::Due { since_ms } => since_ms,
            Standing::Running => found.head.history.started_ms,
            _ => found.ended_ms.unwrap_or(found.stat.ctime),
        };

        let FoundJob { id, head, worker, payload, ended_ms, .. } = found;
        let cause = head.history.last_failure.as_ref().map(|last| last.cause);
        let error_type = head.history.error_type().to_owned();
        let (reason, trace) =
            head.history.last_failure.map(|last| (last.reason, last.trace)).unwrap_or_default();

        JobView {
            payload: payload.and_then(|(data, bytes)| (data.len() == bytes).then_some(data)),
            place,
            attempt: head.attempt,
            blocked_by,
            since_ms,
            id,
            name,
            state,
            inputs,
            attempts,
            worker,
            submitted_ms: head.history.submitted_ms,
            due_ms,
            started_ms: if attempts > 0 { head.history.started_ms } else { 0 },
            finished_ms: ended_ms.unwrap_or(0),
            cause,
            reason,
            error_type,
            trace,
            waits_for: String::new(),
            metadata: head.options.metadata,
        }
    }

    /// Returns how long the job has been in its state at the time `now_ms`, in milliseconds.
    pub fn age_ms(&self, now_ms: i64) -> u64 {
        u64::try_from(now_ms.saturating_sub(self.since_ms)).unwrap_or(0)
    }

    pub(crate) fn waiting_for(self, wait: Option<WaitReason>) -> JobView {
        JobView { waits_for: WaitReason::obstacle(wait), ..self }
    }
}

fn serialize_id<S: Serializer>(id: &JobId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(id.as_str())
}

/// The place of a job and its most recent failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobStatus {
    /// The ID of the job.
    pub job: JobId,
    /// Where the job is. [`crate::app::JobState`] divides these four states further.
    pub state: Place,
    /// The attempt number, starting at 1, or 0 if unknown. It refers to the next attempt of a
    /// waiting job, the current attempt of an assigned job, and the last attempt of a finished
    /// job.
    pub attempt: u32,
    /// The ID of the worker that holds or finished the job. Empty if there is none.
    pub worker: String,
    /// The cause and reason of the dead letter. For an unfinished job, this describes the failure
    /// of the previous attempt.
    pub setback: Option<(Cause, String)>,
    /// A description of why a waiting job has not been assigned. For example, an input is not
    /// done, the job is not due, the queue is paused, or its limit is reached, or no worker can
    /// run it. Empty if the job is only waiting for its turn. For an assigned job, this is empty
    /// while the worker is running the job.
    pub waits_for: String,
}

impl From<JobView> for JobStatus {
    fn from(view: JobView) -> JobStatus {
        let JobView { id, place, attempt, worker, cause, reason, waits_for, .. } = view;
        let setback = cause.map(|cause| (cause, reason));
        JobStatus { job: id, state: place, attempt, worker, setback, waits_for }
    }
}
