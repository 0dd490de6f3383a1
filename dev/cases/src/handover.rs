//! `cargo x test handover`: runs the table in `dev/cases/handover` with pytest.

use anyhow::Result;
use xtask::build::{node, python, workspace};
use xtask::step;
use xtask::test::parallel;

/// Runs the cells that the `arguments` for pytest select.
pub(crate) fn run(arguments: &[String]) -> Result<()> {
    if step::skip_without(&[python::TOOLS, node::TOOLS].concat(), "the hand-over table") {
        return Ok(());
    }
    node::prepare()?;
    let directory = workspace::root().join("dev/cases/handover");
    let mut pytest = python::pytest(&python::test_interpreter()?, &directory);

    // The handlers mostly sleep.
    pytest.arg(format!("--numprocesses={}", parallel::per_core(4)));
    python::run_and_count(pytest.env("NODE_MODULES", node::modules()).args(arguments))
}
