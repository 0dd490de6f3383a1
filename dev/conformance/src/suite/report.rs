//! Formats the results of the wire suite as text or JSON.

use serde::Serialize;
use serde_json::{Value, json};

use super::not_covered::NOT_COVERED;

#[derive(PartialEq, Serialize)]
#[serde(tag = "verdict", rename_all = "snake_case")]
pub(crate) enum Verdict {
    Passed,
    Failed {
        /// A description of the value that differed.
        what: String,
        expected: String,
        #[serde(rename = "seen")]
        actual: String,
        /// The last messages on the check's connections, oldest first.
        #[serde(rename = "said")]
        transcript: Vec<String>,
    },
    /// The check was skipped, because the feature described by `needs` is disabled.
    NotEnabled {
        needs: String,
    },
}

#[derive(Serialize)]
pub(crate) struct CheckResult {
    pub(super) group: &'static str,
    pub(super) item: &'static str,
    pub(crate) title: &'static str,
    #[serde(flatten)]
    pub(crate) verdict: Verdict,
}

/// The results of one run of the suite, ordered by group.
pub(crate) struct Report {
    pub(crate) results: Vec<CheckResult>,
}

impl Report {
    /// Returns the numbers of checks that passed, failed and were not enabled.
    pub(crate) fn counts(&self) -> (usize, usize, usize) {
        let verdicts = || self.results.iter().map(|result| &result.verdict);
        let passed = verdicts().filter(|verdict| matches!(verdict, Verdict::Passed)).count();
        let failed = verdicts().filter(|verdict| matches!(verdict, Verdict::Failed { .. })).count();
        (passed, failed, self.results.len() - passed - failed)
    }

    /// Returns the full report as text, with ANSI colours if `colour` is set.
    pub(crate) fn text(&self, colour: bool) -> String {
        let mut out = String::new();
        for group in self.results.chunk_by(|a, b| a.group == b.group) {
            out += &format!("{}\n", group[0].group);
            out.extend(group.iter().map(|result| result.text(colour)));
        }
        out += "not covered by this suite\n";
        for (item, title, needs) in NOT_COVERED {
            out += &format!("  -    {item:>3}  {title}: needs {needs}\n");
        }
        let (passed, failed, not_enabled) = self.counts();
        out + &format!("{passed} passed, {failed} failed, {not_enabled} not enabled\n")
    }

    /// Returns only the checks that did not pass, in the format of [`Report::text`].
    pub(crate) fn not_passed(&self, colour: bool) -> String {
        let results = self.results.iter().filter(|result| result.verdict != Verdict::Passed);
        results.map(|result| result.text(colour)).collect()
    }

    pub(crate) fn json(&self, address: &str) -> Value {
        let (passed, failed, not_enabled) = self.counts();
        let not_covered = NOT_COVERED
            .iter()
            .map(|(item, title, needs)| json!({"item": item, "title": title, "needs": needs}));
        json!({
            "server": address,
            "passed": passed,
            "failed": failed,
            "not_enabled": not_enabled,
            "checks": self.results,
            "not_shown_by_a_single_server": not_covered.collect::<Value>(),
        })
    }
}

impl CheckResult {
    fn text(&self, colour: bool) -> String {
        let (mark, code, details) = match &self.verdict {
            Verdict::Passed => ("pass", 32, String::new()),
            Verdict::NotEnabled { needs } => ("n/e ", 33, format!(" (not enabled: {needs})")),
            Verdict::Failed { what, expected, actual, transcript } => {
                let indent = "\n            ";
                let mut details = format!("{indent}{what}{indent}  expected {expected}");
                details += &format!("{indent}  actual   {actual}");
                details.extend(transcript.iter().map(|message| format!("{indent}  {message}")));
                ("FAIL", 31, details)
            }
        };
        let mark = if colour { format!("\x1b[{code}m{mark}\x1b[0m") } else { mark.to_owned() };
        format!("  {mark} {:>3}  {}{details}\n", self.item, self.title)
    }
}
