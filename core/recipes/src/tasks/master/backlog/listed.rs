//! Reads the tasks that a master has found in a listing, beside those that arrive meanwhile.
//!
//! It asks for one page of headers after another, so the payloads of tasks that cannot run soon are
//! not transferred. On a server without such pages, the listed tasks share the ordinary reads.

use super::{Backlog, Slot, Source};
use crate::base::packed_map::PackedMap;
use crate::tasks::record::TaskId;
use crate::tasks::record::compact::CompactId;

/// The size up to which a page includes payloads while the cache is filling, in bytes.
const WHOLE_RECORD_BYTES: u16 = 4_096;

/// The listed tasks that have not been read.
#[derive(Debug, Default)]
pub(super) struct ListedTasks {
    pub(super) tasks: PackedMap<CompactId>,
    pub(super) lacks_pages: bool,
    /// The number of pages that have been requested and not finished.
    open_pages: usize,
    /// The size of the cache before the last finished page.
    cached_before: Option<usize>,
}

/// A request for the headers of the tasks from `first` to `last`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct PageRequest {
    pub(crate) first: TaskId,
    pub(crate) last: TaskId,
    /// The size up to which a record is wanted with its payload.
    pub(crate) whole_bytes: u16,
    /// The latest generation at the time of the request.
    generation: u32,
}

impl Backlog {
    /// Keeps listed tasks apart from the others. The owner must then call [`Backlog::next_page`].
    pub(crate) fn read_listings_in_pages(&mut self) {
        self.listed = Some(ListedTasks::default());
    }

    /// Returns the page to read next unless one is open, and counts it as open.
    pub(crate) fn next_page(&mut self) -> Option<PageRequest> {
        let listed = self.listed.as_ref().filter(|listed| listed.open_pages == 0)?;
        self.open_page(listed.tasks.first_key()?)
    }

    /// Returns the page that follows an open one whose last task is `last`, and counts it as open.
    pub(crate) fn page_after(&mut self, last: &TaskId) -> Option<PageRequest> {
        let last = CompactId::of(last)?;
        let listed = self.listed.as_ref().filter(|listed| listed.open_pages == 1)?;
        let first = listed.tasks.keys_from(last).find(|task| *task != last)?;
        self.open_page(first)
    }

    fn open_page(&mut self, first: CompactId) -> Option<PageRequest> {
        let listed = self.listed.as_mut().filter(|listed| !listed.lacks_pages)?;
        let last = listed.tasks.last()?.0.expand();
        listed.open_pages += 1;
        let is_filling = listed.cached_before.is_none_or(|before| before < self.bytes);
        let wants_payloads = is_filling && self.bytes < self.budget;
        let whole_bytes = if wants_payloads { WHOLE_RECORD_BYTES } else { 0 };
        Some(PageRequest { first: first.expand(), last, whole_bytes, generation: self.generation })
    }

    /// Ends the read of a page, and returns the tasks that it `covers`. The caller must pass each
    /// to [`Backlog::on_task_read`] or [`Backlog::read_singly`].
    pub(crate) fn finish_page(
        &mut self,
        request: &PageRequest,
        covers: impl Fn(&TaskId) -> bool,
    ) -> Vec<(TaskId, u64)> {
        let Some(listed) = &mut self.listed else { return Vec::new() };
        listed.open_pages -= 1;
        listed.cached_before = Some(self.bytes);
        let tasks = listed.tasks.keys().map(|task| (task.expand(), self.slots.get(task)));
        let tasks = tasks.skip_while(|(task, _)| *task < request.first);
        let covered = tasks.take_while(|(task, _)| *task <= request.last && covers(task));
        let covered = covered.filter_map(|(task, slot)| Some((task, slot?.generation())));
        covered.filter(|(_, generation)| *generation <= request.generation.into()).collect()
    }

    /// Ends the read of a page that the server has not provided.
    pub(crate) fn stop_reading_pages(&mut self) {
        if let Some(listed) = &mut self.listed {
            listed.lacks_pages = true;
        }
    }

    /// Leaves a listed task to an ordinary read.
    pub(crate) fn read_singly(&mut self, task: &TaskId) {
        if let Some(task) = CompactId::of(task)
            && let Some(listed) = &mut self.listed
            && listed.tasks.remove(task).is_some()
        {
            self.unread.add(task);
        }
    }

    /// Returns `true` if pages have left out payloads that are needed next. Until they are read,
    /// the tasks of other lanes would overtake theirs.
    pub(crate) fn awaits_payloads(&mut self) -> bool {
        if self.listed.as_ref().is_none_or(|listed| listed.lacks_pages) {
            return false;
        }
        let lacks_first = self.lanes.find_served(|lane| lane.is_open()).into_iter().any(|index| {
            let lane = &mut self.lanes[index];
            let first = lane.first(&self.ring).first().copied();
            first.is_some_and(|first| lane.records.get(first.task).is_none())
        });
        lacks_first || self.reading.keys().any(|(task, _)| self.metadata(*task).is_some())
    }

    /// Returns `true` if `task` has arrived before the listed tasks have all been read.
    pub(super) fn overtakes_listing(&self, task: CompactId) -> bool {
        matches!(self.slots.get(task), Some(Slot::Unread { source: Source::Event(_), .. }))
            && self
                .listed
                .as_ref()
                .and_then(|listed| listed.tasks.first_key())
                .is_some_and(|first| first < task)
    }

    /// Removes the next task for an ordinary read. Listed and other tasks take turns.
    pub(super) fn pop_unread(&mut self) -> Option<CompactId> {
        let mut nothing = PackedMap::default();
        let listed = self.listed.as_mut().filter(|listed| listed.lacks_pages);
        let mut queues =
            [&mut self.unread, listed.map_or(&mut nothing, |listed| &mut listed.tasks)];
        queues.rotate_left(self.reading.len() % 2);
        queues.into_iter().find_map(|queue| Some(queue.pop_first()?.0))
    }
}
