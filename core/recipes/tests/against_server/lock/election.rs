//! Leader election tests against a real server, including disconnects.

use bytes::Bytes;
use pinfold_client::{Client, MultiOp, WatcherType};
use pinfold_recipes::LeaderElection;
use pinfold_server::embedded::{Link, Server};

use crate::fixture::{
    CREATES, Fixture, children, connect, connect_with_short_session, wait_for_expiry,
};

#[tokio::test]
async fn leadership_passes_to_the_next_candidate() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let a = fixture.client().await;
    let b = fixture.client().await;
    let first = LeaderElection::new(a, &path);
    let second = LeaderElection::new(b.clone(), &path);
    assert_eq!(second.leader().await.unwrap(), None);

    let leadership = first.campaign(Bytes::from_static(b"A")).await.unwrap();
    assert!(leadership.is_held());
    let seen = second.leader().await.unwrap().unwrap();
    assert_eq!((seen.data.as_ref(), seen.token), (&b"A"[..], leadership.token()));

    let waiting = tokio::spawn(async move { second.campaign(Bytes::from_static(b"B")).await });
    let token = leadership.token();
    let check = leadership.check();
    leadership.resign().await.unwrap();
    let leadership = waiting.await.unwrap().unwrap();
    assert!(leadership.token() > token, "the fencing token must increase");

    let error = b.multi(vec![check]).await.unwrap_err();
    assert_eq!((error.code(), error.op_index()), (-101, Some(0)));
    b.multi(vec![leadership.check()]).await.unwrap();
}

#[tokio::test]
async fn cancelled_campaign_withdraws_the_candidate() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let client = fixture.client().await;
    let election = LeaderElection::new(client.clone(), &path);
    let leadership = election.campaign(Bytes::new()).await.unwrap();
    let mut seen = election.observe();
    let first = seen.next().await.flatten().unwrap();
    assert_eq!(first.token, leadership.token());

    let rival = LeaderElection::new(client.clone(), &path);
    tokio::select! {
        _ = rival.campaign(Bytes::new()) => panic!("a second leader was elected"),
        // Cancel the rival's campaign once its znode exists.
        () = async { while children(&client, &path).await.len() < 2 {} } => {}
    }
    drop(leadership);
    // The leader was dropped and the rival withdrew, so no candidate remains.
    while seen.next().await.unwrap().is_some() {}
    assert_eq!(election.leader().await.unwrap(), None);
}

#[tokio::test]
async fn candidate_is_found_when_the_create_reply_is_lost() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let direct = fixture.client().await;
    let warm = LeaderElection::new(direct.clone(), &path);
    warm.campaign(Bytes::new()).await.unwrap().resign().await.unwrap();

    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    proxy.cut_after(CREATES);
    let leadership = LeaderElection::new(client, &path).campaign(Bytes::new()).await.unwrap();
    assert!(proxy.was_cut());
    let names = children(&direct, &path).await;
    assert_eq!(names.len(), 1, "expected exactly one candidate: {names:?}");
    assert!(leadership.path().ends_with(&names[0]));
    assert!(leadership.is_held());
}

#[tokio::test]
async fn isolated_leader_stops_before_the_next_is_elected() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let proxy = fixture.proxy();
    let a = connect_with_short_session(proxy.address()).await;
    let b = fixture.client().await;
    let leadership = LeaderElection::new(a.clone(), &path).campaign(Bytes::new()).await.unwrap();
    proxy.silence();
    let next = LeaderElection::new(b, &path);
    let (next, reason) = tokio::join!(next.campaign(Bytes::new()), leadership.lost());
    assert!(!leadership.is_held(), "{reason}");
    assert!(next.unwrap().token() > leadership.token());
    proxy.open();
    wait_for_expiry(&a).await;
    let error = a.multi(vec![leadership.check()]).await.unwrap_err();
    assert_eq!(error.name(), "SESSION_EXPIRED");
}

