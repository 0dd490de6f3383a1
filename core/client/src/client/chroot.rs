//! Reaches the ancestors of a client's chroot, which no ordinary request can name.

use pinfold_proto::{Acl, CreateMode, ErrorCode};

use crate::{Client, Error};

/// Returns the client's chroot, which is empty if it has none.
pub fn chroot(client: &Client) -> &str {
    &client.shared.config.hosts.chroot
}

/// Returns a handle to the session of `client` that sends its paths without the chroot.
///
/// Do not use it for watches or for the paths in replies, which are still relative to the chroot.
pub fn without_chroot(client: &Client) -> Client {
    Client { ignores_chroot: true, ..client.clone() }
}

/// Creates the client's chroot and its ancestors, unless the client has none or it exists.
///
/// # Errors
/// Returns the error of the first node that cannot be created. Its message names the chroot.
pub async fn ensure_chroot(client: &Client) -> Result<(), Error> {
    let chroot = chroot(client);
    if chroot.is_empty() {
        return Ok(());
    }
    match client.exists("/").await {
        Ok(None) => {}
        // Only an existing node has an ACL that can reject the read.
        Err(error) if error.is(ErrorCode::NoAuth) => return Ok(()),
        found => return found.map(drop),
    }
    let outside = without_chroot(client);
    let create = |path| outside.create(path, "", CreateMode::Persistent, &Acl::client_default());
    let ends = chroot.match_indices('/').skip(1).map(|(index, _)| index);
    let mut outcome = Ok(());
    for end in ends.chain([chroot.len()]) {
        // A server also denies the creation of an ancestor that exists, so only the next level
        // shows whether a denial matters.
        outcome = match create(&chroot[..end]).await {
            Err(error) if error.is(ErrorCode::NodeExists) => Ok(()),
            Err(error) if error.is(ErrorCode::NoNode) && outcome.is_err() => break,
            created => created.map(drop),
        };
    }
    outcome.map_err(|error| error.with_hint(&format!("cannot create the missing chroot {chroot}")))
}
