//! Creates a znode with its parents, and deletes and copies whole subtrees. Deletes and copies use
//! a single multi if the subtree is small enough.

use bytes::Bytes;
use pinfold_client::ErrorCode::{NoAuth, NoNode, NodeExists, NotEmpty};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp, Outcome, Stat};

use crate::base::bulk::{ReplySize, read_all, split_into_batches};
use crate::base::job_znode::with_fixed_due_time;
use crate::base::payload::check_payload;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{after_partial_write, invalid_argument};
use crate::base::turns::in_turn;
use crate::base::znode::{
    create_path, create_with_parents, is_copyable, is_public, none_if_missing, parent,
};
use crate::data::sequence::{advance_sequences, next_sequence};

/// The maximum number of znodes in one multi.
const MAX_BATCH_LEN: usize = 1_000;
/// The maximum number of retries when deleting a subtree. A retry is needed if another client
/// modifies the subtree during the deletion.
const MAX_RETRIES: u32 = 20;

/// Creates `path` and its ancestors as empty persistent znodes, unless they already exist. If the
/// connection drops, the call waits for it to recover.
///
/// # Errors
/// Returns an error if the server rejects a request or the session ends.
pub async fn ensure_path(client: &Client, path: &str) -> Result<(), Error> {
    let client = &client.living();
    retry_on_disconnect(client, || create_path(client, path)).await
}

/// Sets the data of the znode at `path`, whatever its version. A missing znode is created as a
/// persistent znode that has the data from the start, so no watcher sees it empty. Missing
/// ancestors are created empty.
///
/// A client's overlapping calls for one path take effect in the order in which they are first
/// polled.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if `path` is invalid or `data` exceeds [`crate::max_payload`]. Also
/// fails if the server rejects a request, the session ends or the connection drops. Like
/// [`Client::set`], the call does not repeat a write whose reply was lost, because that could undo
/// another client's later write.
pub async fn put_data(client: &Client, path: &str, data: impl Into<Bytes>) -> Result<(), Error> {
    let data = data.into();
    pinfold_client::path::validate(path)
        .map_err(|error| invalid_argument(format!("cannot write to {path:?}: {error}")))?;
    check_payload(client, "the data", &data)?;
    let client = client.living();
    in_turn(&client, path.to_owned(), set_or_create(client.clone(), path.to_owned(), data)).await
}

async fn set_or_create(client: Client, path: String, data: Bytes) -> Result<(), Error> {
    loop {
        if none_if_missing(client.set(&path, data.clone(), -1).await)?.is_some() {
            return Ok(());
        }
        match create_with_parents(&client, &path, &data, CreateMode::Persistent).await {
            // Another client has created the znode since our attempt to set it.
            Err(error) if error.is(NodeExists) => {}
            created => return created.map(drop),
        }
    }
}

/// Deletes a znode and all of its descendants, children first. Does nothing if the znode does not
/// exist.
///
/// Up to 1,000 znodes are deleted atomically if their paths fit into one request. A larger subtree
/// takes several multis. If the connection drops, the call waits for it to recover.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if `path` is the root, and `NOT_EMPTY` if other clients keep creating
/// znodes in the subtree. Also fails if the server rejects a request or the session ends.
pub async fn delete_tree(client: &Client, path: &str) -> Result<(), Error> {
    if path == "/" {
        return Err(invalid_argument(
            "the root znode cannot be deleted; delete its children instead",
        ));
    }
    let mut multis = Multis::new(client);
    let deleted = delete_subtree(&mut multis, path).await;
    deleted.map_err(|error| multis.with_overall_outcome(error))
}

async fn delete_subtree(multis: &mut Multis, path: &str) -> Result<(), Error> {
    let client = &multis.client.clone();
    let mut backoff = Backoff::new();
    loop {
        let paths = subtree(client, path).await?;
        let deletes = paths.into_iter().rev().map(|path| MultiOp::delete(path, -1)).collect();
        let Err(error) = multis.apply(deletes).await else { return Ok(()) };
        match error.kind() {
            // Another client modified the subtree after it was listed.
            Protocol(NoNode | NotEmpty) if backoff.attempts() < MAX_RETRIES => backoff.wait().await,
            _ => backoff.retry_on_disconnect(client, error).await?,
        }
    }
}

/// Copies a znode and all of its descendants to a new path, including their data and ACLs.
///
/// Missing ancestors of `to` are created. Ephemeral znodes are skipped, and all other znodes are
/// copied as persistent znodes. Up to 1,000 znodes are copied atomically if they fit into one
/// request. A larger subtree takes several multis. A delayed job keeps its due time.
///
/// Afterwards, [`advance_sequences`] makes the sequential children of each copy continue with the
/// numbers of the original. If the session may not create and delete children of a copy, that
/// counter is skipped with a warning.
///
/// # Errors
/// Returns `NO_NODE` if there is nothing to copy, `NODE_EXISTS` if `to` already exists, and
/// `INVALID_ARGUMENT` if `to` is inside `from`. Returns `NO_AUTH` before the first write if the
/// session lacks the permission `a` on a znode with a `digest` entry, unless everyone has `cdrw`
/// there. Also fails if the server rejects a request, the connection drops or the session ends. A
/// large copy may then be left incomplete.
pub async fn copy_tree(client: &Client, from: &str, to: &str) -> Result<(), Error> {
    if to == from || to.starts_with(&format!("{}/", from.trim_end_matches('/'))) {
        return Err(invalid_argument(format!(
            "cannot copy {from:?} into its own subtree at {to:?}"
        )));
    }
    let mut multis = Multis::new(client);
    let copied = copy_subtree(&mut multis, from, to).await;
    copied.map_err(|error| multis.with_overall_outcome(error))
}

