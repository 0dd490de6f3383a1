//! Tests the outbox of the Node package on PostgreSQL and SQLite, and its examples.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use fs_err as fs;

use super::Job;
use crate::build::postgres::{Postgres, PostgresServer};
use crate::build::{node, third_party, workspace};
use crate::{files, step};

const PACKAGES: &str = include_str!("../../../../node/test/databases/drivers/package.json");

/// The tests of the outbox, relative to the package.
pub(super) const TESTS: &str = "test/databases/outbox.mjs";

pub(super) fn test(job: &Job) -> Result<()> {
    node::prepare()?;
    let modules = [drivers()?];
    let data = tempfile::tempdir()?;
    let server = Postgres::newest()?.start(data.path())?;
    step::run(test_runner(&server, &modules)?.arg(package().join(TESTS)))?;
    test_adapters(&job.dir("adapters")?, &server, &modules)?;
    test_drizzle(&job.dir("drizzle")?, &server, &modules)
}

fn package() -> PathBuf {
    workspace::root().join("node")
}

/// Returns a `node_modules` directory with the newest drivers and query builders.
pub(crate) fn drivers() -> Result<PathBuf> {
    let drivers = third_party::node_modules("node-databases", PACKAGES)?;
    // Several parts need the driver, and two builds of it would overwrite each other's files.
    let _building = files::lock(&drivers.with_file_name("build.lock"))?;
    if !drivers.join("better-sqlite3/build/Release/better_sqlite3.node").exists() {
        // If it has to be compiled, optimising it would take several minutes.
        let mut npm = node::npm(&drivers.join(".."))?;
        step::run(npm.args(["rebuild", "better-sqlite3"]).env("CFLAGS", "-O0"))?;
    }
    Ok(drivers)
}

/// Returns a `node --test` command that uses `server`, and searches `modules` in order.
pub(super) fn test_runner(server: &PostgresServer, modules: &[PathBuf]) -> Result<Command> {
    let mut command = Command::new("node");
    command.env("PGHOST", server.process().address()).env("PGUSER", "postgres");
    command.env("NODE_PATH", std::env::join_paths(modules)?).arg("--test");
    Ok(command)
}

/// Links Pinfold and the packages `names` into the project in `dir`. Each package comes from the
/// first of `modules` that has it.
fn link_packages(dir: &Path, names: &[&str], modules: &[PathBuf]) -> Result<()> {
    for name in names {
        let found = modules.iter().map(|it| it.join(name)).find(|path| path.exists());
        let found = found.with_context(|| format!("{name} is not installed"))?;
        files::symlink(&found, &dir.join("node_modules").join(name))?;
    }
    files::symlink(&package(), &dir.join("node_modules/pinfold"))
}

/// Runs the test of the adapters for Prisma, Knex, Kysely and postgres.js in `dir`.
pub(super) fn test_adapters(
    dir: &Path,
    server: &PostgresServer,
    modules: &[PathBuf],
) -> Result<()> {
    link_packages(dir, &["pg", "knex", "kysely", "postgres", "prisma", "@prisma"], modules)?;
    for source in files::list(&workspace::root().join("examples/frameworks/adapters"), "")? {
        fs::copy(&source, dir.join(source.file_name().unwrap_or_default()))?;
    }
    let program = dir.join("node_modules/prisma/build/index.js");
    let mut prisma = Command::new("node");
    prisma.current_dir(dir).arg(&program).arg("generate");
    // Generating a client needs no engine, but Prisma would download one.
    prisma.env("PRISMA_SCHEMA_ENGINE_BINARY", &program);
    step::run(prisma.env("CHECKPOINT_DISABLE", "1"))?;
    step::run(test_runner(server, modules)?.arg(dir.join("adapters.test.mjs")))
}

/// Compiles the Drizzle example in `dir`, and runs its test.
fn test_drizzle(dir: &Path, server: &PostgresServer, modules: &[PathBuf]) -> Result<()> {
    link_packages(dir, &["pg", "drizzle-orm", "@types"], modules)?;
    let mut tsc = Command::new("node");
    tsc.current_dir(dir).arg(package().join("node_modules/typescript/bin/tsc"));
    tsc.args(["--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck"]);
    for source in files::list(&workspace::root().join("examples/frameworks/drizzle"), ".mts")? {
        let copy = dir.join(source.file_name().unwrap_or_default());
        fs::copy(&source, &copy)?;
        tsc.arg(copy);
    }
    step::run(&mut tsc)?;
    step::run(test_runner(server, modules)?.arg(dir.join("orders.test.mjs")))
}
