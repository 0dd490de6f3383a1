//! Runs two members of a partitioner in each of Python, Node and C through faults and deployments.
//!
//! The members are the `members` programs in the `programs` directory, which divide the partitions
//! evenly. A partition's work reads the number in `/checkpoints/ITEM`, and raises it by one with a
//! guarded write after each step. All members append lines to one ledger for the [`judge`]:
//!
//! ```text
//! step ITEM MEMBER TOKEN TIME   a step begins
//! end ITEM MEMBER TOKEN TIME    the work returns or fails
//! ```
//!
//! TIME is the machine's monotonic clock in nanoseconds. A step reads it before it checks its hold,
//! so a pause between the check and the line cannot look like a late step.

mod judge;

use std::fmt;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use judge::Judge;
use pinfold_recipes::ensure_path;
use pinfold_testkit::ServerProcess;
use rustix::process::Signal;
use xtask::build::languages::Program;

use crate::cluster::{Cluster, Config};
use crate::harness::{SERVING_TIMEOUT, connect, wait_for};

/// The number of partitions, which the programs also have.
const PARTITIONS: usize = 64;
/// The server limits the programs' default session timeout to this value.
const SESSION_TIMEOUT: Duration = Duration::from_secs(2);
const OUTAGE: Duration = Duration::from_secs(3);
/// Delay between two reads of the ledger.
const READ_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug, Default, serde::Serialize)]
pub(super) struct Report {
    cycles: u32,
    ownerships: usize,
    checkpoints: u64,
    /// The longest time in a deployment from the end of a partition's work to its next step.
    longest_unowned_ms: u128,
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { cycles, ownerships, checkpoints, longest_unowned_ms } = self;
        write!(
            out,
            "{PARTITIONS} partitions in {cycles} cycles: {ownerships} ownerships, {checkpoints} \
             checkpoints; longest time without an owner in a deployment: {longest_unowned_ms} ms"
        )
    }
}

/// The members, their server and their judge. Dropping the value stops the processes.
pub(super) struct Fleet {
    /// Each half has one member in each language.
    members: Vec<Member>,
    cluster: Cluster,
    ledger: BufReader<File>,
    /// The part of the ledger's next line that has been read.
    line: String,
    judge: Judge,
}

impl Fleet {
    /// Starts `programs` and the server binary `server`, and keeps all files in `dir`.
    pub(super) async fn start(programs: &[Program], server: &Path, dir: &Path) -> Result<Fleet> {
        let settings = format!("tickTime=200\nmaxSessionTimeout={}\n", SESSION_TIMEOUT.as_millis());
        let config = Config { size: 1, settings: &settings, is_faulty: false };
        let cluster = Cluster::on_loopback(server, dir, config).await?;
        let client = connect(cluster.address(1), SESSION_TIMEOUT).await?;
        for item in items() {
            ensure_path(&client, &checkpoint_path(&item)).await?;
        }

        let ledger_path = dir.join("ledger");
        File::create(&ledger_path).context("cannot create the ledger")?;
        let mut members = Vec::new();
        for half in 1..=2 {
            for program in programs {
                let id = format!("{}-{half}", program.language);
                let mut command = program.to_command();
                command.args([cluster.address(1), &id]).arg(&ledger_path);
                let log = dir.join(format!("{id}.log"));
                members.push(Member { id, command, log, process: None, is_paused: false });
            }
        }
        members.iter_mut().try_for_each(Member::start)?;

        let ledger = BufReader::new(File::open(&ledger_path)?);
        Ok(Fleet { members, cluster, ledger, line: String::new(), judge: Judge::default() })
    }

    /// Runs `cycles` cycles of kills, pauses, an outage and a deployment, and stops the members.
    pub(super) async fn run(mut self, cycles: u32) -> Result<Report> {
        self.settle().await.context("at the start")?;
        let count = self.members.len();
        let mut halves = [0..count / 2, count / 2..count];
        for cycle in 1..=cycles {
            eprintln!("the partitions: cycle {cycle} of {cycles}");
            self.kill(halves[0].clone()).await.context("after kills")?;
            self.pause(halves[1].clone()).await.context("after pauses")?;
            self.interrupt_server(cycle % 2 == 0).await.context("after an outage")?;
            self.deploy().await.context("in a deployment")?;
            halves.reverse();
        }

        self.terminate(0..count).await?;
        Ok(Report {
            cycles,
            ownerships: self.judge.ownership_count(),
            checkpoints: self.check_checkpoints().await?,
            longest_unowned_ms: self.judge.longest_unowned().as_millis(),
        })
    }

    /// Kills some members, and starts them again once the others have taken over.
    async fn kill(&mut self, indexes: Range<usize>) -> Result<()> {
        self.poll()?;
        self.members[indexes.clone()].iter_mut().for_each(|member| member.process = None);
        self.settle().await?;
        for member in &mut self.members[indexes] {
            self.judge.on_killed(&member.id);
            member.start()?;
        }
        self.settle().await
    }

