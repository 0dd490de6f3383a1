//! Tests the operations that were added in ZooKeeper 3.5 and later.

use bytes::Bytes;
use pinfold_client::{
    Acl, AddWatchMode, Client, ClientInfo, CreateMode, ErrorCode, EventKind, MultiOp, MultiResult,
    ReadOp, ReadResult, WatcherType,
};
use pinfold_server::config::Config;
use pinfold_server::embedded::Server;
use pinfold_testkit::relay::Relay;

use crate::{client, options, server};

#[tokio::test]
async fn container_and_ttl_nodes_can_be_created() {
    let config = Config { extended_types: true, ..Config::default() };
    let server =
        Server::builder().config(config).listen("127.0.0.1:0").temporary_data_dir().start();
    let server = server.unwrap();
    let client = client(&server).await;
    let open = Acl::open_unsafe();
    let created = client.create("/c", "", CreateMode::Container, &open).await.unwrap();
    assert_eq!((&created.path[..], created.stat.ephemeral_owner), ("/c", 0));
    let ttl = CreateMode::PersistentTtl;
    let created = client.create_ttl("/t", "1", ttl, &open, 3_600_000).await.unwrap();
    assert_eq!((&created.path[..], created.stat.ephemeral_owner), ("/t", 0));
    let sequential = CreateMode::PersistentSequentialTtl;
    let created = client.create_ttl("/s-", "1", sequential, &open, (1 << 40) - 1).await.unwrap();
    assert_eq!(created.path, "/s-0000000002");

    let create = |path: &str, mode, ttl_ms| MultiOp::Create {
        path: path.to_owned(),
        data: None,
        mode,
        acl: Acl::open_unsafe(),
        ttl_ms,
    };
    let ops = vec![create("/c/c", CreateMode::Container, 0), create("/c/t-", sequential, 1_000)];
    let results = client.multi(ops).await.unwrap();
    let paths = results.iter().map(|result| match result {
        MultiResult::Created { path, stat } if stat.czxid == stat.mzxid => &path[..],
        other => panic!("{other:?}"),
    });
    assert_eq!(paths.collect::<Vec<_>>(), ["/c/c", "/c/t-0000000001"]);
}

/// The client rejects a TTL that is out of range or does not fit the mode, without sending it.
#[tokio::test]
async fn invalid_ttls_are_rejected() {
    let server = server();
    let client = client(&server).await;
    let open = Acl::open_unsafe();
    let ttl = CreateMode::PersistentTtl;
    for (mode, ttl_ms) in [(ttl, 0), (ttl, -1), (ttl, 1 << 40), (CreateMode::Persistent, 1)] {
        let error = client.create_ttl("/t", "", mode, &open, ttl_ms).await.unwrap_err();
        assert!(error.is(ErrorCode::BadArguments), "{error}");
        assert_eq!(error.path(), Some("/t"));
        assert!(error.message().contains(&ttl_ms.to_string()), "{error}");
    }
    let error = client.create("/t", "", ttl, &open).await.unwrap_err();
    assert!(error.is(ErrorCode::BadArguments), "{error}");
    // Like ZooKeeper, the server rejects a valid TTL when extended types are disabled.
    let error = client.create_ttl("/t", "", ttl, &open, 1).await.unwrap_err();
    assert!(error.is(ErrorCode::Unimplemented), "{error}");
}

