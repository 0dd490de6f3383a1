//! Tests of the ACL that a queue gets from the nearest ancestor of its missing root.

use bytes::Bytes;
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Acl, Client, CreateMode, Outcome, Perms};
use pinfold_recipes::{TaskOptions, TaskQueue, submit};

use crate::fixture::{Fixture, children, log_in};

const GET_ACL: i32 = 6;

/// Creates a znode that belongs to `owner` and gives everyone `public`. Returns its ACL.
async fn create_parent(owner: &Client, path: &str, public: i32) -> Vec<Acl> {
    let mut acl = Acl::creator_all();
    acl.extend((public != 0).then(|| Acl::new(public, "world", "anyone")));
    owner.create(path, "", CreateMode::Persistent, &acl).await.unwrap();
    owner.get_acl(path).await.unwrap().0
}

#[tokio::test]
async fn queue_and_its_missing_parents_get_the_acl_of_the_nearest_ancestor() {
    let fixture = Fixture::start();
    let shop = log_in(&fixture.hosts, "shop").await;
    let places = [("/a", "/b/jobs"), ("", "/a/b/jobs"), ("/a/b/jobs", "/")];
    for (public, (chroot, root)) in [0, Perms::READ, Perms::CREATE].into_iter().zip(places) {
        let parent = fixture.root("shop");
        let acl = create_parent(&shop, &parent, public).await;
        let client = log_in(&format!("{}{parent}{chroot}", fixture.hosts), "shop").await;
        let job = submit(&client, root, "").await.unwrap();
        shop.sync(&parent).await.unwrap();
        for below in ["a", "a/b", "a/b/jobs", &format!("a/b/jobs/tasks/{job}")] {
            let path = format!("{parent}/{below}");
            assert_eq!(shop.get_acl(&path).await.unwrap().0, acl, "{path}");
        }
    }
}

#[tokio::test]
async fn anonymous_client_runs_a_queue_where_everyone_may_create_and_read() {
    let fixture = Fixture::start();
    let parent = fixture.root("shared");
    let owner = log_in(&fixture.hosts, "owner").await;
    create_parent(&owner, &parent, Perms::CREATE | Perms::READ).await;
    let client = fixture.client().await;
    client.sync("/").await.unwrap();
    let queue = TaskQueue::new(client, &format!("{parent}/mail/jobs"));
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap();
    queue.claim("w").await.unwrap().complete(Bytes::new()).await.unwrap();
    assert!(queue.result(&job).await.unwrap().result.is_ok());
}

#[tokio::test]
async fn refusal_creates_no_chroot_and_ends_with_its_remedy() {
    let fixture = Fixture::embedded();
    let owner = log_in(&fixture.hosts, "owner").await;
    create_parent(&owner, "/inbox", Perms::CREATE).await;
    let web = log_in(&format!("{}/inbox/staging", fixture.hosts), "web").await;
    let queue = TaskQueue::new(web, "/jobs");
    let submit = || queue.submit_with(Bytes::new(), TaskOptions::new());

    let error = submit().await.unwrap_err();
    assert!(error.is(NoAuth) && error.outcome() == Outcome::NotApplied, "{error}");
    assert!(error.message().contains("the ACL of /inbox; grant it cdrwa"), "{error}");
    assert!(children(&owner, "/inbox").await.is_empty());

    let granted = [Acl::new(Perms::ALL, "ip", "127.0.0.1")];
    owner.set_acl("/inbox", &granted, -1).await.unwrap();
    submit().await.unwrap();
    assert_eq!(owner.get_acl("/inbox/staging/jobs").await.unwrap().0, granted);
}

#[tokio::test]
async fn reads_create_nothing_and_keep_no_copy_of_the_ancestors_acl() {
    let fixture = Fixture::embedded();
    let shop = log_in(&fixture.hosts, "shop").await;
    create_parent(&shop, "/shop", Perms::READ).await;
    let queue = TaskQueue::new(shop.clone(), "/shop/jobs");
    queue.metrics().await.unwrap();
    assert!(children(&shop, "/shop").await.is_empty());

    shop.set_acl("/shop", &Acl::creator_all(), -1).await.unwrap();
    queue.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap();
    let private = shop.get_acl("/shop").await.unwrap().0;
    assert_eq!(shop.get_acl("/shop/jobs").await.unwrap().0, private);
}

#[tokio::test]
async fn read_above_the_chroot_is_repeated_there_after_a_disconnect() {
    let fixture = Fixture::embedded();
    let acl = create_parent(&log_in(&fixture.hosts, "shop").await, "/shop", 0).await;
    let relay = fixture.proxy();
    let client = log_in(&format!("{}/shop/staging", relay.address()), "shop").await;
    relay.cut_after([GET_ACL; 2]);
    let outside = pinfold_client::internal::without_chroot(&client);
    assert_eq!(outside.get_acl("/shop").await.unwrap().0, acl);
    assert!(relay.was_cut());
}
