//! Parses the lines of a ledger into runs, calls and outages.
//!
//! A *run* is one call of a handler. `RUN` stands for `WORKER/PID JOB TOKEN`.
//!
//! | Line | Writer | Meaning |
//! |---|---|---|
//! | `start RUN ATTEMPT MAX_ATTEMPTS TERM...` | handler | It was called. See [`Terms`]. |
//! | `tick RUN` | handler | It, or its pool's thread or subprocess, is still running. |
//! | `end RUN HOW MS` | handler | It returns next, after `MS`: `done`, `failed` or `stopped`. |
//! | `alert WORKER/PID JOB` | handler | The `on_failure` task of `JOB` runs. |
//! | `submitted JOB TERM...` | operator | A submit has created the job. |
//! | `call cancel`, `retry` or `purge JOB` | operator | It makes this call next. |
//! | `reply yes`, `no` or `unknown` | operator | Whether its last call has taken effect. |
//! | `outcome JOB STATE [WORKER]` | operator | The job's final state, and its last worker. |
//! | `calm begins` or `ends` | operator | No fault is injected, and every job can share a child. |
//! | `worker WORKER LANGUAGE PROCESSES CONCURRENCY` | harness | It starts the worker next. |
//! | `stop WORKER TEXT` | harness | It asks the worker to stop next, in the way of `TEXT`. |
//! | `grace WORKER LINE` | harness | The grace period must have lasted at least until `LINE`. |
//! | `kill` or `freeze WORKER` | harness | It sends SIGKILL or SIGSTOP next. |
//! | `thaw WORKER` | harness | It has sent SIGCONT. |
//! | `exit WORKER STATUS` | harness | The stopped worker has exited. |
//! | `lapse WORKER LINE` | harness | The worker has lost touch with the servers since `LINE`. |
//! | `note TEXT` | harness | An event that excuses nothing, for the reader. |

use std::collections::BTreeMap;
use std::fmt;
use std::ops::{Range, RangeInclusive};

use anyhow::{Context, Result, bail};

/// The number of a line in the ledger, starting at 1.
pub(super) type Line = usize;

/// The options of a job that the harness needs, which the handler copies from its arguments.
#[derive(Debug, Default)]
pub(super) struct Terms {
    /// The job's key, limit and schedule, each with the number of handlers that it allows at once.
    /// The term is `NAME=NUMBER`.
    pub(super) groups: BTreeMap<String, usize>,
    /// The term `time-limit:MILLISECONDS`.
    pub(super) time_limit_ms: Option<u32>,
    /// The term `long`: the handler outlasts a short session unless it is stopped.
    pub(super) is_long: bool,
    /// The term `on-failure`.
    pub(super) has_on_failure: bool,
    /// The term `needs:LANGUAGE`.
    pub(super) language: Option<String>,
    /// The term `step:MILLISECONDS`: each tick blocks the handler's thread for this long.
    pub(super) step_ms: Option<u32>,
}

impl Terms {
    fn parse(words: &[&str]) -> Result<Terms> {
        let groups = words.iter().filter_map(|word| word.split_once('='));
        let groups = groups.map(|(name, size)| Ok((name.to_owned(), size.parse()?)));
        let value = |prefix| words.iter().find_map(|word| word.strip_prefix(prefix));
        Ok(Terms {
            groups: groups.collect::<Result<_>>()?,
            time_limit_ms: value("time-limit:").map(str::parse).transpose()?,
            is_long: words.contains(&"long"),
            has_on_failure: words.contains(&"on-failure"),
            language: value("needs:").map(str::to_owned),
            step_ms: value("step:").map(str::parse).transpose()?,
        })
    }
}

/// One call of a handler.
#[derive(Debug)]
pub(super) struct Run {
    pub(super) worker: String,
    pub(super) process: String,
    pub(super) job: String,
    token: String,
    pub(super) attempt: u32,
    pub(super) max_attempts: u32,
    /// The lines that the handler has written. It was certainly running from the first to the last,
    /// even if it was killed later.
    pub(super) lines: Vec<Line>,
    /// How the handler has ended, if there is an `end` line.
    pub(super) end: Option<String>,
    /// The duration on the `end` line, or 0.
    pub(super) duration_ms: u32,
}

