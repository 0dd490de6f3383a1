//! Tests that an idempotence key maps to one job, even if replies are lost.

use std::time::Duration;

use bytes::Bytes;
use futures::future::try_join_all;
use pinfold_client::{Acl, CreateMode};
use pinfold_recipes::internal::promise_to_poll;
use pinfold_recipes::{KeyUntil, TaskOptions, TaskQueue, WorkerEvent};

use crate::fixture::{Fixture, MULTI, children, connect, start_master, start_worker};

fn keyed(key: &str) -> TaskOptions {
    TaskOptions::new().key(key)
}

#[tokio::test]
async fn same_key_returns_the_same_job_even_after_completion() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let queue = TaskQueue::new(fixture.client().await, &root);
    let special = "a/b c%é..";
    let job = queue.submit_with(Bytes::from_static(b"1"), keyed(special)).await.expect("submit");
    let again =
        queue.submit_with(Bytes::from_static(b"2"), keyed(special)).await.expect("resubmit");
    assert_eq!(again, job);
    let other = queue.submit_with(Bytes::from_static(b"3"), keyed("a")).await.expect("submit");
    assert_ne!(other, job);
    let claim = queue.claim("w").await.expect("claim a task");
    assert_eq!((&claim.job, &claim.payload[..]), (&job, &b"1"[..]));
    claim.complete(Bytes::new()).await.expect("commit the result");
    let again =
        queue.submit_with(Bytes::from_static(b"4"), keyed(special)).await.expect("resubmit");
    assert_eq!(again, job);
    assert_eq!(queue.counts().await.expect("get the counts").waiting, 1);
    // The first character is above U+FFFF, which ZooKeeper does not allow in a path.
    let non_bmp = "\u{20bb7}野家";
    let job = queue.submit_with(Bytes::new(), keyed(non_bmp)).await.expect("submit");
    assert_eq!(queue.submit_with(Bytes::new(), keyed(non_bmp)).await.expect("resubmit"), job);
}

#[tokio::test]
async fn concurrent_submissions_with_one_key_create_one_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let mut submitting = Vec::new();
    for _ in 0..4 {
        let queue = TaskQueue::new(fixture.client().await, &root);
        let batch = (0..25).map(|n| (Bytes::new(), keyed(&format!("key {n}")))).collect();
        submitting.push(tokio::spawn(async move { queue.submit_batch_with(batch).await }));
    }
    let mut all = Vec::new();
    for one in submitting {
        all.push(one.await.expect("join the task").expect("submit"));
    }
    assert!(all.iter().all(|jobs| *jobs == all[0]), "{all:?}");
    let client = fixture.client().await;
    assert_eq!(children(&client, &format!("{root}/tasks")).await.len(), 25);
}

#[tokio::test]
async fn lost_reply_does_not_duplicate_a_keyed_job() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let direct = fixture.client().await;
    pinfold_recipes::submit(&direct, &root, "first").await.expect("submit");
    let proxy = fixture.proxy();
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    proxy.cut_after(MULTI);
    let call = (Bytes::new(), keyed("k"));
    let submitted = queue.find_or_submit(vec![call]).await.expect("submit").remove(0);
    assert!(proxy.was_cut());
    assert!(!submitted.existed, "the call has found its own task");
    let job = submitted.id;
    let other = TaskQueue::new(direct.clone(), &root);
    assert_eq!(other.submit_with(Bytes::new(), keyed("k")).await.expect("resubmit"), job);
    assert_eq!(children(&direct, &format!("{root}/tasks")).await.len(), 2);
}

