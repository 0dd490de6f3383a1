//! `cargo x conformance released`: checks backward compatibility with every released commit.
//!
//! The command takes the sources of each release from git. It then compares the released API with
//! the current API, using the usual tool of each language. No such tool exists for command-line
//! flags, settings, HTTP routes and format versions. We compare those with lists in
//! `dev/conformance/released`. That directory also holds data from the released servers. The
//! current server must be able to open this data. Finally, the tests of the newest release must
//! pass against the current build.

mod c;
mod cli;
mod formats;
mod list;
mod node;
mod python;
mod routes;
mod rust;
mod settings;
mod shared_queue;
mod stored;
mod suites;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail};
use clap::ValueEnum;
pub(crate) use stored::tree;
use suites::{Selection, Suite};
use xtask::build::release::{RELEASES, Release};
use xtask::build::workspace;
use xtask::step::{self, Steps};
use xtask::test::parallel;

/// The intentional differences from the releases. Each entry is the newest release that differs,
/// and the exact message that a check reports for the difference.
const ACCEPTED: &[(&str, &str)] = &[
    // ZooKeeper verifies the host names of both peers. A certificate that is valid for accepting
    // peer connections is also valid for opening them.
    ("267d2b5", "ssl.quorum.clientHostnameVerification: defaults to false"),
    // With the released default, a task that took over 30 minutes ran several times concurrently
    // and then became a dead letter.
    ("267d2b5", "pinfold queue submit: --start-to-close-ms defaults to 1800000"),
    // `!=` still works, because Python derives it from `__eq__`.
    ("267d2b5", "pinfold._native.Stat.__ne__: Public object was removed"),
    ("267d2b5", "pinfold.Stat.__ne__ returns bool"),
    // These constructors were internal, and the released declarations omitted them. TypeScript
    // assumes that a class without a declared constructor has a public one with no parameters.
    ("267d2b5", "new Client"),
    ("267d2b5", "new Master"),
    ("267d2b5", "new Partitioner"),
    ("267d2b5", "new PersistentNode"),
    ("267d2b5", "new TreeCache"),
    ("267d2b5", "new Worker"),
    // The default is `None`, which stands for the client's `default_acl`. Without that option, it
    // still means the open ACL.
    ("10b8943", "pinfold.client.Client.create: Parameter default was changed (acl)"),
    ("10b8943", "pinfold.pipeline.Pipeline.create: Parameter default was changed (acl)"),
    ("10b8943", "pinfold.asyncio.client.Client.create: Parameter default was changed (acl)"),
    // The implementation is no longer derived, so its type parameter has another name.
    ("10b8943", "pub fn pinfold_recipes::TaskId::hash<__H: Hasher>(&self, &mut __H)"),
    // `Link` is unchanged. It is defined in a hidden module, and rustdoc resolves it only for the
    // current sources, whose hidden items are included.
    ("a50ef20c", "pub use pinfold_server::embedded::Link"),
    ("a50ef20c", "pub fn pinfold_server::embedded::Server::set_link(&self, Option<i64>, Link)"),
    // These sealed traits are unchanged too. The one required method of each is hidden.
    ("a50ef20c", "pinfold_recipes::Arguments has only the required methods {}"),
    ("a50ef20c", "pinfold_recipes::Parameters has only the required methods {}"),
    // Only Pinfold's own crates use these two types, whose exports are hidden.
    ("a50ef20c", r#"pinfold_client::HeadPage has only the fields {"children", "has_more"}"#),
    (
        "a50ef20c",
        "pinfold_recipes::Query has only the variants {\"Count\", \"CountMarks\", \"Delete(0)\", \
         \"Fail(error id)\", \"Find(0)\", \"List(limit too_large waiting)\", \"ListFirst(0)\", \
         \"MarkWithRow(0)\", \"MarkWithView\", \"Read(0)\"}",
    ),
    // The default is still one day. It is a constant, so that an explicit value can be recognized.
    ("4478510d", "pinfold._app.app.App.__init__: Parameter default was changed (keep_results)"),
    // pytest supplies the parameters of a fixture.
    ("4478510d", "pinfold.pytest_plugin.pinfold_eager: Parameter was added as required (request)"),
    // The argument is now optional, because `--exec` can replace it.
    ("55977a68", "pinfold work: usage ARG"),
    // The stubs now name the generator types, which are subtypes that can be closed.
    ("c7a74b13", "pinfold.LeaderElection.terms returns Iterator[Term]"),
    ("c7a74b13", "pinfold.asyncio.LeaderElection.terms returns AsyncIterator[Term]"),
    // These blocks suppress no exception. With `bool`, type checkers rejected a `return` in them.
    ("c7a74b13", "pinfold.asyncio.Claim.__aexit__ returns bool"),
    ("c7a74b13", "pinfold.asyncio.Consumption.__aexit__ returns bool"),
    ("c7a74b13", "pinfold.asyncio.Hold.__aexit__ returns bool"),
    ("c7a74b13", "pinfold.asyncio.Leadership.__aexit__ returns bool"),
    ("c7a74b13", "pinfold.asyncio.Membership.__aexit__ returns bool"),
    ("c7a74b13", "pinfold.asyncio.Round.__aexit__ returns bool"),
];

/// Check that programs written for a release still work and that its stored data still opens
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run only these checks [default: all]
    checks: Vec<Check>,
    /// Run only the released tests that have since been edited, compile only the newest release,
    /// and skip c-tests and shared-queue unless they are named
    #[arg(long)]
    quick: bool,
    /// Add the current flags, settings and format versions to the lists of the newest release
    #[arg(long, conflicts_with_all = ["checks", "quick"])]
    write: bool,
}

