//! Tests of the receipts with which the rows of an outbox are submitted.

use std::time::Duration;

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::ErrorCode::{NoAuth, QuotaExceeded};
use pinfold_client::{Acl, Client, Options, Perms};
use pinfold_recipes::internal::outbox::RowFate::{Found, Submitted, Waits};
use pinfold_recipes::internal::outbox::{Row, RowId};
use pinfold_recipes::internal::{RelayedQueue, Trimmer};
use pinfold_recipes::{KeyUntil, MAX_PAYLOAD, TaskOptions, TaskQueue, ensure_path};
use pinfold_server::embedded::Server;
use tokio::time::sleep;

use crate::fixture::{Fixture, MULTI, children, connect};

/// Returns the row `number`, whose ID says that it was created in `second` after the epoch.
fn row(second: u32, number: u32, options: &TaskOptions) -> Row {
    let id = RowId::parse(&format!("{second:08x}{number:024x}")).unwrap();
    Row::new(&id, (number.to_string().as_bytes(), options), MAX_PAYLOAD).unwrap()
}

fn plain_rows(count: u32) -> Vec<Row> {
    (0..count).map(|number| row(number / 50, number, &TaskOptions::new())).collect()
}

async fn waiting(queue: &TaskQueue) -> u64 {
    queue.counts().await.unwrap().waiting
}

/// Completes and deletes the next job, and returns its payload.
async fn finish_next(queue: &TaskQueue) -> Bytes {
    let claim = queue.claim("w").await.unwrap();
    claim.complete(Bytes::new()).await.unwrap();
    queue.forget(&claim.job).await.unwrap();
    claim.payload.clone()
}

#[tokio::test]
async fn concurrent_relays_create_each_job_once() {
    let fixture = Fixture::start();
    let root = fixture.root("queue");
    let rows = plain_rows(300);
    let relay = async || {
        let queue = TaskQueue::new(fixture.client().await, &root);
        while queue.submit_rows(&rows).await.fates.contains(&Waits) {}
        queue
    };
    let queues = join_all([relay(), relay(), relay()]).await;
    assert_eq!(waiting(&queues[0]).await, 300);
}

#[tokio::test]
async fn lost_reply_is_resolved_by_the_receipts() {
    let fixture = Fixture::start();
    let proxy = fixture.proxy();
    let rows = plain_rows(3);
    let queue = TaskQueue::new(connect(proxy.address()).await, &fixture.root("queue"));
    assert_eq!(queue.submit_rows(&rows[..1]).await.fates, [Submitted]);
    proxy.cut_after(MULTI);
    assert!(queue.submit_rows(&rows).await.error.is_some(), "the reply should be lost");
    while queue.submit_rows(&rows).await.fates.contains(&Waits) {}
    assert_eq!(waiting(&queue).await, 3);
}

#[tokio::test]
async fn row_that_found_or_replaced_a_job_is_not_submitted_again() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let keyed = TaskOptions::new().key("k").key_until(KeyUntil::Finished);
    let replacing = keyed.clone().replace(true);
    let rows = [&keyed, &replacing, &replacing, &keyed, &keyed];
    let rows: Vec<_> =
        (0..).zip(rows).map(|(number, options)| row(number, number, options)).collect();
    assert_eq!(queue.submit_rows(&rows).await.fates, vec![Submitted; 5]);
    assert_eq!(finish_next(&queue).await, "2");
    assert_eq!(queue.submit_rows(&rows).await.fates, vec![Found; 5]);
    assert_eq!(waiting(&queue).await, 0);
}

#[tokio::test]
async fn rows_with_a_key_wait_behind_one_that_has_no_room() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let free = TaskOptions::new();
    let keyed = TaskOptions::new().key("k").replace(true);
    let rows = [&free, &keyed.clone().max_waiting(1), &keyed, &free];
    let rows: Vec<_> = (0..).zip(rows).map(|(number, options)| row(0, number, options)).collect();
    assert_eq!(queue.submit_rows(&rows).await.fates, [Submitted, Waits, Waits, Submitted]);
}

#[tokio::test]
async fn receipts_expire_by_the_time_at_which_they_were_written() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let root = fixture.root("queue");
    let queue = TaskQueue::new(client.clone(), &root);
    // One folder has more receipts than a page or a multi holds. All IDs are decades old.
    let rows: Vec<_> =
        (0..1_200).map(|number| row(number / 1_199, number, &TaskOptions::new())).collect();
    assert!(queue.submit_rows(&rows).await.error.is_none());
    queue.expire_row_receipts(Duration::from_secs(3_600)).await.unwrap();
    assert_eq!(queue.submit_rows(&rows).await.fates, vec![Found; 1_200]);

    sleep(Duration::from_millis(50)).await;
    let late = [row(1, 5_000, &TaskOptions::new())];
    let started = std::time::Instant::now();
    assert_eq!(queue.submit_rows(&late).await.fates, [Submitted]);
    let period = format!("{root}/outbox/receipts/00000");
    // The lifetime keeps ending just before the late receipt, however slow the machine is.
    while children(&client, &period).await.len() > 1 {
        let lifetime = started.elapsed() + Duration::from_millis(40);
        queue.expire_row_receipts(lifetime).await.unwrap();
    }
    assert_eq!(children(&client, &period).await, ["001"]);

    while client.exists(&period).await.unwrap().is_some() {
        queue.expire_row_receipts(Duration::ZERO).await.unwrap();
    }
    assert_eq!(queue.submit_rows(&late).await.fates, [Submitted]);
}

