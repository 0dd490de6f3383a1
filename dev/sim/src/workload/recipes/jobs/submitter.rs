//! Submits jobs with random options, and keeps a schedule whose jobs must not overlap.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_recipes::{
    JobId, KeyLimit, KeyUntil, Overlap, ScheduleDefinition, Schedules, TaskOptions, to_json,
};
use serde_json::Value;
use tokio::time::sleep;

use super::{RECENT, Script, pick};
use crate::Random;
use crate::checks::recipes::functions::HOOK;
use crate::checks::recipes::jobs::{ALERT_KEY, Call, EDITED, Handling, JOBS, SCHEDULE, SCRAP};
use crate::checks::recipes::limits::{KEYS, LimitedKey};
use crate::workload::recipes::{User, Waiting};

/// The time limit of the jobs that overrun.
const TIME_LIMIT: Duration = Duration::from_millis(500);

pub(super) async fn run((mut user, mut random): (User, Random), script: Script) {
    // The run must not end while a call is in flight.
    let _submitting = Waiting::begin(&user.recorder, "the last submission");
    while script.has_master
        && let Err(error) = add_schedule(&user).await
    {
        user.recover("adding a schedule", error).await;
    }
    while user.phase.is_busy() {
        let submitted = if random.one_in(8) {
            debounce(&mut user, &mut random).await
        } else if random.one_in(6) {
            edit(&user, &mut random).await
        } else {
            submit(&user, script, &mut random).await
        };
        if let Err(error) = submitted {
            user.recover("submitting jobs", error).await;
        }
        sleep(Duration::from_millis(random.below(350))).await;
    }
    while script.has_master
        && let Err(error) = schedules(&user).pause(SCHEDULE).await
    {
        user.recover("pausing a schedule", error).await;
    }
}

fn schedules(user: &User) -> Schedules {
    Schedules::new(user.client.clone(), JOBS)
}

async fn add_schedule(user: &User) -> Result<(), Error> {
    let call = Call { handling: Handling::FailOften, is_slow: true, ..Call::default() };
    let schedule = ScheduleDefinition::every(SCHEDULE, Duration::from_millis(900))
        .payload(to_json(&call).unwrap_or_default())
        .options(TaskOptions::new().max_attempts(1))
        .overlap(Overlap::Skip);
    schedules(user).add(&schedule).await
}

async fn submit(user: &User, script: Script, random: &mut Random) -> Result<(), Error> {
    let mut batch = Vec::new();
    for (index, key) in KEYS.iter().enumerate().filter(|_| script.has_master) {
        let backlog = user.recorder.with(|checks| checks.recipes.limits.backlog(index));
        let room = (2 + key.max_running.max(key.max_starts) as usize).saturating_sub(backlog);
        let count = if script.saturates_limits { room } else { room.min(random.one_in(8).into()) };
        for _ in 0..count {
            // A job that waits for an input does not put its limit under pressure.
            let has_inputs = script.has_workflows && random.one_in(4);
            let (payload, options) = new_job(user, has_inputs, random);
            batch.push((payload, options.limit(limit(key))));
        }
    }
    batch.extend((0..random.below(3)).map(|_| new_job(user, script.has_workflows, random)));
    if random.one_in(2) {
        batch.push(new_keyed_job(user, script, random));
    }
    let outputs = batch.iter().flat_map(|(payload, _)| Call::decode(payload).inputs).collect();
    match user.job_queue().submit_batch_with(batch).await {
        Err(error) if error.message().ends_with("has expired") => {
            user.check(|checks| checks.recipes.jobs.check_refusal(error.message(), &outputs));
            Ok(())
        }
        outcome => outcome.map(drop),
    }
}

/// Replaces a job with several concurrent calls, which must take effect in their order.
async fn debounce(user: &mut User, random: &mut Random) -> Result<(), Error> {
    user.serial += 1;
    let (queue, key) = (user.job_queue(), format!("started-{:x}", user.serial));
    let delay = Duration::from_millis(random.below(2) * 300);
    let call = |edit| {
        let payload = to_json(&Call { edit, ..Call::default() }).unwrap_or_default();
        queue.submit_with(payload, TaskOptions::new().key(&key).replace(true).delay(delay))
    };
    let (first, second, third) = tokio::join!(call(1), call(2), call(3));
    first.and(second).and(third)?;
    user.check(|checks| checks.recipes.jobs.check_debounced(&key, 3));
    Ok(())
}

