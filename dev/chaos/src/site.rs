//! An ensemble as its operator sees it, for the `recovery` and `runbook` scenarios.
//!
//! A [`Site`] has [`HOSTS`] hosts in a private network. A server's ID is its host number. Each host
//! has one client that writes to that host's server whenever it serves, and records the
//! acknowledged writes in the [`Ledger`]. [`Site::check`] compares the servers with the ledger.

mod jobs;
pub(crate) mod ledger;
mod voters;
mod writers;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::MutexGuard;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
pub(crate) use jobs::run_in_parallel;
use ledger::Ledger;
use pinfold_client::{Acl, CreateMode};
use pinfold_testkit::process::SUPER_DIGEST;
use serde_json::Value;
use writers::Writers;
use xtask::step;

use crate::cluster::{CLIENT_PORT, Cluster, network};
use crate::harness::{POLL_INTERVAL, SESSION_TIMEOUT, connect};

/// Number of hosts of a site.
pub(crate) const HOSTS: usize = 5;
/// Maximum duration of any wait.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
/// How long [`Site::expect_outage`] observes the servers. No event marks the absence of an
/// acknowledgement, so this is a fixed time. A slow machine can only make the check more lenient.
/// It must exceed the second that any lone server waits for its peers, plus a client's pause.
const OUTAGE: Duration = Duration::from_millis(1500);
/// A short tick makes the servers log their warnings early. Checksum comparisons are frequent, so
/// that a server with a wrong state shuts down within a step.
const SETTINGS: &str = "tickTime=250\ninitLimit=20\nmaxSessionTimeout=60000\nmaxClientCnxns=0\n\
                        4lw.commands.whitelist=*\npinfold.digestEvery=50\n";

/// A set of host numbers.
pub(crate) type Hosts = BTreeSet<usize>;

/// Returns the `server.N` line of `host`, without the prefix `server.`.
pub(crate) fn member_line(host: usize) -> String {
    format!("{host}={}:2888:3888;{CLIENT_PORT}", network::ip(host))
}

/// The servers and clients of one sequence or procedure. Dropping it kills the servers.
pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    /// The servers that should be the voters. A single member is a standalone server.
    pub(crate) members: Hosts,
    dir: PathBuf,
    settings: String,
    writers: Writers,
}

impl Site {
    /// Bootstraps an ensemble of `members` and starts the clients. `settings` are additional lines
    /// for every zoo.cfg, each ending in a newline. In them, `{host}` stands for the host number.
    pub(crate) async fn bootstrap(
        cluster: Cluster,
        dir: &Path,
        members: Hosts,
        settings: &str,
    ) -> Result<Site> {
        let (dir, settings) = (dir.to_owned(), settings.to_owned());
        let mut site = Site { cluster, members, dir, settings, writers: Writers::default() };
        for host in site.cluster.ids() {
            site.configure(host, &site.members)?;
        }
        for &host in &site.members {
            fs::write(site.cluster.data_dir(host).join("initialize"), "")?;
            site.cluster.start(host)?;
        }
        site.cluster.wait_serving(site.members.clone()).await?;
        let client = connect(&site.cluster.hosts(site.members.clone()), SESSION_TIMEOUT).await?;
        let acl = Acl::open_unsafe();
        let create = || client.create(ledger::ROOT, "", CreateMode::Persistent, &acl);
        // The first attempt may have succeeded even though its reply was lost.
        while let Err(error) = create().await {
            ensure!(!client.state().is_final(), "cannot create {}: {error}", ledger::ROOT);
            if client.exists(ledger::ROOT).await.is_ok_and(|stat| stat.is_some()) {
                break;
            }
        }
        for host in site.cluster.ids() {
            site.writers.spawn(host, site.cluster.address(host));
        }
        site.check().await?;
        Ok(site)
    }

