//! A raw protocol client for tests, with one method per request type.
//!
//! All methods panic on errors. Methods with an `Option` result return `None` if the server closes
//! the connection.

use std::time::Duration;

use bytes::Bytes;
use pinfold_proto::records::{ConnectRequest, ExistsRequest, GetChildrenRequest, WhoAmIResponse};
use pinfold_proto::{ErrorCode, MultiOp, MultiOpResult, OpCode, Stat, WatcherEvent, jute};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::wire::{
    self, Call, Connection, ConnectionError, Reply, Session, delete, handshake, multi,
};

/// The timeout for every wait on the server. The value is generous, so a timeout indicates a real
/// failure.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// A session that panics on errors instead of returning them.
#[derive(Debug)]
pub struct RawClient {
    /// The underlying session, whose methods return errors.
    pub session: Session,
}

/// Opens a connection without sending a handshake.
pub fn connection(address: &str) -> Connection {
    Connection::open(address, PATIENCE).unwrap()
}

/// Sends a four-letter word and returns the reply, which is empty if the server just disconnects.
pub fn ask(address: &str, word: impl AsRef<[u8]>) -> String {
    wire::ask(address, word, PATIENCE).unwrap()
}

/// Maps a closed connection to `None`, and panics on any other error.
fn none_if_closed<T>(result: Result<T, ConnectionError>) -> Option<T> {
    match result {
        Ok(value) => Some(value),
        Err(ConnectionError::Closed) => None,
        Err(error) => panic!("{error}"),
    }
}

impl RawClient {
    /// Opens a new session with a timeout of 10 seconds.
    pub fn connect(address: &str) -> RawClient {
        RawClient::open(address, &handshake(10_000)).expect("the server closed the connection")
    }

    /// Sends the handshake `request`. Returns `None` if the server disconnects without replying.
    pub fn open(address: &str, request: &ConnectRequest) -> Option<RawClient> {
        let session = none_if_closed(Session::open(address, request, PATIENCE))?;
        Some(RawClient { session })
    }

    /// Resumes this session on a new connection to `address`.
    pub fn attach(&self, address: &str) -> Option<RawClient> {
        RawClient::open(address, &self.session.takeover())
    }

    /// Returns the session ID.
    pub fn id(&self) -> i64 {
        self.session.id()
    }

    /// Sends `bytes` without framing them.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.session.connection.send(bytes).unwrap();
    }

    /// Reads the next frame without decoding it.
    pub fn frame(&mut self) -> Option<Bytes> {
        none_if_closed(self.session.connection.frame())
    }

    /// Encodes a request without sending it, and returns its xid and its bytes.
    pub fn encode(&mut self, op: OpCode, record: &impl Serialize) -> (i32, Bytes) {
        self.session.encode(op.code(), &jute::to_bytes(record))
    }

    /// Sends a request and returns its xid.
    pub fn send(&mut self, op: OpCode, record: &impl Serialize) -> i32 {
        self.session.send(op, record).unwrap()
    }

    /// Reads the next reply. Watch events that arrive before the reply are queued.
    pub fn reply(&mut self) -> Option<Reply> {
        none_if_closed(self.session.reply())
    }

    /// Returns the oldest queued watch event, or waits for the next one.
    pub fn event(&mut self) -> WatcherEvent {
        self.session.event().unwrap().1
    }

    /// Sends a request with an arbitrary opcode and body, and returns the reply.
    pub fn call_raw(&mut self, op: i32, body: &[u8]) -> Reply {
        self.session.call_raw(op, body).unwrap()
    }

    /// Sends a request and returns the reply.
    pub fn call(&mut self, op: OpCode, record: &impl Serialize) -> Reply {
        self.session.call(op, record).unwrap()
    }

    /// Sends a request and returns the error code of the reply.
    pub fn code(&mut self, op: OpCode, record: &impl Serialize) -> ErrorCode {
        self.call(op, record).code().unwrap()
    }

    /// Sends a request, asserts that it succeeds, and returns the decoded response.
    pub fn ask<R: DeserializeOwned>(&mut self, op: OpCode, record: &impl Serialize) -> R {
        self.run(&Call::new(op, record))
    }

    fn run<T>(&mut self, call: &Call<T>) -> T {
        let reply = self.call_raw(call.op.code(), &call.body);
        assert_eq!(reply.err, 0, "{:?}: {:?}", call.op, reply.code());
        (call.decode)(&reply).unwrap()
    }

    /// Creates a persistent znode and returns its path.
    pub fn create(&mut self, path: &str, data: &str) -> String {
        self.run(&Call::create(path, data, 0))
    }

    /// Creates an empty znode with ZooKeeper's create `flags` and returns its path.
    pub fn create_mode(&mut self, path: &str, flags: i32) -> String {
        self.run(&Call::create(path, "", flags))
    }

    /// Deletes an existing znode.
    pub fn delete(&mut self, path: &str) {
        assert_eq!(self.code(OpCode::Delete, &delete(path, -1)), ErrorCode::Ok);
    }

    /// Sets the data of an existing znode and returns its new stat.
    pub fn set(&mut self, path: &str, data: &str) -> Stat {
        self.run(&Call::set(path, data))
    }

    /// Returns the data and the stat of an existing znode.
    pub fn get(&mut self, path: &str, watch: bool) -> (Option<Bytes>, Stat) {
        self.run(&Call::get(path, watch))
    }

    /// Returns the stat of an existing znode.
    pub fn stat(&mut self, path: &str) -> Stat {
        self.run(&Call::stat(path))
    }

    /// Sends an `exists` request and returns the error code of the reply.
    pub fn exists(&mut self, path: &str, watch: bool) -> ErrorCode {
        self.code(OpCode::Exists, &ExistsRequest { path: path.into(), watch })
    }

    /// Sets a child watch and returns the error code of the reply.
    pub fn watch_children(&mut self, path: &str) -> ErrorCode {
        self.code(OpCode::GetChildren, &GetChildrenRequest { path: path.into(), watch: true })
    }

    /// Sends a multi and returns the reply and the result of each operation.
    pub fn multi(&mut self, ops: Vec<MultiOp>) -> (Reply, Vec<MultiOpResult>) {
        let reply = self.call_raw(OpCode::Multi.code(), &multi(ops));
        let results = reply.results().unwrap();
        (reply, results)
    }

    /// Adds credentials and returns the error code of the reply, or `None` if the server
    /// disconnects.
    pub fn auth(&mut self, scheme: &str, auth: &str) -> Option<ErrorCode> {
        let reply = none_if_closed(self.session.authenticate(scheme, auth))?;
        assert_eq!(reply.zxid, 0);
        reply.code()
    }

    /// Returns the scheme and user name of each identity of this connection.
    pub fn who_am_i(&mut self) -> Vec<(String, String)> {
        let WhoAmIResponse { client_info } = self.ask(OpCode::WhoAmI, &());
        client_info.into_iter().map(|info| (info.scheme, info.user)).collect()
    }

    /// Removes all queued watch events and returns their types and paths.
    pub fn take_events(&mut self) -> Vec<(i32, String)> {
        self.session.take_events()
    }
}
