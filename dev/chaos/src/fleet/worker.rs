//! Runs `pinfold work` for one language, injects faults into it, and records them in the ledger.
//!
//! Only the supervisor is frozen. If its whole machine froze, handlers could overlap, as
//! docs/jobs/keys.md warns.

use super::history::{History, Line};
use super::ledger::Ledger;
use crate::cluster::Cluster;
use crate::harness::SERVING_TIMEOUT;
use anyhow::{Result, ensure};
use fastrand::Rng;
use pinfold_testkit::ServerProcess;
use pinfold_testkit::relay::Relay;
use rustix::process::Signal;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};
use tokio::time::sleep;
use xtask::build::languages::Program;
use xtask::build::node;

/// The messages with which a supervisor reports that its session has or may have expired.
///
/// The judge needs them because a busy machine causes outages that the harness has not injected.
/// In turn, a cut link or a fault of the servers excuses nothing unless it has this effect.
const LAPSE_MESSAGES: [&str; 2] = ["stopping the handlers that", "lost the session"];
/// The interval at which the supervisors' logs and exits are checked.
const WATCH_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum time that a fault waits for a handler that is worth hitting.
const AIM_TIMEOUT: Duration = Duration::from_secs(6);

/// Returns the command that runs `program` in `dir` as the worker `name`.
pub(super) fn work_command(pinfold: &Path, program: &Program, dir: &Path, name: &str) -> Command {
    let Program { language, command: program } = program;
    let mut command = Command::new(pinfold);
    command.arg("work").current_dir(dir).env("FLEET_WORKER", name).process_group(0);
    match *language {
        "python" => command
            .args(["fleet:app", "--python", &program[0]])
            .env("PYTHONPATH", Path::new(&program[1]).with_file_name("")),
        "node" => command.arg(&program[1]).env("NODE_PATH", node::modules()),
        _ => command.args(["--exec", &program[0]]),
    };
    command.args(["--id", name, "--able", language]);
    command.args(["--processes=2", "--grace=1s", "--cancel-grace=1s", "--import-timeout=90s"]);
    command
}

/// One `pinfold work` process. Dropping it kills the process and its children.
struct Supervisor {
    name: String,
    process: ServerProcess,
    session_timeout: Duration,
    is_stopping: bool,
    /// The number of lapses in the log when it was last read.
    lapses: usize,
    /// The length of the ledger before the log was last read.
    checked_at: Line,
}

impl Supervisor {
    /// Records any new lapse, and the exit of a stopped process. Returns `false` after that exit.
    fn check(&mut self, ledger: &Ledger) -> Result<bool> {
        let (name, status) = (&self.name, self.process.try_wait()?);
        let since = std::mem::replace(&mut self.checked_at, ledger.read()?.lines.len());
        let log = self.process.log();
        let lapses = LAPSE_MESSAGES.iter().map(|message| log.matches(message).count()).sum();
        if std::mem::replace(&mut self.lapses, lapses) < lapses {
            ledger.write(&format!("lapse {name} {since}"))?;
        }
        let Some(status) = status else { return Ok(true) };
        // SIGTERM kills a supervisor that has not installed its signal handler yet.
        let is_expected = self.is_stopping && matches!(status.code(), None | Some(0 | 75));
        ensure!(is_expected, "{name} exited unexpectedly ({status}); see {name}.log");
        ledger.write(&format!("exit {name} {}", status.code().unwrap_or(-1)))?;
        Ok(false)
    }
}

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
        let seconds = [3, 3, 8][self.random.usize(..3)];
        let concurrency = [1, 4, 8, 8][self.random.usize(..4)];
        let options = format!("--session-timeout={seconds}s --concurrency={concurrency}");
        self.ledger.write(&format!("note {name} starts with {options}"))?;
        let log = self.dir.join(format!("{name}.log"));
        self.supervisors.push(Supervisor {
            name,
            process: ServerProcess::spawn(command.args(options.split(' ')), "", &log)?,
            session_timeout: Duration::from_secs(seconds),
            is_stopping: false,
            lapses: 0,
            checked_at: self.ledger.read()?.lines.len(),
        });
        Ok(())
    }

    /// Injects one fault after another until `end`. None is left when this returns.
    pub(super) async fn suffer_until(&mut self, end: Instant) -> Result<()> {
        loop {
            let calm = Duration::from_millis(self.random.u64(1_000..4_000));
            self.watch_until(end.min(Instant::now() + calm)).await?;
            self.wait_for_victim(end.min(Instant::now() + AIM_TIMEOUT)).await?;
            if Instant::now() >= end {
                return Ok(());
            }
            self.inject_fault(end).await?;
        }
    }

    /// Waits until `end` for the supervisor to start a handler that a fault could make overlap: a
    /// long one that has a time limit, or whose last attempt has a key, a limit or a schedule.
    async fn wait_for_victim(&mut self, end: Instant) -> Result<()> {
        let (name, ledger) = (self.current().name.clone(), self.ledger);
        let known_runs = ledger.read()?.runs.len();
        let has_victim = |history: &History| {
            history.runs[known_runs..].iter().any(|run| {
                let terms = history.terms(run);
                let holds_place = run.is_last_attempt() && !terms.groups.is_empty();
                run.worker == name && terms.is_long && (terms.has_time_limit || holds_place)
            })
        };
        while Instant::now() < end && !has_victim(&*ledger.read()?) {
            self.watch_until(Instant::now() + WATCH_INTERVAL).await?;
        }
        Ok(())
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
                self.current().process.kill();
                self.supervisors.pop();
                self.start_supervisor()
            }
            1 | 2 => {
                self.ledger.write(&format!("stop {name}"))?;
                self.current().is_stopping = true;
                self.current().process.signal(Signal::TERM)?;
                self.start_supervisor()
            }
            3 | 4 => {
                self.ledger.write(&format!("freeze {name}"))?;
                self.current().process.signal(Signal::STOP)?;
                tokio::time::sleep_until(end.into()).await;
                self.current().process.signal(Signal::CONT)?;
                self.ledger.write(&format!("thaw {name}"))
            }
            _ => {
                self.ledger.write(&format!("note {name} is cut off"))?;
                let cut = if self.random.bool() { Relay::silence } else { Relay::close };
                self.links.iter().for_each(cut);
                self.watch_until(end).await?;
                self.links.iter().for_each(Relay::open);
                self.ledger.write(&format!("note {name} is reachable"))
            }
        }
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
            ensure!(Instant::now() < deadline, "{} does not exit after SIGTERM", stopping.name);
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

    fn current(&mut self) -> &mut Supervisor {
        self.supervisors.last_mut().expect("a supervisor is running")
    }
}

#[cfg(test)]
mod tests {
    use xtask::build::workspace;

    /// If a message changed unnoticed, the judge would reject what an outage allows.
    #[test]
    fn supervisor_still_logs_the_lapse_messages() {
        let sources = [
            "core/recipes/src/tasks/worker/worker_loop/outage.rs",
            "server/cli/src/work/supervisor.rs",
        ];
        for (message, source) in super::LAPSE_MESSAGES.into_iter().zip(sources) {
            let text = std::fs::read_to_string(workspace::root().join(source)).unwrap();
            assert!(text.contains(message), "{source} no longer logs {message:?}");
        }
    }
}
