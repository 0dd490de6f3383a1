//! Tests of the admin server's `snapshot` and `restore` commands.

use pinfold_proto::EventType::{NodeChildrenChanged, NodeCreated, NodeDataChanged, NodeDeleted};
use pinfold_proto::records::{ConnectRequest, SetAclRequest, SetWatches2, StatResponse};
use pinfold_proto::{Acl, ErrorCode, EventType, Id, OpCode, Perms};
use pinfold_server::Server;
use pinfold_state::acl::digest_id;
use pinfold_state::zookeeper::password;
use pinfold_testkit::RawClient;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::http::{HttpReply, get, request};
use pinfold_testkit::process::SUPER_DIGEST;
use serde_json::Value;

const RATE_LIMIT: &str = "admin.rateLimiterIntervalInMS";
const SUPER_USER: (&str, &str) = ("Authorization", "digest super:admin");
const ADMIN_SERVER: [(&str, &str); 3] = [
    ("admin.enableServer", "true"),
    ("admin.serverPort", "0"),
    ("DigestAuthenticationProvider.superDigest", SUPER_DIGEST),
];

fn serve(dir: &std::path::Path, settings: &[(&str, &str)]) -> Server {
    let builder = ADMIN_SERVER
        .iter()
        .chain(settings)
        .fold(Server::builder(), |builder, (name, value)| builder.property(name, value).unwrap());
    builder.data_dir(dir).start().unwrap()
}

fn three_servers() -> Ensemble {
    let settings = ADMIN_SERVER.map(|(name, value)| format!("{name}={value}\n")).concat();
    Ensemble::with(3, &format!("{settings}{RATE_LIMIT}=0\npinfold.digestEvery=50\n"))
}

fn snapshot(address: &str) -> HttpReply {
    request(address, "GET", "/commands/snapshot", &[SUPER_USER], b"").unwrap()
}

fn restore(address: &str, image: &[u8]) -> HttpReply {
    request(address, "POST", "/commands/restore", &[SUPER_USER], image).unwrap()
}

#[test]
fn restore_replaces_all_data_and_sessions() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[(RATE_LIMIT, "0")]);
    let address = server.admin_address().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.create("/kept", "first");
    client.create_mode("/mine", 1);
    let saved = snapshot(address);
    assert_eq!(saved.status, 200);
    assert_eq!(saved.header("snapshot_size"), Some(&*saved.body.len().to_string()));
    assert_eq!(saved.header("last_zxid"), Some("0x100000003"));

    client.set("/kept", "second");
    client.create("/later", "");
    let other = RawClient::connect(&server.address());
    let restored = restore(address, &saved.body);
    assert_eq!(restored.status, 200, "{}", restored.text());
    let response: Value = serde_json::from_slice(&restored.body).unwrap();
    let zxid = response["last_zxid"].as_str().unwrap().trim_start_matches("0x").to_owned();
    // The session that existed in the snapshot can be resumed with its password. The newer session
    // is gone.
    let mut client = client.attach(&server.address()).expect("no handshake response");
    assert!(client.session.is_granted());
    assert_eq!(client.stat("/mine").ephemeral_owner, client.id());
    assert!(!other.attach(&server.address()).expect("no handshake response").session.is_granted());
    assert_eq!(client.get("/kept", false).0.unwrap(), "first");
    assert_eq!(client.exists("/later", false), ErrorCode::NoNode);
    let written = client.set("/kept", "third");
    assert!(written.mzxid > i64::from_str_radix(&zxid, 16).unwrap(), "zxids should increase");
    drop(client);
    server.stop().unwrap();
    let server = serve(dir.path(), &[]);
    let mut client = RawClient::connect(&server.address());
    assert_eq!(client.get("/kept", false).0.unwrap(), "third");
    assert_eq!(client.exists("/later", false), ErrorCode::NoNode);
}

#[test]
fn restore_is_replicated_to_every_server() {
    let ensemble = three_servers();
    let follower = (ensemble.leader() + 1) % 3;
    let server = ensemble.servers[follower].as_ref().unwrap();
    let address = server.admin_address().unwrap();
    ensemble.connect(0).create("/kept", "");
    let mut client = ensemble.connect(follower);
    client.call(OpCode::Sync, &"/");
    let saved = snapshot(address);
    client.create("/later", "");
    assert_eq!(restore(address, &saved.body).status, 200);
    for index in 0..3 {
        let mut client = ensemble.connect(index);
        client.call(OpCode::Sync, &"/");
        assert_eq!(client.exists("/kept", false), ErrorCode::Ok, "{index}");
        assert_eq!(client.exists("/later", false), ErrorCode::NoNode, "{index}");
    }
    // Write enough records to make the servers compare their state checksums. A server whose state
    // has diverged would shut down at that point.
    let mut client = ensemble.connect(0);
    for _ in 0..150 {
        client.set("/kept", "");
    }
    assert!((0..3).all(|index| ensemble.connect(index).exists("/", false) == ErrorCode::Ok));
}

