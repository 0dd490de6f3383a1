//! Locates the repository and its target directory, and runs cargo builds.
//!
//! All development builds use the same compiler and enable the same features, so each crate is
//! compiled once, whichever commands run and in whichever order.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Context, Result};
use cargo_metadata::{MetadataCommand, Package};
pub use pinfold_prerequisites::root;

use crate::step;

/// The clippy executable, which compiles like rustc and also reports lints.
const CLIPPY: &str = "clippy-driver";

/// The package that gives every selection of packages the same features. See dev/features.
const FEATURES: &str = "pinfold-features";

/// The packages whose lints and tests `cargo x test` leaves to the extended level.
pub(crate) const HARNESSES: [&str; 8] = [
    "pinfold-bench",
    "pinfold-chaos",
    "pinfold-conformance",
    "pinfold-demo",
    "pinfold-fuzz",
    "pinfold-gen",
    "pinfold-sim",
    "pinfold-uniffi",
];

/// The crates in which a simulation spends most of its time, without the prefix `pinfold-`.
const SIMULATED: [&str; 7] =
    ["client", "proto", "replication", "server", "sim", "state", "storage"];

/// The environment that adds link-time optimisation to a release build. It is for the builds that
/// are published or measured, because it takes much longer.
pub(crate) const LINK_TIME_OPTIMISATION: [(&str, &str); 1] =
    [("CARGO_PROFILE_RELEASE_LTO", "thin")];

/// The packages that every build for a benchmark selects, so that they share their dependencies.
const BENCHMARK_PACKAGES: [&str; 3] = ["pinfold", "pinfold-bench", "pinfold-node"];

/// The package of the Python module. It disables mimalloc's huge pages for everything that the same
/// cargo command builds, so an optimised program needs a separate command.
pub(crate) const PYTHON_MODULE: &str = "pinfold-python";

/// The packages that give the Python module the same dependencies as the [`BENCHMARK_PACKAGES`].
const PYTHON_BENCHMARK_PACKAGES: [&str; 2] = [PYTHON_MODULE, "pinfold-bench"];

/// Returns a cargo command that runs in the repository's root directory.
pub fn cargo(arguments: &[&str]) -> Command {
    let mut command = pinfold_prerequisites::cargo();
    command.current_dir(root()).args(arguments);
    command
}

/// Returns a cargo command for a development build of `packages`, or of the whole workspace if
/// `packages` is empty.
///
/// If clippy is installed, it compiles the workspace's crates, so linting needs no second build.
pub fn development(subcommand: &str, packages: &[&str]) -> Command {
    let mut command = cargo(&[subcommand]);
    if step::require(&["clippy"]).is_ok() {
        command.env("RUSTC_WORKSPACE_WRAPPER", CLIPPY);
    }
    // The module uses the stable ABI. If PyO3 looked for Python, a new PATH would rebuild it.
    command.env("PYO3_NO_PYTHON", "1");
    if cfg!(target_os = "linux") {
        // rustc is about 5% faster when its allocator uses transparent huge pages.
        command.env("MALLOC_CONF", "thp:always");
    }
    match packages {
        [] => command.arg("--workspace"),
        _ => command.args(packages.iter().chain(&[FEATURES]).flat_map(|name| ["-p", name])),
    };
    command
}

/// Returns a development build of the simulation that lightly optimises [`SIMULATED`].
///
/// It shares all third-party crates with the other development builds. The time to compile these
/// crates again pays off after a few dozen seeds.
pub(crate) fn quick_simulation(subcommand: &str) -> Command {
    let mut command = development(subcommand, &["pinfold-sim"]);
    for name in SIMULATED {
        let table = format!("--config=profile.dev.package.pinfold-{name}");
        // With several codegen units, rustc would optimise each crate a second time to link them.
        let settings = ["opt-level=1", "codegen-units=1", "strip='none'"];
        command.args(settings.map(|setting| format!("{table}.{setting}")));
    }
    command
}

