//! Tests of dead letters, replays and retention.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Client;
use pinfold_recipes::{Cause, Failure, JobId, Master, MasterOptions, TaskOptions, TaskQueue};

use crate::fixture::{Fixture, MULTI, children, connect, wait_until_elected};

fn body(text: &'static str) -> Bytes {
    Bytes::from_static(text.as_bytes())
}

fn custom_options() -> TaskOptions {
    TaskOptions::new()
        .max_attempts(2)
        .initial_backoff(Duration::from_millis(10))
        .priority(3)
        .key("k")
        .heartbeat(Duration::from_secs(60))
}

/// Submits a job and fails it permanently.
async fn dead(queue: &TaskQueue, payload: &'static str, options: TaskOptions) -> JobId {
    let job = queue.submit_with(body(payload), options).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!(claim.job, job);
    claim.fail(Failure::fatal(format!("{payload} failed"))).await.expect("fail the task");
    job
}

async fn done(queue: &TaskQueue, options: TaskOptions) -> JobId {
    let job = queue.submit_with(body("p"), options).await.expect("submit");
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    job
}

#[tokio::test]
async fn dead_letters_include_details_and_are_paginated() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("queue");
    let queue = TaskQueue::new(client.clone(), &root);
    assert_eq!(queue.dead_letters(None, 10).await.expect("list without a root"), []);
    let first = dead(&queue, "one", custom_options()).await;
    let second = dead(&queue, "two", TaskOptions::new()).await;
    let third = queue.submit_with(body("three"), TaskOptions::new()).await.expect("submit");
    queue.cancel(&third, "no more").await.expect("cancel");
    let letters = queue.dead_letters(None, 10).await.expect("list dead letters");
    let jobs: Vec<&JobId> = letters.iter().map(|letter| &letter.job).collect();
    assert_eq!(jobs, [&first, &second, &third]);
    let letter = &letters[0];
    assert_eq!((letter.attempt, letter.worker.as_str()), (1, "w"));
    assert_eq!((letter.cause, letter.reason.as_str()), (Cause::Failed, "one failed"));
    assert_eq!((&letter.payload, &letter.options), (&body("one"), &custom_options()));
    assert!((client.wall_ms() - letter.ended_ms).abs() < 60_000, "{}", letter.ended_ms);
    assert_eq!((letters[2].cause, letters[2].worker.as_str()), (Cause::Cancelled, ""));
    let page = queue.dead_letters(Some(&first), 1).await.expect("list dead letters");
    assert_eq!(page, letters[1..2]);
    assert_eq!(
        queue.dead_letter(&third).await.expect("find the dead letter").as_ref(),
        Some(&letters[2])
    );
    // Overwrite the dead letter with data that is not a record.
    client.set(&format!("{root}/dead/{first}"), "what", -1).await.expect("overwrite the znode");
    let letter = queue
        .dead_letter(&first)
        .await
        .expect("find the dead letter")
        .expect("find the dead letter");
    assert_eq!((letter.cause, &letter.payload), (Cause::Unreadable, &body("what")));
}

#[tokio::test]
async fn replay_creates_a_job_with_the_same_options_and_key() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let job = dead(&queue, "one", custom_options()).await;
    let again = queue.replay(&job).await.expect("replay");
    assert!(again > job);
    assert_eq!(queue.dead_letter(&job).await.expect("send the query"), None);
    let same = queue.submit_with(Bytes::new(), custom_options()).await.expect("resubmit");
    assert_eq!(same, again);
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!((&claim.job, claim.attempt, &claim.payload), (&again, 1, &body("one")));
    claim.fail(Failure::fatal("once more")).await.expect("fail the task");
    let letter =
        queue.dead_letter(&again).await.expect("send the query").expect("find the dead letter");
    assert_eq!(letter.options, custom_options());
    let error = queue.replay(&job).await.expect_err("no dead letter");
    assert_eq!(error.name(), "NO_NODE");
    assert!(error.message().contains(job.as_str()), "{error}");
    assert_eq!(error.path(), Some(format!("{root}/dead/{job}").as_str()));
}

#[tokio::test]
async fn replay_creates_one_job_despite_lost_replies_and_races() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let direct = TaskQueue::new(fixture.client().await, &root);
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    for options in [custom_options(), TaskOptions::new()] {
        let job = dead(&direct, "p", options).await;
        proxy.cut_after(MULTI);
        let again = queue.replay(&job).await.expect("replay");
        assert!(proxy.was_cut());
        assert_eq!(direct.counts().await.expect("get the counts").waiting, 1);
        assert!(direct.cancel(&again, "gone").await.expect("cancel"));
        // Both concurrent replays may read the dead letter before it is deleted.
        let (one, two) = tokio::join!(direct.replay(&again), queue.replay(&again));
        let replayed: Vec<JobId> = [one, two].into_iter().flatten().collect();
        assert!(
            !replayed.is_empty() && replayed.iter().all(|job| *job == replayed[0]),
            "{replayed:?}"
        );
        assert_eq!(direct.counts().await.expect("get the counts").waiting, 1);
        assert!(direct.cancel(&replayed[0], "gone").await.expect("cancel"));
        assert!(direct.forget(&replayed[0]).await.expect("forget"));
    }
}

