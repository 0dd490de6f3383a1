//! The typed App, with a worker in the test's process. The tests of the C library cover a child of
//! `pinfold work`.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use pinfold_client::{Error, ErrorCode, ErrorKind, Options, Tls, Verify};
use pinfold_recipes::app::{
    App, Attempt, AttemptError, Binary, Handlers, Job, JobState, Output, Task,
};
use pinfold_recipes::{Cause, TaskOptions, TaskQueue};
use pinfold_server::Server;
use pinfold_testkit::free_port;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::fixture::{Fixture, SESSION_TIMEOUT, advance_clock};
use crate::warnings::Warnings;
use crate::watchdog::Watchdog;

const ADD: Task<(i64, i64), i64> = Task::new("add");
const RUN: Task<(), ()> = Task::new("run");

/// A running worker, which stops when this value is dropped.
struct Working {
    stop: oneshot::Sender<()>,
    task: JoinHandle<Result<(), Error>>,
}

impl Working {
    fn start<S: Send + Sync + 'static>(app: &App, handlers: Handlers<S>, slots: u32) -> Working {
        let app = app.clone();
        let (stop, stopped) = oneshot::channel();
        let stopped = async { stopped.await.unwrap_or(()) };
        let task = tokio::spawn(async move { app.work_until(handlers, slots, stopped).await });
        Working { stop, task }
    }

    async fn stop(self) {
        drop(self.stop);
        self.task.await.unwrap().unwrap();
    }
}

fn app(fixture: &Fixture, root: &str) -> App {
    App::builder(root).hosts(&fixture.hosts).build().unwrap()
}

fn start() -> (Fixture, App) {
    let fixture = Fixture::start();
    let app = app(&fixture, &fixture.root("app"));
    (fixture, app)
}

fn adder() -> Handlers {
    Handlers::new().task(ADD, async |_, (x, y)| Ok(x + y))
}

async fn expect_failure<R>(job: Job<R>, attempts: u32, fragment: &str)
where
    R: for<'de> Deserialize<'de> + std::fmt::Debug,
{
    let error = job.result().await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::TaskFailed);
    assert!(error.message().contains(fragment), "{error}");
    let info = job.info().await.unwrap();
    assert_eq!((info.state, info.cause), (JobState::Failed, Some(Cause::Failed)));
    assert_eq!(info.attempts, attempts, "{error}");
}

#[tokio::test]
async fn shorter_retention_applies_once_the_former_version_has_stopped() {
    let fixture = Fixture::start();
    let (root, client) = (fixture.root("app"), fixture.client().await);
    let old = app(&fixture, &root);
    let old_worker = Working::start(&old, adder(), 1);
    let sum = old.submit(ADD, (1, 2)).await.unwrap();
    assert_eq!(sum.result().await.unwrap(), 3);
    let results = format!("{root}/results");
    let expiry = async |job: &str| {
        let path = format!("{results}/{job}");
        while let (Some(_), mut watch) = client.exists_watch(&path).await.unwrap() {
            watch.next().await;
        }
    };

    // The result of a task that only the new version has shows that its period is in force.
    let brief = Some(Duration::from_millis(1));
    let new = App::builder(&root).hosts(&fixture.hosts).keep_results(brief).build().unwrap();
    let _new_worker = Working::start(&new, adder().task(RUN, async |_, ()| Ok(())), 1);
    let (_, _, mut finished) = client.get_children_watch(&results).await.unwrap();
    let later = old.submit(RUN, ()).await.unwrap();
    finished.next().await;
    expiry(later.id().as_str()).await;
    assert_eq!(sum.info().await.unwrap().state, JobState::Done);

    old_worker.stop().await;
    expiry(sum.id().as_str()).await;
}

