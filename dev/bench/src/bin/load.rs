//! `pinfold-load`, the command line of the load generator.

use anyhow::Result;
use clap::Parser;
use pinfold_bench::Plan;
use tokio::runtime::Builder;

/// Run one workload against a server and print the measurements as one line of JSON
#[derive(Parser)]
#[command(name = "pinfold-load")]
struct Args {
    #[command(flatten)]
    plan: Plan,
}

fn main() -> Result<()> {
    let Args { plan } = Args::parse();
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let measured = runtime.block_on(pinfold_bench::run(&plan))?;
    println!("{}", serde_json::to_string(&measured)?);
    Ok(())
}
