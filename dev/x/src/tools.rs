//! Builds and starts the server and the test harnesses, which parse their own arguments.

use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::build::{node, workspace};
use crate::step;

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub(crate) struct Args {
    /// Pass these arguments to the program
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Builds the binary `name` in the development profile and replaces this process with it.
pub(crate) fn run(name: &str, args: Args) -> Result<()> {
    exec(&workspace::binary(name)?, args)
}

/// Builds everything that the demo runs, and replaces this process with the demo.
pub(crate) fn demo(args: Args) -> Result<()> {
    // The demo would build each of these on demand, but one build keeps all cores busy.
    let modules = ["pinfold-c", "pinfold-node", "pinfold-python"];
    let programs = ["pinfold", "pinfold-demo", "pinfold-examples"];
    let mut build = workspace::development("build", &[modules, programs].concat());
    build.args(["--lib", "--bin=pinfold", "--bin=pinfold-demo", "--bin=master_worker"]);
    let typescript = std::thread::spawn(node::compile);
    let built = step::run(&mut build);
    built.and(typescript.join().expect("the TypeScript build does not panic"))?;
    exec(&workspace::debug_dir()?.join("pinfold-demo"), args)
}

/// Builds the `pinfold` program and replaces this process with `pinfold serve`.
pub(crate) fn serve(mut args: Args) -> Result<()> {
    args.arguments.insert(0, "serve".into());
    run("pinfold", args)
}

/// Rewrites the stale generated files. If `is_check` is `true`, fails if there were any.
pub(crate) fn generate(is_check: bool) -> Result<()> {
    step::run(Command::new(workspace::binary("pinfold-gen")?).args(is_check.then_some("--check")))
}

/// Runs the simulation. It is fully optimised unless the arguments include `--debug`,
/// `--quick-build` or `--help`.
pub(crate) fn run_simulation(mut args: Args) -> Result<()> {
    let mut take = |flag: &str| args.arguments.extract_if(.., |word| word == flag).count() > 0;
    let (is_debug, is_quick) = (take("--debug"), take("--quick-build"));
    if is_debug || args.arguments.iter().any(|word| word == "--help" || word == "-h") {
        return run("pinfold-sim", args);
    }
    if is_quick {
        step::run(workspace::quick_simulation("build").args(["--bin", "pinfold-sim"]))?;
        return exec(&workspace::debug_dir()?.join("pinfold-sim"), args);
    }
    let mut build = workspace::cargo(&["build", "-p", "pinfold-sim"]);
    // The simulation needs `--cfg tokio_unstable` from .cargo/config.toml. Cargo ignores the flags
    // in that file if RUSTFLAGS is set, so we add the flag here.
    if let Ok(flags) = std::env::var("RUSTFLAGS") {
        build.env("RUSTFLAGS", flags + " --cfg tokio_unstable");
    }
    step::run(build.args(["--profile", "simulation"]))?;
    exec(&workspace::target_dir()?.join("simulation/pinfold-sim"), args)
}

fn exec(program: &Path, args: Args) -> Result<()> {
    let error = Command::new(program).args(args.arguments).exec();
    Err(error).with_context(|| format!("cannot start {}", program.display()))
}
