//! Encodes responses and watch events in the wire format.

use std::sync::Arc;

use bytes::{BufMut, Bytes, BytesMut};
use pinfold_proto::records::{
    ConnectResponse, Create2Response, CreateResponse, GetDataResponse, ReplyHeader,
    SetSaslResponse, StatResponse, SyncRequest,
};
use pinfold_proto::{
    ErrorCode, EventType, KeeperState, MultiOpResult, MultiResponse, OpCode, Stat,
    XID_NOTIFICATION, frame, jute,
};
use pinfold_state::{OpOutcome, Outcome, TreeEventKind};

/// The size of an encoded `Stat`, in bytes.
const STAT_BYTES: usize = 68;
/// The size of an event's frame without its path, in bytes.
const EVENT_BYTES: usize = 32;

/// The response format of a request that goes through the log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ReplyForm {
    /// The response body of a single operation.
    Op(OpCode),
    /// One result for each operation of a multi.
    Multi(Vec<OpCode>),
    /// A header without a body.
    Header,
    /// The failure of a write that exceeds the limit on the data. The log entry is a multi with one
    /// more operation than the request, and that operation always fails.
    Refused {
        /// The number of operations if the request is a multi, and `None` otherwise.
        multi_ops: Option<usize>,
        /// The operation that fails with `QUOTA_EXCEEDED`, unless one has an error of its own.
        op: usize,
    },
}

/// Appends a success response whose body is written by `body`.
pub(crate) fn ok(out: &mut BytesMut, xid: i32, zxid: i64, body: impl FnOnce(&mut BytesMut)) {
    frame::write(out, |out| {
        jute::write(out, &ReplyHeader { xid, zxid, err: 0 });
        body(out);
    });
}

/// Appends the response to a `multiRead` request whose operations are all writes. The response is
/// an error followed by an empty list of results.
pub(crate) fn writes_in_multi_read(out: &mut BytesMut, xid: i32, zxid: i64) {
    frame::write(out, |out| {
        jute::write(out, &ReplyHeader { xid, zxid, err: ErrorCode::MarshallingError.code() });
        MultiResponse::default().encode(out);
    });
}

/// Appends a response that only has a header.
pub(crate) fn header(out: &mut BytesMut, xid: i32, zxid: i64, error: ErrorCode) {
    frame::write(out, |out| jute::write(out, &ReplyHeader { xid, zxid, err: error.code() }));
}

/// Appends a znode's data and `Stat` without making an intermediate copy of the data.
pub(crate) fn put_data(out: &mut BytesMut, data: Option<&Arc<[u8]>>, stat: &Stat) {
    match data {
        Some(data) => {
            // Without room for the `Stat`, the buffer would double after the data, and the response
            // would count twice against `pinfold.totalUnreadBytes`.
            out.reserve(4 + data.len() + STAT_BYTES);
            out.put_i32(data.len() as i32);
            out.put_slice(data);
        }
        None => out.put_i32(-1),
    }
    jute::write(out, stat);
}

/// Appends the response for the outcome of a log entry.
pub(crate) fn outcome(
    out: &mut BytesMut,
    xid: i32,
    zxid: i64,
    form: &ReplyForm,
    outcome: &Outcome,
) {
    match (form, outcome) {
        (_, Outcome::Failed(error)) => header(out, xid, zxid, *error),
        (ReplyForm::Op(code), Outcome::Done(done)) => {
            ok(out, xid, zxid, |out| put_done(out, *code, done))
        }
        (ReplyForm::Multi(codes), Outcome::Multi(done)) => {
            let parts = codes.iter().zip(done).map(|(code, done)| part(*code, done));
            let response = MultiResponse { results: parts.collect() };
            ok(out, xid, zxid, |out| response.encode(out));
        }
        (ReplyForm::Multi(codes), Outcome::MultiFailed { index, error }) => {
            failed_multi(out, xid, zxid, codes.len(), *index, *error);
        }
        (ReplyForm::Refused { multi_ops, op }, Outcome::MultiFailed { index, error }) => {
            let (index, error) = if *index < multi_ops.unwrap_or(1) {
                (*index, *error)
            } else {
                (*op, ErrorCode::QuotaExceeded)
            };
            match multi_ops {
                Some(count) => failed_multi(out, xid, zxid, *count, index, error),
                None => header(out, xid, zxid, error),
            }
        }
        _ => header(out, xid, zxid, ErrorCode::Ok),
    }
}

/// Appends the response to a multi of `count` operations, of which the one at `index` has failed.
fn failed_multi(
    out: &mut BytesMut,
    xid: i32,
    zxid: i64,
    count: usize,
    index: usize,
    error: ErrorCode,
) {
    let code_at = |at: usize| match at.cmp(&index) {
        std::cmp::Ordering::Less => ErrorCode::Ok,
        std::cmp::Ordering::Equal => error,
        std::cmp::Ordering::Greater => ErrorCode::RuntimeInconsistency,
    };
    let parts = (0..count).map(|at| MultiOpResult::Error(code_at(at).code()));
    let response = MultiResponse { results: parts.collect() };
    ok(out, xid, zxid, |out| response.encode(out));
}

