//! The results that docs/reference/performance.md shows.

use anyhow::{Context, Result, ensure};

use super::cluster::Kind;
use super::comparison::{Outcome, Ratio};
use super::target::Baseline;
use super::target::Metric::{self, Median, Memory, ServerCpu, SubmitRate, Throughput};

/// The title, the row and the metric of each result, in the order of the page.
const HEADLINES: &[(&str, &str, Metric)] = &[
    ("Drain a backlog, Node", "tasks-node", Throughput),
    ("Drain under pinfold work, Node", "tasks-node-work", Throughput),
    ("Submit in bulk, Node", "tasks-node", SubmitRate),
    ("One task to its result, Node", "tasks-node", Median),
    ("Drain a backlog, Python", "tasks-python", Throughput),
    ("Drain a backlog on three servers, Node", "tasks-node-3", Throughput),
    ("Fan-in of 10,000 parts, Node", "fan-in-node", Throughput),
    ("Chain of 1,000 steps, Node", "chain-node", Throughput),
    ("Fan-in of 10,000 parts, Python", "fan-in-python", Throughput),
    ("Chain of 1,000 steps, Python", "chain-python", Throughput),
    ("Durable writes", "set", Throughput),
    ("Reads", "get", Throughput),
    ("Server CPU time per read", "get", ServerCpu),
    ("90% reads and 10% writes on three servers", "mixed", Throughput),
    ("Leader failover", "failover", Median),
    ("Memory for a million znodes", "fill", Memory),
];

/// One metric of one row, for Pinfold and for each system that it is compared with.
pub(super) struct Figure<'a> {
    pub(super) title: &'static str,
    pub(super) metric: Metric,
    pub(super) outcome: &'a Outcome,
    /// Pinfold's median value.
    pub(super) ours: f64,
    pub(super) ratios: Vec<&'a Ratio>,
}

/// Returns `true` if the page shows a result of the row.
pub(super) fn shows(row: &str) -> bool {
    HEADLINES.iter().any(|(_, name, _)| *name == row)
}

/// Returns the page's results. Fails if one of their rows is missing or has no baseline.
pub(super) fn figures(outcomes: &[Outcome]) -> Result<Vec<Figure<'_>>> {
    let figure = |&(title, name, metric): &(&'static str, &str, Metric)| {
        let outcome = outcomes.iter().find(|outcome| outcome.name == name);
        let outcome = outcome.with_context(|| format!("the row {name} was not measured"))?;
        let is_shown = |ratio: &&Ratio| ratio.metric == metric.name() && is_product(ratio.against);
        let ratios: Vec<&Ratio> = outcome.ratios.iter().filter(is_shown).collect();
        ensure!(!ratios.is_empty(), "no baseline of the row {name} was measured");
        Ok(Figure { title, metric, outcome, ours: ratios[0].ours, ratios })
    };
    HEADLINES.iter().map(figure).collect::<Result<_>>().context("cannot update the page")
}

/// Returns `false` for the baselines that only show the limits of the machine.
fn is_product(baseline: &str) -> bool {
    ![Kind::Null.name(), Kind::SyncingNull.name(), Baseline::SyncLoop.name()].contains(&baseline)
}

#[cfg(test)]
pub(super) mod tests {
    use super::super::comparison::Series;
    use super::super::rows::{ROWS, Row};
    use super::{Outcome, figures, shows};
    use pinfold_bench::Measurement;

    /// Returns the outcomes of the page's rows. Pinfold's rate is three times each baseline's.
    pub(in super::super) fn outcomes() -> Vec<Outcome> {
        let series = |system, per_second| Series {
            version: Some("A 1, B 2".to_owned()),
            rounds: vec![Measurement { per_second, ..Measurement::default() }],
            ..Series::new(system)
        };
        let outcome = |row: &Row| {
            let mut all = vec![series("Pinfold", 3000.0)];
            all.extend(row.baselines().map(|baseline| series(baseline.name(), 1000.0)));
            Outcome::new(row, "Monday".to_owned(), "an abacus".to_owned(), all)
        };
        ROWS.iter().filter(|row| shows(row.name)).map(outcome).collect()
    }

    #[test]
    fn each_row_needs_a_baseline_other_than_the_null_server() {
        let error = |outcomes: &[Outcome]| format!("{:#}", figures(outcomes).err().unwrap());
        let mut all = outcomes();
        assert!(error(&all[1..]).ends_with("the row set was not measured"));
        all[0].ratios.retain(|ratio| ratio.against == "null server that syncs");
        assert!(error(&all).ends_with("no baseline of the row set was measured"));
    }
}
