//! Starts and stops the servers that the benchmarks run against.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use pinfold_testkit::{ServerProcess, free_port};
use tempfile::TempDir;
use xtask::build::{workspace, zookeeper};
use xtask::step;

use super::Harness;
use super::comparison::Series;
use super::etcd::Etcd;
use super::rows::Row;

const ELECTION_TIMEOUT: Duration = Duration::from_secs(120);
/// The files of this workspace that the benchmarks run.
const BUILT_FILES: [&str; 4] = ["pinfold", "pinfold-load", "libpinfold_node.so", "lib_native.so"];

/// A server implementation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Pinfold,
    ZooKeeper,
    Etcd,
}

impl Kind {
    pub(super) fn name(self) -> &'static str {
        match self {
            Kind::Pinfold => "Pinfold",
            Kind::ZooKeeper => "Apache ZooKeeper",
            Kind::Etcd => "etcd",
        }
    }
}

/// The locations of the server programs. `None` means that a server is unavailable or not needed.
pub(super) struct Programs {
    /// The directory that contains the programs of this workspace.
    pub(super) own: PathBuf,
    pub(super) jars: Option<PathBuf>,
    pub(super) etcd: Option<Etcd>,
}

impl Programs {
    /// Builds this workspace's programs, unless they are in the directory `built`, and fetches the
    /// `wanted` third-party servers.
    pub(super) fn prepare(built: Option<&Path>, quick: bool, wanted: &[Kind]) -> Result<Programs> {
        let jars = || {
            zookeeper::unavailable_reason().map_or_else(zookeeper::jars, |why| Err(anyhow!(why)))
        };
        let own = if let Some(built) = built {
            let missing = BUILT_FILES.iter().find(|name| !built.join(name).is_file());
            if let Some(name) = missing {
                bail!("the directory {} of --build has no {name}", built.display());
            }
            built.canonicalize()?
        } else if quick {
            workspace::build().and_then(|()| workspace::debug_dir())?
        } else {
            workspace::release_for_benchmarks()?
        };
        Ok(Programs {
            own,
            jars: fetch(Kind::ZooKeeper, wanted, jars),
            etcd: fetch(Kind::Etcd, wanted, Etcd::prepare),
        })
    }

    pub(super) fn has(&self, kind: Kind) -> bool {
        match kind {
            Kind::ZooKeeper => self.jars.is_some(),
            Kind::Etcd => self.etcd.is_some(),
            Kind::Pinfold => true,
        }
    }

    /// Returns the name and version of a third-party server, or `None` for Pinfold.
    pub(super) fn version(&self, kind: Kind) -> Option<String> {
        let version = match kind {
            Kind::ZooKeeper => zookeeper::VERSION,
            Kind::Etcd => &self.etcd.as_ref()?.version,
            Kind::Pinfold => return None,
        };
        Some(format!("{} {version}", kind.name()))
    }

    /// Returns an empty series for the measurements of a server.
    pub(super) fn series(&self, kind: Kind) -> Series {
        Series { version: self.version(kind), ..Series::new(kind.name()) }
    }

    /// Returns the command that runs one server in `dir`, which must contain its zoo.cfg.
    fn command(&self, kind: Kind, dir: &Path, ports: &Ports) -> Result<Command> {
        let unavailable = || format!("{} is not available", kind.name());
        let mut command;
        match kind {
            Kind::Pinfold => {
                command = Command::new(self.own.join("pinfold"));
                command.args(["serve", "--config"]).arg(dir.join("zoo.cfg"));
            }
            Kind::ZooKeeper => {
                let jars = self.jars.as_ref().with_context(unavailable)?;
                command = Command::new("java");
                command.args(["-Xmx2g", "-cp"]).arg(jars.join("*"));
                command.arg("org.apache.zookeeper.server.quorum.QuorumPeerMain");
                command.arg(dir.join("zoo.cfg"));
            }
            Kind::Etcd => {
                let etcd = self.etcd.as_ref().with_context(unavailable)?;
                command = etcd.server_command(&dir.join("etcd"), ports.client, ports.peer);
            }
        }
        command.current_dir(dir);
        Ok(command)
    }
}

/// Fetches a third-party server if the run needs it. If the fetch fails, the comparison with that
/// server is reported as skipped.
fn fetch<T>(kind: Kind, wanted: &[Kind], prepare: impl FnOnce() -> Result<T>) -> Option<T> {
    let report = |why: &anyhow::Error| step::skip(format!("comparison with {}", kind.name()), why);
    wanted.contains(&kind).then(prepare)?.inspect_err(report).ok()
}

