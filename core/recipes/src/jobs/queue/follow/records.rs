//! Reads the records of some jobs, and sets a watch on each one that can still change.
//!
//! The jobs are read by their paths, because a scan lists the whole range of their IDs.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use bytes::Bytes;
use futures::future::{FutureExt, join_all};
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Client, Error, Stat, Watch};

use crate::base::bulk::{self, ReplySize, read_all, window};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::job::{FoundJob, PLACES, Place};
use crate::jobs::read::locate::{Location, locate_header};
use crate::jobs::read::scan::{ListedPlace, Scan};
use crate::jobs::record::compact::CompactId;

/// The number of jobs after which the reader adapts to what it has found.
const BATCH_LEN: usize = 256;
/// The length of the first batch, whose records can have any size.
const FIRST_BATCH_LEN: usize = 16;
/// The number of missing jobs above which one scan takes fewer requests than a search for each.
const MAX_SEARCHES: usize = 32;
/// The mean size of a payload up to which reading it costs less than a second request, in bytes.
const MAX_SMALL_PAYLOAD: usize = 160;

/// A job, with a watch on its znode unless it is done.
pub(super) struct Watched {
    pub(super) id: CompactId,
    pub(super) job: FoundJob,
    pub(super) watch: Option<Watch>,
}

/// The outcome of [`RecordReader::read`]. A job that has moved during the call is in no list.
#[derive(Default)]
pub(super) struct Reading {
    pub(super) found: Vec<Watched>,
    /// The jobs that do not exist, in ascending order.
    pub(super) deleted: Vec<CompactId>,
    pub(super) unreadable: Vec<(CompactId, Error)>,
}

/// Remembers what the previous records were like, because the next ones are usually similar.
pub(super) struct RecordReader {
    /// The places that have a known path, with the most likely one first.
    places: [Place; 3],
    /// Whether one request reads a record and sets its watch. Otherwise, the payload is left out.
    has_small_payloads: bool,
}

impl Default for RecordReader {
    fn default() -> RecordReader {
        let places = [Place::Waiting, Place::Done, Place::Dead];
        RecordReader { places, has_small_payloads: false }
    }
}

impl RecordReader {
    pub(super) async fn read(
        &mut self,
        client: &Client,
        layout: &Layout,
        jobs: &BTreeSet<CompactId>,
    ) -> Result<Reading, Error> {
        let has_pages = bulk::has_head_pages(client, layout.root()).await?;
        let reading = Reading::default();
        let mut pass = Pass { client, layout, has_pages, unread: jobs.clone(), reading };

        let jobs = Vec::from_iter(jobs.iter().copied());
        let (first, rest) = jobs.split_at(FIRST_BATCH_LEN.min(jobs.len()));
        let batches: Vec<_> = [first].into_iter().chain(rest.chunks(BATCH_LEN)).collect();
        // The size of new records is unknown until the first of them have been read.
        self.has_small_payloads &= rest.is_empty();
        for batch in batches {
            self.guess(&mut pass, batch).await?;
        }

        let assigned = pass.list(&[Place::Assigned]).await?;
        pass.read_at(assigned, self.has_small_payloads).await?;

        // The rest has moved meanwhile, or has been deleted.
        let located = pass.locate().await?;
        let moved: BTreeSet<_> = located.iter().map(|(job, _)| *job).collect();
        pass.reading.deleted.extend(pass.unread.difference(&moved));
        pass.read_at(located, self.has_small_payloads).await?;
        pass.reading.deleted.sort_unstable();
        Ok(pass.reading)
    }

    /// Looks for `batch` in the places that have a known path.
    async fn guess(&mut self, pass: &mut Pass<'_>, batch: &[CompactId]) -> Result<(), Error> {
        let start = pass.reading.found.len();
        for place in self.places {
            let mut guesses = Vec::new();
            for job in batch.iter().filter(|job| pass.unread.contains(job)) {
                guesses.push((*job, (place, String::new())));
            }
            pass.read_at(guesses, self.has_small_payloads).await?;
        }

        let found = || pass.reading.found[start..].iter().map(|it| &it.job);
        self.places.sort_by_key(|place| Reverse(found().filter(|it| it.place == *place).count()));
        let sizes: Vec<_> = found().filter_map(payload_bytes).collect();
        if !sizes.is_empty() {
            self.has_small_payloads =
                sizes.iter().sum::<usize>() <= sizes.len() * MAX_SMALL_PAYLOAD;
        }
        Ok(())
    }
}

