//! Parses memory sizes and measures the memory of processes.

use std::collections::HashMap;
use std::time::Duration;

use pinfold_system::{
    children, container_memory, memory_limit, private_memory, proportional_memory,
};
use rustix::process::{Pid, getpid};
use tokio::time::Instant;

use super::pool::{ChildId, Pool};

/// How often the memory of the children's descendants is measured, which is slower than measuring
/// the children.
const DESCENDANTS_INTERVAL: Duration = Duration::from_millis(200);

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
    /// The memory limit of the container in bytes, if there is one.
    container: Option<u64>,
    /// The resident memory of each child's guard and descendants together, as of `measured_at`.
    relatives: HashMap<ChildId, u64>,
    measured_at: Instant,
}

impl MemoryMonitor {
    pub(super) fn new(now: Instant) -> MemoryMonitor {
        MemoryMonitor { container: container_memory(), relatives: HashMap::new(), measured_at: now }
    }

    pub(super) fn check(&mut self, pool: &mut Pool, all: &[(ChildId, ProcessIds)], now: Instant) {
        let is_thorough = now >= self.measured_at + DESCENDANTS_INTERVAL;
        if is_thorough {
            self.measured_at = now;
            self.relatives.clear();
        }
        let mut total = 0;
        for &(id, ProcessIds { child, guard }) in all {
            let mut largest = private_memory(child).unwrap_or(0);
            total += largest;
            if is_thorough {
                let others = process_tree(guard).into_iter().filter(|process| *process != child);
                let sizes: Vec<u64> = others.filter_map(private_memory).collect();
                self.relatives.insert(id, sizes.iter().sum());
                largest = sizes.into_iter().fold(largest, u64::max);
            }
            pool.on_memory(id, largest, now);
        }
        // Kubernetes kills every process of a container that reaches its limit.
        let Some(limit) = self.container else { return };
        let budget = (limit / 10 * 9).saturating_sub(private_memory(getpid()).unwrap_or(0));
        if total + self.relatives.values().sum::<u64>() <= budget {
            return;
        }
        // That sum counts the pages that forked processes share once for each of them.
        let share = |guard| process_tree(guard).into_iter().filter_map(proportional_memory).sum();
        let shares: Vec<(u64, ChildId)> =
            all.iter().map(|(id, it)| (share(it.guard), *id)).collect();
        if shares.iter().map(|(bytes, _)| bytes).sum::<u64>() > budget
            && let Some((_, largest)) = shares.into_iter().max()
        {
            pool.on_container_full(largest, limit, now);
        }
    }
}

/// Returns a process and its descendants.
pub(super) fn process_tree(root: Pid) -> Vec<Pid> {
    let (mut tree, mut index) = (vec![root], 0);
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
