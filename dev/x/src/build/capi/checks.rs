//! Checks that the installed C library works with linkers, compilers and CMake.

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};
use fs_err as fs;

use crate::build::binary::Binary;
use crate::build::target::{OperatingSystem, Target};
use crate::build::workspace;
use crate::step;

const CMAKE_TOOLS: &[&str] = &["cmake", "make", "c++"];

/// The compilers and standards that each header supports.
const STANDARDS: [(&str, &str, &str); 5] = [
    ("cc", "-std=c99", "pinfold.h"),
    ("cc", "-std=c11", "pinfold.h"),
    ("c++", "-std=c++11", "pinfold.h"),
    ("c++", "-std=c++17", "pinfold.hpp"),
    ("c++", "-std=c++20", "pinfold.hpp"),
];

/// The example that the CMake project builds.
const HELLO: &str = "examples/01-hello";

/// Checks that the shared library exports exactly the symbols in `include/pinfold.symbols`.
pub(super) fn symbols(prefix: &Path) -> Result<()> {
    let exported =
        Binary::read(&prefix.join("lib").join(super::shared_name(Target::HOST)))?.exports;
    let listed = super::symbols()?;
    let different: Vec<_> = exported.symmetric_difference(&listed).collect();
    ensure!(different.is_empty(), "the library and pinfold.symbols disagree on {different:?}");
    Ok(())
}

/// Checks that a header compiles on its own, without warnings, in every supported standard.
pub(super) fn header(prefix: &Path, header: &str) -> Result<()> {
    let dir = tempfile::tempdir()?;
    let standards = STANDARDS.into_iter().filter(|(.., name)| *name == header);
    for (compiler, standard, _) in standards {
        if step::skip_without(&[compiler], format!("{header} with {standard}")) {
            continue;
        }
        let source = dir.path().join(if compiler == "cc" { "header.c" } else { "header.cc" });
        let text = format!("#include <{header}>\nint main(void) {{ return PINFOLD_OK; }}\n");
        fs::write(&source, text)?;
        let mut command = Command::new(compiler);
        command.args([standard, "-pedantic", "-Wall", "-Wextra", "-fsyntax-only"]);
        command.args(step::deny_warnings());
        command.arg("-I").arg(prefix.join("include")).arg(&source);
        if header.ends_with("hpp") {
            step::output(command.args(["-Wconversion", "-Wsign-conversion", "-Wshadow"]))?;
            command.arg("-fno-exceptions");
        }
        step::output(&mut command)?;
    }
    Ok(())
}

/// Checks that every member of the C++ wrapper compiles, with the default compiler and with clang.
///
/// A compiler checks little of a template that is never instantiated. `members.cpp` calls the
/// member templates, and this function appends an explicit instantiation of each class.
pub(super) fn members(prefix: &Path) -> Result<()> {
    let header = fs::read_to_string(prefix.join("include/pinfold.hpp"))?;
    let mut text = fs::read_to_string(workspace::root().join("bindings/c/tests/members.cpp"))?;
    text.push_str("namespace pinfold::detail {\n");
    let instantiations: Vec<String> = header.lines().flat_map(instantiations).collect();
    ensure!(instantiations.len() > 100, "found too few classes in pinfold.hpp");
    instantiations.iter().for_each(|class| text.extend(["template class ", class, ";\n"]));
    let dir = tempfile::tempdir()?;
    let source = dir.path().join("members.cpp");
    fs::write(&source, text + "}\n")?;
    for compiler in ["c++", "clang++"] {
        if step::skip_without(&[compiler], format!("the members of pinfold.hpp with {compiler}")) {
            continue;
        }
        let mut command = Command::new(compiler);
        command.args(["-std=c++17", "-pedantic", "-Wall", "-Wextra", "-fsyntax-only"]);
        command.args(step::deny_warnings());
        command.args(["-Wconversion", "-Wsign-conversion", "-Wshadow"]);
        step::output(command.arg("-I").arg(prefix.join("include")).arg(&source))?;
    }
    Ok(())
}

