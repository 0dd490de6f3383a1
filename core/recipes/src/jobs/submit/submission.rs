//! Job submission with pipelined requests and recovery from lost replies.
//!
//! A submission reads its keys, and decides what to do about those that are in use (`reuse`). It
//! then creates its jobs, several in each multi. Every job carries a unique submission ID, and
//! every multi writes a marker (`marker`). If a reply is lost, these show what became of the
//! request (`recovery`), in a new session if necessary. The rows of an outbox need no recovery,
//! because their receipts show that.

mod admission;
mod adoption;
mod checkpoint;
mod enclosed;
mod former_keys;
mod key;
mod marker;
mod numbering;
mod order;
mod pipeline;
mod recovery;
mod request;
mod reuse;
mod search;
mod sequencer;
mod supersession;

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::mem::take;
use std::sync::{Arc, OnceLock};

pub(crate) use admission::{Admission, count_waiting};
use bytes::Bytes;
use checkpoint::Checkpoint;
pub(crate) use enclosed::Enclosed;
use futures::future::{BoxFuture, join3};
use futures::stream::{self, StreamExt};
pub(crate) use key::{GuardedKey, IncompleteKey, Key, check_distinct_keys, complete_keys};
use marker::Marker;
pub(crate) use numbering::Numbering;
use numbering::{LAST_SEQUENCE, numbers_exhausted};
use pinfold_client::ErrorCode::ConnectionLoss;
use pinfold_client::{Client, Error, Outcome};
use recovery::{Recovery, RequestFate};
use request::SentRequest;
pub(crate) use request::created_job;
pub(crate) use reuse::is_first_attempt;
use reuse::{Duplicate, Holder, Replacement, Resolution};
pub(crate) use search::{find, find_by_receipt};
pub(crate) use sequencer::Sequencer;
use sequencer::open_queue;
use tokio::time::Instant;

use crate::base::bulk::{stat_all, window};
use crate::base::payload::{check_size_limit, max_payload};
use crate::base::retry::Backoff;
use crate::base::session::{has_ended, session_ended_error, unique_id};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::job_key::TaskKeys;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::read::scan::MAX_RETRY_DELAY;
use crate::jobs::record::call_receipt::parent_of;
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::submit::row_receipts::RowReceipts;

/// The maximum number of jobs that one request creates.
const MAX_JOBS_PER_REQUEST: usize = 64;
/// The number of guarded keys at which a submission writes them before it examines further ones.
const MAX_KEYS_PER_STEP: usize = 512;
/// The approximate number of requests in flight while one key is examined.
const REQUESTS_PER_KEY: usize = 8;

/// The job that a submission has returned.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SubmittedJob {
    /// The ID of the job.
    pub id: JobId,
    /// Whether the submission has found or replaced the job, instead of creating it.
    pub existed: bool,
}

impl SubmittedJob {
    pub(crate) fn created(id: JobId) -> SubmittedJob {
        SubmittedJob { id, existed: false }
    }

    pub(crate) fn found(id: JobId) -> SubmittedJob {
        SubmittedJob { id, existed: true }
    }

    pub(crate) fn ids(jobs: Vec<SubmittedJob>) -> Vec<JobId> {
        jobs.into_iter().map(|job| job.id).collect()
    }
}

/// A job whose key is also that of an earlier job of the batch.
struct Repeat {
    index: usize,
    /// The index of the first job with the key.
    first: usize,
}

