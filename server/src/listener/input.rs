//! Reads a client's requests, and either serves them directly or submits them to the pipeline.

use std::sync::{Arc, RwLockReadGuard};
use std::time::Duration;

use bytes::Bytes;
use pinfold_proto::internal::has_secure_address;
use pinfold_proto::{ErrorCode, Id, OpCode};
use pinfold_state::{Body, Entry, Reconfiguration, StateMachine};
use tokio::io::AsyncRead;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use crate::connection::reply::ReplyForm;
use crate::connection::request::{Decoder, Ordered, Read, Request, RequestBody, Unlogged};
use crate::connection::{Connection, READ_BYTES, reply};
use crate::environment::{Fault, Link};
use crate::listener::handshake;
use crate::listener::receiver::{Received, Receiver};
use crate::message::{Message, Submission};
use crate::security::authentication;
use crate::security::sasl::{SaslExchange, SaslStep};
use crate::shared::Shared;
use crate::statistics::ResponseInfo;

/// The number of frames between two checks of the elapsed time. A connection yields to other tasks
/// once it has run for `TIME_SLICE`.
const CHECK_INTERVAL: u64 = 8;
const TIME_SLICE: Duration = Duration::from_millis(2);

/// The read half of a client connection.
pub(super) struct Input<'a, R> {
    pub(super) shared: &'a Shared,
    pub(super) connection: Arc<Connection>,
    pub(super) pipeline: UnboundedSender<Message>,
    pub(super) receiver: Receiver<'a, R>,
    decoder: Decoder,
    sasl: SaslExchange,
    /// `true` once the final request has been read. The connection closes after its response.
    is_closing: bool,
}

/// The read guard of the state lock, and the client's identities. Consecutive reads reuse both
/// values.
struct Reader<'a> {
    state: RwLockReadGuard<'a, StateMachine>,
    ids: Arc<Vec<Id>>,
}

/// The reason that frame processing stopped.
enum Flow {
    /// The buffer does not contain a complete frame.
    Incomplete,
    /// The connection has used up its time slice.
    Yield,
    /// Too many requests or responses are pending.
    Backlogged,
    /// The server must renew its lease before it takes up another request.
    NoLease,
    /// The connection must be closed.
    Close,
}

/// The requests that were decoded in one pass over the buffer.
struct Batch {
    received: Instant,
    frames: u64,
    bytes: u64,
    submissions: Vec<(Submission, Ordered)>,
    /// The number of responses appended to the output.
    sent: u64,
    reads: u64,
    last_read: Option<ResponseInfo>,
}

impl Batch {
    fn new() -> Batch {
        let received = Instant::now();
        Batch {
            received,
            frames: 0,
            bytes: 0,
            submissions: Vec::new(),
            sent: 0,
            reads: 0,
            last_read: None,
        }
    }

    /// Records a read that was served directly.
    fn record_read(&mut self, response: ResponseInfo) {
        self.sent += 1;
        if response.operation.is_none_or(|op| !matches!(op, OpCode::Auth | OpCode::Sasl)) {
            self.reads += 1;
            self.last_read = Some(response);
        }
    }
}

impl<'a, R: AsyncRead + Unpin> Input<'a, R> {
    pub(super) fn new(shared: &'a Shared, connection: &Arc<Connection>, socket: R) -> Self {
        let decoder = Decoder {
            ttl_enabled: shared.config.extended_types,
            reconfig_enabled: shared.config.reconfig_enabled,
            schemes: shared.security.schemes,
        };
        let max_frame = shared.config.limits.frame_bytes;
        Input {
            shared,
            connection: connection.clone(),
            pipeline: shared.pipeline(),
            receiver: Receiver::new(socket, max_frame, &shared.request_memory),
            decoder,
            sasl: SaslExchange::default(),
            is_closing: false,
        }
    }

