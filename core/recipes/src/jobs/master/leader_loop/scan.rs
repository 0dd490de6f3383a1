//! Reads the state of the queue when a master is elected and after every reconnect.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join3;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::internal::HeadPage;
use pinfold_client::{Error, Stat};

use super::{Classified, LeaderLoop, TermEnd};
use crate::base::bulk::{self, window};
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::decode;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::master::backlog::{PageRequest, decode_ready};
use crate::jobs::master::requests::{assignment_terms, prepare_for_assignment};
use crate::jobs::master::scheduler::{FoundAssignment, ListedAssignment, QueueSnapshot, Scheduler};
use crate::jobs::master::workers::AssignmentTerms;
use crate::jobs::read::clock::now;
use crate::jobs::read::controls::{Controls, read_controls};
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::window::WindowRecord;
use crate::jobs::record::{JobId, worker_head};

/// The maximum number of concurrent reads during a scan. A queue can have more znodes than the
/// client allows requests in flight.
const MAX_IN_FLIGHT: usize = 256;

impl LeaderLoop<'_> {
    /// Scans the queue and returns its current state.
    ///
    /// The watch's events stay queued and are applied after the scan. Such an event may repeat a
    /// change that the scan has seen. This is harmless, because the last event for a path is never
    /// older than the state that the scan found.
    pub(super) async fn scan_queue(&self) -> Result<QueueSnapshot, Error> {
        let controls = read_controls(self.client, self.layout);
        let (mut scan, controls, windows) =
            try_join3(self.scan_jobs_and_workers(), controls, self.read_windows()).await?;
        if !is_planted(self.client, Failpoint::ForgetTaskControls) {
            scan.controls = controls;
        }
        if !is_planted(self.client, Failpoint::ForgetRecentStarts) {
            scan.windows = windows;
        }
        self.find_started_offers(&mut scan.assignments, &scan.controls).await?;
        Ok(scan)
    }

    async fn scan_jobs_and_workers(&self) -> Result<QueueSnapshot, Error> {
        let workers = self.client.get_children(&self.layout.workers());
        let parents = self.client.get_children(&self.layout.assign());
        let paused = self.client.exists(&self.layout.paused());
        let mut scan = QueueSnapshot::default();
        scan.backlog.read_listings_in_pages();
        scan.backlog.insert_listing(self.client, self.layout).await?;
        let read = async |name: String| {
            let found = none_if_unreadable(self.client.get(&self.layout.worker(&name)).await)?;
            Ok::<_, Error>(found.map(|(data, stat)| (name, (stat.czxid, worker_head(&data)))))
        };
        let mut workers = stream::iter(workers.await?.0).map(read).buffered(self.scan_window());
        while let Some(found) = workers.try_next().await? {
            scan.workers.extend(found);
        }
        let (parents, stat) = parents.await?;
        scan.assign_version = stat.version;
        scan.is_paused = paused.await?.is_some();
        scan.parents.clone_from(&parents);
        scan.assignments = self.read_assignments(parents).await?;
        Ok(scan)
    }

    /// Passes a page of listed jobs to the scheduler. Returns `true` if the connection was lost.
    pub(super) fn handle_page(
        &self,
        scheduler: &mut Scheduler,
        request: &PageRequest,
        outcome: Result<Option<HeadPage>, Error>,
    ) -> Result<bool, TermEnd> {
        let Classified { value: page, disconnected } =
            self.classify_outcome(outcome, &self.layout.jobs())?;
        let Some(mut page) = page.flatten() else {
            scheduler.backlog.stop_reading_pages();
            return Ok(disconnected);
        };
        let covered = scheduler.backlog.finish_page(request, |job| page.covers(job.as_str()));
        for (job, generation) in covered {
            let Some(child) = page.take(job.as_str()) else {
                scheduler.on_job_read(&job, generation, None);
                continue;
            };
            let decode = |(data, stat)| decode_ready(self.client, &job, generation, &data, &stat);
            // An ordinary read deals with a record that is hidden or invalid.
            let Some(Ok(mut ready)) = child.map(decode) else {
                scheduler.backlog.read_singly(&job);
                continue;
            };
            prepare_for_assignment(self.client, &mut ready, self.max_attempts);
            scheduler.on_job_read(&job, generation, Some(ready));
        }
        Ok(false)
    }

    /// Returns the number of reads that the scan keeps in flight.
    fn scan_window(&self) -> usize {
        window(self.client, MAX_IN_FLIGHT)
    }

    /// Reads the assignments of the given workers.
    async fn read_assignments(&self, parents: Vec<String>) -> Result<Vec<ListedAssignment>, Error> {
        let list = async |worker: String| {
            let listed = none_if_unreadable(
                self.client.get_children(&self.layout.assignments(&worker)).await,
            )?;
            let names = listed.unwrap_or_default().0;
            let job = |name: &String| Some((worker.clone(), JobId::parse(name)?));
            Ok::<_, Error>(names.iter().filter_map(job).collect::<Vec<_>>())
        };
        let lists = stream::iter(parents).map(list).buffered(self.scan_window());
        let assigned: Vec<_> = lists.try_collect().await?;

        let read = async |(worker, job): (String, JobId)| {
            let read = bulk::get(self.client, &self.layout.assignment(&worker, &job));
            let found = match none_if_unreadable(read.await)? {
                Some((data, stat)) => Some(self.assignment_details(&job, &data, &stat).await?),
                None => None,
            };
            Ok(ListedAssignment { worker, job, found })
        };
        stream::iter(assigned.into_iter().flatten())
            .map(read)
            .buffered(self.scan_window())
            .try_collect()
            .await
    }

    async fn assignment_details(
        &self,
        job: &JobId,
        data: &Bytes,
        stat: &Stat,
    ) -> Result<FoundAssignment, Error> {
        let mut terms = assignment_terms(data).unwrap_or_default();
        if is_planted(self.client, Failpoint::ForgetRunningJobs) {
            terms.key_limit.take_if(|limit| limit.max_starts == 0);
        }
        let age = now(self.client).saturating_sub(stat.ctime);
        let age = Duration::from_millis(u64::try_from(age).unwrap_or(0));
        let report = match terms.timeouts.heartbeat_ms {
            0 => None,
            _ => none_if_unreadable(self.client.exists(&self.layout.progress_of(job)).await)?,
        };
        // An older report belongs to an earlier attempt.
        let reported =
            report.flatten().map(|report| report.mzxid).filter(|zxid| *zxid > stat.czxid);
        Ok(FoundAssignment { czxid: stat.czxid, terms, age, reported })
    }

    /// Finds the offers with a rate limit that have started. Their windows include them already.
    async fn find_started_offers(
        &self,
        assignments: &mut [ListedAssignment],
        controls: &Controls,
    ) -> Result<(), Error> {
        let has_rate = |terms: &AssignmentTerms| {
            terms.key_limit.as_ref().is_some_and(|limit| limit.max_starts > 0)
                || controls
                    .get(terms.task.as_str())
                    .is_some_and(|control| control.limit().max_starts > 0)
        };
        let mut by_worker = BTreeMap::<String, Vec<_>>::new();
        for ListedAssignment { worker, job, found } in assignments {
            if let Some(found) = found
                && has_rate(&found.terms)
            {
                by_worker.entry(worker.clone()).or_default().push((&*job, found));
            }
        }

        let workers: Vec<String> = by_worker.keys().cloned().collect();
        let read = async |worker: String| {
            none_if_unreadable(StartRecord::read(self.client, self.layout, &worker).await)
        };
        let records = stream::iter(workers).map(read).buffered(self.scan_window());
        let records: Vec<_> = records.try_collect().await?;

        for (offers, record) in by_worker.into_values().zip(records) {
            let (starts, _) = record.unwrap_or_default();
            for (job, found) in offers {
                found.terms.is_offer &= !starts.covers(job, found.czxid);
            }
        }
        Ok(())
    }

    /// Reads the recent starts of all limit keys.
    async fn read_windows(&self) -> Result<Vec<WindowRecord>, Error> {
        let parent = self.layout.limits();
        let names = none_if_missing(self.client.get_children(&parent).await)?.unwrap_or_default().0;
        let read = async |name: String| {
            let path = format!("{parent}/{name}");
            let found = none_if_unreadable(self.client.get(&path).await)?;
            Ok::<_, Error>(found.and_then(|(data, stat)| match decode::<WindowRecord>(&data) {
                Ok((record, _)) if record.is_valid() => Some((record, stat)),
                _ => {
                    tracing::warn!(path, "ignoring an invalid record of a limit's recent starts");
                    None
                }
            }))
        };
        let found = stream::iter(names).map(read).buffered(self.scan_window());
        let found: Vec<_> = found.try_collect().await?;
        let now_ms = now(self.client);
        Ok(found.into_iter().flatten().map(|(record, stat)| record.aged(&stat, now_ms)).collect())
    }
}
