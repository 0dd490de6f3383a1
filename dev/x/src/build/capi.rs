//! `cargo x build capi`: builds, installs and tests the C library.

mod checks;
mod programs;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;
use clap::ValueEnum;
use fs_err as fs;
use programs::Linkage;
pub(crate) use programs::{FLAGS, package_flags, sources_for_macos};

use crate::build::target::{OperatingSystem, Target};
use crate::build::workspace;
use crate::test::level::{Level, Levels};
use crate::test::parallel;
use crate::{files, step};

const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The number in the library's soname or install name. `bindings/c/build.rs` sets both.
pub(crate) const ABI_VERSION: &str = "0";

/// The options of `strip` and `objcopy` that remove debug information, local symbols and LLVM
/// bitcode from an ELF library. A C linker does not need these parts.
pub(crate) const STRIP_OPTIONS: &[&str] = &["--strip-unneeded", "-R", ".llvmbc", "-R", ".llvmcmd"];

/// The C tests of the extended level. They compile the C++ wrapper, or link the unoptimised static
/// library of 300 MB, which takes several seconds each time.
const EXTENDED_TESTS: &[&str] = &["headers-hpp", "cmake-wrapper", "01-hello/hello.c (static)"];

/// Build the C library and install it under a prefix
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Install lib/ and include/ here; implies --release [default: target/debug/capi]
    #[arg(long)]
    prefix: Option<PathBuf>,
    /// Build with optimisations
    #[arg(long)]
    release: bool,
    /// Build without optimisations, even with --prefix
    #[arg(long, conflicts_with = "release")]
    debug: bool,
    /// Omit optional features; their functions are still exported but return an error
    #[arg(long, value_name = "FEATURES", value_delimiter = ',', requires = "prefix")]
    without: Vec<Feature>,
    /// Run the programs in bindings/c/tests, and check the headers and the exported symbols
    #[arg(long)]
    test: bool,
    /// Run only the tests whose name contains this text, such as recipes/locks
    #[arg(long, value_name = "FILTER", requires = "test")]
    only: Option<String>,
    /// Run only the tests that are written in this language
    #[arg(long, value_parser = ["c", "cpp"], requires = "test")]
    language: Option<String>,
    #[command(flatten)]
    levels: Levels,
    /// Run the long tests for cancelled calls and for leaks of memory, threads and descriptors
    #[arg(long, conflicts_with = "test")]
    soak: bool,
}

/// An optional cargo feature of `pinfold-c`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Feature {
    /// The embedded server
    Server,
    /// TLS connections; omitting them also omits key-stores
    Tls,
    /// Certificates and keys in PKCS#12 and JKS files
    KeyStores,
    /// SASL authentication as a user from the server's JAAS file
    Sasl,
    /// A bundled time zone database for schedules
    TimeZones,
}

pub(crate) fn run(args: Args) -> Result<()> {
    eprintln!("building the C library");
    let release = args.release || (args.prefix.is_some() && !args.debug && !args.test);
    let prefix = std::path::absolute(args.prefix.unwrap_or(workspace::debug_dir()?.join("capi")))?;
    let built = match &args.without[..] {
        [] => build(release)?,
        omitted => build_without(omitted, release)?,
    };
    install(&built, &prefix, release)?;
    println!("installed to {}", prefix.display());
    if args.soak {
        return programs::soak(&prefix);
    }
    let is_selected = |name: &str| {
        let language = if name.ends_with(".cpp") { "cpp" } else { "c" };
        let level = if EXTENDED_TESTS.contains(&name) { Level::Extended } else { Level::Basic };
        args.levels.include(level)
            && name.contains(args.only.as_deref().unwrap_or_default())
            && args.language.as_ref().is_none_or(|wanted| wanted == language)
    };
    if args.test { test(&prefix, is_selected) } else { Ok(()) }
}

/// A test, which takes the prefix of the installed library.
type Check = Box<dyn Fn(&Path) -> Result<()> + Send>;

/// Runs the selected tests against the library installed at `prefix`.
fn test(prefix: &Path, is_selected: impl Fn(&str) -> bool) -> Result<()> {
    let mut checks: Vec<(String, Check)> = vec![
        ("symbols".to_owned(), Box::new(checks::symbols)),
        ("headers".to_owned(), Box::new(|prefix| checks::header(prefix, "pinfold.h"))),
        ("headers-hpp".to_owned(), Box::new(|prefix| checks::header(prefix, "pinfold.hpp"))),
        ("members.cpp".to_owned(), Box::new(checks::members)),
        ("cmake".to_owned(), Box::new(checks::cmake)),
        ("cmake-wrapper".to_owned(), Box::new(checks::cmake_wrapper)),
        ("cmake-macos".to_owned(), Box::new(|_| checks::cmake_for_macos())),
    ];
    for program in programs::tests()? {
        checks.push((program.name(), Box::new(move |prefix| program.run(prefix))));
    }
    checks.retain(|(name, _)| is_selected(name));
    let failures = parallel::map(parallel::per_core(1), checks, |(name, check)| {
        // Printed before the test starts, so that the log names a test that hangs.
        eprintln!("running {name}");
        let mut failures = Vec::new();
        step::record_result(&name, check(prefix), &mut failures);
        failures
    });
    step::fail_if_any(&failures.concat())
}

/// Builds the library in the development profile and installs it under `prefix`.
pub(crate) fn install_development(prefix: &Path) -> Result<()> {
    install(&build(false)?, prefix, false)
}