    /// Processes requests until the client disconnects or the connection has to be closed.
    pub(super) async fn run(mut self) {
        // Box the handshake future so that its memory is freed once the session is established.
        if Box::pin(handshake::receive(&mut self)).await {
            loop {
                match self.process_frames() {
                    Flow::Incomplete if !self.fill_buffer().await => {
                        self.shared.statistics.connections_dropped.add(1);
                        return;
                    }
                    Flow::Incomplete => {}
                    Flow::Yield => tokio::task::yield_now().await,
                    Flow::Backlogged => self.wait_for_capacity().await,
                    Flow::NoLease => {
                        if !Box::pin(self.shared.lease.wait(self.connection.timeout_ms())).await {
                            break;
                        }
                    }
                    Flow::Close => break,
                }
            }
        }
        // Let the pending responses drain. The output half then closes the connection.
        if self.is_closing || self.connection.is_ending() {
            self.connection.flush();
            let Input { shared, connection, receiver, .. } = &mut self;
            receiver.discard();
            // The connection may have no session whose expiry would close it, so give up on a
            // client that does not read its final output.
            let limit = shared.config.limits.sessionless_timeout;
            while !connection.is_ending() || connection.blocked_for() < limit {
                tokio::time::sleep(limit).await;
            }
        }
    }

    /// Reads more bytes into the buffer. Returns `false` if the connection must be closed.
    pub(super) async fn fill_buffer(&mut self) -> bool {
        match self.receiver.receive().await {
            Received::Data => {
                if self.shared.commit_notices.is_pending() {
                    Box::pin(self.shared.commit_notices.wait()).await;
                }
                self.pass_link(self.connection.session_id()).await
            }
            Received::Closed => false,
            Received::Stalled => {
                self.shared.statistics.stalled_requests_closed.add(1);
                tracing::warn!(
                    peer = %self.connection.peer,
                    limit = self.shared.request_memory.budget().limit(),
                    "disconnecting a client that has stalled within a request, because \
                     pinfold.partialRequestBytes is running short"
                );
                false
            }
        }
    }

    /// Applies the session's simulated link condition to the bytes just read. Returns `false` if
    /// they will never be delivered.
    pub(super) async fn pass_link(&mut self, session: i64) -> bool {
        // Box the future so that it takes no space unless a test has set a link condition.
        !self.shared.environment.controls.links.is_active()
            || Box::pin(self.cross_link(session)).await
    }

    async fn cross_link(&mut self, session: i64) -> bool {
        let links = &self.shared.environment.controls.links;
        let passing = links.pass(session);
        tokio::pin!(passing);
        loop {
            // Keep reading while the link is paused, so that we notice if the client disconnects. A
            // disconnect discards the pending requests.
            let has_room = self.receiver.buffered().len() < READ_BYTES;
            let is_watching = links.get(session) == Link::Paused && has_room;
            tokio::select! {
                biased;
                passed = &mut passing => return passed,
                read = self.receiver.read(), if is_watching => if read == Received::Closed {
                    return false;
                },
            }
        }
    }

    async fn wait_for_capacity(&mut self) {
        self.shared.statistics.waits.add(1);
        self.receiver.shrink();
        while self.is_backlogged() {
            self.connection.capacity_available().await;
        }
        self.shared.backlog.wait_for_capacity().await;
    }
}

impl<'a, R> Input<'a, R> {
    /// Returns `true` if this connection has too many pending requests or responses. A connection
    /// that others are waiting for never counts as backlogged, because its client could block them
    /// by not reading.
    fn is_backlogged(&self) -> bool {
        !self.receiver.has_turn() && self.connection.is_backlogged(&self.shared.config.limits)
    }

