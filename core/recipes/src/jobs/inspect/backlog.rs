//! Counts the due, delayed, blocked and paused jobs of a queue, in steps of a bounded size.

use std::collections::BTreeSet;
use std::time::Duration;

use pinfold_client::Error;

use super::{BATCH, Inspector, StoredZnode, child_count};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Facts, Inputs, Standing, classify};
use crate::jobs::record::JobId;

/// A pass over the records of the waiting jobs. Its size does not depend on their number.
#[derive(Clone, Debug, Default)]
pub struct BacklogCount {
    /// The name of the last job that was read.
    position: Option<String>,
    /// The zxids of the last changes to the lists of waiting jobs and of results, at the start.
    jobs_zxid: i64,
    results_zxid: i64,
    paused_tasks: BTreeSet<String>,
    listed: u64,
    delayed: u64,
    blocked: u64,
    paused: u64,
    /// The time at which the first of the delayed jobs becomes due.
    next_due_ms: Option<i64>,
    /// Whether a job has a key. A submit can then replace its delay without changing either list.
    has_keys: bool,
    oldest: Option<OldestJob>,
}

impl BacklogCount {
    /// Returns the number of counted jobs that were neither delayed nor blocked.
    pub fn due(&self) -> u64 {
        self.listed - self.delayed - self.blocked
    }
}

/// The job that has been due for the longest time.
#[derive(Clone, Debug)]
struct OldestJob {
    name: String,
    czxid: i64,
    due_ms: i64,
    /// The time at which the job was read.
    seen_ms: i64,
}

/// The waiting jobs of a queue, by what they wait for.
#[derive(Debug)]
#[non_exhaustive]
pub struct BacklogView {
    /// The number of jobs that could start now, if a worker and their limits allowed it.
    pub due: u64,
    /// The number of jobs that wait for a time.
    pub delayed: u64,
    /// The number of jobs that wait for other jobs.
    pub blocked: u64,
    /// The number of jobs that would be due if their task were not paused.
    pub paused: u64,
    /// The longest time for which a job has been due, or zero if none is due.
    pub oldest_due: Duration,
}

impl Inspector<'_> {
    /// Starts a count, without reading any job.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read a parent znode.
    pub fn start_count(&self) -> Result<BacklogCount, Error> {
        let zxid = |path: String| {
            Ok::<_, Error>(self.tree.get(&path)?.map_or(0, |znode| znode.stat.pzxid))
        };
        let jobs_zxid = zxid(self.layout.jobs())?;
        let results_zxid = zxid(self.layout.results())?;
        let controls = self.task_controls().unwrap_or_default().into_iter();
        let paused_tasks =
            controls.filter(|(_, control)| control.is_paused()).map(|(name, _)| name).collect();
        Ok(BacklogCount { jobs_zxid, results_zxid, paused_tasks, ..BacklogCount::default() })
    }

    /// Counts further jobs, and subtracts the znodes that it reads from `budget`. Returns `true`
    /// once the count is complete, and `false` if the budget ran out before.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not list the waiting jobs.
    pub fn continue_count(
        &self,
        count: &mut BacklogCount,
        budget: &mut usize,
    ) -> Result<bool, Error> {
        loop {
            let after = count.position.as_deref();
            let now_ms = self.tree.now_ms();
            let batch = self.tree.children(&self.layout.jobs(), after, false, BATCH)?;
            let is_last = batch.len() < BATCH;
            for (name, znode) in batch {
                if *budget == 0 {
                    return Ok(false);
                }
                let reads = znode.map_or(1, |znode| self.count_job(count, &name, znode, now_ms));
                *budget = budget.saturating_sub(reads);
                count.position = Some(name);
                count.listed += 1;
            }
            if is_last {
                return Ok(true);
            }
        }
    }

    /// Adds one job to `count`, and returns the number of znodes that it took.
    fn count_job(
        &self,
        count: &mut BacklogCount,
        name: &str,
        StoredZnode { data, stat }: StoredZnode,
        now_ms: i64,
    ) -> usize {
        let Some(id) = JobId::parse(name) else { return 1 };
        let job = FoundJob::new(id, Place::Waiting, String::new(), data, stat);
        count.has_keys |= !job.head.options.key.is_empty();

        let inputs = self.inputs_until_pending(&job);
        match classify(&job, &Facts { now_ms, inputs, holder: None }) {
            Standing::Blocked { .. } => count.blocked += 1,
            Standing::Delayed { until_ms } => {
                count.delayed += 1;
                count.next_due_ms = Some(count.next_due_ms.unwrap_or(i64::MAX).min(until_ms));
            }
            _ if count.paused_tasks.contains(job.head.options.needs.task()) => count.paused += 1,
            Standing::Due { since_ms: due_ms }
                if count.oldest.as_ref().is_none_or(|oldest| due_ms < oldest.due_ms) =>
            {
                let name = name.to_owned();
                let czxid = stat.czxid;
                count.oldest = Some(OldestJob { name, czxid, due_ms, seen_ms: now_ms });
            }
            _ => {}
        }

        1 + inputs.done + usize::from(inputs.pending.is_some())
    }

    /// Reads the inputs of a waiting job until one of them is unfinished.
    pub(super) fn inputs_until_pending(&self, job: &FoundJob) -> Inputs {
        let mut inputs = Inputs::default();
        // The newest input is the most likely to be unfinished.
        for input in job.head.awaited().into_iter().rev() {
            self.add_input(&mut inputs, job, input);
            if inputs.pending.is_some() {
                break;
            }
        }
        inputs
    }

    /// Returns `true` if another count would have the same result as the complete `count`.
    pub fn is_current(&self, count: &BacklogCount) -> bool {
        self.start_count().is_ok_and(|now| {
            now.jobs_zxid == count.jobs_zxid
                && now.paused_tasks == count.paused_tasks
                && !count.has_keys
                && (count.blocked == 0 || now.results_zxid == count.results_zxid)
                && count.next_due_ms.is_none_or(|due_ms| due_ms > self.tree.now_ms())
        })
    }

    /// Combines a complete count with the current number of waiting jobs. The jobs that have
    /// arrived since the count are taken to be due.
    ///
    /// # Errors
    /// Returns `NO_AUTH` if the user may not read the waiting jobs.
    pub fn backlog(&self, count: &BacklogCount) -> Result<BacklogView, Error> {
        let waiting = child_count(self.tree.get(&self.layout.jobs())?.as_ref());
        let delayed = count.delayed.min(waiting);
        let blocked = count.blocked.min(waiting - delayed);
        let paused = count.paused.min(waiting - delayed - blocked);
        let due = waiting - delayed - blocked - paused;
        let mut age_ms = 0;
        if due > 0
            && let Some(oldest) = &count.oldest
        {
            // Once the job has left, its age must not grow while the next count is pending.
            let znode = self.tree.get(&format!("{}/{}", self.layout.jobs(), oldest.name))?;
            let is_waiting = znode.is_some_and(|znode| znode.stat.czxid == oldest.czxid);
            let until_ms = if is_waiting { self.tree.now_ms() } else { oldest.seen_ms };
            age_ms = u64::try_from(until_ms.saturating_sub(oldest.due_ms)).unwrap_or(0);
        }
        Ok(BacklogView { due, delayed, blocked, paused, oldest_due: Duration::from_millis(age_ms) })
    }
}
