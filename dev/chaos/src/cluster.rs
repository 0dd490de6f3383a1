//! A group of server processes that a scenario starts, stops and breaks.
//!
//! Servers are numbered from 1. The files of server N are `N/zoo.cfg`, `N/data` and `N/server.log`
//! in the cluster's directory. Either all servers listen on free loopback ports, or each server
//! has its own host in a private network.

pub(crate) mod network;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::ops::RangeInclusive;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use network::Network;
use pinfold_testkit::relay::Relay;
use pinfold_testkit::{ServerProcess, free_port, wire};
use rustix::process::Signal;

use crate::harness::{SERVING_TIMEOUT, wait_for};

/// The client port of every server in a private network.
pub(crate) const CLIENT_PORT: u16 = 2181;
/// A server that does not reply to a four-letter word within this time is not serving.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);
/// Time that a server has to exit after SIGTERM before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// The file in a server's directory that controls its injected disk fault.
const DISK_FAULT_FILE: &str = "disk";

/// The parameters of a cluster on the loopback interface.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Config<'a> {
    /// Number of servers. A single server runs in standalone mode.
    pub(crate) size: usize,
    /// Additional lines for every zoo.cfg, each ending in a newline.
    pub(crate) settings: &'a str,
    /// Whether to route peer traffic through relays and enable disk fault injection.
    pub(crate) is_faulty: bool,
}

#[derive(Debug)]
struct Server {
    address: String,
    process: Option<ServerProcess>,
    /// Whether this server is allowed to exit on its own. If so, its exit does not cause
    /// [`Cluster::check`] to fail.
    may_exit: bool,
}

/// A group of servers, each of which may be running or stopped. Dropping it stops all of them.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The server binary that [`Cluster::start`] runs.
    pub(crate) program: PathBuf,
    /// The relay for each `(from, to)` pair of servers. Empty unless [`Config::is_faulty`] is set.
    pub(crate) links: BTreeMap<(usize, usize), Relay>,
    dir: PathBuf,
    network: Option<Arc<Network>>,
    servers: Vec<Server>,
}

impl Cluster {
    fn new(program: &Path, dir: &Path, addresses: impl Iterator<Item = String>) -> Result<Cluster> {
        let server = |address| Server { address, process: None, may_exit: false };
        let cluster = Cluster {
            program: program.to_owned(),
            links: BTreeMap::new(),
            dir: dir.to_owned(),
            network: None,
            servers: addresses.map(server).collect(),
        };
        for data in cluster.ids().map(|id| cluster.data_dir(id)) {
            fs::create_dir_all(&data).with_context(|| format!("cannot create {data:?}"))?;
        }
        Ok(cluster)
    }

    /// Starts a cluster on free loopback ports and waits until all of its servers serve clients.
    pub(crate) async fn on_loopback(
        program: &Path,
        dir: &Path,
        config: Config<'_>,
    ) -> Result<Cluster> {
        let free_addresses = || (0..config.size).map(|_| format!("127.0.0.1:{}", free_port()));
        let mut cluster = Cluster::new(program, dir, free_addresses())?;
        let peers: Vec<String> = free_addresses().collect();
        for id in cluster.ids() {
            let mut text = config.settings.to_owned();
            if config.size == 1 {
                let port = cluster.address(id).trim_start_matches("127.0.0.1:");
                text += &format!("clientPortAddress=127.0.0.1\nclientPort={port}\n");
            } else {
                for (to, mut peer) in (1..).zip(peers.iter().cloned()) {
                    if config.is_faulty && to != id {
                        let relay = Relay::unframed(&peer).context("cannot open a relay")?;
                        peer = relay.address().to_owned();
                        cluster.links.insert((id, to), relay);
                    }
                    text += &format!("server.{to}={peer}:0;{}\n", cluster.address(to));
                }
            }
            cluster.configure(id, id, &text)?;
            if config.is_faulty {
                cluster.enable_disk_faults(id)?;
            }
        }
        cluster.ids().try_for_each(|id| cluster.start(id))?;
        cluster.wait_serving(cluster.ids()).await?;
        Ok(cluster)
    }

