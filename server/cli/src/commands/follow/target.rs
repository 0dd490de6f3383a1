//! Writes to the target, and detects changes there that another client has made.

use std::collections::{BTreeSet, HashMap};

use pinfold_client::{Acl, Client, ErrorCode};

use crate::commands::Failure;
use crate::commands::text;
use crate::commands::znodes::copy::{
    Access, FoundTree, Plan, Tree, Znode, ZnodeWrite, descendants, failure_at, is_same_acl, parent,
    read_paths,
};

/// The target, with a record of what `follow` has written to it.
pub(super) struct MirrorTarget {
    pub(super) client: Client,
    pub(super) access: Access,
    /// The persistent znodes of the target. This is empty until the target has been read.
    pub(super) known: Tree,
    /// The known znodes that `follow` did not create. Any of them may be a container or TTL znode,
    /// which the servers delete by themselves, and which a `Stat` does not reveal.
    inherited: BTreeSet<String>,
    /// The writes that an interruption has left with an unknown outcome.
    unconfirmed: Plan,
    /// `true` if the znodes that the target has at the start may be overwritten and deleted.
    overwrites: bool,
}

impl MirrorTarget {
    pub(super) fn new(client: Client, overwrites: bool) -> MirrorTarget {
        MirrorTarget {
            client,
            access: Access::default(),
            known: Tree::new(),
            inherited: BTreeSet::new(),
            unconfirmed: Plan::default(),
            overwrites,
        }
    }

    /// Makes the whole target, which was read as `found`, match `source`. Returns `true` if it
    /// already had the same znodes, data and ACLs.
    pub(super) async fn replace(
        &mut self,
        source: Tree,
        found: FoundTree,
    ) -> Result<bool, Failure> {
        let persistent = || found.iter().filter(|(_, found)| !found.stat.is_ephemeral());
        if !self.known.is_empty() {
            self.forget_expired(self.inherited.clone().iter(), &source, &found);
            self.verify(self.known.keys().chain(found.keys()), &found)?;
        } else if self.overwrites {
            self.inherited =
                persistent().map(|(path, _)| path.clone()).filter(|path| path != "/").collect();
        } else {
            let is_lost = |path: &str, old: &Znode| {
                path != "/"
                    || old.size() > 0 && source.get(path).is_some_and(|new| new.data != old.data)
            };
            if let Some((path, _)) = persistent().find(|(path, old)| is_lost(path, &old.znode)) {
                let reason = "the target already has data here; pass --overwrite to replace it";
                return Err(failure_at(path, reason));
            }
        }

        // The checks have accepted what was read, so it replaces the record of our writes.
        self.known =
            persistent().map(|(path, found)| (path.clone(), found.znode.clone())).collect();
        self.unconfirmed = Plan::default();
        let deleted = self.known.keys().filter(|path| !source.contains_key(*path));
        let deleted = deleted.cloned().collect();
        self.write(source, &deleted, &found).await
    }

