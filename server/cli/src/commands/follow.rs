//! `pinfold follow`, which mirrors a running ZooKeeper ensemble until its clients switch over.
//!
//! The command sets a recursive watch, copies the whole tree, and then copies each znode that the
//! watch reports. When a signal arrives, it compares both trees until they are the same. It stops
//! without a write if the source loses data, or if another client changes the target.

mod changes;
mod history;
mod target;
mod tokens;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::time::Duration;

use changes::{affected_paths, is_final, read_changes};
use clap::Args;
use history::History;
use pinfold_client::{
    Acl, AddWatchMode, Client, CreateMode, ErrorCode, ErrorKind, Watch, WatchEvent,
};
use target::MirrorTarget;

use super::Failure;
use super::session::{Session, close};
use super::signals::{SHUTDOWN_SIGNALS, Signals, killed_by, propagate_status};
use super::text::{self, write_stdout};
use super::znodes::child;
use super::znodes::copy::{
    Access, ChangedJobs, FoundTree, Tree, check_acls, chroot, include_skips, is_system,
    keep_copyable, keep_due_times, read_tree,
};
use crate::output::Progress;

/// The warning printed at startup, which lists the state that the client protocol cannot copy.
const NOT_COPIED_WARNING: &str = "\
sessions and ephemeral znodes are not copied; versions, zxids and timestamps are reset, and \
container and TTL znodes become persistent znodes (to preserve all of these, stop the servers and \
use `pinfold import --zookeeper`)";

/// The maximum number of final comparisons. If the trees still differ, the command fails and asks
/// the user to stop writing to the source.
const MAX_ROUNDS: usize = 5;
/// The number of changes that may wait while a whole tree is copied. After an overflow we compare
/// both trees again, so a busy source needs more than the client's default.
const MAX_UNREAD_EVENTS: usize = 1_000_000;
/// The delay before copying continues after a lost connection.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Arguments of `follow`.
#[derive(Debug, Args)]
pub(crate) struct Follow {
    /// Names the servers to copy from, as HOST:PORT,HOST:PORT/chroot. --hosts names the servers to
    /// copy to. Both connections use the same credentials and TLS settings.
    #[arg(value_name = "HOSTS")]
    source: String,
    /// Exits as soon as the initial copy is complete. Writes that the source accepts in the
    /// meantime may be missing.
    #[arg(long)]
    once: bool,
    /// Overwrites and deletes the znodes that the target has at the start, for example from an
    /// earlier run.
    #[arg(long)]
    overwrite: bool,
    #[command(flatten)]
    session: Session,
}

pub(crate) async fn follow(arguments: &Follow) -> Result<u8, Failure> {
    let mut signals = Signals::listen(&SHUTDOWN_SIGNALS)?;
    crate::print_error(NOT_COPIED_WARNING);
    let target = match arguments.session.connect(signals.next()).await? {
        ControlFlow::Continue(client) => client,
        ControlFlow::Break(signal) => return Ok(propagate_status(killed_by(signal))),
    };
    let mut options = arguments.session.options()?;
    options.hosts.clone_from(&arguments.source);
    options.unread_event_limit = MAX_UNREAD_EVENTS;
    let source = Client::connect(options).await?;
    let target = MirrorTarget::new(target, arguments.overwrite);
    let mut mirror = Mirror {
        source,
        history: History::default(),
        target,
        has_copied: false,
        reported_jobs: ChangedJobs::default(),
    };
    let result = mirror.run(arguments, &mut signals).await;
    close(&mirror.source).await;
    close(&mirror.target.client).await;
    result
}

/// The changes that one round copies.
struct SourceChanges {
    /// The znodes to create or update.
    found: FoundTree,
    /// The paths to delete from the target, including all descendants.
    deleted: BTreeSet<String>,
}

struct Mirror {
    source: Client,
    history: History,
    target: MirrorTarget,
    /// `true` once the initial copy is complete.
    has_copied: bool,
    /// The jobs of the last warning.
    reported_jobs: ChangedJobs,
}

