//! Draws the options and the behaviour of a job.
//!
//! The handlers in `programs/fleet.*` take two arguments: the job's terms, which they copy into
//! their `start` line, and a [`Script`].

use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use pinfold_recipes::{KeyLimit, KeyUntil, TaskOptions};
use serde::Serialize;
use serde_json::json;

use super::judge::max_steps_to_start;

/// The duration of a tick for which a handler sleeps.
const TICK_MS: u32 = 50;
/// The possible durations of a tick for which a handler blocks.
const STEP_MS: RangeInclusive<u32> = 100..=1_500;

/// The behaviour of a handler.
#[derive(Default, Serialize)]
struct Script {
    /// The number of ticks, each of which ends with a line in the ledger.
    ticks: u32,
    /// If this is not 0, each tick is a *step* that blocks the thread or the event loop for this
    /// long, as a computation would. An async handler yields once between two steps.
    step_ms: u32,
    /// Whether a subprocess takes each step and writes its line. A subprocess that survives its
    /// handler therefore counts as an overlap.
    spawns: bool,
    /// Whether Python's `exclusive` handler waits for a pool's thread, which takes the ticks and
    /// writes their lines. It leaves that thread running in an outage, so a thread that survives
    /// its lost job counts as an overlap.
    uses_pool: bool,
    /// Whether the handler prints a line after each tick.
    prints: bool,
    /// The number of further ticks after a cancellation. If it is 0, the handler never looks.
    cleanup: u32,
    /// The number of attempts that end with an error.
    failures: u32,
}

impl Script {
    /// Draws a script that takes about as long as `ticks` sleeping ticks.
    fn draw(random: &mut Rng, ticks: u32) -> Script {
        let mut script = Script {
            ticks,
            prints: random.bool(),
            cleanup: [0, 0, 1, 8][random.usize(..4)],
            failures: if random.u8(..8) == 0 { random.u32(1..=2) } else { 0 },
            ..Script::default()
        };
        if random.u8(..8) == 0 {
            script.step_ms = random.u32(STEP_MS);
            script.ticks = (ticks * TICK_MS).div_ceil(script.step_ms);
            script.spawns = random.bool();
        }
        // A handler whose thread has noticed the cancellation is not interrupted.
        script.uses_pool = script.cleanup == 0 && random.bool();
        script
    }
}

/// A job that is ready to be submitted or scheduled.
pub(super) struct NewJob {
    pub(super) payload: Bytes,
    pub(super) options: TaskOptions,
    /// The job's [`Terms`](super::history::Terms), as the ledger spells them.
    pub(super) terms: String,
}

impl NewJob {
    /// Returns a job that succeeds at once, on a worker that has the ability `language`.
    pub(super) fn probe(language: &str) -> NewJob {
        NewJob::routed(language, TaskOptions::new().name("shared"), Script::default())
    }

    /// Returns a job that succeeds after two ticks, on a worker that has the ability `language`.
    pub(super) fn brief(language: &str) -> NewJob {
        let script = Script { ticks: 2, ..Script::default() };
        NewJob::routed(language, TaskOptions::new().name("shared"), script)
    }

    /// Draws a job that computes in a shared child for longer than another job may wait beside it.
    pub(super) fn computing(random: &mut Rng, language: &str) -> NewJob {
        let step_ms = random.u32(STEP_MS);
        let ticks = max_steps_to_start(step_ms) * 3 / 2;
        let script = Script { ticks, step_ms, cleanup: 1, ..Script::default() };
        NewJob::routed(language, TaskOptions::new().name("shared"), script)
    }

    /// Draws a job that shows any harm from a deployment. It has one attempt and a child to itself,
    /// prints, and notices a cancellation at once. It may or may not outlast the grace period.
    pub(super) fn canary(random: &mut Rng, language: &str) -> NewJob {
        let name = if random.bool() { "exclusive" } else { "shared" };
        let ticks = random.u32(15..40);
        let script = Script { ticks, prints: true, cleanup: 1, ..Script::default() };
        NewJob::routed(language, TaskOptions::new().name(name).max_attempts(1), script)
    }

    /// Returns a Python job that waits for a pool until it is stopped, and a job for Node that can
    /// start only after that.
    pub(super) fn pool_user_and_successor() -> [NewJob; 2] {
        let limit = KeyLimit { key: "pool".to_owned(), max_running: 1, ..KeyLimit::default() };
        let options = TaskOptions::new().limit(limit);
        let endless = Script { ticks: u32::MAX, uses_pool: true, ..Script::default() };
        let job = |language, options: TaskOptions, script| {
            let terms = vec!["pool=1".to_owned(), format!("needs:{language}")];
            NewJob::new(options.needs([language]), terms, script)
        };
        [
            job("python", options.clone().name("exclusive").max_attempts(1), endless),
            job("node", options.name("shared").max_attempts(100), Script::default()),
        ]
    }

    /// Draws a job. `schedule` names the schedule with `skip_overlap` that submits it, if any.
    pub(super) fn draw(random: &mut Rng, schedule: Option<&str>) -> NewJob {
        let mut options = TaskOptions::new()
            .name(if random.u8(..5) == 0 { "exclusive" } else { "shared" })
            .max_attempts([1, 1, 2, 3, 5][random.usize(..5)])
            .share_last_attempt(random.bool())
            .initial_backoff(Duration::from_millis(100));
        let mut terms = Vec::from_iter(schedule.map(|name| format!("schedule-{name}=1")));
        if schedule.is_none() && random.u8(..4) == 0 {
            let key = format!("key-{}", random.u8(..3));
            terms.push(format!("{key}=1"));
            options = options.key(key).key_until(KeyUntil::Finished);
        }
        if random.u8(..10) == 0 {
            let max_running = random.u32(1..=2);
            let key = format!("limit-{max_running}");
            terms.push(format!("{key}={max_running}"));
            options = options.limit(KeyLimit { key, max_running, ..KeyLimit::default() });
        }
        if random.u8(..6) == 0 {
            let limit_ms = random.u64(500..2_000);
            terms.push(format!("time-limit:{limit_ms}"));
            options = options.start_to_close(Duration::from_millis(limit_ms));
        }
        // A long job outlasts the session of a worker that is cut off.
        let is_long = random.u8(..if terms.is_empty() { 10 } else { 2 }) == 0;
        terms.extend(is_long.then(|| "long".to_owned()));
        let ticks = if is_long {
            random.u32(120..180)
        } else if schedule.is_none() && random.u8(..4) == 0 {
            0
        } else {
            random.u32(5..40)
        };
        if random.u8(..3) == 0 {
            terms.push("on-failure".to_owned());
            let alert = TaskOptions::new().max_attempts(100);
            options = options.on_failure("alert").on_failure_options(alert);
        }
        NewJob::new(options, terms, Script::draw(random, ticks))
    }

    fn routed(language: &str, options: TaskOptions, script: Script) -> NewJob {
        NewJob::new(options.needs([language]), vec![format!("needs:{language}")], script)
    }

    fn new(options: TaskOptions, mut terms: Vec<String>, script: Script) -> NewJob {
        if script.step_ms > 0 {
            terms.push(format!("step:{}", script.step_ms));
        }
        let terms = terms.join(" ");
        let payload = json!({ "args": [terms, script] }).to_string().into();
        NewJob { payload, options, terms }
    }
}