#[derive(Clone, Copy)]
struct Ports {
    client: u16,
    peer: u16,
    election: u16,
}

/// One server of a cluster.
pub(super) struct Member {
    pub(super) address: String,
    /// The running process, or `None` if the server is stopped.
    pub(super) process: Option<ServerProcess>,
    command: Command,
    dir: TempDir,
}

impl Member {
    /// Starts the server's process without waiting for it to serve.
    pub(super) fn launch(&mut self) -> Result<()> {
        let log = self.dir.path().join("server.log");
        self.process = Some(ServerProcess::spawn(&mut self.command, &self.address, &log)?);
        Ok(())
    }

    /// Sends SIGKILL and waits for the process to exit.
    pub(super) fn kill(&mut self) {
        self.process = None;
    }
}

/// A single server or an ensemble. Dropping the value kills the servers and deletes their data.
pub(super) struct Cluster {
    pub(super) kind: Kind,
    pub(super) members: Vec<Member>,
}

impl Harness<'_> {
    /// Starts `row.servers` servers and waits until they serve requests. `settings` contains extra
    /// lines for each zoo.cfg.
    pub(super) fn start(&self, kind: Kind, row: &Row, settings: &str) -> Result<Cluster> {
        let allocate = |_| Ports { client: free_port(), peer: free_port(), election: free_port() };
        let ports: Vec<Ports> = (0..row.servers).map(allocate).collect();
        let mut cluster = Cluster { kind, members: Vec::new() };
        for (index, own) in ports.iter().enumerate() {
            let dir = tempfile::tempdir_in(self.dir)?;
            write_config(dir.path(), index, &ports, settings).context("cannot write zoo.cfg")?;
            let command = self.programs.command(kind, dir.path(), own)?;
            let address = format!("127.0.0.1:{}", own.client);
            cluster.members.push(Member { address, process: None, command, dir });
        }
        cluster.members.iter_mut().try_for_each(Member::launch)?;
        cluster.wait_until_serving()?;
        Ok(cluster)
    }
}

impl Cluster {
    /// Returns the addresses of all members as a connection string.
    pub(super) fn hosts(&self) -> String {
        self.members.iter().map(|member| &*member.address).collect::<Vec<_>>().join(",")
    }

    /// Waits until every running member serves requests.
    pub(super) fn wait_until_serving(&mut self) -> Result<()> {
        let mut running = self.members.iter_mut().filter_map(|member| member.process.as_mut());
        running.try_for_each(|server| server.wait_until(|server| is_serving(self.kind, server)))
    }

    /// Waits until the ensemble has a leader and returns the leader's index.
    pub(super) fn leader(&self) -> Result<usize> {
        let is_leader = |member: &Member| {
            let status = member.process.as_ref().and_then(|server| server.ask("srvr"));
            status.is_some_and(|status| status.lines().any(|line| line == "Mode: leader"))
        };
        let started = Instant::now();
        while started.elapsed() < ELECTION_TIMEOUT {
            if let Some(leader) = self.members.iter().position(is_leader) {
                return Ok(leader);
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        bail!("{} elected no leader within {ELECTION_TIMEOUT:?}", self.kind.name())
    }
}

fn is_serving(kind: Kind, server: &ServerProcess) -> bool {
    let replies = |request| server.ask(request).unwrap_or_default();
    match kind {
        Kind::Pinfold | Kind::ZooKeeper => replies("isro").ends_with("rw"),
        Kind::Etcd => replies("GET /health HTTP/1.0\r\n\r\n").contains("\"health\":\"true\""),
    }
}

/// Writes the zoo.cfg that both Pinfold and Apache ZooKeeper use. The file has ZooKeeper's default
/// settings, except that it lifts the limit on connections per address.
fn write_config(dir: &Path, index: usize, ports: &[Ports], settings: &str) -> std::io::Result<()> {
    let data = dir.join("data");
    fs::create_dir(&data)?;
    let mut text = format!(
        "tickTime=2000\ninitLimit=10\nsyncLimit=5\ndataDir={}\nmaxClientCnxns=0\n\
         admin.enableServer=false\n4lw.commands.whitelist=*\n{settings}",
        data.display()
    );
    if let [Ports { client, .. }] = ports {
        text += &format!("clientPort={client}\nclientPortAddress=127.0.0.1\n");
    } else {
        fs::write(data.join("myid"), format!("{}\n", index + 1))?;
        for (id, Ports { client, peer, election }) in (1..).zip(ports) {
            text += &format!("server.{id}=127.0.0.1:{peer}:{election};127.0.0.1:{client}\n");
        }
    }
    fs::write(dir.join("zoo.cfg"), text)
}
