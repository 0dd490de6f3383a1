//! Keeps one schedule, with its state, when a deployment gives it another name.
//!
//! A schedule that is named after its task follows the task's aliases. Any other is recognized as a
//! *twin*: a declared schedule of a related version that differs from a wanted one only in name.

use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::{Error, MultiOp};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::retry::retry_on_disconnect;
use crate::jobs::model::schedule::definition::Overlap;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::queue::schedules::declared::{DeclaredRecords, OtherVersions};
use crate::jobs::queue::schedules::{MAX_IN_FLIGHT, Schedules};
use crate::jobs::read::overlap::LatestJobs;
use crate::jobs::record::compact::CompactId;

/// How often a rename searches for a schedule's unfinished job. The schedule can submit another
/// during each search of a long backlog.
const MAX_SEARCHES: usize = 3;

impl OtherVersions {
    /// Returns the name of the wanted schedule whose twin is the declared schedule `name`.
    pub(super) fn twin_of<'a>(
        &self,
        name: &str,
        record: &ScheduleRecord,
        wanted: &'a DeclaredRecords,
    ) -> Option<&'a String> {
        let is_twin = |wanted: &ScheduleRecord| {
            let [task, own] = [record, wanted].map(|record| record.task().to_owned());
            let is_same_task = task == own
                || self.aliases.get(&task) == Some(&own)
                || self.later_names.contains(&(own, task));
            is_same_task && record.has_same_runs(wanted)
        };
        let mut candidates = wanted.iter().filter(|_| self.related_schedules.contains(name));
        candidates.find(|(_, wanted)| is_twin(wanted)).map(|(name, _)| name)
    }
}

impl Schedules {
    /// Moves each twin to the name of its wanted schedule, unless that name is taken.
    pub(super) async fn rename_twins(
        &self,
        tasks: &[String],
        wanted: &DeclaredRecords,
        others: &OtherVersions,
    ) -> Result<(), Error> {
        let rename = async |name: &String| {
            let path = self.layout.schedule(name);
            let found = retry_on_disconnect(&self.client, || self.read_declared(&path, tasks));
            match found.await?.and_then(|(record, _)| others.twin_of(name, &record, wanted)) {
                Some(to) => self.rename(name, to, tasks).await,
                None => Ok(()),
            }
        };
        let is_candidate = |name: &&String| {
            !wanted.is_empty() && !wanted.contains_key(*name) && self.path(name).is_ok()
        };
        let candidates = others.related_schedules.iter().filter(is_candidate);
        let renames: Vec<_> = candidates.map(&rename).collect();
        stream::iter(renames).buffer_unordered(MAX_IN_FLIGHT).try_collect().await
    }

    /// Deletes the twin of the schedule `kept`. Two versions that start together cannot delete
    /// both, because each write checks that the other schedule exists.
    pub(super) async fn delete_twin(
        &self,
        name: &str,
        version: i32,
        kept: &str,
    ) -> Result<(), Error> {
        let check = MultiOp::Check { path: self.layout.schedule(kept), version: -1 };
        self.write(vec![check, MultiOp::delete(self.layout.schedule(name), version)]).await
    }

    /// Moves a schedule that was declared for one of `tasks` to the name `to`, unless that name is
    /// taken. The move is atomic and keeps the state, so no due time is lost or repeated.
    pub(super) async fn rename(&self, from: &str, to: &str, tasks: &[String]) -> Result<(), Error> {
        // No schedule can have an invalid name.
        if self.path(from).is_err() {
            return Ok(());
        }
        loop {
            match retry_on_disconnect(&self.client, || self.try_rename(from, to, tasks)).await {
                Err(error) if error.is(BadVersion) => {}
                // Another worker has moved the schedule.
                Err(error) if error.is(NoNode) || error.is(NodeExists) => return Ok(()),
                outcome => return outcome,
            }
        }
    }

    async fn try_rename(&self, from: &str, to: &str, tasks: &[String]) -> Result<(), Error> {
        let path = self.layout.schedule(from);
        let mut found = self.read_declared(&path, tasks).await?;

        // A job names its schedule, so the master could not find it under the new name.
        let mut unfinished = None;
        let mut searched_ms = 0;
        for _ in 0..MAX_SEARCHES {
            let Some((record, _)) = &mut found else { break };
            if record.overlap() == Overlap::Allow || record.head.last_ms == searched_ms {
                break;
            }
            searched_ms = record.head.last_ms;
            unfinished =
                LatestJobs::new(&self.client, &self.layout).unfinished(from, record).await?;
            found = self.read_declared(&path, tasks).await?;
        }

        let Some((mut record, version)) = found else { return Ok(()) };
        record.head.retried = unfinished.as_ref().and_then(CompactId::of).or(record.head.retried);
        if is_planted(&self.client, Failpoint::RenameRestartsSchedule) {
            record.restart(record.head.since_ms);
        }
        let creator = self.layout.creator(&self.client).await?;
        let mut ops = vec![MultiOp::Delete { path, version }];
        ops.extend(self.create_ops(&creator, &self.layout.schedule(to), record.data()));
        self.write(ops).await
    }
}
