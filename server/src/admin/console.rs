//! The web console, which consists of a page embedded in the binary and a JSON API.
//!
//! The page is static and is served without authentication. It loads its data from the API, which
//! needs a login. [`permissions`] decides who may call an endpoint, and the ACLs of the znodes
//! apply as well.

mod history;
mod holders;
mod identity;
mod permissions;
mod queries;
mod queues;
mod writes;

use std::sync::Arc;

use history::History;
use holders::HolderQuery;
use hyper::body::Incoming;
use hyper::header::{CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderValue, X_CONTENT_TYPE_OPTIONS};
use hyper::{Method, Request, StatusCode};
use permissions::{ConsoleUser, Scope};
use queues::throughput::Throughput;
pub(super) use queues::{CallerTree, ServeLocal};
use queues::{QueueQuery, actions, jobs};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::access::{self, Caller};
use super::body;
use super::commands::Query;
use super::http::{JSON, Reply, TEXT, denied, reply};
use super::prometheus::RecipeMetrics;
use crate::shared::Shared;

/// The URL path of the console.
pub(super) const CONSOLE: &str = "/console";

const PAGE: &str = "text/html; charset=utf-8";
const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";
/// The content security policy. It blocks resources from other origins and prevents the page from
/// being embedded in a frame.
const POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);

/// The maximum number of threads that read task queues or recipes for the console at once.
const MAX_READERS: usize = 2;

/// Expands to the entry in [`FILES`] for a file in the `page` directory.
macro_rules! page_file {
    ($kind:expr, $name:literal) => {
        (concat!("/", $name), $kind, include_str!(concat!("console/page/", $name)))
    };
}

/// The path, content type and contents of each static file.
const FILES: &[(&str, &str, &str)] = &[
    ("", PAGE, include_str!("console/page/index.html")),
    page_file!(STYLE, "style.css"),
    page_file!(SCRIPT, "api.js"),
    page_file!(SCRIPT, "chart.js"),
    page_file!(SCRIPT, "console.js"),
    page_file!(SCRIPT, "drafts.js"),
    page_file!(SCRIPT, "editor.js"),
    page_file!(SCRIPT, "focus.js"),
    page_file!(SCRIPT, "format.js"),
    page_file!(SCRIPT, "json.js"),
    page_file!(SCRIPT, "login.js"),
    page_file!(SCRIPT, "parts.js"),
    page_file!(SCRIPT, "preact.js"),
    page_file!(SCRIPT, "presses.js"),
    page_file!(SCRIPT, "servers.js"),
    page_file!(SCRIPT, "start.js"),
    page_file!(SCRIPT, "tree.js"),
    page_file!(SCRIPT, "holders/clients.js"),
    page_file!(SCRIPT, "holders/items.js"),
    page_file!(SCRIPT, "holders/list.js"),
    page_file!(SCRIPT, "tasks/actions.js"),
    page_file!(SCRIPT, "tasks/activity.js"),
    page_file!(SCRIPT, "tasks/bulk.js"),
    page_file!(SCRIPT, "tasks/controls.js"),
    page_file!(SCRIPT, "tasks/counts.js"),
    page_file!(SCRIPT, "tasks/data.js"),
    page_file!(SCRIPT, "tasks/failures.js"),
    page_file!(SCRIPT, "tasks/job.js"),
    page_file!(SCRIPT, "tasks/list.js"),
    page_file!(SCRIPT, "tasks/messages.js"),
    page_file!(SCRIPT, "tasks/overview.js"),
    page_file!(SCRIPT, "tasks/place.js"),
    page_file!(SCRIPT, "tasks/queue.js"),
    page_file!(SCRIPT, "tasks/queues.js"),
    page_file!(SCRIPT, "tasks/related.js"),
    page_file!(SCRIPT, "tasks/schedules.js"),
    page_file!(SCRIPT, "tasks/words.js"),
    page_file!(SCRIPT, "tasks/workers.js"),
    page_file!(SCRIPT, "tasks/workflow.js"),
];

/// The status and message of a failed request.
type HttpError = (StatusCode, String);

/// The state that all requests to the console share.
pub(super) struct Console {
    shared: Arc<Shared>,
    serve_local: ServeLocal,
    history: History,
    throughput: Throughput,
    recipes: Arc<RecipeMetrics>,
    readers: Arc<Semaphore>,
}

/// An endpoint of the API.
struct ConsoleRoute {
    /// The path under `/console/api/`.
    name: &'static str,
    method: Method,
    scope: Scope,
    endpoint: ConsoleEndpoint,
}

#[derive(Clone, Copy)]
enum ConsoleEndpoint {
    Znode,
    Children,
    Sessions,
    Ensemble,
    History,
    Identity,
    Queues(QueueQuery),
    Holders(HolderQuery),
    Write,
    QueueAction,
}

impl ConsoleRoute {
    const fn read(name: &'static str, endpoint: ConsoleEndpoint) -> ConsoleRoute {
        ConsoleRoute { name, method: Method::GET, scope: Scope::Read, endpoint }
    }

