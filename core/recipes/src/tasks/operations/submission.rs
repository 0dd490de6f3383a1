//! Task submission with pipelined creates and recovery from lost replies.
//!
//! Every task carries a unique submission ID. If a reply is lost, the client searches the queue for
//! that ID, in a new session if necessary. It sends the task again only if it can prove that the
//! task was never created (see `checkpoint`). Otherwise it reports that the outcome is unknown.

mod admission;
mod checkpoint;
mod key;
mod numbering;
mod reuse;
mod search;
mod sequencer;

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;

use bytes::Bytes;
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorCode::{BadVersion, ConnectionLoss, NoNode, NodeExists, SessionExpired};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp, MultiResult, Outcome};

use crate::base::bulk::{read_each, window};
use crate::base::payload::{check_size_limit, encode, max_payload};
use crate::base::retry::Backoff;
use crate::base::session::{
    ErrorClass, classify, has_ended, invalid_argument, session_ended_error, unique_id,
};
use crate::base::znode::create_persistent_op;
use crate::tasks::layout::Layout;
use crate::tasks::model::options::key_policy::KeyPolicy;
use crate::tasks::operations::settlement::is_conflict_at;
use crate::tasks::record::{TaskHead, TaskId};
pub(crate) use admission::Admission;
use admission::explain_refusal;
use checkpoint::Checkpoint;
pub(crate) use key::{Key, check_distinct_keys, task_of};
use numbering::{LAST_SEQUENCE, numbers_exhausted};
pub(crate) use reuse::is_first_attempt;
use reuse::{Duplicate, Resolution, is_outdated};
pub(crate) use search::find;
use search::{Scan, scan};
pub(crate) use sequencer::Sequencer;
use sequencer::open_queue;

/// The maximum number of creates in flight.
const MAX_IN_FLIGHT: usize = 1_024;
/// The limit on payload bytes in flight. The last task that is sent may exceed it.
const MAX_BYTES_IN_FLIGHT: usize = 8 << 20;

/// A create in flight.
type PendingCreate = Pin<Box<dyn Future<Output = (SentTask, Result<TaskId, Error>)> + Send>>;

/// A task whose create request has been sent.
#[derive(Clone, Copy, Debug)]
struct SentTask {
    /// The position of the task in the batch.
    index: usize,
    /// A lower bound on the number that the task received.
    floor: u64,
}

/// The state of one batch of tasks that is being submitted.
pub(crate) struct Submission<'a> {
    client: Client,
    layout: &'a Layout,
    sequencer: &'a Sequencer,
    /// The header and payload of each task. The header contains the submission ID.
    items: Vec<(TaskHead, Bytes)>,
    tasks: Vec<Option<TaskId>>,
    /// The indices of the tasks that still have to be sent.
    todo: BTreeSet<usize>,
    /// How many of the tasks in `todo` the queue's quota has room for, as far as it is known.
    admitted: usize,
    /// The limit on the backlog. It is 0 if there is none, and once the batch has been admitted.
    max_waiting: u64,
    /// The tasks whose reply was lost.
    lost: Vec<SentTask>,
    /// The indices of the tasks whose idempotence key already exists.
    duplicate_keys: Vec<usize>,
    /// The key policy of each task. If it is empty, all tasks have the default policy.
    policies: Vec<KeyPolicy>,
    /// The tasks that take over an existing key, each with the version of the key's znode.
    takeovers: BTreeMap<usize, i32>,
    /// A checkpoint that precedes the latest creates.
    checkpoint: Checkpoint,
    /// The checkpoint after which a create found its parent znode missing, if one did.
    refuted: Option<Checkpoint>,
    /// The client of the session in which the latest creates were sent.
    sender: Client,
    /// The highest allowed sequence number.
    last: u64,
    /// Whether this submission is known to have created a task, or may have replaced one.
    has_created: bool,
}

