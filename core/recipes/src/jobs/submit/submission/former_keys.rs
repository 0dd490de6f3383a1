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
use crate::jobs::model::job_key::TaskKeys;
use crate::jobs::read::locate::{Presence, locate_header, presence};

impl Duplicate<'_> {
    /// Resolves like [`Duplicate::resolve`] under one of `keys`, and also returns that key.
    pub(super) async fn resolve_renamed(
        self,
        keys: &TaskKeys,
        first: &OnceLock<Holder>,
    ) -> Result<(Resolution, String), Error> {
        let mut head = self.head.clone();
        let mut chosen = keys.current();
        for key in keys.former() {
            head.options.key = key.to_owned();
            if (Duplicate { head: &head, ..self }).depends_on_holder(keys).await? {
                chosen = key;
                break;
            }
        }
        head.options.key = chosen.to_owned();
        let resolution = Duplicate { head: &head, ..self }.resolve(first).await?;
        Ok((resolution, head.options.key))
    }

    /// Returns `true` if a job of the same task has the key, and the submission must return,
    /// replace or follow it, or keep it from being retried.
    async fn depends_on_holder(&self, keys: &TaskKeys) -> Result<bool, Error> {
        let &Duplicate { client, layout, head, .. } = self;
        let Some((_, Some(job))) = Key::read_with_job(client, layout, &head.options.key).await?
        else {
            return Ok(false);
        };
        // A name can contain the separator, so the job of another task can have the same key.
        if let Some(Some(found)) = none_if_unreadable(locate_header(client, layout, &job).await)?
            && !keys.has_name(found.decode(job.clone()).task())
        {
            return Ok(false);
        }
        Ok(match self.decide(&job).await? {
            ReusePlan::TakeOver { follows: None } => {
                let presence = presence(client, layout, &job).await?;
                matches!(presence, Presence::Dead(_) | Presence::Repeatable)
            }
            _ => true,
        })
    }
}
