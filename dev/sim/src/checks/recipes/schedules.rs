//! Checks that the leading master submits exactly one job for each due time of a schedule.
//!
//! The due times are computed independently of the recipe, from the schedule changes in the log.

use std::collections::BTreeMap;

use pinfold_state::{Entry, StateMachine, TreeEvent, TreeEventKind};
use serde_json::Value;

/// The root of the task queue used by schedules. Its jobs differ only in their due times, and no
/// worker runs them.
pub(crate) const SCHEDULED: &str = "/cron";

/// The delay after which a due time counts as missed, in milliseconds. The master is allowed to
/// skip a missed due time.
const MISSED_AFTER_MS: i64 = 60_000;
/// The maximum delay of a submission, in milliseconds, once all faults have ended.
const MAX_DELAY_MS: i64 = 5_000;

/// A schedule reconstructed from the log. All times are in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Schedule {
    every: i64,
    /// The offset of each due time. A due time is a multiple of `every` plus this offset.
    offset: i64,
    is_paused: bool,
    /// The time at which the schedule was added or resumed.
    since: i64,
    /// The latest due time for which a job was submitted.
    last: i64,
}

impl Schedule {
    /// Parses the JSON header of a schedule znode that was written at time `now`.
    fn parse(data: &[u8], now: i64) -> Result<Schedule, String> {
        let header = first_line(data)?;
        let is_paused = header["paused"] == true;
        let (every, offset) = match header["every_ms"].as_i64() {
            Some(every) => (every, now % every),
            None if header["cron"] == "* * * * *" => (60_000, 0),
            None => return Err(format!("unexpected kind of schedule: {header}")),
        };
        Ok(Schedule { every, offset, is_paused, since: now, last: 0 })
    }

    fn next_due(&self) -> i64 {
        let base = self.since.max(self.last);
        self.offset + ((base - self.offset) / self.every + 1) * self.every
    }
}

/// The state of all schedules, and the current time as given by the timestamps in the log.
#[derive(Default)]
pub(crate) struct Schedules {
    by_name: BTreeMap<String, Schedule>,
    /// The timestamp of the most recent entry.
    now: i64,
    /// The highest timestamp of any entry so far.
    latest: i64,
    /// Whether time has ever moved backwards, due to a clock jump or a leader with a slower clock.
    was_set_back: bool,
    /// The number of jobs that schedules have submitted.
    pub(crate) submitted: u64,
}

impl Schedules {
    /// Processes the tree events produced by a single log entry. `leader` is the session ID of the
    /// master that was leading at the time.
    pub(crate) fn on_change(
        &mut self,
        entry: &Entry,
        events: &[TreeEvent],
        leader: Option<i64>,
        state: &StateMachine,
    ) -> Result<(), String> {
        self.now = entry.time_ms;
        self.was_set_back |= self.now < self.latest;
        self.latest = self.latest.max(self.now);
        let child_name = |event: &TreeEvent, parent: &str| -> Option<String> {
            let name = event.path.strip_prefix(SCHEDULED)?.strip_prefix(parent)?;
            Some(name.strip_prefix('/')?.to_owned())
        };
        let read = |path: &str| {
            let found = state.get_data(path, &[]).ok().and_then(|(data, _)| data);
            found.unwrap_or_default()
        };
        let mut submitted = None;
        for event in events.iter().filter(|event| event.kind == TreeEventKind::Created) {
            if child_name(event, "/tasks").is_some() {
                submitted = self.check_submission(&read(&event.path), entry.session_id, leader)?;
            }
        }
        for event in events {
            let Some(name) = child_name(event, "/schedules") else { continue };
            match event.kind {
                TreeEventKind::Deleted => {
                    self.by_name.remove(&name);
                }
                TreeEventKind::Created | TreeEventKind::DataChanged => {
                    let next = Schedule::parse(&read(&event.path), self.now)?;
                    self.on_written(name, next, submitted.as_deref())?;
                }
                TreeEventKind::ChildrenChanged => {}
            }
        }
        Ok(())
    }

