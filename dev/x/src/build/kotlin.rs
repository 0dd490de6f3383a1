//! `cargo x build kotlin`: builds and tests the Kotlin package, a jar with the native library.
//!
//! Maven deploys the jar to a repository under `target/kotlin`, from which Maven and Gradle
//! projects can use it like a published artifact. Maven's own downloads go to the cache.

use std::env::consts::{ARCH, DLL_PREFIX, DLL_SUFFIX, OS};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::OnceLock;

use anyhow::{Result, ensure};
use fs_err as fs;

use crate::build::installation::Installation;
use crate::build::languages::Program;
use crate::build::{cache, maven, release, workspace, zookeeper};
use crate::files;
use crate::step::{self, Steps};

/// The programs that are needed to build the Kotlin package.
pub(crate) const TOOLS: &[&str] = &["javac", "mvn"];

/// The version of `uniffi-bindgen`. It must match the version of `uniffi` in Cargo.lock.
const UNIFFI_VERSION: &str = "0.32.2";

/// The releases of the JVM and of the Kotlin libraries on which the tests run.
pub(crate) struct Runtime {
    /// The JDK for `--long`. Other runs use the one on the `PATH`.
    pub(crate) jdk: &'static str,
    pub(crate) stdlib: &'static str,
    pub(crate) coroutines: &'static str,
}

/// The oldest supported releases. They are not taken from pom.xml, so that the tests fail if it
/// compiles the package against newer libraries.
pub(crate) const OLDEST: Runtime =
    Runtime { jdk: "11.0.30", stdlib: "1.9.25", coroutines: "1.8.1" };
const NEWEST: Runtime = Runtime { jdk: "25.0.2", stdlib: "2.4.21", coroutines: "1.11.0" };

/// The file in the build directory that holds the hash of the compiled sources.
const STAMP: &str = "compiled";
/// The file in the build directory that lists the jars of the dependencies.
const CLASSPATH: &str = "classpath";

/// Build the Kotlin package into a local Maven repository and print its path
#[derive(clap::Args)]
pub(crate) struct Args {
    /// Run the JUnit tests against Pinfold and Apache ZooKeeper, then run an example with the jar
    #[arg(long)]
    test: bool,
    /// Run only the tests that match this pattern (CLASS or CLASS#METHOD), and build no jar
    #[arg(long, value_name = "FILTER", requires = "test")]
    only: Option<String>,
    /// Repeat the tests on the oldest JDK and libraries, and on the newest; needs micromamba
    #[arg(long, requires = "test", conflicts_with = "only")]
    long: bool,
    /// Build the native library with optimisations
    #[arg(long)]
    release: bool,
    /// Regenerate ffi.kt, which is required after the native library's interface has changed
    #[arg(long)]
    interface: bool,
}

pub(crate) fn run(args: Args) -> Result<()> {
    if step::skip_without(TOOLS, "the Kotlin package") {
        return Ok(());
    }
    let tests_jar = args.test && args.only.is_none();
    let runtimes: &[Runtime] = if args.long { &[OLDEST, NEWEST] } else { &[] };
    let optional_steps = usize::from(args.interface) + runtimes.len() + usize::from(tests_jar);
    let mut steps = Steps::new(2 + optional_steps);
    steps.next("building the native library");
    let library = build_library(args.release)?.join(library_name());
    if args.interface {
        steps.next("regenerating ffi.kt");
        generate_interface(&library)?;
    }
    steps.next("running Maven");
    stage_library(&library, &build_dir()?)?;
    run_maven(&args)?;
    for runtime in runtimes {
        steps.next(format!("testing on JDK {} and Kotlin {}", runtime.jdk, runtime.stdlib));
        test_on(runtime)?;
    }
    if tests_jar {
        steps.next("running an example with the deployed jar");
        return test_deployed_jar();
    }
    println!("{}", repository()?.display());
    Ok(())
}

