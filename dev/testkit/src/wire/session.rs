//! A session that assigns xids to requests and separates replies from watch events.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use pinfold_proto::records::{
    ConnectRequest, ConnectResponse, GetChildrenResponse, ReplyHeader, RequestHeader,
};
use pinfold_proto::{
    ErrorCode, MultiOpResult, MultiResponse, OpCode, WatcherEvent, XID_AUTH, XID_NOTIFICATION,
    frame, jute,
};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Connection, ConnectionError, credentials, delete, handshake, read};

/// A reply from the server, with its header decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The xid of the request that this reply belongs to.
    pub xid: i32,
    /// The server's last zxid.
    pub zxid: i64,
    /// The ZooKeeper error code, or 0 on success.
    pub err: i32,
    /// The bytes after the header. The body is empty for most errors.
    pub body: Bytes,
}

impl Reply {
    /// Returns the error code, or `None` if ZooKeeper does not define the code.
    pub fn code(&self) -> Option<ErrorCode> {
        ErrorCode::from_i32(self.err)
    }

    /// Decodes the body as a `T`.
    ///
    /// # Errors
    /// Returns a description of the problem if the body is not a valid `T`.
    pub fn record<T: DeserializeOwned>(&self) -> Result<T, String> {
        jute::from_bytes(&self.body).map_err(|error| format!("{error} in {:02x?}", &self.body[..]))
    }

    /// Decodes the body as the results of a multi.
    ///
    /// # Errors
    /// Returns a description of the problem if the body is not a valid multi response.
    pub fn results(&self) -> Result<Vec<MultiOpResult>, String> {
        let response = MultiResponse::decode(&self.body);
        response.map(|response| response.results).map_err(|error| error.to_string())
    }
}

/// A session on one connection. Dropping this value does not close the session. The server expires
/// the session after its timeout.
#[derive(Debug)]
pub struct Session {
    /// The underlying connection.
    pub connection: Connection,
    /// The server's response to the handshake.
    pub granted: ConnectResponse,
    /// The queued watch events in order of arrival, each with the zxid from its header. Callers may
    /// remove events from the queue.
    pub events: VecDeque<(i64, WatcherEvent)>,
    next_xid: i32,
}

impl Session {
    /// Connects to `address` and sends the handshake `request`.
    ///
    /// # Errors
    /// Returns an error if the server is unreachable or disconnects without responding. A response
    /// that refuses the session is not an error; check [`Session::is_granted`].
    pub fn open(
        address: &str,
        request: &ConnectRequest,
        timeout: Duration,
    ) -> Result<Session, ConnectionError> {
        Session::over(Connection::open(address, timeout)?, request)
    }

    /// Sends the handshake `request` on an unused connection.
    ///
    /// # Errors
    /// Returns an error if the server does not send a valid response.
    pub fn over(
        mut connection: Connection,
        request: &ConnectRequest,
    ) -> Result<Session, ConnectionError> {
        let mut body = BytesMut::new();
        request.encode(&mut body);
        connection.send_frame(&body)?;
        let response = connection.frame()?;
        let granted = ConnectResponse::decode(&response).map_err(|error| {
            ConnectionError::Broken(format!("invalid handshake response: {error}"))
        })?;
        Ok(Session { connection, granted, events: VecDeque::new(), next_xid: 1 })
    }

    /// Returns the handshake that resumes this session on another connection.
    pub fn takeover(&self) -> ConnectRequest {
        ConnectRequest {
            session_id: self.granted.session_id,
            password: self.granted.password.clone(),
            ..handshake(self.granted.timeout_ms)
        }
    }

    /// Returns `false` if the server's handshake response refused the session.
    pub fn is_granted(&self) -> bool {
        self.granted.session_id != 0 && self.granted.timeout_ms > 0
    }

    /// Returns the session ID.
    pub fn id(&self) -> i64 {
        self.granted.session_id
    }

    /// Encodes a request without sending it, and returns its xid and its bytes.
    ///
    /// The caller can then send the request in parts or together with other requests.
    pub fn encode(&mut self, op: i32, body: &[u8]) -> (i32, Bytes) {
        let xid = self.next_xid;
        self.next_xid += 1;
        (xid, encode(xid, op, body))
    }

    /// Sends a request and returns its xid.
    ///
    /// # Errors
    /// Returns an error if [`Connection::send`] fails.
    pub fn send(&mut self, op: OpCode, record: &impl Serialize) -> Result<i32, ConnectionError> {
        self.send_raw(op.code(), &jute::to_bytes(record))
    }

    /// Sends a request with an arbitrary opcode and body, and returns its xid.
    ///
    /// # Errors
    /// Returns an error if [`Connection::send`] fails.
    pub fn send_raw(&mut self, op: i32, body: &[u8]) -> Result<i32, ConnectionError> {
        let (xid, bytes) = self.encode(op, body);
        self.connection.send(&bytes)?;
        Ok(xid)
    }

