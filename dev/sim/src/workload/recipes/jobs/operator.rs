//! Cancels, retries, replays, forgets and purges tasks at random, singly and in bulk. Also ends
//! delays, and pauses and limits a function.

use std::time::Duration;

use pinfold_client::{Error, ErrorCode};
use pinfold_recipes::{Cause, FunctionLimit, PurgeOptions, TaskId, TaskState};
use tokio::time::sleep;

use super::{Script, pick};
use crate::Random;
use crate::checks::recipes::functions::HOOK;
use crate::checks::recipes::jobs::SCRAP;
use crate::workload::recipes::{User, Waiting};

/// The maximum number of tasks in a bulk repair.
const MAX_BULK: usize = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repair {
    Retry,
    Replay,
}

pub(super) async fn run((mut user, mut random): (User, Random), script: Script) {
    // The run must not end while a call is in flight.
    let _operating = Waiting::begin(&user.recorder, "the operator's last call");
    while user.phase.is_busy() {
        match act(&user, script, &mut random).await {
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

/// Lets the remaining tasks of the function finish.
async fn release_function(user: &User) -> Result<(), Error> {
    user.job_queue().resume_function(HOOK).await?;
    user.job_queue().limit_function(HOOK, FunctionLimit::new()).await
}

fn new_limit(random: &mut Random) -> FunctionLimit {
    let (running, period) = (FunctionLimit::new().max_running(1), Duration::from_secs(1));
    let rate = FunctionLimit::new().max_starts(2, period);
    *random.pick(&[running, rate, running.max_starts(3, period), FunctionLimit::new()])
}

async fn act(user: &User, script: Script, random: &mut Random) -> Result<(), Error> {
    let (queue, way) = (user.job_queue(), *random.pick(&[Repair::Retry, Repair::Replay]));
    let Some(recent) = user.pick_recent(random) else { return Ok(()) };
    match random.below(22) {
        0..=2 => queue.cancel(&recent, "").await.map(drop),
        3 => queue.cancel_workflow(&recent, "").await.map(drop),
        4 | 5 => {
            user.with_jobs(|jobs| jobs.allow_deletion(recent.as_str()));
            queue.forget(&recent).await.map(drop)
        }
        6 => {
            let states =
                [TaskState::Waiting, TaskState::Assigned, TaskState::Done, TaskState::Dead];
            let options = PurgeOptions::new().states([*random.pick(&states)]).names([SCRAP]);
            queue.purge(&options).await.map(drop)
        }
        7 | 8 => {
            let causes = [Cause::Failed, Cause::Vanished, Cause::Deadline];
            let mut tasks = queue.dead_tasks(&causes[..3 * random.below(2) as usize]).await?;
            tasks.drain(..tasks.len().saturating_sub(MAX_BULK));
            tasks.sort_by_cached_key(|_| random.next_u64());
            repair(user, script, way, tasks).await
        }
        9 => queue.pause_function(HOOK).await,
        10 | 11 => queue.resume_function(HOOK).await,
        12 => queue.limit_function(HOOK, new_limit(random)).await,
        13 | 14 => queue.run_now(&recent).await.map(drop),
        _ => {
            let only_dependents = random.one_in(2);
            let task = pick(&user.with_jobs(|jobs| jobs.dead(only_dependents)), random);
            repair(user, script, way, task.into_iter().collect()).await
        }
    }
}

/// Retries or replays `tasks`, and checks the outcome.
pub(super) async fn repair(
    user: &User,
    script: Script,
    way: Repair,
    tasks: Vec<TaskId>,
) -> Result<(), Error> {
    let names = tasks.iter().map(TaskId::to_string).collect();
    let (queue, call) = (user.job_queue(), user.with_jobs(|jobs| jobs.begin_repair(names)));
    let mut renamed = Vec::new();
    if way == Repair::Retry {
        for task in &tasks {
            // A distant client needs seconds for each large workflow, which could outlast the run.
            if !user.phase.is_busy() {
                return Ok(());
            }
            queue.retry(task).await?;
        }
    } else {
        for (task, outcome) in tasks.iter().zip(queue.replay_many(&tasks).await) {
            match outcome {
                Ok(new) if new != *task => renamed.push(task.to_string()),
                Err(error) if !error.is(ErrorCode::NoNode) => return Err(error),
                _ => {}
            }
        }
    }
    user.check(|checks| checks.recipes.jobs.finish_repair(call, &renamed, script.is_calm));
    Ok(())
}