    /// Checks a newly created job and returns the name of its schedule, or `None` if the job was
    /// submitted directly by a user.
    fn check_submission(
        &mut self,
        data: &[u8],
        session: i64,
        leader: Option<i64>,
    ) -> Result<Option<String>, String> {
        let header = first_line(data)?;
        let id = header["id"].as_str().unwrap_or_default();
        let Some((name, due)) = id.split_once('@') else { return Ok(None) };
        let due: i64 = due.parse().map_err(|_| format!("invalid due time in job ID {id}"))?;
        let Some(schedule) = self.by_name.get_mut(name).filter(|schedule| !schedule.is_paused)
        else {
            return Err(format!("{id} was submitted, but schedule {name} is paused or missing"));
        };
        if leader != Some(session) {
            return Err(format!("{id} was submitted by non-leading master {session:#x}"));
        }
        let next = schedule.next_due();
        if due < next {
            return Err(format!("{id} was submitted twice: {name} is next due at {next}"));
        }
        if (due - next) % schedule.every != 0 {
            return Err(format!("{id} was submitted for a time that is not on its schedule"));
        }
        // The master is allowed to skip due times while the current leader's clock is behind an
        // earlier timestamp. The master might still be using the time from the previous leader, and
        // that time has kept advancing.
        let is_behind = self.now < self.latest;
        let is_missed = is_behind || due - schedule.every < self.latest - MISSED_AFTER_MS;
        if due != next && !is_missed {
            return Err(format!("{id} was submitted, but due time {next} was skipped"));
        }
        if due > self.latest && !self.was_set_back {
            return Err(format!("{id} was submitted at {}, before it was due", self.now));
        }
        schedule.last = due;
        self.submitted += 1;
        Ok(Some(name.to_owned()))
    }

    /// Records a write to a schedule znode.
    ///
    /// If the same log entry also created a job, `submitted` names the schedule that the job
    /// belongs to. If a user changed the schedule, `submitted` is `None`.
    fn on_written(
        &mut self,
        name: String,
        next: Schedule,
        submitted: Option<&str>,
    ) -> Result<(), String> {
        let Some(known) = self.by_name.get_mut(&name) else {
            self.by_name.insert(name, next);
            return Ok(());
        };
        let is_same = (known.every, known.is_paused) == (next.every, next.is_paused);
        if !is_same && submitted == Some(&name) {
            return Err(format!("submitting a job changed {name} from {known:?} to {next:?}"));
        }
        if !is_same {
            // Preserve the last submitted due time. Otherwise, the check could accept the same due
            // time twice after the clock moves backwards.
            *known = Schedule { last: known.last, ..next };
        }
        Ok(())
    }

    /// Checks that no active schedule is overdue. This must be called some time after the faults
    /// have ended, while the masters are still running.
    pub(crate) fn check_none_overdue(&self) -> Result<(), String> {
        let mut running = self.by_name.iter().filter(|(_, schedule)| !schedule.is_paused);
        match running.find(|(_, schedule)| schedule.next_due() < self.now - MAX_DELAY_MS) {
            Some((name, schedule)) => {
                let (due, now) = (schedule.next_due(), self.now);
                Err(format!("{name} was due at {due}, but still has no job at {now}"))
            }
            None => Ok(()),
        }
    }
}

fn first_line(data: &[u8]) -> Result<Value, String> {
    let line = data.split(|byte| *byte == b'\n').next().unwrap_or_default();
    serde_json::from_slice(line).map_err(|error| format!("invalid JSON header: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn job(id: &str) -> Vec<u8> {
        format!("{{\"id\":\"{id}\"}}\n").into_bytes()
    }

    #[test]
    fn leading_master_must_submit_each_due_time_once() {
        let mut schedules = Schedules { now: 10_250, latest: 10_250, ..Schedules::default() };
        let schedule = Schedule::parse(b"{\"every_ms\":1000}\n", 10_250).unwrap();
        schedules.on_written("s".to_owned(), schedule, None).unwrap();
        let mut submit = |id: &str, now, leader| {
            (schedules.now, schedules.latest) = (now, now);
            schedules.check_submission(&job(id), 7, Some(leader))
        };
        assert!(submit("s@11250", 11_249, 7).is_err(), "too early");
        assert!(submit("s@11250", 11_250, 8).is_err(), "not the leader");
        assert_eq!(submit("s@11250", 11_250, 7), Ok(Some("s".to_owned())));
        assert!(submit("s@11250", 11_300, 7).is_err(), "twice");
        assert!(submit("s@13250", 13_300, 7).is_err(), "skipped a due time");
        assert!(submit("s@12251", 13_300, 7).is_err(), "not a due time");
        assert_eq!(submit("by a user", 13_300, 7), Ok(None));
        assert!(schedules.check_none_overdue().is_ok());
        schedules.now = 12_250 + MAX_DELAY_MS + 1;
        assert!(schedules.check_none_overdue().is_err());
        let paused = Schedule { is_paused: true, ..schedule };
        assert!(schedules.on_written("s".to_owned(), paused, Some("s")).is_err());
        schedules.on_written("s".to_owned(), paused, None).unwrap();
        assert!(schedules.check_submission(&job("s@12250"), 7, Some(7)).is_err(), "paused");
        assert!(schedules.check_none_overdue().is_ok());
    }
}