    /// Creates a cluster with one stopped, unconfigured server on each host of `network`.
    pub(crate) fn on_network(program: &Path, dir: &Path, network: Arc<Network>) -> Result<Cluster> {
        let addresses = network.hosts().map(|host| format!("{}:{CLIENT_PORT}", network::ip(host)));
        let mut cluster = Cluster::new(program, dir, addresses)?;
        cluster.network = Some(network);
        Ok(cluster)
    }

    pub(crate) fn ids(&self) -> RangeInclusive<usize> {
        1..=self.servers.len()
    }

    /// Returns the client address of server `id` as `host:port`.
    pub(crate) fn address(&self, id: usize) -> &str {
        &self.servers[id - 1].address
    }

    /// Returns the connection string for the servers `ids`.
    pub(crate) fn hosts(&self, ids: impl IntoIterator<Item = usize>) -> String {
        ids.into_iter().map(|id| self.address(id)).collect::<Vec<_>>().join(",")
    }

    pub(crate) fn dir(&self, id: usize) -> PathBuf {
        self.dir.join(id.to_string())
    }

    pub(crate) fn data_dir(&self, id: usize) -> PathBuf {
        self.dir(id).join("data")
    }

    /// Writes the `myid` file and the zoo.cfg of server `id`. `settings` must not set `dataDir`.
    pub(crate) fn configure(&self, id: usize, myid: usize, settings: &str) -> Result<()> {
        let data = self.data_dir(id);
        fs::write(data.join("myid"), format!("{myid}\n")).context("cannot write myid")?;
        let text = format!("dataDir={}\n{settings}", data.display());
        fs::write(self.dir(id).join("zoo.cfg"), text).context("cannot write zoo.cfg")
    }

    /// Deletes all data of a stopped server except for its `myid` file.
    pub(crate) fn wipe(&self, id: usize) -> Result<()> {
        let data = self.data_dir(id);
        let myid = fs::read(data.join("myid")).context("cannot read myid")?;
        fs::remove_dir_all(&data).with_context(|| format!("cannot delete {data:?}"))?;
        fs::create_dir(&data)?;
        Ok(fs::write(data.join("myid"), myid)?)
    }

    /// Starts a stopped server without waiting for it to serve.
    pub(crate) fn start(&mut self, id: usize) -> Result<()> {
        let (dir, address) = (self.dir(id), self.address(id));
        let mut command = Command::new(&self.program);
        // Run the server in a separate process group, so that it does not receive Ctrl-C. The
        // harness is responsible for stopping the server.
        command.args(["serve", "--config"]).arg(dir.join("zoo.cfg")).process_group(0);
        let spawn = || ServerProcess::spawn(&mut command, address, &dir.join("server.log"));
        self.servers[id - 1].process = Some(self.run_on(id, spawn)?);
        Ok(())
    }

    /// Runs `work` on the host of server `id`. Processes that `work` spawns stay on that host.
    pub(crate) fn run_on<T: Send>(
        &self,
        id: usize,
        work: impl FnOnce() -> Result<T> + Send,
    ) -> Result<T> {
        match &self.network {
            Some(network) => network.run_on(id, work),
            None => work(),
        }
    }

    /// Kills server `id` with SIGKILL. Fails if any server has exited unexpectedly.
    pub(crate) fn kill(&mut self, id: usize) -> Result<()> {
        self.check()?;
        self.servers[id - 1].process = None;
        Ok(())
    }

    /// Kills all servers with SIGKILL.
    pub(crate) fn kill_all(&mut self) {
        self.servers.iter_mut().for_each(|server| server.process = None);
    }

    /// Returns `true` if server `id` has been started and has not been stopped or killed since.
    pub(crate) fn is_running(&self, id: usize) -> bool {
        self.servers[id - 1].process.is_some()
    }

