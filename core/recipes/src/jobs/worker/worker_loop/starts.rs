//! Writes the worker's start record. See `record::starts` for its format.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::BoxFuture;
use pinfold_client::ErrorCode::BadVersion;
use pinfold_client::{Client, Error, MultiOp};
use rustc_hash::FxHashMap;
use tokio::time::sleep;

use super::WorkerLoop;
use crate::base::bulk::batch_limit;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::encode;
use crate::base::session::{ErrorClass, classify};
use crate::jobs::record::JobId;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::settle::settlement::is_conflict_at;
use crate::jobs::worker::slots::AssignmentKey;
use crate::jobs::worker::table::JobTable;

/// The delay before a write is repeated that the server rejected, for example because of a quota.
const REJECTION_DELAY: Duration = Duration::from_secs(1);

/// The outcome of one write of the start record.
pub(super) enum StartOutcome {
    /// The record covers these assignments, which are sorted.
    Recorded(Vec<AssignmentKey>),
    /// Nothing was written, because this job's assignment was deleted or modified.
    Changed(JobId),
    /// Nothing was written, and the next write must expect this version of the record.
    Retry(i32),
}

/// Records starts during one connection.
///
/// A write is idempotent. If its reply is lost, the jobs are still starting, and the writer of the
/// next connection repeats it. Every write checks the record's version, so a late write from an
/// earlier connection cannot replace a newer one.
pub(super) struct StartWriter {
    /// The record at the start of the connection, which may describe the assignments of a previous
    /// worker with the same ID. Those must be preserved until the master has reclaimed them.
    inherited: StartRecord,
    /// The end of the latest record, without its exceptions.
    end: StartRecord,
    version: i32,
    /// The czxid of every assignment that exists and that the record does not cover.
    unstarted: FxHashMap<JobId, i64>,
}

impl StartWriter {
    pub(super) fn new(inherited: StartRecord, version: i32) -> StartWriter {
        StartWriter {
            end: StartRecord { except: BTreeSet::new(), ..inherited.clone() },
            inherited,
            version,
            unstarted: FxHashMap::default(),
        }
    }

    /// Records an assignment that belongs to a previous worker with the same ID.
    pub(super) fn inherit(&mut self, job: JobId, czxid: i64) {
        if !self.inherited.covers(&job, czxid) {
            self.insert(job, czxid);
        }
    }

    /// Records an assignment that has not been started.
    pub(super) fn insert(&mut self, job: JobId, czxid: i64) {
        self.unstarted.insert(job, czxid);
    }

    pub(super) fn remove(&mut self, job: &JobId) {
        self.unstarted.remove(job);
    }

    /// Sends one write for the jobs that wait for it and for the handlers that have been called
    /// without it. Returns `None` if no write is due. The outcome must be passed to `finish` before
    /// the next write.
    pub(super) fn write(
        &self,
        worker: &WorkerLoop,
    ) -> Option<BoxFuture<'static, Result<StartOutcome, Error>>> {
        let WorkerLoop { client, held_jobs, layout, options, .. } = worker;

        // A job that waits for the record may only run if its assignment is unchanged, so the
        // multi checks it. A handler that has already been called needs no check.
        let ((checked, mut ops), mut keys) = held_jobs.read(|table| {
            if !table.needs_start_record() {
                return None;
            }
            Some((check_starting(client, table), table.unrecorded().collect::<Vec<_>>()))
        })?;
        keys.extend_from_slice(&checked);
        keys.sort_unstable();
        let mut record = self.record_with(&keys);
        record.last.take_if(|_| is_planted(client, Failpoint::RecordWholeMulti));

