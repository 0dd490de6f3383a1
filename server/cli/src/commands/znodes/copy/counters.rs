//! Determines the values of sequence counters, and advances the counters of a copy.

use std::collections::HashMap;

use pinfold_client::{Client, ErrorCode, Stat};
use pinfold_recipes::{advance_sequences, next_sequence};

use super::{Tree, Znode, parent, text};
use crate::commands::Failure;
use crate::output::Progress;

/// The highest value to which requests can advance a counter.
pub(in crate::commands) const MAX_SEQUENCE: u64 = i32::MAX as u64;
/// The number of steps from which advancing counters takes noticeable time. The skips of znodes
/// that have never had a sequential child are only copied if they take fewer steps in total.
const MANY_STEPS: u32 = 1_000_000;
/// The number of steps that a copy takes at most for the skips of a restore. They add about a
/// gigabyte to the target's log.
const MAX_SKIPPED_STEPS: u64 = 10_000_000;
/// The names of a task queue's znodes whose counters continue past [`MAX_SEQUENCE`].
const WIDE_COUNTERS: [&str; 3] = ["tasks", "results", "dead"];

/// Returns the counter of the znode at `path`, including the laps of a task queue's counter.
pub(super) fn counter(path: &str, stat: &Stat) -> u64 {
    // The laps are stored as the version of a znode whose data was never set.
    let is_wide = WIDE_COUNTERS.contains(&pinfold_client::path::name(path))
        && stat.mzxid == stat.czxid
        && stat.data_length == 0;
    let laps = if is_wide { u64::try_from(stat.version).unwrap_or(0) } else { 0 };
    laps << 31 | u64::from(next_sequence(stat))
}

/// Describes a counter that exceeds [`MAX_SEQUENCE`].
pub(in crate::commands) fn too_large_counter(sequence: u64) -> String {
    format!(
        "sequence counter {sequence} exceeds {MAX_SEQUENCE}, the maximum for `import` and \
         `follow`; copy the data with `pinfold backup` and `pinfold restore`"
    )
}

/// Adds the numbers that a restore has skipped to the counters of `tree`. Returns a warning if it
/// leaves some out.
///
/// A restore skips millions of numbers for every znode, and a copy pays for each of them. Znodes
/// that have never had a sequential child therefore only get their skip if that is cheap, and
/// the others only within [`MAX_SKIPPED_STEPS`].
pub(in crate::commands) fn include_skips(tree: &mut Tree) -> Option<String> {
    if tree.values().all(|znode| znode.skipped == 0) {
        return None;
    }
    let mut named = HashMap::<String, u64>::new();
    let is_numbered = |path: &str| path.bytes().rev().take_while(u8::is_ascii_digit).count() >= 10;
    for path in tree.keys().filter(|path| *path != "/" && !is_numbered(path)) {
        *named.entry(parent(path).to_owned()).or_default() += 1;
    }
    let skipping = tree.iter_mut().filter(|(_, znode)| znode.skipped > 0);
    let (mut included, mut unused): (Vec<_>, Vec<_>) =
        skipping.partition(|(path, znode)| znode.sequence > named.get(*path).copied().unwrap_or(0));
    let steps = |znodes: &[(&String, &mut Znode)]| -> u64 {
        znodes.iter().map(|(_, znode)| u64::from(znode.skipped)).sum()
    };
    if steps(&included) > MAX_SKIPPED_STEPS {
        return Some(format!(
            "warning: the counters do not skip the numbers that a restore skipped on the source, \
             which would take {} steps; znodes such as {} can reuse sequence numbers from before \
             the restore; to avoid that, copy the data with `pinfold backup` and `pinfold restore`",
            steps(&included),
            text::line(included[0].0)
        ));
    }
    if steps(&unused) < MANY_STEPS.into() {
        included.append(&mut unused);
    }
    for (_, znode) in included {
        znode.sequence += u64::from(std::mem::take(&mut znode.skipped));
    }
    let (example, _) = unused.first()?;
    Some(format!(
        "warning: the counters of {} znodes that have never had a sequential child, such as {}, \
         do not skip the numbers that a restore skipped on the source",
        unused.len(),
        text::line(example)
    ))
}

/// Advances the sequence counters of a copy whose children have been written.
pub(super) async fn advance(client: &Client, counters: &[(String, u32)]) -> Result<(), Failure> {
    for (path, next) in counters.iter().filter(|(_, next)| *next >= MANY_STEPS) {
        let current = client.exists(path).await?.as_ref().map_or(*next, next_sequence);
        if next.saturating_sub(current) >= MANY_STEPS {
            let path = text::line(path);
            crate::print_error(format_args!(
                "{path}: advancing the sequence counter from {current} to {next}"
            ));
        }
    }
    let _progress = Progress::timing("advancing sequence counters");
    advance_sequences(client, counters).await.map_err(|error| {
        if error.is(ErrorCode::NoAuth) {
            Failure::System(format!(
                "cannot copy a sequence counter without permission to create and delete the \
                 znode's children; see --auth: {error}"
            ))
        } else {
            error.into()
        }
    })
}
