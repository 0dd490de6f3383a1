//! The search for a task by its submission ID.

use std::collections::{HashMap, HashSet};
use std::ops::Range;

use futures::stream::{self, StreamExt};
use pinfold_client::{Client, Error};

use crate::base::bulk::window;
use crate::base::payload::decode;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{IdHead, TaskId};

/// The maximum number of concurrent reads during a search.
const MAX_SEARCH_READS: usize = 256;
/// The number of tasks that are listed in one request.
pub(super) const PAGE_LEN: u16 = 256;
/// The distances from the floor at which the stages of [`find`] end. The task is usually close to
/// the floor, and must then be found without reading the later tasks of every state.
const STAGE_ENDS: [u64; 3] = [1 << 10, 1 << 16, u64::MAX];
/// The maximum number of passes in a search for tasks.
///
/// A task can move after we list it but before we read it, in which case we make another pass. If
/// the task is still missing after the last pass, we assume that it was deleted.
const MAX_SEARCH_PASSES: u32 = 10;

/// Searches for the task with the submission ID `id`, which was created at `zxid` or later.
pub(crate) async fn find(
    client: &Client,
    layout: &Layout,
    id: &str,
    zxid: i64,
) -> Result<Option<TaskId>, Error> {
    client.sync(layout.root()).await?;
    let mut floor = 0;
    for parent in [layout.tasks(), layout.results(), layout.dead()] {
        floor = raise_floor(client, parent, floor, zxid).await?;
    }
    let mut start = floor;
    for end in STAGE_ENDS.map(|distance| floor.saturating_add(distance)) {
        let wanted = HashSet::from([id.to_owned()]);
        if let Some(task) = scan_numbers(client, layout, wanted, start..end).await?.found.remove(id)
        {
            return Ok(Some(task));
        }
        start = end;
    }
    Ok(None)
}

/// Returns a lower bound, at least `floor`, on the numbers of the tasks created at `zxid` or later.
/// A child of `parent` that is older than `zxid` has a lower number than all of those.
async fn raise_floor(client: &Client, parent: String, floor: u64, zxid: i64) -> Result<u64, Error> {
    let mut listing = Listing::descending(parent.clone(), PAGE_LEN);
    while let Some(tasks) = none_if_unreadable(listing.next(client).await)?.flatten()
        && let Some(task) = tasks.last().map(|task| task.expand())
        && task.sequence() >= floor
    {
        let stat = none_if_unreadable(client.exists(&format!("{parent}/{task}")).await)?.flatten();
        if stat.is_some_and(|stat| stat.czxid < zxid) {
            return Ok(task.sequence() + 1);
        }
    }
    Ok(floor)
}

/// The outcome of a search for submission IDs.
pub(super) struct Scan {
    /// The tasks that were found, keyed by submission ID.
    pub(super) found: HashMap<String, TaskId>,
    /// All tasks that the search has read.
    pub(super) seen: HashSet<TaskId>,
}

/// Searches the tasks numbered `floor` or higher for the given submission IDs. The caller must
/// `sync` first.
pub(super) async fn scan(
    client: &Client,
    layout: &Layout,
    wanted: HashSet<String>,
    floor: u64,
) -> Result<Scan, Error> {
    scan_numbers(client, layout, wanted, floor..u64::MAX).await
}

async fn scan_numbers(
    client: &Client,
    layout: &Layout,
    mut wanted: HashSet<String>,
    numbers: Range<u64>,
) -> Result<Scan, Error> {
    let (mut seen, mut found) = (HashSet::new(), HashMap::new());
    let mut moving = HashSet::new();
    // Search the task states in the order in which tasks move through them. One pass can miss a
    // task that returns to the queue, so we make at least two. A task can also move back and forth
    // faster than we search. We therefore repeat the search until we have read every task that we
    // listed.
    for pass in 0..MAX_SEARCH_PASSES {
        if pass >= 2 && moving.is_empty() {
            break;
        }
        for parent in parents(client, layout).await? {
            let mut names = list(client, &parent, &numbers).await?;
            names.retain(|task| !seen.contains(task));
            let mut reads = stream::iter(names)
                .map(|task| async {
                    let data = client.get(&format!("{parent}/{task}")).await;
                    (task, data)
                })
                .buffer_unordered(window(client, MAX_SEARCH_READS));
            while let Some((task, data)) = reads.next().await {
                let Some((data, _)) = none_if_unreadable(data)? else {
                    moving.insert(task);
                    continue;
                };
                moving.remove(&task);
                seen.insert(task.clone());
                if let Ok((head, _)) = decode::<IdHead>(&data)
                    && wanted.remove(&head.id)
                {
                    found.insert(head.id, task);
                }
            }
            if wanted.is_empty() {
                return Ok(Scan { found, seen });
            }
        }
    }
    Ok(Scan { found, seen })
}

/// Returns the tasks under `parent` whose number is in `numbers`.
async fn list(client: &Client, parent: &str, numbers: &Range<u64>) -> Result<Vec<TaskId>, Error> {
    let mut listing = Listing::ascending(parent.to_owned(), FULL_PAGE).starting_at(numbers.start);
    let mut tasks = Vec::new();
    while tasks.last().is_none_or(|task: &TaskId| task.sequence() < numbers.end)
        && let Some(page) = none_if_unreadable(listing.next(client).await)?.flatten()
    {
        tasks.extend(page.into_iter().map(CompactId::expand));
    }
    tasks.retain(|task| numbers.contains(&task.sequence()));
    Ok(tasks)
}

async fn parents(client: &Client, layout: &Layout) -> Result<Vec<String>, Error> {
    let workers = none_if_missing(client.get_children(&layout.assign()).await)?;
    let mut parents = vec![layout.tasks()];
    parents
        .extend(workers.iter().flat_map(|(names, _)| names).map(|name| layout.assignments(name)));
    parents.extend([layout.results(), layout.dead()]);
    Ok(parents)
}
