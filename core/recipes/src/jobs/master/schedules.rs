//! Submits scheduled jobs when they are due. This runs in the leading master.

mod clock_steps;
pub(crate) mod set_back;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Watch};
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, sleep_until};

use crate::base::bulk;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify, wait_for_watch};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::master::schedules::clock_steps::ClockSteps;
use crate::jobs::master::schedules::set_back::{Continuation, SetBack};
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::model::schedule::definition::Overlap;
use crate::jobs::model::schedule::due::Plan;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::read::clock::poller::ClockPoller;
use crate::jobs::read::clock::{now, refresh_server_time};
use crate::jobs::read::overlap::{LatestJobs, submission_id};
use crate::jobs::record::JobHead;
use crate::jobs::submit::submission::{Admission, Enclosed};

/// The maximum number of schedules that are read or written concurrently.
const MAX_IN_FLIGHT: usize = 256;

/// The shortest time between two listings, for each schedule. A listing takes about a twentieth of
/// that, so a program that keeps adding schedules cannot keep the master busy.
const LISTING_INTERVAL: Duration = Duration::from_micros(20);

/// Submits the jobs of all schedules, using one multi for each due time.
pub(crate) struct Submitter<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// The operation that checks that this master still leads.
    check: MultiOp,
    clock: &'a ClockPoller,
    steps: ClockSteps,
    latest: LatestJobs<'a>,
    admission: Mutex<Admission>,
    /// Has a permit for each schedule that may have requests in flight.
    window: Semaphore,
}

/// The reason why the submitter stopped following one version of a schedule.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Change {
    /// The submitter has handled the runs that were due.
    Advanced,
    /// Another client has written the schedule.
    Modified,
    Removed,
}

