//! Compares every assignment of random histories with the naive [`rule`].
//!
//! `PINFOLD_ORDER_SEEDS=0..10000` selects the seeds.

mod rule;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use fastrand::Rng;
use serde_json::json;

use self::rule::{Job, Limit, Pair, State, Worker};
use super::limits::running;
use super::*;
use crate::jobs::master::backlog::Precedence;
use crate::jobs::record::PublishedDefinitions;
use crate::jobs::record::key_limit::KeyLimit;
use crate::jobs::record::needs::{Needs, task_ability};
use crate::jobs::record::option_set::OptionSet;
use crate::jobs::record::task_control::{TaskControl, TaskLimit};

const TASKS: [&str; 3] = ["f", "g", "h"];
const STEPS: usize = 100;
/// The backlog at which submits stop.
const MAX_BACKLOG: usize = 40;
/// The scheduler looks no further than this for a retry that accepts a worker.
const MAX_RETRIES: usize = 32;
const MAX_JITTER_MS: u64 = 20;

/// A scheduler and the state of the rule, which receive the same events.
struct History {
    seed: u64,
    random: Rng,
    scheduler: Scheduler,
    state: State,
    limits: Vec<Arc<KeyLimit>>,
    controls: Controls,
    delayed: Vec<Job>,
    /// The assigned jobs, each with the position of its worker.
    assigned: Vec<(Job, usize)>,
    /// The chance that a job ends in a step, for each worker.
    speeds: Vec<f32>,
    /// The latest generation of every job.
    generations: BTreeMap<u32, u64>,
    key_chance: f32,
    limit_chance: f32,
    /// The chance that a job without a limit is remote, and that a definition has a limit.
    remote_chance: f32,
    is_paused: bool,
}

fn describe(job: &Job, limits: &[Arc<KeyLimit>], ready: &mut Ready) {
    ready.limit = job.limit.map(|limit| Arc::clone(&limits[limit]));
    ready.head.history.failed_on = job.failed_on.iter().cloned().collect();
    ready.head.scheduling.keep_apart_ms = if job.has_crashed { 60_000 } else { 0 };
    let options = &mut ready.head.options;
    options.needs = Needs::new(TASKS[job.pair.task], &[]);
    options.priority = job.pair.priority;
    options.fairness_key = job.pair.key.map(|key| key.to_string()).unwrap_or_default();
    options.key_limit.clone_from(&ready.limit);
    options.own = job.inherits_limit.then_some(OptionSet::EMPTY);
    options.timeouts.start_to_close_ms = 0;
}

impl History {
    fn new(seed: u64) -> History {
        let mut random = Rng::with_seed(seed);
        let scheduler = scheduler(&[], 0);
        let rate = KeyLimit { key: "rate".into(), max_running: 0, max_starts: 4, period_ms: 1_000 };
        let mut history = History {
            seed,
            state: State {
                now: scheduler.now,
                jobs: Vec::new(),
                ring: Vec::new(),
                workers: Vec::new(),
                limits: Vec::new(),
                task_room: Vec::new(),
            },
            scheduler,
            limits: vec![
                running("narrow", random.u32(1..=2)),
                running("wide", 100),
                running("changed", 1),
                running("changed", 3),
                Arc::new(rate),
            ],
            controls: Controls::new(),
            delayed: Vec::new(),
            assigned: Vec::new(),
            speeds: Vec::new(),
            generations: BTreeMap::new(),
            key_chance: [0.0, 0.1, 0.5, 1.0][random.usize(..4)],
            limit_chance: [0.0, 0.3, 0.9][random.usize(..3)],
            remote_chance: [0.0, 0.5][random.usize(..2)],
            is_paused: false,
            random,
        };
        for _ in 0..history.random.u32(1..=4) {
            history.add_worker();
        }
        history
    }

    fn add_worker(&mut self) {
        let id = self.state.workers.len().to_string();
        let tasks: Vec<_> = (0..TASKS.len()).filter(|_| self.random.f32() < 0.7).collect();
        let defined_limits = TASKS.map(|_| {
            (self.random.f32() < self.remote_chance).then(|| self.random.usize(..self.limits.len()))
        });
        let definition = |(task, limit): (&str, Option<usize>)| {
            let KeyLimit { key, max_running, max_starts, period_ms } = &*self.limits[limit?];
            let options = json!({
                "limit_key": key, "max_running": max_running,
                "max_starts": max_starts, "period_ms": period_ms,
            });
            Some(json!({ "tasks": [task], "options": options }))
        };
        let definitions = TASKS.into_iter().zip(defined_limits).filter_map(definition).collect();
        let head = WorkerHead {
            definitions: PublishedDefinitions::new(definitions),
            capacity: self.random.u32(1..=3),
            prefetch: if self.random.f32() < 0.2 { 3 } else { 0 },
            abilities: tasks.iter().map(|task| task_ability(TASKS[*task])).collect(),
            ..WorkerHead::default()
        };
        let room = head.capacity + head.prefetch;
        self.notify(QueueNode::Worker(id.clone()), EventKind::Created);
        self.scheduler.on_worker_read(&id, Some(head), &mut Vec::new());
        self.state.workers.push(Worker { id, tasks, defined_limits: defined_limits.into(), room });
        self.speeds.push([0.1, 0.5, 1.0][self.random.usize(..3)]);
    }