/// The state of one batch of jobs that is being submitted. Jobs are named by their index.
pub(crate) struct Submission<'a> {
    client: Client,
    layout: &'a Layout,
    sequencer: &'a Sequencer,
    /// The header and payload of each job. The header contains the submission ID.
    items: Vec<(JobHead, Bytes)>,
    /// The key policy of each job. If it is empty, all jobs have the default policy.
    policies: Vec<KeyPolicy>,
    /// The keys of the jobs whose task has former names.
    renamed: BTreeMap<usize, TaskKeys>,
    jobs: Vec<Option<SubmittedJob>>,
    /// The jobs that still have to be created.
    todo: BTreeSet<usize>,
    /// Those of them whose key has to be read first.
    unread_keys: Vec<usize>,
    /// Those of them that take over an existing key.
    takeovers: BTreeMap<usize, GuardedKey>,
    /// The jobs whose key is in use.
    duplicates: VecDeque<usize>,
    /// The holder of each such key, when the key was first read.
    first_holders: BTreeMap<usize, OnceLock<Holder>>,
    repeats: Vec<Repeat>,
    replacements: BTreeMap<usize, Replacement>,
    row_receipts: RowReceipts,
    /// The version that the parent znode of the jobs' call receipts must have.
    receipts_version: i32,
    /// The jobs that exist because of their key, and whose rows still need receipts.
    adopted: Vec<usize>,
    /// The requests whose reply was lost.
    lost: Vec<SentRequest>,
    /// How many of the jobs in `todo` the queue's quota has room for, as far as it is known.
    admitted: usize,
    /// The maximum number of jobs in one request. It shrinks when the servers are nearly full.
    max_request_len: usize,
    /// The limit on the backlog. It is 0 if there is none, and once the batch has been admitted.
    max_waiting: u64,
    /// A checkpoint that precedes the latest requests.
    checkpoint: Checkpoint,
    /// The checkpoint after which a request found a znode missing, if one did.
    refuted: Option<Checkpoint>,
    /// Whether new keys get a guard. The client's default ACL can deny it that.
    guards_keys: bool,
    /// The highest allowed sequence number.
    last: u64,
    /// Whether this submission may have created or replaced a job.
    has_written: bool,
    /// Whether the replies are awaited [`undriven`](crate::base::driven::undriven).
    has_undriven_replies: bool,
}

impl<'a> Submission<'a> {
    pub(crate) fn new(
        client: &Client,
        layout: &'a Layout,
        sequencer: &'a Sequencer,
        mut items: Vec<(JobHead, Bytes)>,
    ) -> Result<Submission<'a>, Error> {
        // All jobs in the batch share this prefix. The index makes each submission ID unique.
        let guid = unique_id(client);
        let count = items.len();
        for (index, (head, payload)) in items.iter_mut().enumerate() {
            check_payload_of_batch(layout, index, count, payload, max_payload(client))?;
            head.id = match parent_of(&head.id) {
                Some(_) => format!("{}/{guid}-{index}", head.id),
                None => format!("{guid}-{index}"),
            };
            // If the servers' time is unknown, readers use the creation time of the job's znode.
            head.history.submitted_ms = client.server_ms().unwrap_or(0);
        }

        // Only the first job with each key is sent. `run` gives its ID to the others.
        let mut todo = BTreeSet::new();
        let mut unread_keys = Vec::new();
        let mut repeats = Vec::new();
        let mut first_use = HashMap::new();
        for (index, key) in items.iter().map(|(head, _)| &head.options.key).enumerate() {
            let first = if key.is_empty() { index } else { *first_use.entry(key).or_insert(index) };
            if first == index {
                todo.insert(index);
                if !key.is_empty() {
                    unread_keys.push(index);
                }
            } else {
                repeats.push(Repeat { index, first });
            }
        }

