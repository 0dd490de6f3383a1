//! Idempotence keys.
//!
//! A job with a key is created in the same multi as the key's znode, which initially holds only
//! the submission ID. A second write adds the job ID. If a client finds a key without a job ID,
//! it searches for the submission ID and repairs the key.
//!
//! A key's znode is deleted and created again under the same name, so its version does not identify
//! it. A client that writes or deletes a key therefore also checks a *guard*, which is an ephemeral
//! child with a unique name. The key cannot be deleted without its guards.

use std::collections::HashMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp, Perms, Stat};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::owned_znode::OwnedZnode;
use crate::base::payload::{decode, encode};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, classify, invalid_argument};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::options::TaskOptions;
use crate::jobs::record::{JobId, KeyHead};
use crate::jobs::submit::submission::find;

/// How many times we read a key while its submitter may be about to write the job ID. If the ID is
/// still missing after that, we search for the job instead.
const KEY_READS: u32 = 3;
/// The limit on the paths of a session's guards, in bytes. Apache ZooKeeper logs them in one record
/// when the session ends, and cannot restart if that record exceeds 1 MB.
const MAX_GUARD_BYTES: usize = 512 << 10;
/// An upper bound on what a guard's name adds to that record, in bytes.
const GUARD_NAME_BYTES: usize = 40;

/// Returns `INVALID_ARGUMENT` if two different payloads have the same key, because only one of them
/// would become a job.
pub(crate) fn check_distinct_keys(batch: &[(Bytes, TaskOptions)]) -> Result<(), Error> {
    let mut first_use = HashMap::new();
    for (index, (payload, options)) in batch.iter().enumerate() {
        let Some(key) = &options.key else { continue };
        let first = *first_use.entry(key).or_insert(index);
        if first != index && batch[first].0 != *payload {
            return Err(invalid_argument(format!(
                "payloads {} and {} differ, but both have the key {key:?}; give each job its own \
                 key",
                first + 1,
                index + 1
            )));
        }
    }
    Ok(())
}

/// The znode of a key, as it was read.
pub(crate) struct Key {
    path: String,
    /// The header, whose fields are empty if the record is invalid.
    head: KeyHead,
    stat: Stat,
}

impl Key {
    /// Reads `key`. Returns `None` if it is unused.
    pub(crate) async fn read(
        client: &Client,
        layout: &Layout,
        key: &str,
    ) -> Result<Option<Key>, Error> {
        let path = layout.key(key);
        let found = none_if_missing(client.get(&path).await)?;
        Ok(found.map(|(data, stat)| Key { path, head: decode(&data).unwrap_or_default().0, stat }))
    }

    /// Reads the latest state of `key`, and the ID of its job. That job may have been deleted.
    /// The ID is `None` if the key names no job and a complete search has found none.
    pub(crate) async fn read_with_job(
        client: &Client,
        layout: &Layout,
        key: &str,
    ) -> Result<Option<(Key, Option<JobId>)>, Error> {
        let mut backoff = Backoff::new();
        loop {
            let synced = client.sync(layout.root());
            let read = Key::read(client, layout, key).await;
            none_if_missing(synced.await)?;
            let Some(key) = read? else { return Ok(None) };
            let job = match JobId::parse(&key.head.job) {
                None if key.head.id.is_empty() => None,
                None if key.stat.num_children > 0 && backoff.attempts() + 1 < KEY_READS => {
                    backoff.wait().await;
                    continue;
                }
                None => Box::pin(key.repair(client, layout)).await?,
                job => job,
            };
            return Ok(Some((key, job)));
        }
    }

    /// Searches for the job of a key that has only a submission ID, and adds the job ID.
    async fn repair(&self, client: &Client, layout: &Layout) -> Result<Option<JobId>, Error> {
        // The job was created by the last write to the key, unless a tool has rewritten the key.
        let mut job = find(client, layout, &self.head.id, self.stat.mzxid).await?;
        if job.is_none() && self.stat.czxid != self.stat.mzxid {
            job = find(client, layout, &self.head.id, self.stat.czxid).await?;
        }
        if let Some(job) = &job
            && let Some(key) = self.guard(client, layout).await?
        {
            let key = IncompleteKey { key, id: self.head.id.clone(), job: job.clone() };
            complete_keys(client, vec![key]);
        }
        Ok(job)
    }

