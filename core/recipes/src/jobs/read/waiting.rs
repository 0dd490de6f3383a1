//! Waits for a job to finish.
//!
//! A waiter watches the paths of the job's result and dead letter. That does not reveal a job
//! that is deleted, or that is cancelled while its handler runs on. The waiter therefore also
//! follows a job that takes long from znode to znode.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, EventKind};
use pinfold_system::internal::lock;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout};

use crate::base::driven::driven;
use crate::base::payload::encode;
use crate::base::session::{wait_for_connection, wait_for_watch};
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::record::JobId;

/// How long a caller waits for a job before we search for it. Most jobs finish sooner.
const SEARCH_DELAY: Duration = Duration::from_secs(1);

/// The number of cancelled jobs that a handle remembers.
const MAX_CANCELLED: usize = 1_024;
/// How long a job counts as new after its submission, at most.
const NEW_JOB_AGE: Duration = Duration::from_millis(40);

/// The state that the waiters of one queue handle share.
#[derive(Debug)]
pub(crate) struct Waiters {
    /// Allows one search at a time, because there can be thousands of waiters.
    searches: Arc<Semaphore>,
    /// The jobs that the handle has cancelled, whose waiters search at once.
    cancelled: watch::Sender<BTreeSet<JobId>>,
    /// A job that the handle has just created, and when. All later jobs are new too.
    first_new: Mutex<Option<(JobId, Instant)>>,
}

impl Default for Waiters {
    fn default() -> Waiters {
        Waiters {
            searches: Arc::new(Semaphore::new(1)),
            cancelled: watch::Sender::default(),
            first_new: Mutex::default(),
        }
    }
}

impl Waiters {
    /// Notes that the handle has created `job`.
    pub(crate) fn on_created(&self, job: &JobId) {
        let mut first_new = lock(&self.first_new);
        if first_new.as_ref().is_none_or(|(_, at)| at.elapsed() > NEW_JOB_AGE / 2) {
            *first_new = Some((job.clone(), Instant::now()));
        }
    }

    /// Returns `true` if `job` was created so recently that it has probably not finished.
    pub(crate) fn is_new(&self, job: &JobId) -> bool {
        let first_new = lock(&self.first_new);
        first_new.as_ref().is_some_and(|(first, at)| job >= first && at.elapsed() < NEW_JOB_AGE)
    }

    /// Notes that the handle has marked the assignment of `job`.
    pub(crate) fn on_marked(&self, job: &JobId) {
        self.cancelled.send_modify(|jobs| {
            if jobs.len() == MAX_CANCELLED {
                jobs.pop_first();
            }
            jobs.insert(job.clone());
        });
    }

    /// Waits until a job has finished, and returns whether it has a result or a dead letter. That
    /// record may already have been deleted again when this method returns. Its data is returned
    /// too if it is known.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the job does not exist or disappears. Also fails if the connection is
    /// lost during a request, the session ends or the server rejects a request.
    pub(crate) async fn wait_until_finished(
        &self,
        client: &Client,
        layout: &Layout,
        job: &JobId,
    ) -> Result<(RecordKind, Option<Bytes>), Error> {
        let done = layout.result(job);
        let dead = layout.dead_letter(job);
        loop {
            let watches = (client.exists_watch_with_data(&done), client.exists_watch(&dead));
            let (done, mut done_watch) = watches.0.await?;
            let (dead, mut dead_watch) = watches.1.await?;
            if done.is_some() {
                return Ok((RecordKind::Done, None));
            }
            if dead.is_some() {
                return Ok((RecordKind::Dead, None));
            }

            let (event, kind) = tokio::select! {
                biased;
                event = done_watch.next_with_data() => (event, RecordKind::Done),
                event = dead_watch.next_with_data() => (event, RecordKind::Dead),
                letter = self.follow(client, layout, job) => {
                    return Ok((RecordKind::Dead, Some(encode(&letter?.head, b""))));
                }
            };
            match event {
                Some((event, node)) if event.kind == EventKind::Created => {
                    return Ok((kind, node.map(|(data, _)| data)));
                }
                Some(_) => {}
                None => wait_for_connection(client).await?,
            }
        }
    }

    /// Locates a job after the searches of the other waiters.
    fn search(
        &self,
        client: &Client,
        layout: &Layout,
        job: &JobId,
    ) -> impl Future<Output = Result<Option<Location>, Error>> + use<> {
        let searches = self.searches.clone();
        let client = client.clone();
        let layout = layout.clone();
        let job = job.clone();
        async move {
            let _permit = searches.acquire().await;
            locate(&client, &layout, &job).await
        }
    }

    /// Follows a job from znode to znode. Returns its pending dead letter once it is cancelled,
    /// and `NO_NODE` once it does not exist.
    ///
    /// A job can disappear without an event for its result. The queue may be deleted, or the
    /// result may be created and deleted while the client is disconnected. In both cases, the watch
    /// on the job's last known znode fires.
    async fn follow(
        &self,
        client: &Client,
        layout: &Layout,
        job: &JobId,
    ) -> Result<DeadJob, Error> {
        let mut cancelled = self.cancelled.subscribe();
        let is_cancelled = async { cancelled.wait_for(|jobs| jobs.contains(job)).await.is_ok() };
        drop(timeout(SEARCH_DELAY, is_cancelled).await);
        loop {
            let found = driven(client, self.search(client, layout, job)).await?;
            let Some(found) = found.filter(|found| !found.is_deleted(job)) else {
                let message = format!("job {job} does not exist or was forgotten");
                return Err(Error::new(NoNode, message).with_path(layout.job(job)));
            };
            if let Some(letter) = found.marked(job).and_then(|marked| marked.pending_letter()) {
                return Ok(letter);
            }
            let is_assigned = matches!(found, Location::Assigned { .. });
            let path = found.path(layout, job);
            let seen = found.into_record().1;
            let (stat, watch) = client.exists_watch(&path).await?;
            if stat.is_some_and(|stat| stat.mzxid == seen.mzxid) {
                wait_for_watch(client, watch).await?;
            }
            // An assignment that has changed in place may have been marked.
            if !is_assigned
                || client.exists(&path).await?.is_none_or(|stat| stat.czxid != seen.czxid)
            {
                sleep(SEARCH_DELAY).await;
            }
        }
    }
}
