//! The search for a task by its submission ID.
//!
//! A task only moves backwards by entering `tasks`. A pass over the parents in the order of a
//! task's life therefore misses no task if the children of `tasks` have not changed meanwhile.

use std::collections::{BTreeMap, HashMap, HashSet, VecDeque};
use std::ops::{ControlFlow, Range};

use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{ConnectionLoss, NoAuth};
use pinfold_client::{Client, Error, Stat};

use super::MAX_RETRY_DELAY;
use crate::base::bulk::{self, window};
use crate::base::payload::decode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::Listing;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::receipt::receipt_of;
use crate::tasks::record::{IdHead, TaskId};

/// The number of tasks that are listed in one request.
const PAGE_LEN: u16 = 256;
/// The maximum number of parents that are listed concurrently.
const MAX_LISTINGS_IN_FLIGHT: usize = 256;
/// The number of passes over one page after which a search accepts that it may have missed a task.
const MAX_PASSES: u32 = 3;

/// Searches for the task with the submission ID `id`, which was created at `zxid` or later.
///
/// # Errors
/// Returns `NO_AUTH` if the task may be one that the client cannot read. Returns `CONNECTION_LOSS`,
/// so that the caller retries, if the task may have been missed while it moved.
pub(crate) async fn find(
    client: &Client,
    layout: &Layout,
    id: &str,
    zxid: i64,
) -> Result<Option<TaskId>, Error> {
    let found = find_all(client, layout, [id].into(), zxid, |id| Some(id)).await?;
    Ok(found.into_values().next())
}

/// Searches like [`find`] for the tasks that were submitted with the receipts `names`.
pub(crate) async fn find_by_receipt(
    client: &Client,
    layout: &Layout,
    names: HashSet<&str>,
    zxid: i64,
) -> Result<HashMap<String, TaskId>, Error> {
    match names.is_empty() {
        true => Ok(HashMap::new()),
        false => find_all(client, layout, names, zxid, receipt_of).await,
    }
}

