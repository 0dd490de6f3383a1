//! Group tests against a real server, including disconnects.

use bytes::Bytes;
use pinfold_recipes::{Group, GroupEvent};

use crate::fixture::{Fixture, children, connect_with_short_session, wait_for_expiry};

#[tokio::test]
async fn group_reports_joins_updates_and_departures() {
    let fixture = Fixture::start();
    let path = format!("{}/deep", fixture.root("group"));
    let client = fixture.client().await;
    let proxy = fixture.proxy();
    let group = Group::new(client.clone(), &path);
    assert!(group.members().await.unwrap().is_empty());
    let a = group.join("a", Bytes::from("one"), 2).await.unwrap();
    assert!(group.join("a/b", Bytes::new(), 1).await.is_err());
    let members = group.watch().unwrap();
    let joined = members.next().await.unwrap();
    let GroupEvent::Joined(member) = &joined else { panic!("{joined:?}") };
    assert_eq!((member.id.as_str(), member.capacity, member.token), ("a", 2, a.token()));
    assert_eq!(members.next().await, Some(GroupEvent::Initialized));

    let theirs = connect_with_short_session(proxy.address()).await;
    let b = Group::new(theirs.clone(), &path).join("b", Bytes::new(), 1).await.unwrap();
    assert!(b.token() > a.token() && b.is_member());
    assert!(matches!(members.next().await, Some(GroupEvent::Joined(member)) if member.id == "b"));
    a.update(Bytes::from("two")).await.unwrap();
    let updated = members.next().await.unwrap();
    assert!(matches!(&updated, GroupEvent::Updated(member) if member.data == "two"), "{updated:?}");
    assert_eq!(members.now(), group.members().await.unwrap());
    // If a member leaves and rejoins before the events are read, only the join is reported.
    a.leave().await.unwrap();
    let a = group.join("a", Bytes::new(), 2).await.unwrap();
    while members.now()[0].token != a.token() {
        tokio::task::yield_now().await;
    }
    let joined = members.next().await.unwrap();
    assert!(matches!(&joined, GroupEvent::Joined(member) if member.id == "a"), "{joined:?}");

    // A partitioned member detects the loss before the other members see it leave.
    proxy.silence();
    let (reason, left) = tokio::join!(b.lost(), members.next());
    assert!(!b.is_member(), "{reason}");
    assert_eq!(left, Some(GroupEvent::Left { id: "b".to_owned() }));
    assert_eq!(b.update(Bytes::new()).await.unwrap_err().name(), "CLAIM_LOST");
    proxy.open();
    wait_for_expiry(&theirs).await;
    // A second join with the same ID waits until the first member leaves. This holds even if both
    // use the same session.
    let (again, left) = tokio::join!(group.join("a", Bytes::new(), 1), a.leave());
    left.unwrap();
    let again = again.unwrap();
    // The join can replace the unread departure, so the `Left` event is optional.
    let mut event = members.next().await;
    if event == Some(GroupEvent::Left { id: "a".to_owned() }) {
        event = members.next().await;
    }
    let Some(GroupEvent::Joined(member)) = event else { panic!("{event:?}") };
    assert_eq!((member.id.as_str(), member.token), ("a", again.token()));
    again.leave().await.unwrap();
    assert_eq!(members.next().await, Some(GroupEvent::Left { id: "a".to_owned() }));

    // Dropping a membership leaves the group.
    drop(group.join("c", Bytes::new(), 1).await.unwrap());
    while !children(&client, &path).await.is_empty() {}
}

#[tokio::test]
async fn stale_member_cannot_update_its_replacement() {
    let fixture = Fixture::start();
    let path = fixture.root("group");
    let direct = fixture.client().await;
    let proxy = fixture.proxy();
    let group = Group::new(direct.clone(), &path);
    let theirs = Group::new(connect_with_short_session(proxy.address()).await, &path);
    let lost = theirs.join("a", Bytes::from("old"), 1).await.unwrap();
    proxy.silence();
    direct.delete(lost.path(), -1).await.unwrap();
    let next = group.join("a", Bytes::from("new"), 1).await.unwrap();
    let (late, ()) = tokio::join!(lost.update(Bytes::from("late")), async { proxy.open() });
    assert_eq!(late.unwrap_err().name(), "CLAIM_LOST");
    assert!(next.is_member());
    assert_eq!(group.members().await.unwrap()[0].data, "new");
}