#[tokio::test]
async fn leadership_is_lost_on_session_expiry_or_a_paused_link() {
    let server = Server::builder().tick_time_ms(100).start().unwrap();
    let hosts = server.address();
    let a = connect_with_short_session(&hosts).await;
    let b = connect_with_short_session(&hosts).await;
    let c = connect_with_short_session(&hosts).await;
    let campaign = async |client: &Client| {
        LeaderElection::new(client.clone(), "/election").campaign(Bytes::new()).await.unwrap()
    };
    let id = |client: &Client| client.session().unwrap().id;
    let first = campaign(&a).await;
    server.expire_session(id(&a)).unwrap();
    let second = campaign(&b).await;
    first.lost().await;
    server.set_link(Some(id(&b)), Link::Paused);
    let (third, _) = tokio::join!(campaign(&c), second.lost());
    assert!(first.token() < second.token() && second.token() < third.token());
    assert!(third.is_held() && !second.is_held() && !first.is_held());
}

#[tokio::test]
async fn leadership_survives_a_reconnect() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    let election = LeaderElection::new(client.clone(), &path);
    let leadership = election.campaign(Bytes::new()).await.unwrap();
    let mut states = client.states();
    states.mark_unchanged();
    proxy.close();
    states.changed().await.unwrap();
    proxy.open();
    states.wait_for(|state| state.is_connected()).await.unwrap();
    assert!(leadership.is_held());
    client.multi(vec![leadership.check()]).await.unwrap();
}

#[tokio::test]
async fn leadership_is_lost_when_the_znode_is_deleted() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let a = fixture.client().await;
    let b = fixture.client().await;
    let leadership = LeaderElection::new(a, &path).campaign(Bytes::new()).await.unwrap();
    b.delete(leadership.path(), -1).await.unwrap();
    assert_eq!(leadership.lost().await, format!("{} was removed", leadership.path()));
    assert!(!leadership.is_held());
}

#[tokio::test]
async fn highest_priority_is_elected_first() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let client = fixture.client().await;
    let election = LeaderElection::new(client.clone(), &path);
    let leadership =
        election.clone().with_priority(1).campaign(Bytes::from("first")).await.unwrap();
    let waiting_path = format!("{path}/waiting");
    let mut waiting = Vec::new();
    for (priority, name) in [(5, "low"), (7, "high"), (7, "later")] {
        let election = LeaderElection::new(fixture.client().await, &path).with_priority(priority);
        waiting.push(tokio::spawn(async move { election.campaign(Bytes::from(name)).await }));
        let count = waiting.len();
        while client.get_children(&waiting_path).await.map_or(0, |(names, _)| names.len()) < count {
        }
    }
    let candidates = election.candidates().await.unwrap();
    let actual: Vec<_> =
        candidates.iter().map(|candidate| (&candidate.data[..], candidate.holds)).collect();
    let expected = [("first", true), ("high", false), ("later", false), ("low", false)];
    assert_eq!(actual, expected.map(|(name, holds)| (name.as_bytes(), holds)));
    let mut token = leadership.token();
    leadership.resign().await.unwrap();
    let low = waiting.remove(0);
    for (name, next) in ["high", "later", "low"].into_iter().zip(waiting.into_iter().chain([low])) {
        let leadership = next.await.unwrap().unwrap();
        assert!(leadership.is_held() && leadership.token() > token);
        assert_eq!(election.leader().await.unwrap().unwrap().data, name);
        token = leadership.token();
        leadership.resign().await.unwrap();
    }
    assert!(election.candidates().await.unwrap().is_empty());
    let kazoo = election.clone().with_layout(pinfold_recipes::ElectionLayout::Kazoo);
    assert!(kazoo.with_priority(1).campaign(Bytes::new()).await.is_err());
    assert!(election.with_priority(1_000).campaign(Bytes::new()).await.is_err());
}

#[tokio::test]
async fn candidate_without_a_priority_has_the_priority_0() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let election = LeaderElection::new(fixture.client().await, &path);
    let leadership = election.campaign(Bytes::new()).await.unwrap();

    // The first is already in the main queue when a candidate with a priority arrives.
    let mut terms = tokio::task::JoinSet::new();
    for (name, priority) in [("earlier", None), ("900", Some(900)), ("later", None), ("1", Some(1))]
    {
        let mut candidate = LeaderElection::new(fixture.client().await, &path);
        if let Some(priority) = priority {
            candidate = candidate.with_priority(priority);
        }
        terms.spawn(async move { (name, candidate.campaign(Bytes::from(name)).await.unwrap()) });
        while election.candidates().await.unwrap().iter().all(|other| other.data != name) {}
    }
    leadership.resign().await.unwrap();

    let mut order = Vec::new();
    while let Some(elected) = terms.join_next().await {
        let (name, term) = elected.unwrap();
        order.push(name);
        term.resign().await.unwrap();
    }
    assert_eq!((order.len(), &order[..2]), (4, &["900", "1"][..]));
}

