//! Tests that the program for a target shares its data and its peers with this machine's program.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use fs_err as fs;
use pinfold_process::{ServerProcess, free_port};

use super::{Job, archive, program};
use crate::build::target::Target;
use crate::build::workspace;
use crate::step;

/// The number of znodes that [`write`] creates.
const ZNODES: usize = 20;

/// Makes the servers write snapshots and compare their digests after few records.
const SETTINGS: &str = "snapCount=10\npinfold.digestEvery=5\n4lw.commands.whitelist=*,hand\n\
    clientPortAddress=127.0.0.1\nadmin.enableServer=false\n";

/// Returns this machine's program and the target's. This machine's program comes from its archive
/// if the output directory has one, and from the development build otherwise.
fn programs(job: &Job) -> Result<[PathBuf; 2]> {
    let local = if archive::file(job, &program::name(Target::HOST)).is_file() {
        program::unpack(job, Target::HOST)?
    } else {
        workspace::server_binary()?
    };
    Ok([local, job.launcher(&program::unpack(job, job.target)?)?])
}

/// Runs the two programs in turn on one data directory. Each must find the digest that the other
/// had when it was killed.
pub(super) fn test_data_directory(job: &Job) -> Result<()> {
    let [local, foreign] = programs(job)?;
    let dir = job.dir("moved")?;
    let mut previous = None;
    for (round, program) in [&local, &foreign, &local].into_iter().enumerate() {
        let mut server = spawn(program, &dir, "")?;
        server.wait_until(is_serving)?;
        let found = digest(&server)?;
        if let Some(previous) = &previous {
            ensure!(found == *previous, "{program:?} loaded the digest {found}, not {previous}");
        }
        write(&local, &server, &format!("/round-{round}"))?;
        let written = digest(&server)?;
        ensure!(written != found, "the digest is still {found} after {ZNODES} writes");
        previous = Some(written);
    }
    for program in [&local, &foreign] {
        for files in ["log", "snapshot"] {
            step::output(Command::new(program).args([files, "verify"]).arg(dir.join("data")))?;
        }
    }
    Ok(())
}

/// Runs an ensemble of one server for the target and two for this machine, and writes through each.
/// It then kills one of the two, so that every write needs both programs, and lets each lead.
pub(super) fn test_ensemble(job: &Job) -> Result<()> {
    let [local, foreign] = programs(job)?;
    let member = |id| format!("server.{id}=127.0.0.1:{}:{}\n", free_port(), free_port());
    let members: String = (1..=3).map(member).collect();
    let mut servers = Vec::new();
    for (program, id) in [&foreign, &local, &local].into_iter().zip(1..) {
        fs::write(job.dir(&format!("member-{id}/data"))?.join("myid"), format!("{id}\n"))?;
        servers.push(spawn(program, &job.dir(&format!("member-{id}"))?, &members)?);
    }

    servers.iter_mut().try_for_each(|server| server.wait_until(is_serving))?;
    for index in 0..servers.len() {
        replicate(&local, &mut servers, index, &format!("/member-{index}"))?;
    }

    servers.truncate(2);
    for (leader, follower) in [(0, 1), (1, 0)] {
        let [next, other] = servers.get_disjoint_mut([leader, follower])?;
        next.wait_until(|next| is_leader(next) || is_leader(other))?;
        if is_leader(other) {
            step::output(Command::new(&local).args(["hand-over", other.address()]))?;
        }
        next.wait_until(is_leader)?;
        other.wait_until(is_serving)?;
        replicate(&local, &mut servers, follower, &format!("/leader-{leader}"))?;
    }
    Ok(())
}

/// Writes through the server at `index`, and waits until all `servers` have its digest.
fn replicate(
    program: &Path,
    servers: &mut [ServerProcess],
    index: usize,
    prefix: &str,
) -> Result<()> {
    write(program, &servers[index], prefix)?;
    let expected = digest(&servers[index])?;
    let agrees = |server: &ServerProcess| digest(server).is_ok_and(|actual| actual == expected);
    servers.iter_mut().try_for_each(|server| server.wait_until(agrees))
}

/// Starts a server whose configuration, data and log are in `dir`.
fn spawn(program: &Path, dir: &Path, members: &str) -> Result<ServerProcess> {
    let port = free_port();
    let config = dir.join("zoo.cfg");
    let data = dir.join("data");
    fs::write(
        &config,
        format!("clientPort={port}\ndataDir={}\n{SETTINGS}{members}", data.display()),
    )?;
    let mut serve = Command::new(program);
    serve.args(["serve", "--config"]).arg(config);
    ServerProcess::spawn(&mut serve, &format!("127.0.0.1:{port}"), &dir.join("server.log"))
}

/// Creates [`ZNODES`] znodes whose paths start with `prefix`.
fn write(program: &Path, server: &ServerProcess, prefix: &str) -> Result<()> {
    for index in 0..ZNODES {
        let mut create = Command::new(program);
        create.args(["create", &format!("{prefix}-{index}"), &"données ".repeat(index * 50)]);
        step::output(create.args(["--hosts", server.address()]))?;
    }
    Ok(())
}

fn is_serving(server: &ServerProcess) -> bool {
    server.ask("isro").is_some_and(|reply| reply == "rw")
}

fn is_leader(server: &ServerProcess) -> bool {
    server.ask("srvr").is_some_and(|reply| reply.contains("Mode: leader"))
}

/// Returns the digest of the server's tree, without the zxid that precedes it.
fn digest(server: &ServerProcess) -> Result<String> {
    let reply = server.ask("hash").context("the server did not reply to `hash`")?;
    let digest = reply.rsplit([' ', ':']).next().unwrap_or_default().trim();
    Ok(digest.to_owned())
}