/// Returns the program whose `main` function is in `source`. If the package or the examples have
/// changed, this function compiles them first.
pub fn program(source: &Path) -> Result<Program> {
    let library_dir = build_library(false)?;
    let dir = build_dir()?;
    if !files::has_text(&dir.join(STAMP), &hash_sources()?) {
        eprintln!("compiling the Kotlin package and the examples");
        compile(maven()?.arg("test-compile"))?;
    }
    let examples = if release::contains(source) { compile_released()? } else { dir.clone() };
    let jars = fs::read_to_string(dir.join(CLASSPATH))?;
    let (dir, examples) = (dir.display(), examples.display());
    let command = vec![
        "java".to_owned(),
        format!("-Djna.library.path={}", library_dir.display()),
        "-cp".to_owned(),
        format!("{dir}/classes:{examples}/test-classes:{}", jars.trim()),
        main_class(source),
    ];
    Ok(Program { language: "kotlin", command })
}

/// Compiles the last release's examples against the current classes, and returns the build
/// directory. Only the first call in a process runs Maven.
fn compile_released() -> Result<PathBuf> {
    static COMPILED: OnceLock<Result<PathBuf>> = OnceLock::new();
    step::once(&COMPILED, || {
        // pom.xml compiles the examples beside its directory. This copy has no other sources.
        let project = release::examples()?.with_file_name("kotlin");
        files::remove_dir(&project)?;
        files::copy(&workspace::root().join("kotlin/pom.xml"), &project.join("pom.xml"))?;
        let dir = project.join("target");
        files::symlink(&build_dir()?.join("classes"), &dir.join("classes"))?;

        let mut maven = maven::batch(&project, &cache::dir()?.join("maven"));
        maven.arg(format!("-Dbuild.folder={}", dir.display()));
        step::output(maven.args(["--activate-profiles", "oldest", "test-compile"]))?;
        Ok(dir)
    })
}

/// Builds the jar in `dir`, and installs it in the local Maven repository `repository`.
pub(crate) fn install(dir: &Path, repository: &Path) -> Result<()> {
    stage_library(&build_library(false)?.join(library_name()), dir)?;
    let mut command = maven::batch(&workspace::root().join("kotlin"), repository);
    command.arg(format!("-Dbuild.folder={}", dir.display()));
    step::output(command.args(["-Dmaven.test.skip", "install"])).map(drop)
}

/// Runs a Maven command that compiles the package and the examples, and returns its output.
/// [`program`] can then use the classes without compiling them again.
fn compile(maven: &mut Command) -> Result<String> {
    let (dir, hash) = (build_dir()?, hash_sources()?);
    let classpath = format!("-Dmdep.outputFile={}", dir.join(CLASSPATH).display());
    let output = step::output(maven.arg("dependency:build-classpath").arg(classpath))?;
    fs::write(dir.join(STAMP), hash)?;
    Ok(output)
}

/// Returns the name of the class that holds the top-level functions of a Kotlin file.
fn main_class(source: &Path) -> String {
    format!("{}Kt", source.file_stem().unwrap_or_default().to_string_lossy())
}

/// Returns a hash of pom.xml and of all Kotlin sources.
fn hash_sources() -> Result<String> {
    let mut hasher = DefaultHasher::new();
    for file in workspace::files()? {
        if file.extension() == Some("kt".as_ref()) || file.ends_with("kotlin/pom.xml") {
            (&file, fs::read(workspace::root().join(&file))?).hash(&mut hasher);
        }
    }
    Ok(format!("{:016x}", hasher.finish()))
}

fn build_dir() -> Result<PathBuf> {
    Ok(workspace::target_dir()?.join("kotlin"))
}

/// Returns the directory of the Maven repository that the jar is deployed to.
pub(crate) fn repository() -> Result<PathBuf> {
    Ok(build_dir()?.join("repository"))
}

fn library_name() -> String {
    format!("{DLL_PREFIX}pinfold_uniffi{DLL_SUFFIX}")
}

/// Builds the native library and returns the directory that contains it.
fn build_library(release: bool) -> Result<PathBuf> {
    let package = "pinfold-uniffi";
    if release { workspace::release_packages(&[package]) } else { workspace::library(package) }
}

