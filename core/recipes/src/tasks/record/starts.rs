//! The start record, which says which of a worker's assignments count as attempts.
//!
//! The record is the data of the worker's `assign/<id>` znode. It therefore costs one small write
//! for any number of starts, and leaves nothing behind when a client that does not know about it
//! deletes an assignment.
//!
//! A worker writes the record in a multi that checks the offers that it starts. A client that
//! withdraws an offer checks the record's version in the multi that deletes the assignment. An
//! offer is therefore either started or withdrawn, but never both.
//!
//! An ordinary assignment needs no such check, because it is never withdrawn from a live worker.
//! The worker adds it to the record while its handler is already running.

use std::collections::BTreeSet;

use bytes::Bytes;
use pinfold_client::Stat;
use serde::{Deserialize, Serialize};

use crate::base::payload::decode;
use crate::tasks::record::TaskId;

/// The set of assignments that a worker has started.
///
/// Workers usually start tasks in the order of assignment, so the record stays short at any
/// capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartRecord {
    /// The czxid of the newest assignment that has been started.
    #[serde(rename = "through")]
    pub(crate) through_czxid: i64,
    /// The tasks that have not been started, although their assignments are not newer than
    /// `through_czxid`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) except: BTreeSet<String>,
}

impl StartRecord {
    /// Returns `true` if the assignment of `task` that was created at `czxid` has been started.
    pub(crate) fn covers(&self, task: &TaskId, czxid: i64) -> bool {
        czxid <= self.through_czxid && !self.except.contains(task.as_str())
    }

    /// Decodes the data of a worker's `assign/<id>` znode. An invalid record is empty.
    pub(crate) fn decode(data: &Bytes, stat: &Stat) -> StartRecord {
        let (mut record, _) = decode::<StartRecord>(data).unwrap_or_default();
        // A record that was copied from another ensemble can name a zxid in the future.
        record.through_czxid = record.through_czxid.min(stat.mzxid);
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn start_record_keeps_its_stored_form() {
        let record = StartRecord { through_czxid: 7, except: ["t-01".into()].into() };
        assert_stored(&record, r#"{"through":7,"except":["t-01"]}"#);
    }
}
