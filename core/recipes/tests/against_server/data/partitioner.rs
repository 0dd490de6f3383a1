//! Partitioner tests against a real server.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Acl, Client, CreateMode, MultiOp, Options, Perms};
use pinfold_recipes::{Group, PartitionEvent, Partitioner};

use crate::fixture::{Fixture, children, connect_with_short_session, wait_for_expiry};

const ITEMS: usize = 24;

fn items() -> impl Iterator<Item = String> {
    (0..ITEMS).map(|i| format!("item-{i:02}"))
}

async fn join(client: &Client, path: &str, id: &str, capacity: u32) -> Partitioner {
    Partitioner::start(client, path, id, items(), capacity).await.unwrap()
}

/// Processes events and releases revoked items, then returns the held items. Stops once `done`
/// returns `true` for the number of held items.
async fn process_events(member: &Partitioner, done: impl Fn(usize) -> bool) -> BTreeSet<String> {
    let mut held: BTreeSet<String> = member.held().into_iter().map(|(item, _)| item).collect();
    while !done(held.len()) {
        match member.next().await.unwrap() {
            PartitionEvent::Gained { item, .. } => {
                held.insert(item);
            }
            PartitionEvent::Revoked { item } => {
                assert!(held.remove(&item), "{item}");
                member.release(&item).await.unwrap();
            }
            PartitionEvent::Lost { item, .. } => {
                held.remove(&item);
            }
        }
    }
    held
}

#[tokio::test]
async fn items_are_rebalanced_when_members_join_and_leave() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let a = fixture.client().await;
    let b = fixture.client().await;
    let first = join(&a, &path, "a", 1).await;
    assert_eq!(process_events(&first, |count| count == ITEMS).await.len(), ITEMS);
    let second = join(&b, &path, "b", 1).await;
    // Regardless of the hash values, the two members must end up with disjoint sets that cover all
    // items.
    let idle = fixture.client().await;
    let third = join(&idle, &path, "idle", 0).await;
    let claims = format!("{path}/claims");
    let names = |member: &Partitioner| -> BTreeSet<String> {
        member.held().into_iter().map(|(item, _)| item).collect()
    };
    tokio::select! {
        _ = process_events(&first, |_| false) => {}
        _ = process_events(&second, |_| false) => {}
        () = async {
            loop {
                let ours = names(&first);
                let theirs = names(&second);
                assert!(ours.is_disjoint(&theirs));
                if !theirs.is_empty() && ours.len() + theirs.len() == ITEMS {
                    break;
                }
                tokio::task::yield_now().await;
            }
        } => {}
    }
    assert!(third.held().is_empty());
    // When the second member leaves, the first acquires its items with higher fencing tokens.
    let second_items: Vec<_> = second.held();
    second.close().await.unwrap();
    process_events(&first, |count| count == ITEMS).await;
    let tokens: std::collections::BTreeMap<_, _> = first.held().into_iter().collect();
    assert!(second_items.iter().all(|(item, token)| tokens[item] > *token));
    let set = |path: &str| MultiOp::SetData { path: path.to_owned(), data: None, version: -1 };
    first.write("item-01", vec![set(&path)]).await.unwrap();
    let error = first.write("other", vec![set(&path)]).await.unwrap_err();
    assert_eq!(error.name(), "CLAIM_LOST");
    first.close().await.unwrap();
    assert!(children(&b, &claims).await.is_empty());
    assert!(Partitioner::start(&a, &path, "a", ["a/b".to_owned()], 1).await.is_err());
}

#[tokio::test]
async fn revoked_item_stays_with_its_owner_until_released() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let first = join(&fixture.client().await, &path, "a", 1).await;
    process_events(&first, |count| count == ITEMS).await;
    let second = join(&fixture.client().await, &path, "b", 1_000).await;
    let mut revoked = BTreeSet::new();
    while revoked.len() < ITEMS / 2 {
        match first.next().await.unwrap() {
            PartitionEvent::Revoked { item } => revoked.insert(item),
            event => panic!("{event:?}"),
        };
    }
    assert!(second.held().is_empty());
    assert_eq!(first.held().len(), ITEMS);
    let item = revoked.pop_first().unwrap();
    first.release(&item).await.unwrap();
    let gained = second.next().await.unwrap();
    assert!(matches!(&gained, PartitionEvent::Gained { item: other, .. } if *other == item));
}

