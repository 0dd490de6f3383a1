//! Tests the watches whose events carry the data of a created node.

use pinfold_client::internal::watch_tree_with_sequential_data;
use pinfold_client::{Acl, AddWatchMode, Client, CreateMode, EventKind, MultiOp, Perms, Watch};

use crate::{client, options, server};

async fn create(client: &Client, path: &str, data: impl Into<bytes::Bytes>) {
    client.create(path, data, CreateMode::Persistent, &Acl::open_unsafe()).await.expect("create");
}

/// Returns the kind of the next event, and whether it carries data.
fn next(watch: &mut Watch) -> Option<(EventKind, bool)> {
    watch.try_next_with_data().map(|(event, node)| (event.kind, node.is_some()))
}

#[tokio::test]
async fn event_carries_the_node_as_its_transaction_left_it() {
    let server = server();
    create(&client(&server).await, "/chroot", "").await;
    let client = Client::connect(options(format!("{}/chroot", server.address()))).await.unwrap();
    let (_, mut watch) = client.exists_watch_with_data("/a").await.unwrap();
    let create = MultiOp::create("/a", "first", CreateMode::Persistent, &Acl::open_unsafe());
    client.multi(vec![create, MultiOp::set("/a", "second", 0)]).await.unwrap();
    let read = client.get("/a").await.unwrap();
    client.set("/a", "third", -1).await.unwrap();
    let (event, node) = watch.next_with_data().await.unwrap();
    assert_eq!((event.kind, &*event.path, event.zxid), (EventKind::Created, "/a", read.1.czxid));
    assert_eq!(node, Some(read));
}

#[tokio::test]
async fn only_the_creation_of_a_small_node_carries_data() {
    let server = server();
    let client = client(&server).await;
    let mode = AddWatchMode::PersistentRecursive;
    let mut watch = client.add_watch_with_data("/", mode).await.unwrap();
    let mut plain = client.add_watch("/", mode).await.unwrap();
    create(&client, "/small", vec![0; 4_096]).await;
    create(&client, "/large", vec![0; 4_097]).await;
    client.set("/small", "", -1).await.unwrap();
    let brief = MultiOp::create("/brief", "", CreateMode::Persistent, &Acl::open_unsafe());
    client.multi(vec![brief, MultiOp::delete("/brief", -1)]).await.unwrap();
    let created = EventKind::Created;
    let deleted = EventKind::Deleted;
    let kinds = [created, created, EventKind::DataChanged, created, deleted];
    for (index, kind) in kinds.into_iter().enumerate() {
        assert_eq!(next(&mut watch), Some((kind, index == 0)));
        assert_eq!(next(&mut plain), Some((kind, false)));
    }
}

#[tokio::test]
async fn unreadable_node_sends_no_data() {
    let server = server();
    let client = client(&server).await;
    let mode = AddWatchMode::PersistentRecursive;
    let mut watch = client.add_watch_with_data("/", mode).await.unwrap();
    let create = |acl: &[Acl]| MultiOp::create("/a", "secret", CreateMode::Persistent, acl);
    let unreadable = create(&[Acl::new(Perms::WRITE, "world", "anyone")]);
    let ops = vec![create(&Acl::open_unsafe()), MultiOp::delete("/a", -1), unreadable];
    client.multi(ops).await.unwrap();
    assert_eq!(next(&mut watch), Some((EventKind::Created, false)));
    assert_eq!(next(&mut watch), Some((EventKind::Deleted, false)));
    assert_eq!(next(&mut watch), None);
}

#[tokio::test]
async fn data_of_sequential_nodes_is_sent_only_for_the_start_of_a_burst() {
    let server = server();
    let client = client(&server).await;
    let mut watch = watch_tree_with_sequential_data(&client, "/").await.unwrap();
    let create = |mode| MultiOp::create("/a", vec![0; 4_000], mode, &Acl::open_unsafe());
    let mut ops = vec![create(CreateMode::Persistent)];
    ops.extend(vec![create(CreateMode::PersistentSequential); 200]);
    client.multi(ops).await.unwrap();

    assert_eq!(next(&mut watch), Some((EventKind::Created, false)));
    let have_data: Vec<bool> = (0..200).map(|_| next(&mut watch).unwrap().1).collect();
    assert_eq!(have_data[..8], [true; 8]);
    assert!(have_data.iter().filter(|has_data| **has_data).count() < 100);
}