        Ok(Submission {
            client: client.clone(),
            layout,
            sequencer,
            jobs: vec![None; items.len()],
            items,
            policies: Vec::new(),
            renamed: BTreeMap::new(),
            todo,
            unread_keys,
            takeovers: BTreeMap::new(),
            duplicates: VecDeque::new(),
            first_holders: BTreeMap::new(),
            repeats,
            replacements: BTreeMap::new(),
            row_receipts: RowReceipts::default(),
            receipts_version: 0,
            adopted: Vec::new(),
            lost: Vec::new(),
            admitted: 0,
            max_request_len: MAX_JOBS_PER_REQUEST,
            max_waiting: 0,
            checkpoint: Checkpoint::default(),
            refuted: None,
            guards_keys: true,
            last: LAST_SEQUENCE,
            has_written: false,
            has_undriven_replies: false,
        })
    }

    /// Refuses the whole batch if more than `max_waiting` jobs would be waiting. 0 is no limit.
    pub(crate) fn with_max_waiting(self, max_waiting: u64) -> Submission<'a> {
        Submission { max_waiting, ..self }
    }

    /// Sets what happens to each job if its idempotence key exists.
    pub(crate) fn with_key_policies(self, policies: Vec<KeyPolicy>) -> Submission<'a> {
        Submission { policies, ..self }
    }

    /// Sets the keys that some jobs have under the former names of their task.
    pub(crate) fn with_former_keys(self, renamed: BTreeMap<usize, TaskKeys>) -> Submission<'a> {
        Submission { renamed, ..self }
    }

    /// Writes receipts with the jobs, whose keys must be distinct. The submission then fails if a
    /// receipt exists or a reply is lost.
    pub(crate) fn with_row_receipts(self, row_receipts: RowReceipts) -> Submission<'a> {
        Submission { row_receipts, ..self }
    }

    /// Creates jobs with call receipts only while the parent znode of those has this version.
    pub(crate) fn with_receipts_version(self, receipts_version: i32) -> Submission<'a> {
        Submission { receipts_version, ..self }
    }

    /// Sets whether only the caller polls the submission while it waits for its last replies. This
    /// is allowed if no other call waits for the submission to end.
    pub(crate) fn with_undriven_replies(self, has_undriven_replies: bool) -> Submission<'a> {
        Submission { has_undriven_replies, ..self }
    }

    /// Submits the batch and returns the jobs in the order of the payloads.
    pub(crate) async fn run(mut self) -> Result<Vec<SubmittedJob>, Error> {
        match self.submit_all().await {
            Ok(()) => {
                for Repeat { index, first } in self.repeats {
                    self.jobs[index] =
                        self.jobs[first].clone().map(|job| SubmittedJob::found(job.id));
                }
                Ok(self.jobs.into_iter().flatten().collect())
            }
            // The error describes one request, but the caller needs the outcome of the batch.
            Err(error) if self.has_written || !self.lost.is_empty() => {
                Err(error.with_outcome(Outcome::MaybeApplied))
            }
            Err(error) => Err(error),
        }
    }

    /// Takes steps until no work is left. A step can add work for other steps, and keeps its
    /// progress in `self`, so that the submission can continue in a new session.
    fn submit_all(&mut self) -> BoxFuture<'_, Result<(), Error>> {
        Box::pin(async move {
            let mut backoff = Backoff::with_max_delay(MAX_RETRY_DELAY);
            loop {
                // Lost replies come first, because they determine which jobs must be sent again.
                let step = if !self.lost.is_empty() {
                    if !self.row_receipts.is_empty() {
                        return Err(Error::new(ConnectionLoss, "the reply to a submit was lost"));
                    }
                    match Box::pin(self.recover()).await {
                        Ok(Some(reason)) => return Err(self.unknown_outcome_error(reason)),
                        recovered => recovered.map(drop),
                    }
                } else if !self.duplicates.is_empty()
                    && self.takeovers.len() + self.replacements.len() < MAX_KEYS_PER_STEP
                {
                    Box::pin(self.resolve_keys()).await
                } else if !self.todo.is_empty() {
                    self.create_jobs().await
                } else if !self.replacements.is_empty() {
                    Box::pin(self.replace_jobs()).await
                } else if !self.adopted.is_empty() {
                    Box::pin(self.write_adopted_receipts()).await
                } else {
                    return Ok(());
                };
                if let Err(error) = step {
                    backoff.retry_in_any_session(&mut self.client, error).await?;
                }
            }
        })
    }

    /// Sends the pending jobs that are admitted until a request fails, and waits for all replies.
    async fn create_jobs(&mut self) -> Result<(), Error> {
        let client = &self.client.clone();
        let layout = self.layout;
        let sequencer = self.sequencer;
        let queued_at = Instant::now();

        // The keys and the ACL are read while the submission waits for its turn.
        let turn = sequencer.take_turn(client, layout, self.refuted);
        let (used_keys, turn, acl) =
            join3(self.find_used_keys(), turn, layout.refresh_acl(client)).await;
        let (mut turn, checkpoint) = turn?;
        acl?;
        let creator = layout.creator(client).await?;

        // Used keys are resolved before any job is sent. Their jobs may return to `todo`, and
        // must then keep their order in the batch.
        let used_keys = used_keys?;
        self.unread_keys.clear();
        if !used_keys.is_empty() {
            for index in &used_keys {
                self.todo.remove(index);
            }
            self.duplicates.extend(used_keys);
            return Ok(());
        }

        // A create that fails because the client is closed would count as possibly applied.
        if has_ended(client.state()) {
            return Err(session_ended_error(client.state()));
        }
        if checkpoint.numbering().is_exhausted(sequencer.floor(&checkpoint), self.last) {
            // The server may have widened the counter since the checkpoint, so read it once more.
            return match self.refuted.replace(checkpoint) {
                None => Ok(()),
                Some(_) => Err(numbers_exhausted(layout)),
            };
        }

        let admitted = self.admit(&mut turn.admission, queued_at).await;
        let marker = admitted.inspect_err(|refusal| turn.record_error(refusal))?;
        self.checkpoint = checkpoint;
        self.refuted = None;

        // These reads are pipelined ahead of the creates, so they add no round trip.
        let refresh = sequencer.claim_refresh().then(|| Checkpoint::read(client, layout));
        let sent = self.send_all(&creator, marker, Submission::next_creation, turn).await;
        if let Some(refresh) = refresh
            && let Ok(newer) = refresh.await
        {
            sequencer.store(client, layout, newer);
            // The floors of the lost requests are only valid for the same `tasks` znode.
            if newer.jobs.czxid == checkpoint.jobs.czxid {
                self.checkpoint = newer;
            }
        }
        sent
    }

    async fn replace_jobs(&mut self) -> Result<(), Error> {
        let creator = self.layout.creator(&self.client).await?;
        let marker = self.sequencer.markers.get(&self.client, self.layout).await?;
        self.send_all(&creator, marker, Submission::next_replacement, ()).await
    }

    /// Returns the jobs in `unread_keys` whose key exists, under any name of their task.
    async fn find_used_keys(&self) -> Result<Vec<usize>, Error> {
        if self.unread_keys.is_empty() {
            return Ok(Vec::new());
        }
        let mut indices = Vec::new();
        let mut paths = Vec::new();
        for index in &self.unread_keys {
            let former = self.renamed.get(index).into_iter().flat_map(TaskKeys::former);
            for key in former.chain([self.items[*index].0.options.key.as_str()]) {
                indices.push(*index);
                paths.push(self.layout.key(key));
            }
        }

        // No write would fail if a server that lags had missed a former key.
        let synced = (!self.renamed.is_empty()).then(|| self.client.sync(self.layout.root()));
        let stats = Box::pin(stat_all(&self.client, paths)).await?;
        if let Some(synced) = synced {
            none_if_missing(synced.await)?;
        }
        let found = indices.into_iter().zip(stats);
        let mut used: Vec<_> = found.filter_map(|(index, stat)| stat.map(|_| index)).collect();
        used.dedup();
        Ok(used)
    }

    /// Finds out how many of the pending jobs may be sent, and returns the marker for them. Fails
    /// if none may.
    async fn admit(
        &mut self,
        admission: &mut Admission,
        queued_at: Instant,
    ) -> Result<Option<Arc<Marker>>, Error> {
        let client = &self.client;
        let layout = self.layout;
        admission
            .admit_to_backlog(client, layout, self.todo.len() as u64, self.max_waiting, queued_at)
            .await?;
        // The backlog admits a batch as a whole, so later steps must not refuse the rest of it.
        // The limit stays while unresolved keys can still add jobs.
        if self.duplicates.is_empty() {
            self.max_waiting = 0;
        }
        self.admitted =
            admission.admit_to_quota(client, layout, self.pending_jobs(), queued_at).await?;
        self.sequencer.markers.get(&self.client, self.layout).await
    }

    fn pending_jobs(&self) -> impl Iterator<Item = &(JobHead, Bytes)> + Send {
        self.todo.iter().map(|index| &self.items[*index])
    }

    /// Finds out what became of the lost requests. If that is unknown for one of them, this method
    /// returns the reason.
    async fn recover(&mut self) -> Result<Option<&'static str>, Error> {
        let Submission { client, layout, items, checkpoint, .. } = &*self;
        let fates = Recovery { client, layout, items, checkpoint }.run(&self.lost).await?;
        let mut unknown = None;
        for (request, fate) in take(&mut self.lost).into_iter().zip(fates) {
            match fate {
                RequestFate::Applied(last) => self.record_applied(request, &last),
                RequestFate::Absent => self.requeue(request),
                RequestFate::Unknown(reason) => {
                    unknown = Some(reason);
                    self.has_written = true;
                }
            }
        }
        Ok(unknown)
    }

    fn unknown_outcome_error(&self, reason: &str) -> Error {
        let message =
            format!("the reply to a submit was lost and the job cannot be found; {reason}");
        Error::new(ConnectionLoss, message).with_path(self.layout.jobs())
    }

    /// Applies the policies of the next jobs whose idempotence key is in use.
    async fn resolve_keys(&mut self) -> Result<(), Error> {
        let client = &self.client;
        let layout = self.layout;
        let indices: Vec<_> = self.duplicates.iter().take(MAX_KEYS_PER_STEP).copied().collect();
        for index in &indices {
            self.first_holders.entry(*index).or_default();
        }

        let items = &self.items;
        let policies = &self.policies;
        let holders = &self.first_holders;
        let renamed = &self.renamed;
        let resolve = |index: usize| async move {
            let (head, payload) = &items[index];
            let policy = policies.get(index).copied().unwrap_or_default();
            let duplicate = Duplicate { client, layout, head, payload, policy };
            match renamed.get(&index) {
                Some(keys) => Box::pin(duplicate.resolve_renamed(keys, &holders[&index])).await,
                None => Ok((duplicate.resolve(&holders[&index]).await?, head.options.key.clone())),
            }
        };
        let requests = window(client, MAX_KEYS_PER_STEP * REQUESTS_PER_KEY);
        let mut resolutions =
            stream::iter(indices).map(resolve).buffered(requests.div_ceil(REQUESTS_PER_KEY));

        let mut resolved = Vec::new();
        let mut outcome = Ok(());
        while outcome.is_ok()
            && let Some(resolution) = resolutions.next().await
        {
            outcome = resolution.map(|resolution| resolved.push(resolution));
        }
        drop(resolutions);

        // The resolutions are in the order of `duplicates`. Those before an error are kept, and the
        // other jobs stay in the list for the next step.
        for (resolution, key) in resolved {
            if let Some(index) = self.duplicates.pop_front() {
                self.items[index].0.options.key = key;
                self.apply_resolution(index, resolution);
            }
        }
        outcome
    }

    /// Passes the job at `index` on to the step that its key's resolution calls for.
    fn apply_resolution(&mut self, index: usize, resolution: Resolution) {
        match resolution {
            Resolution::Existing(job) => {
                self.jobs[index] = Some(SubmittedJob::found(job));
                if !self.row_receipts.is_empty() {
                    self.adopted.push(index);
                }
            }
            Resolution::Unused => {
                self.todo.insert(index);
            }
            Resolution::Expired(key, follows) => {
                let (head, _) = &mut self.items[index];
                head.scheduling.follows = follows;
                self.takeovers.insert(index, key);
                self.todo.insert(index);
            }
            Resolution::Replace(replacement) => {
                self.replacements.insert(index, replacement);
            }
        }
    }
}

