//! Handles the first message on a connection, which is a four-letter word or a session handshake.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;

use pinfold_proto::records::ConnectRequest;
use tokio::io::AsyncRead;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use crate::admin::four_letter::Word;
use crate::connection::{Activity, AttachedSession, Connection, reply};
use crate::listener::input::Input;
use crate::listener::log_rejection;
use crate::listener::receiver::Received;
use crate::message::{Message, PendingHandshake, SessionCredentials};
use crate::security::tls::TLS_HANDSHAKE;
use crate::shared::Shared;

/// Performs the handshake and returns `true` if the connection is attached to a session. Otherwise
/// the connection should be closed once its pending output has been sent.
pub(super) async fn receive(input: &mut Input<'_, impl AsyncRead + Unpin>) -> bool {
    let limit = input.shared.config.limits.sessionless_timeout;
    match timeout(limit, first_frame(input)).await {
        Ok(Some(request)) => {
            input.pass_link(request.session_id).await && open(input, request).await
        }
        Ok(None) => false,
        Err(_) => {
            input.shared.statistics.handshake_timeouts.add(1);
            tracing::debug!(peer = %input.connection.peer, "timed out waiting for a handshake");
            false
        }
    }
}

async fn first_frame(input: &mut Input<'_, impl AsyncRead + Unpin>) -> Option<ConnectRequest> {
    let statistics = &input.shared.statistics;
    loop {
        if let Some(word) = input.receiver.buffered().first_chunk::<4>()
            && let Some(word) = Word::parse(*word)
        {
            run_word(input, word).await;
            return None;
        }
        match input.receiver.next_frame() {
            Ok(Some(frame)) => {
                input.connection.count_received(statistics, 1, frame.len() as u64 + 4);
                statistics.handshakes.add(1);
                let request = ConnectRequest::decode(&frame);
                if let Err(error) = &request {
                    tracing::warn!(
                        peer = %input.connection.peer,
                        %error,
                        "cannot decode handshake"
                    );
                }
                return request.ok();
            }
            Ok(None) => {}
            Err(error) => {
                statistics.large_requests_rejected.add(1);
                let reason = match input.receiver.buffered() {
                    [TLS_HANDSHAKE, 3, ..] => "the client uses TLS, but this port does not; \
                        connect it to secureClientPort, or set client.portUnification=true"
                        .to_owned(),
                    _ => format!("invalid handshake length: {error}"),
                };
                log_rejection(input.shared, input.connection.peer, &reason);
                return None;
            }
        }
        if !input.fill_buffer().await {
            statistics.connections_dropped.add(1);
            return None;
        }
    }
}

/// Executes a four-letter word. The connection closes after the response.
async fn run_word(input: &mut Input<'_, impl AsyncRead + Unpin>, word: Word) {
    let shared = input.shared;
    input.connection.count_received(&shared.statistics, 1, 4);
    let length = 4 + word.argument_length(&shared.config);
    // If the stream ends early, the word is executed without its argument.
    while input.receiver.buffered().len() < length && input.fill_buffer().await {}
    let text = word.execute(shared, input.receiver.buffered().get(4..length)).await;
    if !text.is_empty() {
        shared.statistics.sent.add(1);
    }
    input.connection.append_last(|out| out.extend_from_slice(text.as_bytes()));
    shared.connections.enforce_budget();
}

/// Creates or resumes the session of `request`, and returns `true` on success.
async fn open(input: &mut Input<'_, impl AsyncRead + Unpin>, request: ConnectRequest) -> bool {
    let shared = input.shared;
    input.receiver.shrink();
    // This also rejects the client if the pipeline is stalled, so that it tries another server.
    if shared.mode().is_none() {
        tracing::debug!(peer = %input.connection.peer, "rejected a client: not serving");
        return false;
    }

    // A client must never read older data than it has seen. Close the connection without a
    // response, so that the client keeps its session and tries another server.
    let last_zxid = shared.state().last_zxid();
    if request.last_zxid_seen > last_zxid {
        tracing::warn!(
            peer = %input.connection.peer,
            "rejected a client that has seen zxid {:#x}; this server is only at {last_zxid:#x}",
            request.last_zxid_seen
        );
        return false;
    }
    if request.session_id != 0 && shared.state().is_discarded(request.last_zxid_seen) {
        expire_after_restore(input, &request);
        return false;
    }

    if shared.is_read_only() {
        return open_read_only(shared, &input.connection, &request);
    }
    open_replicated(input, &request).await
}

