//! Tests how a session survives a lost connection, and how a session ends.

use std::time::{Duration, Instant};

use pinfold_client::{
    Acl, AddWatchMode, Client, CreateMode, ErrorCode, EventKind, Options, Outcome, SessionState,
    SessionToken,
};
use pinfold_server::embedded::Server;
use pinfold_testkit::relay::Relay;

use crate::{client, options, server};

async fn wait_for_state(client: &Client, wanted: SessionState) {
    client.states().wait_for(|state| *state == wanted).await.unwrap();
}

/// After a reconnection, the session still has its ephemeral nodes, credentials and watches.
#[tokio::test]
async fn the_session_survives_a_lost_connection() {
    let server = server();
    let other = client(&server).await;
    let relay = Relay::to(&server.address()).unwrap();
    let client = Client::connect(options(relay.address())).await.unwrap();
    let token = client.session();
    let acl = Acl::open_unsafe();
    client.add_auth("digest", "u:p").await.unwrap();
    client.create("/mine", "1", CreateMode::Persistent, &Acl::creator_all()).await.unwrap();
    client.create("/here", "1", CreateMode::Ephemeral, &acl).await.unwrap();
    client.create("/there", "1", CreateMode::Persistent, &acl).await.unwrap();
    let (_, _, mut data) = client.get_watch("/there").await.unwrap();
    let (_, mut exist) = client.exists_watch("/later").await.unwrap();
    let (_, _, mut child) = client.get_children_watch("/there").await.unwrap();
    let mut persistent = client.add_watch("/there", AddWatchMode::Persistent).await.unwrap();
    let mut recursive = client.add_watch("/", AddWatchMode::PersistentRecursive).await.unwrap();

    relay.close();
    wait_for_state(&client, SessionState::Suspended).await;
    let waiting = client.get("/mine");
    other.set("/there", "2", -1).await.unwrap();
    other.create("/there/child", "", CreateMode::Persistent, &acl).await.unwrap();
    other.create("/later", "", CreateMode::Persistent, &acl).await.unwrap();
    relay.open();
    waiting.await.unwrap();

    assert_eq!(client.session(), token);
    let owner = other.exists("/here").await.unwrap().map(|stat| stat.ephemeral_owner);
    assert_eq!(owner, token.map(|token| token.id));
    assert!(other.get("/mine").await.unwrap_err().is(ErrorCode::NoAuth));
    assert_eq!(data.next().await.map(|event| event.kind), Some(EventKind::DataChanged));
    assert_eq!(exist.next().await.map(|event| event.kind), Some(EventKind::Created));
    assert_eq!(child.next().await.map(|event| event.kind), Some(EventKind::ChildrenChanged));

    other.set("/there", "3", -1).await.unwrap();
    for watch in [&mut persistent, &mut recursive] {
        let event = watch.next().await.unwrap();
        assert_eq!((event.kind, &event.path[..]), (EventKind::DataChanged, "/there"));
    }
}

/// After a connection loss, the client retries a read unless the retry could see a later write. A
/// write fails with `MaybeApplied`.
#[tokio::test]
async fn a_lost_request_reports_the_correct_outcome() {
    let server = server();
    let relay = Relay::to(&server.address()).unwrap();
    let client = Client::connect(options(relay.address())).await.unwrap();
    relay.lose_requests();
    let before = client.get("/");
    let write = client.set("/", "x", -1);
    let multi = client.multi(vec![]);
    let after = client.get("/");
    // Wait until the relay has discarded all four requests. Each frame starts with 12 bytes of
    // length and header. A `get` also has a path and a flag. A `set` has a path, data and a
    // version. An empty `multi` has only its terminator.
    relay.lost(2 * (12 + 5 + 1) + (12 + 5 + 5 + 4) + (12 + 9)).await;
    relay.cut();
    let before = before.await.unwrap_err();
    assert!(before.is(ErrorCode::ConnectionLoss), "{before}");
    assert_eq!((before.outcome(), before.path()), (Outcome::NotApplied, Some("/")));
    after.await.unwrap();
    let write = write.await.unwrap_err();
    assert!(write.is(ErrorCode::ConnectionLoss), "{write}");
    assert_eq!((write.outcome(), write.path()), (Outcome::MaybeApplied, Some("/")));
    assert_eq!(multi.await.unwrap_err().outcome(), Outcome::MaybeApplied);
    client.set("/", "y", -1).await.unwrap();
}