        // The write must come last, because `recover` uses the index of a failed operation as an
        // index into `checked`.
        let path = layout.assignments(&options.id);
        ops.push(MultiOp::set(&path, encode(&record, b""), self.version));
        let written = client.multi(ops);
        let client = client.clone();
        Some(Box::pin(async move {
            match written.await {
                Ok(_) => Ok(StartOutcome::Recorded(keys)),
                Err(error) => recover(&client, &path, &checked, error).await,
            }
        }))
    }

    /// Returns the record that also covers `started`, which must be sorted.
    ///
    /// A record covers every assignment up to its end, so it must list the older ones that have
    /// not started as exceptions.
    fn record_with(&self, started: &[AssignmentKey]) -> StartRecord {
        let mut end = self.end.clone();
        if let Some((czxid, job)) = started.last() {
            end.extend_to(job, *czxid);
        }
        let skipped = self.unstarted.iter().filter(|&(job, czxid)| {
            end.covers(job, *czxid) && started.binary_search(&(*czxid, job.clone())).is_err()
        });
        let except = skipped.map(|(job, _)| job.to_string()).collect();
        StartRecord { except, ..end }
    }

    pub(super) fn finish(&mut self, outcome: &StartOutcome) {
        match outcome {
            StartOutcome::Recorded(keys) => {
                self.version = self.version.wrapping_add(1);
                if let Some((czxid, job)) = keys.last() {
                    self.end.extend_to(job, *czxid);
                }
                for (czxid, job) in keys {
                    if self.unstarted.get(job) == Some(czxid) {
                        self.unstarted.remove(job);
                    }
                }
            }
            StartOutcome::Retry(version) => self.version = *version,
            StartOutcome::Changed(_) => {}
        }
    }
}

/// Returns as many of the jobs that wait for the record as fit into one write, and their checks.
fn check_starting(client: &Client, table: &JobTable) -> (Vec<AssignmentKey>, Vec<MultiOp>) {
    let mut bytes = 0;
    let checks = table.starting().map(|held| ((held.czxid, held.job.clone()), held.check_op()));
    let fitting = checks.take_while(|(_, check)| {
        bytes += client.multi_op_size(check);
        bytes <= batch_limit(client)
    });
    fitting.unzip()
}

/// Interprets the error of a write to the start record at `path`.
async fn recover(
    client: &Client,
    path: &str,
    keys: &[AssignmentKey],
    error: Error,
) -> Result<StartOutcome, Error> {
    if classify(&error) != ErrorClass::Rejected {
        return Err(error);
    }
    let conflict = error.op_index().filter(|at| is_conflict_at(&error, *at));
    if let Some((_, job)) = conflict.and_then(|at| keys.get(at)) {
        return Ok(StartOutcome::Changed(job.clone()));
    }
    if !error.is(BadVersion) {
        tracing::warn!(%error, "cannot record the start of a job; retrying");
        sleep(REJECTION_DELAY).await;
    }
    Ok(StartOutcome::Retry(client.exists(path).await?.map_or(0, |stat| stat.version)))
}

#[cfg(test)]
mod tests {
    use super::*;

    const CZXID: i64 = 7;

    fn id(number: u64) -> JobId {
        JobId::from_sequence(number)
    }

    /// Returns a writer that has seen the first `arrived` assignments of one multi.
    fn writer_with(record: StartRecord, arrived: u64) -> StartWriter {
        let mut writer = StartWriter::new(record, 0);
        for number in 0..arrived {
            writer.insert(id(number), CZXID);
        }
        writer
    }

    fn covered(record: &StartRecord) -> Vec<u64> {
        (0..4).filter(|number| record.covers(&id(*number), CZXID)).collect()
    }

    #[test]
    fn record_never_covers_the_part_of_a_multi_that_a_disconnect_has_cut_off() {
        let record = writer_with(StartRecord::default(), 2).record_with(&[(CZXID, id(1))]);
        assert_eq!(covered(&record), [1]);

        // The next connection lists all four assignments, of which one is recorded.
        let mut writer = writer_with(record, 4);
        writer.remove(&id(1));
        assert_eq!(covered(&writer.record_with(&[(CZXID, id(0))])), [0, 1]);
        writer.finish(&StartOutcome::Recorded(vec![(CZXID, id(3))]));
        assert_eq!(covered(&writer.record_with(&[(CZXID, id(0))])), [0, 1, 3]);
    }
}
