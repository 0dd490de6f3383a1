//! Tests how a client keeps its session, and how it continues in a new one after an expiry.

use std::time::Duration;

use pinfold_client::{
    Acl, AddWatchMode, Client, CreateMode, ErrorCode, EventKind, Options, Outcome, Pending,
    SessionState, Stat,
};
use pinfold_server::embedded::Server;
use pinfold_testkit::relay::Relay;
use tokio::io::copy_bidirectional;
use tokio::net::{TcpListener, TcpStream};

use crate::{client, options};

/// A server with a short session timeout, and a client that is connected through a relay.
struct Fixture {
    server: Server,
    relay: Relay,
    client: Client,
}

impl Fixture {
    async fn new(renew_session: bool) -> Fixture {
        let server = Server::builder().tick_time_ms(200).start().unwrap();
        let relay = Relay::to(&server.address()).unwrap();
        let session_timeout = Duration::from_millis(400);
        let config = Options { session_timeout, renew_session, ..options(relay.address()) };
        let client = Client::connect(config).await.unwrap();
        Fixture { server, relay, client }
    }

    /// Disconnects the client and waits until its session has expired.
    async fn expire_session(&self) {
        let acl = Acl::open_unsafe();
        self.client.create("/gone", "", CreateMode::Ephemeral, &acl).await.unwrap();
        let other = client(&self.server).await;
        let (_, _, mut gone) = other.get_watch("/gone").await.unwrap();
        let mut states = self.client.living().states();
        self.relay.close();
        gone.next().await.unwrap();
        states.wait_for(|state| *state == SessionState::Expired).await.unwrap();
    }
}

/// All callers of `living` share one new session, while calls on the original client keep failing.
#[tokio::test]
async fn living_returns_the_same_new_session_to_all_callers() {
    let fixture = Fixture::new(false).await;
    assert_eq!(fixture.client.living(), fixture.client);
    fixture.expire_session().await;
    let next = fixture.client.living();
    let same = fixture.client.clone().living();
    assert!(next == same && next != fixture.client && next.living() == next);
    let waiting = next.exists("/gone");
    fixture.relay.open();
    assert_eq!(waiting.await.unwrap(), None);
    assert_ne!(next.session(), fixture.client.session());
    assert!(fixture.client.exists("/").await.unwrap_err().is(ErrorCode::SessionExpired));

    fixture.client.close().await.unwrap();
    assert_eq!(next.state(), SessionState::Closed);
    assert_eq!(fixture.client.living(), next);
}

#[tokio::test]
async fn renew_session_keeps_queued_requests_and_watches() {
    let fixture = Fixture::new(true).await;
    let client = &fixture.client;
    let acl = Acl::open_unsafe();
    client.create("/there", "1", CreateMode::Persistent, &acl).await.unwrap();
    let (_, _, mut data) = client.get_watch("/there").await.unwrap();
    let mut persistent = client.add_watch("/there", AddWatchMode::Persistent).await.unwrap();
    let first = client.living();
    fixture.expire_session().await;
    let waiting = client.set("/there", "2", -1);
    fixture.relay.open();
    waiting.await.unwrap();
    assert_ne!(client.session(), first.session());
    assert_eq!((client.state(), first.state()), (SessionState::Connected, SessionState::Expired));
    assert_eq!(data.next().await.map(|event| event.kind), Some(EventKind::DataChanged));
    assert_eq!(persistent.next().await.map(|event| event.kind), Some(EventKind::DataChanged));

    // Expire the session again. The dropped watch must not be restored.
    drop(persistent);
    let mut states = client.states();
    fixture.expire_session().await;
    fixture.relay.open();
    states.wait_for(|state| *state == SessionState::Connected).await.unwrap();
    let kind = pinfold_client::WatcherType::Persistent;
    let error = client.check_watches("/there", kind).await.unwrap_err();
    assert!(error.is(ErrorCode::NoWatcher), "{error}");
    client.close().await.unwrap();
    assert!(client.exists("/").await.unwrap_err().code() == -1000);
}

#[tokio::test]
async fn calls_and_watches_of_a_bound_handle_end_with_their_session() {
    let fixture = Fixture::new(true).await;
    let client = &fixture.client;
    let bound = fixture.client.living();
    let mut watch = bound.add_watch("/bound", AddWatchMode::Persistent).await.unwrap();
    let mut states = bound.states();
    fixture.relay.close();
    states.wait_for(|state| *state != SessionState::Connected).await.unwrap();
    let create = bound.create("/bound", "", CreateMode::Ephemeral, &Acl::open_unsafe());
    states.wait_for(|state| *state == SessionState::Expired).await.unwrap();
    fixture.relay.open();
    assert!(create.await.unwrap_err().is(ErrorCode::SessionExpired));
    assert_eq!(watch.next().await, None);
    assert_eq!(client.exists("/bound").await.unwrap(), None);
}

/// The first reconnection is never answered, as by a frozen server behind a load balancer.
#[tokio::test]
async fn unanswered_handshake_leaves_time_for_another_attempt() {
    let server = crate::server();
    let balancer = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let session_timeout = Duration::from_secs(4);
    let config = Options { session_timeout, ..options(balancer.local_addr().unwrap().to_string()) };
    let client = Client::start(config, None).unwrap();
    let forward_until = async |done: Pending<Option<Stat>>| {
        let mut near = balancer.accept().await.unwrap().0;
        let mut far = TcpStream::connect(server.address()).await.unwrap();
        tokio::select! {
            _ = copy_bidirectional(&mut near, &mut far) => panic!("the connection has ended"),
            done = done => done.unwrap(),
        }
    };
    forward_until(client.exists("/")).await;
    let _frozen = balancer.accept().await.unwrap();
    let expires_at = client.expires_at();
    forward_until(client.exists("/")).await;
    assert!(client.last_contact() < expires_at);
}

#[tokio::test]
async fn session_keeps_its_timeout_when_the_limits_of_the_server_change() {
    let data_dir = tempfile::tempdir().unwrap();
    let start = |listen: &str, max_ms: &str| {
        let server = Server::builder().data_dir(data_dir.path()).listen(listen);
        server.property("maxSessionTimeout", max_ms).unwrap().start().unwrap()
    };
    let mut server = start("127.0.0.1:0", "30000");
    let address = server.address();
    let config = Options { session_timeout: Duration::from_secs(40), ..options(&address) };
    let client = Client::connect(config).await.unwrap();
    for max_ms in ["10000", "40000"] {
        drop(server);
        server = start(&address, max_ms);
        client.repeat_freely(|| client.sync("/")).await.unwrap();
        assert_eq!(client.session_timeout(), Duration::from_secs(30), "{max_ms}");
    }
}

#[tokio::test]
async fn write_after_a_pause_is_not_sent_on_the_connection_that_has_timed_out() {
    let server = Server::builder().tick_time_ms(200).start().unwrap();
    let session_timeout = Duration::from_secs(3);
    let config = Options { session_timeout, renew_session: true, ..options(server.address()) };
    let client = Client::connect(config).await.unwrap();
    client.exists("/").await.unwrap();

    // This pauses the session's task too. It then sees the call before its expired timer.
    std::thread::sleep(session_timeout * 7 / 10);
    let created = client.create("/after", "", CreateMode::Persistent, &Acl::open_unsafe()).await;
    if let Err(error) = created {
        assert_ne!(error.outcome(), Outcome::MaybeApplied, "{error}");
    }
}
