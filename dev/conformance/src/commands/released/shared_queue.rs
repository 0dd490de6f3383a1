//! Checks that the processes of the last release share a task queue with the current ones.
//!
//! In the main scenario, each version runs a master, a worker and a claiming worker. The masters
//! take turns to lead, while processes are killed in the middle of their work. Every job must end
//! with its own result, and both masters must run the schedules that either version has stored.

mod announcements;
mod cancellations;
mod supervision;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use pinfold_client::{Client, Options};
use pinfold_recipes::{JobId, Overlap, ScheduleDefinition, Schedules, TaskOptions, TaskQueue};
use pinfold_server::embedded::Server;
use tokio::runtime::Runtime;
use xtask::build::release::Programs;
use xtask::step;

const ROOT: &str = "/shared";
const VERSIONS: [&str; 2] = ["released", "current"];
/// The number of terms. Under each master, each of the four workers is killed once.
const ROUNDS: usize = 8;
const JOBS_PER_BATCH: usize = 40;
const ROUND_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Runs every scenario, and adds those that fail to `failures`.
pub(super) fn check(failures: &mut Vec<String>) -> Result<()> {
    let programs = [Programs::released()?, Programs::current()?];
    let [released, current] = &programs;
    let (server, runtime) = (Server::start()?, Runtime::new()?);
    let hosts = &server.address();
    let mut record = |name: &str, outcome| step::record_result(name, outcome, failures);

    let registration = announcements::registration(hosts, current);
    record("a worker's registration", run_timed(&runtime, registration));

    for (version, own, other) in [("released", released, current), ("current", current, released)] {
        let root = format!("/{version}-master");
        let outcome = run_timed(&runtime, workflows::run(hosts, &root, own, other));
        record(&format!("a workflow under the {version} master"), outcome);

        let root = format!("/{version}-supervisor");
        let outcome = run_timed(&runtime, supervision::run(hosts, &root, own, other));
        record(&format!("a compiled worker under the {version} supervisor"), outcome);
    }

    record("cancellations", run_timed(&runtime, cancellations::run(hosts, &programs)));
    record("kills", runtime.block_on(share_queue(hosts, &programs)));
    Ok(())
}

fn run_timed(runtime: &Runtime, scenario: impl Future<Output = Result<()>>) -> Result<()> {
    let timed = runtime.block_on(async { tokio::time::timeout(ROUND_TIMEOUT, scenario).await });
    timed.map_err(|_| anyhow!("the scenario did not finish within {ROUND_TIMEOUT:?}"))?
}

/// A running master, worker or supervisor, which is killed when the value is dropped.
struct QueueProcess {
    command: Command,
    child: Child,
}

impl QueueProcess {
    fn start(programs: &Programs, arguments: [&str; 4]) -> Result<QueueProcess> {
        let mut command = Command::new(&programs.queue_process);
        command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped());
        QueueProcess::spawn(command)
    }

    fn spawn(mut command: Command) -> Result<QueueProcess> {
        let child = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(QueueProcess { command, child })
    }

    /// Runs an operator to its end, and returns what it has printed.
    fn output(programs: &Programs, arguments: [&str; 4]) -> Result<String> {
        let mut process = QueueProcess::start(programs, arguments)?;
        let output = std::io::read_to_string(process.child.stdout.take().context("no output")?)?;
        ensure!(process.child.wait()?.success(), "{:?} has failed", process.command);
        Ok(output)
    }

    fn kill_and_restart(&mut self) -> Result<()> {
        let command = &mut self.command;
        ensure!(self.child.try_wait()?.is_none(), "{command:?} has exited");
        self.child.kill()?;
        self.child.wait()?;
        self.child = command.spawn()?;
        Ok(())
    }
}

impl Drop for QueueProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The processes that share the queue, and what they have done so far.
struct SharedQueue {
    queue: TaskQueue,
    schedules: Schedules,
    /// The masters by ID, which is the name of their version.
    masters: BTreeMap<String, QueueProcess>,
    workers: Vec<QueueProcess>,
    submitted: Vec<(JobId, Bytes)>,
    /// Each master together with each worker that completed a job during its term.
    pairs: BTreeSet<(String, String)>,
}

