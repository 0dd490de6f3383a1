//! One multi of a submission, which creates several jobs or replaces one.

use std::sync::Arc;

use futures::future::Either;
use pinfold_client::{Client, Error, MultiOp, MultiResult};

use super::key::GuardedKey;
use super::marker::{Marker, Stamp};
use crate::base::bulk;
use crate::base::session::invalid_argument;
use crate::jobs::record::JobId;

/// A request that has been sent.
pub(super) struct SentRequest {
    pub(super) contents: Contents,
    /// The client of the session in which the request was sent.
    pub(super) sender: Client,
    /// `None` if the submitter may not have a marker.
    pub(super) stamp: Option<Stamp>,
}

/// The effect of a request.
#[derive(Default)]
pub(super) struct Contents {
    /// The position in the batch of each job, and the key that the request writes for it. New
    /// jobs receive consecutive numbers in this order.
    pub(super) jobs: Vec<(usize, Option<GuardedKey>)>,
    /// The job that the request replaces, if it creates none.
    pub(super) replaced: Option<JobId>,
    /// A lower bound on the numbers of the new jobs.
    pub(super) floor: u64,
}

/// A request that has not been sent yet.
pub(super) struct Draft {
    pub(super) contents: Contents,
    pub(super) ops: Vec<MultiOp>,
}

impl SentRequest {
    /// Queues `ops` before this function returns. The future yields the request and its last job.
    pub(super) fn send(
        client: &Client,
        marker: Option<&Arc<Marker>>,
        Draft { contents, ops }: Draft,
    ) -> impl Future<Output = (SentRequest, Result<JobId, Error>)> + Send + use<> {
        let (stamp, reply) = match marker {
            Some(marker) => {
                let (stamp, reply) = marker.send(ops);
                (Some(stamp), Either::Left(reply))
            }
            None => (None, Either::Right(bulk::multi_in_order(client, ops))),
        };
        let request = SentRequest { contents, sender: client.clone(), stamp };
        async move {
            let last = reply.await.and_then(|results| match &request.contents.replaced {
                Some(job) => Ok(job.clone()),
                None => created_job(&results),
            });
            (request, last)
        }
    }
}

/// Returns the job that the last operation of a multi has created.
pub(crate) fn created_job(results: &[MultiResult]) -> Result<JobId, Error> {
    let job = match results.last() {
        Some(MultiResult::Created { path, .. }) => path.rsplit('/').next().and_then(JobId::parse),
        _ => None,
    };
    job.ok_or_else(|| invalid_argument(format!("unexpected reply to a create: {results:?}")))
}