    /// Processes the complete frames in the buffer until a limit is reached.
    fn process_frames(&mut self) -> Flow {
        let shared = self.shared;
        let mut batch = Batch::new();
        // The client sent everything in the buffer before now, so one check covers the whole batch.
        if !shared.lease.is_held() && !self.connection.is_read_only() {
            return Flow::NoLease;
        }
        if !self.connection.touch(shared.clock.at_ms(batch.received)) {
            return Flow::Close;
        }

        let mut reader = None;
        let flow = loop {
            if batch.frames > 0 && batch.frames.is_multiple_of(CHECK_INTERVAL) {
                // Release the read lock so that the pipeline can apply writes.
                reader = None;
                if batch.received.elapsed() > TIME_SLICE {
                    break Flow::Yield;
                }
            }
            if self.is_backlogged() || shared.backlog.is_full() {
                break Flow::Backlogged;
            }
            match self.receiver.next_frame() {
                Ok(Some(frame)) => {
                    batch.frames += 1;
                    batch.bytes += frame.len() as u64 + 4;
                    if !self.process(&frame, &mut batch, &mut reader) {
                        break Flow::Close;
                    }
                }
                Ok(None) => break Flow::Incomplete,
                Err(error) => {
                    shared.statistics.large_requests_rejected.add(1);
                    tracing::warn!(
                        peer = %self.connection.peer,
                        %error,
                        "bad frame length; disconnecting"
                    );
                    break Flow::Close;
                }
            }
        };

        drop(reader);
        if batch.frames > 0 {
            self.finish_batch(batch);
        }
        self.connection.flush();
        flow
    }

    /// Updates the statistics for a batch and submits its ordered requests to the pipeline.
    fn finish_batch(&self, batch: Batch) {
        let now = Instant::now();
        let connection = &self.connection;
        let statistics = &self.shared.statistics;
        connection.count_received(statistics, batch.frames, batch.bytes);
        connection.count_sent(statistics, batch.sent);
        if let Some(last) = batch.last_read {
            // We record the same latency for all reads in the batch, because their responses will
            // be flushed together.
            let took = now - batch.received;
            let now_ms = self.shared.clock.at_ms(now);
            connection.traffic.record_responses(batch.reads, last, took.as_millis() as u64, now_ms);
            statistics.record_reads(batch.reads, took);
        }
        if !batch.submissions.is_empty() {
            let count = batch.submissions.len() as u64;
            connection.traffic.add_pending(count);
            statistics.add_pending(count);
            let _ = self.pipeline.send(Message::Submit(batch.submissions));
        }
    }

    /// Serves a request directly or queues it for the pipeline. Returns `false` if no further
    /// requests should be read.
    fn process(
        &mut self,
        frame: &Bytes,
        batch: &mut Batch,
        reader: &mut Option<Reader<'a>>,
    ) -> bool {
        let shared = self.shared;
        let Some(Request { xid, operation, body }) = self.decoder.decode(frame) else {
            return false;
        };
        if !matches!(body, RequestBody::Read(_)) {
            // This request may change the client's identities, so drop the cached ones.
            *reader = None;
        }
        let Some(body) = self.authenticate(body) else { return false };
        if matches!(body, RequestBody::Rejected(ErrorCode::AuthFailed)) {
            shared.statistics.auth_failed.add(1);
        }

        match body {
            RequestBody::Read(read)
                if self.connection.is_caught_up()
                    || shared.environment.is_planted(Fault::ReadBeforeOwnWrite) =>
            {
                let now = || Reader { ids: self.connection.auth(), state: shared.state() };
                let Reader { state, ids } = reader.get_or_insert_with(now);
                shared.reads().respond(state, &self.connection, ids, xid, read);
                batch.record_read(ResponseInfo { operation, xid, zxid: state.last_zxid() });
                true
            }
            body => {
                // Release the state lock, because `enqueue` may take it again.
                *reader = None;
                self.enqueue(frame.len(), Request { xid, operation, body }, batch)
            }
        }
    }