impl<'a> Submission<'a> {
    pub(crate) fn new(
        (client, layout): (&Client, &'a Layout),
        sequencer: &'a Sequencer,
        mut items: Vec<(TaskHead, Bytes)>,
    ) -> Result<Submission<'a>, Error> {
        // All tasks in the batch share this prefix. The index makes each submission ID unique.
        let guid = unique_id(client);
        let count = items.len();
        for (index, (head, payload)) in items.iter_mut().enumerate() {
            check_payload_of_batch(layout, (index, count), payload, max_payload(client))?;
            head.id = format!("{guid}-{index}");
            // If the servers' time is unknown, readers use the creation time of the task's znode.
            head.history.submitted = client.server_ms().unwrap_or(0);
        }
        Ok(Submission {
            client: client.clone(),
            layout,
            sequencer,
            tasks: vec![None; items.len()],
            todo: (0..items.len()).collect(),
            items,
            admitted: 0,
            max_waiting: 0,
            lost: Vec::new(),
            duplicate_keys: Vec::new(),
            policies: Vec::new(),
            takeovers: BTreeMap::new(),
            checkpoint: Checkpoint::default(),
            refuted: None,
            sender: client.clone(),
            last: LAST_SEQUENCE,
            has_created: false,
        })
    }

    /// Refuses the whole batch if more than `max_waiting` tasks would be waiting. 0 is no limit.
    pub(crate) fn with_max_waiting(self, max_waiting: u64) -> Submission<'a> {
        Submission { max_waiting, ..self }
    }

    /// Sets what happens to each task if its idempotence key exists.
    pub(crate) fn with_key_policies(self, policies: Vec<KeyPolicy>) -> Submission<'a> {
        Submission { policies, ..self }
    }

    /// Submits the batch and returns the task IDs in the order of the payloads.
    pub(crate) async fn run(mut self) -> Result<Vec<TaskId>, Error> {
        match self.submit_all().await {
            Ok(()) => Ok(self.tasks.into_iter().flatten().collect()),
            Err(error) if self.has_created || !self.lost.is_empty() => {
                Err(error.with_outcome(Outcome::MaybeApplied))
            }
            Err(error) => Err(error),
        }
    }

    async fn submit_all(&mut self) -> Result<(), Error> {
        let mut backoff = Backoff::new();
        loop {
            // Lost replies come first, because they determine which tasks must be sent again.
            let step = if !self.lost.is_empty() {
                match self.search().await {
                    Ok(Some(reason)) => return Err(self.unknown_outcome_error(reason)),
                    searched => searched.map(drop),
                }
            } else if !self.todo.is_empty() {
                self.send().await
            } else if !self.duplicate_keys.is_empty() {
                self.resolve_keys().await
            } else {
                return Ok(());
            };
            if let Err(error) = step {
                backoff.retry_in_any_session(&mut self.client, error).await?;
            }
        }
    }

    /// Sends the pending tasks that are admitted until a create fails, and waits for all replies.
    async fn send(&mut self) -> Result<(), Error> {
        let sequencer = self.sequencer;
        let (mut turn, checkpoint) =
            sequencer.take_turn(&self.client, self.layout, self.refuted).await?;
        if has_ended(self.client.state()) {
            return Err(session_ended_error(self.client.state()));
        }
        if checkpoint.numbering().is_exhausted(sequencer.floor(&checkpoint), self.last) {
            // The server may have widened the counter since the checkpoint, so read it once more.
            return match self.refuted.replace(checkpoint) {
                None => Ok(()),
                Some(_) => Err(numbers_exhausted(self.layout)),
            };
        }
        if let Err(refusal) = self.admit(&mut turn.admission).await {
            turn.record_error(&refusal);
            drop(turn);
            return self.set_aside_duplicates(refusal).await;
        }
        (self.checkpoint, self.refuted, self.sender) = (checkpoint, None, self.client.clone());
        // These reads are pipelined ahead of the creates, so they add no round trip.
        let refresh =
            sequencer.claim_refresh().then(|| Checkpoint::read(&self.client, self.layout));
        let (mut creating, mut bytes) = (FuturesUnordered::new(), 0);
        self.fill_window(&creating, &mut bytes);
        drop(turn);
        if let Some(refresh) = refresh
            && let Ok(newer) = refresh.await
        {
            sequencer.store(newer);
            // The floors of the tasks in flight are only valid for the same `tasks` znode.
            if newer.tasks.czxid == checkpoint.tasks.czxid {
                self.checkpoint = newer;
            }
        }
        let mut outcome = Ok(());
        while let Some((sent, reply)) = creating.next().await {
            bytes -= self.items[sent.index].1.len();
            outcome = outcome.and(self.handle_reply(sent, reply));
            // Later tasks must not overtake a task that has to be sent again.
            if outcome.is_ok() && self.refuted.is_none() {
                self.fill_window(&creating, &mut bytes);
            }
        }
        outcome
    }

    /// Finds out how many of the pending tasks may be sent. Fails if none may.
    async fn admit(&mut self, admission: &mut Admission) -> Result<(), Error> {
        let queue = (&self.client, self.layout);
        admission.admit_to_backlog(queue, self.todo.len() as u64, self.max_waiting).await?;
        self.max_waiting = 0;
        self.admitted = admission.admit_to_quota(queue, self.pending_tasks()).await?;
        Ok(())
    }

    fn pending_tasks(&self) -> impl Iterator<Item = &(TaskHead, Bytes)> + Send {
        self.todo.iter().map(|index| &self.items[*index])
    }

    /// Sets aside the pending tasks whose idempotence key exists, because they need no room.
    /// Returns `refusal` if there are none.
    async fn set_aside_duplicates(&mut self, refusal: Error) -> Result<(), Error> {
        if classify(&refusal) != ErrorClass::Rejected {
            return Err(refusal);
        }
        let key = |index: &usize| &self.items[*index].0.options.key;
        let may_exist =
            |index: &&usize| !key(index).is_empty() && !self.takeovers.contains_key(index);
        let keyed: Vec<usize> = self.todo.iter().filter(may_exist).copied().collect();
        let paths = keyed.iter().map(|index| self.layout.key(key(index))).collect();
        let stats = read_each(&self.client, paths, Client::exists).await?;
        let mut outcome = Err(refusal);
        for (index, _) in keyed.into_iter().zip(stats).filter(|(_, stat)| stat.flatten().is_some())
        {
            self.todo.remove(&index);
            self.duplicate_keys.push(index);
            outcome = Ok(());
        }
        outcome
    }

    /// Sends admitted tasks until the limits on creates and `bytes` in flight are reached.
    fn fill_window(&mut self, creating: &FuturesUnordered<PendingCreate>, bytes: &mut usize) {
        while creating.len() < window(&self.client, MAX_IN_FLIGHT)
            && *bytes < MAX_BYTES_IN_FLIGHT
            && self.admitted > 0
            && let Some(index) = self.todo.pop_first()
        {
            self.admitted -= 1;
            *bytes += self.items[index].1.len();
            creating.push(self.create(index));
        }
    }

    fn handle_reply(&mut self, sent: SentTask, reply: Result<TaskId, Error>) -> Result<(), Error> {
        match reply {
            Ok(task) => self.record_created(sent.index, task),
            Err(error) if may_have_applied(&error) => {
                self.lost.push(sent);
                return Err(error);
            }
            // The key has changed since it was read for a takeover.
            Err(error) if self.takeovers.contains_key(&sent.index) && is_conflict_at(&error, 0) => {
                self.duplicate_keys.push(sent.index);
            }
            Err(error) if error.is(NoNode) => {
                self.todo.insert(sent.index);
                self.refuted = Some(self.checkpoint);
            }
            Err(error) if error.is(NodeExists) && error.op_index() == Some(0) => {
                self.duplicate_keys.push(sent.index);
            }
            Err(error) => {
                self.todo.insert(sent.index);
                return Err(explain_refusal(error, self.layout));
            }
        }
        Ok(())
    }

    /// Creates the task at `index`. The request is sent before this method returns, which preserves
    /// the order of the batch.
    fn create(&self, index: usize) -> PendingCreate {
        let (head, payload) = &self.items[index];
        let (client, layout) = (self.client.clone(), self.layout.clone());
        let (numbering, last) = (self.checkpoint.numbering(), self.last);
        let is_exhausted = move |task: &TaskId| numbering.is_exhausted(task.sequence(), last);
        let path = numbering.new_task_path(&layout);
        let sent = SentTask { index, floor: self.sequencer.floor(&self.checkpoint) };
        if head.options.key.is_empty() {
            let mode = CreateMode::PersistentSequential;
            let pending = client.create(&path, encode(head, payload), mode, &Acl::client_default());
            return Box::pin(async move {
                let created = async {
                    let task = task_id_from_path(&pending.await?.path)?;
                    check_number(&client, &layout, task, is_exhausted, None).await
                };
                (sent, created.await)
            });
        }
        let key = Key { path: layout.key(&head.options.key), id: head.id.clone() };
        let task = new_task_op(path, head, payload);
        let claim = match self.takeovers.get(&index) {
            Some(version) => key.update_op("", *version),
            None => create_persistent_op(key.path.clone(), key.record("")),
        };
        let (pending, version) = (client.multi(vec![claim, task]), self.key_version(index));
        Box::pin(async move {
            let created = async {
                let task = created_task(pending.await?.get(1))?;
                let own_key = Some((key.path.as_str(), version));
                let task = check_number(&client, &layout, task, is_exhausted, own_key).await?;
                key.complete(&client, &task, version).await;
                Ok(task)
            };
            (sent, created.await)
        })
    }

    /// Returns the version that a task's key has once the task has been created.
    fn key_version(&self, index: usize) -> i32 {
        self.takeovers.get(&index).map_or(0, |version| version.wrapping_add(1))
    }

    fn record_created(&mut self, index: usize, task: TaskId) {
        self.has_created = true;
        self.sequencer.record(&self.checkpoint, &task);
        self.tasks[index] = Some(task);
    }

    /// Searches for the tasks whose reply was lost, and queues those that were never created to be
    /// sent again. If the fate of a task cannot be determined, this method returns the reason.
    async fn search(&mut self) -> Result<Option<&'static str>, Error> {
        let (client, layout) = (self.client.clone(), self.layout);
        let (synced, parent) = (client.sync(layout.root()), client.exists(&layout.tasks()));
        synced.await?;
        let parent = parent.await?.unwrap_or_default();
        let sent_floor = self.lost.iter().map(|sent| sent.floor).min().unwrap_or_default();
        let floor = match parent.czxid == self.checkpoint.tasks.czxid {
            true => sent_floor.max(self.checkpoint.next_number()),
            false => 0,
        };
        let ids = self.lost.iter().map(|sent| self.items[sent.index].0.id.clone()).collect();
        let Scan { mut found, seen } = scan(&client, layout, ids, floor).await?;
        for sent in std::mem::take(&mut self.lost) {
            let head = &self.items[sent.index].0;
            let Some(task) = found.remove(&head.id) else {
                self.lost.push(sent);
                continue;
            };
            if !head.options.key.is_empty() {
                let key = Key { path: layout.key(&head.options.key), id: head.id.clone() };
                key.complete(&client, &task, self.key_version(sent.index)).await;
            }
            self.record_created(sent.index, task);
        }
        if self.lost.is_empty() {
            return Ok(None);
        }
        // The client gives up on a session by its own clock, so a stalled server may still apply a
        // request of that session. Only a key prevents a duplicate in that case.
        let has_key = |sent: &SentTask| !self.items[sent.index].0.options.key.is_empty();
        if client != self.sender && !self.lost.iter().all(has_key) {
            return Ok(Some("the request may still arrive from the expired session"));
        }
        // The tasks were never created if every number that they could have received belongs to
        // another task, or if no task that finished since the checkpoint has been deleted.
        let numbers = floor..self.checkpoint.numbering().next_number(&parent);
        let taken = seen.iter().filter(|task| numbers.contains(&task.sequence())).count();
        let is_every_number_taken = taken as u64 == numbers.end.saturating_sub(numbers.start);
        if !is_every_number_taken
            && !self.checkpoint.are_later_records_kept(&client, layout).await?
        {
            return Ok(Some("it may already have finished and been deleted"));
        }
        self.todo.extend(self.lost.drain(..).map(|sent| sent.index));
        Ok(None)
    }

    fn unknown_outcome_error(&self, reason: &str) -> Error {
        let message =
            format!("the reply to a submit was lost and the task cannot be found; {reason}");
        Error::new(ConnectionLoss, message).with_path(self.layout.tasks())
    }

    /// Applies the policy of each task whose idempotence key was already taken.
    async fn resolve_keys(&mut self) -> Result<(), Error> {
        while let Some(index) = self.duplicate_keys.last().copied() {
            let (client, layout, (head, payload)) = (&self.client, self.layout, &self.items[index]);
            let policy = self.policies.get(index).copied().unwrap_or_default();
            self.takeovers.remove(&index);
            match (Duplicate { client, layout, head, payload, policy }).resolve().await? {
                Resolution::Existing(task) => self.tasks[index] = Some(task),
                Resolution::Unused => _ = self.todo.insert(index),
                Resolution::Expired(version) => {
                    self.takeovers.insert(index, version);
                    self.todo.insert(index);
                }
                Resolution::Replace(task, ops) => match client.multi(ops).await {
                    Ok(_) => (self.tasks[index], self.has_created) = (Some(task), true),
                    Err(error) if is_outdated(&error) => continue,
                    Err(error) => {
                        self.has_created |= may_have_applied(&error);
                        return Err(error);
                    }
                },
            }
            self.duplicate_keys.pop();
        }
        Ok(())
    }
}

