//! Runs a holder in Python, Node and C, which works during the outages.
//!
//! The holders are the `holders` programs in the `programs` directory. They compete for one lock,
//! one election, the items of one partitioner and the items of one locking queue. Everything that
//! the [`judge`] needs is in znodes below `/holders`, so that the server decides its order:
//!
//! ```text
//! checkpoints/RESOURCE            a number that the resource's owner raises with guarded writes
//! journal/entry-SEQUENCE          "RESOURCE LANGUAGE TOKEN EVENT"; part of each guarded write
//! counters/LANGUAGE-RESOURCE      a counter that is set to CALL
//! queue                           a locking queue whose items are "LANGUAGE-CALL"
//! batches/LANGUAGE-BATCH/session  ephemeral; ends with the session of a batch of calls
//! ```
//!
//! A resource is `lock`, `election`, `partition:ITEM` or `queue:ITEM`. An event is the new
//! checkpoint, `started` or `completed` for an item of the queue, or `doubled` if a member has
//! gained a partition that it was still working on. Some steps store 200 checkpoints in a burst.
//!
//! The lock's holder and the leader begin each turn with a *batch* of counter and queue calls, for
//! which they do not wait. CALL is 1,000 times the batch's number plus the index of the call. A
//! guarded write then creates the batch's znodes. If they exist, the session had a hold at every
//! call. Otherwise, the calls may belong to the next session.
//!
//! After SIGUSR2, a holder makes a large batch in its next turn, and sends itself SIGSTOP while
//! those calls wait. A partition's step that this pause interrupts takes another 1.5 s, in which
//! the member can regain the item.

mod judge;
mod reader;

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use judge::Judge;
use pinfold_testkit::ServerProcess;
use reader::Reader;
use rustix::process::Signal;
use xtask::build::languages::Program;

use crate::harness::wait_for;

pub(super) const LANGUAGES: [&str; 3] = ["python", "node", "c"];
/// The recipes in which every holder must make progress.
const RECIPES: [&str; 5] = ["lock", "election", "partition", "queue", "counter"];
/// The resources that have a checkpoint. Each holder's share is one of the partitions.
const RESOURCES: [&str; 5] = ["lock", "election", "partition:a", "partition:b", "partition:c"];
/// Maximum time for the holders to make progress while the server is up.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(120);
/// Delay between two reads of the holders' znodes.
const READ_INTERVAL: Duration = Duration::from_millis(150);

/// The running holders and their judge. Dropping the value kills the processes.
pub(super) struct Holders {
    holders: Vec<Holder>,
    reader: Reader,
    judge: Judge,
}

struct Holder {
    language: &'static str,
    process: ServerProcess,
    log: PathBuf,
}

impl Holders {
    /// Starts `programs` as clients of the server at `address`, and keeps their logs in `dir`.
    pub(super) fn start(programs: &[Program], address: &str, dir: &Path) -> Result<Holders> {
        let start = |program: &Program| {
            let log = dir.join(format!("holder-{}.log", program.language));
            let process = ServerProcess::spawn(program.to_command().arg(address), "", &log)?;
            Ok(Holder { language: program.language, process, log })
        };
        let holders = programs.iter().map(start).collect::<Result<_>>()?;
        Ok(Holders { holders, reader: Reader::new(address), judge: Judge::default() })
    }

    /// Waits until every holder has used every recipe, and every checkpoint has been stored.
    pub(super) async fn expect_progress(&mut self) -> Result<()> {
        self.expect_progress_of(&LANGUAGES).await
    }

    /// Pauses a holder until its rivals have stored every checkpoint, which takes an expiry.
    /// Then waits until it works again.
    pub(super) async fn pause(&mut self, language: &str) -> Result<()> {
        let index = self.holders.iter().position(|holder| holder.language == language);
        let index = index.with_context(|| format!("there is no {language} holder"))?;
        let holder = &mut self.holders[index];
        holder.process.signal(Signal::USR2)?;
        let is_stopped = || Ok(holder.is_stopped()?.then_some(()));
        wait_for("the holder's next turn", PROGRESS_TIMEOUT, is_stopped).await?;

        let rivals: Vec<&str> = LANGUAGES.into_iter().filter(|it| *it != language).collect();
        self.expect_progress_of(&rivals).await?;
        self.holders[index].process.signal(Signal::CONT)?;
        self.expect_progress().await
    }

    /// Kills the processes, and keeps the judge's results.
    pub(super) fn kill(&mut self) {
        self.holders.clear();
    }

    /// Forgets the znodes of a server that has lost its data. Its tokens start again.
    pub(super) fn forget_znodes(&mut self) {
        self.reader.forget_znodes();
        self.judge.forget_znodes();
    }

    /// Returns the number of guarded writes that have been judged.
    pub(super) fn judged_writes(&self) -> u64 {
        self.judge.entry_count()
    }

    /// Returns one line for each kind of violation in each language.
    pub(super) fn violations(&self) -> Vec<String> {
        self.judge.violations()
    }

    async fn expect_progress_of(&mut self, languages: &[&str]) -> Result<()> {
        let mut missing = BTreeSet::from(RESOURCES.map(str::to_owned));
        for language in languages {
            missing.extend(RECIPES.map(|recipe| format!("{recipe} in {language}")));
        }

        let deadline = Instant::now() + PROGRESS_TIMEOUT;
        // The first read returns earlier writes, which are not progress.
        let mut is_up_to_date = false;
        loop {
            self.holders.iter_mut().try_for_each(Holder::check)?;
            let outcome = self.reader.read(&mut self.judge).await;
            for (resource, language) in self.judge.take_progress() {
                if is_up_to_date && languages.contains(&language.as_str()) {
                    let recipe = resource.split(':').next().unwrap_or_default();
                    missing.remove(&format!("{recipe} in {language}"));
                    missing.remove(&resource);
                }
            }
            is_up_to_date |= outcome.is_ok();

            match outcome {
                Ok(()) if missing.is_empty() => return Ok(()),
                // The reader's own connection suffers the outages too.
                Err(error) if !error.is::<pinfold_client::Error>() => return Err(error),
                _ if Instant::now() > deadline => {
                    outcome.context("cannot read the holders' znodes")?;
                    let missing = Vec::from_iter(missing).join(", ");
                    bail!("no progress within {PROGRESS_TIMEOUT:?}: {missing}");
                }
                _ => tokio::time::sleep(READ_INTERVAL).await,
            }
        }
    }
}

impl Holder {
    /// Fails if the process has exited.
    fn check(&mut self) -> Result<()> {
        if let Some(status) = self.process.try_wait()? {
            bail!("the {} holder has exited ({status}); see {}", self.language, self.log.display());
        }
        Ok(())
    }

    fn is_stopped(&mut self) -> Result<bool> {
        self.check()?;
        let status = fs::read_to_string(format!("/proc/{}/status", self.process.id()))?;
        Ok(status.contains("State:\tT"))
    }
}