#[tokio::test]
async fn incomplete_key_is_repaired() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = queue.submit_with(Bytes::new(), keyed("k")).await.expect("submit");
    // Remove the job ID from the key. This simulates a submitter that has created the job but has
    // not yet written its ID to the key.
    let key = format!("{root}/keys/k");
    let whole = client.get(&key).await.expect("read the key").0;
    let text = String::from_utf8(whole.to_vec()).expect("valid UTF-8");
    assert!(text.contains(job.as_str()));
    let half = text.replace(&format!(",\"task\":\"{job}\""), "");
    assert_ne!(half, text);
    client.set(&key, half, -1).await.expect("overwrite the znode");
    assert_eq!(queue.submit_with(Bytes::new(), keyed("k")).await.expect("resubmit"), job);
    assert_eq!(
        client.get(&key).await.expect("read the key").0,
        whole,
        "the key should be repaired"
    );
    // If the key's job does not exist, the key can be reused.
    client.set(&key, "{\"id\":\"nobody\"}\n", -1).await.expect("overwrite the znode");
    let next = queue.submit_with(Bytes::new(), keyed("k")).await.expect("submit");
    assert!(next > job);
}

#[tokio::test]
async fn key_is_free_once_its_job_has_been_deleted_by_hand() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let job = queue.submit_with(Bytes::new(), keyed("k")).await.expect("submit");
    client.delete(&format!("{root}/tasks/{job}"), -1).await.expect("delete the task");
    let next = queue.submit_with(Bytes::new(), keyed("k")).await.expect("submit");
    assert!(next > job);
    assert_eq!(queue.submit_with(Bytes::new(), keyed("k")).await.expect("resubmit"), next);
}

#[tokio::test]
async fn late_reply_does_not_change_a_key_that_was_created_again() {
    // Without the driver, a call advances only when this test polls it.
    promise_to_poll();
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let direct = TaskQueue::new(client.clone(), &root);
    let distant = fixture.client().await;
    let queue = TaskQueue::new(distant.clone(), &root);
    queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("open the queue");
    let _first = direct.claim("w").await.expect("claim a task");
    let mut late = Box::pin(queue.submit_with(Bytes::new(), keyed("k")));
    while distant.exists(&format!("{root}/keys/k")).await.expect("read the key").is_none() {
        assert!(futures::poll!(&mut late).is_pending());
    }
    let claim = direct.claim("w").await.expect("claim the task");
    // The call does not see its reply until it is polled again.
    claim.complete(Bytes::new()).await.expect("commit the result");
    assert!(direct.forget(&claim.job).await.expect("forget"));
    let key = format!("{root}/keys/k");
    let record = "{\"id\":\"another\"}\n";
    let acl = Acl::open_unsafe();
    client.create(&key, record, CreateMode::Persistent, &acl).await.expect("create the key");
    assert_eq!(late.await.expect("submit"), claim.job);
    assert_eq!(distant.get(&key).await.expect("read the key").0, record);
}

#[tokio::test]
async fn concurrent_calls_with_one_key_take_effect_in_their_order() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let first_wins = TaskOptions::new().key("other").key_until(KeyUntil::Finished);
    for (options, expected) in [(replacing(), "199"), (first_wins, "0")] {
        // The second round finds a key whose job has finished.
        for _ in 0..2 {
            let submit = |n: u32| queue.submit_with(n.to_string().into(), options.clone());
            let jobs = try_join_all((0..200).map(submit)).await.expect("submit");
            let claim = queue.claim("w").await.expect("claim the task");
            assert!(jobs.iter().all(|job| *job == claim.job), "{jobs:?}");
            assert_eq!(claim.payload, expected);
            claim.complete(Bytes::new()).await.expect("commit the result");
        }
    }
}

/// Apache ZooKeeper cannot restart after it has closed a session with too many ephemeral znodes.
#[tokio::test]
async fn large_batch_of_replacements_guards_few_keys_at_a_time() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = |n| TaskOptions::new().key(format!("k{n}")).replace(true);
    let submit =
        || queue.submit_batch_with((0..1_500).map(|n| (Bytes::new(), options(n))).collect());
    let jobs = submit().await.expect("submit");
    // ZooKeeper before 3.6 cannot list ephemeral znodes.
    let Ok(guards) = client.get_ephemerals(&format!("{root}/keys")).await else { return };
    assert_eq!(guards, [""; 0]);
    let count_guards = async {
        loop {
            let guards = client.get_ephemerals(&root).await.expect("list the guards").len();
            assert!(guards <= 1_025, "{guards}");
        }
    };
    tokio::select! {
        replaced = submit() => assert_eq!(replaced.expect("replace"), jobs),
        () = count_guards => {}
    }
}