/// Returns `INVALID_ARGUMENT` if the payload at `index` among `count` exceeds `limit` bytes.
pub(crate) fn check_payload_of_batch(
    layout: &Layout,
    (index, count): (usize, usize),
    payload: &[u8],
    limit: usize,
) -> Result<(), Error> {
    let checked = match count {
        1 => check_size_limit("the payload", payload, limit),
        _ => check_size_limit(format_args!("payload {} of {count}", index + 1), payload, limit),
    };
    checked.map_err(|error| error.with_path(layout.tasks()))
}

/// Returns `true` if a create that failed with `error` may have been applied.
///
/// Closing the client also fails the requests in flight. In contrast, a session only expires while
/// it has no requests in flight, because those fail when the connection is lost.
fn may_have_applied(error: &Error) -> bool {
    error.outcome() == Outcome::MaybeApplied
        || (classify(error) == ErrorClass::Session && !error.is(SessionExpired))
}

/// Checks the number of `task`, and returns the task.
///
/// If the number is too high, this function deletes the task and its idempotence key, and returns
/// an error. The exception is a task that has already been assigned, which is kept and returned.
async fn check_number(
    client: &Client,
    layout: &Layout,
    task: TaskId,
    is_exhausted: impl Fn(&TaskId) -> bool,
    key: Option<(&str, i32)>,
) -> Result<TaskId, Error> {
    if !is_exhausted(&task) {
        return Ok(task);
    }
    let mut ops = vec![MultiOp::delete(layout.task(&task), 0)];
    ops.extend(key.map(|(path, version)| MultiOp::delete(path.to_owned(), version)));
    match client.multi(ops).await {
        Ok(_) => Err(numbers_exhausted(layout)),
        Err(error) if matches!(error.kind(), Protocol(NoNode | BadVersion)) => Ok(task),
        // The task was created and may still exist, so the caller must search for it.
        Err(error) => Err(error.with_outcome(Outcome::MaybeApplied)),
    }
}

