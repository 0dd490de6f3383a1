//! Tracks the application's work under a term or an ownership. A closing client must not release
//! such a hold while its work runs.
//!
//! A binding reports the end of work with an operation. A closed client rejects that operation, so
//! [`Recipes::track_work`] reads it first.

use pinfold_system::internal::lock;
use tokio::sync::watch;

use super::Recipes;
use crate::invocation::Invocation;

/// One call of the application's work.
pub(super) struct Work {
    /// The handle of the candidate or the member that has called the work, or 0.
    run: u64,
    /// Keeps the work's recipes in use. See `AnyRunning::begin_use`.
    _uses: Vec<watch::Receiver<()>>,
}

impl Recipes {
    /// Records that `run` is about to call work that depends on `recipes`. `ticket` identifies it.
    pub(crate) fn begin_work(&self, ticket: u64, run: u64, recipes: &[u64]) {
        let uses = {
            let running = lock(&self.running);
            recipes.iter().filter_map(|recipe| Some(running.get(recipe)?.begin_use())).collect()
        };
        lock(&self.works).insert(ticket, Work { run, _uses: uses });
    }

    /// Records what the operation `ticket` shows about running work. Returns `true` if it has ended
    /// the client's last work.
    pub(crate) fn track_work(&self, call: &Invocation) -> bool {
        match call.operation.name {
            "partitioner_end_item" => self.end_work(call.peek_handle("hold")),
            "partitioner_end_run" => self.end_works_of(call.peek_handle("recipe")),
            _ => false,
        }
    }

    pub(crate) fn end_work(&self, ticket: u64) -> bool {
        let mut works = lock(&self.works);
        works.remove(&ticket).is_some() && works.is_empty()
    }

    pub(crate) fn end_works_of(&self, run: u64) -> bool {
        let mut works = lock(&self.works);
        let had_work = !works.is_empty();
        works.retain(|_, work| work.run != run);
        had_work && works.is_empty()
    }
}
