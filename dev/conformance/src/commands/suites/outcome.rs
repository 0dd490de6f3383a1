//! Aggregates test outcomes over several runs and compares them between the two servers.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

/// Maps each test of one run to its pytest outcome, such as `passed` or `skipped`.
pub(super) type Outcomes = BTreeMap<String, String>;

/// The combined outcomes of several runs against one server.
#[derive(Default)]
pub(super) struct Runs(Outcomes);

impl Runs {
    /// Adds a run. A test whose outcome differs between runs gets the outcome `flaky`.
    pub(super) fn add(&mut self, outcomes: Outcomes) {
        for (test, outcome) in outcomes {
            let combined = self.0.entry(test).or_insert_with(|| outcome.clone());
            if *combined != outcome {
                *combined = "flaky".to_owned();
            }
        }
    }

    pub(super) fn contains(&self, test: &str) -> bool {
        self.0.contains_key(test)
    }

    /// Returns the tests that passed in every run, one per line.
    pub(super) fn always_passed(&self) -> String {
        let passed = self.0.iter().filter(|(_, outcome)| *outcome == "passed");
        passed.fold(String::new(), |text, (test, _)| text + test + "\n")
    }

    fn outcome(&self, test: &str) -> String {
        self.0.get(test).map_or("not run", String::as_str).to_owned()
    }
}

#[derive(Serialize)]
struct Row {
    test: String,
    zookeeper: String,
    pinfold: String,
    /// Whether the test failed on Pinfold at first, and then passed when it was retried.
    passed_on_retry: bool,
}

impl Row {
    /// Returns whether the test passed on ZooKeeper and whether it passed on Pinfold.
    fn passed(&self) -> (bool, bool) {
        (self.zookeeper == "passed", self.pinfold == "passed")
    }
}

/// The outcome of every test on both servers.
#[derive(Serialize)]
pub(super) struct Comparison {
    tests: Vec<Row>,
}

impl Comparison {
    pub(super) fn new(zookeeper: &Runs, pinfold: &Runs) -> Comparison {
        let names: BTreeSet<&String> = zookeeper.0.keys().chain(pinfold.0.keys()).collect();
        let row = |test: &String| Row {
            test: test.clone(),
            zookeeper: zookeeper.outcome(test),
            pinfold: pinfold.outcome(test),
            passed_on_retry: false,
        };
        Comparison { tests: names.into_iter().map(row).collect() }
    }

    /// Clears the regressions that passed in a further run against Pinfold.
    pub(super) fn add_retry(&mut self, outcomes: &Outcomes) {
        for row in self.tests.iter_mut().filter(|row| row.passed() == (true, false)) {
            if outcomes.get(&row.test).is_some_and(|outcome| outcome == "passed") {
                (row.pinfold, row.passed_on_retry) = ("passed".to_owned(), true);
            }
        }
    }

    pub(super) fn passed_on_both(&self) -> usize {
        self.tests.iter().filter(|row| row.passed() == (true, true)).count()
    }

    /// Returns the tests that pass on Apache ZooKeeper but not on Pinfold.
    pub(super) fn regressions(&self) -> Vec<&str> {
        let rows = self.tests.iter().filter(|row| row.passed() == (true, false));
        rows.map(|row| row.test.as_str()).collect()
    }
}

/// Lists all tests, then repeats those that did not pass on both servers, and ends with the totals.
impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = |row: &Row| format!("{:9} {:9} {}\n", row.zookeeper, row.pinfold, row.test);
        let all: String = self.tests.iter().map(line).collect();
        let others = self.tests.iter().filter(|row| row.passed() != (true, true));
        let others: String = others.map(line).collect();
        writeln!(f, "zookeeper pinfold   test\n{all}\nnot passed on both servers:\n{others}")?;
        for row in self.tests.iter().filter(|row| row.passed_on_retry) {
            writeln!(f, "passed on Pinfold only when retried: {}", row.test)?;
        }
        writeln!(
            f,
            "{} tests: {} pass on Apache ZooKeeper, {} on Pinfold, {} only on Apache ZooKeeper",
            self.tests.len(),
            self.tests.iter().filter(|row| row.passed().0).count(),
            self.tests.iter().filter(|row| row.passed().1).count(),
            self.regressions().len()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::{Comparison, Outcomes, Runs};

    fn run(outcomes: &[(&str, &str)]) -> Outcomes {
        outcomes.iter().map(|(test, outcome)| (test.to_string(), outcome.to_string())).collect()
    }

    #[test]
    fn a_test_that_passes_only_on_zookeeper_is_a_regression() {
        let (mut zookeeper, mut pinfold) = (Runs::default(), Runs::default());
        zookeeper.add(run(&[("a", "passed"), ("b", "passed"), ("c", "failed"), ("d", "passed")]));
        pinfold.add(run(&[("a", "passed"), ("b", "skipped"), ("c", "failed"), ("e", "failed")]));
        let comparison = Comparison::new(&zookeeper, &pinfold);
        assert_eq!((comparison.regressions(), comparison.passed_on_both()), (vec!["b", "d"], 1));
        assert!(comparison.to_string().contains("passed    not run   d"), "{comparison}");
    }

    #[test]
    fn a_retry_clears_and_reports_only_the_tests_that_pass() {
        let (mut zookeeper, mut pinfold) = (Runs::default(), Runs::default());
        zookeeper.add(run(&[("a", "passed"), ("b", "passed"), ("c", "passed")]));
        pinfold.add(run(&[("a", "failed"), ("b", "failed"), ("c", "failed")]));
        let mut comparison = Comparison::new(&zookeeper, &pinfold);
        comparison.add_retry(&run(&[("a", "passed"), ("b", "failed")]));
        assert_eq!(comparison.regressions(), ["b", "c"]);
        assert!(comparison.to_string().contains("only when retried: a\n"), "{comparison}");
    }

    #[test]
    fn a_flaky_test_does_not_count_as_passed() {
        let (mut zookeeper, mut pinfold) = (Runs::default(), Runs::default());
        for outcome in ["passed", "failed"] {
            zookeeper.add(run(&[("a", outcome), ("b", "passed")]));
            pinfold.add(run(&[("a", "failed"), ("b", outcome)]));
        }
        assert_eq!(Comparison::new(&zookeeper, &pinfold).regressions(), ["b"]);
        assert_eq!(zookeeper.always_passed(), "b\n");
    }
}