/// Returns the path for [`new_task_op`], after creating the queue's znodes if they are missing.
/// Fails if the queue has run out of task numbers.
pub(crate) async fn new_task_path(client: &Client, layout: &Layout) -> Result<String, Error> {
    let checkpoint = open_queue(client, layout, false).await?;
    match checkpoint.numbering().is_exhausted(checkpoint.next_number(), LAST_SEQUENCE) {
        true => Err(numbers_exhausted(layout)),
        false => Ok(checkpoint.numbering().new_task_path(layout)),
    }
}

/// Returns `true` if the queue has issued the ID `task`, since it last started its numbers over.
pub(crate) async fn is_issued(
    client: &Client,
    layout: &Layout,
    task: &TaskId,
) -> Result<bool, Error> {
    let checkpoint = Checkpoint::read(client, layout).await?;
    Ok(checkpoint.numbering().has_issued(&checkpoint.tasks, task))
}

/// Returns the operation that creates a task. The server appends the next number to `path`.
pub(crate) fn new_task_op(path: String, head: &TaskHead, payload: &[u8]) -> MultiOp {
    let mode = CreateMode::PersistentSequential;
    MultiOp::create(path, encode(head, payload), mode, &Acl::client_default())
}

/// Extracts the task ID from the result of [`new_task_op`].
pub(crate) fn created_task(result: Option<&MultiResult>) -> Result<TaskId, Error> {
    match result {
        Some(MultiResult::Created { path, .. }) => task_id_from_path(path),
        other => Err(invalid_argument(format!("unexpected reply to a create: {other:?}"))),
    }
}

