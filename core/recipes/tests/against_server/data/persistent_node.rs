//! Persistent node tests against a real server.

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_recipes::{NodeEvent, NodeMode, PersistentNode, ensure_path};
use pinfold_server::embedded::Server;

use crate::fixture::{
    CREATES, Fixture, children, connect, connect_with_short_session, wait_for_expiry,
};

/// Waits for the next `Kept` event and returns its path and token.
async fn next_kept(node: &PersistentNode) -> (String, i64) {
    loop {
        match node.next().await.unwrap() {
            NodeEvent::Kept { path, token } => return (path, token),
            _ => continue,
        }
    }
}

#[tokio::test]
async fn deleted_znode_is_recreated() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let other = fixture.client().await;
    for mode in [NodeMode::Persistent, NodeMode::Ephemeral, NodeMode::EphemeralSequential] {
        let path = format!("{}/deep/kept", fixture.root("node"));
        let node = PersistentNode::start(&client, &path, "one", mode).unwrap();
        let (created, token) = next_kept(&node).await;
        assert_eq!(node.kept().await.unwrap(), created);
        other.delete(&created, -1).await.unwrap();
        let (recreated, next) = next_kept(&node).await;
        assert!(next > token, "{mode:?}");
        assert_eq!(other.get(&recreated).await.unwrap().0, "one");
        node.set("two").await.unwrap();
        assert_eq!(other.get(&recreated).await.unwrap().0, "two");
        other.delete(&recreated, -1).await.unwrap();
        let (recreated, _) = next_kept(&node).await;
        assert_eq!(other.get(&recreated).await.unwrap().0, "two");
        node.close().await.unwrap();
        let exists = other.exists(&recreated).await.unwrap().is_some();
        assert_eq!(exists, mode == NodeMode::Persistent);
    }
    assert!(PersistentNode::start(&client, "no/path", "", NodeMode::Ephemeral).is_err());
}

#[tokio::test]
async fn znode_is_recreated_in_a_new_session() {
    let fixture = Fixture::start();
    let path = fixture.root("node");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect_with_short_session(proxy.address()).await;
    let node = PersistentNode::start(&client, &path, "one", NodeMode::Ephemeral).unwrap();
    let (_, token) = next_kept(&node).await;
    proxy.silence();
    let gone = node.next().await.unwrap();
    assert!(matches!(gone, NodeEvent::Gone { .. }), "{gone:?}");
    assert_eq!(node.now(), None);
    // Let the server expire the session before the client reconnects.
    while direct.exists(&path).await.unwrap().is_some() {}
    proxy.open();
    wait_for_expiry(&client).await;
    let (_, next) = next_kept(&node).await;
    assert!(next > token);
    node.set("two").await.unwrap();
    assert_eq!(direct.get(&path).await.unwrap().0, "two");
    node.close().await.unwrap();
    assert!(direct.exists(&path).await.unwrap().is_none());
}

