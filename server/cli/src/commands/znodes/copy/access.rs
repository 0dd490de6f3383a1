//! Determines what a session may do on the target, and how it can write below a read-only znode.
//!
//! A znode may have become read-only after its children were created. Until its copy is complete,
//! the copy's ACL has one more entry, the *grant*, which admits the command. A repeated command
//! must be able to use the grant, so it names the session's own identities. A session without
//! credentials has none, and is asked for `--auth`.

use std::collections::BTreeMap;

use pinfold_client::{Acl, Client, CreateMode, ErrorCode, MultiOp, Perms};
use pinfold_proto::Id;
use pinfold_state::acl::allows;

use super::{Tree, failure_at};
use crate::commands::Failure;
use crate::commands::znodes::{BATCH_SIZE, child};

/// The name of a znode that occurs only in requests that are sure to fail.
const PROBE: &str = "pinfold-probe";

/// The permissions of a session.
#[derive(Debug, Default)]
pub(in crate::commands) struct Access {
    /// The session's identities. A `digest` identity consists of the user's name only.
    ids: Vec<Id>,
    /// `false` if the server is too old to report the identities, so that `ids` may lack some.
    has_all_ids: bool,
    /// `true` if the server checks no ACLs for this session.
    is_unrestricted: bool,
}

impl Access {
    /// Asks the server about the session of `client`. `anchor` names an existing znode.
    pub(in crate::commands) async fn detect(
        client: &Client,
        anchor: &str,
    ) -> Result<Access, Failure> {
        // This multi writes to a read-only znode, and then fails in any case.
        let probe = child(anchor, PROBE);
        let probed = client.multi(vec![
            MultiOp::create(&probe, "", CreateMode::Persistent, &Acl::read_unsafe()),
            MultiOp::set(&probe, "", -1),
            MultiOp::check(&probe, i32::MAX),
        ]);
        let is_unrestricted = probed.await.is_err_and(|error| error.is(ErrorCode::BadVersion));
        let (ids, has_all_ids) = match client.who_am_i().await {
            Ok(ids) => (
                ids.into_iter().map(|identity| Id::new(identity.scheme, identity.user)).collect(),
                true,
            ),
            Err(error) if error.is(ErrorCode::Unimplemented) => (configured_ids(client), false),
            Err(error) => return Err(error.into()),
        };
        Ok(Access { ids, has_all_ids, is_unrestricted })
    }

    /// Returns `true` if `acl` gives the session all of the `wanted` permissions. In case of doubt,
    /// the result is `true` and the server decides.
    pub(in crate::commands) fn permits(&self, acl: &[Acl], wanted: i32) -> bool {
        let own = acl.iter().filter(|entry| self.is_own(entry));
        self.is_unrestricted || own.fold(0, |perms, entry| perms | entry.perms) & wanted == wanted
    }

    fn is_own(&self, entry: &Acl) -> bool {
        match &*entry.id.scheme {
            "digest" => self.ids.contains(&Id::new("digest", user_name(&entry.id.id))),
            "ip" | "sasl" | "x509" if self.has_all_ids => {
                allows(std::slice::from_ref(entry), Perms::ALL, &self.ids)
            }
            _ => true,
        }
    }

    /// Returns `acl` with the grant, or `None` if the session has no credentials.
    pub(super) fn with_grant(&self, acl: &[Acl]) -> Option<Vec<Acl>> {
        let has_credentials =
            self.ids.iter().any(|id| ["digest", "sasl", "x509"].contains(&&*id.scheme));
        has_credentials.then(|| [acl, &Acl::creator_all()].concat())
    }
}

/// Returns the identities that the options of `client` give its session.
fn configured_ids(client: &Client) -> Vec<Id> {
    let options = client.options();
    let credentials = options.auth.iter().filter(|(scheme, _)| scheme == "digest");
    let users = credentials
        .map(|(_, secret)| Id::new("digest", user_name(&String::from_utf8_lossy(secret))));
    users.chain(options.sasl.as_ref().map(|_| Id::new("sasl", ""))).collect()
}

/// Returns the first part of `USER:PASSWORD` or `USER:HASH`.
fn user_name(id: &str) -> &str {
    id.split_once(':').map_or(id, |(user, _)| user)
}

/// Fails if the server would reject one of the ACLs in `tree`.
pub(in crate::commands) async fn check_acls(client: &Client, tree: &Tree) -> Result<(), Failure> {
    let is_plain = |entry: &Acl| entry.id.scheme == "world" && entry.id.id == "anyone";
    let unusual = tree.iter().rev().filter(|(_, znode)| !znode.acl.iter().all(is_plain));
    let distinct: BTreeMap<_, _> = unusual.map(|(path, znode)| (&znode.acl, path)).collect();
    // A server validates the ACL of a create before it notices that the parent is missing.
    let probe = format!("/{PROBE}-{}/{PROBE}", client.session().map_or(0, |session| session.id));
    for batch in Vec::from_iter(distinct).chunks(BATCH_SIZE) {
        let create = |acl: &[Acl]| client.create(&probe, "", CreateMode::Ephemeral, acl);
        let pending: Vec<_> = batch.iter().map(|(acl, _)| create(acl)).collect();
        for ((_, path), created) in batch.iter().zip(pending) {
            if created.await.is_err_and(|error| error.is(ErrorCode::InvalidAcl)) {
                let reason = "INVALID_ACL: the target does not accept this znode's ACL; check its \
                              schemes and identities, and pass --auth for the scheme auth";
                return Err(failure_at(path, reason));
            }
        }
    }
    Ok(())
}
