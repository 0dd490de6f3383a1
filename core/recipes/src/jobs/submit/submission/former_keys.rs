//! Finds the key of a renamed task's job.
//!
//! A key starts with the name of its task. While a job that was submitted under a former name
//! matters to a new submission, the new job takes that same key. Merely following the old job is
//! not enough, because a retry only reads its own key to learn that it has been replaced.

use std::sync::OnceLock;

use pinfold_client::Error;

use super::key::Key;
use super::reuse::{Duplicate, Holder, Resolution, ReusePlan};
use crate::base::znode::none_if_unreadable;
use crate::jobs::model::job::Place;
use crate::jobs::model::job_key::TaskKeys;
use crate::jobs::read::locate::locate_header;

impl Duplicate<'_> {
    /// Resolves like [`Duplicate::resolve`] under one of `keys`, and also returns that key.
    pub(super) async fn resolve_renamed(
        self,
        keys: &TaskKeys,
        first: &OnceLock<Holder>,
    ) -> Result<(Resolution, String), Error> {
        let mut head = self.head.clone();
        let mut best = None;
        for key in keys.former().chain([keys.current()]) {
            // The current key is read anyway if it has no rival.
            if key != keys.current() || best.is_some() {
                head.options.key = key.to_owned();
                let rank = Duplicate { head: &head, ..self }.rank_holder(keys).await?;
                best = best.max(rank.map(|rank| (rank, key)));
            }
        }
        head.options.key = best.map_or(keys.current(), |(_, key)| key).to_owned();
        let resolution = Duplicate { head: &head, ..self }.resolve(first).await?;
        Ok((resolution, head.options.key))
    }

    /// Returns the rank of the key's job if it has the same task, and the submission must return,
    /// replace or follow it, or keep it from being retried.
    async fn rank_holder(&self, keys: &TaskKeys) -> Result<Option<HolderRank>, Error> {
        let &Duplicate { client, layout, head, .. } = self;
        let Some((_, Some(job))) = Key::read_with_job(client, layout, &head.options.key).await?
        else {
            return Ok(None);
        };
        let found = none_if_unreadable(locate_header(client, layout, &job).await)?.flatten();
        let found = found.map(|found| found.decode(job.clone()));
        // A name can contain the separator, so the job of another task can have the same key.
        if found.as_ref().is_some_and(|found| !keys.has_name(found.task())) {
            return Ok(None);
        }
        let place = found.map(|found| found.state());
        let matters = match self.decide(&job).await? {
            ReusePlan::TakeOver { follows: None } => place == Some(Place::Dead),
            _ => true,
        };
        let is_unfinished = matches!(place, Some(Place::Waiting | Place::Assigned));
        let rank = HolderRank { is_unfinished, exists: place.is_some(), number: job.sequence() };
        Ok(matters.then_some(rank))
    }
}

/// Orders the jobs that have one key under several names. The greatest decides the submission.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HolderRank {
    is_unfinished: bool,
    exists: bool,
    number: u64,
}