/// Regenerates ffi.kt, the Kotlin code that calls the native library.
fn generate_interface(library: &Path) -> Result<()> {
    let install = ["uniffi", "--bin", "uniffi-bindgen", "--features", "cli", "--debug"];
    let mut generate = Command::new(cache::cargo_tool("uniffi-bindgen", UNIFFI_VERSION, &install)?);
    generate.current_dir(workspace::root()).args(["generate", "--language", "kotlin"]);
    step::run(generate.args(["--no-format", "--out-dir", "kotlin/src/main/kotlin"]).arg(library))?;
    // Replace UniFFI's header with ours, and drop a note that is meant for UniFFI's developers.
    let file = workspace::root().join("kotlin/src/main/kotlin/pinfold/internal/ffi/ffi.kt");
    let text = reuse_call_status(&fs::read_to_string(&file)?)?;
    let lines = text.lines().skip_while(|line| line.starts_with("//"));
    let lines = lines.filter(|line| !line.contains("we should log a warning"));
    let header = "// Generated by UniFFI for `cargo x kotlin --interface`. Do not edit.\n";
    Ok(fs::write(&file, lines.fold(header.to_owned(), |out, line| out + line.trim_end() + "\n"))?)
}

/// Makes the generated calls use `CallStatus.kt`, instead of a new JNA structure each.
fn reuse_call_status(text: &str) -> Result<String> {
    const GENERATED: &str = "    var status = UniffiRustCallStatus()
    val return_value = callback(status)
    uniffiCheckCallStatus(errorHandler, status)
";
    const REUSING: &str = "    val status = CallStatus.current()
    val return_value = callback(status)
    if (CallStatus.hasFailed(status)) uniffiCheckCallStatus(errorHandler, status)
";
    ensure!(text.contains(GENERATED), "UniFFI no longer generates this code:\n{GENERATED}");
    Ok(text.replace(GENERATED, REUSING))
}

/// Returns a Maven command that runs in `kotlin/` and keeps its downloads in the cache.
fn maven() -> Result<Command> {
    let mut command = maven::batch(&workspace::root().join("kotlin"), &cache::dir()?.join("maven"));
    // Surefire passes this property to the JVM that runs the tests.
    command.arg(format!("-DargLine={}", pinfold_process::SHORT_LIVED_JVM.join(" ")));
    command.arg(format!("-Dbuild.folder={}", build_dir()?.display()));
    Ok(command)
}

/// Compiles the package with Maven. `args` determines whether Maven also runs the tests and deploys
/// the jar.
fn run_maven(args: &Args) -> Result<()> {
    let mut command = maven()?;
    let needs_zookeeper =
        args.test && !step::skip_without(maven::TOOLS, "the Kotlin tests on Apache ZooKeeper");
    let zookeeper = needs_zookeeper.then(zookeeper::start).transpose()?;
    if let Some(zookeeper) = &zookeeper {
        command.arg(format!("-Dpinfold.zookeeper={}", zookeeper.server.address()));
    }
    if args.test {
        use_libraries(&mut command, &OLDEST)?;
    }
    match &args.only {
        Some(pattern) => command.arg(format!("-Dtest=*{pattern}*")).arg("test"),
        None => command.args((!args.test).then_some("-DskipTests")).arg("deploy"),
    };
    command.arg(format!("-DaltDeploymentRepository=built::file://{}", repository()?.display()));
    let output = compile(&mut command)?;
    if args.test {
        report_tests(&output);
    }
    Ok(())
}

/// Runs the compiled tests again on `runtime`, without Apache ZooKeeper.
fn test_on(runtime: &Runtime) -> Result<()> {
    let package = format!("openjdk={}", runtime.jdk);
    let jdk = Installation::conda_forge(&format!("jdk-{}", runtime.jdk), &package)?;
    let mut command = maven()?;
    command.arg(format!("-Djvm={}", jdk.programs.join("java").display()));
    use_libraries(&mut command, runtime)?;
    report_tests(&step::output(command.arg("surefire:test"))?);
    Ok(())
}

