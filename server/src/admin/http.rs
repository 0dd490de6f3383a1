//! The HTTP server for admin commands, health probes, the console and Prometheus metrics.

use std::convert::Infallible;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use percent_encoding::percent_decode_str;
use pinfold_proto::acl::Id;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_io_timeout::TimeoutWriter;

use super::access::{Access, AccessError, Caller};
use super::commands::{COMMANDS, Command, CommandResponse, Query};
use super::console::{CONSOLE, Console, ServeLocal};
use super::open_connections::{HttpActivity, OpenConnections};
use super::prometheus::Exporter;
use super::transfer::{RateLimits, Transfer};
use super::{health, json};
use crate::config::{ClientAuth, Config, Tls};
use crate::connection::{Port, PortKind};
use crate::environment::{Environment, Listener, Socket};
use crate::error::ServerError;
use crate::security::authentication;
use crate::security::tls::{TlsServer, begins_with_tls};
use crate::shared::Shared;
use crate::statistics::exposition;

/// The maximum size of a request line and its headers, in bytes.
const MAX_HEAD_BYTES: usize = 16 << 10;

const LIVE: &str = "/livez";
const READY: &str = "/readyz";
const METRICS: &str = "/metrics";

pub(super) const TEXT: HeaderValue = HeaderValue::from_static("text/plain; charset=utf-8");
const PROMETHEUS_TEXT: HeaderValue = HeaderValue::from_static(exposition::CONTENT_TYPE);
const HTML: HeaderValue = HeaderValue::from_static("text/html; charset=utf-8");
pub(super) const JSON: HeaderValue = HeaderValue::from_static("application/json");
pub(super) const BINARY: HeaderValue = HeaderValue::from_static("application/octet-stream");

/// The service offered on an HTTP port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HttpService {
    /// The admin commands, the console and the health probes.
    Admin,
    /// The Prometheus metrics endpoint.
    Metrics,
}

/// A bound HTTP port.
pub(crate) struct HttpPort {
    pub(crate) service: HttpService,
    listener: Listener,
    /// The TLS configuration, or `None` if the port only accepts plain HTTP.
    pub(crate) tls: Option<Arc<TlsServer>>,
}

impl HttpPort {
    /// Binds the configured HTTP ports. If a port cannot be bound, a warning is logged and the
    /// server starts without it.
    ///
    /// # Errors
    ///
    /// Returns an error if the TLS certificates cannot be loaded.
    pub(crate) fn open_all(
        config: &Config,
        environment: &Environment,
    ) -> Result<Vec<HttpPort>, ServerError> {
        let mut ports = Vec::new();
        let mut open = |service, address: Option<String>, tls, help| {
            let Some(address) = address else { return };
            match environment.bind(&address) {
                Ok(listener) => ports.push(HttpPort { service, listener, tls }),
                Err(error) => {
                    tracing::warn!("{service:?} HTTP server not started: {error}; {help}")
                }
            }
        };
        let admin = config.admin.listen();
        let tls = admin_tls(config).filter(|_| admin.is_some());
        let tls = tls.as_ref().map(TlsServer::open).transpose()?.map(Arc::new);
        let help = "change admin.serverPort or set admin.enableServer=false";
        open(HttpService::Admin, admin, tls, help);
        let help = "change metricsProvider.httpPort";
        open(HttpService::Metrics, config.metrics.listen(), None, help);
        Ok(ports)
    }

    /// Returns the bound address as `host:port`.
    pub(crate) fn address(&self) -> Option<String> {
        self.listener.address().ok()
    }

    /// Serves requests until the future is dropped.
    pub(crate) async fn serve(
        self,
        shared: Arc<Shared>,
        exporter: Arc<Exporter>,
        serve_local: ServeLocal,
    ) {
        let collects = self.service == HttpService::Metrics;
        tokio::select! {
            biased;
            () = self.accept(shared, &exporter, serve_local) => {}
            () = exporter.collect(), if collects => {}
        }
    }

