//! Tracks the application's work under a term or an ownership. A closing client must not release
//! such a hold while its work runs.
//!
//! A binding reports the end of work with an operation. A closed client rejects that operation, so
//! its entry tracks the work first.

use pinfold_system::internal::lock;
use tokio::sync::watch;

use super::Recipes;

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

    /// Ends the work `ticket`. Returns `true` if it was the client's last work.
    pub(crate) fn end_work(&self, ticket: u64) -> bool {
        let mut works = lock(&self.works);
        works.remove(&ticket).is_some() && works.is_empty()
    }

    /// Ends all work of `run`. Returns `true` if that was the client's last work.
    pub(crate) fn end_works_of(&self, run: u64) -> bool {
        let mut works = lock(&self.works);
        let had_work = !works.is_empty();
        works.retain(|_, work| work.run != run);
        had_work && works.is_empty()
    }
}
