//! Handles a submission whose idempotence key already refers to a task.
//!
//! Nothing releases a key when its task starts or finishes. Instead, the next submission looks at
//! that task, and takes the key over if its lifetime has ended. Workers and masters therefore do no
//! extra work, and need not know about lifetimes.
//!
//! A takeover and a replacement both write the key in the state that was read. Of several
//! concurrent submissions, one succeeds and the others decide again. A key whose task is gone is
//! taken over.
//!
//! A cancelled task has finished in the eyes of a submitter, even while its handler is running. The
//! task that takes its key then *follows* it, and waits until that assignment has ended. A task
//! with `replace` follows any unfinished task whose key it takes.

use std::sync::OnceLock;

use bytes::Bytes;
use pinfold_client::{Client, Error, MultiOp, Stat};

use super::key::{GuardedKey, Key};
use super::supersession::{FailedHolder, supersede};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::{decode, encode};
use crate::base::znode::none_if_unreadable;
use crate::tasks::layout::Layout;
use crate::tasks::model::options::key_policy::{HolderStage, KeyDecision, KeyPolicy, KeyUntil};
use crate::tasks::operations::locate::{Location, Presence, locate, presence};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::mark::Sequel;
use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::{TaskHead, TaskId};

/// How a submission continues after it has found its key in use.
pub(super) enum Resolution {
    /// The submission returns this task.
    Existing(TaskId),
    /// The key has been deleted in the meantime.
    Unused,
    /// The key's lifetime has ended. The new task must follow this task, if any.
    Expired(GuardedKey, Option<CompactId>),
    Replace(Replacement),
}

/// The replacement of a task that has not started.
pub(super) struct Replacement {
    pub(super) task: TaskId,
    pub(super) key: GuardedKey,
    pub(super) ops: Vec<MultiOp>,
}

/// The task that has a key, and the ID of the submission that last wrote it.
pub(super) type Holder = (TaskId, String);

/// A [`KeyDecision`], with what the submission needs to carry it out.
enum ReusePlan {
    Keep,
    Replace(Vec<MultiOp>),
    TakeOver {
        follows: Option<CompactId>,
    },
    /// The key's task has changed while it was examined.
    Reconsider,
}

/// A submitted task whose key is in use.
pub(super) struct Duplicate<'a> {
    pub(super) client: &'a Client,
    pub(super) layout: &'a Layout,
    pub(super) head: &'a TaskHead,
    pub(super) payload: &'a Bytes,
    pub(super) policy: KeyPolicy,
}

