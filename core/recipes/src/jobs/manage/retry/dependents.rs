//! Lists the dead letters in the ranges of IDs that failed inputs have recorded.

use std::collections::BTreeSet;

use pinfold_client::{Client, Error};

use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::{FULL_PAGE, Listing};
use crate::jobs::record::compact::CompactId;

/// The first and the last of the jobs that have failed because of one input.
pub(crate) type DependentRange = [CompactId; 2];

/// Returns the jobs in `ranges` that may have a dead letter, each once and in ascending order.
pub(super) async fn list_ranges(
    client: &Client,
    layout: &Layout,
    ranges: Vec<DependentRange>,
) -> Result<Vec<CompactId>, Error> {
    let ranges = merge(ranges);
    let mut listing = Listing::ascending(layout.dead(), page_len(&ranges));
    let mut listed = BTreeSet::new();
    let mut jobs = Vec::new();
    for [first, last] in ranges {
        jobs.push(first);
        if first == last {
            continue;
        }

        // One page can cover many ranges. Between pages, the listing skips to the next range.
        if listing.needs_request() && listed.last() < Some(&first) {
            listing = listing.after(Some(&first.expand()));
        }
        while listed.last() < Some(&last)
            && let Some(page) = listing.next_ids(client).await?
        {
            listed.extend(page.iter().filter_map(CompactId::of));
        }
        jobs.extend(listed.range(first..=last).filter(|job| **job != first));
    }
    Ok(jobs)
}

/// Sorts `ranges`, and joins those that overlap.
pub(crate) fn merge(mut ranges: Vec<DependentRange>) -> Vec<DependentRange> {
    // A record that was edited by hand can have its ends in the wrong order.
    ranges.retain(|[first, last]| first <= last);
    ranges.sort_unstable();
    ranges.dedup_by(|next, previous| {
        let overlaps = next[0] <= previous[1];
        if overlaps {
            previous[1] = previous[1].max(next[1]);
        }
        overlaps
    });
    ranges
}

/// Returns a length of pages with which a small workflow lists few other dead letters.
fn page_len(merged: &[DependentRange]) -> u16 {
    let Some(([first, _], [_, last])) = merged.first().zip(merged.last()) else { return 1 };
    let span = last.expand().sequence().saturating_sub(first.expand().sequence());
    u16::try_from(span).unwrap_or(u16::MAX).clamp(1, FULL_PAGE)
}