    /// Queues a request for the pipeline. Returns `false` if no further requests should be read.
    fn enqueue(&mut self, frame_bytes: usize, request: Request, batch: &mut Batch) -> bool {
        let Request { xid, operation, body } = request;
        let auth = self.connection.auth();
        let mut reserved = 0;
        let ordered = match body {
            // This connection has pending writes, so the read must go through the pipeline too. The
            // read has to see all earlier writes from this connection and none of the later writes.
            RequestBody::Read(read) => Ordered::Unlogged(Unlogged::Read(read)),
            RequestBody::Rejected(error) => Ordered::Unlogged(Unlogged::Reject(error)),
            RequestBody::SaslRejected(error) => Ordered::Unlogged(Unlogged::RejectSasl(error)),
            RequestBody::Sync { path } => Ordered::Sync { path },
            RequestBody::Write(Body::Reconfigure(change), form) if self.refuses(&change) => {
                let refusal = Body::Void(ErrorCode::BadArguments);
                Ordered::Entry(self.entry(xid, &auth, refusal).into(), form)
            }
            // Encode the entry here to take load off the pipeline, which is a single thread.
            RequestBody::Write(mut body, mut form) => {
                let shared = self.shared;
                let now_ms = shared.clock.at_ms(batch.received);
                // A read-only server rejects the write below, and would never release a
                // reservation.
                let ops = if self.connection.is_read_only() { &[] } else { body.ops() };
                match shared.data_limit.admit(ops, &auth, frame_bytes, now_ms, || shared.state()) {
                    Ok(bytes) => reserved = bytes,
                    Err(refusal) => (body, form) = refusal.rewrite(body, form),
                }
                Ordered::Entry(self.entry(xid, &auth, body).into(), form)
            }
            RequestBody::Auth(_) | RequestBody::Sasl(_) => return true,
        };
        if self.connection.is_read_only() {
            return self.reject_in_read_only_mode(xid, &ordered, batch);
        }

        // The response to these requests closes the connection, so stop reading.
        self.is_closing = matches!(
            ordered,
            Ordered::Entry(_, ReplyForm::Header)
                | Ordered::Unlogged(Unlogged::Reject(_) | Unlogged::RejectSasl(_))
        );

        // Count the request now, although the batch is sent later. The next read in the buffer must
        // find that the connection is not caught up, or it would overtake this request.
        let bytes = self.connection.submit(frame_bytes, &ordered, &auth);
        self.shared.backlog.add(bytes);
        let submission = Submission {
            connection: self.connection.clone(),
            xid,
            operation,
            auth,
            bytes,
            reserved,
            received: batch.received,
        };
        batch.submissions.push((submission, ordered));
        !self.is_closing
    }

    /// Returns `true`, and logs the reason, if `change` has a secure client address. The state
    /// machine would take it for a part of the plain address.
    fn refuses(&self, change: &Reconfiguration) -> bool {
        let entries = change.members.as_ref().or(change.joining.as_ref());
        let is_refused = entries.is_some_and(|entries| has_secure_address(entries));
        let peer = self.connection.peer;
        let log = &self.shared.statistics.rejection_log;
        if is_refused && log.allows(&format!("{} secure address", peer.ip())) {
            tracing::warn!(
                %peer,
                "refused a reconfig with a secure client address; leave it out, and set \
                 secureClientPort in that server's zoo.cfg"
            );
        }
        is_refused
    }

    /// Builds the log entry for a write. The pipeline fills in the timestamp and the origin later.
    fn entry(&self, xid: i32, auth: &Arc<Vec<Id>>, body: Body) -> Entry {
        Entry {
            // If the session moves first, the write fails instead of taking effect after the
            // requests that the client has sent on its new connection.
            attachment: self.connection.session().map(|session| session.attachment),
            enforce_quota: self.shared.config.limits.enforce_quota,
            cxid: xid,
            auth: auth.clone(),
            ..Entry::internal(0, self.connection.session_id(), body)
        }
    }

