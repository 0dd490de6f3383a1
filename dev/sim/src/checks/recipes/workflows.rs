//! Checks tasks that depend on other tasks, against the graph that their payloads describe.
//!
//! A task starts only after its inputs are done, and receives their results. It fails because of an
//! input only if that input has ended without a result, and it does not wait for such an input.

use std::collections::BTreeMap;

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The root of the task queue.
pub(crate) const FLOWS: &str = "/flows";

/// The payload of a task. That of an `on_failure` task has only `args`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Call {
    pub(crate) inputs: Vec<String>,
    /// The result of each of `inputs`, which is `null` until a worker has inserted it.
    pub(crate) values: Vec<Value>,
    pub(crate) after: Vec<String>,
    pub(crate) has_on_failure: bool,
    pub(crate) args: Vec<Value>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Waiting,
    Assigned,
    Done,
    Dead,
    /// Retention has deleted the task's result.
    Expired,
}

#[derive(Debug, Default)]
struct Task {
    call: Call,
    stage: Stage,
    was_assigned: bool,
    /// The task whose output the handler has returned.
    forward: Option<String>,
    /// The zxid since which the task has needed its current inputs without interruption.
    needs_since: i64,
    /// The result, and the zxid at which it was committed.
    result: Option<(Value, i64)>,
    /// The input that made the task fail, and the zxid of the failure.
    failed_input: Option<(String, i64)>,
    revived_at: i64,
}

impl Task {
    fn is_unfinished(&self) -> bool {
        matches!(self.stage, Stage::Waiting | Stage::Assigned)
    }

    /// Returns the tasks whose results this task still needs.
    fn needs(&self) -> Vec<&String> {
        let after = self.call.after.iter().filter(|_| !self.was_assigned);
        match &self.forward {
            Some(other) => vec![other],
            None => self.call.inputs.iter().chain(after).collect(),
        }
    }
}

/// The state of every task in the queue at [`FLOWS`].
#[derive(Default)]
pub(crate) struct WorkflowChecks {
    tasks: BTreeMap<String, Task>,
}

/// Returns the name and the stage of the task that `path` belongs to.
fn parse(path: &str) -> Option<(&str, Stage)> {
    let (parent, name) = path.strip_prefix(FLOWS)?.rsplit_once('/')?;
    let stage = match parent {
        "/tasks" => Stage::Waiting,
        "/results" => Stage::Done,
        "/dead" => Stage::Dead,
        _ => parent.starts_with("/assign/").then_some(Stage::Assigned)?,
    };
    Some((name, stage))
}

/// Returns the task whose output a waiting task with this header has returned.
fn forward_of(head: &Value) -> Option<String> {
    let mut needs = head["needs"].as_array()?.iter();
    let links = needs.find_map(|need| need.as_str()?.strip_prefix("workflow:"))?;
    Some(serde_json::from_str::<Value>(links).ok()?["forward"][0].as_str()?.to_owned())
}

impl WorkflowChecks {
    pub(crate) fn finished(&self) -> u64 {
        self.tasks.values().filter(|task| !task.is_unfinished()).count() as u64
    }

    /// Returns the names of the newest tasks, starting with the newest.
    pub(crate) fn newest(&self, count: usize) -> Vec<String> {
        self.tasks.keys().rev().take(count).cloned().collect()
    }

    /// Returns the tasks that have failed for reasons of their own, starting with the newest.
    pub(crate) fn failed(&self) -> Vec<String> {
        let has_failed = |task: &Task| task.stage == Stage::Dead && task.failed_input.is_none();
        self.tasks.iter().rev().filter(|it| has_failed(it.1)).map(|it| it.0.clone()).collect()
    }

    fn stage(&self, name: &str) -> Option<Stage> {
        Some(self.tasks.get(name)?.stage)
    }

    fn result(&self, name: &str) -> Option<&Value> {
        Some(&self.tasks.get(name)?.result.as_ref()?.0)
    }

