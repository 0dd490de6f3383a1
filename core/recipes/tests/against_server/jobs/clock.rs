//! Tests of delays, schedules and time limits when the servers' clock is stepped or the master
//! reconnects. They always use an embedded server, because an external server's clock cannot be
//! controlled.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Options};
use pinfold_recipes::{
    Master, MissedTimes, Place, ScheduleDefinition, Schedules, TaskOptions, TaskQueue, Worker,
};
use pinfold_server::embedded::Server;
use pinfold_testkit::relay::Relay;
use tokio::time::{sleep, timeout};

use crate::fixture::{
    advance_clock, connect_with_long_session, next_assignment, start_master, start_worker,
    wait_until_elected,
};

const ROOT: &str = "/app";
const HOUR_MS: i64 = 3_600_000;
/// How long a job may take to arrive. This is far below every delay that a step has to cut short.
const PATIENCE: Duration = Duration::from_secs(30);

/// A queue whose submitter, master and worker each have their own estimate of the servers' clock.
struct Setup {
    client: Client,
    queue: TaskQueue,
    worker: Worker,
    _master: Master,
    master_link: Relay,
    server: Server,
}

async fn connect(server: &Server) -> Client {
    Client::connect(Options::new(server.address())).await.expect("connect")
}

/// Returns an hourly schedule whose payload is its name.
fn hourly(name: &'static str) -> ScheduleDefinition {
    ScheduleDefinition::every(name, Duration::from_hours(1)).payload(name)
}

fn often() -> ScheduleDefinition {
    ScheduleDefinition::every("often", Duration::from_millis(100)).payload("often")
}

fn delayed(hours: i64) -> TaskOptions {
    TaskOptions::new().delay(Duration::from_millis((hours * HOUR_MS).unsigned_abs()))
}

impl Setup {
    async fn start() -> Setup {
        let server = Server::start().expect("start a server");
        let master_link = Relay::to(&server.address()).expect("start a relay");
        let master =
            start_master(&crate::fixture::connect(master_link.address()).await, ROOT, "m").await;
        wait_until_elected(&master).await;
        let worker = start_worker(&connect(&server).await, ROOT, "w", 64).await;
        let client = connect(&server).await;
        let queue = TaskQueue::new(client.clone(), ROOT);
        Setup { client, queue, worker, _master: master, master_link, server }
    }

    async fn submit(&self, payload: &'static str, options: TaskOptions) {
        self.queue.submit_with(payload.into(), options).await.expect("submit");
    }

    async fn schedule(&self, schedule: ScheduleDefinition) {
        Schedules::new(self.client.clone(), ROOT).add(&schedule).await.expect("add");
    }

    async fn next_payload(&self) -> Bytes {
        timeout(PATIENCE, next_assignment(&self.worker)).await.expect("a task").payload
    }

    /// Asserts that no job is due, by checking that a job submitted now is assigned first.
    async fn assert_none_due(&self) {
        self.submit("marker", TaskOptions::new()).await;
        assert_eq!(self.next_payload().await, "marker");
    }
}

#[tokio::test]
async fn step_forward_makes_delayed_jobs_due() {
    let setup = Setup::start().await;
    let not_before_ms = setup.client.wall_ms() + 3 * HOUR_MS;
    setup.submit("point", TaskOptions::new().not_before_ms(not_before_ms)).await;
    // The step must not use up the time that the job may wait for a worker.
    setup.submit("duration", delayed(1).schedule_to_start(Duration::from_secs(60))).await;
    setup.assert_none_due().await;
    setup.server.step_clock(2 * HOUR_MS);
    assert_eq!(setup.next_payload().await, "duration");
    setup.assert_none_due().await;
    setup.server.step_clock(2 * HOUR_MS);
    assert_eq!(setup.next_payload().await, "point");
}

#[tokio::test]
async fn job_submitted_after_an_idle_period_does_not_expire() {
    let server = Server::start().expect("start a server");
    let client = connect_with_long_session(&server.address()).await;
    let master = start_master(&client, ROOT, "m").await;
    wait_until_elected(&master).await;
    // Leave the master idle for longer than the job's start deadline.
    server.step_clock(10_000);
    advance_clock(Duration::from_secs(10)).await;
    let options = TaskOptions::new().schedule_to_start(Duration::from_millis(9_900));
    TaskQueue::new(client.clone(), ROOT).submit_with("p".into(), options).await.expect("submit");
    let worker = start_worker(&client, ROOT, "w", 1).await;
    assert_eq!(timeout(PATIENCE, next_assignment(&worker)).await.expect("a task").payload, "p");
}

#[tokio::test]
async fn step_forward_reaches_a_waiting_claim() {
    let server = Server::start().expect("start a server");
    let queue = TaskQueue::new(connect(&server).await, ROOT);
    let job = queue.submit_with("later".into(), delayed(1)).await.expect("submit");
    queue.submit_with("now".into(), TaskOptions::new()).await.expect("submit");
    let first = queue.claim("w").await.expect("claim");
    assert_eq!(first.payload, "now");
    server.step_clock(2 * HOUR_MS);
    let second = timeout(PATIENCE, queue.claim("w")).await.expect("a task").expect("claim");
    assert_eq!(second.job, job);
}

