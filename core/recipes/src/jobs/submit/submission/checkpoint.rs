//! The state of a queue's counter before a job is sent.
//!
//! It determines how the job is numbered, and where the search after a lost reply begins.

use pinfold_client::{Client, Error, Stat};

use crate::base::session::{ErrorClass, classify};
use crate::jobs::layout::Layout;
use crate::jobs::submit::submission::numbering::Numbering;

/// The stats of a queue's parent znodes at some time before a job was sent. The stat of a missing
/// or unreadable znode is all zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Checkpoint {
    pub(super) jobs: Stat,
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
        let paths = [layout.jobs(), layout.results(), layout.dead(), layout.assign()];
        let [jobs, results, dead, assign] = paths.map(|path| client.exists(&path));
        // A client may have permission to submit jobs without permission to read the queue.
        let stat = |read: Result<Option<Stat>, Error>| match read {
            Err(error) if classify(&error) == ErrorClass::Rejected => Ok(Some(Stat::default())),
            read => read,
        };
        async move {
            let jobs = stat(jobs.await)?;
            Ok(Checkpoint {
                jobs: jobs.unwrap_or_default(),
                results: stat(results.await)?.unwrap_or_default(),
                dead: stat(dead.await)?.unwrap_or_default(),
                assign: stat(assign.await)?.unwrap_or_default(),
                is_queue_missing: jobs.is_none(),
            })
        }
    }

    pub(super) fn numbering(&self) -> Numbering {
        Numbering::of(&self.jobs, [&self.assign, &self.results, &self.dead])
    }

    /// Returns a lower bound on the numbers of the jobs that are created after this checkpoint.
    pub(super) fn next_number(&self) -> u64 {
        self.numbering().next_number(&self.jobs)
    }
}
