//! Commands that read and write znodes. Their names and options follow zkCli.

pub(super) mod copy;
mod export_format;
mod quota;
mod read;
mod subtree_acl;
mod transfer;
mod watch;
mod write;

use clap::{Args, Subcommand};
use pinfold_client::{Acl, Client, ErrorCode, Stat};
use pinfold_recipes::internal::is_copyable;

use super::Failure;
use super::session::{Session, add_path_context, parse_path};
use super::text::{self, write_stdout};
use crate::output::Progress;

/// The maximum number of requests that a bulk operation keeps in flight.
pub(super) const BATCH_SIZE: usize = 256;

/// Commands that operate on znodes.
#[derive(Debug, Subcommand)]
pub(crate) enum ZnodeCommand {
    /// Lists the children of a znode.
    Ls(read::Ls),
    /// Prints the data of a znode. The bytes are written unchanged unless the output is a terminal.
    Get(read::Get),
    /// Prints the metadata (Stat) of a znode.
    Stat(read::StatArgs),
    /// Prints a znode and its descendants as a tree, with the size of each znode's data.
    Tree(read::Tree),
    /// Prints each change to a znode, or runs a program for each change.
    ///
    /// If the session ends, or if the reader or the program falls 100,000 changes behind, the
    /// command exits with status 75.
    Watch(watch::Watch),
    /// Creates a znode and prints its path.
    Create(write::Create),
    /// Replaces the data of a znode.
    Set(write::Set),
    /// Deletes a znode.
    Delete(write::Delete),
    /// Prints or sets the ACL of a znode.
    Acl(write::AclArgs),
    /// Prints or sets a subtree's limits on znode count and data size, like zkCli's setquota.
    Quota(quota::Quota),
    /// Writes a znode and its descendants to standard output, one JSON object per line.
    ///
    /// Ephemeral znodes are skipped. Container and TTL znodes are exported as persistent znodes.
    /// The counters of sequential znodes are included.
    ///
    /// With --zookeeper, converts an entire Pinfold data directory into one that Apache ZooKeeper
    /// can load, including znodes, versions, zxids, ACLs and sessions.
    Export(transfer::Export),
    /// Recreates the output of `export` at any path.
    ///
    /// The whole input is read and checked before any znode is changed. The output of an export
    /// that failed is rejected.
    ///
    /// With --zookeeper, converts an Apache ZooKeeper data directory into a Pinfold data directory.
    /// This preserves znodes, versions, zxids, ACLs, quotas and sessions, so clients can resume
    /// their sessions.
    Import(transfer::Import),
}

/// The znode path, output format and connection options that the znode commands share.
///
/// This must be the last field of a command's arguments, because clap applies the help heading of
/// `Session` to every option that follows it.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// Selects the znode by its path.
    #[arg(index = 1)]
    path: String,
    /// Prints any output as JSON, one object per line.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
}

impl Target {
    /// Connects and runs `work` on the znode. Returns exit status 0 on success.
    async fn run(
        &self,
        work: impl AsyncFnOnce(&Client, &str) -> Result<(), Failure>,
    ) -> Result<u8, Failure> {
        run_at_path(&self.session, &self.path, work).await
    }
}

/// Validates the path, connects, and runs `work` on that znode. Returns exit status 0 on success.
async fn run_at_path(
    session: &Session,
    raw_path: &str,
    work: impl AsyncFnOnce(&Client, &str) -> Result<(), Failure>,
) -> Result<u8, Failure> {
    let path = parse_path(raw_path)?;
    let work = async |client: &Client| match work(client, path).await {
        Ok(()) => Ok(0),
        Err(failure) => Err(add_path_context(client, raw_path, failure).await),
    };
    session.run(work).await
}

pub(crate) async fn znodes(command: &ZnodeCommand) -> Result<u8, Failure> {
    match command {
        ZnodeCommand::Ls(arguments) => read::ls(arguments).await,
        ZnodeCommand::Get(arguments) => read::get(arguments).await,
        ZnodeCommand::Stat(arguments) => read::stat(arguments).await,
        ZnodeCommand::Tree(arguments) => read::tree(arguments).await,
        ZnodeCommand::Watch(arguments) => watch::watch(arguments).await,
        ZnodeCommand::Create(arguments) => write::create(arguments).await,
        ZnodeCommand::Set(arguments) => write::set(arguments).await,
        ZnodeCommand::Delete(arguments) => write::delete(arguments).await,
        ZnodeCommand::Acl(arguments) => write::acl(arguments).await,
        ZnodeCommand::Quota(arguments) => quota::quota(arguments).await,
        ZnodeCommand::Export(arguments) => transfer::export(arguments).await,
        ZnodeCommand::Import(arguments) => transfer::import(arguments).await,
    }
}

/// Returns the path of the child `name` under `parent`.
pub(super) fn child(parent: &str, name: &str) -> String {
    format!("{}/{name}", parent.trim_end_matches('/'))
}

/// Returns the paths of `root` and all its descendants in depth-first order, with siblings sorted
/// by name.
pub(super) async fn list_subtree(client: &Client, root: &str) -> Result<Vec<String>, Failure> {
    let progress = Progress::counting("listing znodes", None);
    let listed = list_with_stats(client, root, |_| true, &progress).await?;
    Ok(listed.into_iter().map(|(path, _)| path).collect())
}

/// Lists like [`list_subtree`], but only enters the descendants that are `is_included`. Each path
/// comes with the stat of its listing, whose counter includes the numbers that a restore skipped.
async fn list_with_stats(
    client: &Client,
    root: &str,
    is_included: impl Fn(&str) -> bool,
    progress: &Progress,
) -> Result<Vec<(String, Stat)>, Failure> {
    let mut all = Vec::new();
    let mut next = vec![root.to_owned()];
    while !next.is_empty() {
        let batch = next.split_off(next.len().saturating_sub(BATCH_SIZE));
        let list = |path: &String| client.get_children_after(path, "", u16::MAX);
        let pending: Vec<_> = batch.iter().map(list).collect();
        for (path, response) in batch.into_iter().zip(pending) {
            let listed = match response.await {
                Ok((names, stat)) if names.len() < stat.num_children.unsigned_abs() as usize => {
                    client.get_children(&path).await.map(|(names, _)| (names, stat))
                }
                listed => listed,
            };
            match listed {
                Ok((names, stat)) => {
                    let children = names.iter().map(|name| child(&path, name));
                    next.extend(children.filter(|path| is_included(path)));
                    all.push((path, stat));
                    progress.add(1);
                }
                // The znode was deleted after its parent was listed.
                Err(error) if error.is(ErrorCode::NoNode) && path != root => {}
                Err(error) => return Err(Failure::AtPath(path, error)),
            }
        }
    }
    all.sort_by(|(a, _), (b, _)| a.split('/').cmp(b.split('/')));
    Ok(all)
}

/// Fails if `acl` contains a masked password hash, because such an ACL cannot be copied. The server
/// masks the hashes if the client lacks permission to change the ACL.
pub(super) fn reject_masked_acl(path: &str, acl: &[Acl]) -> Result<(), Failure> {
    if is_copyable(acl) {
        return Ok(());
    }
    let reason = "cannot read the password hashes in its ACL without admin permission";
    Err(copy::failure_at(path, &format!("{reason}; see --auth")))
}
