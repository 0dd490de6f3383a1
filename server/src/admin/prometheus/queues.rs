//! The metrics of the task queues. They come from the tree, so they need no master or worker.
//!
//! Most of them are in the stats of a few parent znodes. Only the records of the unfinished jobs
//! show their states. A scrape reads a fixed number of waiting jobs, and uses a count from the
//! background for a backlog that is longer. The server keeps no index, so writes cost nothing more.
//! The schedules and the dead letters are only read in the background.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pinfold_client::Error;
use pinfold_proto::Id;
use pinfold_recipes::internal::inspect::{BacklogCount, Inspector, QueueSurvey, QueueTotals};
use pinfold_state::acl::SUPER_SCHEME;
use pinfold_system::internal::lock;
use tokio::time::{Instant, sleep};

use super::{MAX_PATH_BYTES, is_serving};
use crate::admin::console::CallerTree;
use crate::shared::Shared;
use crate::statistics::exposition::{Exposition, Family};

/// The number of znodes that one scrape may read to count the backlogs of all queues.
const READS_PER_SCRAPE: usize = 256;
/// The number of znodes that the background count reads before it checks for a shutdown.
const READS_PER_STEP: usize = 8_192;
/// The shortest pause between two rounds of the background count.
const MIN_PAUSE: Duration = Duration::from_secs(1);
/// The pause after a round as a multiple of its duration. This limits the count to 5% of a core.
const PAUSE_FACTOR: u32 = 19;

const DUE: Family = Family("pinfold_queue_due_jobs", "Jobs that could start now.");
const DELAYED: Family = Family("pinfold_queue_delayed_jobs", "Jobs that wait for a time.");
const BLOCKED: Family = Family("pinfold_queue_blocked_jobs", "Jobs that wait for other jobs.");
const HELD: Family = Family("pinfold_queue_paused_jobs", "Jobs that wait for their paused task.");
const RUNNING: Family = Family("pinfold_queue_running_jobs", "Jobs that live workers hold.");
const FAILED: Family = Family("pinfold_queue_failed_jobs", "Failed jobs that are kept.");
const OLDEST: Family =
    Family("pinfold_queue_oldest_due_job_age_seconds", "Longest time that a job has been due.");
const COMPLETIONS: Family = Family("pinfold_queue_completions_total", "Jobs that have succeeded.");
const FAILURES: Family =
    Family("pinfold_queue_failures_total", "Jobs that have failed for good or were cancelled.");
const LAST_FAILURE: Family = Family(
    "pinfold_queue_last_failure_timestamp_seconds",
    "Time of the newest failed job that is kept and was not cancelled.",
);
const SCHEDULE_DELAY: Family =
    Family("pinfold_queue_schedule_delay_seconds", "Longest time that a schedule has been due.");
const WORKERS: Family = Family("pinfold_queue_workers", "Registered workers.");
const SLOTS: Family = Family("pinfold_queue_slots", "Jobs that the workers accept at once.");
const HAS_MASTER: Family = Family("pinfold_queue_has_master", "Whether a master leads.");
const PAUSED: Family = Family("pinfold_queue_paused", "Whether the queue is paused.");
const OMITTED: Family =
    Family("pinfold_queues_omitted", "Whether queues are missing from this response, by reason.");

pub(super) struct QueueMetrics {
    shared: Arc<Shared>,
    /// The latest complete count of each exported queue, by root.
    backlogs: Mutex<HashMap<String, BacklogCount>>,
    /// The latest complete survey of each exported queue, by root.
    surveys: Mutex<HashMap<String, QueueSurvey>>,
    /// This server's first reading of each exported queue that has been restored, by root.
    baselines: Mutex<HashMap<String, QueueTotals>>,
}

struct ExportedQueues {
    /// The roots, in sorted order.
    roots: Vec<String>,
    /// Whether there are other queues.
    is_truncated: bool,
}

/// The work of one background round for a queue.
struct QueueRound {
    root: String,
    /// The new count of the backlog, or `None` if the last one is still current.
    count: Option<BacklogCount>,
    survey: QueueSurvey,
}