    async fn accept(self, shared: Arc<Shared>, exporter: &Arc<Exporter>, serve_local: ServeLocal) {
        let service = self.service;
        if let Some(address) = self.address() {
            let path = match service {
                HttpService::Admin => shared.config.admin.command_url.as_str(),
                HttpService::Metrics => METRICS,
            };
            tracing::info!("{service:?} HTTP server listening on {address}{path}");
        }
        let rate_limits = Arc::new(RateLimits::default());
        let console = Arc::new(Console::new(shared.clone(), serve_local, exporter.recipes.clone()));
        if service == HttpService::Admin && shared.config.credentials.console {
            if let Some(address) = self.address() {
                tracing::info!("the console is at {address}{CONSOLE}");
            }
            tokio::spawn(console.clone().record());
        }
        let mut connections = OpenConnections::default();
        let port = Port::new(self.listener, PortKind::Http, &shared.config);
        loop {
            let (socket, peer) = port.accept(None).await;
            let shared = shared.clone();
            let tls = self.tls.clone();
            let exporter = exporter.clone();
            let rate_limits = rate_limits.clone();
            let console = console.clone();
            let serve = move |activity| async move {
                HttpConnection { shared, service, peer, activity, rate_limits, console, exporter }
                    .handle(tls.as_deref(), socket)
                    .await;
            };
            connections.spawn(serve).await;
        }
    }
}

/// Returns the TLS settings of the admin port, or `None` if it only accepts plain HTTP.
///
/// Teams log in with the certificates of their clients, so the port then verifies an optional
/// certificate as a client port does. `admin.needClientAuth` keeps its own rule, which is stricter.
fn admin_tls(config: &Config) -> Option<Tls> {
    let mut tls = config.admin.tls(&config.peer_tls.tls)?;
    let clients = &config.tls;
    let has_client_certificates = clients.is_on() && clients.client_auth != ClientAuth::None;
    let admits_teams = config.credentials.console_team_login;
    if admits_teams && has_client_certificates && !config.admin.need_client_auth {
        tls.client_auth = ClientAuth::Want;
        tls.trust_store = clients.trust_store.clone();
        tls.server_trust_store = clients.server_trust_store.clone();
        tls.reload |= clients.reload;
        tls.verify_client_address = clients.verify_client_address;
        tls.host_verification = clients.host_verification;
        tls.resolves_names = clients.resolves_names;
    }
    Some(tls)
}

/// Handles the requests of a single HTTP connection.
struct HttpConnection {
    shared: Arc<Shared>,
    service: HttpService,
    peer: SocketAddr,
    activity: HttpActivity,
    rate_limits: Arc<RateLimits>,
    console: Arc<Console>,
    exporter: Arc<Exporter>,
}

impl HttpConnection {
    /// Performs the TLS handshake if the connection uses TLS, then serves its requests.
    async fn handle(&self, tls: Option<&TlsServer>, socket: Socket) {
        let config = &self.shared.config;
        let stream = match socket {
            Socket::Tcp(stream) => stream,
            Socket::Boxed(stream) => return self.serve_requests(stream, Vec::new()).await,
        };
        let Some(tls) = tls else { return self.serve_requests(stream, Vec::new()).await };
        if !config.admin.force_https && begins_with_tls(&stream).await != Some(true) {
            return self.serve_requests(stream, Vec::new()).await;
        }
        match tls.accept(stream).await {
            Ok(secured) => {
                let ids = secured.subject.map(|name| authentication::certificate_ids(config, name));
                self.serve_requests(secured.stream, ids.unwrap_or_default()).await;
            }
            Err(failure) => tracing::debug!(peer = %self.peer, ?failure, "HTTPS handshake failed"),
        }
    }

