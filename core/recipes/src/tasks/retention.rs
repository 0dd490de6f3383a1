//! Deletion of results and dead letters, either individually or by age.
//!
//! A result or dead letter is deleted in the same multi as its idempotence key. Its age is measured
//! from the creation time of its znode.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, StreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Stat};
use serde::Deserialize;
use tokio::time::sleep;

use crate::base::bulk::window;
use crate::base::payload::decode;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, after_partial_write, classify, wait_for_connection};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::clock::{now, refresh_server_time};
use crate::tasks::layout::Layout;
use crate::tasks::record::{KeyHead, TaskId};

/// The maximum number of requests in flight.
const MAX_IN_FLIGHT: usize = 64;
/// The minimum interval between two sweeps.
const MIN_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum interval between two sweeps.
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// The master logs a warning when this many results are stored. Servers keep every result in
/// memory, and a much larger number of results can become a problem.
const WARN_THRESHOLD: i32 = 10_000;
/// The interval at which the warning about too many results is repeated.
const WARN_INTERVAL: Duration = Duration::from_secs(3_600);

/// The kind of record that a finished task has: a result or a dead letter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordKind {
    Done,
    Dead,
}

impl RecordKind {
    fn parent_path(self, layout: &Layout) -> String {
        match self {
            RecordKind::Done => layout.results(),
            RecordKind::Dead => layout.dead(),
        }
    }

    pub(crate) fn path(self, layout: &Layout, task: &TaskId) -> String {
        match self {
            RecordKind::Done => layout.result(task),
            RecordKind::Dead => layout.dead_letter(task),
        }
    }
}

/// The header fields of a result or dead letter that identify its idempotence key.
#[derive(Default, Deserialize)]
struct Keyed {
    #[serde(default)]
    key: String,
    #[serde(default)]
    id: String,
    #[serde(default)]
    task: Option<KeyedTask>,
}

#[derive(Default, Deserialize)]
struct KeyedTask {
    #[serde(default)]
    key: String,
}

/// Deletes results and dead letters, guarding each write with `check`.
#[derive(Clone, Debug)]
pub(crate) struct RetentionSweep {
    pub(crate) client: Client,
    pub(crate) layout: Layout,
    /// The leadership check if the sweep runs in a master, and `None` otherwise.
    pub(crate) check: Option<MultiOp>,
}

impl RetentionSweep {
    /// Deletes a task's result or dead letter. Returns `false` if it does not exist.
    pub(crate) async fn forget(&self, task: &TaskId, kind: RecordKind) -> Result<bool, Error> {
        let path = kind.path(&self.layout, task);
        let guard_count = usize::from(self.check.is_some());
        let mut reply_lost = false;
        let mut backoff = Backoff::new();
        loop {
            // If the record is missing after a lost reply, report success. The record was deleted
            // either by this call or by another client.
            let ops = retry_on_disconnect(&self.client, || self.ops(&path, task)).await?;
            let Some(ops) = ops else { return Ok(reply_lost) };
            match self.client.multi(ops).await {
                Ok(_) => return Ok(true),
                Err(error) if error.op_index() >= Some(guard_count) && is_conflict(&error) => {
                    backoff.wait().await;
                }
                Err(error) => {
                    backoff.retry_on_disconnect(&self.client, error).await?;
                    reply_lost = true;
                }
            }
        }
    }

    /// Returns the operations that delete the record and its idempotence key, or `None` if the
    /// record does not exist.
    async fn ops(&self, path: &str, task: &TaskId) -> Result<Option<Vec<MultiOp>>, Error> {
        let Some((data, stat)) = none_if_missing(self.client.get(path).await)? else {
            return Ok(None);
        };
        let mut ops: Vec<MultiOp> = self.check.iter().cloned().collect();
        ops.push(MultiOp::Delete { path: path.to_owned(), version: stat.version });
        if let Some((path, stat)) = self.key_of(&data, task).await? {
            ops.push(MultiOp::Delete { path, version: stat.version });
        }
        Ok(Some(ops))
    }

