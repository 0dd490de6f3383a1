//! Finds the jobs of a selection by reading the records that can belong to it.

use std::collections::BTreeMap;

use pinfold_client::Error;

use super::{Place, StateReader};
use crate::base::bulk::window;
use crate::base::retry::retry_on_disconnect;
use crate::base::znode::none_if_missing;
use crate::tasks::layout::listing::{FULL_PAGE, Listing};
use crate::tasks::model::selection::JobSelection;
use crate::tasks::model::state::JobState;
use crate::tasks::model::task::TaskState;
use crate::tasks::operations::clock::ensure_server_time;
use crate::tasks::record::TaskId;

/// The maximum number of records that are read together.
const MAX_BATCH: usize = 256;

/// The function and the state of each selected job.
type Selected = BTreeMap<TaskId, (String, JobState)>;

impl StateReader {
    /// Returns the selected jobs that the session may read, including those of all completed
    /// writes. A job that moves during the call appears once, unless it moves back to the queue.
    pub(crate) async fn select(&self, selection: &JobSelection) -> Result<Selected, Error> {
        let StateReader { client, layout, .. } = self;
        none_if_missing(retry_on_disconnect(client, || client.sync(layout.root())).await)?;
        let mut selected = Selected::new();
        for place in [TaskState::Waiting, TaskState::Assigned, TaskState::Done, TaskState::Dead] {
            if !selection.can_be_in(place) {
                continue;
            }
            if place == TaskState::Assigned {
                self.select_among(&self.assignments().await?, selection, &mut selected).await?;
                continue;
            }
            let mut listing = Listing::ascending(place.parent(layout), FULL_PAGE);
            while let Some(page) = listing.next_ids(client).await? {
                if place == TaskState::Waiting {
                    // Whether a job is delayed must not depend on this machine's clock.
                    ensure_server_time(client, layout).await;
                }
                let listed: Vec<_> =
                    page.into_iter().map(|it| (it, (place, String::new()))).collect();
                self.select_among(&listed, selection, &mut selected).await?;
            }
        }
        Ok(selected)
    }

    async fn select_among(
        &self,
        listed: &[(TaskId, Place)],
        selection: &JobSelection,
        selected: &mut Selected,
    ) -> Result<(), Error> {
        for batch in listed.chunks(window(&self.client, MAX_BATCH)) {
            let found = self.read_at(batch).await?.into_iter().flatten();
            let found = found.filter(|task| selection.has_record(task)).collect();
            for (task, standing) in self.classify(found).await? {
                if selection.has_state(standing.state()) {
                    let name = task.function().to_owned();
                    selected.insert(task.id, (name, standing.state()));
                }
            }
        }
        Ok(())
    }
}
