//! Runs a failed task again under its own ID, and revives the tasks that failed because of it.
//!
//! Before a dependent fails, the dead letter of its input records a range of IDs that includes it.
//! A retry follows these ranges, and moves all the tasks that it finds back to the queue in one
//! multi. If they exceed a request, inputs are moved before their dependents.

use std::collections::{BTreeSet, VecDeque};

use futures::future::try_join_all;
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Outcome};

use crate::base::bulk::{max_batch_bytes, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::after_partial_write;
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::operations::clock::now;
use crate::tasks::operations::dead_letter::{DeadTask, read_dead};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{TaskId, create_task_ops};

/// The maximum number of dead letters that are read concurrently.
const MAX_IN_FLIGHT: usize = 64;

/// A task to revive if it has failed because of the input, or for any reason if there is none.
type Candidate = (CompactId, Option<CompactId>);

/// The tasks that one multi revives.
#[derive(Default)]
struct Batch {
    ops: Vec<MultiOp>,
    bytes: usize,
    members: BTreeSet<Candidate>,
    /// The first task, and the czxid of its dead letter.
    first: Option<(TaskId, i64)>,
    /// Each member that has failed dependents, and their range.
    ranges: Vec<(CompactId, [CompactId; 2])>,
    /// The candidates for which the multi has no room.
    rest: VecDeque<Candidate>,
}

/// One call to [`crate::TaskQueue::retry`].
pub(crate) struct Retry<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// A task that fails again during the call is revived only once per revival of its input.
    revived: BTreeSet<Candidate>,
    is_reply_lost: bool,
}