/// Returns the instantiations of the class template that `line` of the C++ wrapper declares, in
/// each call mode.
fn instantiations(line: &str) -> Vec<String> {
    let blocking = |class: &str| ["Throwing", "Returning"].map(|mode| class.replace("Mode", mode));
    let words: Vec<&str> = line.split(' ').collect();
    match words[..] {
        ["class", name, ":", "public", ..] if name.ends_with("Calls") => {
            let base = line.split_once("public ").map_or("", |(_, base)| base);
            let classes = [&format!("{name}<Mode>"), &format!("{name}<Async<Mode, Ignore>>")];
            [classes[0], classes[1], base.trim_end_matches(" {")].map(blocking).concat()
        }
        ["class", name, ..] if name.starts_with("Basic") => {
            blocking(&format!("{name}<Mode>")).into()
        }
        ["using", _, "=", class, ..] if class.starts_with("Owned<") => {
            blocking(words[3..].join(" ").trim_end_matches(';')).into()
        }
        _ => Vec::new(),
    }
}

/// Builds and runs the C program of a CMake project that uses the package. Then installs it
/// together with the shared library, and runs that copy.
pub(super) fn cmake(prefix: &Path) -> Result<()> {
    if step::skip_without(CMAKE_TOOLS, "the CMake package") {
        return Ok(());
    }
    let dir = tempfile::tempdir()?;
    let (build, bundle) = (dir.path().join("build"), dir.path().join("bundle"));
    configure(prefix, &build)?;
    build_and_run(&build, "shared")?;

    step::output(&mut install(&build, &bundle))?;
    run_hello(&bundle.join("bin/shared"))
}

/// Builds and runs the C++ programs of the CMake project, with the static and the shared library.
pub(super) fn cmake_wrapper(prefix: &Path) -> Result<()> {
    if step::skip_without(CMAKE_TOOLS, "the C++ targets of the CMake package") {
        return Ok(());
    }
    let build = tempfile::tempdir()?;
    configure(prefix, build.path())?;
    ["archive", "wrapper"].into_iter().try_for_each(|target| build_and_run(build.path(), target))
}

/// Checks that CMake installs the library of the macOS package under the name that programs load.
///
/// Nothing is linked, so a text file stands in for the library, and any host can run the check.
pub(super) fn cmake_for_macos() -> Result<()> {
    if step::skip_without(CMAKE_TOOLS, "the CMake package for macOS") {
        return Ok(());
    }
    let target = Target { os: OperatingSystem::MacOs, ..Target::HOST };
    let dir = tempfile::tempdir()?;
    let [prefix, build, bundle] = ["prefix", "build", "bundle"].map(|name| dir.path().join(name));
    super::install_interface(target, &prefix)?;
    fs::write(prefix.join("lib").join(super::versioned_name(target, super::VERSION)), "library")?;

    configure(&prefix, &build)?;
    step::output(install(&build, &bundle).args(["--component", "library"]))?;
    let loaded = bundle.join("lib/libpinfold.0.dylib");
    ensure!(loaded.is_file(), "{} is missing, or is a dangling link", loaded.display());
    Ok(())
}

/// Configures the project in `bindings/c/tests/cmake` with the package at `prefix`.
fn configure(prefix: &Path, build: &Path) -> Result<()> {
    let root = workspace::root();
    let mut cmake = Command::new("cmake");
    cmake.arg("-S").arg(root.join("bindings/c/tests/cmake")).arg("-B").arg(build);
    cmake.arg(format!("-DCMAKE_PREFIX_PATH={}", prefix.display()));
    step::output(cmake.arg(format!("-DSOURCES={}", root.join(HELLO).display()))).map(drop)
}

/// Builds a program of the project that is configured in `build`, and checks its output.
fn build_and_run(build: &Path, target: &str) -> Result<()> {
    step::output(Command::new("cmake").arg("--build").arg(build).args(["--target", target]))?;
    run_hello(&build.join(target))
}

fn run_hello(program: &Path) -> Result<()> {
    let expected = workspace::root().join(HELLO).join("expected.txt");
    step::expect_output(&mut Command::new(program), &expected)
}

/// Returns a command that installs the project in `build` under `destination`.
fn install(build: &Path, destination: &Path) -> Command {
    let mut cmake = Command::new("cmake");
    cmake.arg("--install").arg(build).arg("--prefix").arg(destination);
    cmake
}
