//! `cargo x demo`: runs a distributed word count and kills processes halfway through.

mod application;
mod corpus;
mod counts;
mod kills;
mod progress;
mod report;
mod server;
mod submitter;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Result, ensure};
use application::{Application, Programs};
use clap::Parser;
use corpus::Corpus;
use report::Report;

/// The number of files to sample from the default directories.
const DEFAULT_JOBS: usize = 3000;

/// Count the words in a directory tree with a Python and a Node master and workers in four
/// languages. Halfway through, kill -9 the leading master, a worker and the server. Then compare
/// the result with a direct count
#[derive(Parser)]
#[command(name = "cargo x demo", bin_name = "cargo x demo")]
struct Args {
    /// Count the files in this directory; can be repeated [default: this repository and the sources
    /// of its dependencies]
    #[arg(long)]
    dir: Vec<PathBuf>,
    /// Count at most this many files, sampled evenly [default: 3000, or all with --dir]
    #[arg(long)]
    tasks: Option<usize>,
    /// Do not kill any process
    #[arg(long)]
    no_chaos: bool,
    /// Keep the server's data and the output of all processes, and print their location
    #[arg(long)]
    keep: bool,
    /// Print the report as one line of JSON
    #[arg(long)]
    json: bool,
}

fn main() -> ExitCode {
    xtask::step::finish(run(&Args::parse()))
}

fn run(args: &Args) -> Result<()> {
    let programs = Programs::build()?;
    eprintln!("counting the files directly, for comparison");
    let limit = args.tasks.or(args.dir.is_empty().then_some(DEFAULT_JOBS));
    let corpus = Corpus::collect(&args.dir, limit)?;
    let total = corpus.files.len();
    eprintln!("{total} files, {} bytes", corpus.total.bytes);
    let kept = args.keep.then(|| tempfile::tempdir().map(|dir| dir.keep())).transpose()?;
    let report = xtask::scenario::run(kept.as_deref(), async |dir| {
        let mut application = Application::start(&programs, &corpus, dir).await?;
        let mut kills = None;
        if !args.no_chaos {
            application.submit_and_wait(60, total / 2).await?;
            kills = Some(kills::run(&mut application).await?);
        }
        application.submit_and_wait(100, total).await?;
        let report = Report::collect(&application, &corpus, kills).await?;
        application.processes.stop()?;
        Ok(report)
    })?;
    if let Some(dir) = kept {
        eprintln!("kept: {}", dir.display());
    }
    if args.json {
        println!("{}", report.json());
    } else {
        print!("{report}");
    }
    ensure!(report.is_correct(), "the workers' result is incorrect");
    Ok(())
}
