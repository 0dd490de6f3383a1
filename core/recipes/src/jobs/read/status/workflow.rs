//! Reads the jobs of a workflow, and the other jobs that wait for them.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::future::{join_all, join3};
use pinfold_client::Error;

use super::{MAX_IN_FLIGHT, StateReader};
use crate::base::SyncBoxFuture;
use crate::base::bulk::window;
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::none_if_unreadable;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::model::job::{FoundJob, PLACES, Place};
use crate::jobs::model::workflow::Workflow;
use crate::jobs::model::workflow::unneeded::Demand;
use crate::jobs::read::receipts::{ReceiptsByHandler, has_receipts, list_receipts, parts_in};
use crate::jobs::read::scan::{ListedPlace, Scan};
use crate::jobs::record::JobId;
use crate::jobs::record::compact::CompactId;

impl StateReader {
    /// Reads the workflow of `root`, after all completed writes.
    pub(crate) async fn workflow(&self, root: CompactId) -> Result<Workflow, Error> {
        let mut workflow = Workflow::new(root);
        self.read_workflow(&mut workflow).await.map(|_| workflow)
    }

    /// Adds the unread jobs to `workflow`. Returns the receipts of each handler that has one
    /// without a job ID, whose part is then missing.
    pub(crate) fn read_workflow<'a>(
        &'a self,
        workflow: &'a mut Workflow,
    ) -> SyncBoxFuture<'a, Result<ReceiptsByHandler, Error>> {
        Box::pin(async move {
            let StateReader { client, layout, .. } = self;
            let (synced, has_pages, has_receipts) =
                join3(self.sync(), self.has_pages(), has_receipts(client, layout)).await;
            synced?;
            let has_receipts = has_receipts?;

            let mut incomplete = Vec::new();
            loop {
                let unread = workflow.take_unread().into_iter().map(CompactId::expand).collect();
                let mut level = Level { reader: self, workflow, unread };
                if level.unread.is_empty() {
                    return Ok(incomplete);
                }
                if has_pages {
                    level.scan(&PLACES).await?;
                } else {
                    level.read_directly().await?;
                }

                let handlers = if has_receipts { workflow.take_handlers() } else { Vec::new() };
                for (handler, receipts) in list_receipts(client, layout, handlers).await? {
                    workflow.set_parts(handler, parts_in(&receipts));
                    if receipts.iter().any(|receipt| receipt.job.is_none()) {
                        incomplete.push((handler, receipts));
                    }
                }
            }
        })
    }

    /// Reads all waiting jobs, because an input does not know its dependents.
    pub(crate) async fn demand(&self) -> Result<Demand, Error> {
        let mut demand = Demand::default();
        let mut scan = Scan::new(&self.client, &self.layout, &[Place::Waiting]);
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(&self.client, MAX_IN_FLIGHT)) {
                for job in scan.read_jobs(batch).await? {
                    if let Some(id) = CompactId::of(&job.id) {
                        demand.add(id, &job.head);
                    }
                }
            }
        }
        scan.finish().map(|()| demand)
    }

    /// Adds the parts of every unfinished job to `demand`, except those of the root of `workflow`.
    pub(crate) async fn add_parts_of_others(
        &self,
        workflow: &Workflow,
        demand: &mut Demand,
    ) -> Result<(), Error> {
        let StateReader { client, layout, .. } = self;
        let list = || Listing::ascending(layout.receipts(), FULL_PAGE).collect(client);
        let listed = none_if_unreadable(retry_on_disconnect(client, list).await)?;
        let mut handlers = listed.unwrap_or_default();
        handlers.retain(|job| CompactId::of(job) != Some(workflow.root()));

        let mut heads = BTreeMap::new();
        let places = [Place::Waiting, Place::Assigned];
        let mut scan = Scan::new(client, layout, &places).among(handlers);
        while let Some(page) = scan.next_page().await? {
            for batch in page.chunks(window(client, MAX_IN_FLIGHT)) {
                for job in scan.read_jobs(batch).await? {
                    if job.may_have_parts() && !job.is_cancelled() {
                        heads.extend(CompactId::of(&job.id).map(|id| (id, job.head)));
                    }
                }
            }
        }
        scan.finish()?;

        let handlers = heads.keys().copied().collect();
        for (handler, receipts) in list_receipts(client, layout, handlers).await? {
            demand.add_parts(handler, &heads[&handler], &parts_in(&receipts));
        }
        Ok(())
    }
}

/// Adds the jobs at one depth of a workflow to it.
struct Level<'a> {
    reader: &'a StateReader,
    workflow: &'a mut Workflow,
    unread: BTreeSet<JobId>,
}

impl Level<'_> {
    /// Finds the unread jobs by listing `places`.
    async fn scan(&mut self, places: &[Place]) -> Result<(), Error> {
        let StateReader { client, layout, .. } = self.reader;
        let mut scan = Scan::new(client, layout, places).among(self.unread.clone());
        while let Some(page) = scan.next_page().await? {
            self.read(&mut scan, &page).await?;
        }
        scan.finish()
    }

    /// Finds the unread jobs by their paths, for a server that would list the whole queue.
    async fn read_directly(&mut self) -> Result<(), Error> {
        let StateReader { client, .. } = self.reader;
        // Most jobs of a level are in one place, so a sample decides where to look first.
        let jobs: Vec<_> = self.unread.iter().cloned().collect();
        let (sample, rest) = jobs.split_at(window(client, MAX_IN_FLIGHT).min(jobs.len()));
        let mut places = Vec::new();
        for place in [Place::Waiting, Place::Done, Place::Dead] {
            places.push((self.read_at(place, sample).await?, place));
        }
        places.sort_by_key(|(found, _)| Reverse(*found));
        for (_, place) in places {
            self.read_at(place, rest).await?;
        }
        // The rest is assigned, has moved meanwhile, or has been deleted.
        self.scan(&[Place::Assigned]).await?;
        if self.unread.len() > window(client, MAX_IN_FLIGHT) {
            return self.scan(&PLACES).await;
        }
        let searches: Vec<_> = self.unread.iter().map(|job| self.reader.find(job)).collect();
        let mut found = Vec::new();
        for outcome in join_all(searches).await {
            found.extend(none_if_unreadable(outcome)?.flatten());
        }
        self.add(found).await
    }

    /// Looks in `place` for those of `jobs` that are unread, and returns how many were there.
    async fn read_at(&mut self, place: Place, jobs: &[JobId]) -> Result<usize, Error> {
        let StateReader { client, layout, .. } = self.reader;
        let mut guesses = Vec::new();
        for job in jobs {
            if self.unread.contains(job) {
                guesses.push((job.clone(), (place, String::new())));
            }
        }
        let before = self.unread.len();
        self.read(&mut Scan::new(client, layout, &[place]), &guesses).await?;
        Ok(before - self.unread.len())
    }

    async fn read(
        &mut self,
        scan: &mut Scan<'_>,
        jobs: &[(JobId, ListedPlace)],
    ) -> Result<(), Error> {
        for batch in jobs.chunks(window(&self.reader.client, MAX_IN_FLIGHT)) {
            self.add(scan.read_jobs(batch).await?).await?;
        }
        Ok(())
    }

    async fn add(&mut self, jobs: Vec<FoundJob>) -> Result<(), Error> {
        for (job, standing) in self.reader.classify(jobs).await? {
            self.unread.remove(&job.id);
            self.workflow.add(&job, standing.state());
        }
        Ok(())
    }
}