impl Run {
    pub(super) fn first(&self) -> Line {
        self.lines[0]
    }

    pub(super) fn last(&self) -> Line {
        self.lines[self.lines.len() - 1]
    }

    pub(super) fn is_running_at(&self, line: Line) -> bool {
        self.first() < line && line < self.last()
    }

    pub(super) fn is_last_attempt(&self) -> bool {
        self.attempt >= self.max_attempts
    }

    pub(super) fn is_done(&self) -> bool {
        self.end.as_deref() == Some("done")
    }
}

/// An operator's call that has or may have taken effect.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) line: Line,
    pub(super) action: String,
    pub(super) job: String,
    pub(super) is_acknowledged: bool,
}

/// The ledger's record of one job, apart from its runs and calls.
#[derive(Debug, Default)]
pub(super) struct Job {
    pub(super) terms: Terms,
    pub(super) alerts: Vec<Line>,
    pub(super) submitted_at: Option<Line>,
    pub(super) outcome: Option<String>,
    /// The worker on which the job has ended.
    pub(super) last_worker: Option<String>,
}

/// The options of one `pinfold work`.
#[derive(Clone, Debug)]
pub(super) struct WorkerOptions {
    pub(super) language: String,
    pub(super) processes: usize,
    /// The slots of all children together.
    pub(super) slots: usize,
}

/// The events of a ledger.
#[derive(Debug, Default)]
pub(super) struct History {
    pub(super) lines: Vec<String>,
    pub(super) jobs: BTreeMap<String, Job>,
    /// The runs, in the order of their starts.
    pub(super) runs: Vec<Run>,
    pub(super) calls: Vec<Call>,
    pub(super) workers: BTreeMap<String, WorkerOptions>,
    /// The phase in which the harness injects no fault.
    pub(super) calm: Range<Line>,
    /// The line at which each redeployed worker was asked to stop.
    pub(super) stops: BTreeMap<String, Line>,
    /// The last line that was certainly within the grace period of each such worker.
    pub(super) graces: BTreeMap<String, Line>,
    /// The spans in which a worker may have lost its jobs, or may have failed to store a result.
    pub(super) outages: Vec<(String, RangeInclusive<Line>)>,
}

impl History {
    /// Adds the next line of the ledger.
    pub(super) fn push(&mut self, text: &str) -> Result<()> {
        self.lines.push(text.to_owned());
        let (line, words) = (self.lines.len(), text.split_whitespace().collect::<Vec<_>>());
        self.parse(line, &words).with_context(|| format!("invalid ledger line {line}: {text}"))
    }

    fn parse(&mut self, line: Line, words: &[&str]) -> Result<()> {
        match *words {
            ["start", process, job, token, attempt, max_attempts, ref terms @ ..] => {
                self.job(job).terms = Terms::parse(terms)?;
                self.runs.push(Run {
                    worker: process.split_once('/').context("no process ID")?.0.to_owned(),
                    process: process.to_owned(),
                    job: job.to_owned(),
                    token: token.to_owned(),
                    attempt: attempt.parse()?,
                    max_attempts: max_attempts.parse()?,
                    lines: vec![line],
                    end: None,
                    duration_ms: 0,
                });
            }
            ["tick" | "end", process, job, token, ref end @ ..] => {
                let is_same =
                    |run: &&mut Run| run.process == process && run.job == job && run.token == token;
                let run = self.runs.iter_mut().rfind(is_same).context("no such run")?;
                run.lines.push(line);
                run.end = end.first().map(|end| (*end).to_owned());
                run.duration_ms = end.get(1).map_or(Ok(0), |duration| duration.parse())?;
            }
            ["alert", _, job] => self.job(job).alerts.push(line),
            ["submitted", job, ref terms @ ..] => {
                let job = self.job(job);
                job.terms = Terms::parse(terms)?;
                job.submitted_at = Some(line);
            }
            ["outcome", job, state, ref worker @ ..] => {
                let job = self.job(job);
                job.outcome = Some(state.to_owned());
                job.last_worker = worker.first().map(|worker| (*worker).to_owned());
            }
            ["call", action, job] => {
                let (action, job) = (action.to_owned(), job.to_owned());
                self.calls.push(Call { line, action, job, is_acknowledged: false });
            }
            ["reply", "yes"] => self.calls.last_mut().context("no call")?.is_acknowledged = true,
            ["reply", "no"] => drop(self.calls.pop()),
            ["reply", "unknown"] | ["note", ..] => {}
            ["calm", "begins"] => self.calm = line..Line::MAX,
            ["calm", "ends"] => self.calm.end = line,
            _ => self.parse_worker_event(line, words)?,
        }
        Ok(())
    }

