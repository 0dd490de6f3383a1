//! Tests recipe handles, events, timeouts and cancellation through the API that the bindings use.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use bytes::Bytes;
use pinfold_glue::table::API;
use pinfold_glue::{
    Acl, Argument, Client, Error, Field, Item, MultiOp, Op, Options, Outcome, RecipeEvent,
    RecipeEventKind, Request, Server, ServerOptions, Value,
};

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

fn open(server: &Server) -> Client {
    let mut options = Options::new(server.address());
    options.set("session_timeout_ms", 40_000_u32).unwrap();
    let client = Client::open(options).unwrap();
    client.wait_connected().unwrap();
    client
}

fn call(client: &Client, name: &str, arguments: Vec<Argument>) -> Result<Value, Error> {
    client.call(Op::recipe(name, arguments)?, TIMEOUT)
}

/// Tries to acquire the lock at `/lock`, waiting up to `timeout_ms` milliseconds.
fn acquire(client: &Client, timeout_ms: i64) -> Value {
    let arguments = vec!["/lock".into(), Argument::Absent, Argument::Absent, timeout_ms.into()];
    call(client, "lock_acquire", arguments).unwrap()
}

fn token(held: &Value) -> i64 {
    match held {
        Value::Record(record) => match record.get("token") {
            Some(Field::Long(token)) => *token,
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

/// Waits for the next event from `recipe`, discarding all other items.
fn event(client: &Client, recipe: u64) -> RecipeEvent {
    loop {
        assert!(client.wait(TIMEOUT));
        for item in client.drain(1) {
            match item {
                Item::Recipe { recipe: source, event } if source == recipe => return event,
                _ => {}
            }
        }
    }
}

/// Waits until the lock at `/lock` has exactly `expected` contenders, including the holder.
fn wait_for_contenders(client: &Client, expected: usize) {
    loop {
        let listed = client
            .call(Request::GetChildren { path: "/lock".to_owned(), watch: false }.into(), TIMEOUT);
        match listed.unwrap() {
            Value::Children { names, .. } if names.len() == expected => return,
            _ => std::thread::yield_now(),
        }
    }
}

#[test]
fn idle_counter_is_evicted_and_can_be_deleted() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let path = "/hits-per-user".to_owned();
    call(&client, "counter_add", vec![path.as_str().into(), 1_i64.into()]).unwrap();
    let delete =
        || client.call(Request::Delete { path: path.clone(), version: -1 }.into(), TIMEOUT);
    assert_eq!(delete().unwrap_err().name, "NOT_EMPTY");
    client.call(Request::GetChildren { path: path.clone(), watch: true }.into(), TIMEOUT).unwrap();
    while !client.drain(1).iter().any(|item| matches!(item, Item::Watch { .. })) {
        assert!(client.wait(TIMEOUT), "the counter's child znode was not deleted");
    }
    delete().unwrap();
    // The next operation recreates the counter from zero.
    let again = call(&client, "counter_add", vec![path.as_str().into(), 1_i64.into()]);
    assert_eq!(again, Ok(Value::Number(1)));
}

#[test]
fn elapsed_wait_returns_null_or_timeout_as_configured() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    for wait_ms in [0_i64, 1] {
        let take = Op::recipe("queue_take", vec!["/none".into(), wait_ms.into()]).unwrap();
        assert_eq!(client.call(take.clone(), TIMEOUT), Ok(Value::Null));
        let error = client.call(take.with_late_as_error(), TIMEOUT).unwrap_err();
        assert_eq!((error.name, error.outcome), ("TIMEOUT", Outcome::NotApplied));
    }
}

#[test]
fn no_recipe_operation_panics_on_invalid_arguments() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    for operation in API.entries() {
        // Pass invalid paths and unknown handles, so that each implementation fails quickly.
        let invalid = |arg: &pinfold_glue::api::Arg| match arg.default {
            Some(_) => Argument::Absent,
            None => [
                Argument::from("no path"),
                Bytes::new().into(),
                Argument::Number(1),
                Argument::Bool(true),
                Argument::Texts(Vec::new()),
                Argument::Payloads(Vec::new()),
                Argument::MultiOps(Vec::new()),
            ]
            .into_iter()
            .find(|argument| argument.fits(arg).is_ok())
            .unwrap(),
        };
        let arguments = operation.args.iter().map(invalid).collect();
        let op = Op::recipe(operation.name, arguments).unwrap();
        if let Err(error) = client.call(op, Some(Duration::from_secs(5))) {
            assert_ne!(error.name, "PANIC", "{}: {error}", operation.name);
        }
    }
}

