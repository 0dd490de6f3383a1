//! Asks the server whether a client can give a queue's ACL to its znodes.

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, ConnectionLoss, InvalidAcl, NoAuth};
use pinfold_client::internal::without_chroot;
use pinfold_client::{Acl, Client, Error, MultiOp, Outcome};

use super::model::{Found, Model};
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::is_public;
use crate::jobs::layout::Creator;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AclVerdict {
    Inherit,
    /// The client's default is no more open than the queue, or the client cannot create znodes.
    Default,
    /// The client cannot inherit the ACL, and its default would expose its znodes.
    Exposed(Obstacle),
}

/// The reason why a client cannot inherit an ACL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Obstacle {
    Hidden,
    Unusable,
    Invalid,
}

impl Obstacle {
    /// Returns the message of the refusal, with its remedies.
    pub(super) fn explain(self, model: &Model) -> String {
        let (acl, other_remedy) = match model {
            Model::Own(_) => ("the queue's ACL".to_owned(), ""),
            Model::Ancestor(path) => {
                (format!("the ACL of {path}"), ", create the queue's root with an ACL")
            }
        };
        let reason = match self {
            Obstacle::Hidden => format!("the client may not copy {acl}; grant it cdrwa there"),
            Obstacle::Unusable => {
                format!("{acl} would not let the client use them; grant it cdrwa there")
            }
            Obstacle::Invalid => format!("the server rejects a copy of {acl}; correct that ACL"),
        };
        format!(
            "the znodes that this client creates in the queue would be open to everyone, because \
             {reason}{other_remedy}, or set default_acl (PINFOLD_DEFAULT_ACL)"
        )
    }
}

/// Decides whether the client can inherit the ACL of `model` in the queue at `root`. Returns `None`
/// if the server cannot tell now, for example because a quota is full.
pub(super) async fn check(
    client: &Client,
    model: &Model,
    found: &Found,
    root: &str,
) -> Result<Option<AclVerdict>, Error> {
    let (client, model, root) = match model {
        Model::Own(path) => (client, path.as_str(), Some(root)),
        Model::Ancestor(path) => (&without_chroot(client), path.as_str(), None),
    };
    let default = &client.options().default_acl;
    let obstacle = match found {
        Found::Missing | Found::Public => return Ok(Some(AclVerdict::Default)),
        Found::Acl(acl) if acl == default || acl.is_empty() => {
            return Ok(Some(AclVerdict::Default));
        }
        Found::Acl(acl) => match try_acl(client, model, acl).await? {
            Some(error) if error.is(BadVersion) => return Ok(Some(AclVerdict::Inherit)),
            Some(error) if error.is(InvalidAcl) && is_public(acl) => {
                return Ok(Some(AclVerdict::Default));
            }
            Some(error) if error.is(NoAuth) => Obstacle::Unusable,
            Some(error) if error.is(InvalidAcl) => Obstacle::Invalid,
            _ => return Ok(None),
        },
        Found::Hidden => Obstacle::Hidden,
    };

    // The default ACL exposes nothing if the client may not create and use a znode with it.
    for parent in [model].into_iter().chain(root) {
        if !try_acl(client, parent, default).await?.is_some_and(|error| error.is(NoAuth)) {
            return Ok(Some(AclVerdict::Exposed(obstacle)));
        }
    }
    Ok(Some(AclVerdict::Default))
}

/// Creates and uses a child of `parent` with `acl`, in a multi that is sure to fail, and returns
/// the rejection. It is `BAD_VERSION` if the server has allowed every operation.
///
/// Only the server knows whether the client is a super user, and which entries match it.
async fn try_acl(client: &Client, parent: &str, acl: &[Acl]) -> Result<Option<Error>, Error> {
    let probe = format!("{}/acl-probe", parent.trim_end_matches('/'));
    let child = format!("{probe}/child");
    let creator = Creator::with_acl(acl);
    let ops = vec![
        creator.persistent_op(probe.clone(), Bytes::new()),
        MultiOp::set(&probe, "", -1),
        creator.persistent_op(child.clone(), Bytes::new()),
        MultiOp::delete(&child, -1),
        MultiOp::check(&probe, i32::MAX),
    ];
    match client.multi(ops).await {
        Err(error) if error.is(ConnectionLoss) => Err(error.with_outcome(Outcome::NotApplied)),
        Err(error) if classify(&error) != ErrorClass::Rejected => Err(error),
        outcome => Ok(outcome.err()),
    }
}