impl Mirror {
    /// Keeps the target up to date until a signal arrives, then makes sure that both trees are the
    /// same. With `--once`, returns after the initial copy.
    async fn run(&mut self, arguments: &Follow, signals: &mut Signals) -> Result<u8, Failure> {
        let copying = async {
            self.check_servers(arguments.overwrite).await?;
            self.target.access = Access::detect(&self.target.client, "/").await?;
            // The copy is then safe to use even if the command never reaches its end.
            tokens::overtake(&self.source, &self.target.client).await?;
            self.copy_across_disconnects(arguments.once).await?;
            tokens::overtake(&self.source, &self.target.client).await?.require_increasing()
        };
        let signal = tokio::select! {
            biased;
            signal = signals.next() => signal,
            copied = copying => return copied.map(|()| 0),
        };

        // After the initial copy, the first signal asks for the final comparison, and only a second
        // one aborts the command.
        if !self.has_copied {
            return Ok(propagate_status(killed_by(signal)));
        }
        tokio::select! {
            biased;
            signal = signals.next() => Ok(propagate_status(killed_by(signal))),
            finished = self.finish() => finished.map(|()| 0),
        }
    }

    /// Fails if copying would destroy data that the user probably wants to keep.
    async fn check_servers(&self, overwrites: bool) -> Result<(), Failure> {
        let source = &self.source;
        let target = &self.target.client;
        let has_data = first_child(source).await?;
        let existing = first_child(target).await?;
        if is_nested(source, target).await? || is_nested(target, source).await? {
            let reason = "one of the source and the target is a subtree of the other";
            return Err(Failure::System(format!("{reason}; choose separate chroots")));
        }

        let Some(name) = existing else { return Ok(()) };
        if overwrites && is_same_tree(source, target, &format!("/{name}")).await? {
            let reason = "the source and the target are the same tree";
            return Err(Failure::System(format!(
                "{reason}; pass the servers to copy to as --hosts"
            )));
        }
        let remedy = match (has_data, overwrites) {
            (Some(_), true) => return Ok(()),
            (Some(_), false) => "pass --overwrite to replace or delete its znodes".to_owned(),
            (None, _) => format!(
                "the source {} is empty, so check that --hosts names the servers to copy to",
                source.options().hosts
            ),
        };
        let name = text::line(&name);
        Err(Failure::System(format!("the target already contains /{name}; {remedy}")))
    }

    /// Runs `copy`, and runs it again whenever a connection or a session is lost.
    async fn copy_across_disconnects(&mut self, once: bool) -> Result<(), Failure> {
        loop {
            match self.copy(once).await {
                Ok(ControlFlow::Break(())) => return Ok(()),
                Ok(ControlFlow::Continue(())) => {}
                Err(failure) if !once && is_transient(&failure) => {}
                Err(failure) => return Err(failure),
            }
            crate::print_error("lost a connection or fell behind; comparing both trees again");
            tokio::time::sleep(RETRY_DELAY).await;
            self.renew_sessions();
        }
    }

    /// Warns about the jobs that the copy has changed, unless that would repeat the last warning.
    fn warn_about_jobs(&mut self) {
        let jobs = ChangedJobs::of(&self.target.known);
        if jobs != self.reported_jobs {
            jobs.warn();
            self.reported_jobs = jobs;
        }
    }

    fn renew_sessions(&mut self) {
        self.source = self.source.living();
        self.target.client = self.target.client.living();
    }

    /// Copies the whole tree and then, unless `once` is set, each change. Returns `Continue` if the
    /// watch may have missed changes, because it overflowed or its connection was lost.
    async fn copy(&mut self, once: bool) -> Result<ControlFlow<()>, Failure> {
        let mut states = self.source.states();
        states.mark_unchanged();
        // Set the watch before reading the tree, so that we don't miss any change.
        let watch = if once {
            None
        } else {
            Some(self.source.add_watch("/", AddWatchMode::PersistentRecursive).await?)
        };
        self.reconcile().await?;

        if !std::mem::replace(&mut self.has_copied, true) {
            self.warn_about_jobs();
            write_stdout(&format!("the copy is complete: {} znodes\n", self.target.known.len()))?;
        }

        let Some(watch) = watch else { return Ok(ControlFlow::Break(())) };
        // A new connection may lead to another history, which only `reconcile` can detect.
        tokio::select! {
            biased;
            _ = states.changed() => {}
            ended = self.copy_changes(watch) => ended?,
        }
        Ok(ControlFlow::Continue(()))
    }