#[tokio::test]
async fn multi_read_returns_a_result_for_each_operation() {
    let server = server();
    let client = client(&server).await;
    let open = Acl::open_unsafe();
    client.create("/a", "1", CreateMode::Persistent, &open).await.unwrap();
    client.create("/a/b", "2", CreateMode::Persistent, &open).await.unwrap();
    let data = |path: &str| ReadOp::GetData { path: path.to_owned() };
    let children = |path: &str| ReadOp::GetChildren { path: path.to_owned() };
    let ops = vec![data("/none"), children("/a"), data("/a/b"), children("/missing")];
    let results = client.multi_read(ops).await.unwrap();
    let [none, names, read, missing] = &results[..] else { panic!("{results:?}") };
    for (failed, path) in [(none, "/none"), (missing, "/missing")] {
        let error = failed.as_ref().unwrap_err();
        assert!(error.is(ErrorCode::NoNode), "{error}");
        assert_eq!(error.path(), Some(path));
    }
    assert_eq!(names, &Ok(ReadResult::Children { names: vec!["b".to_owned()] }));
    let stat = client.exists("/a/b").await.unwrap().unwrap();
    assert_eq!(read, &Ok(ReadResult::Data { data: Some(Bytes::from("2")), stat }));
    assert_eq!(client.multi_read(vec![]).await.unwrap(), []);
    let error = client.multi_read(vec![data("/a"), data("a")]).await.unwrap_err();
    assert!(error.is(ErrorCode::BadArguments), "{error}");
    assert_eq!((error.op_index(), error.path()), (Some(1), Some("a")));
}

#[tokio::test]
async fn ephemerals_descendants_and_identities_can_be_queried() {
    let server = server();
    let client = client(&server).await;
    let open = Acl::open_unsafe();
    client.create("/d", "", CreateMode::Persistent, &open).await.unwrap();
    for path in ["/d/b", "/d/a", "/da"] {
        client.create(path, "", CreateMode::Ephemeral, &open).await.unwrap();
    }
    assert_eq!(client.get_ephemerals("/").await.unwrap(), ["/d/a", "/d/b", "/da"]);
    assert_eq!(client.get_ephemerals("/d/").await.unwrap(), ["/d/a", "/d/b"]);
    assert_eq!(client.get_ephemerals("/da").await.unwrap(), ["/da"]);
    assert_eq!(client.get_ephemerals("/x").await.unwrap(), [""; 0]);
    let error = client.get_ephemerals("d").await.unwrap_err();
    assert!(error.is(ErrorCode::BadArguments), "{error}");
    assert_eq!(client.get_all_children_number("/d").await.unwrap(), 2);
    let error = client.get_all_children_number("/x").await.unwrap_err();
    assert_eq!((error.name(), error.path()), ("NO_NODE", Some("/x")));
    client.add_auth("digest", "ann:secret").await.unwrap();
    let identity =
        |scheme: &str, user: &str| ClientInfo { scheme: scheme.into(), user: user.into() };
    let identities = client.who_am_i().await.unwrap();
    assert!(identities.contains(&identity("ip", "127.0.0.1")), "{identities:?}");
    assert!(identities.contains(&identity("digest", "ann")), "{identities:?}");
}

/// `remove_all_watches` notifies each watch that it removes. Watches of other types are not
/// affected.
#[tokio::test]
async fn remove_all_watches_removes_only_the_given_type() {
    let server = server();
    let client = client(&server).await;
    let open = Acl::open_unsafe();
    client.create("/w", "", CreateMode::Persistent, &open).await.unwrap();
    let none = client.check_watches("/w", WatcherType::Any).await.unwrap_err();
    assert!(none.is(ErrorCode::NoWatcher), "{none}");
    assert_eq!(none.path(), Some("/w"));
    let (_, _, mut data) = client.get_watch("/w").await.unwrap();
    let (_, _, mut child) = client.get_children_watch("/w").await.unwrap();
    let mut persistent = client.add_watch("/w", AddWatchMode::Persistent).await.unwrap();
    let mut recursive = client.add_watch("/w", AddWatchMode::PersistentRecursive).await.unwrap();
    let types = [
        WatcherType::Children,
        WatcherType::Data,
        WatcherType::Any,
        WatcherType::Persistent,
        WatcherType::PersistentRecursive,
    ];
    for kind in types {
        client.check_watches("/w", kind).await.unwrap();
    }
    client.remove_all_watches("/w", WatcherType::Children).await.unwrap();
    let last = child.next().await.unwrap();
    assert_eq!((last.kind, &last.path[..]), (EventKind::ChildWatchRemoved, "/w"));
    assert_eq!(child.next().await, None);
    let gone = client.remove_all_watches("/w", WatcherType::Children).await.unwrap_err();
    assert!(gone.is(ErrorCode::NoWatcher), "{gone}");
    client.create("/w/x", "", CreateMode::Persistent, &open).await.unwrap();
    assert_eq!(persistent.next().await.map(|event| event.kind), Some(EventKind::ChildrenChanged));
    assert_eq!(recursive.next().await.map(|event| event.path), Some("/w/x".to_owned()));
    client.remove_all_watches("/w", WatcherType::Any).await.unwrap();
    assert_eq!(data.next().await.map(|event| event.kind), Some(EventKind::DataWatchRemoved));
    for watch in [&mut persistent, &mut recursive] {
        let last = watch.next().await.map(|event| event.kind);
        assert_eq!(last, Some(EventKind::PersistentWatchRemoved));
        assert_eq!(watch.next().await, None);
    }
    client.set("/w", "", -1).await.unwrap();
    assert!(client.check_watches("/w", WatcherType::Any).await.is_err());
}

