//! The versions of the Apps that share a root, and the workers that run each.
//!
//! A *version* is everything that an App declares. Its znode has a [`Manifest`], and an ephemeral
//! child for each worker. The znode outlasts its workers until a related version has declared
//! again, so the end of a version is noticed even if no worker was watching at the time.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::{try_join, try_join_all};
use pinfold_client::ErrorCode::{NoNode, NodeExists};
use pinfold_client::{Client, Error, MultiOp};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::base::owned_znode::OwnedZnode;
use crate::base::payload::encode;
use crate::base::retry::Backoff;
use crate::base::session::{ErrorClass, classify, wait_for_watch};
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::app::host::AppHost;
use crate::jobs::declared::periods::Periods;
use crate::jobs::declared::shared_record::decode_shared;
use crate::jobs::declared::task_periods::DeclaredPeriods;
use crate::jobs::layout::Layout;
use crate::jobs::queue::schedules::declared::DeclaredRecords;
use crate::jobs::record::is_default;

/// The tasks, schedules and retention that a version declares.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Manifest {
    /// The current and the former names of the tasks.
    pub(super) tasks: BTreeSet<String>,
    /// The current name for each former one.
    pub(super) renamed: BTreeMap<String, String>,
    pub(super) schedules: BTreeSet<String>,
    #[serde(flatten)]
    pub(super) periods: Periods,
    /// Whether the App is in C, C++ or Rust, and therefore declares only its retention.
    #[serde(skip_serializing_if = "is_default")]
    compiled: bool,
}

impl Manifest {
    /// Returns `true` for a compiled App with the default periods. Such an App often only runs a
    /// task that Python or Node defines, so it has no effect on the Apps in those languages.
    fn yields(&self) -> bool {
        self.compiled && self.periods == Periods::of_default_app()
    }
}

/// A version that is stored under the root.
#[derive(Clone, Debug)]
pub(super) struct StoredVersion {
    pub(super) path: String,
    pub(super) manifest: Manifest,
    pub(super) has_workers: bool,
    /// The version of the znode, which changes whenever a worker joins.
    pub(super) joins: i32,
}

/// The version of this worker.
#[derive(Debug)]
pub(super) struct Version {
    layout: Layout,
    path: String,
    pub(super) manifest: Manifest,
}

impl Version {
    pub(super) fn new(layout: &Layout, app: &AppHost, schedules: &DeclaredRecords) -> Version {
        let compiled = app.schedules.is_none();
        let manifest = Manifest {
            tasks: app.tasks.iter().cloned().collect(),
            renamed: if compiled { BTreeMap::new() } else { app.aliases.clone() },
            schedules: schedules.keys().cloned().collect(),
            periods: app.periods(),
            compiled,
        };
        let mut hasher = Sha256::new_with_prefix(encode(&manifest, b""));
        for record in schedules.values() {
            hasher.update(Sha256::digest(record.data()));
        }
        let digest: String =
            hasher.finalize()[..16].iter().map(|byte| format!("{byte:02x}")).collect();
        Version { layout: layout.clone(), path: layout.version(&digest), manifest }
    }

    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Returns `true` if the two share a task, and are therefore taken to be versions of one App.
    pub(super) fn is_related_to(&self, other: &StoredVersion) -> bool {
        !self.manifest.tasks.is_disjoint(&other.manifest.tasks)
            && (self.manifest.compiled || !other.manifest.yields())
    }

    /// Returns the paths of the related versions among `others` that have workers.
    pub(super) fn running_relatives(&self, others: &[StoredVersion]) -> BTreeSet<String> {
        let running = others.iter().filter(|other| other.has_workers && self.is_related_to(other));
        running.map(|other| other.path.clone()).collect()
    }

    /// Returns `true` if both versions are compiled, or neither. Otherwise, they have only their
    /// retention in common, and the declarations of one do not replace those of the other.
    pub(super) fn is_like(&self, other: &StoredVersion) -> bool {
        self.manifest.compiled == other.manifest.compiled
    }

    /// Returns the retention that this version declares while the root also has `others`.
    pub(super) fn periods_beside(&self, others: &[StoredVersion]) -> DeclaredPeriods {
        let own = &self.manifest;
        // A deletion cannot be undone, so a shorter period waits until the other versions have
        // ended.
        let longest = |task: &String| {
            let sharing = others.iter().filter(|other| {
                other.has_workers
                    && other.manifest.tasks.contains(task)
                    && self.is_related_to(other)
            });
            sharing.fold(own.periods, |periods, other| periods.longer(other.manifest.periods))
        };

        let (ended, remaining): (Vec<_>, Vec<_>) = others.iter().partition(|other| {
            !other.has_workers && self.is_related_to(other) && self.is_like(other)
        });
        let remaining = Vec::from_iter(remaining.iter().map(|other| &other.manifest).chain([own]));
        let is_removed = |task: &&String| !remaining.iter().any(|it| it.tasks.contains(*task));
        let former_tasks = ended.iter().flat_map(|other| &other.manifest.tasks);
        DeclaredPeriods {
            tasks: own.tasks.iter().map(|task| (task.clone(), longest(task))).collect(),
            is_compiled: own.compiled,
            yields: own.yields(),
            removed: former_tasks.filter(is_removed).cloned().collect(),
            fallbacks: remaining.iter().map(|manifest| manifest.periods).collect(),
        }
    }

