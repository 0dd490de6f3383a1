//! Describes the pool for the metrics.

use super::child::{ChildPhase, PoolChild};
use super::{ChildId, Pool};

/// The slots of a pool, and whether it can use them.
#[derive(Debug, Default)]
pub(in crate::work) struct PoolUsage {
    pub(in crate::work) slots: usize,
    /// The number of slots whose handler is running.
    pub(in crate::work) busy: usize,
    pub(in crate::work) has_loaded_child: bool,
    pub(in crate::work) is_ending: bool,
}

impl Pool {
    pub(in crate::work) fn usage(&self) -> PoolUsage {
        let busy = self.children.values().map(PoolChild::handlers).sum();
        PoolUsage {
            slots: (self.capacity() as usize).max(busy),
            busy,
            has_loaded_child: self.children.values().any(PoolChild::is_ready),
            is_ending: self.is_ending(),
        }
    }

    /// Returns why a child has exited, or `None` if the pool is ending. Call this before `on_exit`.
    pub(in crate::work) fn restart_reason(&self, id: ChildId) -> Option<&'static str> {
        Some(match self.children.get(&id).filter(|_| !self.is_ending())?.phase {
            ChildPhase::Killed(_) => "killed",
            ChildPhase::Closing { .. } => "retired",
            ChildPhase::Loading { .. } | ChildPhase::Ready => "crashed",
        })
    }
}
