//! Tests that a partition's calls apply to the ownership that the application has last read.

use bytes::Bytes;
use pinfold_client::{Client, MultiOp};
use pinfold_recipes::{Group, PartitionEvent, Partitioner};

use crate::fixture::Fixture;

/// The only member of a group with one item.
struct Member {
    client: Client,
    path: String,
    partitioner: Partitioner,
}

impl Member {
    async fn start(fixture: &Fixture) -> Member {
        let (client, path) = (fixture.client().await, fixture.root("partition"));
        let items = ["item".to_owned()];
        let partitioner = Partitioner::start(&client, &path, "a", items, 1).await.unwrap();
        Member { client, path, partitioner }
    }

    fn token(&self) -> Option<i64> {
        self.partitioner.held().first().map(|(_, token)| *token)
    }

    /// Waits for a claim after the one with `token`, without reading events.
    async fn wait_for_claim_after(&self, token: i64) -> i64 {
        loop {
            match self.token() {
                Some(current) if current > token => return current,
                _ => drop(self.client.exists(&self.path).await.unwrap()),
            }
        }
    }

    async fn delete_claim(&self) {
        self.client.delete(&format!("{}/claims/item", self.path), -1).await.unwrap();
    }

    async fn read_gain(&self) -> i64 {
        loop {
            if let PartitionEvent::Gained { token, .. } = self.partitioner.next().await.unwrap() {
                return token;
            }
        }
    }

    fn checkpoint(&self) -> Vec<MultiOp> {
        vec![MultiOp::set(&self.path, "checkpoint", -1)]
    }
}

#[tokio::test]
async fn calls_of_a_lost_ownership_do_not_affect_the_next_one() {
    let fixture = Fixture::start();
    let member = Member::start(&fixture).await;
    let first = member.read_gain().await;
    member.delete_claim().await;
    let second = member.wait_for_claim_after(first).await;

    assert!(matches!(member.partitioner.next().await, Some(PartitionEvent::Lost { .. })));
    member.partitioner.release("item").await.unwrap();
    assert_eq!(member.token(), Some(second));
    let stale = member.partitioner.write("item", member.checkpoint()).await;
    assert_eq!(stale.unwrap_err().name(), "CLAIM_LOST");

    assert_eq!(member.read_gain().await, second);
    member.partitioner.write("item", member.checkpoint()).await.unwrap();
    member.partitioner.release("item").await.unwrap();
    assert_ne!(member.token(), Some(second));
}

#[tokio::test]
async fn calls_use_the_current_claim_if_no_gain_was_read() {
    let fixture = Fixture::start();
    let member = Member::start(&fixture).await;
    let first = member.wait_for_claim_after(0).await;
    member.delete_claim().await;
    let second = member.wait_for_claim_after(first).await;

    member.partitioner.write("item", member.checkpoint()).await.unwrap();
    member.partitioner.release("item").await.unwrap();
    assert_ne!(member.token(), Some(second));
}

#[tokio::test]
async fn stale_release_of_a_revoked_item_counts_as_its_late_release() {
    let fixture = Fixture::start();
    let member = Member::start(&fixture).await;
    let first = member.read_gain().await;
    let group = Group::new(member.client.clone(), &format!("{}/members", member.path));
    let rival = group.join("b", Bytes::new(), u32::MAX).await.unwrap();
    assert!(matches!(member.partitioner.next().await, Some(PartitionEvent::Revoked { .. })));
    member.delete_claim().await;
    rival.leave().await.unwrap();
    let second = member.wait_for_claim_after(first).await;

    member.partitioner.release("item").await.unwrap();
    assert_eq!(member.token(), Some(second));
    member.read_gain().await;
    member.partitioner.release("item").await.unwrap();
    assert_ne!(member.token(), Some(second));
}
