//! The results that docs/reference/performance.md shows.

use anyhow::{Context, Result, ensure};

use super::comparison::{Outcome, Ratio};
use super::target::Metric::{self, JobCpu, Median, Memory, SubmitRate, Throughput};

/// The title, the row and the metric of each result, in the order of the page.
const HEADLINES: &[(&str, &str, Metric)] = &[
    ("Drain with 100 slots, Node", "tasks-node", Throughput),
    ("Drain with 100 slots, Node, three servers", "tasks-node-3", Throughput),
    ("Drain with 2,000 slots, Node", "tasks-node-2000", Throughput),
    ("Drain under pinfold work, Node", "tasks-node-work", Throughput),
    ("Drain under pinfold work, Python", "tasks-python", Throughput),
    ("CPU time of a tiny job, Python", "tasks-python", JobCpu),
    ("CPU time of an order of 20 lines, Python", "order-20", JobCpu),
    ("CPU time of an order of 200 lines, Python", "order-200", JobCpu),
    ("CPU time of an order of 1,000 lines, Python", "order-1000", JobCpu),
    ("CPU time of an order of 20 lines, Node", "objects-20", JobCpu),
    ("CPU time of an order of 200 lines, Node", "objects-200", JobCpu),
    ("CPU time of an order of 1,000 lines, Node", "objects-1000", JobCpu),
    ("Submit in bulk, Node", "tasks-node", SubmitRate),
    ("One job to its result, Node", "tasks-node", Median),
    ("Chain of 1,000 steps, Node", "chain-node", Throughput),
    ("Durable writes", "set", Throughput),
    ("Durable writes, three servers", "set-3", Throughput),
    ("Reads", "get", Throughput),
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

/// Returns the page's results. Fails if one of their rows is missing, has no baseline, or is from
/// another machine or commit than the others.
pub(super) fn figures(outcomes: &[Outcome]) -> Result<Vec<Figure<'_>>> {
    let figure = |&(title, name, metric): &(&'static str, &str, Metric)| {
        let outcome = outcomes.iter().find(|outcome| outcome.name == name);
        let outcome = outcome.with_context(|| format!("the row {name} was not measured"))?;
        let is_shown = |ratio: &&Ratio| ratio.metric == metric.name();
        let ratios: Vec<&Ratio> = outcome.ratios.iter().filter(is_shown).collect();
        ensure!(!ratios.is_empty(), "no baseline of the row {name} was measured");
        Ok(Figure { title, metric, outcome, ours: ratios[0].ours, ratios })
    };
    let all = HEADLINES.iter().map(figure).collect::<Result<Vec<_>>>();
    let all = all.context("cannot update the page")?;
    for Figure { outcome, .. } in &all {
        outcome.origin.check_matches(outcome.name, &all[0].outcome.origin)?;
    }
    Ok(all)
}

#[cfg(test)]
pub(super) mod tests {
    use pinfold_bench::Measurement;

    use super::super::comparison::Series;
    use super::super::origin::Origin;
    use super::super::rows::{ROWS, Row};
    use super::{Outcome, figures, shows};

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
            let [day, machine, commit] = ["Monday", "an abacus", "abc"].map(str::to_owned);
            Outcome::new(row, Origin { day, machine, commit }, all)
        };
        ROWS.iter().filter(|row| shows(row.name)).map(outcome).collect()
    }

    #[test]
    fn each_row_needs_a_baseline_and_the_same_machine_and_commit() {
        let error = |outcomes: &[Outcome]| format!("{:#}", figures(outcomes).err().unwrap());
        let mut all = outcomes();
        assert!(error(&all[1..]).ends_with("the row set was not measured"));
        all[1].origin.commit = "def".to_owned();
        assert!(error(&all).starts_with("the row get is from def on an abacus, not abc on"));
        all[0].origin.machine = "a loom".to_owned();
        assert!(error(&all).starts_with("the row set is from abc on a loom, not abc on an abacus"));
        all[0].ratios.clear();
        assert!(error(&all).ends_with("no baseline of the row set was measured"));
    }
}
