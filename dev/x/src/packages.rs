//! `cargo x packages`: builds the distributable packages, then installs and tests them.
//!
//! Packages for every [`Target`] can be built on any machine. Each package is tested outside of the
//! checkout: natively for this machine's platform, and under emulation for other Linux targets.
//! Without `--target`, the packages are also installed from the repository's git URL.

mod archive;
mod audit;
mod c;
mod debian;
mod emulator;
mod frameworks;
mod image;
mod interpreters;
mod kotlin;
mod manifest;
mod mixed;
mod neighbours;
mod node;
pub(crate) mod node_outbox;
mod oldest;
mod program;
mod python;
mod python_environment;
mod rust;
mod sources;
mod spring_boot;
pub(crate) mod toolchain;
mod trial;
mod wheel;

use std::fmt;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum;
use clap::builder::PossibleValuesParser;
use fs_err as fs;
use toolchain::Build;
pub(crate) use toolchain::CRATES;

use crate::build::target::{OperatingSystem, Target};
use crate::build::workspace;
use crate::files;
use crate::step::{self, Steps};

const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The files of the repository that every package must contain.
const LICENCES: [&str; 2] = ["LICENSE", "server/packaging/THIRD-PARTY-NOTICES"];

const REQUIREMENTS: &str = "\
Building needs rustup, a C compiler, Python with venv, and Node with npm. The first run downloads \
zig and maturin, and compiles cargo-sbom. If a target's standard library is not installed, \
micromamba fetches it or its sources from conda-forge. With CI=true, `rustup target add` is tried \
first.

The tests need pkg-config, and also:
  for another Linux target    Debian, whose packages provide the C library and Python for glibc
  for another CPU             qemu-user
  for the wheel on musl       TRIPLE-python3 on the PATH, unless this machine uses musl
  for free-threaded Python    python3.14t on the PATH, or TRIPLE-python3.14t for another target
  for macOS                   a Mac with the target's CPU

Tests that cannot run are listed as skipped at the end. With CI=true, they fail the command.";

/// Build the distributable packages and test their installation
#[derive(clap::Args)]
#[command(after_help = REQUIREMENTS)]
pub(crate) struct Args {
    /// Build only these packages [default: all; with --target, python, node, c and program; with
    /// only --debug, python and node]
    #[arg(value_enum)]
    packages: Vec<Package>,
    /// Build for these platforms, and skip installations from source [default: this machine's]
    #[arg(long, value_name = "TRIPLE", value_delimiter = ',', value_parser = target_names())]
    target: Vec<String>,
    /// Package unoptimised code and skip installations from source; for tests
    #[arg(long)]
    debug: bool,
    /// Run the long form of the framework tests, as `cargo x test --all` does
    #[arg(long)]
    long: bool,
    /// Build the packages without testing them
    #[arg(long)]
    no_trial: bool,
    /// Test the packages that are already in the output directory
    #[arg(long, conflicts_with = "no_trial", requires = "target")]
    no_build: bool,
    /// Write the packages to this directory [default: target/packages]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
}

fn target_names() -> PossibleValuesParser {
    let triples = Target::ALL.map(|target| &*target.triple().leak());
    PossibleValuesParser::new(triples.into_iter().chain(["all"]))
}

impl Args {
    fn targets(&self) -> Vec<Target> {
        if self.target.is_empty() {
            return vec![Target::HOST];
        }
        let is_named =
            |it: &Target| self.target.iter().any(|name| name == "all" || *name == it.triple());
        Target::ALL.into_iter().filter(is_named).collect()
    }

    fn build(&self) -> Build {
        match (self.debug, self.target.is_empty()) {
            (false, _) => Build::Portable,
            (true, true) => Build::Development,
            (true, false) => Build::Unoptimised,
        }
    }

    fn packages(&self) -> Result<Vec<Package>> {
        if self.packages.is_empty() {
            let defaults = match (self.target.is_empty(), self.debug) {
                (false, _) => TARGET_PACKAGES,
                (true, true) => DEBUG_PACKAGES,
                (true, false) => Package::value_variants(),
            };
            return Ok(defaults.to_vec());
        }
        for package in self.packages.iter().filter(|it| !TARGET_PACKAGES.contains(it)) {
            let value = package.to_possible_value().context("the package has no name")?;
            ensure!(
                self.target.is_empty(),
                "cannot build {} with --target; allowed: python, node, c and program",
                value.get_name()
            );
        }
        Ok(self.packages.clone())
    }
}

