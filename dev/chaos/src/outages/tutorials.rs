//! Runs the tutorials' leaders and watchers, unchanged, in one election.
//!
//! The leader in each language suffers each [`Fault`]. A candidate is only stopped while it leads,
//! so every candidate that has survived a fault must lead again.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use pinfold_recipes::{LeaderElection, ensure_path};
use pinfold_testkit::ServerProcess;
use pinfold_testkit::relay::Relay;
use rustix::process::Signal;
use xtask::build::{capi, node, python, workspace};

use crate::cluster::{Cluster, Config};
use crate::harness::{SERVING_TIMEOUT, connect, wait_for};

/// The server limits the programs' default session timeout to this value.
const SESSION_TIMEOUT: Duration = Duration::from_secs(3);
const OUTAGE: Duration = Duration::from_millis(3_500);

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The leader is killed.
    Kill,
    /// The leader and a watcher are cut off until another candidate leads.
    Partition,
    /// The server is frozen for longer than the session timeout.
    Freeze,
    /// The server is down for longer than the session timeout.
    Outage,
    /// The leader receives SIGTERM during a step.
    Terminate,
}

const FAULTS: [Fault; 5] =
    [Fault::Kill, Fault::Partition, Fault::Freeze, Fault::Outage, Fault::Terminate];

/// Builds and starts the programs and the server binary `server`, and keeps all files in `dir`.
pub(super) async fn start(server: &Path, dir: &Path) -> Result<Election> {
    let settings = format!("tickTime=200\nmaxSessionTimeout={}\n", SESSION_TIMEOUT.as_millis());
    let config = Config { size: 1, settings: &settings, is_faulty: false };
    let cluster = Cluster::on_loopback(server, dir, config).await?;
    Election::start(cluster, dir)
}

/// Runs the scenario.
pub(super) async fn run(mut election: Election) -> Result<()> {
    let count = election.candidates.len();
    election.expect_watchers("color: ", "none").await?;
    for fault in FAULTS {
        eprintln!("the tutorials' election: {fault:?}");
        for index in 0..count {
            let round = format!("{fault:?} while {} leads", election.candidates[index].name);
            election.inject(fault, index, &round).await.context(round)?;
        }
    }
    for remaining in (0..count).rev() {
        let step = election.next_step().await?;
        election.stop(step, Signal::INT).await?;
        election.expect_watchers("candidates: ", &remaining.to_string()).await?;
    }
    Ok(())
}

/// A line in which a candidate reports the start of its term or the end of a step.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Step {
    token: i64,
    /// The index of the candidate.
    leader: usize,
}

/// A candidate and a watcher in each language, which share a link to the server.
pub(super) struct Election {
    candidates: Vec<Program>,
    watchers: Vec<Program>,
    links: Vec<Relay>,
    cluster: Cluster,
    /// The highest token seen so far.
    token: i64,
    /// The number of steps with a lower token when `token` was first seen.
    earlier_steps: usize,
}

impl Election {
    fn start(cluster: Cluster, dir: &Path) -> Result<Election> {
        let (mut candidates, mut watchers, mut links) = (Vec::new(), Vec::new(), Vec::new());
        for extension in ["c", "py", "mjs"] {
            let link = Relay::to(cluster.address(1))?;
            candidates.push(Program::build("leader", extension, link.address(), dir)?);
            watchers.push(Program::build("follow", extension, link.address(), dir)?);
            links.push(link);
        }
        candidates.iter_mut().chain(&mut watchers).try_for_each(Program::start)?;
        Ok(Election { candidates, watchers, links, cluster, token: 0, earlier_steps: 0 })
    }

    /// Injects `fault` while the candidate `index` leads, and checks that the watchers see `color`.
    async fn inject(&mut self, fault: Fault, index: usize, color: &str) -> Result<()> {
        let step = self.elect(index).await?;
        match fault {
            Fault::Kill => self.candidates[index].start()?,
            Fault::Partition => self.links[index].silence(),
            Fault::Freeze => self.cluster.pause(1, OUTAGE).await?,
            Fault::Outage => {
                self.cluster.kill(1)?;
                tokio::time::sleep(OUTAGE).await;
                self.cluster.start(1)?;
            }
            Fault::Terminate => self.replace(step).await?,
        }
        self.wait("a new term", |election| Ok((election.token > step.token).then_some(()))).await?;
        let client = connect(self.cluster.address(1), SESSION_TIMEOUT).await?;
        ensure_path(&client, "/color").await?;
        client.set("/color", color.to_owned(), -1).await?;
        self.links[index].open();
        self.expect_watchers("color: ", color).await
    }

    /// Replaces one leader after another until the candidate `index` leads.
    async fn elect(&mut self, index: usize) -> Result<Step> {
        loop {
            self.wait_for_candidates().await?;
            let step = self.next_step().await?;
            if step.leader == index {
                return Ok(step);
            }
            self.replace(step).await?;
        }
    }

    /// Waits until all candidates have started and joined the election.
    async fn wait_for_candidates(&mut self) -> Result<()> {
        let is_ready = |program: &Program| {
            program.process.as_ref().is_some_and(|process| process.log().contains("a candidate"))
        };
        let started =
            |election: &mut Election| Ok(election.candidates.iter().all(is_ready).then_some(()));
        self.wait("the candidates to start", started).await?;
        self.expect_watchers("candidates: ", &self.candidates.len().to_string()).await
    }

