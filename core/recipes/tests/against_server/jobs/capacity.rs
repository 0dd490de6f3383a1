//! Tests of queues that have reached a quota or `max_waiting`, and of outcomes that are rejected.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::ErrorCode::{NoNode, QuotaExceeded};
use pinfold_client::{Acl, Client, CreateMode, ErrorKind, MultiOp, Options, Outcome};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{
    Assignment, Failure, JobId, Place, PurgeOptions, TaskOptions, TaskQueue, Worker, WorkerEvent,
    WorkerOptions, ensure_path, from_json,
};
use pinfold_server::embedded::Server;

use crate::fixture::{
    advance_clock, children, connect_with_long_session, next_assignment, start_master, start_worker,
};
use crate::warnings::Warnings;

const ROOT: &str = "/team/app";
const QUOTA: &str = "/zookeeper/quota/team";
const TIME_LIMIT: Duration = Duration::from_secs(9);
const OUTCOME_REJECTED: &str = "cannot store an outcome";

/// A queue on an embedded server, because ZooKeeper does not enforce quotas by default.
struct Team {
    server: Server,
    client: Client,
    queue: TaskQueue,
}

impl Team {
    async fn start() -> Team {
        Team::with_setting("enforceQuota", "true").await
    }

    async fn with_setting(name: &str, value: &str) -> Team {
        let server = Server::builder().property(name, value).unwrap().start().unwrap();
        let client = connect_with_long_session(&server.address()).await;
        ensure_path(&client, ROOT).await.unwrap();
        Team { queue: TaskQueue::new(client.clone(), ROOT), server, client }
    }

    /// Sets a hard limit on the parent of the queue's root.
    async fn set_limit(&self, name: &str, limit: i64) {
        let [limits, stats] = ["limits", "stats"].map(|name| format!("{QUOTA}/zookeeper_{name}"));
        let data = format!("count=-1,bytes=-1=;{name}={limit}");
        ensure_path(&self.client, &limits).await.unwrap();
        self.client.set(&limits, data, -1).await.unwrap();
        ensure_path(&self.client, &stats).await.unwrap();
    }

    /// Sets a hard limit that leaves no room. `field` is the index of its usage in the stats.
    async fn leave_no_room(&self, name: &str, field: usize) {
        self.set_limit(name, i64::MAX).await;
        let (stats, _) = self.client.get(&format!("{QUOTA}/zookeeper_stats")).await.unwrap();
        let used = str::from_utf8(&stats).unwrap().split([',', '=']).nth(2 * field + 1).unwrap();
        self.set_limit(name, used.parse().unwrap()).await;
    }

    async fn submit(&self, options: TaskOptions) -> JobId {
        self.queue.submit_with(Bytes::new(), options).await.unwrap()
    }

    async fn count(&self, parent: &str) -> usize {
        children(&self.client, &format!("{ROOT}/{parent}")).await.len()
    }
}

#[tokio::test]
async fn queue_that_producers_have_filled_can_be_operated_and_drained() {
    for (name, limit) in [("countHardLimit", 120), ("byteHardLimit", 60_000)] {
        let team = Team::start().await;
        // The handle has already seen that there is no quota.
        let first = team.submit(TaskOptions::new().key("first")).await;
        team.set_limit(name, limit).await;
        let fill = async |queue: TaskQueue| {
            let error = queue.submit_many(vec![Bytes::new(); 1_000]).await.unwrap_err();
            assert!(error.is(QuotaExceeded) && error.message().contains("/team"), "{error}");
        };
        let mut producers = vec![team.queue.clone()];
        for _ in 0..4 {
            let client = Client::connect(Options::new(team.server.address())).await.unwrap();
            producers.push(TaskQueue::new(client, ROOT));
        }
        join_all(producers.into_iter().map(fill)).await;
        let accepted = team.count("tasks").await;
        assert!(accepted > 50, "{name}: {accepted}");

        assert_eq!(team.submit(TaskOptions::new().key("first")).await, first);
        team.queue.pause().await.unwrap();
        assert!(team.queue.cancel(&first, "not needed").await.unwrap());
        team.queue.resume().await.unwrap();
        let _master = start_master(&team.client, ROOT, "m").await;
        let worker = start_worker(&team.client, ROOT, "w", 4).await;
        let runs = Arc::new(AtomicU32::new(0));
        let counted = Arc::clone(&runs);
        let handler = move |_: Assignment| {
            counted.fetch_add(1, Ordering::Relaxed);
            async { Ok(vec![0; 100].into()) }
        };
        let counts = tokio::select! {
            () = worker.serve(handler) => panic!("the worker stopped"),
            counts = team.queue.drain() => counts.unwrap(),
        };
        let runs = runs.load(Ordering::Relaxed) as usize;
        assert_eq!((runs, counts.done as usize, counts.dead), (accepted - 1, accepted - 1, 1));
    }
}

