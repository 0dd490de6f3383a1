//! Tests of the abilities that an App's worker provides during a hold.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error, ErrorCode, ErrorKind, MultiOp, Options};
use pinfold_recipes::app::{App, Attempt, Handlers, Job, JobState, Task};
use pinfold_recipes::internal::{AppHost, Handover, ProvidedHold};
use pinfold_recipes::{Hold, Lock, Partitioner, TaskOptions, TaskQueue, max_payload};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::fixture::{Fixture, children, connect, connect_with_long_session, pass_time};

const RUN: Task<(), u32> = Task::new("run");
const FOREVER: Duration = Duration::MAX;

/// A call of the handler, which returns when the test says so.
struct Call {
    attempt: Attempt,
    outcome: oneshot::Sender<Result<(), String>>,
}

impl Call {
    fn succeed(self) {
        self.outcome.send(Ok(())).unwrap();
    }

    fn fail(self) {
        self.outcome.send(Err("the token was rejected".to_owned())).unwrap();
    }
}

/// An App with a running worker, and another client for the holds.
struct Stage {
    fixture: Fixture,
    root: String,
    client: Client,
    app: App,
    calls: mpsc::UnboundedReceiver<Call>,
    stop_worker: Option<oneshot::Sender<()>>,
}

/// The run of a partitioner with the single item `s1`, which it provides.
struct Owner {
    hold: Arc<Hold>,
    stop: Option<oneshot::Sender<()>>,
    run: JoinHandle<Result<(), Error>>,
}

impl Owner {
    /// Stops the run, which ends the hold as a move does.
    async fn dismiss(&mut self) {
        self.stop = None;
        self.hold.lost().await;
    }
}

impl Stage {
    async fn start(grace: Duration) -> Stage {
        let fixture = Fixture::start();
        let hosts = fixture.hosts.clone();
        Stage::with_worker_at(fixture, &hosts, grace).await
    }

    async fn with_worker_at(fixture: Fixture, hosts: &str, grace: Duration) -> Stage {
        let root = fixture.root("provide");
        let options = Options { session_timeout: Duration::from_secs(40), ..Options::new(hosts) };
        let builder = App::builder(&root).client_options(options).abilities(["gpu"]);
        let app = builder.grace(grace).build().unwrap();

        let (called, calls) = mpsc::unbounded_channel();
        // An asynchronous handler would be dropped soon after its cancellation.
        let handlers = Handlers::new().blocking_task(RUN, move |attempt: Attempt, ()| {
            let (outcome, decided) = oneshot::channel();
            let number = attempt.number();
            drop(called.send(Call { attempt, outcome }));
            decided.blocking_recv()??;
            Ok(number)
        });
        let (stop_worker, stopped) = oneshot::channel::<()>();
        let worker = app.clone();
        tokio::spawn(async move {
            worker.work_until(handlers, 4, async { stopped.await.unwrap_or(()) }).await
        });
        let client = connect_with_long_session(&fixture.hosts).await;
        Stage { fixture, root, client, app, calls, stop_worker: Some(stop_worker) }
    }

    async fn own(&self) -> Owner {
        let path = format!("{}-shards", self.root);
        let member = Partitioner::builder(&self.client, &path, "a", ["s1".to_owned()]);
        let member = member.start().await.unwrap();
        let (stop, stopped) = oneshot::channel::<()>();
        let (gained, mut holds) = mpsc::unbounded_channel();
        let app = self.app.clone();
        let run = tokio::spawn(member.run_until(stopped, move |shard, hold| {
            drop(gained.send(hold.clone()));
            let app = app.clone();
            async move { app.provide(&shard, &hold).await }
        }));
        Owner { hold: holds.recv().await.unwrap(), stop: Some(stop), run }
    }

    async fn lock(&self) -> Hold {
        let lock = Lock::new(self.client.clone(), &self.fixture.root("lock"));
        lock.acquire(Bytes::new()).await.unwrap()
    }

    async fn submit(&self, need: &str, max_attempts: u32) -> Job<u32> {
        let options = TaskOptions::new().needs([need]).max_attempts(max_attempts);
        self.app.submit_with(RUN, (), options).await.unwrap()
    }

    /// Expects that the next call of the handler is for `job`.
    async fn call_of(&mut self, job: &Job<u32>) -> Call {
        let call = self.calls.recv().await.unwrap();
        assert_eq!(call.attempt.job_id(), job.id());
        call
    }

    /// Waits until a registration lists `ability`, and returns that registration's path.
    async fn wait_for_listing(&self, ability: &str) -> String {
        let parent = format!("{}/workers", self.root);
        loop {
            let listed = self.client.get_children(&parent).await.unwrap_or_default().0;
            for path in listed.iter().map(|worker| format!("{parent}/{worker}")) {
                let (data, _) = self.client.get(&path).await.unwrap_or_default();
                if String::from_utf8_lossy(&data).contains(&format!("{ability:?}")) {
                    return path;
                }
            }
            sleep(Duration::from_millis(5)).await;
        }
    }
}

