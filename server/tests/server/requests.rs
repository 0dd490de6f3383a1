//! Edge cases of individual requests. The wire suite in `dev/conformance` covers the common cases.

use bytes::{BufMut, BytesMut};
use pinfold_proto::records::{Create2Response, SetAclRequest};
use pinfold_proto::{Acl, ErrorCode, OpCode, jute};
use pinfold_testkit::Target;
use pinfold_testkit::wire::create_ttl;

#[test]
fn who_am_i_lists_the_address_along_with_the_digest_users() {
    let target = Target::start();
    let mut client = target.connect();
    assert_eq!(client.auth("digest", "joe:secret"), Some(ErrorCode::Ok));
    assert_eq!(client.auth("digest", "ann:secret"), Some(ErrorCode::Ok));
    let mut users = client.who_am_i();
    users.sort();
    let expected = [("digest", "ann"), ("digest", "joe"), ("ip", "127.0.0.1")];
    assert_eq!(users, expected.map(|(scheme, user)| (scheme.to_owned(), user.to_owned())));
}

#[test]
fn set_acl_rejects_the_auth_scheme_from_an_unauthenticated_client() {
    let target = Target::start();
    let request = SetAclRequest { path: target.root.clone(), acl: Acl::creator_all(), version: -1 };
    assert_eq!(target.connect().code(OpCode::SetAcl, &request), ErrorCode::InvalidAcl);
}

#[test]
fn create_ttl_returns_the_sequential_path_and_a_stat() {
    let target = Target::start();
    let mut client = target.connect();
    client.create(&target.path("/first"), "");
    let response: Create2Response =
        client.ask(OpCode::CreateTtl, &create_ttl(&target.path("/t-"), 6, 60_000));
    assert_eq!(response.path, target.path("/t-0000000001"));
    assert_eq!(response.stat.ephemeral_owner, 0);
}

#[test]
fn writes_with_a_null_path_fail_but_consume_a_zxid() {
    let target = Target::start();
    let mut client = target.connect();
    let acl = jute::to_bytes(&Acl::open_unsafe());
    let without_path = |fields: &[&[u8]]| [&[0xff; 4], &fields.concat()[..]].concat();
    let any = &[0xff; 4][..];
    let null = &[0xff; 4][..];
    let plain = &[0; 4][..];
    let writes = [
        (OpCode::Create, without_path(&[null, &acl, plain]), ErrorCode::MarshallingError),
        (OpCode::Create2, without_path(&[null, &acl, plain]), ErrorCode::MarshallingError),
        (OpCode::Create, without_path(&[null, &acl, any]), ErrorCode::BadArguments),
        (OpCode::Delete, without_path(&[any]), ErrorCode::MarshallingError),
        (OpCode::SetData, without_path(&[null, any]), ErrorCode::BadArguments),
        (OpCode::SetAcl, without_path(&[&acl, any]), ErrorCode::BadArguments),
    ];
    let first_zxid = client.call_raw(OpCode::Exists.code(), &without_path(&[plain])).zxid;
    for (count, (op, body, error)) in (1..).zip(writes) {
        let reply = client.call_raw(op.code(), &body);
        assert_eq!((reply.err, reply.body.len()), (error.code(), 0), "{op:?}");
        assert_eq!(reply.zxid, first_zxid + count, "{op:?}");
    }
    let reply = client.call_raw(OpCode::CheckWatches.code(), &without_path(&[&[0, 0, 0, 1]]));
    assert_eq!(reply.err, ErrorCode::NoWatcher.code());
    // `exists` is the only read that validates the path before it looks up the znode.
    assert_eq!(client.exists("/a\0", false), ErrorCode::BadArguments);
}

#[test]
fn frame_length_limit_is_enforced_to_the_byte() {
    let target = Target::start();
    for length in [-1, 0x10_0000, i32::MAX] {
        let mut client = target.connect();
        let mut bytes = BytesMut::new();
        bytes.put_i32(length);
        client.send_bytes(&bytes);
        assert!(client.frame().is_none(), "{length}");
    }
    let mut client = target.connect();
    let largest = "x".repeat(0xf_ffff - 8 - target.root.len() - 2 - 4 - 4 - 4);
    client.create(&target.path("/x"), "");
    client.set(&target.path("/x"), &largest);
    assert_eq!(client.stat(&target.path("/x")).data_length as usize, largest.len());
}
