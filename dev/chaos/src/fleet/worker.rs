//! Runs `pinfold work` for one language, injects faults into it, and records them in the ledger.
//!
//! Only the supervisor is frozen. If its whole machine froze, handlers could overlap, as
//! docs/jobs/keys.md warns.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use fastrand::Rng;
use pinfold_testkit::relay::Relay;
use rustix::process::Signal;
use tokio::time::sleep;
use xtask::build::languages::Program;

use super::history::History;
use super::ledger::Ledger;
use super::supervisor::{Supervisor, work_command};
use crate::cluster::Cluster;
use crate::harness::SERVING_TIMEOUT;

/// The values of `--processes` and `--concurrency` from which a supervisor draws its own.
const SIZES: [(usize, usize); 5] = [(2, 1), (2, 4), (2, 8), (1, 16), (1, 16)];
/// The interval at which the supervisors' logs and exits are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time that a fault waits for a handler that is worth hitting.
const AIM_TIMEOUT: Duration = Duration::from_secs(6);

/// The machine of one language, on which one supervisor follows another.
pub(super) struct Worker<'a> {
    pinfold: PathBuf,
    program: &'a Program,
    dir: &'a Path,
    ledger: &'a Ledger,
    random: Rng,
    /// The machine's link to each server.
    links: Vec<Relay>,
    /// The supervisors that are stopping, followed by the current one.
    supervisors: Vec<Supervisor>,
    starts: usize,
}

