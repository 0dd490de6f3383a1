//! Keeps a retry from reviving a job beside another one that has its key, its receipt or its
//! schedule.
//!
//! The multi that revives a job also writes the znode of its key, receipt or schedule. A submit or
//! a master that has seen the job finished therefore fails its version check, and decides again.

use std::collections::{HashMap, HashSet};

use futures::future::{OptionFuture, join_all};
use pinfold_client::{Client, Error, MultiOp, Stat};

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::znode::none_if_missing;
use crate::jobs::layout::Layout;
use crate::jobs::model::schedule::definition::Overlap;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::read::locate::{Location, locate};
use crate::jobs::read::overlap::{LatestJobs, schedule_of};
use crate::jobs::read::succession::followed;
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::{job_in_receipt, parent_of, receipt_of};
use crate::jobs::record::compact::CompactId;
use crate::jobs::submit::discards::{Ending, ending};
use crate::jobs::submit::inputs::exists;
use crate::jobs::submit::submission::{GuardedKey, Key};

/// The permission to revive a job.
#[derive(Default)]
pub(super) struct Reservation {
    /// The operations that give the job its key or its schedule.
    pub(super) ops: Vec<MultiOp>,
    /// The state of the key on which `ops` rest. It must be kept until they have been sent.
    pub(super) key: Option<GuardedKey>,
}

/// The reason why a job may not be revived.
enum Obstacle {
    /// This unfinished job has its key or its schedule.
    Holder(JobId),
    Superseded,
}

type Contest = Result<Reservation, Obstacle>;

/// The keys and schedules that the jobs of one multi take.
pub(super) struct Exclusion<'a> {
    client: &'a Client,
    layout: &'a Layout,
    /// Shared by the multis of a retry, because a search reads every unfinished job.
    latest: &'a LatestJobs<'a>,
    /// The unfinished job of each key or schedule that has been looked at, by its path.
    holders: HashMap<String, JobId>,
}

