//! Handles a submission whose idempotence key already refers to a job.
//!
//! Nothing releases a key when its job starts or finishes. Instead, the next submission looks at
//! that job, and takes the key over if its lifetime has ended. Workers and masters therefore do no
//! extra work, and need not know about lifetimes.
//!
//! A takeover and a replacement both write the key in the state that was read. Of several
//! concurrent submissions, one succeeds and the others decide again. A key whose job is gone is
//! taken over.
//!
//! A cancelled job has finished in the eyes of a submitter, even while its handler is running. The
//! job that takes its key then *follows* it, and waits until that assignment has ended. A job
//! with `replace` follows any unfinished job whose key it takes.

use std::sync::OnceLock;

use bytes::Bytes;
use pinfold_client::{Client, Error, MultiOp, Stat};

use super::key::{GuardedKey, Key};
use super::supersession::{FailedHolder, supersede};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::{decode, encode};
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::model::options::key_policy::{HolderStage, KeyDecision, KeyPolicy, KeyUntil};
use crate::jobs::read::locate::{Location, Presence, locate, presence};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::mark::Sequel;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::{JobHead, JobId};

/// How a submission continues after it has found its key in use.
pub(super) enum Resolution {
    /// The submission returns this job.
    Existing(JobId),
    /// The key has been deleted in the meantime.
    Unused,
    /// The key's lifetime has ended. The new job must follow this job, if any.
    Expired(GuardedKey, Option<CompactId>),
    Replace(Replacement),
}

/// The replacement of a job that has not started.
pub(super) struct Replacement {
    pub(super) job: JobId,
    pub(super) key: GuardedKey,
    pub(super) ops: Vec<MultiOp>,
}

/// The job that has a key, and the ID of the submission that last wrote it.
pub(super) type Holder = (JobId, String);

/// A [`KeyDecision`], with what the submission needs to carry it out.
pub(super) enum ReusePlan {
    Keep,
    Replace(Vec<MultiOp>),
    TakeOver {
        follows: Option<CompactId>,
    },
    /// The key's job has changed while it was examined.
    Reconsider,
}

/// A submitted job whose key is in use.
#[derive(Clone, Copy)]
pub(super) struct Duplicate<'a> {
    pub(super) client: &'a Client,
    pub(super) layout: &'a Layout,
    pub(super) head: &'a JobHead,
    pub(super) payload: &'a Bytes,
    pub(super) policy: KeyPolicy,
}

