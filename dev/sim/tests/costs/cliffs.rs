//! Tests the situations in which a cost must not grow with the number of jobs or calls.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::{join, join_all};
use pinfold_client::{Acl, CreateMode, ErrorCode, ErrorKind};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::internal::inspect::JobReader;
use pinfold_recipes::{
    Assignment, JobId, Overlap, PurgeOptions, RetryOutcome, ScheduleDefinition, Schedules,
    TaskOptions,
};
use tokio::time::{Instant, sleep};

use crate::link::Extensions;
use crate::scene::{ROOT, Scene, Situation, payload, round_trips, served, unserved};
use crate::simulate;

/// Returns the round trips in which a worker with four slots runs 300 jobs of this size.
fn round_trips_of_drain(payload_bytes: usize) -> u64 {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let batch = vec![(payload(payload_bytes), served()); 300];
        let jobs = scene.queue.submit_batch_with(batch).await.unwrap();
        let client = scene.connect().await;
        let app = AppHost::new(ROOT).tasks(["echo"]);
        let running = app.worker().capacity(4).start(&client).await.unwrap();
        let start = Instant::now();
        tokio::select! {
            () = running.worker().serve(async |_: Assignment| Ok(payload(0))) => panic!("stopped"),
            last = scene.queue.result(&jobs[299]) => drop(last.unwrap()),
        }
        round_trips(start.elapsed())
    })
}

#[test]
fn round_trips_of_a_drain_do_not_jump_with_the_size_of_its_jobs() {
    let small = round_trips_of_drain(15_000);
    for payload_bytes in [17_000, 20_000] {
        let large = round_trips_of_drain(payload_bytes);
        assert!(2 * large <= 3 * small, "{large} round trips instead of {small}");
    }
}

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
            let run = JobId::parse(&format!("t-{number:010}")).unwrap();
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

#[test]
fn retry_reads_the_dependents_of_all_inputs_together() {
    const INPUTS: usize = 300;
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let queue = &scene.queue;
        let inputs = queue.submit_batch_with(vec![(payload(0), unserved()); INPUTS]).await.unwrap();
        // The two dependents of each input are far apart, so the ranges between them overlap.
        for _ in 0..2 {
            let stage = inputs.iter().map(|input| (payload(0), unserved().after([input])));
            queue.submit_batch_with(stage.collect()).await.unwrap();
        }
        let worker = scene.spawn_worker();
        join_all(inputs.iter().map(|input| queue.cancel(input, ""))).await;
        while queue.counts().await.unwrap().dead < 3 * INPUTS as u64 {}
        worker.stop().await;

        scene.take_traffic();
        queue.retry_many(&inputs).await;
        let requests = scene.take_traffic().requests;
        assert_eq!(queue.counts().await.unwrap().dead, 0);
        assert!(requests < 20 * INPUTS as u64, "the retry took {requests} requests");
    });
}

#[test]
fn purge_of_a_backlog_takes_few_round_trips() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Backlog(3_000)).await;
        let start = Instant::now();
        assert_eq!(scene.queue.purge(&PurgeOptions::new()).await.unwrap(), 3_000);
        let round_trips = round_trips(start.elapsed());
        assert!(round_trips <= 20, "the purge took {round_trips} round trips");
    });
}

#[test]
fn existing_keys_of_a_batch_are_examined_together() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let job = |number: u32| (payload(100), unserved().key(number.to_string()));
        let batch = Vec::from_iter((0..3_000).map(job));
        let jobs = scene.queue.submit_batch_with(batch.clone()).await.unwrap();

        let start = Instant::now();
        assert_eq!(scene.queue.submit_batch_with(batch).await.unwrap(), jobs);
        let round_trips = round_trips(start.elapsed());
        assert!(round_trips <= 16, "the submit took {round_trips} round trips");
    });
}

#[test]
fn names_of_large_jobs_are_read_without_their_payloads() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let queue = &scene.queue;
        let batch = [served(), unserved()].map(|options| vec![(payload(20_000), options); 50]);
        let jobs = queue.submit_batch_with(batch.concat()).await.unwrap();
        let worker = scene.spawn_worker();
        join_all(jobs[..50].iter().map(|job| queue.result(job))).await;
        worker.stop().await;
        assert!(queue.cancel(&jobs[99], "").await.unwrap());

        let start = Instant::now();
        let names = join_all(jobs.iter().map(async |job| queue.name_of(job).await.unwrap())).await;
        let round_trips = round_trips(start.elapsed());
        let expected = ["echo", "undeployed"].map(|name| vec![Some(name.to_owned()); 50]);
        assert_eq!(names, expected.concat());
        assert!(round_trips <= 2, "reading the names took {round_trips} round trips");
    });
}

#[test]
fn due_schedule_runs_beside_more_idle_ones_than_the_client_allows_requests() {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let schedules = Schedules::new(scene.client.clone(), ROOT);
        let add = async |name: String, seconds| {
            let definition = ScheduleDefinition::every(name, Duration::from_secs(seconds));
            schedules.add(&definition.options(served())).await.unwrap();
        };
        let idle = Vec::from_iter(0..scene.client.options().in_flight_limit + 1_000);
        for numbers in idle.chunks(1_000) {
            join_all(numbers.iter().map(|number| add(format!("idle-{number}"), 100_000))).await;
        }
        add("soon".to_owned(), 1).await;

        let started = scene.starts.notified();
        let worker = scene.spawn_worker();
        tokio::time::timeout(Duration::from_secs(60), started).await.unwrap();
        worker.stop().await;
    });
}
