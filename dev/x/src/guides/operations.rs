//! Tests the units, the Compose file, the manifests and the alert rules of server/packaging with
//! the real programs, and host names with the real resolver.

mod machines;

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use super::Args;
use crate::build::{cache, debian, languages, python, workspace};
use crate::step;

const COMPOSE: &[&str] = &["docker-compose=5.5.1"];
const KUBERNETES: &[&str] = &["kubernetes-server=1.34.3", "etcd=3.4.16", "openssl"];
const TESTS: &str = "server/packaging/tests";
const API_SERVER_TESTS: &str = "server/packaging/tests/test_api_server.py";
const MACHINE_TESTS: &str = "server/packaging/tests/machines";
const NAME_TESTS: &str = "dev/chaos/names";
const REQUIREMENTS: &str = include_str!("../../../../server/packaging/tests/requirements.txt");

/// Runs the tests that `args` names. Without a name, it runs none.
pub(super) fn run(args: &Args, failures: &mut Vec<String>) {
    let is_named = |name: &str| args.filters.iter().any(|filter| filter == name);
    if is_named("operations") && can_run("the tests of Compose and the alerts") {
        step::record_result("operations", test_operations(), failures);
    }
    if is_named("names") && can_run("the tests of host names") {
        step::record_result("names", test_names(), failures);
    }
    if is_named("kubernetes") && can_run("the test with Kubernetes") {
        step::record_result("kubernetes", test_kubernetes(), failures);
    }
    // This test needs the optimised packages and emulates two machines, so no part names it.
    if is_named("machines") {
        step::record_result("machines", test_machines(), failures);
    }
}

/// Returns `true` if this machine can run the tests, and otherwise reports them as skipped.
fn can_run(tests: &str) -> bool {
    let tools = ["apt-get", "ip", "micromamba", "nsenter", "unshare"];
    !step::skip_without(&tools, tests)
        && step::output(isolated().arg("true"))
            .inspect_err(|error| step::skip(tests, format!("{error:#}")))
            .is_ok()
}

fn test_operations() -> Result<()> {
    python::interpreter()?;
    let programs = vec![workspace::debug_dir()?, conda_programs("conda-compose", COMPOSE)?];
    let arguments = [TESTS, "--ignore", API_SERVER_TESTS, "--ignore", MACHINE_TESTS];
    step::run(&mut pytest(&arguments, [programs, prometheus()?].concat())?)
}

fn test_names() -> Result<()> {
    let mut pytest = pytest(&[NAME_TESTS], vec![workspace::debug_dir()?])?;
    for language in ["python", "node", "c"] {
        let command = serde_json::to_string(&languages::driver(language)?.command)?;
        pytest.env(format!("PINFOLD_DRIVER_{}", language.to_uppercase()), command);
    }
    step::run(&mut pytest)
}

fn test_kubernetes() -> Result<()> {
    let programs = vec![conda_programs("conda-kubernetes", KUBERNETES)?];
    step::run(&mut pytest(&[API_SERVER_TESTS], programs)?)
}

fn test_machines() -> Result<()> {
    machines::check_host()?;
    let node = vec![conda_programs("conda-node", machines::NODE_PACKAGES)?];
    let mut pytest = pytest(&[MACHINE_TESTS, "-rs"], [node, prometheus()?].concat())?;
    pytest.env("PINFOLD_GUEST_ROOT", machines::guest_root()?);
    step::run(pytest.env(machines::PACKAGES_VARIABLE, machines::packages()?))
}

/// Returns a command that runs pytest in namespaces of its own, with the directories `programs` at
/// the start of `PATH`.
fn pytest(arguments: &[&str], programs: Vec<PathBuf>) -> Result<Command> {
    let mut pytest = isolated();
    pytest.arg(cache::venv("operations-python", REQUIREMENTS)?);
    pytest.args(["-m", "pytest", "-q", "-p", "no:cacheprovider"]).args(arguments);
    pytest.current_dir(workspace::root()).env("PYTHONPATH", workspace::root().join("python/src"));
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let path = programs.into_iter().chain(std::env::split_paths(&inherited));
    pytest.env("PATH", std::env::join_paths(path)?).env("PYTHONDONTWRITEBYTECODE", "1");
    Ok(pytest)
}

/// Installs `packages` from conda-forge in the cache entry `name`, and returns their `bin`.
fn conda_programs(name: &str, packages: &[&str]) -> Result<PathBuf> {
    let install = |dir: &Path| cache::conda_forge(dir, packages).map(drop);
    Ok(cache::get_or_create(name, &packages.join(" "), install)?.join("root/bin"))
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
