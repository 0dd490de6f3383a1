//! Tests of `watch_data` and `watch_children`, and of how the other readers end.

use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Perms};
use pinfold_recipes::internal::View;
use pinfold_recipes::{
    Group, LeaderElection, TreeCache, WatchHandle, delete_tree, ensure_path, watch_children,
    watch_data,
};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

use crate::fixture::{Fixture, connect, connect_with_short_session, wait_for_expiry};

async fn data_of(client: &Client, path: &str) -> (WatchHandle, UnboundedReceiver<Option<Vec<u8>>>) {
    let (sender, states) = unbounded_channel();
    let watch =
        watch_data(client, path, move |node| _ = sender.send(node.map(|node| node.data.to_vec())));
    (watch.await.unwrap(), states)
}

/// Starts a watch, and drops its handle.
async fn names_of(client: &Client, path: &str) -> UnboundedReceiver<Vec<String>> {
    let (sender, states) = unbounded_channel();
    watch_children(client, path, move |names| _ = sender.send(names)).await.unwrap();
    states
}

#[tokio::test]
async fn watches_reach_the_latest_state_after_a_disconnect_and_an_expiry() {
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let direct = fixture.client().await;
    let relay = fixture.proxy();
    let client = connect_with_short_session(relay.address()).await;
    let (watch, mut data) = data_of(&client, &path).await;
    let mut names = names_of(&client, &path).await;
    assert_eq!((data.recv().await, names.recv().await), (Some(None), Some(vec![])));
    assert_eq!(direct.exists(&path).await.unwrap(), None);

    for (child, expires, expected) in [("b", false, &["b"][..]), ("a", true, &["a", "b"])] {
        let session = client.living();
        relay.close();
        if expires {
            wait_for_expiry(&session).await;
        }
        ensure_path(&direct, &format!("{path}/{child}")).await.unwrap();
        direct.set(&path, child, -1).await.unwrap();
        relay.open();
        while data.recv().await.unwrap() != Some(child.into()) {}
        assert_eq!(names.recv().await.unwrap(), expected);
    }
    delete_tree(&direct, &path).await.unwrap();
    assert_eq!(data.recv().await, Some(None));
    while !names.recv().await.unwrap().is_empty() {}

    client.close().await.unwrap();
    watch.ended().await.unwrap();
    assert_eq!(names.recv().await, None);
}

#[tokio::test]
async fn one_change_among_10_000_children_costs_one_listing() {
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let direct = fixture.client().await;
    let relay = fixture.proxy();
    ensure_path(&direct, &path).await.unwrap();
    let child = |index: usize| format!("{path}/{index:05}");
    let create =
        |index| MultiOp::create(child(index), "data", CreateMode::Persistent, &Acl::open_unsafe());
    for first in (0..10_000).step_by(500) {
        direct.multi((first..first + 500).map(create).collect()).await.unwrap();
    }
    let client = connect(relay.address()).await;
    // A listing has 4 bytes of length and 5 bytes of name for each child.
    let listings = async || {
        client.sync(&path).await.unwrap();
        relay.replied_bytes() / (9 * 10_000)
    };
    let mut names = names_of(&client, &path).await;
    assert_eq!((names.recv().await.unwrap().len(), listings().await), (10_000, 1));

    direct.set(&path, "ignored", -1).await.unwrap();
    direct.set(&child(0), "ignored", -1).await.unwrap();
    direct.multi(vec![create(10_000)]).await.unwrap();
    assert_eq!((names.recv().await.unwrap().len(), listings().await), (10_001, 2));
}

#[tokio::test]
async fn child_that_returns_under_the_same_name_is_reported() {
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let client = fixture.client().await;
    let child = format!("{path}/worker");
    ensure_path(&client, &child).await.unwrap();
    let mut view = View::of_children(&client, &path).await.unwrap();
    assert_eq!(view.next().await.unwrap(), ["worker"]);
    client.delete(&child, -1).await.unwrap();
    ensure_path(&client, &child).await.unwrap();
    assert_eq!(view.next().await.unwrap(), ["worker"]);
}

