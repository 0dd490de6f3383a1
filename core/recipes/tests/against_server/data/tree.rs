//! Tests of the subtree operations against a real server.

use futures::future::try_join_all;
use pinfold_client::{Acl, CreateMode, Outcome, Perms};
use pinfold_recipes::{
    MAX_PAYLOAD, advance_sequences, copy_tree, delete_tree, ensure_path, put_data,
};

use crate::fixture::{Fixture, children, connect};

#[tokio::test]
async fn subtree_is_created_copied_and_deleted() {
    let fixture = Fixture::start();
    let root = fixture.root("tree");
    let client = fixture.client().await;
    let from = format!("{root}/from");
    let to = format!("{root}/new/to");
    ensure_path(&client, &format!("{from}/a/b")).await.unwrap();
    ensure_path(&client, &format!("{from}/a/b")).await.unwrap();
    let open = Acl::open_unsafe();
    let read = Acl::read_unsafe();
    let persistent = CreateMode::Persistent;
    client.create(&format!("{from}/a/c"), "data", persistent, &read).await.unwrap();
    let ephemeral = format!("{from}/a/session");
    client.create(&ephemeral, "", CreateMode::Ephemeral, &open).await.unwrap();
    // Move the sequence counter past the children that remain.
    advance_sequences(&client, &[(format!("{from}/a"), 5_000)]).await.unwrap();
    // Create more znodes than fit in one multi.
    let many = (0..1_100).map(|i| client.create(&format!("{from}/a/b/{i}"), "", persistent, &open));
    for created in many.collect::<Vec<_>>() {
        created.await.unwrap();
    }

    copy_tree(&client, &from, &to).await.unwrap();
    assert_eq!(children(&client, &format!("{to}/a")).await, ["b", "c"]);
    assert_eq!(children(&client, &format!("{to}/a/b")).await.len(), 1_100);
    assert_eq!(client.get(&format!("{to}/a/c")).await.unwrap().0, "data");
    assert_eq!(client.get_acl(&format!("{to}/a/c")).await.unwrap().0, read);
    let prefix = format!("{to}/a/n-");
    let next = client.create(&prefix, "", CreateMode::PersistentSequential, &open).await.unwrap();
    assert_eq!(next.path, format!("{prefix}0000005000"));
    let exists_error = copy_tree(&client, &from, &to).await.unwrap_err();
    assert_eq!((exists_error.name(), exists_error.outcome()), ("NODE_EXISTS", Outcome::NotApplied));
    let inside = copy_tree(&client, &from, &format!("{from}/a/d")).await.unwrap_err();
    assert_eq!(inside.name(), "INVALID_ARGUMENT");
    let missing = copy_tree(&client, &format!("{root}/none"), &format!("{root}/x")).await;
    assert_eq!(missing.unwrap_err().name(), "NO_NODE");

    // The first multi deletes 1,000 leaves, and the second one is rejected.
    let no_delete = [Acl::new(Perms::ALL & !Perms::DELETE, "world", "anyone")];
    client.set_acl(&to, &no_delete, -1).await.unwrap();
    let partial = delete_tree(&client, &to).await.unwrap_err();
    assert_eq!((partial.name(), partial.outcome()), ("NO_AUTH", Outcome::MaybeApplied));
    client.set_acl(&to, &open, -1).await.unwrap();

    delete_tree(&client, &root).await.unwrap();
    assert_eq!(client.exists(&root).await.unwrap(), None);
    delete_tree(&client, &root).await.unwrap();
    assert!(delete_tree(&client, "/").await.is_err());
}