#[test]
fn lock_is_exclusive_and_fences_writes() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let first = open(&server);
    let second = open(&server);
    let held = acquire(&first, -1);
    assert_eq!(acquire(&second, 0), Value::Null);
    assert_eq!(acquire(&second, 1), Value::Null);
    wait_for_contenders(&first, 1);
    let write = |data: &str| {
        let data = Some(Bytes::from(data.to_owned()));
        vec![MultiOp::SetData { path: "/".to_owned(), data, version: -1 }].into()
    };
    let recipe = held.handle().unwrap();
    call(&first, "hold_write", vec![recipe.into(), write("mine")]).unwrap();
    // Delete the lock's znode from another client. The holder must be notified of the loss, and its
    // writes must fail.
    let Value::Record(record) = &held else { panic!("{held:?}") };
    let Some(Field::Text(path)) = record.get("path") else { panic!("{record:?}") };
    second.call(Request::Delete { path: path.clone(), version: -1 }.into(), TIMEOUT).unwrap();
    assert_eq!(event(&first, recipe).kind, RecipeEventKind::Lost);
    let error = call(&first, "hold_write", vec![recipe.into(), write("late")]).unwrap_err();
    assert!(["CLAIM_LOST", "INVALID_HANDLE"].contains(&error.name), "{error}");
    assert!(token(&acquire(&second, -1)) > token(&held));
}

#[test]
fn cancelled_acquire_leaves_the_lock_queue() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let first = open(&server);
    let second = open(&server);
    let held = acquire(&first, -1);
    let pending = second.submit(Op::recipe("lock_acquire", vec!["/lock".into()]).unwrap()).unwrap();
    wait_for_contenders(&first, 2);
    assert!(second.cancel(pending));
    assert!(!second.cancel(pending));
    wait_for_contenders(&first, 1);
    let item = loop {
        assert!(second.wait(TIMEOUT));
        match second.drain(1).pop() {
            Some(Item::Reply { ticket, result }) if ticket == pending => break result,
            _ => {}
        }
    };
    assert_eq!(item.unwrap_err().name, "CANCELLED");
    call(&first, "hold_release", vec![held.handle().unwrap().into()]).unwrap();
    wait_for_contenders(&first, 0);
}

#[test]
fn switch_that_waits_for_nothing_is_sent_although_it_is_cancelled_at_once() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let root = || vec!["/jobs".into()];
    // The cancellation races with the I/O thread, and usually wins.
    for _ in 0..20 {
        call(&client, "task_queue_pause", root()).unwrap();
        let resume = client.submit(Op::recipe("task_queue_resume", root()).unwrap()).unwrap();
        client.cancel(resume);
        assert_eq!(call(&client, "task_queue_is_paused", root()), Ok(Value::Bool(false)));
    }
}

#[test]
fn timed_out_acquire_leaves_the_lock_queue() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let first = open(&server);
    let second = open(&server);
    let _held = acquire(&first, -1);
    let pending = Op::recipe("lock_acquire", vec!["/lock".into()]).unwrap();
    let error = second.call(pending, Some(Duration::from_millis(1))).unwrap_err();
    assert_eq!(error.name, "TIMEOUT");
    wait_for_contenders(&first, 1);
}

#[test]
fn observer_is_notified_of_leader_changes() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let election = || Argument::from("/election");
    let observer = call(&client, "election_observe", vec![election()]).unwrap().handle().unwrap();
    assert_eq!(event(&client, observer).token, 0);
    let name = Bytes::from_static(b"me");
    let campaign = call(&client, "election_campaign", vec![election(), name.clone().into()]);
    let leadership = campaign.unwrap();
    let seen = event(&client, observer);
    assert_eq!((seen.kind, seen.payload), (RecipeEventKind::LeaderChanged, name));
    assert_eq!(seen.token, token(&leadership));
    call(&client, "election_ignore", vec![observer.into()]).unwrap();
    assert_eq!(event(&client, observer).kind, RecipeEventKind::Ended);
}