#[tokio::test]
async fn queue_on_a_full_server_can_be_operated_and_reports_progress() {
    let team = Team::with_setting("pinfold.dataBytes", "100000").await;
    let first = team.submit(TaskOptions::new()).await;
    let refused = team.queue.submit_many(vec![Bytes::new(); 1_000]).await.unwrap_err();
    assert!(refused.is(QuotaExceeded), "{refused}");
    assert!(refused.message().contains("pinfold.dataBytes"), "{refused}");
    team.queue.pause().await.unwrap();
    assert!(team.queue.cancel(&first, "not needed").await.unwrap());
    team.queue.resume().await.unwrap();
    let _master = start_master(&team.client, ROOT, "m").await;
    let worker = start_worker(&team.client, ROOT, "w", 2).await;
    // The larger report does not fit, and leaves an empty znode as a heartbeat.
    for (size, is_stored) in [(100, true), (16_000, false)] {
        let held = next_assignment(&worker).await;
        worker.progress(&held, &vec![0; size]).await.unwrap();
        let (data, _) = team.client.get(&format!("{ROOT}/progress/{}", held.task)).await.unwrap();
        assert_eq!(data.len() > size, is_stored);
        worker.complete(&held, Bytes::new()).await.unwrap();
    }
    assert!(team.queue.purge(&PurgeOptions::new()).await.unwrap() > 80);
    team.submit(TaskOptions::new()).await;
}

#[tokio::test]
async fn small_jobs_that_fill_a_server_leave_room_for_larger_results() {
    let team = Team::with_setting("pinfold.dataBytes", "50000").await;
    let refused = team.queue.submit_many(vec![Bytes::new(); 200]).await.unwrap_err();
    assert!(refused.is(QuotaExceeded), "{refused}");
    let accepted = team.count("tasks").await;
    assert!(accepted > 40, "{accepted}");
    for _ in 0..accepted {
        team.queue.claim("w").await.unwrap().complete(vec![0; 800].into()).await.unwrap();
    }
}

#[tokio::test]
async fn jobs_that_fill_a_quota_leave_room_for_their_failure_jobs() {
    for (name, limit) in [("countHardLimit", 80), ("byteHardLimit", 60_000)] {
        let team = Team::start().await;
        team.set_limit(name, limit).await;
        let options = TaskOptions::new().on_failure("alert");
        let mut accepted = Vec::new();
        while let Ok(job) = team.queue.submit_with(Bytes::new(), options.clone()).await {
            accepted.push(job);
        }
        assert!(accepted.len() > 20, "{name}: {accepted:?}");
        for job in &accepted {
            assert!(team.queue.cancel(job, &"x".repeat(300)).await.unwrap());
        }
        assert_eq!(team.count("tasks").await, accepted.len());
    }
}

