//! Runs the cases for each combination of language and server, and formats the results as a table.

use std::fmt;

use anyhow::ensure;
use xtask::build::languages::Program;
use xtask::step;

use crate::case::{Case, Subject, applies_to};
use crate::driver::Driver;
use crate::runner::run_case;

/// A table of results with one row per case and one column per language and server.
pub struct Matrix<'a> {
    subject: Subject,
    cases: &'a [Case],
    /// The heading and the cells of each column.
    columns: Vec<(String, Vec<Cell>)>,
}

enum Cell {
    Passed,
    /// The language lacks a feature that the case needs.
    NotApplicable,
    /// The case failed because of a known limitation of the server. The string describes the
    /// limitation.
    KnownGap(&'static str),
    Failed(String),
}

impl<'a> Matrix<'a> {
    /// Creates a table without columns.
    pub fn new(subject: Subject, cases: &'a [Case]) -> Matrix<'a> {
        Matrix { subject, cases, columns: Vec::new() }
    }

    /// Runs every case against the server at `address` and adds one column per driver.
    pub fn run(&mut self, drivers: &[Program], server: &str, address: &str) {
        for driver in drivers {
            let heading = format!("{}/{server}", driver.language);
            eprintln!("running the cases for {heading}");
            self.columns.push((heading, run_column(self.subject, self.cases, driver, address)));
        }
    }

    /// Marks failed cases as known gaps if `reason` returns a limitation for them.
    ///
    /// If a case with a known limitation passed, this method marks it as failed. An unexpected pass
    /// means that the list of gaps is out of date.
    pub fn accept_gaps(&mut self, reason: impl Fn(&str) -> Option<&'static str>) {
        for (_, cells) in &mut self.columns {
            for (cell, case) in cells.iter_mut().zip(self.cases) {
                let Some(reason) = reason(&case.name) else { continue };
                *cell = match cell {
                    Cell::Passed => Cell::Failed(format!("passed, but gaps.rs says: {reason}")),
                    _ => Cell::KnownGap(reason),
                };
            }
        }
    }

    /// Prints the table, counts its cells as tests, and fails if a cell failed. Known gaps pass.
    pub fn report(&self) -> anyhow::Result<()> {
        let cells = self.columns.iter().flat_map(|(_, cells)| cells);
        let cells = cells.filter(|cell| !matches!(cell, Cell::NotApplicable));
        let failed = cells.clone().filter(|cell| matches!(cell, Cell::Failed(_))).count();
        let passed = cells.count() - failed;
        println!("{self}conformance: {passed} cells passed, {failed} failed");
        step::count(passed, failed);
        ensure!(failed == 0, "{failed} cells of the matrix failed");
        Ok(())
    }
}

/// Formats the table, followed by the details of each gap and failure.
impl fmt::Display for Matrix<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let width = self.cases.iter().map(|case| case.name.chars().count()).max().unwrap_or(0);
        write!(f, "{:width$}", "")?;
        self.columns.iter().try_for_each(|(heading, _)| write!(f, "  {heading}"))?;
        let mut details = String::new();
        for (row, Case { name, .. }) in self.cases.iter().enumerate() {
            write!(f, "\n{name:width$}")?;
            for (heading, cells) in &self.columns {
                let (mark, detail) = match &cells[row] {
                    Cell::Passed => ("ok", None),
                    Cell::NotApplicable => ("-", None),
                    Cell::KnownGap(reason) => ("gap", Some(*reason)),
                    Cell::Failed(error) => ("FAILED", Some(error.as_str())),
                };
                write!(f, "  {mark:0$}", heading.len())?;
                details.extend(detail.map(|detail| format!("{name}, {heading}: {detail}\n")));
            }
        }
        write!(f, "\n{details}")
    }
}

fn run_column(subject: Subject, cases: &[Case], program: &Program, address: &str) -> Vec<Cell> {
    let mut driver = Driver::start(program);
    let mut cells = Vec::new();
    for (index, case) in cases.iter().enumerate() {
        if !applies_to(case.languages.as_ref(), program.language) {
            cells.push(Cell::NotApplicable);
            continue;
        }
        let root = format!("/case-{subject:?}-{}-{index}", program.language);
        let result = match &mut driver {
            Ok(driver) => case.modes.iter().try_for_each(|&mode| {
                run_case((driver, program.language), address, &root, (subject, case), mode)
                    .map_err(|error| format!("{mode:?} mode: {error}"))
            }),
            Err(error) => Err(error.clone()),
        };
        if result.is_err() {
            // Restart the driver so that the failed case's clients cannot affect the next case.
            driver = Driver::start(program);
        }
        cells.push(result.map_or_else(Cell::Failed, |()| Cell::Passed));
    }
    if let Ok(Err(error)) = driver.map(Driver::finish)
        && let Some(last) = cells.last_mut()
    {
        *last = Cell::Failed(error);
    }
    cells
}