/// Searches for the tasks whose submission IDs `name_of` maps to one of the `wanted` names.
async fn find_all(
    client: &Client,
    layout: &Layout,
    mut wanted: HashSet<&str>,
    zxid: i64,
    name_of: fn(&str) -> Option<&str>,
) -> Result<HashMap<String, TaskId>, Error> {
    client.sync(layout.root()).await?;
    let mut floor = 0;
    for parent in [layout.tasks(), layout.results(), layout.dead()] {
        floor = raise_floor(client, parent, floor, zxid).await?;
    }
    let (mut search, mut found) = (Search::new(client, layout), HashMap::new());
    let visit = |task: &TaskId, id: &str| {
        if let Some(name) = name_of(id).filter(|name| wanted.remove(*name)) {
            found.insert(name.to_owned(), task.clone());
        }
        if wanted.is_empty() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    search.run(floor..u64::MAX, visit).await?;
    match search.gap {
        Some(gap) if !wanted.is_empty() => Err(gap),
        _ => Ok(found),
    }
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

/// Reads the submission IDs of a queue's tasks, in the order of their numbers.
pub(super) struct Search<'a> {
    client: &'a Client,
    layout: &'a Layout,
    workers: Vec<String>,
    /// The tasks that have been read.
    seen: HashSet<TaskId>,
    /// The reason why the search may have missed a task, if there is one.
    gap: Option<Error>,
}

/// The tasks that one pass has listed.
struct Page {
    /// The path of each task.
    paths: BTreeMap<TaskId, String>,
    /// The number below which every parent has been listed.
    end: u64,
    /// Whether no task can have been missed because it moved.
    is_exact: bool,
}

impl<'a> Search<'a> {
    pub(super) fn new(client: &'a Client, layout: &'a Layout) -> Search<'a> {
        Search { client, layout, workers: Vec::new(), seen: HashSet::new(), gap: None }
    }

    /// Returns `true` if the search has read a task for each of `numbers`.
    pub(super) fn has_read_all(&self, numbers: &Range<u64>) -> bool {
        let seen = self.seen.iter().filter(|task| numbers.contains(&task.sequence()));
        seen.count() as u64 == numbers.end.saturating_sub(numbers.start)
    }

    /// Calls `visit` with each task in `numbers` and its submission ID, until it returns `Break`.
    /// The caller must `sync` first. The search continues after a disconnect.
    pub(super) async fn run(
        &mut self,
        numbers: Range<u64>,
        mut visit: impl FnMut(&TaskId, &str) -> ControlFlow<()> + Send,
    ) -> Result<(), Error> {
        let (client, assign) = (self.client, self.layout.assign());
        self.set_workers(retry_on_disconnect(client, || client.get_children(&assign)).await)?;
        // A page is repeated after all others, because one of them usually ends the search.
        let mut todo = VecDeque::from([(numbers, 1)]);
        let mut backoff = Backoff::with_max_delay(MAX_RETRY_DELAY);
        while let Some((numbers, pass)) = todo.pop_front() {
            if numbers.is_empty() {
                continue;
            }
            // Each step is repeated by itself, so a connection that lasts two round trips suffices.
            let page = loop {
                match self.list(&numbers).await {
                    Ok(page) => break page,
                    Err(error) => backoff.retry_on_disconnect(client, error).await?,
                }
            };
            let has_read_all = loop {
                match self.read(&page.paths, pass == MAX_PASSES, &mut visit).await {
                    Ok(ControlFlow::Break(())) => return Ok(()),
                    Ok(ControlFlow::Continue(has_read_all)) => break has_read_all,
                    Err(error) => backoff.retry_on_disconnect(client, error).await?,
                }
            };
            todo.push_front((page.end..numbers.end, pass));
            if pass < MAX_PASSES && !(page.is_exact && has_read_all) {
                todo.push_back((numbers.start..page.end, pass + 1));
            } else if !page.is_exact {
                let message = "the queue kept changing during the search for a task";
                self.gap.get_or_insert(Error::new(ConnectionLoss, message));
            }
        }
        Ok(())
    }

    /// Stores a listing of the workers' parents, and returns `true` if it has no new one.
    fn set_workers(&mut self, listed: Result<(Vec<String>, Stat), Error>) -> Result<bool, Error> {
        let listed = none_if_missing(listed)?.unwrap_or_default().0;
        let known: HashSet<_> = std::mem::replace(&mut self.workers, listed).into_iter().collect();
        Ok(self.workers.iter().all(|worker| known.contains(worker)))
    }

    /// Lists the first tasks in `numbers` under every parent, with pipelined requests.
    async fn list(&mut self, numbers: &Range<u64>) -> Result<Page, Error> {
        let (client, layout, start) = (self.client, self.layout, numbers.start);
        let mut parents: Vec<_> = self.workers.iter().map(|it| layout.assignments(it)).collect();
        // `tasks` comes last, so that its stat shows whether it has changed during the pass.
        parents.extend([layout.results(), layout.dead(), layout.tasks()]);
        let (before, workers) =
            (client.exists(&layout.tasks()), client.get_children(&layout.assign()));
        let listings: Vec<_> = stream::iter(parents.clone())
            .map(|parent| list_from(client, parent, start))
            .buffered(window(client, MAX_LISTINGS_IN_FLIGHT))
            .collect()
            .await;
        let (mut paths, mut end, mut after) = (BTreeMap::new(), numbers.end, Stat::default());
        for (parent, listed) in parents.iter().zip(listings) {
            let Some(listed) = self.skip_unreadable(listed)? else { continue };
            (end, after) = (end.min(listed.end), listed.stat);
            paths.extend(listed.tasks.into_iter().map(|it| (it.clone(), format!("{parent}/{it}"))));
        }
        paths.retain(|task, _| task.sequence() < end);
        let is_unchanged = before.await?.unwrap_or_default().pzxid == after.pzxid;
        Ok(Page { paths, end, is_exact: self.set_workers(workers.await)? && is_unchanged })
    }

    /// Visits the new tasks at `paths`, and returns `true` if none had moved. Only the last pass
    /// follows such a task, because listing the page again is cheaper.
    async fn read(
        &mut self,
        paths: &BTreeMap<TaskId, String>,
        is_last_pass: bool,
        visit: &mut (impl FnMut(&TaskId, &str) -> ControlFlow<()> + Send),
    ) -> Result<ControlFlow<(), bool>, Error> {
        let unseen = paths.iter().filter(|(task, _)| !self.seen.contains(*task));
        let reads: Vec<_> =
            unseen.map(|(task, path)| (task.clone(), bulk::get(self.client, path))).collect();
        let mut has_read_all = true;
        for (task, read) in reads {
            let read = match none_if_missing(read.await) {
                Ok(None) if is_last_pass => {
                    let found = Box::pin(locate(self.client, self.layout, &task)).await;
                    found.map(|found| found.map(Location::into_record))
                }
                read => read,
            };
            let Some(read) = self.skip_unreadable(read)? else { continue };
            has_read_all &= read.is_some();
            let Some((data, _)) = read else { continue };
            if decode::<IdHead>(&data).is_ok_and(|(head, _)| visit(&task, &head.id).is_break()) {
                return Ok(ControlFlow::Break(()));
            }
            self.seen.insert(task);
        }
        Ok(ControlFlow::Continue(has_read_all))
    }

    /// Converts `NO_AUTH` to `None`, and records that the search is incomplete.
    fn skip_unreadable<T>(&mut self, outcome: Result<T, Error>) -> Result<Option<T>, Error> {
        match outcome {
            Err(error) if error.is(NoAuth) => {
                self.gap = Some(error);
                Ok(None)
            }
            outcome => outcome.map(Some),
        }
    }
}

/// One page of the tasks under a parent.
struct Listed {
    tasks: Vec<TaskId>,
    /// The number at which the next page would start.
    end: u64,
    stat: Stat,
}

/// Lists the tasks under `parent` from the number `start` on, with one request.
async fn list_from(client: &Client, parent: String, start: u64) -> Result<Listed, Error> {
    let mut listing = Listing::ascending(parent, PAGE_LEN).starting_at(start);
    let (mut tasks, mut end) = (Vec::new(), u64::MAX);
    while let Some(page) = listing.next(client).await? {
        tasks.extend(page.into_iter().map(CompactId::expand));
        if let Some(last) = tasks.last().filter(|_| listing.needs_request()) {
            end = last.sequence().max(start).saturating_add(1);
            break;
        }
    }
    Ok(Listed { tasks, end, stat: *listing.stat() })
}