/// Replaces a job that often fails, at whatever stage it is.
async fn edit(user: &User, random: &mut Random) -> Result<(), Error> {
    let call = Call { handling: Handling::FailOften, is_slow: random.one_in(3), ..Call::default() };
    let options = TaskOptions::new()
        .key(format!("{EDITED}-{}", random.below(2)))
        .replace(true)
        .max_attempts(1 + random.below(3) as u32)
        .initial_backoff(Duration::from_millis(700));
    user.job_queue().submit_with(to_json(&call).unwrap_or_default(), options).await.map(drop)
}

fn limit(&LimitedKey { name, max_running, max_starts, period_ms }: &LimitedKey) -> KeyLimit {
    KeyLimit { key: name.to_owned(), max_running, max_starts, period_ms }
}

/// Returns a job with one of a few keys. The name of a key tells the checks its lifetime.
fn new_keyed_job(user: &User, script: Script, random: &mut Random) -> (Bytes, TaskOptions) {
    let (lifetime, until) = *random.pick(&[
        ("finished", KeyUntil::Finished),
        ("finished", KeyUntil::Finished),
        ("deleted", KeyUntil::Deleted),
        ("started", KeyUntil::Started),
    ]);
    let replaces = until == KeyUntil::Started && random.one_in(2);
    let has_inputs = script.has_workflows && until != KeyUntil::Started;
    let (payload, options) = new_job(user, has_inputs, random);
    let key = format!("{lifetime}-{}", random.below(2));
    (payload, options.key(key).key_until(until).replace(replaces))
}

fn new_job(user: &User, has_inputs: bool, random: &mut Random) -> (Bytes, TaskOptions) {
    let mut choose = |max: u64| -> Vec<JobId> {
        let count = if has_inputs { random.below(max + 1) } else { 0 };
        (0..count).filter_map(|_| user.pick_recent(random)).collect()
    };
    let (inputs, mut after) = (choose(2), choose(1));
    if has_inputs && random.one_in(8) {
        // Retention has probably deleted the results of these jobs.
        let older = user.with_jobs(|jobs| jobs.newest(4 * RECENT));
        after.extend(pick(older.get(3 * RECENT..).unwrap_or_default(), random));
    }
    let handling = match random.below(24) {
        0 => Handling::Overrun,
        1 => Handling::CancelAndContinue,
        2..=5 => Handling::FailOften,
        6 | 7 if has_inputs => Handling::FanOut,
        _ => Handling::Finish,
    };
    let call = Call {
        inputs: inputs.iter().map(JobId::to_string).collect(),
        values: vec![Value::Null; inputs.len()],
        after: after.iter().map(JobId::to_string).collect(),
        accepts_failures: random.one_in(3),
        has_on_failure: random.one_in(5),
        shares_alert: random.one_in(3),
        handling,
        is_slow: random.one_in(12),
        ..Call::default()
    };
    let pointers = (0..).map(|index| format!("/values/{index}"));
    let options = if call.accepts_failures {
        TaskOptions::new().outcomes(pointers.zip(inputs))
    } else {
        TaskOptions::new().inputs(pointers.zip(inputs))
    };
    let mut options = options
        .submit_once(handling == Handling::FanOut)
        .after(after)
        .on_failure(if call.has_on_failure { "alert" } else { "" })
        .max_attempts(1 + random.below(2) as u32)
        .initial_backoff(Duration::from_millis(100))
        .delay(Duration::from_millis(if random.one_in(12) { random.below(4_000) } else { 0 }))
        .fairness_key(["", "", "a", "b"][random.below(4) as usize])
        .priority(random.below(2) as i32);
    if call.has_on_failure && call.shares_alert {
        let shared = TaskOptions::new().key(ALERT_KEY).key_until(KeyUntil::Finished);
        options = options.on_failure_options(shared);
    }
    if handling == Handling::Overrun {
        options = options.start_to_close(TIME_LIMIT);
    }
    if random.one_in(16) {
        options = options.schedule_to_start(TIME_LIMIT);
    }
    if random.one_in(4) {
        options = options.keep_result(Duration::from_secs(*random.pick(&[0, 0, 5])));
    }
    if random.one_in(10) {
        options = options.name(SCRAP);
    } else if random.one_in(6) {
        options = options.name(HOOK);
    }
    (to_json(&call).unwrap_or_default(), options)
}