/// All paths are relative to the chroot, including cases that ZooKeeper's clients get wrong.
#[tokio::test]
async fn chroot_edge_cases_use_the_correct_paths() {
    let server = server();
    let outside = client(&server).await;
    let open = Acl::open_unsafe();
    for path in ["/zoo", "/zoology"] {
        outside.create(path, "", CreateMode::Persistent, &open).await.unwrap();
    }
    let inside = Client::connect(options(server.address() + "/zoo")).await.unwrap();
    let neighbour = Client::connect(options(server.address() + "/zoology")).await.unwrap();
    // ZOOKEEPER-4565 and ZOOKEEPER-4601: the chroot does not apply to `/zookeeper/config`.
    let config = inside.get("/zookeeper/config").await.unwrap();
    assert_eq!(outside.get("/zookeeper/config").await.unwrap(), config);
    let error = inside.get("/zookeeper").await.unwrap_err();
    assert!(error.is(ErrorCode::NoNode), "{error}");

    let mut root = inside.add_watch("/", AddWatchMode::PersistentRecursive).await.unwrap();
    inside.create("/e", "", CreateMode::Ephemeral, &open).await.unwrap();
    assert_eq!(root.next().await.unwrap().path, "/e");
    inside.set("/", "x", -1).await.unwrap();
    assert_eq!(root.next().await.unwrap().path, "/");
    neighbour.create("/e", "", CreateMode::Ephemeral, &open).await.unwrap();
    assert_eq!(inside.get_ephemerals("/").await.unwrap(), ["/e"]);
    assert_eq!(neighbour.get_ephemerals("/e").await.unwrap(), ["/e"]);
    assert_eq!(inside.get_all_children_number("/").await.unwrap(), 1);
    let ops = vec![
        ReadOp::GetChildren { path: "/".to_owned() },
        ReadOp::GetData { path: "/zoo".to_owned() },
    ];
    let results = inside.multi_read(ops).await.unwrap();
    assert_eq!(results[0], Ok(ReadResult::Children { names: vec!["e".to_owned()] }));
    assert_eq!(results[1].as_ref().unwrap_err().path(), Some("/zoo"));
    inside.check_watches("/", WatcherType::PersistentRecursive).await.unwrap();
    inside.remove_all_watches("/", WatcherType::Any).await.unwrap();
    let last = root.next().await.unwrap();
    assert_eq!((last.kind, &last.path[..]), (EventKind::PersistentWatchRemoved, "/"));
}

