//! Keeps a retry from reviving a task beside another one that has its key or its schedule.
//!
//! The multi that revives a task also writes the znode of its key or its schedule. A submit or a
//! master that has seen the task finished therefore fails its version check, and decides again.

use std::collections::HashMap;

use pinfold_client::{Client, Error, MultiOp};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::znode::none_if_missing;
use crate::tasks::layout::Layout;
use crate::tasks::model::schedule::definition::Overlap;
use crate::tasks::model::schedule::record::ScheduleRecord;
use crate::tasks::operations::dead_letter::DeadTask;
use crate::tasks::operations::locate::{Location, locate};
use crate::tasks::operations::overlap::{LatestTasks, schedule_of};
use crate::tasks::operations::submission::{GuardedKey, Key};
use crate::tasks::record::TaskId;
use crate::tasks::record::compact::CompactId;

/// Whether a task may be revived.
pub(crate) enum Admission {
    /// It may, in a multi that includes these operations.
    Granted(Vec<MultiOp>),
    /// It may not, for this reason.
    Refused(String),
}

/// The keys and schedules that the tasks of one multi take.
pub(super) struct Exclusion<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// The unfinished task of each key or schedule that has been looked at, by its path.
    holders: HashMap<String, TaskId>,
}

impl<'a> Exclusion<'a> {
    pub(super) fn new(client: &'a Client, layout: &'a Layout) -> Exclusion<'a> {
        Exclusion { client, layout, holders: HashMap::new() }
    }

    /// Decides whether the task of `letter` may join the multi. The caller must keep `keys` until
    /// it has sent the multi.
    pub(super) async fn admit(
        &mut self,
        letter: &DeadTask,
        keys: &mut Vec<GuardedKey>,
    ) -> Result<Admission, Error> {
        let (client, layout) = (self.client, self.layout);
        let key = letter.head.task.as_ref().map_or("", |task| &task.options.key);
        let (path, what) = match schedule_of(&letter.head.id) {
            _ if !key.is_empty() && !is_planted(client, Failpoint::RetryIgnoresKey) => {
                (layout.key(key), "has its key")
            }
            Some(name) if !is_planted(client, Failpoint::RetryIgnoresOverlap) => {
                (layout.schedule(name), "is an unfinished run of its schedule")
            }
            _ => return Ok(Admission::Granted(Vec::new())),
        };
        let claim = match self.holders.get(&path) {
            Some(holder) => Err(holder.clone()),
            None if key.is_empty() => self.claim_schedule(letter).await?,
            None => self.claim_key(letter, key, keys).await?,
        };
        match &claim {
            Ok(ops) if ops.is_empty() => {}
            Ok(_) => _ = self.holders.insert(path, letter.task.clone()),
            Err(holder) => _ = self.holders.insert(path, holder.clone()),
        }
        Ok(claim.map_or_else(|it| Admission::Refused(format!("{it} {what}")), Admission::Granted))
    }

    async fn claim_key(
        &self,
        letter: &DeadTask,
        name: &str,
        keys: &mut Vec<GuardedKey>,
    ) -> Result<Claim, Error> {
        let (client, layout, id) = (self.client, self.layout, &letter.head.id);
        loop {
            let Some((key, holder)) = Key::read_with_task(client, layout, name).await? else {
                return Ok(Ok(vec![Key::create_op(layout, name, id, &letter.task)]));
            };
            if let Some(holder) = holder.filter(|holder| *holder != letter.task)
                && let Some(Location::Waiting(..) | Location::Assigned { .. }) =
                    locate(client, layout, &holder).await?
            {
                return Ok(Err(holder));
            }
            if let Some(key) = key.guard(client).await? {
                let ops = key.transfer_ops(id, &letter.task);
                keys.push(key);
                return Ok(Ok(ops));
            }
        }
    }

    async fn claim_schedule(&self, letter: &DeadTask) -> Result<Claim, Error> {
        let (client, layout) = (self.client, self.layout);
        let Some((name, mut record, version)) = exclusive_schedule(client, layout, letter).await?
        else {
            return Ok(Ok(Vec::new()));
        };
        if let Some(holder) = LatestTasks::new(client, layout).unfinished(name, &mut record).await?
        {
            return Ok(Err(holder));
        }
        record.head.retried = CompactId::of(&letter.task);
        Ok(Ok(vec![MultiOp::set(layout.schedule(name), record.data(), version)]))
    }
}

/// The operations that give a key or a schedule to a task, or else the task that has it.
type Claim = Result<Vec<MultiOp>, TaskId>;

/// Returns the name, the record and the version of the schedule that has submitted the task of
/// `letter`, if its runs must not overlap.
pub(crate) async fn exclusive_schedule<'a>(
    client: &Client,
    layout: &Layout,
    letter: &'a DeadTask,
) -> Result<Option<(&'a str, ScheduleRecord, i32)>, Error> {
    let Some(name) = schedule_of(&letter.head.id) else { return Ok(None) };
    let found = none_if_missing(client.get(&layout.schedule(name)).await)?;
    Ok(found.and_then(|(data, stat)| {
        let record = ScheduleRecord::read(&data, &stat).ok()?;
        (record.overlap() == Overlap::Skip).then_some((name, record, stat.version))
    }))
}
