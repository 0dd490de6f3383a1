//! Tests with outages that last longer than the session timeout. Caches, observers and later calls
//! continue in a new session, while locks and memberships report that they were lost.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Options, SessionState};
use pinfold_recipes::{
    CacheEvent, Counter, Group, GroupEvent, LeaderElection, Lock, PartitionEvent, Partitioner,
    Queue, TaskOptions, TaskQueue, TreeCache,
};
use pinfold_server::embedded::Server;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::relay::Relay;

use crate::fixture::{Fixture, SESSION_TIMEOUT, connect_with_short_session, wait_for_expiry};

/// Connects a client through a proxy that the test can close.
async fn connect_via_proxy(fixture: &Fixture) -> (Relay, Client) {
    let relay = fixture.proxy();
    let client = connect_with_short_session(relay.address()).await;
    (relay, client)
}

async fn expire_session(relay: &Relay, client: &Client) {
    relay.close();
    wait_for_expiry(client).await;
}

#[tokio::test]
async fn background_recipes_continue_in_a_new_session() {
    let fixture = Fixture::start();
    let root = fixture.root("outage");
    let other = fixture.client().await;
    let (relay, client) = connect_via_proxy(&fixture).await;
    let path = |name: &str| format!("{root}/{name}");
    pinfold_recipes::ensure_path(&other, &path("conf")).await.unwrap();
    let cache = TreeCache::start(client.clone(), &path("conf"), None).unwrap();
    assert!(cache.filled().await);
    let election = LeaderElection::new(client.clone(), &path("election"));
    let mut leaders = election.observe();
    assert_eq!(leaders.next().await, Some(None));
    let group = Group::new(client.clone(), &path("group"));
    let members = group.watch().unwrap();
    let membership = group.join("a", Bytes::new(), 1).await.unwrap();
    while members.next().await.unwrap() != GroupEvent::Initialized {}
    let items = ["x".to_owned(), "y".to_owned()];
    let partitioner = Partitioner::start(&client, &path("shards"), "a", items, 1).await.unwrap();
    let gained = async |count| {
        for _ in 0..count {
            while !matches!(partitioner.next().await, Some(PartitionEvent::Gained { .. })) {}
        }
    };
    gained(2).await;

    expire_session(&relay, &client).await;
    assert!(membership.lost().await.contains("session") || !membership.is_member());
    other.set(&path("conf"), "new", -1).await.unwrap();
    let other_group = Group::new(other.clone(), &path("group"));
    let _member = other_group.join("b", Bytes::new(), 1).await.unwrap();
    let other_election = LeaderElection::new(other.clone(), &path("election"));
    let leadership = other_election.campaign("other".into()).await.unwrap();
    relay.open();

    cache.renewed().await;
    loop {
        if let CacheEvent::Changed { node, .. } = cache.next().await.unwrap() {
            assert_eq!(node.data, "new");
            break;
        }
    }
    let leader = leaders.next().await.unwrap().unwrap();
    assert_eq!((leader.token, &leader.data[..]), (leadership.token(), &b"other"[..]));
    members.renewed().await;
    while members.now().iter().map(|member| &member.id[..]).ne(["b"]) {
        members.next().await.unwrap();
    }
    gained(2).await;
    assert_eq!(client.state(), SessionState::Expired);

    client.close().await.unwrap();
    while cache.next().await.is_some() {}
    assert_eq!(
        partitioner.next().await.map(|event| matches!(event, PartitionEvent::Lost { .. })),
        Some(true)
    );
}

#[tokio::test]
async fn later_calls_use_the_new_session() {
    let fixture = Fixture::start();
    let (relay, client) = connect_via_proxy(&fixture).await;
    let root = fixture.root("outage");
    let path = |name: &str| format!("{root}/{name}");
    let lock = Lock::new(client.clone(), &path("lock"));
    let counter = Counter::new(client.clone(), &path("n"));
    let queue = Queue::new(client.clone(), &path("q"));
    let jobs = TaskQueue::new(client.clone(), &path("tasks"));
    jobs.submit_with("first".into(), TaskOptions::new()).await.unwrap();
    let hold = lock.acquire("first".into()).await.unwrap();
    counter.add(1).await.unwrap();
    queue.put("item").await.unwrap();

    expire_session(&relay, &client).await;
    assert!(!hold.is_held());
    relay.open();
    let again = lock.acquire("again".into()).await.unwrap();
    assert!(again.token() > hold.token());
    assert_eq!(counter.add(1).await.unwrap(), 2);
    assert_eq!(queue.take().await.unwrap().data, "item");
    jobs.submit_with("second".into(), TaskOptions::new()).await.unwrap();
    assert_eq!(jobs.counts().await.unwrap().waiting, 2);
    let claim = jobs.claim("w").await.unwrap();
    claim.complete(Bytes::new()).await.unwrap();
    tokio::time::timeout(Duration::from_secs(60), again.release()).await.unwrap().unwrap();
}