#[tokio::test]
async fn inherited_failure_jobs_do_not_stop_a_full_queue() {
    let team = Team::start().await;
    team.set_limit("countHardLimit", 80).await;
    let mut accepted = Vec::new();
    while let Ok(job) = team.queue.submit_with(Bytes::new(), TaskOptions::new().name("pay")).await {
        accepted.push(job);
    }
    let definitions = br#"{"pay":{"options":{"on_failure":"alert"}}}"#;
    let app = AppHost::new(ROOT).tasks(["pay"]).definitions(from_json(definitions).unwrap());
    let running = app.worker().start(&team.client).await.unwrap();
    let all_fail = async {
        for job in &accepted {
            assert!(team.queue.result(job).await.unwrap().result.is_err());
        }
    };
    tokio::select! {
        () = all_fail => {}
        () = running.worker().serve(async |_| Err(Failure::fatal("declined"))) => unreachable!(),
    }
    assert!((1..accepted.len()).contains(&team.count("tasks").await), "the alerts that fit");
}

#[tokio::test]
async fn claim_without_room_outlasts_its_time_limit() {
    let team = Team::start().await;
    let mut warnings = Warnings::collect();
    let job = team.submit(TaskOptions::new().start_to_close(TIME_LIMIT)).await;
    let claim = team.queue.claim("c").await.unwrap();
    team.set_limit("byteHardLimit", 5_000).await;
    let make_room = async {
        warnings.wait_for(OUTCOME_REJECTED).await;
        advance_clock(TIME_LIMIT + Duration::from_secs(1)).await;
        team.set_limit("byteHardLimit", 50_000).await;
    };
    tokio::join!(claim.complete(vec![0; 10_000].into()), make_room).0.unwrap();
    assert_eq!(team.queue.result(&job).await.unwrap().attempt, 1);
}

#[tokio::test]
async fn pause_marker_of_a_generated_id_lasts_as_long_as_its_worker() {
    let team = Team::start().await;
    let client = Client::connect(Options::new(team.server.address())).await.unwrap();
    let mut workers = Vec::new();
    for id in ["", "", "named"] {
        let worker = start_worker(&client, ROOT, id, 1).await;
        team.queue.drain_worker(worker.id()).await.unwrap();
        workers.push(worker);
    }
    team.server.expire_session(client.session().unwrap().id).unwrap();
    for worker in &workers {
        while worker.next().await.unwrap() != WorkerEvent::SessionRenewed {}
    }
    assert_eq!(team.count("resting").await, 3);
    workers.remove(0).stop().await.unwrap();
    assert_eq!(team.count("resting").await, 2);
    // The session ends while the other workers are still registered, as it does after a crash.
    client.living().close().await.unwrap();
    assert_eq!(children(&team.client, &format!("{ROOT}/resting")).await, ["named"]);
}

#[tokio::test]
async fn result_without_room_outlasts_the_time_limit_and_is_stored_later() {
    let team = Team::start().await;
    let _master = start_master(&team.client, ROOT, "m").await;
    let worker = start_worker(&team.client, ROOT, "w", 3).await;
    let mut warnings = Warnings::collect();
    let job = team.submit(TaskOptions::new().start_to_close(TIME_LIMIT)).await;
    let held = next_assignment(&worker).await;
    let overdue = team.submit(TaskOptions::new().start_to_close(TIME_LIMIT)).await;
    next_assignment(&worker).await;
    team.leave_no_room("byteHardLimit", 1).await;
    worker.progress(&held, b"dropped").await.unwrap();
    let make_room = async {
        warnings.wait_for(OUTCOME_REJECTED).await;
        // This leaves room for the master to retry the job, but not for the result.
        team.set_limit("byteHardLimit", 5_000).await;
        team.server.step_clock(TIME_LIMIT.as_millis() as i64);
        advance_clock(TIME_LIMIT).await;
        // The master retries the later job, so it has also examined the earlier one.
        assert_eq!(next_assignment(&worker).await.task, overdue);
        team.set_limit("byteHardLimit", 50_000).await;
    };
    let (completed, ()) = tokio::join!(worker.complete(&held, vec![0; 10_000].into()), make_room);
    completed.unwrap();
    assert_eq!(team.queue.result(&job).await.unwrap().attempt, 1);
}