    /// Copies the current state of each znode that `watch` reports, until the watch ends.
    async fn copy_changes(&mut self, mut watch: Watch) -> Result<(), Failure> {
        let mut postponed = BTreeMap::<String, u64>::new();
        let mut next = watch.next().await;
        while let Some(first) = next {
            let mut events = vec![first];
            events.extend(std::iter::from_fn(|| watch.try_next()));
            if events.iter().any(WatchEvent::is_overflow) {
                break;
            }

            let mut paths = affected_paths(&self.source, events);
            paths.extend(postponed.keys().cloned());
            let SourceChanges { mut found, deleted } = self.read_source(paths).await?;
            self.history.update(&found, &deleted);

            // The watch is checked after the reads, which may have seen changes beyond `events`.
            next = watch.try_next();
            if next.is_some() {
                postponed = self.postpone_counters(&mut found, &postponed);
            } else {
                postponed.clear();
            }
            self.target.update(to_copy(found), &deleted).await?;

            if next.is_none() {
                next = watch.next().await;
            }
        }
        Ok(())
    }

    /// Reads the source's current state of `paths`, and of the znodes that depend on them.
    async fn read_source(&self, paths: BTreeSet<String>) -> Result<SourceChanges, Failure> {
        let MirrorTarget { access, known, .. } = &self.target;
        let mut found = FoundTree::new();
        let read = read_changes(&self.source, access, known, &mut found, paths).await?;

        // Ephemeral znodes are not copied, so a znode that was replaced by one counts as deleted.
        let is_gone =
            |path: &&String| found.get(*path).is_none_or(|znode| znode.stat.is_ephemeral());
        let deleted = self.target.subtrees(read.iter().filter(is_gone));

        // The reads are not atomic, so they may have found a child of a znode that is now gone.
        found.retain(|path, _| !deleted.contains(path));
        keep_copyable(&mut found, |path| known.contains_key(path) && !deleted.contains(path))?;
        Ok(SourceChanges { found, deleted })
    }

    /// Keeps the sequence counters in `found` one round behind, and returns the values that it has
    /// held back. `due` has those of the previous round.
    ///
    /// While events are waiting, a counter may include children that we have yet to create.
    /// Creating them later would move the copy's counter too far.
    fn postpone_counters(
        &self,
        found: &mut FoundTree,
        due: &BTreeMap<String, u64>,
    ) -> BTreeMap<String, u64> {
        let MirrorTarget { access, known, .. } = &self.target;
        let mut postponed = BTreeMap::new();
        for (path, found) in found {
            let copied = known.get(path).map_or(0, |znode| znode.sequence);
            let settled = due.get(path).copied().unwrap_or(copied);
            // The ACL of a final znode would forbid advancing its counter in a later round.
            if found.znode.sequence > settled && !is_final(access, found) {
                postponed.insert(path.clone(), found.znode.sequence);
                found.znode.sequence = settled;
            }
        }
        postponed
    }

    /// Reads both trees and makes the target match the source. Returns `true` if the target already
    /// had the same znodes, data and ACLs.
    async fn reconcile(&mut self) -> Result<bool, Failure> {
        let progress = Progress::counting("listing and reading znodes", None);
        let (mut source, target) = tokio::try_join!(
            read_tree(&self.source, &progress),
            read_tree(&self.target.client, &progress)
        )?;
        drop(progress);

        // The children of a final znode cannot be corrected later, so a stale listing of them is
        // read again now.
        let access = &self.target.access;
        let stale =
            source.iter().filter(|(_, znode)| znode.has_stale_listing && is_final(access, znode));
        let stale: BTreeSet<_> = stale.map(|(path, _)| path.clone()).collect();
        read_changes(&self.source, access, &Tree::new(), &mut source, stale).await?;
        keep_copyable(&mut source, |_| false)?;

        // This fails if the source has lost data. It must precede the writes, which would repeat
        // the loss on the target.
        self.history.replace(&self.source, &source).await?;

        let mut source = to_copy(source);
        let warning = include_skips(&mut source);
        if self.target.known.is_empty() {
            check_acls(&self.target.client, &source).await?;
            if let Some(warning) = warning {
                crate::print_error(warning);
            }
        }
        self.target.replace(source, target).await
    }

