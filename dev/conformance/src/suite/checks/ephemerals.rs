//! Checks of the znodes that the server deletes automatically: ephemeral, container and TTL znodes.

use std::time::{Duration, Instant};

use pinfold_proto::records::{GetEphemeralsRequest, GetEphemeralsResponse};
use pinfold_proto::{ErrorCode, OpCode, XID_PING, jute};
use pinfold_testkit::wire::{create, handshake};

use crate::suite::check::{Check, CheckError, Code, Outcome, check, ensure, ensure_eq};
use crate::suite::context::{Context, wait_until};

/// ZooKeeper collects container and TTL znodes once a minute by default. This covers two rounds.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(150);

fn deleted_on_close(context: &Context) -> Outcome {
    let (mut owner, mut other) = (context.connect()?, context.connect()?);
    let parent = context.path("/p");
    owner.create(&parent, "")?;
    for _ in 0..3 {
        owner.create_as(&format!("{parent}/e-"), 3)?;
    }
    owner.create(&format!("{parent}/stays"), "")?;
    owner.close()?;
    ensure_eq("the remaining children", other.children(&parent, false)?, ["stays"])?;
    let stat = other.stat(&parent)?;
    ensure_eq("the parent's cversion and numChildren", (stat.cversion, stat.num_children), (7, 1))
}

fn expiry_in_flight(context: &Context) -> Outcome {
    let mut owner = context.open(&handshake(1))?;
    let mut other = context.open(&handshake(i32::MAX))?;
    // The owner sends these requests and then stays silent, without reading the replies.
    let record = jute::to_bytes(&create(&context.path("/e-"), "", 3));
    owner.send_all(vec![(OpCode::Create, record); 200])?;
    let last = context.path("/e-0000000199");
    let timeout = Duration::from_millis(owner.session.granted.timeout_ms as u64);
    wait_until("the last znode exists", timeout, || Ok(other.exists(&last, true)? == Code(0)))?;
    other.session.connection.set_patience(timeout * 5);
    while other.event()? != (2, last.clone()) {}
    ensure_eq("the remaining children", other.children(context.root(), false)?.len(), 0)?;
    owner.disconnect();
    Ok(())
}

fn pings_keep_alive(context: &Context) -> Outcome {
    let mut owner = context.open(&handshake(1))?;
    let path = context.path("/e");
    owner.create_as(&path, 1)?;
    let timeout = Duration::from_millis(owner.session.granted.timeout_ms as u64);
    for _ in 0..6 {
        // In total, this waits for three times the session timeout.
        std::thread::sleep(timeout / 2);
        owner.call_as(XID_PING, OpCode::Ping, &())?;
    }
    ensure_eq("the error code of exists", owner.exists(&path, false)?, Code(0))
}

fn get_ephemerals(context: &Context) -> Outcome {
    let (mut owner, mut other) = (context.connect()?, context.connect()?);
    for name in ["/a", "/ab", "/b"] {
        owner.create_as(&context.path(name), 1)?;
    }
    owner.create(&context.path("/ac"), "")?;
    other.create_as(&context.path("/ad"), 1)?;
    let request = GetEphemeralsRequest { prefix_path: context.path("/a") };
    let response: GetEphemeralsResponse = owner.fetch(OpCode::GetEphemerals, &request)?;
    let mut paths = response.ephemerals;
    paths.sort();
    // The prefix is matched as a string, so `/a` also matches `/ab`.
    ensure_eq("the paths", paths, [context.path("/a"), context.path("/ab")])
}

/// Skips the check unless the user asked to wait for znode collection.
fn require_collection(context: &Context) -> Outcome {
    if context.options.waits_for_collection {
        Ok(())
    } else {
        Err(CheckError::NotEnabled("waiting for znode collection (--collection)".into()))
    }
}

