//! Reads the records of the waiting tasks into the dispatcher's backlog.

use bytes::Bytes;
use futures::future::{Either, TryFutureExt, join_all};
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Error, MultiOp, Stat, Watch};
use tokio::time::Instant;

use super::roles::ClaimRole;
use super::{CACHE_BYTES, Dispatcher};
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::tasks::dead_letter::unreadable_letter_op;
use crate::tasks::key_limit::KeyLimit;
use crate::tasks::master::backlog::{Expired, decode_ready};
use crate::tasks::record::TaskId;
use crate::tasks::settlement::{commit_settlement, expire_waiting_task};
use crate::tasks::worker::needs::can_run;

/// The number of claimable tasks to read before picking one. The dispatcher reads fewer tasks if
/// their total size exceeds `LOOKAHEAD_BYTES`. Note that it only compares the priorities of the
/// tasks that it has read.
const LOOKAHEAD: usize = 1_024;
const LOOKAHEAD_BYTES: usize = 64 << 20;

impl Dispatcher {
    /// Expires overdue tasks, then reads enough waiting tasks to claim them in priority order.
    ///
    /// If a worker can run none of the tasks, the whole queue must be read. One pass reads only
    /// twice the lookahead, so that the other workers are served in the meantime.
    pub(super) async fn read_ahead(&mut self) -> Result<(), Error> {
        let mut read_count = 0;
        loop {
            for expired in self.backlog.tick(Instant::now()) {
                let Expired { task, generation, version } = &expired;
                match expire_waiting_task(&self.client, &self.layout, None, (task, *version)).await
                {
                    Ok(()) => self.backlog.on_task_read(task, *generation, None, Instant::now()),
                    Err(error) if classify(&error) == ErrorClass::Rejected => {
                        tracing::warn!(%error, %task, "cannot expire an overdue task; retrying");
                    }
                    Err(error) => return Err(error),
                }
            }
            let (needs_more, may_read) =
                (self.needs_more_tasks(), read_count < 2 * self.lookahead());
            let unread = if needs_more && may_read { CACHE_BYTES } else { 0 };
            let wanted = self.backlog.next_reads(unread);
            if wanted.is_empty() {
                self.has_more_to_read = needs_more && !may_read;
                return Ok(());
            }
            read_count += wanted.len();
            let reads: Vec<_> = wanted
                .into_iter()
                .map(|(task, generation)| (self.read_task(&task), task, generation))
                .map(|(pending, task, generation)| async move { (task, generation, pending.await) })
                .collect();
            // Wait for the whole batch before sending further requests.
            let mut failure = None;
            for (task, generation, outcome) in join_all(reads).await {
                match none_if_missing(outcome) {
                    Ok(None) => self.on_task_read(&task, generation, None).await?,
                    Ok(Some((data, stat, watch))) => {
                        if let (Some(watches), Some(watch)) = (&mut self.watches, watch) {
                            watches.add_hinted(watch);
                        }
                        self.on_task_read(&task, generation, Some((data, stat))).await?;
                    }
                    // A scout that skipped the task would hide it from the standbys.
                    Err(error) if error.is(NoAuth) && self.role.scout().is_none() => {
                        tracing::warn!(%error, %task, "no permission to read a task; skipping it");
                        self.backlog.on_task_read(&task, generation, None, Instant::now());
                    }
                    Err(error) => failure = Some(error),
                }
            }
            if let Some(error) = failure {
                return Err(error);
            }
        }
    }

    /// Returns the number of claimable tasks to read before picking one.
    fn lookahead(&self) -> usize {
        (LOOKAHEAD_BYTES / self.backlog.average_size().max(1)).clamp(1, LOOKAHEAD)
    }

    /// Returns `true` if a waiting worker can run too few of the tasks that have been read.
    fn needs_more_tasks(&self) -> bool {
        let ahead = self.lookahead();
        let local = self
            .requests
            .iter()
            .filter(|request| !request.reply.is_closed())
            .map(|request| &request.abilities);
        let remote = self.role.scout().into_iter().flat_map(|scout| scout.planner.abilities());
        local
            .chain(remote)
            .any(|abilities| self.backlog.count(|needs| can_run(abilities, needs)) < ahead)
    }

    /// Reads a task. A standby does not watch the queue, so it sets a watch on the task.
    fn read_task(
        &self,
        task: &TaskId,
    ) -> impl Future<Output = Result<(Bytes, Stat, Option<Watch>), Error>> + Send + use<> {
        let path = self.layout.task(task);
        match self.role {
            ClaimRole::Standby(_) => Either::Left(
                self.client
                    .get_watch(&path)
                    .map_ok(|(data, stat, watch)| (data, stat, Some(watch))),
            ),
            _ => Either::Right(self.client.get(&path).map_ok(|(data, stat)| (data, stat, None))),
        }
    }

    async fn on_task_read(
        &mut self,
        task: &TaskId,
        generation: u64,
        found: Option<(Bytes, Stat)>,
    ) -> Result<(), Error> {
        let (client, layout) = (&self.client, &self.layout);
        let mut known = None;
        if let Some((data, stat)) = found {
            match decode_ready(client, task, generation, &data, &stat) {
                Ok(ready) => {
                    if !self.has_warned_of_limit && KeyLimit::find(&ready.head.needs).is_some() {
                        self.has_warned_of_limit = true;
                        tracing::warn!(
                            %task,
                            root = layout.root(),
                            "tasks with a limit cannot be claimed; they wait for a master to \
                             assign them to a worker"
                        );
                    }
                    known = Some(ready);
                }
                Err(reason) => {
                    let delete = MultiOp::Delete { path: layout.task(task), version: stat.version };
                    let dead = unreadable_letter_op(client, layout, task, &data, reason);
                    match commit_settlement(client, layout, task, vec![delete, dead]).await {
                        Err(error) if classify(&error) != ErrorClass::Rejected => {
                            return Err(error);
                        }
                        Err(error) => {
                            tracing::warn!(%error, %task, "cannot dead-letter an invalid task");
                        }
                        Ok(_) => {}
                    }
                }
            }
        }
        self.backlog.on_task_read(task, generation, known, Instant::now());
        Ok(())
    }
}
