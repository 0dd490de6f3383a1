//! Tests of `watch_owners`, and of the data that a partitioner's member publishes.

use std::collections::BTreeMap;
use std::time::Duration;

use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Perms};
use pinfold_recipes::internal::OwnersView;
use pinfold_recipes::{
    Group, MAX_PAYLOAD, Owner, PartitionEvent, Partitioner, ensure_path, put_data, watch_owners,
};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::Instant;

use crate::fixture::{Fixture, connect, connect_with_short_session, wait_for_expiry};

type Owners = BTreeMap<String, Owner>;

/// Joins as `a`, with the only item `x`.
async fn join(client: &Client, path: &str, data: &'static str) -> Partitioner {
    Partitioner::builder(client, path, "a", ["x".to_owned()]).data(data).start().await.unwrap()
}

/// Waits for the next gain, and returns its token.
async fn next_gain(member: &Partitioner) -> i64 {
    loop {
        if let PartitionEvent::Gained { token, .. } = member.next().await.unwrap() {
            return token;
        }
    }
}

fn summary(owners: &Owners) -> Vec<String> {
    let line = |(item, Owner { id, data, token, .. }): (&String, &Owner)| {
        format!("{item} {id} {} {token}", String::from_utf8_lossy(data))
    };
    owners.iter().map(line).collect()
}

/// Returns the operation that creates a claim of the member `a`.
fn claim(path: &str, item: &str) -> MultiOp {
    let path = format!("{path}/claims/{item}");
    MultiOp::create(path, "a\n0", CreateMode::Ephemeral, &Acl::open_unsafe())
}

#[tokio::test]
async fn owner_keeps_its_data_when_it_and_the_watch_continue_in_new_sessions() {
    let fixture = Fixture::start();
    let path = fixture.root("owners");
    let relay = fixture.proxy();
    let client = connect_with_short_session(relay.address()).await;
    let (sender, mut tables) = unbounded_channel();
    let watch = watch_owners(&client, &path, move |owners| _ = sender.send(summary(&owners)));
    let watch = watch.await.unwrap();
    assert_eq!(tables.recv().await, Some(vec![]));
    assert_eq!(client.exists(&path).await.unwrap(), None);

    let member = join(&client, &path, "host:80\nzone").await;
    for expires in [false, true] {
        if expires {
            let session = client.living();
            relay.close();
            wait_for_expiry(&session).await;
            relay.open();
        }
        let expected = [format!("x a host:80\nzone {}", next_gain(&member).await)];
        while tables.recv().await.unwrap() != expected {}
    }
    member.close().await.unwrap();
    while !tables.recv().await.unwrap().is_empty() {}

    client.close().await.unwrap();
    watch.ended().await.unwrap();
}

#[tokio::test]
async fn claim_is_not_listed_with_a_replacement_of_its_member() {
    let fixture = Fixture::start();
    let path = fixture.root("owners");
    let [client, other] = [fixture.client().await, fixture.client().await];
    ensure_path(&client, &format!("{path}/claims")).await.unwrap();
    client.multi(vec![claim(&path, "before-the-join")]).await.unwrap();
    let group = Group::new(client.clone(), &format!("{path}/members"));
    let _member = group.join("a", "new".into(), 1).await.unwrap();
    other.multi(vec![claim(&path, "other-session")]).await.unwrap();
    client.multi(vec![claim(&path, "own")]).await.unwrap();

    let owners = OwnersView::start(&client, &path).await.unwrap().next().await.unwrap();
    assert_eq!(Vec::from_iter(owners.keys()), ["own"]);
}

#[tokio::test]
async fn item_that_is_named_like_a_fence_is_listed() {
    let fixture = Fixture::start();
    let path = fixture.root("owners");
    let client = fixture.client().await;
    let item = format!("x~{}", "0".repeat(32));
    let member = Partitioner::start(&client, &path, "a", [item.clone()], 1).await.unwrap();
    let token = next_gain(&member).await;

    let owners = OwnersView::start(&client, &path).await.unwrap().next().await.unwrap();
    assert_eq!(summary(&owners), [format!("{item} a  {token}")]);
}

