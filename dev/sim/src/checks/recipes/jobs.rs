//! Checks tasks with any combination of options, against the graph that their payloads describe.
//!
//! A task starts only after its inputs are done, and receives their results. It fails because of an
//! input only if that input has ended without a result, and it does not wait for such an input.
//! Retention deletes no record that an unfinished or a failed task needs. [`repairs`] has the rules
//! for retries, and [`keys`] those for the lifetime of a key.

mod keys;
mod repairs;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use self::repairs::Repairs;

/// The root of the task queue.
pub(crate) const JOBS: &str = "/jobs";
/// The name of the schedule, whose tasks must not overlap.
pub(crate) const SCHEDULE: &str = "tick";
/// The function whose tasks the operators purge.
pub(crate) const SCRAP: &str = "scrap";
/// The key of some `on_failure` tasks.
pub(crate) const ALERT_KEY: &str = "finished-alert";
/// How long the masters keep a result, unless its task sets another time.
pub(crate) const RETENTION: Duration = Duration::from_secs(2);
/// How long the masters keep a dead letter, in the runs in which they delete any.
pub(crate) const DEAD_RETENTION: Duration = Duration::from_secs(4);
/// How far a master's estimate of the time may be ahead of the log, in milliseconds.
const CLOCK_TOLERANCE_MS: i64 = 500;

/// The payload of a task. That of an `on_failure` task has only `args`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Call {
    pub(crate) inputs: Vec<String>,
    /// The result of each of `inputs`, which is `null` until a worker has inserted it.
    pub(crate) values: Vec<Value>,
    pub(crate) after: Vec<String>,
    /// Whether the task receives the outcomes of `inputs`, and so also runs if they have failed.
    pub(crate) accepts_failures: bool,
    pub(crate) has_on_failure: bool,
    /// Whether the `on_failure` task has the key [`ALERT_KEY`].
    pub(crate) shares_alert: bool,
    /// The task whose handler has submitted this one, and the number of the part.
    pub(crate) part: Option<(String, u32)>,
    pub(crate) handling: Handling,
    /// Whether the handler runs for long enough to meet faults and cancellations often.
    pub(crate) is_slow: bool,
    /// The position of the call among those that replace one task, starting at 1, or else 0.
    pub(crate) edit: u32,
    pub(crate) args: Vec<Value>,
}

impl Call {
    pub(crate) fn decode(payload: &[u8]) -> Call {
        serde_json::from_slice(payload).expect("every payload of the workload is a call")
    }
}

/// The behaviour of a task's handler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Handling {
    #[default]
    Finish,
    FailOften,
    /// It keeps running after its time limit.
    Overrun,
    /// It cancels and retries its own task, and keeps running.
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

#[derive(Debug, Default)]
struct Task {
    call: Call,
    /// The header that the task had when it was last waiting.
    head: Value,
    /// The header of the task's latest dead letter.
    letter: Value,
    stage: Stage,
    /// The zxid at which the task was submitted.
    created_at: i64,
    /// The zxid at which the task reached its stage.
    since: i64,
    /// The fencing token of the latest assignment, or 0 if there was none.
    token: i64,
    /// The zxid since which the task has needed its current inputs without interruption.
    needs_since: i64,
    result: Option<Value>,
    /// The time at which the latest result or dead letter is due for deletion, in milliseconds
    /// since the Unix epoch.
    expiry_ms: i64,
    revived_at: i64,
    /// Whether an operator has tried to forget the task.
    is_forgettable: bool,
}

impl Task {
    fn is_unfinished(&self) -> bool {
        matches!(self.stage, Stage::Waiting | Stage::Assigned)
    }

    fn is_deleted(&self) -> bool {
        self.stage == Stage::Deleted
    }

    /// Returns `true` if an operator may have deleted the task.
    fn is_disposable(&self) -> bool {
        self.is_forgettable || needs_of(&self.head).any(|it| it.strip_suffix("()") == Some(SCRAP))
    }

    /// Returns the input whose failure has made this task fail.
    fn failed_input(&self) -> Option<&str> {
        self.letter["failed_input"].as_str().filter(|_| self.stage == Stage::Dead)
    }

    /// Returns `true` if the task has failed, and not because of a cancellation or of an input.
    fn has_failed_by_itself(&self) -> bool {
        self.stage == Stage::Dead
            && self.failed_input().is_none()
            && self.letter["cause"] != "cancelled"
    }