#[tokio::test]
async fn delay_submitted_after_an_unnoticed_step_is_kept() {
    for step_hours in [-5, 5] {
        let setup = Setup::start().await;
        setup.assert_none_due().await;
        setup.server.step_clock(step_hours * HOUR_MS);
        // The master has missed the step. So has the first submitter, unlike the second.
        setup.submit("later", delayed(1)).await;
        let queue = TaskQueue::new(connect(&setup.server).await, ROOT);
        queue.submit_with("later".into(), delayed(1)).await.expect("submit");
        setup.assert_none_due().await;
    }
}

#[tokio::test]
async fn step_forward_makes_a_schedule_due() {
    let setup = Setup::start().await;
    setup.schedule(hourly("hourly")).await;
    for _ in 0..2 {
        setup.assert_none_due().await;
        setup.server.step_clock(HOUR_MS);
        assert_eq!(setup.next_payload().await, "hourly");
    }
}

#[tokio::test]
async fn schedule_added_after_a_step_back_is_not_due_early() {
    let setup = Setup::start().await;
    setup.assert_none_due().await;
    setup.server.step_clock(-5 * HOUR_MS);
    setup.schedule(hourly("hourly")).await;
    setup.schedule(often()).await;
    for _ in 0..2 {
        assert_eq!(setup.next_payload().await, "often");
    }
}

#[tokio::test]
async fn interval_keeps_running_after_a_step_back() {
    let setup = Setup::start().await;
    setup.schedule(often()).await;
    let schedules = Schedules::new(setup.client.clone(), ROOT);
    let last_ms = async || schedules.list().await.expect("list")[0].last_ms.expect("a run");
    setup.next_payload().await;
    let before = last_ms().await;
    for (step_hours, is_correction) in [(-1, false), (-24, true)] {
        setup.server.step_clock(step_hours * HOUR_MS);
        // Discard the jobs from before the step.
        setup.submit("marker", TaskOptions::new()).await;
        while setup.next_payload().await != "marker" {}
        for _ in 0..3 {
            setup.next_payload().await;
        }
        assert_eq!(last_ms().await < before, is_correction);
    }
}

#[tokio::test]
async fn schedule_that_skips_missed_times_continues_after_a_correction() {
    let setup = Setup::start().await;
    setup.schedule(hourly("skip").missed(MissedTimes::Skip)).await;
    setup.schedule(hourly("once")).await;
    setup.assert_none_due().await;
    let error_ms = 720 * HOUR_MS + HOUR_MS / 2;
    setup.server.step_clock(error_ms);
    assert_eq!(setup.next_payload().await, "once");
    setup.server.step_clock(HOUR_MS - error_ms);
    assert_eq!(setup.next_payload().await, "skip");
}

#[tokio::test]
async fn reconnect_after_a_step_forward_keeps_the_time_limits() {
    let setup = Setup::start().await;
    let submit = async |options| setup.queue.submit_with("".into(), options).await.expect("submit");
    let needs = vec!["gpu".to_owned()];
    let limit_ms = 300_000;
    let waiting =
        submit(TaskOptions::new().needs(needs).schedule_to_start(Duration::from_millis(limit_ms)))
            .await;
    let running = submit(TaskOptions::new().start_to_close(Duration::from_millis(limit_ms))).await;
    setup.next_payload().await;
    setup.server.step_clock(HOUR_MS);
    setup.master_link.cut();
    // This job fails once the master enforces time limits again.
    let overdue = TaskOptions::new().start_to_close(Duration::from_millis(100)).max_attempts(1);
    let overdue = submit(overdue).await;
    while next_assignment(&setup.worker).await.task != overdue {}
    setup.queue.result(&overdue).await.expect("an outcome");
    for (job, state) in [(waiting, Place::Waiting), (running, Place::Assigned)] {
        let status = setup.queue.status(&job).await.expect("status").expect("a task");
        assert_eq!((status.state, status.setback), (state, None));
    }
}

#[tokio::test]
async fn frequent_reconnects_do_not_hide_a_missed_heartbeat() {
    let setup = Setup::start().await;
    let options = TaskOptions::new().heartbeat(Duration::from_millis(600)).max_attempts(1);
    let job = setup.queue.submit_with("hangs".into(), options).await.expect("submit");
    setup.worker.progress(&next_assignment(&setup.worker).await, b"").await.expect("progress");
    let reconnects = async {
        // If a cut interrupts the revocation, the master repeats it after 5 s of being connected.
        for _ in 0..60 {
            setup.master_link.cut();
            setup.assert_none_due().await;
            sleep(Duration::from_millis(230)).await;
        }
    };
    tokio::select! {
        () = reconnects => panic!("the task is still running"),
        outcome = setup.queue.result(&job) => {
            let reason = outcome.expect("an outcome").result.expect_err("a failure");
            assert!(reason.starts_with("no sign of progress"), "{reason}");
        }
    }
}
