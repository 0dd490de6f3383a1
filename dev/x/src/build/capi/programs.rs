//! Compiles and runs the repository's C and C++ programs against an installed library.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fs_err as fs;

use crate::build::workspace;
use crate::files;
use crate::step::{self, Platform};
use crate::test::deadline;

/// Compiler flags for every C and C++ source in this repository. Many callbacks have no use for
/// their `user_data`.
pub(crate) const FLAGS: &[&str] =
    &["-D_GNU_SOURCE", "-g1", "-Wall", "-Wextra", "-Wno-unused-parameter"];

/// Compiler flags that detect use after free, buffer overruns, leaks and undefined behaviour.
const SANITIZERS: &[&str] = &["-fsanitize=address,undefined", "-fno-omit-frame-pointer"];

/// The time in which an empty program must exit under the [`SANITIZERS`].
const PROBE_LIMIT: Duration = Duration::from_secs(30);

/// The tests that use epoll, /proc or mallinfo2.
const PLATFORM_TESTS: &[(&str, Platform)] = &[
    ("callbacks/edge_triggered.c", Platform::Linux),
    ("process/resources.c", Platform::Glibc),
    ("session/signals.c", Platform::Linux),
];

/// How a program is linked to the library.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Linkage {
    Shared,
    /// Links `libpinfold.a` statically and the system libraries dynamically.
    Static,
}

/// A C or C++ program that runs as a test.
pub(super) struct Test {
    source: PathBuf,
    linkage: Linkage,
    flags: &'static [&'static str],
}

impl Test {
    /// Returns the test's name, such as `recipes/locks.c`.
    pub(super) fn name(&self) -> String {
        let dir = self.source.ancestors().nth(2).expect("the source is inside the repository");
        let name = self.source.strip_prefix(dir).unwrap_or(&self.source).display();
        format!("{name}{}", if self.linkage == Linkage::Static { " (static)" } else { "" })
    }

    /// Compiles and runs the program. If the program is an example, its output must match its
    /// `expected.txt`.
    pub(super) fn run(&self, prefix: &Path) -> Result<()> {
        let program = compile(prefix, &self.source, self.linkage, self.flags)?;
        let mut program = Command::new(program);
        let expected = self.source.with_file_name("expected.txt");
        if expected.is_file() {
            return step::expect_output(&mut program, &expected);
        }
        step::output(program.env("PINFOLD_PROGRAM", workspace::server_binary()?)).map(drop)
    }
}

/// Returns the C and C++ tests.
///
/// These are the programs in `bindings/c/tests` and the C++ examples. The list also contains
/// `hello.c` once for each kind of linkage.
pub(super) fn tests() -> Result<Vec<Test>> {
    let root = workspace::root();
    let dir = root.join("bindings/c/tests");
    let examples = root.join("examples");
    let sanitizers = if has_sanitizers()? { SANITIZERS } else { &[] };
    let mut tests = Vec::new();
    let mut add = |dir: PathBuf, suffix, flags| {
        let test = |source| Test { source, linkage: Linkage::Shared, flags };
        files::list(&dir, suffix).map(|sources| tests.extend(sources.into_iter().map(test)))
    };
    for name in ["app", "callbacks", "recipes", "session"] {
        add(dir.join(name), ".c", sanitizers)?;
    }
    // These tests run without sanitizers. The sanitizers' own threads, locks and memory would
    // affect the results.
    add(dir.join("process"), ".c", &[])?;
    if !step::skip_without(&["c++"], "the C++ programs") {
        // Each C++ program takes a minute to compile, so we build them as C++17 only. The header
        // check covers C++20.
        add(dir.join("cpp"), ".cpp", sanitizers)?;
        let is_example = |dir: &PathBuf| dir.join("expected.txt").is_file();
        for example in files::list(&examples, "")?.into_iter().filter(is_example) {
            add(example, ".cpp", &[])?;
        }
    }
    for &(name, platform) in PLATFORM_TESTS {
        if step::omit_unless(platform, name) {
            tests.retain(|test| !test.source.ends_with(name));
        }
    }
    for linkage in [Linkage::Shared, Linkage::Static] {
        let source = examples.join("01-hello/hello.c");
        tests.push(Test { source, linkage, flags: &[] });
    }
    Ok(tests)
}

/// Returns the C tests and examples that must compile on macOS, relative to the repository's root.
pub(crate) fn sources_for_macos() -> Result<Vec<PathBuf>> {
    let needs_linux = |file: &Path| PLATFORM_TESTS.iter().any(|(name, _)| file.ends_with(name));

    let mut sources = workspace::files()?;
    sources.retain(|file| file.extension().is_some_and(|extension| extension == "c"));
    sources.retain(|file| file.starts_with("bindings/c/tests") || file.starts_with("examples"));
    // The counterpart of the migration example needs the headers of Apache ZooKeeper.
    sources.retain(|file| !needs_linux(file) && !file.ends_with("libzookeeper_theirs.c"));
    Ok(sources)
}

