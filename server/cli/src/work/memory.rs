//! Parses memory sizes and measures the memory of processes.

use pinfold_system::{children, memory_limit, private_memory};
use rustix::process::Pid;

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

/// Returns the resident memory of the largest descendant of a process, in bytes.
///
/// A sum would count the pages that forked processes share once for each of them.
pub(super) fn largest_descendant(process: Pid) -> Option<u64> {
    let (mut parents, mut largest) = (vec![process], None);
    while let Some(parent) = parents.pop() {
        for child in children(parent) {
            largest = largest.max(private_memory(child));
            parents.push(child);
        }
    }
    largest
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
