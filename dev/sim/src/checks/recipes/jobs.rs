//! Checks jobs with any combination of options, against the graph that their payloads describe.
//!
//! A job starts only after its inputs are done, and receives their results. It fails because of an
//! input only if that input has ended without a result, and it does not wait for such an input.
//! Retention deletes no record that an unfinished or a failed job needs. [`repairs`] has the rules
//! for retries, [`keys`] those for the lifetime of a key, [`alerts`] those for `on_failure`, and
//! [`workflows`] those for the cancellation of a workflow.

mod alerts;
mod keys;
mod removals;
mod repairs;
mod workflows;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub(crate) use self::removals::Removal;
use self::removals::Removals;
use self::repairs::{Repairs, check_options};
use self::workflows::Workflows;
use super::assignments::read_head;

/// The root of the task queue.
pub(crate) const JOBS: &str = "/jobs";
/// The name of the schedule, whose jobs must not overlap.
pub(crate) const SCHEDULE: &str = "tick";
/// The function whose jobs the operators purge.
pub(crate) const SCRAP: &str = "scrap";
/// The key of some `on_failure` jobs.
pub(crate) const ALERT_KEY: &str = "finished-alert";
/// The start of the keys whose jobs are all submitted with `replace`.
pub(crate) const EDITED: &str = "started-edited";
/// How long the masters keep a result, unless its job sets another time.
pub(crate) const RETENTION: Duration = Duration::from_secs(2);
/// How long the masters keep a dead letter, in the runs in which they delete any.
pub(crate) const DEAD_RETENTION: Duration = Duration::from_secs(4);
/// How far a master's estimate of the time may be ahead of the log, in milliseconds.
const CLOCK_TOLERANCE_MS: i64 = 500;

/// The payload of a job. That of an `on_failure` job has only `args`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Call {
    pub(crate) inputs: Vec<String>,
    /// The result of each of `inputs`, which is `null` until a worker has inserted it.
    pub(crate) values: Vec<Value>,
    pub(crate) after: Vec<String>,
    /// Whether the job receives the outcomes of `inputs`, and so also runs if they have failed.
    pub(crate) accepts_failures: bool,
    pub(crate) has_on_failure: bool,
    /// Whether the `on_failure` job has the key [`ALERT_KEY`].
    pub(crate) shares_alert: bool,
    /// The job whose handler has submitted this one, and the number of the part.
    pub(crate) part: Option<(String, u32)>,
    pub(crate) handling: Handling,
    /// Whether the handler runs for long enough to meet faults and cancellations often.
    pub(crate) is_slow: bool,
    /// The position of the call among those that replace one job, starting at 1, or else 0.
    pub(crate) edit: u32,
    pub(crate) args: Vec<Value>,
}

impl Call {
    pub(crate) fn decode(payload: &[u8]) -> Call {
        serde_json::from_slice(payload).expect("every payload of the workload is a call")
    }
}

/// The behaviour of a job's handler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Handling {
    #[default]
    Finish,
    FailOften,
    /// It keeps running after its time limit.
    Overrun,
    /// It cancels and retries its own job, and keeps running.
    CancelAndContinue,
    /// It submits parts with receipts, and then fails or returns the output of one.
    FanOut,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Waiting,
    Assigned,
    Done,
    Dead,
    Deleted,
}

/// The action to take on a cancelled job once its handler has ended. It is stored in the mark with
/// which a cancellation keeps the assignment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Sequel {
    #[default]
    Letter,
    Retry,
    Forget,
    Purge,
}

#[derive(Debug, Default)]
struct Job {
    call: Call,
    /// The header that the job had when it was last waiting.
    head: Value,
    /// The header of the job's latest dead letter.
    letter: Value,
    stage: Stage,
    /// The sequel in the mark of an assigned job, if it has been cancelled.
    mark: Option<Sequel>,
    /// The zxid at which the job was submitted.
    created_at: i64,
    /// The zxid at which the job reached its stage.
    since: i64,
    /// The fencing token of the latest assignment, or 0 if there was none.
    token: i64,
    /// The zxid since which the job has needed its current inputs without interruption.
    needs_since: i64,
    /// The time of that zxid, in milliseconds since the Unix epoch.
    needs_since_ms: i64,
    result: Option<Value>,
    /// The time at which the latest result or dead letter is due for deletion, in milliseconds
    /// since the Unix epoch.
    expiry_ms: i64,
    /// The zxid at which the job last stopped being unfinished.
    ended_at: i64,
    /// The zxid at which the job last stopped being failed.
    failed_until: i64,
    /// The zxids of the creation and the deletion of the last dead letter that a retry has deleted.
    revived: (i64, i64),
    /// The zxid of the latest retry, which may only have changed a mark.
    retried_at: i64,
    /// Whether an operator has deleted the job.
    is_removed: bool,
    /// The zxid at which the job last lost its key, or 0 if it never has.
    lost_key_at: i64,
    /// Whether a submit has marked the job's dead letter, in order to take its key.
    is_superseded: bool,
    /// Whether the job has ever given up its key and its receipt in a cancellation.
    was_repeatable: bool,
}

