//! Reads the headers of the jobs under one parent znode, or a sample of them if there are many.
//!
//! Each part of the listing is represented by a run of its jobs, because neighbouring jobs tend
//! to be in the same state. Only the pages of the listing depend on each other, so the parts are
//! read concurrently, and while the next page is listed.

use std::collections::VecDeque;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use futures::FutureExt;
use pinfold_client::{Client, Error};

use super::MAX_IN_FLIGHT;
use crate::base::SyncBoxFuture;
use crate::base::bulk::{Reads, ReplySize, window};
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::read::scan::{ListedPlace, Scan};
use crate::jobs::record::JobId;

/// The number of records under one parent znode above which the counts are estimated.
const SAMPLE_SIZE: usize = 10_000;
/// The number of parts over which a sample is spread, unless they would be shorter than the
/// minimum.
const MAX_PARTS: usize = 256;
const MIN_PART_LEN: usize = 128;
/// The number of records at the end of a listing that are all read. On a queue whose workers keep
/// up, the due jobs are the newest ones.
const NEWEST_LEN: usize = 2_048;
/// The size of a job's name in a listing, in bytes.
const NAME_BYTES: usize = 16;
/// The size of the name and the stat that come with each header, in bytes.
const HEAD_OVERHEAD_BYTES: usize = 88;

/// Returns the number of jobs to read, or to look up the inputs of, at once.
pub(super) fn batch_len(client: &Client) -> usize {
    window(client, 2 * MAX_IN_FLIGHT)
}

/// The jobs that have been read from one part of a listing.
pub(super) struct Sample {
    pub(super) jobs: Vec<FoundJob>,
    /// The length of the part, unless all of it has been read.
    pub(super) stands_for: Option<u64>,
}

impl Sample {
    fn has_inputs(&self) -> bool {
        self.jobs.iter().any(|job| !job.head.awaited().is_empty())
    }
}

/// A cursor over the samples of one place. It continues after a disconnect.
pub(super) struct Sampler<'a> {
    client: &'a Client,
    layout: &'a Layout,
    place: Place,
    /// The size of the payloads to read from a server without pages of headers, in bytes.
    max_bytes: usize,
    /// The number of jobs that have been listed.
    listed: usize,
    unsent: VecDeque<Step>,
    /// Pages and parts share one pacer, so that they do not add up on a slow link.
    reads: Reads<SyncBoxFuture<'a, Result<Reply<'a>, Error>>>,
    /// The reader of the latest part. Without pages of headers, each part has to wait for it.
    idle_reader: Option<PartReader<'a>>,
    /// The size of a header in the latest part, once the server has sent a page of headers.
    head_bytes: Option<usize>,
}

enum Step {
    /// Shows the pacer the time of a small request. It would otherwise mistake the transfer of a
    /// part over a slow link for the round trip, and let several parts queue up.
    TimeRoundTrip,
    /// Lists the next page, which has about `len` jobs.
    List {
        listing: Listing,
        len: usize,
    },
    Read(Part),
}

struct Part {
    /// The jobs to read.
    sampled: Vec<(JobId, ListedPlace)>,
    /// The number of jobs that they stand for.
    len: usize,
    /// The part's share of [`Sampler::max_bytes`].
    max_bytes: usize,
}

enum Reply<'a> {
    RoundTrip,
    Page { listing: Listing, page: Vec<JobId> },
    Part { reader: PartReader<'a>, sample: Sample, bytes: usize },
}

impl ReplySize for Reply<'_> {
    const EXPECTED_BYTES: usize = 32 << 10;

    fn bytes(&self) -> usize {
        match self {
            Reply::RoundTrip => 0,
            Reply::Page { page, .. } => page.len() * NAME_BYTES,
            Reply::Part { bytes, .. } => *bytes,
        }
    }
}

