//! `cargo x chaos runbook`: carries out every procedure of docs/runbook.md as it is written.
//!
//! The shell blocks come from the page itself. The scenario fails if the page has a procedure or
//! a block that no test runs.

mod page;
mod procedures;
mod security;
mod terminal;

use std::path::PathBuf;

use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum;
use page::Section;
use procedures::Procedure;
use terminal::Terminal;
use xtask::build::server::ServerArgs;
use xtask::build::workspace;

use crate::cluster::Cluster;
use crate::site::{self, Site};

const PAGE: &str = "docs/runbook.md";

/// Run the shell commands of docs/runbook.md against real servers
///
/// Each procedure starts from its symptom while clients write, and must end with healthy servers.
/// The servers use TLS and ACLs.
/// If a procedure fails, exits with status 1 and keeps the data and logs of its servers.
#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Run only these procedures [default: all]
    #[arg(long, value_delimiter = ',', value_name = "PROCEDURE")]
    only: Vec<Procedure>,
    /// Set reconfigEnabled on all servers
    #[arg(long)]
    reconfig: bool,
    /// Run without TLS and ACLs
    #[arg(long)]
    plain: bool,
    /// Start the rolling upgrade from this executable [default: the server under test]
    #[arg(long, value_name = "PROGRAM")]
    upgrade_from: Option<PathBuf>,
    /// Keep the servers' data and logs in this new directory [default: a temporary directory]
    #[arg(long)]
    folder: Option<PathBuf>,
    #[command(flatten)]
    server: ServerArgs,
}

/// Runs the selected procedures, or reports them as skipped if network namespaces are unavailable.
pub(crate) fn run(args: &Args) -> Result<()> {
    let mut tests = match_tests(&read_page()?)?;
    tests.retain(|(procedure, _)| args.only.is_empty() || args.only.contains(procedure));
    let program = args.server.program()?;
    let older = args.upgrade_from.as_ref().map(std::path::absolute).transpose()?;
    site::run_in_parallel("runbook", tests.iter(), tests.len(), |(procedure, section), network| {
        let name = anchor(&section.title);
        let first = older.as_ref().filter(|_| *procedure == Procedure::ARollingUpgrade);
        let folder = args.folder.as_ref().map(|folder| folder.join(&name));
        let result = xtask::scenario::run(folder.as_deref(), async |dir| {
            let cluster = Cluster::on_network(first.unwrap_or(&program), dir, network)?;
            let tls = if args.plain { String::new() } else { security::prepare(dir) };
            let settings = format!("reconfigEnabled={}\n{tls}", args.reconfig);
            let site = Site::bootstrap(cluster, dir, procedure.members(), &settings).await?;
            if !args.plain {
                security::protect(&site)?;
            }
            let mut terminal = Terminal::new(site, section, !args.plain);
            procedure.test(&mut terminal, &program).await?;
            terminal.finish().await
        });
        (name, result)
    })
}

fn read_page() -> Result<String> {
    let text = std::fs::read_to_string(workspace::root().join(PAGE));
    text.with_context(|| format!("cannot read {PAGE}"))
}

/// Pairs each procedure of `page` with its test. Fails unless they correspond one to one.
fn match_tests(page: &str) -> Result<Vec<(Procedure, Section)>> {
    let mut tests = Vec::new();
    for section in page::parse(page).context("cannot parse the runbook")? {
        let procedure = Procedure::from_str(&anchor(&section.title), false)
            .map_err(|_| anyhow!("the runbook's procedure {:?} has no test", section.title))?;
        tests.push((procedure, section));
    }
    for procedure in Procedure::value_variants() {
        let count = tests.iter().filter(|(tested, _)| tested == procedure).count();
        ensure!(count == 1, "the runbook has {count} sections for the test {procedure:?}");
    }
    Ok(tests)
}

/// Returns the name by which a link refers to the heading `title`.
fn anchor(title: &str) -> String {
    title.to_lowercase().replace(' ', "-")
}

#[cfg(test)]
mod tests {
    use super::{match_tests, read_page};

    #[test]
    fn a_procedure_without_a_test_is_an_error() {
        let page = read_page().unwrap();
        assert!(match_tests(&page).is_ok());
        let error = match_tests(&format!("{page}\n## A flood\n")).unwrap_err();
        assert!(error.to_string().contains("\"A flood\" has no test"), "{error}");
    }
}
