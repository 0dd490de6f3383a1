//! Downloads and restores snapshots over HTTP.
//!
//! The snapshots use ZooKeeper's format, so Pinfold and ZooKeeper can restore each other's
//! snapshots.
//!
//! Any client can name itself in the ACL of `/` while that is open, so being an administrator is
//! not enough. The ACLs of the znodes must also allow what the command does.

use std::collections::HashSet;
use std::io::{self, Write};
use std::sync::Mutex;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::header::{ALLOW, HeaderName, HeaderValue};
use hyper::{Method, Request, StatusCode};
use pinfold_proto::{Acl, Id, Perms};
use pinfold_recipes::internal::discard_skipped;
use pinfold_state::initial::CONFIG;
use pinfold_state::zookeeper::{snapshot_size, write_snapshot};
use pinfold_state::{Snapshot, acl, prepare_restore};
use pinfold_storage::MAX_RECORD_DATA;
use pinfold_system::internal::lock;
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use super::access::{grants_all, is_super};
use super::commands::{CommandResponse, Query};
use super::http::{BINARY, JSON, Reply, reply};
use super::{body, json};
use crate::message::Message;
use crate::shared::Shared;

const LAST_ZXID: HeaderName = HeaderName::from_static("last_zxid");
const SIZE: HeaderName = HeaderName::from_static("snapshot_size");
/// The size limit for a restored snapshot. The snapshot must fit in a single log record together
/// with the entry's header.
const MAX_SNAPSHOT_BYTES: usize = MAX_RECORD_DATA - 1024;
/// How long to wait for a restore to be committed.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(60);

/// The `snapshot` or `restore` command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transfer {
    Snapshot,
    Restore,
}

/// The time at which each command last ran. Both commands are expensive, so they are rate limited.
#[derive(Debug, Default)]
pub(super) struct RateLimits {
    snapshot: Mutex<Option<Instant>>,
    restore: Mutex<Option<Instant>>,
}

impl Transfer {
    pub(super) fn named(command: &str) -> Option<Transfer> {
        match command {
            "snapshot" => Some(Transfer::Snapshot),
            "restore" => Some(Transfer::Restore),
            _ => None,
        }
    }

    /// Runs the command for an administrator with the identities `ids`.
    pub(super) async fn respond(
        self,
        shared: &Shared,
        rate_limits: &RateLimits,
        ids: Vec<Id>,
        query: &Query,
        request: Request<Incoming>,
    ) -> Reply {
        let admin = &shared.config.admin;
        let statistics = &shared.statistics;
        let limited = match self {
            Transfer::Snapshot => &statistics.snapshots_limited,
            Transfer::Restore => &statistics.restores_limited,
        };
        let (name, is_enabled, method, last_run) = match self {
            Transfer::Snapshot => ("snapshot", admin.snapshots, Method::GET, &rate_limits.snapshot),
            Transfer::Restore => ("restore", admin.restores, Method::POST, &rate_limits.restore),
        };
        let reject = |status, message: &str| {
            reply(status, JSON, json::text(&CommandResponse::error(name, message)))
        };
        if !is_enabled {
            let message = format!("disabled by admin.{name}.enabled=false");
            return reject(StatusCode::SERVICE_UNAVAILABLE, &message);
        }
        if *request.method() != method {
            let mut response = reject(
                StatusCode::METHOD_NOT_ALLOWED,
                &format!("method not allowed; use {method}"),
            );
            let allowed = HeaderValue::from_str(method.as_str());
            if let Ok(value) = allowed {
                response.headers_mut().insert(ALLOW, value);
            }
            return response;
        }
        if shared.mode().is_none() {
            return reject(StatusCode::SERVICE_UNAVAILABLE, "the server is not serving clients");
        }
        if !is_allowed(last_run, admin.rate_limit) {
            limited.add(1);
            let interval = admin.rate_limit.as_millis();
            let message =
                format!("limited to once every {interval} ms by admin.rateLimiterIntervalInMS");
            return reject(StatusCode::TOO_MANY_REQUESTS, &message);
        }
        let started = Instant::now();
        let result = match self {
            Transfer::Snapshot => snapshot(shared, ids, query).await,
            Transfer::Restore => restore(shared, ids, request).await,
        };
        if self == Transfer::Restore {
            match result {
                Ok(_) => statistics.restores.add(started.elapsed().as_millis() as u64),
                Err(_) => statistics.restore_errors.add(1),
            }
        }
        result.unwrap_or_else(|(status, message)| {
            // A failed attempt does not count against the rate limit.
            *lock(last_run) = None;
            reject(status, &message)
        })
    }

    /// Checks that the ACLs in `state` allow `ids` to download or to replace all of its znodes.
    /// This visits every znode, so it must run on a blocking thread.
    fn check_acls(self, state: &Snapshot, ids: &[Id]) -> Result<(), HttpError> {
        // A restore keeps the members, and their znode is read-only.
        let is_affected = |path: &str| self == Transfer::Snapshot || path != CONFIG;
        // Equal ACLs share one allocation.
        let mut seen = HashSet::new();
        let mut lists =
            state.acls().filter(|(path, list)| is_affected(path) && seen.insert(list.as_ptr()));
        if is_super(ids) || lists.all(|(_, list)| self.is_granted_by(list, ids)) {
            return Ok(());
        }
        let refusal = match self {
            Transfer::Snapshot => "read a znode or the password hashes in its ACL",
            Transfer::Restore => "replace a znode, which needs all five permissions",
        };
        let message = format!(
            "Not authorized: an ACL does not allow this user to {refusal}; run the command as the \
             super user (DigestAuthenticationProvider.superDigest)"
        );
        Err((StatusCode::FORBIDDEN, message))
    }

