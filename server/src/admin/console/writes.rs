//! The write endpoint of the console's API. The writes in a request are applied atomically, with
//! the permissions of the logged-in user.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::body::Incoming;
use hyper::{Request, StatusCode};
use pinfold_proto::{Acl, CreateMode, ErrorCode, path};
use pinfold_state::{CreateKind, Op, OpOutcome, Outcome};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::HttpError;
use super::permissions::{ConsoleUser, nearest_existing};
use crate::admin::access::Caller;
use crate::admin::body;
use crate::message::{Message, OperatorWrite};
use crate::shared::Shared;

/// How long to wait for the writes to be committed.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Deserialize)]
#[serde(tag = "op", rename_all = "snake_case", deny_unknown_fields)]
enum WriteRequest {
    Create {
        path: String,
        data: String,
        #[serde(default)]
        sequential: bool,
    },
    Set {
        path: String,
        data: String,
        version: i32,
    },
    Delete {
        path: String,
        version: i32,
    },
}

impl WriteRequest {
    fn into_op(self, shared: &Shared) -> Result<Op, String> {
        let data = |text: &str| match STANDARD.decode(text) {
            Ok(data) => Ok(Some(Bytes::from(data))),
            Err(error) => Err(format!("data is not valid base64: {error}")),
        };
        let validate = |path: String, is_complete: bool| {
            // The path of a sequential znode is incomplete until the server appends a counter. For
            // validation, we append a digit as a stand-in for that counter.
            let full_path = if is_complete { path.clone() } else { format!("{path}0") };
            path::validate(&full_path).map(|()| path).map_err(|error| error.to_string())
        };
        Ok(match self {
            WriteRequest::Create { path, data: text, sequential } => {
                let mode = if sequential {
                    CreateMode::PersistentSequential
                } else {
                    CreateMode::Persistent
                };
                Op::Create {
                    acl: inherited_acl(shared, &path),
                    path: validate(path, !sequential)?,
                    data: data(&text)?,
                    flags: mode.flags(),
                    kind: CreateKind::Plain,
                    inherits_acl: false,
                }
            }
            WriteRequest::Set { path, data: text, version } => {
                Op::SetData { path: validate(path, true)?, data: data(&text)?, version }
            }
            WriteRequest::Delete { path, version } => {
                Op::Delete { path: validate(path, true)?, version }
            }
        })
    }
}

/// Returns the ACL of the nearest ancestor of `path` that exists. A new znode receives this ACL, so
/// that the console never opens a hole in a protected subtree.
fn inherited_acl(shared: &Shared, path: &str) -> Vec<Acl> {
    let state = shared.state();
    let ancestor = path.rsplit_once('/').and_then(|(parent, _)| nearest_existing(&state, parent));
    let acl = ancestor.map(|node| node.acl.to_vec()).filter(|acl| !acl.is_empty());
    acl.unwrap_or_else(Acl::open_unsafe)
}

/// Describes the znode without which `op` fails with `NO_NODE`.
fn required_znode(op: &Op) -> String {
    match (op, op.path().rsplit_once('/')) {
        (Op::Create { .. }, Some((parent, _))) => format!("the parent {parent}"),
        _ => op.path().to_owned(),
    }
}

pub(super) fn check_writable(shared: &Shared) -> Result<(), HttpError> {
    if shared.mode().is_none() || shared.is_read_only() {
        let message = "the server is not accepting writes; its log gives the reason";
        return Err((StatusCode::SERVICE_UNAVAILABLE, message.to_owned()));
    }
    Ok(())
}

/// The share of the data limit that a write holds until it has completed or its caller has left.
struct Reservation<'a> {
    shared: &'a Shared,
    bytes: i64,
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.shared.data_limit.release(self.bytes);
    }
}

pub(super) async fn write(
    shared: &Shared,
    caller: &Caller,
    user: &ConsoleUser,
    request: Request<Incoming>,
) -> Result<Value, HttpError> {
    let bad_request = |message: String| (StatusCode::BAD_REQUEST, message);
    // Clients cannot read a znode that is larger than `frame_bytes`, so we limit the data to that
    // size. The data is encoded in Base64, which makes the request body a third larger.
    let max_bytes = shared.config.limits.frame_bytes / 3 * 4;
    let body = body::read(shared, request.into_body(), max_bytes).await?;
    let requests: Vec<WriteRequest> =
        serde_json::from_slice(&body).map_err(|error| bad_request(error.to_string()))?;
    let ops = requests
        .into_iter()
        .map(|request| request.into_op(shared))
        .collect::<Result<Vec<_>, _>>()
        .map_err(bad_request)?;
    ops.iter().try_for_each(|op| user.check_path(shared, op.path()))?;
    check_writable(shared)?;
    let auth = Arc::new(user.ids.clone());
    let limit = &shared.data_limit;
    let Ok(reserved) =
        limit.admit(&ops, &auth, body.len(), shared.clock.now_ms(), || shared.state())
    else {
        let message = "the data has reached pinfold.dataBytes or a quota; delete znodes first";
        return Err((StatusCode::INSUFFICIENT_STORAGE, message.to_owned()));
    };
    let _reservation = Reservation { shared, bytes: reserved };
    let targets: Vec<_> = ops.iter().map(required_znode).collect();
    let (reply_tx, done) = oneshot::channel();
    let write = OperatorWrite { ops, auth, address: caller.address() };
    let _ = shared.pipeline().send(Message::Write(write, reply_tx));
    let refusal = |error: ErrorCode| match error {
        ErrorCode::NoAuth => (StatusCode::FORBIDDEN, error.message().to_owned()),
        _ => (StatusCode::CONFLICT, error.message().to_owned()),
    };
    match tokio::time::timeout(COMMIT_TIMEOUT, done).await {
        Ok(Ok(Outcome::Multi(done))) => {
            let created = done.iter().map(|outcome| match outcome {
                OpOutcome::Created { path, .. } => path.as_str().into(),
                _ => Value::Null,
            });
            Ok(json!({ "created": created.collect::<Value>() }))
        }
        Ok(Ok(Outcome::MultiFailed { index, error: ErrorCode::NoNode })) => {
            Err((StatusCode::CONFLICT, format!("{} does not exist", targets[index])))
        }
        Ok(Ok(Outcome::MultiFailed { error, .. } | Outcome::Failed(error))) => Err(refusal(error)),
        _ => {
            let message = "the outcome of the write is unknown; check the znode before retrying";
            Err((StatusCode::SERVICE_UNAVAILABLE, message.to_owned()))
        }
    }
}
