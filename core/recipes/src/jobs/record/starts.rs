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
//!
//! The assignments of one multi have the same czxid. They reach the worker one by one, in the order
//! of their IDs, and the connection can fail between two of them. A record therefore ends at a
//! czxid and an ID, and never covers an assignment that its writer has not seen.

use std::collections::BTreeSet;

use bytes::Bytes;
use pinfold_client::Stat;
use serde::{Deserialize, Serialize};

use crate::base::payload::decode;
use crate::jobs::record::JobId;

/// The set of assignments that a worker has started.
///
/// Workers usually start jobs in the order of assignment, so the record stays short at any
/// capacity.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct StartRecord {
    /// The czxid of the newest assignment that has been started.
    #[serde(rename = "through")]
    pub(crate) through_czxid: i64,
    /// The highest ID that has been started among the assignments with that czxid. If this is
    /// `None`, the record extends to all of them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) last: Option<String>,
    /// The jobs that have not been started, although their assignments are not newer than
    /// `through_czxid`.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(crate) except: BTreeSet<String>,
}

impl StartRecord {
    /// Returns `true` if the assignment of `job` that was created at `czxid` has been started.
    pub(crate) fn covers(&self, job: &JobId, czxid: i64) -> bool {
        self.reaches(job, czxid) && !self.except.contains(job.as_str())
    }

    /// Moves the end of the record to an assignment, unless the record already reaches it.
    pub(crate) fn extend_to(&mut self, job: &JobId, czxid: i64) {
        if !self.reaches(job, czxid) {
            self.through_czxid = czxid;
            self.last = Some(job.to_string());
        }
    }

    fn reaches(&self, job: &JobId, czxid: i64) -> bool {
        match &self.last {
            Some(last) => (czxid, job.as_str()) <= (self.through_czxid, last.as_str()),
            None => czxid <= self.through_czxid,
        }
    }

    /// Decodes the data of a worker's `assign/<id>` znode. An invalid record is empty.
    pub(crate) fn decode(data: &Bytes, stat: &Stat) -> StartRecord {
        let (mut record, _) = decode::<StartRecord>(data).unwrap_or_default();
        // A record that was copied from another ensemble can name a zxid in the future.
        if record.through_czxid > stat.mzxid {
            record.through_czxid = stat.mzxid;
            record.last = None;
        }
        record
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    fn id(name: &str) -> JobId {
        JobId::parse(name).unwrap()
    }

    /// Returns which of three assignments with `czxid` the record covers.
    fn covered(record: &StartRecord, czxid: i64) -> [bool; 3] {
        ["t-01", "t-02", "t-03"].map(|name| record.covers(&id(name), czxid))
    }

    #[test]
    fn start_record_keeps_its_stored_form() {
        let mut record =
            StartRecord { through_czxid: 7, last: None, except: ["t-01".into()].into() };
        assert_stored(&record, r#"{"through":7,"except":["t-01"]}"#);
        record.extend_to(&id("t-02"), 8);
        assert_stored(&record, r#"{"through":8,"last":"t-02","except":["t-01"]}"#);
    }

    #[test]
    fn record_ends_within_a_multi() {
        let mut record = StartRecord::default();
        record.extend_to(&id("t-02"), 7);
        record.extend_to(&id("t-01"), 7);
        record.extend_to(&id("t-03"), 6);
        assert_eq!(covered(&record, 6), [true; 3]);
        assert_eq!(covered(&record, 7), [true, true, false]);
        assert_eq!(covered(&record, 8), [false; 3]);
    }

    #[test]
    fn record_without_last_covers_its_whole_czxid() {
        let mut record = StartRecord { through_czxid: 7, ..StartRecord::default() };
        record.extend_to(&id("t-01"), 7);
        assert_eq!(covered(&record, 7), [true; 3]);
    }

    #[test]
    fn copied_record_covers_the_assignments_that_were_copied_with_it() {
        let data = Bytes::from_static(b"{\"through\":90,\"last\":\"t-01\"}\n");
        let record = StartRecord::decode(&data, &Stat { mzxid: 7, ..Stat::default() });
        assert_eq!(covered(&record, 7), [true; 3]);
        assert_eq!(covered(&record, 8), [false; 3]);
    }
}
