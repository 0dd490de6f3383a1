//! Checks that `docs/reference/errors.md` documents the correct outcome for each error. The tests
//! compare the documented outcomes with errors from a real client.

use std::time::Duration;

use pinfold_glue::table::API;
use pinfold_glue::{Argument, Client, Error, Op, Options, Outcome, Request, Server, ServerOptions};

const LONG: Option<Duration> = Some(Duration::from_secs(30));

fn connect() -> (Server, Client) {
    let server = Server::start(ServerOptions::default()).unwrap();
    let mut options = Options::new(server.address());
    options.set("session_timeout_ms", 40_000_u32).unwrap();
    let client = Client::open(options).unwrap();
    client.wait_connected().unwrap();
    (server, client)
}

fn delete_missing_znode() -> Op {
    Request::Delete { path: "/missing".to_owned(), version: -1 }.into()
}

/// Asserts that `error` has this name and outcome, and that the table documents the outcome.
fn assert_documented(error: &Error, name: &str, outcome: Outcome) {
    assert_eq!((error.name, error.outcome), (name, outcome));
    let entry = API.errors.iter().find(|entry| entry.name == name).unwrap();
    let is_listed = entry.other_outcomes.iter().any(|(other, _)| *other == outcome);
    assert!(is_listed || entry.default_outcome() == outcome, "{name} lacks {outcome:?}");
}

#[test]
fn other_outcomes_differ_from_the_default_outcome() {
    for entry in API.errors {
        for (outcome, _) in entry.other_outcomes {
            assert_ne!(*outcome, entry.default_outcome(), "{}", entry.name);
        }
    }
}

#[test]
fn rejected_write_is_not_applied() {
    let (_server, client) = connect();
    let error = client.call(delete_missing_znode(), LONG).unwrap_err();
    assert_documented(&error, "NO_NODE", Outcome::NotApplied);
}

#[test]
fn write_without_a_response_is_maybe_applied() {
    let (server, client) = connect();
    server.call("pause_link", Vec::new()).unwrap();
    let write = client.begin(client.reserve(), delete_missing_znode()).unwrap();

    // This second call times out after one second, which gives the client time to send `write`.
    let error = client.call(delete_missing_znode(), Some(Duration::from_secs(1))).unwrap_err();
    assert_documented(&error, "TIMEOUT", Outcome::MaybeApplied);

    server.call("cut_link", Vec::new()).unwrap();
    let error = write.wait(LONG).unwrap().unwrap_err();
    assert_documented(&error, "CONNECTION_LOSS", Outcome::MaybeApplied);
}

#[test]
fn elapsed_wait_for_a_queue_item_is_not_applied() {
    let (_server, client) = connect();
    let take = Op::recipe("queue_take", vec!["/queue".into(), Argument::Number(0)]).unwrap();
    let error = client.call(take.with_late_as_error(), LONG).unwrap_err();
    assert_documented(&error, "TIMEOUT", Outcome::NotApplied);
}

#[test]
fn outcome_of_closed_depends_on_whether_the_call_had_started() {
    let (_server, client) = connect();
    let take = Op::recipe("queue_take", vec!["/queue".into()]).unwrap();
    let pending = client.begin(client.reserve(), take).unwrap();
    client.close();
    let error = pending.wait(LONG).unwrap().unwrap_err();
    assert_documented(&error, "CLOSED", Outcome::MaybeApplied);

    let error = client.call(delete_missing_znode(), LONG).unwrap_err();
    assert_documented(&error, "CLOSED", Outcome::NotApplied);
}
