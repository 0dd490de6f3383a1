//! Submits one job as a part of another operation's multi.

use std::sync::OnceLock;

use bytes::Bytes;
use pinfold_client::{Client, Error, MultiOp, MultiResult};

use super::key::{GuardedKey, IncompleteKey, complete_keys};
use super::new_job_path;
use super::request::created_job;
use super::reuse::{Duplicate, Replacement, Resolution};
use crate::jobs::layout::Layout;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::record::JobHead;

/// The key of an enclosed job, which needs a further step once the multi has been applied.
#[derive(Default)]
pub(crate) enum Enclosed {
    #[default]
    Nothing,
    /// The key of a new job, and that job's submission ID.
    NewKey(GuardedKey, String),
    Replaced(GuardedKey),
}

impl Enclosed {
    /// Appends the operations that submit a job under the policy of its key, which must stay the
    /// last ones. If one of them fails because of a concurrent change, the caller plans again.
    ///
    /// `guards_key` is whether a new key gets a guard, which the client's default ACL can deny.
    pub(crate) async fn plan(
        client: &Client,
        layout: &Layout,
        head: &JobHead,
        payload: &Bytes,
        policy: KeyPolicy,
        guards_key: bool,
        ops: &mut Vec<MultiOp>,
    ) -> Result<Enclosed, Error> {
        let creator = layout.creator(client).await?;
        let path = new_job_path(client, layout).await?;
        if head.options.key.is_empty() {
            ops.push(creator.new_job_op(path, head, payload));
            return Ok(Enclosed::Nothing);
        }

        let duplicate = Duplicate { client, layout, head, payload, policy };
        let mut head = head.clone();
        let key = match duplicate.resolve(&OnceLock::new()).await? {
            Resolution::Existing(_) => return Ok(Enclosed::Nothing),
            Resolution::Replace(Replacement { key, ops: replacement, .. }) => {
                ops.extend(replacement);
                return Ok(Enclosed::Replaced(key));
            }
            Resolution::Expired(key, follows) => {
                head.scheduling.follows = follows;
                key.take_over(&head.id, ops)
            }
            Resolution::Unused => {
                let key_path = layout.key(&head.options.key);
                GuardedKey::create(&creator, client, key_path, &head.id, guards_key, ops)
            }
        };
        ops.push(creator.new_job_op(path, &head, payload));
        Ok(Enclosed::NewKey(key, head.id))
    }

    /// Completes the submission, given the results of the multi.
    pub(crate) fn finish(self, client: &Client, results: &[MultiResult]) {
        match self {
            Enclosed::Nothing => {}
            Enclosed::Replaced(key) => key.applied(),
            Enclosed::NewKey(key, id) => {
                if let Ok(job) = created_job(results) {
                    complete_keys(client, vec![IncompleteKey { key, id, job }]);
                }
            }
        }
    }
}