#[tokio::test]
async fn copy_skips_only_the_counter_that_an_acl_protects() {
    let fixture = Fixture::start();
    let root = fixture.root("tree");
    let client = fixture.client().await;
    let from = format!("{root}/from");
    let to = format!("{root}/to");
    let counters = ["locked", "open"].map(|name| (format!("{from}/{name}"), 7));
    for (path, _) in &counters {
        ensure_path(&client, path).await.unwrap();
    }
    advance_sequences(&client, &counters).await.unwrap();
    let no_delete = [Acl::new(Perms::ALL & !Perms::DELETE, "world", "anyone")];
    client.set_acl(&counters[0].0, &no_delete, -1).await.unwrap();

    copy_tree(&client, &from, &to).await.unwrap();
    let mode = CreateMode::PersistentSequential;
    let open = Acl::open_unsafe();
    let next = client.create(&format!("{to}/open/"), "", mode, &open).await.unwrap();
    assert_eq!(next.path, format!("{to}/open/0000000007"));
}

#[tokio::test]
async fn put_creates_a_znode_with_its_data_and_then_replaces_it() {
    let fixture = Fixture::start();
    let path = format!("{}/a/b", fixture.root("put"));
    let client = fixture.client().await;
    for (version, value) in [(0, "one"), (1, "two")] {
        put_data(&client, &path, value).await.unwrap();
        let (data, stat) = client.get(&path).await.unwrap();
        assert_eq!((data, stat.version, stat.is_ephemeral()), (value.into(), version, false));
    }
}

#[tokio::test]
async fn overlapping_puts_all_succeed_and_keep_the_order_of_their_client() {
    let fixture = Fixture::start();
    let root = fixture.root("put");
    let clients = [fixture.client().await, fixture.client().await];
    for round in 0..20 {
        let path = format!("{root}/{round}/raced");
        try_join_all(clients.iter().map(|client| put_data(client, &path, "x"))).await.unwrap();
        clients[0].sync(&path).await.unwrap();
        assert_eq!(clients[0].get(&path).await.unwrap().1.version, 1);
    }

    // The first call has to create the parents, and the second starts meanwhile.
    let client = &clients[0];
    let path = format!("{root}/new/ordered");
    let second = async {
        client.sync("/").await?;
        put_data(client, &path, "second").await
    };
    tokio::try_join!(biased; put_data(client, &path, "first"), second).unwrap();
    assert_eq!(client.get(&path).await.unwrap().0, "second");
}

#[tokio::test]
async fn put_whose_reply_is_lost_is_not_repeated() {
    const SET_DATA: i32 = 5;
    let fixture = Fixture::start();
    let path = fixture.root("put");
    let relay = fixture.proxy();
    let client = connect(relay.address()).await;
    put_data(&client, &path, "one").await.unwrap();
    relay.cut_after([SET_DATA; 2]);
    let error = put_data(&client, &path, "two").await.unwrap_err();
    assert_eq!((error.name(), error.outcome()), ("CONNECTION_LOSS", Outcome::MaybeApplied));
    assert_eq!(fixture.client().await.get(&path).await.unwrap().1.version, 1);
}

#[tokio::test]
async fn put_creates_a_missing_chroot() {
    let fixture = Fixture::start();
    for path in ["/", "/a"] {
        let client = connect(&format!("{}{}/chroot", fixture.hosts, fixture.root("put"))).await;
        put_data(&client, path, "data").await.unwrap();
        assert_eq!(client.get(path).await.unwrap().0, "data");
    }
}

#[tokio::test]
async fn put_reports_why_it_cannot_write() {
    let fixture = Fixture::start();
    let root = fixture.root("put");
    let client = fixture.client().await;
    let refusal = async |path: &str, bytes: usize| {
        put_data(&client, path, vec![0; bytes]).await.unwrap_err().name().to_owned()
    };
    assert_eq!(refusal("relative", 1).await, "INVALID_ARGUMENT");
    assert_eq!(refusal(&format!("{root}/large"), MAX_PAYLOAD + 1).await, "INVALID_ARGUMENT");
    assert_eq!(client.exists(&root).await.unwrap(), None);

    client.create(&root, "", CreateMode::Persistent, &Acl::read_unsafe()).await.unwrap();
    assert_eq!(refusal(&root, 1).await, "NO_AUTH");
    assert_eq!(refusal(&format!("{root}/child"), 1).await, "NO_AUTH");
}
