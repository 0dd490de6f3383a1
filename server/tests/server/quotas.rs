//! Edge cases of quotas. The wire suite in `dev/conformance` covers the common cases.
//!
//! To run these tests against Apache ZooKeeper, start it with `enforceQuota=true`.

use pinfold_proto::records::CreateRequest;
use pinfold_proto::{Acl, ErrorCode, Id, MultiOp, OpCode, Perms};
use pinfold_testkit::wire::{create, delete, set};
use pinfold_testkit::{RawClient, Target};

const QUOTA: &str = "/zookeeper/quota";

/// Creates a znode with 4 bytes of data and the given quota, and returns its path. Like zkCli, this
/// creates the quota's parents first, then the limits, and then the stats.
fn create_with_quota(target: &Target, client: &mut RawClient, limits: &str) -> String {
    let path = target.path("/q");
    client.create(&path, "1234");
    let quota = format!("{QUOTA}{path}");
    client.create(&format!("{QUOTA}{}", target.path("")), "");
    client.create(&quota, "");
    client.create(&format!("{quota}/zookeeper_limits"), limits);
    client.create(&format!("{quota}/zookeeper_stats"), "count=0,bytes=0");
    path
}

fn usage(client: &mut RawClient, path: &str) -> String {
    let (data, _) = client.get(&format!("{QUOTA}{path}/zookeeper_stats"), false);
    String::from_utf8(data.unwrap().to_vec()).unwrap()
}

#[test]
fn usage_updates_change_only_the_data_length_in_the_stat() {
    let target = Target::start();
    let mut client = target.connect();
    let path = create_with_quota(&target, &mut client, "count=100,bytes=1000");
    client.create(&format!("{path}/a"), "1234567");
    client.set(&path, "123");
    assert_eq!(usage(&mut client, &path), "count=2,bytes=10");
    let stat = client.stat(&format!("{QUOTA}{path}/zookeeper_stats"));
    assert_eq!((stat.version, stat.czxid), (0, stat.mzxid));
    assert_eq!(stat.data_length as usize, "count=2,bytes=10".len());
}

#[test]
fn failed_multi_rolls_back_the_usage_of_creates_and_sets() {
    let target = Target::start();
    let mut client = target.connect();
    let path = create_with_quota(&target, &mut client, "count=100,bytes=1000");
    client.multi(vec![
        MultiOp::Create(create(&format!("{path}/a"), "12345", 0)),
        MultiOp::SetData(set(&path, "", -1)),
        MultiOp::Delete(delete(&format!("{path}/none"), -1)),
    ]);
    assert_eq!(usage(&mut client, &path), "count=1,bytes=4");
}

#[test]
fn full_quota_allows_same_size_writes_and_writes_outside_the_subtree() {
    let target = Target::start();
    let mut client = target.connect();
    let limits = "count=1,bytes=1=;byteHardLimit=10;countHardLimit=3";
    let path = create_with_quota(&target, &mut client, limits);
    client.create(&format!("{path}/a"), "123456");
    client.create(&format!("{path}/b"), "");
    assert_eq!(client.code(OpCode::SetData, &set(&path, "4321", -1)), ErrorCode::Ok);
    client.create(&target.path("/free"), "12345678901234567890");
}

#[test]
fn quota_on_the_root_is_rejected() {
    // Apache ZooKeeper accepts the znode and ignores it, so this test needs its own server.
    let server = pinfold_server::Server::start().unwrap();
    let mut client = RawClient::connect(&server.address());
    let limits = create(&format!("{QUOTA}/zookeeper_limits"), "count=5,bytes=-1", 0);
    assert_eq!(client.code(OpCode::Create, &limits), ErrorCode::BadArguments);
    let multi = pinfold_testkit::wire::multi(vec![MultiOp::Create(limits)]);
    let reply = client.call_raw(OpCode::Multi.code(), &multi);
    assert_eq!(reply.code(), Some(ErrorCode::BadArguments));
}

#[test]
fn long_paths_and_acls_are_bounded_by_a_hard_byte_quota() {
    // Apache ZooKeeper does not count them, so this test needs its own server. Without a zoo.cfg,
    // that server enforces hard quotas by default.
    let server = pinfold_server::Server::start().unwrap();
    let mut client = RawClient::connect(&server.address());
    for team in ["/names", "/acls"] {
        client.create(team, "");
        client.create(&format!("{QUOTA}{team}"), "");
        client.create(&format!("{QUOTA}{team}/zookeeper_limits"), "byteHardLimit=1000000");
        client.create(&format!("{QUOTA}{team}/zookeeper_stats"), "");
    }
    let long_name = |team: &str, n: usize| create(&format!("{team}/{n:0>50000}"), "", 0);
    let with_reader = |name: String, user: String| {
        let reader = Acl { perms: Perms::READ, id: Id::new("digest", format!("{user}:hash")) };
        CreateRequest { acl: vec![reader], ..create(&format!("/acls/{name}"), "", 0) }
    };
    let long_acl =
        |name: usize, user: usize| with_reader(name.to_string(), format!("{user:0>50000}"));
    let mut accepted = |requests: Vec<CreateRequest>| {
        for request in &requests {
            client.send(OpCode::Create, request);
        }
        let codes: Vec<_> = requests.iter().map(|_| client.reply().unwrap().code()).collect();
        codes.into_iter().filter(|code| *code != Some(ErrorCode::QuotaExceeded)).count()
    };

    // Pipelined writes count before they are applied, and can count twice just afterwards.
    assert!((9..=19).contains(&accepted((0..60).map(|n| long_name("/names", n)).collect())));
    assert_eq!(accepted((200..260).map(|n| long_acl(n, 0)).collect()), 60, "they share an ACL");
    assert_eq!((0..60).map(|n| accepted(vec![long_acl(n, n)])).sum::<usize>(), 21);
    assert_eq!(accepted(vec![long_acl(100, 0)]), 1, "an ACL that is in use is free");
    let ordinary = |n| {
        let reader = |user| with_reader(String::new(), format!("user-{n}-{user}")).acl;
        let acl = (0..20).flat_map(reader).collect();
        CreateRequest { acl, ..create(&format!("/acls/{n:0>400}"), "", 0) }
    };
    assert_eq!(accepted((0..200).map(ordinary).collect()), 200);
    assert_eq!(accepted((0..30).map(|n| long_name("", n)).collect()), 30, "/ has no quota");
    client.delete("/acls/1");
    assert_eq!(client.code(OpCode::Create, &long_acl(101, 101)), ErrorCode::Ok);
}
