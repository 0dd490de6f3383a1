//! The work that a call leaves for its caller.

use std::collections::VecDeque;

use bytes::Bytes;
use serde::Serialize;

use super::submission::PendingBatch;
use crate::jobs::record::metadata::Metadata;
use crate::jobs::record::{Cause, JobId};

/// The steps that one caller has yet to take. [`super::MemoryQueue::next_step`] returns them.
#[derive(Debug, Default)]
pub struct Agenda {
    /// The changes to report, which precede all other steps.
    pub(super) changes: VecDeque<Step>,
    /// The jobs that were ready when they were added.
    pub(super) ready: VecDeque<JobId>,
    /// The rest of a submission. Each of its jobs is stored after the previous one has run.
    pub(super) batch: Option<PendingBatch>,
}

/// Something that a caller must do or take note of. Jobs are given by their IDs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "step", rename_all = "lowercase")]
pub enum Step {
    /// A job has been created or replaced.
    Stored {
        /// The ID of the job.
        job: String,
        /// The name of its task.
        name: String,
        /// Its position in the submitted batch, or `None` if `on_failure` has created it.
        call: Option<usize>,
        /// Its metadata.
        metadata: Metadata,
        /// The inputs whose placeholders are still in the payload.
        pending: Vec<String>,
        /// The payload, with the results of the inputs that are done.
        #[serde(skip)]
        payload: Bytes,
    },
    /// A job can run. The caller must start or skip it.
    Ready {
        /// The ID of the job.
        job: String,
        /// The name of its task.
        name: String,
    },
    /// A job has become a dead letter, or was purged during an attempt. The caller must notify its
    /// handler if it is running.
    Dead {
        /// The ID of the job.
        job: String,
        /// The name of its task.
        name: String,
        /// The category of the failure.
        cause: Cause,
        /// The description of the failure.
        reason: String,
        /// The stack trace, which may be empty.
        trace: String,
        /// The input whose failure has caused this one.
        input: Option<String>,
    },
    /// A submission is complete.
    Submitted {
        /// The job of each call in the batch.
        jobs: Vec<String>,
        /// For each call, whether its job existed.
        existed: Vec<bool>,
    },
}

impl Step {
    /// Returns the payload of a stored job. It is empty for any other step.
    pub fn payload(&self) -> Bytes {
        match self {
            Step::Stored { payload, .. } => payload.clone(),
            _ => Bytes::new(),
        }
    }
}
