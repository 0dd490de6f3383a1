//! The demo application, which consists of a server, masters, workers and a job submitter.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use pinfold_client::{Client, Options};
use tokio::sync::mpsc::UnboundedReceiver;
use xtask::build::languages::{self, LANGUAGES, Program};
use xtask::build::workspace;
use xtask::processes::{OutputLine, Processes};
use xtask::step::Steps;

use crate::corpus::Corpus;
use crate::counts::{self, Counts};
use crate::progress::Progress;
use crate::server::Server;
use crate::submitter::{ROOT, Submitter};

/// Delay between two updates of the application's state.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The languages in which the demo runs both a master and a worker.
const MASTER_LANGUAGES: [&str; 2] = ["python", "node"];

/// The server binary and the example `05-master-worker` in each language.
pub(crate) struct Programs {
    server: PathBuf,
    examples: Vec<Program>,
}

impl Programs {
    /// Builds any program that is out of date, and prints the progress.
    pub(crate) fn build() -> Result<Programs> {
        let mut steps = Steps::new(1 + LANGUAGES.len());
        steps.next("building the server, the clients and the native modules");
        let server = workspace::server_binary()?;
        let examples = LANGUAGES.iter().map(|language| {
            steps.next(format!("building the {language} program"));
            languages::example(language, "05-master-worker")
        });
        Ok(Programs { server, examples: examples.collect::<Result<_>>()? })
    }
}

/// The running application. Dropping it stops all of its processes.
pub(crate) struct Application {
    pub(crate) processes: Processes,
    pub(crate) client: Client,
    pub(crate) submitter: Submitter,
    pub(crate) progress: Progress,
    /// The name of the leading master, or an empty string if none has been elected.
    pub(crate) master: String,
    /// The time at which the leading master reported its election.
    pub(crate) elected: Instant,
    /// The job counts from the last successful update.
    pub(crate) counts: Counts,
    pub(crate) server: Server,
    output: UnboundedReceiver<OutputLine>,
}

impl Application {
    /// Starts the server, the masters and the workers, which keep their files in `dir`.
    pub(crate) async fn start(programs: &Programs, corpus: &Corpus, dir: &Path) -> Result<Self> {
        let server = Server::start(&programs.server, dir)?;
        let address = server.address();
        let client = Client::connect(Options::new(address)).await.context("cannot connect")?;
        let progress = Progress::new(corpus.files.len());
        progress.log(&format!("server on {address}, data and logs in {}", dir.display()));
        let (mut processes, output) = Processes::new(address, ROOT, dir);
        for program in programs.examples.iter().filter(|p| MASTER_LANGUAGES.contains(&p.language)) {
            processes.start(program, "master", &format!("master-{}", program.language))?;
        }
        for program in &programs.examples {
            processes.start(program, "worker", &format!("worker-{}", program.language))?;
        }
        Ok(Application {
            processes,
            submitter: Submitter::new(client.clone(), corpus),
            client,
            progress,
            master: String::new(),
            elected: Instant::now(),
            counts: Counts::default(),
            server,
            output,
        })
    }

    /// Sleeps for one polling interval, then reads the processes' output and the job counts.
    pub(crate) async fn update(&mut self) -> Result<()> {
        tokio::time::sleep(POLL_INTERVAL).await;
        while let Ok(line) = self.output.try_recv() {
            let mut words = line.text.split(' ');
            if words.next() == Some("master") && words.nth(1) == Some("elected") {
                self.progress.log(&format!("{} is the master", line.process));
                (self.master, self.elected) = (line.process, line.at);
            }
        }
        self.processes.check()?;
        self.submitter.poll().await?;
        let read = tokio::time::timeout(POLL_INTERVAL * 20, counts::read(&self.client));
        let counts = read.await.ok().and_then(Result::ok);
        self.progress.show(&self.master, counts.as_ref());
        self.counts = counts.unwrap_or(self.counts);
        Ok(())
    }

    /// Returns `true` if every job that has been submitted so far is finished.
    pub(crate) fn is_idle(&self) -> bool {
        self.submitter.is_idle() && self.counts.done + self.counts.dead >= self.submitter.jobs.len()
    }

    /// Submits another `percent` percent of the jobs, and waits until a total of `done` jobs have
    /// finished. The wait also ends if no submitted job is left unfinished.
    pub(crate) async fn submit_and_wait(&mut self, percent: usize, done: usize) -> Result<()> {
        self.submitter.submit(percent);
        while !self.submitter.is_idle() || (self.counts.done < done && !self.is_idle()) {
            self.update().await?;
        }
        Ok(())
    }
}
