//! Deletes expired records for the leading master, at a cost that follows the number that expire.
//!
//! A record's age counts from when its job finished, but the server orders records by job number.
//! The two are related: jobs are numbered in order of submission, and a job finishes after it was
//! submitted. Once the master has read a record whose job was submitted at time T, every record
//! with a higher number was therefore created after T. The master *walks* the records in ascending
//! order only while T is old enough for one of them to have expired. It keeps an index of the
//! records that it has passed, and a watch event reports each record that appears among them.
//!
//! If jobs have different periods, the walk follows the shortest, and reads each record's header.
//!
//! A result with its own retention can expire before the walk reaches it. The worker therefore
//! writes such a result twice, which causes an event and leaves a version above 0. It also writes
//! the parent znode, so that a new master knows whether it must *search* for such results.

use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use pinfold_client::{Error, EventKind};
use pinfold_system::internal::lock;
use rustc_hash::FxHashSet;
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::packed_map::PackedMap;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::declared::task_periods::Ages;
use crate::jobs::layout::RecordKind;
use crate::jobs::layout::listing::Listing;
use crate::jobs::manage::retention::RetentionSweep;
use crate::jobs::manage::retention::records::{BATCH_LEN, Deleted, Record};
use crate::jobs::master::call_receipts::ReceiptKeeper;
use crate::jobs::master::failed_jobs::FailedJobs;
use crate::jobs::master::pins::Pins;
use crate::jobs::read::clock::{millis, now, refresh_server_time};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

/// The interval at which the master checks whether a record has expired. A check that finds nothing
/// sends no request.
const INTERVAL: Duration = Duration::from_millis(500);
/// The pause for each record that was read only to be indexed. It leaves the server to the jobs.
const PAUSE_PER_KEPT_RECORD: Duration = Duration::from_micros(150);
/// The delay before the master starts over after an error.
pub(crate) const RETRY_DELAY: Duration = Duration::from_secs(5);
/// A record that is further in the future predates a step back of the servers' clock.
const CLOCK_TOLERANCE_MS: i64 = 1_000;
/// A record that is kept for this long takes no room in the index.
const FOREVER: Duration = Duration::from_secs(100 * 365 * 86_400);

/// The limits on the records of one kind.
#[derive(Debug)]
pub(crate) struct Policy {
    /// The ages at which records are deleted, unless their jobs have set another.
    pub(crate) ages: Ages,
    /// The number of records above which the oldest are deleted.
    pub(crate) max_count: Option<u64>,
}

/// A record that a watch event has reported.
#[derive(Debug)]
struct Written {
    job: JobId,
    /// Whether the record was written again, which flags a result that has its own retention.
    is_changed: bool,
}

/// Enforces a [`Policy`] during one connection of the leading master.
#[derive(Debug)]
pub(crate) struct Expiry {
    kind: RecordKind,
    receipts: Option<Arc<ReceiptKeeper>>,
    /// The records that were created or changed since the last step.
    written: Mutex<Vec<Written>>,
}

impl Expiry {
    pub(crate) fn new(kind: RecordKind) -> Expiry {
        Expiry { kind, receipts: None, written: Mutex::default() }
    }

    /// Also keeps the results that the next attempt of a job with receipts may need.
    pub(crate) fn with_receipts(self, receipts: Arc<ReceiptKeeper>) -> Expiry {
        Expiry { receipts: Some(receipts), ..self }
    }