/// Returns `INVALID_ARGUMENT` if the payload at `index` among `count` exceeds `limit` bytes.
pub(crate) fn check_payload_of_batch(
    layout: &Layout,
    index: usize,
    count: usize,
    payload: &[u8],
    limit: usize,
) -> Result<(), Error> {
    let checked = match count {
        1 => check_size_limit("the payload", payload, limit),
        _ => check_size_limit(format_args!("payload {} of {count}", index + 1), payload, limit),
    };
    checked.map_err(|error| error.with_path(layout.jobs()))
}

/// Returns the path for [`new_job_op`], after creating the queue's znodes if they are missing.
/// Fails if the queue has run out of job numbers.
pub(crate) async fn new_job_path(client: &Client, layout: &Layout) -> Result<String, Error> {
    let checkpoint = open_queue(client, layout).await?;
    if checkpoint.numbering().is_exhausted(checkpoint.next_number(), LAST_SEQUENCE) {
        Err(numbers_exhausted(layout))
    } else {
        Ok(checkpoint.numbering().new_job_path(layout))
    }
}

/// Returns `true` if the queue has issued the ID `job`, since it last started its numbers over.
pub(crate) async fn is_issued(
    client: &Client,
    layout: &Layout,
    job: &JobId,
) -> Result<bool, Error> {
    let checkpoint = Checkpoint::read(client, layout).await?;
    Ok(checkpoint.numbering().has_issued(&checkpoint.jobs, job))
}

#[cfg(test)]
mod tests {
    use pinfold_client::Options;
    use pinfold_server::embedded::Server;

    use super::*;

    #[tokio::test]
    async fn submit_fails_when_job_numbers_are_exhausted() {
        let server = Server::start().expect("start a server");
        let client = Client::connect(Options::new(server.address())).await.expect("connect");
        let layout = Layout::new("/queue");
        let submit = async |sequencer: &Sequencer, key, last| {
            let mut head = JobHead { attempt: 1, ..JobHead::default() };
            head.options.key = key;
            let batch = vec![(head, Bytes::new())];
            let submission = Submission::new(&client, &layout, sequencer, batch).expect("valid");
            Submission { last, ..submission }.run().await
        };
        let stale = Sequencer::default();
        let fresh = Sequencer::default();
        submit(&stale, String::new(), 1).await.expect("job number 0 should be allowed");
        submit(&fresh, String::new(), 1).await.expect("job number 1 should be allowed");
        // `stale` does not know of the second job, so its submissions create a job and only then
        // detect that the number is too high. Those of `fresh` fail before they create a job.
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