#[tokio::test]
async fn pending_update_does_not_delay_the_gone_event() {
    let fixture = Fixture::start();
    let path = fixture.root("node");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect_with_short_session(proxy.address()).await;
    let node = PersistentNode::start(&client, &path, "one", NodeMode::Ephemeral).unwrap();
    next_kept(&node).await;
    proxy.silence();
    let setting = node.set("two");
    tokio::pin!(setting);
    tokio::select! {
        biased;
        outcome = &mut setting => panic!("{outcome:?}"),
        gone = node.next() => assert!(matches!(gone, Some(NodeEvent::Gone { .. })), "{gone:?}"),
        () = async { while direct.exists(&path).await.unwrap().is_some() {} } => {
            panic!("the znode was deleted before its owner reported the loss");
        }
    }
    proxy.open();
    setting.await.unwrap();
    assert_eq!(direct.get(&path).await.unwrap().0, "two");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn pending_updates_survive_session_expiry() {
    let fixture = Fixture::start();
    let root = fixture.root("node");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let client = connect_with_short_session(proxy.address()).await;
    let path = |i: usize| format!("{root}/{i}");
    let start = |i| PersistentNode::start(&client, &path(i), "one", NodeMode::Persistent).unwrap();
    let nodes: Vec<PersistentNode> = (0..64).map(start).collect();
    for node in &nodes {
        next_kept(node).await;
    }
    proxy.silence();
    let setting = futures::future::join_all(nodes.iter().map(|node| node.set("two")));
    let (set, ()) = tokio::join!(setting, async {
        wait_for_expiry(&client).await;
        proxy.open();
    });
    for (i, set) in set.into_iter().enumerate() {
        set.unwrap();
        assert_eq!(direct.get(&path(i)).await.unwrap().0, "two");
    }
}

#[tokio::test]
async fn missing_parent_is_created_despite_repeated_disconnects() {
    let fixture = Fixture::start();
    let proxy = fixture.proxy();
    let client = connect(proxy.address()).await;
    let path = format!("{}/deep", fixture.root("node"));
    let node = PersistentNode::start(&client, &path, "one", NodeMode::Ephemeral).unwrap();
    let ((), created) = tokio::join!(proxy.cut_each(CREATES, 4), node.kept());
    assert_eq!(created.unwrap(), path);
}

#[tokio::test]
async fn node_waits_for_a_foreign_znode_to_be_deleted() {
    let fixture = Fixture::start();
    let path = fixture.root("node");
    let client = fixture.client().await;
    let other = fixture.client().await;
    let ephemeral = CreateMode::Ephemeral;
    other.create(&path, "theirs", ephemeral, &Acl::open_unsafe()).await.unwrap();
    let node = PersistentNode::start(&client, &path, "ours", NodeMode::Ephemeral).unwrap();
    let owner = other.session().unwrap().id;
    assert_eq!(node.next().await, Some(NodeEvent::Waiting { owner }));
    assert_eq!(client.get(&path).await.unwrap().0, "theirs");
    // A znode counts as foreign if this node did not create it, even within the same session.
    client.delete(&path, -1).await.unwrap();
    next_kept(&node).await;
    let second = PersistentNode::start(&client, &path, "second", NodeMode::Ephemeral).unwrap();
    assert!(matches!(second.next().await, Some(NodeEvent::Waiting { .. })));
    second.close().await.unwrap();
    assert_eq!(client.get(&path).await.unwrap().0, "ours");
    // Dropping the node deletes its ephemeral znode.
    drop(node);
    while other.exists(&path).await.unwrap().is_some() {}
}

#[tokio::test]
async fn znode_is_found_when_the_create_reply_is_lost() {
    let fixture = Fixture::start();
    let root = fixture.root("node");
    let direct = fixture.client().await;
    direct.create(&root, Bytes::new(), CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    for mode in [NodeMode::Ephemeral, NodeMode::EphemeralSequential] {
        let proxy = fixture.proxy();
        let client = connect(proxy.address()).await;
        proxy.cut_after(CREATES);
        let path = format!("{root}/kept");
        let node = PersistentNode::start(&client, &path, "one", mode).unwrap();
        let (created, _) = next_kept(&node).await;
        assert!(proxy.was_cut());
        let names = children(&direct, &root).await;
        assert_eq!(names.len(), 1, "{names:?}");
        assert!(created.ends_with(&names[0]));
        node.close().await.unwrap();
        assert!(children(&direct, &root).await.is_empty());
    }
}

#[tokio::test]
async fn node_is_recreated_once_a_full_quota_has_room() {
    let server = Server::builder().property("enforceQuota", "true").unwrap().start().unwrap();
    let client = Client::connect(Options::new(server.address())).await.unwrap();
    let node = PersistentNode::start(&client, "/team/node", "", NodeMode::Ephemeral).unwrap();
    assert!(matches!(node.next().await, Some(NodeEvent::Kept { .. })));
    let limits = "/zookeeper/quota/team/zookeeper_limits";
    ensure_path(&client, limits).await.unwrap();
    client.set(limits, "count=-1,bytes=-1=;countHardLimit=1", -1).await.unwrap();
    ensure_path(&client, "/zookeeper/quota/team/zookeeper_stats").await.unwrap();
    client.delete("/team/node", -1).await.unwrap();
    assert!(matches!(node.next().await, Some(NodeEvent::Gone { .. })));
    // The node shares this session, so its create is rejected during these round trips.
    for _ in 0..10 {
        client.sync("/").await.unwrap();
    }
    assert_eq!(node.now(), None);
    client.set(limits, "count=-1,bytes=-1", -1).await.unwrap();
    assert!(matches!(node.next().await, Some(NodeEvent::Kept { .. })));
}