#[tokio::test]
async fn handlers_receive_serde_types_state_and_details() {
    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Order {
        item: String,
        price: f64,
    }
    const LABEL: Task<(Order, Option<String>), Order> = Task::new("label");
    const WITHOUT_SUFFIX: Task<(Order,), Order> = Task::new("label");

    let (_fixture, app) = start();
    let handlers = Handlers::with_state("shop").blocking_task(LABEL, |attempt, (order, suffix)| {
        assert!(attempt.token() > 0 && attempt.number() == 1);
        let shop = attempt.state();
        let request = &attempt.details().metadata["request"];
        let item = format!("{shop} {request} {}{}", order.item, suffix.unwrap_or_default());
        Ok(Order { item, ..order })
    });
    let _working = Working::start(&app, handlers, 1);
    // By default, serde_json would change the last bit of this price.
    let order = |item: &str| Order { item: item.to_owned(), price: 51.248178375505404 };
    let options = TaskOptions::new().metadata([("request", "r-17")]);
    let job = app.submit_with(LABEL, (order("tea"), Some("!".into())), options.clone());
    assert_eq!(job.await.unwrap().result().await.unwrap(), order("shop r-17 tea!"));
    let job = app.submit_with(WITHOUT_SUFFIX, (order("tea"),), options).await.unwrap();
    let found = app.job(LABEL, job.id().as_str()).await.unwrap();
    assert_eq!(found.result().await.unwrap(), order("shop r-17 tea"));
    assert!(app.job(ADD, job.id().as_str()).await.unwrap_err().is(ErrorCode::NoNode));
}

#[tokio::test]
async fn outputs_link_jobs_and_a_handler_can_return_one() {
    const SUM: Task<(Vec<i64>,), i64> = Task::new("sum");
    async fn sum(attempt: Attempt, (numbers,): (Vec<i64>,)) -> Result<Output<i64>, AttemptError> {
        match numbers[..] {
            [x, y] => Ok(attempt.app().submit(ADD, (x, y)).await?.output()),
            _ => Ok(numbers.iter().sum::<i64>().into()),
        }
    }
    let (fixture, app) = start();
    let first = app.submit(SUM, (vec![1, 2],)).await.unwrap();
    let parts = vec![first.output(), 10.into(), first.output()];
    let second = app.submit(SUM, (parts,)).await.unwrap();
    assert_eq!(second.info().await.unwrap().state, JobState::Blocked);
    let _working = Working::start(&app, adder().task(SUM, sum), 1);
    assert_eq!(second.result().await.unwrap(), 16);

    let other = self::app(&fixture, &fixture.root("other"));
    let error = other.submit(ADD, (first.output(), 1)).await.unwrap_err();
    assert!(error.message().contains("another App's queue"), "{error}");
}