async fn wait_for_state(job: &Job<u32>, state: JobState) {
    while job.info().await.unwrap().state != state {
        sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn move_waits_for_its_own_handlers_which_can_still_write() {
    let mut stage = Stage::start(FOREVER).await;
    let running = stage.submit("s1", 1).await;
    let mut owner = stage.own().await;
    let call = stage.call_of(&running).await;
    owner.dismiss().await;

    let later = stage.submit("s1", 1).await;
    let unrelated = stage.submit("gpu", 1).await;
    let unrelated_call = stage.call_of(&unrelated).await;
    let write = || owner.hold.write(vec![MultiOp::Check { path: "/".to_owned(), version: -1 }]);
    write().await.unwrap();
    pass_time(&stage.client, 6).await;
    write().await.unwrap();
    assert!(!owner.run.is_finished() && !call.attempt.is_cancelled());

    call.succeed();
    owner.run.await.unwrap().unwrap();
    assert_eq!(running.result().await.unwrap(), 1);
    assert!(!unrelated_call.attempt.is_cancelled());
    let _next = stage.own().await;
    stage.call_of(&later).await.succeed();
    assert_eq!(later.result().await.unwrap(), 1);
}

#[tokio::test]
async fn handler_that_outlasts_the_grace_period_is_cancelled_and_awaited() {
    let mut stage = Stage::start(Duration::from_millis(20)).await;
    let job = stage.submit("s1", 2).await;
    let mut owner = stage.own().await;
    let call = stage.call_of(&job).await;
    owner.dismiss().await;
    call.attempt.cancelled().await;
    assert_eq!(job.info().await.unwrap().state, JobState::Running);
    assert!(!owner.run.is_finished());

    call.fail();
    owner.run.await.unwrap().unwrap();
    let _next = stage.own().await;
    stage.call_of(&job).await.succeed();
    assert_eq!(job.result().await.unwrap(), 1);
}

#[tokio::test]
async fn loss_during_the_grace_period_cancels_at_once() {
    let mut stage = Stage::start(FOREVER).await;
    let mut owner = stage.own().await;
    let (retried, single) = (stage.submit("s1", 2).await, stage.submit("s1", 1).await);
    let calls = [stage.calls.recv().await.unwrap(), stage.calls.recv().await.unwrap()];
    owner.dismiss().await;
    stage.client.delete(owner.hold.path(), -1).await.unwrap();
    for call in calls {
        call.attempt.cancelled().await;
        call.fail();
    }
    owner.run.await.unwrap().unwrap();

    let error = single.result().await.unwrap_err();
    assert!(error.message().contains("not started again"), "{error}");
    let _next = stage.own().await;
    stage.call_of(&retried).await.succeed();
    assert_eq!(retried.result().await.unwrap(), 1);
}

#[tokio::test]
async fn error_after_a_loss_does_not_count_although_the_worker_has_not_reacted() {
    let mut stage = Stage::start(FOREVER).await;
    let (app, hold) = (stage.app.clone(), stage.lock().await);
    let job = stage.submit("s1", 2).await;
    let mut providing = Box::pin(app.provide_during("s1", ProvidedHold::of(&hold)));
    let call = tokio::select! {
        call = stage.call_of(&job) => call,
        ended = &mut providing => panic!("{ended:?}"),
    };

    // The call of `provide` is not polled, so it cannot cancel the handler.
    hold.release().await.unwrap();
    call.fail();
    wait_for_state(&job, JobState::Waiting).await;
    providing.await.unwrap();
    let _next = stage.own().await;
    stage.call_of(&job).await.succeed();
    assert_eq!(job.result().await.unwrap(), 1);
}

#[tokio::test]
async fn job_that_a_blocked_host_has_received_does_not_start_after_the_hold() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("provide"), fixture.client().await);
    let app = AppHost::new(&root).tasks(["run"]);
    let worker = app.worker().start(&fixture.client().await).await.unwrap();
    let (host, provider) = (worker.worker().host(), worker.provider());
    let lock = Lock::new(client.clone(), &fixture.root("lock"));
    let queue = TaskQueue::new(client, &root);
    let options = TaskOptions::new().name("run").needs(["s1"]).max_attempts(1);
    queue.submit_with(Bytes::new(), options).await.unwrap();

    for is_released in [true, false] {
        let hold = lock.acquire(Bytes::new()).await.unwrap();
        let provided = ProvidedHold::of(&hold);
        let mut providing = Box::pin(provider.provide("s1", &provided, FOREVER));
        let job = loop {
            tokio::select! {
                next = host.next_handover() => match next.unwrap() {
                    Handover::Jobs(mut jobs) => break jobs.remove(0),
                    Handover::Probe => host.confirm_responsive(),
                    Handover::Event(event) => panic!("{event:?}"),
                },
                ended = &mut providing => panic!("{ended:?}"),
            }
        };
        if is_released {
            hold.release().await.unwrap();
        }
        assert_eq!(job.attempt, 1);
        assert_eq!(host.admit(&job.task, job.token).is_none(), is_released);
    }
}

