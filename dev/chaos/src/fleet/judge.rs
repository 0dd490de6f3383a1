//! Checks a ledger against the promises of docs/jobs.
//!
//! Every rule compares the order of lines and never a duration, so a slow machine causes no
//! violation. It can cause timeouts and outages, but the ledger records those.

#[cfg(test)]
mod tests;

use super::history::{History, Line, Run};

/// A process that has written this many more lines of one run has had its chance to pass an earlier
/// result to its supervisor.
const LINES_TO_REPORT: usize = 10;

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
    let run_rules = [check_overlap, check_groups, check_repeat, check_single_attempt];
    let runs = history.runs.iter().flat_map(|run| run_rules.map(|rule| rule(history, run)));
    let job_rules = [check_outcome, check_alerts];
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

/// A job whose handler has succeeded runs again only if something kept the result from counting.
fn check_repeat(history: &History, run: &Run) -> Option<Violation> {
    let (job, end) = (&run.job, run.last());
    let repeat = history.runs_of(job).find(|next| run.is_done() && next.first() > end)?;
    let start = repeat.first();
    let may_have_timed_out = history.terms(run).has_time_limit
        && (repeat.attempt > run.attempt || history.count_calls("retry", job, start) > 0);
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

/// A job with one attempt starts once, and once more for each retry and each stopped worker.
fn check_single_attempt(history: &History, run: &Run) -> Option<Violation> {
    let (job, start) = (&run.job, run.first());
    let is_stopped = |run: &Run| history.stops.get(&run.worker).is_some_and(|stop| *stop < start);
    let earlier = history.runs_of(job).filter(|other| other.first() < start && !is_stopped(other));
    let is_extra =
        run.max_attempts == 1 && earlier.count() > history.count_calls("retry", job, start);
    let summary = format!("{job} has one attempt, but starts again at line {start}");
    is_extra.then(|| Violation::new(summary, job))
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