fn put_done(out: &mut BytesMut, code: OpCode, done: &OpOutcome) {
    match done {
        OpOutcome::Created { path, .. } if code == OpCode::Create => {
            jute::write(out, &CreateResponse { path: path.to_string() });
        }
        OpOutcome::Created { path, stat } => {
            jute::write(out, &Create2Response { path: path.to_string(), stat: *stat });
        }
        OpOutcome::Stat(stat) => jute::write(out, &StatResponse { stat: *stat }),
        OpOutcome::Configured { text, stat } => {
            let data = Some(text.clone());
            jute::write(out, &GetDataResponse { data, stat: *stat });
        }
        OpOutcome::Deleted | OpOutcome::Checked => {}
    }
}

fn part(code: OpCode, done: &OpOutcome) -> MultiOpResult {
    match done {
        OpOutcome::Created { path, .. } if code == OpCode::Create => {
            MultiOpResult::Create(CreateResponse { path: path.to_string() })
        }
        // Containers and TTL znodes use the same response as `create2`.
        OpOutcome::Created { path, stat } => {
            MultiOpResult::Create2(Create2Response { path: path.to_string(), stat: *stat })
        }
        OpOutcome::Deleted => MultiOpResult::Delete,
        OpOutcome::Stat(stat) => MultiOpResult::SetData(StatResponse { stat: *stat }),
        // `Configured` does not occur here, because a multi cannot contain a `reconfig`.
        OpOutcome::Checked | OpOutcome::Configured { .. } => MultiOpResult::Check,
    }
}

/// Appends the response to a `sync` request.
pub(crate) fn synced(out: &mut BytesMut, xid: i32, zxid: i64, path: String) {
    ok(out, xid, zxid, |out| jute::write(out, &SyncRequest { path }));
}

/// Appends a watch event.
pub(crate) fn event(out: &mut BytesMut, kind: EventType, path: &str, zxid: i64) {
    out.reserve(EVENT_BYTES + path.len());
    ok(out, XID_NOTIFICATION, zxid, |out| put_event(out, kind, path));
}

/// Appends the fields of a [`pinfold_proto::WatcherEvent`], which would own a copy of the path.
fn put_event(out: &mut BytesMut, kind: EventType, path: &str) {
    jute::write(out, &(kind as i32, KeeperState::SyncConnected as i32, path));
}

/// Appends the event for a created znode, followed by the znode's data and stat.
pub(crate) fn event_with_data(
    out: &mut BytesMut,
    path: &str,
    data: Option<&Arc<[u8]>>,
    stat: &Stat,
) {
    ok(out, XID_NOTIFICATION, stat.czxid, |out| {
        put_event(out, EventType::NodeCreated, path);
        put_data(out, data, stat);
    });
}

/// Converts a tree event kind to the event type of the wire protocol.
pub(crate) fn event_type(kind: TreeEventKind) -> EventType {
    match kind {
        TreeEventKind::Created => EventType::NodeCreated,
        TreeEventKind::Deleted => EventType::NodeDeleted,
        TreeEventKind::DataChanged => EventType::NodeDataChanged,
        TreeEventKind::ChildrenChanged => EventType::NodeChildrenChanged,
    }
}

/// The session that a successful handshake reports to the client.
#[derive(Default)]
pub(crate) struct GrantedSession {
    pub(crate) session_id: i64,
    pub(crate) password: [u8; 16],
    pub(crate) timeout_ms: i32,
}

/// Appends the response to a handshake. If `session` is `None`, the response indicates that the
/// session is invalid or has expired.
pub(crate) fn connected(
    out: &mut BytesMut,
    session: Option<GrantedSession>,
    read_only: Option<bool>,
) {
    let GrantedSession { session_id, password, timeout_ms } = session.unwrap_or_default();
    let response = ConnectResponse {
        protocol_version: 0,
        timeout_ms,
        session_id,
        password: Some(Bytes::copy_from_slice(&password)),
        read_only,
    };
    frame::write(out, |out| response.encode(out));
}

/// Appends the response to a failed SASL exchange. As in ZooKeeper, it has a body with a null token
/// despite the error.
pub(crate) fn sasl_failure(out: &mut BytesMut, xid: i32, error: ErrorCode) {
    frame::write(out, |out| {
        jute::write(out, &ReplyHeader { xid, zxid: 0, err: error.code() });
        jute::write(out, &SetSaslResponse { token: None });
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_data_response_allocates_only_its_own_size() {
        let mut out = BytesMut::new();
        let data = Arc::<[u8]>::from(vec![0; 1_000_000]);
        ok(&mut out, 1, 1, |out| put_data(out, Some(&data), &Stat::default()));
        assert_eq!(out.capacity(), out.len());
    }
}
