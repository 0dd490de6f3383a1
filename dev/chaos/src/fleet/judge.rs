//! Checks a ledger against the promises of docs/jobs.
//!
//! The rules compare the order or the number of lines, so a slow machine causes no violation. It
//! can cause timeouts and outages, but the ledger records those. Only the exception for a time
//! limit that passes during a stop uses a duration, which the handler has measured.

#[cfg(test)]
mod tests;

use super::history::{History, Line, Run};

/// A process that has written this many more lines of one run has had its chance to pass an earlier
/// result to its supervisor.
const LINES_TO_REPORT: usize = 10;

/// How much longer a run can last for its supervisor than for the handler itself, in milliseconds.
const MS_TO_REPORT: u32 = 200;

/// Returns how many steps of `step_ms` a handler may take while a job waits beside a free slot.
///
/// An event loop needs a few turns to start a job. Short steps must also add up to much more than
/// the longest session timeout, so that a stall of the servers shows as an outage first.
pub(super) fn max_steps_to_start(step_ms: u32) -> u32 {
    const MIN_STEPS: u32 = 20;
    const MIN_TOTAL_MS: u32 = 20_000;
    MIN_STEPS.max(MIN_TOTAL_MS / step_ms)
}

/// A broken promise.
#[derive(Debug)]
pub(super) struct Violation {
    summary: String,
    /// The jobs whose lines prove it.
    jobs: Vec<String>,
}

impl Violation {
    fn new(summary: String, job: &str) -> Violation {
        Violation { summary, jobs: vec![job.to_owned()] }
    }

    /// Returns the summary and the numbered lines about the jobs and about their workers' faults.
    /// Ticks are omitted, except for the last tick of a killed run.
    pub(super) fn show(&self, history: &History) -> String {
        let runs: Vec<&Run> = self.jobs.iter().flat_map(|job| history.runs_of(job)).collect();
        let mut text = format!("  {}", self.summary);
        let mut is_call_shown = false;
        for (line, event) in (1..).zip(&history.lines) {
            let is_shown = match event.split(' ').next() {
                Some("tick") => runs.iter().any(|run| run.last() == line),
                Some("reply") => std::mem::take(&mut is_call_shown),
                _ => event.split(' ').any(|word| {
                    self.jobs.iter().any(|job| job == word)
                        || runs.iter().any(|run| run.worker == word)
                }),
            };
            if is_shown {
                is_call_shown |= event.starts_with("call");
                text += &format!("\n  {line:>7}  {event}");
            }
        }
        text
    }
}

/// Returns the promises that `history` breaks.
pub(super) fn judge(history: &History) -> Vec<Violation> {
    let run_rules = [check_overlap, check_groups, check_repeat, check_single_attempt, check_grace];
    let runs = history.runs.iter().flat_map(|run| run_rules.map(|rule| rule(history, run)));
    let job_rules = [check_outcome, check_alerts, check_progress, check_deployment];
    let jobs = history.jobs.keys().flat_map(|job| job_rules.map(|rule| rule(history, job)));
    runs.chain(jobs).flatten().collect()
}

/// Returns `true` if `run` may still be running at `line` although its job has ended. A cut-off
/// worker continues a last attempt that has no key, limit or schedule.
fn may_outlive_job(history: &History, run: &Run, line: Line) -> bool {
    run.is_last_attempt() && history.terms(run).groups.is_empty() && history.has_outage(run, line)
}

/// A handler is dead before the next one of its job starts, unless an operator retries a job that a
/// handler may outlive.
fn check_overlap(history: &History, run: &Run) -> Option<Violation> {
    let (job, start) = (&run.job, run.first());
    let is_retried = history.count_calls("retry", job, start) > 0;
    let mut others = history.runs_of(job).filter(|other| other.is_running_at(start));
    let other = others.find(|other| !(is_retried && may_outlive_job(history, other, start)))?;
    let summary = format!("{job} starts at line {start} beside its run of line {}", other.first());
    Some(Violation::new(summary, job))
}

/// `max_running`, `key_until="finished"` and `skip_overlap` hold without exception.
fn check_groups(history: &History, run: &Run) -> Option<Violation> {
    let (job, start) = (&run.job, run.first());
    history.terms(run).groups.iter().find_map(|(group, size)| {
        let is_rival = |other: &&Run| {
            other.is_running_at(start) && history.terms(other).groups.contains_key(group)
        };
        let rivals: Vec<&Run> = history.runs.iter().filter(is_rival).collect();
        (rivals.len() >= *size).then(|| Violation {
            summary: format!("{job} starts at line {start} although {group} is full"),
            jobs: rivals.into_iter().chain([run]).map(|run| run.job.clone()).collect(),
        })
    })
}