/// A kind of distributable package.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Package {
    /// Wheels for abi3 and free-threaded Python, and an sdist
    Python,
    /// An npm tarball
    Node,
    /// The npm tarball, tested with npm, pnpm, Yarn and Bun against a registry on loopback
    NpmRegistry,
    /// An archive with the library, the headers and a pkg-config file; without --target, also a
    /// client-only one
    C,
    /// An archive with the `pinfold` program
    Program,
    /// The crates and the program, installed from git
    Rust,
    /// A jar
    Kotlin,
    /// A .deb with the program and a systemd service
    Debian,
    /// No package of its own: the tests with frameworks, and with the oldest supported versions
    Frameworks,
}

/// The packages that can be built for every target.
const TARGET_PACKAGES: &[Package] = &[Package::Python, Package::Node, Package::C, Package::Program];

/// The default packages for `--debug`. The workspace build already covers the crates, and
/// `cargo x test c` and `cargo x test kotlin` test their own installations.
const DEBUG_PACKAGES: &[Package] = &[Package::Python, Package::Node];

impl Package {
    fn steps(self, job: &Job) -> impl Iterator<Item = &'static Step> + use<> {
        let lists: [&[Step]; 2] = match self {
            Package::Python if job.build == Build::Development => [python::STEPS, &[]],
            Package::Python => [python::STEPS, python::FREE_THREADED_STEPS],
            Package::Node => [node::STEPS, interpreters::NODE_STEPS],
            Package::NpmRegistry => [node::REGISTRY_STEPS, &[]],
            Package::C if job.is_local => [c::STEPS, c::CLIENT_STEPS],
            Package::C => [c::STEPS, &[]],
            Package::Program => [program::STEPS, &[]],
            Package::Rust => [rust::STEPS, &[]],
            Package::Kotlin => [kotlin::STEPS, &[]],
            Package::Debian => [debian::STEPS, &[]],
            Package::Frameworks => [oldest::STEPS, frameworks::STEPS],
        };
        lists.into_iter().flatten()
    }
}

/// One step of building or testing a package.
struct Step {
    description: &'static str,
    kind: Kind,
    run: fn(&Job) -> Result<()>,
}

/// The context of an error that skips a step, because this machine lacks something that it needs.
#[derive(Debug)]
struct Unavailable;

impl fmt::Display for Unavailable {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("not run")
    }
}

/// The kind of a step, which determines the targets that it runs for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Builds a package file for the target.
    Build,
    /// Builds a package file that is the same for all targets.
    BuildOnce,
    /// Tests a package without running the target's code.
    Link,
    /// Runs the target's code, natively or under emulation.
    Run,
    /// Tests a package for this machine's platform with this machine's tools.
    Install,
    /// Like `Install`, but only with `--long`.
    Long,
    /// Tests a package for another platform under emulation.
    Emulate,
    /// Tests the static program for this machine's CPU.
    Static,
    /// Installs the package from source, which compiles it again, and tests it.
    FromSource,
}

impl Kind {
    fn builds(self) -> bool {
        matches!(self, Kind::Build | Kind::BuildOnce)
    }
}

/// The settings that all packages of one target share.
struct Job {
    target: Target,
    build: Build,
    /// Whether the user named no target. Only such a job has steps that compile the code again.
    is_local: bool,
    /// Whether this is the first job of the run.
    is_first: bool,
    /// Whether the framework tests run in their long form.
    is_long: bool,
    /// The output directory for the package files.
    out: PathBuf,
    /// A temporary directory outside of the checkout, where the packages are installed.
    scratch: PathBuf,
    /// Cargo's output directory, once the native code has been built.
    native_dir: OnceLock<Result<PathBuf>>,
}

/// Set when the user presses Ctrl-C. Any running child process receives the signal too.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

