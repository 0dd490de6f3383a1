//! Tests the Compose file and the alert rules of server/packaging with the real programs.

use super::Args;
use crate::build::{cache, debian, python, workspace};
use crate::step;
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

const NAME: &str = "operations";
const COMPOSE: &[&str] = &["docker-compose=5.5.1"];
const REQUIREMENTS: &[&str] = &[python::PYTEST, "pyyaml==6.0.5"];

pub(super) fn run(args: &Args, failures: &mut Vec<String>) {
    let tools = ["apt-get", "ip", "micromamba", "nsenter", "unshare"];
    if args.selects(NAME) && !step::skip_without(&tools, "the tests of Compose and the alerts") {
        step::record_result(NAME, test(), failures);
    }
}

fn test() -> Result<()> {
    if let Err(error) = step::output(isolated().arg("true")) {
        step::skip("the tests of Compose and the alerts", format!("{error:#}"));
        return Ok(());
    }
    python::interpreter()?;
    let compose = cache::get_or_create("conda-compose", &COMPOSE.join(" "), |dir| {
        cache::conda_forge(dir, COMPOSE).map(drop)
    })?;
    let mut pytest = isolated();
    pytest.arg(cache::venv("operations-python", REQUIREMENTS)?);
    pytest.args(["-m", "pytest", "-q", "-p", "no:cacheprovider", "server/packaging/tests"]);
    pytest.current_dir(workspace::root()).env("PYTHONPATH", workspace::root().join("python/src"));
    let programs = [workspace::debug_dir()?, compose.join("root/bin")].into_iter();
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let path = programs.chain(prometheus()?).chain(std::env::split_paths(&inherited));
    step::run(pytest.env("PATH", std::env::join_paths(path)?).env("PYTHONDONTWRITEBYTECODE", "1"))
}

/// Returns a command that runs its arguments with a network and mounts of their own. Its processes
/// end with it, because they also get their own process IDs.
fn isolated() -> Command {
    let mut unshare = Command::new("unshare");
    unshare.args((!rustix::process::geteuid().is_root()).then_some("--map-root-user"));
    unshare.args(["--net", "--mount", "--pid", "--mount-proc", "--kill-child"]);
    unshare
}

/// Returns the directories of `prometheus` and `promtool`. conda-forge's package lacks the latter,
/// and Debian 13 has a separate package for it.
fn prometheus() -> Result<Vec<PathBuf>> {
    let mut directories = vec![debian::unpack("prometheus", &["prometheus"])?.join("usr/bin")];
    if !directories[0].join("promtool").exists() {
        directories.push(debian::unpack("promtool", &["promtool"])?.join("usr/bin"));
    }
    Ok(directories)
}