/// Makes a Maven command run the tests on the libraries of `runtime`. The compiler still uses those
/// of pom.xml, as it does for a program whose framework replaces the libraries.
fn use_libraries(command: &mut Command, runtime: &Runtime) -> Result<()> {
    let libraries = [
        ("org.jetbrains.kotlin", "kotlin-stdlib", runtime.stdlib),
        ("org.jetbrains.kotlinx", "kotlinx-coroutines-core-jvm", runtime.coroutines),
    ];
    let replaced = libraries.map(|(group, artifact, _)| format!("{group}:{artifact}"));
    command.arg(format!("-Dmaven.test.dependency.excludes={}", replaced.join(",")));

    let dir = maven::jars(&format!("kotlin-{}", runtime.stdlib), &libraries)?;
    let jars: Vec<_> =
        files::list(&dir, ".jar")?.iter().map(|jar| jar.display().to_string()).collect();
    command.arg(format!("-Dmaven.test.additionalClasspath={}", jars.join(",")));
    Ok(())
}

/// Prints and counts the number of tests in Maven's `output`.
fn report_tests(output: &str) {
    let passed = parse_test_count(output);
    println!("kotlin: {passed} tests passed");
    step::count(passed, 0);
}

/// Parses the total from Surefire's last summary line, such as `Tests run: 12, Failures: 0`.
fn parse_test_count(output: &str) -> usize {
    let last = output.rsplit_once("Tests run: ");
    last.and_then(|(_, rest)| rest.split(',').next()?.parse().ok()).unwrap_or(0)
}

/// Copies the native library into the build directory `dir`, to where JNA expects it inside the
/// jar. On Linux, the copy has no debug information.
fn stage_library(library: &Path, dir: &Path) -> Result<()> {
    let os = if cfg!(target_os = "macos") { "darwin" } else { OS };
    let platform = format!("{os}-{}", ARCH.replace('_', "-"));
    let staged = dir.join("native").join(platform).join(library_name());
    if files::is_newer(&staged, library) {
        return Ok(());
    }
    if !cfg!(target_os = "linux") {
        return files::copy(library, &staged);
    }
    let mut strip = Command::new("strip");
    strip.args(["--strip-debug", "-o"]);
    files::replace(&staged, |path| step::run(strip.arg(path).arg(library)))
}

/// Creates a Maven project that depends on the deployed jar, and runs the hello example with it.
fn test_deployed_jar() -> Result<()> {
    let project = tempfile::tempdir()?;
    let repositories = format!(
        "<repositories><repository><id>built</id><url>file://{}</url></repository></repositories>",
        repository()?.display(),
    );
    let pom = maven::pom(&[("pinfold", "pinfold", env!("CARGO_PKG_VERSION"))], &repositories);
    fs::write(project.path().join("pom.xml"), pom)?;
    // Remove the package from Maven's cache. Otherwise, Maven would reuse an earlier build with the
    // same version number.
    files::remove_dir(&cache::dir()?.join("maven/pinfold"))?;
    let jars = project.path().join("classpath");
    let mut resolve = maven()?;
    resolve.current_dir(&project).arg("dependency:build-classpath");
    step::output(resolve.arg(format!("-Dmdep.outputFile={}", jars.display())))?;
    let jars = fs::read_to_string(&jars)?;
    let classpath = format!("{}/test-classes:{}", build_dir()?.display(), jars.trim());
    let mut java = pinfold_process::java();
    java.current_dir(&project).args(["-cp", &classpath, "HelloKt"]);
    step::expect_output(&mut java, &workspace::root().join("examples/01-hello/expected.txt"))?;
    step::count(1, 0);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn test_count_comes_from_the_last_summary() {
        let log = "[INFO] Tests run: 2, Failures: 0 -- in A\n[INFO] Tests run: 12, Failures: 0\n";
        assert_eq!((parse_test_count(log), parse_test_count("")), (12, 0));
    }

    #[test]
    fn main_class_is_named_after_the_file() {
        assert_eq!(main_class(Path::new("examples/01-hello/Hello.kt")), "HelloKt");
    }
}
