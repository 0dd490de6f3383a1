//! Edge cases of quotas. The wire suite in `dev/conformance` covers the common cases.
//!
//! To run these tests against Apache ZooKeeper, start it with `enforceQuota=true`.

use pinfold_proto::{ErrorCode, MultiOp, OpCode};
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