#[tokio::test]
async fn dead_letters_are_replayed_by_cause_and_in_order() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    // The replay of a job with a key takes one more read, which must not change the order.
    let keyed = dead(&queue, "first", custom_options()).await;
    let cancelled = queue.submit_with(body("unwanted"), TaskOptions::new()).await.expect("submit");
    queue.cancel(&cancelled, "").await.expect("cancel");
    let plain = dead(&queue, "second", TaskOptions::new()).await;
    let causes = ["failed", "deadline"].map(|name| name.parse::<Cause>().expect("a known cause"));
    assert_eq!(queue.dead_jobs(&causes).await.expect("list"), [keyed, plain.clone()]);
    let replayed = queue.replay_dead(&causes).await.expect("replay");
    assert!(replayed.len() == 2 && replayed.is_sorted(), "{replayed:?}");
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!((&claim.job, &claim.payload), (&replayed[0], &body("first")));
    let forgotten = queue.forget_many(&[plain, cancelled]).await;
    assert_eq!(forgotten, [Ok(false), Ok(true)]);
    let error = "canceled".parse::<Cause>().expect_err("a misspelled cause");
    assert!(error.message().contains("cancelled"), "{error}");
}

#[tokio::test]
async fn forgetting_a_job_frees_its_key() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let first = done(&queue, custom_options()).await;
    assert!(queue.forget(&first).await.expect("forget"));
    assert!(!queue.forget(&first).await.expect("handle a missing task"));
    let second = dead(&queue, "two", custom_options()).await;
    assert_ne!(second, first);
    assert!(queue.forget(&second).await.expect("forget"));
    assert!(children(&client, &format!("{root}/keys")).await.is_empty());
    let third = queue.submit_with(body("three"), custom_options()).await.expect("submit");
    assert!(!queue.forget(&third).await.expect("find a waiting task"));
    assert_eq!(queue.counts().await.expect("get the counts").waiting, 1);
    // The call still reports success if its reply is lost.
    let claim = queue.claim("w").await.expect("claim a task");
    claim.complete(Bytes::new()).await.expect("commit the result");
    let proxy = fixture.proxy();
    let proxied = TaskQueue::new(connect(proxy.address()).await, &root);
    proxy.cut_after(MULTI);
    assert!(proxied.forget(&third).await.expect("forget"));
    assert!(proxy.was_cut());
}

#[tokio::test]
async fn results_and_dead_letters_are_forgotten_separately() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    for _ in 0..3 {
        done(&queue, TaskOptions::new()).await;
    }
    dead(&queue, "p", custom_options()).await;
    assert_eq!(queue.forget_results(Duration::from_secs(3_600)).await.expect("forget"), 0);
    assert_eq!(queue.forget_results(Duration::ZERO).await.expect("forget"), 3);
    let counts = queue.counts().await.expect("get the counts");
    assert_eq!((counts.done, counts.dead), (0, 1));
    assert_eq!(queue.forget_dead(Duration::ZERO).await.expect("forget"), 1);
}

/// Waits until `parent` has no children.
async fn wait_until_empty(client: &Client, parent: &str) {
    loop {
        let (left, _, mut watch) = client.get_children_watch(parent).await.expect("list children");
        if left.is_empty() {
            return;
        }
        watch.next().await.expect("receive an event");
    }
}

#[tokio::test]
async fn leading_master_enforces_retention() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    done(&queue, custom_options().key("done")).await;
    let letter = dead(&queue, "p", custom_options()).await;
    let retention = Some(Duration::from_millis(100));
    let options = MasterOptions { retention, ..MasterOptions::new("m") };
    let leader = Master::start(&client, &root, options).await.expect("start a master");
    wait_until_elected(&leader).await;
    wait_until_empty(&client, &format!("{root}/results")).await;
    done(&queue, TaskOptions::new()).await;
    wait_until_empty(&client, &format!("{root}/results")).await;
    assert_eq!(children(&client, &format!("{root}/keys")).await, ["k"]);
    assert!(
        queue.dead_letter(&letter).await.expect("send the query").is_some(),
        "no dead_retention is set"
    );
    leader.stop().await.expect("stop");
    let options = MasterOptions { dead_retention: retention, ..MasterOptions::new("m") };
    let _leader = Master::start(&client, &root, options).await.expect("start a master");
    wait_until_empty(&client, &format!("{root}/dead")).await;
    assert!(children(&client, &format!("{root}/keys")).await.is_empty());
}