impl<'a> Sampler<'a> {
    pub(super) fn new(
        client: &'a Client,
        layout: &'a Layout,
        place: Place,
        max_bytes: usize,
    ) -> Sampler<'a> {
        let listing = Listing::ascending(place.parent(layout), FULL_PAGE);
        Sampler {
            client,
            layout,
            place,
            max_bytes,
            listed: 0,
            unsent: [Step::List { listing, len: FULL_PAGE.into() }].into(),
            reads: Reads::new(client),
            idle_reader: Some(PartReader::new(client, layout, place)),
            head_bytes: None,
        }
    }

    /// Returns the next samples, or `None` at the end.
    ///
    /// If a job among them has inputs, no request is left in flight. Looking up the inputs can
    /// take all of the client's `in_flight_limit`.
    pub(super) async fn next(&mut self) -> Result<Option<Vec<Sample>>, Error> {
        let mut samples = Vec::new();
        while samples.is_empty() {
            self.send();
            let Some(reply) = self.reads.next().await else { return Ok(None) };
            samples.extend(self.receive(reply?));
        }
        if samples.iter().any(Sample::has_inputs) {
            while let Some(reply) = self.reads.next().await {
                samples.extend(self.receive(reply?));
            }
        }
        Ok(Some(samples))
    }

    /// Starts the steps for which there is room.
    fn send(&mut self) {
        let Sampler { client, layout, place, head_bytes, .. } = *self;
        while self.reads.has_room()
            && let Some(step) = self.unsent.pop_front()
        {
            match step {
                Step::TimeRoundTrip => {
                    let reply = client.exists(&place.parent(layout)).map(|_| Ok(Reply::RoundTrip));
                    self.reads.push_sized(Box::pin(reply), Some(0));
                }
                Step::List { mut listing, len } => {
                    let list = async move {
                        let page = listing.next_ids(client).await?.unwrap_or_default();
                        Ok(Reply::Page { listing, page })
                    };
                    self.reads.push_sized(Box::pin(list), Some(len * NAME_BYTES));
                }
                Step::Read(part) => {
                    let another = || head_bytes.map(|_| PartReader::new(client, layout, place));
                    let Some(reader) = self.idle_reader.take().or_else(another) else {
                        return self.unsent.push_front(Step::Read(part));
                    };
                    let bytes = head_bytes.map(|bytes| bytes * part.sampled.len());
                    self.reads.push_sized(Box::pin(reader.read(part, batch_len(client))), bytes);
                }
            }
        }
    }

    fn receive(&mut self, reply: Reply<'a>) -> Option<Sample> {
        match reply {
            Reply::RoundTrip => None,
            Reply::Page { listing, page } => {
                self.plan(listing, &page);
                None
            }
            Reply::Part { reader, sample, bytes } => {
                let head_bytes = bytes.checked_div(sample.jobs.len()).or(self.head_bytes);
                self.head_bytes = head_bytes.filter(|_| !reader.scan.reads_payloads());
                self.idle_reader = Some(reader);
                Some(sample)
            }
        }
    }

    /// Adds the steps that follow from a page: listing the next one, and reading its own parts.
    fn plan(&mut self, listing: Listing, page: &[JobId]) {
        let stored = (listing.stat().num_children.unsigned_abs() as usize).max(page.len());
        // The first part is read alone, so it takes three parts for any to overlap.
        if self.listed == 0 && page.len() > 2 * MIN_PART_LEN {
            self.unsent.push_back(Step::TimeRoundTrip);
        }
        if !listing.is_finished() {
            let len = stored.saturating_sub(self.listed + page.len()).min(FULL_PAGE.into());
            self.unsent.push_back(Step::List { listing, len });
        }

        for part in page.chunks((stored / MAX_PARTS).max(MIN_PART_LEN)) {
            let share = |total: usize| (total * part.len()).div_ceil(stored);
            self.listed += part.len();
            let is_newest = self.listed + NEWEST_LEN > stored;
            let len = if is_newest { part.len() } else { share(SAMPLE_SIZE).min(part.len()) };
            let sampled = part.iter().skip(sample_offset(self.listed, part.len(), len)).take(len);
            let sampled = sampled.map(|id| (id.clone(), (self.place, String::new()))).collect();
            let max_bytes = share(self.max_bytes);
            self.unsent.push_back(Step::Read(Part { sampled, len: part.len(), max_bytes }));
        }
    }
}

/// Reads one part at a time.
struct PartReader<'a> {
    scan: Box<Scan<'a>>,
    /// The size of the payloads that earlier parts were allowed to read, but did not.
    bytes_left: usize,
}

impl<'a> PartReader<'a> {
    fn new(client: &'a Client, layout: &'a Layout, place: Place) -> PartReader<'a> {
        let scan = Box::new(Scan::new(client, layout, &[place]).without_payloads());
        PartReader { scan, bytes_left: 0 }
    }

    async fn read(mut self, part: Part, batch_len: usize) -> Result<Reply<'a>, Error> {
        let mut jobs = Vec::new();
        let mut read = 0;
        let mut bytes = 0;
        self.bytes_left += part.max_bytes;
        for batch in part.sampled.chunks(batch_len) {
            for (id, location) in self.scan.read(batch).await? {
                bytes += location.data().len() + HEAD_OVERHEAD_BYTES;
                let job = location.decode(id);
                if job.is_deleted() {
                    continue;
                }
                if self.scan.reads_payloads() {
                    self.bytes_left = self.bytes_left.saturating_sub(job.stat.data_length as usize);
                }
                jobs.push(job);
            }
            read += batch.len();
            if self.bytes_left == 0 {
                break;
            }
        }

        let stands_for = (read < part.len).then_some(part.len as u64);
        Ok(Reply::Part { reader: self, sample: Sample { jobs, stands_for }, bytes })
    }
}

/// Returns where a sample of `len` jobs begins, in the part of a listing that ends at `end`.
///
/// A fixed offset could miss a state in every part if the jobs were submitted in regular batches.
/// The first part is sampled from its start, which usually has the longest-waiting job.
fn sample_offset(end: usize, part_len: usize, len: usize) -> usize {
    let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(end) as usize;
    if end == part_len { 0 } else { hash % (part_len - len + 1) }
}
