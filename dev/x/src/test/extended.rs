//! Reads `extended.txt`, the list of the Rust tests that belong to the extended level.
//!
//! Rust has no marker for tests other than `ignore`, which would hide them from `cargo test`.

const LIST: &str = include_str!("extended.txt");

/// Returns the name of the executable and the full name of each listed test.
pub(super) fn entries() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = LIST.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(' ').expect("a line has the form EXECUTABLE TEST"))
}

/// Returns the full names of the extended tests in an executable.
pub(super) fn tests_of(executable: &str) -> Vec<&'static str> {
    entries().filter(|(name, _)| *name == executable).map(|(_, test)| test).collect()
}