    /// Pauses some members until the others have taken over, which takes an expiry.
    async fn pause(&mut self, indexes: Range<usize>) -> Result<()> {
        for (signal, is_paused) in [(Signal::STOP, true), (Signal::CONT, false)] {
            for member in &mut self.members[indexes.clone()] {
                member.signal(signal)?;
                member.is_paused = is_paused;
            }
            self.settle().await?;
        }
        Ok(())
    }

    /// Freezes or kills the server for longer than the session timeout.
    async fn interrupt_server(&mut self, is_freeze: bool) -> Result<()> {
        if is_freeze {
            self.cluster.pause(1, OUTAGE).await?;
        } else {
            self.cluster.kill(1)?;
            tokio::time::sleep(OUTAGE).await;
            self.cluster.start(1)?;
        }
        self.settle().await
    }

    /// Replaces one member after another.
    async fn deploy(&mut self) -> Result<()> {
        self.judge.set_deploying(true);
        for index in 0..self.members.len() {
            self.terminate(index..index + 1).await?;
            self.members[index].start()?;
            self.settle().await?;
        }
        self.judge.set_deploying(false);
        Ok(())
    }

    /// Sends SIGTERM to some members, and checks that they end their work and exit successfully.
    async fn terminate(&mut self, indexes: Range<usize>) -> Result<()> {
        self.members[indexes.clone()].iter_mut().try_for_each(|it| it.signal(Signal::TERM))?;
        for Member { id, process, .. } in &mut self.members[indexes.clone()] {
            let mut process = process.take().context("the member is not running")?;
            let goal = format!("{id} to exit");
            let status = wait_for(&goal, SERVING_TIMEOUT, || process.try_wait()).await?;
            ensure!(status.success(), "{id} failed after SIGTERM ({status}):\n{}", process.log());
        }
        self.poll()?;
        self.members[indexes].iter().try_for_each(|member| self.judge.check_idle(&member.id))
    }

    /// Waits until the running members have even shares, and each partition makes progress.
    async fn settle(&mut self) -> Result<()> {
        self.poll()?;
        self.judge.forget_progress();
        let deadline = Instant::now() + SERVING_TIMEOUT;
        loop {
            tokio::time::sleep(READ_INTERVAL).await;
            self.poll()?;
            let running = self.members.iter().filter(|it| it.process.is_some() && !it.is_paused);
            let running: Vec<&str> = running.map(|member| member.id.as_str()).collect();
            match self.judge.check_settled(&Vec::from_iter(items()), &running) {
                Ok(()) => return Ok(()),
                Err(error) if Instant::now() > deadline => {
                    bail!("the partitions have not settled within {SERVING_TIMEOUT:?}: {error}")
                }
                Err(_) => {}
            }
        }
    }

    /// Judges the ledger's new lines. Also fails if a process has exited without being stopped.
    fn poll(&mut self) -> Result<()> {
        while self.ledger.read_line(&mut self.line)? > 0 && self.line.ends_with('\n') {
            self.judge.on_line(&std::mem::take(&mut self.line))?;
        }
        self.members.iter_mut().try_for_each(Member::check)?;
        self.cluster.check()
    }

    /// Judges the stored checkpoints, and returns the number of their writes.
    async fn check_checkpoints(&self) -> Result<u64> {
        let client = connect(self.cluster.address(1), SESSION_TIMEOUT).await?;
        let mut writes = 0;
        for item in items() {
            let (data, stat) = client.get(&checkpoint_path(&item)).await?;
            let checkpoint = str::from_utf8(&data)?.parse()?;
            judge::check_checkpoint(&item, checkpoint, stat.version.try_into()?)?;
            writes += checkpoint;
        }
        Ok(writes)
    }
}

fn items() -> impl Iterator<Item = String> {
    (0..PARTITIONS).map(|number| format!("p{number}"))
}

fn checkpoint_path(item: &str) -> String {
    format!("/checkpoints/{item}")
}

/// A member, which keeps its ID when it is restarted. Dropping the value kills its process.
struct Member {
    id: String,
    command: Command,
    log: PathBuf,
    process: Option<ServerProcess>,
    is_paused: bool,
}

impl Member {
    fn start(&mut self) -> Result<()> {
        self.process = Some(ServerProcess::spawn(&mut self.command, "", &self.log)?);
        Ok(())
    }

    fn signal(&mut self, signal: Signal) -> Result<()> {
        self.process.as_mut().context("the member is not running")?.signal(signal)
    }

    /// Fails if the process has exited without being stopped.
    fn check(&mut self) -> Result<()> {
        if let Some(process) = &mut self.process
            && let Some(status) = process.try_wait()?
        {
            bail!("{} exited unexpectedly ({status}):\n{}", self.id, process.log());
        }
        Ok(())
    }
}
