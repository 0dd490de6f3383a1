//! Tests the Kotlin package in the Spring Boot application of kotlin/spring-boot.
//!
//! Each release of Spring Boot replaces the package's Kotlin libraries with its own, and compiles
//! the application with its own Kotlin compiler.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use fs_err as fs;
use pinfold_process::ServerProcess;
use rustix::process::Signal;

use super::{Job, VERSION};
use crate::build::{cache, kotlin, maven, workspace};
use crate::{files, step};

/// The tested releases of Spring Boot, oldest first.
pub(super) const RELEASES: [&str; 2] = ["3.5.16", "4.0.11"];

/// How long the application may take to exit after SIGTERM.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn test(job: &Job) -> Result<()> {
    if step::skip_without(kotlin::TOOLS, "the tests with Spring Boot") {
        return Ok(());
    }
    // The Kotlin tests can run at the same time, so we share no directory with their build.
    let repository = cache::dir()?.join("maven-spring-boot");
    kotlin::install(&job.dir("spring-boot/package")?, &repository)?;

    step::combine(RELEASES.map(|release| {
        let dir = job.dir(&format!("spring-boot/{release}"))?;
        let result = build(release, &dir, &repository).and_then(|jar| exercise(&jar, &dir));
        result.with_context(|| format!("Spring Boot {release}"))
    }))
}

/// Builds the application in `dir`, and returns its executable jar.
fn build(release: &str, dir: &Path, repository: &Path) -> Result<PathBuf> {
    let sources = workspace::root().join("kotlin/spring-boot");
    let pom = fs::read_to_string(sources.join("pom.xml.in"))?;
    let pom = pom.replace("SPRING_BOOT_VERSION", release).replace("PINFOLD_VERSION", VERSION);
    fs::write(dir.join("pom.xml"), pom)?;
    files::copy(&sources.join("Application.kt"), &dir.join("src/Application.kt"))?;

    step::output(maven::batch(dir, repository).arg("package"))?;
    Ok(dir.join("target/application.jar"))
}

/// Cancels one job of the application, and sends SIGTERM while it runs another.
fn exercise(jar: &Path, dir: &Path) -> Result<()> {
    let program = workspace::server_binary()?;
    let server = ServerProcess::pinfold(&program, &dir.join("data"), 0)?;
    let hosts = server.address();
    let pinfold = |arguments: &[&str]| {
        step::output(Command::new(&program).args(arguments).args(["--hosts", hosts]))
    };
    let submit = |payload| pinfold(&["queue", "submit", "/jobs", payload]);
    let start = || {
        let mut java = pinfold_process::java();
        java.arg("-jar").arg(jar).arg(format!("--hosts={hosts}"));
        ServerProcess::spawn(&mut java, hosts, &dir.join("application.log"))
    };

    let mut application = start()?;
    wait_for(&mut application, "started the leader's work")?;
    let first = submit("first")?;
    wait_for(&mut application, "started the first job")?;
    pinfold(&["queue", "cancel", "/jobs", first.trim()])?;
    wait_for(&mut application, "cancelled the first job")?;

    submit("second")?;
    wait_for(&mut application, "started the second job")?;
    terminate(&mut application)?;
    wait_for(&mut application, "cancelled the second job")?;
    wait_for(&mut application, "cancelled the leader's work")?;
    for path in ["/leader", "/lock"] {
        let holders = pinfold(&["ls", path])?;
        ensure!(holders.trim().is_empty(), "{path} is still held after SIGTERM: {holders}");
    }

    let assigned = pinfold(&["ls", "/jobs/assign"])?;
    ensure!(assigned.trim().is_empty(), "the shutdown has not returned the job: {assigned}");
    let mut successor = start()?;
    wait_for(&mut successor, "started the second job")?;
    terminate(&mut successor)
}

fn wait_for(application: &mut ServerProcess, line: &str) -> Result<()> {
    let result = application.wait_until(|application| application.log().contains(line));
    result.with_context(|| format!("the application did not print {line:?}"))
}

/// Sends SIGTERM, and waits until the application has exited.
fn terminate(application: &mut ServerProcess) -> Result<()> {
    application.signal(Signal::TERM)?;
    let deadline = Instant::now() + EXIT_TIMEOUT;
    while application.try_wait()?.is_none() {
        ensure!(Instant::now() < deadline, "no exit after SIGTERM:\n{}", application.log());
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}
