//! `cargo x test handover`: runs the tests in `dev/chaos/handover` with pytest.

use anyhow::Result;

use super::parallel;
use crate::build::{capi, node, python, workspace};
use crate::step;

/// Test jobs that wait for a busy event loop or a lock
#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// Pass these arguments to pytest
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if step::skip_without(&[python::TOOLS, node::TOOLS].concat(), "the hand-over table") {
        return Ok(());
    }
    node::prepare()?;
    let c_prefix = workspace::debug_dir()?.join("capi");
    capi::install_development(&c_prefix)?;

    let directory = workspace::root().join("dev/chaos/handover");
    let mut pytest = python::pytest(&python::test_interpreter()?, &directory);
    pytest.env("NODE_MODULES", node::modules()).env("C_PREFIX", c_prefix);
    pytest.env("RUST_LEDGER", workspace::binary("pinfold-ledger")?);

    // Parsing these certificates would triple the start-up time of each Node process.
    pytest.env_remove("NODE_EXTRA_CA_CERTS");

    // The handlers mostly sleep.
    pytest.arg(format!("--numprocesses={}", parallel::per_core(4)));
    python::run_and_count(pytest.args(args.arguments))
}
