//! The public interface for managing schedules.

pub(crate) mod declared;
mod renaming;
mod retired;
pub(crate) mod undeclared;

use bytes::Bytes;
use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::{Client, Error, MultiOp, Outcome};

use crate::base::bulk;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::invalid_argument;
use crate::base::turns::in_turn;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::declared::fence::Fence;
use crate::jobs::layout::{Creator, Layout};
use crate::jobs::model::schedule::definition::ScheduleDefinition;
use crate::jobs::model::schedule::record::{ScheduleRecord, ScheduleStatus};
use crate::jobs::queue::TaskQueue;
use crate::jobs::read::clock::now;
use crate::jobs::record::JobId;

/// The maximum number of concurrent schedule reads.
pub(super) const MAX_IN_FLIGHT: usize = 64;

/// A decoded schedule record, or a description of why the znode's data is invalid.
pub(super) type Found = Result<ScheduleRecord, String>;

/// A handle to the schedules of the task queue under one root.
///
/// The leading [`crate::Master`] submits one job for each due time, even across a change of
/// leader. Workers receive these jobs like any others. If the queue has no master, the schedules
/// are kept, and each schedule's [`crate::MissedTimes`] policy later decides how to handle the
/// missed times. Pausing the queue does not stop schedules from submitting jobs.
///
/// The handle and its clones use a single session. All calls retry after a disconnect and observe
/// the earlier writes of other sessions.
#[derive(Clone, Debug)]
pub struct Schedules {
    pub(super) client: Client,
    pub(super) layout: Layout,
    /// Guards the writes with which a worker declares its schedules.
    fence: Fence,
}

impl Schedules {
    /// Creates a handle to the schedules of the queue under `root`.
    pub fn new(client: Client, root: &str) -> Schedules {
        Schedules { client, layout: Layout::new(root), fence: Fence::default() }
    }

    pub(crate) fn fenced(self, fence: Fence) -> Schedules {
        Schedules { fence, ..self }
    }

    /// Adds a schedule, or replaces the schedule with the same name.
    ///
    /// Adding an identical schedule has no effect, so a program can do this every time it starts. A
    /// replaced schedule stays paused if it was paused, and keeps its due times if the timing is
    /// unchanged.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the name is not a valid znode name, the cron expression is
    /// invalid or never due, the time zone is unknown, or an option is invalid. The message names
    /// the field. Also fails if the session ends or the server rejects a request.
    pub async fn add(&self, definition: &ScheduleDefinition) -> Result<(), Error> {
        self.add_if(definition, |_, _| Ok(())).await
    }

    /// Adds a schedule, unless `may_replace` rejects the existing one with its name.
    async fn add_if(
        &self,
        definition: &ScheduleDefinition,
        may_replace: impl Fn(&str, &ScheduleRecord) -> Result<(), Error> + Send + Sync + 'static,
    ) -> Result<(), Error> {
        let wanted = ScheduleRecord::new(definition, now(&self.client))?;
        let path = self.path(&definition.name)?;
        let schedules = self.clone();
        let name = definition.name.clone();
        let add = async move {
            let update = schedules.update(&name, |before| {
                let Some(Ok(before)) = before else { return Ok(Some(wanted.clone())) };
                may_replace(&name, &before)?;
                let next = wanted.clone().replacing(&before);
                Ok((next != before).then_some(next))
            });
            schedules.layout.keep_acl_fresh(&schedules.client, update).await
        };
        in_turn(&self.client, path, add).await
    }