#[tokio::test]
async fn changes_among_4_096_items_cost_only_their_own_reads_and_share_tables() {
    const ITEMS: usize = 4_096;
    let fixture = Fixture::start();
    let path = fixture.root("owners");
    let direct = fixture.client().await;
    let group = Group::new(direct.clone(), &format!("{path}/members"));
    let _member = group.join("a", "host:80".into(), 1).await.unwrap();
    ensure_path(&direct, &format!("{path}/claims")).await.unwrap();
    for first in (0..ITEMS).step_by(512) {
        let claims = (first..first + 512).map(|item| claim(&path, &item.to_string()));
        direct.multi(claims.collect()).await.unwrap();
    }
    let relay = fixture.proxy();
    let client = connect(relay.address()).await;
    let mut view = OwnersView::start(&client, &path).await.unwrap();
    assert_eq!(view.next().await.unwrap().len(), ITEMS);

    let loaded_bytes = relay.replied_bytes();
    put_data(&direct, &format!("{path}/offsets"), vec![0; 100_000]).await.unwrap();
    let started = Instant::now();
    let changes = async {
        for item in ITEMS..ITEMS + 50 {
            direct.multi(vec![claim(&path, &item.to_string())]).await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let count_tables = async {
        let mut tables = 1;
        while view.next().await.unwrap().len() < ITEMS + 50 {
            tables += 1;
        }
        tables
    };
    let ((), tables) = tokio::join!(changes, count_tables);
    assert!(tables <= 1 + started.elapsed().as_millis() / 100, "{tables} tables");
    assert!(relay.replied_bytes() - loaded_bytes < 50 * 1_000);
}

#[tokio::test]
async fn table_is_repeated_if_the_connection_is_lost_during_its_callback() {
    let fixture = Fixture::start();
    let path = fixture.root("owners");
    let relay = fixture.proxy();
    let client = connect(relay.address()).await;
    let mut view = OwnersView::start(&client, &path).await.unwrap();
    view.next().await.unwrap();

    let mut states = client.states();
    relay.cut();
    states.changed().await.unwrap();
    assert!(view.next().await.unwrap().is_empty());
}

#[tokio::test]
async fn unreadable_partitioner_is_an_error_and_not_an_empty_table() {
    let fixture = Fixture::start();
    let direct = fixture.client().await;
    let client = connect_with_short_session(&fixture.hosts).await;
    let unreadable = [Acl::new(Perms::WRITE, "world", "anyone")];
    for part in ["members", "claims"] {
        let path = fixture.root(part);
        ensure_path(&direct, &path).await.unwrap();
        let early = watch_owners(&client, &path, drop).await.unwrap();
        let denied = format!("{path}/{part}");
        direct.create(&denied, "secret", CreateMode::Persistent, &unreadable).await.unwrap();
        assert!(early.ended().await.unwrap_err().is(NoAuth));
        assert!(watch_owners(&direct, &path, drop).await.unwrap_err().is(NoAuth));
    }
}

#[tokio::test]
async fn bad_path_and_oversized_data_are_refused_and_create_nothing() {
    let fixture = Fixture::start();
    let path = fixture.root("owners");
    let client = fixture.client().await;
    for bad in ["shards", "/shards/", "/"] {
        let error = watch_owners(&client, bad, drop).await.unwrap_err();
        assert_eq!(error.name(), "INVALID_ARGUMENT");
        assert!(error.to_string().contains(&format!("{bad:?}")), "{error}");
    }
    let builder = Partitioner::builder(&client, &path, "a", ["x".to_owned()]);
    let error = builder.data(vec![0; MAX_PAYLOAD + 1]).start().await.unwrap_err();
    assert!(error.to_string().contains("the data has 1000001 bytes"), "{error}");
    assert_eq!(client.exists(&path).await.unwrap(), None);
}
