//! Tests the Node package with the oldest Node, TypeScript, libraries and PostgreSQL.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use fs_err as fs;

use super::Minimum;
use crate::build::installation::Installation;
use crate::build::postgres::Postgres;
use crate::build::{node, third_party, workspace};
use crate::packages::{Job, node_outbox};
use crate::{files, step};

/// conda-forge has no build of Node 20.0.
pub(super) const NODE: Minimum = Minimum::new("Node", "nodejs=20.1");
/// The release in Debian 12 and Ubuntu 24.04, which must be refused by name.
const UNSUPPORTED_NODE: &str = "nodejs=18.20";

pub(super) const POSTGRESQL: Minimum = Minimum::new("PostgreSQL", "postgresql=10.6");

pub(super) const LIBRARIES: &str =
    include_str!("../../../../../node/test/versions/oldest/package.json");

/// The title of the test that depends on how node-postgres treats a time limit.
const HUNG_CONNECTION_TEST: &str = "a relay replaces a connection that hangs";

pub(super) fn test(job: &Job) -> Result<()> {
    if step::skip_without(&["micromamba"], "the tests of Node's minimums") {
        return Ok(());
    }
    node::prepare()?;
    let modules = third_party::node_modules("oldest-node", LIBRARIES)?;
    let package = copy_package(job, &modules)?;

    let mut results =
        vec![check_types(&package), test_runtimes(&package), test_outbox(job, &package, &modules)];
    if job.is_long {
        let tests = "test/app/opentelemetry.test.mjs";
        results.push(step::run(node::test_runner(&package).arg(tests)));
    }
    step::combine(results)
}

/// Returns a copy of the package and its tests that finds `modules` instead of its dependencies.
fn copy_package(job: &Job, modules: &Path) -> Result<PathBuf> {
    let root = workspace::root();
    let dir = job.dir("oldest-node")?;
    let mut sources = files::below(&root.join("node/dist"))?;
    let tracked = workspace::files()?.into_iter().filter(|file| file.starts_with("node"));
    sources.extend(tracked.map(|file| root.join(file)));
    for source in sources {
        files::copy(&source, &dir.join(source.strip_prefix(&root)?))?;
    }

    // The tests read the list of production variables in `dev`.
    for shared in ["dev", "node/native"] {
        files::symlink(&root.join(shared), &dir.join(shared))?;
    }
    files::symlink(modules, &dir.join("node/node_modules"))?;
    Ok(dir.join("node"))
}

fn check_types(package: &Path) -> Result<()> {
    files::symlink(package, &package.join("test/versions/node_modules/pinfold"))?;
    let mut tsc = Command::new("node");
    tsc.current_dir(package).arg("node_modules/typescript/bin/tsc");
    step::run(tsc.args(["--project", "test/versions"]))
}

fn test_runtimes(package: &Path) -> Result<()> {
    let oldest = Installation::conda_forge("oldest-node", NODE.package)?;
    let unsupported = Installation::conda_forge("unsupported-node", UNSUPPORTED_NODE)?;
    let mut runner = node::test_runner(package);
    runner.env("OLDEST_NODE", oldest.programs).env("UNSUPPORTED_NODE", unsupported.programs);
    step::run(runner.arg("test/versions/runtimes.mjs"))
}

fn test_outbox(job: &Job, package: &Path, modules: &Path) -> Result<()> {
    // Prisma and better-sqlite3 have no minimum, so they come from the newest drivers.
    let modules = [modules.to_owned(), node_outbox::drivers()?];
    let tests = package.join(node_outbox::TESTS);
    let data = tempfile::tempdir()?;
    if !job.is_long {
        // Node reports success if a pattern matches no test.
        let has_test = fs::read_to_string(&tests)?.contains(HUNG_CONNECTION_TEST);
        ensure!(has_test, "{} has no test called {HUNG_CONNECTION_TEST:?}", node_outbox::TESTS);
        let server = Postgres::newest()?.start(data.path())?;
        let mut runner = node_outbox::test_runner(&server, &modules)?;
        return step::run(runner.args(["--test-name-pattern", HUNG_CONNECTION_TEST]).arg(tests));
    }

    let server = Postgres::conda_forge("oldest-postgresql", POSTGRESQL.package)?;
    let server = server.start(data.path())?;
    step::run(node_outbox::test_runner(&server, &modules)?.arg(tests))?;
    node_outbox::test_adapters(&job.dir("oldest-adapters")?, &server, &modules)
}