    fn written(&self) -> MutexGuard<'_, Vec<Written>> {
        lock(&self.written)
    }

    /// Notes a watch event for the record of `job`.
    pub(crate) fn on_event(&self, job: &JobId, kind: EventKind) {
        if matches!(kind, EventKind::Created | EventKind::DataChanged) {
            self.written()
                .push(Written { job: job.clone(), is_changed: kind == EventKind::DataChanged });
        }
    }

    /// Drops the events that have been noted. The next run finds their records by itself.
    pub(crate) fn forget_events(&self) {
        self.written().clear();
    }

    /// Deletes records as they expire. The future can be dropped at any time.
    ///
    /// It survives every error, because the leader loop notices a lost session or leadership.
    pub(crate) async fn run(
        &self,
        sweep: &RetentionSweep,
        policy: &Policy,
        failed: &FailedJobs,
    ) -> Infallible {
        loop {
            self.forget_events();
            let Err(error) = self.follow(sweep, policy, failed).await;
            if classify(&error) == ErrorClass::Rejected && error.op_index() != Some(0) {
                tracing::warn!(%error, "cannot delete expired job records; retrying later");
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn follow(
        &self,
        sweep: &RetentionSweep,
        policy: &Policy,
        failed: &FailedJobs,
    ) -> Result<Infallible, Error> {
        let mut state = Sweeper::start(sweep, self.kind, policy, failed).await?;
        state.receipts = self.receipts.as_deref();
        loop {
            let written = std::mem::take(&mut *self.written());
            state.on_written(written);
            sleep_until(state.step().await?).await;
        }
    }
}

/// The position of the walk and the search, and the index of the records of one kind.
struct Sweeper<'a> {
    sweep: &'a RetentionSweep,
    kind: RecordKind,
    policy: &'a Policy,
    /// The records that are kept beyond the policy, and do not count towards `max_count`.
    pins: &'a Pins,
    failed: &'a FailedJobs,
    receipts: Option<&'a ReceiptKeeper>,
    walk: Listing,
    /// The last job that the walk has reviewed. The listing is further ahead if the server has
    /// returned all names at once.
    walked: Option<CompactId>,
    /// The time at which the walk last asked the server for names.
    listed_ms: i64,
    /// The earliest creation time of a record that the walk has not passed.
    horizon_ms: i64,
    /// The search for results with their own retention, while it lasts.
    search: Option<Listing>,
    /// The time before which neither the walk nor the search continues.
    paused_until: Instant,
    /// The known records, ordered by expiry time. An unread record has the time `i64::MIN`.
    by_expiry: PackedMap<(i64, CompactId)>,
    /// The records that the walk has passed, by creation time. Empty without a `max_count`.
    by_age: PackedMap<(i64, CompactId)>,
    /// Whether there may be more than `max_count` records.
    may_exceed_count: bool,
}

impl<'a> Sweeper<'a> {
    async fn start(
        sweep: &'a RetentionSweep,
        kind: RecordKind,
        policy: &'a Policy,
        failed: &'a FailedJobs,
    ) -> Result<Sweeper<'a>, Error> {
        let parent = kind.parent_path(&sweep.layout);
        let stat = sweep.client.exists(&parent).await?.unwrap_or_default();
        // The walk finds every result that is older than the shortest retention.
        let needs_search = kind == RecordKind::Done
            && stat.mzxid != stat.czxid
            && policy
                .ages
                .shortest()
                .is_none_or(|age| stat.mtime.saturating_add(millis(age)) > now(&sweep.client));
        Ok(Sweeper {
            sweep,
            kind,
            policy,
            pins: failed.pins(),
            failed,
            receipts: None,
            walk: Listing::ascending(parent.clone(), BATCH_LEN),
            walked: None,
            listed_ms: i64::MIN,
            horizon_ms: i64::MIN,
            search: needs_search.then(|| Listing::descending(parent, BATCH_LEN)),
            paused_until: Instant::now(),
            by_expiry: PackedMap::default(),
            by_age: PackedMap::default(),
            may_exceed_count: true,
        })
    }

    fn on_written(&mut self, written: Vec<Written>) {
        self.may_exceed_count |= !written.is_empty();
        for Written { job, is_changed } in written {
            if (is_changed || self.walk.has_passed(job.as_str()))
                && let Some(job) = CompactId::of(&job)
            {
                self.by_expiry.add((i64::MIN, job));
            }
        }
    }

    /// Handles a batch of each kind of work that is due, and returns the time of the next step.
    async fn step(&mut self) -> Result<Instant, Error> {
        for (created_ms, job) in self.pins.take_released(self.kind) {
            self.by_expiry.add((i64::MIN, job));
            if self.policy.max_count.is_some() {
                self.by_age.add((created_ms, job));
                self.may_exceed_count = true;
            }
        }
        let mut is_behind = self.review_due().await? == usize::from(BATCH_LEN);
        is_behind |= self.trim().await?;
        if Instant::now() >= self.paused_until {
            let mut kept = if self.is_walk_due() { self.advance_walk().await? } else { 0 };
            kept += self.advance_search().await?;
            self.paused_until = Instant::now() + PAUSE_PER_KEPT_RECORD * kept as u32;
        }
        let is_reading = self.search.is_some() || (self.is_walk_due() && !self.walk.is_finished());
        Ok(match (is_behind, is_reading) {
            (true, _) => Instant::now(),
            (false, true) => self.paused_until,
            (false, false) => Instant::now() + INTERVAL,
        })
    }

    fn now_ms(&self) -> i64 {
        now(&self.sweep.client)
    }

    /// Returns `true` if a record that the walk has not passed may have expired.
    fn is_walk_due(&self) -> bool {
        let now_ms = self.now_ms();
        self.policy.ages.shortest().is_some_and(|age| {
            self.horizon_ms == i64::MIN
                || self.horizon_ms.saturating_add(millis(age)) <= now_ms
                || self.horizon_ms > now_ms + CLOCK_TOLERANCE_MS
        })
    }

    /// Reviews the indexed records that are due, and returns their number.
    async fn review_due(&mut self) -> Result<usize, Error> {
        let due = pop_until(&mut self.by_expiry, now(&self.sweep.client), BATCH_LEN.into());
        // Another client may have deleted these records. `review` adds the others again.
        for &age in self.policy.ages.limits() {
            for (expiry_ms, job) in &due {
                self.by_age.remove((expiry_ms.saturating_sub(millis(age)), *job));
            }
        }
        let records = self.read(due.iter().map(|(_, job)| *job).collect()).await?;
        self.review(records).await?;
        Ok(due.len())
    }

    /// Walks over the next page, and returns how many of its records are kept.
    async fn advance_walk(&mut self) -> Result<usize, Error> {
        self.walk.resume();
        if self.walk.needs_request() {
            self.listed_ms = self.now_ms();
        }
        let jobs = self.walk.next(&self.sweep.client).await?.unwrap_or_default();
        self.walked = jobs.last().copied().or(self.walked);
        let mut records = self.read(jobs).await?;
        if self.walk.is_finished() {
            self.horizon_ms = self.listed_ms;
        } else if let Some(last) = records.last_mut() {
            self.sweep.read_heads(std::slice::from_mut(last), self.kind, |_| true).await?;
            // A record without a time of submission gives no bound, so the walk continues.
            let submitted = last.head.as_ref().map(|head| head.submitted()).filter(|ms| *ms > 0);
            self.horizon_ms = submitted.map_or(i64::MIN, |ms| ms.min(last.stat.ctime));
        }
        self.review(records).await
    }

    /// Searches the next page for results with their own retention, and returns its length.
    async fn advance_search(&mut self) -> Result<usize, Error> {
        let Some(search) = &mut self.search else { return Ok(0) };
        let mut jobs = search.next(&self.sweep.client).await?.unwrap_or_default();
        jobs.retain(|job| Some(*job) > self.walked);
        let len = jobs.len();
        if len == 0 {
            self.search = None;
        }
        let mut records = self.read(jobs).await?;
        records.retain(|record| record.head.is_some() && record.stat.version != 0);
        self.review(records).await?;
        Ok(len)
    }

    /// Deletes a batch of the oldest records if there are too many. Returns `true` if more remain.
    async fn trim(&mut self) -> Result<bool, Error> {
        if !self.may_exceed_count {
            return Ok(false);
        }
        let Some(max_count) = self.policy.max_count else { return Ok(false) };
        let parent = self.kind.parent_path(&self.sweep.layout);
        let count = self.sweep.client.exists(&parent).await?.map_or(0, |stat| stat.num_children);
        let kept = self.pins.deferred(self.kind) + self.receipts.map_or(0, ReceiptKeeper::withheld);
        let allowed = max_count.saturating_add(kept as u64);
        let excess = u64::try_from(count).unwrap_or(0).saturating_sub(allowed);
        let wanted = excess.min(BATCH_LEN.into()) as usize;
        let mut oldest = pop_until(&mut self.by_age, self.horizon_ms, wanted);
        if oldest.is_empty() && wanted > 0 {
            // The walk may also delete records, so the next step counts them again.
            self.advance_walk().await?;
            if self.walk.is_finished() {
                let newest_ms = self.by_age.last().map_or(i64::MIN, |((ms, _), ())| *ms);
                self.horizon_ms = self.horizon_ms.max(newest_ms);
                // Whatever remains without being indexed cannot be read or deleted.
                self.may_exceed_count = !self.by_age.is_empty();
            }
            return Ok(self.may_exceed_count);
        }
        self.may_exceed_count = excess > 0;
        let has_more = excess > oldest.len() as u64;
        let records = self.read(oldest.drain(..).map(|(_, job)| job).collect()).await?;
        self.delete(records).await?;
        Ok(has_more)
    }

    /// Reads the records of `jobs`, with the headers that determine their retention.
    async fn read(&self, mut jobs: Vec<CompactId>) -> Result<Vec<Record>, Error> {
        jobs.sort_unstable();
        jobs.dedup();
        let mut records = self.sweep.read_stats(&jobs, self.kind).await?;
        let is_uniform = self.policy.ages.is_uniform();
        let needs_head = |record: &Record| !is_uniform || record.stat.version != 0;
        self.sweep.read_heads(&mut records, self.kind, needs_head).await?;
        Ok(records)
    }

    /// Returns the time at which a record expires, or `None` if it never does.
    fn expiry_ms(&self, record: &Record) -> Option<i64> {
        let age = match &record.head {
            Some(head) if head.keep_result_ms > 0 => {
                Some(Duration::from_millis(head.keep_result_ms))
            }
            Some(head) => self.policy.ages.of(head.task()),
            None => self.policy.ages.longest(),
        };
        let age = age.filter(|age| *age < FOREVER)?;
        Some(record.stat.ctime.saturating_add(millis(age)))
    }

    /// Deletes the records that have expired, indexes the others, and returns how many are kept.
    async fn review(&mut self, records: Vec<Record>) -> Result<usize, Error> {
        let has_expired =
            |record: &Record, now_ms| self.expiry_ms(record).is_some_and(|ms| ms <= now_ms);
        let now_ms = self.now_ms();
        // If the servers' clock was set back, fresh records look expired by the old time.
        if records.iter().any(|record| has_expired(record, now_ms)) {
            refresh_server_time(&self.sweep.client, &self.sweep.layout).await;
        }
        let now_ms = self.now_ms().min(now_ms);
        let (expired, kept): (Vec<_>, Vec<_>) =
            records.into_iter().partition(|record| has_expired(record, now_ms));
        for record in &kept {
            if let Some(expiry_ms) = self.expiry_ms(record) {
                self.by_expiry.add((expiry_ms, record.job));
            }
            if self.policy.max_count.is_some() {
                self.by_age.add((record.stat.ctime, record.job));
            }
        }
        self.delete(expired).await?;
        Ok(kept.len())
    }

    /// Removes the records that an unfinished or a failed job needs.
    ///
    /// A job has no pins from when it fails or is revived until its new record has been read. It
    /// can do so at any time, so a record only remains if it had no pin throughout these reads.
    async fn defer_pinned(&self, records: &mut Vec<Record>) -> Result<(), Error> {
        for record in records.iter() {
            self.pins.defer(self.kind, record.job, &record.stat);
        }
        while !records.is_empty() {
            let missed = self.failed.missed();
            self.pins.catch_up().await;
            let has_workflows =
                self.failed.catch_up(&self.sweep.client, &self.sweep.layout).await?;
            if !has_workflows || self.failed.missed() == missed {
                break;
            }
        }
        records.retain(|record| self.pins.take_if_free(self.kind, record.job, &record.stat));
        Ok(())
    }

    /// Deletes the records that are not pinned and the keys of all, and drops all of them from the
    /// index, even if the server rejects a deletion.
    async fn delete(&mut self, mut records: Vec<Record>) -> Result<(), Error> {
        for record in &records {
            self.by_age.remove((record.stat.ctime, record.job));
            if let Some(expiry_ms) = self.expiry_ms(record) {
                self.by_expiry.remove((expiry_ms, record.job));
            }
        }
        let mut spared = records.clone();
        if !is_planted(&self.sweep.client, Failpoint::IgnorePins) {
            self.defer_pinned(&mut records).await?;
        }
        if let Some(receipts) = self.receipts {
            receipts.withhold(self.sweep, &mut records).await?;
        }
        let doomed: FxHashSet<_> = records.iter().map(|record| record.job).collect();
        spared.retain(|record| !doomed.contains(&record.job));
        let mut deleted = Deleted::default();
        self.sweep.delete(records, self.kind, &mut deleted).await?;
        if !is_planted(&self.sweep.client, Failpoint::KeepSparedKey) {
            self.sweep.delete_keys(spared, self.kind, &mut deleted).await?;
        }
        match deleted.rejection {
            // The first operation checks the master's leadership.
            Some(error) if error.op_index() == Some(0) => return Err(error),
            Some(error) => {
                tracing::warn!(%error, "cannot delete some expired job records; keeping them");
            }
            None => {}
        }
        Ok(())
    }
}

/// Removes and returns the first `limit` entries of an index whose time is at most `until_ms`.
fn pop_until(
    index: &mut PackedMap<(i64, CompactId)>,
    until_ms: i64,
    limit: usize,
) -> Vec<(i64, CompactId)> {
    let due: Vec<_> = index.keys().take_while(|(ms, _)| *ms <= until_ms).take(limit).collect();
    for _ in &due {
        index.pop_first();
    }
    due
}
