//! Generates the chart of docs/reference/performance.md, and the part of that page between
//! `<!-- bench -->` and `<!-- end bench -->`.

use std::collections::BTreeSet;

use anyhow::{Context, Result, anyhow};
use xtask::build::workspace;

use super::chart;
use super::comparison::Outcome;
use super::headlines::{self, Figure};
use super::origin::Origin;
use super::target::significant;

const PAGE: &str = "docs/reference/performance.md";
/// The chart's file, which is in the same directory as the page.
const CHART: &str = "performance.svg";
const BEGIN: &str = "<!-- bench -->\n";
const END: &str = "<!-- end bench -->\n";

/// Replaces the chart and the table with ones that show the given outcomes.
pub(super) fn update(outcomes: &[Outcome]) -> Result<()> {
    let figures = headlines::figures(outcomes)?;
    let path = workspace::root().join(PAGE);
    let text = std::fs::read_to_string(&path).context(PAGE)?;
    let updated = replace_table(&text, &table(&figures))
        .ok_or_else(|| anyhow!("{PAGE} must contain the lines {BEGIN:?} and {END:?}"))?;
    std::fs::write(path.with_file_name(CHART), chart::draw(&figures)).context(CHART)?;
    std::fs::write(&path, updated).context(PAGE)
}

fn table(figures: &[Figure]) -> String {
    let mut table = format!(
        "![Bar charts of the results in the following table]({CHART})\n\n\
         | Work | Pinfold | Compared with | Their value | Ratio (range) |\n\
         |---|--:|---|--:|--:|\n"
    );
    for figure in figures {
        let mut cells = format!("{} | {}", figure.title, figure.metric.format(figure.ours));
        for ratio in &figure.ratios {
            // The median of the rounds' ratios could contradict the two values beside it.
            let shown = [ratio.ratio, ratio.min, ratio.max];
            let [quotient, min, max] = shown.map(|x| significant(x, 2));
            let range = if min == max { String::new() } else { format!(" ({min} to {max})") };
            let (against, theirs) = (ratio.against, figure.metric.format(ratio.theirs));
            table.push_str(&format!("| {cells} | {against} | {theirs} | {quotient}{range} |\n"));
            cells = "|".to_owned();
        }
        for against in &figure.outcome.missing {
            table.push_str(&format!("| | | {against} | not measured | |\n"));
        }
    }
    let outcomes = || figures.iter().map(|figure| figure.outcome);
    let days = join_distinct(outcomes().map(|outcome| &*outcome.origin.day), " and ");
    let Origin { machine, commit, .. } = &figures[0].outcome.origin;
    let versions = outcomes().flat_map(|outcome| &outcome.series).flat_map(|each| &each.version);
    let versions = join_distinct(versions.flat_map(|version| version.split(", ")), ", ");
    table + &format!("\nMeasured {days} at commit {commit}, on {machine}.\nVersions: {versions}.\n")
}

fn join_distinct<'a>(all: impl Iterator<Item = &'a str>, separator: &str) -> String {
    all.collect::<BTreeSet<_>>().into_iter().collect::<Vec<_>>().join(separator)
}

fn replace_table(text: &str, table: &str) -> Option<String> {
    let (before, rest) = text.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}{table}{END}{after}"))
}

#[cfg(test)]
mod tests {
    use super::super::headlines::{figures, tests::outcomes};
    use super::{replace_table, table};

    #[test]
    fn only_the_text_between_the_markers_is_replaced() {
        let text = "a\n<!-- bench -->\nold\n<!-- end bench -->\nb\n";
        let updated = replace_table(text, "new\n").unwrap();
        assert_eq!(updated, "a\n<!-- bench -->\nnew\n<!-- end bench -->\nb\n");
        assert_eq!(replace_table("a\n", "new\n"), None);
    }

    #[test]
    fn table_has_a_line_per_baseline_and_names_each_source_once() {
        let mut outcomes = outcomes();
        outcomes[0].origin.day = "Tuesday".to_owned();
        outcomes[0].ratios.retain(|ratio| ratio.against != "etcd");
        outcomes[0].missing.push("etcd");
        let table = table(&figures(&outcomes).unwrap());
        let drain = "\
            | Drain with 100 slots, Node | 3,000/s | BullMQ, Redis in memory | 1,000/s | 3.0 |\n\
            | | | BullMQ, Redis with fsync | 1,000/s | 3.0 |\n";
        assert!(table.contains(drain), "{table}");
        assert!(table.contains("| 3.0 |\n| | | etcd | not measured | |\n| Durable"), "{table}");
        let sources =
            "Measured Monday and Tuesday at commit abc, on an abacus.\nVersions: A 1, B 2.\n";
        assert!(table.ends_with(sources), "{table}");
    }
}