#[tokio::test]
async fn unclaimable_item_does_not_block_other_items() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let direct = fixture.client().await;
    let client = fixture.client().await;
    let claims = format!("{path}/claims");
    let deny_all = [Acl::new(Perms::ALL, "ip", "192.0.2.1")];
    for parent in [&path, &claims] {
        let mode = CreateMode::Persistent;
        let acl = Acl::open_unsafe();
        direct.create(parent, "", mode, &acl).await.unwrap();
    }
    let foreign = format!("{claims}/item-07");
    direct.create(&foreign, "", CreateMode::Persistent, &deny_all).await.unwrap();
    let member = join(&client, &path, "a", 1).await;
    assert_eq!(process_events(&member, |count| count == ITEMS - 1).await.len(), ITEMS - 1);
    direct.delete(&foreign, -1).await.unwrap();
    assert_eq!(process_events(&member, |count| count == ITEMS).await.len(), ITEMS);
    // Delete all claims and their parent at once.
    let names = children(&direct, &claims).await;
    let delete = |path: &str| MultiOp::Delete { path: path.to_owned(), version: -1 };
    let delete_claims = names.iter().map(|name| delete(&format!("{claims}/{name}")));
    direct.multi(delete_claims.chain([delete(&claims)]).collect()).await.unwrap();
    let mut lost = 0;
    while lost < ITEMS {
        lost += usize::from(matches!(member.next().await, Some(PartitionEvent::Lost { .. })));
    }
    process_events(&member, |count| count == ITEMS).await;
    member.close().await.unwrap();
}

#[tokio::test]
async fn new_member_loads_a_large_group_before_claiming() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let others = fixture.client().await;
    let client = fixture.client().await;
    let group = Group::new(others.clone(), &format!("{path}/members"));
    // Give the member `other` such a large capacity that it gets every item. The partitioner loads
    // `other` after most of the remaining members.
    let mut ids: Vec<(String, u32)> = (0..600).map(|i| (format!("idle-{i}"), 0)).collect();
    ids.push(("other".to_owned(), u32::MAX));
    let joining = ids.iter().map(|(id, capacity)| group.join(id, Bytes::new(), *capacity));
    let joined = futures::future::join_all(joining).await;
    let member = join(&client, &path, "a", 1).await;
    // Give the partitioner time to act. These reads share its session, so they complete after the
    // partitioner's pending requests.
    for _ in 0..3 {
        Group::new(client.clone(), &format!("{path}/members")).members().await.unwrap();
    }
    assert_eq!(joined.iter().filter(|member| member.is_ok()).count(), ids.len());
    assert!(member.held().is_empty(), "{:?}", member.held());
}

#[tokio::test]
async fn isolated_member_loses_its_items_before_they_are_reassigned() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let theirs = connect_with_short_session(proxy.address()).await;
    let isolated = join(&theirs, &path, "a", 1).await;
    process_events(&isolated, |count| count == ITEMS).await;
    proxy.silence();
    let next = join(&direct, &path, "b", 1).await;
    let mut lost = 0;
    // The old member is cut off from the server. It must report all of its items as lost before the
    // new member gains any of them.
    let gained = next.next();
    tokio::pin!(gained);
    while lost < ITEMS {
        tokio::select! {
            biased;
            event = isolated.next() => match event.unwrap() {
                PartitionEvent::Lost { .. } => lost += 1,
                event => panic!("{event:?}"),
            },
            event = &mut gained => panic!("{event:?} with {:?}", isolated.held()),
        }
    }
    assert!(isolated.held().is_empty());
    let event = gained.await.unwrap();
    assert!(matches!(event, PartitionEvent::Gained { .. }));
    process_events(&next, |count| count == ITEMS).await;
    proxy.open();
    wait_for_expiry(&theirs).await;
    // The partitioned member rejoins in a new session and regains its share.
    let regained = process_events(&isolated, |count| count > 0);
    tokio::join!(regained, process_events(&next, |count| count < ITEMS));
    isolated.close().await.unwrap();
}