    /// Returns the task whose output the handler has returned, unless that has made it fail.
    fn forward(&self) -> Option<String> {
        forward_of(&self.head).filter(|_| !self.has_failed_by_itself())
    }

    /// Returns the tasks whose results this task still needs.
    fn outputs(&self) -> Vec<String> {
        match forward_of(&self.head) {
            Some(_) => self.forward().into_iter().collect(),
            None => self.call.inputs.clone(),
        }
    }

    /// Returns `true` if the task continues although `input` has failed.
    fn accepts_failure_of(&self, input: &str) -> bool {
        self.call.accepts_failures
            && self.forward().is_none()
            && self.call.after.iter().all(|it| it != input)
    }

    /// Returns the tasks that must finish before this task can continue.
    fn needs(&self) -> Vec<String> {
        let after = self.call.after.iter().filter(|_| self.token == 0);
        self.outputs().into_iter().chain(after.cloned()).collect()
    }
}

/// The job that a task belongs to.
pub(super) struct Lineage {
    /// The first ID of the task, from before any replay.
    pub(super) job: String,
    /// For an `on_failure` task, the zxid of the failure and the task that has failed.
    pub(super) failed: Option<(i64, String)>,
}

/// The state of every task in the queue at [`JOBS`].
#[derive(Default)]
pub(crate) struct JobChecks {
    tasks: BTreeMap<String, Task>,
    /// The task that has each key.
    key_holders: BTreeMap<String, String>,
    /// The zxid of the latest log entry.
    zxid: i64,
    /// The time of that entry, in milliseconds since the Unix epoch.
    now_ms: i64,
    repairs: Repairs,
}

/// Returns the name and the stage of the task that `path` belongs to.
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

