//! `cargo x packages`: builds the distributable packages, then installs and tests them.
//!
//! Packages target any Linux with glibc 2.17 or later, as manylinux2014 requires. Each package is
//! tested outside of the checkout, installed both from its file and from the repository's git URL.

mod c;
mod debian;
mod kotlin;
mod node;
mod python;
mod rust;
mod size;
mod sources;
mod toolchain;
mod trial;

use crate::build::target::Target;
use crate::build::{cache, workspace};
use crate::files;
use crate::step::{self, Steps};
use anyhow::{Context, Result, anyhow, ensure};
use clap::ValueEnum;
use fs_err as fs;
use size::Size;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use toolchain::Build;

/// Build the distributable packages, test their installation, and report their sizes
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Build only these packages [default: all; with --debug, python and node]
    #[arg(value_enum)]
    packages: Vec<Package>,
    /// Package the development build and skip installations from source; for testing only
    #[arg(long)]
    debug: bool,
    /// Build the packages without testing them
    #[arg(long)]
    no_trial: bool,
    /// Write the packages to this directory [default: target/packages]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Print the sizes as one line of JSON
    #[arg(long)]
    json: bool,
}

/// The name of the checksum file, which `sha256sum --check` can verify.
const CHECKSUM_FILE: &str = "SHA256SUMS";

/// A kind of distributable package.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Package {
    /// A wheel and an sdist
    Python,
    /// An npm tarball
    Node,
    /// Archives with the library, the headers and a pkg-config file
    C,
    /// The crates and the program, installed from git
    Rust,
    /// A jar
    Kotlin,
    /// A .deb with the program and a systemd service
    Debian,
}

/// The default packages for `--debug`. The workspace build already covers the crates, and
/// `cargo x test c` and `cargo x test kotlin` test their own installations.
const DEBUG_PACKAGES: &[Package] = &[Package::Python, Package::Node];

impl Package {
    fn steps(self) -> &'static [Step] {
        match self {
            Package::Python => python::STEPS,
            Package::Node => node::STEPS,
            Package::C => c::STEPS,
            Package::Rust => rust::STEPS,
            Package::Kotlin => kotlin::STEPS,
            Package::Debian => debian::STEPS,
        }
    }

    fn sizes(self, job: &Job) -> Result<Vec<Size>> {
        let size = match self {
            Package::C => return c::sizes(job),
            Package::Python => python::size(job),
            Package::Node => node::size(job),
            Package::Rust => rust::size(job),
            Package::Kotlin => kotlin::size(job),
            Package::Debian => debian::size(job),
        };
        Ok(vec![size?])
    }
}

/// One step of building or testing a package.
struct Step {
    description: &'static str,
    kind: Kind,
    run: fn(&Job) -> Result<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Builds a package file for [`Job::target`].
    Build,
    /// Builds a package file that is the same for all targets. It runs for the first target only.
    BuildOnce,
    /// Installs a package file with this machine's tools and tests it. It runs only if
    /// [`Job::target`] is this machine's platform.
    Install,
    /// Installs the package from source, which compiles it again, and tests it.
    FromSource,
}

/// The settings that all packages of one target share.
struct Job {
    target: Target,
    build: Build,
    /// The output directory for the package files.
    out: PathBuf,
    /// A temporary directory outside of the checkout, where the packages are installed.
    scratch: PathBuf,
    is_tested: bool,
}

/// Set when the user presses Ctrl-C. Any running child process receives the signal too.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

pub(crate) fn run(args: Args) -> Result<()> {
    let out = match args.out {
        Some(out) => std::path::absolute(out)?,
        None => workspace::target_dir()?.join("packages"),
    };
    fs::create_dir_all(&out)?;
    let dir = tempfile::Builder::new().prefix("pinfold-packages-").tempdir()?;
    let build = if args.debug { Build::Development } else { Build::Portable };
    let scratch = dir.path().to_path_buf();
    let job = Job { target: Target::HOST, build, out, scratch, is_tested: !args.no_trial };
    let packages = match (args.packages.is_empty(), build) {
        (true, Build::Development) => DEBUG_PACKAGES.to_vec(),
        (true, Build::Portable) => Package::value_variants().to_vec(),
        (false, _) => args.packages,
    };
    let sizes = until_interrupted(move || job.run(&packages))?;
    if args.json {
        println!("{}", size::json(&sizes));
    } else {
        print!("{}", size::table(&sizes));
    }
    Ok(())
}

