//! Keeps the schedules, aliases and retention of an App stored for as long as its workers run.
//!
//! Every worker declares them when it starts. A [version](super::versions) declares them again when
//! it returns after it has lost all its workers, and when a related version has lost its last one.
//! The departure of any other worker changes nothing, so a rolling update does not alternate
//! between two versions. Each write is [fenced](Fence) by the worker's znode in its version.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use futures::future::try_join3;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{AddWatchMode, Client, Error, MultiOp, Watch};
use tokio::time::sleep;

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::owned_znode::OwnedZnode;
use crate::base::retry::{Backoff, retry_on_disconnect, retry_until_room};
use crate::base::session::{ErrorClass, classify, invalid_argument};
use crate::base::znode::parent;
use crate::jobs::app::host::AppHost;
use crate::jobs::app::host::versions::{StoredVersion, Version};
use crate::jobs::declared::aliases::declare_aliases;
use crate::jobs::declared::fence::{Fence, is_fenced};
use crate::jobs::declared::shared_record::update_shared;
use crate::jobs::declared::task_periods::{DeclaredPeriods, TaskPeriods};
use crate::jobs::layout::Layout;
use crate::jobs::queue::schedules::Schedules;
use crate::jobs::queue::schedules::declared::OtherVersions;
use crate::jobs::worker::worker::Worker;

/// The pause after the servers have rejected a request, for example because a quota is full.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// The declarations of one worker. Dropping them removes the worker from its version.
pub(super) struct Declarations {
    app: AppHost,
    layout: Layout,
    client: Client,
    version: Version,
    /// The worker's znode in its version, unless it has been lost or could not be created.
    member: Option<OwnedZnode>,
    /// The paths of the related versions that had workers at the last look.
    related: BTreeSet<String>,
    /// Whether the worker must declare again.
    is_due: bool,
}

impl Declarations {
    /// Stores the declarations of `app` for a worker that starts.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a running App that shares no task with `app` has one of its
    /// schedules' names, and the errors of [`Schedules::declare_definitions`].
    pub(super) async fn store(app: &AppHost, client: &Client) -> Result<Declarations, Error> {
        let layout = Layout::new(&app.root);
        let schedules = Schedules::new(client.clone(), &app.root);
        let records = app.schedules.as_ref().map(|all| schedules.declared_records(&app.tasks, all));
        let version = Version::new(&layout, app, &records.transpose()?.unwrap_or_default());
        let mut declarations = Declarations {
            app: app.clone(),
            layout,
            client: client.clone(),
            version,
            member: None,
            related: BTreeSet::new(),
            is_due: false,
        };
        loop {
            match declarations.join_and_declare().await {
                Err(error) if is_fenced(&error) => {}
                declared => return declared.map(|()| declarations),
            }
        }
    }

    async fn join_and_declare(&mut self) -> Result<(), Error> {
        // The worker joins before it reads the others, so that two Apps cannot miss each other.
        let joined = tolerate(self.version.join(&self.client).await, "register the App's version")?;
        self.member = joined.map(|(member, _)| member);
        let others = self.others().await?;
        check_names(&self.version, &others)?;
        self.declare(&others).await
    }

    /// Declares again whenever that is needed, until `worker` drains.
    pub(super) async fn maintain(mut self, worker: &Worker) -> Infallible {
        loop {
            let client = tokio::select! {
                biased;
                client = worker.wait_for_registration() => client,
                never = self.follow_session(worker) => match never {},
            };
            if client != self.client {
                self.member = None;
                self.client = client;
            }
        }
    }

    async fn follow_session(&mut self, worker: &Worker) -> Infallible {
        let mut backoff = Backoff::new();
        while !worker.is_draining() {
            match self.follow(worker).await {
                Ok(()) => backoff.wait().await,
                Err(error) if is_fenced(&error) => {
                    self.on_member_deleted();
                    backoff.wait().await;
                }
                Err(error) if classify(&error) == ErrorClass::Rejected => {
                    tracing::debug!(%error, "cannot keep the App's declarations; retrying later");
                    sleep(RETRY_DELAY).await;
                }
                Err(_) if backoff.wait_connected(&self.client).await.is_err() => break,
                Err(_) => {}
            }
        }
        pending().await
    }