#[tokio::test]
async fn call_returns_while_the_worker_reaches_no_server() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let mut stage = Stage::with_worker_at(fixture, relay.address(), FOREVER).await;
    let job = stage.submit("s1", 1).await;
    let mut owner = stage.own().await;
    let call = stage.call_of(&job).await;

    relay.close();
    owner.dismiss().await;
    call.succeed();
    owner.run.await.unwrap().unwrap();
    relay.open();
    assert_eq!(job.result().await.unwrap(), 1);
}

#[tokio::test]
async fn new_registration_lists_the_ability_and_the_call_awaits_the_revoked_handler() {
    let mut stage = Stage::start(FOREVER).await;
    let mut owner = stage.own().await;
    let job = stage.submit("s1", 1).await;
    let revoked = stage.call_of(&job).await;
    stage.client.delete(&stage.wait_for_listing("s1").await, -1).await.unwrap();
    revoked.attempt.cancelled().await;

    let later = stage.submit("s1", 3).await;
    stage.call_of(&later).await.succeed();
    later.result().await.unwrap();
    owner.dismiss().await;
    stage.client.exists("/").await.unwrap();
    assert!(!owner.run.is_finished());
    revoked.fail();
    owner.run.await.unwrap().unwrap();
}

#[tokio::test]
async fn many_abilities_share_few_writes() {
    let stage = Stage::start(FOREVER).await;
    let hold = Arc::new(stage.lock().await);
    let registration = stage.wait_for_listing("gpu").await;
    let began = std::time::Instant::now();
    for shard in 0..1_000 {
        let (app, hold) = (stage.app.clone(), hold.clone());
        tokio::spawn(async move { app.provide(&format!("s{shard}"), &hold).await });
        stage.client.exists("/").await.unwrap();
    }
    stage.wait_for_listing("s999").await;
    let writes = stage.client.get(&registration).await.unwrap().1.version;
    // The pause after a write is 100 µs for each ability, so `n` writes take `n * n * 50` µs or
    // more. A slow machine has time for more of them.
    let possible = (began.elapsed().as_micros() / 50).isqrt() as i32;
    assert!(writes < 250.max(possible + 10), "{writes} writes");
}

#[tokio::test]
async fn invalid_abilities_and_a_stopped_worker_are_rejected() {
    let mut stage = Stage::start(FOREVER).await;
    let owner = stage.own().await;
    stage.wait_for_listing("s1").await;
    let hold = stage.lock().await;
    let huge = "x".repeat(max_payload(&stage.client) / 2);
    for ability in ["", "other()", "limit:{}", "workflow:{", "gpu", "s1", &huge] {
        let error = stage.app.provide(ability, &hold).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidArgument, "{error}");
    }

    stage.stop_worker = None;
    assert!(owner.run.await.unwrap().unwrap_err().is(ErrorCode::InvalidState));
    assert!(children(&stage.client, &format!("{}-shards/claims", stage.root)).await.is_empty());
    assert!(stage.app.provide("s2", &hold).await.unwrap_err().is(ErrorCode::InvalidState));
}

#[tokio::test]
async fn call_that_precedes_the_worker_receives_its_error() {
    let stage = Stage::start(FOREVER).await;
    let hold = stage.lock().await;
    let app = App::builder(&stage.root).hosts(&stage.fixture.hosts).build().unwrap();
    let work = app.work_until(Handlers::new(), 1, std::future::pending());
    let (provided, worked) = futures::join!(app.provide("s1", &hold), work);
    assert_eq!(provided.unwrap_err().message(), worked.unwrap_err().message());
}

#[tokio::test]
async fn idle_worker_does_not_spend_its_grace_period_in_an_outage() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let client = connect(relay.address()).await;
    let app = AppHost::new(fixture.root("idle")).tasks(["run"]);
    let worker = app.worker().start(&client).await.unwrap();
    relay.close();

    tokio::time::pause();
    let start = Instant::now();
    let stop = async {
        assert!(!worker.drain_within(FOREVER).await);
        worker.stop().await
    };
    timeout(Duration::from_secs(3), stop).await.expect("the stop is limited").unwrap();
    assert!(start.elapsed() >= Duration::from_secs(2), "a short outage must be waited out");
}
