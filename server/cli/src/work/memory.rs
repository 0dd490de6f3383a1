//! Parses memory sizes and measures the memory of processes.

use std::collections::HashMap;
use std::time::Duration;

use pinfold_system::{
    Container, children, memory_limit, private_memory, proportional_memory, shared_memory,
    unreclaimable_memory,
};
use rustix::process::{Pid, getpid};
use tokio::time::Instant;

use super::pool::{ChildId, Pool};

/// How often the memory of the children's descendants is measured, which is slower than measuring
/// the children.
const DESCENDANTS_INTERVAL: Duration = Duration::from_millis(200);
/// How often the container's limit is read. An orchestrator can resize a running container.
const LIMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Parses a size such as `500M` or `1.5GiB` into bytes. The units are powers of 1,024, and every
/// value except `0` requires one.
pub(super) fn parse_size(text: &str) -> Result<u64, String> {
    if text == "0" {
        return Ok(0);
    }
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let shift = match unit.to_ascii_lowercase().as_str() {
        "k" | "kb" | "kib" => Some(10),
        "m" | "mb" | "mib" => Some(20),
        "g" | "gb" | "gib" => Some(30),
        _ => None,
    };
    match (number.trim().parse::<f64>(), shift) {
        (Ok(number), Some(shift)) if number >= 0.0 => Ok((number * f64::from(1 << shift)) as u64),
        _ => Err("expected a number with a unit, such as 500M or 2G".to_owned()),
    }
}

pub(super) fn format_size(bytes: u64) -> String {
    format!("{} MiB", bytes.div_ceil(1 << 20))
}

/// Returns the default of `--memory-limit`: 80% of the memory of the machine or container.
pub(super) fn default_limit() -> Option<u64> {
    Some(memory_limit()? / 5 * 4)
}

/// A child and its guard.
#[derive(Clone, Copy)]
pub(super) struct ProcessIds {
    pub(super) child: Pid,
    pub(super) guard: Pid,
}

/// Measures the children of a pool, and reports those that use too much memory.
pub(super) struct MemoryMonitor {
    /// The container, if it has a memory limit, as of `found_at`.
    container: Option<Container>,
    found_at: Instant,
    /// Whether `--memory-limit` has its default, which follows the container's limit.
    has_default_limit: bool,
    /// The resident memory of each child's guard and descendants together, as of `measured_at`.
    relatives: HashMap<ChildId, u64>,
    measured_at: Instant,
}

impl MemoryMonitor {
    pub(super) fn new(has_default_limit: bool, now: Instant) -> MemoryMonitor {
        let container = Container::find();
        let relatives = HashMap::new();
        MemoryMonitor { container, found_at: now, has_default_limit, relatives, measured_at: now }
    }

    pub(super) fn check(&mut self, pool: &mut Pool, all: &[(ChildId, ProcessIds)], now: Instant) {
        if now >= self.found_at + LIMIT_INTERVAL {
            self.container = Container::find();
            self.found_at = now;
            if self.has_default_limit
                && let Some(limit) = default_limit()
            {
                pool.set_memory_limit(limit);
            }
        }
        let is_thorough = now >= self.measured_at + DESCENDANTS_INTERVAL;
        if is_thorough {
            self.measured_at = now;
            self.relatives.clear();
        }
        let mut total = 0;
        for &(id, ProcessIds { child, guard }) in all {
            let mut largest = unreclaimable_memory(child).unwrap_or(0);
            total += largest;
            if is_thorough {
                let others = process_tree(guard).into_iter().filter(|process| *process != child);
                let sizes: Vec<u64> = others.filter_map(unreclaimable_memory).collect();
                self.relatives.insert(id, sizes.iter().sum());
                largest = sizes.into_iter().fold(largest, u64::max);
            }
            pool.on_memory(id, largest, now);
        }
        // Kubernetes kills every process of a container that reaches its limit.
        let Some(container) = &self.container else { return };
        let limit = container.limit();
        let shared = container.shared_memory();
        let budget = (limit / 10 * 9).saturating_sub(private_memory(getpid()).unwrap_or(0));
        if total + self.relatives.values().sum::<u64>() + shared <= budget {
            return;
        }
        // That sum counts the pages that processes share once for each of them.
        let measure = |&(id, ProcessIds { guard, .. })| {
            let tree = process_tree(guard).into_iter();
            let private = tree.clone().filter_map(proportional_memory).sum();
            Share { id, private, shared: tree.map(shared_memory).sum(), is_busy: pool.is_busy(id) }
        };
        let shares: Vec<Share> = all.iter().map(measure).collect();
        if let Some(largest) = choose_victim(&shares, shared, budget) {
            pool.on_container_full(largest, limit, now);
        }
    }
}

/// The memory of a child, its guard and its descendants, in bytes.
struct Share {
    id: ChildId,
    private: u64,
    /// The shared memory and the files on tmpfs that the processes have mapped or have open.
    shared: u64,
    is_busy: bool,
}

/// Returns the child to kill, if the children and the container's `shared` bytes exceed `budget`.
fn choose_victim(shares: &[Share], shared: u64, budget: u64) -> Option<ChildId> {
    let private: u64 = shares.iter().map(|share| share.private).sum();
    // A file on tmpfs outlives its writer. Killing idle children for it would never end.
    let is_candidate = |share: &&Share| share.is_busy || private > budget;
    let largest =
        shares.iter().filter(is_candidate).max_by_key(|share| share.private + share.shared)?;
    (private + shared > budget).then_some(largest.id)
}

/// Returns a process and its descendants.
pub(super) fn process_tree(root: Pid) -> Vec<Pid> {
    let mut tree = vec![root];
    let mut index = 0;
    while let Some(&parent) = tree.get(index) {
        tree.extend(children(parent));
        index += 1;
    }
    tree
}

/// Asks the kernel to kill this process, rather than the supervisor or a server, if the machine
/// runs out of memory. Only Linux has this setting.
pub(super) fn volunteer_for_oom_kill() {
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shared_memory_counts_against_the_container_but_spares_idle_children() {
        let share = |id, private, shared, is_busy| Share { id, private, shared, is_busy };
        let shares = [share(1, 30, 0, false), share(2, 20, 0, true), share(3, 10, 15, true)];
        assert_eq!(choose_victim(&shares, 40, 100), None);
        assert_eq!(choose_victim(&shares, 41, 100), Some(3));
        assert_eq!(choose_victim(&shares[..1], 500, 100), None);
        assert_eq!(choose_victim(&shares, 15, 59), Some(1));
    }

    #[test]
    fn sizes_other_than_zero_require_a_unit() {
        for (text, bytes) in [("0", 0), ("2k", 2 << 10), ("500MB", 500 << 20), ("1.5GiB", 3 << 29)]
        {
            assert_eq!(parse_size(text), Ok(bytes), "{text}");
        }
        for text in ["500", "-1M", "", "M", "5 bananas", "infM"] {
            assert!(parse_size(text).is_err(), "{text}");
        }
    }
}