/// Extracts the task ID from the path that the server returned.
fn task_id_from_path(path: &str) -> Result<TaskId, Error> {
    let name = path.rsplit('/').next().unwrap_or_default();
    TaskId::parse(name).ok_or_else(|| {
        invalid_argument(format!("the server returned an invalid task path {path:?}"))
    })
}

#[cfg(test)]
mod tests {
    use pinfold_client::Options;
    use pinfold_server::embedded::Server;

    use super::*;

    #[tokio::test]
    async fn submit_fails_when_task_numbers_are_exhausted() {
        let server = Server::start().expect("start a server");
        let client = Client::connect(Options::new(server.address())).await.expect("connect");
        let layout = Layout::new("/queue");
        let submit = async |sequencer: &Sequencer, key, last| {
            let mut head = TaskHead { attempt: 1, ..TaskHead::default() };
            head.options.key = key;
            let batch = vec![(head, Bytes::new())];
            let submission = Submission::new((&client, &layout), sequencer, batch).expect("valid");
            Submission { last, ..submission }.run().await
        };
        let (stale, fresh) = (Sequencer::default(), Sequencer::default());
        submit(&stale, String::new(), 1).await.expect("task number 0 should be allowed");
        submit(&fresh, String::new(), 1).await.expect("task number 1 should be allowed");
        // `stale` does not know of the second task, so its submissions create a task and only then
        // detect that the number is too high. Those of `fresh` fail before they create a task.
        for sequencer in [&stale, &fresh] {
            for key in [String::new(), "key".to_owned()] {
                let error = submit(sequencer, key, 1).await.expect_err("no numbers are left");
                assert!(error.message().contains("new root"), "{error}");
                assert_eq!(error.outcome(), Outcome::NotApplied);
            }
        }
        for (parent, count) in [("tasks", 2), ("keys", 0)] {
            let (names, _) =
                client.get_children(&format!("/queue/{parent}")).await.expect("list children");
            assert_eq!(names.len(), count, "{names:?}");
        }
    }
}
