//! Reads, through a client, the facts from which the model derives the state of a job and the
//! reason why it is waiting.

mod counts;
mod hold_up;
mod limit;
mod sampler;
mod selection;
mod workflow;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::{Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use futures::future::{FutureExt, try_join, try_join_all};
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Client, Error, Stat};
use pinfold_system::internal::lock;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

pub(crate) use self::counts::StateCounts;
use crate::base::SyncBoxFuture;
use crate::base::bulk::{HeadReader, read_all};
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::offers::RECORD_DELAY;
use crate::jobs::model::state::{Facts, Holder, Inputs, Standing, classify};
use crate::jobs::model::view::JobView;
use crate::jobs::model::waiting::{
    MAX_WORKERS_READ, RegisteredWorker, Restrictions, WaitReason, Workforce, explain,
};
use crate::jobs::read::clock::now;
use crate::jobs::read::controls::read_control;
use crate::jobs::read::locate::locate;
use crate::jobs::read::succession::followed;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::task_control::TaskControl;
use crate::jobs::record::{JobHead, JobId, worker_head};

/// The maximum number of records that are read concurrently.
pub(crate) const MAX_IN_FLIGHT: usize = 64;
/// The longest time for which one reader waits for the start records of ordinary assignments.
const START_PATIENCE: Duration = Duration::from_millis(100);

/// The worker that a session has last found able to run each task. Programs poll the status of
/// a job, and in a routed fleet most other workers cannot run it.
#[derive(Default)]
struct CapableWorkers(Mutex<HashMap<String, String>>);

impl CapableWorkers {
    fn lock(&self) -> MutexGuard<'_, HashMap<String, String>> {
        lock(&self.0)
    }
}

/// Finds jobs and their states.
///
/// Every method retries after a disconnect. It fails if the session ends or the server rejects a
/// request. The reads are not one snapshot.
pub(crate) struct StateReader {
    pub(crate) client: Client,
    pub(crate) layout: Layout,
    /// The time until which the reader waits for start records, once it has had to wait.
    patience_ends: OnceLock<Instant>,
}

impl StateReader {
    pub(crate) fn new(client: &Client, layout: &Layout) -> StateReader {
        StateReader {
            client: client.clone(),
            layout: layout.clone(),
            patience_ends: OnceLock::new(),
        }
    }

    /// Finds a job, or returns `None` if it does not exist.
    pub(crate) async fn find(&self, id: &JobId) -> Result<Option<FoundJob>, Error> {
        let location = retry_on_disconnect(&self.client, || locate(&self.client, &self.layout, id));
        let found = location.await?.map(|location| location.decode(id.clone()));
        Ok(found.filter(|found| !found.is_deleted()))
    }

    /// Describes a job, or returns `None` if it does not exist.
    pub(crate) async fn describe(&self, id: &JobId) -> Result<Option<JobView>, Error> {
        let Some(found) = self.find(id).await? else { return Ok(None) };
        let (standing, wait) = self.explain(&found).await?;
        Ok(Some(JobView::new(found, standing).waiting_for(wait)))
    }

