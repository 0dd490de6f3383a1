//! Helpers that read, create and delete individual znodes.

use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoAuth, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::internal::ensure_chroot;
use pinfold_client::{Acl, Client, CreateMode, Created, Error, ErrorCode, MultiOp, Perms, Stat};

use crate::base::bulk::window;
use crate::base::session::invalid_argument;

/// Converts a `NO_NODE` error to `Ok(None)`.
pub(crate) fn none_if_missing<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(error) if error.is(NoNode) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Converts a `NO_NODE` or `NO_AUTH` error to `Ok(None)`. A `NO_AUTH` error is also logged. Use
/// this function when iterating over children, so that one unreadable znode does not stop the
/// iteration.
pub(crate) fn none_if_unreadable<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.is(NoAuth) => {
            tracing::warn!(%error, "skipping a znode that this session cannot read");
            Ok(None)
        }
        outcome => none_if_missing(outcome),
    }
}

/// Returns the path of the parent znode.
pub(crate) fn parent(path: &str) -> &str {
    path.rfind('/').map_or("/", |index| &path[..index.max(1)])
}

/// Returns `INVALID_ARGUMENT` if a recipe that needs a znode of its own is at `/`. The root has
/// children that the recipe does not own, and cannot be deleted or recreated.
pub(crate) fn reject_root(path: &str) -> Result<(), Error> {
    if path == "/" {
        let message = "invalid path \"/\": this recipe needs a znode of its own, such as \"/name\"";
        return Err(invalid_argument(message));
    }
    Ok(())
}

/// Creates a znode, along with any missing ancestors.
pub(crate) async fn create_with_parents(
    client: &Client,
    path: &str,
    data: &Bytes,
    mode: CreateMode,
) -> Result<Created, Error> {
    let create = || client.create(path, data.clone(), mode, &Acl::client_default());
    // Retry a few times, because another client may be deleting the ancestors concurrently.
    for _ in 0..3 {
        match create().await {
            Err(error) if error.is(NoNode) => create_missing_path(client, parent(path)).await?,
            outcome => return outcome,
        }
    }
    create().await
}

/// Creates an empty persistent znode at each path, with all requests in flight at once. An existing
/// znode counts as success, even if this session has no permission to create or read it.
pub(crate) async fn ensure_znodes(client: &Client, paths: &[impl AsRef<str>]) -> Result<(), Error> {
    let create = |path: &str| {
        client.create(path, Bytes::new(), CreateMode::Persistent, &Acl::client_default())
    };
    let pending: Vec<_> = paths.iter().map(|path| create(path.as_ref())).collect();
    for (path, created) in paths.iter().zip(pending) {
        let Err(error) = created.await else { continue };
        let exists = match error.kind() {
            Protocol(NodeExists) => true,
            Protocol(NoAuth) => match client.exists(path.as_ref()).await {
                // Only an existing znode has an ACL that can reject the read.
                Err(error) if error.is(NoAuth) => true,
                found => found?.is_some(),
            },
            _ => false,
        };
        if !exists {
            return Err(error);
        }
    }
    Ok(())
}

/// Creates `path` and its ancestors as empty persistent znodes, unless they already exist. The
/// ancestors include the chroot.
pub(crate) async fn create_path(client: &Client, path: &str) -> Result<(), Error> {
    // The path usually exists, and a read is cheaper than a create that fails.
    if path != "/" && client.exists(path).await?.is_some() {
        return Ok(());
    }
    create_missing_path(client, path).await
}

/// Does the same as [`create_path`], for a caller that has just found `path` missing.
pub(crate) async fn create_missing_path(client: &Client, path: &str) -> Result<(), Error> {
    if path == "/" {
        return ensure_chroot(client).await;
    }
    match ensure_znodes(client, &[path]).await {
        Err(error) if error.is(NoNode) => {}
        created => return created,
    }

    // The server applies the creates in order, so they can share a round trip.
    let ancestors = path.match_indices('/').skip(1).map(|(end, _)| &path[..end]);
    let paths: Vec<&str> = ancestors.chain([path]).collect();
    for paths in paths.chunks(window(client, usize::MAX)) {
        match ensure_znodes(client, paths).await {
            Err(error) if error.is(NoNode) && error.path().map(parent) == Some("/") => {
                ensure_chroot(client).await?;
                ensure_znodes(client, paths).await?;
            }
            created => created?,
        }
    }
    Ok(())
}

