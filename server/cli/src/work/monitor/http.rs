//! Serves `/metrics`, `/livez` and `/readyz`.
//!
//! The requests run on the supervisor's thread, so a response proves that its loop is not blocked.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use pinfold_server::exposition;
use pinfold_server::internal::bind;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::Monitor;

/// The maximum number of open connections. Another one closes the oldest, so idle connections can
/// neither shut out a probe nor use up the descriptors that the children need.
const MAX_CONNECTIONS: usize = 16;
/// The time limit for a connection, which carries one request.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum size of a request line and its headers, in bytes.
const MAX_HEAD_BYTES: usize = 16 << 10;
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);
const TEXT: &str = "text/plain; charset=utf-8";

/// Binds `address`, and serves it in the background. `0.0.0.0` includes IPv6, as for a server.
pub(super) async fn listen(address: &str, monitor: Monitor) -> io::Result<()> {
    let listener = TcpListener::from_std(bind(address)?)?;
    tracing::info!(address = %listener.local_addr()?, "serving /metrics, /livez and /readyz");
    tokio::spawn(async move {
        let mut connections = VecDeque::<JoinHandle<()>>::new();
        loop {
            let Ok((stream, _)) = listener.accept().await else {
                sleep(ACCEPT_RETRY_DELAY).await;
                continue;
            };
            connections.retain(|connection| !connection.is_finished());
            if connections.len() == MAX_CONNECTIONS {
                connections.pop_front().inspect(JoinHandle::abort);
            }
            connections.push_back(tokio::spawn(serve(stream, monitor.clone())));
            // An aborted connection only closes its socket when its task runs.
            tokio::task::yield_now().await;
        }
    });
    Ok(())
}

async fn serve(stream: TcpStream, monitor: Monitor) {
    let service =
        service_fn(|request| std::future::ready(Ok::<_, Infallible>(respond(&monitor, &request))));
    let served = http1::Builder::new()
        .keep_alive(false)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(TokioIo::new(stream), service);
    if let Ok(Err(error)) = timeout(CONNECTION_TIMEOUT, served).await {
        tracing::debug!(%error, "HTTP connection failed");
    }
}

fn respond(monitor: &Monitor, request: &Request<Incoming>) -> Response<Full<Bytes>> {
    let is_get = [Method::GET, Method::HEAD].contains(request.method());
    let (status, kind, text) = match (request.uri().path(), monitor.lock()) {
        _ if !is_get => (StatusCode::METHOD_NOT_ALLOWED, TEXT, "Only GET is allowed.\n".into()),
        ("/metrics", Some(observations)) => {
            (StatusCode::OK, exposition::CONTENT_TYPE, observations.export())
        }
        ("/livez", _) => (StatusCode::OK, TEXT, "ok\n".into()),
        ("/readyz", Some(observations)) => match observations.check_ready() {
            Ok(()) => (StatusCode::OK, TEXT, "ok\n".into()),
            Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{reason}\n")),
        },
        _ => (StatusCode::NOT_FOUND, TEXT, "Not found. Try /metrics, /livez or /readyz.\n".into()),
    };
    let mut response = Response::new(Full::new(text.into()));
    *response.status_mut() = status;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(kind));
    response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
    response
}