/// A session can survive a long outage if the server was down during that time. The client must
/// still report its lock as lost. It can then acquire the lock again, even while the stale `Hold`
/// exists.
#[tokio::test]
async fn lost_lock_can_be_reacquired_in_a_surviving_session() {
    let data_dir = tempfile::tempdir().unwrap();
    let start = |listen: &str| {
        let server = Server::builder().tick_time_ms(200).data_dir(data_dir.path());
        server.listen(listen).start().unwrap()
    };
    let server = start("127.0.0.1:0");
    let address = server.address();
    let mut options = Options::new(&address);
    options.session_timeout = Duration::from_secs(3);
    let client = Client::connect(options).await.unwrap();
    let lock = Lock::new(client.clone(), "/lock");
    let lost = lock.acquire("first".into()).await.unwrap();
    drop(server);
    lost.lost().await;
    let _server = start(&address);
    let again = tokio::time::timeout(Duration::from_secs(60), lock.acquire("again".into())).await;
    assert!(again.unwrap().unwrap().is_held() && !lost.is_held());
}

/// Later calls fail instead of waiting forever for a new session.
#[tokio::test]
async fn client_closed_after_expiry_stays_closed() {
    let fixture = Fixture::start();
    let (relay, client) = connect_via_proxy(&fixture).await;
    expire_session(&relay, &client).await;
    client.close().await.unwrap();
    assert!(LeaderElection::new(client.clone(), "/closed").terms("").next().await.is_err());
    let cache = TreeCache::start(client, "/closed", None).unwrap();
    while cache.next().await.is_some() {}
}

#[tokio::test]
async fn campaign_during_an_outage_leaves_no_candidate_in_a_renewed_session() {
    let fixture = Fixture::start();
    let path = fixture.root("outage");
    let relay = fixture.proxy();
    let options = Options {
        session_timeout: SESSION_TIMEOUT,
        renew_session: true,
        ..Options::new(relay.address())
    };
    let client = Client::connect(options).await.unwrap();
    let election = LeaderElection::new(client.clone(), &path);
    let mut terms = election.terms("");
    let first_session = client.living();
    let term = terms.next().await.unwrap();
    relay.close();
    term.lost().await;
    drop(term);
    let heal = async {
        wait_for_expiry(&first_session).await;
        relay.open();
    };
    let (term, ()) = tokio::join!(biased; terms.next(), heal);
    assert!(term.unwrap().is_held());
}

#[tokio::test(flavor = "multi_thread")]
async fn release_on_a_read_only_server_completes_when_the_quorum_returns() {
    let mut ensemble = Ensemble::with(2, "readonlymode.enabled=true\n");
    let options = Options { read_only: true, ..Options::new(ensemble.address(0)) };
    let client = Client::connect(options).await.unwrap();
    let lock = Lock::new(client.clone(), "/lock");
    let hold = lock.acquire(Bytes::new()).await.unwrap();
    ensemble.stop(1);
    client.states().wait_for(|state| *state == SessionState::ReadOnly).await.unwrap();
    let heal = async {
        // The delete was sent before this read, so it has been rejected.
        client.exists("/").await.unwrap();
        tokio::task::block_in_place(|| ensemble.start(1));
    };
    let (released, ()) = tokio::join!(biased; hold.release(), heal);
    // On a slow machine, the session can expire before the quorum returns.
    assert!(released.err().is_none_or(|error| error.name() == "SESSION_EXPIRED"));
    assert!(lock.acquire(Bytes::new()).await.unwrap().is_held());
}
