//! `cargo x test jobs`: runs the job cases in Python and Node against Pinfold.
//!
//! Arguments select the cases whose name contains them.

use std::process::ExitCode;

use anyhow::Result;
use pinfold_conformance::case::Subject;
use pinfold_conformance::matrix::Matrix;
use pinfold_testkit::ServerProcess;
use xtask::build::{node, python, workspace};
use xtask::step;

fn main() -> ExitCode {
    let filters: Vec<String> = std::env::args().skip(1).collect();
    step::finish(run(&filters))
}

fn run(filters: &[String]) -> Result<()> {
    let mut cases = Subject::Jobs.load_cases()?;
    cases.retain(|case| filters.iter().all(|text| case.name.contains(text)));
    let mut drivers = Vec::new();
    for (language, tools) in [("python", python::TOOLS), ("node", node::TOOLS)] {
        if !step::skip_without(tools, format!("the {language} job cases")) {
            drivers.push(Subject::Jobs.build_driver(language)?);
        }
    }
    let dir = tempfile::tempdir()?;
    let server = ServerProcess::pinfold(&workspace::server_binary()?, dir.path(), 0)?;
    let mut matrix = Matrix::new(Subject::Jobs, &cases);
    matrix.run(&drivers, "pinfold", server.address());
    matrix.report()
}
