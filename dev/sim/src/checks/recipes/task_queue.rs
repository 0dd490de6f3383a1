//! Checks the life cycle of jobs.
//!
//! At every zxid, each job has exactly one znode. A job ends either as a single dead letter or as a
//! single result, which must be committed under its current assignment. The outcomes reported to
//! workers and submitters must match the log.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

use crate::checks::payload::{Serial, last_u64};
use crate::checks::recipes::deployments::DEPLOYED;
use crate::checks::recipes::exactly_once::ExactlyOnce;
use crate::checks::recipes::jobs::JOBS;
use crate::checks::recipes::schedules::SCHEDULED;
use crate::checks::recipes::shards::ROUTED;
use crate::checks::recipes::submits::SUBMITS;

/// The root of the task queue that runs out of room. Retention deletes its finished jobs.
pub(crate) const FULL: &str = "/full";

/// The stage of a job, as determined by the parent of its znode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    Waiting,
    Assigned,
    Results,
    DeadLetters,
}

/// Parses the path of a job znode and returns the job's name and stage. The name is prefixed with
/// the job's queue.
///
/// Returns `None` if the znode is not a job. Also returns `None` for the queues that are checked
/// separately.
fn parse(path: &str) -> Option<(String, Stage)> {
    let (parent, job) = path.rsplit_once('/')?;
    let is_job = job.strip_prefix("t-")?.bytes().all(|byte| byte.is_ascii_digit());
    let (grandparent, name) = parent.rsplit_once('/')?;
    let (root, stage) = match name {
        "tasks" => (grandparent, Stage::Waiting),
        "results" => (grandparent, Stage::Results),
        "dead" => (grandparent, Stage::DeadLetters),
        _ => (grandparent.strip_suffix("/assign")?, Stage::Assigned),
    };
    (is_job && ![SCHEDULED, JOBS, SUBMITS, ROUTED, DEPLOYED].contains(&root))
        .then(|| (format!("{root}/{job}"), stage))
}

#[derive(Default)]
struct Job {
    /// The znodes that represent this job. After each log entry, the job must have exactly one
    /// znode.
    znodes: BTreeSet<(Stage, String)>,
    serial: Serial,
    /// The fencing token of the current assignment, or `None` while the job is waiting.
    token: Option<i64>,
}

/// The state of every job across all queues.
#[derive(Default)]
pub(crate) struct TaskQueueChecks {
    by_name: BTreeMap<String, Job>,
    names: BTreeMap<Serial, String>,
    /// The committed results and the assignments that produced them.
    pub(crate) commits: ExactlyOnce,
    /// The number of submissions that were refused for lack of room.
    pub(crate) refusals: u64,
    /// The attempts whose handlers have started, in a run in which none may start twice.
    started: BTreeSet<(Serial, u32)>,
}

impl TaskQueueChecks {
    /// Returns the number of jobs that have a result or a dead letter.
    pub(crate) fn finished(&self) -> u64 {
        let is_finished = |job: &&Job| job.znodes.iter().all(|(stage, _)| *stage >= Stage::Results);
        self.by_name.values().filter(is_finished).count() as u64
    }

    /// Checks that a handler starts only once, and once more after each of its own `failures`.
    /// Call this only in a run without faults.
    pub(crate) fn on_handler_start(&mut self, serial: Serial, failures: u32) -> Result<(), String> {
        let is_new = self.started.insert((serial, failures));
        verify!(is_new, "the handler of job {serial:#x} ran again")
    }

    /// Processes the tree events produced by a single log entry.
    pub(crate) fn on_change(
        &mut self,
        events: &[TreeEvent],
        zxid: i64,
        state: &StateMachine,
    ) -> Result<(), String> {
        let mut touched = BTreeSet::new();
        for event in events {
            let Some((name, stage)) = parse(&event.path) else { continue };
            let path = event.path.to_string();
            match event.kind {
                TreeEventKind::Created => {
                    let data = state.get_data(&path, &[]).ok().and_then(|(data, _)| data);
                    self.on_created(&name, stage, zxid, &data.unwrap_or_default())?;
                    self.by_name.entry(name.clone()).or_default().znodes.insert((stage, path));
                }
                TreeEventKind::Deleted => {
                    self.by_name.entry(name.clone()).or_default().znodes.remove(&(stage, path));
                    if stage >= Stage::Results && name.starts_with(FULL) {
                        continue;
                    }
                }
                _ => continue,
            }
            touched.insert(name);
        }
        for name in touched {
            let Some(job) = self.by_name.get(&name) else { continue };
            if job.znodes.len() != 1 {
                let paths: Vec<&str> = job.znodes.iter().map(|(_, path)| path.as_str()).collect();
                return Err(format!(
                    "job {name} is at {paths:?} as of {zxid:#x}, expected one path"
                ));
            }
        }
        Ok(())
    }

    fn on_created(
        &mut self,
        name: &str,
        stage: Stage,
        zxid: i64,
        data: &[u8],
    ) -> Result<(), String> {
        let job = self.by_name.entry(name.to_owned()).or_default();
        match stage {
            Stage::Waiting => {
                (job.token, job.serial) = (None, last_u64(data, 0).unwrap_or_default());
                let known = self.names.insert(job.serial, name.to_owned());
                if let Some(other) = known.filter(|other| other != name) {
                    return Err(format!("a job was submitted twice, as {other} and {name}"));
                }
            }
            Stage::Assigned => job.token = Some(zxid),
            Stage::Results => {
                let token = last_u64(data, 0).map(|token| token as i64);
                if token != job.token {
                    let assigned = job.token;
                    return Err(format!(
                        "the result of {name} was committed for assignment {token:x?}, but the \
                         current assignment is {assigned:x?}"
                    ));
                }
                if last_u64(data, 1) != Some(job.serial) {
                    return Err(format!("the result of {name} belongs to a different job"));
                }
                self.commits.on_commit(name, token.unwrap_or_default())?;
            }
            Stage::DeadLetters => {}
        }
        Ok(())
    }

    /// Checks the outcome that a submitter received. `result` is the serial number found in the
    /// job's result, or `None` if the job became a dead letter.
    pub(crate) fn check_result(
        &self,
        name: &str,
        serial: Serial,
        result: Option<Serial>,
    ) -> Result<(), String> {
        let expected = match self.by_name.get(name).and_then(|job| job.znodes.first()) {
            Some((Stage::Results, _)) => Some(serial),
            Some((Stage::DeadLetters, _)) => None,
            other => return Err(format!("{name} was reported as finished but is at {other:?}")),
        };
        verify!(result == expected, "{name} returned result {result:x?}, expected {expected:x?}")
    }

    /// Checks that every job has finished by the end of the run.
    pub(crate) fn check_end(&self) -> Result<(), String> {
        let znodes = self.by_name.values().flat_map(|job| &job.znodes);
        let mut open = znodes.filter(|(stage, _)| *stage < Stage::Results);
        match open.next() {
            Some((_, path)) => {
                let count = 1 + open.count();
                Err(format!("{count} jobs never finished, including {path}"))
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_returns_job_name_and_stage() {
        assert_eq!(parse("/q/tasks/t-07"), Some(("/q/t-07".to_owned(), Stage::Waiting)));
        assert_eq!(parse("/q/assign/w1/t-07"), Some(("/q/t-07".to_owned(), Stage::Assigned)));
        assert_eq!(parse("/q/results/t-07"), Some(("/q/t-07".to_owned(), Stage::Results)));
        assert_eq!(parse("/q/progress/t-07"), None);
        assert_eq!(parse("/q/assign/w1"), None);
    }
}