    /// Processes the tree events produced by a single log entry.
    pub(crate) fn on_change(
        &mut self,
        events: &[TreeEvent],
        zxid: i64,
        state: &StateMachine,
    ) -> Result<(), String> {
        let (mut failed, mut announced) = (Vec::new(), Vec::new());
        for event in events {
            let Some((name, stage)) = parse(&event.path) else { continue };
            if event.kind == TreeEventKind::Deleted && stage == Stage::Done {
                self.on_expired(name)?;
            } else if event.kind == TreeEventKind::Created {
                let data = state.get_data(&event.path, &[]).ok().and_then(|(data, _)| data);
                let data = data.unwrap_or_default();
                let mut values = serde_json::Deserializer::from_slice(&data).into_iter::<Value>();
                let (Some(Ok(head)), Some(Ok(body))) = (values.next(), values.next()) else {
                    return Err(format!("{} is not a record with JSON data", event.path));
                };
                if !self.tasks.contains_key(name) {
                    let call = Call::deserialize(&body).map_err(|error| error.to_string())?;
                    announced.extend(call.args.iter().map(|failure| failure["id"].clone()));
                    let task = Task { call, needs_since: zxid, ..Task::default() };
                    self.tasks.insert(name.to_owned(), task);
                }
                self.check_move(name, stage, (&head, &body))?;
                let Some(task) = self.tasks.get_mut(name) else { continue };
                task.apply(stage, (&head, body), zxid);
                if stage == Stage::Dead && task.call.has_on_failure {
                    failed.push(Value::from(name));
                }
            }
        }
        verify!(
            failed == announced,
            "{failed:?} failed, but on_failure was called for {announced:?}"
        )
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
        let needs = task.needs();
        match (stage, &task.forward) {
            (Stage::Assigned, Some(other)) => {
                Err(format!("{name} ran again after it had returned the output of {other}"))
            }
            (Stage::Assigned, None) => match needs.iter().find(|it| self.result(it).is_none()) {
                Some(input) => {
                    Err(format!("{name} was assigned before its input {input} was done"))
                }
                None => Ok(()),
            },
            (Stage::Done, Some(other)) => verify!(
                self.result(other) == Some(body),
                "{name} returned the output of {other}, but has the result {body}"
            ),
            (Stage::Dead, _) => {
                let reason = head["reason"].as_str().unwrap_or_default();
                let Some(rest) = reason.strip_prefix("input ") else { return Ok(()) };
                let input = rest.split(' ').next().unwrap_or_default();
                let expected =
                    if head["failed_input"] == input { Stage::Dead } else { Stage::Expired };
                verify!(
                    needs.iter().any(|it| *it == input) && self.stage(input) == Some(expected),
                    "{name} failed with {reason:?}, but that input is {:?}",
                    self.stage(input)
                )
            }
            _ => Ok(()),
        }
    }

    /// Checks the deletion of a result. A task that is submitted at the last moment may lose the
    /// race, but not one that was already waiting for the result.
    fn on_expired(&mut self, name: &str) -> Result<(), String> {
        let Some(expired) = self.tasks.get_mut(name) else { return Ok(()) };
        expired.stage = Stage::Expired;
        let done_at = expired.result.as_ref().map_or(0, |(_, zxid)| *zxid);
        let needs_it = |task: &Task| {
            task.is_unfinished()
                && task.needs_since < done_at
                && task.needs().iter().any(|it| *it == name)
        };
        match self.tasks.iter().find(|(_, task)| needs_it(task)) {
            Some((other, _)) => {
                Err(format!("the result of {name} was deleted while {other} needed it"))
            }
            None => Ok(()),
        }
    }

    /// Checks the payload that a handler has received.
    pub(crate) fn check_call(&self, name: &str, call: &Call) -> Result<(), String> {
        let expected: Vec<_> = call.inputs.iter().map(|input| self.result(input)).collect();
        verify!(
            call.values.iter().map(Some).eq(expected.iter().copied()),
            "{name} received the values {:?}, but its inputs have {expected:?}",
            call.values
        )
    }

    /// Checks that a retry of `name` has revived the tasks that had failed because of it.
    pub(crate) fn check_retried(&self, name: &str) -> Result<(), String> {
        let retried_at = self.tasks.get(name).map_or(0, |task| task.revived_at);
        for (dependent, task) in &self.tasks {
            if let Some((input, failed_at)) = &task.failed_input
                && let Some(revived_at) = self.tasks.get(input).map(|input| input.revived_at)
                && revived_at >= retried_at.max(*failed_at)
            {
                return Err(format!("{input} was retried, but {dependent} was not revived"));
            }
        }
        Ok(())
    }

    /// Checks that every task has finished by the end of the run.
    pub(crate) fn check_end(&self) -> Result<(), String> {
        let mut open = self.tasks.iter().filter(|(_, task)| task.is_unfinished());
        for (name, task) in open.clone() {
            if let Some(input) = task.needs().iter().find(|it| self.stage(it) == Some(Stage::Dead))
            {
                return Err(format!("{name} still waits for {input}, which has ended"));
            }
        }
        open.next().map_or(Ok(()), |(name, task)| Err(format!("{name} never finished: {task:?}")))
    }
}

impl Task {
    fn apply(&mut self, stage: Stage, (head, body): (&Value, Value), zxid: i64) {
        match stage {
            Stage::Waiting => {
                let forward = forward_of(head);
                if self.stage == Stage::Dead {
                    (self.revived_at, self.needs_since, self.failed_input) = (zxid, zxid, None);
                } else if forward != self.forward {
                    self.needs_since = zxid;
                }
                self.forward = forward;
            }
            Stage::Assigned => self.was_assigned = true,
            Stage::Done => self.result = Some((body, zxid)),
            Stage::Dead => {
                self.failed_input = head["failed_input"].as_str().map(|it| (it.to_owned(), zxid));
            }
            Stage::Expired => {}
        }
        self.stage = stage;
    }
}
