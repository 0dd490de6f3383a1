//! The operator actions and checks that lifecycle cases are composed of.
//!
//! Servers are addressed by host number. A server's ID (`myid`) is usually its host number, but
//! some cases move an ID to another host.

use std::collections::BTreeMap;
use std::fmt;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use fastrand::Rng;
use pinfold_client::Client;

use crate::cluster::{CLIENT_PORT, Cluster, network};
use crate::harness::{POLL_INTERVAL, SESSION_TIMEOUT, connect, wait_for};
use crate::workload::{ROOT, SessionPolicy, Workload};

/// The default peer port.
pub(super) const PEER_PORT: u16 = 2888;
/// Maximum duration of any wait in a case.
const TIMEOUT: Duration = Duration::from_secs(40);
/// A new server process must reply to `ruok` within this time, even if it has no quorum.
const RUOK_TIMEOUT: Duration = Duration::from_secs(5);
/// Number of clients in the workload.
const CLIENTS: u32 = 8;
/// A short tick speeds up the cases. Snapshots and checksum comparisons are frequent, so that some
/// of them overlap with a change to the ensemble.
const SETTINGS: &str = "tickTime=500\ninitLimit=10\nsyncLimit=5\n4lw.commands.whitelist=*,hand\n\
                        snapCount=3000\npinfold.digestEvery=200\n";

/// The contents of the zoo.cfg files of an ensemble.
#[derive(Clone, Debug, Default)]
pub(super) struct ZooCfg {
    /// The host and peer port of each server, by server ID. Empty for a standalone server.
    pub(super) members: BTreeMap<usize, (usize, u16)>,
    /// Whether each server lists its own address as `0.0.0.0`.
    pub(super) uses_wildcard: bool,
    /// Additional lines, each ending in a newline.
    pub(super) settings: &'static str,
}

impl ZooCfg {
    /// Returns a configuration with servers 1 to `size`, each on the host with the same number.
    pub(super) fn new(size: usize) -> ZooCfg {
        (1..=size).fold(ZooCfg::default(), |config, id| config.with(id, id, PEER_PORT))
    }

    /// Adds server `id` at `host` and `port`, or moves it there.
    pub(super) fn with(mut self, id: usize, host: usize, port: u16) -> ZooCfg {
        self.members.insert(id, (host, port));
        self
    }

    /// Returns the `server.N` lines for the file of server `myid`.
    fn member_lines(&self, myid: usize) -> impl Iterator<Item = String> {
        self.members.iter().map(move |(id, (host, port))| {
            let is_wildcard = self.uses_wildcard && *id == myid;
            let ip = if is_wildcard { "0.0.0.0".to_owned() } else { network::ip(*host) };
            format!("server.{id}={ip}:{port}:{}", port + 1000)
        })
    }
}

/// The result of one case.
#[derive(Debug, Default, serde::Serialize)]
pub(super) struct CaseReport {
    name: String,
    seconds: u64,
    writes: u64,
    /// The longest time that a client waited for an acknowledged write, including retries.
    longest_wait_ms: u128,
    longest_wait_after: String,
    sessions: u32,
    sessions_lost: u64,
    pub(super) failures: Vec<String>,
}

impl fmt::Display for CaseReport {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let CaseReport { name, seconds, writes, sessions, sessions_lost, .. } = self;
        let status = if self.failures.is_empty() { "ok" } else { "FAILED" };
        write!(out, "{name:17} {status:6} {seconds:4} s, {writes} writes, ")?;
        write!(out, "{sessions_lost} of {sessions} sessions lost, ")?;
        write!(out, "slowest write {} ms ({})", self.longest_wait_ms, self.longest_wait_after)?;
        self.failures.iter().try_for_each(|failure| write!(out, "\n    {failure}"))
    }
}

/// The servers and clients of one case.
pub(super) struct Deployment {
    pub(super) cluster: Cluster,
    workload: Option<Workload>,
    /// A session that is not part of the workload. Cases use it to test whether the ensemble is
    /// available.
    probe: Option<Client>,
    random: Rng,
    started: Instant,
    report: CaseReport,
}

impl Deployment {
    pub(super) fn new(cluster: Cluster, name: String, seed: u64) -> Deployment {
        let report = CaseReport { name, ..CaseReport::default() };
        let (random, started) = (Rng::with_seed(seed), Instant::now());
        Deployment { cluster, workload: None, probe: None, random, started, report }
    }