/// Runs `work` on another thread while this thread waits for Ctrl-C. Catching the signal lets us
/// remove the temporary files before the process exits.
fn until_interrupted<T: Send + 'static>(
    work: impl FnOnce() -> Result<T> + Send + 'static,
) -> Result<T> {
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

impl Job {
    /// Builds and tests each package in turn. A failure does not stop the remaining packages.
    fn run(&self, packages: &[Package]) -> Result<Vec<Size>> {
        let selected_steps =
            |package: &Package| package.steps().iter().filter(|step| self.includes(step.kind));
        let mut steps =
            Steps::new(packages.iter().map(|package| selected_steps(package).count()).sum());
        let mut failures = Vec::new();
        for package in packages {
            for step in selected_steps(package) {
                steps.next(step.description);
                let result = (step.run)(self);
                ensure!(!INTERRUPTED.load(Ordering::Relaxed), "interrupted");
                let succeeded = result.is_ok();
                step::record_result(step.description, result, &mut failures);
                if !succeeded && matches!(step.kind, Kind::Build | Kind::BuildOnce) {
                    break;
                }
            }
        }
        step::fail_if_any(&failures)?;
        let mut sizes = Vec::new();
        for package in packages {
            sizes.extend(package.sizes(self)?);
        }
        if self.build == Build::Portable {
            self.write_sbom_and_checksums()?;
            sizes.extend(size::peers());
        }
        Ok(sizes)
    }

    /// Writes a software bill of materials for the program, and the checksums of all output files.
    fn write_sbom_and_checksums(&self) -> Result<()> {
        let sbom = cache::cargo_tool("cargo-sbom", "0.10.0", &["cargo-sbom", "--locked"])?;
        let mut sbom = Command::new(sbom);
        sbom.current_dir(workspace::root()).args(["--cargo-package", "pinfold"]);
        let text = step::output(sbom.args(["--output-format", "cyclone_dx_json_1_6"]))?;
        fs::write(self.out.join("pinfold.cdx.json"), text)?;
        let files = files::list(&self.out, "")?;
        let names =
            files.iter().filter_map(|file| file.file_name()).filter(|name| *name != CHECKSUM_FILE);
        let mut sums = Command::new("sha256sum");
        let sums = step::output(sums.current_dir(&self.out).arg("--").args(names))?;
        Ok(fs::write(self.out.join(CHECKSUM_FILE), sums)?)
    }

    fn includes(&self, kind: Kind) -> bool {
        match kind {
            Kind::Build | Kind::BuildOnce => true,
            Kind::Install => self.is_tested,
            Kind::FromSource => self.is_tested && self.build == Build::Portable,
        }
    }

    /// Builds the `pinfold` program for the target and copies it, stripped, to the file `to`.
    fn copy_program(&self, to: &Path) -> Result<()> {
        self.build.copy(&self.build.build(&["pinfold"])?.join("pinfold"), to)
    }

    /// Builds Node's native module for the target and copies it, stripped, to the file `to`.
    fn copy_node_module(&self, to: &Path) -> Result<()> {
        let name = format!("libpinfold_node.{}", self.target.library_extension());
        self.build.copy(&self.build.build(&["pinfold-node", "pinfold"])?.join(name), to)
    }

    /// Creates a subdirectory of the temporary directory and returns its path.
    fn dir(&self, name: &str) -> Result<PathBuf> {
        let dir = self.scratch.join(name);
        fs::create_dir_all(&dir)?;
        Ok(dir)
    }

    /// Returns the most recently built package file whose name ends with `suffix`.
    fn package_file(&self, suffix: &str) -> Result<PathBuf> {
        size::newest(&self.out, suffix)
    }
}
