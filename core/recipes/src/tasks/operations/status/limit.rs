//! Tells from the queue's znodes whether a limit key has reached its limit.

use futures::future::join_all;
use pinfold_client::{Client, Error};

use crate::base::bulk;
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::tasks::layout::Layout;
use crate::tasks::model::waiting::{
    LimitUsage, MAX_ASSIGNMENTS_READ, MAX_WORKERS_READ, RegisteredWorker,
};
use crate::tasks::operations::clock::now;
use crate::tasks::record::TaskHead;
use crate::tasks::record::key_limit::CountedLimit;
use crate::tasks::record::window::WindowRecord;

/// The number of assignments that are read at once.
const ASSIGNMENTS_PER_BATCH: usize = 32;

/// Reads the usage of a limit's key. `workers` holds the registrations of the live workers.
pub(super) async fn read_usage(
    client: &Client,
    layout: &Layout,
    counted: &CountedLimit,
    workers: &[RegisteredWorker],
) -> Result<LimitUsage, Error> {
    let (limit, mut usage) = (&counted.limit, LimitUsage::default());
    let counts = |key: &String| counted.keys().any(|it| it == key);
    if limit.max_starts > 0
        && let Some((data, stat)) =
            none_if_unreadable(client.get(&layout.window(&limit.key, limit.period_ms)).await)?
        && let Ok((record, _)) = decode::<WindowRecord>(&data)
    {
        usage.starts = record.aged(&stat, now(client)).total();
    }
    if limit.max_running == 0 {
        return Ok(usage);
    }
    for key in workers.iter().flat_map(|worker| &worker.head.lingering) {
        usage.running += u32::from(counts(key));
    }
    for paths in list_assignments(client, layout).await?.chunks(ASSIGNMENTS_PER_BATCH) {
        if usage.exhausts(limit) {
            break;
        }
        for read in join_all(paths.iter().map(|path| bulk::get(client, path))).await {
            let record = none_if_unreadable(read)?.and_then(|(data, _)| decode(&data).ok());
            let keys = record.map(|(head, _): (TaskHead, _)| head.limit_keys()).unwrap_or_default();
            usage.running += u32::from(keys.iter().flatten().any(counts));
        }
    }
    Ok(usage)
}

/// Returns the paths of up to `MAX_ASSIGNMENTS_READ` assignments.
async fn list_assignments(client: &Client, layout: &Layout) -> Result<Vec<String>, Error> {
    let workers = none_if_unreadable(client.get_children(&layout.assign()).await)?;
    let workers = workers.unwrap_or_default().0;
    let parents: Vec<_> =
        workers.iter().take(MAX_WORKERS_READ).map(|worker| layout.assignments(worker)).collect();
    let listings = join_all(parents.iter().map(|parent| client.get_children(parent))).await;
    let mut paths = Vec::new();
    for (parent, listing) in parents.iter().zip(listings) {
        let names = none_if_unreadable(listing)?.unwrap_or_default().0;
        let room = MAX_ASSIGNMENTS_READ - paths.len();
        paths.extend(names.iter().take(room).map(|name| format!("{parent}/{name}")));
    }
    Ok(paths)
}