fn replacing() -> TaskOptions {
    TaskOptions::new().key("k").replace(true)
}

#[tokio::test]
async fn concurrent_submissions_take_an_expired_key_over_once() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let mut queues = Vec::new();
    for _ in 0..4 {
        queues.push(TaskQueue::new(fixture.client().await, &root));
    }
    for options in [TaskOptions::new().key("k").key_until(KeyUntil::Started), replacing()] {
        for _ in 0..5 {
            let submits =
                queues.iter().map(|queue| queue.submit_with(Bytes::new(), options.clone()));
            let jobs = try_join_all(submits).await.expect("submit");
            assert!(jobs.iter().all(|job| *job == jobs[0]), "{jobs:?}");
            assert_eq!(queues[0].counts().await.expect("get the counts").waiting, 1);
            let claim = queues[0].claim("w").await.expect("claim the task");
            claim.complete(Bytes::new()).await.expect("commit the result");
        }
    }
}

#[tokio::test]
async fn key_outlives_the_job_that_it_was_taken_from() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let options = TaskOptions::new().key("k").key_until(KeyUntil::Finished);
    let submit = |options: TaskOptions| queue.submit_with(Bytes::new(), options);
    let first = submit(options.clone()).await.expect("submit");
    assert!(queue.cancel(&first, "").await.expect("cancel"));
    queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let error = submit(options.clone().max_waiting(1)).await.expect_err("the queue is full");
    assert_eq!(error.name(), "QUEUE_FULL");
    let second = submit(options.clone()).await.expect("submit");
    assert!(second > first && queue.forget(&first).await.expect("forget"));
    assert_eq!(submit(options).await.expect("resubmit"), second);
}

#[tokio::test]
async fn lost_reply_does_not_duplicate_a_replacement_that_has_run_since() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let proxy = fixture.proxy();
    let direct = TaskQueue::new(fixture.client().await, &root);
    let job = direct.submit_with("old".into(), replacing()).await.expect("submit");
    let queue = TaskQueue::new(connect(proxy.address()).await, &root);
    proxy.close_after(MULTI);
    // A replacement needs no room in the queue.
    let replace = queue.submit_with("new".into(), replacing().max_waiting(1));
    let run = async {
        while !proxy.was_cut() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        let claim = direct.claim("w").await.expect("claim the task");
        assert_eq!(&claim.payload[..], b"new");
        claim.complete(Bytes::new()).await.expect("commit the result");
        proxy.open();
    };
    assert_eq!(tokio::join!(replace, run).0.expect("replace"), job);
    assert_eq!(direct.counts().await.expect("get the counts").waiting, 0);
}

#[tokio::test]
async fn replacement_withdraws_an_offer_that_has_not_started() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let client = fixture.client().await;
    let queue = TaskQueue::new(client.clone(), &root);
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 1).await;
    let job = queue.submit_with("old".into(), replacing()).await.expect("submit");
    let Some(WorkerEvent::Assigned(offer)) = worker.host().next_offer().await else {
        panic!("the worker should receive an offer");
    };
    assert_eq!(queue.submit_with("new".into(), replacing()).await.expect("replace"), job);
    worker.host().begin(&offer).await.expect_err("the offer has been withdrawn");
    worker.host().free_slot(&offer);
    let started = loop {
        if let Some(WorkerEvent::Assigned(started)) = worker.next().await {
            break started;
        }
    };
    assert_eq!((&started.task, &started.payload[..], started.attempt), (&job, &b"new"[..], 1));
    assert_ne!(queue.submit_with("next".into(), replacing()).await.expect("submit"), job);
}