    /// Returns the path and stat of the task's idempotence key, if the key still refers to this
    /// task.
    async fn key_of(&self, data: &Bytes, task: &TaskId) -> Result<Option<(String, Stat)>, Error> {
        let record = decode::<Keyed>(data).map(|(record, _)| record).unwrap_or_default();
        let key = match record.task {
            Some(inner) if record.key.is_empty() => inner.key,
            _ => record.key,
        };
        if key.is_empty() {
            return Ok(None);
        }
        let path = self.layout.key(&key);
        let found = none_if_missing(self.client.get(&path).await)?;
        Ok(found.and_then(|(data, stat)| {
            let (head, _) = decode::<KeyHead>(&data).ok()?;
            let is_own = head.task == task.as_str() || head.id == record.id;
            is_own.then_some((path, stat))
        }))
    }

    /// Periodically logs a warning if many results have accumulated. Runs until a read fails, for
    /// example because the session has ended.
    pub(crate) async fn warn_on_many_results(&self) {
        let parent = self.layout.results();
        while let Ok(found) =
            retry_on_disconnect(&self.client, || self.client.exists(&parent)).await
        {
            let kept = found.map_or(0, |stat| stat.num_children);
            if kept >= WARN_THRESHOLD {
                let (root, advice) = (self.layout.root(), "keep_results_ms (in Rust, retention)");
                tracing::warn!(
                    root,
                    kept,
                    "results are never deleted; set {advice} on the masters"
                );
            }
            sleep(if kept >= WARN_THRESHOLD { WARN_INTERVAL } else { MAX_INTERVAL }).await;
        }
    }

    /// Deletes all records of one kind that are at least `age` old, and returns how many were
    /// deleted.
    ///
    /// # Errors
    /// Returns an error if the session ends. If the server rejects a deletion, the remaining
    /// records are still tried, and the first rejection is returned.
    pub(crate) async fn sweep(&self, kind: RecordKind, age: Duration) -> Result<u64, Error> {
        let mut times = CreationTimes::default();
        times.refresh(self, kind).await?;
        let swept = self.remove(times.due(age, now(&self.client)), kind).await?;
        let count = swept.count;
        swept.rejection.map_or(Ok(count), |error| Err(after_partial_write(error, count > 0)))
    }