    /// Adds a worker to this version, and retries after a disconnect. Returns the worker's znode,
    /// and whether the version had no other worker.
    pub(super) async fn join(&self, client: &Client) -> Result<(OwnedZnode, bool), Error> {
        let mut is_first = false;
        let mut backoff = Backoff::new();
        loop {
            match self.try_join(client, &mut is_first).await {
                Ok(Some(member)) => return Ok((member, is_first)),
                Ok(None) => {}
                Err(error) => backoff.retry_on_disconnect(client, error).await?,
            }
        }
    }

    /// Returns `None` if the version's znode or its parent was not as expected.
    async fn try_join(
        &self,
        client: &Client,
        is_first: &mut bool,
    ) -> Result<Option<OwnedZnode>, Error> {
        // The workers of every App must be able to read these znodes, whatever their default ACL.
        let (creator, stat) =
            try_join(self.layout.control_creator(client), client.exists(&self.path)).await?;
        *is_first |= stat.is_none_or(|stat| stat.num_children == 0);

        let member = OwnedZnode::reserve(client, &self.path);
        let manifest = encode(&self.manifest, b"");
        let mut ops = match stat {
            // Full servers refuse a new znode with data, but admit an empty one that the same multi
            // fills. Versions that cannot see each other could shorten each other's periods.
            None => creator.versioned_ops(self.path.clone(), manifest, 1),
            // A worker that has found this version departed must not delete its znode now.
            Some(_) => vec![MultiOp::set(&self.path, manifest, -1)],
        };
        ops.push(creator.ephemeral_op(member.path()));

        let Err(error) = client.multi(ops).await else { return Ok(Some(member)) };
        if classify(&error) == ErrorClass::Rejected {
            member.forget();
        }
        if error.is(NoNode) {
            creator.create_missing_path(client, &self.layout.versions()).await?;
        } else if !error.is(NodeExists) {
            return Err(error);
        }
        Ok(None)
    }

    /// Reads the other versions under the root.
    pub(super) async fn others(&self, client: &Client) -> Result<Vec<StoredVersion>, Error> {
        let listed = none_if_unreadable(client.get_children(&self.layout.versions()).await)?;
        let digests = listed.unwrap_or_default().0;
        let paths = digests.iter().map(|digest| self.layout.version(digest));
        read_versions(client, paths.filter(|path| *path != self.path).collect()).await
    }

    /// Waits until `member` has the lowest name in this version, so that few workers watch the
    /// other versions. Returns `false` if `member` no longer exists.
    pub(super) async fn wait_for_turn(&self, client: &Client, member: &str) -> Result<bool, Error> {
        loop {
            let listed = none_if_missing(client.get_children(&self.path).await)?;
            let names = listed.unwrap_or_default().0;
            let paths: Vec<_> = names.iter().map(|name| format!("{}/{name}", self.path)).collect();
            if !paths.iter().any(|path| path == member) {
                return Ok(false);
            }
            let Some(previous) = paths.iter().filter(|path| path.as_str() < member).max() else {
                return Ok(true);
            };
            if let (Some(_), watch) = client.exists_watch(previous).await? {
                wait_for_watch(client, watch).await?;
            }
        }
    }
}

/// Reads the versions at `paths`, and skips those that are missing or unreadable.
pub(super) async fn read_versions(
    client: &Client,
    paths: BTreeSet<String>,
) -> Result<Vec<StoredVersion>, Error> {
    let read = |path: String| async move {
        let found = none_if_unreadable(client.get(&path).await)?;
        Ok::<_, Error>(found.map(|(data, stat)| StoredVersion {
            path,
            manifest: decode_shared(&data),
            has_workers: stat.num_children > 0,
            joins: stat.version,
        }))
    };
    let reads: Vec<_> = paths.into_iter().map(read).collect();
    Ok(try_join_all(reads).await?.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn manifest_keeps_its_stored_form() {
        let manifest = Manifest {
            tasks: ["new".into(), "old".into()].into(),
            renamed: [("old".into(), "new".into())].into(),
            schedules: ["nightly".into()].into(),
            periods: Periods::default(),
            compiled: true,
        };
        let json = r#"{
            "tasks":["new","old"],"renamed":{"old":"new"},"schedules":["nightly"],
            "keep_results_ms":null,"keep_dead_ms":null,"compiled":true
        }"#;
        assert_stored(&manifest, json);
    }
}