    /// Returns the known znodes among `paths` and their descendants. The root is skipped, because
    /// it stays even if the source's chroot is deleted.
    pub(super) fn subtrees<'a>(&self, paths: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        for path in paths.filter(|path| *path != "/" && self.known.contains_key(*path)) {
            if all.insert(path.clone()) {
                all.extend(descendants(&self.known, path).cloned());
            }
        }
        all
    }

    /// Creates or updates the znodes in `changed`, and deletes those in `deleted`.
    pub(super) async fn update(
        &mut self,
        changed: Tree,
        deleted: &BTreeSet<String>,
    ) -> Result<(), Failure> {
        // The create of a new znode fails if another client was first, so it needs no read.
        let size = |path: &String| Some((path.clone(), self.known.get(path)?.size()));
        let paths: Vec<_> = changed.keys().chain(deleted).filter_map(size).collect();
        let found = read_paths(&self.client, &paths, None).await?;

        // Expired znodes are forgotten first, or `verify` would blame another client for them.
        self.forget_expired(paths.iter().map(|(path, _)| path), &changed, &found);
        self.verify(paths.iter().map(|(path, _)| path), &found)?;
        self.write(changed, deleted, &found).await.map(drop)
    }

    /// Forgets the inherited znodes among `paths` that `found` lacks, so that they are created
    /// again if `source` has them.
    fn forget_expired<'a>(
        &mut self,
        paths: impl Iterator<Item = &'a String>,
        source: &Tree,
        found: &FoundTree,
    ) {
        for path in paths.filter(|path| !found.contains_key(*path)) {
            if !self.inherited.remove(path) {
                continue;
            }
            self.known.remove(path);
            if source.contains_key(path) {
                crate::print_error(format_args!(
                    "warning: {} has expired or was deleted on the target; copying it again",
                    text::line(path)
                ));
            }
        }
    }

    /// Returns `true` if no znode, data or ACL had to be written.
    async fn write(
        &mut self,
        source: Tree,
        deleted: &BTreeSet<String>,
        found: &FoundTree,
    ) -> Result<bool, Failure> {
        use ErrorCode::{BadVersion, NoNode, NodeExists, NotEmpty};

        // The plan is stored before it is applied. If a signal or a lost connection interrupts it,
        // `verify` needs it to distinguish our writes from another client's.
        self.unconfirmed = Plan::new(&self.client, &self.access, &source, found, deleted)?;
        match self.unconfirmed.apply(&self.client).await {
            // The znode may have expired. The caller compares both trees again.
            Err(Failure::AtPath(path, error))
                if error.is(NoNode)
                    && (self.inherited.contains(&path)
                        || self.inherited.contains(parent(&path))) =>
            {
                return Err(Failure::AtPath(path, error));
            }
            Err(Failure::AtPath(path, error))
                if [BadVersion, NoNode, NodeExists, NotEmpty]
                    .iter()
                    .any(|code| error.is(*code)) =>
            {
                return Err(foreign_change(&path, "changed"));
            }
            applied => applied?,
        }

        for path in deleted {
            self.known.remove(path);
            self.inherited.remove(path);
        }
        self.known.extend(source);
        Ok(std::mem::take(&mut self.unconfirmed).writes().next().is_none())
    }

    /// Fails unless our own writes explain the state of each of `paths` in `found`.
    fn verify<'a>(
        &self,
        paths: impl Iterator<Item = &'a String>,
        found: &FoundTree,
    ) -> Result<(), Failure> {
        let mut unconfirmed = HashMap::<&str, Vec<&ZnodeWrite>>::new();
        for (path, write) in self.unconfirmed.writes() {
            unconfirmed.entry(path).or_default().push(write);
        }
        for path in paths {
            let actual = found.get(path).filter(|found| !found.stat.is_ephemeral());
            let writes = unconfirmed.get(path.as_str()).map_or(&[][..], Vec::as_slice);
            if let Some(change) =
                difference(self.known.get(path), writes, actual.map(|found| &found.znode))
            {
                return Err(foreign_change(path, change));
            }
        }
        Ok(())
    }
}

/// Returns what has happened to a znode, unless it is in the `known` state or some of `writes` have
/// put it into the `actual` state.
fn difference(
    known: Option<&Znode>,
    writes: &[&ZnodeWrite],
    actual: Option<&Znode>,
) -> Option<&'static str> {
    use ZnodeWrite::{Create, Delete, SetAcl, SetData};
    let Some(actual) = actual else {
        let is_ours = known.is_none() || writes.iter().any(|write| matches!(write, Delete(_)));
        return (!is_ours).then_some("deleted");
    };
    let sets_data = |write: &&ZnodeWrite| match write {
        Create(data, _) | SetData(data, _) => *data == actual.data,
        _ => false,
    };
    let sets_acl = |write: &&ZnodeWrite| match write {
        Create(_, acl) | SetAcl(acl, _) => is_stored_as(acl, &actual.acl),
        _ => false,
    };
    let has_our_data =
        known.is_some_and(|known| known.data == actual.data) || writes.iter().any(sets_data);
    let has_our_acl = known.is_some_and(|known| is_same_acl(&known.acl, &actual.acl))
        || writes.iter().any(sets_acl);
    let change = if known.is_some() { "changed" } else { "created" };
    (!has_our_data || !has_our_acl).then_some(change)
}

/// Returns `true` if a server can have stored the ACL `sent` as `stored`. It replaces an `auth`
/// entry with the session's identities.
fn is_stored_as(sent: &[Acl], stored: &[Acl]) -> bool {
    let is_auth = |entry: &Acl| entry.id.scheme == "auth";
    if sent.iter().any(is_auth) {
        sent.iter().all(|entry| is_auth(entry) || stored.contains(entry))
    } else {
        is_same_acl(sent, stored)
    }
}

fn foreign_change(path: &str, change: &str) -> Failure {
    let reason = format!(
        "another client has {change} this znode on the target, so the copy is no longer updated; \
         to discard all such changes, run follow again with --overwrite"
    );
    failure_at(path, &reason)
}
