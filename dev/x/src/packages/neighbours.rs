//! Tests workers beside the real libraries and agents that applications load.

use super::Job;
use crate::build::{node, python, third_party, workspace};
use crate::{files, step};
use anyhow::Result;
use std::process::Command;

/// Playwright's wheel has the driver for its HTTP client, so the tests need no browser.
const REQUIREMENTS: &[&str] =
    &["playwright==1.66.1", "sentry-sdk==3.1.0", python::PYTEST, python::PYTEST_TIMEOUT];

/// The npm packages, by the name of their directory. dd-trace 6 needs Node 22.
const NODE_PACKAGES: [(&str, &str); 3] =
    [("@sentry", "@sentry/node@11.27.0"), ("dd-trace", "dd-trace@5.138.0"), ("tsx", "tsx@4.23.18")];

/// Only the long form runs the test with pm2.
const PM2: &str = "pm2@7.0.4";

/// Runs the tests in `dev/cases/neighbours`. Every library reports only to a mock on loopback.
pub(super) fn test(job: &Job) -> Result<()> {
    let interpreter = python::interpreter_with("neighbours-python", REQUIREMENTS)?;
    node::prepare()?;

    let modules = job.dir("neighbours/node_modules")?;
    files::symlink(&workspace::root().join("node"), &modules.join("pinfold"))?;
    let installed = third_party::node_modules("neighbours", &NODE_PACKAGES.map(|(_, pin)| pin))?;
    for (name, _) in NODE_PACKAGES {
        files::symlink(&installed.join(name), &modules.join(name))?;
    }

    let mut pytest = Command::new(interpreter);
    pytest.current_dir(workspace::root().join("dev/cases/neighbours"));
    // Node finds the packages above the directory of each test.
    pytest.args(["-m", "pytest", "--quiet", "--basetemp"]).arg(modules.with_file_name("tests"));
    pytest.env_remove("PYTHONDONTWRITEBYTECODE");
    if job.is_long {
        let pm2 = third_party::node_modules("pm2", &[PM2])?;
        step::prepend_path(&mut pytest, &pm2.join(".bin"));
    } else {
        pytest.args(["-m", "not long"]);
    }
    step::run(&mut pytest)
}
