//! A raw session with one method for each request type. The methods report an unexpected reply as a
//! failure of the check.

use std::fmt::Debug;
use std::time::Duration;

use bytes::Bytes;
use pinfold_proto::records::{
    AddWatchRequest, CreateResponse, ExistsRequest, GetChildrenRequest, GetChildrenResponse,
    SetAclRequest, StatResponse,
};
use pinfold_proto::{Acl, ErrorCode, MultiOp, MultiOpResult, OpCode, Stat, XID_AUTH, jute};
use pinfold_testkit::wire::{self, Call, ConnectionError, Reply, Session};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::check::{CheckError, Code, Hex, Outcome, ensure_eq, mismatch};
use super::requests::create_with_acl;
use super::transcript::Transcript;

type Result<T> = std::result::Result<T, CheckError>;

/// A session that records its messages in the check's transcript.
///
/// Dropping the client closes the session, so that it cannot expire during another check.
pub(super) struct Client {
    pub(super) session: Session,
    transcript: Transcript,
    close_on_drop: bool,
}

impl Drop for Client {
    fn drop(&mut self) {
        if !self.close_on_drop || !self.session.is_granted() {
            return;
        }
        self.session.connection.set_patience(Duration::from_secs(2));
        // We ignore errors, because the check has already finished. If the close request fails, the
        // session expires instead.
        if self.session.send_raw(OpCode::CloseSession.code(), &[]).is_ok() {
            while self.session.connection.frame().is_ok() {}
        }
    }
}

impl Client {
    pub(super) fn new(session: Session, transcript: Transcript) -> Client {
        Client { session, transcript, close_on_drop: true }
    }

    /// Drops the connection without closing the session, so that another client can resume it.
    pub(super) fn disconnect(mut self) {
        self.close_on_drop = false;
    }

    /// Waits for the next reply.
    pub(super) fn reply(&mut self) -> Result<Reply> {
        let reply = self.session.reply()?;
        self.transcript.received_reply(&reply);
        Ok(reply)
    }

    /// Sends all `requests` in one write without waiting for replies, and returns their xids.
    pub(super) fn send_all(
        &mut self,
        requests: impl IntoIterator<Item = (OpCode, Bytes)>,
    ) -> Result<Vec<i32>> {
        Ok(self.session.send_all(requests)?)
    }

    pub(super) fn call(&mut self, op: OpCode, record: &impl Serialize) -> Result<Reply> {
        self.call_raw(op.code(), &jute::to_bytes(record))
    }

    pub(super) fn call_raw(&mut self, op: i32, body: &[u8]) -> Result<Reply> {
        let (xid, frame) = self.session.encode(op, body);
        self.exchange(xid, op, &frame)
    }

    /// Like [`Client::call`], but uses `xid` instead of the session's next xid.
    pub(super) fn call_as(&mut self, xid: i32, op: OpCode, body: &impl Serialize) -> Result<Reply> {
        self.exchange(xid, op.code(), &wire::encode(xid, op.code(), &jute::to_bytes(body)))
    }

    /// Sends `frame` and checks that the next reply carries `xid`.
    fn exchange(&mut self, xid: i32, op: i32, frame: &[u8]) -> Result<Reply> {
        let name = OpCode::from_i32(op).map_or(op.to_string(), |op| format!("{op:?}"));
        self.transcript.sent(&name, frame);
        self.session.connection.send(frame)?;
        let reply = self.reply()?;
        ensure_eq("the xid of the reply", reply.xid, xid)?;
        Ok(reply)
    }

    /// Sends a request and checks that the reply has the error code `expected`.
    pub(super) fn expect(
        &mut self,
        op: OpCode,
        record: &(impl Serialize + Debug),
        expected: ErrorCode,
    ) -> Outcome {
        let actual = Code(self.call(op, record)?.err);
        ensure_eq(&format!("the error code of {op:?} {record:?}"), actual, Code::of(expected))
    }

    /// Sends a request that must succeed, and decodes the body of the reply.
    pub(super) fn fetch<T: DeserializeOwned>(
        &mut self,
        op: OpCode,
        body: &impl Serialize,
    ) -> Result<T> {
        self.run(&Call::new(op, body))
    }

    fn run<T>(&mut self, call: &Call<T>) -> Result<T> {
        decode_with(call.op, &self.call_raw(call.op.code(), &call.body)?, call.decode)
    }

    pub(super) fn create(&mut self, path: &str, data: &str) -> Result<String> {
        self.run(&Call::create(path, data, 0))
    }

    /// Creates an empty znode with the given create flags, and returns its path.
    pub(super) fn create_as(&mut self, path: &str, flags: i32) -> Result<String> {
        self.run(&Call::create(path, "", flags))
    }

    pub(super) fn create_with_acl(&mut self, path: &str, acl: Vec<Acl>) -> Outcome {
        self.fetch::<CreateResponse>(OpCode::Create, &create_with_acl(path, acl)).map(drop)
    }

    pub(super) fn create_container(&mut self, path: &str) -> Outcome {
        self.expect(OpCode::CreateContainer, &wire::create(path, "", 4), ErrorCode::Ok)
    }

    /// Creates a TTL znode, or skips the check if the server has TTL znodes disabled.
    pub(super) fn create_ttl(&mut self, path: &str, flags: i32, ttl_ms: i64) -> Outcome {
        let code = self.call(OpCode::CreateTtl, &wire::create_ttl(path, flags, ttl_ms))?.err;
        require_ttl_support(code)?;
        ensure_eq("the error code of createTTL", Code(code), Code(0))
    }

    pub(super) fn delete(&mut self, path: &str) -> Outcome {
        self.expect(OpCode::Delete, &wire::delete(path, -1), ErrorCode::Ok)
    }

