//! Accepts client connections and spawns a task for each one, which reads its requests and writes
//! its responses.

mod handshake;
mod input;
mod output;
mod receiver;

use std::net::SocketAddr;
use std::sync::Arc;

use input::Input;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::connection::{Connection, Port, PortKind, Sink, Writer};
use crate::environment::{Listener, Socket};
use crate::message::Message;
use crate::security::authentication;
use crate::security::tls::{RecordPerFrame, Secured, TlsFailure, TlsServer, starts_handshake};
use crate::shared::Shared;

/// The protocols that a client port accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ListenerKind {
    /// Plaintext only.
    Plain,
    /// TLS only.
    Secure,
    /// Plaintext or TLS, detected from the client's first byte.
    Either,
}

/// Accepts connections until the future is dropped.
pub(crate) async fn accept(shared: Arc<Shared>, listener: Listener, kind: ListenerKind) {
    let port = Port::new(listener, PortKind::Client, &shared.config);
    let rejected = &shared.statistics.connections_rejected;
    loop {
        let (stream, peer) = port.accept(Some(rejected)).await;
        let auth = authentication::initial(&shared.config, peer.ip());
        let limits = &shared.config.limits;
        let wall_ms = shared.environment.wall_ms();
        let Some(admitted) = shared.connections.admit(peer, auth, limits, wall_ms) else {
            rejected.add(1);
            log_rejection(&shared, peer, "maxCnxns or maxClientCnxns has been reached");
            continue;
        };
        if kind == ListenerKind::Secure {
            admitted.set_secure();
        }
        tokio::spawn(serve(shared.clone(), admitted, stream, kind));
    }
}

/// Logs why a connection was rejected, unless the same line was logged for its host recently.
fn log_rejection(shared: &Shared, peer: SocketAddr, reason: &str) {
    if shared.statistics.rejection_log.allows(&format!("{} {reason}", peer.ip())) {
        tracing::warn!(%peer, "rejected a connection: {reason}");
    }
}

/// Serves an admitted connection that the console has opened from within this process.
pub(crate) fn serve_local(shared: Arc<Shared>, connection: Arc<Connection>, stream: Socket) {
    tokio::spawn(serve(shared, connection, stream, ListenerKind::Plain));
}

/// The task that serves a connection until it closes, and then cleans up after it.
async fn serve(
    shared: Arc<Shared>,
    connection: Arc<Connection>,
    stream: Socket,
    kind: ListenerKind,
) {
    {
        let serving = serve_stream(&shared, &connection, stream, kind);
        tokio::pin!(serving);
        tokio::select! {
            biased;
            () = &mut serving => {}
            () = connection.killed() => {
                let links = &shared.environment.controls.links;
                if links.is_active() {
                    shared.connections.retire(&connection);
                    // Apply the simulated link condition before closing the socket. On a real
                    // network, the same condition would also delay the moment when the client sees
                    // the close.
                    Box::pin(links.pass(connection.session_id())).await;
                }
            }
        }
        shared.connections.retire(&connection);
        connection.close_output();
    }
    if connection.has_overrun() {
        shared.statistics.slow_clients_closed.add(1);
    }
    let _ = shared.pipeline().send(Message::ConnectionClosed(connection));
}

/// Performs the TLS handshake if the connection uses TLS, then serves the client.
async fn serve_stream(
    shared: &Shared,
    connection: &Arc<Connection>,
    stream: Socket,
    kind: ListenerKind,
) {
    let stream = match stream {
        Socket::Tcp(stream) => stream,
        Socket::Boxed(stream) => {
            let (input, output) = tokio::io::split(stream);
            return serve_client(shared, connection, input, output).await;
        }
    };
    let limit = shared.config.limits.sessionless_timeout;
    let is_secure = match kind {
        ListenerKind::Plain => false,
        ListenerKind::Secure => true,
        ListenerKind::Either => match timeout(limit, starts_handshake(&stream)).await {
            Ok(Some(is_tls)) => is_tls,
            Ok(None) => return,
            Err(_) => return shared.statistics.handshake_timeouts.add(1),
        },
    };
    let Some(tls) = shared.security.tls.as_ref().filter(|_| is_secure) else {
        let (input, output) = stream.into_split();
        return serve_client(shared, connection, input, output).await;
    };
    // The TLS future is large. Boxing it keeps the tasks of plaintext connections small.
    Box::pin(serve_tls(shared, connection, tls, stream)).await;
}

async fn serve_tls(
    shared: &Shared,
    connection: &Arc<Connection>,
    tls: &TlsServer,
    stream: TcpStream,
) {
    let peer = connection.peer;
    match tls.accept(stream).await {
        Ok(Secured { stream, subject }) => {
            if let Some(subject) = subject {
                tracing::debug!(%peer, subject, "client presented a certificate");
                let log = &shared.statistics.rejection_log;
                if subject.is_empty() && log.allows(&format!("{} no subject", peer.ip())) {
                    tracing::warn!(
                        %peer,
                        "a client's certificate has no subject, so the client has no x509 \
                         identity; issue the certificate with a common name"
                    );
                }
                connection.add_auth(&authentication::certificate_ids(&shared.config, subject));
            }
            let (input, output) = tokio::io::split(RecordPerFrame::new(stream));
            serve_client(shared, connection, input, output).await;
        }
        Err(TlsFailure::TooMany) => {
            shared.statistics.handshakes_exceeded.add(1);
            log_rejection(shared, peer, "too many concurrent TLS handshakes");
        }
        Err(TlsFailure::Failed(reason)) => {
            shared.statistics.handshakes_failed.add(1);
            shared.statistics.auth_failed.add(1);
            log_rejection(shared, peer, &format!("TLS handshake failed: {reason}"));
        }
    }
}

/// Reads requests and writes responses until either direction finishes.
async fn serve_client<R, W>(shared: &Shared, connection: &Arc<Connection>, input: R, output: W)
where
    R: AsyncRead + Unpin,
    W: Writer + 'static,
{
    connection.open_output(Sink {
        socket: Box::new(output),
        controls: shared.environment.controls.clone(),
    });
    let writing = output::run(shared, connection);
    let reading = Input::new(shared, connection, input).run();
    tokio::pin!(writing, reading);
    tokio::select! {
        biased;
        () = &mut writing => {}
        () = &mut reading => {}
    }
    shared.connections.retire(connection);
}
