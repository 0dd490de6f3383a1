//! Applies a plan with pipelined requests.

use std::collections::HashSet;
use std::pin::Pin;

use bytes::Bytes;
use pinfold_client::{Client, CreateMode, Error, MultiOp, Outcome};

use super::{Plan, ZnodeWrite, batches, counters, parent};
use crate::commands::Failure;
use crate::output::Progress;

type Response = Pin<Box<dyn Future<Output = Result<(), Error>>>>;

impl Plan {
    /// Applies the plan. After a failure, any of its writes may have been applied, and a new plan
    /// can complete the copy.
    pub(in crate::commands) async fn apply(&self, client: &Client) -> Result<(), Failure> {
        let mut applied = 0;
        let result = async {
            write_counted(client, "setting ACLs", self.acls.iter(), &mut applied).await?;
            write_counted(client, "deleting znodes", self.deletes.iter(), &mut applied).await?;
            write_counted(client, "writing znodes", self.contents.iter(), &mut applied).await?;
            counters::advance(client, &self.counters).await
        };
        let Err(failure) = result.await else {
            return write_all(client, "setting ACLs", &self.seals).await;
        };
        if let Failure::AtPath(_, error) = &failure
            && error.outcome() == Outcome::NotApplied
            && client.state().is_connected()
        {
            self.seal_complete_znodes(client, applied).await;
        }
        Err(failure)
    }

    /// Removes the grants that a repeated copy does not need, after the server has accepted only
    /// the first `applied` writes.
    async fn seal_complete_znodes(&self, client: &Client, applied: usize) {
        let missing = self.acls.iter().chain(&self.deletes).chain(&self.contents).skip(applied);
        let mut incomplete: HashSet<&str> =
            missing.flat_map(|(path, _)| [path.as_str(), parent(path)]).collect();
        incomplete.extend(self.counters.iter().map(|(path, _)| path.as_str()));
        let seals = self.seals.iter().filter(|(path, _)| !incomplete.contains(path.as_str()));
        // The caller reports the first failure. A repeated copy sets any ACL that is left.
        let _ = write_counted(client, "setting ACLs", seals, &mut 0).await;
    }
}

/// Applies `writes` in order. If one fails, later writes may already have been applied.
/// `action` labels the progress line.
pub(in crate::commands) async fn write_all(
    client: &Client,
    action: &'static str,
    writes: &[(String, ZnodeWrite)],
) -> Result<(), Failure> {
    write_counted(client, action, writes.iter(), &mut 0).await
}

/// Writes like [`write_all`], and adds the writes before the first failure to `applied`.
async fn write_counted(
    client: &Client,
    action: &'static str,
    writes: impl Iterator<Item = &(String, ZnodeWrite)>,
    applied: &mut usize,
) -> Result<(), Failure> {
    let writes = Vec::from_iter(writes);
    if writes.is_empty() {
        return Ok(());
    }
    let progress = Progress::counting(action, Some(writes.len()));
    let size = |(_, write): &&(String, ZnodeWrite)| match write {
        ZnodeWrite::Create(data, _) | ZnodeWrite::SetData(data, _) => {
            data.as_ref().map_or(0, Bytes::len)
        }
        _ => 0,
    };
    for batch in batches(&writes, size) {
        let pending: Vec<_> = batch.iter().map(|(path, write)| send(client, path, write)).collect();
        for ((path, _), response) in batch.iter().zip(pending) {
            response.await.map_err(|error| Failure::AtPath(path.clone(), error))?;
            *applied += 1;
            progress.add(1);
        }
    }
    Ok(())
}

fn send(client: &Client, path: &str, write: &ZnodeWrite) -> Response {
    let mode = CreateMode::Persistent;
    match write {
        ZnodeWrite::Create(Some(data), acl) => erase(client.create(path, data.clone(), mode, acl)),
        ZnodeWrite::SetData(Some(data), version) => erase(client.set(path, data.clone(), *version)),
        // The client can send null data only in a multi.
        ZnodeWrite::Create(None, acl) => {
            let path = path.to_owned();
            let acl = acl.clone();
            erase(client.multi(vec![MultiOp::Create { path, data: None, mode, acl, ttl_ms: 0 }]))
        }
        ZnodeWrite::SetData(None, version) => {
            let path = path.to_owned();
            let version = *version;
            erase(client.multi(vec![MultiOp::SetData { path, data: None, version }]))
        }
        ZnodeWrite::SetAcl(acl, version) => erase(client.set_acl(path, acl, *version)),
        ZnodeWrite::Delete(version) => erase(client.delete(path, *version)),
    }
}

/// Discards the result of a request, so that all requests have the same type.
fn erase<T>(pending: impl Future<Output = Result<T, Error>> + 'static) -> Response {
    Box::pin(async { pending.await.map(drop) })
}
