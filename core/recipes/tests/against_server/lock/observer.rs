//! Tests of an election's observer.

use bytes::Bytes;
use futures::StreamExt;
use pinfold_recipes::LeaderElection;

use crate::fixture::Fixture;

#[tokio::test]
async fn slow_reader_skips_to_the_latest_leader() {
    let fixture = Fixture::start();
    let election = LeaderElection::new(fixture.client().await, &fixture.root("election"));
    let mut observer = election.observe();
    assert_eq!(observer.next().await, Some(None));
    for _ in 0..20 {
        let term = election.campaign(Bytes::new()).await.unwrap();
        election.leader().await.unwrap();
        term.resign().await.unwrap();
    }
    let last = election.campaign(Bytes::new()).await.unwrap();

    let tokens = observer.map(|leader| leader.map(|leader| leader.token));
    let stale = tokens.take_while(|token| std::future::ready(*token != Some(last.token())));
    // The observer may still have been reading the last changes.
    assert!(stale.count().await <= 2);
}
