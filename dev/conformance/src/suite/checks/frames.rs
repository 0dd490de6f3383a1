//! Checks of the byte layout of frames.

use bytes::{BufMut, Bytes, BytesMut};
use pinfold_proto::{ErrorCode, OpCode, jute};
use pinfold_testkit::wire::{create, delete, encode, handshake, read, set};

use crate::suite::check::{Check, Code, Hex, Outcome, check, ensure, ensure_eq};
use crate::suite::context::Context;

fn any_xid(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    for xid in [0, 1, i32::MAX, i32::MIN, -3, -77] {
        let reply = client.call_as(xid, OpCode::Exists, &read("/"))?;
        ensure_eq("the error code of exists", Code(reply.err), Code(0))?;
    }
    Ok(())
}

fn error_has_no_body(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    for op in [OpCode::GetData, OpCode::Exists, OpCode::GetChildren, OpCode::GetChildren2] {
        let reply = client.call(op, &read(&context.path("/none")))?;
        let actual = (Code(reply.err), reply.body.len());
        ensure_eq(&format!("the error code and length of {op:?}"), actual, (Code(-101), 0))?;
    }
    let reply = client.call(OpCode::SetData, &set(context.root(), "", 9))?;
    let actual = (Code(reply.err), reply.body.len());
    ensure_eq("the error code and length of setData", actual, (Code(-103), 0))
}

fn lengths(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    let reply = client.call(OpCode::Create, &create(&path, "123", 0))?;
    ensure_eq("the length of the create reply", reply.body.len(), 4 + path.len())?;
    let reply = client.call(OpCode::Create2, &create(&context.path("/b"), "123", 0))?;
    ensure_eq("the length of the create2 reply", reply.body.len(), 4 + path.len() + 68)?;
    let reply = client.call(OpCode::GetData, &read(&path))?;
    ensure_eq("the length of the getData reply", reply.body.len(), 4 + 3 + 68)?;
    let reply = client.call(OpCode::Exists, &read(&path))?;
    ensure_eq("the length of the exists reply", reply.body.len(), 68)?;
    let reply = client.call(OpCode::Delete, &delete(&path, -1))?;
    ensure_eq("the length of the delete reply", reply.body.len(), 0)
}

fn event_layout(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/a");
    client.create(&path, "")?;
    client.get(&path, true)?;
    let record = jute::to_bytes(&set(&path, "", -1));
    client.session.send_raw(OpCode::SetData.code(), &record)?;
    let event = client.session.connection.frame()?;
    let reply = client.session.connection.frame()?;
    let mut expected = BytesMut::new();
    expected.put_i32(-1);
    // The event carries the zxid of the change, which is also the zxid of the reply.
    expected.extend_from_slice(reply.get(4..12).unwrap_or_default());
    expected.put_i32(0);
    expected.put_i32(3);
    expected.put_i32(3);
    expected.put_i32(path.len() as i32);
    expected.extend_from_slice(path.as_bytes());
    ensure_eq("the bytes of an event", Hex(&event), Hex(&expected))
}

fn slow_frames(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let body = jute::to_bytes(&read("/"));
    let (xid, frame) = client.session.encode(OpCode::Exists.code(), &body);
    for byte in frame.iter() {
        client.session.connection.send(&[*byte])?;
    }
    ensure_eq("the xid of the reply", client.reply()?.xid, xid)
}

fn largest_frame(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = context.path("/x");
    client.create(&path, "")?;
    // The frame must stay just below the default size limit. We subtract the sizes of the other
    // fields: the header, the path, the data length and the version.
    let data = "x".repeat(0xf_ffff - 8 - (4 + path.len()) - 4 - 4 - 1);
    client.set(&path, &data)?;
    let length = client.get(&path, false)?.0.map(|data| data.len());
    ensure_eq("the length of the data", length, Some(data.len()))
}

fn not_utf8(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let path = Some(Bytes::from_static(b"/\xff\xfe"));
    let reply = client.call(OpCode::Create, &(path, "x", pinfold_proto::Acl::open_unsafe(), 0))?;
    let codes = [ErrorCode::MarshallingError.code(), ErrorCode::BadArguments.code()];
    ensure("the error code is -5 or -8", codes.contains(&reply.err), &Code(reply.err))?;
    ensure_eq("the error code of the next request", client.exists("/", false)?, Code(0))
}

fn close_waits_for_replies(context: &Context) -> Outcome {
    let mut client = context.connect()?;
    let record = jute::to_bytes(&create(&context.path("/n-"), "", 2));
    let mut requests = vec![(OpCode::Create, record); 50];
    requests.push((OpCode::CloseSession, Bytes::new()));
    for xid in client.send_all(requests)? {
        let reply = client.reply()?;
        ensure_eq("the xid and error code", (reply.xid, Code(reply.err)), (xid, Code(0)))?;
    }
    client.expect_closed()
}

fn handshake_sizes(context: &Context) -> Outcome {
    for (read_only, length) in [(None, 36), (Some(false), 37)] {
        let request = pinfold_proto::records::ConnectRequest { read_only, ..handshake(10_000) };
        let mut body = BytesMut::new();
        request.encode(&mut body);
        let mut connection = context.connection()?;
        connection.send_frame(&body)?;
        ensure_eq("the length of the handshake reply", connection.frame()?.len(), length)?;
        // Close the session explicitly. If it expired later, it could disturb a check that counts
        // zxids or sessions.
        connection.send(&encode(1, OpCode::CloseSession.code(), &[]))?;
        connection.frame()?;
    }
    Ok(())
}

pub(super) const CHECKS: &[Check] = &[
    check("1", "the handshake reply has 36 or 37 bytes", handshake_sizes),
    check("9", "closeSession waits for all earlier replies", close_waits_for_replies),
    check("A2", "a reply echoes any xid", any_xid),
    check("A2", "an error reply has no body", error_has_no_body),
    check("A2", "replies have the expected lengths", lengths),
    check("A2", "an event has the expected bytes", event_layout),
    check("A2", "a frame can arrive one byte at a time", slow_frames),
    check("A2", "a frame of 1048574 bytes is accepted", largest_frame),
    check("A2", "a path that is not UTF-8 is rejected", not_utf8),
];