#[tokio::test]
async fn states_that_a_busy_callback_skips_are_not_read() {
    const SIZE: usize = 100_000;
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let direct = fixture.client().await;
    let relay = fixture.proxy();
    ensure_path(&direct, &path).await.unwrap();
    let client = connect(relay.address()).await;
    let mut view = View::of_data(&client, &path).await.unwrap();
    view.next().await.unwrap();
    for byte in 1..=5_u8 {
        direct.set(&path, vec![byte; SIZE], -1).await.unwrap();
        client.sync(&path).await.unwrap();
    }
    assert_eq!(view.next().await.unwrap().unwrap().data[0], 5);
    assert!(relay.replied_bytes() < 200_000);
}

#[tokio::test]
async fn many_watches_that_read_at_once_all_follow_their_znode() {
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let client = fixture.client().await;
    let mut watches = Vec::new();
    for _ in 0..50 {
        watches.push((data_of(&client, &path).await.1, names_of(&client, &path).await));
    }
    for (index, name) in ["a", "b", "c"].into_iter().enumerate() {
        ensure_path(&client, &format!("{path}/{name}")).await.unwrap();
        client.set(&path, name, -1).await.unwrap();
        for (data, names) in &mut watches {
            while data.recv().await.unwrap() != Some(name.into()) {}
            while names.recv().await.unwrap().len() <= index {}
        }
    }
}

#[tokio::test]
async fn watch_survives_a_panic_and_ends_when_it_is_closed() {
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let client = fixture.client().await;
    let (sender, mut exists) = unbounded_channel();
    let watch = watch_data(&client, &path, move |node| {
        sender.send(node.is_some()).unwrap();
        std::panic::resume_unwind(Box::new(()));
    });
    let watch = watch.await.unwrap();
    assert_eq!(exists.recv().await, Some(false));
    ensure_path(&client, &path).await.unwrap();
    assert_eq!(exists.recv().await, Some(true));
    watch.close();
    watch.ended().await.unwrap();
    assert_eq!(exists.recv().await, None);
}

#[tokio::test]
async fn readers_of_a_denied_path_report_the_reason() {
    let fixture = Fixture::start();
    let path = fixture.root("watch");
    let direct = fixture.client().await;
    let (early, _states) = data_of(&connect_with_short_session(&fixture.hosts).await, &path).await;
    let unreadable = [Acl::new(Perms::WRITE, "world", "anyone")];
    direct.create(&path, "secret", CreateMode::Persistent, &unreadable).await.unwrap();
    assert!(early.ended().await.unwrap_err().is(NoAuth));
    assert!(watch_data(&direct, &path, drop).await.unwrap_err().is(NoAuth));
    assert!(watch_children(&direct, &path, drop).await.unwrap_err().is(NoAuth));

    let cache = TreeCache::start(direct.clone(), &path, None).unwrap();
    assert!(cache.next().await.is_none() && cache.error().unwrap().is(NoAuth));
    let members = Group::new(direct.clone(), &path).watch().unwrap();
    assert!(members.next().await.is_none() && members.error().unwrap().is(NoAuth));
    let mut observer = LeaderElection::new(direct, &path).observe();
    assert!(observer.next().await.is_none() && observer.error().unwrap().is(NoAuth));
}

/// This needs a server that withholds events, which older releases of ZooKeeper do not.
#[tokio::test]
async fn cache_and_observer_stop_when_their_events_are_withheld() {
    let fixture = Fixture::embedded();
    let direct = fixture.client().await;
    let client = connect_with_short_session(&fixture.hosts).await;
    let cache = TreeCache::start(client.clone(), "/denied", None).unwrap();
    let mut observer = LeaderElection::new(client, "/denied").observe();
    assert!(cache.next().await.is_some() && observer.next().await.is_some());
    let unreadable = [Acl::new(Perms::WRITE, "world", "anyone")];
    direct.create("/denied", "", CreateMode::Persistent, &unreadable).await.unwrap();
    assert!(cache.next().await.is_none() && cache.error().unwrap().is(NoAuth));
    assert!(observer.next().await.is_none() && observer.error().unwrap().is(NoAuth));
}