fn containers(context: &Context) -> Outcome {
    require_collection(context)?;
    let mut client = context.open(&handshake(i32::MAX))?;
    let at = |rest: &str| context.path(rest);
    for path in ["/used", "/full", "/new"] {
        client.create_container(&at(path))?;
    }
    client.create(&at("/used/x"), "")?;
    client.create(&at("/full/x"), "")?;
    // The watches come first, because the container can be collected as soon as it is empty.
    client.exists(&at("/used"), true)?;
    client.children(context.root(), true)?;
    client.delete(&at("/used/x"))?;
    wait_until("the emptied container is deleted", COLLECTION_TIMEOUT, || {
        Ok(client.exists(&at("/used"), false)? == Code(-101))
    })?;
    let mut events = client.events();
    events.sort();
    ensure_eq("the events", events, [(2, at("/used")), (4, context.root().to_owned())])?;
    ensure_eq("the remaining children", client.children(context.root(), false)?, ["full", "new"])
}

fn collected_events(context: &Context) -> Outcome {
    require_collection(context)?;
    let (mut client, mut watcher) = (context.connect()?, context.open(&handshake(i32::MAX))?);
    let path = context.path("/c");
    watcher.add_watch(context.root(), 1)?;
    client.create_container(&path)?;
    client.create(&format!("{path}/x"), "")?;
    watcher.all_events()?;
    watcher.exists(&path, true)?;
    client.delete(&format!("{path}/x"))?;
    client.close()?;
    wait_until("the container is deleted", COLLECTION_TIMEOUT, || {
        Ok(watcher.exists(&path, false)? == Code(-101))
    })?;
    let events: Vec<_> = watcher.session.events.iter().map(|(zxid, _)| *zxid).collect();
    let pzxid = watcher.stat(context.root())?.pzxid;
    ensure("an event has the zxid of the delete", events.contains(&pzxid), &(events, pzxid))?;
    ensure("a delete event was received", watcher.events().contains(&(2, path)), &pzxid)
}

fn ttl_nodes(context: &Context) -> Outcome {
    require_collection(context)?;
    let mut client = context.open(&handshake(i32::MAX))?;
    let at = |rest: &str| context.path(rest);
    for path in ["/old", "/full"] {
        client.create_ttl(&at(path), 5, 100)?;
    }
    client.create_ttl(&at("/kept"), 5, 3000)?;
    client.create(&at("/full/x"), "")?;
    client.exists(&at("/old"), true)?;
    let started = Instant::now();
    wait_until("the expired znode is deleted", COLLECTION_TIMEOUT, || {
        client.set(&at("/kept"), "")?;
        let has_waited = started.elapsed() > Duration::from_secs(7);
        Ok(has_waited && client.exists(&at("/old"), false)? == Code(-101))
    })?;
    ensure_eq("the event", client.events(), [(2, at("/old"))])?;
    ensure_eq("the remaining children", client.children(context.root(), false)?, ["full", "kept"])?;
    wait_until("the znode is deleted once updates stop", COLLECTION_TIMEOUT, || {
        Ok(client.exists(&at("/kept"), false)? == Code(-101))
    })
}

fn collection_is_internal(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/c");
    client.create_container(&path)?;
    client.expect(OpCode::DeleteContainer, &path, ErrorCode::Unimplemented)?;
    client.expect_closed()
}

pub(super) const CHECKS: &[Check] = &[
    check("9", "ephemerals are deleted before the closeSession reply", deleted_on_close),
    check("56", "expiry also deletes ephemerals from pipelined creates", expiry_in_flight),
    check("56", "pings keep a session and its ephemerals alive", pings_keep_alive),
    check("57", "a container is deleted after its last child, with events", containers),
    check("58", "a TTL znode is deleted once it is childless and unmodified", ttl_nodes),
    check("57", "clients cannot call deleteContainer", collection_is_internal),
    check("59", "collecting a znode fires the events of a delete", collected_events),
    check("A1", "getEphemerals returns the session's paths with a prefix", get_ephemerals),
];