    fn notify(&mut self, node: QueueNode, kind: EventKind) {
        self.scheduler.on_event(node, kind, &mut Vec::new());
    }

    fn random_job(&mut self, id: u32) -> Job {
        let random = &mut self.random;
        let pair = Pair {
            priority: [-1, 0, 0, 0, 0, 5][random.usize(..6)],
            task: random.usize(..TASKS.len()),
            key: (random.f32() < self.key_chance).then(|| random.u8(..3)),
        };
        let limit = (random.f32() < self.limit_chance).then(|| random.usize(..self.limits.len()));
        let now = self.state.now;
        Job {
            id,
            pair,
            limit,
            inherits_limit: limit.is_none() && random.f32() < self.remote_chance,
            failed_on: None,
            has_crashed: false,
            due: now,
            since: now,
            passed: 0,
            stays_overdue: false,
        }
    }

    /// Puts a job into the queue, sometimes with a delay.
    fn enqueue(&mut self, mut job: Job) {
        let now = self.state.now;
        job.passed = 0;
        job.stays_overdue = false;
        job.due = now;
        // The master estimates the wait on the servers' clock, so a later job can seem older.
        let jitter = Duration::from_millis(self.random.u64(..MAX_JITTER_MS));
        job.since = now - (now - job.since + jitter).min(Duration::from_secs(10));
        if self.random.f32() < 0.15 {
            job.due += Duration::from_millis(self.random.u64(1..3_000));
            job.since = job.due;
        }
        let generation = Cell::new(0);
        self.scheduler.add([job.id], |ready| {
            assert_eq!(ready.job, super::job(job.id), "the other payloads should be cached");
            describe(&job, &self.limits, ready);
            ready.due_in = job.due - now;
            ready.waited = now.saturating_duration_since(job.since);
            generation.set(ready.generation);
        });
        self.generations.insert(job.id, generation.get());
        if job.due > now {
            self.delayed.push(job);
        } else {
            self.state.add(job);
        }
    }

    /// Provides a payload at once, because other lanes do not wait while one is read.
    fn provide_payload(&mut self, job: &Job) {
        let mut record = ready(job.id, self.generations[&job.id]);
        describe(job, &self.limits, &mut record);
        self.scheduler.on_job_read(&super::job(job.id), record.generation, Some(record));
    }

    fn pass_time(&mut self) {
        let max_ms = if self.random.f32() < 0.05 { 20_000 } else { 500 };
        self.scheduler.wait(Duration::from_millis(self.random.u64(..max_ms)));
        let now = self.scheduler.now;
        self.state.now = now;
        self.delayed.sort_by_key(|job| (job.due, job.id));
        let due: Vec<_> = self.delayed.extract_if(.., |job| job.due <= now).collect();
        for job in due {
            self.provide_payload(&job);
            self.state.add(job);
        }
    }

    /// Lets some assigned jobs succeed, fail, crash or return.
    fn end_jobs(&mut self) {
        for (mut job, worker) in std::mem::take(&mut self.assigned) {
            if self.random.f32() >= self.speeds[worker] {
                self.assigned.push((job, worker));
                continue;
            }
            self.state.workers[worker].room += 1;
            let worker = self.state.workers[worker].id.clone();
            let waiting = self.state.jobs.iter().chain(&self.delayed);
            let retries = waiting.filter(|job| job.failed_on.is_some()).count();
            if retries == MAX_RETRIES || self.random.f32() < 0.75 {
                self.scheduler.complete(&worker, job.id);
                continue;
            }
            self.notify(
                QueueNode::Assignment(worker.clone(), super::job(job.id)),
                EventKind::Deleted,
            );
            if self.random.bool() {
                job.failed_on = Some(worker);
                job.has_crashed |= self.random.f32() < 0.3;
            }
            self.enqueue(job);
        }
    }

    /// Pauses or limits one task, or none, and frees the others.
    fn change_controls(&mut self) {
        let name = TASKS[self.random.usize(..TASKS.len())].to_owned();
        let limit = TaskLimit::new().max_running(self.random.u32(..3));
        self.controls = [(name, TaskControl::new(self.random.f32() < 0.3, limit))].into();
        self.scheduler.on_controls_read(self.controls.clone());
        self.scheduler.is_paused = true;
        self.scheduler.planned();
        for job in self.state.jobs.clone() {
            self.provide_payload(&job);
        }
    }

