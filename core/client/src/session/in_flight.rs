//! Tracks the requests that are waiting for a response.

use std::collections::VecDeque;
use std::sync::Arc;

use pinfold_proto::{ErrorCode, WatcherType};
use tokio::time::Instant;

use crate::shared::{Call, Completion};
use crate::watches::emulated::Probe;
use crate::watches::{Target, WatchKey, WatchKind};
use crate::wire::created::NewNode;
use crate::wire::{Extension, ReplyKind};
use crate::{Error, MultiOp, Outcome, ReadOp, Request, Response};

/// The number of connection losses after which the client stops retrying a read.
///
/// The read's own response might be what breaks the connection. Without a limit, the client would
/// retry such a read forever.
const MAX_LOST_CONNECTIONS: u8 = 3;

/// A request that is waiting for its response.
pub(crate) struct PendingRequest {
    pub(crate) xid: i32,
    pub(crate) kind: ReplyKind,
    pub(crate) completion: Completion,
    pub(crate) subject: Subject,
    pub(crate) is_write: bool,
    pub(crate) is_close: bool,
    /// The watch that this request sets.
    pub(crate) watch: Option<PendingWatch>,
    /// The watches that this request removes.
    pub(crate) removal: Option<Removal>,
    pub(crate) extension: Option<Box<Extension>>,
    /// The result, if the client resolved this request without asking the server. The result is
    /// delivered after all earlier requests have completed.
    pub(crate) local: Option<Result<Response, Error>>,
    /// The nodes that this request creates. If the server omits a node's `Stat` from the response,
    /// we reconstruct the `Stat` from this information.
    pub(crate) created: Vec<Option<NewNode>>,
    /// The probe that this request sends on behalf of an emulated watch, or `None` for any other
    /// request.
    pub(crate) probe: Option<Probe>,
    /// The offset of this request's first byte in the connection's output stream.
    pub(crate) offset: u64,
    pub(crate) sent_at: Instant,
    /// The number of connections that were lost while this request was in flight.
    pub(crate) lost_connections: u8,
    /// The value of [`Call::outlives_session`], for a read that has to be sent again.
    pub(crate) outlives_session: bool,
    /// The value of [`Call::ignores_chroot`].
    pub(crate) ignores_chroot: bool,
}

/// A watch that the server has not confirmed yet.
pub(crate) struct PendingWatch {
    /// For an `exists` request, this becomes an existence watch if the response finds no node.
    pub(crate) kind: WatchKind,
    /// The path, including the chroot.
    pub(crate) path: Arc<str>,
    pub(crate) target: Target,
}

impl PendingRequest {
    pub(crate) fn new(
        xid: i32,
        completion: Completion,
        offset: u64,
        now: Instant,
    ) -> PendingRequest {
        PendingRequest {
            xid,
            kind: ReplyKind::Done,
            completion,
            subject: Subject::None,
            is_write: false,
            is_close: false,
            watch: None,
            removal: None,
            extension: None,
            local: None,
            created: Vec::new(),
            probe: None,
            offset,
            sent_at: now,
            lost_connections: 0,
            outlives_session: false,
            ignores_chroot: false,
        }
    }

    /// Returns `true` if this request is a read that has not used up its retries.
    pub(crate) fn is_retryable(&self) -> bool {
        matches!(self.subject, Subject::Read(_)) && self.lost_connections + 1 < MAX_LOST_CONNECTIONS
    }

    /// Converts a read back into a call, so that it can be sent again.
    pub(crate) fn into_call(self) -> Option<Call> {
        let Subject::Read(request) = self.subject else { return None };
        Some(Call {
            watch: self.watch.map(|watch| watch.target),
            extension: self.extension,
            lost_connections: self.lost_connections + 1,
            outlives_session: self.outlives_session,
            ignores_chroot: self.ignores_chroot,
            ..Call::new(request, self.completion)
        })
    }

    /// Returns `true` if this request is a write that may have reached the server. `written` is the
    /// number of bytes that the client sent before the connection was lost.
    pub(crate) fn may_have_written(&self, written: u64) -> bool {
        self.is_write && self.offset < written
    }