/// Returns about the size of the payload in a job's znode, or `None` for a result.
fn payload_bytes(job: &FoundJob) -> Option<usize> {
    /// The size of a header without inputs and failures.
    const USUAL_HEADER_BYTES: usize = 200;
    let bytes = job.stat.data_length.unsigned_abs() as usize;
    (job.place != Place::Done).then_some(bytes.saturating_sub(USUAL_HEADER_BYTES))
}

/// One call of [`RecordReader::read`].
struct Pass<'a> {
    client: &'a Client,
    layout: &'a Layout,
    has_pages: bool,
    unread: BTreeSet<CompactId>,
    reading: Reading,
}

type Places = Vec<(CompactId, ListedPlace)>;

impl Pass<'_> {
    /// Reads each job that is in the given place.
    async fn read_at(&mut self, jobs: Places, has_small_payloads: bool) -> Result<(), Error> {
        let Pass { client, layout, has_pages, .. } = *self;
        let path = |(job, (place, worker)): &(CompactId, ListedPlace)| {
            FoundJob::path_of(layout, &job.expand(), *place, worker)
        };
        let results = layout.results();
        let read = |path: String| {
            let is_result = path.starts_with(&results);
            let skips_payload = has_pages && (is_result || !has_small_payloads);
            read_record(client, path, !is_result, skips_payload).map(|read| match read {
                Err(error) if !error.is(NoAuth) => Err(error),
                read => Ok(read),
            })
        };
        let records = read_all(client, jobs.iter().map(path).collect(), read).await?;

        for ((id, place), record) in jobs.into_iter().zip(records) {
            match record {
                Ok(None) => continue,
                Err(error) => self.reading.unreadable.push((id, error)),
                Ok(Some(Record { data, stat, watch })) => {
                    let job = Location::new(place, data, stat).decode(id.expand());
                    if job.is_deleted() {
                        self.reading.deleted.push(id);
                    } else {
                        self.reading.found.push(Watched { id, job, watch });
                    }
                }
            }
            self.unread.remove(&id);
        }
        Ok(())
    }

    /// Finds the unread jobs by listing `places`.
    async fn list(&self, places: &[Place]) -> Result<Places, Error> {
        let jobs: Vec<_> = self.unread.iter().map(|job| job.expand()).collect();
        let mut scan = Scan::new(self.client, self.layout, places).among(jobs);
        let mut listed = Vec::new();
        while let Some(page) = scan.next_page().await? {
            listed
                .extend(page.into_iter().filter_map(|(job, at)| Some((CompactId::of(&job)?, at))));
        }
        scan.finish().map(|()| listed)
    }

    /// Returns the places of all unread jobs that exist.
    async fn locate(&self) -> Result<Places, Error> {
        if self.unread.len() > window(self.client, MAX_SEARCHES) {
            return self.list(&PLACES).await;
        }
        let jobs: Vec<_> = self.unread.iter().map(|job| job.expand()).collect();
        let searches: Vec<_> =
            jobs.iter().map(|job| locate_header(self.client, self.layout, job)).collect();
        let mut located = Vec::new();
        for (job, location) in self.unread.iter().zip(join_all(searches).await) {
            if let Some(found) = location?.map(|location| location.decode(job.expand())) {
                located.push((*job, (found.place, found.worker)));
            }
        }
        Ok(located)
    }
}

struct Record {
    /// The data, which may end after the header.
    data: Bytes,
    stat: Stat,
    watch: Option<Watch>,
}

impl ReplySize for Record {
    fn bytes(&self) -> usize {
        self.data.len()
    }
}

/// Reads a record. Returns `None` if it is missing, or has changed before its watch was set.
async fn read_record(
    client: &Client,
    path: String,
    needs_watch: bool,
    skips_payload: bool,
) -> Result<Option<Record>, Error> {
    if needs_watch && !skips_payload {
        let read = none_if_missing(client.get_watch(&path).await)?;
        return Ok(read.map(|(data, stat, watch)| Record { data, stat, watch: Some(watch) }));
    }

    let read = if skips_payload {
        bulk::get_head(client, path.clone()).await?
    } else {
        none_if_missing(client.get(&path).await)?
    };
    let Some((data, stat)) = read else { return Ok(None) };
    if !needs_watch {
        return Ok(Some(Record { data, stat, watch: None }));
    }
    let (latest, watch) = client.exists_watch(&path).await?;
    let is_unchanged = latest.is_some_and(|latest| latest.mzxid == stat.mzxid);
    Ok(is_unchanged.then_some(Record { data, stat, watch: Some(watch) }))
}
