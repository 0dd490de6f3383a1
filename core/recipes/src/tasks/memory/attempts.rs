//! Starts and settles the attempts of a queue in memory.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::Serialize;

use super::{Agenda, MemoryQueue};
use crate::base::payload::{MAX_PAYLOAD, check_size_limit, decode};
use crate::internal::HandlerOutcome;
use crate::tasks::operations::inputs::Unresolved;
use crate::tasks::operations::locate::Location;
use crate::tasks::operations::settlement::{AttemptFailure, HeldTask, Misfit, Settlement};
use crate::tasks::operations::succession::end_of_replaced;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::{TaskHead, TaskId, assigned_head};
use crate::{AttemptDetails, Failure, TaskProgress};

/// The ID of the worker that stands for all callers.
const WORKER: &str = "eager";

/// The attempt after which a task stays waiting, so that endless retries cannot hang a test.
const MAX_ATTEMPTS: u32 = 100;

/// An attempt that has started.
#[derive(Clone, Debug, Serialize)]
pub struct Attempt {
    /// The attempt number, starting at 1.
    pub attempt: u32,
    /// The fencing token, which increases each time the task is started.
    pub token: i64,
    /// The payload, with the results of the task's inputs.
    #[serde(skip)]
    pub payload: Bytes,
    /// The other details that a handler can read.
    #[serde(flatten)]
    pub details: AttemptDetails,
}

impl MemoryQueue {
    /// Starts an attempt of a task that was reported as ready.
    ///
    /// Returns `None` if another caller has since changed the task, if a later task has replaced
    /// it, or if it has failed because it cannot receive the results of its inputs.
    pub fn start(&mut self, agenda: &mut Agenda, task: &TaskId) -> Option<Attempt> {
        if !self.can_start(task) {
            return None;
        }
        let (head, payload) = self.waiting_task(task)?;
        let head = assigned_head(&head, self.now_ms);
        let path = self.layout.assignment(WORKER, task);
        self.write(agenda, task, self.creator.assignment_ops(path, &head, &payload));
        let token = self.tasks.get(task)?.token;
        let details = AttemptDetails::of(&head);
        let holder = self.holder(&head.options.key);
        if head.may_be_replaced() && holder != Some(task) {
            let settlement = end_of_replaced(holder);
            self.settle(agenda, task, token, &settlement);
            return None;
        }
        match self.with_results(&head, &payload) {
            Ok(payload) => Some(Attempt { attempt: head.attempt, token, payload, details }),
            Err(Unresolved::Ended(settlement)) => {
                self.settle(agenda, task, token, &settlement);
                None
            }
            Err(Unresolved::Interrupted(_)) => None,
        }
    }

    /// Leaves a task that was reported as ready waiting, with `reason` in its status.
    pub fn skip(&mut self, task: &TaskId, reason: &str) {
        if let Some(entry) = self.tasks.get_mut(task) {
            entry.skipped = Some(reason.to_owned());
        }
    }

    /// Stores a progress report, unless the attempt with `token` has ended.
    pub fn report(&mut self, task: &TaskId, token: i64, data: Bytes) {
        let Some(HeldTask { task, worker, head, .. }) = self.held_task(task, token) else { return };
        if let Some(entry) = self.tasks.get_mut(&task) {
            let attempt = head.attempt;
            let at_ms = self.now_ms;
            entry.progress = Some(TaskProgress { task, attempt, worker, at_ms, data });
        }
    }

    /// Settles the attempt with `token`. The outcome is discarded if the task was cancelled.
    pub fn finish(
        &mut self,
        agenda: &mut Agenda,
        task: &TaskId,
        token: i64,
        outcome: HandlerOutcome,
    ) {
        let settlement = match outcome {
            HandlerOutcome::Done(result) => {
                let what = format_args!("the result of task {task}");
                match check_size_limit(what, &result, MAX_PAYLOAD) {
                    Ok(()) => Settlement::Done(result),
                    Err(error) => Failure::from_rejection(&error).without_exception(),
                }
            }
            HandlerOutcome::Forwarded(other) => CompactId::of(&other).map_or_else(
                || Failure::fatal(format!("invalid output {other}")).without_exception(),
                Settlement::Forwarded,
            ),
            HandlerOutcome::Failed { failure, trace, error_type, .. } => {
                // The next attempt is due at once.
                let delay_ms = Some(0);
                Settlement::Failed(AttemptFailure { trace, error_type, delay_ms, ..failure.into() })
            }
            HandlerOutcome::GivenBack => Settlement::Declined,
            // No other worker could accept the original payload.
            HandlerOutcome::Declined { fallback: Some(payload), .. } => {
                let declined_by = BTreeMap::new();
                let payload = Some(payload);
                Settlement::Unfit(Box::new(Misfit { declined_by, payload, is_delayed: false }))
            }
            HandlerOutcome::Declined { reason, fallback: None } => {
                Failure::fatal(reason).into_settlement(String::new())
            }
        };
        self.settle(agenda, task, token, &settlement);
    }

    fn settle(&mut self, agenda: &mut Agenda, task: &TaskId, token: i64, settlement: &Settlement) {
        let Some(held) = self.held_task(task, token) else { return };
        self.write(
            agenda,
            task,
            held.destination_ops(&self.creator, settlement, false, self.now_ms),
        );
        if *settlement == Settlement::Declined {
            self.skip(task, "its handler gave it back");
        } else if agenda.ready.back() == Some(task) {
            // The next attempt precedes the caller's other tasks.
            agenda.ready.rotate_right(1);
        }
        self.follow_dependencies(agenda);
    }

    fn held_task(&self, task: &TaskId, token: i64) -> Option<HeldTask> {
        let entry = self.tasks.get(task).filter(|entry| entry.token == token)?;
        let Location::Assigned { worker, data, stat } = &entry.record else { return None };
        Some(HeldTask::new(&self.layout, worker, task, decode(data).ok()?, stat))
    }

    pub(super) fn can_start(&mut self, task: &TaskId) -> bool {
        let Some((head, _)) = self.waiting_task(task) else { return false };
        let is_paused =
            self.is_paused || self.paused_functions.contains(head.options.needs.function());
        !is_paused && self.obstacle(task, &head).is_none() && self.track(task)
    }

    /// Returns why a waiting task does not start although a real queue would assign it.
    pub(super) fn obstacle(&self, task: &TaskId, head: &TaskHead) -> Option<String> {
        if !self.is_eager {
            Some("recording mode runs no jobs".to_owned())
        } else if head.attempt > MAX_ATTEMPTS {
            Some(format!("eager mode makes at most {MAX_ATTEMPTS} attempts"))
        } else {
            self.tasks.get(task)?.skipped.clone()
        }
    }
}