    /// Follows the versions until the connection or the worker's znode is lost.
    async fn follow(&mut self, worker: &Worker) -> Result<(), Error> {
        let client = &self.client.clone();
        if self.member.is_none() {
            let (member, is_first) = self.version.join(client).await?;
            self.member = Some(member);
            self.is_due |= is_first;
        }
        if self.is_due {
            self.declare(&self.others().await?).await?;
            self.is_due = false;
        }

        let Some(member) = self.member.as_ref().map(|member| member.path().to_owned()) else {
            return Ok(());
        };
        if self.version.wait_for_turn(client, &member).await? {
            // A restored watch would not report what has changed during the disconnect.
            let mut states = client.states();
            states.mark_unchanged();
            let mode = AddWatchMode::PersistentRecursive;
            let mut watch = client.add_watch(&self.layout.versions(), mode).await?;
            while client.exists(&member).await?.is_some() {
                self.succeed_departed(worker).await?;
                tokio::select! {
                    biased;
                    _ = states.changed() => return Ok(()),
                    has_changed = next_change(&mut watch, &member) => if !has_changed {
                        return Ok(());
                    },
                }
            }
        }
        self.on_member_deleted();
        Ok(())
    }

    /// Prepares to join and declare again, because the declarations may have been deleted too.
    fn on_member_deleted(&mut self) {
        if let Some(member) = self.member.take() {
            member.forget();
        }
        self.is_due = true;
    }

    /// Declares again if a related version has lost its last worker, and deletes its znode.
    async fn succeed_departed(&mut self, worker: &Worker) -> Result<(), Error> {
        let others = self.others().await?;
        let related = others.iter().filter(|other| self.version.is_related_to(other));
        let (alike, unlike): (Vec<_>, Vec<_>) =
            related.partition(|other| self.version.is_like(other));
        let (running, departed): (Vec<_>, Vec<_>) =
            alike.into_iter().partition(|other| other.has_workers);
        let running: BTreeSet<_> = running.iter().map(|other| other.path.clone()).collect();
        if worker.is_draining() {
            return Ok(());
        }

        // A third version may already have deleted the znode of one that has departed.
        if (!departed.is_empty() || !self.related.is_subset(&running))
            && !is_planted(&self.client, Failpoint::DeclareOnlyAtStart)
        {
            self.declare(&others).await?;
        } else if unlike.iter().any(|other| !other.has_workers) {
            self.store_periods(&others).await?;
        }
        self.related = running;
        for other in departed {
            let delete = vec![MultiOp::delete(&other.path, other.joins)];
            match self.fence().write(&self.client, delete).await {
                // The version has returned, or another worker has deleted it.
                Err(error) if classify(&error) == ErrorClass::Rejected && !is_fenced(&error) => {}
                deleted => deleted?,
            }
        }
        Ok(())
    }

    async fn others(&self) -> Result<Vec<StoredVersion>, Error> {
        retry_on_disconnect(&self.client, || self.version.others(&self.client)).await
    }

    fn fence(&self) -> Fence {
        Fence::new(self.member.as_ref().map(OwnedZnode::path))
    }

    async fn declare(&self, others: &[StoredVersion]) -> Result<(), Error> {
        let stores = try_join3(
            self.store_schedules(others),
            self.store_aliases(),
            self.store_periods(others),
        );
        Box::pin(stores).await.map(drop)
    }

    async fn store_schedules(&self, others: &[StoredVersion]) -> Result<(), Error> {
        let Some(declared) = &self.app.schedules else { return Ok(()) };
        let schedules = Schedules::new(self.client.clone(), &self.app.root).fenced(self.fence());
        let mut known = self.summarize(others);
        loop {
            schedules.declare_beside(&self.app.tasks, declared, &known).await?;
            if declared.is_empty() {
                return Ok(());
            }
            // A version that has just started may have moved a schedule that is now stored twice.
            let latest = self.summarize(&self.others().await?);
            if latest.later_names.is_subset(&known.later_names) {
                return Ok(());
            }
            known = latest;
        }
    }