/// If the watches do not fit into one request, the client restores them with several requests.
#[tokio::test]
async fn many_watches_are_restored_after_a_reconnection() {
    let server = server();
    let other = client(&server).await;
    let relay = Relay::to(&server.address()).unwrap();
    let client = Client::connect(options(relay.address())).await.unwrap();
    let open = Acl::open_unsafe();
    // The paths fill three batches of 128 KiB.
    let path = |n: usize| format!("/{n}-{}", "x".repeat(990));
    let mut requests = Vec::new();
    for n in 0..390 {
        requests.push(client.exists_watch(&path(n)));
    }
    let mut watches = Vec::new();
    for request in requests {
        watches.push(request.await.unwrap().1);
    }
    let mut persistent = client.add_watch("/persistent", AddWatchMode::Persistent).await.unwrap();
    relay.close();
    other.create(&path(0), "", CreateMode::Persistent, &open).await.unwrap();
    relay.open();
    client.sync("/").await.unwrap();
    assert_eq!(watches[0].next().await.map(|event| event.kind), Some(EventKind::Created));
    other.create("/persistent", "", CreateMode::Persistent, &open).await.unwrap();
    for n in 1..watches.len() {
        drop(other.create(&path(n), "", CreateMode::Persistent, &open));
    }
    for (n, watch) in watches.iter_mut().enumerate().skip(1) {
        assert_eq!(watch.next().await.map(|event| event.path), Some(path(n)));
    }
    assert_eq!(persistent.next().await.map(|event| event.kind), Some(EventKind::Created));
}

/// A watch removal succeeds even if its request is lost with the connection. The client simply does
/// not restore the watch when it reconnects.
#[tokio::test]
async fn remove_all_watches_succeeds_if_the_connection_is_lost() {
    let server = server();
    let relay = Relay::to(&server.address()).unwrap();
    let client = Client::connect(options(relay.address())).await.unwrap();
    let mut persistent = client.add_watch("/", AddWatchMode::Persistent).await.unwrap();
    relay.lose_requests();
    let removal = client.remove_all_watches("/", WatcherType::Any);
    let again = client.remove_all_watches("/", WatcherType::Any);
    relay.lost(1).await;
    relay.cut();
    removal.await.unwrap();
    assert!(again.await.unwrap_err().is(ErrorCode::NoWatcher));
    assert!(persistent.next().await.is_some_and(|event| event.kind.is_removal()));
    let checked = client.check_watches("/", WatcherType::Any).await.unwrap_err();
    assert!(checked.is(ErrorCode::NoWatcher), "{checked}");
}

#[tokio::test]
async fn children_are_listed_in_pages_also_after_a_reconnect() {
    let server = server();
    let relay = Relay::to(&server.address()).unwrap();
    let client = Client::connect(options(relay.address())).await.unwrap();
    for path in ["/p", "/p/c", "/p/a", "/p/d", "/p/b", "/q"] {
        client.create(path, "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    }
    let (names, stat) = client.get_children_after("/p", "", 3).await.unwrap();
    assert_eq!((names.concat().as_str(), stat.num_children), ("abc", 4));
    assert_eq!(client.get_children_after("/p", "bb", 9).await.unwrap().0, ["c", "d"]);
    assert_eq!(client.get_children_after("/", "p", 1).await.unwrap().0, ["q"]);
    assert_eq!(client.get_children_before("/p", "", 2).await.unwrap().0, ["d", "c"]);
    assert!(client.get_children_before("/p", "a", 2).await.unwrap().0.is_empty());
    assert!(client.get_children_after("/x", "", 1).await.unwrap_err().is(ErrorCode::NoNode));
    let closed = [Acl { perms: pinfold_client::Perms::ADMIN, ..Acl::open_unsafe().remove(0) }];
    client.set_acl("/q", &closed, -1).await.unwrap();
    assert!(client.get_children_after("/q", "", 1).await.unwrap_err().is(ErrorCode::NoAuth));
    relay.lose_requests();
    let page = client.get_children_before("/p", "c", 1);
    relay.lost(1).await;
    relay.cut();
    assert_eq!(page.await.unwrap().0, ["b"]);
}

#[tokio::test]
async fn set_data_in_a_multi_updates_the_server_time() {
    let server = server();
    let client = client(&server).await;
    let hour = 3_600_000;
    client.create("/a", "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    server.step_clock(hour);
    let set = MultiOp::SetData { path: "/a".into(), data: None, version: -1 };
    client.multi(vec![set]).await.unwrap();
    assert!(client.server_ms().unwrap() - client.wall_ms() > hour / 2);
}
