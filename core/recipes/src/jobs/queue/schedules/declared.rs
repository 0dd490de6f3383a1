//! Schedules that an application declares in its code, and that its workers store when they start.
//!
//! A declared schedule carries a flag in its record. Every write checks the version that was read
//! together with the flag, so concurrent workers need no lock and never overwrite a schedule that
//! was added by hand.

use std::collections::{BTreeMap, BTreeSet};

use futures::stream::{self, StreamExt, TryStreamExt};
use pinfold_client::Error;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists, QuotaExceeded};

use crate::base::retry::{retry_on_disconnect, retry_until_room};
use crate::base::session::invalid_argument;
use crate::base::znode::none_if_unreadable;
use crate::jobs::model::schedule::definition::ScheduleDefinition;
use crate::jobs::model::schedule::record::ScheduleRecord;
use crate::jobs::queue::schedules::{MAX_IN_FLIGHT, Schedules};
use crate::jobs::read::clock::now;

/// The initial record of each declared schedule, by its name.
pub(crate) type DeclaredRecords = BTreeMap<String, ScheduleRecord>;

/// The schedules and renames of the other versions under the root.
#[derive(Debug, Default)]
pub(crate) struct OtherVersions {
    /// The schedules that running workers declare.
    pub(crate) schedules: BTreeSet<String>,
    /// The schedules of the related versions, whether or not their workers still run.
    pub(crate) related_schedules: BTreeSet<String>,
    /// The current name for each former name of the worker's tasks.
    pub(crate) aliases: BTreeMap<String, String>,
    /// Each of the worker's tasks that another version has renamed, paired with its name there.
    pub(crate) later_names: BTreeSet<(String, String)>,
}

impl Schedules {
    /// Stores the schedules that a worker declares for `tasks`, and removes those
    /// that were declared earlier for one of these tasks and are missing from `schedules`.
    ///
    /// An unchanged schedule is not written, and a changed one is replaced as by
    /// [`Schedules::add`]. A schedule that was created or replaced by [`Schedules::add`] is never
    /// changed or removed. If it has the name of a declared schedule, a warning is logged. A paused
    /// schedule is not removed either, so that it stays paused after a rollback. A schedule that is
    /// declared again within an hour of its removal continues with its due times.
    ///
    /// Many workers can call this method at once. If their declarations differ, as they can during
    /// a deployment, the last call decides.
    ///
    /// If a quota or the servers are full, the call succeeds so that the worker can start. The
    /// remaining schedules are then stored in the background, for as long as the session lasts.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` before anything is written if a schedule is invalid, shares its
    /// name with another one, or is for a task that is not in `tasks`. Also fails if the
    /// session ends or the server rejects a request.
    pub async fn declare_definitions(
        &self,
        tasks: &[String],
        schedules: &[ScheduleDefinition],
    ) -> Result<(), Error> {
        self.declare_beside(tasks, schedules, &OtherVersions::default()).await
    }

    /// Declares like [`Schedules::declare_definitions`], but spares the schedules of `others`, and
    /// takes back those that they have renamed.
    pub(crate) async fn declare_beside(
        &self,
        tasks: &[String],
        schedules: &[ScheduleDefinition],
        others: &OtherVersions,
    ) -> Result<(), Error> {
        let wanted = self.declared_records(tasks, schedules)?;
        let later_names = others.later_names.iter().map(|(_, later)| later);
        let tasks = &Vec::from_iter(tasks.iter().chain(later_names).cloned());

        let mut spared = others.schedules.clone();
        for ScheduleDefinition { name, former_names, options, .. } in schedules {
            // Only a schedule that is named after its task follows the task's name.
            let is_named_after =
                |task: &String| task == name && options.name.as_ref() == Some(task);
            let renames = others.later_names.iter().filter(|(task, _)| is_named_after(task));
            let other_names: Vec<_> =
                former_names.iter().chain(renames.map(|(_, later)| later)).collect();
            for other in other_names {
                if !wanted.contains_key(other) {
                    self.rename(other, name, tasks).await?;
                    spared.remove(other);
                }
            }
        }
        self.rename_twins(tasks, &wanted, others).await?;
        let stores: Vec<_> =
            wanted.iter().map(|(name, record)| self.store_now_or_later(name, record)).collect();
        stream::iter(stores).buffer_unordered(MAX_IN_FLIGHT).try_collect::<()>().await?;

        let mut stale = retry_on_disconnect(&self.client, || self.names()).await?;
        let may_be_twin =
            |name: &String| !wanted.is_empty() && others.related_schedules.contains(name);
        stale.retain(|name| {
            !wanted.contains_key(name) && (!spared.contains(name) || may_be_twin(name))
        });
        let remove = |name| {
            let wanted = &wanted;
            let twin_of =
                move |record: &ScheduleRecord| others.twin_of(name, record, wanted).cloned();
            self.remove_stale(name, tasks, spared.contains(name), twin_of)
        };
        let removals: Vec<_> = stale.iter().map(String::as_str).map(remove).collect();
        let retired: Vec<_> =
            stream::iter(removals).buffer_unordered(MAX_IN_FLIGHT).try_collect().await?;
        if retired.contains(&true) {
            retry_on_disconnect(&self.client, || self.expire_retired()).await?;
        }
        Ok(())
    }