#[tokio::test]
async fn binary_data_is_base64_and_can_be_submitted_by_reference() {
    const REVERSE: Task<(Binary,), Binary> = Task::new("reverse");
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let app = app(&fixture, &root);
    let queue = TaskQueue::new(fixture.client().await, &root);
    let reverse = async |_, (Binary(data),)| Ok(Binary(data.into_iter().rev().collect()));
    let _working = Working::start(&app, Handlers::new().task(REVERSE, reverse), 1);
    let job = app.submit(REVERSE, (&Binary(vec![0, 255]),)).await.unwrap();
    assert_eq!(job.result().await.unwrap(), Binary(vec![255, 0]));
    assert_eq!(queue.result(job.id()).await.unwrap().result.unwrap(), r#""/wA=""#);
}

#[tokio::test]
async fn errors_and_panics_fail_the_attempt() {
    const FAIL: Task<(String,), f64> = Task::new("fail");
    let (_fixture, app) = start();
    let handlers = Handlers::new().task(FAIL, async |attempt, (how,)| match how.as_str() {
        "fatal" => Err(AttemptError::fatal("for good")),
        "panic" => panic!("on purpose"),
        "nan" => Ok(f64::NAN),
        "later" if attempt.number() == 1 => Err(AttemptError::retry_after(Duration::ZERO, "busy")),
        "later" => Ok(1.0),
        other => Ok(other.parse()?),
    });
    let _working = Working::start(&app, handlers, 4);
    let submit = async |how: &str, backoff| {
        let options = TaskOptions::new().initial_backoff(Duration::from_secs(backoff));
        app.submit_with(FAIL, (how,), options).await.unwrap()
    };
    expect_failure(submit("fatal", 0).await, 1, "for good").await;
    expect_failure(submit("panic", 0).await, 3, "the handler panicked: on purpose").await;
    expect_failure(submit("nan", 0).await, 1, "invalid result").await;
    expect_failure(submit("x", 0).await, 3, "invalid float literal").await;
    assert_eq!(submit("later", 3_600).await.result().await.unwrap(), 1.0);
}

#[tokio::test]
async fn a_job_that_does_not_fit_fails_unless_another_worker_accepts_it() {
    const JOIN: Task<(String, String), String> = Task::new("add");
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let app = app(&fixture, &root);
    let queue = TaskQueue::new(fixture.client().await, &root);
    let _working = Working::start(&app, adder(), 1);
    for (payload, fragment) in [
        (r#"{"args": [1, "2"]}"#, "task add: argument 2: invalid type"),
        (r#"{"args": [1]}"#, "argument 2 is missing"),
        (r#"{"args": [1, 2, 3]}"#, "the job has 3, but the handler takes 2"),
        (r#"{"args": [1], "kwargs": {"y": 2}}"#, r#"pass the argument "y" by position"#),
        (r#"{"args": [1, 18446744073709551617]}"#, "does not fit into 64 bits"),
        ("[[1, 2]]", "the payload must have the form"),
    ] {
        let id = queue.submit_with(payload.into(), TaskOptions::new().name("add")).await.unwrap();
        expect_failure(app.job(ADD, id.as_str()).await.unwrap(), 1, fragment).await;
    }

    let joiner =
        Handlers::new().task(JOIN, async |_, (x, y)| Ok(x + &y)).task(RUN, async |_, ()| Ok(()));
    let _other = Working::start(&app, joiner, 1);
    app.submit(RUN, ()).await.unwrap().result().await.unwrap();
    let once = || TaskOptions::new().max_attempts(1);
    for _ in 0..2 {
        let joined = app.submit_with(JOIN, ("a", "b"), once()).await.unwrap();
        assert_eq!(joined.result().await.unwrap(), "ab");
        assert_eq!(app.submit_with(ADD, (1, 2), once()).await.unwrap().result().await.unwrap(), 3);
    }
}

#[tokio::test]
async fn a_payload_must_be_utf8_and_may_have_a_byte_order_mark() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let app = app(&fixture, &root);
    let queue = TaskQueue::new(fixture.client().await, &root);
    let _working = Working::start(&app, adder(), 1);
    let submit = async |payload: &'static [u8]| {
        let id = queue.submit_with(payload.into(), TaskOptions::new().name("add")).await.unwrap();
        app.job(ADD, id.as_str()).await.unwrap()
    };

    assert_eq!(submit(b"\xef\xbb\xbf{\"args\": [1, 2]}").await.result().await.unwrap(), 3);
    expect_failure(submit(b"{\"args\": [\"M\xfcller\"]}").await, 1, "is not UTF-8").await;
}

#[tokio::test]
async fn a_cancelled_handler_is_notified_and_then_dropped() {
    let (_fixture, app) = start();
    let (notify, mut notified) = mpsc::unbounded_channel();
    let handlers = Handlers::with_state(notify).task(ADD, async |_, (x, y)| Ok(x + y));
    let handlers = handlers.task(RUN, async |attempt, ()| {
        attempt.report(&[1, 2])?;
        attempt.cancelled().await;
        attempt.state().send(attempt.report(&3).unwrap_err().kind())?;
        std::future::pending::<Result<(), AttemptError>>().await
    });
    let _working = Working::start(&app, handlers, 1);
    let job = app.submit(RUN, ()).await.unwrap();
    while job.info().await.unwrap().progress != Some(serde_json::json!([1, 2])) {}
    assert!(job.cancel().await.unwrap());
    assert_eq!(notified.recv().await, Some(ErrorKind::ClaimLost));
    assert!(job.result().await.unwrap_err().message().ends_with("was cancelled"));
    // The only slot is free again.
    assert_eq!(app.submit(ADD, (1, 2)).await.unwrap().result().await.unwrap(), 3);
}

#[tokio::test]
async fn a_stopping_worker_finishes_its_job_and_takes_no_other() {
    let (_fixture, app) = start();
    let (notify, mut notified) = mpsc::unbounded_channel();
    let handlers = Handlers::with_state(notify).task(RUN, async |attempt, ()| {
        let (finish, finished) = oneshot::channel();
        attempt.state().send(finish)?;
        Ok(finished.await?)
    });
    let working = Working::start(&app, handlers, 1);
    let first = app.submit(RUN, ()).await.unwrap();
    let finish = notified.recv().await.unwrap();
    let stopped = tokio::spawn(working.stop());
    let second = app.submit(RUN, ()).await.unwrap();
    finish.send(()).unwrap();
    stopped.await.unwrap();
    first.result().await.unwrap();
    let error = second.result_within(Duration::ZERO).await.unwrap_err();
    assert_eq!((error.kind(), second.info().await.unwrap().attempts), (ErrorKind::Timeout, 0));
}

/// Returns an App whose sessions survive the jumps of the clock that end a grace period.
fn patient_app(fixture: &Fixture) -> App {
    let options =
        Options { session_timeout: Duration::from_secs(40), ..Options::new(&fixture.hosts) };
    App::builder(fixture.root("app")).client_options(options).build().unwrap()
}

#[tokio::test]
async fn a_stopping_worker_keeps_a_job_until_its_handler_has_returned() {
    let fixture = Fixture::start();
    let app = patient_app(&fixture);
    let (notify, mut notified) = mpsc::unbounded_channel();
    let handlers = Handlers::new().blocking_task(RUN, move |attempt, ()| {
        let (finish, finished) = oneshot::channel();
        notify.send((attempt, finish))?;
        Ok(finished.blocking_recv()?)
    });
    let Working { stop, task } = Working::start(&app, handlers, 1);
    let job = app.submit_with(RUN, (), TaskOptions::new().max_attempts(1)).await.unwrap();
    let (attempt, finish) = notified.recv().await.unwrap();
    drop(stop);
    for _ in 0..15 {
        advance_clock(Duration::from_secs(1)).await;
        assert_eq!(job.info().await.unwrap().state, JobState::Running);
    }
    attempt.cancelled().await;
    assert!(!task.is_finished());
    finish.send(()).unwrap();
    task.await.unwrap().unwrap();
    // The handler has seen the stop, and its job must not start twice.
    let info = job.info().await.unwrap();
    assert_eq!((info.state, info.attempts), (JobState::Failed, 1));
}

#[tokio::test]
async fn a_result_counts_unless_the_handler_has_seen_the_stop_or_its_job_was_cancelled() {
    const WAIT: Task<(bool,), ()> = Task::new("wait");
    let fixture = Fixture::start();
    let app = patient_app(&fixture);
    let (notify, mut notified) = mpsc::unbounded_channel();
    let handlers = Handlers::new().blocking_task(WAIT, move |attempt, (is_aware,)| {
        let (finish, finished) = oneshot::channel();
        notify.send(finish)?;
        if is_aware {
            attempt.wait_cancelled(Duration::MAX);
            return Ok(());
        }
        Ok(finished.blocking_recv()?)
    });
    let Working { stop, task } = Working::start(&app, handlers, 3);
    let mut start = async |is_aware| {
        (app.submit(WAIT, (is_aware,)).await.unwrap(), notified.recv().await.unwrap())
    };
    let aware = start(true).await;
    let unaware = start(false).await;
    let cancelled = start(false).await;
    drop(stop);
    while aware.0.info().await.unwrap().state == JobState::Running {
        advance_clock(Duration::from_secs(1)).await;
    }
    assert!(cancelled.0.cancel().await.unwrap());
    unaware.1.send(()).unwrap();
    cancelled.1.send(()).unwrap();
    task.await.unwrap().unwrap();
    for (job, state) in [
        (aware.0, JobState::Waiting),
        (unaware.0, JobState::Done),
        (cancelled.0, JobState::Cancelled),
    ] {
        assert_eq!(job.info().await.unwrap().state, state);
    }
}

#[tokio::test]
async fn a_worker_cancels_its_handler_in_an_outage_and_continues_afterwards() {
    let fixture = Fixture::start();
    let root = fixture.root("app");
    let proxy = fixture.proxy();
    let mut options = Options::new(proxy.address());
    options.session_timeout = SESSION_TIMEOUT;
    let cut_off = App::builder(&root).client_options(options).build().unwrap();
    let runs = Arc::new(AtomicU32::new(0));
    let (notify, mut notified) = mpsc::unbounded_channel();
    let handlers = Handlers::with_state(runs.clone()).blocking_task(RUN, move |attempt, ()| {
        if attempt.state().fetch_add(1, Ordering::SeqCst) == 0 {
            notify.send(false)?;
            notify.send(attempt.wait_cancelled(Duration::MAX))?;
        }
        Ok(())
    });
    let _working = Working::start(&cut_off, handlers, 1);
    let job = app(&fixture, &root).submit(RUN, ()).await.unwrap();
    assert_eq!(notified.recv().await, Some(false));
    proxy.silence();
    assert_eq!(notified.recv().await, Some(true));
    proxy.open();
    job.result().await.unwrap();
    assert!(runs.load(Ordering::SeqCst) >= 2);
}

#[tokio::test]
async fn invalid_calls_are_rejected_before_anything_is_sent() {
    const SCALE: Task<(f64,), f64> = Task::new("scale");
    let app = App::builder("/app").hosts("127.0.0.1:1").build().unwrap();
    let work = async |handlers, slots| app.work_until(handlers, slots, async {}).await.unwrap_err();
    let named = TaskOptions::new().name("other");
    for (error, fragment) in [
        (App::new("app").unwrap_err(), "invalid root"),
        (app.submit(SCALE, (f64::NAN,)).await.unwrap_err(), "task scale: argument 1"),
        (app.submit_with(SCALE, (1.0,), named).await.unwrap_err(), "leave it unset"),
        (app.job(SCALE, "17").await.unwrap_err(), "invalid job ID"),
        (work(Handlers::new(), 1).await, "no handlers"),
        (work(adder(), 0).await, "concurrency is 0"),
        (work(adder().task(ADD, async |_, _| Ok(0)), 1).await, "two handlers"),
    ] {
        assert_eq!(error.kind(), ErrorKind::InvalidArgument);
        assert!(error.message().contains(fragment), "{error}");
    }
}

#[tokio::test]
async fn task_queue_manages_the_jobs_of_the_app_until_it_is_closed() {
    let (_fixture, app) = start();
    app.submit(ADD, (1, 2)).await.unwrap();
    let queue = app.task_queue().unwrap();
    assert_eq!(queue.counts().await.unwrap().waiting, 1);
    app.close().await;
    assert_eq!(queue.counts().await.unwrap_err().kind(), ErrorKind::Closed);
}

#[tokio::test]
async fn waiting_worker_reports_each_new_reason_why_it_cannot_connect() {
    const WAITING: &str = "the worker is waiting for a server";
    let _watchdog = Watchdog::start();
    let mut warnings = Warnings::collect();
    let address = format!("127.0.0.1:{}", free_port());
    let tls = Some(Tls { verify: Verify::None, ..Tls::default() });
    let options = Options { tls, ..Options::new(&address) };
    let app = App::builder("/app").client_options(options).build().unwrap();

    let working = Working::start(&app, adder(), 1);
    while !warnings.next_with(WAITING).await.contains("refused") {}
    let _without_tls = Server::builder().listen(&address).start().unwrap();
    while !warnings.next_with(WAITING).await.contains("TLS") {}
    working.stop().await;
}
