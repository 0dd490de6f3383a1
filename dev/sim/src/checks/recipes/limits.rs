//! Checks that no limit key exceeds its limit.
//!
//! - At every zxid, a key has at most `max_running` assignments.
//! - In any interval of its period, the log records at most `max_starts` starts of a key. A start
//!   does not count if the worker has returned the job before it called the handler.
//!
//! [`handlers`](super::handlers) checks `max_running` against the handlers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};
use serde::Deserialize;
use serde_json::Value;

use super::assignments::read_head;
use super::jobs::{JOBS, needs_of};

/// A limit key and its limit, in which 0 means no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LimitedKey {
    pub(crate) name: &'static str,
    pub(crate) max_running: u32,
    pub(crate) max_starts: u32,
    pub(crate) period_ms: u64,
}

/// The keys of the workload.
pub(crate) const KEYS: [LimitedKey; 5] = [
    LimitedKey { name: "serial", max_running: 1, max_starts: 0, period_ms: 0 },
    LimitedKey { name: "three", max_running: 3, max_starts: 0, period_ms: 0 },
    LimitedKey { name: "both", max_running: 2, max_starts: 3, period_ms: 1_500 },
    // This limit is large enough for the master to group starts and to reserve offers.
    LimitedKey { name: "fast", max_running: 0, max_starts: 32, period_ms: 6_000 },
    // This period spans several failovers.
    LimitedKey { name: "slow", max_running: 0, max_starts: 4, period_ms: 9_000 },
];

/// Returns the position in [`KEYS`] of the limit in a job's header.
pub(super) fn key_of(head: &Value) -> Option<usize> {
    let limit = needs_of(head).find_map(|need| need.strip_prefix("limit:"))?;
    let limit: Value = serde_json::from_str(limit).ok()?;
    KEYS.iter().position(|key| limit["key"] == key.name)
}

/// The header of a worker's `assign/<id>` znode.
#[derive(Deserialize)]
pub(super) struct StartRecord {
    through: i64,
    last: Option<String>,
    #[serde(default)]
    except: BTreeSet<String>,
}

impl StartRecord {
    /// Returns `true` if the assignment of `job` that was created at `czxid` has started.
    pub(super) fn covers(&self, job: &str, czxid: i64) -> bool {
        let end = (self.through, self.last.as_deref().unwrap_or(job));
        (czxid, job) <= end && !self.except.contains(job)
    }
}

/// The recorded starts that count against one `max_starts`.
#[derive(Default)]
pub(super) struct Starts {
    /// The time and the job of each start in the latest period.
    recent: VecDeque<(i64, String)>,
}

impl Starts {
    /// Adds a start, and checks it against the limit of `owner`.
    pub(super) fn add(
        &mut self,
        (job, now_ms): (&str, i64),
        (owner, max_starts, period_ms): (&str, u32, u64),
    ) -> Result<(), String> {
        self.recent.retain(|(at_ms, _)| now_ms - at_ms < period_ms as i64);
        self.recent.push_back((now_ms, job.to_owned()));
        verify!(
            max_starts == 0 || self.recent.len() <= max_starts as usize,
            "{owner} started {} jobs within {} ms, but max_starts is {max_starts} per \
             {period_ms} ms",
            self.recent.len(),
            now_ms - self.recent[0].0
        )
    }

    /// Removes the latest start of `job` if it waits again without having run.
    pub(super) fn on_unassigned(&mut self, job: &str, state: &StateMachine) {
        let head = read_head(state, &format!("{JOBS}/tasks/{job}")).unwrap_or_default();
        let latest = self.recent.iter().rposition(|(_, other)| other == job);
        if let Some(at) = latest.filter(|_| head["unstarted"] == true) {
            self.recent.remove(at);
        }
    }
}

struct LimitedAssignment {
    key: usize,
    czxid: i64,
    is_started: bool,
}

/// The assignments and starts of all keys.
#[derive(Default)]
pub(crate) struct LimitChecks {
    /// The existing assignments, keyed by path.
    assignments: BTreeMap<String, LimitedAssignment>,
    starts: [Starts; KEYS.len()],
    /// The key of each job that has not finished, by job ID.
    unfinished: BTreeMap<String, usize>,
}

impl LimitChecks {
    /// Returns the number of a key's jobs that have not finished.
    pub(crate) fn backlog(&self, key: usize) -> usize {
        self.unfinished.values().filter(|other| **other == key).count()
    }

    /// Processes one tree event of an entry that the leader stamped with `now_ms`.
    pub(crate) fn on_change(
        &mut self,
        event: &TreeEvent,
        now_ms: i64,
        state: &StateMachine,
    ) -> Result<(), String> {
        let path = &*event.path;
        let Some(rest) = path.strip_prefix(JOBS) else { return Ok(()) };
        let (data, czxid) = match state.get_data(path, &[]) {
            Ok((data, stat)) => (data.unwrap_or_default(), stat.czxid),
            Err(_) => Default::default(),
        };
        let header = data.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let is_created = event.kind == TreeEventKind::Created;
        let key = is_created.then(|| key_of(&serde_json::from_slice(header).ok()?)).flatten();
        match (&rest.split('/').collect::<Vec<_>>()[1..], event.kind, key) {
            (["tasks", job], _, Some(key)) => _ = self.unfinished.insert((*job).to_owned(), key),
            (["tasks", job], TreeEventKind::Deleted, _) => _ = self.unfinished.remove(*job),
            (["assign", _, job], _, Some(key)) => {
                self.unfinished.insert((*job).to_owned(), key);
                return self.on_assigned(path, LimitedAssignment { key, czxid, is_started: false });
            }
            (["assign", _, job], TreeEventKind::Deleted, _) => {
                self.unfinished.remove(*job);
                if let Some(ended) = self.assignments.remove(path).filter(|it| it.is_started) {
                    self.starts[ended.key].on_unassigned(job, state);
                }
            }
            (["assign", _], TreeEventKind::DataChanged, _) => {
                let record = serde_json::from_slice(header).map_err(|error| error.to_string())?;
                return self.on_starts(path, &record, now_ms);
            }
            _ => {}
        }
        Ok(())
    }

    fn on_assigned(&mut self, path: &str, assignment: LimitedAssignment) -> Result<(), String> {
        let key = assignment.key;
        self.assignments.insert(path.to_owned(), assignment);
        let assigned = self.assignments.values().filter(|other| other.key == key).count();
        let LimitedKey { name, max_running, .. } = KEYS[key];
        verify!(
            max_running == 0 || assigned <= max_running as usize,
            "key {name} has {assigned} assignments after {path}, but max_running is {max_running}"
        )
    }

    /// Counts the assignments under `parent` that a new start record covers.
    fn on_starts(&mut self, parent: &str, record: &StartRecord, now_ms: i64) -> Result<(), String> {
        for (path, assignment) in &mut self.assignments {
            let Some((worker, job)) = path.rsplit_once('/') else { continue };
            let is_covered = worker == parent && record.covers(job, assignment.czxid);
            if is_covered && !std::mem::replace(&mut assignment.is_started, true) {
                let LimitedKey { name, max_starts, period_ms, .. } = KEYS[assignment.key];
                self.starts[assignment.key].add((job, now_ms), (name, max_starts, period_ms))?;
            }
        }
        Ok(())
    }
}
