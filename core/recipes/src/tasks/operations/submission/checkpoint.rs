//! Decides whether a task that cannot be found was never created.
//!
//! A task whose reply was lost may have finished and been deleted before the client reconnects.
//! Sending it again would then run it twice. The submitter therefore reads the stats of `tasks`,
//! `results` and `dead` before it sends a task. From these stats it can later prove that no task
//! that it sent has been deleted, without any help from the clients that delete records.

use pinfold_client::{Client, Error, Stat};

use crate::base::bulk::read_each;
use crate::base::session::{ErrorClass, classify};
use crate::tasks::layout::Layout;
use crate::tasks::layout::listing::Listing;
use crate::tasks::operations::submission::numbering::{Numbering, children_created};
use crate::tasks::operations::submission::search::PAGE_LEN;

/// The number of records from before a checkpoint after which we stop looking for later ones. The
/// outcome of the submission is then unknown, but its cost does not depend on the kept records.
const MAX_OLDER_RECORDS: usize = 10_000;

/// The stats of a queue's parent znodes at some time before a task was sent. The stat of a missing
/// or unreadable znode is all zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Checkpoint {
    pub(super) tasks: Stat,
    results: Stat,
    dead: Stat,
    assign: Stat,
    /// Whether the server reported that the `tasks` znode does not exist.
    pub(super) is_queue_missing: bool,
}

impl Checkpoint {
    /// Reads a checkpoint. The requests are sent before this function returns, so the checkpoint
    /// precedes all later requests of the session.
    pub(super) fn read(
        client: &Client,
        layout: &Layout,
    ) -> impl Future<Output = Result<Checkpoint, Error>> + Send + use<> {
        let paths = [layout.tasks(), layout.results(), layout.dead(), layout.assign()];
        let [tasks, results, dead, assign] = paths.map(|path| client.exists(&path));
        // A client may have permission to submit tasks without permission to read the queue.
        let stat = |read: Result<Option<Stat>, Error>| match read {
            Err(error) if classify(&error) == ErrorClass::Rejected => Ok(Some(Stat::default())),
            read => read,
        };
        async move {
            let tasks = stat(tasks.await)?;
            Ok(Checkpoint {
                tasks: tasks.unwrap_or_default(),
                results: stat(results.await)?.unwrap_or_default(),
                dead: stat(dead.await)?.unwrap_or_default(),
                assign: stat(assign.await)?.unwrap_or_default(),
                is_queue_missing: tasks.is_none(),
            })
        }
    }

    pub(super) fn numbering(&self) -> Numbering {
        Numbering::of(&self.tasks, [&self.assign, &self.results, &self.dead])
    }

    /// Returns a lower bound on the numbers of the tasks that are created after this checkpoint.
    pub(super) fn next_number(&self) -> u64 {
        self.numbering().next_number(&self.tasks)
    }

    /// Returns `true` if every result and dead letter that was created after this checkpoint still
    /// exists.
    pub(super) async fn are_later_records_kept(
        &self,
        client: &Client,
        layout: &Layout,
    ) -> Result<bool, Error> {
        Ok(are_later_children_kept(client, &layout.results(), &self.results).await?
            && are_later_children_kept(client, &layout.dead(), &self.dead).await?)
    }
}

/// Returns `true` if we find every child that was created since `parent` had the stat `before`.
async fn are_later_children_kept(
    client: &Client,
    parent: &str,
    before: &Stat,
) -> Result<bool, Error> {
    let now = client.exists(parent).await?.unwrap_or_default();
    let before = if before.czxid == now.czxid { *before } else { Stat::default() };
    let mut unconfirmed = children_created(&now).saturating_sub(children_created(&before));
    let growth = i64::from(now.num_children) - i64::from(before.num_children);
    if u64::try_from(growth) == Ok(unconfirmed) {
        // No child has been deleted.
        return Ok(true);
    }
    // The newest records usually have the highest task numbers, so this order ends the loop early.
    let (mut listing, mut older) = (Listing::descending(parent.to_owned(), PAGE_LEN), 0);
    while unconfirmed > 0
        && older < MAX_OLDER_RECORDS
        && let Some(tasks) = listing.next(client).await?
    {
        let paths = tasks.iter().map(|task| format!("{parent}/{}", task.expand())).collect();
        for stat in read_each(client, paths, Client::exists).await?.into_iter().flatten().flatten()
        {
            // A child that was created after `now` was read is not among the unconfirmed ones.
            let is_counted = stat.czxid > before.pzxid && stat.czxid <= now.pzxid;
            unconfirmed = unconfirmed.saturating_sub(is_counted.into());
            older += usize::from(stat.czxid <= before.pzxid);
        }
    }
    Ok(unconfirmed == 0)
}