    /// Returns the `CONNECTION_LOSS` error for this request. `written` is the number of bytes that
    /// the client sent before the connection was lost.
    pub(crate) fn connection_loss_error(&self, written: u64) -> Error {
        let error = Error::new(
            ErrorCode::ConnectionLoss,
            "the connection was lost before the response arrived",
        );
        let outcome = if self.may_have_written(written) {
            Outcome::MaybeApplied
        } else {
            Outcome::NotApplied
        };
        self.add_path(error.with_outcome(outcome))
    }

    /// Adds the caller's paths to any errors in `result`.
    pub(crate) fn with_paths(&self, result: Result<Response, Error>) -> Result<Response, Error> {
        match (result, &self.subject) {
            (Err(error), _) => Err(self.add_path(error)),
            (Ok(Response::MultiRead(results)), Subject::Read(Request::MultiRead { ops })) => {
                let result = |(result, op): (Result<_, Error>, &ReadOp)| {
                    result.map_err(|error| error.with_path(op.path()))
                };
                Ok(Response::MultiRead(results.into_iter().zip(ops).map(result).collect()))
            }
            (ok, _) => ok,
        }
    }

    /// Returns the request's path as the caller passed it, if the request has a single path.
    pub(crate) fn path(&self) -> Option<&str> {
        match &self.subject {
            Subject::Path(path) => Some(path),
            Subject::Read(request) => request.path(),
            Subject::None | Subject::Ops(_) => None,
        }
    }

    /// Adds the path of this request, or of its failed multi operation, to `error`.
    pub(crate) fn add_path(&self, error: Error) -> Error {
        let (path, is_create) = match &self.subject {
            Subject::Ops(ops) => match error.op_index().and_then(|index| ops.get(index)) {
                Some(op) => (Some(op.path.as_str()), op.is_create),
                None => return error,
            },
            _ => (self.path(), matches!(self.kind, ReplyKind::Created | ReplyKind::CreatedPath)),
        };
        let Some(path) = path else { return error };
        if is_create && error.is(ErrorCode::NoNode) {
            return missing_parent(path).with_op_index(error.op_index());
        }
        error.with_path(path)
    }
}

/// Returns the `NO_NODE` error for a create of `path`, where that code refers to the parent.
fn missing_parent(path: &str) -> Error {
    let message = match path.rsplit_once('/') {
        Some((parent, _)) if !parent.is_empty() => format!("there is no parent {parent}"),
        // The root of a server always exists.
        _ => "there is no parent, because the chroot does not exist".to_owned(),
    };
    Error::new(ErrorCode::NoNode, message).with_path(path)
}

/// The watches that a request removes. The path includes the chroot.
pub(crate) enum Removal {
    One(WatchKey, WatcherType, Arc<str>),
    All(WatcherType, Arc<str>),
}

/// The parts of a request that we keep after encoding it. They are mainly used to add paths to
/// errors.
pub(crate) enum Subject {
    None,
    Path(String),
    /// A read is kept in full, because it may have to be sent again.
    Read(Request),
    /// The operations of a multi.
    Ops(Vec<OpSubject>),
}

/// The parts of a multi operation that describe its failure.
pub(crate) struct OpSubject {
    path: String,
    is_create: bool,
}

impl OpSubject {
    fn of(op: MultiOp) -> OpSubject {
        let is_create = matches!(op, MultiOp::Create { .. });
        OpSubject { path: op.into_path(), is_create }
    }
}

impl Subject {
    /// Extracts the parts to keep from a request that has been encoded.
    pub(crate) fn of(request: Request) -> Subject {
        match request {
            Request::Multi { ops } => Subject::Ops(ops.into_iter().map(OpSubject::of).collect()),
            request if request.is_read() => Subject::Read(request),
            request => request.into_path().map_or(Subject::None, Subject::Path),
        }
    }
}

/// The requests in flight on a connection, in the order in which they were sent.
pub(crate) type InFlight = VecDeque<PendingRequest>;