impl Job {
    fn is_unfinished(&self) -> bool {
        matches!(self.stage, Stage::Waiting | Stage::Assigned)
    }

    /// Returns `true` if the job was unfinished at some time after `zxid`.
    fn was_unfinished_after(&self, zxid: i64) -> bool {
        self.is_unfinished() || self.ended_at > zxid
    }

    /// Returns `true` if the job is unfinished in the eyes of a caller, who sees a mark at once.
    fn is_live(&self) -> bool {
        self.is_unfinished() && matches!(self.mark, None | Some(Sequel::Retry))
    }

    /// Returns `true` if the job has a dead letter, or will have one once its handler has ended.
    fn is_failed(&self) -> bool {
        self.stage == Stage::Dead || self.mark == Some(Sequel::Letter)
    }

    /// Returns `true` if the job was failed at some time after `zxid`.
    fn was_failed_after(&self, zxid: i64) -> bool {
        self.is_failed() || self.failed_until > zxid
    }

    /// Returns `true` if the job is deleted, or will be once its handler has ended.
    fn is_deleted(&self) -> bool {
        self.stage == Stage::Deleted || matches!(self.mark, Some(Sequel::Forget | Sequel::Purge))
    }

    /// Returns the input whose failure has made this job fail.
    fn failed_input(&self) -> Option<&str> {
        self.letter["failed_input"].as_str().filter(|_| self.stage == Stage::Dead)
    }

    /// Returns `true` if the job has failed, and not because of a cancellation or of an input.
    fn has_failed_by_itself(&self) -> bool {
        self.stage == Stage::Dead
            && self.failed_input().is_none()
            && self.letter["cause"] != "cancelled"
    }

    /// Returns the job whose output the handler has returned, unless that has made it fail.
    fn forward(&self) -> Option<String> {
        forward_of(&self.head).filter(|_| !self.has_failed_by_itself())
    }

    /// Returns the jobs whose results this job still needs.
    fn outputs(&self) -> Vec<String> {
        match forward_of(&self.head) {
            Some(_) => self.forward().into_iter().collect(),
            None => self.call.inputs.clone(),
        }
    }

    /// Returns `true` if the job continues although `input` has failed.
    fn accepts_failure_of(&self, input: &str) -> bool {
        self.call.accepts_failures
            && self.forward().is_none()
            && self.call.after.iter().all(|it| it != input)
    }

    /// Returns the jobs that must finish before this job can continue.
    fn needs(&self) -> Vec<String> {
        let after = self.call.after.iter().filter(|_| self.token == 0);
        self.outputs().into_iter().chain(after.cloned()).collect()
    }
}

/// The job that a job belongs to.
pub(super) struct Lineage {
    /// The first ID of the job, from before any replay.
    pub(super) job: String,
    /// For an `on_failure` job, the zxid of the failure and the job that has failed.
    pub(super) failed: Option<(i64, String)>,
}

/// The state of every job in the queue at [`JOBS`].
#[derive(Default)]
pub(crate) struct JobChecks {
    jobs: BTreeMap<String, Job>,
    /// The job that has each key.
    key_holders: BTreeMap<String, String>,
    has_master: bool,
    /// The zxid of the latest log entry.
    zxid: i64,
    /// The time of that entry, in milliseconds since the Unix epoch.
    now_ms: i64,
    repairs: Repairs,
    removals: Removals,
    workflows: Workflows,
}

