//! The calls with which a binding runs a leader's work.

use pinfold_recipes::internal::ends_term;

use super::Client;
use crate::Op;
use crate::app::STOP_CHECK_INTERVAL;

impl Client {
    /// Returns `true` if an error of the leader's work only ends the term with the handle `term`,
    /// so that the process should campaign again. Call this before resigning. It never blocks.
    pub fn ends_term(&self, term: u64, code: i32, path: Option<&str>) -> bool {
        self.check_open().is_err()
            || self.0.recipes.with_term(term, |term| ends_term(term, code, path)).unwrap_or(true)
    }

    /// Submits `election_stop` for the handle `terms` once `should_stop` returns `true`.
    pub fn stop_election_when(&self, terms: u64, should_stop: impl Fn() -> bool + Send + 'static) {
        let client = self.clone();
        self.0.runtime.spawn(async move {
            while client.is_running(terms) {
                if should_stop() {
                    // This fails only if the client is closing, which also stops the candidate.
                    let stop = Op::recipe("election_stop", vec![terms.into()]);
                    return drop(stop.and_then(|stop| client.submit(stop)));
                }
                tokio::time::sleep(STOP_CHECK_INTERVAL).await;
            }
        });
    }
}