    /// Pairs each job with its state. The facts about all of them are read concurrently.
    pub(crate) fn classify(
        &self,
        jobs: Vec<FoundJob>,
    ) -> SyncBoxFuture<'_, Result<Vec<(FoundJob, Standing)>, Error>> {
        Box::pin(async move {
            let assigned = jobs.iter().filter(|job| job.place == Place::Assigned);
            let workers: BTreeSet<_> = assigned.map(|job| job.worker.clone()).collect();
            let holders =
                try_join_all(workers.iter().map(|worker| self.read_holder(worker, &jobs))).await?;
            let holders: HashMap<_, _> = workers.iter().zip(holders).collect();
            let assigned = OnceCell::new();
            let inputs = jobs.iter().map(|job| self.read_inputs(job, 1, &assigned));
            let inputs = try_join_all(inputs).await?;
            let now_ms = now(&self.client);
            let with_standing = |(job, inputs): (FoundJob, Inputs)| {
                let holder = holders.get(&job.worker);
                let standing = classify(&job, &Facts { now_ms, inputs, holder });
                (job, standing)
            };
            Ok(jobs.into_iter().zip(inputs).map(with_standing).collect())
        })
    }

    /// Returns the state of one job, after reading all of its inputs.
    pub(crate) async fn standing(&self, job: &FoundJob) -> Result<Standing, Error> {
        let holder = match job.place {
            Place::Assigned => {
                Some(self.read_holder(&job.worker, std::slice::from_ref(job)).await?)
            }
            _ => None,
        };
        let inputs = self.read_inputs(job, usize::MAX, &OnceCell::new()).await?;
        Ok(classify(job, &Facts { now_ms: now(&self.client), inputs, holder: holder.as_ref() }))
    }

    /// Returns the state of a job, and why it is not running.
    pub(crate) fn explain<'a>(
        &'a self,
        job: &'a FoundJob,
    ) -> SyncBoxFuture<'a, Result<(Standing, Option<WaitReason>), Error>> {
        Box::pin(async move {
            let standing = self.standing(job).await?;
            let read = || followed(&self.client, &self.layout, job.head.scheduling.follows);
            if let Standing::Due { .. } = standing
                && let Some(other) = retry_on_disconnect(&self.client, read).await?
            {
                return Ok((standing, Some(WaitReason::follows(&other.job, &other.worker))));
            }
            let (workforce, restrictions) = match standing {
                Standing::Due { .. } => {
                    let task = job.head.options.needs.task();
                    let read = || read_control(&self.client, &self.layout, task);
                    let control = retry_on_disconnect(&self.client, read);
                    let (workforce, control) =
                        try_join(self.workforce(Some(&job.head)), control).await?;
                    let read = || self.read_restrictions(job, control.clone(), &workforce);
                    let restrictions = retry_on_disconnect(&self.client, read).await?;
                    (workforce, restrictions)
                }
                _ => Default::default(),
            };
            Ok((standing, explain(job, standing, &workforce, &restrictions)))
        })
    }

    /// Reads the results that a waiting job awaits, until one is missing. The batches start with
    /// `batch_len` inputs, and double in size.
    async fn read_inputs(
        &self,
        job: &FoundJob,
        mut batch_len: usize,
        assigned: &OnceCell<HashSet<String>>,
    ) -> Result<Inputs, Error> {
        let mut inputs = Inputs::default();
        let is_waiting = job.place == Place::Waiting;
        let mut awaited = if is_waiting { job.head.awaited() } else { Vec::new() };
        while inputs.pending.is_none() && !awaited.is_empty() {
            // The newest inputs tend to finish last.
            let batch = awaited.split_off(awaited.len().saturating_sub(batch_len));
            let links = &job.head.options.links;
            let mut may_have_failed = Vec::new();
            let mut may_have_expired = Vec::new();
            for (input, result) in batch.iter().zip(self.stats(&batch, RecordKind::Done).await?) {
                match result {
                    None if links.accepts_failure_of(*input) => may_have_failed.push(*input),
                    None if links.only_follows(*input) => may_have_expired.push(*input),
                    result => inputs.add(*input, result.as_ref()),
                }
            }
            let letters = self.stats(&may_have_failed, RecordKind::Dead).await?;
            for (input, letter) in may_have_failed.iter().zip(letters) {
                inputs.add(*input, letter.as_ref());
            }
            let read = || self.are_deleted(&may_have_expired, assigned);
            for (input, is_deleted) in
                may_have_expired.iter().zip(retry_on_disconnect(&self.client, read).await?)
            {
                inputs.add(*input, is_deleted.then(Stat::default).as_ref());
            }
            batch_len = batch_len.saturating_mul(2);
        }
        Ok(inputs)
    }

    async fn stats(
        &self,
        jobs: &[CompactId],
        kind: RecordKind,
    ) -> Result<Vec<Option<Stat>>, Error> {
        let StateReader { client, layout, .. } = self;
        let paths = || jobs.iter().map(|job| kind.path(layout, &job.expand())).collect();
        retry_on_disconnect(client, || read_all(client, paths(), |path| stat_of(client, &path)))
            .await
    }

    /// Returns for each of `jobs`, which have no results, whether it has no other record either.
    /// `assigned` caches the IDs of the assigned jobs.
    async fn are_deleted(
        &self,
        jobs: &[CompactId],
        assigned: &OnceCell<HashSet<String>>,
    ) -> Result<Vec<bool>, Error> {
        let StateReader { client, layout, .. } = self;
        let jobs: Vec<_> = jobs.iter().map(|job| job.expand()).collect();
        let paths = jobs.iter().flat_map(|job| [layout.job(job), layout.dead_letter(job)]);
        let stats = read_all(client, paths.collect(), |path| stat_of(client, &path)).await?;
        let mut are_deleted = Vec::with_capacity(jobs.len());
        for (job, stats) in jobs.iter().zip(stats.chunks(2)) {
            are_deleted.push(
                stats.iter().all(Option::is_none)
                    && !assigned
                        .get_or_try_init(|| self.list_assigned())
                        .await?
                        .contains(job.as_str()),
            );
        }
        Ok(are_deleted)
    }

    async fn list_assigned(&self) -> Result<HashSet<String>, Error> {
        let StateReader { client, layout, .. } = self;
        let list = |path: String| client.get_children(&path).map(none_if_unreadable);
        let (workers, _) = list(layout.assign()).await?.unwrap_or_default();
        let paths = workers.iter().map(|worker| layout.assignments(worker)).collect();
        let lists = read_all(client, paths, list).await?;
        Ok(lists.into_iter().flatten().flat_map(|(jobs, _)| jobs).collect())
    }

    /// Reads the facts about a worker.
    ///
    /// The handler of an ordinary assignment runs for a moment before its start is recorded. A
    /// caller that has heard from the handler expects the job to be running, so this method gives
    /// the record a little time to cover the worker's `jobs`.
    async fn read_holder(&self, worker: &str, jobs: &[FoundJob]) -> Result<Holder, Error> {
        let StateReader { client, layout, patience_ends } = self;
        let read = || async {
            let registration = stat_of(client, &layout.worker(worker));
            let starts = none_if_unreadable(StartRecord::read(client, layout, worker).await)?;
            let registered = registration.await?.map(|stat| stat.czxid);
            Ok(Holder { registered, starts: starts.unwrap_or_default().0 })
        };
        loop {
            let holder = retry_on_disconnect(client, read).await?;
            let may_be_running = |job: &FoundJob| {
                let is_held = job.place == Place::Assigned && job.worker == worker;
                is_held && job.head.is_ordinary() && !holder.starts.covers(&job.id, job.stat.czxid)
            };
            if !jobs.iter().any(may_be_running)
                || *patience_ends.get_or_init(|| Instant::now() + START_PATIENCE) <= Instant::now()
            {
                return Ok(holder);
            }
            sleep(RECORD_DELAY).await;
        }
    }

    /// Returns the queue's workers, and whether anything keeps them from receiving jobs.
    ///
    /// If the workers only matter for one `job`, and one of them can receive it, the others may be
    /// left out. Only the workers that can run `job` are checked for a pause, until one has none.
    pub(crate) async fn workforce(&self, job: Option<&JobHead>) -> Result<Workforce, Error> {
        retry_on_disconnect(&self.client, || self.read_workforce(job)).await
    }

    async fn read_workforce(&self, job: Option<&JobHead>) -> Result<Workforce, Error> {
        let StateReader { client, layout, .. } = self;
        let paused = client.exists(&layout.paused());
        let masters = client.exists(&layout.master());
        let ids = client.get_children(&layout.workers());
        let is_paused = paused.await?.is_some();
        let has_master = masters.await?.is_some_and(|stat| stat.num_children > 0);
        let mut ids = none_if_missing(ids.await)?.unwrap_or_default().0;

        // The worker that could last run the task is read first and alone, because it usually
        // makes reading the others unnecessary.
        let capable = client.session_local::<CapableWorkers>();
        let task = job.map_or("", |job| job.options.needs.task());
        ids.sort_unstable();
        if let Some(Ok(at)) = capable.lock().get(task).map(|id| ids.binary_search(id)) {
            ids.swap(0, at);
        }

        let unread: Vec<_> = ids.iter().take(MAX_WORKERS_READ).map(String::as_str).collect();
        let heads = HeadReader::default();
        let mut workers = Vec::new();
        let mut is_served = false;
        let (first, others) = unread.split_at(unread.len().min(1));
        for batch in [first, others] {
            for (id, read) in batch.iter().zip(heads.read(client, &layout.workers(), batch).await) {
                let head = none_if_unreadable(read)?.and_then(|(data, _)| worker_head(&data));
                let Some(head) = head else { continue };
                let can_run = job.is_some_and(|job| job.options.needs.are_met_by(&head.abilities));
                let mut is_paused = false;
                if !is_served && can_run {
                    let marker =
                        none_if_unreadable(client.exists(&layout.paused_worker(id)).await)?;
                    is_paused = marker.flatten().is_some();
                    is_served = !is_paused && head.capacity > 0;
                    if is_served {
                        capable.lock().insert(task.to_owned(), (*id).to_owned());
                    }
                }
                workers.push(RegisteredWorker {
                    id: (*id).to_owned(),
                    head,
                    is_paused,
                    assigned: 0,
                });
            }
            if is_served && has_master && job.is_some_and(|job| !job.depends_on_handlers()) {
                break;
            }
        }

        Ok(Workforce { is_paused, has_master, registered: ids.len(), workers })
    }

    async fn read_restrictions(
        &self,
        job: &FoundJob,
        control: TaskControl,
        workforce: &Workforce,
    ) -> Result<Restrictions, Error> {
        let StateReader { client, layout, .. } = self;
        let limits = Restrictions::limits(&job.head, &control, workforce);
        let mut restrictions = Restrictions { control, ..Restrictions::default() };
        for (usage, limit) in restrictions.usage.iter_mut().zip(limits) {
            if let Some(limit) = limit {
                *usage = limit::read_usage(client, layout, &limit, &workforce.workers).await?;
            }
        }
        Ok(restrictions)
    }
}

/// Reads the stat of a znode. Returns a default stat if the znode exists but its ACL denies access.
fn stat_of(
    client: &Client,
    path: &str,
) -> impl Future<Output = Result<Option<Stat>, Error>> + use<> {
    client.exists(path).map(|read| match read {
        Err(error) if error.is(NoAuth) => Ok(Some(Stat::default())),
        read => read,
    })
}
