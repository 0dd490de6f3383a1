//! Finds the contenders of other layouts and recipes in a lock queue.
//!
//! Such a contender ignores ours, so it may be a holder wherever it stands in the queue. If it has
//! arrived earlier, our contender fails, because two of Pinfold's recipes would otherwise wait for
//! each other. If it has arrived later, ours waits, so that one mistaken command cannot end the
//! standbys of an election.

use pinfold_client::path::join;
use pinfold_client::{Client, Error, Stat};

use crate::base::bulk::read_all;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;
use crate::lock::naming::{self, Naming};

/// Each known scheme, and the recipe that shares a path with it.
const REMEDIES: [(Naming, &str); 6] = [
    (naming::KAZOO, "the layout kazoo"),
    (naming::CURATOR_MUTEX, "the layout curator (curator_selector in an election)"),
    (naming::CURATOR_LATCH, "an election with the layout curator_latch"),
    (naming::LOCK, "a lock with the layout pinfold"),
    (naming::SEMAPHORE, "a semaphore"),
    (naming::ELECTION, "an election with the layout pinfold"),
];

/// An ephemeral child of a queue whose name fits another known scheme.
#[derive(Debug)]
pub(super) struct ForeignContender<'a> {
    pub(super) name: &'a str,
    pub(super) sequence: u64,
    remedy: &'static str,
}

impl ForeignContender<'_> {
    /// Returns the error of a contender that has arrived at `parent` after this one.
    pub(super) fn refusal(&self, parent: &str) -> Error {
        let ForeignContender { name, remedy, .. } = self;
        let message = format!(
            "cannot join the queue, because {name} belongs to another layout or recipe; use \
             another path, or to share this one, use {remedy}"
        );
        invalid_argument(message).with_path(parent)
    }
}

/// Returns the first foreign contender among the children `names` of `parent`, of those whose
/// sequence number is below `limit`. This sends no request unless a name fits a known scheme.
pub(super) async fn first_foreign_contender<'a>(
    client: &Client,
    parent: &str,
    names: &'a [String],
    limit: u64,
) -> Result<Option<ForeignContender<'a>>, Error> {
    let mut suspects: Vec<_> =
        names.iter().filter_map(|name| recognize(name)).filter(|it| it.sequence < limit).collect();
    if suspects.is_empty() {
        return Ok(None);
    }
    suspects.sort_by_key(|suspect| suspect.sequence);

    // A name proves too little, because the persistent znode of a nested lock can fit a scheme.
    let paths: Vec<_> = suspects.iter().map(|suspect| join(parent, suspect.name)).collect();
    let read_stats = || read_all(client, paths.clone(), |path| client.exists(&path));
    let stats = retry_on_disconnect(client, read_stats).await?;
    let first = stats.iter().position(|stat| stat.as_ref().is_some_and(Stat::is_ephemeral));
    Ok(first.map(|index| suspects.swap_remove(index)))
}

fn recognize(name: &str) -> Option<ForeignContender<'_>> {
    REMEDIES.iter().find_map(|&(naming, remedy)| {
        let sequence = naming.parse(name).ok()?.sequence;
        Some(ForeignContender { name, sequence, remedy })
    })
}
