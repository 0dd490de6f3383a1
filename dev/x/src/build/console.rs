//! `cargo x test console`: tests the server's web console in a real browser.

use std::process::Command;

use anyhow::Result;

use crate::build::{node, workspace};
use crate::{files, step};

/// The executable names under which Chromium may be installed.
const BROWSERS: [&str; 3] = ["chromium", "chromium-browser", "google-chrome"];

pub(crate) fn run() -> Result<()> {
    if step::skip_without(node::TOOLS, "the console tests") {
        return Ok(());
    }
    let Some(browser) = BROWSERS.into_iter().find_map(step::find_on_path) else {
        step::skip("the console tests", "chromium is not on the PATH");
        return Ok(());
    };
    let program = workspace::server_binary()?;
    let dir = workspace::root().join("dev/console");
    let screenshots = workspace::target_dir()?.join("console");
    files::remove_dir(&screenshots)?;
    fs_err::create_dir_all(&screenshots)?;
    step::run(node::npm(&dir)?.args(["ci", "--no-audit", "--no-fund", "--loglevel=error"]))?;
    let mut tests = Command::new("node");
    tests.current_dir(&dir).args(["--test", "--test-reporter=spec", "console.test.mjs"]);
    tests.env("PINFOLD_PROGRAM", program).env("PINFOLD_BROWSER", browser);
    step::run(tests.env("PINFOLD_PICTURES", &screenshots))?;
    println!("screenshots are in {}", screenshots.display());
    Ok(())
}
