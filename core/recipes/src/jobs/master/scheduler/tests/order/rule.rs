//! The rule that orders the jobs, as scans of a list. It shares no code with the backlog.

use std::cmp::Reverse;
use std::time::Duration;

use tokio::time::Instant;

/// A job that is due.
#[derive(Clone, Debug)]
pub(super) struct Job {
    pub(super) id: u32,
    pub(super) pair: Pair,
    /// The position of the job's limit in [`State::limits`].
    pub(super) limit: Option<usize>,
    /// Whether the job has no limit yet, and takes that of its task's definition.
    pub(super) inherits_limit: bool,
    pub(super) failed_on: Option<String>,
    /// Whether the job was running when a worker crashed, so that it needs a process of its own.
    pub(super) has_crashed: bool,
    /// The time at which the job last became due.
    pub(super) due: Instant,
    /// The start of its wait, which is earlier if a worker has returned it.
    pub(super) since: Instant,
    /// The number of assignments that count towards its promotion.
    pub(super) passed: u32,
    /// Whether a younger job was promoted in its place.
    pub(super) stays_overdue: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Pair {
    pub(super) priority: i32,
    pub(super) task: usize,
    pub(super) key: Option<u8>,
}

#[derive(Clone, Debug)]
pub(super) struct Worker {
    pub(super) id: String,
    pub(super) tasks: Vec<usize>,
    /// The position in [`State::limits`] of the limit that the worker defines for each task.
    pub(super) defined_limits: Vec<Option<usize>>,
    /// The number of further jobs that the worker can start or prefetch.
    pub(super) room: u32,
}

#[derive(Clone, Debug)]
pub(super) struct Limit {
    pub(super) key: String,
    pub(super) max_running: u32,
    pub(super) room: u32,
}

#[derive(Clone, Debug)]
pub(super) struct State {
    pub(super) now: Instant,
    pub(super) jobs: Vec<Job>,
    pub(super) ring: Vec<Pair>,
    pub(super) workers: Vec<Worker>,
    pub(super) limits: Vec<Limit>,
    /// The room that an operator's pause or limit leaves to each task.
    pub(super) task_room: Vec<u32>,
}

/// The order.
impl State {
    /// Returns the job that a free slot of `worker` chooses, and whether that is a promotion.
    pub(super) fn next(&self, worker: &Worker) -> Option<(&Job, bool)> {
        self.considered(worker).pop().filter(|(job, _)| !self.avoids(job, worker))
    }

    /// Returns the jobs that a free slot ranks first, up to one that accepts `worker`.
    pub(super) fn considered(&self, worker: &Worker) -> Vec<(&Job, bool)> {
        let mut jobs: Vec<_> =
            self.jobs.iter().filter(|job| self.is_eligible(job, worker)).collect();
        jobs.sort_by_key(|job| (job.since, job.id));
        let overdue = jobs.iter().take_while(|job| self.is_overdue(job));
        let mut ranking: Vec<_> = overdue.map(|job| (*job, true)).collect();

        let keyed = jobs.iter().filter(|job| job.pair.key.is_some());
        let with_turns: Vec<_> = keyed.map(|job| job.pair.priority).collect();
        jobs.sort_by_cached_key(|job| self.rank(job, with_turns.contains(&job.pair.priority)));
        ranking.extend(jobs.into_iter().map(|job| (job, false)));

        if let Some(first) = ranking.iter().position(|(job, _)| !self.avoids(job, worker)) {
            ranking.truncate(first + 1);
        }
        ranking
    }

    /// Returns the job that starts when a slot has chosen `chosen`. The jobs of a limit key with
    /// `max_running = 1` and no fairness key start by age, on whichever worker is free.
    pub(super) fn first_of_key<'a>(&'a self, chosen: &'a Job) -> &'a Job {
        let is_serial = |job: &Job| {
            job.pair.key.is_none() && job.limit.is_some_and(|at| self.limits[at].max_running == 1)
        };
        let is_rival = |job: &&Job| {
            is_serial(chosen)
                && is_serial(job)
                && self.limit_key(job) == self.limit_key(chosen)
                && job.pair.priority == chosen.pair.priority
                && self.workers.iter().any(|worker| self.can_start(job, worker))
        };
        self.jobs.iter().filter(is_rival).min_by_key(|job| job.id).unwrap_or(chosen)
    }

    fn rank(&self, job: &Job, takes_turns: bool) -> (Reverse<i32>, Option<usize>, u32) {
        let turn = self.ring.iter().position(|pair| *pair == job.pair);
        (Reverse(job.pair.priority), turn.filter(|_| takes_turns), job.id)
    }

    fn is_overdue(&self, job: &Job) -> bool {
        job.stays_overdue || (job.passed >= 16 && self.now - job.since >= Duration::from_secs(10))
    }

    pub(super) fn add(&mut self, mut job: Job) {
        // The waits within a limit follow the IDs, so that no promotion reorders a key's jobs.
        if job.limit.is_some() {
            let mut since = job.since;
            for other in self.alike(&job).filter(|other| other.pair == job.pair) {
                since =
                    if other.id < job.id { since.max(other.since) } else { since.min(other.since) };
            }
            job.since = since;
        }
        if !self.ring.contains(&job.pair) {
            self.ring.push(job.pair);
        }
        self.jobs.push(job);
    }

    pub(super) fn remove(&mut self, id: u32) {
        self.jobs.retain(|job| job.id != id);
        self.ring.retain(|pair| self.jobs.iter().any(|job| job.pair == *pair));
    }

