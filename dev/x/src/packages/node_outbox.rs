//! Tests the outbox of the Node package on PostgreSQL and SQLite, and its examples.

use super::Job;
use crate::build::postgres::Postgres;
use crate::build::{node, third_party, workspace};
use crate::{files, step};
use anyhow::Result;
use fs_err as fs;
use std::process::Command;

/// Version 13 of better-sqlite3 needs Node 22.
const PACKAGES: &[&str] = &[
    "pg@8.23.1",
    "@types/pg@8.23.1",
    "better-sqlite3@12.11.1",
    "drizzle-orm@0.45.4",
    "knex@3.3.0",
    "kysely@0.28.21",
    "postgres@4.4.0",
    "prisma@7.10.1",
    "@prisma/client@7.10.1",
    "@prisma/adapter-pg@7.10.1",
];

pub(super) fn test(job: &Job) -> Result<()> {
    node::prepare()?;
    let drivers = third_party::node_modules("node-databases", PACKAGES)?;
    if !drivers.join("better-sqlite3/build/Release/better_sqlite3.node").exists() {
        // If it has to be compiled, optimising it would take several minutes.
        let mut npm = node::npm(&drivers.join(".."))?;
        step::run(npm.args(["rebuild", "better-sqlite3"]).env("CFLAGS", "-O0"))?;
    }
    let data = tempfile::tempdir()?;
    let server = Postgres::newest()?.start(data.path())?;
    let run_tests = |file: &std::path::Path| {
        let mut command = Command::new("node");
        command.env("PGHOST", server.process().address()).env("PGUSER", "postgres");
        step::run(command.env("NODE_PATH", &drivers).arg("--test").arg(file))
    };
    let package = workspace::root().join("node");
    run_tests(&package.join("test/databases/outbox.mjs"))?;

    let dir = job.dir("adapters")?;
    let modules = job.dir("adapters/node_modules")?;
    for name in ["pg", "knex", "kysely", "postgres", "prisma", "@prisma"] {
        files::symlink(&drivers.join(name), &modules.join(name))?;
    }
    files::symlink(&package, &modules.join("pinfold"))?;
    for source in files::list(&workspace::root().join("examples/frameworks/adapters"), "")? {
        fs::copy(&source, dir.join(source.file_name().unwrap_or_default()))?;
    }
    let mut prisma = Command::new("node");
    prisma.current_dir(&dir).arg(drivers.join("prisma/build/index.js")).arg("generate");
    // Generating a client needs no engine, but Prisma would download one.
    prisma.env("PRISMA_SCHEMA_ENGINE_BINARY", drivers.join("prisma/build/index.js"));
    step::run(prisma.env("CHECKPOINT_DISABLE", "1"))?;
    run_tests(&dir.join("adapters.test.mjs"))?;

    let dir = job.dir("drizzle")?;
    let modules = job.dir("drizzle/node_modules")?;
    for name in ["pg", "drizzle-orm", "@types"] {
        files::symlink(&drivers.join(name), &modules.join(name))?;
    }
    files::symlink(&package, &modules.join("pinfold"))?;
    let mut tsc = Command::new("node");
    tsc.current_dir(&dir).arg(package.join("node_modules/typescript/bin/tsc"));
    tsc.args(["--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck"]);
    for source in files::list(&workspace::root().join("examples/frameworks/drizzle"), ".mts")? {
        let copy = dir.join(source.file_name().unwrap_or_default());
        fs::copy(&source, &copy)?;
        tsc.arg(copy);
    }
    step::run(&mut tsc)?;
    run_tests(&dir.join("orders.test.mjs"))
}