#[test]
fn task_keeps_its_attempt_if_the_host_hangs_right_after_the_start() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let hung = open(&server);
    let other = open(&server);
    let start = |client, name, id: &str| call(client, name, vec!["/app".into(), id.into()]);
    start(&other, "master_start", "m").unwrap();
    start(&hung, "worker_start", "hung").unwrap();
    hung.drain(usize::MAX);
    let submit = API.entry("task_queue_submit").unwrap();
    let arguments = submit.args.iter().map(|arg| match arg.name {
        "root" => "/app".into(),
        "payload" => Bytes::new().into(),
        // The limit ends before a worker would return a task that has none.
        "start_to_close_ms" => 2_800_i64.into(),
        _ => Argument::Absent,
    });
    call(&other, submit.name, arguments.collect()).unwrap();
    // The host responds to the offer, and leaves the started task in its inbox.
    assert!(hung.wait(TIMEOUT));
    assert_eq!(hung.drain(usize::MAX), []);
    let worker = start(&other, "worker_start", "other").unwrap().handle().unwrap();
    let assigned = event(&other, worker);
    assert_eq!((assigned.kind, assigned.attempt), (RecipeEventKind::Assigned, 1));
}

/// Drains the inbox until the client has closed, and returns all items.
fn drain_until_closed(client: &Client) -> Vec<Item> {
    let mut items = Vec::new();
    while client.wait(TIMEOUT) {
        items.extend(client.drain(usize::MAX));
    }
    items
}

#[test]
fn closing_the_client_stops_recipes_and_releases_resources() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let other = open(&server);
    let other_lock = acquire(&other, -1).handle().unwrap();
    let start = |name, arguments| call(&client, name, arguments).unwrap().handle().unwrap();
    let running = [
        start("lock_acquire", vec!["/ours".into()]),
        start("election_observe", vec!["/election".into()]),
        start("master_start", vec!["/app".into(), "m".into()]),
        start("worker_start", vec!["/app".into(), "w".into()]),
    ];
    let item = || Argument::from(Bytes::from_static(b"item"));
    call(&other, "queue_put", vec!["/queue".into(), item()]).unwrap();
    let submit = |name, path: &str| client.submit(Op::recipe(name, vec![path.into()]).unwrap());
    // The first operation takes an item, but the test leaves the result in the inbox. The second
    // operation waits on an empty queue, and the third waits for a lock.
    let waiting = [
        submit("queue_take", "/queue").unwrap(),
        submit("queue_take", "/empty").unwrap(),
        submit("lock_acquire", "/lock").unwrap(),
    ];
    wait_for_contenders(&other, 2);
    let length = || call(&other, "queue_length", vec!["/queue".into()]).unwrap();
    while length() != Value::Number(0) {}
    client.close();

    let items = drain_until_closed(&client);
    assert_eq!(items.last(), Some(&Item::Closed));
    for expected in waiting {
        let replies: Vec<_> = items
            .iter()
            .filter_map(|item| match item {
                Item::Reply { ticket, result } if *ticket == expected => Some(result),
                _ => None,
            })
            .collect();
        assert!(matches!(replies[..], [Err(error)] if error.name == "CLOSED"), "{replies:?}");
    }
    for expected in running {
        let received = items.iter().filter_map(|item| match item {
            Item::Recipe { recipe, event } if *recipe == expected => Some(event.kind),
            _ => None,
        });
        let received: Vec<_> = received.collect();
        assert_eq!(received.last(), Some(&RecipeEventKind::Ended), "{received:?}");
        assert_eq!(received.iter().filter(|kind| **kind == RecipeEventKind::Ended).count(), 1);
    }
    // The item was put back, the client left the lock queue, and its worker is unregistered.
    assert_eq!(length(), Value::Number(1));
    wait_for_contenders(&other, 1);
    call(&other, "hold_release", vec![other_lock.into()]).unwrap();
    for path in ["/ours", "/app/workers", "/app/master"] {
        let listed = other
            .call(Request::GetChildren { path: path.to_owned(), watch: false }.into(), TIMEOUT);
        assert!(matches!(listed, Ok(Value::Children { names, .. }) if names.is_empty()), "{path}");
    }
}