    /// Serves requests until the connection closes. `ids` are the identities established by the
    /// client's certificate.
    async fn serve_requests<S>(&self, stream: S, ids: Vec<Id>)
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        let service = service_fn(|request: Request<Incoming>| {
            let caller = Caller::new(self.peer, ids.clone(), request.headers());
            let in_progress = self.activity.begin_request();
            async move {
                let reply = match self.service {
                    HttpService::Admin => self.respond(caller, request).await,
                    HttpService::Metrics => self.serve_metrics(&caller, request).await,
                };
                // The body owns `in_progress`, so that a download counts until it is complete.
                let hold = move |error| {
                    let _ = &in_progress;
                    error
                };
                Ok::<_, Infallible>(reply.map(|body| body.map_err(hold)))
            }
        });
        let idle_timeout = self.shared.config.admin.idle_timeout;
        let mut stream = TimeoutWriter::new(stream);
        stream.set_timeout(Some(idle_timeout));
        let served = http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(idle_timeout)
            .max_buf_size(MAX_HEAD_BYTES)
            .serve_connection(TokioIo::new(Box::pin(stream)), service);
        if let Err(error) = served.await {
            tracing::debug!(peer = %self.peer, %error, "HTTP connection failed");
        }
    }

    async fn serve_metrics(&self, caller: &Caller, request: Request<Incoming>) -> Reply {
        if request.uri().path() != METRICS {
            return reply(StatusCode::NOT_FOUND, TEXT, format!("Not found. Try {METRICS}.\n"));
        }
        if let Some(rejection) = reject_unless_get(&request) {
            return rejection;
        }
        let may_see_names = caller.may_see_metric_names(&self.shared);
        match self.exporter.text(may_see_names).await {
            Ok(text) => reply(StatusCode::OK, PROMETHEUS_TEXT, text),
            Err(error) => reply(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{error}\n")),
        }
    }

    /// Routes a request to the admin server.
    async fn respond(&self, caller: Caller, request: Request<Incoming>) -> Reply {
        let shared = &*self.shared;
        let path = request.uri().path();
        if let LIVE | READY = path {
            return health(if path == LIVE {
                health::check_live(shared)
            } else {
                health::check_ready(&self.shared).await
            });
        }
        let query = query(request.uri().query().unwrap_or_default());
        if path.strip_prefix(CONSOLE).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')) {
            let caller = caller.with_console_login(request.headers());
            return self.console.respond(&caller, query, request).await;
        }
        let subpath = path.strip_prefix(&*shared.config.admin.command_url);
        let name = match subpath {
            Some("" | "/") => return reply(StatusCode::OK, HTML, index_page(shared)),
            Some(name) if name.starts_with('/') => {
                percent_decode_str(&name[1..]).decode_utf8_lossy().into_owned()
            }
            _ => {
                let commands = &shared.config.admin.command_url;
                let text = format!("Not found. Try {CONSOLE}, {commands}, {LIVE} or {READY}.\n");
                return reply(StatusCode::NOT_FOUND, TEXT, text);
            }
        };
        let (status, response) = match Command::named(&name) {
            None => {
                (StatusCode::OK, CommandResponse::error(&name, format!("Unknown command: {name}")))
            }
            Some(command) => match caller.authorize(command.access, shared) {
                Err(denial) => denied(shared, &caller, command.names[0], denial),
                Ok(()) => {
                    if let Some(transfer) = Transfer::named(command.names[0]) {
                        let ids = caller.identities(shared);
                        let rate_limits = &self.rate_limits;
                        return transfer.respond(shared, rate_limits, ids, &query, request).await;
                    }
                    if let Some(rejection) = reject_unless_get(&request) {
                        return rejection;
                    }
                    let may_see_names = caller.authorize(Access::Operator, shared).is_ok();
                    (StatusCode::OK, command.run(shared, &query, may_see_names).await)
                }
            },
        };
        reply(status, JSON, json::text(&response))
    }
}

/// An HTTP response whose body may be streamed.
pub(super) type Reply = Response<BoxBody<Bytes, io::Error>>;

pub(super) fn reply(status: StatusCode, kind: HeaderValue, text: impl Into<Bytes>) -> Reply {
    let body = Full::new(text.into()).map_err(|never| match never {});
    let mut reply = Response::new(body.boxed());
    *reply.status_mut() = status;
    reply.headers_mut().insert(CONTENT_TYPE, kind);
    reply
}

