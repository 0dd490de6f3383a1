//! Builds one npm tarball per platform, with the native module, the program and the JavaScript.
//!
//! A tarball depends on no other package of this project, so installing it never asks a registry
//! for a name that a stranger could own. `node/publish.mjs` splits the tarballs into a main package
//! and its optional dependencies while it publishes them.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use fs_err as fs;
use pinfold_process::ServerProcess;
use serde_json::{Value, json};

use super::toolchain::Artifact;
use super::trial::{self, Trial};
use super::{Job, Kind, LICENCES, Step, sources};
use crate::build::target::Target;
use crate::build::{node, third_party, workspace};
use crate::guides::applications::check_sum;
use crate::{examples, step};

pub(super) const STEPS: &[Step] = &[
    Step { description: "building the npm tarball", kind: Kind::Build, run: build_tarball },
    Step { description: "installing the npm tarball", kind: Kind::Install, run: test_tarball },
    Step {
        description: "installing the Node package from git",
        kind: Kind::FromSource,
        run: test_git,
    },
];

pub(super) const REGISTRY_STEPS: &[Step] = &[Step {
    description: "installing with npm, pnpm, Yarn and Bun against a local registry",
    kind: Kind::Install,
    run: test_registry,
}];

const REGISTRY_TOOLS: &str = include_str!("../../../../node/test/packages/tools/package.json");

/// The contents of the package, apart from the licences, the native module and the program.
const FILES: &[&str] = &["node/dist", "node/index.mjs", "node/index.d.mts", "node/README.md"];

/// The sources of an application, and the calls that the type checker must accept or reject.
const APPLICATION: &[&str] =
    &["examples/app/tasks.ts", "examples/app/call.ts", "node/test/types/app.mts"];

/// An entry of `os` that matches no system. npm prints the list when it refuses an installation,
/// which is the only way to give advice without an install script.
const WINDOWS_ADVICE: &str = "use-wsl-on-windows";

/// Returns the path of the tarball for the job's target.
pub(super) fn tarball(job: &Job) -> PathBuf {
    job.out.join(format!("pinfold-{}-{}.tgz", env!("CARGO_PKG_VERSION"), job.target.napi_suffix()))
}

fn build_tarball(job: &Job) -> Result<()> {
    let dir = job.dir("tarball")?;
    let native = job.dir("tarball/native")?;
    job.copy_artifact(Artifact::NodeModule, &native.join(node::module_name(job.target)))?;
    job.copy_artifact(Artifact::Program, &native.join("pinfold"))?;
    node::compile()?;
    let mut copy = Command::new("cp");
    step::run(copy.current_dir(workspace::root()).arg("-R").args(FILES).args(LICENCES).arg(&dir))?;
    fs::write(dir.join("package.json"), format!("{:#}\n", platform_manifest(job.target)?))?;
    let name = step::output(node::npm(&dir)?.args(["pack", "--silent"]))?;
    Ok(fs::copy(dir.join(name.trim()), tarball(job)).map(drop)?)
}

/// Returns package.json with the target's operating system, CPU and C library, so that npm refuses
/// to install the tarball on another platform.
fn platform_manifest(target: Target) -> Result<Value> {
    let text = fs::read(workspace::root().join("node/package.json"))?;
    let mut manifest: Value = serde_json::from_slice(&text)?;
    manifest["os"] = json!([target.npm_os(), WINDOWS_ADVICE]);
    manifest["cpu"] = json!([target.npm_cpu()]);
    if let Some(libc) = target.npm_libc() {
        manifest["libc"] = json!([libc]);
    }
    let fields = manifest.as_object_mut().context("package.json is not an object")?;
    // These fields are needed only to build from source.
    fields.retain(|name, _| name != "scripts" && name != "devDependencies");
    Ok(manifest)
}

fn test_tarball(job: &Job) -> Result<()> {
    let dir = job.dir("node")?;
    install(&dir, node::npm(&dir)?, tarball(job).as_os_str())?;
    let trial = Trial { dir: &dir, extension: "mjs", start: &start };
    trial.run_all_examples()?;
    trial.run_hello_against(&dir.join("node_modules/.bin/pinfold"))?;
    test_common_js(&dir)?;
    test_application(&dir)?;
    test_npx(&dir)
}

/// Compiles the application in `examples/app` against the installed package, and runs it.
fn test_application(dir: &Path) -> Result<()> {
    node::dependencies()?;
    let root = workspace::root();
    let mut tsc = Command::new("node");
    tsc.arg(root.join("node/node_modules/typescript/bin/tsc"));
    tsc.args(["--strict", "--module", "nodenext"]).current_dir(dir);
    for source in APPLICATION.iter().map(Path::new) {
        let name = source.file_name().unwrap_or_default();
        fs::copy(root.join(source), dir.join(name))?;
        tsc.arg(name);
    }
    step::run(&mut tsc)?;

    let program = dir.join("node_modules/.bin/pinfold");
    let server = ServerProcess::pinfold(&program, &dir.join("application-data"), 0)?;
    let mut work = Command::new("npx");
    work.args(["--no-install", "pinfold", "work", "tasks.js"]).current_dir(dir);
    // npx passes SIGTERM to its shell. Unlike dash, bash replaces itself with the command.
    work.env("npm_config_script_shell", "bash");
    check_sum(work, start(Path::new("call.js"))?.current_dir(dir), server.address())
}