#[test]
fn closing_the_client_ends_a_worker_before_it_unregisters() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let other = open(&server);
    let worker = call(&client, "worker_start", vec!["/app".into(), "w".into()]).unwrap();
    client.drain(usize::MAX);
    client.close();
    let mut losses = VecDeque::new();
    assert!(client.wait(TIMEOUT));
    client.prepend_losses(&mut losses, 1);
    let Some(Item::Recipe { recipe, event }) = losses.pop_front() else { panic!("no loss") };
    assert_eq!((Some(recipe), event.kind), (worker.handle(), RecipeEventKind::Ended));
    let registered = Request::GetData { path: "/app/workers/w".to_owned(), watch: false };
    other.call(registered.into(), TIMEOUT).unwrap();
}

#[test]
fn closing_the_client_lets_a_pending_completion_finish() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let other = open(&server);
    call(&other, "locking_queue_put", vec!["/queue".into(), Bytes::new().into()]).unwrap();
    let item = call(&client, "locking_queue_consume", vec!["/queue".into()]).unwrap();
    let complete = Op::recipe("locking_queue_complete", vec![item.handle().unwrap().into()]);
    let complete = client.begin(client.reserve(), complete.unwrap()).unwrap();
    client.close();
    complete.wait(TIMEOUT).unwrap().unwrap();
    let length = call(&other, "locking_queue_length", vec!["/queue".into()]);
    assert_eq!(length.unwrap(), Value::Number(0));
}

#[test]
fn lapsed_lock_is_kept_for_the_safety_margin_if_the_session_survives() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let mut options = Options::new(server.address());
    options.set("session_timeout_ms", 4_000_u32).unwrap();
    let client = Client::open(options).unwrap();
    let rival = open(&server);
    let acquired_at = Instant::now();
    let hold = acquire(&client, -1).handle().unwrap();
    server.call("pause_link", vec![client.session_id().into()]).unwrap();
    assert_eq!(event(&client, hold).kind, RecipeEventKind::Lost);
    server.call("restore_link", vec![]).unwrap();
    acquire(&rival, -1);
    assert!(acquired_at.elapsed() >= Duration::from_secs(4));
}

#[test]
fn rejected_result_fails_the_attempt() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let start = |name, id: &str| call(&client, name, vec!["/app".into(), id.into()]).unwrap();
    start("master_start", "m");
    let worker = start("worker_start", "w").handle().unwrap();
    let read_only = vec![Acl::new(1, "world", "anyone")];
    let forbid =
        Request::SetAcl { path: "/app/results".to_owned(), acl: read_only, version: -1 }.into();
    client.call(forbid, TIMEOUT).unwrap();
    let submit = vec!["/app".into(), Bytes::new().into(), 2_i64.into(), 0_i64.into()];
    let Value::Job(task) = call(&client, "task_queue_submit", submit).unwrap() else { panic!() };
    for (attempt, size, name) in [(1, 1, "NO_AUTH"), (2, 1_000_001, "INVALID_ARGUMENT")] {
        let assignment = event(&client, worker);
        assert_eq!((assignment.kind, assignment.attempt), (RecipeEventKind::Assigned, attempt));
        let result = Bytes::from(vec![0; size]);
        let complete = vec![worker.into(), task.as_str().into(), result.into()];
        assert_eq!(call(&client, "worker_complete", complete).unwrap_err().name, name);
        let failed = event(&client, worker);
        assert_eq!((failed.kind, failed.attempt), (RecipeEventKind::TaskFailed, attempt));
    }
    let wait = vec!["/app".into(), task.as_str().into()];
    let error = call(&client, "task_queue_result", wait).unwrap_err();
    assert!(error.message.contains("the limit is 1000000"), "{error}");
}

