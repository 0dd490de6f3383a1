//! Tests of the subtree operations against a real server.

use pinfold_client::{Acl, CreateMode, Outcome, Perms};
use pinfold_recipes::{advance_sequences, copy_tree, delete_tree, ensure_path};

use crate::fixture::{Fixture, children};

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
