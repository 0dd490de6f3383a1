//! Submits one job per file, in batches.

use anyhow::{Context, Result};
use bytes::Bytes;
use pinfold_client::{Client, Error};
use pinfold_recipes::{JobId, TaskQueue};
use tokio::task::JoinHandle;

use crate::corpus::Corpus;

/// The root znode of the task queue.
pub(crate) const ROOT: &str = "/demo";
/// The number of requests to pipeline at a time. This is well below a session's limit on requests
/// in flight.
pub(crate) const BATCH_SIZE: usize = 1_000;

/// Submits jobs in the background, in the order of the corpus.
pub(crate) struct Submitter {
    /// The IDs of the jobs whose submission has been acknowledged, in the order of the corpus.
    pub(crate) jobs: Vec<JobId>,
    client: Client,
    payloads: Vec<Bytes>,
    /// The total number of jobs that the caller has asked to submit.
    target: usize,
    in_flight: Option<JoinHandle<Result<Vec<JobId>, Error>>>,
}

impl Submitter {
    pub(crate) fn new(client: Client, corpus: &Corpus) -> Submitter {
        let payloads = corpus.files.iter().cloned().map(Bytes::from).collect();
        Submitter { jobs: Vec::new(), client, payloads, target: 0, in_flight: None }
    }

    /// Starts submitting the next share of the jobs. `percent` is the size of the share, relative
    /// to all jobs. If fewer jobs are left, this method submits the rest.
    pub(crate) fn submit(&mut self, percent: usize) {
        let total = self.payloads.len();
        self.target = total.min(self.target + (total * percent).div_ceil(100));
        self.start_batch();
    }

    /// Collects the IDs of a completed batch and starts the next batch.
    pub(crate) async fn poll(&mut self) -> Result<()> {
        if let Some(batch) = self.in_flight.take_if(|batch| batch.is_finished()) {
            self.jobs.extend(batch.await?.context("cannot submit the jobs")?);
            self.start_batch();
        }
        Ok(())
    }

    /// Returns `true` if all requested jobs have been submitted.
    pub(crate) fn is_idle(&self) -> bool {
        self.jobs.len() == self.target
    }

    fn start_batch(&mut self) {
        if self.in_flight.is_none() && !self.is_idle() {
            let start = self.jobs.len();
            let payloads = self.payloads[start..self.target.min(start + BATCH_SIZE)].to_vec();
            let queue = TaskQueue::new(self.client.clone(), ROOT);
            self.in_flight = Some(tokio::spawn(async move { queue.submit_many(payloads).await }));
        }
    }
}