    /// Returns all schedules, sorted by name.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn list(&self) -> Result<Vec<ScheduleStatus>, Error> {
        let records = retry_on_disconnect(&self.client, || self.read_all()).await?;
        let now_ms = now(&self.client);
        Ok(records.into_iter().map(|(name, record)| record.status(name, now_ms)).collect())
    }

    /// Removes a schedule. Returns `false` if it does not exist. Jobs that it has already
    /// submitted are not affected.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if the name is not a valid znode name. Also fails if the session
    /// ends or the server rejects a request.
    pub async fn remove(&self, name: &str) -> Result<bool, Error> {
        let path = self.path(name)?;
        let schedules = self.clone();
        in_turn(&self.client, path.clone(), async move { schedules.delete(&path).await }).await
    }

    /// Deletes the schedule at `path`. Returns `false` if it does not exist.
    async fn delete(&self, path: &str) -> Result<bool, Error> {
        let mut backoff = Backoff::new();
        let mut reply_lost = false;
        loop {
            match none_if_missing(self.client.delete(path, -1).await) {
                Ok(removed) => return Ok(removed.is_some() || reply_lost),
                Err(error) => {
                    reply_lost |= error.outcome() == Outcome::MaybeApplied;
                    backoff.retry_on_disconnect(&self.client, error).await?;
                }
            }
        }
    }

    /// Pauses a schedule. Once this call returns, the schedule submits no jobs until
    /// [`Schedules::resume`] is called.
    ///
    /// # Errors
    /// Returns `NO_NODE` if the schedule does not exist, and otherwise the same errors as
    /// [`Schedules::remove`].
    pub async fn pause(&self, name: &str) -> Result<(), Error> {
        self.set_paused(name, true).await
    }

    /// Resumes a schedule. Due times that passed while it was paused are skipped.
    ///
    /// # Errors
    /// Returns the same errors as [`Schedules::pause`].
    pub async fn resume(&self, name: &str) -> Result<(), Error> {
        self.set_paused(name, false).await
    }

    /// Submits the schedule's job immediately, even if the schedule is paused. The regular due
    /// times are not affected, and [`crate::Overlap::Skip`] ignores this job. If an unfinished
    /// job has the schedule's key, the call returns that job.
    ///
    /// # Errors
    /// Returns the same errors as [`Schedules::pause`].
    pub async fn run(&self, name: &str) -> Result<JobId, Error> {
        let path = self.path(name)?;
        let found = retry_on_disconnect(&self.client, || self.read(&path)).await?;
        let ScheduleRecord { head, payload } = existing(name, &path, found.unzip().0)?;
        let queue = TaskQueue::new(self.client.clone(), self.layout.root());
        queue.submit_scheduled(head.job, payload).await
    }

    async fn set_paused(&self, name: &str, paused: bool) -> Result<(), Error> {
        let path = self.path(name)?;
        let line = path.clone();
        let schedules = self.clone();
        let name = name.to_owned();
        let switch = async move {
            let update = schedules.update(&name, |before| {
                let mut record = existing(&name, &path, before)?;
                if record.head.is_paused == paused {
                    return Ok(None);
                }
                record.head.is_paused = paused;
                record.head.since_ms = 0;
                Ok(Some(record))
            });
            update.await
        };
        in_turn(&self.client, line, switch).await
    }

    /// Reads a schedule, applies `modify` and writes the result. Nothing is written if `modify`
    /// returns `None`.
    ///
    /// The update is repeated after a conflict with another writer or a lost reply.
    pub(super) async fn update(
        &self,
        name: &str,
        modify: impl Fn(Option<Found>) -> Result<Option<ScheduleRecord>, Error>,
    ) -> Result<(), Error> {
        let path = self.path(name)?;
        let mut backoff = Backoff::new();
        loop {
            let found = retry_on_disconnect(&self.client, || self.read(&path)).await?;
            let (record, version) = found.unzip();
            let Some(record) = modify(record)? else { return Ok(()) };
            let written = match version {
                Some(version) => {
                    self.write(vec![MultiOp::set(&path, record.data(), version)]).await
                }
                None => self.create(name, record).await,
            };
            match written {
                Ok(()) => return Ok(()),
                Err(error)
                    if matches!(error.kind(), Protocol(BadVersion | NoNode | NodeExists)) =>
                {
                    backoff.wait().await;
                }
                Err(error) => backoff.retry_on_disconnect(&self.client, error).await?,
            }
        }
    }

    async fn create(&self, name: &str, record: ScheduleRecord) -> Result<(), Error> {
        let (record, consume) = if record.is_declared() {
            self.continue_retired(name, record).await?
        } else {
            (record, None)
        };
        let creator = self.layout.creator(&self.client).await?;
        let creation = self.create_ops(&creator, &self.layout.schedule(name), record.data());
        let created = self.write(consume.into_iter().chain(creation).collect()).await;
        if created.as_ref().is_err_and(|error| error.is(NoNode)) {
            creator.create_path(&self.client, &self.layout.schedules()).await?;
        }
        created
    }

    async fn write(&self, ops: Vec<MultiOp>) -> Result<(), Error> {
        self.fence.write(&self.client, ops).await
    }

    /// Returns the operations that create a schedule's znode with a random version from 0 to 7.
    ///
    /// The name may have belonged to a schedule that was deleted, and a master may still remember
    /// that schedule's version. If the new znode had the same version, the master would mistake the
    /// new schedule for the old one.
    pub(super) fn create_ops(&self, creator: &Creator, path: &str, data: Bytes) -> Vec<MultiOp> {
        let mut random = [0];
        let version = if self.client.fill_random(&mut random) { random[0] % 8 } else { 0 };
        creator.versioned_ops(path.to_owned(), data, version.into())
    }

    /// Syncs, then returns the schedule at `path` and the version of its znode.
    pub(super) async fn read(&self, path: &str) -> Result<Option<(Found, i32)>, Error> {
        let synced = self.client.sync(path);
        let found = self.client.get(path);
        synced.await?;
        let found = none_if_missing(found.await)?;
        Ok(found.map(|(data, stat)| (ScheduleRecord::read(&data, &stat), stat.version)))
    }

    /// Syncs, then returns the names of all schedules in sorted order.
    pub(super) async fn names(&self) -> Result<Vec<String>, Error> {
        let parent = self.layout.schedules();
        let synced = self.client.sync(&parent);
        let listing = self.client.get_children(&parent);
        synced.await?;
        let listed = none_if_missing(listing.await)?;
        let mut names = listed.unwrap_or_default().0;
        names.sort_unstable();
        Ok(names)
    }

    async fn read_all(&self) -> Result<Vec<(String, ScheduleRecord)>, Error> {
        let names = self.names().await?;
        let read = async |name: String| {
            let found =
                none_if_unreadable(bulk::get(&self.client, &self.layout.schedule(&name)).await)?;
            let record = found.map(|(data, stat)| ScheduleRecord::read(&data, &stat));
            Ok::<_, Error>(match record {
                Some(Ok(record)) => Some((name, record)),
                Some(Err(reason)) => {
                    tracing::warn!(name, reason, "omitting an invalid schedule from the list");
                    None
                }
                None => None,
            })
        };
        let records = stream::iter(names).map(read).buffered(MAX_IN_FLIGHT);
        let found: Vec<_> = records.try_collect().await?;
        Ok(found.into_iter().flatten().collect())
    }

    pub(super) fn path(&self, name: &str) -> Result<String, Error> {
        checked_path(&self.layout, name)
    }
}

/// Returns the path of the schedule `name`, or `INVALID_ARGUMENT` if no schedule can have the name.
pub(crate) fn checked_path(layout: &Layout, name: &str) -> Result<String, Error> {
    let path = layout.schedule(name);
    match pinfold_client::path::validate(&path) {
        Ok(()) if !name.contains('/') => Ok(path),
        Ok(()) => Err(invalid_argument(format!("name {name:?} must not contain a slash"))),
        Err(error) => {
            Err(invalid_argument(format!("name {name:?} is not a valid znode name: {error}")))
        }
    }
}

/// Returns the record of a schedule, or the error for a schedule that is missing or invalid.
fn existing(name: &str, path: &str, found: Option<Found>) -> Result<ScheduleRecord, Error> {
    let error = match found {
        Some(Ok(record)) => return Ok(record),
        Some(Err(reason)) => {
            invalid_argument(format!("cannot read schedule {name:?}: {reason}; add it again"))
        }
        None => Error::new(NoNode, format!("schedule {name:?} does not exist")),
    };
    Err(error.with_path(path))
}
