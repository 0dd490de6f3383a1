//! Prepares the environment that builds, tests and the demo inherit.

use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result};
use pinfold_process::environment::production_variables;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// The limit on open files for the tests. The default of macOS is 256, and this is its maximum.
const OPEN_FILES: u64 = 10_240;

/// Raises the limit on open files. If any variable of a real deployment is set, such as
/// `PINFOLD_HOSTS`, restarts this process without those variables.
pub(crate) fn prepare() -> Result<()> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(OPEN_FILES, |maximum| maximum.min(OPEN_FILES));
    if current.is_some_and(|current| current < wanted) {
        setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum })
            .context("cannot raise the limit on open files")?;
    }
    if production_variables().next().is_none() {
        return Ok(());
    }
    let mut command = Command::new(std::env::current_exe()?);
    for name in production_variables() {
        eprintln!("ignoring {}, which configures a real deployment", name.display());
        command.env_remove(name);
    }
    Err(command.args(std::env::args_os().skip(1)).exec()).context("cannot restart cargo x")
}

#[cfg(test)]
mod tests {
    use pinfold_process::environment::is_production;

    use crate::build::workspace;

    #[test]
    fn every_variable_of_the_command_line_counts_as_a_production_variable() {
        let mut names = Vec::new();
        for file in crate::files::below(&workspace::root().join("server/cli/src")).unwrap() {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            let values = text.split("env = \"").skip(1).filter_map(|rest| rest.split('"').next());
            names.extend(values.map(str::to_owned));
        }
        assert!(names.iter().any(|name| name == "PINFOLD_HOSTS"));
        names.retain(|name| !is_production(name));
        assert!(names.is_empty(), "add {names:?} to dev/process/production-variables.txt");
        assert!(!is_production("PINFOLD_TEST_HOSTS"));
    }
}