/// Runs the long versions of the resource leak and cancellation tests.
pub(super) fn soak(prefix: &Path) -> Result<()> {
    for name in ["resources.c", "cancelled.c"] {
        let source = Path::new("bindings/c/tests/process").join(name);
        let program = compile(prefix, &source, Linkage::Shared, &[])?;
        step::run(Command::new(program).arg("long"))?;
    }
    Ok(())
}

/// Compiles `source` and returns the program's path.
///
/// Skips the compiler if the program is newer than the source, the headers and any static library.
pub(super) fn compile(
    prefix: &Path,
    source: &Path,
    linkage: Linkage,
    flags: &[&str],
) -> Result<PathBuf> {
    let is_static = linkage == Linkage::Static;
    let source = workspace::root().join(source);
    let name = source.strip_prefix(workspace::root()).unwrap_or(&source);
    let name = name.to_string_lossy().replace(['/', '.'], "-");
    let output = workspace::debug_dir()?.join("c");
    fs::create_dir_all(&output)?;
    let suffix = if is_static { "-archive" } else { "" };
    let program = output.join(name + suffix + flags.first().unwrap_or(&""));
    let mut inputs = vec![source.clone()];
    inputs.extend(["include/pinfold.h", "include/pinfold.hpp"].map(|header| prefix.join(header)));
    inputs.extend(is_static.then(|| prefix.join("lib/libpinfold.a")));
    // A source may include headers from its own directory and from the parent directory.
    for dir in source.ancestors().skip(1).take(2) {
        inputs.extend([files::list(dir, ".h")?, files::list(dir, ".hpp")?].concat());
    }
    if inputs.iter().all(|input| files::is_newer(&program, input)) {
        return Ok(program);
    }
    let mut compiler = compiler(&source.extension().unwrap_or_default().to_string_lossy());
    compiler.args(FLAGS).args(step::deny_warnings()).args(flags);
    compiler.arg("-o").arg(&program).arg(&source);
    compiler.args(package_flags(prefix, is_static)?).arg("-lpthread");
    step::output(compiler.arg(format!("-Wl,-rpath,{}", prefix.join("lib").display())))?;
    Ok(program)
}

/// Returns the compiler and linker flags for the library, from pkg-config if it is installed.
pub(crate) fn package_flags(prefix: &Path, is_static: bool) -> Result<Vec<String>> {
    let path = |relative: &str| prefix.join(relative).display().to_string();
    let mut flags = if step::is_on_path("pkg-config") {
        let mut config = Command::new("pkg-config");
        config.env("PKG_CONFIG_PATH", path("lib/pkgconfig")).args(is_static.then_some("--static"));
        // pkg-config escapes each byte of a path that is special to a shell or is not ASCII.
        let output = config.args(["--cflags", "--libs", "pinfold"]).output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let words = shlex::bytes::split(&output.stdout).context("invalid output of pkg-config")?;
        words.into_iter().map(String::from_utf8).collect::<Result<Vec<_>, _>>()?
    } else {
        let flags = ["-I", &path("include"), "-L", &path("lib"), "-lpinfold", "-ldl", "-lm"];
        flags.map(str::to_owned).into()
    };
    if is_static && let Some(library) = flags.iter_mut().find(|flag| *flag == "-lpinfold") {
        *library = path("lib/libpinfold.a");
    }
    Ok(flags)
}

/// Returns a C++17 compiler command if `extension` is `cpp`, and a C11 compiler command otherwise.
pub(super) fn compiler(extension: &str) -> Command {
    let (variable, default, standard) = match extension {
        "cpp" => ("CXX", "c++", "-std=c++17"),
        _ => ("CC", "cc", "-std=c11"),
    };
    let mut compiler = Command::new(std::env::var(variable).unwrap_or_else(|_| default.into()));
    compiler.arg(standard);
    compiler
}

/// Returns `true` if a program can be built and run with the sanitizers.
fn has_sanitizers() -> Result<bool> {
    const CHECK: &str = "the C programs under AddressSanitizer";
    if step::omit_unless(Platform::NotMusl, CHECK) {
        return Ok(false);
    }

    // The runtime may be packaged separately from the compiler.
    let dir = tempfile::tempdir()?;
    fs::write(dir.path().join("empty.c"), "int main(void) { return 0; }\n")?;
    if step::output(compiler("c").current_dir(&dir).arg("empty.c").args(SANITIZERS)).is_err() {
        step::skip(CHECK, "the compiler lacks libasan or libubsan");
        return Ok(false);
    }

    // If Xcode is older than macOS, the program can spin before `main` (llvm/llvm-project#200447).
    if deadline::run(&mut Command::new(dir.path().join("a.out")), PROBE_LIMIT).is_err() {
        step::skip(CHECK, "an empty program fails or hangs with it; update the compiler");
        return Ok(false);
    }
    Ok(true)
}
