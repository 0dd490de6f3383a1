//! `pinfold export` and `pinfold import`, which convert a subtree to and from JSON Lines.

use std::collections::BTreeSet;
use std::path::PathBuf;

use bytes::Bytes;
use clap::Args;
use pinfold_client::{Client, ErrorCode};
use pinfold_recipes::next_sequence;

use super::copy::{
    Access, ChangedJobs, Found, FoundTree, MAX_SEQUENCE, Plan, Tree, Znode, batches, check_acls,
    failure_at, include_skips, keep_due_times, list_tree, parent, read_listed, read_paths,
    too_large_counter,
};
use super::export_format::{Formatter, read_export};
use super::{BATCH_SIZE, child, reject_masked_acl, run_at_path, text};
use crate::commands::Failure;
use crate::commands::session::{Session, reject_final_slash};
use crate::offline::OfflineError;
use crate::offline::zookeeper::{self, ImportOptions, Transfer};
use crate::output::Progress;

/// Arguments of `export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// Selects the root of the subtree to export.
    #[arg(index = 1, required_unless_present = "zookeeper")]
    path: Option<String>,
    /// Prints the summary of --zookeeper as JSON. A subtree is always exported as JSON.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
    #[command(flatten)]
    transfer: Transfer,
}

/// Arguments of `import`.
#[derive(Debug, Args)]
pub(crate) struct Import {
    /// Names the znode that becomes the root of the imported subtree.
    #[arg(index = 1, required_unless_present = "zookeeper")]
    path: Option<String>,
    /// Reads the output of `export` from this file [default: standard input].
    #[arg(index = 2)]
    file: Option<PathBuf>,
    /// Overwrites the data and ACLs of znodes that already exist.
    #[arg(long)]
    overwrite: bool,
    /// Prints the summary of --zookeeper as JSON. Importing a subtree prints nothing.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    session: Session,
    #[command(flatten)]
    transfer: Transfer,
    #[command(flatten)]
    options: ImportOptions,
}

pub(super) async fn export(arguments: &Export) -> Result<u8, Failure> {
    let Export { path, json, session, transfer } = arguments;
    if let Some(directory) = &transfer.zookeeper {
        return offline_status(zookeeper::export(directory, transfer, *json));
    }
    run_at_path(session, path.as_deref().unwrap_or_default(), export_subtree).await
}

async fn export_subtree(client: &Client, root: &str) -> Result<(), Failure> {
    let listed = list_tree(client, root, &Progress::counting("listing znodes", None)).await?;
    let mut formatter = Formatter::default();
    let mut skipped = BTreeSet::new();
    let progress = Progress::counting("exporting znodes", Some(listed.len()));
    let mut jobs = ChangedJobs::default();
    let mut batches =
        batches(&listed, |(_, stat)| stat.data_length.unsigned_abs() as usize).peekable();
    while let Some(batch) = batches.next() {
        let mut lines = String::new();
        for ((path, _), found) in batch.iter().zip(read_listed(client, batch).await?) {
            // A znode may have been deleted since it was listed, and then recreated.
            let found =
                found.filter(|found| !found.stat.is_ephemeral() && !skipped.contains(parent(path)));
            let Some(znode) = found.map(|found| found.znode) else {
                skipped.insert(path.as_str());
                continue;
            };
            reject_masked_acl(path, &znode.acl)?;
            if znode.sequence > MAX_SEQUENCE {
                let path = text::line(path);
                let reason = too_large_counter(znode.sequence);
                crate::print_error(format_args!("warning: {path}: {reason}"));
            }
            jobs.add(path, &znode);
            let relative = path.strip_prefix(root.trim_end_matches('/')).unwrap_or(path);
            lines += &formatter.push(relative, &znode);
        }
        if batches.peek().is_none() {
            let reason = "nothing to export, because the znode is ephemeral or was deleted";
            lines += &formatter.finish().ok_or_else(|| failure_at(root, reason))?;
        }
        if !text::stream_stdout(lines).await? {
            break;
        }
        progress.add(batch.len());
    }
    drop(progress);
    jobs.warn();
    Ok(())
}

/// Converts the result of an offline conversion into the result of a client command.
fn offline_status(work: Result<(), OfflineError>) -> Result<u8, Failure> {
    work.map(|()| 0).map_err(|error| Failure::System(error.to_string()))
}