#[test]
fn stalled_host_never_gets_a_revocation_without_its_assignment() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let other = open(&server);
    call(&other, "master_start", vec!["/app".into(), "m".into()]).unwrap();
    let submit = || {
        let arguments = vec!["/app".into(), Bytes::new().into()];
        match call(&other, "task_queue_submit", arguments).unwrap() {
            Value::Job(task) => task,
            other => panic!("{other:?}"),
        }
    };
    for cancelled_first in [0, 1] {
        let start = vec!["/app".into(), "w".into(), 2_i64.into()];
        let worker = call(&client, "worker_start", start).unwrap().handle().unwrap();
        let hung = submit();
        let assigned = event(&client, worker);
        assert_eq!(assigned.job, hung);
        let mut tasks = [submit(), hung.clone()];
        // The second assignment stays in the inbox.
        assert!(client.wait(TIMEOUT));
        tasks.rotate_left(cancelled_first);
        let cancellations = tasks.map(|task| {
            let cancel = Op::recipe("task_queue_cancel", vec!["/app".into(), task.as_str().into()]);
            other.begin(other.reserve(), cancel.unwrap()).unwrap()
        });
        for cancellation in cancellations {
            cancellation.wait(TIMEOUT).unwrap().unwrap();
        }
        // The worker's session receives the events of both cancellations before this reply.
        call(&client, "task_queue_counts", vec!["/app".into()]).unwrap();
        while client.holds_job(worker, &hung, assigned.token) {
            std::thread::yield_now();
        }
        call(&client, "worker_stop", vec![worker.into()]).unwrap();
        let mut delivered = vec![hung];
        loop {
            let received = event(&client, worker);
            match received.kind {
                RecipeEventKind::Assigned => delivered.push(received.job),
                RecipeEventKind::Revoked => {
                    assert!(delivered.contains(&received.job), "{received:?}");
                }
                _ => break,
            }
        }
    }
}

#[test]
fn ending_of_a_handler_decides_the_settlement() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    call(&client, "master_start", vec!["/app".into(), "m".into()]).unwrap();
    let abilities = Vec::<String>::new();
    let handlers = vec![String::new(), "mail".to_owned()];
    let serve = vec!["/app".into(), "w".into(), 1_u32.into(), abilities.into(), handlers.into()];
    let worker = call(&client, "worker_serve", serve).unwrap().handle().unwrap();
    // With an hour of backoff, only an explicit delay leads to another attempt within the test.
    let hour = || Argument::from(3_600_000_i64);
    let submit =
        vec!["/app".into(), Bytes::new().into(), 9_u32.into(), hour(), Argument::Absent, hour()];
    let Value::Job(task) = call(&client, "task_queue_submit", submit).unwrap() else { panic!() };

    let endings = [(1, "give_back", true), (1, "failed", true), (2, "failed", false)];
    for (attempt, ending, is_retryable) in endings {
        let mut events = std::iter::repeat_with(|| event(&client, worker));
        let assigned = events.find(|event| event.kind == RecipeEventKind::Assigned).unwrap();
        assert_eq!(assigned.attempt, attempt);
        let mut settle = vec![worker.into(), task.as_str().into(), assigned.token.into()];
        let ending = serde_json::json!({
            "type": ending,
            "reason": "no such mailbox",
            "retryable": is_retryable,
            "delay_ms": 0,
        });
        settle.push(ending.to_string().as_str().into());
        call(&client, "worker_settle", settle).unwrap();
    }

    // A delay does not turn a permanent failure into a retry.
    let wait = vec!["/app".into(), task.as_str().into()];
    let error = call(&client, "task_queue_result", wait).unwrap_err();
    assert!(error.message.contains("no such mailbox"), "{error}");
}

#[test]
fn write_that_waits_for_a_server_does_not_hold_up_the_release() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let hold = acquire(&client, -1).handle().unwrap();
    server.call("pause_link", vec![client.session_id().into()]).unwrap();
    let ops = vec![MultiOp::Check { path: "/".to_owned(), version: -1 }];
    let write = Op::recipe("hold_write", vec![hold.into(), ops.into()]).unwrap();
    let write = client.begin(client.reserve(), write).unwrap();
    client.submit(Op::recipe("hold_release", vec![hold.into()]).unwrap()).unwrap();
    let error = write.wait(TIMEOUT).unwrap().unwrap_err();
    assert_eq!((error.name, error.outcome), ("TIMEOUT", Outcome::MaybeApplied));
}

#[test]
fn abandoning_a_ticket_frees_the_lock_at_any_stage() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    for round_trips in 0.. {
        let ticket = client.submit(Op::recipe("lock_acquire", vec!["/lock".into()]).unwrap());
        let ticket = ticket.unwrap();
        for _ in 0..round_trips {
            client.call(Request::Sync { path: "/".to_owned() }.into(), TIMEOUT).unwrap();
        }
        let was_held = client.holds(ticket);
        client.abandon(ticket);
        call(&client, "hold_release", vec![acquire(&client, -1).handle().unwrap().into()]).unwrap();
        if was_held {
            break;
        }
    }
}