    /// Returns the path of `name` in the site's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.dir.join(name)
    }

    /// Locks the ledger. The clients block until the caller drops the returned guard.
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.writers.ledger()
    }

    /// Returns a command that runs the `pinfold` program.
    pub(crate) fn pinfold(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(&self.cluster.program);
        command.args(arguments);
        command
    }

    /// Writes a zoo.cfg for `host` that lists the servers `listed`.
    pub(crate) fn configure(&self, host: usize, listed: &Hosts) -> Result<()> {
        let mut text = format!(
            "{SETTINGS}clientPort={CLIENT_PORT}\n\
             DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n{}",
            self.settings.replace("{host}", &host.to_string())
        );
        if listed.len() > 1 {
            text.extend(listed.iter().map(|id| format!("server.{}\n", member_line(*id))));
        }
        self.cluster.configure(host, host, &text)
    }

    /// Starts the server of `host` with its current files, and waits until it has opened its ports.
    pub(crate) async fn start(&mut self, host: usize) -> Result<()> {
        self.cluster.start(host)?;
        let goal = format!("server {host} to reply to ruok");
        self.wait_until(&goal, |site| site.cluster.ask(host, "ruok").context("no reply")).await?;
        Ok(())
    }

    /// Returns the children of the ledger's znode in the newest snapshot of the directory `data`.
    pub(crate) fn stored_entries(&self, data: &Path) -> Result<Vec<String>> {
        let dump = step::output(self.pinfold(&["snapshot", "dump", "--json"]).arg(data))?;
        let name = |line: &str| {
            let znode: Value = serde_json::from_str(line).ok()?;
            Some(znode["path"].as_str()?.strip_prefix(ledger::ROOT)?.strip_prefix('/')?.to_owned())
        };
        Ok(dump.lines().filter_map(name).collect())
    }

    /// Returns the members whose servers are running.
    pub(crate) fn running(&self) -> Hosts {
        self.members.iter().copied().filter(|host| self.cluster.is_running(*host)).collect()
    }

    /// Kills the servers of `hosts` and deletes their data.
    pub(crate) fn lose_disks(&mut self, hosts: &Hosts) -> Result<()> {
        hosts.iter().try_for_each(|host| self.cluster.kill(*host))?;
        hosts.iter().try_for_each(|host| self.cluster.wipe(*host))
    }

    /// Calls `poll` until it succeeds. Fails at once if a server exits or a client observes a
    /// violation. After [`TIMEOUT`], fails with the last error of `poll`.
    pub(crate) async fn wait_until<T>(
        &mut self,
        goal: &str,
        mut poll: impl FnMut(&Site) -> Result<T>,
    ) -> Result<T> {
        let (deadline, mut interval) = (Instant::now() + TIMEOUT, POLL_INTERVAL);
        loop {
            self.cluster.check()?;
            self.ledger().check()?;
            match poll(self) {
                Ok(value) => return Ok(value),
                Err(error) if Instant::now() > deadline => {
                    bail!("waited {TIMEOUT:?} for {goal}: {error:#}")
                }
                Err(_) => tokio::time::sleep(interval).await,
            }
            interval = (interval + POLL_INTERVAL).min(10 * POLL_INTERVAL);
        }
    }

    /// Waits until each of `hosts` has acknowledged a write that was sent after this call.
    pub(crate) async fn wait_for_writes(&mut self, hosts: &Hosts) -> Result<()> {
        let first = self.ledger().next_request();
        self.wait_until("the servers to acknowledge writes", |site| {
            let ledger = site.ledger();
            let silent = hosts.iter().filter(|host| !ledger.has_acknowledged(**host, first));
            let silent: Vec<_> = silent.inspect(|host| site.writers.wake(**host)).collect();
            ensure!(silent.is_empty(), "the servers {silent:?} acknowledge none");
            Ok(())
        })
        .await
    }

    /// Waits until the server of `host` reports that it does not serve clients.
    pub(crate) async fn wait_not_serving(&mut self, host: usize) -> Result<()> {
        self.wait_until(&format!("server {host} to stop serving"), |site| {
            let reply = site.cluster.ask(host, "srvr").context("srvr got no reply")?;
            ensure!(reply.contains("not currently serving"), "srvr replies {reply:?}");
            Ok(())
        })
        .await
    }

    /// Checks that no server acknowledges a write. `reason` describes the situation in an error.
    pub(crate) async fn expect_outage(&mut self, reason: &str) -> Result<()> {
        self.ledger().begin_outage(reason);
        self.running().into_iter().for_each(|host| self.writers.wake(host));
        tokio::time::sleep(OUTAGE).await;
        self.ledger().end_outage();
        self.ledger().check()
    }

    /// Waits until the server of `host` has logged a line that contains all `fragments`.
    pub(crate) async fn expect_log(&mut self, host: usize, fragments: &[&str]) -> Result<()> {
        let matches = |line: &str| fragments.iter().all(|fragment| line.contains(fragment));
        self.wait_until(&format!("server {host} to log {fragments:?}"), |site| {
            ensure!(site.cluster.log(host).lines().any(matches), "its log has no such line");
            Ok(())
        })
        .await
    }

    /// Checks that the running members are one healthy ensemble.
    ///
    /// Each of them must acknowledge writes, accept a client that has seen all earlier zxids, and
    /// have the writes that the ledger requires, in the same order as the others. The voters that
    /// they store and the voters that they report must both be [`Site::members`].
    pub(crate) async fn check(&mut self) -> Result<()> {
        let running = self.running();
        self.wait_for_writes(&running).await?;
        let (required, zxid) = {
            let ledger = self.ledger();
            (ledger.requirements(ledger.end()), ledger.highest_zxid())
        };
        let mut longest: (usize, Vec<String>) = (0, Vec::new());
        for &host in &running {
            let read = |site: &Site| writers::read_entries(site.cluster.address(host), zxid);
            let entries = self.wait_until(&format!("the znodes of server {host}"), read).await?;
            required.check(&entries).with_context(|| format!("server {host}"))?;
            if let Some((own, other)) = entries.iter().zip(&longest.1).find(|(a, b)| a != b) {
                bail!("server {host} has the znode {own} where server {} has {other}", longest.0);
            }
            if entries.len() > longest.1.len() {
                longest = (host, entries);
            }
        }
        self.wait_until("the voters", voters::check).await
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // This also interrupts the clients' requests, so that their threads end at once.
        self.cluster.kill_all();
    }
}