impl Duplicate<'_> {
    /// Reads the key and its task, and decides how to continue. `first` keeps the holder that the
    /// submission saw first.
    pub(super) async fn resolve(self, first: &OnceLock<Holder>) -> Result<Resolution, Error> {
        let Duplicate { client, layout, head, .. } = self;
        loop {
            let Some((key, task)) = Key::read_with_task(client, layout, &head.options.key).await?
            else {
                return Ok(Resolution::Unused);
            };
            if self.policy.replaces
                && let Some(task) = &task
            {
                let (first_task, id) = first.get_or_init(|| (task.clone(), key.id().to_owned()));
                // Another replacement has won during this call, which counts as the earlier one.
                // Otherwise a distant submitter could lose to a nearby one for ever.
                if first_task == task && id != key.id() {
                    return Ok(Resolution::Existing(task.clone()));
                }
            }

            // A guard fails if the key has changed since it was read, so the loop reads it again.
            let resolution = match task {
                None => key.guard(client, layout).await?.map(|key| Resolution::Expired(key, None)),
                Some(task) => match self.decide(&task).await? {
                    ReusePlan::Keep => Some(Resolution::Existing(task)),
                    ReusePlan::Reconsider => None,
                    ReusePlan::Replace(mut ops) => key.guard(client, layout).await?.map(|key| {
                        ops.extend(key.transfer_ops(&head.id, &task));
                        Resolution::Replace(Replacement { task, key, ops })
                    }),
                    ReusePlan::TakeOver { follows } => key
                        .guard(client, layout)
                        .await?
                        .map(|key| Resolution::Expired(key, follows)),
                },
            };
            if let Some(resolution) = resolution {
                return Ok(resolution);
            }
        }
    }

    /// Applies the policy to the key's task.
    async fn decide(&self, task: &TaskId) -> Result<ReusePlan, Error> {
        let &Duplicate { client, layout, policy, .. } = self;
        if self.head.options.has_ambiguous_key()
            && let Some(Some(found)) = none_if_unreadable(locate(client, layout, task).await)?
            && !found.is_deleted(task)
        {
            self.head.options.check_key_holder(found.decode(task.clone()).function())?;
        }

        // The default policy only needs the record of a task that has failed.
        if policy == KeyPolicy::default() {
            return Ok(match presence(client, layout, task).await? {
                // The handler of a deleted task may still be running.
                Presence::Gone if !is_planted(client, Failpoint::TrustDanglingKey) => {
                    ReusePlan::TakeOver { follows: CompactId::of(task) }
                }
                Presence::Dead(stat) => self.decide_for_failed(task, stat).await?,
                _ => ReusePlan::Keep,
            });
        }

        let Some(found) = locate(client, layout, task).await? else {
            return Ok(ReusePlan::TakeOver { follows: None });
        };
        let replacement = self.replacement(task, &found).await?;
        let sequel = found.marked(task).map(|marked| marked.mark.sequel);
        let decision = match (&replacement, &found, sequel) {
            (Some(_), ..) => policy.decide(HolderStage::Unstarted),
            (_, _, Some(Sequel::Forget | Sequel::Purge)) => KeyDecision::TakeOver,
            (_, Location::Done(..) | Location::Dead(..), _) | (_, _, Some(Sequel::Letter)) => {
                policy.decide(HolderStage::Finished)
            }
            _ => policy.decide(HolderStage::Started),
        };

        Ok(match decision {
            KeyDecision::Keep => match found {
                Location::Dead(_, stat) => self.decide_for_failed(task, stat).await?,
                _ => ReusePlan::Keep,
            },
            KeyDecision::Replace => ReusePlan::Replace(replacement.unwrap_or_default()),
            KeyDecision::TakeOver if policy.until == KeyUntil::Started && !policy.replaces => {
                ReusePlan::TakeOver { follows: None }
            }
            KeyDecision::TakeOver
                if matches!(found, Location::Waiting(..) | Location::Assigned { .. }) =>
            {
                ReusePlan::TakeOver { follows: CompactId::of(task) }
            }
            // The holder may have been cancelled while it still followed another task.
            KeyDecision::TakeOver => {
                ReusePlan::TakeOver { follows: found.decode(task.clone()).head.scheduling.follows }
            }
        })
    }

    /// Applies [`KeyUntil::Deleted`] to a task that has a dead letter.
    async fn decide_for_failed(&self, task: &TaskId, stat: Stat) -> Result<ReusePlan, Error> {
        Ok(match Box::pin(supersede(self.client, self.layout, task, stat)).await? {
            FailedHolder::KeepsKey => ReusePlan::Keep,
            FailedHolder::Superseded(follows) => ReusePlan::TakeOver { follows },
            FailedHolder::Changed => ReusePlan::Reconsider,
        })
    }

    /// Returns the operations that replace a task, or `None` if the task has started.
    async fn replacement(
        &self,
        task: &TaskId,
        found: &Location,
    ) -> Result<Option<Vec<MultiOp>>, Error> {
        let &Duplicate { client, layout, payload, .. } = self;
        let first_attempt =
            |data| decode::<TaskHead>(data).ok().map(|(head, _)| head).filter(is_first_attempt);
        Ok(match found {
            // The znode stays, because a new one could have the version that a master expects.
            Location::Waiting(data, stat) => first_attempt(data).map(|old| {
                let data = Some(encode(&self.head_in(stat, &old), payload));
                vec![MultiOp::SetData { path: layout.task(task), data, version: stat.version }]
            }),
            Location::Assigned { worker, data, stat } => {
                let Some(old) = first_attempt(data).filter(|old| old.scheduling.offer) else {
                    return Ok(None);
                };
                let creator = layout.creator(client).await?;
                let (starts, version) = StartRecord::read(client, layout, worker).await?;
                if starts.covers(task, stat.czxid) {
                    return Ok(None);
                }

                let mut head = self.head.clone();
                head.scheduling.assignments = old.scheduling.assignments;
                // The check fails if the worker starts the offer in the meantime.
                let mut ops = vec![
                    MultiOp::Check { path: layout.assignments(worker), version },
                    MultiOp::delete(layout.assignment(worker, task), stat.version),
                ];
                ops.extend(creator.task_ops(layout.task(task), &head, payload));
                Some(ops)
            }
            Location::Done(..) | Location::Dead(..) => None,
        })
    }

    /// Returns the new header for an existing znode, from whose creation a delay counts.
    fn head_in(&self, stat: &Stat, old: &TaskHead) -> TaskHead {
        let delay = match self.head.scheduling.delay_ms {
            0 => 0,
            delay => delay
                .max(self.head.scheduling.not_before_ms.saturating_sub(stat.ctime).max(0) as u64),
        };
        let mut head = self.head.clone();
        head.scheduling.assignments = old.scheduling.assignments;
        head.scheduling.delay_ms = delay;
        head.scheduling.follows = old.scheduling.follows;
        head
    }
}

/// Returns `true` if no attempt of the task has ended in a way that counts, and none is running.
pub(crate) fn is_first_attempt(head: &TaskHead) -> bool {
    head.attempt == 1
        && head.options.links.forward().is_none()
        && head.scheduling.cancelled_run.is_none()
}
