//! Reads the jobs of a queue in the order of their IDs, in steps of a bounded size.
//!
//! The parent znodes are read side by side. The position of a scan is therefore one ID, and a job
//! that moves during a scan is returned at most once.

use std::collections::{HashMap, VecDeque};

use pinfold_client::{Error, ErrorCode};

use super::{BATCH, Inspector, ListedChild, StoredZnode};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Facts, Holder, Inputs, JobState, classify};
use crate::jobs::record::JobId;

/// The budget of one request, in reads of small znodes.
pub(super) const STEP: usize = 10_000;
/// The number of bytes of a record that cost as much as one read.
const BYTES_PER_READ: usize = 4_096;

/// The record of a job that the user may read.
pub(super) struct JobRecord {
    id: JobId,
    pub(super) place: Place,
    worker: String,
    pub(super) znode: StoredZnode,
}

impl JobRecord {
    fn of(child: ListedChild, place: Place, worker: &str) -> Option<JobRecord> {
        let (name, znode) = child;
        Some(JobRecord {
            id: JobId::parse(&name)?,
            place,
            worker: worker.to_owned(),
            znode: znode?,
        })
    }

    pub(super) fn decode(self) -> FoundJob {
        FoundJob::new(self.id, self.place, self.worker, self.znode.data, self.znode.stat)
    }
}

/// The records of one place that a scan has not returned yet.
struct PlaceCursor {
    place: Place,
    buffered: VecDeque<JobRecord>,
    /// The name of the last child that was listed.
    position: Option<String>,
    is_exhausted: bool,
}

pub(super) struct RecordCursor<'a> {
    queue: &'a Inspector<'a>,
    sources: Vec<PlaceCursor>,
    is_descending: bool,
    /// The last job that was returned.
    last: Option<JobId>,
    budget: usize,
    now_ms: i64,
    holders: HashMap<String, Holder>,
}

impl<'a> RecordCursor<'a> {
    /// Prepares to read the jobs in `places` that follow the ID `after`.
    pub(super) fn new(
        queue: &'a Inspector<'a>,
        places: impl IntoIterator<Item = Place>,
        after: Option<&str>,
        is_descending: bool,
    ) -> RecordCursor<'a> {
        let sources = places.into_iter().map(|place| PlaceCursor {
            place,
            buffered: VecDeque::new(),
            position: after.map(str::to_owned),
            is_exhausted: false,
        });
        let sources = sources.collect();
        let now_ms = queue.tree.now_ms();
        let holders = HashMap::new();
        RecordCursor { queue, sources, is_descending, last: None, budget: STEP, now_ms, holders }
    }

    pub(super) fn with_budget(self, budget: usize) -> RecordCursor<'a> {
        RecordCursor { budget, ..self }
    }

    pub(super) fn charge(&mut self, reads: usize) {
        self.budget = self.budget.saturating_sub(reads);
    }

    /// Returns the next record, or `None` if there is none or the budget is used up.
    pub(super) fn next(&mut self) -> Result<Option<JobRecord>, Error> {
        while self.budget > 0 {
            self.refill()?;
            let heads = self.sources.iter_mut().map(|source| &mut source.buffered);
            let heads = heads.filter(|buffered| !buffered.is_empty());
            let first = if self.is_descending {
                heads.max_by(|left, right| left[0].id.cmp(&right[0].id))
            } else {
                heads.min_by(|left, right| left[0].id.cmp(&right[0].id))
            };
            let Some(record) = first.and_then(VecDeque::pop_front) else { break };
            if self.last.as_ref() != Some(&record.id) {
                self.charge(1 + record.znode.data.len() / BYTES_PER_READ);
                self.last = Some(record.id.clone());
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// Returns the ID after which the next scan continues, or `None` if no job is left. It is the
    /// ID of a job that the user may read.
    pub(super) fn finish(mut self) -> Result<Option<String>, Error> {
        self.refill()?;
        let has_more = self.sources.iter().any(|source| !source.buffered.is_empty());
        Ok(self.last.filter(|_| has_more).map(|id| id.to_string()))
    }

    /// Returns the state of a job, and charges for the inputs that this reads.
    pub(super) fn state_of(&mut self, job: &FoundJob) -> JobState {
        let queue = self.queue;
        let inputs = match job.place {
            Place::Waiting => queue.inputs_until_pending(job),
            _ => Inputs::default(),
        };
        self.charge(inputs.done);
        let holder = (job.place == Place::Assigned).then(|| {
            &*self.holders.entry(job.worker.clone()).or_insert_with(|| queue.holder(&job.worker))
        });
        classify(job, &Facts { now_ms: self.now_ms, inputs, holder }).state()
    }

    fn refill(&mut self) -> Result<(), Error> {
        for source in &mut self.sources {
            while source.buffered.is_empty() && !source.is_exhausted {
                source.read(self.queue, self.is_descending)?;
            }
        }
        Ok(())
    }
}

impl PlaceCursor {
    fn read(&mut self, queue: &Inspector<'_>, is_descending: bool) -> Result<(), Error> {
        let place = self.place;
        let after = self.position.as_deref();
        if place == Place::Assigned {
            // The workers' capacity limits the assignments, so they are read at once.
            let mut records = queue.assignments()?;
            records.retain(|record| match (after, is_descending) {
                (None, _) => true,
                (Some(after), true) => record.id.as_str() < after,
                (Some(after), false) => record.id.as_str() > after,
            });
            records.sort_unstable_by(|left, right| left.id.cmp(&right.id));
            if is_descending {
                records.reverse();
            }
            self.buffered = records.into();
            self.is_exhausted = true;
            return Ok(());
        }
        let batch = queue.tree.children(&queue.parent_path(place), after, is_descending, BATCH)?;
        self.is_exhausted = batch.len() < BATCH;
        self.position = batch.last().map(|(name, _)| name.clone());
        self.buffered.extend(batch.into_iter().filter_map(|child| JobRecord::of(child, place, "")));
        Ok(())
    }
}

impl Inspector<'_> {
    /// Returns the assignments that the user may read.
    fn assignments(&self) -> Result<Vec<JobRecord>, Error> {
        let mut records = Vec::new();
        for (worker, _) in self.all_children(&self.layout.assign())? {
            let children = match self.all_children(&self.layout.assignments(&worker)) {
                Err(error) if error.is(ErrorCode::NoAuth) => continue,
                listed => listed?.into_iter(),
            };
            records.extend(
                children.filter_map(|child| JobRecord::of(child, Place::Assigned, &worker)),
            );
        }
        Ok(records)
    }
}