/// Continues a pass over a queue within a budget of reads, and returns `true` once it is complete.
type PassStep<T> = fn(&Inspector<'_>, &mut T, &mut usize) -> Result<bool, Error>;

impl QueueMetrics {
    pub(super) fn new(shared: Arc<Shared>) -> QueueMetrics {
        QueueMetrics {
            shared,
            backlogs: Mutex::default(),
            surveys: Mutex::default(),
            baselines: Mutex::default(),
        }
    }

    /// Returns the metrics of all queues. This must run on a blocking thread.
    pub(super) fn export(&self) -> Exposition {
        let mut exposition = Exposition::default();
        let mut budget = READS_PER_SCRAPE;
        let ExportedQueues { roots, is_truncated } = self.exported_queues();
        for root in roots {
            // The queue may have been deleted since it was found.
            let _ =
                self.inspect(&root, |queue| self.add(&mut exposition, &root, queue, &mut budget));
        }
        add_omissions(&mut exposition, false, is_truncated);
        exposition
    }

    /// Returns the metrics for a caller that may not see the paths of queues.
    pub(super) fn export_without_names(&self) -> Exposition {
        let mut exposition = Exposition::default();
        let has_queues = self.shared.state().queue_candidates_after("").next().is_some();
        add_omissions(&mut exposition, has_queues, false);
        exposition
    }

    fn add(
        &self,
        exposition: &mut Exposition,
        root: &str,
        queue: &Inspector<'_>,
        budget: &mut usize,
    ) -> Result<(), Error> {
        let labels = [("queue", root)];
        let load = queue.load()?;
        let totals = queue.totals()?;
        let (done, dead) = self.finished(root, &totals);
        exposition.counter(COMPLETIONS, &labels, done);
        exposition.counter(FAILURES, &labels, dead);
        exposition.gauge(RUNNING, &labels, load.running + load.offered);
        exposition.gauge(FAILED, &labels, load.dead);
        exposition.gauge(WORKERS, &labels, load.workers);
        exposition.gauge(SLOTS, &labels, load.slots);
        exposition.gauge(HAS_MASTER, &labels, u8::from(load.has_master));
        exposition.gauge(PAUSED, &labels, u8::from(load.is_paused));

        let survey = lock(&self.surveys).get(root).cloned().unwrap_or_default();
        let now_ms = self.shared.environment.wall_ms();
        let delay_ms = survey.next_schedule_ms.map_or(0, |due| now_ms.saturating_sub(due).max(0));
        exposition.gauge(SCHEDULE_DELAY, &labels, delay_ms as f64 / 1000.0);
        exposition.gauge(LAST_FAILURE, &labels, survey.last_failure_ms.unwrap_or(0) / 1000);

        let mut count = lock(&self.backlogs).get(root).cloned();
        let is_current = count.as_ref().is_some_and(|count| queue.is_current(count));
        if !is_current && totals.waiting as usize <= *budget {
            let mut fresh = queue.start_count()?;
            if queue.continue_count(&mut fresh, budget)? {
                count = Some(fresh);
            }
        }
        // A long backlog has no count until the first round has reached it.
        let Some(count) = count else { return Ok(()) };
        let backlog = queue.backlog(&count)?;
        exposition.gauge(DUE, &labels, backlog.due + load.orphaned);
        exposition.gauge(DELAYED, &labels, backlog.delayed);
        exposition.gauge(BLOCKED, &labels, backlog.blocked);
        exposition.gauge(HELD, &labels, backlog.paused);
        exposition.gauge(OLDEST, &labels, backlog.oldest_due.as_secs_f64());
        Ok(())
    }

    /// Returns the numbers of results and dead letters since the queue was created.
    ///
    /// A restore takes the counters back and then skips millions of numbers. Prometheus would read
    /// either as finished jobs, so a restored queue counts from this server's first reading.
    fn finished(&self, root: &str, totals: &QueueTotals) -> (u32, u32) {
        totals.finished_since(&totals.at_creation()).unwrap_or_else(|| {
            let mut baselines = lock(&self.baselines);
            let finished = baselines.get(root).and_then(|first| totals.finished_since(first));
            if finished.is_none() {
                baselines.insert(root.to_owned(), *totals);
            }
            finished.unwrap_or_default()
        })
    }

    /// Counts the backlogs and surveys the queues, in rounds, until the future is dropped.
    pub(super) async fn run_rounds(self: &Arc<Self>) {
        loop {
            let started = Instant::now();
            let metrics = self.clone();
            let rounds = self.shared.environment.offload(move || metrics.start_rounds()).await;
            for QueueRound { root, count, survey } in rounds.unwrap_or_default() {
                let step: PassStep<_> = |queue, count, budget| queue.continue_count(count, budget);
                if let Some(count) = count
                    && let Some(count) = self.finish(&root, count, step).await
                {
                    lock(&self.backlogs).insert(root.clone(), count);
                }
                let step: PassStep<_> =
                    |queue, survey, budget| queue.continue_survey(survey, budget);
                if let Some(survey) = self.finish(&root, survey, step).await {
                    lock(&self.surveys).insert(root, survey);
                }
            }
            sleep(MIN_PAUSE.max(started.elapsed() * PAUSE_FACTOR)).await;
        }
    }

    /// Starts a round for each exported queue, and forgets the other queues.
    fn start_rounds(&self) -> Vec<QueueRound> {
        let roots = self.exported_queues().roots;
        let is_exported = |root: &String| roots.binary_search(root).is_ok();
        lock(&self.backlogs).retain(|root, _| is_exported(root));
        lock(&self.surveys).retain(|root, _| is_exported(root));
        lock(&self.baselines).retain(|root, _| is_exported(root));
        let start = |root: &String, queue: &Inspector<'_>| {
            let last = lock(&self.backlogs).get(root).cloned();
            let count = match last {
                Some(last) if queue.is_current(&last) => None,
                _ => Some(queue.start_count()?),
            };
            let last = lock(&self.surveys).get(root).cloned();
            Ok(QueueRound { root: root.clone(), count, survey: queue.start_survey(last.as_ref())? })
        };
        roots
            .iter()
            .filter_map(|root| self.inspect(root, |queue| start(root, queue)).ok())
            .collect()
    }

    /// Completes a pass over a queue. Returns `None` if the queue has been deleted.
    async fn finish<T: Send + 'static>(
        self: &Arc<Self>,
        root: &str,
        mut pass: T,
        step: PassStep<T>,
    ) -> Option<T> {
        loop {
            let metrics = self.clone();
            let root = root.to_owned();
            let mut budget = READS_PER_STEP;
            let progress = self.shared.environment.offload(move || {
                let is_complete =
                    metrics.inspect(&root, |queue| step(queue, &mut pass, &mut budget));
                Some((is_complete.ok()?, pass))
            });
            match progress.await.ok()?? {
                (true, complete) => return Some(complete),
                (false, partial) => pass = partial,
            }
        }
    }

    /// A server that is not serving exports no queues, because its tree may be far behind.
    fn exported_queues(&self) -> ExportedQueues {
        let mut roots = Vec::new();
        let mut is_truncated = false;
        if is_serving(self.shared.mode()) {
            let limit = self.shared.config.metrics.max_queues;
            let tree = CallerTree { shared: &self.shared, ids: &[Id::new(SUPER_SCHEME, "")] };
            let next = tree.discover(None, limit, |root, _| {
                if root.len() <= MAX_PATH_BYTES {
                    roots.push(root.to_owned());
                } else {
                    is_truncated = true;
                }
                Ok(())
            });
            is_truncated |= next.is_some();
        }
        ExportedQueues { roots, is_truncated }
    }

    /// Opens a queue regardless of its ACLs. As for quotas, the access to names is what counts.
    fn inspect<T>(
        &self,
        root: &str,
        read: impl FnOnce(&Inspector<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let tree = CallerTree { shared: &self.shared, ids: &[Id::new(SUPER_SCHEME, "")] };
        read(&Inspector::open(&tree, root)?)
    }
}

fn add_omissions(exposition: &mut Exposition, for_access: bool, for_limit: bool) {
    exposition.gauge(OMITTED, &[("reason", "access")], u8::from(for_access));
    exposition.gauge(OMITTED, &[("reason", "limit")], u8::from(for_limit));
}