/// Returns `true` if the time limit of `run` has passed after a stop had cancelled it. Its result
/// does not count then, and the stop returns the job without using an attempt. The stop is that of
/// its worker, or that of its process for the sake of a neighbour.
fn has_timed_out_in_stop(history: &History, run: &Run) -> bool {
    let has_outlasted_grace =
        history.graces.get(&run.worker).is_some_and(|grace| *grace < run.last());
    let limit_ms = history.terms(run).time_limit_ms;
    (has_outlasted_grace || is_followed_by_kill(history, run))
        && limit_ms.is_some_and(|limit| limit <= run.duration_ms + MS_TO_REPORT)
}

/// Returns `true` if the process of `run` started no handler after it, and one of its others never
/// ended.
fn is_followed_by_kill(history: &History, run: &Run) -> bool {
    let mut neighbours = history.runs.iter().filter(|other| other.process == run.process);
    neighbours.clone().all(|other| other.first() < run.last())
        && neighbours.any(|other| other.end.is_none())
}

/// A job whose handler has succeeded runs again only if something kept the result from counting.
fn check_repeat(history: &History, run: &Run) -> Option<Violation> {
    let (job, end) = (&run.job, run.last());
    let repeat = history.runs_of(job).find(|next| run.is_done() && next.first() > end)?;
    let start = repeat.first();
    let may_have_timed_out = history.terms(run).time_limit_ms.is_some()
        && (repeat.attempt > run.attempt
            || has_timed_out_in_stop(history, run)
            || history.count_calls("retry", job, start) > 0);
    // The supervisor can kill a process for another job just as this handler returns.
    let has_reported = history.runs.iter().any(|other| {
        other.process == run.process
            && other.lines.iter().filter(|line| **line > end).count() >= LINES_TO_REPORT
    });
    let is_excused = history.has_outage(run, start)
        || history.count_calls("cancel", job, start) > 0
        || may_have_timed_out
        || !has_reported;
    let summary = format!("{job} is done at line {end}, but starts again at line {start}");
    (!is_excused).then(|| Violation::new(summary, job))
}

/// A job with one attempt starts once, and once more for each retry.
fn check_single_attempt(history: &History, run: &Run) -> Option<Violation> {
    let (job, start) = (&run.job, run.first());
    let earlier = history.runs_of(job).filter(|other| other.first() < start);
    let is_extra =
        run.max_attempts == 1 && earlier.count() > history.count_calls("retry", job, start);
    let summary = format!("{job} has one attempt, but starts again at line {start}");
    is_extra.then(|| Violation::new(summary, job))
}

/// In the calm phase, a job without limits starts soon if a worker that may run it has a free slot.
/// The wait is measured in the steps of a handler on that worker.
fn check_progress(history: &History, job: &str) -> Option<Violation> {
    let record = &history.jobs[job];
    let submitted_at = record.submitted_at?;
    if !history.calm.contains(&submitted_at) || !record.terms.groups.is_empty() {
        return None;
    }

    // An outage of any worker ends the calm, because that worker may be the master.
    let outages = history.outages.iter().map(|(_, span)| *span.start());
    let starts = history.runs_of(job).map(Run::first);
    let wait = submitted_at..outages.chain(starts).fold(history.calm.end, Line::min);

    history.runs.iter().find_map(|run| {
        let max_steps = max_steps_to_start(history.terms(run).step_ms?) as usize;
        let worker = &run.worker;
        let options = &history.workers[worker];
        if record.terms.language.as_ref().is_some_and(|needed| *needed != options.language) {
            return None;
        }

        let has_free_slot = |line: Line| {
            let is_busy = |other: &&Run| other.worker == *worker && other.is_running_at(line);
            history.runs.iter().filter(is_busy).count() < options.slots
        };
        let steps = run.lines.iter().filter(|line| wait.contains(line) && has_free_slot(**line));
        let steps = steps.count();
        (steps > max_steps).then(|| Violation {
            summary: format!("{job} waits for {steps} steps although {worker} has a free slot"),
            jobs: vec![job.to_owned(), run.job.clone()],
        })
    })
}

