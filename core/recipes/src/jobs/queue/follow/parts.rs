//! Follows the receipts of the jobs whose handlers have not returned.
//!
//! While such a job is assigned, its receipts have a recursive watch, which names each new one. A
//! watch on the list of children would cost a whole listing for each change.

use std::collections::{BTreeMap, BTreeSet};
use std::task::{Context, Poll};

use futures::future::join_all;
use futures::stream::StreamExt;
use pinfold_client::{AddWatchMode, Client, Error, Watch, WatchEvent};

use crate::base::bulk::window;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::Layout;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::workflow::Workflow;
use crate::jobs::read::receipts::{list_receipts, read_receipts};
use crate::jobs::record::compact::CompactId;

/// The maximum number of watches that are added concurrently.
const MAX_IN_FLIGHT: usize = 256;

/// The receipts of each job that may have parts.
#[derive(Default)]
pub(super) struct PartFollower(BTreeMap<CompactId, Handler>);

#[derive(Default)]
struct Handler {
    /// The job that each receipt names.
    parts: BTreeMap<String, CompactId>,
    is_assigned: bool,
    watch: Option<Watch>,
    /// The paths that the watch has reported.
    changed: BTreeSet<String>,
    /// Whether a change may have been missed, so that all receipts must be read.
    needs_listing: bool,
}

impl Handler {
    fn on_event(&mut self, event: Option<WatchEvent>) {
        match event.filter(|event| !event.kind.is_removal()) {
            Some(event) => {
                self.changed.insert(event.path);
            }
            None => {
                self.watch = None;
                self.needs_listing = true;
            }
        }
    }

    fn take_events(&mut self) {
        while let Some(event) = self.watch.as_mut().and_then(Watch::try_next) {
            self.on_event(Some(event));
        }
    }
}

impl PartFollower {
    /// Notes the latest record of a job.
    pub(super) fn on_read(&mut self, id: CompactId, job: &FoundJob) {
        if !job.may_have_parts() {
            return self.remove(id);
        }
        let handler = self.0.entry(id).or_default();
        handler.is_assigned = job.place == Place::Assigned;
        handler.needs_listing |= handler.watch.is_none();
        if !handler.is_assigned {
            handler.take_events();
            handler.watch = None;
        }
    }

    pub(super) fn remove(&mut self, job: CompactId) {
        self.0.remove(&job);
    }

    pub(super) fn retain(&mut self, is_member: impl Fn(&CompactId) -> bool) {
        self.0.retain(|job, _| is_member(job));
    }

    /// Notes that the connection has been lost. A recursive watch does not report what it misses.
    pub(super) fn doubt(&mut self) {
        for handler in self.0.values_mut() {
            handler.needs_listing |= handler.is_assigned;
        }
    }

    pub(super) fn drop_watches(&mut self) {
        for handler in self.0.values_mut() {
            handler.on_event(None);
        }
    }

    /// Is ready once a watch has had an event.
    pub(super) fn poll_event(&mut self, context: &mut Context<'_>) -> Poll<()> {
        for handler in self.0.values_mut() {
            if let Some(watch) = &mut handler.watch
                && let Poll::Ready(event) = watch.poll_next_unpin(context)
            {
                handler.on_event(event);
                return Poll::Ready(());
            }
        }
        Poll::Pending
    }

    /// Notes the events so far, for the next [`PartFollower::update`].
    pub(super) fn take_events(&mut self) {
        self.0.values_mut().for_each(Handler::take_events);
    }

    /// Reads the receipts that may have changed, and passes the parts to `workflow`.
    pub(super) async fn update(
        &mut self,
        client: &Client,
        layout: &Layout,
        workflow: &mut Workflow,
    ) -> Result<(), Error> {
        // The watches precede the listing, so that no receipt falls between the two.
        self.add_watches(client, layout).await?;
        self.list(client, layout, workflow).await?;

        for (id, handler) in self.0.iter_mut().filter(|(_, it)| !it.changed.is_empty()) {
            let names = handler.changed.iter().filter_map(|path| layout.parse_receipt_path(path));
            let names: Vec<_> = names.map(str::to_owned).collect();
            for (name, receipt) in names.iter().zip(read_receipts(client, layout, &names).await?) {
                match receipt.and_then(|receipt| receipt.job) {
                    Some(job) => handler.parts.insert(name.clone(), job),
                    None => handler.parts.remove(name),
                };
            }
            handler.changed.clear();
            workflow.set_parts(*id, handler.parts.values().copied().collect());
        }
        Ok(())
    }

    async fn add_watches(&mut self, client: &Client, layout: &Layout) -> Result<(), Error> {
        let mut unwatched = Vec::new();
        for (id, handler) in &mut self.0 {
            if handler.needs_listing && handler.is_assigned && handler.watch.is_none() {
                unwatched.push((layout.receipts_of(&id.expand()), handler));
            }
        }
        for batch in unwatched.chunks_mut(window(client, MAX_IN_FLIGHT)) {
            let mode = AddWatchMode::PersistentRecursive;
            let adding: Vec<_> =
                batch.iter().map(|(path, _)| client.add_watch(path, mode)).collect();
            let watches = join_all(adding).await;
            for ((_, handler), watch) in batch.iter_mut().zip(watches) {
                handler.watch = none_if_unreadable(watch)?;
            }
        }
        Ok(())
    }

    async fn list(
        &mut self,
        client: &Client,
        layout: &Layout,
        workflow: &mut Workflow,
    ) -> Result<(), Error> {
        let unlisted = self.0.iter().filter(|(_, handler)| handler.needs_listing);
        let unlisted = unlisted.map(|(id, _)| *id).collect();
        let mut lists = BTreeMap::from_iter(list_receipts(client, layout, unlisted).await?);
        for (id, handler) in self.0.iter_mut().filter(|(_, handler)| handler.needs_listing) {
            let receipts = lists.remove(id).unwrap_or_default().into_iter();
            handler.parts = receipts.filter_map(|it| Some((it.name, it.job?))).collect();
            handler.changed.clear();
            handler.needs_listing = false;
            workflow.set_parts(*id, handler.parts.values().copied().collect());
        }
        Ok(())
    }
}
