//! Tests the integrations and the guides for web frameworks, with the real frameworks.

use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use super::python_environment::PythonEnvironment;
use super::{Job, Kind, Step, neighbours, node_outbox, spring_boot};
use crate::build::{node, third_party, workspace};
use crate::check::FRAMEWORK_SOURCES;
use crate::{files, step};

pub(super) const STEPS: &[Step] = &[
    Step { description: "testing Django and FastAPI", kind: Kind::Install, run: test_python },
    Step { description: "testing Fastify", kind: Kind::Install, run: test_fastify },
    Step { description: "testing Express", kind: Kind::Install, run: test_express },
    Step { description: "testing the outbox in Node", kind: Kind::Install, run: node_outbox::test },
    Step {
        description: "testing beside Sentry, Playwright and an agent",
        kind: Kind::Install,
        run: neighbours::test,
    },
    Step { description: "testing Spring Boot", kind: Kind::Long, run: spring_boot::test },
];

/// Django 6 needs a newer Python than the package does.
const PYTHON: &str = "python=3.12";

const REQUIREMENTS: &str = include_str!("../../../../python/tests/frameworks/requirements.txt");
const EXPRESS: &str = include_str!("../../../../examples/frameworks/express/package.json");
const FASTIFY: &str = include_str!("../../../../examples/frameworks/fastify/package.json");

/// Installs the wheel beside the frameworks, checks the types, and tests on real databases.
fn test_python(job: &Job) -> Result<()> {
    if step::skip_without(&["micromamba"], "the tests with Django and FastAPI") {
        return Ok(());
    }
    let environment = newest_python(job)?;
    let mut mypy = environment.module("mypy");
    step::run(
        mypy.args(["--strict", "--cache-dir", "target/mypy-frameworks"]).args(FRAMEWORK_SOURCES),
    )?;
    step::run(environment.framework_tests()?.arg("tests/frameworks"))
}

/// Returns the environment with the newest Python frameworks and database drivers.
pub(super) fn newest_python(job: &Job) -> Result<PythonEnvironment> {
    PythonEnvironment::new(job, "frameworks", PYTHON, REQUIREMENTS)
}

/// Compiles the Fastify example with `--strict`, and runs its test.
fn test_fastify(job: &Job) -> Result<()> {
    node::prepare()?;
    let dir = job.dir("fastify")?;
    let package = workspace::root().join("node");
    let modules = job.dir("fastify/node_modules")?;
    let fastify = third_party::node_modules("fastify", FASTIFY)?.join("fastify");
    files::symlink(&fastify, &modules.join("fastify"))?;
    files::symlink(&package, &modules.join("pinfold"))?;
    files::symlink(&package.join("node_modules/@types"), &modules.join("@types"))?;
    let mut tsc = Command::new("node");
    tsc.current_dir(&dir).arg(package.join("node_modules/typescript/bin/tsc"));
    tsc.args(["--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck"]);
    for source in files::list(&workspace::root().join("examples/frameworks/fastify"), ".mts")? {
        let copy = dir.join(source.file_name().unwrap_or_default());
        fs::copy(&source, &copy)?;
        tsc.arg(copy);
    }
    step::run(&mut tsc)?;
    step::run(Command::new("node").current_dir(&dir).args(["--test", "greetings.test.mjs"]))
}

/// Runs the test of the Express example.
fn test_express(job: &Job) -> Result<()> {
    node::prepare()?;
    let dir = job.dir("express")?;
    let modules = job.dir("express/node_modules")?;
    let express = third_party::node_modules("express", EXPRESS)?.join("express");
    files::symlink(&express, &modules.join("express"))?;
    files::symlink(&workspace::root().join("node"), &modules.join("pinfold"))?;
    for source in files::list(&workspace::root().join("examples/frameworks/express"), ".mjs")? {
        fs::copy(&source, dir.join(source.file_name().unwrap_or_default()))?;
    }
    step::run(Command::new("node").current_dir(&dir).args(["--test", "leading.test.mjs"]))
}
