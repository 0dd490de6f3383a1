//! Checks that no retry or replay repeats finished work, and that each obeys the rules of a submit.
//!
//! - A handler that has returned an output only runs again if the cause of its failure was deleted.
//! - A retry reaches the jobs that failed by themselves, and they revive the rest. A job may only
//!   stay failed if another one has had its key or its schedule during the call.
//! - A cancelled job is only revived by a call that names it.
//! - A revived job keeps its options. It does not wait beside a job with its key or of its
//!   schedule.
//! - A replay keeps the ID in a queue that has had a workflow.

use std::collections::BTreeMap;

use serde_json::Value;

use super::{Job, JobChecks, Stage, forward_of, is_scheduled, needs_of};

/// The operators' calls.
#[derive(Default)]
pub(super) struct Repairs {
    /// The jobs that each call names. A call that has failed stays, because it may still apply.
    open_calls: BTreeMap<u64, Vec<String>>,
    calls: u64,
    /// The zxid since which some call has been open.
    busy_since: i64,
    /// The job that each job with a new ID replaces.
    originals: BTreeMap<String, String>,
}

impl Repairs {
    pub(super) fn is_renamed(&self, name: &str) -> bool {
        self.originals.values().any(|original| original == name)
    }

    /// Returns the first ID of the job `name`, from before any replay.
    pub(super) fn first_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.originals.get(name).map_or(name, |original| self.first_name(original))
    }
}

/// The state of the queue at the start of a call that retries or replays jobs.
pub(crate) struct RepairCall {
    number: u64,
    zxid: i64,
    is_alone: bool,
    has_workflow: bool,
    /// The jobs that have failed by themselves, each with a named job that they have made fail. A
    /// named job with a mark is its own cause.
    causes: Vec<(String, String)>,
}

impl Job {
    fn is_cancelled(&self) -> bool {
        self.is_failed() && self.failed_input().is_none() && !self.has_failed_by_itself()
    }
}

impl JobChecks {
    pub(crate) fn begin_repair(&mut self, names: Vec<String>) -> RepairCall {
        let mut causes = Vec::new();
        for name in &names {
            let is_passable = |job: &Job, input: &str| {
                job.stage == Stage::Dead && !job.is_cancelled() && !job.accepts_failure_of(input)
            };
            let upstream = self.upstream(name, is_passable);
            // A deleted cause makes a handler run again instead.
            if !self.needs_deleted(name) {
                let is_marked = |job: &Job| job.is_failed() && job.mark.is_some();
                let own = upstream.iter().filter(|(cause, job)| {
                    job.has_failed_by_itself() || (cause == name && is_marked(job))
                });
                causes.extend(own.map(|(cause, _)| (cause.clone(), name.clone())));
            }
        }
        let has_workflow = self.jobs.values().any(|job| {
            job.call.inputs.len() + job.call.after.len() > 0 || forward_of(&job.head).is_some()
        });
        let Repairs { open_calls, calls, busy_since, .. } = &mut self.repairs;
        *calls += 1;
        open_calls.insert(*calls, names);
        let is_alone = open_calls.len() == 1;
        if is_alone {
            *busy_since = self.zxid;
        }
        RepairCall { number: *calls, zxid: self.zxid, is_alone, has_workflow, causes }
    }

    /// Checks the effect of a call that has succeeded, and has given new IDs to `renamed`.
    pub(crate) fn finish_repair(
        &mut self,
        call: RepairCall,
        renamed: &[String],
    ) -> Result<(), String> {
        self.repairs.open_calls.remove(&call.number);
        verify!(
            renamed.is_empty() || !call.has_workflow,
            "a replay gave {renamed:?} new IDs in a queue with a workflow"
        )?;
        // Another call may have revived a job on the way to a cause.
        let was_alone = call.is_alone && call.number == self.repairs.calls;
        for (cause, name) in call.causes.iter().filter(|(cause, name)| was_alone || cause == name) {
            let job = &self.jobs[cause];
            verify!(
                !job.is_failed()
                    || job.retried_at > call.zxid
                    || self.was_contested(cause, call.zxid)
                    || self.needs_deleted(name),
                "{name} was retried, but its cause {cause} was not"
            )?;
        }
        // An open call may be halfway through the dependents.
        let since = self.repairs.busy_since;
        for (name, job) in self.jobs.iter().filter(|_| self.repairs.open_calls.is_empty()) {
            if let Some(input) = job.failed_input()
                && let (failed_at, revived_at) = self.jobs[input].revived
                && (failed_at..revived_at).contains(&job.since)
                && revived_at > since
                && !self.was_contested(name, since)
            {
                return Err(format!("{input} was retried, but {name} was not revived"));
            }
        }
        Ok(())
    }

    /// Returns `true` if another job with the key or the schedule of `name` was unfinished at some
    /// time after `zxid`, or may have superseded it.
    fn was_contested(&self, name: &str, zxid: i64) -> bool {
        let mut rivals = self.rivals(name, &self.jobs[name].head);
        let job = &self.jobs[name];
        let has_lost_key = job.was_repeatable && job.lost_key_at > 0;
        let handler = job.call.part.as_ref().and_then(|(handler, _)| self.jobs.get(handler));
        let may_lack_receipt = job.was_repeatable && handler.is_some_and(|it| it.retried_at > 0);
        job.is_superseded
            || has_lost_key
            || may_lack_receipt
            || rivals.any(|(_, other)| other.was_unfinished_after(zxid))
    }

