//! Tests of a client that is closed while the work of a `run` is in the middle of a step.

use std::future::pending;
use std::sync::Arc;

use bytes::Bytes;
use pinfold_client::{Client, Error, ErrorKind};
use pinfold_recipes::{Hold, LeaderElection, Partitioner};
use tokio::sync::Notify;

use crate::fixture::{Fixture, connect_with_long_session, connect_with_short_session};

/// Closes `client` from the work under `hold`, which must remain on the server.
async fn close_in_step(client: &Client, hold: &Hold, observer: &Client) -> Result<(), Error> {
    client.close().await.unwrap();
    hold.lost().await;
    assert!(!hold.is_held());
    assert_eq!(client.exists("/").await.unwrap_err().kind(), ErrorKind::Closed);
    observer.sync("/").await.unwrap();
    assert!(observer.exists(hold.path()).await.unwrap().is_some(), "released during the step");
    Ok(())
}

#[tokio::test]
async fn term_outlasts_the_close_until_its_work_returns() {
    let fixture = Fixture::start();
    let (client, rival) = (connect_with_long_session(&fixture.hosts).await, fixture.client().await);
    let path = fixture.root("closing");
    let election = LeaderElection::new(client.clone(), &path);
    let run = election.run("", async |term| close_in_step(&client, term, &rival).await);
    assert_eq!(run.await.unwrap_err().kind(), ErrorKind::Closed);
    assert!(LeaderElection::new(rival, &path).campaign(Bytes::new()).await.is_ok());
}

#[tokio::test]
async fn item_outlasts_the_close_until_its_work_returns() {
    let fixture = Fixture::start();
    let (client, rival) = (connect_with_long_session(&fixture.hosts).await, fixture.client().await);
    let path = fixture.root("closing");
    let member = Partitioner::builder(&client, &path, "a", ["item".to_owned()]);
    let run = member.start().await.unwrap().run(|_, hold| {
        let (client, rival) = (client.clone(), rival.clone());
        async move { close_in_step(&client, &hold, &rival).await }
    });
    assert_eq!(run.await.unwrap_err().kind(), ErrorKind::Closed);
    while rival.exists(&format!("{path}/claims/item")).await.unwrap().is_some() {}
}

#[tokio::test]
async fn close_gives_up_work_that_hangs() {
    let fixture = Fixture::start();
    let client = connect_with_short_session(&fixture.hosts).await;
    let path = fixture.root("closing");
    let election = LeaderElection::new(client.clone(), &path);
    let has_started = Arc::new(Notify::new());
    let run = election.run("", async |_| {
        has_started.notify_one();
        pending::<Result<(), Error>>().await
    });
    let take_over = async {
        has_started.notified().await;
        client.close().await.unwrap();
        LeaderElection::new(fixture.client().await, &path).campaign(Bytes::new()).await
    };
    tokio::select! {
        outcome = run => panic!("the run has ended before its work: {outcome:?}"),
        term = take_over => assert!(term.unwrap().is_held()),
    }
}