    /// Sends SIGTERM to the servers `ids` and waits for them to exit.
    pub(crate) fn stop(&mut self, ids: impl IntoIterator<Item = usize>) {
        let running = ids.into_iter().filter_map(|id| self.servers[id - 1].process.take());
        let mut running: Vec<ServerProcess> = running.collect();
        for process in &mut running {
            // A paused server needs SIGCONT before it can handle SIGTERM.
            let _ = (process.signal(Signal::TERM), process.signal(Signal::CONT));
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !running.is_empty() && Instant::now() < deadline {
            std::thread::sleep(Duration::from_millis(2));
            running.retain_mut(|process| matches!(process.try_wait(), Ok(None)));
        }
    }

    /// Suspends server `id` with SIGSTOP and resumes it after `duration`.
    pub(crate) async fn pause(&mut self, id: usize, duration: Duration) -> Result<()> {
        let process = self.servers[id - 1].process.as_mut();
        let process = process.with_context(|| format!("server {id} is not running"))?;
        process.signal(Signal::STOP)?;
        tokio::time::sleep(duration).await;
        process.signal(Signal::CONT)
    }

    /// Makes [`Cluster::set_disk_fault`] affect server `id` from its next start on.
    pub(crate) fn enable_disk_faults(&self, id: usize) -> Result<()> {
        let mut config = fs::File::options().append(true).open(self.dir(id).join("zoo.cfg"))?;
        let control = self.dir(id).join(DISK_FAULT_FILE);
        writeln!(config, "pinfold.diskFaults={}", control.display()).context("cannot write zoo.cfg")
    }

    /// Sets the disk fault of server `id` to `slow MILLISECONDS` or `full`. `""` clears the fault.
    pub(crate) fn set_disk_fault(&self, id: usize, fault: &str) -> Result<()> {
        // Replace the file atomically, so that the server never reads a partial value.
        let new = self.dir(id).join("disk.new");
        fs::write(&new, fault).context("cannot write the disk fault")?;
        fs::rename(&new, self.dir(id).join(DISK_FAULT_FILE)).context("cannot set the disk fault")
    }

    /// Allows server `id` to exit on its own without causing [`Cluster::check`] to fail.
    pub(crate) fn allow_exit(&mut self, id: usize) {
        self.servers[id - 1].may_exit = true;
    }

    /// Finds a server that exited on its own and marks it as stopped.
    ///
    /// Returns the server's ID and a text with its exit status and its last three log lines.
    pub(crate) fn take_exit(&mut self) -> Option<(usize, String)> {
        (1..).zip(&mut self.servers).filter(|(_, server)| !server.may_exit).find_map(
            |(id, server)| {
                let status = server.process.as_mut()?.try_wait().ok()??;
                let log = server.process.take()?.log();
                let lines: Vec<&str> = log.lines().collect();
                Some((
                    id,
                    format!("{status}: {}", lines[lines.len().saturating_sub(3)..].join(" | ")),
                ))
            },
        )
    }

    /// Fails if a server has exited unexpectedly.
    pub(crate) fn check(&mut self) -> Result<()> {
        match self.take_exit() {
            Some((id, reason)) => bail!("server {id} exited unexpectedly: {reason}"),
            None => Ok(()),
        }
    }

    /// Returns the log output of server `id` since its last start. Empty if it is stopped.
    pub(crate) fn log(&self, id: usize) -> String {
        self.servers[id - 1].process.as_ref().map(ServerProcess::log).unwrap_or_default()
    }

    /// Sends a four-letter word to server `id`. Returns `None` if the server does not reply.
    pub(crate) fn ask(&self, id: usize, word: &str) -> Option<String> {
        wire::ask(self.address(id), word, REPLY_TIMEOUT).ok()
    }

    /// Returns the mode that `srvr` reports, such as `leader`, or `None` if `id` is not serving.
    pub(crate) fn mode(&self, id: usize) -> Option<String> {
        let reply = self.ask(id, "srvr")?;
        reply.lines().find_map(|line| line.strip_prefix("Mode: ")).map(str::to_owned)
    }

    /// Waits until a server is the leader and returns its ID.
    pub(crate) async fn leader(&self) -> Result<usize> {
        let find = || Ok(self.ids().find(|id| self.mode(*id).as_deref() == Some("leader")));
        wait_for("a leader", SERVING_TIMEOUT, find).await
    }

    /// Waits until the servers `ids` serve clients. Fails if any server exits unexpectedly.
    pub(crate) async fn wait_serving(
        &mut self,
        ids: impl IntoIterator<Item = usize>,
    ) -> Result<()> {
        for id in ids {
            let mode = || self.check().map(|()| self.mode(id));
            wait_for(&format!("server {id} to serve"), SERVING_TIMEOUT, mode).await?;
        }
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop(self.ids());
    }
}