/// Returns the entries of a header's `needs`, which include the task's limit and its links.
pub(super) fn needs_of(head: &Value) -> impl Iterator<Item = &str> {
    head["needs"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

/// Returns `true` if [`SCHEDULE`] has submitted the task with this header.
pub(super) fn is_scheduled(head: &Value) -> bool {
    head["id"].as_str().is_some_and(|id| id.split('@').next() == Some(SCHEDULE))
}

/// Returns the task whose output a waiting task with this header has returned.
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
        self.tasks.values().filter(|task| !task.is_unfinished()).count() as u64
    }

    /// Returns the names of the newest tasks, starting with the newest.
    pub(crate) fn newest(&self, count: usize) -> Vec<String> {
        self.tasks.keys().rev().take(count).cloned().collect()
    }

    /// Returns the tasks that have a dead letter, starting with the newest. With `only_dependents`,
    /// they must have failed because of an input.
    pub(crate) fn dead(&self, only_dependents: bool) -> Vec<String> {
        let dead = self.tasks.iter().rev().filter(|(_, task)| {
            task.stage == Stage::Dead && (!only_dependents || task.failed_input().is_some())
        });
        dead.map(|(name, _)| name.clone()).collect()
    }

    /// Notes that an operator is about to forget a task.
    pub(crate) fn allow_deletion(&mut self, name: &str) {
        self.tasks.get_mut(name).into_iter().for_each(|task| task.is_forgettable = true);
    }

    pub(super) fn lineage(&self, name: &str) -> Lineage {
        let job = self.repairs.first_name(name);
        let failed = self.tasks.get(job).and_then(|task| {
            Some((task.created_at, task.call.args.first()?["id"].as_str()?.to_owned()))
        });
        Lineage { job: job.to_owned(), failed }
    }

    fn stage(&self, name: &str) -> Option<Stage> {
        Some(self.tasks.get(name)?.stage)
    }

    fn result(&self, name: &str) -> Option<&Value> {
        self.tasks.get(name)?.result.as_ref()
    }

    /// Processes the tree events produced by a single log entry.
    pub(crate) fn on_change(
        &mut self,
        events: &[TreeEvent],
        (zxid, now_ms): (i64, i64),
        state: &StateMachine,
    ) -> Result<(), String> {
        (self.zxid, self.now_ms) = (zxid, now_ms);
        let (mut failed, mut announced, mut left) = (Vec::new(), Vec::new(), Vec::new());
        for event in events {
            let Some((name, stage)) = parse(&event.path) else { continue };
            if event.kind == TreeEventKind::Deleted {
                left.push((name, stage));
            }
            let is_replaced = event.kind == TreeEventKind::DataChanged && stage == Stage::Waiting;
            let Ok((Some(data), _)) = state.get_data(&event.path, &[]) else { continue };
            if event.kind != TreeEventKind::Created && !is_replaced {
                continue;
            }
            let mut values = serde_json::Deserializer::from_slice(&data).into_iter::<Value>();
            let (Some(Ok(head)), Some(Ok(body))) = (values.next(), values.next()) else {
                return Err(format!("{} is not a record with JSON data", event.path));
            };
            if !self.tasks.contains_key(name) {
                if head["id"].as_str().is_some_and(|id| id.starts_with("replay-")) {
                    self.on_renamed(name, &head, &left)?;
                } else if head["key"] != ALERT_KEY {
                    announced.extend(body["args"].get(0).map(|failure| failure["id"].clone()));
                }
                self.check_first_submission(name, &body["part"])?;
                let task = Task { created_at: zxid, needs_since: zxid, ..Task::default() };
                self.tasks.insert(name.to_owned(), task);
            }
            self.check_move(name, stage, (&head, &body))?;
            let Some(task) = self.tasks.get_mut(name) else { continue };
            task.apply(stage, (head, body), (zxid, now_ms))?;
            if stage == Stage::Dead && task.call.has_on_failure && !task.call.shares_alert {
                failed.push(Value::from(name));
            }
        }
        left.retain(|(name, _)| self.tasks.get(*name).is_some_and(|task| task.since < zxid));
        self.on_deleted(&left)?;
        events.iter().try_for_each(|event| self.on_key_change(event, state))?;
        verify!(
            failed == announced,
            "{failed:?} failed, but on_failure was called for {announced:?}"
        )
    }

    /// Checks that a handler only submits a part again if that was deleted without succeeding.
    fn check_first_submission(&self, name: &str, part: &Value) -> Result<(), String> {
        let Ok(part) = <(String, u32)>::deserialize(part) else { return Ok(()) };
        let is_repeated = |task: &Task| {
            let is_lost = task.result.is_none() || task.is_disposable();
            task.call.part.as_ref() == Some(&part) && !(task.stage == Stage::Deleted && is_lost)
        };
        match self.tasks.iter().find(|(_, task)| is_repeated(task)) {
            Some((other, _)) => Err(format!("{name} repeats {other}, which is the part {part:?}")),
            None => Ok(()),
        }
    }

    /// Returns `true` if `task` need not wait for `input`, or did not have to at some time.
    fn was_ready(&self, task: &Task, input: &str) -> bool {
        let has_failed = self.tasks.get(input).is_some_and(|it| !it.letter.is_null());
        self.result(input).is_some() || (has_failed && task.accepts_failure_of(input))
    }

    /// Checks that a task may enter `stage` with this record.
    fn check_move(
        &self,
        name: &str,
        stage: Stage,
        (head, body): (&Value, &Value),
    ) -> Result<(), String> {
        let task = &self.tasks[name];
        verify!(task.result.is_none(), "{name} became {stage:?} after it was done")?;
        verify!(task.stage != Stage::Deleted, "{name} became {stage:?} after it was deleted")?;
        let needs = task.needs();
        match (stage, task.forward()) {
            (Stage::Waiting, _) if task.stage == Stage::Dead => self.check_revival(name, head),
            (Stage::Waiting, _) => self.check_alone(name, head, false),
            (Stage::Assigned, Some(other)) => {
                Err(format!("{name} ran again after it had returned the output of {other}"))
            }
            (Stage::Assigned, None) => match needs.iter().find(|it| !self.was_ready(task, it)) {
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
                let is_justified = match head["failed_input"] == input {
                    true => {
                        self.stage(input) == Some(Stage::Dead) && !task.accepts_failure_of(input)
                    }
                    false => self.is_missing(input, task.outputs().iter().any(|it| it == input)),
                };
                verify!(
                    needs.iter().any(|it| it == input) && is_justified,
                    "{name} failed with {reason:?}, but that input is {:?}",
                    self.tasks.get(input)
                )
            }
            _ => Ok(()),
        }
    }

    /// Returns `true` if a task that depends on `input` may fail because the input was deleted.
    ///
    /// A task that does not need the result may only do so if the input did not succeed, or if
    /// there was an attempt to delete it before it succeeded.
    fn is_missing(&self, input: &str, needs_result: bool) -> bool {
        self.tasks.get(input).is_some_and(|input| {
            let is_doubtful = input.is_disposable() || input.revived_at > 0;
            input.stage == Stage::Deleted && (needs_result || input.result.is_none() || is_doubtful)
        })
    }

    /// Checks the reason for which a batch was refused. Its tasks need the results of `outputs`.
    pub(crate) fn check_refusal(
        &self,
        reason: &str,
        outputs: &BTreeSet<String>,
    ) -> Result<(), String> {
        let input = named_input(reason).unwrap_or_default();
        verify!(
            self.is_missing(input, outputs.contains(input)),
            "a submit was refused with {reason:?}, but that input is {:?}",
            self.tasks.get(input)
        )
    }

    /// Checks the tasks that have left a stage without reaching another.
    ///
    /// A task that is submitted at the last moment may lose the race against retention, but not one
    /// that was already waiting when the record was created.
    fn on_deleted(&mut self, deleted: &[(&str, Stage)]) -> Result<(), String> {
        for (name, _) in deleted {
            self.tasks.get_mut(*name).into_iter().for_each(|task| task.stage = Stage::Deleted);
        }
        for &(name, stage) in deleted {
            let record = &self.tasks[name];
            if record.is_disposable() || self.repairs.is_renamed(name) {
                continue;
            }
            verify!(matches!(stage, Stage::Done | Stage::Dead), "{name} vanished from {stage:?}")?;
            // Failed tasks can need each other, so only a younger dead letter keeps an older one.
            let keeps = |task: &Task| match task.stage {
                Stage::Dead => stage == Stage::Done || task.since > record.since,
                _ => {
                    task.is_unfinished() && (stage == Stage::Done || task.accepts_failure_of(name))
                }
            };
            let needs_it = |task: &Task| {
                keeps(task)
                    && task.needs_since < record.since
                    && task.needs().iter().any(|it| it == name)
            };
            if let Some((other, task)) = self.tasks.iter().find(|(_, task)| needs_it(task)) {
                let state = if task.is_unfinished() { "unfinished" } else { "failed" };
                return Err(format!("{name} was deleted while the {state} {other} needed it"));
            }
        }
        Ok(())
    }

    /// Checks that the last of `count` calls with the same `key` has taken effect last.
    pub(crate) fn check_debounced(&self, key: &str, count: u32) -> Result<(), String> {
        let tasks: Vec<_> = self.tasks.values().filter(|task| task.head["key"] == key).collect();
        let edits: Vec<_> = tasks.iter().map(|task| task.call.edit).collect();
        // A repair can bring back an earlier call.
        let is_repaired = tasks.iter().any(|task| !task.letter.is_null());
        verify!(
            is_repaired || (edits.is_sorted() && edits.last() == Some(&count)),
            "{count} calls replaced the task with key {key}, but left the calls {edits:?}"
        )
    }

    /// Checks the payload that a handler has received.
    pub(crate) fn check_call(&self, name: &str, call: &Call) -> Result<(), String> {
        let expected: Vec<_> = call.inputs.iter().map(|input| self.result(input)).collect();
        let is_expected = |((value, result), input): ((&Value, &Option<&Value>), &String)| {
            let is_failure = call.accepts_failures && value["value"]["id"] == **input;
            Some(value) == *result || (is_failure && !self.tasks[input].letter.is_null())
        };
        verify!(
            call.values.iter().zip(&expected).zip(&call.inputs).all(is_expected),
            "{name} received the values {:?}, but its inputs have {expected:?}",
            call.values
        )
    }

    /// Checks that every task has finished by the end of the run, and that no result has a key.
    pub(crate) fn check_end(&self) -> Result<(), String> {
        let mut open = self.tasks.iter().filter(|(_, task)| task.is_unfinished());
        for (name, task) in open.clone() {
            if let Some(input) = task.needs().iter().find(|it| self.stage(it) == Some(Stage::Dead))
            {
                return Err(format!("{name} still waits for {input}, which has ended"));
            }
        }
        match open.next() {
            Some((name, task)) => Err(format!("{name} never finished: {task:?}")),
            None => self.check_keys_ended(),
        }
    }
}

impl Task {
    fn apply(
        &mut self,
        stage: Stage,
        (head, body): (Value, Value),
        (zxid, now_ms): (i64, i64),
    ) -> Result<(), String> {
        match stage {
            Stage::Waiting => {
                if self.stage == Stage::Dead {
                    self.revived_at = zxid;
                }
                if forward_of(&head) != forward_of(&self.head) {
                    self.needs_since = zxid;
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
                self.letter = head;
                self.expiry_ms = now_ms + DEAD_RETENTION.as_millis() as i64;
            }
            Stage::Deleted => {}
        }
        (self.stage, self.since) = (stage, zxid);
        Ok(())
    }
}