    /// Validates the declarations of a worker that runs `tasks`.
    pub(crate) fn declared_records(
        &self,
        tasks: &[String],
        schedules: &[ScheduleDefinition],
    ) -> Result<DeclaredRecords, Error> {
        let mut records = BTreeMap::new();
        for declared in schedules {
            let name = &declared.name;
            let invalid = |reason: &str| invalid_argument(format!("schedule {name:?}: {reason}"));
            let record =
                self.declared_record(tasks, declared).map_err(|error| invalid(error.message()))?;
            if records.insert(name.clone(), record).is_some() {
                return Err(invalid("the name is declared twice"));
            }
        }
        Ok(records)
    }

    /// Validates a declaration and returns its initial record.
    fn declared_record(
        &self,
        tasks: &[String],
        declared: &ScheduleDefinition,
    ) -> Result<ScheduleRecord, Error> {
        self.path(&declared.name)?;
        let task = declared.options.name.clone().unwrap_or_default();
        if !tasks.contains(&task) {
            return Err(invalid_argument(format!("the worker has no task named {task:?}")));
        }
        let mut record = ScheduleRecord::new(declared, now(&self.client))?;
        record.mark_declared();
        Ok(record)
    }

    async fn store_now_or_later(&self, name: &str, wanted: &ScheduleRecord) -> Result<(), Error> {
        match self.store(name, wanted).await {
            Err(error) if error.is(QuotaExceeded) => {}
            outcome => return outcome,
        }
        let schedules = self.clone();
        let name = name.to_owned();
        let wanted = wanted.clone();
        tokio::spawn(async move {
            let store = || schedules.store(&name, &wanted);
            if let Err(error) = retry_until_room("store a declared schedule", store).await {
                tracing::warn!(%error, name, "a declared schedule was never stored");
            }
        });
        Ok(())
    }

    async fn store(&self, name: &str, wanted: &ScheduleRecord) -> Result<(), Error> {
        self.update(name, |before| match before {
            None => Ok(Some(wanted.clone())),
            Some(Ok(before)) if before.is_declared() => {
                let next = wanted.clone().replacing(&before);
                Ok((next != before).then_some(next))
            }
            Some(_) => {
                tracing::warn!(
                    name,
                    "a declared schedule is ignored because a schedule with its name was added by \
                     hand; remove that schedule or rename the declared one"
                );
                Ok(None)
            }
        })
        .await
    }

    /// Returns the schedule at `path` and its version, if it was declared for one of `tasks`.
    pub(super) async fn read_declared(
        &self,
        path: &str,
        tasks: &[String],
    ) -> Result<Option<(ScheduleRecord, i32)>, Error> {
        let found = none_if_unreadable(self.read(path).await)?.flatten();
        let Some((Ok(record), version)) = found else { return Ok(None) };
        let is_own = record.is_declared() && tasks.iter().any(|own| own == record.task());
        Ok(is_own.then_some((record, version)))
    }

    /// Removes a schedule if it was declared for one of `tasks`, and is not paused. If
    /// `is_spared` is set, another version declares it, so only a twin is removed.
    ///
    /// Returns `true` if the schedule was retired.
    async fn remove_stale(
        &self,
        name: &str,
        tasks: &[String],
        is_spared: bool,
        twin_of: impl Fn(&ScheduleRecord) -> Option<String>,
    ) -> Result<bool, Error> {
        let path = self.layout.schedule(name);
        let remove = || async {
            let found = self.read_declared(&path, tasks).await?;
            let Some((record, version)) = found.filter(|(record, _)| !record.head.is_paused) else {
                return Ok(false);
            };
            let task = record.task();
            if let Some(kept) = twin_of(&record) {
                self.delete_twin(name, version, &kept).await?;
                tracing::info!(name, task, kept, "removed a schedule that has another name now");
                return Ok(false);
            }
            if !is_spared {
                self.retire(name, &record, version).await?;
                tracing::info!(name, task, "removed a schedule that is no longer declared");
            }
            Ok(!is_spared)
        };
        loop {
            match retry_on_disconnect(&self.client, remove).await {
                // The master has submitted a job, or another client has been faster.
                Err(error) if error.is(BadVersion) || error.is(NodeExists) => {}
                // Another worker has removed the schedule, or the one that was to be kept.
                Err(error) if error.is(NoNode) => return Ok(false),
                outcome => return outcome,
            }
        }
    }
}