    /// Processes a request that carries credentials. If authentication is mandatory and the client
    /// has not authenticated, any other request is rejected. Returns `None` if the connection must
    /// be closed without a response.
    fn authenticate(&mut self, body: RequestBody) -> Option<RequestBody> {
        let shared = self.shared;
        let connection = &self.connection;
        Some(match body {
            RequestBody::Auth(packet) => {
                match authentication::check(&shared.config, &packet, &connection.auth()) {
                    Ok(ids) if connection.add_auth(&ids) => RequestBody::Read(Read::AuthDone),
                    Ok(_) => RequestBody::Rejected(ErrorCode::AuthFailed),
                    Err(ErrorCode::ConnectionLoss) => {
                        tracing::warn!(
                            peer = %connection.peer,
                            "wrong ensemble name; disconnecting"
                        );
                        return None;
                    }
                    Err(error) => RequestBody::Rejected(error),
                }
            }
            RequestBody::Sasl(token) => self.sasl_step(&token),
            // As in ZooKeeper, this also rejects pings and requests to close the session.
            _ if !shared.security.admits(&connection.auth()) => {
                tracing::warn!(
                    peer = %connection.peer,
                    "client is not authenticated; disconnecting"
                );
                RequestBody::Rejected(ErrorCode::SessionClosedRequireSaslAuth)
            }
            body => body,
        })
    }

    /// Handles a request in read-only mode, where the request cannot go through the pipeline as
    /// usual. Returns `false` if the connection is closing.
    ///
    /// A request to close the session only succeeds if the session is local to this server. A
    /// replicated session cannot be closed in read-only mode.
    fn reject_in_read_only_mode(&mut self, xid: i32, ordered: &Ordered, batch: &mut Batch) -> bool {
        let connection = &self.connection;
        let (zxid, is_known) = {
            let state = self.shared.state();
            (state.last_zxid(), state.sessions().get(connection.session_id()).is_some())
        };
        batch.sent += 1;
        match ordered {
            Ordered::Entry(_, ReplyForm::Header) if !is_known => {
                connection.append_last(|out| reply::header(out, xid, zxid, ErrorCode::Ok));
            }
            Ordered::Unlogged(Unlogged::Reject(error)) => connection.reject(xid, zxid, *error),
            Ordered::Unlogged(Unlogged::RejectSasl(error)) => connection.reject_sasl(xid, *error),
            _ => {
                connection.append(|out| reply::header(out, xid, zxid, ErrorCode::NotReadOnly));
                return true;
            }
        }
        self.is_closing = true;
        false
    }

    /// Advances the SASL exchange and returns the response to send.
    fn sasl_step(&mut self, token: &Bytes) -> RequestBody {
        let shared = self.shared;
        let connection = &self.connection;
        let peer = connection.peer;
        let session = connection.session_id();
        let Some(users) = &shared.security.users else {
            // Respond with a null token, as ZooKeeper does. Clients treat a null token as an
            // authentication failure and stop trying. An error code would make them reconnect
            // forever.
            if shared.statistics.sasl_log.allows(shared.clock.now_ms()) {
                tracing::warn!(%peer, "client requested SASL, but no SASL users are configured");
            }
            return RequestBody::Read(Read::SaslStep(None));
        };
        let respond_with = |text: String| RequestBody::Read(Read::SaslStep(Some(text.into())));
        match self.sasl.step(users, token) {
            Ok(SaslStep::Challenge(challenge)) => respond_with(challenge),
            Ok(SaslStep::Success(ids, proof)) if connection.add_auth(&ids) => {
                tracing::debug!(%peer, user = ids[0].id, "SASL authentication succeeded");
                respond_with(proof)
            }
            Ok(SaslStep::Success(..)) => RequestBody::Rejected(ErrorCode::AuthFailed),
            Err(reason) => {
                shared.statistics.auth_failed.add(1);
                tracing::warn!(
                    %peer,
                    session = format!("{session:#x}"),
                    reason,
                    "SASL authentication failed"
                );
                if users.allows_failed_clients() {
                    return RequestBody::Read(Read::SaslStep(None));
                }
                let error = if shared.config.sasl.is_required() {
                    ErrorCode::SessionClosedRequireSaslAuth
                } else {
                    ErrorCode::AuthFailed
                };
                RequestBody::SaslRejected(error)
            }
        }
    }
}