/// Resumes the session of `client`, restores `watches` and returns the events that they missed.
fn missed_events(
    client: &RawClient,
    address: &str,
    watches: &SetWatches2,
) -> Vec<(EventType, String)> {
    let mut client = client.attach(address).expect("no handshake response");
    assert_eq!(client.code(OpCode::SetWatches2, watches), ErrorCode::Ok);
    let typed = |(kind, path)| (EventType::from_i32(kind).unwrap(), path);
    client.take_events().into_iter().map(typed).collect()
}

fn paths(paths: &[&str]) -> Vec<String> {
    paths.iter().map(|path| path.to_string()).collect()
}

fn events(events: &[(EventType, &str)]) -> Vec<(EventType, String)> {
    events.iter().map(|(kind, path)| (*kind, path.to_string())).collect()
}

#[test]
fn every_kind_of_watch_fires_for_the_znodes_that_a_restore_changed() {
    let ensemble = three_servers();
    let admin = ensemble.servers[0].as_ref().unwrap().admin_address().unwrap();
    let mut client = ensemble.connect(0);
    for path in ["/a", "/a/changed", "/a/deleted", "/a/same"] {
        client.create(path, "old");
    }
    let saved = snapshot(admin);
    client.delete("/a/deleted");
    client.create("/a/added", "");
    client.create("/a/again", "");
    let relative_zxid = client.set("/a/changed", "new").mzxid;
    let members = client.get("/zookeeper/config", false);
    assert_eq!(restore(admin, &saved.body).status, 200);
    let mut later = ensemble.connect(0);
    assert_eq!(later.get("/zookeeper/config", false), members);
    later.create("/a/again", "");

    let none = SetWatches2 { relative_zxid, ..SetWatches2::default() };
    let one_shot = SetWatches2 {
        data: paths(&["/a", "/a/added", "/a/changed", "/a/same"]),
        exist: paths(&["/a/deleted", "/a/never"]),
        child: paths(&["/a", "/a/changed"]),
        ..none.clone()
    };
    let persistent =
        SetWatches2 { persistent: paths(&["/a", "/a/changed", "/a/same"]), ..none.clone() };
    let recursive =
        SetWatches2 { persistent_recursive: paths(&["/"]), data: paths(&["/a/changed"]), ..none };
    let added = (NodeDeleted, "/a/added");
    let again = "/a/again";
    let changed = (NodeDataChanged, "/a/changed");
    let deleted = (NodeCreated, "/a/deleted");
    let children = (NodeChildrenChanged, "/a");
    for index in 0..3 {
        let missed = |watches| missed_events(&client, &ensemble.address(index), watches);
        // Wait until the server has caught up, because it rejects a client that has seen more.
        ensemble.connect(index);
        assert_eq!(missed(&one_shot), events(&[added, changed, deleted, children]));
        assert_eq!(missed(&persistent), events(&[children, changed]));
        let all = [(NodeDeleted, again), added, (NodeCreated, again), changed, deleted];
        assert_eq!(missed(&recursive), events(&all));
    }
    let current = SetWatches2 { relative_zxid: later.stat(again).czxid, ..recursive };
    assert_eq!(missed_events(&client, &ensemble.address(0), &current), []);
}

#[test]
fn every_watch_fires_if_a_client_has_missed_two_restores() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[(RATE_LIMIT, "0")]);
    let admin = server.admin_address().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.create("/a", "");
    client.create("/a/b", "old");
    let saved = snapshot(admin);
    let relative_zxid = client.set("/a/b", "new").mzxid;
    for _ in 0..2 {
        assert_eq!(restore(admin, &saved.body).status, 200);
    }
    let watches = SetWatches2 {
        relative_zxid,
        child: paths(&["/a"]),
        persistent_recursive: paths(&["/a"]),
        ..SetWatches2::default()
    };
    let expected =
        [(NodeDataChanged, "/a"), (NodeDataChanged, "/a/b"), (NodeChildrenChanged, "/a")];
    assert_eq!(missed_events(&client, &server.address(), &watches), events(&expected));
}

#[test]
fn restore_onto_a_new_server_raises_tokens_and_reopens_no_session() {
    let old_dir = tempfile::tempdir().unwrap();
    let new_dir = tempfile::tempdir().unwrap();
    let old = serve(old_dir.path(), &[]);
    let new = serve(new_dir.path(), &[]);
    let mut client = RawClient::connect(&old.address());
    client.create_mode("/lock", 1);
    let saved = snapshot(old.admin_address().unwrap());
    let highest_token = (0..20).map(|_| client.set("/lock", "").mzxid).max().unwrap();
    assert_eq!(restore(new.admin_address().unwrap(), &saved.body).status, 200);

    let computed = Some(password(client.id()).to_vec().into());
    let guess = ConnectRequest { password: computed, ..client.session.takeover() };
    assert!(!RawClient::open(&new.address(), &guess).unwrap().session.is_granted());
    let mut next = RawClient::connect(&new.address());
    next.create_mode("/lock", 1);
    assert!(next.stat("/lock").czxid > highest_token);
}