#[tokio::test]
async fn worker_with_an_outcome_that_does_not_fit_can_be_stopped() {
    let team = Team::start().await;
    let _master = start_master(&team.client, ROOT, "m").await;
    let worker = start_worker(&team.client, ROOT, "w", 1).await;
    team.submit(TaskOptions::new()).await;
    let held = next_assignment(&worker).await;
    team.set_limit("byteHardLimit", 5_000).await;
    // The commit continues in the background.
    let complete = worker.complete(&held, vec![0; 10_000].into());
    assert!(futures::FutureExt::now_or_never(complete).is_none());
    worker.stop().await.unwrap();
    assert_eq!(team.count("tasks").await, 1);
}

#[tokio::test]
async fn outcomes_that_an_acl_denies_are_stored_later() {
    let team = Team::start().await;
    let _master = start_master(&team.client, ROOT, "m").await;
    let options = WorkerOptions::new("w", 1).with_functions(["job"]);
    let worker = Worker::start(&team.client, ROOT, options).await.unwrap();
    let job = team.submit(TaskOptions::new().name("job")).await;
    for parent in ["tasks", "dead", "results"] {
        if parent == "results" {
            team.submit(TaskOptions::new().name("job")).await;
        }
        let held = next_assignment(&worker).await;
        let path = format!("{ROOT}/{parent}");
        let read_and_admin = Acl::new(1 | 16, "world", "anyone");
        team.client.set_acl(&path, &[read_and_admin], -1).await.unwrap();
        let settle = async {
            match parent {
                "tasks" => worker.release(&held).await,
                "dead" => worker.fail(&held, Failure::fatal("bad")).await,
                _ => worker.complete(&held, Bytes::new()).await,
            }
        };
        let mut warnings = Warnings::collect();
        let correct = async {
            warnings.wait_for(OUTCOME_REJECTED).await;
            team.client.set_acl(&path, &Acl::open_unsafe(), -1).await.unwrap();
        };
        tokio::join!(settle, correct).0.unwrap();
    }
    let letter = team.queue.dead_letter(&job).await.unwrap().unwrap();
    assert_eq!((letter.attempt, letter.reason.as_str()), (1, "bad"));
    assert_eq!(team.count("results").await, 1);
}

#[tokio::test]
async fn master_and_workers_wait_for_room_and_purge_makes_it() {
    let team = Team::start().await;
    let wanted = team.submit(TaskOptions::new()).await;
    for _ in 0..10 {
        team.submit(TaskOptions::new().name("spam")).await;
    }
    let claimed = team.submit(TaskOptions::new().needs(["gpu"])).await;
    team.leave_no_room("countHardLimit", 0).await;
    let mut warnings = Warnings::collect();
    let _master = start_master(&team.client, ROOT, "m").await;
    let purge = async {
        warnings.wait_for("cannot register the worker").await;
        team.queue.purge(&PurgeOptions::new().names(["spam"])).await.unwrap()
    };
    let (worker, purged) = tokio::join!(start_worker(&team.client, ROOT, "w", 1), purge);
    assert_eq!((next_assignment(&worker).await.task, purged), (wanted, 10));

    team.leave_no_room("countHardLimit", 0).await;
    let mut warnings = Warnings::collect();
    let raise = async {
        warnings.wait_for("cannot claim a job").await;
        team.set_limit("countHardLimit", 100).await;
    };
    let abilities = ["gpu".to_owned()];
    let (claim, ()) = tokio::join!(team.queue.claim_able("c", &abilities), raise);
    assert_eq!(claim.unwrap().job, claimed);
}