#[tokio::test]
async fn terms_continue_after_session_expiry() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect_with_short_session(proxy.address()).await;
    let mut terms = LeaderElection::new(client.clone(), &path).terms("A");
    let first = terms.next().await.unwrap();
    let token = first.token();
    // The process campaigns again after another client deletes its znode.
    direct.delete(first.path(), -1).await.unwrap();
    first.lost().await;
    drop(first);
    let second = terms.next().await.unwrap();
    assert!(second.token() > token);
    proxy.silence();
    second.lost().await;
    while direct.exists(second.path()).await.unwrap().is_some() {}
    proxy.open();
    drop(second);
    let third = terms.next().await.unwrap();
    assert_ne!(terms.client().session(), client.session());
    assert_eq!(children(&direct, &path).await.len(), 1);
    third.resign().await.unwrap();
    // A closed client does not start a new session.
    direct.close().await.unwrap();
    let mut ended = LeaderElection::new(direct, &path).terms("A");
    assert_eq!(ended.next().await.unwrap_err().name(), "CLOSED");
}

#[tokio::test]
async fn waiting_candidate_recreates_a_deleted_election() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let a = fixture.client().await;
    let b = fixture.client().await;
    let leadership = LeaderElection::new(a.clone(), &path).campaign(Bytes::new()).await.unwrap();
    let mut terms = LeaderElection::new(b.clone(), &path).terms("B");
    let waiting = tokio::spawn(async move { terms.next().await });
    while b.check_watches(leadership.path(), WatcherType::Any).await.is_err() {}
    // Delete everything in one multi, so that the waiter finds the parent missing as well.
    let names = children(&a, &path).await.into_iter().map(|name| format!("{path}/{name}"));
    let delete = |path| MultiOp::Delete { path, version: -1 };
    a.multi(names.chain([path.clone()]).map(delete).collect()).await.unwrap();
    assert!(waiting.await.unwrap().unwrap().is_held());
}

#[tokio::test]
async fn waiting_candidate_reports_why_the_session_ended() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let first = LeaderElection::new(fixture.client().await, &path);
    let leadership = first.campaign(Bytes::new()).await.unwrap();
    for end in ["CLOSED", "AUTH_FAILED"] {
        let client = fixture.client().await;
        let mut terms = LeaderElection::new(client.clone(), &path).terms(end);
        let waiting = tokio::spawn(async move { terms.next().await });
        while client.check_watches(leadership.path(), WatcherType::Any).await.is_err() {}
        match end {
            "CLOSED" => client.close().await.unwrap(),
            _ => drop(client.add_auth("unheard-of", "").await.unwrap_err()),
        }
        assert_eq!(waiting.await.unwrap().unwrap_err().name(), end);
    }
}

#[tokio::test]
async fn interrupted_work_restarts_in_the_next_term() {
    let fixture = Fixture::start();
    let path = fixture.root("election");
    let client = fixture.client().await;
    let other = fixture.client().await;
    let election = LeaderElection::new(client, &path);
    let mut starts = 0;
    let done = election.lead("A", async |term| {
        starts += 1;
        if starts == 1 {
            other.delete(term.path(), -1).await.unwrap();
            std::future::pending::<()>().await;
        }
        starts
    });
    assert_eq!(done.await.unwrap(), 2);
    assert_eq!(election.leader().await.unwrap(), None);
}

#[tokio::test]
async fn observer_waits_for_an_election_without_creating_it() {
    let fixture = Fixture::start();
    let root = fixture.root("election");
    let client = fixture.client().await;
    let election = LeaderElection::new(client.clone(), &format!("{root}/nested"));
    let mut observer = election.observe();
    assert_eq!(observer.next().await, Some(None));
    assert_eq!(client.exists(&root).await.unwrap(), None);
    let leadership = election.campaign(Bytes::new()).await.unwrap();
    assert_eq!(observer.next().await.flatten().unwrap().token, leadership.token());
}