    /// Assigns `started` on the turn or the promotion of `chosen`, which is usually the same job.
    pub(super) fn assign(
        &mut self,
        chosen: &Job,
        started: &Job,
        worker: usize,
        is_promotion: bool,
    ) {
        let before = self.clone();
        for job in &mut self.jobs {
            let was_eligible = before.is_eligible(job, &before.workers[worker]);
            if is_promotion && job.id == chosen.id {
                job.stays_overdue = false;
                job.passed = 0;
            } else if was_eligible && is_promotion && started.id == chosen.id {
                job.stays_overdue |= (job.since, job.id) < (chosen.since, chosen.id);
                job.passed = 0;
            } else if was_eligible || before.loses_limit_to(job, started) {
                job.passed += 1;
            }
        }

        self.ring.retain(|pair| *pair != chosen.pair);
        self.ring.push(chosen.pair);
        self.remove(started.id);

        self.workers[worker].room -= 1;
        self.task_room[started.pair.task] -= 1;
        let charged = before.charged_limit(started);
        for limit in &mut self.limits {
            if charged.is_some_and(|at| before.limits[at].key == limit.key) {
                limit.room = limit.room.saturating_sub(1);
            }
        }
    }
}

/// Eligibility.
impl State {
    fn is_eligible(&self, job: &Job, worker: &Worker) -> bool {
        worker.tasks.contains(&job.pair.task)
            && self.task_room[job.pair.task] > 0
            && self.inherited_limit(job).is_none_or(|at| self.limits[at].room > 0)
            && !self.waits_for_limit(job)
    }

    /// Returns the position of the narrowest limit that a worker defines for a job that inherits.
    fn inherited_limit(&self, job: &Job) -> Option<usize> {
        let task = job.pair.task;
        let able = self.workers.iter().filter(|worker| worker.tasks.contains(&task));
        let defined = able.filter_map(|worker| worker.defined_limits[task]);
        let width = |at: &usize| match &self.limits[*at] {
            Limit { max_running: 0, key, .. } => (u32::MAX, key),
            Limit { max_running, key, .. } => (*max_running, key),
        };
        defined.filter(|_| job.inherits_limit).min_by_key(width)
    }

    /// Returns the position of the limit against which the job counts once it is assigned.
    pub(super) fn charged_limit(&self, job: &Job) -> Option<usize> {
        job.limit.or(self.inherited_limit(job))
    }

    pub(super) fn can_start(&self, job: &Job, worker: &Worker) -> bool {
        worker.room > 0 && self.is_eligible(job, worker) && !self.avoids(job, worker)
    }

    fn limit_key(&self, job: &Job) -> Option<&String> {
        Some(&self.limits[job.limit?].key)
    }

    fn room(&self, job: &Job) -> u32 {
        job.limit.map_or(u32::MAX, |limit| self.limits[limit].room)
    }

    /// Returns the jobs with the task and the limit key of `job`, including itself.
    fn sharing_limit(&self, job: &Job) -> impl Iterator<Item = &Job> {
        self.jobs.iter().filter(move |other| {
            other.pair.task == job.pair.task && self.limit_key(other) == self.limit_key(job)
        })
    }

    /// Returns the jobs that a limit holds back or releases together with `job`.
    fn alike(&self, job: &Job) -> impl Iterator<Item = &Job> {
        let kind = |job: &Job| {
            (job.limit, job.pair.key.is_some(), job.failed_on.is_some(), job.has_crashed)
        };
        let same_task = self.jobs.iter().filter(|other| other.pair.task == job.pair.task);
        same_task.filter(move |other| kind(other) == kind(job))
    }

    /// Returns `true` if the job's limit is full, or that of an earlier job with its limit key.
    fn waits_for_limit(&self, job: &Job) -> bool {
        let is_earlier = |blocked: &Job| {
            let longest = self.alike(blocked).min_by_key(|other| (other.since, other.id));
            longest.is_some_and(|longest| self.is_overdue(longest))
                || self.alike(job).all(|other| self.rank(blocked, true) < self.rank(other, true))
        };
        let mut blocked = self.sharing_limit(job).filter(|other| self.room(other) == 0);
        job.limit.is_some()
            && (self.room(job) == 0 || blocked.any(is_earlier) || self.waits_for_crashed_job(job))
    }

    /// Returns `true` if an earlier job that has crashed keeps the last place of the job's limit.
    fn waits_for_crashed_job(&self, job: &Job) -> bool {
        self.sharing_limit(job).any(|crashed| {
            crashed.has_crashed
                && self.room(crashed) == 1
                && self.alike(job).all(|other| self.rank(crashed, true) < self.rank(other, true))
        })
    }

    /// Returns `true` if `chosen` passes `job` within their limit key, on whichever worker.
    fn loses_limit_to(&self, job: &Job, chosen: &Job) -> bool {
        let [Some(limit), Some(taken)] =
            [job, chosen].map(|job| self.charged_limit(job).map(|at| &self.limits[at]))
        else {
            return false;
        };
        if limit.key != taken.key {
            return false;
        }
        if self.waits_for_limit(job) {
            return job.pair.task == chosen.pair.task;
        }
        let could_start = |worker: &Worker| worker.room > 0 && self.is_eligible(job, worker);
        limit.room == 1 && self.workers.iter().any(could_start)
    }

    /// Returns `true` if `job` is a retry that waits for another worker.
    fn avoids(&self, job: &Job, worker: &Worker) -> bool {
        let capable = self.workers.iter().filter(|other| other.tasks.contains(&job.pair.task));
        job.failed_on.as_ref() == Some(&worker.id)
            && capable.count() > 1
            && self.now - job.due < Duration::from_secs(30)
            && !(self.room(job) == 1 && self.sharing_limit(job).count() > 1)
    }
}
