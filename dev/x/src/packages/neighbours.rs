//! Tests workers beside the real libraries and agents that applications load.

use std::process::Command;

use anyhow::Result;

use super::Job;
use crate::build::{node, python, third_party, workspace};
use crate::{files, step};

const REQUIREMENTS: &str = include_str!("../../../../python/tests/neighbours/requirements.txt");
const NODE_PACKAGES: &str = include_str!("../../../../python/tests/neighbours/package.json");

/// Only the long form runs the test with pm2.
const PM2: &str = include_str!("../../../../python/tests/neighbours/pm2/package.json");

/// Runs the tests in `python/tests/neighbours`. Each library reports only to a mock on loopback.
pub(super) fn test(job: &Job) -> Result<()> {
    let interpreter = python::interpreter_with("neighbours-python", REQUIREMENTS)?;
    node::prepare()?;

    let modules = job.dir("neighbours/node_modules")?;
    files::symlink(&workspace::root().join("node"), &modules.join("pinfold"))?;
    let installed = third_party::node_modules("neighbours", NODE_PACKAGES)?;
    for name in ["@sentry", "dd-trace", "tsx"] {
        files::symlink(&installed.join(name), &modules.join(name))?;
    }

    let mut pytest = Command::new(interpreter);
    pytest.current_dir(workspace::root().join("python/tests/neighbours"));
    // Node finds the packages above the directory of each test.
    pytest.args(["-m", "pytest", "--quiet", "--basetemp"]).arg(modules.with_file_name("tests"));
    pytest.env_remove("PYTHONDONTWRITEBYTECODE");
    if job.is_long {
        let pm2 = third_party::node_modules("pm2", PM2)?;
        step::prepend_path(&mut pytest, &pm2.join(".bin"));
    } else {
        pytest.args(["-m", "not long"]);
    }
    step::run(&mut pytest)
}
