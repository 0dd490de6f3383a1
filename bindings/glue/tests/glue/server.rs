//! Tests the fault injection operations of the embedded server.

use std::time::Duration;

use pinfold_glue::table::API;
use pinfold_glue::{
    Acl, Argument, Client, CreateMode, Item, Options, Request, Server, ServerOptions, SessionState,
    Value,
};

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

fn open(server: &Server) -> Client {
    let client = Client::open(Options::new(server.address())).unwrap();
    client.wait_connected().unwrap();
    client
}

/// Drains the inbox until the session reaches the `expected` state.
fn wait_for_state(client: &Client, expected: SessionState) {
    while !client.drain(1).iter().any(|item| *item == Item::State(expected)) {
        assert!(client.wait(TIMEOUT), "the session is {:?}, expected {expected:?}", client.state());
    }
}

fn create(client: &Client, path: &str) -> i64 {
    let data = Some("".into());
    let mode = CreateMode::Ephemeral;
    let acl = Acl::open_unsafe().to_vec();
    let request = Request::Create { path: path.to_owned(), data, mode, acl, ttl_ms: 0 };
    match client.call(request.into(), TIMEOUT).unwrap() {
        Value::Created { stat, .. } => stat.ctime,
        other => panic!("{other:?}"),
    }
}

#[test]
fn clients_observe_injected_faults() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let client = open(&server);
    let other = open(&server);
    let session = client.session_id();
    let call = |name, arguments| server.call(name, arguments).unwrap();
    for interruption in ["cut_link", "crash"] {
        let is_crash = interruption == "crash";
        call(interruption, if is_crash { vec![] } else { vec![session.into()] });
        wait_for_state(&client, SessionState::Suspended);
        call(if is_crash { "restart" } else { "restore_link" }, vec![]);
        wait_for_state(&client, SessionState::Connected);
        assert_eq!(client.session_id(), session);
    }
    let before = create(&other, "/before");
    call("step_clock", vec![Argument::Number(3_600_000)]);
    assert!(create(&other, "/after") >= before + 3_600_000);
    call("delay_link", vec![100_u32.into(), session.into()]);
    let start = std::time::Instant::now();
    create(&client, "/late");
    assert!(start.elapsed() >= Duration::from_millis(200));
    call("pause_link", vec![]);
    let get = Request::GetData { path: "/late".to_owned(), watch: false };
    let pending = other.begin(other.reserve(), get.into()).unwrap();
    assert!(pending.wait(Some(Duration::from_millis(100))).is_none());
    call("restore_link", vec![]);
    pending.wait(TIMEOUT).unwrap().unwrap();
    call("expire_session", vec![session.into()]);
    wait_for_state(&client, SessionState::Expired);
}

#[test]
fn invalid_server_operations_report_the_cause() {
    let server = Server::start(ServerOptions::default()).unwrap();
    let call_error = |name, arguments| server.call(name, arguments).unwrap_err();
    assert_eq!(call_error("explode", vec![]).name, "INVALID_ARGUMENT");
    assert!(call_error("expire_session", vec![]).message.contains("session_id is missing"));
    assert!(call_error("delay_link", vec![(-1_i64).into()]).message.contains("delay_ms is -1"));
    let unknown = call_error("expire_session", vec![7_i64.into()]);
    assert_eq!((unknown.name, &unknown.message[..15]), ("SERVER", "no session 0x7 "));
    server.stop().unwrap();
    assert!(call_error("crash", vec![]).message.contains("stopped"));
}

#[test]
fn every_server_operation_is_implemented() {
    let server = Server::start(ServerOptions::default()).unwrap();
    for operation in API.server_operations {
        let arguments = operation.args.iter().map(|_| Argument::Number(0)).collect();
        if let Err(error) = server.call(operation.name, arguments) {
            assert_eq!((error.name, operation.name), ("SERVER", "expire_session"), "{error}");
        }
    }
}