/// Returns cargo's metadata for the members of the workspace.
pub(crate) fn packages() -> Result<Vec<Package>> {
    let metadata = MetadataCommand::new().manifest_path(root().join("Cargo.toml")).no_deps().exec();
    Ok(metadata.context("cargo metadata failed")?.packages)
}

/// Returns the output directory of development builds, which is `target/debug` by default.
pub fn debug_dir() -> Result<PathBuf> {
    let executable = std::env::current_exe().context("cannot locate the target directory")?;
    Ok(executable.parent().unwrap_or(Path::new(".")).to_path_buf())
}

/// Returns cargo's target directory.
pub fn target_dir() -> Result<PathBuf> {
    Ok(debug_dir()?.parent().unwrap_or(Path::new(".")).to_path_buf())
}

/// Builds every library and program, including the test harnesses, in the development profile.
///
/// Only the first call in a process runs cargo.
pub fn build() -> Result<()> {
    static BUILT: OnceLock<Result<()>> = OnceLock::new();
    step::once(&BUILT, || step::run(&mut development("build", &[])))
}

/// Builds the library of `package` and the `pinfold` program in the development profile. Returns
/// the output directory.
pub(crate) fn library(package: &str) -> Result<PathBuf> {
    step::run(development("build", &[package, "pinfold"]).args(["--lib", "--bin", "pinfold"]))?;
    debug_dir()
}

/// Builds one binary of the workspace in the development profile and returns its path.
pub fn binary(name: &str) -> Result<PathBuf> {
    step::run(development("build", &[]).args(["--bin", name]))?;
    Ok(debug_dir()?.join(name))
}

/// Builds the `pinfold` program in the development profile and returns its path.
///
/// Only the first call in a process runs cargo.
pub fn server_binary() -> Result<PathBuf> {
    static BINARY: OnceLock<Result<PathBuf>> = OnceLock::new();
    step::once(&BINARY, || binary("pinfold"))
}

/// Returns a cargo command for a release build of `packages`.
fn release(packages: &[&str]) -> Command {
    let mut command = cargo(&["build", "--release"]);
    command.args(packages.iter().flat_map(|package| ["-p", package]));
    command
}

/// Runs a command from [`release`] and returns the output directory.
fn build_release(command: &mut Command) -> Result<PathBuf> {
    step::run(command)?;
    Ok(target_dir()?.join("release"))
}

/// Builds `packages` in the release profile and returns the output directory.
pub fn release_packages(packages: &[&str]) -> Result<PathBuf> {
    build_release(&mut release(packages))
}

/// Builds the server, the load generator and the Python and Node modules with the optimisations of
/// the published packages, unless the environment overrides them. Returns the output directory.
pub fn release_for_benchmarks() -> Result<PathBuf> {
    let unset = LINK_TIME_OPTIMISATION.into_iter().filter(|it| std::env::var_os(it.0).is_none());
    step::run(release(&BENCHMARK_PACKAGES).envs(unset.clone()))?;
    build_release(release(&PYTHON_BENCHMARK_PACKAGES).arg("--lib").envs(unset))
}

/// Builds the `pinfold` program in the release profile and returns its path.
pub fn release_server() -> Result<PathBuf> {
    Ok(release_packages(&["pinfold"])?.join("pinfold"))
}

/// Returns all files that git would not ignore, sorted and relative to [`root`].
///
/// This function does not run git, so it also works in a source archive.
pub fn files() -> Result<Vec<PathBuf>> {
    files_below(&root())
}