/// Returns the ACL of a znode, or `None` if it cannot be copied because the server has masked its
/// password hashes. The server does so for clients without the admin permission.
pub(crate) async fn copyable_acl(client: &Client, path: &str) -> Result<Option<Vec<Acl>>, Error> {
    let (acl, _) = client.get_acl(path).await?;
    Ok(is_copyable(&acl).then_some(acl))
}

/// Returns `false` if the server has masked a password hash in `acl`.
pub fn is_copyable(acl: &[Acl]) -> bool {
    !acl.iter().any(|entry| entry.id.scheme == "digest" && entry.id.id.ends_with(":x"))
}

/// Returns `true` if `acl` lets everyone use a znode, so that an open one exposes nothing more.
pub(crate) fn is_public(acl: &[Acl]) -> bool {
    grants_everyone(acl, Perms::ALL & !Perms::ADMIN)
}

/// Returns `true` if `acl` gives `world:anyone` all of the `wanted` permissions.
pub(crate) fn grants_everyone(acl: &[Acl], wanted: i32) -> bool {
    let public = acl.iter().filter(|entry| entry.id.scheme == "world");
    public.fold(0, |perms, entry| perms | entry.perms) & wanted == wanted
}

/// Deletes the znode at `path`, but only if its czxid equals `czxid`. We compare the czxid because
/// any session, including this one, may have created a new znode at the same path.
pub(crate) async fn delete_if_czxid(client: &Client, path: &str, czxid: i64) -> Result<(), Error> {
    loop {
        let found = client.exists(path).await?.filter(|stat| stat.czxid == czxid);
        let Some(stat) = found else { return Ok(()) };
        match client.delete(path, stat.version).await {
            // The data changed after the read, so read the version again.
            Err(error) if error.is(BadVersion) => {}
            Err(error) if error.is(NoNode) => return Ok(()),
            outcome => return outcome,
        }
    }
}

/// Returns an operation that creates a persistent znode with the client's default ACL.
pub(crate) fn create_persistent_op(path: String, data: Bytes) -> MultiOp {
    create_op(path, data, CreateMode::Persistent, Acl::client_default())
}

fn create_op(path: String, data: Bytes, mode: CreateMode, acl: Vec<Acl>) -> MultiOp {
    MultiOp::Create { path, data: Some(data), mode, acl, ttl_ms: 0 }
}

/// Returns the operations that create a znode and advance it to `version` within one multi.
pub(crate) fn create_at_version_ops(
    path: String,
    mode: CreateMode,
    acl: Vec<Acl>,
    data: Bytes,
    version: i32,
) -> Vec<MultiOp> {
    if version == 0 {
        return vec![create_op(path, data, mode, acl)];
    }
    let set = |data| MultiOp::SetData { path: path.clone(), data: Some(data), version: -1 };
    let mut ops = vec![create_op(path.clone(), Bytes::new(), mode, acl)];
    ops.extend((1..version).map(|_| set(Bytes::new())));
    ops.push(set(data));
    ops
}

/// The least average time between two reads of [`poll_stat`] in one process.
const POLL_SPACING: Duration = Duration::from_millis(20);

/// Reads the stat of `path` at most once per session timeout, until `has_changed` accepts it or the
/// ACL denies the read.
///
/// A server discards the events of a znode that the client may not read. Without this check, a
/// watcher that has lost its permission would neither be updated nor stop.
pub(crate) async fn poll_stat(
    client: &Client,
    path: &str,
    has_changed: impl Fn(Option<Stat>) -> bool,
) -> Result<(), Error> {
    /// Each running call holds one reference.
    static POLLERS: LazyLock<Arc<()>> = LazyLock::new(Arc::default);
    let poller = Arc::clone(&POLLERS);
    loop {
        let share = POLL_SPACING * u32::try_from(Arc::strong_count(&poller)).unwrap_or(u32::MAX);
        tokio::time::sleep(client.session_timeout().max(share)).await;
        match client.exists(path).await {
            Ok(stat) if has_changed(stat) => return Ok(()),
            Err(error) if error.is(ErrorCode::NoAuth) => return Err(error),
            // The watcher handles disconnects and the end of the session itself.
            _ => {}
        }
    }
}
