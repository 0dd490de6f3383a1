//! Checks of setting, triggering, restoring and removing watches.

use std::collections::BTreeSet;

use pinfold_proto::records::{
    CheckWatchesRequest, GetChildrenRequest, GetDataRequest, RemoveWatchesRequest, SetWatches,
    SetWatches2,
};
use pinfold_proto::{Acl, ErrorCode, OpCode, Perms, XID_SET_WATCHES};
use pinfold_testkit::wire::{create, delete, set};

use crate::suite::check::{Check, Code, Outcome, check, ensure, ensure_eq};
use crate::suite::client::Client;
use crate::suite::context::Context;
use crate::suite::requests::{delete_op, set_op};

const CREATED: i32 = 1;
const DELETED: i32 = 2;
const CHANGED: i32 = 3;
const CHILDREN: i32 = 4;

fn missing_node(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    let get = GetDataRequest { path: path.clone(), watch: true };
    let list = GetChildrenRequest { path: path.clone(), watch: true };
    client.expect(OpCode::GetData, &get, ErrorCode::NoNode)?;
    client.expect(OpCode::GetChildren, &list, ErrorCode::NoNode)?;
    client.create(&path, "")?;
    ensure_eq("the events after failed getData and getChildren", client.all_events()?, [])?;
    client.delete(&path)?;
    ensure_eq(
        "the error code of exists",
        client.exists(&path, true)?,
        Code::of(ErrorCode::NoNode),
    )?;
    client.create(&path, "")?;
    ensure_eq("the events after exists on a missing znode", client.all_events()?, [(CREATED, path)])
}

fn denied_read(context: &Context) -> Outcome {
    let (mut owner, mut other) = (context.connect()?, context.connect()?);
    owner.login("me:pw")?;
    let path = context.path("/a");
    owner.create_with_acl(&path, Acl::creator_all())?;
    let get = GetDataRequest { path: path.clone(), watch: true };
    let list = GetChildrenRequest { path: path.clone(), watch: true };
    other.expect(OpCode::GetData, &get, ErrorCode::NoAuth)?;
    other.expect(OpCode::GetChildren, &list, ErrorCode::NoAuth)?;
    other.expect(OpCode::Exists, &get, ErrorCode::NoAuth)?;
    owner.set_acl(&path, Acl::open_unsafe())?;
    owner.set(&path, "")?;
    owner.create(&format!("{path}/x"), "")?;
    ensure_eq("the events", other.all_events()?, [])
}

fn once(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    client.create(&path, "")?;
    for _ in 0..3 {
        client.get(&path, true)?;
        client.exists(&path, true)?;
    }
    client.set(&path, "1")?;
    ensure_eq("the events of the first change", client.events(), [(CHANGED, path.clone())])?;
    client.set(&path, "2")?;
    ensure_eq("the events of the second change", client.all_events()?, [])
}

fn restored(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let at = |rest: &str| context.path(rest);
    for name in ["/same", "/set", "/gone", "/list", "/calm"] {
        client.create(&at(name), "")?;
    }
    let last_seen = client.stat(&at("/calm"))?.czxid;
    client.set(&at("/set"), "")?;
    client.delete(&at("/gone"))?;
    client.create(&at("/list/c"), "")?;
    client.create(&at("/new"), "")?;
    let mut resumed = context.take_over(&client)?;
    client.disconnect();
    let request = SetWatches2 {
        relative_zxid: last_seen,
        data: vec![at("/same"), at("/set"), at("/gone")],
        exist: vec![at("/new"), at("/later")],
        child: vec![at("/list"), at("/calm"), at("/gone")],
        persistent: vec![at("/same")],
        persistent_recursive: vec![at("/calm")],
    };
    resumed.expect(OpCode::SetWatches2, &request, ErrorCode::Ok)?;
    let zxids: BTreeSet<i64> = resumed.session.events.iter().map(|(zxid, _)| *zxid).collect();
    ensure_eq("the zxids of the events before the reply", zxids, BTreeSet::from([-1]))?;
    let missed: BTreeSet<_> = resumed.events().into_iter().collect();
    let expected = [
        (CHANGED, at("/set")),
        (DELETED, at("/gone")),
        (CREATED, at("/new")),
        (CHILDREN, at("/list")),
    ];
    ensure_eq("the missed events", missed, BTreeSet::from(expected))?;
    resumed.set(&at("/same"), "")?;
    resumed.set(&at("/same"), "")?;
    resumed.create(&at("/later"), "")?;
    let mut received = resumed.all_events()?;
    let expected = [(CHANGED, at("/same")), (CHANGED, at("/same")), (CREATED, at("/later"))];
    ensure_eq("the later events", received, expected)?;
    resumed.create(&at("/calm/c"), "")?;
    received = resumed.all_events()?;
    received.sort();
    ensure_eq(
        "the events for a new child",
        received,
        [(CREATED, at("/calm/c")), (CHILDREN, at("/calm"))],
    )
}