/// Compiles a C source file against the development build of the library.
///
/// Returns the path of the program, which finds the library without any environment variables.
pub fn compile(source: &Path) -> Result<PathBuf> {
    let built = build(false)?;
    let prefix = built.join("capi");
    install(&built, &prefix, false)?;
    programs::compile(&prefix, source, Linkage::Shared, &[])
}

/// Returns a command that runs the C compiler (`$CC` or `cc`) in C11 mode.
pub fn compiler() -> Command {
    programs::compiler("c")
}

/// Builds the library and returns the directory that contains it.
fn build(release: bool) -> Result<PathBuf> {
    if release {
        workspace::release_packages(&["pinfold-c"])
    } else {
        workspace::library("pinfold-c")
    }
}

/// Builds the library without the `omitted` features and returns the directory that contains it.
///
/// The build has its own target directory, because it would otherwise overwrite the full library.
fn build_without(omitted: &[Feature], release: bool) -> Result<PathBuf> {
    let is_kept = |feature: &&Feature| {
        let needs_tls = **feature == Feature::KeyStores;
        !(omitted.contains(feature) || needs_tls && omitted.contains(&Feature::Tls))
    };
    let kept = Feature::value_variants().iter().filter(is_kept);
    let values = kept.filter_map(Feature::to_possible_value);
    let features: Vec<String> = values.map(|value| value.get_name().to_owned()).collect();
    let target_dir = workspace::target_dir()?.join("parts");
    let mut build = workspace::cargo(&["build", "-p", "pinfold-c", "--no-default-features"]);
    build.args(["--features", &features.join(",")]).args(release.then_some("--release"));
    step::run(build.env("CARGO_TARGET_DIR", &target_dir))?;
    Ok(target_dir.join(if release { "release" } else { "debug" }))
}

/// Installs the libraries from `built`, and everything that [`install_interface`] installs.
fn install(built: &Path, prefix: &Path, strip: bool) -> Result<()> {
    let lib = prefix.join("lib");
    let strip = strip && cfg!(target_os = "linux") && step::is_on_path("strip");
    let copy = if strip { copy_stripped } else { files::copy };
    let host = Target::HOST;
    copy(&built.join(shared_name(host)), &lib.join(versioned_name(host, VERSION)))?;
    copy(&built.join("libpinfold.a"), &lib.join("libpinfold.a"))?;
    install_interface(host, prefix)
}

/// Returns the file name of the shared library that linkers look for.
pub(crate) fn shared_name(target: Target) -> String {
    format!("libpinfold.{}", target.library_extension())
}

/// Returns the file name of the shared library with a version in it.
pub(crate) fn versioned_name(target: Target, version: &str) -> String {
    match target.os {
        OperatingSystem::MacOs => format!("libpinfold.{version}.dylib"),
        _ => format!("libpinfold.so.{version}"),
    }
}

/// Returns the name under which programs load the shared library. macOS calls it the install name.
fn soname(target: Target) -> String {
    let name = versioned_name(target, ABI_VERSION);
    if target.os == OperatingSystem::MacOs { format!("@rpath/{name}") } else { name }
}

/// Returns the symbols that the shared library must export.
pub(crate) fn symbols() -> Result<BTreeSet<String>> {
    let text = fs::read_to_string(workspace::root().join("include/pinfold.symbols"))?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// Installs the links to the shared library, the licences, the headers, and the pkg-config and
/// CMake files.
///
/// The installed tree contains no absolute paths, so it can be moved.
pub(crate) fn install_interface(target: Target, prefix: &Path) -> Result<()> {
    let lib = prefix.join("lib");
    for name in [versioned_name(target, ABI_VERSION), shared_name(target)] {
        files::symlink(Path::new(&versioned_name(target, VERSION)), &lib.join(name))?;
    }
    let sources = workspace::root().join("include");
    for (from, to) in [
        ("../LICENSE", "share/doc/pinfold/LICENSE"),
        ("../server/packaging/THIRD-PARTY-NOTICES", "share/doc/pinfold/THIRD-PARTY-NOTICES"),
        ("pinfold.h", "include/pinfold.h"),
        ("pinfold.hpp", "include/pinfold.hpp"),
    ] {
        files::copy(&sources.join(from), &prefix.join(to))?;
    }
    for (template, to) in [
        ("pinfold.pc.in", "pkgconfig/pinfold.pc"),
        ("cmake/PinfoldConfig.cmake.in", "cmake/Pinfold/PinfoldConfig.cmake"),
        ("cmake/PinfoldConfigVersion.cmake.in", "cmake/Pinfold/PinfoldConfigVersion.cmake"),
    ] {
        let text = fs::read_to_string(sources.join(template))?
            .replace("@VERSION@", VERSION)
            .replace("@LIBRARY@", &versioned_name(target, VERSION))
            .replace("@SONAME@", &soname(target));
        files::replace(&lib.join(to), |path| Ok(fs::write(path, text)?))?;
    }
    Ok(())
}

/// Copies an ELF library without the parts that [`STRIP_OPTIONS`] names.
fn copy_stripped(from: &Path, to: &Path) -> Result<()> {
    if files::is_newer(to, from) {
        return Ok(());
    }
    let mut strip = Command::new("strip");
    strip.args(STRIP_OPTIONS).arg("-o");
    files::replace(to, |path| step::run(strip.arg(path).arg(from)))
}
