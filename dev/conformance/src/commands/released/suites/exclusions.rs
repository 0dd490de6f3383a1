//! Reads the list of released tests that need not pass. The list itself describes its format.

use anyhow::{Result, bail, ensure};

use super::Outcomes;
use crate::commands::released;

pub(super) const LIST: &str = "excluded-tests.txt";

const CHECKS: [&str; 4] = ["python-tests", "node-tests", "c-tests", "cli-tests"];

#[derive(Debug)]
pub(super) struct Exclusion {
    line: usize,
    pub(super) test: String,
    /// Whether the test has a race, so that a pass does not make the exclusion stale.
    may_pass: bool,
}

impl Exclusion {
    /// Returns `true` if `test` is the excluded test, or one of its parametrised cases.
    fn covers(&self, test: &str) -> bool {
        test.strip_prefix(&self.test).is_some_and(|rest| rest.is_empty() || rest.starts_with('['))
    }

    pub(super) fn has_run(&self, outcomes: &Outcomes) -> bool {
        outcomes.passed.iter().chain(&outcomes.failed).any(|test| self.covers(test))
    }
}

/// Validates the whole list, and returns the exclusions of `check`.
pub(super) fn read(check: &str) -> Result<Vec<Exclusion>> {
    parse(&released::read(&released::fixtures().join(LIST))?, check)
}

fn parse(text: &str, check: &str) -> Result<Vec<Exclusion>> {
    let mut lines =
        text.lines().zip(1..).filter(|(text, _)| !text.is_empty() && !text.starts_with('#'));
    let mut exclusions = Vec::new();
    while let Some((entry, line)) = lines.next() {
        let (name, test) = entry.split_once(' ').unwrap_or_default();
        ensure!(CHECKS.contains(&name), "{LIST}:{line}: expected one of {CHECKS:?} and a test");
        let may_pass = match lines.next().and_then(|(reason, _)| reason.trim().split_once(": ")) {
            Some(("private" | "wrong", _)) => false,
            Some(("race", _)) => true,
            _ => bail!("{LIST}:{line}: expected `private:`, `wrong:` or `race:` and a reason next"),
        };
        if name == check {
            exclusions.push(Exclusion { line, test: test.to_owned(), may_pass });
        }
    }
    Ok(exclusions)
}

/// Returns a message for each failed test without an exclusion, and for each stale exclusion.
pub(super) fn problems(exclusions: &[Exclusion], outcomes: &Outcomes) -> Vec<String> {
    let mut problems = Vec::new();
    for test in &outcomes.failed {
        if !exclusions.iter().any(|exclusion| exclusion.covers(test)) {
            problems.push(format!("failed: {test}"));
        }
    }
    for exclusion in exclusions {
        if outcomes.failed.iter().any(|test| exclusion.covers(test)) {
            continue;
        }
        let Exclusion { line, test, may_pass } = exclusion;
        if !exclusion.has_run(outcomes) {
            problems.push(format!("{LIST}:{line}: the release has no test {test}"));
        } else if !may_pass {
            problems.push(format!("{LIST}:{line}: {test} passes; remove its exclusion"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::{Outcomes, parse, problems};

    fn check(list: &str) -> Vec<String> {
        let mut outcomes = Outcomes::default();
        outcomes.record("good", true);
        outcomes.record("bad[1]", true);
        outcomes.record("bad[2]", false);
        problems(&parse(list, "python-tests").unwrap(), &outcomes)
    }

    #[test]
    fn failure_needs_an_exclusion_of_its_own_suite() {
        assert_eq!(check("node-tests bad\n  wrong: x"), ["failed: bad[2]"]);
        assert!(check("python-tests bad\n  wrong: x").is_empty());
        assert!(check("python-tests bad[2]\n  race: x\npython-tests good\n  race: x").is_empty());
    }

    #[test]
    fn stale_exclusions_are_reported_with_their_lines() {
        let expected = [
            "failed: bad[2]",
            "excluded-tests.txt:1: good passes; remove its exclusion",
            "excluded-tests.txt:3: the release has no test ba",
        ];
        assert_eq!(check("python-tests good\n  private: x\npython-tests ba\n  race: x"), expected);
    }

    #[test]
    fn entry_needs_a_known_check_and_a_reason() {
        for list in ["c-tests a", "c-tests a\n  wrong: ", "c-tests a\n  slow: x", "c a\n  race: x"]
        {
            assert!(parse(list, "python-tests").is_err(), "{list}");
        }
    }
}