async fn copy_subtree(multis: &mut Multis, from: &str, to: &str) -> Result<(), Error> {
    let client = &multis.client.clone();
    let paths = subtree(client, from).await?;
    let nodes = read_all(client, paths, |path| read(client, path)).await?;
    nodes.iter().flatten().try_for_each(Node::reject_masked_acl)?;
    // The root exists if the source does.
    if parent(to) != "/" {
        retry_on_disconnect(client, || create_path(client, parent(to))).await?;
    }
    let mut creates = Vec::new();
    let mut counters = Vec::new();
    for Node { path, data, acl, sequence } in nodes.into_iter().flatten() {
        let data = data.map(|data| with_fixed_due_time(&path, &data).unwrap_or(data));
        let path = format!("{to}{}", &path[from.trim_end_matches('/').len()..]);
        if sequence > 0 {
            counters.push((path.clone(), sequence));
        }
        let mode = CreateMode::Persistent;
        creates.push(MultiOp::Create { path, data, mode, acl, ttl_ms: 0 });
    }
    if creates.is_empty() {
        return Err(Error::protocol(NoNode).with_path(from));
    }
    multis.apply(creates).await?;
    advance_permitted_sequences(client, &counters).await
}

/// Advances `counters`, except for those whose znode's ACL does not allow it.
async fn advance_permitted_sequences(
    client: &Client,
    counters: &[(String, u32)],
) -> Result<(), Error> {
    match advance_sequences(client, counters).await {
        Err(error) if error.kind() == Protocol(NoAuth) => {}
        result => return result,
    }
    for counter @ (path, _) in counters {
        match advance_sequences(client, std::slice::from_ref(counter)).await {
            Err(error) if error.kind() == Protocol(NoAuth) => {
                tracing::warn!(path, "the ACL of a copy prevents restoring its sequence counter");
            }
            result => result?,
        }
    }
    Ok(())
}

/// The multis of one operation, all in the same session.
struct Multis {
    client: Client,
    /// `true` once a multi has been applied, or may have been.
    has_applied: bool,
}

impl Multis {
    fn new(client: &Client) -> Multis {
        Multis { client: client.living(), has_applied: false }
    }

    /// Applies `ops` in order, in as few multis as possible. Stops at the first multi that fails.
    async fn apply(&mut self, ops: Vec<MultiOp>) -> Result<(), Error> {
        for batch in split_into_batches(&self.client, ops, MAX_BATCH_LEN) {
            let result = self.client.multi(batch).await;
            let is_rejected =
                result.as_ref().is_err_and(|error| error.outcome() == Outcome::NotApplied);
            self.has_applied |= !is_rejected;
            result?;
        }
        Ok(())
    }

    /// Corrects the outcome of `error` if an earlier multi of the operation has been applied.
    fn with_overall_outcome(&self, error: Error) -> Error {
        after_partial_write(error, self.has_applied)
    }
}

/// A source znode that has been read for copying.
struct Node {
    path: String,
    data: Option<Bytes>,
    acl: Vec<Acl>,
    /// The number of the next sequential child.
    sequence: u32,
}

impl Node {
    /// Fails if the server has masked a password hash, because that user could not use the copy.
    fn reject_masked_acl(&self) -> Result<(), Error> {
        if is_copyable(&self.acl) || is_public(&self.acl) {
            return Ok(());
        }
        let message = "cannot copy the znode's ACL, because the server hides its password hashes \
                       from this client; grant the client the permission a there";
        Err(Error::new(NoAuth, message).with_path(&self.path))
    }
}

impl ReplySize for Node {
    fn bytes(&self) -> usize {
        self.data.as_ref().map_or(0, Bytes::len)
    }
}

/// Reads the data and ACL of a znode. Returns `None` if the znode is missing or ephemeral.
async fn read(client: &Client, path: String) -> Result<Option<Node>, Error> {
    let read_data_and_acl = || async {
        let data = client.get_nullable(&path);
        let acl = client.get_acl(&path);
        Ok((data.await?, acl.await?))
    };
    let found = none_if_missing(retry_on_disconnect(client, read_data_and_acl).await)?;
    Ok(found.and_then(|((data, stat), (acl, _))| {
        (!stat.is_ephemeral()).then_some(Node { path, data, acl, sequence: next_sequence(&stat) })
    }))
}

/// Returns `path` with the names of its children and its stat, or `None` if the znode does not
/// exist.
async fn list(
    client: &Client,
    path: String,
) -> Result<Option<(String, (Vec<String>, Stat))>, Error> {
    let listed = retry_on_disconnect(client, || client.get_children(&path)).await;
    Ok(none_if_missing(listed)?.map(|listing| (path, listing)))
}

/// Returns the paths of `root` and all of its descendants, parents first.
async fn subtree(client: &Client, root: &str) -> Result<Vec<String>, Error> {
    let mut found = Vec::new();
    let mut level = vec![root.to_owned()];
    while !level.is_empty() {
        let lists = read_all(client, std::mem::take(&mut level), |path| list(client, path)).await?;
        for (path, (names, _)) in lists.into_iter().flatten() {
            let parent = path.trim_end_matches('/');
            level.extend(names.iter().map(|name| format!("{parent}/{name}")));
            found.push(path);
        }
    }
    Ok(found)
}
