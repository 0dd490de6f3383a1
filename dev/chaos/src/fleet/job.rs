//! Draws the options and the behaviour of a job.
//!
//! The handlers in `programs/fleet.*` take the arguments `terms`, `ticks`, `cleanup` and
//! `failures`. A handler copies `terms` into its `start` line, and then sleeps for `ticks` ticks of
//! 50 ms and writes a line after each. If it is cancelled, it stops after `cleanup` more ticks. If
//! `cleanup` is 0, it never looks. The first `failures` attempts end with an error.

use bytes::Bytes;
use fastrand::Rng;
use pinfold_recipes::{KeyLimit, KeyUntil, TaskOptions};
use serde_json::json;
use std::time::Duration;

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
        let options = TaskOptions::new().name("shared").needs([language]);
        NewJob::new(options, &[], [0, 0, 0])
    }

    /// Returns a job that succeeds after two ticks, on a worker that has the ability `language`.
    pub(super) fn brief(language: &str) -> NewJob {
        NewJob::new(TaskOptions::new().name("shared").needs([language]), &[], [2, 0, 0])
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
            terms.push("time-limit".to_owned());
            options = options.start_to_close(Duration::from_millis(random.u64(500..2_000)));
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
        let cleanup = [0, 0, 1, 8][random.usize(..4)];
        let failures = if random.u8(..8) == 0 { random.u32(1..=2) } else { 0 };
        NewJob::new(options, &terms, [ticks, cleanup, failures])
    }

    fn new(options: TaskOptions, terms: &[String], [ticks, cleanup, failures]: [u32; 3]) -> NewJob {
        let terms = terms.join(" ");
        let payload = json!({ "args": [terms, ticks, cleanup, failures] }).to_string().into();
        NewJob { payload, options, terms }
    }
}