fn test_git(job: &Job) -> Result<()> {
    let dir = job.dir("node-git")?;
    let mut npm = sources::with_fast_build(node::npm(&dir)?)?;
    // npm 12 refuses git URLs by default. Unlike the flag, the variable suits every version.
    npm.env("npm_config_allow_git", "root");
    install(&dir, npm, format!("git+{}", sources::git_url()).as_ref())?;
    Trial { dir: &dir, extension: "mjs", start: &start }.run_hello()?;
    test_npx(&dir)
}

/// Runs the tests in `node/test/packages`.
fn test_registry(job: &Job) -> Result<()> {
    // A tarball in the output directory may be left from an earlier run.
    if !job.scratch.join("tarball").exists() {
        build_tarball(job)?;
    }
    // Some of the tests install the package from this clone.
    node::prepare()?;
    let mut tests = Command::new("node");
    tests.current_dir(workspace::root().join("node/test/packages"));
    tests.env("PINFOLD_TARBALL", tarball(job));
    tests.env("PINFOLD_NPM_TOOLS", third_party::node_modules("npm-registry", REGISTRY_TOOLS)?);
    tests.args(["--test", "--test-concurrency=1", "--test-reporter=spec"]);
    step::run(tests.args(["local.mjs", "published.mjs"]))
}

fn install(dir: &Path, mut npm: Command, package: &OsStr) -> Result<()> {
    fs::write(dir.join("package.json"), "{\"private\":true,\"type\":\"module\"}\n")?;
    npm.args(["install", "--no-audit", "--no-fund", "--loglevel=error"]);
    trial::install(npm.arg(package))?;
    trial::check_licences(&dir.join("node_modules/pinfold"))
}

fn start(source: &Path) -> Result<Command> {
    let mut command = Command::new("node");
    command.arg(source);
    Ok(command)
}

/// Checks that `npx pinfold` runs the bundled program.
fn test_npx(dir: &Path) -> Result<()> {
    let mut npx = Command::new("npx");
    trial::check_version(npx.current_dir(dir).args(["--no-install", "pinfold", "--version"]))
}

/// Converts the hello example from an ES module to CommonJS and runs it.
fn test_common_js(dir: &Path) -> Result<()> {
    let file = dir.join("hello.cjs");
    fs::write(&file, to_common_js(&fs::read_to_string(dir.join("hello.mjs"))?))?;
    examples::check(start(&file)?.current_dir(dir), "01-hello")
}

/// Converts an ES module to CommonJS. Imports become `require` calls, and the remaining code moves
/// into an async function because CommonJS has no top-level `await`.
fn to_common_js(source: &str) -> String {
    let (imports, rest): (Vec<&str>, Vec<&str>) =
        source.lines().partition(|line| line.starts_with("import "));
    let imports = imports.iter().map(|line| match line.split_once(" from ") {
        Some((names, module)) => {
            let names = names.replacen("import", "const", 1).replace(" as ", ": ");
            format!("{names} = require({});\n", module.trim_end_matches(';'))
        }
        None => format!("{line}\n"),
    });
    let imports: String = imports.collect();
    format!("{imports}(async () => {{\n{}\n}})();\n", rest.join("\n"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::{WINDOWS_ADVICE, platform_manifest, to_common_js};
    use crate::build::target::Target;
    use crate::build::workspace;

    #[test]
    fn a_tarball_names_its_platform_and_has_no_scripts_or_optional_dependencies() {
        let fields = |triple: &str| {
            let target = Target::ALL.into_iter().find(|target| target.triple() == triple).unwrap();
            let manifest = platform_manifest(target).unwrap();
            json!(
                ["os", "cpu", "libc", "scripts", "optionalDependencies"]
                    .map(|field| &manifest[field])
            )
        };
        let alpine = json!([["linux", WINDOWS_ADVICE], ["arm64"], ["musl"], null, null]);
        assert_eq!(fields("aarch64-unknown-linux-musl"), alpine);
        assert_eq!(
            fields("x86_64-apple-darwin"),
            json!([["darwin", WINDOWS_ADVICE], ["x64"], null, null, null])
        );
    }

    /// npm uses the root manifest for a git URL, and `node/package.json` for a local path.
    #[test]
    fn root_manifest_matches_the_package_manifest() {
        let read = |path: &str| std::fs::read_to_string(workspace::root().join(path)).unwrap();
        let nested = read("node/package.json").replace("\": \"./", "\": \"./node/");
        let nested = nested.replace("./node/package.json", "./package.json");
        let [root, nested]: [Value; 2] =
            [read("package.json"), nested].map(|text| serde_json::from_str(&text).unwrap());
        for name in ["main", "types", "exports", "version", "engines", "os", "dependencies"] {
            assert_eq!(root[name], nested[name], "{name}");
        }
        // An installation from git must not ask a registry for the platform packages.
        assert_eq!(root["optionalDependencies"], Value::Null);
    }

    #[test]
    fn converts_an_es_module_to_common_js() {
        let module = "import { Client } from \"pinfold\";\nawait Client.connect(\"\");\n";
        let expected = "const { Client } = require(\"pinfold\");\n\
                      (async () => {\nawait Client.connect(\"\");\n})();\n";
        assert_eq!(to_common_js(module), expected);
    }
}