/// A read that breaks every connection is retried only a limited number of times.
#[tokio::test]
async fn a_read_fails_after_three_lost_connections() {
    let server = server();
    let relay = Relay::to(&server.address()).unwrap();
    let client = Client::connect(options(relay.address())).await.unwrap();
    let get_data = 4;
    let times = 3;
    let request = async { client.get("/").await };
    let ((), read) = tokio::join!(relay.cut_each([get_data; 2], times), request);
    let error = read.unwrap_err();
    assert!(error.is(ErrorCode::ConnectionLoss), "{error}");
    assert_eq!((error.outcome(), error.path()), (Outcome::NotApplied, Some("/")));
}

/// A session that cannot reach its server expires on both the server and the client. `renew` then
/// creates a new session.
#[tokio::test]
async fn the_session_expires_while_disconnected() {
    let server = Server::builder().tick_time_ms(500).start().unwrap();
    let other = client(&server).await;
    let relay = Relay::to(&server.address()).unwrap();
    let short = Duration::from_secs(1);
    let config = Options { session_timeout: short, ..options(relay.address()) };
    let client = Client::connect(config).await.unwrap();
    assert_eq!(client.session_timeout(), short);
    let acl = Acl::open_unsafe();
    client.create("/gone", "", CreateMode::Ephemeral, &acl).await.unwrap();
    let (_, _, mut gone) = other.get_watch("/gone").await.unwrap();
    relay.close();
    wait_for_state(&client, SessionState::Suspended).await;
    let waiting = client.create("/never", "", CreateMode::Persistent, &acl);
    assert_eq!(gone.next().await.map(|event| event.kind), Some(EventKind::Deleted));
    wait_for_state(&client, SessionState::Expired).await;
    let error = waiting.await.unwrap_err();
    assert!(error.is(ErrorCode::SessionExpired), "{error}");
    assert_eq!((error.outcome(), error.path()), (Outcome::SessionOver, Some("/never")));
    assert!(client.exists("/").await.unwrap_err().is(ErrorCode::SessionExpired));
    client.close().await.unwrap();

    relay.open();
    let renewed = client.renew().await.unwrap();
    assert_ne!(renewed.session(), client.session());
    assert_eq!(renewed.exists("/never").await.unwrap(), None);
}

/// Returning from `main` closes the session, whether the client or the runtime is dropped first.
#[tokio::test]
async fn the_session_is_closed_even_if_the_runtime_shuts_down() {
    let server = server();
    let other = client(&server).await;
    for is_dropped in [true, false] {
        let hosts = server.address();
        let program = move || {
            let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
            let session_timeout = Duration::from_secs(40);
            let client = runtime.block_on(async {
                let config = Options { session_timeout, ..options(hosts) };
                let client = Client::connect(config).await.unwrap();
                let acl = Acl::open_unsafe();
                client.create("/mine", "", CreateMode::Ephemeral, &acl).await.unwrap();
                client
            });
            let kept = if is_dropped { None } else { Some(client) };
            drop(runtime);
            kept
        };
        let started = Instant::now();
        let kept = std::thread::spawn(program).join().unwrap();
        if kept.is_some() {
            assert!(
                other.exists("/mine").await.unwrap().is_some(),
                "the session must stay open while a handle exists"
            );
        }
        drop(kept);
        while let (Some(_), mut watch) = other.exists_watch("/mine").await.unwrap() {
            watch.next().await.unwrap();
        }
        assert!(
            started.elapsed() < Duration::from_secs(20),
            "the session timed out instead of being closed"
        );
    }
}

