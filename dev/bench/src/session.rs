//! A minimal client session on its own socket. The session never retries or reconnects.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::net::{Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use bytes::{Bytes, BytesMut};
use pinfold_proto::records::{ConnectRequest, ConnectResponse, ReplyHeader, RequestHeader};
use pinfold_proto::{ErrorCode, FrameDecoder, OpCode, frame, jute};
use serde::Serialize;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf};
use tokio::net::{TcpSocket, TcpStream};

use crate::Plan;
use crate::recorder::{Tasks, join_all};

const DECODER: FrameDecoder = FrameDecoder { max: 64 << 20 };
const SESSION_TIMEOUT_MS: i32 = 40_000;
const SCRATCH_BYTES: usize = 64 << 10;
/// The number of loopback addresses that sessions connect from. A port stays unavailable for a
/// while after its connection closes, so a single address would run out of ports.
const SOURCE_ADDRESSES: u32 = 200;
/// The maximum number of concurrent handshakes. ZooKeeper's accept backlog holds only 50.
const MAX_HANDSHAKES: usize = 32;

thread_local! {
    /// A read buffer that is shared by all sessions on a thread. Sharing the buffer reduces the
    /// memory that an idle session needs.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A reply of the server.
pub(crate) struct Reply {
    pub(crate) xid: i32,
    pub(crate) error: ErrorCode,
    pub(crate) body: Bytes,
}

impl Reply {
    /// Returns an error unless this is a successful reply to the request `xid`.
    pub(crate) fn check(&self, xid: i32) -> Result<()> {
        ensure!(self.xid == xid, "expected a reply to request {xid}, but got xid {}", self.xid);
        ensure!(self.error == ErrorCode::Ok, "request {xid} failed with {:?}", self.error);
        Ok(())
    }
}

pub(crate) struct Session {
    socket: TcpStream,
    input: BytesMut,
    output: BytesMut,
    next_xid: i32,
}

impl Session {
    /// Opens the number of sessions that the plan specifies.
    pub(crate) async fn open_all(plan: &Plan) -> Result<Vec<Session>> {
        let mut sessions = Vec::with_capacity(plan.sessions);
        let mut handshakes = Tasks::new();
        for index in 0..plan.sessions {
            if handshakes.len() >= MAX_HANDSHAKES
                && let Some(session) = handshakes.join_next().await
            {
                sessions.push(session??);
            }
            let servers = plan.servers.clone();
            handshakes.spawn_local(async move { Session::open(&servers, index).await });
        }
        sessions.extend(join_all(handshakes).await?);
        Ok(sessions)
    }

    /// Opens a new session. `index` selects the server and the source address.
    pub(crate) async fn open(servers: &[SocketAddr], index: usize) -> Result<Session> {
        let server = servers[index % servers.len()];
        let socket = TcpSocket::new_v4()?;
        if server.ip().is_loopback() {
            let source = u32::from(Ipv4Addr::LOCALHOST) + index as u32 % SOURCE_ADDRESSES;
            socket.bind(SocketAddr::from((Ipv4Addr::from(source), 0)))?;
        }
        // With a linger time of zero, closing the socket frees its port immediately. No data is
        // lost, because we read all replies before closing.
        socket.set_zero_linger()?;
        socket.set_nodelay(true)?;
        let socket =
            socket.connect(server).await.with_context(|| format!("cannot connect to {server}"))?;
        let (input, output) = (BytesMut::new(), BytesMut::new());
        let mut session = Session { socket, input, output, next_xid: 1 };
        let request = ConnectRequest {
            protocol_version: 0,
            last_zxid_seen: 0,
            timeout_ms: SESSION_TIMEOUT_MS,
            session_id: 0,
            password: Some(Bytes::from_static(&[0; 16])),
            read_only: Some(false),
        };
        frame::write(&mut session.output, |out| request.encode(out));
        session.flush().await?;
        let response = loop {
            match DECODER.decode(&mut session.input)? {
                Some(frame) => break ConnectResponse::decode(&frame)?,
                None => session.read().await?,
            }
        };
        ensure!(response.timeout_ms > 0, "the server rejected the new session");
        Ok(session)
    }

    /// Appends a request to the output buffer and returns its xid.
    pub(crate) fn request(&mut self, op: OpCode, body: &impl Serialize) -> i32 {
        self.request_with(op, |out| jute::write(out, body))
    }

    /// Appends a request whose body is written by `encode`, and returns its xid.
    pub(crate) fn request_with(&mut self, op: OpCode, encode: impl FnOnce(&mut BytesMut)) -> i32 {
        let xid = self.next_xid;
        self.next_xid = self.next_xid.checked_add(1).unwrap_or(1);
        frame::write(&mut self.output, |out| {
            jute::write(out, &RequestHeader { xid, op: op.code() });
            encode(out);
        });
        xid
    }

    /// Sends all buffered requests.
    pub(crate) async fn flush(&mut self) -> Result<()> {
        self.socket.write_all(&self.output).await.context("cannot write to the connection")?;
        self.output.clear();
        Ok(())
    }

    /// Reads from the socket once and appends the data to the input buffer.
    pub(crate) async fn read(&mut self) -> Result<()> {
        let (socket, input) = (&mut self.socket, &mut self.input);
        if input.is_empty() {
            *input = BytesMut::new();
        }
        let read = std::future::poll_fn(|context| {
            SCRATCH.with_borrow_mut(|scratch| {
                scratch.resize(SCRATCH_BYTES, 0);
                let mut buffer = ReadBuf::new(scratch);
                let result = ready!(Pin::new(&mut *socket).poll_read(context, &mut buffer));
                input.extend_from_slice(buffer.filled());
                Poll::Ready(result.map(|()| buffer.filled().len()))
            })
        });
        let bytes = read.await.context("cannot read from the connection")?;
        ensure!(bytes > 0, "the server closed the connection before it sent all replies");
        Ok(())
    }

    /// Returns the next complete reply in the input buffer, without reading the socket.
    pub(crate) fn try_receive(&mut self) -> Result<Option<Reply>> {
        let Some(frame) = DECODER.decode(&mut self.input)? else { return Ok(None) };
        let (header, rest) = jute::from_bytes_prefix::<ReplyHeader>(&frame)?;
        let body = frame.slice(frame.len() - rest.len()..);
        let error = ErrorCode::from_i32(header.err)
            .with_context(|| format!("a reply has the unknown error code {}", header.err))?;
        Ok(Some(Reply { xid: header.xid, error, body }))
    }

    /// Waits for the next reply.
    pub(crate) async fn receive(&mut self) -> Result<Reply> {
        loop {
            match self.try_receive()? {
                Some(reply) => return Ok(reply),
                None => self.read().await?,
            }
        }
    }

    /// Sends one request and waits for it to succeed.
    pub(crate) async fn call(&mut self, op: OpCode, body: &impl Serialize) -> Result<Reply> {
        let xid = self.request(op, body);
        self.flush().await?;
        let reply = self.receive().await?;
        reply.check(xid).with_context(|| format!("{op:?} did not succeed"))?;
        Ok(reply)
    }

    /// Keeps `window` requests in flight until `append` returns `None` and all replies are read.
    ///
    /// `append` must append one request and return its xid. `on_reply` receives each latency.
    pub(crate) async fn pipeline(
        &mut self,
        window: usize,
        mut append: impl FnMut(&mut Session) -> Option<i32>,
        mut on_reply: impl FnMut(Duration),
    ) -> Result<()> {
        let mut in_flight = VecDeque::with_capacity(window);
        let mut now = Instant::now();
        loop {
            while in_flight.len() < window
                && let Some(xid) = append(self)
            {
                in_flight.push_back((xid, now));
            }
            if in_flight.is_empty() {
                return Ok(());
            }
            self.flush().await?;
            self.read().await?;
            now = Instant::now();
            while let Some(reply) = self.try_receive()? {
                let (xid, sent) = in_flight.pop_front().context("got a reply without a request")?;
                reply.check(xid)?;
                on_reply(now - sent);
            }
        }
    }

    /// Closes the session and waits for the server's confirmation.
    pub(crate) async fn close(mut self) -> Result<()> {
        let xid = self.request_with(OpCode::CloseSession, |_| {});
        self.flush().await?;
        self.receive().await?.check(xid).context("cannot close the session")
    }
}