    /// Compares both trees and updates the target until they are the same.
    ///
    /// A full comparison is needed because ACL changes do not trigger watch events.
    async fn finish(&mut self) -> Result<(), Failure> {
        for round in 1..=MAX_ROUNDS {
            self.renew_sessions();
            let compared = async {
                let is_same = self.reconcile().await?;
                Ok((is_same, tokens::overtake(&self.source, &self.target.client).await?))
            };
            match compared.await {
                Ok((true, token_order)) => {
                    self.warn_about_jobs();
                    token_order.require_increasing()?;
                    let summary = format!("both are the same: {} znodes", self.target.known.len());
                    write_stdout(&format!("{summary}; clients can switch to the copy\n"))?;
                    return Ok(());
                }
                Ok((false, _)) => {}
                Err(failure) if round < MAX_ROUNDS && is_transient(&failure) => {}
                Err(failure) => return Err(failure),
            }
        }
        let reason = "the source keeps changing; stop all writes to it and repeat with --overwrite";
        Err(Failure::Timeout(reason.to_owned()))
    }
}

/// Returns the znodes that the target must have for those of the source.
fn to_copy(source: FoundTree) -> Tree {
    let mut tree = source.into_iter().map(|(path, found)| (path, found.znode)).collect();
    keep_due_times(&mut tree);
    tree
}

/// Returns the name of a top-level znode that does not belong to the servers, if there is one.
async fn first_child(client: &Client) -> Result<Option<String>, Failure> {
    let hosts = &client.options().hosts;
    client.sync("/").await?;
    match client.get_children("/").await {
        Ok((names, _)) => Ok(names.into_iter().find(|name| !is_system(client, &child("/", name)))),
        Err(error) if error.is(ErrorCode::NoNode) => {
            Err(Failure::System(format!("{hosts}: the chroot does not exist")))
        }
        Err(error) => Err(Failure::AtPath(hosts.clone(), error)),
    }
}

/// Returns `true` if the root of `inner` is a descendant of the root of `outer`.
async fn is_nested(inner: &Client, outer: &Client) -> Result<bool, Failure> {
    let Some(path) = chroot(inner).strip_prefix(chroot(outer)).filter(|rest| rest.starts_with('/'))
    else {
        return Ok(false);
    };
    has_same_origin(inner, "/", outer, path).await
}

/// Returns `true` if both clients have the same root on the same ensemble. `path` names a znode of
/// the target.
///
/// Copying a tree onto itself would undo the writes that arrive during the copy.
async fn is_same_tree(source: &Client, target: &Client, path: &str) -> Result<bool, Failure> {
    if !has_same_origin(source, path, target, path).await? {
        return Ok(false);
    }
    // A restored or imported copy has the same origin. We check whether it shares new writes too.
    let probe = format!("/pinfold-follow-{}", std::process::id());
    target.create(&probe, Vec::new(), CreateMode::Ephemeral, &Acl::client_default()).await?;
    source.sync("/").await?;
    let is_visible = source.exists(&probe).await?.is_some();
    target.delete(&probe, -1).await?;
    Ok(is_visible)
}

/// Returns `true` if one transaction created both znodes. This recognizes an ensemble that the two
/// clients reach through different addresses.
async fn has_same_origin(
    client: &Client,
    path: &str,
    other_client: &Client,
    other_path: &str,
) -> Result<bool, Failure> {
    let both = client.exists(path).await?.zip(other_client.exists(other_path).await?);
    Ok(both.is_some_and(|(one, other)| (one.czxid, one.ctime) == (other.czxid, other.ctime)))
}

/// Returns `true` if a request failed because a connection or a session was lost, or because a
/// znode has vanished from the target. A comparison of both trees shows how to continue.
fn is_transient(failure: &Failure) -> bool {
    let (Failure::Client(error) | Failure::AtPath(_, error)) = failure else { return false };
    error.is(ErrorCode::ConnectionLoss)
        || error.is(ErrorCode::SessionExpired)
        || error.is(ErrorCode::NoNode)
        || error.kind() == ErrorKind::NotConnected
}
