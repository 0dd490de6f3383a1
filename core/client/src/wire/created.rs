//! Reconstructs the `Stat` of a new node when the server returns only its path.
//!
//! ZooKeeper 3.4 omits the `Stat` from every create, and versions before 3.8 omit it inside a
//! multi. The timestamps are estimated from the servers' clock. All other fields follow exactly
//! from the request and the response.

use bytes::Bytes;
use pinfold_proto::{CreateMode, Stat};

use crate::{MultiOp, MultiResult, Request, Response};

/// The properties of a new node that are known from the create request.
pub(crate) struct NewNode {
    is_ephemeral: bool,
    data_length: i32,
}

/// The transaction, session and time that created a node.
pub(crate) struct Creation {
    pub(crate) zxid: i64,
    pub(crate) session: i64,
    pub(crate) now_ms: i64,
}

impl NewNode {
    /// Returns one entry for each operation in `request`. An entry is `None` if the operation is
    /// not a create.
    pub(crate) fn all_of(request: &Request) -> Vec<Option<NewNode>> {
        match request {
            Request::Create { mode, data, .. } => vec![Some(NewNode::of(*mode, data))],
            Request::Multi { ops } => ops
                .iter()
                .map(|op| match op {
                    MultiOp::Create { mode, data, .. } => Some(NewNode::of(*mode, data)),
                    _ => None,
                })
                .collect(),
            _ => Vec::new(),
        }
    }

    fn of(mode: CreateMode, data: &Option<Bytes>) -> NewNode {
        let is_ephemeral = matches!(mode, CreateMode::Ephemeral | CreateMode::EphemeralSequential);
        let length = data.as_ref().map_or(0, Bytes::len);
        NewNode { is_ephemeral, data_length: i32::try_from(length).unwrap_or(i32::MAX) }
    }

    fn stat(&self, creation: &Creation) -> Stat {
        Stat {
            czxid: creation.zxid,
            mzxid: creation.zxid,
            pzxid: creation.zxid,
            ctime: creation.now_ms,
            mtime: creation.now_ms,
            ephemeral_owner: if self.is_ephemeral { creation.session } else { 0 },
            data_length: self.data_length,
            ..Stat::default()
        }
    }
}

/// Fills in every `Stat` that the server omitted from `response`.
pub(crate) fn fill_stats(response: &mut Response, nodes: &[Option<NewNode>], creation: &Creation) {
    let put = |stat: &mut Stat, node: &Option<NewNode>| {
        if let Some(node) = node
            && stat.czxid == 0
        {
            *stat = node.stat(creation);
        }
    };
    match response {
        Response::Created { stat, .. } => {
            for node in nodes {
                put(stat, node);
            }
        }
        Response::Multi(results) => {
            for (result, node) in results.iter_mut().zip(nodes) {
                if let MultiResult::Created { stat, .. } = result {
                    put(stat, node);
                }
            }
        }
        _ => {}
    }
}
