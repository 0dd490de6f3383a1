//! Cancels, retries, replays, forgets and purges jobs at random, singly and in bulk. Also ends
//! delays, and pauses and limits a function.

use std::time::Duration;

use pinfold_client::{Error, ErrorCode};
use pinfold_recipes::{Cause, JobId, Place, PurgeOptions, TaskLimit};
use tokio::time::sleep;

use super::{pick, workflows};
use crate::Random;
use crate::checks::recipes::functions::HOOK;
use crate::checks::recipes::jobs::{Removal, SCRAP};
use crate::workload::recipes::{User, Waiting};

/// The maximum number of jobs in a bulk repair.
const MAX_BULK: usize = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repair {
    Retry,
    Replay,
}

pub(super) async fn run((mut user, mut random): (User, Random)) {
    // The run must not end while a call is in flight.
    let _operating = Waiting::begin(&user.recorder, "the operator's last call");
    while user.phase.is_busy() {
        match act(&user, &mut random).await {
            // The queue does not exist yet.
            Err(error)
                if error.is(ErrorCode::NoNode) && user.with_jobs(|it| it.finished()) == 0 => {}
            Err(error) => user.recover("operating the queue", error).await,
            Ok(()) => {}
        }
        sleep(Duration::from_millis(random.below(500))).await;
    }
    while let Err(error) = release_function(&user).await {
        user.recover("releasing a function", error).await;
    }
}

/// Lets the remaining jobs of the function finish.
async fn release_function(user: &User) -> Result<(), Error> {
    user.job_queue().resume_task(HOOK).await?;
    user.job_queue().limit_task(HOOK, TaskLimit::new()).await
}

fn new_limit(random: &mut Random) -> TaskLimit {
    let (running, period) = (TaskLimit::new().max_running(1), Duration::from_secs(1));
    let rate = TaskLimit::new().max_starts(2, period);
    *random.pick(&[running, rate, running.max_starts(3, period), TaskLimit::new()])
}

async fn act(user: &User, random: &mut Random) -> Result<(), Error> {
    let (queue, way) = (user.job_queue(), *random.pick(&[Repair::Retry, Repair::Replay]));
    let Some(recent) = user.pick_recent(random) else { return Ok(()) };
    match random.below(24) {
        0..=2 => queue.cancel(&recent, "").await.map(drop),
        3 | 22 | 23 => workflows::cancel(user, recent, random).await,
        4 | 5 => remove(user, Removal::Forget(recent.to_string()), queue.forget(&recent)).await,
        6 => {
            let states = [Place::Waiting, Place::Assigned, Place::Done, Place::Dead];
            let state = *random.pick(&states);
            let options = PurgeOptions::new().states([state]).names([SCRAP]);
            remove(user, Removal::Purge(state), queue.purge(&options)).await
        }
        7 | 8 => {
            let causes = [Cause::Failed, Cause::Vanished, Cause::Deadline];
            let mut jobs = queue.dead_jobs(&causes[..3 * random.below(2) as usize]).await?;
            jobs.drain(..jobs.len().saturating_sub(MAX_BULK));
            jobs.sort_by_cached_key(|_| random.next_u64());
            repair(user, way, jobs).await
        }
        9 => queue.pause_task(HOOK).await,
        10 | 11 => queue.resume_task(HOOK).await,
        12 => queue.limit_task(HOOK, new_limit(random)).await,
        13 | 14 => queue.run_now(&recent).await.map(drop),
        _ => {
            let only_dependents = random.one_in(2);
            let job = pick(&user.with_jobs(|jobs| jobs.dead(only_dependents)), random);
            repair(user, way, job.into_iter().collect()).await
        }
    }
}

/// Runs a call that deletes jobs, during which the checks allow that.
async fn remove<T>(
    user: &User,
    removal: Removal,
    call: impl Future<Output = Result<T, Error>>,
) -> Result<(), Error> {
    let number = user.with_jobs(|jobs| jobs.begin_removal(removal));
    call.await?;
    user.with_jobs(|jobs| jobs.finish_removal(number));
    Ok(())
}

/// Replays `jobs` in one call or retries them one by one, and checks the outcome of each call.
pub(super) async fn repair(user: &User, way: Repair, jobs: Vec<JobId>) -> Result<(), Error> {
    let queue = user.job_queue();
    let calls = jobs.chunks(if way == Repair::Retry { 1 } else { MAX_BULK });
    // A distant client needs seconds for each large workflow, which could outlast the run.
    for jobs in calls.take_while(|_| user.phase.is_busy()) {
        let names = jobs.iter().map(JobId::to_string).collect();
        let (call, mut renamed) = (user.with_jobs(|jobs| jobs.begin_repair(names)), Vec::new());
        if way == Repair::Retry {
            queue.retry(&jobs[0]).await?;
        } else {
            for (job, outcome) in jobs.iter().zip(queue.replay_many(jobs).await) {
                match outcome {
                    Ok(new) if new != *job => renamed.push(job.to_string()),
                    Err(error) if !error.is(ErrorCode::NoNode) => return Err(error),
                    _ => {}
                }
            }
        }
        user.check(|checks| checks.recipes.jobs.finish_repair(call, &renamed));
    }
    Ok(())
}
