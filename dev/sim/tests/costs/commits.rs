//! Tests which results of a busy worker wait for others to share their commit.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::Client;
use pinfold_recipes::internal::{AppHost, HandlerOutcome, HostHandle};
use pinfold_recipes::{Assignment, JobId, KeyLimit, TaskOptions, TaskQueue, WorkerEvent};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::link::Extensions;
use crate::scene::{ROOT, Scene, Situation, payload, served, unserved};
use crate::simulate;

const BACKLOG: usize = 600;
const JOB_TIME: Duration = Duration::from_millis(1);
/// The longest time that a commit takes if it does not wait.
const PROMPT: Duration = Duration::from_millis(3);

/// The time from the end of each job's handler until its result was stored.
type Delays = BTreeMap<JobId, Duration>;

/// Runs one job at a time like a child of `pinfold work`, and counts them in `finished`.
async fn serve(host: &HostHandle, finished: &watch::Sender<usize>, count: usize) -> Delays {
    let mut commits = FuturesUnordered::new();
    let mut handlers = FuturesUnordered::new();
    let mut delays = Delays::new();
    while delays.len() < count {
        tokio::select! {
            biased;
            Some((job, delay)) = commits.next() => drop(delays.insert(job, delay)),
            Some(job) = handlers.next() => {
                let job: Assignment = job;
                commits.push(async move {
                    let returned = Instant::now();
                    host.finish_patiently(&job, HandlerOutcome::Done(payload(0))).await.unwrap();
                    (job.task, returned.elapsed())
                });
                finished.send_modify(|finished| *finished += 1);
            }
            Some(WorkerEvent::Assigned(job)) = host.next_offer() => handlers.push(async move {
                host.begin(&job).await.unwrap();
                sleep(JOB_TIME).await;
                job
            }),
        }
    }
    delays
}

/// Submits a backlog in which every fiftieth job has the `special` options.
async fn submit_backlog(client: &Client, special: &TaskOptions, bytes: usize) -> Vec<JobId> {
    let options = |number| if number % 50 == 49 { special.clone() } else { served() };
    let batch = (0..BACKLOG).map(|number| (payload(bytes), options(number))).collect();
    TaskQueue::new(client.clone(), ROOT).submit_batch_with(batch).await.unwrap()
}

async fn drain(client: &Client) -> Delays {
    let app = AppHost::new(ROOT).tasks(["echo"]);
    let running = app.worker().capacity(1).start(client).await.unwrap();
    serve(running.worker().host(), &watch::Sender::new(0), BACKLOG).await
}

async fn connect() -> (Scene, Client) {
    let scene = Scene::start(Extensions::With, Situation::Busy).await;
    let client = scene.connect_nearby().await;
    (scene, client)
}

/// Checks that every fiftieth job was committed at once, although others have waited.
fn assert_only_others_wait(jobs: &[JobId], delays: &Delays) {
    for job in jobs.iter().skip(49).step_by(50) {
        assert!(delays[job] <= PROMPT, "{job} has waited for {:?}", delays[job]);
    }
    assert!(delays.values().filter(|delay| **delay > PROMPT).count() > BACKLOG / 10);
}

#[test]
fn results_of_a_backlog_share_their_commits() {
    for bytes in [10, 13_000, 40_000] {
        simulate(async {
            let (_scene, client) = connect().await;
            let jobs = submit_backlog(&client, &served(), bytes).await;
            let delays = drain(&client).await;
            let stats = jobs.iter().map(|job| client.exists(&format!("{ROOT}/results/{job}")));
            let stats = join_all(stats).await.into_iter();
            let commits: BTreeSet<_> = stats.map(|stat| stat.unwrap().unwrap().czxid).collect();
            assert!(commits.len() < BACKLOG / 4, "{} commits of {bytes} bytes", commits.len());

            assert!(delays.values().all(|delay| *delay <= Duration::from_millis(20) + PROMPT));
            // The worker has no backlog at the start and at the end.
            let ends = jobs[..4].iter().chain(&jobs[BACKLOG - 2..]);
            assert!(ends.map(|job| delays[job]).all(|delay| delay <= PROMPT));
        });
    }
}

#[test]
fn job_with_a_single_attempt_or_a_limit_does_not_wait() {
    let limit = KeyLimit { key: "k".to_owned(), max_running: 1, ..KeyLimit::default() };
    for special in [served().max_attempts(1), served().limit(limit)] {
        simulate(async {
            let (_scene, client) = connect().await;
            let jobs = submit_backlog(&client, &special, 10).await;
            assert_only_others_wait(&jobs, &drain(&client).await);
        });
    }
}

#[test]
fn job_with_dependents_does_not_wait() {
    simulate(async {
        let (scene, client) = connect().await;
        let jobs = submit_backlog(&client, &served(), 10).await;
        let inputs = jobs.iter().skip(49).step_by(50).cloned();
        scene.submit(unserved().after(inputs)).await.unwrap();
        assert_only_others_wait(&jobs, &drain(&client).await);
    });
}

#[test]
fn stop_ends_the_wait() {
    for count in (300..320).step_by(4) {
        simulate(async {
            let (scene, client) = connect().await;
            submit_backlog(&client, &served(), 10).await;
            let app = AppHost::new(ROOT).tasks(["echo"]);
            let running = app.worker().capacity(1).start(&client).await.unwrap();
            let finished = watch::Sender::new(0);
            let stop = async {
                finished.subscribe().wait_for(|finished| *finished == count).await.unwrap();
                tokio::select! {
                    _ = running.drain_within(Duration::from_secs(1)) => {}
                    () = sleep(PROMPT) => {}
                }
                client.exists(&format!("{ROOT}/results")).await.unwrap().unwrap().num_children
            };
            let stored = tokio::select! {
                _ = serve(running.worker().host(), &finished, BACKLOG) => panic!("it has drained"),
                stored = stop => stored,
            };
            assert!(stored as usize >= count, "{stored} of {count} results are stored");
            drop(scene);
        });
    }
}