impl<'a> Worker<'a> {
    pub(super) fn start(
        program: &'a Program,
        cluster: &Cluster,
        dir: &'a Path,
        ledger: &'a Ledger,
        random: Rng,
    ) -> Result<Worker<'a>> {
        let links = cluster.ids().map(|id| Relay::unframed(cluster.address(id)));
        let (pinfold, links) = (cluster.program.clone(), links.collect::<Result<_, _>>()?);
        let supervisors = Vec::new();
        let mut worker =
            Worker { pinfold, program, dir, ledger, random, links, supervisors, starts: 0 };
        worker.start_supervisor()?;
        Ok(worker)
    }

    fn start_supervisor(&mut self) -> Result<()> {
        self.starts += 1;
        let name = format!("{}-{}", self.program.language, self.starts);
        let mut command = work_command(&self.pinfold, self.program, self.dir, &name);
        let hosts: Vec<&str> = self.links.iter().map(Relay::address).collect();
        command.args(["--hosts", &hosts.join(",")]);

        // The longer session outlasts a time limit and the master's margin on top of it.
        let timeout = Duration::from_secs([3, 3, 8][self.random.usize(..3)]);
        let (processes, concurrency) = SIZES[self.random.usize(..SIZES.len())];
        command.args([format!("--processes={processes}"), format!("--concurrency={concurrency}")]);
        let language = self.program.language;
        self.ledger.write(&format!("worker {name} {language} {processes} {concurrency}"))?;
        self.ledger.write(&format!("note {name} has a session timeout of {timeout:?}"))?;
        self.supervisors.push(Supervisor::spawn(command, name, timeout, self.dir, self.ledger)?);
        Ok(())
    }

    /// Deploys a new supervisor while the current one runs the job `canary`, and then injects one
    /// fault after another until `end`. None is left when this returns.
    pub(super) async fn suffer_until(&mut self, end: Instant, canary: &str) -> Result<()> {
        self.aim(end, |history| history.has_started(canary)).await?;
        self.deploy().await?;

        loop {
            let pause = Duration::from_millis(self.random.u64(1_000..4_000));
            self.watch_until(end.min(Instant::now() + pause)).await?;
            self.wait_for_victim(end).await?;
            if Instant::now() >= end {
                return Ok(());
            }
            self.inject_fault(end).await?;
        }
    }

    /// Waits for the supervisor to start a handler that a fault could make overlap: a long one that
    /// has a time limit, or whose last attempt has a key, a limit or a schedule.
    async fn wait_for_victim(&mut self, end: Instant) -> Result<()> {
        let name = self.current().name.clone();
        let known_runs = self.ledger.read()?.runs.len();
        let has_victim = |history: &History| {
            history.runs[known_runs..].iter().any(|run| {
                let terms = history.terms(run);
                let holds_place = run.is_last_attempt() && !terms.groups.is_empty();
                let has_time_limit = terms.time_limit_ms.is_some();
                run.worker == name && terms.is_long && (has_time_limit || holds_place)
            })
        };
        self.aim(end, has_victim).await
    }

    /// Waits for `has_target`, but at most for [`AIM_TIMEOUT`] or until `end`.
    async fn aim(&mut self, end: Instant, has_target: impl Fn(&History) -> bool) -> Result<()> {
        let end = end.min(Instant::now() + AIM_TIMEOUT);
        while Instant::now() < end && !has_target(&*self.ledger.read()?) {
            self.watch_until(Instant::now() + WATCH_INTERVAL).await?;
        }
        Ok(())
    }

    /// Starts a new supervisor, and stops the old one.
    async fn deploy(&mut self) -> Result<()> {
        let old = self.supervisors.len() - 1;
        self.start_supervisor()?;
        self.supervisors[old].stop(self.ledger, &mut self.random).await
    }

    async fn inject_fault(&mut self, end: Instant) -> Result<()> {
        let Supervisor { name, session_timeout, .. } = self.current();
        let (name, session_timeout) = (name.clone(), *session_timeout);
        let duration = match self.random.u8(..4) {
            0 => session_timeout.mul_f64(0.3 + self.random.f64() * 0.8),
            _ => session_timeout + Duration::from_secs(2),
        };
        let end = end.min(Instant::now() + duration);
        match self.random.u8(..8) {
            0 => {
                self.ledger.write(&format!("kill {name}"))?;
                drop(self.supervisors.pop());
                self.start_supervisor()
            }
            1 | 2 => self.deploy().await,
            3 | 4 => {
                self.ledger.write(&format!("freeze {name}"))?;
                self.current().signal(Signal::STOP)?;
                tokio::time::sleep_until(end.into()).await;
                self.current().signal(Signal::CONT)?;
                self.ledger.write(&format!("thaw {name}"))
            }
            _ => {
                self.cut_off()?;
                self.watch_until(end).await?;
                self.reconnect()
            }
        }
    }

    /// Cuts the links to all servers, in a random way.
    pub(super) fn cut_off(&mut self) -> Result<()> {
        self.ledger.write(&format!("note {} is cut off", self.current().name))?;
        let cut = if self.random.bool() { Relay::silence } else { Relay::close };
        self.links.iter().for_each(cut);
        Ok(())
    }

    pub(super) fn reconnect(&self) -> Result<()> {
        self.links.iter().for_each(Relay::open);
        self.ledger.write(&format!("note {} is reachable", self.current().name))
    }

    /// Records the supervisors' lapses and exits. Only returns if one of them fails.
    pub(super) async fn watch(&mut self) -> Result<()> {
        loop {
            self.check()?;
            sleep(WATCH_INTERVAL).await;
        }
    }

    /// Waits for the stopped supervisors to exit, and kills the current one.
    pub(super) async fn finish(mut self) -> Result<()> {
        let deadline = Instant::now() + SERVING_TIMEOUT;
        self.check()?;
        while let [stopping, _, ..] = &self.supervisors[..] {
            ensure!(Instant::now() < deadline, "{} does not exit after its stop", stopping.name);
            self.watch_until(Instant::now() + WATCH_INTERVAL).await?;
        }
        Ok(())
    }

    async fn watch_until(&mut self, end: Instant) -> Result<()> {
        tokio::time::timeout_at(end.into(), self.watch()).await.unwrap_or(Ok(()))
    }

    fn check(&mut self) -> Result<()> {
        for mut supervisor in std::mem::take(&mut self.supervisors) {
            if supervisor.check(self.ledger)? {
                self.supervisors.push(supervisor);
            }
        }
        Ok(())
    }

    fn current(&self) -> &Supervisor {
        self.supervisors.last().expect("a supervisor is running")
    }
}