/// Returns a 405 response unless the request's method is `GET` or `HEAD`.
fn reject_unless_get(request: &Request<Incoming>) -> Option<Reply> {
    if [Method::GET, Method::HEAD].contains(request.method()) {
        return None;
    }
    let mut rejection = reply(StatusCode::METHOD_NOT_ALLOWED, TEXT, "Only GET is allowed.\n");
    rejection.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
    Some(rejection)
}

fn health(state: Result<(), String>) -> Reply {
    match state {
        Ok(()) => reply(StatusCode::OK, TEXT, "ok\n"),
        Err(message) => reply(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("{message}\n")),
    }
}

/// Renders the index page, which has a link to each command as in ZooKeeper.
fn index_page(shared: &Shared) -> String {
    let path = &shared.config.admin.command_url;
    let link = |name| format!("<a href=\"{path}/{name}\">{name}</a>\n<br/>\n");
    COMMANDS.iter().map(|command| link(command.names[0])).collect()
}

/// Parses a query string. As in ZooKeeper, the first value wins if a parameter is repeated.
fn query(text: &str) -> Query {
    let decoded =
        |text: &str| percent_decode_str(&text.replace('+', " ")).decode_utf8_lossy().into_owned();
    let mut query = Query::new();
    for pair in text.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        query.entry(decoded(name)).or_insert_with(|| decoded(value));
    }
    query
}

/// Builds the response to a denied request, and records it if it may be a failed login.
pub(super) fn denied(
    shared: &Shared,
    caller: &Caller,
    command: &str,
    denial: AccessError,
) -> (StatusCode, CommandResponse) {
    if denial.is_failed_login() {
        caller.record_failed_login(shared);
    }
    let (status, message) = match denial {
        AccessError::MissingCredentials => (
            StatusCode::UNAUTHORIZED,
            "Auth info is missing for the command: send the header `Authorization: digest \
             USER:PASSWORD` for the super user, or for a user to whom the ACL of / grants all \
             permissions by name",
        ),
        AccessError::PrivatePaths => (
            StatusCode::UNAUTHORIZED,
            "Auth info is missing for the command, which lists private znodes: send the header \
             `Authorization: digest USER:PASSWORD` for an administrator, or set \
             pinfold.adminTrustsLocalCallers=true if no proxy runs on the server's machine",
        ),
        AccessError::NotAuthenticated => (StatusCode::UNAUTHORIZED, "Not authenticated"),
        AccessError::NotAuthorized => (
            StatusCode::FORBIDDEN,
            "Not authorized: the password is wrong, or the user is neither the super user \
             (DigestAuthenticationProvider.superDigest) nor named with all permissions in the ACL \
             of /",
        ),
        AccessError::SchemeRequired => (
            StatusCode::UNAUTHORIZED,
            "Not authenticated: the credentials do not satisfy enforce.auth.schemes or \
             sessionRequireClientSASLAuth",
        ),
        AccessError::MissingLogin => (
            StatusCode::UNAUTHORIZED,
            "Not logged in: log in at the top of the page, or send the header `Authorization: \
             digest USER:PASSWORD`",
        ),
        AccessError::UnknownUser => (
            StatusCode::UNAUTHORIZED,
            "Not authenticated: the password is wrong, or the user is neither a SASL user nor \
             named in an ACL",
        ),
        AccessError::AdministratorsOnly => (
            StatusCode::FORBIDDEN,
            "Not authorized: only administrators can see the servers and their sessions",
        ),
        AccessError::ReadOnlyUser => (
            StatusCode::FORBIDDEN,
            "Not authorized: no ACL that names this user allows it to write, create or delete",
        ),
    };
    (status, CommandResponse::error(command, message))
}

#[cfg(test)]
mod tests {
    #[test]
    fn query_keeps_the_first_value_of_a_repeated_parameter() {
        let query = super::query("traceMask=306&traceMask=1&a%20b=c+d&e&&=f");
        let pairs: Vec<_> = query.iter().map(|(name, value)| (&**name, &**value)).collect();
        assert_eq!(pairs, [("", "f"), ("a b", "c d"), ("e", ""), ("traceMask", "306")]);
    }
}
