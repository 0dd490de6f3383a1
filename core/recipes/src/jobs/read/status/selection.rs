//! Finds the jobs of a selection by reading the records that can belong to it.

use std::collections::{BTreeMap, VecDeque};
use std::iter::from_fn;

use pinfold_client::Error;

use super::StateReader;
use crate::base::bulk::window;
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::none_if_missing;
use crate::jobs::model::job::FoundJob;
use crate::jobs::model::selection::JobSelection;
use crate::jobs::model::state::{JobState, Standing};
use crate::jobs::read::clock::ensure_server_time;
use crate::jobs::read::headers::has_pages;
use crate::jobs::read::scan::Scan;
use crate::jobs::record::JobId;

/// The maximum number of jobs whose states are found out together.
const MAX_CLASSIFIED: usize = 256;

/// The task and the state of each selected job.
type Selected = BTreeMap<JobId, (String, JobState)>;

impl StateReader {
    /// Waits until the server has applied all completed writes.
    pub(crate) async fn sync(&self) -> Result<(), Error> {
        let StateReader { client, layout, .. } = self;
        none_if_missing(retry_on_disconnect(client, || client.sync(layout.root())).await).map(drop)
    }

    /// See [`has_pages`].
    pub(crate) async fn has_pages(&self) -> bool {
        has_pages(&self.client, &self.layout).await
    }

    /// Starts a scan of the places in which the selected jobs can be.
    pub(crate) fn scan(&self, selection: &JobSelection) -> Scan<'_> {
        Scan::new(&self.client, &self.layout, &selection.places())
    }

    /// Returns the selected jobs that the session may read, including those of all completed
    /// writes. Fails if the scan is incomplete.
    pub(crate) async fn select(&self, selection: &JobSelection) -> Result<Selected, Error> {
        self.sync().await?;
        let mut scan = self.scan(selection).without_payloads();
        let mut selected = Selected::new();
        while let Some(page) = scan.next_page().await? {
            if selection.depends_on_time() {
                ensure_server_time(&self.client, &self.layout).await;
            }
            let mut jobs = VecDeque::from(scan.read_jobs(&page).await?);
            while !jobs.is_empty() {
                for (job, standing) in self.take_selected(&mut jobs, selection).await? {
                    let name = job.task().to_owned();
                    selected.insert(job.id, (name, standing.state()));
                }
            }
        }
        scan.finish().map(|()| selected)
    }

    /// Removes the next few of `jobs`, and returns those of them that are selected.
    pub(crate) async fn take_selected(
        &self,
        jobs: &mut VecDeque<FoundJob>,
        selection: &JobSelection,
    ) -> Result<Vec<(FoundJob, Standing)>, Error> {
        let batch = from_fn(|| jobs.pop_front()).filter(|job| selection.has_record(job));
        let batch = batch.take(window(&self.client, MAX_CLASSIFIED)).collect();
        let mut jobs = self.classify(batch).await?;
        jobs.retain(|(job, standing)| selection.has_state(job, standing.state()));
        Ok(jobs)
    }
}