pub(super) async fn import(arguments: &Import) -> Result<u8, Failure> {
    let Import { path, file, overwrite, json, session, transfer, options } = arguments;
    if let Some(source) = &transfer.zookeeper {
        return offline_status(zookeeper::import(source, transfer, options, *json));
    }
    reject_final_slash(path.as_deref().unwrap_or_default())?;
    let exported = read_export(file.as_deref(), session.max_request())?;
    let work = async |client: &Client, root: &str| {
        let absolute = |(relative, znode): (String, Znode)| match &relative[1..] {
            "" => (root.to_owned(), znode),
            relative => (child(root, relative), znode),
        };
        let mut znodes: Tree = exported.into_iter().map(absolute).collect();
        keep_due_times(&mut znodes);
        if let Some(warning) = include_skips(&mut znodes) {
            crate::print_error(warning);
        }
        client.sync(root).await?;
        let root_exists = exists(client, &[root]).await? == [true];
        if root_exists && !overwrite {
            let reason = "the znode already exists; pass --overwrite to update existing znodes";
            return Err(failure_at(root, reason));
        }
        let mut existing = read_outside_parents(client, &znodes).await?;
        check_acls(client, &znodes).await?;
        let access = Access::detect(client, if root_exists { root } else { parent(root) }).await?;
        if root_exists {
            existing.append(&mut read_overwritten(client, &znodes).await?);
        }
        let plan = Plan::new(client, &access, &znodes, &existing, &BTreeSet::new())?;
        ChangedJobs::of(&znodes).warn();
        plan.apply(client).await
    };
    run_at_path(session, path.as_deref().unwrap_or_default(), work).await
}

/// Returns for each of `paths` whether the znode exists.
async fn exists(client: &Client, paths: &[&str]) -> Result<Vec<bool>, Failure> {
    let mut found = Vec::new();
    for response in Vec::from_iter(paths.iter().map(|path| client.exists(path))) {
        found.push(match response.await {
            Err(error) if error.is(ErrorCode::NoAuth) => true,
            stat => stat?.is_some(),
        });
    }
    Ok(found)
}

/// Reads the parents of `znodes` that the input lacks, and fails if one of them is missing.
async fn read_outside_parents(client: &Client, znodes: &Tree) -> Result<FoundTree, Failure> {
    let parents = znodes.keys().map(|path| parent(path));
    let outside: BTreeSet<&str> = parents.filter(|path| !znodes.contains_key(*path)).collect();
    let mut found = FoundTree::new();
    for batch in Vec::from_iter(outside).chunks(BATCH_SIZE) {
        if let Some(missing) = exists(client, batch).await?.iter().position(|exists| !exists) {
            let reason = "this parent is neither in the input nor on the servers; create it first";
            return Err(failure_at(batch[missing], &format!("NO_NODE: {reason}")));
        }
        let paths = Vec::from_iter(batch.iter().map(|path| ((*path).to_owned(), 0)));
        match read_paths(client, &paths, None).await {
            // A session may be allowed to create children of a znode that it cannot read.
            Err(Failure::AtPath(_, error)) if error.is(ErrorCode::NoAuth) => {}
            parents => found.append(&mut parents?),
        }
    }
    Ok(found)
}

/// Reads the znodes of the target that `znodes` replace.
async fn read_overwritten(client: &Client, znodes: &Tree) -> Result<FoundTree, Failure> {
    let paths = Vec::from_iter(znodes.iter().map(|(path, znode)| (path.clone(), znode.size())));
    let progress = Progress::counting("checking the target", Some(paths.len()));
    let mut existing = match read_paths(client, &paths, Some(&progress)).await {
        Err(Failure::AtPath(_, error)) if error.is(ErrorCode::NoAuth) => {
            read_despite_hidden_data(client, znodes, &paths).await?
        }
        found => found?,
    };
    // The import also overwrites the changes that other clients make in the meantime.
    for found in existing.values_mut() {
        found.stat.version = -1;
        found.stat.aversion = -1;
    }
    Ok(existing)
}

/// Reads like [`read_paths`], but accepts a znode that the session may administer and not read. Its
/// data is reported as different from that in `znodes`, so that it is overwritten.
async fn read_despite_hidden_data(
    client: &Client,
    znodes: &Tree,
    paths: &[(String, usize)],
) -> Result<FoundTree, Failure> {
    let mut hidden = FoundTree::new();
    let mut readable = Vec::new();
    for batch in batches(paths, |(_, size)| *size) {
        let request = |(path, _): &(String, usize)| (client.get(path), client.get_acl(path));
        let pending = Vec::from_iter(batch.iter().map(request));
        for ((path, size), (data, acl)) in batch.iter().zip(pending) {
            match (data.await, acl.await) {
                (Err(error), Ok((acl, stat))) if error.is(ErrorCode::NoAuth) => {
                    let data = znodes[path].data.is_none().then(Bytes::new);
                    let znode =
                        Znode { data, acl, sequence: next_sequence(&stat).into(), skipped: 0 };
                    hidden.insert(path.clone(), Found { znode, stat, has_stale_listing: false });
                }
                _ => readable.push((path.clone(), *size)),
            }
        }
    }
    hidden.append(&mut read_paths(client, &readable, None).await?);
    Ok(hidden)
}