impl<'a> Submitter<'a> {
    pub(crate) fn new(
        client: &'a Client,
        layout: &'a Layout,
        check: MultiOp,
        clock: &'a ClockPoller,
    ) -> Submitter<'a> {
        let latest = LatestJobs::new(client, layout);
        let admission = Mutex::default();
        let steps = ClockSteps::new();
        let window = Semaphore::new(bulk::window(client, MAX_IN_FLIGHT));
        Submitter { client, layout, check, clock, steps, latest, admission, window }
    }

    /// Follows all schedules until the future is dropped, which is safe at any time.
    ///
    /// This method reports no errors. The leader loop detects and reports the loss of the session
    /// or of leadership.
    pub(crate) async fn run(&self) -> Infallible {
        tokio::select! {
            biased;
            never = self.steps.run(self.clock.subscribe()) => never,
            never = self.follow_all() => never,
        }
    }

    async fn follow_all(&self) -> Infallible {
        let mut followed = BTreeSet::new();
        let mut following = FuturesUnordered::new();
        loop {
            let (names, watch) = self.retry_forever(|| self.names()).await;
            let next_listing = Instant::now() + LISTING_INTERVAL * names.len() as u32;
            for name in names {
                if followed.insert(name.clone()) {
                    following.push(self.follow(name));
                }
            }
            tokio::select! {
                change = wait_for_watch(self.client, watch) => if change.is_err() {
                    std::future::pending::<()>().await;
                },
                // The removed schedule may have been added again, so list the names again.
                Some(name) = following.next() => {
                    followed.remove(&name);
                }
            }
            while Instant::now() < next_listing {
                tokio::select! {
                    biased;
                    () = sleep_until(next_listing) => {}
                    Some(name) = following.next() => {
                        followed.remove(&name);
                    }
                }
            }
        }
    }

    /// Retries `attempt` with backoff until it succeeds. Never completes if the session ends.
    async fn retry_forever<T, R>(&self, attempt: impl Fn() -> R) -> T
    where
        R: Future<Output = Result<T, Error>>,
    {
        let mut backoff = Backoff::with_max_delay(Duration::from_millis(51_200));
        loop {
            match attempt().await {
                Ok(done) => return done,
                // The schedule or its key has changed, or another master is the leader.
                Err(error)
                    if matches!(error.kind(), Protocol(BadVersion | NoNode | NodeExists)) => {}
                Err(error) if classify(&error) == ErrorClass::Rejected => {
                    tracing::warn!(%error, "cannot submit scheduled jobs; retrying");
                }
                Err(_) => {}
            }
            if backoff.wait_connected(self.client).await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Lists the schedules and sets a watch for changes to the list. The parent znode does not
    /// exist until the first schedule is added.
    async fn names(&self) -> Result<(Vec<String>, Watch), Error> {
        let parent = self.layout.schedules();
        loop {
            let listed = none_if_missing(self.client.get_children_watch(&parent).await)?;
            if let Some((names, _, watch)) = listed {
                return Ok((names, watch));
            }
            if let (None, watch) = self.client.exists_watch(&parent).await? {
                return Ok((Vec::new(), watch));
            }
        }
    }

    /// Follows one schedule until it is removed, then returns its name.
    async fn follow(&self, name: String) -> String {
        let mut change = Change::Modified;
        while change != Change::Removed {
            change = self.retry_forever(|| self.poll_schedule(&name, change)).await;
        }
        name
    }

    /// Reads a schedule, waits until it is next due, and submits its jobs. Returns early if the
    /// schedule changes. `previous` is the result of the previous call.
    async fn poll_schedule(&self, name: &str, previous: Change) -> Result<Change, Error> {
        let path = self.layout.schedule(name);
        let permit = self.window.acquire().await;
        let (Some(stat), watch) = self.client.exists_watch(&path).await? else {
            return Ok(Change::Removed);
        };
        let found = bulk::get_sized(self.client, &path, &stat).await;
        let Some((data, stat)) = none_if_missing(found)? else { return Ok(Change::Removed) };
        let mut change = std::pin::pin!(wait_for_watch(self.client, watch));

        let mut record = match ScheduleRecord::read(&data, &stat) {
            Ok(record) => record,
            Err(reason) => {
                tracing::warn!(name, reason, "invalid schedule; no jobs are submitted for it");
                drop(permit);
                return change.await.map(|()| Change::Modified);
            }
        };

        if previous == Change::Modified {
            // The schedule may have been written after a step of the clock that we have not seen.
            refresh_server_time(self.client, self.layout).await;
        }
        drop(permit);

        let due = tokio::select! {
            biased;
            change = &mut change => return change.map(|()| Change::Modified),
            due = self.wait_until_due(name, &mut record, stat.mtime) => due?,
        };

        let _permit = self.window.acquire().await;
        // Each due time writes the schedule once, which advances its version by one.
        for (count, due) in (0..).zip(due) {
            let version = stat.version.wrapping_add(count);
            let previous = match record.overlap() {
                Overlap::Skip => self.latest.unfinished(name, &mut record).await?,
                Overlap::Allow => None,
            };
            if let Some(job) = previous {
                self.skip(name, &mut record, due, version).await?;
                tracing::info!(
                    name,
                    due,
                    task = %job,
                    "skipped a run; the previous job is unfinished"
                );
            } else if !self.submit(name, &mut record, due, version).await? {
                self.skip(name, &mut record, due, version).await?;
                tracing::info!(name, due, "skipped a run; an unfinished job has its key");
            }
        }
        Ok(Change::Advanced)
    }

    /// Waits until the schedule is due, and returns the due times in ascending order. `written_ms`
    /// is the modification time of the schedule's znode.
    async fn wait_until_due(
        &self,
        name: &str,
        record: &mut ScheduleRecord,
        written_ms: i64,
    ) -> Result<Vec<i64>, Error> {
        let mut set_back = SetBack::new(record, written_ms, now(self.client), Instant::now())?;
        loop {
            let planned_ms = now(self.client);
            let Plan { due, next } = record.plan(planned_ms)?;
            if !due.is_empty() {
                return Ok(due);
            }
            let Some(next) = next else { return std::future::pending().await };

            // If the clock goes back, there may be an earlier due time than `next`.
            while let now_ms = now(self.client)
                && (planned_ms..next).contains(&now_ms)
            {
                match set_back.poll(now_ms, Instant::now()) {
                    Some(Continuation::Early) => return Ok(vec![next]),
                    Some(Continuation::Restart { since, due }) => {
                        let behind_ms = record.reached_ms() - now_ms;
                        tracing::warn!(
                            name,
                            behind_ms,
                            "the servers' clock was set back; the schedule continues from the \
                             new time"
                        );
                        record.restart(since);
                        return Ok(vec![due]);
                    }
                    None => {}
                }

                let remaining = Duration::from_millis(next.abs_diff(now_ms));
                let wait = set_back
                    .next_check(now_ms, Instant::now())
                    .map_or(remaining, |wait| wait.min(remaining));
                tokio::select! {
                    biased;
                    () = self.steps.wait(now_ms) => {}
                    () = sleep(wait) => {}
                }
            }
        }
    }

    /// Returns the operations that write a schedule. They fail if this master no longer leads or
    /// the schedule has changed, as it has if the run was already submitted.
    fn update_ops(&self, name: &str, record: &ScheduleRecord, version: i32) -> Vec<MultiOp> {
        let planted = |failpoint| is_planted(self.client, failpoint);
        let check = if planted(Failpoint::ScheduleWithoutLead) {
            MultiOp::Check { path: "/".to_owned(), version: -1 }
        } else {
            self.check.clone()
        };
        let version = if planted(Failpoint::ScheduleWithoutVersion) { -1 } else { version };
        let path = self.layout.schedule(name);
        let data = Some(record.data());
        vec![check, MultiOp::SetData { path, data, version }]
    }

    /// Writes the schedule without a job for `due`.
    async fn skip(
        &self,
        name: &str,
        record: &mut ScheduleRecord,
        due: i64,
        version: i32,
    ) -> Result<(), Error> {
        record.mark_skipped(due);
        bulk::multi(self.client, self.update_ops(name, record, version)).await.map(drop)
    }

    /// Writes the schedule and submits the job for `due`. Returns `false` and does neither if an
    /// unfinished job has the schedule's key.
    async fn submit(
        &self,
        name: &str,
        record: &mut ScheduleRecord,
        due: i64,
        version: i32,
    ) -> Result<bool, Error> {
        let &Submitter { client, layout, .. } = self;
        let ScheduleRecord { head, payload } = &*record;
        let id = submission_id(name, due);
        let submitted = now(self.client);
        let mut job = JobHead { id, ..head.job.clone() };
        job.history.submitted_ms = submitted;
        job.options.exclusive |= record.overlap() == Overlap::Skip;
        let job = [(job, payload.clone())];
        self.admission
            .lock()
            .await
            .admit_to_quota(self.client, self.layout, job.iter(), Instant::now())
            .await?;

        let [(job, payload)] = &job;
        let mut creation = Vec::new();
        let policy = KeyPolicy::SCHEDULED;
        let key = Enclosed::plan(client, layout, job, payload, policy, true, &mut creation).await?;
        if creation.is_empty() {
            return Ok(false);
        }

        record.mark_submitted(due)?;
        let mut ops = self.update_ops(name, record, version);
        ops.extend(creation);
        let submitted = bulk::multi(client, ops).await;
        self.latest.on_submit_reply(name, &submitted);
        key.finish(client, &submitted?);
        Ok(true)
    }
}