pub(crate) fn run(args: Args) -> Result<()> {
    let packages = args.packages()?;
    let out = match &args.out {
        Some(out) => std::path::absolute(out)?,
        None => workspace::target_dir()?.join("packages"),
    };
    fs::create_dir_all(&out)?;
    let dir = tempfile::Builder::new().prefix("pinfold-packages-").tempdir()?;
    let job = |(index, target): (usize, Target)| Job {
        target,
        build: args.build(),
        is_local: args.target.is_empty(),
        is_first: index == 0,
        is_long: args.long,
        out: out.clone(),
        scratch: dir.path().join(target.triple()),
        native_dir: OnceLock::new(),
    };
    let jobs: Vec<Job> = args.targets().into_iter().enumerate().map(job).collect();
    until_interrupted(move || {
        run_steps(&args, &jobs, &packages)?;
        if args.build() != Build::Development && !args.no_build {
            manifest::write(&out)?;
        }
        Ok(())
    })
}

/// Runs `work` on another thread while this thread waits for Ctrl-C. Catching the signal lets us
/// remove the temporary files before the process exits.
fn until_interrupted(work: impl FnOnce() -> Result<()> + Send + 'static) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut work = runtime.spawn_blocking(work);
    let result = runtime.block_on(async {
        tokio::select! {
            result = &mut work => result.context("the packaging thread panicked")?,
            _ = tokio::signal::ctrl_c() => {
                INTERRUPTED.store(true, Ordering::Relaxed);
                // The child processes exit by themselves, because they also received SIGINT.
                let _ = tokio::time::timeout(Duration::from_secs(10), work).await;
                Err(anyhow!("interrupted"))
            }
        }
    });
    runtime.shutdown_background();
    result
}

/// Builds all packages and then tests them. A failure does not stop the other packages.
fn run_steps(args: &Args, jobs: &[Job], packages: &[Package]) -> Result<()> {
    let mut plan = Vec::new();
    for job in jobs {
        for &package in packages {
            let steps = package.steps(job).filter(|step| job.includes(step.kind));
            plan.extend(steps.map(|step| (job, package, step)));
        }
    }
    plan.retain(|(.., step)| if step.kind.builds() { !args.no_build } else { !args.no_trial });
    // A test may need the package of another target.
    plan.sort_by_key(|(.., step)| !step.kind.builds());

    let mut progress = Steps::new(plan.len());
    let (mut failures, mut unbuilt) = (Vec::new(), Vec::new());
    for (job, package, step) in plan {
        if unbuilt.contains(&(job.target, package)) {
            continue;
        }
        let description = job.label(step.description);
        progress.next(&description);
        let result = job.run(step);
        ensure!(!INTERRUPTED.load(Ordering::Relaxed), "interrupted");
        if let Err(error) = &result
            && error.is::<Unavailable>()
        {
            step::skip(description, format!("{error:#}"));
            continue;
        }
        if result.is_err() && step.kind.builds() {
            unbuilt.push((job.target, package));
        }
        step::record_result(&description, result, &mut failures);
    }
    step::fail_if_any(&failures)
}

impl Job {
    fn run(&self, step: &Step) -> Result<()> {
        if matches!(step.kind, Kind::Run | Kind::Emulate) {
            emulator::require(self.target).context(Unavailable)?;
        }
        (step.run)(self)
    }

    fn includes(&self, kind: Kind) -> bool {
        match kind {
            Kind::Build | Kind::Link | Kind::Run => true,
            Kind::BuildOnce => self.is_first,
            Kind::Install => self.target == Target::HOST,
            Kind::Long => self.is_long && self.target == Target::HOST,
            Kind::Emulate => self.target != Target::HOST,
            Kind::Static => {
                self.target == Target { os: OperatingSystem::LinuxMusl, ..Target::HOST }
            }
            Kind::FromSource => self.is_local && self.build == Build::Portable,
        }
    }

    /// Returns `text`, preceded by the target if the user named one.
    fn label(&self, text: &str) -> String {
        if self.is_local { text.to_owned() } else { format!("{}: {text}", self.target) }
    }

    /// Creates a subdirectory of the temporary directory and returns its path.
    fn dir(&self, name: &str) -> Result<PathBuf> {
        let dir = self.scratch.join(name);
        fs::create_dir_all(&dir)?;
        Ok(dir)
    }

    /// Returns the most recently built package file whose name ends with `suffix`.
    fn package_file(&self, suffix: &str) -> Result<PathBuf> {
        let modified = |path: &PathBuf| fs::metadata(path).and_then(|file| file.modified()).ok();
        let newest = files::list(&self.out, suffix)?.into_iter().max_by_key(modified);
        newest.with_context(|| format!("{} has no {suffix} file", self.out.display()))
    }
}
