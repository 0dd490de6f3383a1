//! Determines the outcomes of the requests whose replies were lost.
//!
//! A request is only sent again on proof that it created nothing. The marker gives that proof, and
//! so does a search that has read another job under every number that the request could have used.
//! A job that cannot be found may have been deleted or be unreadable, so that proves nothing.

use std::collections::HashMap;
use std::ops::ControlFlow;

use bytes::Bytes;
use pinfold_client::{Client, Error};

use super::checkpoint::Checkpoint;
use super::marker::Verdict;
use super::request::SentRequest;
use super::search::visit_jobs;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::decode;
use crate::jobs::layout::Layout;
use crate::jobs::read::locate::locate;
use crate::jobs::record::{IdHead, JobHead, JobId};

/// The outcome of a request whose reply was lost.
#[derive(Clone, Debug)]
pub(super) enum RequestFate {
    /// The request was applied, and this is its last job.
    Applied(JobId),
    /// Sending the request again cannot run a job twice.
    Absent,
    /// The outcome is unknown for this reason.
    Unknown(&'static str),
}

const DELETED: &str = "it may have been deleted or replaced, or this client may not read it";
const UNFENCED: &str = "the request may still arrive from the expired session";

/// A lost request whose jobs have to be searched for.
struct Unproven {
    /// Its position among the lost requests.
    at: usize,
    /// Whether the search can prove it absent.
    may_be_absent: bool,
}

pub(super) struct Recovery<'a> {
    pub(super) client: &'a Client,
    pub(super) layout: &'a Layout,
    /// The batch to which the requests belong.
    pub(super) items: &'a [(JobHead, Bytes)],
    /// A checkpoint that precedes the requests.
    pub(super) checkpoint: &'a Checkpoint,
}

impl Recovery<'_> {
    /// Returns the fate of each request.
    pub(super) async fn run(&self, lost: &[SentRequest]) -> Result<Vec<RequestFate>, Error> {
        let mut fates = Vec::with_capacity(lost.len());
        let mut unproven = Vec::new();
        for (at, request) in lost.iter().enumerate() {
            let verdict = match &request.stamp {
                Some(stamp) => stamp.verdict(self.client).await?,
                None => Verdict::Open,
            };
            // The servers reject a request from a session's earlier connection. But a client gives
            // up a session by its own clock, and a stalled server may not have noticed.
            let may_arrive = verdict == Verdict::Open && request.sender != *self.client;
            fates.push(match (verdict, &request.contents.replaced) {
                (Verdict::NotApplied, _) => RequestFate::Absent,
                (Verdict::Applied, Some(job)) => RequestFate::Applied(job.clone()),
                (_, Some(job)) => self.fate_of_replacement(request, job).await?,
                (_, None) => {
                    let may_be_absent = !may_arrive && verdict != Verdict::Applied;
                    unproven.push(Unproven { at, may_be_absent });
                    RequestFate::Unknown(if may_arrive { UNFENCED } else { DELETED })
                }
            });
        }
        if !unproven.is_empty() {
            self.search(lost, &unproven, &mut fates).await?;
        }
        Ok(fates)
    }

    /// A replacement is guarded by the version of the key, so it is applied at most once. If the
    /// job now has another payload, that of the request cannot have been its last one.
    async fn fate_of_replacement(
        &self,
        request: &SentRequest,
        job: &JobId,
    ) -> Result<RequestFate, Error> {
        let Some(found) = locate(self.client, self.layout, job).await? else {
            return Ok(RequestFate::Unknown(DELETED));
        };
        let stored = decode::<IdHead>(&found.into_record().0).map(|(head, _)| head.id);
        let is_own = |(index, _): &(usize, _)| stored.as_ref() == Ok(&self.items[*index].0.id);
        Ok(if request.contents.jobs.iter().any(is_own) {
            RequestFate::Applied(job.clone())
        } else {
            RequestFate::Absent
        })
    }

    /// Searches for the jobs of the `unproven` requests.
    async fn search(
        &self,
        lost: &[SentRequest],
        unproven: &[Unproven],
        fates: &mut [RequestFate],
    ) -> Result<(), Error> {
        let &Recovery { client, layout, checkpoint, .. } = self;
        let synced = client.sync(layout.root());
        let parent = client.exists(&layout.jobs());
        synced.await?;
        // Numbers start over in a recreated queue, where the checkpoint bounds nothing.
        let parent = parent.await?.filter(|parent| parent.czxid == checkpoint.jobs.czxid);
        let floor =
            unproven.iter().map(|request| lost[request.at].contents.floor).min().unwrap_or(0);
        let numbers = parent.map_or(0..u64::MAX, |parent| {
            floor.max(checkpoint.next_number())..checkpoint.numbering().next_number(&parent)
        });

        // Any job of a request reveals the numbers of the others.
        let mut wanted = HashMap::new();
        for Unproven { at, .. } in unproven {
            for (later, (index, _)) in (0..).zip(lost[*at].contents.jobs.iter().rev()) {
                wanted.insert(self.items[*index].0.id.as_str(), (*at, later));
            }
        }
        let mut missing = unproven.len();
        let visit = |job: &JobId, id: &str| {
            if let Some(&(at, later)) = wanted.get(id)
                && matches!(fates[at], RequestFate::Unknown(_))
            {
                fates[at] = RequestFate::Applied(JobId::from_sequence(job.sequence() + later));
                missing -= 1;
            }
            if missing == 0 { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        };
        let visited = visit_jobs(client, layout, numbers.clone(), visit).await?;

        // A job that the search could not read may be one of ours. A request is therefore only
        // absent if every number in the range is accounted for.
        let has_read_all = visited.count == numbers.end.saturating_sub(numbers.start);
        let is_planted = is_planted(client, Failpoint::ResendUnproven);
        for &Unproven { at, may_be_absent } in unproven {
            if (may_be_absent && has_read_all || is_planted)
                && matches!(fates[at], RequestFate::Unknown(_))
            {
                fates[at] = RequestFate::Absent;
            }
        }
        Ok(())
    }
}
