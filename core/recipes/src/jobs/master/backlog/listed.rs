//! Reads the jobs that a master has found in a listing, beside those that arrive meanwhile.
//!
//! It asks for one page of headers after another, so the payloads of jobs that cannot run soon are
//! not transferred. On a server without such pages, the listed jobs share the ordinary reads.

use super::{Backlog, Slot, Source};
use crate::base::packed_map::PackedMap;
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The size up to which a page includes payloads while the cache is filling, in bytes.
const WHOLE_RECORD_BYTES: u16 = 4_096;

/// The listed jobs that have not been read.
#[derive(Debug, Default)]
pub(super) struct ListedJobs {
    pub(super) jobs: PackedMap<CompactId>,
    pub(super) lacks_pages: bool,
    /// The number of pages that have been requested and not finished.
    open_pages: usize,
    /// The size of the cache before the last finished page.
    cached_before: Option<usize>,
}

/// A request for the headers of the jobs from `first` to `last`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageRequest {
    pub(crate) first: JobId,
    pub(crate) last: JobId,
    /// The size up to which a record is wanted with its payload.
    pub(crate) whole_bytes: u16,
    /// The latest generation at the time of the request.
    generation: u32,
}

impl Backlog {
    /// Keeps listed jobs apart from the others. The owner must then call [`Backlog::next_page`].
    pub(crate) fn read_listings_in_pages(&mut self) {
        self.listed = Some(ListedJobs::default());
    }

    /// Returns the page to read next unless one is open, and counts it as open.
    pub(crate) fn next_page(&mut self) -> Option<PageRequest> {
        let listed = self.listed.as_ref().filter(|listed| listed.open_pages == 0)?;
        self.open_page(listed.jobs.first_key()?)
    }

    /// Returns the page that follows an open one whose last job is `last`, and counts it as open.
    pub(crate) fn page_after(&mut self, last: &JobId) -> Option<PageRequest> {
        let last = CompactId::of(last)?;
        let listed = self.listed.as_ref().filter(|listed| listed.open_pages == 1)?;
        let first = listed.jobs.keys_from(last).find(|job| *job != last)?;
        self.open_page(first)
    }

    fn open_page(&mut self, first: CompactId) -> Option<PageRequest> {
        let listed = self.listed.as_mut().filter(|listed| !listed.lacks_pages)?;
        let last = listed.jobs.last()?.0.expand();
        listed.open_pages += 1;
        let is_filling = listed.cached_before.is_none_or(|before| before < self.bytes);
        let wants_payloads = is_filling && self.bytes < self.budget;
        let whole_bytes = if wants_payloads { WHOLE_RECORD_BYTES } else { 0 };
        Some(PageRequest { first: first.expand(), last, whole_bytes, generation: self.generation })
    }

    /// Ends the read of a page, and returns the jobs that it `covers`. The caller must pass each
    /// to [`Backlog::on_job_read`] or [`Backlog::read_singly`].
    pub(crate) fn finish_page(
        &mut self,
        request: &PageRequest,
        covers: impl Fn(&JobId) -> bool,
    ) -> Vec<(JobId, u64)> {
        let Some(listed) = &mut self.listed else { return Vec::new() };
        listed.open_pages -= 1;
        listed.cached_before = Some(self.bytes);
        let jobs = listed.jobs.keys().map(|job| (job.expand(), self.slots.get(job)));
        let jobs = jobs.skip_while(|(job, _)| *job < request.first);
        let covered = jobs.take_while(|(job, _)| *job <= request.last && covers(job));
        let covered = covered.filter_map(|(job, slot)| Some((job, slot?.generation())));
        covered.filter(|(_, generation)| *generation <= request.generation.into()).collect()
    }

    /// Ends the read of a page that the server has not provided.
    pub(crate) fn stop_reading_pages(&mut self) {
        if let Some(listed) = &mut self.listed {
            listed.lacks_pages = true;
        }
    }

    /// Leaves a listed job to an ordinary read.
    pub(crate) fn read_singly(&mut self, job: &JobId) {
        if let Some(job) = CompactId::of(job)
            && let Some(listed) = &mut self.listed
            && listed.jobs.remove(job).is_some()
        {
            self.unread.add(job);
        }
    }

    /// Returns `true` if pages have left out payloads that are needed next. Until they are read,
    /// the jobs of other lanes would overtake theirs.
    pub(crate) fn awaits_payloads(&mut self) -> bool {
        if self.listed.as_ref().is_none_or(|listed| listed.lacks_pages) {
            return false;
        }
        let lacks_first = self.lanes.find_served(|lane| lane.is_open()).into_iter().any(|index| {
            let lane = &mut self.lanes[index];
            let first = lane.first(&self.ring).first().copied();
            first.is_some_and(|first| lane.records.get(first.job).is_none())
        });
        lacks_first || self.reading.keys().any(|(job, _)| self.metadata(*job).is_some())
    }

    /// Returns `true` if `job` has arrived before the listed jobs have all been read.
    pub(super) fn overtakes_listing(&self, job: CompactId) -> bool {
        matches!(self.slots.get(job), Some(Slot::Unread { source: Source::Event(_), .. }))
            && self
                .listed
                .as_ref()
                .and_then(|listed| listed.jobs.first_key())
                .is_some_and(|first| first < job)
    }

    /// Removes the next job for an ordinary read. Listed and other jobs take turns.
    pub(super) fn pop_unread(&mut self) -> Option<CompactId> {
        let mut nothing = PackedMap::default();
        let listed = self.listed.as_mut().filter(|listed| listed.lacks_pages);
        let mut queues = [&mut self.unread, listed.map_or(&mut nothing, |listed| &mut listed.jobs)];
        queues.rotate_left(self.reading.len() % 2);
        queues.into_iter().find_map(|queue| Some(queue.pop_first()?.0))
    }
}