    pub(super) fn set(&mut self, path: &str, data: &str) -> Result<Stat> {
        self.run(&Call::set(path, data))
    }

    pub(super) fn set_acl(&mut self, path: &str, acl: Vec<Acl>) -> Result<Stat> {
        let request = SetAclRequest { path: path.into(), acl, version: -1 };
        Ok(self.fetch::<StatResponse>(OpCode::SetAcl, &request)?.stat)
    }

    pub(super) fn get(&mut self, path: &str, watch: bool) -> Result<(Option<Bytes>, Stat)> {
        self.run(&Call::get(path, watch))
    }

    pub(super) fn stat(&mut self, path: &str) -> Result<Stat> {
        self.run(&Call::stat(path))
    }

    /// Sends an `exists` request and returns the error code of the reply.
    pub(super) fn exists(&mut self, path: &str, watch: bool) -> Result<Code> {
        Ok(Code(self.call(OpCode::Exists, &ExistsRequest { path: path.into(), watch })?.err))
    }

    /// Returns the names of the children. They are sorted, because the protocol defines no order.
    pub(super) fn children(&mut self, path: &str, watch: bool) -> Result<Vec<String>> {
        let request = GetChildrenRequest { path: path.into(), watch };
        let mut names = self.fetch::<GetChildrenResponse>(OpCode::GetChildren, &request)?.children;
        names.sort();
        Ok(names)
    }

    /// Adds a persistent watch. The watch is recursive if `mode` is 1.
    pub(super) fn add_watch(&mut self, path: &str, mode: i32) -> Outcome {
        let reply = self.call(OpCode::AddWatch, &AddWatchRequest { path: path.into(), mode })?;
        ensure_eq("the error code of addWatch", Code(reply.err), Code(0))?;
        ensure_eq("the body of the addWatch reply", Hex(&reply.body), Hex(&[0; 4]))
    }

    pub(super) fn multi(&mut self, ops: Vec<MultiOp>) -> Result<(Reply, Vec<MultiOpResult>)> {
        self.multi_as(OpCode::Multi, ops)
    }

    pub(super) fn multi_as(
        &mut self,
        op: OpCode,
        ops: Vec<MultiOp>,
    ) -> Result<(Reply, Vec<MultiOpResult>)> {
        let reply = self.call_raw(op.code(), &wire::multi(ops))?;
        ensure_eq("the error code in the reply header", Code(reply.err), Code(0))?;
        let results =
            reply.results().map_err(|e| mismatch("the reply", "a list of results", &e))?;
        Ok((reply, results))
    }

    /// Sends credentials and returns the error code of the reply.
    pub(super) fn auth(&mut self, scheme: &str, secret: &str) -> Result<Code> {
        let reply = self.call_as(XID_AUTH, OpCode::Auth, &wire::credentials(scheme, secret))?;
        ensure_eq("the zxid of the auth reply", reply.zxid, 0)?;
        Ok(Code(reply.err))
    }

    /// Sends the digest credentials `user:password` and checks that the server accepts them.
    pub(super) fn login(&mut self, credentials: &str) -> Outcome {
        ensure_eq("the error code of auth", self.auth("digest", credentials)?, Code(0))
    }

    /// Removes and returns the type and path of each event that has been received so far.
    pub(super) fn events(&mut self) -> Vec<(i32, String)> {
        self.session.take_events()
    }

    /// Like [`Client::events`], but first makes a round trip to receive any events in flight.
    pub(super) fn all_events(&mut self) -> Result<Vec<(i32, String)>> {
        self.exists("/", false)?;
        Ok(self.events())
    }

    /// Waits for the next event and returns its type and path.
    pub(super) fn event(&mut self) -> Result<(i32, String)> {
        let (_, event) = self.session.event()?;
        Ok((event.kind, event.path))
    }

    /// Closes the session and checks that the server then closes the connection.
    pub(super) fn close(mut self) -> Outcome {
        let reply = self.call_raw(OpCode::CloseSession.code(), &[])?;
        ensure_eq("the closeSession reply", (Code(reply.err), reply.body.len()), (Code(0), 0))?;
        self.expect_closed()
    }

    /// Checks that the server closes the connection without sending another frame.
    pub(super) fn expect_closed(&mut self) -> Outcome {
        self.close_on_drop = false;
        match self.session.connection.frame() {
            Err(ConnectionError::Closed) => Ok(()),
            Err(other) => Err(mismatch("the connection", "closed", &other.to_string())),
            Ok(frame) => {
                self.transcript.received("unexpected frame", &frame);
                Err(mismatch("the connection", "closed", &format!("{:?}", Hex(&frame))))
            }
        }
    }
}

/// Checks that the reply to `op` reports success, and decodes its body.
pub(super) fn decode<T: DeserializeOwned>(op: OpCode, reply: &Reply) -> Result<T> {
    decode_with(op, reply, Reply::record)
}

fn decode_with<T>(
    op: OpCode,
    reply: &Reply,
    decoder: fn(&Reply) -> std::result::Result<T, String>,
) -> Result<T> {
    ensure_eq(&format!("the error code of {op:?}"), Code(reply.err), Code(0))?;
    decoder(reply)
        .map_err(|error| mismatch("the reply body", &format!("a {op:?} response"), &error))
}

/// Skips the check if `code` is the error that a server returns when TTL znodes are disabled.
pub(super) fn require_ttl_support(code: i32) -> Outcome {
    if code == ErrorCode::Unimplemented.code() {
        Err(CheckError::NotEnabled("TTL znodes (extendedTypesEnabled=true)".into()))
    } else {
        Ok(())
    }
}
