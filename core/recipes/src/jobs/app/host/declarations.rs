//! Keeps the schedules, aliases and retention of an App stored for as long as its workers run.
//!
//! Every worker declares them when it starts. A [version](super::versions) declares them again when
//! it returns after it has lost all its workers, and when a related version has lost its last one.
//! The departure of any other worker changes nothing, so a rolling update does not alternate
//! between two versions. Each write is [fenced](Fence) by the worker's znode in its version.
//!
//! Full servers refuse the znode of a new version if its manifest is large or their reserve is used
//! up. Its workers still store their retention when a related version ends, because a shorter
//! period may be what makes room.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::future::pending;
use std::time::Duration;

use futures::future::try_join3;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Client, Error, MultiOp};
use tokio::time::sleep;

use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::owned_znode::OwnedZnode;
use crate::base::retry::{Backoff, retry_on_disconnect, retry_until_room};
use crate::base::session::{ErrorClass, classify, invalid_argument};
use crate::jobs::app::host::AppHost;
use crate::jobs::app::host::version_watch::VersionWatch;
use crate::jobs::app::host::versions::{StoredVersion, Version};
use crate::jobs::declared::aliases::declare_aliases;
use crate::jobs::declared::fence::{Fence, is_fenced};
use crate::jobs::declared::shared_record::update_shared;
use crate::jobs::declared::task_periods::{DeclaredPeriods, TaskPeriods};
use crate::jobs::layout::Layout;
use crate::jobs::queue::TaskQueue;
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
    /// The paths of the related versions that had workers when this one started, or when it last
    /// failed to join. Unlike `related`, it includes those in the other kind of language.
    awaited: BTreeSet<String>,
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
            awaited: BTreeSet::new(),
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
        let others = self.others(None).await?;
        check_names(&self.version, &others)?;
        self.awaited = self.version.running_relatives(&others);
        self.declare(&others, None).await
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
            let joined = self.version.join(client).await;
            if joined.as_ref().is_err_and(|error| error.is(QuotaExceeded)) {
                self.succeed_without_joining(worker).await?;
            }
            let (member, is_first) = joined?;
            self.member = Some(member);
            self.is_due |= is_first;
        }
        if self.is_due {
            self.declare(&self.others(None).await?, None).await?;
            self.is_due = false;
        }

        let Some(member) = self.member.as_ref().map(|member| member.path().to_owned()) else {
            return Ok(());
        };
        if self.version.wait_for_turn(client, &member).await? {
            let mut watch =
                VersionWatch::start(client, &self.layout, &self.version, &member).await?;
            while client.exists(&member).await?.is_some() {
                self.succeed_departed(worker, &watch).await?;
                if !watch.next_change().await {
                    return Ok(());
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

    /// Stores the periods again if a related version has lost its last worker since the last look.
    ///
    /// The znode of that version remains. If it counted at every look, two versions that cannot
    /// join would keep overwriting each other's periods.
    async fn succeed_without_joining(&mut self, worker: &Worker) -> Result<(), Error> {
        let others = self.others(None).await?;
        let running = self.version.running_relatives(&others);
        if !self.awaited.is_subset(&running) && !worker.is_draining() {
            self.store_periods(&others, None).await?;
        }
        self.awaited = running;
        Ok(())
    }

    /// Declares again if a related version has lost its last worker, and deletes its znode.
    async fn succeed_departed(
        &mut self,
        worker: &Worker,
        watch: &VersionWatch,
    ) -> Result<(), Error> {
        let others = self.others(Some(watch)).await?;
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
            self.declare(&others, Some(watch)).await?;
        } else if unlike.iter().any(|other| !other.has_workers) {
            self.store_periods(&others, Some(watch)).await?;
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

    /// Returns the other versions. With a `watch`, only those that have changed are read.
    async fn others(&self, watch: Option<&VersionWatch>) -> Result<Vec<StoredVersion>, Error> {
        if let Some(watch) = watch
            && let Some(others) = retry_on_disconnect(&self.client, || watch.others()).await?
        {
            return Ok(others);
        }
        retry_on_disconnect(&self.client, || self.version.others(&self.client)).await
    }

    fn fence(&self) -> Fence {
        Fence::new(self.member.as_ref().map(OwnedZnode::path))
    }

    async fn declare(
        &self,
        others: &[StoredVersion],
        watch: Option<&VersionWatch>,
    ) -> Result<(), Error> {
        let stores = try_join3(
            self.store_schedules(others, watch),
            self.store_aliases(others),
            self.store_periods(others, watch),
        );
        Box::pin(stores).await.map(drop)
    }

    async fn store_schedules(
        &self,
        others: &[StoredVersion],
        watch: Option<&VersionWatch>,
    ) -> Result<(), Error> {
        let Some(declared) = &self.app.schedules else { return Ok(()) };
        let schedules = Schedules::new(self.client.clone(), &self.app.root).fenced(self.fence());
        let mut known = self.summarize(others);
        loop {
            schedules.declare_beside(&self.app.tasks, declared, &known).await?;
            if declared.is_empty() {
                return Ok(());
            }
            // A version that has just started may have renamed a schedule that is now stored twice.
            let latest = self.summarize(&self.others(watch).await?);
            if latest.later_names.is_subset(&known.later_names)
                && latest.related_schedules.is_subset(&known.related_schedules)
            {
                return Ok(());
            }
            known = latest;
        }
    }

    fn summarize(&self, others: &[StoredVersion]) -> OtherVersions {
        let running = others.iter().filter(|other| other.has_workers);
        let renames = others.iter().flat_map(|other| other.manifest.renamed.clone());
        let related = others.iter().filter(|other| self.version.is_related_to(other));
        let tasks = &self.app.tasks;
        OtherVersions {
            related_schedules: related.flat_map(|other| other.manifest.schedules.clone()).collect(),
            aliases: self.app.aliases.clone(),
            schedules: running.flat_map(|other| other.manifest.schedules.clone()).collect(),
            later_names: renames
                .filter(|(former, later)| tasks.contains(former) && !tasks.contains(later))
                .collect(),
        }
    }

    /// Stores the aliases of the App's tasks. If there is no room, continues in the background.
    async fn store_aliases(&self, others: &[StoredVersion]) -> Result<(), Error> {
        const ACTION: &str = "store the tasks' aliases, and copy their pauses and limits";
        if self.app.schedules.is_none() {
            return Ok(());
        }
        let (client, layout, fence) = (self.client.clone(), self.layout.clone(), self.fence());
        let running = others.iter().filter(|other| other.has_workers);
        let running = running.flat_map(|other| other.manifest.renamed.clone()).collect();
        match store_aliases(&client, &layout, &fence, &self.app, &running).await {
            Err(error) if error.is(QuotaExceeded) => {}
            stored => return tolerate(stored, ACTION).map(drop),
        }
        let app = self.app.clone();
        tokio::spawn(async move {
            let store = || store_aliases(&client, &layout, &fence, &app, &running);
            drop(tolerate(retry_until_room(ACTION, store).await, ACTION));
        });
        Ok(())
    }

    /// Stores the periods of the App's tasks. If there is no room, continues in the background.
    async fn store_periods(
        &self,
        others: &[StoredVersion],
        watch: Option<&VersionWatch>,
    ) -> Result<(), Error> {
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
            let latest = self.version.periods_beside(&self.others(watch).await?);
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

/// `running` has the aliases that the running workers of other versions declare.
async fn store_aliases(
    client: &Client,
    layout: &Layout,
    fence: &Fence,
    app: &AppHost,
    running: &BTreeSet<(String, String)>,
) -> Result<(), Error> {
    // The copy comes first, so that a crash repeats it. Once the alias is stored, a restart does
    // not pause a task that has been resumed.
    if !app.aliases.is_empty() {
        let queue = TaskQueue::new(client.clone(), layout.root());
        let stored = queue.aliases().await?;
        for (former, current) in &app.aliases {
            if stored.current_name(former) != stored.current_name(current) {
                queue.copy_control(former, current).await?;
            }
        }
    }
    let declare = || declare_aliases(client, layout, fence, &app.tasks, &app.aliases, running);
    retry_on_disconnect(client, declare).await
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
