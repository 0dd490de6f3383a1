//! Tests that a job produces only one result, even if it runs twice.
//!
//! The test pauses a worker in the middle of a job. The worker's session expires, and a second
//! worker completes the job. The test then resumes the first worker, which finishes the job too.
//! There must be exactly one result. The first worker must be notified that it lost the job, and it
//! must accept the next job.
//!
//! The mixed-language run also kills the master during the pause. A backup master in another
//! language then has to reassign the job.

use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use pinfold_client::{Client, Options};
use pinfold_recipes::{JobId, JobResult, TaskQueue, submit};
use rustix::fs::OFlags;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{sleep, timeout};
use xtask::build::languages::{self, Program};
use xtask::processes::{OutputLine, Processes};
use xtask::step;

use crate::commands::fail_if_any;
use crate::servers::{Server, temp_dir};

/// The example that provides the master and worker programs. Each of its jobs counts the words in a
/// file.
const EXAMPLE: &str = "05-master-worker";
/// The session timeout is at most 20 ticks, so the paused worker expires within 4 seconds.
const SETTINGS: &[(&str, &str)] = &[("tickTime", "200")];
const RUN_TIMEOUT: Duration = Duration::from_secs(90);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Runs the test once per language, and once more with all languages mixed.
pub(super) fn run(languages: &[&str], only: Option<Server>) -> Result<()> {
    let programs = languages.iter().map(|language| languages::example(language, EXAMPLE));
    let programs = programs.collect::<Result<Vec<_>>>()?;
    let runtime = tokio::runtime::Runtime::new()?;
    let mut failures = Vec::new();
    for server in Server::select(only, "the double execution test") {
        let running = server.start(SETTINGS, Stdio::null())?;
        for roles in Roles::all(&programs) {
            let test =
                async { timeout(RUN_TIMEOUT, Cluster::run(running.address(), &roles)).await };
            let result = runtime.block_on(test);
            let result = result.unwrap_or_else(|_| Err(anyhow!("timed out after {RUN_TIMEOUT:?}")));
            let name = format!("double execution, {}/{server}", roles.name);
            step::record_result(&name, result, &mut failures);
        }
    }
    fail_if_any(&failures)
}

/// The programs that act as masters and workers in one run.
struct Roles<'a> {
    name: &'static str,
    /// The programs of the masters. The first one is the initial leader. The second one, if
    /// present, is the backup.
    masters: Vec<&'a Program>,
    /// The worker to pause, followed by the other workers.
    workers: Vec<&'a Program>,
}

impl Roles<'_> {
    fn all(programs: &[Program]) -> Vec<Roles<'_>> {
        let single = programs.iter().map(|program| Roles {
            name: program.language,
            masters: vec![program],
            workers: vec![program; 2],
        });
        let mixed = (programs.len() > 1).then(|| Roles {
            name: "mixed",
            masters: programs.iter().take(2).collect(),
            workers: programs.iter().rev().collect(),
        });
        single.chain(mixed).collect()
    }
}

/// The master and worker processes that share one task queue.
struct Cluster {
    client: Client,
    queue: TaskQueue,
    root: String,
    processes: Processes,
    output: UnboundedReceiver<OutputLine>,
    dir: tempfile::TempDir,
}

impl Cluster {
    async fn run(address: &str, roles: &Roles<'_>) -> Result<()> {
        let root = format!("/late-{}", roles.name);
        let dir = temp_dir()?;
        let client = Client::connect(Options::new(address)).await.context("cannot connect")?;
        let queue = TaskQueue::new(client.clone(), &root);
        let (processes, output) = Processes::new(address, &root, dir.path());
        let mut cluster = Cluster { client, queue, root, processes, output, dir };
        for (master, program) in with_names("m", &roles.masters) {
            cluster.processes.start(program, "master", &master)?;
            if master == "m1" {
                cluster.wait_for_line("m1", "master m1 elected ").await?;
            }
        }
        cluster.execute_twice(roles).await?;
        cluster.processes.check()?;
        cluster.processes.stop()?;
        cluster.client.close().await.context("cannot close the session")
    }

