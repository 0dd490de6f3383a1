//! Runs the entry point of `cargo x` on machines that lack some tools.

use std::os::unix::fs::symlink;
use std::process::Command;

/// Runs `cargo x` with a `PATH` that has only `programs`, which succeed without doing anything.
/// Returns whether it started the build, and its messages.
fn run(subcommand: &str, programs: &[&str], is_ci: bool) -> (bool, String) {
    let dir = tempfile::tempdir().unwrap();
    let stub = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/succeed.sh");
    for name in programs {
        symlink(stub, dir.path().join(name)).unwrap();
    }
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold-prerequisites"));
    command.args(subcommand.split(' ')).env("PATH", dir.path()).env("CI", is_ci.to_string());
    let cargo = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/failing-cargo.sh");
    let output = command.env("CARGO", cargo).output().unwrap();
    assert!(!output.status.success());
    let has_built = output.stdout.starts_with(b"build --workspace --bin xtask");
    (has_built, String::from_utf8(output.stderr).unwrap())
}

#[test]
fn demo_stops_before_the_build_and_names_every_missing_tool() {
    let (has_built, messages) = run("demo", &["dnf", "node"], false);
    assert!(!has_built);
    for command in ["`sudo dnf install python3`", "`sudo dnf install nodejs-npm`"] {
        assert!(messages.contains(command), "{messages}");
    }
    assert_eq!(run("demo", &["python3", "node", "npm"], false), (true, String::new()));
}

#[test]
fn optional_tool_stops_the_tests_only_in_ci() {
    for is_ci in [false, true] {
        let programs = ["apt-get", "clippy-driver", "rustfmt", "bash", "ps", "script", "xz"];
        let (has_built, messages) = run("test", &programs, is_ci);
        assert_eq!(has_built, !is_ci);
        assert!(messages.contains("`sudo apt-get install python3-venv`"), "{messages}");
    }
}

#[test]
fn only_the_extended_tests_need_java() {
    let programs = "bash c++ clippy-driver cmake make node npm ps python3 script xz";
    let programs = Vec::from_iter(programs.split(' '));
    assert_eq!(run("test", &programs, true), (true, String::new()));
    let (_, messages) = run("test --extended", &programs, true);
    assert!(messages.contains("java is missing"), "{messages}");
}