fn restored_v1(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    client.create(&path, "")?;
    let last_seen = client.stat(&path)?.czxid;
    client.set(&path, "")?;
    let request =
        SetWatches { relative_zxid: last_seen, data: vec![path.clone()], ..SetWatches::default() };
    let reply = client.call_as(XID_SET_WATCHES, OpCode::SetWatches, &request)?;
    ensure_eq("the error code and length", (Code(reply.err), reply.body.len()), (Code(0), 0))?;
    ensure_eq("the events before the reply", client.events(), [(CHANGED, path)])
}

fn restored_with_acl(context: &Context) -> Outcome {
    let (mut owner, mut other) = (context.connect()?, context.connect()?);
    owner.login("me:pw")?;
    let at = |rest: &str| context.path(rest);
    for name in ["/set", "/list", "/gone"] {
        owner.create_with_acl(&at(name), Acl::creator_all())?;
    }
    let last_seen = owner.stat(&at("/gone"))?.czxid;
    owner.set(&at("/set"), "")?;
    owner.create(&at("/list/c"), "")?;
    owner.create_with_acl(&at("/new"), Acl::creator_all())?;
    owner.delete(&at("/gone"))?;

    let request = SetWatches {
        relative_zxid: last_seen,
        data: vec![at("/set"), at("/gone")],
        exist: vec![at("/new")],
        child: vec![at("/list")],
    };
    other.expect(OpCode::SetWatches, &request, ErrorCode::Ok)?;
    // A deleted znode has no ACL any more.
    ensure_eq("the events without READ", other.all_events()?, [(DELETED, at("/gone"))])?;

    // The hidden events have consumed their watches, as they do on a connected client.
    other.login("me:pw")?;
    owner.set(&at("/set"), "")?;
    owner.create(&at("/list/d"), "")?;
    ensure_eq("the events of later changes", other.all_events()?, [])?;

    other.expect(OpCode::SetWatches, &request, ErrorCode::Ok)?;
    let mut missed = other.all_events()?;
    missed.sort();
    let expected = [
        (CREATED, at("/new")),
        (DELETED, at("/gone")),
        (CHANGED, at("/set")),
        (CHILDREN, at("/list")),
    ];
    ensure_eq("the events with READ", missed, expected)
}

fn expect_watch(
    client: &mut Client,
    op: OpCode,
    path: &str,
    kind: i32,
    expected: ErrorCode,
) -> Outcome {
    let path = path.to_owned();
    match op {
        OpCode::CheckWatches => client.expect(op, &CheckWatchesRequest { path, kind }, expected),
        _ => client.expect(op, &RemoveWatchesRequest { path, kind }, expected),
    }
}

fn removed(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/w");
    let (none, ok) = (ErrorCode::NoWatcher, ErrorCode::Ok);
    client.create(&path, "")?;
    client.get(&path, true)?;
    client.add_watch(&path, 0)?;
    for (kind, expected) in [(1, none), (2, ok), (3, ok), (4, ok), (5, none)] {
        expect_watch(&mut client, OpCode::CheckWatches, &path, kind, expected)?;
    }
    expect_watch(&mut client, OpCode::RemoveWatches, &path, 1, none)?;
    expect_watch(&mut client, OpCode::RemoveWatches, &path, 5, none)?;
    expect_watch(&mut client, OpCode::RemoveWatches, &path, 3, ok)?;
    expect_watch(&mut client, OpCode::CheckWatches, &path, 3, none)?;
    client.set(&path, "")?;
    ensure_eq("the events", client.all_events()?, [])
}

fn removed_by_kind(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/w");
    client.create(&path, "")?;
    client.children(&path, true)?;
    client.get(&path, true)?;
    client.add_watch(&path, 0)?;
    expect_watch(&mut client, OpCode::RemoveWatches, &path, 1, ErrorCode::Ok)?;
    expect_watch(&mut client, OpCode::RemoveWatches, &path, 1, ErrorCode::NoWatcher)?;
    client.create(&format!("{path}/x"), "")?;
    ensure_eq("the persistent watch's event", client.events(), [(CHILDREN, path.clone())])?;
    expect_watch(&mut client, OpCode::RemoveWatches, &path, 4, ErrorCode::Ok)?;
    client.create(&format!("{path}/y"), "")?;
    client.set(&path, "")?;
    ensure_eq("the one-shot watch's event", client.all_events()?, [(CHANGED, path)])
}

fn unknown_modes(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    for mode in [-1, 2, 99] {
        let request = pinfold_proto::records::AddWatchRequest { path: context.root().into(), mode };
        client.expect(OpCode::AddWatch, &request, ErrorCode::MarshallingError)?;
    }
    Ok(())
}