#[test]
fn rejected_snapshot_and_restore_requests_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[]);
    let address = server.admin_address().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.create("/kept", "");
    assert_eq!(get(address, "/commands/snapshot").unwrap().status, 401, "should need a login");
    let made_up = [("Authorization", "digest any:body")];
    assert_eq!(request(address, "GET", "/commands/snap", &made_up, b"").unwrap().status, 403);
    let saved = snapshot(address);
    let again = snapshot(address);
    assert_eq!(again.status, 429);
    assert!(again.text().contains("admin.rateLimiterIntervalInMS"), "{}", again.text());
    let mut damaged = saved.body.clone();
    damaged[60] ^= 1;
    for image in [&damaged[..], b"", b"not a snapshot"] {
        let rejected = restore(address, image);
        assert_eq!(rejected.status, 400, "{}", rejected.text());
    }
    let method = request(address, "GET", "/commands/restore", &[SUPER_USER], b"").unwrap();
    assert_eq!((method.status, method.header("allow")), (405, Some("POST")));
    assert_eq!(client.exists("/kept", false), ErrorCode::Ok, "data should be unchanged");
    drop(server);
    let off = [("admin.snapshot.enabled", "false"), ("admin.restore.enabled", "false")];
    let server = serve(dir.path(), &off);
    let address = server.admin_address().unwrap();
    assert_eq!(snapshot(address).status, 503);
    assert_eq!(restore(address, &saved.body).status, 503);
}

#[test]
fn only_the_super_user_downloads_or_replaces_znodes_against_their_acls() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[(RATE_LIMIT, "0")]);
    let admin = server.admin_address().unwrap();
    let set_acl = |path: &str, acl: &[Acl]| {
        let mut client = RawClient::connect(&server.address());
        client.auth("digest", "super:admin");
        let change = SetAclRequest { path: path.into(), acl: acl.to_vec(), version: -1 };
        client.ask::<StatResponse>(OpCode::SetAcl, &change);
    };
    let grant = |perms, scheme: &str, id: &str| Acl { perms, id: Id::new(scheme, id) };
    let ops = |perms| grant(perms, "digest", &digest_id("ops:one"));
    let shop = || grant(Perms::ALL, "digest", &digest_id("shop:two"));
    let everyone = |perms| grant(perms, "world", "anyone");
    let as_ops = |method, command: &str, body: &[u8]| {
        let headers = [("Authorization", "digest ops:one")];
        request(admin, method, &format!("/commands/{command}"), &headers, body).unwrap()
    };
    set_acl("/", &[ops(Perms::ALL), everyone(Perms::ALL)]);
    RawClient::connect(&server.address()).create("/shop", "classified");

    for (acl, expected) in [
        (vec![everyone(Perms::ALL)], (200, 200)),
        (vec![shop(), ops(Perms::ALL)], (200, 200)),
        (vec![everyone(Perms::READ)], (200, 403)),
        (vec![shop(), ops(Perms::ALL & !Perms::DELETE)], (200, 403)),
        (vec![shop(), everyone(Perms::ALL & !Perms::ADMIN)], (403, 403)),
        (vec![grant(Perms::ALL, "ip", "127.0.0.1")], (403, 403)),
        (vec![shop()], (403, 403)),
    ] {
        set_acl("/shop", &acl);
        let saved = snapshot(admin).body;
        let replies = [as_ops("GET", "snapshot", b""), as_ops("POST", "restore", &saved)];
        assert_eq!((replies[0].status, replies[1].status), expected, "{acl:?}");
        for refusal in replies.iter().filter(|reply| reply.status == 403) {
            assert!(refusal.text().contains("super user"), "{}", refusal.text());
        }
    }
    assert_eq!(as_ops("GET", "snapshot?streaming=false", b"").status, 200, "it sends no data");
    assert_eq!(restore(admin, &snapshot(admin).body).status, 200);
}

#[test]
fn restore_expires_lock_holders_and_issues_no_sequence_number_again() {
    let dir = tempfile::tempdir().unwrap();
    let server = serve(dir.path(), &[(RATE_LIMIT, "0")]);
    let address = server.address();
    let admin = server.admin_address().unwrap();
    let [mut releases, mut acquires] = [(); 2].map(|()| RawClient::connect(&address));
    releases.create("/jobs", "");
    releases.create_mode("/released", 1);
    let saved = snapshot(admin);
    let stat = releases.stat("/jobs");
    releases.delete("/released");
    acquires.create_mode("/acquired", 1);
    let mut last = acquires.create_mode("/jobs/n-", 2);
    for _ in 0..2 {
        assert_eq!(restore(admin, &saved.body).status, 200);
        assert!(!acquires.attach(&address).unwrap().session.is_granted());
        let mut client = releases.attach(&address).unwrap();
        assert_eq!(client.exists("/released", false), ErrorCode::NoNode);
        assert_eq!(client.stat("/jobs"), stat);
        let next = client.create_mode("/jobs/n-", 2);
        assert!(next > last, "{next} after {last}");
        last = next;
    }
}