    /// Returns the ID of the submission that has the key.
    pub(super) fn id(&self) -> &str {
        &self.head.id
    }

    /// Returns the operation that creates `key` for the existing `job` of the submission `id`.
    pub(crate) fn create_op(
        creator: &Creator,
        layout: &Layout,
        key: &str,
        id: &str,
        job: &JobId,
    ) -> MultiOp {
        creator.persistent_op(layout.key(key), record(id, job.as_str()))
    }

    /// Reads and guards `key` if it belongs to `job`, whose submission ID is `id`.
    pub(crate) async fn guard_own(
        client: &Client,
        layout: &Layout,
        key: &str,
        job: &JobId,
        id: &str,
    ) -> Result<Option<GuardedKey>, Error> {
        while !key.is_empty()
            && let Some(found) = Key::read(client, layout, key).await?
            && (found.head.job == job.as_str() || (found.head.id == id && !id.is_empty()))
        {
            if let Some(guarded) = found.guard(client, layout).await? {
                return Ok(Some(guarded));
            }
        }
        Ok(None)
    }

    /// Creates a guard. Returns `None` if the key has changed since it was read.
    ///
    /// If a quota or an ACL denies the guard, only the version is checked. A full queue must still
    /// be able to delete its keys.
    pub(crate) async fn guard(
        &self,
        client: &Client,
        layout: &Layout,
    ) -> Result<Option<GuardedKey>, Error> {
        let creator = layout.creator(client).await?;
        let mut key = GuardedKey::new(self.path.clone(), self.stat.version);
        let create = |path| creator.create(client, path, Bytes::new(), CreateMode::Ephemeral);
        let created = key.add_guard(client).map(create);
        let listed = client.get_children(&self.path);
        if let Some(created) = created
            && let Err(error) = created.await
        {
            if classify(&error) != ErrorClass::Rejected {
                return Err(error);
            }
            if let Some(guard) = key.guard.take() {
                guard.znode.forget();
            }
            if error.is(NoNode) {
                return Ok(None);
            }
        }
        let listed = none_if_missing(listed.await)?;
        let unchanged = listed.filter(|(_, stat)| stat.mzxid == self.stat.mzxid);
        Ok(unchanged.map(|(children, _)| GuardedKey { children, ..key }))
    }
}

/// A guard's znode, and its share of [`MAX_GUARD_BYTES`].
#[derive(Debug)]
struct KeyGuard {
    znode: OwnedZnode,
    _share: OwnedSemaphorePermit,
}

/// The part of [`MAX_GUARD_BYTES`] that a session has not used.
struct GuardBytes(Arc<Semaphore>);

impl Default for GuardBytes {
    fn default() -> GuardBytes {
        GuardBytes(Arc::new(Semaphore::new(MAX_GUARD_BYTES)))
    }
}

impl KeyGuard {
    /// Names a guard of the key at `path`. Returns `None` if the session has too many, or if its
    /// default ACL would let it create the guard but not delete it.
    fn reserve(client: &Client, path: &str) -> Option<KeyGuard> {
        let only_creates =
            |entry: &Acl| entry.perms & (Perms::CREATE | Perms::DELETE) == Perms::CREATE;
        if client.options().default_acl.iter().any(only_creates)
            || is_planted(client, Failpoint::UnguardedKey)
        {
            return None;
        }
        let bytes = u32::try_from(path.len() + GUARD_NAME_BYTES).ok()?;
        let share = client.session_local::<GuardBytes>().0.clone().try_acquire_many_owned(bytes);
        Some(KeyGuard { _share: share.ok()?, znode: OwnedZnode::reserve(client, path) })
    }
}

/// One state of a key. The operations that it returns fail once the key has left that state.
///
/// Keep this value until those operations have been sent, because dropping it deletes the guard.
#[derive(Debug)]
pub(crate) struct GuardedKey {
    path: String,
    version: i32,
    guard: Option<KeyGuard>,
    /// The names of all guards of the key, including those of other clients.
    children: Vec<String>,
}

impl GuardedKey {
    fn new(path: String, version: i32) -> GuardedKey {
        GuardedKey { path, version, guard: None, children: Vec::new() }
    }