    /// Prints the next step of the case. Slow writes are attributed to the most recent step.
    pub(super) fn step(&self, description: &str) {
        eprintln!("[{}s] {}: {description}", self.started.elapsed().as_secs(), self.report.name);
        if let Some(workload) = &self.workload {
            workload.history().last_fault = description.to_owned();
        }
    }

    pub(super) fn probe(&self) -> &Client {
        self.probe.as_ref().expect("the clients have been started")
    }

    /// Writes the zoo.cfg and the `myid` file of `host`.
    pub(super) fn configure(&self, host: usize, myid: usize, config: &ZooCfg) -> Result<()> {
        let mut text = format!("{SETTINGS}clientPort={CLIENT_PORT}\n{}", config.settings);
        text.extend(config.member_lines(myid).map(|line| line + "\n"));
        self.cluster.configure(host, myid, &text)
    }

    /// Writes the files of every server that `config` lists.
    pub(super) fn configure_all(&self, config: &ZooCfg) -> Result<()> {
        config.members.iter().try_for_each(|(id, (host, _))| self.configure(*host, *id, config))
    }

    /// Starts the servers of `hosts` and waits until each replies to `ruok`, but not for a quorum.
    pub(super) async fn spawn(&mut self, hosts: &[usize]) -> Result<()> {
        for &host in hosts {
            self.cluster.start(host)?;
            let poll = || Ok(self.cluster.ask(host, "ruok").filter(|reply| reply == "imok"));
            wait_for(&format!("host {host} to reply to ruok"), RUOK_TIMEOUT, poll).await?;
        }
        Ok(())
    }

    /// Starts the servers of `hosts` together and waits until they serve and have caught up.
    pub(super) async fn start(&mut self, hosts: &[usize]) -> Result<()> {
        hosts.iter().try_for_each(|host| self.cluster.start(*host))?;
        self.wait_caught_up(hosts).await
    }

    /// Waits until the servers of `hosts` serve clients and have applied all earlier writes.
    pub(super) async fn wait_caught_up(&mut self, hosts: &[usize]) -> Result<()> {
        for &host in hosts {
            with_timeout(&format!("host {host} to catch up"), async {
                self.cluster.wait_serving([host]).await?;
                let client = self.connect(host).await?;
                client.sync("/").await?;
                Ok(client.close().await?)
            })
            .await?;
        }
        Ok(())
    }

    /// Stops the server of `host` gracefully. Fails if any server has exited unexpectedly.
    pub(super) fn stop(&mut self, host: usize) -> Result<()> {
        self.cluster.check()?;
        self.cluster.stop([host]);
        Ok(())
    }

    /// Restarts the servers of `hosts` gracefully, one at a time, with their current files.
    pub(super) async fn rolling_restart(&mut self, hosts: &[usize]) -> Result<()> {
        for &host in hosts {
            self.step(&format!("restart host {host}"));
            self.stop(host)?;
            self.start(&[host]).await?;
        }
        Ok(())
    }

    /// Kills the servers of `hosts` together, checks that writes still succeed, and restarts them.
    pub(super) async fn kill_and_restart(&mut self, hosts: &[usize]) -> Result<()> {
        self.step(&format!("kill -9 hosts {hosts:?}"));
        hosts.iter().try_for_each(|host| self.cluster.kill(*host))?;
        write_with_retry(self.probe()).await?;
        self.step(&format!("start hosts {hosts:?} again"));
        self.start(hosts).await
    }

    /// Opens a session that connects only to `host`.
    pub(super) async fn connect(&self, host: usize) -> Result<Client> {
        connect(self.cluster.address(host), SESSION_TIMEOUT).await
    }

    /// Starts the workload and the probe session. Both connect to the servers on hosts 1 to
    /// `last_host`.
    pub(super) async fn start_clients(&mut self, last_host: usize) -> Result<()> {
        let hosts = self.cluster.hosts(1..=last_host);
        with_timeout("the clients to connect", async {
            let workload = Workload::start(&hosts, CLIENTS, SessionPolicy::Keep, &mut self.random);
            self.workload = Some(workload.await?);
            self.probe = Some(connect(&hosts, SESSION_TIMEOUT).await?);
            Ok(())
        })
        .await
    }

    /// Starts all servers of `config` for the first time, and then calls [`Self::start_clients`].
    pub(super) async fn bootstrap(&mut self, config: &ZooCfg, last_host: usize) -> Result<()> {
        let hosts: Vec<usize> = config.members.values().map(|(host, _)| *host).collect();
        self.step(&format!("bootstrap {} servers", hosts.len()));
        self.configure_all(config)?;
        self.start(&hosts).await?;
        self.start_clients(last_host).await
    }

