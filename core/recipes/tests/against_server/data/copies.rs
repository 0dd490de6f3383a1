//! Tests of the ACLs and the jobs in a copy of a subtree.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::NoAuth;
use pinfold_client::{Acl, Client, MultiOp, Outcome, Perms};
use pinfold_recipes::{TaskOptions, TaskQueue, copy_tree, put_data};
use pinfold_server::embedded::Server;

use crate::fixture::{Fixture, connect, log_in};

/// Creates `/from/secret`, which belongs to a user with a password and gives everyone `public`.
async fn create_source(fixture: &Fixture, public: i32) -> Client {
    let owner = log_in(&fixture.hosts, "owner").await;
    put_data(&owner, "/from/secret", "blue").await.unwrap();
    let acl = [Acl::creator_all(), vec![Acl::new(public, "world", "anyone")]].concat();
    owner.set_acl("/from/secret", &acl, -1).await.unwrap();
    owner
}

#[tokio::test]
async fn copy_with_a_masked_hash_is_refused_before_its_first_write() {
    let fixture = Fixture::embedded();
    let owner = create_source(&fixture, Perms::READ).await;
    let error = copy_tree(&fixture.client().await, "/from", "/new/to").await.unwrap_err();
    assert!(error.is(NoAuth) && error.message().contains("the permission a"), "{error}");
    assert_eq!((error.path(), error.outcome()), (Some("/from/secret"), Outcome::NotApplied));
    assert_eq!(owner.exists("/new").await.unwrap(), None);

    copy_tree(&owner, "/from", "/new/to").await.unwrap();
    owner.set("/new/to/secret", "green", -1).await.unwrap();
}

#[tokio::test]
async fn masked_hash_does_not_prevent_the_copy_of_a_public_znode() {
    let fixture = Fixture::embedded();
    create_source(&fixture, Perms::ALL & !Perms::ADMIN).await;
    let client = fixture.client().await;
    copy_tree(&client, "/from", "/to").await.unwrap();
    client.set("/to/secret", "green", -1).await.unwrap();
}

#[tokio::test]
async fn copy_keeps_the_due_time_of_a_job_and_the_bytes_of_other_znodes() {
    let server = Server::start().unwrap();
    let client = connect(&server.address()).await;
    let source = TaskQueue::new(client.clone(), "/from");
    let delayed = TaskOptions::new().delay(Duration::from_secs(24 * 3_600));
    let job = source.submit_with(Bytes::new(), delayed).await.unwrap();
    let like_a_job = r#"{"not_before":1, "delay":5, "attempt":1}"#;
    let others = [
        ("own/t-1", like_a_job),
        ("own/tasks/notes", like_a_job),
        ("own/tasks/t-1", r#"{"not_before":1, "delay":5}"#),
    ];
    for (path, data) in others {
        put_data(&client, &format!("/from/{path}"), data).await.unwrap();
    }

    server.step_clock(23 * 3_600_000);
    copy_tree(&client, "/from", "/to").await.unwrap();
    for (path, data) in others {
        assert_eq!(client.get(&format!("/to/{path}")).await.unwrap().0, data);
    }
    let is_delayed = async || {
        // The client learns the server's time from the reply to a multi.
        client.multi(vec![MultiOp::set("/to", "", -1)]).await.unwrap();
        let copy = TaskQueue::new(client.clone(), "/to");
        copy.status(&job).await.unwrap().unwrap().waits_for.contains("not due")
    };
    assert!(is_delayed().await);
    server.step_clock(2 * 3_600_000);
    assert!(!is_delayed().await);
}