fn persistent(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let at = |rest: &str| context.path(rest);
    client.add_watch(&at("/p"), 0)?;
    for _ in 0..2 {
        client.create(&at("/p"), "")?;
        client.create(&at("/p/c"), "")?;
        client.set(&at("/p/c"), "")?;
        client.set(&at("/p"), "")?;
        client.delete(&at("/p/c"))?;
        client.delete(&at("/p"))?;
        let kinds = [CREATED, CHILDREN, CHANGED, CHILDREN, DELETED];
        ensure_eq("the events", client.events(), kinds.map(|kind| (kind, at("/p"))))?;
    }
    Ok(())
}

fn recursive(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let at = |rest: &str| context.path(rest);
    client.add_watch(&at("/r"), 1)?;
    client.create(&at("/r"), "")?;
    client.create(&at("/r/a"), "")?;
    client.create(&at("/r/a/b"), "")?;
    client.create(&at("/rr"), "")?;
    client.set(&at("/r/a/b"), "")?;
    client.set_acl(&at("/r/a/b"), Acl::open_unsafe())?;
    client.delete(&at("/r/a/b"))?;
    let expected = [
        (CREATED, at("/r")),
        (CREATED, at("/r/a")),
        (CREATED, at("/r/a/b")),
        (CHANGED, at("/r/a/b")),
        (DELETED, at("/r/a/b")),
    ];
    ensure_eq("the events", client.all_events()?, expected)
}

fn recursive_on_root(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    client.add_watch("/", 1)?;
    let path = context.path("/a");
    client.create(&path, "")?;
    let received = client.all_events()?;
    // This watch also receives events from other checks that run concurrently.
    ensure("the create fires an event", received.contains(&(CREATED, path)), &received)?;
    ensure("no child event is fired", received.iter().all(|(kind, _)| *kind != CHILDREN), &received)
}

fn filtered(context: &Context) -> Outcome {
    let (mut owner, mut other) = (context.connect()?, context.connect()?);
    owner.login("me:pw")?;
    let path = context.path("/s");
    other.add_watch(context.root(), 1)?;
    owner.create_with_acl(&path, Acl::creator_all())?;
    owner.set(&path, "")?;
    let acl = vec![Acl::new(Perms::READ, "world", "anyone"), Acl::new(31, "auth", "")];
    owner.set_acl(&path, acl)?;
    owner.set(&path, "")?;
    ensure_eq("the events before and after READ is granted", other.all_events()?, [(CHANGED, path)])
}

fn failures(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    client.create(&path, "")?;
    client.get(&path, true)?;
    client.children(&path, true)?;
    client.add_watch(context.root(), 1)?;
    client.expect(OpCode::SetData, &set(&path, "", 9), ErrorCode::BadVersion)?;
    client.expect(OpCode::Create, &create(&path, "", 0), ErrorCode::NodeExists)?;
    client.expect(OpCode::Delete, &delete(&path, 9), ErrorCode::BadVersion)?;
    client.multi(vec![set_op(&path, "", -1), delete_op(&context.path("/none"))])?;
    client.set_acl(&path, Acl::open_unsafe())?;
    ensure_eq("the events of failed writes and setACL", client.all_events()?, [])
}

fn other_connection(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    client.create(&path, "")?;
    client.get(&path, true)?;
    client.add_watch(&path, 0)?;
    let mut resumed = context.take_over(&client)?;
    client.disconnect();
    expect_watch(&mut resumed, OpCode::CheckWatches, &path, 3, ErrorCode::NoWatcher)?;
    resumed.set(&path, "")?;
    ensure_eq("the events from the old connection's watches", resumed.all_events()?, [])
}

pub(super) const CHECKS: &[Check] = &[
    check("48", "only exists sets a watch on a missing znode", missing_node),
    check("48", "a read that fails with NO_AUTH sets no watch", denied_read),
    check("49", "a one-shot watch fires once, even if it was set repeatedly", once),
    check("50", "setWatches2 sends missed events before its reply", restored),
    check("50", "setWatches from older clients sends missed events", restored_v1),
    check("51", "watches are checked and removed by type", removed),
    check("51", "removing one type of watch keeps the others", removed_by_kind),
    check("52", "addWatch accepts a missing znode and fires repeatedly", persistent),
    check("52", "addWatch with an unknown mode fails with -5", unknown_modes),
    check("53", "a recursive watch reports descendants, but not child events", recursive),
    check("53", "a recursive watch works on the root", recursive_on_root),
    check("54", "a client without READ receives no events", filtered),
    check("54", "setWatches sends no missed events to a client without READ", restored_with_acl),
    check("55", "watches are removed with their connection", other_connection),
    check("A5", "failed writes and setACL fire no events", failures),
];
