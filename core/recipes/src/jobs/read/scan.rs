//! Lists and reads the jobs of a queue while they move between znodes.
//!
//! A job moves from `tasks` to an assignment, and from there to `results` or `dead`. It only moves
//! backwards by entering `tasks` again. A pass over the parents in that order therefore misses no
//! job, provided that the children of `tasks` stay the same. On a busy queue they do not, so the
//! pass is repeated under a watch on `tasks`, and includes every job that the watch reports.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{ConnectionLoss, NoAuth, Unimplemented};
use pinfold_client::{AddWatchMode, Client, Error, ReadOp, Stat};

use crate::base::SyncBoxFuture;
use crate::base::bulk::{self, HeadReader, window};
use crate::base::retry::Backoff;
use crate::base::znode::none_if_missing;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::layout::{Layout, QueueNode};
use crate::jobs::model::job::Place::{self, Assigned, Done, Waiting};
use crate::jobs::model::job::{FoundJob, PLACES};
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The maximum number of listings or reads that are in flight.
pub(crate) const MAX_IN_FLIGHT: usize = 256;
/// The maximum number of parents whose headers are read concurrently.
const MAX_PARENTS_READ: usize = 2;
/// The number of passes over one page after which a scan accepts that it may have missed a job.
const MAX_PASSES: u32 = 8;
/// How often the jobs that have moved are listed again, before each is located by itself.
const MAX_RELISTINGS: u32 = 2;
/// The longest delay after a reconnect. A longer one could outlast every connection of a bad link.
pub(crate) const MAX_RETRY_DELAY: Duration = Duration::from_millis(50);

/// Where a listing has seen a job: the kind of parent znode, and the worker of an assignment.
pub(crate) type ListedPlace = (Place, String);

type Read = Result<(Bytes, Stat), Error>;

/// Jobs, each with the place where it was last seen.
type ListedJobs = Vec<(JobId, ListedPlace)>;

/// A cursor over the jobs in some places, in the order of their IDs.
///
/// A job that is in one of the places throughout the scan is listed exactly once, unless
/// [`Scan::finish`] returns an error. The caller must `sync` first. Every method continues after a
/// disconnect.
pub(crate) struct Scan<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// The places, in the order in which jobs pass them.
    places: Vec<Place>,
    /// The numbers that have not been listed yet.
    numbers: Range<u64>,
    only: Option<BTreeSet<u64>>,
    is_descending: bool,
    page_len: u16,
    /// The reader of headers, if the caller needs no payloads.
    heads: Option<HeadReader>,
    /// The workers that have a parent for assignments, or `None` before the first pass.
    workers: Option<Vec<String>>,
    /// Whether the queue has changed during a pass, and the server can report its changes.
    is_watching: bool,
    /// The reason why a job may have been missed.
    gap: Option<Error>,
    /// The error for a record that the client may not read.
    unreadable: Option<Error>,
}

/// The next jobs under one parent.
struct ParentPage {
    jobs: Vec<CompactId>,
    /// The numbers that the reply covers.
    numbers: Range<u64>,
    /// The parent's stat.
    stat: Stat,
}

