//! Creates a client's chroot, whose ancestors no ordinary request can name.

use bytes::Bytes;
use pinfold_proto::{Acl, CreateMode, ErrorCode};
use tokio::sync::oneshot;

use crate::shared::{Call, Completion};
use crate::{Client, Error, Pending, Request};

/// Creates the client's chroot and its ancestors, unless the client has none or it exists.
///
/// # Errors
/// Returns the error of the first node that cannot be created. Its message names the chroot.
pub async fn ensure_chroot(client: &Client) -> Result<(), Error> {
    let chroot = &client.shared.config.hosts.chroot;
    if chroot.is_empty() {
        return Ok(());
    }
    match client.exists("/").await {
        Ok(None) => {}
        // Only an existing node has an ACL that can reject the read.
        Err(error) if error.is(ErrorCode::NoAuth) => return Ok(()),
        found => return found.map(drop),
    }
    let ends = chroot.match_indices('/').skip(1).map(|(index, _)| index);
    let mut outcome = Ok(());
    for end in ends.chain([chroot.len()]) {
        // A server also denies the creation of an ancestor that exists, so only the next level
        // shows whether a denial matters.
        outcome = match create_absolute(client, &chroot[..end]).await {
            Err(error) if error.is(ErrorCode::NodeExists) => Ok(()),
            Err(error) if error.is(ErrorCode::NoNode) && outcome.is_err() => break,
            created => created,
        };
    }
    outcome.map_err(|error| error.with_hint(&format!("cannot create the missing chroot {chroot}")))
}

async fn create_absolute(client: &Client, path: &str) -> Result<(), Error> {
    let request = Request::Create {
        path: path.to_owned(),
        data: Some(Bytes::new()),
        mode: CreateMode::Persistent,
        acl: Acl::client_default(),
        ttl_ms: 0,
    };
    let (sender, receiver) = oneshot::channel();
    let call = Call { ignores_chroot: true, ..client.call(request, Completion::Future(sender)) };
    client.shared().submit(call)?;
    Pending::waiting(receiver, |_| Some(())).await
}
