//! Edge cases of watches. The wire suite in `dev/conformance` covers the common cases.

use pinfold_proto::records::{AddWatchRequest, RemoveWatchesRequest, SetWatches};
use pinfold_proto::{ErrorCode, OpCode};
use pinfold_testkit::Target;

const CREATED: i32 = 1;
const DELETED: i32 = 2;
const CHILDREN: i32 = 4;

#[test]
fn create_fires_the_watch_on_the_znode_before_the_watch_on_its_parent() {
    let target = Target::start();
    let mut client = target.connect();
    let path = target.path("/a");
    assert_eq!(client.exists(&path, true), ErrorCode::NoNode);
    assert_eq!(client.watch_children(&target.root), ErrorCode::Ok);
    client.create(&path, "");
    assert_eq!(client.take_events(), [(CREATED, path), (CHILDREN, target.root.clone())]);
}

#[test]
fn persistent_watch_on_a_missing_znode_can_be_removed() {
    let target = Target::start();
    let mut client = target.connect();
    let path = target.path("/p");
    let add = AddWatchRequest { path: path.clone(), mode: 0 };
    assert_eq!(client.code(OpCode::AddWatch, &add), ErrorCode::Ok);
    let remove = RemoveWatchesRequest { path: path.clone(), kind: 4 };
    assert_eq!(client.code(OpCode::RemoveWatches, &remove), ErrorCode::Ok);
    assert_eq!(client.code(OpCode::RemoveWatches, &remove), ErrorCode::NoWatcher);
    // If the watch still existed, its event would arrive before the response to this request.
    client.create(&path, "");
    assert_eq!(client.take_events(), []);
}

#[test]
fn legacy_set_watches_reports_a_missed_deletion() {
    let target = Target::start();
    let mut client = target.connect();
    let path = client.create(&target.path("/gone"), "");
    let relative_zxid = client.stat(&path).czxid;
    client.delete(&path);
    let mut resumed = client.attach(&target.address).unwrap();
    let request = SetWatches { relative_zxid, data: vec![path.clone()], ..SetWatches::default() };
    assert_eq!(resumed.code(OpCode::SetWatches, &request), ErrorCode::Ok);
    assert_eq!(resumed.take_events(), [(DELETED, path)]);
}

#[test]
fn restored_watches_report_only_readable_znodes() {
    use pinfold_proto::records::SetAclRequest;
    use pinfold_proto::{Acl, Id, Perms};

    let target = Target::start();
    let mut owner = target.connect();
    assert_eq!(owner.auth("digest", "owner:secret"), Some(ErrorCode::Ok));
    let [private, public] =
        ["/private", "/public"].map(|name| owner.create(&target.path(name), ""));
    let acl = vec![Acl { perms: Perms::ALL, id: Id::new("auth", "") }];
    let restrict = SetAclRequest { path: private.clone(), acl, version: -1 };
    assert_eq!(owner.code(OpCode::SetAcl, &restrict), ErrorCode::Ok);

    let paths = || vec![private.clone(), public.clone()];
    let request = SetWatches { relative_zxid: 0, data: paths(), exist: paths(), child: paths() };
    for (mut client, expected) in [(target.connect(), [0, 3]), (owner, [3, 3])] {
        assert_eq!(client.code(OpCode::SetWatches, &request), ErrorCode::Ok);
        let events = client.take_events();
        let count = |path| events.iter().filter(|(_, other)| other == path).count();
        assert_eq!([&private, &public].map(count), expected, "{events:?}");
    }
}
