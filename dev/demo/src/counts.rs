//! Reads the progress of the task queue from its znodes.

use pinfold_client::{Client, Error};

use crate::submitter::ROOT;

/// The number of jobs in each state, and the number of workers.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) waiting: usize,
    pub(crate) assigned: usize,
    pub(crate) done: usize,
    pub(crate) dead: usize,
    pub(crate) workers: usize,
}

/// Reads the job and worker counts in two round trips, each with pipelined requests. The second
/// round trip counts the jobs that are assigned to each worker.
pub(crate) async fn read(client: &Client) -> Result<Counts, Error> {
    let [waiting, done, dead, workers] =
        ["tasks", "results", "dead", "workers"].map(|parent| count_children(client, parent));
    let names = client.get_children(&format!("{ROOT}/assign")).await.unwrap_or_default().0;
    let reads: Vec<_> =
        names.iter().map(|n| count_children(client, &format!("assign/{n}"))).collect();
    let mut assigned = 0;
    for read in reads {
        assigned += read.await?;
    }
    let (waiting, done, dead) = (waiting.await?, done.await?, dead.await?);
    Ok(Counts { waiting, assigned, done, dead, workers: workers.await? })
}

/// Performs a `sync`, and then returns the number of jobs assigned to `worker`.
pub(crate) async fn assigned(client: &Client, worker: &str) -> Result<usize, Error> {
    client.sync(ROOT).await?;
    count_children(client, &format!("assign/{worker}")).await
}

/// Requests the number of children of `parent`, which is a path relative to [`ROOT`]. The result is
/// 0 if the znode does not exist.
fn count_children(
    client: &Client,
    parent: &str,
) -> impl Future<Output = Result<usize, Error>> + use<> {
    let stat = client.exists(&format!("{ROOT}/{parent}"));
    async { Ok(stat.await?.map_or(0, |stat| stat.num_children as usize)) }
}