impl Duplicate<'_> {
    /// Reads the key and its job, and decides how to continue. `first` keeps the holder that the
    /// submission saw first.
    pub(super) async fn resolve(self, first: &OnceLock<Holder>) -> Result<Resolution, Error> {
        let Duplicate { client, layout, head, .. } = self;
        loop {
            let Some((key, job)) = Key::read_with_job(client, layout, &head.options.key).await?
            else {
                return Ok(Resolution::Unused);
            };
            if self.policy.replaces
                && let Some(job) = &job
            {
                let (first_job, id) = first.get_or_init(|| (job.clone(), key.id().to_owned()));
                // Another replacement has won during this call, which counts as the earlier one.
                // Otherwise a distant submitter could lose to a nearby one for ever.
                if first_job == job && id != key.id() {
                    return Ok(Resolution::Existing(job.clone()));
                }
            }

            // A guard fails if the key has changed since it was read, so the loop reads it again.
            let resolution = match job {
                None => key.guard(client, layout).await?.map(|key| Resolution::Expired(key, None)),
                Some(job) => match self.decide(&job).await? {
                    ReusePlan::Keep => Some(Resolution::Existing(job)),
                    ReusePlan::Reconsider => None,
                    ReusePlan::Replace(mut ops) => key.guard(client, layout).await?.map(|key| {
                        ops.extend(key.transfer_ops(&head.id, &job));
                        Resolution::Replace(Replacement { job, key, ops })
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

    /// Applies the policy to the key's job.
    pub(super) async fn decide(&self, job: &JobId) -> Result<ReusePlan, Error> {
        let &Duplicate { client, layout, policy, .. } = self;
        if self.head.options.has_ambiguous_key()
            && let Some(Some(found)) = none_if_unreadable(locate(client, layout, job).await)?
            && !found.is_deleted(job)
        {
            self.head.options.check_key_holder(found.decode(job.clone()).task())?;
        }

        // The default policy only needs the record of a job that has failed.
        if policy == KeyPolicy::default() {
            return Ok(match presence(client, layout, job).await? {
                // The handler of a deleted job may still be running.
                Presence::Gone if !is_planted(client, Failpoint::TrustDanglingKey) => {
                    ReusePlan::TakeOver { follows: CompactId::of(job) }
                }
                Presence::Repeatable => ReusePlan::TakeOver { follows: CompactId::of(job) },
                Presence::Dead(stat) => self.decide_for_failed(job, stat).await?,
                _ => ReusePlan::Keep,
            });
        }

        let Some(found) = locate(client, layout, job).await? else {
            return Ok(ReusePlan::TakeOver { follows: None });
        };
        let replacement = self.replacement(job, &found).await?;
        let marked = found.marked(job);
        let is_repeatable = marked.as_ref().is_some_and(|marked| marked.head.history.repeatable);
        let sequel = marked.map(|marked| marked.mark.sequel);
        let decision = match (&replacement, &found, sequel) {
            (Some(_), ..) => policy.decide(HolderStage::Unstarted),
            (_, _, Some(Sequel::Forget | Sequel::Purge)) => KeyDecision::TakeOver,
            (_, _, Some(Sequel::Letter)) if is_repeatable => KeyDecision::TakeOver,
            (_, Location::Done(..) | Location::Dead(..), _) | (_, _, Some(Sequel::Letter)) => {
                policy.decide(HolderStage::Finished)
            }
            _ => policy.decide(HolderStage::Started),
        };

        Ok(match decision {
            KeyDecision::Keep => match found {
                Location::Dead(_, stat) => self.decide_for_failed(job, stat).await?,
                _ => ReusePlan::Keep,
            },
            KeyDecision::Replace => ReusePlan::Replace(replacement.unwrap_or_default()),
            KeyDecision::TakeOver if policy.until == KeyUntil::Started && !policy.replaces => {
                ReusePlan::TakeOver { follows: None }
            }
            KeyDecision::TakeOver
                if matches!(found, Location::Waiting(..) | Location::Assigned { .. }) =>
            {
                ReusePlan::TakeOver { follows: CompactId::of(job) }
            }
            // The holder may have been cancelled while it still followed another job.
            KeyDecision::TakeOver => {
                ReusePlan::TakeOver { follows: found.decode(job.clone()).head.scheduling.follows }
            }
        })
    }

    /// Applies [`KeyUntil::Deleted`] to a job that has a dead letter.
    async fn decide_for_failed(&self, job: &JobId, stat: Stat) -> Result<ReusePlan, Error> {
        Ok(match Box::pin(supersede(self.client, self.layout, job, stat)).await? {
            FailedHolder::KeepsKey => ReusePlan::Keep,
            FailedHolder::Superseded(follows) => ReusePlan::TakeOver { follows },
            FailedHolder::Changed => ReusePlan::Reconsider,
        })
    }

    /// Returns the operations that replace a job, or `None` if the job has started.
    async fn replacement(
        &self,
        job: &JobId,
        found: &Location,
    ) -> Result<Option<Vec<MultiOp>>, Error> {
        let &Duplicate { client, layout, payload, .. } = self;
        let first_attempt =
            |data| decode::<JobHead>(data).ok().map(|(head, _)| head).filter(is_first_attempt);
        Ok(match found {
            // The znode stays, because a new one could have the version that a master expects.
            Location::Waiting(data, stat) => first_attempt(data).map(|old| {
                let data = Some(encode(&self.head_in(stat, &old), payload));
                vec![MultiOp::SetData { path: layout.job(job), data, version: stat.version }]
            }),
            Location::Assigned { worker, data, stat } => {
                let Some(old) = first_attempt(data).filter(|old| old.scheduling.offer) else {
                    return Ok(None);
                };
                let creator = layout.creator(client).await?;
                let (starts, version) = StartRecord::read(client, layout, worker).await?;
                if starts.covers(job, stat.czxid) {
                    return Ok(None);
                }

                let mut head = self.head.clone();
                head.scheduling.assignments = old.scheduling.assignments;
                // The check fails if the worker starts the offer in the meantime.
                let mut ops = vec![
                    MultiOp::Check { path: layout.assignments(worker), version },
                    MultiOp::delete(layout.assignment(worker, job), stat.version),
                ];
                ops.extend(creator.job_ops(layout.job(job), &head, payload));
                Some(ops)
            }
            Location::Done(..) | Location::Dead(..) => None,
        })
    }

    /// Returns the new header for an existing znode, from whose creation a delay counts.
    fn head_in(&self, stat: &Stat, old: &JobHead) -> JobHead {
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

/// Returns `true` if no attempt of the job has ended in a way that counts, and none is running.
pub(crate) fn is_first_attempt(head: &JobHead) -> bool {
    head.attempt == 1
        && head.options.links.forward().is_none()
        && head.scheduling.cancelled_run.is_none()
}