#[tokio::test]
async fn only_released_receipts_go_early_and_a_stale_read_submits_nothing() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("queue"));
    let relay = RelayedQueue(&queue);
    let rows = plain_rows(3);
    let stale = relay.epoch().await.unwrap();
    assert_eq!(queue.submit_rows(&rows[..1]).await.fates, [Submitted]);
    assert_eq!(relay.submit(&rows[1..], stale).await.fates, [Submitted, Submitted]);
    relay.release(&[RowId::parse(&format!("{:032x}", 2)).unwrap()]).await.unwrap();
    relay.trim(&mut Trimmer::default(), u64::MAX).await.unwrap();

    let outcomes = relay.submit(&rows, stale).await;
    assert_eq!((outcomes.fates, outcomes.error), (vec![Found, Found, Waits], None));
    assert_eq!(waiting(&queue).await, 3);
    sleep(Duration::from_millis(2)).await;
    queue.expire_row_receipts(Duration::ZERO).await.unwrap();
    let fates = relay.submit(&rows, relay.epoch().await.unwrap()).await.fates;
    assert_eq!(fates, [Submitted, Found, Submitted], "a held receipt must outlive its day");
}

#[tokio::test]
async fn receipts_leave_the_reserve_of_a_quota_free_and_expire_at_it() {
    let server = Server::builder().property("enforceQuota", "true").unwrap().start().unwrap();
    let client = connect(&server.address()).await;
    let [limits, stats] =
        ["limits", "stats"].map(|kind| format!("/zookeeper/quota/q/zookeeper_{kind}"));
    for path in ["/q", &limits] {
        ensure_path(&client, path).await.unwrap();
    }
    client.set(&limits, "count=-1,bytes=-1=;countHardLimit=200", -1).await.unwrap();
    ensure_path(&client, &stats).await.unwrap();
    let queue = TaskQueue::new(client.clone(), "/q");
    for options in [TaskOptions::new().key("k"), TaskOptions::new()] {
        let rows: Vec<_> = (0..300).map(|number| row(number, number, &options)).collect();
        let outcomes = queue.submit_rows(&rows).await;
        assert!(outcomes.error.is_some_and(|error| error.is(QuotaExceeded)));
        assert!(outcomes.fates[0] != Waits && outcomes.fates[299] == Waits);
        let used = client.get_all_children_number("/q").await.unwrap();
        assert!((100..175).contains(&used), "{used} znodes are in use");
        while !children(&client, "/q/outbox/receipts").await.is_empty() {
            queue.expire_row_receipts(Duration::ZERO).await.unwrap();
        }
    }
}

#[tokio::test]
async fn rows_continue_once_a_hidden_quota_has_room_again() {
    let server = Server::builder().property("enforceQuota", "true").unwrap().start().unwrap();
    let admin = connect(&server.address()).await;
    TaskQueue::new(admin.clone(), "/team/q").submit_rows(&plain_rows(1)).await;
    let limits = "/zookeeper/quota/team/zookeeper_limits";
    ensure_path(&admin, limits).await.unwrap();
    admin.set(limits, "count=-1,bytes=-1=;countHardLimit=1", -1).await.unwrap();
    ensure_path(&admin, "/zookeeper/quota/team/zookeeper_stats").await.unwrap();

    // The chroot hides the quota. The rows need several requests, and share one new folder.
    let queue = TaskQueue::new(connect(&format!("{}/team", server.address())).await, "/q");
    let rows: Vec<_> = (0..200).map(|number| row(1, number, &TaskOptions::new())).collect();
    let error = queue.submit_rows(&rows).await.error.unwrap();
    assert!(error.is(QuotaExceeded), "{error}");

    admin.set(limits, "count=-1,bytes=-1=;countHardLimit=100", -1).await.unwrap();
    let outcomes = queue.submit_rows(&rows).await;
    let error = outcomes.error.unwrap();
    assert!(error.is(QuotaExceeded), "{error}");
    assert!(outcomes.fates[0] != Waits);
    let stored = outcomes.fates.iter().filter(|fate| **fate != Waits).count();
    assert_eq!(waiting(&queue).await, 1 + stored as u64);
}

#[tokio::test]
async fn receipts_have_the_default_acl_and_rows_wait_while_access_is_denied() {
    let server = Server::start().unwrap();
    let auth = vec![("digest".to_owned(), Bytes::from("owner:secret"))];
    let options =
        Options { auth, default_acl: Acl::creator_all(), ..Options::new(server.address()) };
    let owner = Client::connect(options).await.unwrap();
    let other = connect(&server.address()).await;
    let rows = plain_rows(3);
    let others = TaskQueue::new(other, "/q");
    others.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap();
    let queue = TaskQueue::new(owner.clone(), "/q");
    assert_eq!(queue.submit_rows(&rows[..1]).await.fates, [Submitted]);
    let (acl, _) = owner.get_acl("/q/outbox/receipts/00000/000").await.unwrap();
    assert!(matches!(&acl[..], [only] if only.perms == Perms::ALL && only.id.scheme == "digest"));
    let outcomes = others.submit_rows(&rows[1..]).await;
    assert!(outcomes.error.is_some_and(|error| error.is(NoAuth)));
    assert_eq!((outcomes.fates, waiting(&queue).await), (vec![Waits; 2], 2));
}