#[tokio::test]
async fn lapsed_items_are_kept_for_the_safety_margin_if_the_session_survives() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let session_timeout = Duration::from_secs(4);
    let options = Options { session_timeout, ..Options::new(proxy.address()) };
    let client = Client::connect(options).await.unwrap();
    let member = join(&client, &path, "a", 1).await;
    process_events(&member, |count| count == ITEMS).await;
    let (_, mut claim) = direct.exists_watch(&format!("{path}/claims/item-00")).await.unwrap();
    proxy.silence();
    while !matches!(member.next().await.unwrap(), PartitionEvent::Lost { .. }) {}
    let last_contact = client.last_contact();
    proxy.open();
    claim.next().await.unwrap();
    assert!(last_contact.elapsed() >= session_timeout);
}

#[tokio::test]
async fn release_deletes_the_claim_although_a_write_is_in_flight() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let client = fixture.client().await;
    let member = Partitioner::start(&client, &path, "a", ["item".to_owned()], 1).await.unwrap();
    let Some(PartitionEvent::Gained { token, .. }) = member.next().await else { panic!("no item") };
    let mut write = std::pin::pin!(member.write("item", vec![MultiOp::set(&path, "x", -1)]));
    let early = futures::FutureExt::now_or_never(&mut write);
    member.release("item").await.unwrap();
    // The member may already have claimed the item again.
    let claim = client.exists(&format!("{path}/claims/item")).await.unwrap();
    assert!(claim.is_none_or(|stat| stat.czxid > token));
    match early {
        Some(result) => result.unwrap(),
        None => write.await.unwrap(),
    };
}

#[tokio::test]
async fn late_release_keeps_an_item_that_was_gained_again() {
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let client = fixture.client().await;
    let member = Partitioner::start(&client, &path, "a", ["item".to_owned()], 1).await.unwrap();
    assert!(matches!(member.next().await, Some(PartitionEvent::Gained { .. })));
    let group = Group::new(client.clone(), &format!("{path}/members"));
    let rival = group.join("b", Bytes::new(), u32::MAX).await.unwrap();
    assert!(matches!(member.next().await, Some(PartitionEvent::Revoked { .. })));
    client.delete(&format!("{path}/claims/item"), -1).await.unwrap();
    assert!(matches!(member.next().await, Some(PartitionEvent::Lost { .. })));
    rival.leave().await.unwrap();
    let Some(PartitionEvent::Gained { token, .. }) = member.next().await else { panic!("no item") };
    member.release("item").await.unwrap();
    assert_eq!(member.held(), [("item".to_owned(), token)]);
    // Only one release was outstanding.
    member.release("item").await.unwrap();
    assert!(member.held().iter().all(|(_, held)| *held > token));
}

#[tokio::test]
async fn many_items_are_claimed_within_a_small_limit_on_requests() {
    const COUNT: usize = 3_000;
    let fixture = Fixture::start();
    let path = fixture.root("partition");
    let options = Options { in_flight_limit: 1_024, ..Options::new(&fixture.hosts) };
    let client = Client::connect(options).await.unwrap();
    let items = (0..COUNT).map(|index| format!("item-{index}"));
    let member = Partitioner::start(&client, &path, "a", items, 1).await.unwrap();
    for _ in 0..COUNT {
        assert!(matches!(member.next().await, Some(PartitionEvent::Gained { .. })));
        // The partitioner leaves room for the application's own calls.
        client.exists(&path).await.unwrap();
    }
}

#[tokio::test]
async fn release_in_an_outage_returns_when_the_other_items_are_lost() {
    let fixture = Fixture::start();
    let relay = fixture.proxy();
    let client = connect_with_short_session(relay.address()).await;
    // The session never ends by itself, so only the loss can end the release.
    client.outlast_outages();
    let member = join(&client, &fixture.root("partitions"), "a", 1).await;
    process_events(&member, |held| held == ITEMS).await;
    relay.close();
    member.release("item-00").await.unwrap();
    while !matches!(member.next().await.unwrap(), PartitionEvent::Lost { .. }) {}
}

#[tokio::test]
async fn longest_item_is_claimed_and_a_longer_one_is_refused() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let path = fixture.root("long");
    let longest = "x".repeat(client.options().max_request / 16);

    let refused = Partitioner::start(&client, &path, "a", [format!("{longest}x")], 1).await;
    assert!(refused.unwrap_err().message().starts_with("an item has 65536 bytes"));
    let member = Partitioner::start(&client, &path, "a", [longest], 1).await.unwrap();
    process_events(&member, |held| held == 1).await;
}
