//! Tells from the queue's znodes whether a limit key has reached its limit.

use futures::future::join_all;
use pinfold_client::{Client, Error};

use crate::base::bulk::{self, HeadReader, window};
use crate::base::payload::decode;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::model::waiting::{
    LimitUsage, MAX_ASSIGNMENTS_READ, MAX_WORKERS_READ, RegisteredWorker,
};
use crate::jobs::read::clock::now;
use crate::jobs::record::JobHead;
use crate::jobs::record::key_limit::CountedLimit;
use crate::jobs::record::window::WindowRecord;

/// The number of workers whose assignments are read at once.
const WORKERS_PER_BATCH: usize = 8;

/// Reads the usage of a limit's key. `workers` holds the registrations of the live workers.
pub(super) async fn read_usage(
    client: &Client,
    layout: &Layout,
    counted: &CountedLimit,
    workers: &[RegisteredWorker],
) -> Result<LimitUsage, Error> {
    let limit = &counted.limit;
    let mut usage = LimitUsage::default();
    let counts = |key: &String| counted.keys().any(|counted_key| counted_key == key);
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

    // A revoked handler has no assignment, but counts until it has returned.
    for worker in workers {
        for _ in worker.head.lingering_keys.iter().filter(|key| counts(key)) {
            usage.add_running(&worker.id, true);
        }
    }

    let heads = HeadReader::default();
    let read = async |worker: &str, names: &[String]| {
        let parent = layout.assignments(worker);
        heads.read(client, &parent, &Vec::from_iter(names.iter().map(String::as_str))).await
    };
    for lists in list_assignments(client, layout).await?.chunks(window(client, WORKERS_PER_BATCH)) {
        if usage.exhausts(limit) {
            break;
        }
        let reads: Vec<_> = lists.iter().map(|(worker, names)| read(worker, names)).collect();
        for ((worker, _), reads) in lists.iter().zip(join_all(reads).await) {
            for read in reads {
                if let Some((data, _)) = none_if_unreadable(read)?
                    && let Ok((head, _)) = decode::<JobHead>(&data)
                    && head.limit_keys().iter().flatten().any(counts)
                {
                    usage.add_running(worker, head.mark().is_some());
                }
            }
        }
    }
    Ok(usage)
}

/// Returns the names of up to `MAX_ASSIGNMENTS_READ` assignments, by the ID of their worker.
async fn list_assignments(
    client: &Client,
    layout: &Layout,
) -> Result<Vec<(String, Vec<String>)>, Error> {
    let workers = none_if_unreadable(client.get_children(&layout.assign()).await)?;
    let workers = workers.unwrap_or_default().0;
    let parents: Vec<_> =
        workers.iter().take(MAX_WORKERS_READ).map(|worker| layout.assignments(worker)).collect();
    let listings = bulk::list_each(client, &parents).await?;
    let mut lists = Vec::new();
    let mut room = MAX_ASSIGNMENTS_READ;
    for (worker, listing) in workers.into_iter().zip(listings) {
        let mut names = none_if_unreadable(listing)?.unwrap_or_default();
        names.truncate(room);
        room -= names.len();
        if !names.is_empty() {
            lists.push((worker, names));
        }
    }
    Ok(lists)
}
