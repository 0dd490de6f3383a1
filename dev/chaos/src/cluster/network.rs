//! An isolated network of hosts, built from one network namespace per host and a bridge.
//!
//! Each host has its own `0.0.0.0`, `localhost` and ports, like a real machine. The namespaces are
//! anonymous, so the kernel removes them with their last process even if the harness is killed.

use std::fs::File;
use std::io::{Read, Write};
use std::ops::RangeInclusive;
use std::os::fd::AsRawFd;
use std::process::{Command, Stdio};
use std::thread;

use anyhow::{Context, Result, anyhow, bail, ensure};
use xtask::step;

/// A private network whose hosts are numbered from 1.
#[derive(Debug)]
pub(crate) struct Network {
    namespaces: Vec<File>,
}

/// Returns the IP address of `host`.
pub(crate) fn ip(host: usize) -> String {
    format!("10.0.0.{host}")
}

impl Network {
    /// Creates a network with `size` hosts, plus one extra host for the calling thread.
    ///
    /// The calling thread is moved to the extra host. Threads that it spawns later also run there.
    ///
    /// # Errors
    /// Fails if this process lacks permission to create namespaces, or if `unshare` or `ip` is not
    /// installed.
    pub(crate) fn create(size: usize) -> Result<Network> {
        enter(&create_namespace()?)?;
        let address = ip(size + 1);
        run_ip(&format!(
            "link set lo up\n\
             link add bridge type bridge\n\
             address add {address}/24 dev bridge\n\
             link set bridge up\n"
        ))?;
        let namespaces = (0..size).map(|_| create_namespace()).collect::<Result<_>>()?;
        let network = Network { namespaces };
        for (host, namespace) in (1..).zip(&network.namespaces) {
            let path = format!("/proc/{}/fd/{}", std::process::id(), namespace.as_raw_fd());
            run_ip(&format!(
                "link add host{host} type veth peer name eth0 netns {path}\n\
                 link set host{host} master bridge up\n"
            ))?;
            let address = ip(host);
            let commands = format!(
                "link set lo up\n\
                 address add {address}/24 dev eth0\n\
                 link set eth0 up\n"
            );
            network.run_on(host, || run_ip(&commands))?;
        }
        Ok(network)
    }

    /// Returns `true` if this process can create networks. Otherwise records `check` as skipped.
    pub(crate) fn is_available(check: &str) -> bool {
        // Use a separate thread, because creating a network moves the calling thread into it. This
        // thread must stay on the machine's own network, which a build may need.
        let Ok(Err(error)) = thread::spawn(|| Network::create(0)).join() else { return true };
        let advice =
            "run as root or with `unshare --map-root-user`; a container must be privileged";
        step::skip(check, format!("{error:#}; {advice}"));
        false
    }

    pub(super) fn hosts(&self) -> RangeInclusive<usize> {
        1..=self.namespaces.len()
    }

    /// Runs `work` in a new thread on `host`. Processes that `work` spawns stay on that host.
    pub(super) fn run_on<T: Send>(
        &self,
        host: usize,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        let work = || enter(&self.namespaces[host - 1]).and_then(|()| work());
        let result = thread::scope(|scope| scope.spawn(work).join());
        result.map_err(|_| anyhow!("the thread on host {host} panicked"))?
    }
}

/// Creates a network namespace and returns a file that refers to it. The open file keeps the
/// namespace alive.
fn create_namespace() -> Result<File> {
    let mut command = Command::new("unshare");
    command.args(["--net", "cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().context("cannot start unshare (package util-linux)")?;
    let mut input = child.stdin.take().expect("stdin is piped");
    let mut output = child.stdout.take().expect("stdout is piped");
    // Wait for `cat` to echo a line. The echo proves that `unshare` has created the namespace.
    let echoed = input.write_all(b"\n").and_then(|()| output.read_exact(&mut [0]));
    let namespace = File::open(format!("/proc/{}/ns/net", child.id()));
    drop(input);
    child.wait().context("cannot wait for unshare")?;
    if echoed.is_err() {
        bail!("this process is not permitted to create network namespaces");
    }
    namespace.context("cannot open a network namespace")
}

#[cfg(not(target_os = "linux"))]
fn enter(_: &File) -> Result<()> {
    bail!("network namespaces need Linux")
}

#[cfg(target_os = "linux")]
fn enter(namespace: &File) -> Result<()> {
    use std::os::fd::AsFd;

    use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

    move_into_link_name_space(namespace.as_fd(), Some(LinkNameSpaceType::Network))
        .context("cannot enter a network namespace")
}

/// Runs a batch of `ip` commands, one per line, on the host of the calling thread.
fn run_ip(commands: &str) -> Result<()> {
    let child = Command::new("ip").args(["-batch", "-"]).stdin(Stdio::piped()).spawn();
    let mut child = child.context("cannot start ip (package iproute2)")?;
    let written = child.stdin.take().expect("stdin is piped").write_all(commands.as_bytes());
    ensure!(child.wait()?.success(), "ip rejected one of these commands:\n{commands}");
    written.context("cannot send commands to ip")
}