#[derive(Clone, Copy, PartialEq, ValueEnum)]
enum Check {
    /// Run the newest release's Python tests
    PythonTests,
    /// Run the newest release's Node tests
    NodeTests,
    /// Run the newest release's C tests
    CTests,
    /// Run the newest release's tests of the pinfold program
    CliTests,
    /// Compare the C header with abidiff, and look for the released symbols in the library
    C,
    /// Compare the Python package with griffe
    Python,
    /// Compare the declarations of the Node package with tsc
    Node,
    /// Compile the released Rust examples against the current crates
    RustExamples,
    /// Compare the Rust crates with public-api
    RustApi,
    /// Check the commands, flags, defaults and exit statuses of the pinfold program
    Cli,
    /// Check the server's settings and their defaults
    Settings,
    /// Check the routes of the admin server
    Routes,
    /// Check the version numbers of the storage and peer formats
    Formats,
    /// Open the data directories and backups that the released servers wrote
    Stored,
    /// Run released and current masters and workers on one task queue, and kill some of them
    SharedQueue,
}

/// Compares the working tree with one release and returns a message for each incompatibility.
type Comparison = Box<dyn Fn(&Release) -> Result<Vec<String>> + Sync>;

/// A check that is ready to run.
enum Prepared {
    Comparison(Comparison),
    /// The suite is `None` if none of its tests is selected.
    Suite(Option<Suite>),
}