    fn is_granted_by(self, list: &[Acl], ids: &[Id]) -> bool {
        match self {
            Transfer::Snapshot => {
                let has_hashes = list.iter().any(|entry| entry.id.scheme == "digest");
                acl::allows(list, Perms::READ, ids)
                    && (!has_hashes || acl::allows(list, Perms::ADMIN, ids))
            }
            Transfer::Restore => grants_all(list, ids),
        }
    }
}

fn is_allowed(last: &Mutex<Option<Instant>>, interval: Duration) -> bool {
    let mut last = lock(last);
    let is_allowed = last.is_none_or(|last| last.elapsed() >= interval);
    if is_allowed {
        *last = Some(Instant::now());
    }
    is_allowed
}

type HttpError = (StatusCode, String);

fn internal_error(error: impl std::fmt::Display) -> HttpError {
    (StatusCode::INTERNAL_SERVER_ERROR, error.to_string())
}

async fn snapshot(shared: &Shared, ids: Vec<Id>, query: &Query) -> Result<Reply, HttpError> {
    let image = shared.state().snapshot();
    let zxid = format!("{:#x}", image.last_zxid());
    let environment = shared.environment.clone();
    let is_streamed = query.get("streaming").is_none_or(|text| text.eq_ignore_ascii_case("true"));
    let measure = move || -> Result<_, HttpError> {
        // Without streaming, the snapshot stays on the server's disk.
        if is_streamed {
            Transfer::Snapshot.check_acls(&image, &ids)?;
        }
        Ok((snapshot_size(&image), image))
    };
    let (size, image) = environment.offload(measure).await.map_err(internal_error)??;
    let mut reply = if is_streamed {
        let (sender, mut chunks) = mpsc::channel(4);
        tokio::spawn(async move {
            // If the client disconnects, the write fails and this task ends.
            let _ = environment.offload(move || write_snapshot(&image, BodyWriter(sender))).await;
        });
        let frames = stream::poll_fn(move |context| chunks.poll_recv(context));
        let mut reply = reply(StatusCode::OK, BINARY, "");
        *reply.body_mut() = StreamBody::new(frames).boxed();
        reply
    } else {
        let _ = shared.pipeline().send(Message::TakeSnapshot);
        reply(StatusCode::OK, JSON, json::text(&CommandResponse::success("snapshot", Vec::new())))
    };
    for (name, value) in [(LAST_ZXID, zxid), (SIZE, size.to_string())] {
        reply.headers_mut().insert(name, HeaderValue::from_str(&value).map_err(internal_error)?);
    }
    Ok(reply)
}

/// A writer that feeds a streaming response body. It blocks while the client is not keeping up.
struct BodyWriter(mpsc::Sender<io::Result<Frame<Bytes>>>);

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Ok(Frame::data(Bytes::copy_from_slice(bytes)));
        let sent = self.0.blocking_send(chunk);
        sent.map(|()| bytes.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

async fn restore(
    shared: &Shared,
    ids: Vec<Id>,
    request: Request<Incoming>,
) -> Result<Reply, HttpError> {
    let too_large = || {
        let message = format!(
            "the snapshot exceeds the limit of {MAX_SNAPSHOT_BYTES} bytes; use `pinfold restore` \
             to restore it into a new data directory"
        );
        (StatusCode::PAYLOAD_TOO_LARGE, message)
    };
    let received = match body::read(shared, request.into_body(), MAX_SNAPSHOT_BYTES).await {
        Err((StatusCode::PAYLOAD_TOO_LARGE, _)) => Err(too_large()),
        received => received,
    }?;
    let live = shared.state().snapshot();
    let wall_ms = shared.environment.wall_ms();
    let prepare = move || {
        Transfer::Restore.check_acls(&live, &ids)?;
        // This also validates the snapshot before it is replicated to any server's log.
        prepare_restore(&received, &live, wall_ms, discard_skipped)
            .map_err(|message| (StatusCode::BAD_REQUEST, message))
    };
    let image = Bytes::from(shared.environment.offload(prepare).await.map_err(internal_error)??);
    if image.len() > MAX_SNAPSHOT_BYTES {
        return Err(too_large());
    }
    let (reply_tx, restored) = oneshot::channel();
    let _ = shared.pipeline().send(Message::Restore(image, reply_tx));
    let zxid = match tokio::time::timeout(RESTORE_TIMEOUT, restored).await {
        Ok(Ok(Some(zxid))) => zxid,
        Ok(_) => return Err(internal_error("the snapshot was not restored; see the server log")),
        Err(_) => {
            return Err(internal_error(
                "timed out waiting for a majority; the restore may still complete",
            ));
        }
    };
    let fields = vec![("last_zxid".into(), format!("{zxid:#x}").into())];
    Ok(reply(StatusCode::OK, JSON, json::text(&CommandResponse::success("restore", fields))))
}