    async fn remove(&self, due: Vec<TaskId>, kind: RecordKind) -> Result<Swept, Error> {
        let mut removals = stream::iter(due)
            .map(|task| async move { self.forget(&task, kind).await })
            .buffer_unordered(window(&self.client, MAX_IN_FLIGHT));
        let mut swept = Swept::default();
        while let Some(removed) = removals.next().await {
            match removed {
                Ok(removed) => swept.count += u64::from(removed),
                Err(error) if classify(&error) == ErrorClass::Rejected => {
                    swept.rejection.get_or_insert(error);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(swept)
    }

    /// Repeatedly deletes the records that are at least `age` old, until the session ends or the
    /// master loses leadership. The future can be dropped at any time.
    pub(crate) async fn sweep_periodically(&self, kind: RecordKind, age: Duration) {
        let mut times = CreationTimes::default();
        loop {
            let swept = async {
                times.refresh(self, kind).await?;
                // If the servers' clock was set back, fresh records look expired by the old time.
                if !times.due(age, now(&self.client)).is_empty() {
                    refresh_server_time(&self.client, &self.layout).await;
                }
                let due = times.due(age, now(&self.client));
                times.exclude(&due);
                self.remove(due, kind).await
            };
            match swept.await {
                Ok(Swept { rejection: Some(error), .. }) if error.op_index() == Some(0) => return,
                Ok(Swept { rejection: Some(error), .. }) => {
                    tracing::warn!(%error, "cannot delete some expired task records; keeping them");
                }
                Ok(_) => {}
                Err(error) if classify(&error) == ErrorClass::Connection => {
                    times = CreationTimes::default();
                }
                Err(error) if classify(&error) == ErrorClass::Session => return,
                Err(error) => tracing::warn!(%error, "the retention sweep failed; retrying later"),
            }
            if wait_for_connection(&self.client).await.is_err() {
                return;
            }
            sleep(times.next_delay(age, now(&self.client))).await;
        }
    }
}

#[derive(Default)]
struct Swept {
    count: u64,
    rejection: Option<Error>,
}

/// The creation time of each stored record, in milliseconds since the Unix epoch.
#[derive(Debug, Default)]
struct CreationTimes {
    created: BTreeMap<TaskId, i64>,
}

impl CreationTimes {
    /// Lists the stored records, drops the deleted ones, and reads the creation time of the new
    /// ones.
    async fn refresh(&mut self, sweep: &RetentionSweep, kind: RecordKind) -> Result<(), Error> {
        let (client, parent) = (&sweep.client, kind.parent_path(&sweep.layout));
        let listed =
            none_if_missing(retry_on_disconnect(client, || client.get_children(&parent)).await)?;
        let listed = listed.unwrap_or_default().0;
        let existing: BTreeSet<TaskId> = listed.iter().filter_map(|n| TaskId::parse(n)).collect();
        self.created.retain(|task, _| existing.contains(task));
        let fresh: Vec<TaskId> =
            existing.into_iter().filter(|task| !self.created.contains_key(task)).collect();
        let mut stats = stream::iter(fresh)
            .map(|task| {
                let path = format!("{parent}/{task}");
                async move { (task, retry_on_disconnect(client, || client.exists(&path)).await) }
            })
            .buffer_unordered(window(client, MAX_IN_FLIGHT));
        while let Some((task, found)) = stats.next().await {
            if let Some(stat) = none_if_unreadable(found)?.flatten() {
                self.created.insert(task, stat.ctime);
            }
        }
        Ok(())
    }

    fn due(&self, age: Duration, now_ms: i64) -> Vec<TaskId> {
        let before = now_ms.saturating_sub(millis(age));
        let due = self.created.iter().filter(|(_, created)| **created <= before);
        due.map(|(task, _)| task.clone()).collect()
    }

    /// Excludes these tasks from later sweeps, so that a rejected deletion is not retried.
    fn exclude(&mut self, tasks: &[TaskId]) {
        for task in tasks {
            self.created.insert(task.clone(), i64::MAX);
        }
    }

    /// Returns the delay until the next sweep.
    ///
    /// The next sweep is due when the oldest record expires, because that record expires first. We
    /// enforce a minimum delay to avoid listing the records continuously.
    fn next_delay(&self, age: Duration, now_ms: i64) -> Duration {
        let oldest = self.created.values().min().copied().unwrap_or(i64::MAX);
        let remaining = oldest.saturating_add(millis(age)).saturating_sub(now_ms);
        let remaining = Duration::from_millis(u64::try_from(remaining).unwrap_or(0)).min(age);
        remaining.max(age / 20).clamp(MIN_INTERVAL, MAX_INTERVAL)
    }
}

fn millis(age: Duration) -> i64 {
    i64::try_from(age.as_millis()).unwrap_or(i64::MAX)
}

fn is_conflict(error: &Error) -> bool {
    matches!(error.kind(), Protocol(NoNode | BadVersion))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sweep_selects_expired_records_and_sleeps_until_the_next() {
        let task = |n: u32| TaskId::parse(&format!("t-{n:010}")).expect("valid task ID");
        let mut times = CreationTimes::default();
        times.created.extend([(task(1), 1_000), (task(2), 5_000)]);
        let age = Duration::from_secs(10);
        assert_eq!(times.due(age, 10_999), []);
        assert_eq!(times.next_delay(age, 9_000), Duration::from_secs(2));
        assert_eq!(times.due(age, 11_000), [task(1)]);
        times.exclude(&[task(1)]);
        assert_eq!(times.due(age, 11_000), []);
        assert_eq!(times.next_delay(age, 11_000), Duration::from_secs(4));
        assert_eq!(times.next_delay(age, 14_999), MIN_INTERVAL);
        assert_eq!(CreationTimes::default().next_delay(age, 0), age);
        assert_eq!(CreationTimes::default().next_delay(Duration::MAX, 0), MAX_INTERVAL);
        assert_eq!(CreationTimes::default().due(Duration::MAX, 5), []);
    }
}