impl Retry<'_> {
    /// Retries `task`. Returns `false` if it has no dead letter.
    pub(crate) async fn run(
        client: &Client,
        layout: &Layout,
        task: &TaskId,
    ) -> Result<bool, Error> {
        let Some(task) = CompactId::of(task) else { return Ok(false) };
        let mut retry = Retry { client, layout, revived: BTreeSet::new(), is_reply_lost: false };
        let outcome = retry.revive_all(task).await;
        let has_revived = !retry.revived.is_empty();
        let outcome =
            outcome.map_err(|it| after_partial_write(it, has_revived || retry.is_reply_lost));
        outcome.map(|()| has_revived)
    }

    async fn revive_all(&mut self, task: CompactId) -> Result<(), Error> {
        let (mut todo, mut backoff) = (VecDeque::from([(task, None)]), Backoff::new());
        // The caller may have learned of the failure from another server.
        self.sync().await?;
        loop {
            let mut batch = self.plan(todo.clone()).await?;
            let Some(first) = batch.first.take() else { return Ok(()) };
            match self.client.multi(std::mem::take(&mut batch.ops)).await {
                Ok(_) => {}
                Err(error) if error.op_index().is_some() && is_conflict(&error) => {
                    // Creating a task fails in the same way if its parent has been deleted.
                    if backoff.attempts() > 0 {
                        retry_on_disconnect(self.client, || self.layout.prepare(self.client))
                            .await?;
                    }
                    backoff.wait().await;
                    continue;
                }
                Err(error) => {
                    self.is_reply_lost |= error.outcome() == Outcome::MaybeApplied;
                    backoff.retry_on_disconnect(self.client, error).await?;
                    self.sync().await?;
                    let letter = read_dead(self.client, self.layout, first.0).await?;
                    if letter.is_some_and(|letter| letter.stat.czxid == first.1) {
                        continue;
                    }
                }
            }
            // A member may have been revived before, and its dependents may have failed since.
            let inputs: BTreeSet<_> = batch.ranges.iter().map(|(input, _)| Some(*input)).collect();
            self.revived.retain(|(_, input)| !inputs.contains(input));
            self.revived.extend(batch.members);
            todo = batch.rest;
            // A dependent may have failed after its range was listed. From now on, none can.
            for (input, range) in batch.ranges {
                todo.extend(self.candidates(input, range).await?);
            }
        }
    }

    async fn sync(&self) -> Result<(), Error> {
        match retry_on_disconnect(self.client, || self.client.sync(self.layout.root())).await {
            Err(error) if !error.is(NoNode) => Err(error),
            _ => Ok(()),
        }
    }

    /// Collects `todo` and the tasks that have failed because of them, until a multi is full.
    async fn plan(&self, mut todo: VecDeque<Candidate>) -> Result<Batch, Error> {
        let mut batch = Batch::default();
        while !todo.is_empty() {
            let count = todo.len().min(window(self.client, MAX_IN_FLIGHT));
            let mut reads = Vec::with_capacity(count);
            for (task, _) in todo.range(..count) {
                reads.push(read_dead(self.client, self.layout, task.expand()));
            }
            for letter in try_join_all(reads).await? {
                let candidate @ (task, input) = todo[0];
                let is_new =
                    !self.revived.contains(&candidate) && !batch.members.contains(&candidate);
                let is_caused = |it: &DeadTask| input.is_none() || it.head.failed_input == input;
                // The retried task itself can be reached again if it has failed within a cycle.
                let is_first = batch.members.contains(&(task, None));
                if let Some(letter) = letter.filter(|it| is_new && !is_first && is_caused(it)) {
                    let ops = letter.retry_ops(self.layout, input.is_some(), now(self.client));
                    batch.bytes +=
                        ops.iter().map(|op| self.client.multi_op_size(op)).sum::<usize>();
                    if batch.first.is_some() && batch.bytes > max_batch_bytes(self.client) {
                        return Ok(Batch { rest: todo, ..batch });
                    }
                    batch.ops.extend(ops);
                    batch.members.insert(candidate);
                    batch.first.get_or_insert((letter.task, letter.stat.czxid));
                    if let Some(range) = letter.head.dependents {
                        batch.ranges.push((task, range));
                        todo.extend(self.candidates(task, range).await?);
                    }
                }
                todo.pop_front();
            }
        }
        Ok(batch)
    }

    /// Returns the tasks from `first` to `last` that may have failed because of `input`.
    async fn candidates(
        &self,
        input: CompactId,
        [first, last]: [CompactId; 2],
    ) -> Result<Vec<Candidate>, Error> {
        if is_planted(self.client, Failpoint::RetryAlone) {
            return Ok(Vec::new());
        }
        let mut tasks = vec![first];
        if first != last {
            let listing = Listing::ascending(self.layout.dead(), FULL_PAGE);
            let mut listing = listing.after(Some(&first.expand()));
            while tasks.last() < Some(&last)
                && let Some(page) = listing.next_ids(self.client).await?
            {
                tasks.extend(page.iter().filter_map(CompactId::of));
            }
        }
        tasks.retain(|task| *task <= last && !self.revived.contains(&(*task, Some(input))));
        Ok(tasks.into_iter().map(|task| (task, Some(input))).collect())
    }
}

impl DeadTask {
    /// Returns the operations that move a task from its dead letter back to the queue. A dependent
    /// that had returned an output waits for it again, whereas the retried task runs again.
    pub(crate) fn retry_ops(
        &self,
        layout: &Layout,
        is_dependent: bool,
        now_ms: i64,
    ) -> Vec<MultiOp> {
        let mut head = self.replay_head(now_ms);
        if let Some(task) = &self.head.task {
            if is_dependent || (self.head.failed_input.is_some() && task.scheduling.turn == 0) {
                // The task has not failed for reasons of its own, so its delay still applies.
                head = (**task).clone();
            }
            // Retention relies on submission times that ascend with the IDs.
            head.history.submitted = task.history.submitted;
            head.history.due = now_ms;
            (head.id, head.scheduling.turn) = (task.id.clone(), task.scheduling.turn);
        }
        let mut ops = vec![MultiOp::delete(layout.dead_letter(&self.task), self.stat.version)];
        ops.extend(create_task_ops(layout.task(&self.task), &head, &self.payload));
        ops
    }
}

fn is_conflict(error: &Error) -> bool {
    matches!(error.kind(), Protocol(NoNode | BadVersion))
}
