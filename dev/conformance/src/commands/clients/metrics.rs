//! Checks that Pinfold reports the same `mntr` metrics as Apache ZooKeeper. A metric is exempt if
//! the compatibility page lists it as missing.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Context, Result, ensure};
use pinfold_conformance::pattern::glob_matches;
use xtask::build::workspace;

const PAGE: &str = "docs/compatibility.md";
/// The text that precedes the table of missing metrics in [`PAGE`].
const HEADING: &str = "\n## Missing metrics\n";
/// A summary metric is reported as several values. The names of those values start with these
/// prefixes.
const SUMMARY_PREFIXES: [&str; 9] =
    ["avg_", "min_", "max_", "cnt_", "sum_", "p50_", "p95_", "p99_", "p999_"];

/// Compares the replies of the two servers to `mntr`.
pub(super) fn compare(zookeeper: &str, pinfold: &str) -> Result<()> {
    let page = fs::read_to_string(workspace::root().join(PAGE)).context(PAGE)?;
    let (_, table) =
        page.split_once(HEADING).with_context(|| format!("{PAGE} must contain {HEADING:?}"))?;
    let rows = table.lines().skip_while(|line| !line.starts_with('|'));
    let cells =
        rows.take_while(|line| line.starts_with('|')).filter_map(|row| row.split('|').nth(1));
    let patterns: Vec<&str> = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2)).collect();
    let mut missing = &names(zookeeper) - &names(pinfold);
    missing.retain(|name| !patterns.iter().any(|pattern| glob_matches(pattern, name)));
    ensure!(missing.is_empty(), "these metrics are missing and not listed in {PAGE}: {missing:?}");
    Ok(())
}

/// Returns the metric names in an `mntr` reply, without `zk_` and without summary prefixes.
fn names(reply: &str) -> BTreeSet<&str> {
    let names = reply.lines().filter_map(|line| line.split('\t').next()?.strip_prefix("zk_"));
    names
        .map(|name| SUMMARY_PREFIXES.iter().find_map(|p| name.strip_prefix(p)).unwrap_or(name))
        .collect()
}