    async fn execute_twice(&mut self, roles: &Roles<'_>) -> Result<()> {
        let path = self.dir.path().join("contents");
        step::run(Command::new("mkfifo").arg(&path))?;
        let mut workers = with_names("w", &roles.workers);
        let (_, late) = workers.remove(0);
        self.processes.start(late, "worker", "w1")?;
        let job = self.submit(&path).await?;
        self.wait_for_line("w1", &format!("worker w1 task {job}")).await?;
        // The worker `w1` is blocked reading the FIFO. We replace the FIFO with a regular file, so
        // that the next worker does not block.
        let mut pipe = open_fifo_writer(&path).await?;
        self.replace_file("contents", "once\n")?;
        for (worker, program) in &workers {
            self.processes.start(program, "worker", worker)?;
            self.wait_for_line(worker, &format!("worker {worker} ready")).await?;
        }

        self.processes.pause("w1")?;
        if roles.masters.len() > 1 {
            self.processes.kill("m1")?;
            self.wait_for_line("m2", "master m2 elected ").await?;
        }
        let result = self.queue.result(&job).await.context("cannot read the first result")?;
        check_result(&result, |worker| worker != "w1", "once\n")?;
        self.processes.resume("w1")?;
        self.wait_until_registered("w1").await?;
        pipe.write_all(b"this comes too late\n").context("cannot write to the FIFO")?;
        drop(pipe);
        self.wait_for_line("w1", &format!("worker w1 lost {job}")).await?;

        // `w1` might have sent a late commit for the first job. We give `w1` a second job. Once
        // that job is complete, we know that the late commit has been processed.
        workers.iter().try_for_each(|(worker, _)| self.processes.end(worker))?;
        let next = self.submit(&self.replace_file("next", "two words\n")?).await?;
        let last = self.queue.result(&next).await.context("cannot read the second result")?;
        check_result(&last, |worker| worker == "w1", "two words\n")?;
        let reread = self.queue.result(&job).await.context("cannot reread the first result")?;
        ensure!(reread == result, "the result of {job} changed from {result:?} to {reread:?}");
        let counts = self.queue.counts().await.context("cannot count the jobs")?;
        if (counts.waiting, counts.assigned, counts.done, counts.dead) != (0, 0, 2, 0) {
            bail!("expected two completed jobs and no others, got {counts:?}");
        }
        Ok(())
    }

    async fn submit(&self, path: &Path) -> Result<JobId> {
        let payload = path.to_string_lossy().into_owned();
        submit(&self.client, &self.root, payload).await.context("cannot submit a job")
    }

    /// Waits until `process` prints a line that starts with `prefix`.
    async fn wait_for_line(&mut self, process: &str, prefix: &str) -> Result<()> {
        loop {
            match timeout(Duration::from_secs(1), self.output.recv()).await {
                Ok(Some(line)) if line.process == process && line.text.starts_with(prefix) => {
                    return Ok(());
                }
                Ok(_) => {}
                // No output arrived for one second, so check whether a process has crashed.
                Err(_) => self.processes.check()?,
            }
        }
    }

    /// Waits until `worker` is registered. If the worker's session has expired, the worker has to
    /// open a new session first.
    async fn wait_until_registered(&self, worker: &str) -> Result<()> {
        let path = format!("{}/workers/{worker}", self.root);
        while self.client.exists(&path).await?.is_none() {
            sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Atomically creates or replaces the file `name`, and returns its path.
    fn replace_file(&self, name: &str, text: &str) -> Result<PathBuf> {
        let (new, path) = (self.dir.path().join("new"), self.dir.path().join(name));
        let written = fs::write(&new, text).and_then(|()| fs::rename(&new, &path));
        written.with_context(|| format!("cannot write {}", path.display()))?;
        Ok(path)
    }
}

/// Waits until a reader has opened the FIFO at `path`, and returns the write end.
async fn open_fifo_writer(path: &Path) -> Result<File> {
    let mut options = File::options();
    options.write(true).custom_flags(OFlags::NONBLOCK.bits() as i32);
    loop {
        match options.open(path) {
            Err(error) if error.raw_os_error() == Some(rustix::io::Errno::NXIO.raw_os_error()) => {
                sleep(POLL_INTERVAL).await;
            }
            result => return result.context("cannot open the FIFO"),
        }
    }
}

/// Names each program with `prefix` and a number that starts at 1.
fn with_names<'a>(prefix: &str, programs: &[&'a Program]) -> Vec<(String, &'a Program)> {
    (1..).zip(programs).map(|(number, program)| (format!("{prefix}{number}"), *program)).collect()
}

/// Checks that `result` holds the word count of `text`. `is_worker` must also return `true` for the
/// worker that produced the result.
fn check_result(result: &JobResult, is_worker: impl Fn(&str) -> bool, text: &str) -> Result<()> {
    let words = text.split_whitespace().count();
    let counts = serde_json::json!({ "lines": 1, "words": words, "bytes": text.len() });
    // Compare parsed values, because the order of the fields differs between languages.
    let parse = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).ok();
    match &result.result {
        Ok(json) if is_worker(&result.worker) && parse(json).as_ref() == Some(&counts) => Ok(()),
        _ => bail!("wrong result or wrong worker: expected {counts}, got {result:?}"),
    }
}