    fn cancel_or_replace(&mut self) {
        let waiting = self.state.jobs.iter().chain(&self.delayed).map(|job| job.id);
        let Some(id) = self.random.choice(Vec::from_iter(waiting)) else { return };
        self.delayed.retain(|job| job.id != id);
        self.state.remove(id);
        if self.random.bool() {
            self.notify(QueueNode::Job(super::job(id)), EventKind::Deleted);
        } else {
            let replacement = self.random_job(id);
            self.enqueue(replacement);
        }
    }

    /// Copies the room of each limit from the limiter, which has its own tests.
    fn read_limits(&mut self) {
        let Scheduler { limiter, tasks, .. } = &self.scheduler;
        let read = |limit: &Arc<KeyLimit>| Limit {
            key: limit.key.clone(),
            max_running: limit.max_running,
            room: limiter.room(limit),
        };
        self.state.limits = self.limits.iter().map(read).collect();
        let task_room = |name: &str| {
            if self.is_paused || self.controls.get(name).is_some_and(|task| task.is_paused()) {
                return 0;
            }
            tasks.limit(name).map_or(u32::MAX, |limit| limiter.room(limit))
        };
        self.state.task_room = TASKS.map(task_room).to_vec();
    }

    /// Returns the job on whose turn or promotion `worker` has received a job, and whether it is a
    /// promotion. Returns `None` if no free slot chooses as the scheduler claims.
    fn choice(&self, worker: &Worker, precedence: Precedence) -> Option<(&Job, bool)> {
        let (younger, is_promotion) = match precedence {
            Precedence::Rank | Precedence::Promotion => return self.state.next(worker),
            Precedence::RankOf(younger) => (younger, false),
            Precedence::PromotionOf(younger) => (younger, true),
        };
        let free = self.state.workers.iter().filter(|worker| worker.room > 0);
        free.flat_map(|worker| self.state.considered(worker))
            .find(|choice| super::job(choice.0.id) == younger.expand() && choice.1 == is_promotion)
    }

    fn compare_assignments(&mut self) {
        let seed = self.seed;
        self.read_limits();
        self.scheduler.is_paused = self.is_paused;
        for action in self.scheduler.planned() {
            let Action::Assign { worker: name, ready, precedence, .. } = action else { continue };
            let worker: usize = name.parse().expect("a worker's ID is its position");
            let state = &self.state;
            let id = &ready.job;

            let Some((chosen, is_promotion)) = self.choice(&state.workers[worker], precedence)
            else {
                panic!("seed {seed}: {name} got {id} by {precedence:?} in {state:?}");
            };
            let expected = state.first_of_key(chosen).clone();
            assert!(
                super::job(expected.id) == *id
                    && state.can_start(&expected, &state.workers[worker]),
                "seed {seed}: {name} got {id} instead of {expected:?} in {state:?}"
            );

            // The job keeps an inherited limit for its later attempts.
            let limit = state.charged_limit(&expected);
            let stored = &ready.head.options.key_limit;
            assert_eq!(stored.as_ref(), limit.map(|at| &self.limits[at]), "seed {seed}: {id}");
            let inherits_limit = expected.inherits_limit && limit.is_none();

            let chosen = chosen.clone();
            self.state.assign(&chosen, &expected, worker, is_promotion);
            self.assigned.push((Job { limit, inherits_limit, ..expected }, worker));
            self.scheduler.on_assign_reply(&name, ready, None, &mut Vec::new());
        }

        for worker in self.state.workers.iter().filter(|worker| worker.room > 0) {
            let missed = self.state.next(worker);
            assert!(missed.is_none(), "seed {seed}: {worker:?} stays idle beside {missed:?}");
        }
    }

    fn step(&mut self) {
        self.pass_time();
        self.end_jobs();
        let burst = if self.random.f32() < 0.1 { 20 } else { self.random.usize(..4) };
        for _ in 0..burst.min(MAX_BACKLOG.saturating_sub(self.state.jobs.len())) {
            let job = self.random_job(self.generations.len() as u32);
            self.enqueue(job);
        }
        match self.random.u32(..100) {
            0 => self.add_worker(),
            1..5 => self.change_controls(),
            5..25 => self.cancel_or_replace(),
            _ => {}
        }
        self.is_paused = self.random.f32() < if self.is_paused { 0.7 } else { 0.02 };
        self.compare_assignments();
    }
}

#[test]
fn every_assignment_follows_the_rule() {
    let seeds = std::env::var("PINFOLD_ORDER_SEEDS").unwrap_or_else(|_| "0..100".to_owned());
    let (first, end) = seeds.split_once("..").expect("a range such as 0..100");
    for seed in first.parse().expect("the first seed")..end.parse().expect("the end of the seeds") {
        let mut history = History::new(seed);
        for _ in 0..STEPS {
            history.step();
        }
    }
}