    /// Returns the other jobs with the key or the schedule in `head`, which is that of `name`.
    fn rivals<'a>(
        &'a self,
        name: &'a str,
        head: &'a Value,
    ) -> impl Iterator<Item = (&'a String, &'a Job)> {
        let is_rival = move |other: &Job| match &head["key"] {
            Value::Null => is_scheduled(head) && is_scheduled(&other.head),
            key => other.head["key"] == *key,
        };
        self.jobs.iter().filter(move |(other, job)| *other != name && is_rival(job))
    }

    /// Returns `true` if `name` cannot succeed without a job that has been deleted. An input that
    /// has succeeded only counts if its result is needed.
    fn needs_deleted(&self, name: &str) -> bool {
        let is_passable = |job: &Job, input: &str| {
            let is_only_awaited =
                job.forward().is_none() && job.call.inputs.iter().all(|it| it != input);
            let is_deleted = self.jobs.get(input).is_some_and(Job::is_deleted);
            job.result.is_none() && (!is_deleted || self.is_missing(input, !is_only_awaited))
        };
        self.upstream(name, is_passable).iter().any(|(_, job)| job.is_deleted())
    }

    /// Returns `name` and the jobs that it needs, through the links that are passable.
    fn upstream(
        &self,
        name: &str,
        is_passable: impl Fn(&Job, &str) -> bool,
    ) -> Vec<(String, &Job)> {
        let (mut found, mut todo) = (BTreeMap::new(), vec![name.to_owned()]);
        while let Some(name) = todo.pop() {
            if let Some(job) = self.jobs.get(&name)
                && found.insert(name, job).is_none()
            {
                // If a returned output was itself the fault, the handler needs its inputs again.
                let runs_again = job.has_failed_by_itself() && forward_of(&job.head).is_some();
                let inputs = if runs_again { job.call.inputs.clone() } else { job.needs() };
                todo.extend(inputs.into_iter().filter(|input| is_passable(job, input)));
            }
        }
        found.into_iter().collect()
    }

    /// Checks that the failed job `name` may wait again, with the header `head`.
    pub(super) fn check_revival(&self, name: &str, head: &Value) -> Result<(), String> {
        let job = &self.jobs[name];
        let is_named = self.repairs.open_calls.values().flatten().any(|named| named == name);
        verify!(is_named || !job.is_cancelled(), "{name} was revived although it was cancelled")?;
        verify!(
            !job.is_superseded || self.has_key(name),
            "{name} was revived although it was superseded"
        )?;
        let is_successor = |(other, it): (&String, &Job)| {
            other.as_str() > name && it.call.part.is_some() && it.call.part == job.call.part
        };
        verify!(
            !job.is_cancelled() || !self.jobs.iter().any(is_successor),
            "{name} was revived although its handler has submitted it again"
        )?;
        if let Some(output) = job.forward()
            && forward_of(head).is_none()
        {
            // The failed jobs in between may have been revived since the retry read them.
            verify!(
                self.needs_deleted(&output),
                "a retry runs {name} again, which had returned the output of {output}"
            )?;
        }
        check_options(name, &job.head, head)?;
        self.check_alone(name, head, true)
    }

    /// Checks the new job `name`, which a replay has created from the dead letter among `left`.
    pub(super) fn on_renamed(
        &mut self,
        name: &str,
        head: &Value,
        left: &[(&str, Stage)],
    ) -> Result<(), String> {
        let Some(&(original, Stage::Dead)) = left.last() else {
            return Err(format!("{name} was replayed without deleting a dead letter"));
        };
        self.repairs.originals.insert(name.to_owned(), original.to_owned());
        check_options(name, &self.jobs[original].head, head)?;
        self.check_alone(name, head, true)
    }

    /// Checks that no other unfinished job has the key or the schedule of the waiting job `name`.
    pub(super) fn check_alone(
        &self,
        name: &str,
        head: &Value,
        is_repair: bool,
    ) -> Result<(), String> {
        let key = head["key"].as_str();
        let conflicts = |other: &str| match key {
            // A replaced job returns without its key, and does not start.
            Some(_) if head["replace"] == true => false,
            // A submit takes such a key from a job that has started, but a retry does not.
            Some(key) if key.starts_with("started") => {
                is_repair && self.key_holders.get(key).is_some_and(|holder| holder == other)
            }
            _ => true,
        };
        let shared = if key.is_some() { "key" } else { "schedule" };
        match self.rivals(name, head).find(|(other, job)| job.is_live() && conflicts(other)) {
            Some((other, _)) => Err(format!("{name} waits beside {other}, which has its {shared}")),
            None => Ok(()),
        }
    }
}

/// Checks that a retry or a replay has kept the options of `name`.
pub(super) fn check_options(name: &str, before: &Value, after: &Value) -> Result<(), String> {
    let options = |head: &Value| {
        let needs = needs_of(head).filter(|need| !need.starts_with("workflow:"));
        let fields = ["key", "keep", "priority", "limits", "backoff"].map(|it| head[it].clone());
        (fields, needs.map(str::to_owned).collect::<Vec<_>>())
    };
    // The master's default becomes the limit of a job that has none.
    let has_same_max = before["max"].is_null() || before["max"] == after["max"];
    verify!(
        has_same_max && options(before) == options(after),
        "{name} lost options: {before} became {after}"
    )
}