/// Returns the name and the stage of the job that `path` belongs to.
fn parse(path: &str) -> Option<(&str, Stage)> {
    let (parent, name) = path.strip_prefix(JOBS)?.rsplit_once('/')?;
    let stage = match parent {
        "/tasks" => Stage::Waiting,
        "/results" => Stage::Done,
        "/dead" => Stage::Dead,
        _ => parent.starts_with("/assign/").then_some(Stage::Assigned)?,
    };
    name.starts_with("t-").then_some((name, stage))
}

/// Returns the entries of a header's `needs`, which include the job's limit and its links.
pub(super) fn needs_of(head: &Value) -> impl Iterator<Item = &str> {
    head["needs"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns `true` if [`SCHEDULE`] has submitted the job with this header.
pub(super) fn is_scheduled(head: &Value) -> bool {
    head["id"].as_str().is_some_and(|id| id.split('@').next() == Some(SCHEDULE))
}

/// Returns `true` if a replay has created the job with this header, under a new ID.
fn is_replayed(head: &Value) -> bool {
    head["id"].as_str().is_some_and(|id| id.starts_with("replay-"))
}

/// Returns the job whose output a waiting job with this header has returned.
fn forward_of(head: &Value) -> Option<String> {
    let links = needs_of(head).find_map(|need| need.strip_prefix("workflow:"))?;
    Some(serde_json::from_str::<Value>(links).ok()?["forward"][0].as_str()?.to_owned())
}

/// Returns the input that the reason for a failure or a refusal names.
fn named_input(reason: &str) -> Option<&str> {
    reason.strip_prefix("input ")?.split(' ').next()
}

impl JobChecks {
    pub(crate) fn finished(&self) -> u64 {
        self.jobs.values().filter(|job| !job.is_unfinished()).count() as u64
    }

    /// Returns the names of the newest jobs, starting with the newest.
    pub(crate) fn newest(&self, count: usize) -> Vec<String> {
        self.jobs.keys().rev().take(count).cloned().collect()
    }

    /// Returns the failed jobs, starting with the newest. With `only_dependents`, they must have
    /// failed because of an input.
    pub(crate) fn dead(&self, only_dependents: bool) -> Vec<String> {
        let dead = self.jobs.iter().rev().filter(|(_, job)| {
            job.is_failed() && (!only_dependents || job.failed_input().is_some())
        });
        dead.map(|(name, _)| name.clone()).collect()
    }

    pub(super) fn lineage(&self, name: &str) -> Lineage {
        let first_name = self.repairs.first_name(name);
        let failed = self.jobs.get(first_name).and_then(|job| {
            Some((job.created_at, job.call.args.first()?["id"].as_str()?.to_owned()))
        });
        Lineage { job: first_name.to_owned(), failed }
    }

    fn stage(&self, name: &str) -> Option<Stage> {
        Some(self.jobs.get(name)?.stage)
    }

    fn result(&self, name: &str) -> Option<&Value> {
        self.jobs.get(name)?.result.as_ref()
    }

    /// Processes the tree events produced by a single log entry.
    pub(crate) fn on_change(
        &mut self,
        events: &[TreeEvent],
        (zxid, now_ms): (i64, i64),
        state: &StateMachine,
    ) -> Result<(), String> {
        (self.zxid, self.now_ms) = (zxid, now_ms);
        let (failures, mut announced, mut left) = (self.failures(events), Vec::new(), Vec::new());
        for event in events {
            if event.kind == TreeEventKind::DataChanged
                && event.path.strip_prefix(JOBS) == Some("/dead")
            {
                self.removals.on_discards(&read_head(state, &event.path).unwrap_or_default());
            }
            let Some((name, stage)) = parse(&event.path) else { continue };
            if event.kind == TreeEventKind::Deleted {
                left.push((name, stage));
            }
            let Ok((Some(data), _)) = state.get_data(&event.path, &[]) else { continue };
            let mut values = serde_json::Deserializer::from_slice(&data).into_iter::<Value>();
            let (Some(Ok(head)), Some(Ok(body))) = (values.next(), values.next()) else {
                return Err(format!("{} is not a record with JSON data", event.path));
            };
            match (event.kind, stage) {
                (TreeEventKind::Created, _) | (TreeEventKind::DataChanged, Stage::Waiting) => {}
                (TreeEventKind::DataChanged, Stage::Assigned) => {
                    self.on_mark(name, &head["cancelled"])?;
                    self.on_cancellation(name, &head["cancelled"]["reason"], &head)?;
                    continue;
                }
                (TreeEventKind::DataChanged, Stage::Dead) => {
                    let is_superseded = head["superseded"] == true;
                    self.jobs
                        .entry(name.to_owned())
                        .and_modify(|it| it.is_superseded = is_superseded);
                    continue;
                }
                _ => continue,
            }
            if !self.jobs.contains_key(name) {
                if is_replayed(&head) {
                    self.on_renamed(name, &head, &left)?;
                } else {
                    announced.extend(body["args"][0]["id"].as_str().map(str::to_owned));
                }
                self.check_first_submission(name, &body["part"])?;
                self.check_new_part(name, &head)?;
                let (created_at, needs_since, needs_since_ms) = (zxid, zxid, now_ms);
                let job = Job { created_at, needs_since, needs_since_ms, ..Job::default() };
                self.jobs.insert(name.to_owned(), job);
            }
            self.check_move(name, stage, (&head, &body))?;
            if stage == Stage::Dead {
                self.on_cancellation(name, &head["reason"], &head["task"])?;
            } else if let Some(output) = forward_of(&head) {
                self.on_output(name, output);
            }
            let Some(job) = self.jobs.get_mut(name) else { continue };
            job.apply(stage, (head, body), (zxid, now_ms))?;
        }
        left.retain(|(name, _)| self.jobs.get(*name).is_some_and(|job| job.since < zxid));
        self.on_deleted(&left)?;
        events.iter().try_for_each(|event| self.on_key_change(event, state))?;
        failures.check(&announced)
    }

    /// Checks the mark of an assignment that has been written, if it has one.
    fn on_mark(&mut self, name: &str, mark: &Value) -> Result<(), String> {
        let sequel = Option::<Sequel>::deserialize(&mark["then"]).map_err(|it| it.to_string())?;
        let (job, sequel) = (&self.jobs[name], sequel.unwrap_or_default());
        if mark.is_null() || job.mark == Some(sequel) {
            return Ok(());
        }
        verify!(!job.is_deleted(), "{name} was marked for {sequel:?} after it was deleted")?;
        let is_removed = matches!(sequel, Sequel::Forget | Sequel::Purge);
        verify!(!is_removed || self.removals.selects(name, job), "{name} vanished while it ran")?;
        if sequel == Sequel::Retry {
            self.check_revival(name, &job.head)?;
        }
        let Some(job) = self.jobs.get_mut(name) else { return Ok(()) };
        job.change(Stage::Assigned, Some(sequel), self.zxid);
        job.is_removed = is_removed;
        Ok(())
    }

    /// Checks that a handler only submits a part again if that was deleted without succeeding, or
    /// was cancelled with its workflow.
    fn check_first_submission(&self, name: &str, part: &Value) -> Result<(), String> {
        let Ok(part) = <(String, u32)>::deserialize(part) else { return Ok(()) };
        let is_repeated = |job: &Job| {
            let is_lost = job.result.is_none() || job.is_removed;
            job.call.part.as_ref() == Some(&part)
                && !(job.is_deleted() && is_lost)
                && !job.was_repeatable
        };
        match self.jobs.iter().find(|(_, job)| is_repeated(job)) {
            Some((other, _)) => Err(format!("{name} repeats {other}, which is the part {part:?}")),
            None => Ok(()),
        }
    }

    /// Returns `true` if the waiting `job` need not wait for `input`, or did not have to at some
    /// time. After the first assignment, it is the worker that notices a retried input.
    fn was_ready(&self, job: &Job, input: &str) -> bool {
        let since = if job.token == 0 { job.since } else { job.created_at };
        let has_failed = self.jobs.get(input).is_some_and(|it| it.was_failed_after(since));
        self.result(input).is_some() || (has_failed && job.accepts_failure_of(input))
    }

    /// Checks that a job may enter `stage` with this record.
    fn check_move(
        &self,
        name: &str,
        stage: Stage,
        (head, body): (&Value, &Value),
    ) -> Result<(), String> {
        let job = &self.jobs[name];
        verify!(job.result.is_none(), "{name} became {stage:?} after it was done")?;
        verify!(job.stage != Stage::Deleted, "{name} became {stage:?} after it was deleted")?;
        let may_follow_mark = match job.mark {
            None => true,
            Some(Sequel::Letter) => stage == Stage::Dead && head["cause"] == "cancelled",
            // The job can be cancelled again.
            Some(Sequel::Retry) => stage == Stage::Waiting || head["cause"] == "cancelled",
            Some(Sequel::Forget | Sequel::Purge) => false,
        };
        verify!(may_follow_mark, "{name} became {stage:?} although its mark was {:?}", job.mark)?;
        let needs = job.needs();
        match (stage, job.forward()) {
            (Stage::Waiting, _) if job.stage == Stage::Dead => self.check_revival(name, head),
            (Stage::Waiting, _) if job.mark.is_some() => check_options(name, &job.head, head),
            (Stage::Waiting, _) => self.check_alone(name, head, false),
            (Stage::Assigned, Some(other)) => {
                Err(format!("{name} ran again after it had returned the output of {other}"))
            }
            (Stage::Assigned, None) => match needs.iter().find(|it| !self.was_ready(job, it)) {
                Some(input) => {
                    Err(format!("{name} was assigned before its input {input} was done"))
                }
                None => Ok(()),
            },
            (Stage::Done, Some(other)) => verify!(
                self.result(&other) == Some(body),
                "{name} returned the output of {other}, but has the result {body}"
            ),
            (Stage::Dead, _) => {
                let reason = head["reason"].as_str().unwrap_or_default();
                let Some(input) = named_input(reason) else { return Ok(()) };
                let is_justified = if head["failed_input"] == input {
                    self.stage(input) == Some(Stage::Dead) && !job.accepts_failure_of(input)
                } else {
                    self.is_missing(input, job.outputs().iter().any(|it| it == input))
                };
                verify!(
                    needs.iter().any(|it| it == input) && is_justified,
                    "{name} failed with {reason:?}, but that input is {:?}",
                    self.jobs.get(input)
                )
            }
            _ => Ok(()),
        }
    }

    /// Returns `true` if a job that depends on `input` may fail because the input was deleted.
    ///
    /// A job that does not need the result may only do so if the input did not succeed, or if there
    /// was an attempt to delete it before it succeeded.
    fn is_missing(&self, input: &str, needs_result: bool) -> bool {
        self.jobs.get(input).is_some_and(|job| {
            let is_doubtful = self.removals.was_nearly_discarded(input, job);
            job.is_deleted() && (needs_result || job.result.is_none() || is_doubtful)
        })
    }

    /// Checks the reason for which a batch was refused. Its jobs need the results of `outputs`.
    pub(crate) fn check_refusal(
        &self,
        reason: &str,
        outputs: &BTreeSet<String>,
    ) -> Result<(), String> {
        let input = named_input(reason).unwrap_or_default();
        verify!(
            self.is_missing(input, outputs.contains(input)),
            "a submit was refused with {reason:?}, but that input is {:?}",
            self.jobs.get(input)
        )
    }

    /// Checks the jobs that have left a stage without reaching another.
    ///
    /// A job that is submitted at the last moment may lose the race against retention, but not one
    /// that was already waiting when the record was created or expired.
    fn on_deleted(&mut self, deleted: &[(&str, Stage)]) -> Result<(), String> {
        for (name, _) in deleted {
            let Some(job) = self.jobs.get_mut(*name) else { continue };
            job.is_removed |= self.removals.selects(name, job);
            job.change(Stage::Deleted, None, self.zxid);
        }
        for &(name, stage) in deleted {
            let record = &self.jobs[name];
            if record.is_removed || self.repairs.is_renamed(name) {
                continue;
            }
            verify!(matches!(stage, Stage::Done | Stage::Dead), "{name} vanished from {stage:?}")?;
            // Among failed jobs that need each other, only a younger one keeps an older one.
            let keeps = |other: &str, job: &Job| match job.stage {
                Stage::Dead => {
                    stage == Stage::Done || job.since > record.since || !self.needs(name, other)
                }
                _ => job.is_unfinished() && (stage == Stage::Done || job.accepts_failure_of(name)),
            };
            let needs_it = |(other, job): &(&String, &Job)| {
                let was_early = job.needs_since < record.since
                    || job.needs_since_ms + CLOCK_TOLERANCE_MS < record.expiry_ms;
                was_early
                    && !job.is_deleted()
                    && job.needs().iter().any(|it| it == name)
                    && keeps(other, job)
            };
            if let Some((other, job)) = self.jobs.iter().find(needs_it) {
                let state = if job.is_unfinished() { "unfinished" } else { "failed" };
                return Err(format!("{name} was deleted while the {state} {other} needed it"));
            }
        }
        Ok(())
    }

    /// Returns `true` if the job `name` needs `input`, directly or through other jobs.
    fn needs(&self, name: &str, input: &str) -> bool {
        let (mut pending, mut seen) = (vec![name.to_owned()], BTreeSet::new());
        while let Some(name) = pending.pop() {
            let inputs = self.jobs.get(&name).map(Job::needs).unwrap_or_default();
            pending.extend(inputs.into_iter().filter(|it| seen.insert(it.clone())));
        }
        seen.contains(input)
    }

    /// Checks that the last of `count` calls with the same `key` has taken effect last.
    pub(crate) fn check_debounced(&self, key: &str, count: u32) -> Result<(), String> {
        let jobs: Vec<_> = self.jobs.values().filter(|job| job.head["key"] == key).collect();
        let edits: Vec<_> = jobs.iter().map(|job| job.call.edit).collect();
        // A repair can bring back an earlier call.
        let is_repaired = jobs.iter().any(|job| job.retried_at > 0 || is_replayed(&job.head));
        verify!(
            is_repaired || (edits.is_sorted() && edits.last() == Some(&count)),
            "{count} calls replaced the job with key {key}, but left the calls {edits:?}"
        )
    }

    /// Checks the payload that a handler has received for the assignment with this fencing token.
    pub(crate) fn check_call(&self, name: &str, token: i64, call: &Call) -> Result<(), String> {
        let expected: Vec<_> = call.inputs.iter().map(|input| self.result(input)).collect();
        let is_expected = |((value, result), input): ((&Value, &Option<&Value>), &String)| {
            let is_failure = call.accepts_failures && value["value"]["id"] == **input;
            Some(value) == *result || (is_failure && self.jobs[input].was_failed_after(token))
        };
        verify!(
            call.values.iter().zip(&expected).zip(&call.inputs).all(is_expected),
            "{name} received the values {:?}, but its inputs have {expected:?}",
            call.values
        )
    }

    /// Checks that every job has finished by the end of the run, and that no result has a key.
    pub(crate) fn check_end(&self) -> Result<(), String> {
        let mut open = self.jobs.iter().filter(|(_, job)| job.is_unfinished());
        for (name, job) in open.clone() {
            if let Some(input) = job.needs().iter().find(|it| self.stage(it) == Some(Stage::Dead)) {
                return Err(format!("{name} still waits for {input}, which has ended"));
            }
        }
        match open.next() {
            Some((name, job)) => Err(format!("{name} never finished: {job:?}")),
            None => self.check_keys_ended(),
        }
    }
}

impl Job {
    fn apply(
        &mut self,
        stage: Stage,
        (head, body): (Value, Value),
        (zxid, now_ms): (i64, i64),
    ) -> Result<(), String> {
        match stage {
            Stage::Waiting => {
                if self.stage == Stage::Dead {
                    self.revived = (self.since, zxid);
                }
                if forward_of(&head) != forward_of(&self.head) {
                    (self.needs_since, self.needs_since_ms) = (zxid, now_ms);
                }
                self.call = Call::deserialize(&body).map_err(|error| error.to_string())?;
                self.head = head;
            }
            Stage::Assigned => self.token = zxid,
            Stage::Done => {
                self.result = Some(body);
                let keep_ms = self.head["keep"].as_i64().unwrap_or(RETENTION.as_millis() as i64);
                self.expiry_ms = now_ms + keep_ms;
            }
            Stage::Dead => {
                self.is_superseded = false;
                self.letter = head;
                self.expiry_ms = now_ms + DEAD_RETENTION.as_millis() as i64;
            }
            Stage::Deleted => {}
        }
        self.change(stage, None, zxid);
        self.since = zxid;
        Ok(())
    }

    /// Sets the stage and the mark, and notes the states that end with that.
    fn change(&mut self, stage: Stage, mark: Option<Sequel>, zxid: i64) {
        let (was_unfinished, was_failed) = (self.is_unfinished(), self.is_failed());
        (self.stage, self.mark) = (stage, mark);
        if was_unfinished && !self.is_unfinished() {
            self.ended_at = zxid;
        }
        if was_failed && !self.is_failed() {
            self.failed_until = zxid;
        }
        if was_failed && self.is_live() {
            self.retried_at = zxid;
        }
    }
}
