//! The runs that scenarios.rs and planted_bugs.rs share.

use pinfold_sim::{RunConfig, Scenario};

pub(crate) const REQUESTS: RunConfig =
    RunConfig { seed: 0, scenario: Scenario::Requests, servers: None, seconds: 30, bug: None };
pub(crate) const RECIPES: RunConfig =
    RunConfig { scenario: Scenario::Recipes, seconds: 60, ..REQUESTS };
pub(crate) const LIFECYCLE: RunConfig =
    RunConfig { scenario: Scenario::Lifecycle, seconds: 60, ..REQUESTS };
pub(crate) const RECOVERY: RunConfig =
    RunConfig { scenario: Scenario::Recovery, seconds: 50, ..REQUESTS };
pub(crate) const DAMAGE: RunConfig =
    RunConfig { scenario: Scenario::Damage, seconds: 45, ..REQUESTS };
pub(crate) const WORKERS: RunConfig = RunConfig { scenario: Scenario::Workers, ..REQUESTS };
pub(crate) const SUBMITS: RunConfig = RunConfig { scenario: Scenario::Submits, ..REQUESTS };
pub(crate) const CAPACITY: RunConfig = RunConfig { scenario: Scenario::Capacity, ..REQUESTS };
pub(crate) const JOBS: RunConfig = RunConfig { scenario: Scenario::Jobs, ..REQUESTS };
pub(crate) const DRAIN: RunConfig = RunConfig { scenario: Scenario::Drain, ..REQUESTS };
pub(crate) const STORAGE: RunConfig = RunConfig { scenario: Scenario::Storage, ..REQUESTS };

/// Returns the seeds whose first fault is this variant of slow disks.
pub(crate) fn slow_disk_seeds(variant: u64) -> impl Iterator<Item = u64> {
    (4 + 8 * variant..600).step_by(8 * 10)
}