#[tokio::test]
async fn job_whose_read_was_rejected_is_read_again() {
    let read_again = async |has_master: bool| {
        let team = Team::start().await;
        let job = team.submit(TaskOptions::new()).await;
        let path = format!("{ROOT}/tasks/{job}");
        let admin = Acl::new(16, "world", "anyone");
        team.client.set_acl(&path, &[admin], -1).await.unwrap();
        team.submit(TaskOptions::new()).await;
        let allow = async || team.client.set_acl(&path, &Acl::open_unsafe(), -1).await.unwrap();
        // The second job arrives after the first one has been skipped.
        if has_master {
            let _master = start_master(&team.client, ROOT, "m").await;
            let worker = start_worker(&team.client, ROOT, "w", 2).await;
            next_assignment(&worker).await;
            allow().await;
            assert_eq!(next_assignment(&worker).await.task, job);
        } else {
            let _second = team.queue.claim("c").await.unwrap();
            allow().await;
            assert_eq!(team.queue.claim("c").await.unwrap().job, job);
        }
    };
    tokio::join!(read_again(true), read_again(false));
}

#[tokio::test]
async fn max_waiting_refuses_whole_batches_until_the_backlog_shrinks() {
    let team = Team::start().await;
    let options = TaskOptions::new().max_waiting(100);
    let submit = |count| team.queue.submit_batch_with(vec![(Bytes::new(), options.clone()); count]);
    let keyed = team.submit(options.clone().key("k")).await;
    let error = submit(100).await.unwrap_err();
    assert_eq!((error.kind(), error.name()), (ErrorKind::QueueFull, "QUEUE_FULL"));
    assert_eq!((error.outcome(), team.count("tasks").await), (Outcome::NotApplied, 1));

    let outcomes = join_all((0..120).map(|_| submit(1))).await;
    assert_eq!(outcomes.iter().position(Result::is_err), Some(99));
    assert_eq!(team.count("tasks").await, 100);
    assert_eq!(team.submit(options.clone().key("k")).await, keyed);
    assert!(team.queue.cancel(&keyed, "").await.unwrap());
    submit(1).await.unwrap();
    submit(1).await.unwrap_err();
}

#[tokio::test]
async fn purge_deletes_the_selected_jobs_with_their_keys_and_progress() {
    let team = Team::start().await;
    let missing = TaskQueue::new(team.client.clone(), "/typo").purge(&PurgeOptions::new()).await;
    assert!(missing.unwrap_err().is(NoNode));
    let abilities = ["a()".to_owned(), "b()".to_owned()];
    let mut claims = Vec::new();
    for state in ["done", "dead", "assigned", "waiting"] {
        for name in ["a", "b"] {
            team.submit(TaskOptions::new().name(name).key(format!("{name}-{state}"))).await;
            if state == "waiting" {
                continue;
            }
            let claim = team.queue.claim_able("c", &abilities).await.unwrap();
            claim.progress(b"half").await.unwrap();
            match state {
                "done" => claim.complete(Bytes::new()).await.unwrap(),
                "dead" => claim.fail(Failure::fatal("bad")).await.unwrap(),
                _ => claims.push(claim),
            }
        }
    }
    let foreign = format!("{ROOT}/tasks/t-0000000099");
    let create = MultiOp::create(foreign, "no record", CreateMode::Persistent, &Acl::open_unsafe());
    team.client.multi(vec![create]).await.unwrap();
    team.set_limit("byteHardLimit", 1).await;

    let states = [Place::Waiting, Place::Assigned, Place::Done, Place::Dead];
    let of_a = PurgeOptions::new().states(states).names(["a"]);
    for (options, count) in [(of_a.clone().dry_run(true), 4), (of_a.clone(), 4), (of_a, 0)] {
        assert_eq!(team.queue.purge(&options).await.unwrap(), count);
    }
    claims[0].lost().await;
    assert_eq!(team.queue.purge(&PurgeOptions::new()).await.unwrap(), 2);
    let keys = children(&team.client, &format!("{ROOT}/keys")).await;
    assert_eq!(keys, ["b-assigned", "b-dead", "b-done"]);
    assert_eq!((team.count("tasks").await, team.count("progress").await), (0, 1));
}

#[tokio::test]
async fn retry_needs_no_room_for_another_znode() {
    let team = Team::start().await;
    let job = team.submit(TaskOptions::new()).await;
    team.queue.cancel(&job, "").await.unwrap();
    team.leave_no_room("countHardLimit", 0).await;
    assert!(team.queue.retry(&job).await.unwrap());
}
