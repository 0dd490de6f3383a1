//! Tests of the calls for workers that run their handlers in supervised processes.

use std::time::Duration;

use bytes::Bytes;
use pinfold_recipes::{Cause, TaskOptions, TaskQueue, Worker, WorkerEvent, WorkerOptions};

use crate::fixture::{
    Fixture, connect_with_short_session, next_assignment, start_master, start_worker,
};

#[tokio::test]
async fn suspect_stays_one_on_another_worker() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("suspect-moves");
    let _master = start_master(&client, &root, "m").await;
    let first = start_worker(&client, &root, "first", 1).await;
    let second = start_worker(&client, &root, "second", 0).await;
    let queue = TaskQueue::new(client.clone(), &root);
    queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let job = next_assignment(&first).await;
    assert!(!first.host().terms(&job).expect("held").is_suspect);

    first.host().set_capacity(0);
    first.host().suspect(&job);
    first.release(&job).await.expect("release");
    second.host().set_capacity(1);
    let job = next_assignment(&second).await;
    assert_eq!(job.attempt, 1);
    assert!(second.host().terms(&job).expect("held").is_suspect);
}

#[tokio::test]
async fn reported_timeout_uses_an_attempt_without_draining_the_worker() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("reported-timeout");
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 2).await;
    let queue = TaskQueue::new(client.clone(), &root);
    let options = TaskOptions::new()
        .max_attempts(2)
        .start_to_close(Duration::from_secs(15))
        .initial_backoff(Duration::ZERO);
    let id = queue.submit_with(Bytes::new(), options).await.expect("submit");
    let job = next_assignment(&worker).await;
    let terms = worker.host().terms(&job).expect("held");
    assert_eq!((terms.time_limit, terms.is_last), (Some(Duration::from_secs(15)), false));
    worker.host().time_out(&job, "late".to_owned()).await.expect("time out");

    let job = next_assignment(&worker).await;
    let terms = worker.host().terms(&job).expect("held");
    assert!(terms.is_last && !terms.is_suspect);
    let (record, _) = client.get(&format!("{root}/assign/w/{id}")).await.expect("assignment");
    assert!(!String::from_utf8_lossy(&record).contains("apart"), "{record:?}");
    let status = queue.status(&id).await.expect("status").expect("task");
    assert_eq!(status.setback, Some((Cause::Deadline, "late".to_owned())));
}

#[tokio::test]
async fn jobs_that_need_a_process_leave_the_other_slots_to_those_that_share() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("exclusive");
    let options = WorkerOptions::new("w", 0).with_functions(["async", "blocking"]);
    let worker = Worker::start(&client, &root, options).await.expect("start");
    worker.host().set_exclusive_capacity(1, ["blocking".to_owned()].iter());
    worker.host().set_capacity(8);
    let queue = TaskQueue::new(client.clone(), &root);
    let submit = async |options| queue.submit_with(Bytes::new(), options).await.expect("submit");
    let once = TaskOptions::new().name("async").max_attempts(1);
    let first = submit(once.clone()).await;
    let blocking = submit(TaskOptions::new().name("blocking")).await;
    submit(once.clone()).await;
    let mut running = Vec::new();
    // The second master must count the jobs that the first one has assigned.
    for id in ["m1", "m2"] {
        let master = start_master(&client, &root, id).await;
        if running.is_empty() {
            running.push(next_assignment(&worker).await);
        }
        let sharing = submit(once.clone().share_last_attempt(true)).await;
        let job = next_assignment(&worker).await;
        assert_eq!(job.task, sharing);
        assert!(!worker.host().terms(&job).expect("held").needs_own_process);
        master.stop().await.expect("stop");
    }
    assert_eq!(running[0].task, first);
    let _master = start_master(&client, &root, "m3").await;
    worker.complete(&running[0], Bytes::new()).await.expect("complete");
    assert_eq!(next_assignment(&worker).await.task, blocking);
}

#[tokio::test]
async fn interrupted_job_stays_assigned_until_its_handler_has_returned() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("interrupted");
    let _master = start_master(&client, &root, "m").await;
    let worker = start_worker(&client, &root, "w", 2).await;
    worker.host().outlast_outages();
    let queue = TaskQueue::new(client.clone(), &root);
    let id = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let first = next_assignment(&worker).await;
    assert!(worker.host().interrupt_handlers("stopping"));
    let event = worker.host().next_offer().await;
    assert!(matches!(event, Some(WorkerEvent::Revoked { token, .. }) if token == first.token));

    // The next job overtakes the interrupted one, whose slot is still taken.
    let other = queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let overtaking = next_assignment(&worker).await;
    assert_eq!(overtaking.task, other);
    let (_, stat) = client.get(&format!("{root}/assign/w/{id}")).await.expect("assignment");
    assert_eq!(stat.czxid, first.token);
    worker.host().free_slot(&first);
    let again = next_assignment(&worker).await;
    assert_eq!((again.task, again.attempt), (id, 1));
}

#[tokio::test]
async fn last_attempt_is_revoked_only_when_a_server_reports_the_expiry() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("cut-off");
    let proxy = fixture.proxy();
    let _master = start_master(&client, &root, "m").await;
    let worker =
        start_worker(&connect_with_short_session(proxy.address()).await, &root, "w", 2).await;
    worker.host().outlast_outages();
    let queue = TaskQueue::new(client.clone(), &root);
    let once = TaskOptions::new().max_attempts(1);
    queue.submit_with(Bytes::new(), once).await.expect("submit");
    let last = next_assignment(&worker).await;
    queue.submit_with(Bytes::new(), TaskOptions::new()).await.expect("submit");
    let first = next_assignment(&worker).await;

    proxy.close();
    let event = worker.next().await;
    assert!(matches!(event, Some(WorkerEvent::Revoked { task: job, .. }) if job == first.task));
    let (_, cause) = queue.result_with_cause(&last.task).await.expect("dead letter");
    assert_eq!(cause, Some(Cause::Vanished));
    assert!(worker.host().is_in_outage() && worker.host().terms(&last).is_some());
    proxy.open();
    let event = worker.next().await;
    assert!(matches!(event, Some(WorkerEvent::Revoked { task: job, .. }) if job == last.task));
}