    /// Sends all `requests` in one write without waiting for replies, and returns their xids.
    ///
    /// # Errors
    /// Returns an error if [`Connection::send`] fails.
    pub fn send_all(
        &mut self,
        requests: impl IntoIterator<Item = (OpCode, Bytes)>,
    ) -> Result<Vec<i32>, ConnectionError> {
        let encode = |(op, body): (OpCode, Bytes)| self.encode(op.code(), &body);
        let (xids, frames): (Vec<i32>, Vec<Bytes>) = requests.into_iter().map(encode).unzip();
        self.connection.send(&frames.concat())?;
        Ok(xids)
    }

    /// Reads the next reply. Watch events that arrive first are queued in [`Session::events`].
    ///
    /// # Errors
    /// Returns an error if no valid frame arrives.
    pub fn reply(&mut self) -> Result<Reply, ConnectionError> {
        loop {
            let frame = self.connection.frame()?;
            if let Some(reply) = self.dispatch(&frame)? {
                return Ok(reply);
            }
        }
    }

    /// Sends a request and waits for its reply.
    ///
    /// # Errors
    /// Returns an error if the connection fails or the next reply belongs to a different request.
    pub fn call(&mut self, op: OpCode, record: &impl Serialize) -> Result<Reply, ConnectionError> {
        self.call_raw(op.code(), &jute::to_bytes(record))
    }

    /// Sends a request with an arbitrary opcode and body, and waits for its reply.
    ///
    /// # Errors
    /// Fails in the same cases as [`Session::call`].
    pub fn call_raw(&mut self, op: i32, body: &[u8]) -> Result<Reply, ConnectionError> {
        let xid = self.send_raw(op, body)?;
        self.reply_to(xid)
    }

    /// Adds credentials to the session and waits for the reply.
    ///
    /// # Errors
    /// Fails in the same cases as [`Session::call`].
    pub fn authenticate(&mut self, scheme: &str, auth: &str) -> Result<Reply, ConnectionError> {
        let packet = jute::to_bytes(&credentials(scheme, auth));
        self.connection.send(&encode(XID_AUTH, OpCode::Auth.code(), &packet))?;
        self.reply_to(XID_AUTH)
    }

    /// Deletes a znode and its descendants. Skips any znode that the session has no permission to
    /// delete.
    ///
    /// # Errors
    /// Fails in the same cases as [`Session::call`].
    pub fn delete_recursive(&mut self, path: &str) -> Result<(), ConnectionError> {
        self.delete_below(path, 0)
    }

    /// Returns the oldest queued watch event, or waits for the next one.
    ///
    /// # Errors
    /// Returns an error if the connection fails or a reply arrives instead of an event.
    pub fn event(&mut self) -> Result<(i64, WatcherEvent), ConnectionError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let frame = self.connection.frame()?;
            if let Some(reply) = self.dispatch(&frame)? {
                let message = format!("expected a watch event, but received {reply:?}");
                return Err(ConnectionError::Broken(message));
            }
        }
    }

    /// Removes all queued watch events and returns their types and paths.
    pub fn take_events(&mut self) -> Vec<(i32, String)> {
        self.events.drain(..).map(|(_, event)| (event.kind, event.path)).collect()
    }

    fn delete_below(&mut self, path: &str, depth: usize) -> Result<(), ConnectionError> {
        let listed = self.call(OpCode::GetChildren, &read(path))?;
        let children = listed.record::<GetChildrenResponse>();
        // Limit the depth, in case a faulty server lists a znode as its own child.
        if listed.err == 0 && depth < 16 {
            for name in children.map(|record| record.children).unwrap_or_default() {
                self.delete_below(&format!("{path}/{name}"), depth + 1)?;
            }
        }
        self.call(OpCode::Delete, &delete(path, -1)).map(drop)
    }

    fn reply_to(&mut self, xid: i32) -> Result<Reply, ConnectionError> {
        let reply = self.reply()?;
        if reply.xid == xid {
            Ok(reply)
        } else {
            let message =
                format!("expected the reply to xid {xid}, but received xid {}", reply.xid);
            Err(ConnectionError::Broken(message))
        }
    }

    /// Decodes a frame as a reply. If the frame is a watch event, this method queues the event and
    /// returns `None`.
    fn dispatch(&mut self, frame: &Bytes) -> Result<Option<Reply>, ConnectionError> {
        let broken = |error| ConnectionError::Broken(format!("{error} in {:02x?}", &frame[..]));
        let (header, rest) = jute::from_bytes_prefix::<ReplyHeader>(frame).map_err(broken)?;
        if header.xid == XID_NOTIFICATION {
            let event = jute::from_bytes(rest).map_err(broken)?;
            self.events.push_back((header.zxid, event));
            return Ok(None);
        }
        let body = frame.slice(frame.len() - rest.len()..);
        Ok(Some(Reply { xid: header.xid, zxid: header.zxid, err: header.err, body }))
    }
}

/// Encodes a request as it is sent on the wire, including the length prefix.
pub fn encode(xid: i32, op: i32, body: &[u8]) -> Bytes {
    let mut out = BytesMut::with_capacity(12 + body.len());
    frame::write(&mut out, |out| {
        jute::write(out, &RequestHeader { xid, op });
        out.extend_from_slice(body);
    });
    out.freeze()
}