    /// Waits until `/zookeeper/config` lists exactly the members of `config`.
    pub(super) async fn expect_members(&self, config: &ZooCfg) -> Result<()> {
        let expected: Vec<String> = config.member_lines(0).collect();
        let matches = |text: &str| {
            text.lines().filter(|line| line.starts_with("server.")).count() == expected.len()
                && expected.iter().all(|member| text.lines().any(|line| line.starts_with(member)))
        };
        with_timeout(&format!("the members to be {expected:?}"), async {
            let read = || self.probe().get("/zookeeper/config");
            while !read().await.is_ok_and(|(data, _)| matches(&String::from_utf8_lossy(&data))) {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        })
        .await
    }

    /// Waits until the server of `host` has logged a line that contains all `fragments`.
    pub(super) async fn expect_log(&self, host: usize, fragments: &[&str]) -> Result<()> {
        let matches = |line: &str| fragments.iter().all(|fragment| line.contains(fragment));
        let poll = || Ok(self.cluster.log(host).lines().any(matches).then_some(()));
        wait_for(&format!("host {host} to log a line with {fragments:?}"), TIMEOUT, poll).await
    }

    /// Checks that the server on `host` does not serve clients. The case does not fail if this
    /// server exits.
    pub(super) fn expect_rejected(&mut self, host: usize) -> Result<()> {
        self.cluster.allow_exit(host);
        match self.cluster.mode(host) {
            Some(mode) => bail!("host {host} should have been rejected, but serves as {mode}"),
            None => Ok(()),
        }
    }

    /// Kills and restarts the servers of `hosts` one at a time, and then calls [`Self::verify`].
    pub(super) async fn kill_each_and_verify(&mut self, hosts: &[usize]) -> Result<()> {
        for &host in hosts {
            self.kill_and_restart(&[host]).await?;
        }
        self.verify(hosts).await
    }

    /// Checks that writes succeed and that no acknowledged write is missing on `hosts`. Then stops
    /// all clients and servers.
    pub(super) async fn verify(&mut self, hosts: &[usize]) -> Result<()> {
        write_with_retry(self.probe()).await?;
        self.step("verify the final state");
        let workload = self.workload.as_mut().expect("the clients have been started");
        workload.finish(&self.cluster, hosts.iter().copied()).await?;
        self.cluster.check()?;
        self.shut_down();
        Ok(())
    }

    /// Stops all clients and servers, and adds the workload's results to the report.
    fn shut_down(&mut self) {
        if let Some(workload) = self.workload.take() {
            let (history, report) = (workload.history(), &mut self.report);
            if history.longest_wait.duration.as_millis() >= report.longest_wait_ms {
                report.longest_wait_ms = history.longest_wait.duration.as_millis();
                report.longest_wait_after.clone_from(&history.longest_wait.fault);
            }
            report.writes += history.counts.writes;
            report.sessions += CLIENTS;
            report.sessions_lost += history.counts.sessions_expired;
            report.failures.extend_from_slice(&history.violations);
        }
        self.probe = None;
        self.cluster.stop(self.cluster.ids());
    }

    /// Ends the case and returns its report. `result` is the value that the case returned.
    pub(super) fn into_report(mut self, result: Result<()>) -> CaseReport {
        self.shut_down();
        let mut report = self.report;
        report.seconds = self.started.elapsed().as_secs();
        report.failures.extend(result.err().map(|error| format!("{error:#}")));
        if report.longest_wait_ms > SESSION_TIMEOUT.as_millis() {
            report.failures.push("a write took longer than the session timeout".to_owned());
        }
        if report.sessions_lost > 0 {
            report.failures.push(format!("{} sessions expired", report.sessions_lost));
        }
        report
    }
}

/// Retries a write until it is acknowledged. Fails if the session of `client` has ended.
pub(super) async fn write_with_retry(client: &Client) -> Result<()> {
    with_timeout("a write to succeed", async {
        while let Err(error) = client.set(ROOT, "", -1).await {
            ensure!(!client.state().is_final(), "the session was lost: {error}");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    })
    .await
}

/// Awaits `future` for at most [`TIMEOUT`]. `goal` describes the wait in errors.
pub(super) async fn with_timeout<T>(
    goal: &str,
    future: impl Future<Output = Result<T>>,
) -> Result<T> {
    match tokio::time::timeout(TIMEOUT, future).await {
        Ok(result) => result.with_context(|| format!("failed while waiting for {goal}")),
        Err(_) => bail!("timed out after {TIMEOUT:?} waiting for {goal}"),
    }
}