fn files_below(root: &Path) -> Result<Vec<PathBuf>> {
    let mut walk = ignore::WalkBuilder::new(root);
    // The rules of an enclosing repository or of the user could hide files that the project tracks.
    walk.standard_filters(false).git_ignore(true).git_exclude(true).require_git(false);
    // A nested checkout, such as a worktree, belongs to another repository.
    walk.filter_entry(|entry| entry.file_name() != ".git" && !entry.path().join(".git").exists());
    let mut files = Vec::new();
    for entry in walk.build() {
        let path = entry?.into_path();
        if path.is_file() {
            files.push(path.strip_prefix(root)?.to_owned());
        }
    }
    files.sort();
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::packages::toolchain::crates_without_python;

    /// Returns each crate that a selection compiles, with its features.
    fn features(selection: &[&str]) -> BTreeSet<String> {
        let mut tree = cargo(&["tree", "--locked", "--prefix=none", "--format={p} [{f}]"]);
        let text = step::output(tree.args(selection)).unwrap();
        text.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
    }

    #[test]
    fn every_selection_of_packages_enables_the_same_features() {
        let all = features(&["--workspace", "--edges=normal,build,dev"]);
        for package in packages().unwrap() {
            let name = package.name.as_str();
            let selected = features(&["-p", name, "-p", FEATURES, "--edges=normal,build"]);
            let different: Vec<_> = selected.difference(&all).collect();
            assert!(different.is_empty(), "{name} needs more features of {different:#?}");
        }
    }

    #[test]
    fn build_in_the_root_gives_the_program_the_features_of_cargo_install() {
        let metadata = MetadataCommand::new().current_dir(root()).no_deps().exec().unwrap();
        let members = metadata.workspace_default_packages();
        let names: Vec<&str> = members.iter().map(|package| package.name.as_str()).collect();
        assert!(names.contains(&"pinfold"));

        let different = &features_below("pinfold", &names) ^ &features_below("pinfold", &[]);
        assert!(different.is_empty(), "the default members change {different:#?}");
    }

    #[test]
    fn source_archive_obeys_only_its_own_ignore_rules() {
        let outer = tempfile::tempdir().unwrap();
        let root = outer.path().join("two words");
        std::fs::create_dir_all(root.join("target")).unwrap();
        let files =
            [("../.gitignore", "*"), (".gitignore", "/target/"), ("a", ""), ("target/b", "")];
        for (name, text) in files {
            std::fs::write(root.join(name), text).unwrap();
        }
        assert_eq!(files_below(&root).unwrap(), [".gitignore", "a"].map(std::path::Path::new));
    }

    /// Returns the packages of the cargo commands for the program and for the Python module: in
    /// pip's build, in that of the packages, and in that of the benchmarks.
    fn optimised_builds() -> [(Vec<&'static str>, Vec<&'static str>); 3] {
        [
            (vec!["pinfold", "pinfold-glue"], vec![PYTHON_MODULE]),
            (crates_without_python(), vec![PYTHON_MODULE]),
            (BENCHMARK_PACKAGES.to_vec(), PYTHON_BENCHMARK_PACKAGES.to_vec()),
        ]
    }

    /// Returns the crate `name` and its dependencies, with their features in a build of `packages`.
    fn features_below(name: &str, packages: &[&str]) -> BTreeSet<String> {
        let mut tree = cargo(&["tree", "--locked", "--prefix=none", "--format={p} [{f}]"]);
        tree.args(["--edges=normal,build", "--no-dedupe", "-p", name]);
        let text = step::output(tree.args(packages.iter().flat_map(|it| ["-p", it]))).unwrap();
        let subtree = text.split("\n\n").find(|tree| tree.starts_with(&format!("{name} ")));
        subtree.unwrap().lines().map(str::to_owned).collect()
    }

    /// They are built separately, so a difference would compile the server twice.
    #[test]
    fn the_program_and_the_python_module_enable_the_same_features() {
        let shared = |packages: &[&str]| features_below("pinfold-glue", packages);
        for (program, module) in optimised_builds() {
            let different = &shared(&program) ^ &shared(&module);
            assert!(different.is_empty(), "{program:?} and {module:?} differ in {different:#?}");
        }
    }

    #[test]
    fn only_the_python_module_disables_huge_pages() {
        let disables = |line: &String| line.contains("no_thp");
        for (program, module) in optimised_builds() {
            assert!(!features_below("pinfold", &program).iter().any(disables), "{program:?}");
            assert!(features_below(PYTHON_MODULE, &module).iter().any(disables), "{module:?}");
        }
    }
}