async fn share_queue(hosts: &str, programs: &[Programs; 2]) -> Result<()> {
    let client = Client::connect(Options::new(hosts)).await?;
    let mut shared = SharedQueue {
        queue: TaskQueue::new(client.clone(), ROOT),
        schedules: Schedules::new(client, ROOT),
        masters: BTreeMap::new(),
        workers: Vec::new(),
        submitted: Vec::new(),
        pairs: BTreeSet::new(),
    };
    let single = ScheduleDefinition::every("single", Duration::from_millis(200));
    shared.schedules.add(&single.overlap(Overlap::Skip)).await?;
    for (version, program) in VERSIONS.into_iter().zip(programs) {
        // No worker runs the jobs of this schedule.
        let mut add = Command::new(&program.pinfold);
        add.env("PINFOLD_HOSTS", hosts).args(["queue", "schedule", "add", ROOT, version, ""]);
        step::output(add.args(["--every", "200ms", "--need", "absent"]))?;
        let master = QueueProcess::start(program, [hosts, ROOT, "master", version])?;
        shared.masters.insert(version.to_owned(), master);
        for role in ["worker", "claimer"] {
            let id = format!("{version}-{role}");
            shared.workers.push(QueueProcess::start(program, [hosts, ROOT, role, &id])?);
        }
    }
    for round in 0..ROUNDS {
        let timed = tokio::time::timeout(ROUND_TIMEOUT, shared.run_round(round)).await;
        timed.map_err(|_| anyhow!("round {round} did not finish within {ROUND_TIMEOUT:?}"))??;
    }
    let SharedQueue { pairs, submitted, .. } = &shared;
    let expected = shared.masters.len() * shared.workers.len();
    ensure!(pairs.len() == expected, "only these masters and workers met: {pairs:?}");
    eprintln!("{} jobs completed while {} processes were killed", submitted.len(), 2 * ROUNDS);
    Ok(())
}

impl SharedQueue {
    /// Runs one batch of jobs undisturbed, and a second one during which a worker and then the
    /// leading master are killed.
    async fn run_round(&mut self, round: usize) -> Result<()> {
        let leader = self.wait_until_ready().await?;
        for job in self.submit_batch().await? {
            let worker = self.check_result(job).await?;
            self.pairs.insert((leader.clone(), worker));
        }
        self.wait_for_schedules().await?;
        let (linked, expected) = self.submit_linked().await?;
        let batch = self.submit_batch().await?;
        self.check_result(batch.start + 1).await?;
        self.workers[round / 2].kill_and_restart()?;
        self.check_result(batch.start + JOBS_PER_BATCH / 2 + 1).await?;
        self.masters.get_mut(&leader).context("unknown leader")?.kill_and_restart()?;
        for job in batch {
            self.check_result(job).await?;
        }
        let finished = self.queue.result(&linked).await?;
        ensure!(
            finished.result == Ok(expected),
            "{linked} did not receive its input: {finished:?}"
        );
        while self.leader().await?.as_ref() == Some(&leader) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn leader(&self) -> Result<Option<String>> {
        let master = self.queue.counts().await?.master;
        Ok(master.map(|id| String::from_utf8_lossy(&id).into_owned()))
    }

    /// Waits until all workers have registered, and returns the ID of the leading master.
    async fn wait_until_ready(&self) -> Result<String> {
        loop {
            if self.queue.counts().await?.workers == self.workers.len() as u64
                && let Some(leader) = self.leader().await?
            {
                return Ok(leader);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Submits jobs, some of which are delayed or fail once. Returns their indices in `submitted`.
    async fn submit_batch(&mut self) -> Result<std::ops::Range<usize>> {
        let indices = self.submitted.len()..self.submitted.len() + JOBS_PER_BATCH;
        let job = |index: usize| {
            let payload = format!("{index}{}", if index.is_multiple_of(5) { "!" } else { "" });
            let options = TaskOptions::new()
                .max_attempts(10)
                .initial_backoff(Duration::from_millis(50))
                .delay(Duration::from_millis(if index % 10 == 9 { 300 } else { 0 }));
            (Bytes::from(payload), options)
        };
        let batch: Vec<_> = indices.clone().map(job).collect();
        let jobs = self.queue.submit_batch_with(batch.clone()).await?;
        self.submitted.extend(jobs.into_iter().zip(batch.into_iter().map(|(payload, _)| payload)));
        Ok(indices)
    }

    /// Submits a job that receives the result of a delayed one. Returns it and its own result.
    async fn submit_linked(&self) -> Result<(JobId, Bytes)> {
        let options = TaskOptions::new().max_attempts(10);
        let delayed = options.clone().delay(Duration::from_millis(300));
        let input = self.queue.submit_with("7".into(), delayed).await?;
        let linked = self.queue.submit_with("[null]".into(), options.inputs([("/0", input)]));
        Ok((linked.await?, "[7]".into()))
    }

    /// Waits for the result of a submitted job, and returns the worker that completed it.
    async fn check_result(&self, index: usize) -> Result<String> {
        let (job, payload) = &self.submitted[index];
        let finished = self.queue.result(job).await?;
        let result = finished.result.map_err(|reason| anyhow!("{job} failed: {reason}"))?;
        ensure!(result == payload, "{job} has the result {result:?} instead of {payload:?}");
        Ok(finished.worker)
    }

    /// Waits until the leading master has submitted a job for every schedule.
    async fn wait_for_schedules(&self) -> Result<()> {
        let before = self.schedules.list().await?;
        loop {
            let after = self.schedules.list().await?;
            let mut both = before.iter().zip(&after);
            for status in &after {
                let is_kept =
                    status.name != "single" || status.schedule.get_overlap() == Overlap::Skip;
                ensure!(is_kept, "a master has dropped the overlap policy of a schedule");
            }
            if both.all(|(before, after)| after.last_ms > before.last_ms) {
                return Ok(());
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}
