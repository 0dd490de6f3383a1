//! The questions that a binding asks about a hold under which it runs the application's work.

use std::sync::atomic::Ordering;

use pinfold_recipes::internal::{ProvidedHold, WorkError, ends_term, is_lost};

use super::Client;
use crate::{Error, name_of};

impl Client {
    /// Returns `true` if an error of the leader's work only ends the term with the handle `term`,
    /// so that the process should campaign again. Call this before resigning. It never blocks.
    pub fn ends_term(&self, term: u64, code: i32, path: Option<&str>) -> bool {
        let has_request_timed_out = self.0.recipes.has_timed_out_since(term);
        let error = WorkError { code, name: name_of(code), path, has_request_timed_out };
        self.check_open().is_err()
            || self.0.recipes.with_term(term, |term| ends_term(term, &error)).unwrap_or(true)
    }

    /// Returns `true` if the term with the handle `term` has ended, and `false` if it is still
    /// held, even after a stop request. It never blocks.
    pub fn is_lost(&self, term: u64) -> bool {
        self.check_open().is_err() || self.0.recipes.with_term(term, is_lost).unwrap_or(true)
    }

    /// Returns the hold with the handle `hold` for one call of `provide`, even if it has ended.
    ///
    /// # Errors
    ///
    /// Returns `INVALID_HANDLE` if `hold` cannot be a hold of this client, and `FORKED` in a child.
    pub fn provided_hold(&self, hold: u64) -> Result<ProvidedHold, Error> {
        self.0.owner.check()?;
        self.0.recipes.provided_hold(hold, self.0.next_ticket.load(Ordering::Relaxed))
    }
}
