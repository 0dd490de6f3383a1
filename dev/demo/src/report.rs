//! Verifies the result of the demo. Each job must have exactly one result, and that result must
//! match the word count that was computed locally.

use std::collections::{BTreeMap, HashSet};
use std::fmt;

use anyhow::{Context, Result};
use pinfold_recipes::{JobId, TaskQueue};

use crate::application::Application;
use crate::corpus::{Corpus, Count};
use crate::kills::Kills;
use crate::submitter::{BATCH_SIZE, ROOT};

/// The result of the demo.
#[derive(Default, serde::Serialize)]
pub(crate) struct Report {
    /// The sum of the workers' results.
    counted: Count,
    direct: Count,
    files: usize,
    results: usize,
    /// Number of distinct job IDs.
    #[serde(skip)]
    distinct: usize,
    dead: usize,
    /// Number of jobs that are still waiting or assigned.
    left: usize,
    reassigned: usize,
    by_worker: BTreeMap<String, usize>,
    /// A description of each job whose result is incorrect.
    wrong: Vec<String>,
    #[serde(rename = "chaos")]
    kills: Option<Kills>,
    elapsed_ms: u64,
}

impl Report {
    /// Reads the result of every job and compares it with the word count that was computed locally.
    pub(crate) async fn collect(
        application: &Application,
        corpus: &Corpus,
        kills: Option<Kills>,
    ) -> Result<Report> {
        let Application { client, counts, submitter, progress, .. } = application;
        let mut report = Report {
            elapsed_ms: progress.started.elapsed().as_millis() as u64,
            direct: corpus.total,
            files: corpus.files.len(),
            results: client.get_children(&format!("{ROOT}/results")).await?.0.len(),
            distinct: submitter.jobs.iter().collect::<HashSet<_>>().len(),
            dead: counts.dead,
            left: counts.waiting + counts.assigned,
            kills,
            ..Report::default()
        };
        let queue = TaskQueue::new(client.clone(), ROOT);
        let mut expected = corpus.files.iter().zip(&corpus.counts);
        for jobs in submitter.jobs.chunks(BATCH_SIZE) {
            // Spawn the reads, so that their requests are pipelined.
            let spawn_read = |job: &JobId| {
                let (queue, job) = (queue.clone(), job.clone());
                tokio::spawn(async move { queue.result(&job).await })
            };
            let reads: Vec<_> = jobs.iter().map(spawn_read).collect();
            for ((read, job), (file, direct)) in reads.into_iter().zip(jobs).zip(&mut expected) {
                let result = read.await?.with_context(|| format!("cannot read job {job}"))?;
                *report.by_worker.entry(result.worker).or_default() += 1;
                report.reassigned += usize::from(result.attempt > 1);
                let count: Result<Count, String> = result
                    .result
                    .and_then(|json| serde_json::from_slice(&json).map_err(|e| e.to_string()));
                if count != Ok(*direct) {
                    report.wrong.push(format!("{job} {file}: {count:?}, expected {direct:?}"));
                }
                report.counted += count.unwrap_or_default();
            }
        }
        Ok(report)
    }

    /// Returns `true` if every job finished exactly once and with the correct result.
    pub(crate) fn is_correct(&self) -> bool {
        let is_complete = self.is_exactly_once() && self.dead == 0 && self.left == 0;
        is_complete && self.counted == self.direct && self.wrong.is_empty()
    }

    /// Returns `true` if every file has exactly one job and exactly one result.
    fn is_exactly_once(&self) -> bool {
        self.results == self.files && self.distinct == self.files
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        let mut json = serde_json::json!(self);
        json["holds"] = self.is_correct().into();
        json
    }
}

impl fmt::Display for Report {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { counted, direct, files, results, dead, left, reassigned, .. } = self;
        let seconds = |millis: u64| millis as f64 / 1000.0;
        writeln!(out, "\n{:20}{:>14}  {:>14}", "", "by the workers", "direct")?;
        writeln!(out, "{:20}{:14}  {:14}", "lines", counted.lines, direct.lines)?;
        writeln!(out, "{:20}{:14}  {:14}", "words", counted.words, direct.words)?;
        writeln!(out, "{:20}{:14}  {:14}", "bytes", counted.bytes, direct.bytes)?;
        let mut row = |name: &str, value: &str| writeln!(out, "{name:24}{value}");
        row("totals", if counted == direct { "equal" } else { "DIFFERENT" })?;
        let once = if self.is_exactly_once() { "exactly once" } else { "NOT EXACTLY ONCE" };
        row("jobs", &format!("{files} files, {results} results: {once}"))?;
        row("dead, left over", &format!("{dead}, {left}"))?;
        row("started again", &format!("{reassigned} jobs"))?;
        if let Some(kills @ Kills { master, successor, worker, worker_jobs, .. }) = &self.kills {
            let gap = seconds(kills.master_gap_ms);
            row("master killed", &format!("{master}; {successor} took over after {gap:.1} s"))?;
            let gap = seconds(kills.worker_gap_ms);
            let reclaimed = format!("{worker}; {worker_jobs} jobs reclaimed after {gap:.1} s");
            row("worker killed", &reclaimed)?;
            let gap = seconds(kills.server_gap_ms);
            row("server killed", &format!("work resumed after {gap:.1} s"))?;
        }
        for (worker, jobs) in &self.by_worker {
            row(worker, &format!("{jobs} jobs"))?;
        }
        let elapsed = seconds(self.elapsed_ms);
        row("time", &format!("{elapsed:.1} s, {:.0} jobs/s", *files as f64 / elapsed))?;
        self.wrong.iter().take(20).try_for_each(|wrong| writeln!(out, "wrong: {wrong}"))
    }
}

#[cfg(test)]
mod tests {
    use super::{Count, Report};

    fn correct() -> Report {
        let count = Count { lines: 1, words: 2, bytes: 3 };
        let (counted, direct) = (count, count);
        Report { counted, direct, files: 2, results: 2, distinct: 2, ..Report::default() }
    }

    #[test]
    fn any_discrepancy_makes_the_report_incorrect() {
        assert!(correct().is_correct());
        for report in [
            Report { counted: Count { lines: 1, words: 2, bytes: 4 }, ..correct() },
            Report { results: 3, ..correct() },
            Report { results: 1, ..correct() },
            Report { distinct: 1, ..correct() },
            Report { dead: 1, ..correct() },
            Report { left: 1, ..correct() },
            Report { wrong: vec!["a job".into()], ..correct() },
        ] {
            assert!(!report.is_correct(), "{report}");
        }
    }
}