    const fn write(name: &'static str, endpoint: ConsoleEndpoint) -> ConsoleRoute {
        ConsoleRoute { name, method: Method::POST, scope: Scope::Write, endpoint }
    }

    const fn server(name: &'static str, endpoint: ConsoleEndpoint) -> ConsoleRoute {
        ConsoleRoute { name, method: Method::GET, scope: Scope::Server, endpoint }
    }
}

/// All endpoints of the API. A request is dispatched only through this table.
const ROUTES: &[ConsoleRoute] = &[
    ConsoleRoute::read("znode", ConsoleEndpoint::Znode),
    ConsoleRoute::read("children", ConsoleEndpoint::Children),
    ConsoleRoute::server("sessions", ConsoleEndpoint::Sessions),
    ConsoleRoute::server("ensemble", ConsoleEndpoint::Ensemble),
    ConsoleRoute::server("history", ConsoleEndpoint::History),
    ConsoleRoute::read("identity", ConsoleEndpoint::Identity),
    ConsoleRoute::read("queues", ConsoleEndpoint::Queues(queues::queues)),
    ConsoleRoute::read("queue", ConsoleEndpoint::Queues(queues::queue)),
    ConsoleRoute::read("task", ConsoleEndpoint::Queues(queues::task)),
    ConsoleRoute::read("overview", ConsoleEndpoint::Queues(jobs::overview)),
    ConsoleRoute::read("jobs", ConsoleEndpoint::Queues(jobs::jobs)),
    ConsoleRoute::read("job-ids", ConsoleEndpoint::Queues(jobs::job_ids)),
    ConsoleRoute::read("dependents", ConsoleEndpoint::Queues(jobs::dependents)),
    ConsoleRoute::read("retry-preview", ConsoleEndpoint::Queues(jobs::retry_preview)),
    ConsoleRoute::read("workflow", ConsoleEndpoint::Queues(jobs::workflow)),
    ConsoleRoute::read("workflows", ConsoleEndpoint::Queues(jobs::workflows)),
    ConsoleRoute::read("workers", ConsoleEndpoint::Queues(queues::workers)),
    ConsoleRoute::read("schedules", ConsoleEndpoint::Queues(queues::schedules)),
    ConsoleRoute::read("holders", ConsoleEndpoint::Holders(holders::list)),
    ConsoleRoute::read("recipe", ConsoleEndpoint::Holders(holders::details)),
    ConsoleRoute::write("write", ConsoleEndpoint::Write),
    ConsoleRoute::write("queue-action", ConsoleEndpoint::QueueAction),
];

/// Returns the method and path of each endpoint, and whether the login page must explain how to
/// create an administrator. This needs no credentials.
fn describe_api(shared: &Shared) -> Value {
    let routes = ROUTES.iter().map(|route| {
        json!({ "method": route.method.as_str(), "path": format!("{CONSOLE}/api/{}", route.name) })
    });
    let has_administrator = access::has_administrator(shared);
    json!({ "routes": routes.collect::<Value>(), "has_administrator": has_administrator })
}

/// Returns the response that rejects a request for the console, if the console is disabled or the
/// caller would not be admitted as a client. The static files contain no data, and stay available
/// so that the user can log in.
fn reject_request(shared: &Shared, caller: &Caller, path: &str) -> Option<Reply> {
    if !shared.config.credentials.console {
        let text = "The console is disabled by pinfold.console=false.\n";
        return Some(reply(StatusCode::NOT_FOUND, TEXT, text));
    }
    let endpoint = path.strip_prefix(CONSOLE)?.strip_prefix("/api/")?;
    let (status, response) =
        denied(shared, caller, endpoint, caller.check_enforced_schemes(shared).err()?);
    Some(reply(status, JSON, super::json::text(&response)))
}

impl Console {
    pub(super) fn new(
        shared: Arc<Shared>,
        serve_local: ServeLocal,
        recipes: Arc<RecipeMetrics>,
    ) -> Console {
        let history = History::default();
        let throughput = Throughput::new(&shared);
        let readers = Arc::new(Semaphore::new(MAX_READERS));
        Console { shared, serve_local, history, throughput, recipes, readers }
    }

    /// Records the samples for the charts until the future is dropped.
    pub(super) async fn record(self: Arc<Console>) {
        let record_queues = async {
            loop {
                tokio::time::sleep(Throughput::until_next_slot(&self.shared)).await;
                let console = self.clone();
                let record = move || console.throughput.record_slot(&console.shared);
                if let Err(error) = self.shared.environment.offload(record).await {
                    tracing::debug!(%error, "cannot record the throughput of the task queues");
                }
            }
        };
        tokio::join!(self.history.record(&self.shared), record_queues);
    }

