//! The entry point of `cargo x`. It reports missing tools, and then builds and starts `dev/x`.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

use pinfold_prerequisites::{PYTHON_VENV, cargo, check, is_ci, root};

const NODE: &[&str] = &["node", "npm"];

/// The programs that the Rust tests start. The tests of terminals run only with glibc, and the tar
/// of macOS and Alpine needs no xz.
const RUST_TESTS: &[&str] =
    if cfg!(target_env = "gnu") { &["bash", "ps", "script", "xz"] } else { &["bash", "ps"] };

/// Returns the tools that a command requires, and those without which it skips some checks.
fn tools(words: &[&str]) -> (Vec<&'static str>, Vec<&'static str>) {
    let has = |word| words.contains(&word);
    let (mut required, mut optional) = (Vec::new(), Vec::new());
    match words {
        _ if has("--help") || has("-h") => {}
        ["demo", ..] => required.extend([&["python3"], NODE].concat()),
        ["test"] | ["test", "--extended" | "--all"] => {
            required.extend([&["clippy"], RUST_TESTS].concat());
            optional.extend([&[PYTHON_VENV, "c++", "cmake", "make"], NODE].concat());
            if words.len() > 1 {
                required.extend(["git", "rustfmt"]);
                optional.extend(["clang++", "ip", "java", "micromamba", "mvn"]);
            }
        }
        ["test", ..] if has("rust") => required.extend(RUST_TESTS),
        ["build" | "node" | "packages", rest @ ..] => {
            let is_all = words[0] == "packages" && rest.iter().all(|word| word.starts_with('-'));
            if is_all || has("python") {
                required.push(PYTHON_VENV);
            }
            if is_all || has("node") {
                required.extend(NODE);
            }
        }
        _ => {}
    }
    (required, optional)
}

fn main() -> std::io::Result<ExitCode> {
    let arguments: Vec<_> = std::env::args_os().skip(1).collect();
    let words = arguments.iter().filter_map(|word| word.to_str()).take_while(|word| *word != "--");
    let (required, optional) = tools(&Vec::from_iter(words));
    let mut can_run = true;
    for name in required.iter().chain(&optional) {
        let Err(problem) = check(name) else { continue };
        if required.contains(name) || is_ci() {
            eprintln!("error: {problem}");
            can_run = false;
        } else {
            eprintln!("warning: some tests will be skipped: {problem}");
        }
    }
    if !can_run {
        return Ok(ExitCode::FAILURE);
    }

    // Selecting the workspace enables the features of all members, so later builds can reuse every
    // dependency of `dev/x`. `cargo run` could select only one package.
    let mut build = cargo();
    build.args(["build", "--workspace", "--bin", "xtask", "--manifest-path"]);
    build.arg(root().join("Cargo.toml"));
    // rustc builds shared libraries for musl only with this flag.
    let flags = (cfg!(target_env = "musl") && std::env::var_os("CARGO_BUILD_RUSTFLAGS").is_none())
        .then_some(("CARGO_BUILD_RUSTFLAGS", "-Ctarget-feature=-crt-static"));
    if build.envs(flags).status()?.success() {
        let xtask = std::env::current_exe()?.with_file_name("xtask");
        return Err(Command::new(xtask).args(arguments).envs(flags).exec());
    }
    Ok(ExitCode::FAILURE)
}