/// Returns `true` if something other than a deployment may have stopped `run`: an outage, or a job
/// in its child that has a time limit, blocks the child or is the subject of an operator's call.
fn may_be_disturbed(history: &History, run: &Run) -> bool {
    let shares_child = |other: &&Run| {
        other.process == run.process && (other.end.is_none() || other.last() > run.first())
    };
    let may_end_child = |other: &Run| {
        let terms = history.terms(other);
        terms.time_limit_ms.is_some()
            || terms.step_ms.is_some()
            || history.calls.iter().any(|call| call.job == other.job)
    };
    history.has_outage(run, Line::MAX)
        || history.runs.iter().filter(shares_child).any(may_end_child)
}

/// One request to stop gives the running handlers their grace period, however it arrives.
fn check_grace(history: &History, run: &Run) -> Option<Violation> {
    let Run { job, worker, .. } = run;
    let grace = *history.stops.get(worker)?..=*history.graces.get(worker)?;
    let stopped_by = match run.end.as_deref() {
        Some("stopped") => run.last(),
        Some(_) => return None,
        // Only the job's next run shows that a handler was killed.
        None => history.runs_of(job).map(Run::first).find(|start| *start > run.last())?,
    };
    let is_early = grace.contains(&stopped_by) && !may_be_disturbed(history, run);
    let summary = format!("{job} is stopped by line {stopped_by}, in the grace period of {worker}");
    is_early.then(|| Violation::new(summary, job))
}

/// A deployment costs no job: a last attempt on a stopped worker fails only for its own reasons,
/// unless it is the only attempt and outlasts the grace period.
///
/// Earlier attempts are not checked, because another worker's crash can use one without a line.
fn check_deployment(history: &History, job: &str) -> Option<Violation> {
    let record = &history.jobs[job];
    let run = history.runs_of(job).last()?;
    let worker = &run.worker;
    let is_interrupted = run.max_attempts == 1
        && match run.end.as_deref() {
            Some("stopped") | None => history.graces.contains_key(worker),
            // A handler that ends after the grace period may have been killed before its report.
            Some(_) => history.graces.get(worker).is_some_and(|end| *end < run.last()),
        };
    let is_lost = history.stops.contains_key(worker)
        && !is_interrupted
        && record.outcome.as_deref() == Some("failed")
        && record.last_worker.as_ref() == Some(worker)
        && run.end.as_deref() != Some("failed")
        && !may_be_disturbed(history, run);
    is_lost.then(|| Violation::new(format!("{job} fails in the deployment of {worker}"), job))
}

/// Every job ends, in a state that agrees with its runs and with the operator's last call.
fn check_outcome(history: &History, job: &str) -> Option<Violation> {
    let outcome = history.jobs[job].outcome.as_deref()?;
    let last_call = history.calls.iter().rfind(|call| call.job == job);
    let last_call = last_call.map(|call| (call.action.as_str(), call.is_acknowledged));
    let was_called = |action| history.count_calls(action, job, Line::MAX) > 0;
    let problem = match (outcome, last_call) {
        ("unfinished", _) => "never ends",
        ("done", _) if !history.runs_of(job).any(Run::is_done) => "is done, but no handler was",
        _ if was_called("purge") => return None,
        ("missing", _) => "is lost",
        ("cancelled", _) if !was_called("cancel") => "is cancelled without a call",
        ("cancelled", Some(("retry", true))) => "stays cancelled after its retry",
        ("done" | "failed", Some(("cancel", true))) => "outlasts its cancellation",
        _ => return None,
    };
    Some(Violation::new(format!("{job} {problem}"), job))
}

/// The `on_failure` task runs for a job that has failed or is cancelled, but only after the job's
/// handler has ended.
fn check_alerts(history: &History, job: &str) -> Option<Violation> {
    let record = &history.jobs[job];
    let is_owed = record.terms.has_on_failure
        && matches!(record.outcome.as_deref(), Some("failed" | "cancelled"));
    if is_owed && record.alerts.is_empty() {
        return Some(Violation::new(format!("on_failure of {job} never runs"), job));
    }
    // After a retry, the alert of the earlier failure may run beside the new handler.
    let is_early = |alert: &&Line| {
        history.count_calls("retry", job, **alert) == 0
            && (history.runs_of(job))
                .any(|run| run.is_running_at(**alert) && !may_outlive_job(history, run, **alert))
    };
    let alert = record.alerts.iter().find(is_early)?;
    Some(Violation::new(format!("on_failure of {job} runs at line {alert} beside it"), job))
}