/// Credentials from `add_auth` belong to the client, so they outlive its first session.
#[tokio::test]
async fn a_renewed_session_inherits_added_credentials() {
    let server = server();
    let client = client(&server).await;
    client.add_auth("digest", "u:p").await.unwrap();
    client.create("/mine", "1", CreateMode::Persistent, &Acl::creator_all()).await.unwrap();
    client.close().await.unwrap();
    let renewed = client.renew().await.unwrap();
    renewed.get("/mine").await.unwrap();
    renewed.close().await.unwrap();
    renewed.renew().await.unwrap().get("/mine").await.unwrap();
}

/// Another client can resume a session only with the correct ID and password.
#[tokio::test]
async fn resuming_a_session_requires_its_password() {
    let server = server();
    let first = client(&server).await;
    let token = first.session().unwrap();
    let with = |token| Options { session: Some(token), ..options(server.address()) };
    let mut password = token.password;
    password[0] ^= 1;
    for wrong in [SessionToken { password, ..token }, SessionToken { id: token.id ^ 1, ..token }] {
        let error = Client::connect(with(wrong)).await.unwrap_err();
        assert!(error.is(ErrorCode::SessionExpired), "{error}");
        assert_eq!(error.outcome(), Outcome::SessionOver);
    }
    let acl = Acl::open_unsafe();
    first.create("/kept", "", CreateMode::Ephemeral, &acl).await.unwrap();
    let second = Client::connect(with(token)).await.unwrap();
    assert_eq!(second.session(), Some(token));
    let stat = second.exists("/kept").await.unwrap().unwrap();
    assert_eq!(stat.ephemeral_owner, token.id);
}

#[tokio::test]
async fn unreachable_hosts_are_skipped() {
    let server = server();
    let unreachable = format!("127.0.0.1:{}", pinfold_testkit::free_port());
    let hosts = format!("{unreachable},{}", server.address());
    for _ in 0..4 {
        let client = Client::connect(options(hosts.clone())).await.unwrap();
        client.exists("/").await.unwrap();
        client.close().await.unwrap();
    }
}

/// If no server is reachable, the error names the hosts that were tried and the last failure.
#[tokio::test]
async fn connect_times_out_and_names_the_host() {
    let unreachable = format!("127.0.0.1:{}", pinfold_testkit::free_port());
    let limit = Duration::from_millis(50);
    let config = Options { connect_timeout: limit, ..Options::new(unreachable.clone()) };
    let error = Client::connect(config).await.unwrap_err();
    assert_eq!((error.name(), error.outcome()), ("NOT_CONNECTED", Outcome::NotApplied));
    assert!(error.message().contains(&unreachable), "{error}");

    // This listener accepts connections but never responds.
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hosts = silent.local_addr().unwrap().to_string();
    let config = Options { connect_timeout: limit, ..Options::new(hosts.clone()) };
    let error = Client::connect(config).await.unwrap_err();
    assert!(error.message().contains(&format!("{hosts} has not responded yet")), "{error}");
}

/// Each call waits for the first connection until its own `connect_timeout` has elapsed.
#[tokio::test]
async fn calls_time_out_before_the_first_connection() {
    let unreachable = format!("127.0.0.1:{}", pinfold_testkit::free_port());
    let limit = Duration::from_millis(300);
    let config = Options { connect_timeout: limit, ..Options::new(unreachable.clone()) };
    let client = Client::start(config, None).unwrap();
    let started = Instant::now();
    let first = client.get("/x");
    tokio::time::sleep(limit / 2).await;
    let later = client.create("/x", "", CreateMode::Persistent, &Acl::open_unsafe());
    for (error, waits) in
        [(first.await.unwrap_err(), limit), (later.await.unwrap_err(), limit * 3 / 2)]
    {
        assert_eq!((error.name(), error.outcome()), ("NOT_CONNECTED", Outcome::NotApplied));
        assert_eq!(error.path(), Some("/x"));
        assert!(error.message().contains(&unreachable), "{error}");
        assert!(started.elapsed() >= waits);
    }
}