    /// Names a guard if the client may have one, and returns the path that the caller must create.
    fn add_guard(&mut self, client: &Client) -> Option<&str> {
        self.guard = KeyGuard::reserve(client, &self.path);
        self.guard_path()
    }

    /// Adds the operations that create the key at `path` for the submission `id`, and returns the
    /// state after them. [`complete_keys`] must follow.
    pub(super) fn create(
        creator: &Creator,
        client: &Client,
        path: String,
        id: &str,
        is_guarded: bool,
        ops: &mut Vec<MultiOp>,
    ) -> GuardedKey {
        let mut key = GuardedKey::new(path.clone(), 0);
        ops.push(creator.persistent_op(path, record(id, "")));
        if is_guarded && let Some(guard) = key.add_guard(client).map(str::to_owned) {
            ops.push(creator.ephemeral_op(&guard));
            key.children.extend(guard.rsplit('/').next().map(Into::into));
        }
        key
    }

    /// Adds the operations that give the key to the submission `id`, whose job has no ID yet, and
    /// returns the state after them. [`complete_keys`] must follow.
    pub(crate) fn take_over(self, id: &str, ops: &mut Vec<MultiOp>) -> GuardedKey {
        ops.extend(self.guard_path().map(|path| MultiOp::Check { path: path.into(), version: 0 }));
        ops.push(self.update_op(record(id, "")));
        GuardedKey { version: self.version.wrapping_add(1), ..self }
    }

    /// Returns the operations that give the key to `job`, whose submission ID is `id`, and delete
    /// the guard.
    pub(crate) fn transfer_ops(&self, id: &str, job: &JobId) -> Vec<MultiOp> {
        let guard = self.guard_path().map(|path| MultiOp::delete(path, 0));
        guard.into_iter().chain([self.update_op(record(id, job.as_str()))]).collect()
    }

    /// Returns the operations that delete the key and all its guards. They fail with `NOT_EMPTY` if
    /// another client has added a guard.
    pub(crate) fn deletion_ops(&self) -> Vec<MultiOp> {
        let guard = |name| MultiOp::delete(format!("{}/{name}", self.path), -1);
        self.children.iter().map(guard).chain([MultiOp::delete(&self.path, self.version)]).collect()
    }

    /// Drops the key after its transfer or deletion has been applied, which has deleted the guard.
    pub(crate) fn applied(self) {
        if let Some(guard) = self.guard {
            guard.znode.forget();
        }
    }

    fn guard_path(&self) -> Option<&str> {
        self.guard.as_ref().map(|guard| guard.znode.path())
    }

    fn update_op(&self, record: Bytes) -> MultiOp {
        MultiOp::SetData { path: self.path.clone(), data: Some(record), version: self.version }
    }
}

/// Returns the data of a key that belongs to the submission `id` and to `job`, which may be empty.
fn record(id: &str, job: &str) -> Bytes {
    encode(&KeyHead { id: id.to_owned(), job: job.to_owned() }, b"")
}

/// A key that does not name its job yet, because the server chooses the ID of a new job.
pub(crate) struct IncompleteKey {
    pub(crate) key: GuardedKey,
    /// The job's submission ID.
    pub(crate) id: String,
    pub(crate) job: JobId,
}

/// Writes the submission ID and the job ID to each key. The request is sent at once, and a
/// background task handles the reply. If it fails, the next submission with the key repairs it.
pub(crate) fn complete_keys(client: &Client, keys: Vec<IncompleteKey>) {
    if keys.is_empty() {
        return;
    }
    let ops = keys.iter().flat_map(|IncompleteKey { key, id, job }| key.transfer_ops(id, job));
    let reply = client.multi(ops.collect());
    let client = client.clone();
    tokio::spawn(async move {
        if reply.await.is_ok() {
            for incomplete in keys {
                incomplete.key.applied();
            }
            return;
        }
        // One key that has changed must not leave the others incomplete.
        let client = &client;
        let complete = |IncompleteKey { key, id, job }| async move {
            match retry_on_disconnect(client, || client.multi(key.transfer_ops(&id, &job))).await {
                Ok(_) => key.applied(),
                Err(error) => {
                    tracing::debug!(%error, task = %job, "cannot write the job ID to its key")
                }
            }
        };
        join_all(keys.into_iter().map(complete)).await;
    });
}