    fn parse_worker_event(&mut self, line: Line, words: &[&str]) -> Result<()> {
        match *words {
            ["worker", worker, language, processes, concurrency] => {
                let processes: usize = processes.parse()?;
                let slots = processes * concurrency.parse::<usize>()?;
                let options = WorkerOptions { language: language.to_owned(), processes, slots };
                self.workers.insert(worker.to_owned(), options);
            }
            ["kill" | "freeze", worker] => self.outages.push((worker.to_owned(), line..=Line::MAX)),
            ["thaw", worker] => {
                let freeze = self.outages.iter_mut().rfind(|(name, _)| name == worker);
                let (_, span) = freeze.context("no freeze")?;
                *span = *span.start()..=line;
            }
            ["lapse", worker, since] => {
                self.outages.push((worker.to_owned(), since.parse()?..=line));
            }
            ["stop", worker, ..] => drop(self.stops.insert(worker.to_owned(), line)),
            ["grace", worker, until] => drop(self.graces.insert(worker.to_owned(), until.parse()?)),
            // Status 0 promises that all outcomes are stored.
            ["exit", _, "0"] => {}
            ["exit", worker, _] => {
                let stop = *self.stops.get(worker).context("no stop")?;
                self.outages.push((worker.to_owned(), stop..=Line::MAX));
            }
            _ => bail!("unknown event"),
        }
        Ok(())
    }

    fn job(&mut self, id: &str) -> &mut Job {
        self.jobs.entry(id.to_owned()).or_default()
    }

    pub(super) fn terms(&self, run: &Run) -> &Terms {
        &self.jobs[&run.job].terms
    }

    pub(super) fn runs_of(&self, job: &str) -> impl Iterator<Item = &Run> {
        self.runs.iter().filter(move |run| run.job == job)
    }

    pub(super) fn has_started(&self, job: &str) -> bool {
        self.runs_of(job).next().is_some()
    }

    /// Counts the calls of `action` on `job` that may have taken effect before `line`.
    pub(super) fn count_calls(&self, action: &str, job: &str, line: Line) -> usize {
        let is_match = |call: &&Call| call.action == action && call.job == job && call.line < line;
        self.calls.iter().filter(is_match).count()
    }

    /// Returns `true` if the worker of `run` had an outage between the run's start and `line`.
    pub(super) fn has_outage(&self, run: &Run, line: Line) -> bool {
        self.outages.iter().any(|(worker, span)| {
            *worker == run.worker && *span.start() < line && run.first() < *span.end()
        })
    }
}

impl fmt::Display for History {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (jobs, runs, calls) = (self.jobs.len(), self.runs.len(), self.calls.len());
        let done = self.runs.iter().filter(|run| run.is_done()).count();
        let killed = self.runs.iter().filter(|run| run.end.is_none()).count();
        write!(out, "{jobs} jobs, {runs} runs ({done} done, {killed} killed), {calls} calls, ")?;
        write!(
            out,
            "{} outages and {} deployments of workers",
            self.outages.len(),
            self.stops.len()
        )
    }
}
