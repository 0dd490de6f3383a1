//! Tests the situations in which a cost must not grow with the number of jobs or calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{join, join_all};
use pinfold_client::{Acl, CreateMode, ErrorCode, ErrorKind};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::internal::inspect::JobReader;
use pinfold_recipes::{
    Assignment, Overlap, RetryOutcome, ScheduleDefinition, Schedules, TaskId, TaskOptions,
};
use tokio::time::{Instant, sleep};

use crate::link::Extensions;
use crate::scene::{ROOT, Scene, Situation, payload, round_trips, served, unserved};
use crate::simulate;

#[test]
fn short_jobs_are_prefetched_again_after_a_slow_one() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let jobs =
            scene.queue.submit_batch_with(vec![(payload(10), served()); 1_500]).await.unwrap();
        let calls = Arc::new(AtomicUsize::new(0));
        let counter = calls.clone();
        let handler = move |job: Assignment| {
            let is_slow = counter.fetch_add(1, Ordering::Relaxed) == 1_000;
            async move {
                if is_slow {
                    sleep(Duration::from_secs(1)).await;
                }
                Ok(job.payload)
            }
        };
        let client = scene.connect().await;
        let app = AppHost::new(ROOT).tasks(["echo"]);
        let running = app.worker().capacity(1).start(&client).await.unwrap();
        let measure = async {
            scene.queue.result(&jobs[1_000]).await.unwrap();
            let start = Instant::now();
            scene.queue.result(&jobs[1_499]).await.unwrap();
            round_trips(start.elapsed())
        };
        let round_trips = tokio::select! {
            () = running.worker().serve(handler) => panic!("the worker has stopped"),
            round_trips = measure => round_trips,
        };
        assert!(round_trips < 100, "499 jobs took {round_trips} round trips");
        assert_eq!(calls.load(Ordering::Relaxed), jobs.len());
    });
}

/// Checks that 100 submits of 50 kB fail with `kind`, and hardly delay a small one behind them.
async fn assert_refused_together(scene: &Scene, options: TaskOptions, kind: ErrorKind) {
    let start = Instant::now();
    let refused = (0..100).map(|_| scene.queue.submit_with(payload(50_000), options.clone()));
    let (refusals, accepted) = join(join_all(refused), scene.submit(unserved())).await;
    accepted.unwrap();
    for refusal in refusals {
        assert_eq!(refusal.unwrap_err().kind(), kind);
    }
    let round_trips = round_trips(start.elapsed());
    assert!(round_trips <= 6, "the submits took {round_trips} round trips");
}

#[test]
fn one_count_of_the_backlog_refuses_only_the_submits_that_were_waiting() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let job = scene.submit(unserved()).await.unwrap();
        scene.submit(unserved()).await.unwrap();
        assert_refused_together(&scene, unserved().max_waiting(2), ErrorKind::QueueFull).await;

        scene.submit(unserved().max_waiting(3)).await.unwrap_err();
        scene.queue.cancel(&job, "").await.unwrap();
        scene.submit(unserved().max_waiting(3)).await.unwrap();
    });
}

#[test]
fn one_reading_of_a_quota_refuses_all_waiting_submits() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Backlog(1)).await;
        let limits = ("/zookeeper_limits", "count=-1,bytes=-1=;byteHardLimit=40000");
        for (name, data) in [("", ""), limits, ("/zookeeper_stats", "count=0,bytes=0")] {
            let path = format!("/zookeeper/quota{ROOT}{name}");
            let acl = Acl::open_unsafe();
            scene.client.create(&path, data, CreateMode::Persistent, &acl).await.unwrap();
        }
        assert_refused_together(&scene, unserved(), ErrorCode::QuotaExceeded.into()).await;
    });
}

#[test]
fn retry_of_many_scheduled_jobs_reads_the_backlog_once() {
    const BACKLOG: u64 = 300;
    const SCHEDULES: u64 = 100;
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Backlog(BACKLOG as usize)).await;
        let schedules = Schedules::new(scene.client.clone(), ROOT);
        for number in 0..SCHEDULES {
            let definition =
                ScheduleDefinition::every(format!("s{number}"), Duration::from_secs(10));
            let definition = definition.options(unserved()).overlap(Overlap::Skip);
            schedules.add(&definition).await.unwrap();
        }
        let worker = scene.spawn_worker();
        while scene.queue.counts().await.unwrap().waiting < BACKLOG + SCHEDULES {}
        worker.stop().await;
        let mut runs = Vec::new();
        for number in BACKLOG..BACKLOG + SCHEDULES {
            let run = TaskId::parse(&format!("t-{number:010}")).unwrap();
            assert!(scene.queue.cancel(&run, "").await.unwrap());
            runs.push(run);
        }

        scene.take_traffic();
        for outcome in scene.queue.retry_many(&runs).await {
            assert_eq!(outcome.unwrap(), RetryOutcome::Revived);
        }
        let bytes = scene.take_traffic().bytes;
        assert!(bytes < 1_000_000, "the retry transferred {bytes} bytes beside 300 kB of jobs");
    });
}

#[test]
fn large_backlog_is_counted_while_it_is_listed() {
    const BACKLOG: usize = 100_000;
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        scene.queue.submit_batch_with(vec![(payload(0), unserved()); BACKLOG]).await.unwrap();

        let start = Instant::now();
        let counts = JobReader::open(&scene.queue).await.unwrap().counts().await.unwrap();
        let round_trips = round_trips(start.elapsed());
        assert_eq!(serde_json::json!(counts)["waiting"], BACKLOG);
        assert!(round_trips <= 50, "the counts took {round_trips} round trips");
    });
}