/// The outcome of one pass over all parents.
struct Page {
    jobs: BTreeMap<JobId, ListedPlace>,
    /// The numbers that every parent has been listed for.
    numbers: Range<u64>,
    /// Whether no job can have been missed because it moved.
    is_exact: bool,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(client: &'a Client, layout: &'a Layout, places: &[Place]) -> Scan<'a> {
        Scan {
            client,
            layout,
            places: PLACES.into_iter().filter(|place| places.contains(place)).collect(),
            numbers: 0..u64::MAX,
            only: None,
            is_descending: false,
            page_len: FULL_PAGE,
            heads: None,
            workers: None,
            is_watching: false,
            gap: None,
            unreadable: None,
        }
    }

    /// Lists only the jobs with these numbers.
    pub(crate) fn within(self, numbers: Range<u64>) -> Scan<'a> {
        Scan { numbers, ..self }
    }

    /// Lists only these jobs, and skips the pages between them.
    pub(crate) fn among(self, jobs: impl IntoIterator<Item = JobId>) -> Scan<'a> {
        Scan { only: Some(jobs.into_iter().map(|job| job.sequence()).collect()), ..self }
    }

    /// Sets whether the highest ID comes first.
    pub(crate) fn descending(self, is_descending: bool) -> Scan<'a> {
        Scan { is_descending, ..self }
    }

    /// Sets the number of jobs that one request lists.
    pub(crate) fn page_len(self, page_len: u16) -> Scan<'a> {
        Scan { page_len, ..self }
    }

    /// Lets [`Scan::read`] leave out payloads and results. It must then be given adjacent jobs.
    pub(crate) fn without_payloads(self) -> Scan<'a> {
        Scan { heads: Some(HeadReader::default()), ..self }
    }

    /// Returns `true` if [`Scan::read`] has to transfer whole records.
    pub(crate) fn reads_payloads(&self) -> bool {
        self.heads.as_ref().is_none_or(HeadReader::reads_payloads)
    }

    /// Lists the workers ahead of the first page, which then takes one round trip less.
    pub(crate) async fn list_workers(&mut self) -> Result<(), Error> {
        let listed = self.retry(|| self.client.get_children(&self.layout.assign())).await;
        self.set_workers(listed).map(drop)
    }

    /// Returns the next jobs, or `None` at the end.
    pub(crate) fn next_page(&mut self) -> SyncBoxFuture<'_, Result<Option<ListedJobs>, Error>> {
        Box::pin(async move {
            loop {
                if !self.numbers.is_empty()
                    && let Some(only) = &self.only
                {
                    let mut rest = only.range(self.numbers.clone()).copied();
                    let Some(first) = rest.next() else { return Ok(None) };
                    self.numbers = first..rest.next_back().unwrap_or(first) + 1;
                }
                if self.numbers.is_empty() {
                    return Ok(None);
                }

                let Page { jobs, numbers, .. } = self.list_exactly().await?;
                if self.is_descending {
                    self.numbers.end = numbers.start;
                } else {
                    self.numbers.start = numbers.end;
                }

                let is_wanted = |number: u64| {
                    numbers.contains(&number) && self.only.iter().all(|only| only.contains(&number))
                };
                let mut page: Vec<_> =
                    jobs.into_iter().filter(|(job, _)| is_wanted(job.sequence())).collect();
                if self.is_descending {
                    page.reverse();
                }
                if !page.is_empty() {
                    return Ok(Some(page));
                }
            }
        })
    }

    /// Reads listed jobs, and follows those that have moved. Leaves out the jobs that have been
    /// deleted, that have left the scan's places or that the client may not read.
    pub(crate) fn read<'f>(
        &'f mut self,
        listed: &'f [(JobId, ListedPlace)],
    ) -> SyncBoxFuture<'f, Result<Vec<(JobId, Location)>, Error>> {
        Box::pin(async move {
            let mut found = Vec::with_capacity(listed.len());
            let mut moved = self.read_in_place(listed, &mut found).await?;
            for _ in 0..MAX_RELISTINGS {
                if moved.is_empty() {
                    break;
                }
                // One listing takes fewer requests than a search for each job.
                let mut scan = Scan::new(self.client, self.layout, &self.places).among(moved);
                scan.workers = self.workers.clone();
                scan.is_watching = self.is_watching;
                moved = Vec::new();
                while let Some(page) = scan.next_page().await? {
                    moved.extend(self.read_in_place(&page, &mut found).await?);
                }
                self.gap = self.gap.take().or(scan.gap);
            }
            for job in moved {
                let located = self.retry(|| locate(self.client, self.layout, &job)).await;
                found.extend(self.skip_unreadable(located)?.flatten().map(|at| (job, at)));
            }
            found.sort_by(|(left, _), (right, _)| left.cmp(right));
            if self.is_descending {
                found.reverse();
            }
            Ok(found)
        })
    }

    /// Reads and decodes listed jobs like [`Scan::read`].
    pub(crate) async fn read_jobs(
        &mut self,
        listed: &[(JobId, ListedPlace)],
    ) -> Result<Vec<FoundJob>, Error> {
        let found = self.read(listed).await?.into_iter().map(|(id, found)| found.decode(id));
        Ok(found.filter(|job| !job.is_deleted()).collect())
    }

    /// Returns the error for a record that [`Scan::read`] has left out because of its ACL.
    pub(crate) fn unreadable(&self) -> Option<&Error> {
        self.unreadable.as_ref()
    }

    /// Checks that the pages so far are complete.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the client may not list a parent. Returns `CONNECTION_LOSS`, so that
    /// the caller retries, if a job may have been missed while it moved.
    pub(crate) fn finish(self) -> Result<(), Error> {
        self.gap.map_or(Ok(()), Err)
    }

    /// Adds the records that are still in their place to `found`, and returns the jobs that may
    /// have moved to another place of the scan.
    async fn read_in_place(
        &mut self,
        listed: &[(JobId, ListedPlace)],
        found: &mut Vec<(JobId, Location)>,
    ) -> Result<Vec<JobId>, Error> {
        let reads = match &self.heads {
            Some(heads) => self.read_heads(heads, listed).await,
            None => self.read_records(listed).await,
        };
        let mut moved = Vec::new();
        for ((job, place), read) in listed.iter().cloned().zip(reads) {
            match self.skip_unreadable(none_if_missing(read))? {
                Some(Some((data, stat))) => found.push((job, Location::new(place, data, stat))),
                Some(None) if place.0 != Done && self.places.len() > 1 => moved.push(job),
                _ => {}
            }
        }
        Ok(moved)
    }

    async fn read_records(&self, listed: &[(JobId, ListedPlace)]) -> Vec<Read> {
        let read = |index: usize| {
            let (job, (place, worker)) = &listed[index];
            let path = FoundJob::path_of(self.layout, job, *place, worker);
            self.retry(move || bulk::get(self.client, &path))
        };
        let reads = stream::iter(0..listed.len()).map(read);
        reads.buffered(window(self.client, MAX_IN_FLIGHT)).collect().await
    }

    async fn read_heads(&self, heads: &HeadReader, listed: &[(JobId, ListedPlace)]) -> Vec<Read> {
        let mut groups = BTreeMap::<String, Vec<usize>>::new();
        for (index, (_, place)) in listed.iter().enumerate() {
            groups.entry(self.parent(place)).or_default().push(index);
        }
        let read = async |(parent, indices): (String, Vec<usize>)| {
            let names: Vec<_> = indices.iter().map(|index| listed[*index].0.as_str()).collect();
            let reads = heads.read(self.client, &parent, &names).await;
            Vec::from_iter(indices.into_iter().zip(reads))
        };
        let groups = stream::iter(groups).map(read).buffered(window(self.client, MAX_PARENTS_READ));
        let mut reads = groups.concat().await;
        reads.sort_unstable_by_key(|(index, _)| *index);
        reads.into_iter().map(|(_, read)| read).collect()
    }

    fn parent(&self, (place, worker): &ListedPlace) -> String {
        match place {
            Assigned => self.layout.assignments(worker),
            _ => place.parent(self.layout),
        }
    }

    /// Repeats a pass over the next page until it is exact.
    async fn list_exactly(&mut self) -> Result<Page, Error> {
        let mut backoff = Backoff::with_max_delay(MAX_RETRY_DELAY);
        let mut passes = 0;
        loop {
            let page = match self.list().await {
                Ok(page) => page,
                Err(error) => {
                    backoff.retry_on_disconnect(self.client, error).await?;
                    continue;
                }
            };
            passes += 1;
            if page.is_exact {
                return Ok(page);
            }
            if passes == MAX_PASSES {
                let message = "the listing is incomplete, because the queue kept changing";
                self.gap = Some(Error::new(ConnectionLoss, message).with_path(self.layout.root()));
                return Ok(page);
            }
            self.is_watching = self.is_watching || self.has_persistent_watches().await?;
        }
    }

    /// Returns `false` for Apache ZooKeeper before 3.6, where the client emulates persistent
    /// watches with events that can be late. `multiRead` came with the same release.
    async fn has_persistent_watches(&self) -> Result<bool, Error> {
        let read = || self.client.multi_read(vec![ReadOp::GetData { path: self.layout.jobs() }]);
        match self.retry(read).await {
            Err(error) if error.is(Unimplemented) => Ok(false),
            read => read.map(|_| true),
        }
    }

    /// Lists the next page under every parent, with pipelined requests.
    async fn list(&mut self) -> Result<Page, Error> {
        let client = self.client;
        let layout = self.layout;
        let has_workers = self.places.contains(&Assigned);
        if has_workers && self.workers.is_none() {
            self.list_workers().await?;
        }
        let can_return = self.places.contains(&Waiting) && self.places.len() > 1;
        let mut states = client.states();
        states.mark_unchanged();
        let watch = (can_return && self.is_watching)
            .then(|| client.add_watch(&layout.jobs(), AddWatchMode::PersistentRecursive));
        let before = can_return.then(|| client.exists(&layout.jobs()));
        let workers = has_workers.then(|| client.get_children(&layout.assign()));

        let parents = self.parents();
        let listings = stream::iter(0..parents.len()).map(|at| self.list_parent(&parents[at]));
        let listings: Vec<_> = listings.buffered(window(client, MAX_IN_FLIGHT)).collect().await;
        let mut page =
            Page { jobs: BTreeMap::new(), numbers: self.numbers.clone(), is_exact: true };
        let mut after = Stat::default();
        for (place, listed) in parents.into_iter().zip(listings) {
            let Some(ParentPage { jobs, numbers, stat }) = self.skip_unlisted(listed)? else {
                continue;
            };
            // The page is only complete for the numbers that every listing covers.
            page.numbers = page.numbers.start.max(numbers.start)..page.numbers.end.min(numbers.end);
            page.jobs.extend(jobs.into_iter().map(|job| (job.expand(), place.clone())));
            after = stat;
        }

        if let Some(workers) = workers {
            page.is_exact = self.set_workers(workers.await)?;
        }
        let Some(before) = before else { return Ok(page) };
        if self.skip_unlisted(before.await)?.flatten().unwrap_or_default().pzxid == after.pzxid {
            return Ok(page);
        }
        let Some(watch) = watch else { return Ok(Page { is_exact: false, ..page }) };
        let Some(mut watch) = self.skip_unlisted(watch.await)? else { return Ok(page) };
        while let Some(event) = watch.try_next() {
            match layout.parse_path(&event.path) {
                Some(QueueNode::Job(job)) => {
                    page.jobs.entry(job).or_insert((Waiting, String::new()));
                }
                // The watch has overflowed, or the queue has been deleted.
                _ => page.is_exact = false,
            }
        }
        // A watch does not report the changes during a disconnect.
        page.is_exact &= states.has_changed().is_ok_and(|has_changed| !has_changed);
        Ok(page)
    }

    /// Returns the parents in the order of a pass. `tasks` comes last, so that its stat shows
    /// whether it has changed meanwhile.
    fn parents(&self) -> Vec<ListedPlace> {
        let assigned = self.workers.iter().flatten().map(|worker| (Assigned, worker.clone()));
        let finished = self.places.iter().filter(|place| !matches!(place, Waiting | Assigned));
        let waiting = self.places.iter().filter(|place| **place == Waiting);
        assigned.chain(finished.chain(waiting).map(|place| (*place, String::new()))).collect()
    }

    /// Lists the next jobs under one parent with one request.
    async fn list_parent(&self, place: &ListedPlace) -> Result<ParentPage, Error> {
        let parent = self.parent(place);
        let Range { start, end } = self.numbers;
        let page_len = u16::try_from(end - start).unwrap_or(u16::MAX).min(self.page_len);
        let mut listing = if self.is_descending {
            Listing::descending(parent, page_len).ending_before(end)
        } else {
            Listing::ascending(parent, page_len).starting_at(start)
        };
        let mut jobs = Vec::new();
        while let Some(page) = listing.next(self.client).await? {
            jobs.extend(page);
            if let Some(last) = jobs.last()
                && listing.needs_request()
            {
                let last = last.expand().sequence().clamp(start, end - 1);
                let covered = if self.is_descending { last..end } else { start..last + 1 };
                return Ok(ParentPage { jobs, numbers: covered, stat: *listing.stat() });
            }
        }
        Ok(ParentPage { jobs, numbers: start..end, stat: *listing.stat() })
    }

    /// Stores a listing of the workers' parents, and returns `true` if it has no new one.
    fn set_workers(&mut self, listed: Result<(Vec<String>, Stat), Error>) -> Result<bool, Error> {
        let listed = self.skip_unlisted(none_if_missing(listed))?.flatten().unwrap_or_default().0;
        let known: HashSet<_> = self.workers.take().into_iter().flatten().collect();
        Ok(self.workers.insert(listed).iter().all(|worker| known.contains(worker)))
    }

    /// Converts `NO_AUTH` for a parent to `None`, and records that the scan is incomplete.
    fn skip_unlisted<T>(&mut self, outcome: Result<T, Error>) -> Result<Option<T>, Error> {
        note_no_auth(outcome, &mut self.gap)
    }

    /// Converts `NO_AUTH` for a record to `None`.
    fn skip_unreadable<T>(&mut self, outcome: Result<T, Error>) -> Result<Option<T>, Error> {
        note_no_auth(outcome, &mut self.unreadable)
    }

    /// Repeats one request by itself, so that a connection that lasts one round trip suffices.
    async fn retry<T, R>(&self, request: impl Fn() -> R) -> Result<T, Error>
    where
        R: Future<Output = Result<T, Error>>,
    {
        let mut backoff = Backoff::with_max_delay(MAX_RETRY_DELAY);
        loop {
            match request().await {
                Err(error) => backoff.retry_on_disconnect(self.client, error).await?,
                done => return done,
            }
        }
    }
}

fn note_no_auth<T>(
    outcome: Result<T, Error>,
    note: &mut Option<Error>,
) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if error.is(NoAuth) => {
            note.get_or_insert(error);
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}