impl<'a> Exclusion<'a> {
    pub(super) fn new(
        client: &'a Client,
        layout: &'a Layout,
        latest: &'a LatestJobs<'a>,
    ) -> Exclusion<'a> {
        Exclusion { client, layout, latest, holders: HashMap::new() }
    }

    /// Decides for each of `letters` whether its job may join the multi, or returns why not.
    pub(super) async fn admit(
        &mut self,
        letters: &[&DeadJob],
    ) -> Result<Vec<Result<Reservation, String>>, Error> {
        let paths: Vec<_> = letters.iter().map(|letter| self.exclusive_path(letter)).collect();
        // Only the first job with each key or schedule can get it. Each job that needs its own
        // key is checked separately.
        let mut seen = HashSet::new();
        let mut contests = Vec::with_capacity(letters.len());
        for (letter, path) in letters.iter().zip(&paths) {
            let is_first = path.as_ref().is_some_and(|path| {
                needs_own_key(letter) || (!self.holders.contains_key(path) && seen.insert(path))
            });
            contests.push(OptionFuture::from(is_first.then(|| self.contest(letter))));
        }
        let contests = join_all(contests).await;

        let mut admissions = Vec::with_capacity(letters.len());
        for ((letter, path), contest) in letters.iter().zip(paths).zip(contests) {
            let holder = path.as_ref().and_then(|path| self.holders.get(path)).cloned();
            let contest = match (contest.transpose()?, holder) {
                (Some(Ok(reservation)), _) if reservation.ops.is_empty() => Ok(reservation),
                (Some(Err(obstacle)), _) => Err(obstacle),
                (_, Some(holder)) => Err(Obstacle::Holder(holder)),
                (contest, None) => contest.unwrap_or(Ok(Reservation::default())),
            };
            // A job that has reserved a key or a schedule holds it for the rest of this multi.
            let holder = match &contest {
                Ok(reservation) => (!reservation.ops.is_empty()).then_some(&letter.job),
                Err(Obstacle::Holder(holder)) => Some(holder),
                Err(Obstacle::Superseded) => None,
            };
            self.holders.extend(path.zip(holder.cloned()));
            admissions.push(contest.map_err(|obstacle| match (obstacle, key_of(letter)) {
                (Obstacle::Holder(holder), "") => {
                    format!("{holder} is an unfinished run of its schedule")
                }
                (Obstacle::Holder(holder), _) => format!("{holder} has its key"),
                (Obstacle::Superseded, "") => {
                    "the handler that submitted it has run again".to_owned()
                }
                (Obstacle::Superseded, _) => "a later job with its key supersedes it".to_owned(),
            }));
        }
        Ok(admissions)
    }

    /// Returns the path of the key, the receipt or the schedule of a job.
    fn exclusive_path(&self, letter: &DeadJob) -> Option<String> {
        if let Some(name) = released_receipt(letter) {
            return Some(self.layout.receipt(name));
        }
        let (path, failpoint) = match key_of(letter) {
            "" => (
                self.layout.schedule(schedule_of(&letter.head.id)?),
                Failpoint::RetryIgnoresOverlap,
            ),
            key => (self.layout.key(key), Failpoint::RetryIgnoresKey),
        };
        (!is_planted(self.client, failpoint)).then_some(path)
    }

    async fn contest(&self, letter: &DeadJob) -> Result<Contest, Error> {
        match (key_of(letter), released_receipt(letter)) {
            (_, Some(name)) => self.contest_receipt(letter, name).await,
            ("", None) => self.contest_schedule(letter).await,
            (key, None) => self.contest_key(letter, key).await,
        }
    }

    async fn contest_receipt(&self, letter: &DeadJob, name: &str) -> Result<Contest, Error> {
        let &Exclusion { client, layout, .. } = self;
        let path = layout.receipt(name);
        let Some((data, stat)) = none_if_missing(client.get(&path).await)? else {
            // Receipts also end with a handler's job that is deleted before it has succeeded.
            let is_abandoned = match parent_of(name) {
                Some(parent) if !exists(client, layout, &parent).await? => {
                    ending(client, layout, &parent).await? == Ending::Discarded
                }
                _ => false,
            };
            return Ok(is_abandoned.then(Reservation::default).ok_or(Obstacle::Superseded));
        };
        // A receipt without an ID is as old as its job.
        let named = job_in_receipt(&data);
        let is_own = named.map_or(stat.czxid < letter.stat.czxid, |job| job == letter.job);
        let ops = vec![MultiOp::set(path, data, stat.version)];
        Ok(is_own.then_some(Reservation { ops, key: None }).ok_or(Obstacle::Superseded))
    }

    async fn contest_key(&self, letter: &DeadJob, name: &str) -> Result<Contest, Error> {
        let client = self.client;
        let layout = self.layout;
        let id = &letter.head.id;
        loop {
            let found = Key::read_with_job(client, layout, name).await?;
            let has_key = matches!(&found, Some((_, Some(holder))) if *holder == letter.job);
            if needs_own_key(letter) && !has_key {
                // A replaced job returns without its key, and takes the outcome of its successor.
                return Ok(if may_be_superseded(letter) {
                    Err(Obstacle::Superseded)
                } else {
                    Ok(Reservation::default())
                });
            }
            let Some((key, holder)) = found else {
                let creator = layout.creator(client).await?;
                let ops = vec![Key::create_op(&creator, layout, name, id, &letter.job)];
                return Ok(Ok(Reservation { ops, key: None }));
            };

            if let Some(holder) = holder.filter(|holder| *holder != letter.job)
                && let Some(found) = locate(client, layout, &holder).await?
            {
                if matches!(found, Location::Waiting(..) | Location::Assigned { .. }) {
                    return Ok(Err(Obstacle::Holder(holder)));
                }
                // The holder may have been cancelled while it still followed another job.
                let follows = found.decode(holder).head.scheduling.follows;
                if let Some(running) = followed(client, layout, follows).await?
                    && running.job != letter.job
                {
                    return Ok(Err(Obstacle::Holder(running.job)));
                }
            }

            // The guard fails if the key has changed since it was read, so the loop reads it again.
            if let Some(key) = key.guard(client, layout).await? {
                return Ok(Ok(Reservation {
                    ops: key.transfer_ops(id, &letter.job),
                    key: Some(key),
                }));
            }
        }
    }

    async fn contest_schedule(&self, letter: &DeadJob) -> Result<Contest, Error> {
        let client = self.client;
        let layout = self.layout;
        let Some(ExclusiveSchedule { name, mut record, stat }) =
            exclusive_schedule(client, layout, letter).await?
        else {
            return Ok(Ok(Reservation::default()));
        };
        self.latest.include_changes(stat.mzxid).await?;
        if let Some(holder) = self.latest.unfinished(name, &mut record).await?
            && holder != letter.job
        {
            return Ok(Err(Obstacle::Holder(holder)));
        }
        record.head.retried = CompactId::of(&letter.job);
        let ops = vec![MultiOp::set(layout.schedule(name), record.data(), stat.version)];
        Ok(Ok(Reservation { ops, key: None }))
    }
}

/// Returns the receipt of a job without a key, if the job's handler may submit it again.
fn released_receipt(letter: &DeadJob) -> Option<&str> {
    receipt_of(&letter.head.id).filter(|_| letter.head.is_repeatable() && key_of(letter).is_empty())
}

/// Returns `true` if the job may only run again while its key or its receipt still names it.
fn needs_own_key(letter: &DeadJob) -> bool {
    may_be_superseded(letter) || letter.head.job.as_ref().is_some_and(|job| job.options.replaces)
}

/// Returns `true` if a job that takes the key or the receipt of this one also takes over its work.
fn may_be_superseded(letter: &DeadJob) -> bool {
    letter.head.superseded || letter.head.is_repeatable()
}

fn key_of(letter: &DeadJob) -> &str {
    letter.head.job.as_ref().map_or("", |job| &job.options.key)
}

/// A schedule whose runs must not overlap.
pub(crate) struct ExclusiveSchedule<'a> {
    name: &'a str,
    record: ScheduleRecord,
    stat: Stat,
}

/// Returns the schedule that has submitted the job of `letter`, if its runs must not overlap.
pub(crate) async fn exclusive_schedule<'a>(
    client: &Client,
    layout: &Layout,
    letter: &'a DeadJob,
) -> Result<Option<ExclusiveSchedule<'a>>, Error> {
    let Some(name) = schedule_of(&letter.head.id) else { return Ok(None) };
    let found = none_if_missing(client.get(&layout.schedule(name)).await)?;
    Ok(found.and_then(|(data, stat)| {
        let record = ScheduleRecord::read(&data, &stat).ok()?;
        (record.overlap() == Overlap::Skip).then_some(ExclusiveSchedule { name, record, stat })
    }))
}
