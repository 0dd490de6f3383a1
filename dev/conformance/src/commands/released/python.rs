//! Compares the Python package with griffe, and exchanges the values of jobs with each release.

use std::process::Command;

use anyhow::Result;
use xtask::build::{cache, workspace};
use xtask::step;

use super::Comparison;

pub(super) fn prepare() -> Result<Comparison> {
    let python = cache::venv("griffe", include_str!("requirements.txt"))?;
    Ok(Box::new(move |release| {
        let has_app = release.path("python/src/pinfold/_app").exists();
        let values = has_app.then_some(include_str!("job_values.py"));
        let mut found = Vec::new();
        for script in [include_str!("breaking_changes.py")].into_iter().chain(values) {
            let mut command = Command::new(&python);
            command.args(["-B", "-c", script]);
            command.args([release.path("python/src"), workspace::root().join("python/src")]);
            found.extend(step::output(&mut command)?.lines().map(str::to_owned));
        }
        Ok(found)
    }))
}