/// Creates or resumes a session through the log, and waits until the entry has been applied.
async fn open_replicated(
    input: &mut Input<'_, impl AsyncRead + Unpin>,
    request: &ConnectRequest,
) -> bool {
    let shared = input.shared;
    let (min, max) = shared.config.session_timeouts_ms();
    let known = shared.state().sessions().get(request.session_id).cloned();
    let (attachment, current_ms) =
        known.map_or((0, 0), |session| (session.attachment, session.timeout_ms));
    // Only the client may shorten the timeout of its session. If lower limits did so and the reply
    // were lost, the client would hold its locks after the session has expired.
    let timeout_ms = request.timeout_ms.clamp(min, max.max(current_ms));

    let (done, opened) = oneshot::channel();
    let password = request.password.as_deref().and_then(|bytes| bytes.try_into().ok());
    let credentials = SessionCredentials { id: request.session_id, password };
    let handshake = PendingHandshake {
        connection: input.connection.clone(),
        session: (request.session_id != 0).then_some(credentials),
        attachment,
        timeout_ms,
        echo_read_only: request.read_only.is_some(),
        received: Instant::now(),
        done,
    };

    // The handshake is only sent when `opening` is first polled. `hang_up` is polled before it, so
    // a connection that is known to be closed cannot take the session from a live one.
    let pipeline = input.pipeline.clone();
    let opening = async move {
        let _ = pipeline.send(Message::Open(handshake));
        opened.await
    };
    let opened = tokio::select! {
        biased;
        // The client has given up, and may be using the session on another connection by now.
        () = hang_up(input), if request.session_id != 0 => return false,
        opened = opening => opened,
    };
    match opened {
        // The pipeline has already appended the response.
        Ok(true) => true,
        Ok(false) => {
            report_expiry(input, request);
            false
        }
        // The pipeline has dropped the handshake. The session may be alive, so report no expiry.
        Err(_) => false,
    }
}

/// Completes if the client closes the connection without sending anything after its handshake.
async fn hang_up(input: &mut Input<'_, impl AsyncRead + Unpin>) {
    if !input.receiver.buffered().is_empty() || input.receiver.read().await != Received::Closed {
        std::future::pending::<()>().await;
    }
}

/// Expires the session of a client that has seen a write that a restore discarded. The client may
/// have acquired or released a lock in the discarded history.
fn expire_after_restore(input: &Input<'_, impl AsyncRead + Unpin>, request: &ConnectRequest) {
    let id = request.session_id;
    let zxid = request.last_zxid_seen;
    let password = input.shared.state().sessions().get(id).map(|session| session.password);
    if password.is_some_and(|password| request.password.as_deref() == Some(&password[..])) {
        tracing::info!(
            "expiring session {id:#x}: a restore discarded the zxid {zxid:#x} that it saw"
        );
        // If this request is lost, the session times out, because its client abandons it.
        let _ = input.pipeline.send(Message::Expire(id, sync_channel(1).0));
    }
    report_expiry(input, request);
}

fn report_expiry(input: &Input<'_, impl AsyncRead + Unpin>, request: &ConnectRequest) {
    input.connection.count_sent(&input.shared.statistics, 1);
    let read_only = request.read_only.map(|_| false);
    input.connection.append_last(|out| reply::connected(out, None, read_only));
}

/// Accepts a client in read-only mode, provided that the client allows it.
///
/// An existing session is resumed without a log entry. A new session is local to this server and
/// only lasts as long as the connection.
fn open_read_only(shared: &Shared, connection: &Connection, request: &ConnectRequest) -> bool {
    if request.read_only != Some(true) {
        tracing::debug!(
            peer = %connection.peer,
            "rejected a client that does not allow read-only mode"
        );
        return false;
    }
    let (min, max) = shared.config.session_timeouts_ms();
    let timeout_ms = request.timeout_ms.clamp(min, max);
    let session = match request.session_id {
        0 => new_local_session(shared),
        id => {
            let known = shared.state().sessions().get(id).map(|session| session.password);
            // The session may have expired, or it may be newer than this server's state. The client
            // has to ask another server.
            let Some(password) = known else {
                tracing::debug!(peer = %connection.peer, "rejected unknown session {id:#x}");
                return false;
            };
            (request.password.as_deref() == Some(&password[..])).then_some((id, password))
        }
    };
    connection.count_sent(&shared.statistics, 1);
    let Some((session_id, password)) = session else {
        connection.append_last(|out| reply::connected(out, None, Some(true)));
        return false;
    };
    let activity = Arc::new(Activity::new(timeout_ms, shared.clock.now_ms()));
    connection.begin_session(AttachedSession {
        session_id,
        attachment: 0,
        activity,
        read_only: true,
    });
    // Check the mode again, because `Shared::serve` may have ended read-only mode concurrently. If
    // read-only mode ends after this check, `Shared::serve` finds this connection and closes it.
    if !shared.is_read_only() {
        return false;
    }
    let response = Some(reply::GrantedSession { session_id, password, timeout_ms });
    connection.append(|out| reply::connected(out, response, Some(true)));
    connection.flush();
    true
}

/// Generates an unused session ID and a password for a read-only session.
fn new_local_session(shared: &Shared) -> Option<(i64, [u8; 16])> {
    let mut password = [0; 16];
    shared.environment.fill(&mut password).ok()?;
    loop {
        // Use a random positive ID. Such an ID is very unlikely to collide with the ID of a
        // replicated session.
        let id = (shared.environment.random().ok()? >> 1) as i64;
        if id != 0 && shared.state().sessions().get(id).is_none() {
            return Some((id, password));
        }
    }
}