    /// Handles a request for a path under [`CONSOLE`].
    pub(super) async fn respond(
        self: &Arc<Console>,
        caller: &Caller,
        query: Query,
        request: Request<Incoming>,
    ) -> Reply {
        let mut response = self.route(caller, query, request).await;
        let headers = response.headers_mut();
        headers.insert(CONTENT_SECURITY_POLICY, POLICY);
        headers.insert(X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
        // A shared cache does not recognize the page's login as a credential, and would otherwise
        // give one user's reply to another.
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn route(
        self: &Arc<Console>,
        caller: &Caller,
        query: Query,
        request: Request<Incoming>,
    ) -> Reply {
        let path = request.uri().path();
        if let Some(rejection) = reject_request(&self.shared, caller, path) {
            return rejection;
        }
        let is_directory = path.ends_with('/');
        let path = path.strip_prefix(CONSOLE).unwrap_or(path).trim_end_matches('/').to_owned();
        match FILES.iter().find(|(name, ..)| *name == path) {
            // The page's links are relative, so that a proxy can serve it under any prefix.
            Some(("", kind, text)) if is_directory => {
                let text = text.replace("\"console/", "\"");
                reply(StatusCode::OK, HeaderValue::from_static(kind), text)
            }
            Some((_, kind, text)) => reply(StatusCode::OK, HeaderValue::from_static(kind), *text),
            None => self.api(caller, &path, query, request).await,
        }
    }

    async fn api(
        self: &Arc<Console>,
        caller: &Caller,
        path: &str,
        query: Query,
        request: Request<Incoming>,
    ) -> Reply {
        let json_reply = |status, value: Value| reply(status, JSON, value.to_string());
        if path == "/api" {
            return json_reply(StatusCode::OK, describe_api(&self.shared));
        }
        let Some(name) = path.strip_prefix("/api/") else {
            return json_reply(StatusCode::NOT_FOUND, json!({ "error": "page not found" }));
        };
        let Some(route) = ROUTES.iter().find(|route| route.name == name) else {
            return json_reply(StatusCode::NOT_FOUND, json!({ "error": "unknown API endpoint" }));
        };
        let user = match ConsoleUser::admit(&self.shared, caller, route.scope) {
            Ok(user) => user,
            Err(denial) => {
                let (status, response) = denied(&self.shared, caller, name, denial);
                return reply(status, JSON, serde_json::to_string(&response).unwrap_or_default());
            }
        };
        if *request.method() != route.method {
            return json_reply(
                StatusCode::METHOD_NOT_ALLOWED,
                json!({ "error": format!("method not allowed; use {}", route.method) }),
            );
        }
        match self.call(route.endpoint, caller, user, query, request).await {
            Ok(value) => json_reply(StatusCode::OK, value),
            Err((status, message)) => json_reply(status, json!({ "error": message })),
        }
    }

    async fn call(
        self: &Arc<Console>,
        endpoint: ConsoleEndpoint,
        caller: &Caller,
        user: ConsoleUser,
        query: Query,
        request: Request<Incoming>,
    ) -> Result<Value, HttpError> {
        let shared = &*self.shared;
        if let Some(path) = query.get("path") {
            user.check_path(shared, path)?;
        }
        match endpoint {
            ConsoleEndpoint::Znode => queries::znode(shared, &query, &user),
            ConsoleEndpoint::Children => queries::children(shared, &query, &user),
            ConsoleEndpoint::Sessions => Ok(queries::sessions(shared).await),
            ConsoleEndpoint::Ensemble => Ok(queries::ensemble(shared).await),
            ConsoleEndpoint::History => Ok(self.history.to_json()),
            ConsoleEndpoint::Identity => Ok(identity::describe(shared, &query, &user)),
            ConsoleEndpoint::Queues(read) => {
                self.read_on_thread(move |console| read(console, &query, &user.ids)).await
            }
            ConsoleEndpoint::Holders(read) => {
                self.read_on_thread(move |console| read(console, &query, &user)).await
            }
            ConsoleEndpoint::Write => writes::write(shared, caller, &user, request).await,
            ConsoleEndpoint::QueueAction => {
                let body = body::read(shared, request.into_body(), actions::MAX_BODY_BYTES).await?;
                let target: Value = serde_json::from_slice(&body).unwrap_or_default();
                if let Some(path) = target["path"].as_str() {
                    user.check_path(shared, path)?;
                    // An action that finds nothing to change sends no write for an ACL to deny.
                    if user.is_team() && !identity::may_change(shared, path, &user.ids) {
                        let message = format!("the ACLs do not allow this user to change {path}");
                        return Err((StatusCode::FORBIDDEN, message));
                    }
                }
                actions::act(self, caller, &body).await
            }
        }
    }

    /// Runs a query that can examine many znodes on a blocking thread.
    async fn read_on_thread(
        self: &Arc<Console>,
        read: impl FnOnce(&Console) -> Result<Value, HttpError> + Send + 'static,
    ) -> Result<Value, HttpError> {
        // The thread owns the permit, because it continues if the caller disconnects.
        let permit = self.readers.clone().acquire_owned().await;
        let console = self.clone();
        let response = self.shared.environment.offload(move || {
            let _permit = permit;
            read(&console)
        });
        response.await.map_err(|error| (StatusCode::SERVICE_UNAVAILABLE, error.to_string()))?
    }
}
