//! The JSON results file, which can accumulate the rows of several partial runs.

use std::path::PathBuf;

use anyhow::{Context, Result};

use super::comparison::{Outcome, Series};
use super::origin::Origin;
use super::rows::ROWS;

/// The part of an [`Outcome`] that is saved to the file. Ratios are not saved. They are recomputed
/// from the current targets when the file is loaded.
#[derive(serde::Deserialize)]
struct StoredOutcome {
    name: String,
    #[serde(flatten)]
    origin: Origin,
    series: Vec<Series>,
}

/// The outcomes in row order, optionally backed by a file.
pub(super) struct Results {
    file: Option<PathBuf>,
    pub(super) outcomes: Vec<Outcome>,
}

impl Results {
    /// Loads the outcomes in `file`. A missing file is treated as empty.
    pub(super) fn open(file: Option<PathBuf>) -> Result<Results> {
        let text = match &file {
            Some(path) if path.exists() => {
                std::fs::read_to_string(path).with_context(|| path.display().to_string())?
            }
            _ => "[]".to_owned(),
        };
        let stored: Vec<StoredOutcome> =
            serde_json::from_str(&text).context("cannot parse the results file")?;
        let outcome = |StoredOutcome { name, origin, series }| {
            // Rows that are not defined in `ROWS` are dropped.
            let row = ROWS.iter().find(|row| row.name == name)?;
            Some(Outcome::new(row, origin, series))
        };
        Ok(Results { file, outcomes: stored.into_iter().filter_map(outcome).collect() })
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.outcomes.iter().any(|outcome| outcome.name == name)
    }

    /// Adds or replaces the outcome of a row. The file is saved immediately, so an interrupted run
    /// loses only the row that it was measuring.
    pub(super) fn add(&mut self, outcome: Outcome) -> Result<()> {
        self.outcomes.retain(|other| other.name != outcome.name);
        self.outcomes.push(outcome);
        let position = |outcome: &Outcome| ROWS.iter().position(|row| row.name == outcome.name);
        self.outcomes.sort_by_key(position);
        let Some(path) = &self.file else { return Ok(()) };
        let text = serde_json::to_string_pretty(&self.outcomes)?;
        std::fs::write(path, text).with_context(|| path.display().to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::{Origin, Outcome, ROWS, Results, Series};

    fn outcome(row: usize, day: &str) -> Outcome {
        let series = Series::new("Pinfold");
        let (machine, commit) = (format!("machine of {day}"), "abc".to_owned());
        Outcome::new(&ROWS[row], Origin { day: day.to_owned(), machine, commit }, vec![series])
    }

    #[test]
    fn partial_runs_accumulate_in_row_order() {
        let dir = tempfile::tempdir().unwrap();
        let file = Some(dir.path().join("results.json"));
        let mut first = Results::open(file.clone()).unwrap();
        first.add(outcome(2, "2026-01-01")).unwrap();
        first.add(outcome(1, "2026-01-01")).unwrap();
        let mut second = Results::open(file.clone()).unwrap();
        assert!(second.contains(ROWS[1].name) && !second.contains(ROWS[0].name));
        second.add(outcome(1, "2026-01-02")).unwrap();
        second.add(outcome(0, "2026-01-02")).unwrap();
        let all = Results::open(file).unwrap().outcomes;
        let days: Vec<_> = all.iter().map(|row| (row.name, row.origin.day.as_str())).collect();
        let (old, new) = ("2026-01-01", "2026-01-02");
        assert_eq!(days, [(ROWS[0].name, new), (ROWS[1].name, new), (ROWS[2].name, old)]);
        assert_eq!(
            all[2].origin.machine, "machine of 2026-01-01",
            "the stored machine must be kept"
        );
    }
}