pub(crate) fn run(args: Args) -> Result<()> {
    if args.write {
        list::record(cli::LIST, cli::entries()?)?;
        list::record(settings::LIST, settings::entries())?;
        return list::record(formats::LIST, formats::entries()?);
    }
    let mut checks = args.checks;
    if checks.is_empty() {
        checks.extend(Check::value_variants());
        checks.retain(|check| !(args.quick && matches!(check, Check::CTests | Check::SharedQueue)));
    }

    let releases = RELEASES.iter().copied().map(Release::extract).collect::<Result<Vec<_>>>()?;
    // The suites replace parts of the sources, so they need a copy that no comparison reads.
    let newest = Release::extract(RELEASES[RELEASES.len() - 1])?;
    let selection = if args.quick { Selection::edited_since(&newest)? } else { Selection::All };

    let mut steps = Steps::new(checks.len());
    let mut failures = Vec::new();
    let mut running = Vec::new();
    for check in checks {
        let name = check.name();
        steps.next(&name);
        if let Some(reason) = check.missing_tool() {
            step::skip(format!("the {name} compatibility check"), reason);
            continue;
        }
        match check.prepare(&newest, &selection) {
            Ok(Prepared::Comparison(compare)) => {
                // These checks compile each release on their first run.
                let is_brief = args.quick && matches!(check, Check::RustApi | Check::SharedQueue);
                let releases = &releases[if is_brief { releases.len() - 1 } else { 0 }..];
                // The check of stored data mostly waits for the archived sessions to expire.
                let threads = if check == Check::Stored { releases.len() } else { 1 };
                let outcomes = parallel::map(threads, releases, |release| {
                    compare(release).and_then(|found| verdict(release, found))
                });
                for (release, outcome) in releases.iter().zip(outcomes) {
                    let label = format!("{name} {}", release.commit);
                    step::record_result(&label, outcome, &mut failures);
                }
            }
            Ok(Prepared::Suite(None)) => eprintln!("{name}: no released test has been edited"),
            Ok(Prepared::Suite(Some(suite))) => {
                let label = format!("{name} {}", newest.commit);
                let run = move || suites::run(&name, suite, !args.quick);
                running.push((label, std::thread::spawn(run)));
            }
            Err(error) => step::record_result(&name, Err(error), &mut failures),
        }
    }
    for (label, thread) in running {
        eprintln!("waiting for {label}");
        step::record_result(&label, thread.join().expect("a suite does not panic"), &mut failures);
    }
    step::fail_if_any(&failures)
}

impl Check {
    fn name(self) -> String {
        self.to_possible_value().expect("no check is hidden").get_name().to_owned()
    }

    /// Returns the reason why this machine cannot run the check, if there is one.
    fn missing_tool(self) -> Option<&'static str> {
        match self {
            Check::C if !step::is_on_path("abidiff") && !step::is_on_path("apt-get") => {
                Some("neither abidiff nor apt-get is on the PATH")
            }
            Check::Python | Check::PythonTests if !step::is_on_path("python3") => {
                Some("python3 is not on the PATH")
            }
            Check::Node | Check::NodeTests => xtask::build::node::unavailable_reason(),
            _ => None,
        }
    }

    /// Installs the check's tools and does the work that all releases share.
    fn prepare(self, newest: &Release, selection: &Selection) -> Result<Prepared> {
        let comparison = match self {
            Check::PythonTests => return suites::python(newest, selection).map(Prepared::Suite),
            Check::NodeTests => return suites::node(newest, selection).map(Prepared::Suite),
            Check::CTests => return suites::c(newest).map(Some).map(Prepared::Suite),
            Check::CliTests => return suites::cli(newest, selection).map(Prepared::Suite),
            Check::C => c::prepare(),
            Check::Python => python::prepare(),
            Check::Node => node::prepare(),
            Check::RustExamples => rust::prepare_examples(),
            Check::RustApi => rust::prepare_api(),
            Check::Cli => cli::prepare(),
            Check::Settings => settings::prepare(),
            Check::Routes => routes::prepare(),
            Check::Formats => formats::prepare(),
            Check::Stored => stored::prepare(),
            Check::SharedQueue => shared_queue::prepare(),
        };
        comparison.map(Prepared::Comparison)
    }
}

/// Returns an error that lists the `differences` that are not in [`ACCEPTED`], if any.
fn verdict(release: &Release, mut differences: Vec<String>) -> Result<()> {
    let this_or_later = RELEASES.iter().skip_while(|commit| **commit != release.commit);
    for commit in this_or_later {
        differences.retain(|difference| !ACCEPTED.contains(&(commit, difference)));
    }
    if !differences.is_empty() {
        bail!("removed or changed since the release:\n  {}", differences.join("\n  "));
    }
    Ok(())
}

/// Returns the directory that holds the lists and the data archives.
fn fixtures() -> PathBuf {
    workspace::root().join("dev/conformance/released")
}

fn read(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Splits source code into its identifiers, keywords and numbers.
fn words(code: &str) -> impl Iterator<Item = &str> {
    code.split(|c: char| !c.is_alphanumeric() && c != '_').filter(|word| !word.is_empty())
}