    async fn replace(&mut self, step: Step) -> Result<()> {
        self.stop(step, Signal::TERM).await?;
        self.candidates[step.leader].start()
    }

    /// Signals the leader of `step`, and checks that it has written, resigned and exited cleanly.
    async fn stop(&mut self, step: Step, signal: Signal) -> Result<()> {
        let leader = &mut self.candidates[step.leader];
        let name = leader.name.clone();
        let mut process = leader.process.take().context("a stopped candidate took a step")?;
        process.signal(signal)?;
        let status = self.wait(&format!("{name} to exit"), |_| process.try_wait()).await?;
        ensure!(status.success(), "{name} failed after {signal:?} ({status}):\n{}", process.log());

        let client = connect(self.cluster.address(1), SESSION_TIMEOUT).await?;
        let written: i64 = str::from_utf8(&client.get("/guide/status").await?.0)?.parse()?;
        ensure!(written >= step.token, "{name} did not write its token {}", step.token);
        let leader = LeaderElection::new(client, "/guide/leader").leader().await?;
        ensure!(leader.is_none_or(|leader| leader.token > step.token), "{name} did not resign");
        Ok(())
    }

    /// Waits until the leader has finished a step, and has therefore just begun the next one.
    async fn next_step(&mut self) -> Result<Step> {
        let before = self.steps()?.len();
        let finished = |election: &mut Election| {
            let steps = election.steps()?;
            // The first line of a term reports only its start.
            Ok(match steps[..] {
                [.., previous, last] if steps.len() > before && previous == last => Some(last),
                _ => None,
            })
        };
        self.wait("a step", finished).await
    }

    /// Waits until each watcher's last line that starts with `prefix` continues with `value`.
    async fn expect_watchers(&mut self, prefix: &str, value: &str) -> Result<()> {
        for index in 0..self.watchers.len() {
            let goal = format!("{} to print \"{prefix}{value}\"", self.watchers[index].name);
            let printed = |election: &mut Election| {
                let output = election.watchers[index].output()?;
                let last = output.lines().rev().find_map(|line| line.strip_prefix(prefix));
                Ok((last == Some(value)).then_some(()))
            };
            self.wait(&goal, printed).await?;
        }
        Ok(())
    }

    /// Polls for a value. Fails if a program exits or two terms overlap in the meantime.
    async fn wait<T>(
        &mut self,
        goal: &str,
        mut poll: impl FnMut(&mut Election) -> Result<Option<T>>,
    ) -> Result<T> {
        let checked = || {
            self.candidates.iter_mut().chain(&mut self.watchers).try_for_each(Program::check)?;
            self.check_overlap()?;
            poll(self)
        };
        wait_for(goal, SERVING_TIMEOUT, checked).await
    }

    /// Fails if a step has ended after a later term had begun.
    fn check_overlap(&mut self) -> Result<()> {
        let steps = self.steps()?;
        let earlier = steps.partition_point(|step| step.token < self.token);
        if earlier > self.earlier_steps {
            let name = &self.candidates[steps[earlier - 1].leader].name;
            bail!("{name} was still in a step when the term with token {} began", self.token);
        }
        if let Some(&Step { token, .. }) = steps.last().filter(|step| step.token > self.token) {
            // The logs are not read atomically. A second pass has all that preceded the new term.
            self.earlier_steps = self.steps()?.partition_point(|step| step.token < token);
            self.token = token;
        }
        Ok(())
    }

    /// Returns the steps of all candidates, ordered by token.
    fn steps(&self) -> Result<Vec<Step>> {
        let mut steps = Vec::new();
        for (leader, candidate) in self.candidates.iter().enumerate() {
            let parse = |line: &str| {
                let token = line.split_once(" with token ")?.1.strip_suffix('\n')?.parse().ok()?;
                Some(Step { token, leader })
            };
            steps.extend(candidate.output()?.split_inclusive('\n').filter_map(parse));
        }
        steps.sort();
        Ok(steps)
    }
}

/// A program in `examples/guides`. Dropping the value kills its process.
struct Program {
    name: String,
    command: Command,
    log: PathBuf,
    process: Option<ServerProcess>,
}

impl Program {
    fn build(stem: &str, extension: &str, hosts: &str, dir: &Path) -> Result<Program> {
        let name = format!("{stem}.{extension}");
        let source = workspace::root().join("examples/guides").join(&name);
        let (executable, script) = match extension {
            "py" => (python::interpreter()?, Some(source)),
            "mjs" => (node::prepare().map(|()| "node".into())?, Some(source)),
            _ => (capi::compile(&source)?, None),
        };
        let mut command = Command::new(executable);
        command.args(script).env("PINFOLD_HOSTS", hosts);
        Ok(Program { log: dir.join(format!("{name}.log")), name, command, process: None })
    }

    /// Starts a new process, and kills the previous one if it is running.
    fn start(&mut self) -> Result<()> {
        self.process = Some(ServerProcess::spawn(&mut self.command, "", &self.log)?);
        Ok(())
    }

    /// Returns the output of all processes so far.
    fn output(&self) -> Result<String> {
        Ok(std::fs::read_to_string(&self.log)?)
    }

    /// Fails if the process has exited without being stopped.
    fn check(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process
            && let Some(status) = process.try_wait()?
        {
            bail!("{} exited unexpectedly ({status}):\n{}", self.name, process.log());
        }
        Ok(())
    }
}
