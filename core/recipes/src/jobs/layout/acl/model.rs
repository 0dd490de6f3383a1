//! Reads the ACL of the znode that serves as the model for a queue's new znodes.

use futures::future::join_all;
use pinfold_client::ErrorCode::{NoAuth, ThrottledOp};
use pinfold_client::internal::{chroot, without_chroot};
use pinfold_client::{Acl, Client, Error, Perms};

use crate::base::bulk::window;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::{grants_everyone, is_copyable, is_public, parent};

/// The znode whose ACL a queue's new znodes get.
#[derive(Debug)]
pub(super) enum Model {
    /// The queue's `tasks` znode or its root.
    Own(String),
    /// The nearest existing ancestor of a missing root. The path includes the chroot, which can be
    /// missing too.
    Ancestor(String),
}

/// The result of reading an ACL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Found {
    Acl(Vec<Acl>),
    /// The client may not read the ACL, or may not see its password hashes.
    Hidden,
    /// The znode is meant for everyone, so new znodes can be open.
    Public,
    Missing,
}

/// Reads the ACL of a queue's `tasks` znode or of its root.
pub(super) async fn read_own(client: &Client, path: &str) -> Result<Found, Error> {
    read(client, path, |acl| !is_copyable(acl) && is_public(acl)).await
}

/// Reads the ACL of the nearest existing ancestor of `root`. An empty `root` stands for `/`.
pub(super) async fn read_ancestor(client: &Client, root: &str) -> Result<(Model, Found), Error> {
    let root = format!("{}{root}", chroot(client));
    let ancestors: Vec<&str> =
        std::iter::successors(Some(parent(&root)), |path| (*path != "/").then(|| parent(path)))
            .collect();
    let outside = without_chroot(client);
    for paths in ancestors.chunks(window(client, usize::MAX)) {
        let reads = join_all(paths.iter().map(|path| read(&outside, path, is_shared))).await;
        for (path, found) in paths.iter().zip(reads) {
            match found? {
                Found::Missing => {}
                found => return Ok((Model::Ancestor((*path).to_owned()), found)),
            }
        }
    }
    Ok((Model::Ancestor("/".to_owned()), Found::Missing))
}

/// Returns `true` if everyone may start a queue below a znode with `acl`.
///
/// A copy of such an ACL could keep the queue's own clients from changing their jobs. Without `r`,
/// the znode is a drop box, whose contents must stay unreadable.
fn is_shared(acl: &[Acl]) -> bool {
    grants_everyone(acl, Perms::CREATE | Perms::READ)
}

async fn read(client: &Client, path: &str, is_open: fn(&[Acl]) -> bool) -> Result<Found, Error> {
    match client.get_acl(path).await {
        Ok((acl, _)) if is_open(&acl) => Ok(Found::Public),
        Ok((acl, _)) if is_copyable(&acl) => Ok(Found::Acl(acl)),
        Ok(_) => Ok(Found::Hidden),
        Err(error) if error.is(NoAuth) => Ok(Found::Hidden),
        Err(error) if error.is(ThrottledOp) => Err(error),
        // The caller's own request reports an invalid path.
        Err(error) if classify(&error) == ErrorClass::Rejected => Ok(Found::Missing),
        Err(error) => Err(error),
    }
}