    fn summarize(&self, others: &[StoredVersion]) -> OtherVersions {
        let running = others.iter().filter(|other| other.has_workers);
        let renames = others.iter().flat_map(|other| other.manifest.renamed.clone());
        let tasks = &self.app.tasks;
        OtherVersions {
            schedules: running.flat_map(|other| other.manifest.schedules.clone()).collect(),
            later_names: renames
                .filter(|(former, later)| tasks.contains(former) && !tasks.contains(later))
                .collect(),
        }
    }

    async fn store_aliases(&self) -> Result<(), Error> {
        let Declarations { app, layout, client, .. } = self;
        if app.schedules.is_none() {
            return Ok(());
        }
        let fence = self.fence();
        let declare = || declare_aliases(client, layout, &fence, &app.tasks, &app.aliases);
        let stored = retry_on_disconnect(client, declare).await;
        tolerate(stored, "store the tasks' aliases for the command line").map(drop)
    }

    /// Stores the periods of the App's tasks. If there is no room, continues in the background.
    async fn store_periods(&self, others: &[StoredVersion]) -> Result<(), Error> {
        const ACTION: &str = "store the retention of the App's tasks";
        let (client, layout, fence) = (self.client.clone(), self.layout.clone(), self.fence());
        let mut declared = self.version.periods_beside(others);
        loop {
            match store_periods(&client, &layout, &fence, &declared).await {
                Ok(before) if before.exceeds(&declared) => {}
                Err(error) if error.is(QuotaExceeded) => break,
                stored => return tolerate(stored, ACTION).map(drop),
            }
            // The longer period may be that of a version that has just started.
            let latest = self.version.periods_beside(&self.others().await?);
            if latest.tasks == declared.tasks {
                return Ok(());
            }
            declared = latest;
        }
        tokio::spawn(async move {
            let store = || store_periods(&client, &layout, &fence, &declared);
            drop(tolerate(retry_until_room(ACTION, store).await, ACTION));
        });
        Ok(())
    }
}

/// Returns the record as it was before.
async fn store_periods(
    client: &Client,
    layout: &Layout,
    fence: &Fence,
    declared: &DeclaredPeriods,
) -> Result<TaskPeriods, Error> {
    let path = layout.retention();
    let declare = |stored: &TaskPeriods| stored.declaring(declared);
    retry_on_disconnect(client, || update_shared(client, layout, fence, &path, declare)).await
}

/// Fails if a running App that is unrelated to `version` declares one of its schedules' names.
fn check_names(version: &Version, others: &[StoredVersion]) -> Result<(), Error> {
    let strangers =
        others.iter().filter(|other| other.has_workers && !version.is_related_to(other));
    let mut taken = strangers.flat_map(|other| &other.manifest.schedules);
    match taken.find(|name| version.manifest.schedules.contains(*name)) {
        Some(name) => Err(invalid_argument(format!(
            "schedule {name:?}: the running workers of another App declare a schedule with this \
             name; give the two schedules distinct names, or if this App replaces the other, list \
             one of the other's tasks in aliases"
        ))
        .with_path(version.path())),
        None => Ok(()),
    }
}

/// Waits for a change of `member` or of another version. Returns `false` if the watch has ended.
async fn next_change(watch: &mut Watch, member: &str) -> bool {
    while let Some(event) = watch.next().await {
        if event.path == member || !event.path.starts_with(parent(member)) {
            // One look covers the changes that have already been reported.
            while watch.try_next().is_some() {}
            return true;
        }
    }
    false
}

/// Logs a rejection as `cannot {action}`, because a full queue must not stop its workers.
fn tolerate<T>(outcome: Result<T, Error>, action: &str) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if classify(&error) == ErrorClass::Rejected && !is_fenced(&error) => {
            tracing::warn!(%error, "cannot {action}");
            Ok(None)
        }
        outcome => outcome.map(Some),
    }
}
