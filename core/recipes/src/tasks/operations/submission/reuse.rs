//! Handles a submission whose idempotence key already refers to a task.
//!
//! Nothing releases a key when its task starts or finishes. Instead, the next submission looks at
//! that task, and takes the key over if its lifetime has ended. Workers and masters therefore do no
//! extra work, and need not know about lifetimes.
//!
//! A takeover and a replacement both write the key's znode at the version that was read. Of several
//! concurrent submissions, one succeeds and the others decide again.

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Stat};

use super::key::{Key, holder_of};
use crate::base::payload::{decode, encode};
use crate::tasks::layout::Layout;
use crate::tasks::model::options::key_policy::{HolderStage, KeyDecision, KeyPolicy};
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::{IdHead, TaskHead, TaskId, create_task_ops};

/// How a submission continues after it has found its key in use.
pub(super) enum Resolution {
    /// The submission returns this task.
    Existing(TaskId),
    /// The key has been deleted in the meantime.
    Unused,
    /// The key's lifetime has ended. Its znode has this version.
    Expired(i32),
    /// These operations replace the task.
    Replace(TaskId, Vec<MultiOp>),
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
    /// Reads the key and its task, and decides how to continue.
    pub(super) async fn resolve(&self) -> Result<Resolution, Error> {
        let &Duplicate { client, layout, head, policy, .. } = self;
        let key = Key { path: layout.key(&head.options.key), id: head.id.clone() };
        let Some((task, version)) = holder_of(client, layout, &key.path).await? else {
            return Ok(Resolution::Unused);
        };
        if policy == KeyPolicy::default() {
            return Ok(Resolution::Existing(task));
        }
        let Some(found) = locate(client, layout, &task).await? else {
            return Ok(Resolution::Expired(version));
        };
        let (Location::Waiting(data, _)
        | Location::Assigned { data, .. }
        | Location::Done(data, _)
        | Location::Dead(data, _)) = &found;
        // This submission has written the task itself, and the reply was lost.
        if decode::<IdHead>(data).is_ok_and(|(stored, _)| stored.id == head.id) {
            return Ok(Resolution::Existing(task));
        }
        let replacement = self.replacement(&task, &found).await?;
        let stage = match (&replacement, &found) {
            (Some(_), _) => HolderStage::Unstarted,
            (None, Location::Done(..) | Location::Dead(..)) => HolderStage::Finished,
            (None, _) => HolderStage::Started,
        };
        Ok(match policy.decide(stage) {
            KeyDecision::Keep => Resolution::Existing(task),
            KeyDecision::TakeOver => Resolution::Expired(version),
            KeyDecision::Replace => {
                let update = key.update_op(task.as_str(), version);
                Resolution::Replace(
                    task,
                    replacement.into_iter().flatten().chain([update]).collect(),
                )
            }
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
                let data = Some(encode(&self.head_in(stat, old.scheduling.turn), payload));
                vec![MultiOp::SetData { path: layout.task(task), data, version: stat.version }]
            }),
            Location::Assigned { worker, data, stat } => {
                let Some(old) = first_attempt(data).filter(|old| old.scheduling.offer) else {
                    return Ok(None);
                };
                let (starts, version) = StartRecord::read(client, layout, worker).await?;
                (!starts.covers(task, stat.czxid)).then(|| {
                    let mut head = self.head.clone();
                    head.scheduling.turn = old.scheduling.turn;
                    let mut ops = vec![
                        MultiOp::Check { path: layout.assignments(worker), version },
                        MultiOp::delete(layout.assignment(worker, task), stat.version),
                    ];
                    ops.extend(create_task_ops(layout.task(task), &head, payload));
                    ops
                })
            }
            Location::Done(..) | Location::Dead(..) => None,
        })
    }

    /// Returns the new header for an existing znode, from whose creation a delay counts.
    fn head_in(&self, stat: &Stat, turn: u32) -> TaskHead {
        let delay = match self.head.scheduling.delay {
            0 => 0,
            delay => {
                delay.max(self.head.scheduling.not_before.saturating_sub(stat.ctime).max(0) as u64)
            }
        };
        let mut head = self.head.clone();
        (head.scheduling.turn, head.scheduling.delay) = (turn, delay);
        head
    }
}

/// Returns `true` if no attempt of the task has ended in a way that counts.
pub(crate) fn is_first_attempt(head: &TaskHead) -> bool {
    head.attempt == 1 && head.options.links.forward().is_none()
}

/// Returns `true` if a multi failed because a znode has changed since it was read.
pub(super) fn is_outdated(error: &Error) -> bool {
    error.op_index().is_some() && matches!(error.kind(), Protocol(NoNode | BadVersion))
}
