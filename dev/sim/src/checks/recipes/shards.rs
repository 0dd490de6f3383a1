//! Checks the handlers of jobs that need a shard, which a worker provides while it owns the shard.
//!
//! The `exclusion` module checks that the handlers of two owners never interleave.

use std::collections::BTreeMap;

/// The root of the queue whose jobs need a shard.
pub(crate) const ROUTED: &str = "/routed";

/// The number of running handlers, by the fencing token of the ownership in which they started.
#[derive(Default)]
pub(crate) struct ShardChecks(BTreeMap<i64, u32>);

impl ShardChecks {
    /// Records the start of a handler. `token` is that of its process's hold, if it holds `shard`.
    pub(crate) fn on_start(&mut self, shard: &str, token: Option<i64>) -> Result<(), String> {
        let token =
            token.ok_or_else(|| format!("a handler of {shard} started without its hold"))?;
        *self.0.entry(token).or_default() += 1;
        Ok(())
    }

    /// Records that a handler has returned or was aborted.
    pub(crate) fn on_end(&mut self, token: i64) {
        self.0.entry(token).and_modify(|running| *running -= 1);
    }

    /// Checks an ownership whose call of `provide` has returned, so that its shard can move.
    pub(crate) fn check_move(&self, shard: &str, token: i64) -> Result<(), String> {
        let running = self.0.get(&token).copied().unwrap_or_default();
        verify!(running == 0, "{shard} moves while {running} of its handlers are running")
    }
}
