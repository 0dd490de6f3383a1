//! Tests how the client reacts to faults injected by the embedded server.

use std::time::{Duration, Instant};

use pinfold_client::{Acl, Client, CreateMode, ErrorCode, Options, Outcome, SessionState};
use pinfold_server::embedded::{Link, Server};
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::{client, options, server};

fn id(client: &Client) -> i64 {
    client.session().expect("the client should have a session").id
}

async fn create(client: &Client, path: &str, mode: CreateMode) {
    client.create(path, "", mode, &Acl::open_unsafe()).await.expect("create failed");
}

async fn wait_for_state(client: &Client, wanted: SessionState) {
    client.states().wait_for(|state| *state == wanted).await.expect("the state channel closed");
}

#[tokio::test]
async fn expire_session_ends_the_session_immediately() {
    let server = server();
    let first = client(&server).await;
    let second = client(&server).await;
    create(&first, "/mine", CreateMode::Ephemeral).await;
    let session = id(&first);
    server.expire_session(session).unwrap();
    assert_eq!(second.exists("/mine").await.unwrap(), None);
    wait_for_state(&first, SessionState::Expired).await;
    let again = server.expire_session(session).unwrap_err().to_string();
    assert_eq!(again, format!("no session {session:#x} is open at this server"));
    assert!(second.state().is_connected());
}

#[tokio::test]
async fn a_client_keeps_its_session_after_its_link_is_cut() {
    let server = server();
    let first = client(&server).await;
    let second = client(&server).await;
    let session = first.session();
    server.set_link(Some(id(&first)), Link::Cut);
    wait_for_state(&first, SessionState::Suspended).await;
    assert!(timeout(Duration::from_millis(300), first.exists("/")).await.is_err());
    second.exists("/").await.unwrap();
    server.set_link(Some(id(&first)), Link::Open);
    wait_for_state(&first, SessionState::Connected).await;
    assert_eq!(first.session(), session);
    // Cut all links, including the links of clients that connect later.
    server.set_link(None, Link::Cut);
    wait_for_state(&first, SessionState::Suspended).await;
    wait_for_state(&second, SessionState::Suspended).await;
    let late = Client::start(options(server.address()), None).unwrap();
    assert!(timeout(Duration::from_millis(300), late.exists("/")).await.is_err());
    server.set_link(None, Link::Open);
    late.exists("/").await.unwrap();
    second.exists("/").await.unwrap();
}

#[tokio::test]
async fn a_paused_link_blocks_requests_and_events() {
    let server = server();
    let first = client(&server).await;
    let second = client(&server).await;
    create(&second, "/n", CreateMode::Persistent).await;
    let (_, _, mut watch) = first.get_watch("/n").await.unwrap();
    server.set_link(Some(id(&first)), Link::Paused);
    let mut write = first.set("/n", "one", -1);
    second.set("/n", "other", 0).await.unwrap();
    assert!(timeout(Duration::from_millis(100), watch.next()).await.is_err());
    assert!(timeout(Duration::from_millis(100), &mut write).await.is_err());
    assert_eq!(second.get("/n").await.unwrap().0, "other");
    assert_eq!(first.state(), SessionState::Connected, "the client should not notice the pause");
    server.set_link(Some(id(&first)), Link::Open);
    assert_eq!(write.await.unwrap().version, 2);
    watch.next().await.unwrap();
}

#[tokio::test]
async fn a_session_expires_while_its_link_is_paused() {
    let server = Server::builder().tick_time_ms(200).start().unwrap();
    let second = client(&server).await;
    let short =
        Options { session_timeout: Duration::from_millis(400), ..options(server.address()) };
    let first = Client::connect(short).await.unwrap();
    create(&first, "/mine", CreateMode::Ephemeral).await;
    let (_, _, mut gone) = second.get_watch("/mine").await.unwrap();
    server.set_link(Some(id(&first)), Link::Paused);
    gone.next().await.unwrap();
    wait_for_state(&first, SessionState::Expired).await;
}

#[tokio::test]
async fn a_delayed_link_delays_both_directions() {
    const DELAY: Duration = Duration::from_millis(100);
    let server = server();
    let first = client(&server).await;
    server.set_link(Some(id(&first)), Link::Delayed(DELAY));
    let started = Instant::now();
    first.exists("/").await.unwrap();
    assert!(started.elapsed() >= 2 * DELAY, "{:?}", started.elapsed());
}

#[tokio::test]
async fn sessions_and_acknowledged_writes_survive_a_crash() {
    let mut server = server();
    let first = client(&server).await;
    let session = first.session();
    let address = server.address();
    create(&first, "/mine", CreateMode::Ephemeral).await;
    create(&first, "/w", CreateMode::Persistent).await;
    for round in 0..5 {
        let mut writes = JoinSet::new();
        for number in 0..200 {
            let path = format!("/w/{round}-{number}");
            let write = first.create(&path, "", CreateMode::Persistent, &Acl::open_unsafe());
            writes.spawn(async move { (path, write.await) });
        }
        // Crash the server after the first write has completed.
        let mut results = vec![writes.join_next().await.unwrap().unwrap()];
        server.crash();
        assert!(
            std::net::TcpStream::connect(&address).is_err(),
            "the crashed server still accepts connections"
        );
        server.restart().unwrap();
        assert_eq!(server.address(), address);
        results.extend(writes.join_all().await);
        for (path, result) in results {
            match result {
                Ok(_) => assert!(
                    first.exists(&path).await.unwrap().is_some(),
                    "acknowledged node {path} is missing"
                ),
                Err(error) => {
                    assert!(error.is(ErrorCode::ConnectionLoss), "{error}");
                    assert_ne!(error.outcome(), Outcome::SessionOver);
                }
            }
        }
    }
    assert_eq!(first.session(), session);
    let mine = first.exists("/mine").await.unwrap().unwrap();
    assert_eq!(mine.ephemeral_owner, id(&first));
}

#[tokio::test]
async fn restarting_a_running_server_keeps_its_sessions() {
    let mut server = server();
    let first = client(&server).await;
    create(&first, "/mine", CreateMode::Ephemeral).await;
    server.restart().unwrap();
    assert!(first.exists("/mine").await.unwrap().is_some());
    server.crash();
    let error = server.expire_session(id(&first)).unwrap_err().to_string();
    assert!(error.contains("restart"), "{error}");
    server.stop().unwrap();
}

#[tokio::test]
async fn stepping_the_clock_affects_timestamps_but_not_sessions() {
    const HOUR_MS: i64 = 3_600_000;
    let mut server = server();
    let first = client(&server).await;
    let ctime = async |path: &str| {
        let created =
            first.create(path, "", CreateMode::Ephemeral, &Acl::open_unsafe()).await.unwrap();
        created.stat.ctime
    };
    let before = ctime("/before").await;
    server.step_clock(HOUR_MS);
    let after = ctime("/after").await;
    assert!(after >= before + HOUR_MS, "{before} {after}");
    server.restart().unwrap();
    // The read waits until the client has reconnected.
    assert!(
        first.exists("/before").await.unwrap().is_some(),
        "the session should survive the clock step"
    );
    server.step_clock(-2 * HOUR_MS);
    assert!(ctime("/earlier").await < before);
}

#[test]
fn a_crash_closes_the_connections() {
    let mut server = server();
    let mut client = pinfold_testkit::RawClient::connect(&server.address());
    server.crash();
    assert_eq!(client.frame(), None);
}
