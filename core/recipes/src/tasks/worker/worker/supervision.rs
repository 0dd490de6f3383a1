//! The calls that a worker needs if its handlers run in processes that it supervises.

use std::sync::atomic::Ordering;
use std::time::Duration;

use pinfold_client::Error;

use super::Worker;
use crate::tasks::key_limit::KeyLimit;
use crate::tasks::record::{Cause, DEFAULT_MAX_ATTEMPTS, TaskHead};
use crate::tasks::settlement::{AttemptFailure, Settlement};
use crate::tasks::worker::assignment::{TaskRef, WorkerOptions};
use crate::tasks::worker::needs::function_ability;
use crate::tasks::worker::slots::{OFFER_TIMEOUT, delivery_timeout};

/// The conditions under which one attempt of a task runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct AttemptTerms {
    /// How long the attempt may run, or `None` if the task has no `start_to_close_ms`.
    pub time_limit: Option<Duration>,
    /// Whether the task becomes a dead letter if the worker fails this attempt.
    pub is_last: bool,
    /// Whether the task may have crashed or blocked a process in an earlier run.
    pub is_suspect: bool,
    /// Whether the task has a `max_running` limit. Settling such a task lets the next task of its
    /// key start, so its handler must have stopped by then.
    pub has_running_limit: bool,
    /// Whether the start may be recorded a moment before a handler is free. This is `false` if a
    /// delay or the loss of the attempt would matter: for a last attempt, a suspect, and a task
    /// with a limit key or a short time limit.
    pub may_start_early: bool,
}

impl AttemptTerms {
    fn of(head: &TaskHead) -> AttemptTerms {
        let was_overdue = head.last.as_ref().is_some_and(|last| last.cause == Cause::Deadline);
        let is_last = head.is_last_attempt();
        let is_suspect = head.alone || head.apart > 0 || was_overdue;
        let limit = KeyLimit::find(&head.needs);
        let has_slack = delivery_timeout(head.limits) == OFFER_TIMEOUT;
        AttemptTerms {
            time_limit: (head.limits.close > 0).then(|| Duration::from_millis(head.limits.close)),
            is_last,
            is_suspect,
            has_running_limit: limit.as_ref().is_some_and(|it| it.max_running > 0),
            may_start_early: !is_last && !is_suspect && limit.is_none() && has_slack,
        }
    }
}

impl WorkerOptions {
    /// Adds the abilities that a worker needs to receive the tasks with these names.
    #[must_use]
    pub fn with_functions<'a>(mut self, names: impl IntoIterator<Item = &'a str>) -> WorkerOptions {
        self.abilities.extend(names.into_iter().map(function_ability));
        self
    }
}

#[doc(hidden)]
impl Worker {
    /// Changes the number of tasks that the worker holds at once. With 0, it receives no tasks.
    ///
    /// The worker keeps the tasks that the application has received. If the master assigns more
    /// than the new capacity before it learns of the change, the worker returns them to the queue.
    pub fn set_capacity(&self, capacity: u32) {
        self.held_tasks.update(|table| table.set_capacity(capacity));
    }

    /// Declares that the application runs each suspect ([`AttemptTerms::is_suspect`]) in a process
    /// of its own. The master then assigns suspects to this worker like any other task, instead of
    /// draining the worker for each of them.
    pub fn isolate_suspects(&self) {
        self.held_tasks.isolates.store(true, Ordering::Relaxed);
        // This makes the worker publish its registration again.
        self.held_tasks.usable.send_modify(|_| {});
    }

    /// Returns the terms of a task's current attempt, or `None` if the worker does not hold it.
    pub fn terms(&self, held: &impl TaskRef) -> Option<AttemptTerms> {
        self.inspect(held, |held_task, _| AttemptTerms::of(&held_task.head))
    }

    /// Marks a task as one that may have crashed or blocked the process of its handler.
    ///
    /// The mark is stored when the task is released or failed. From then on,
    /// [`AttemptTerms::is_suspect`] is `true` on every worker.
    pub fn suspect(&self, held: &impl TaskRef) {
        self.held_tasks.update(|table| table.mark_alone(held.task(), held.token()));
    }

    /// Fails the current attempt with [`Cause::Deadline`], because its handler has exceeded
    /// [`AttemptTerms::time_limit`]. This also marks the task as [`Worker::suspect`] does.
    ///
    /// # Errors
    /// Returns the same errors as [`Worker::fail`].
    pub async fn time_out(&self, held: &impl TaskRef, reason: String) -> Result<(), Error> {
        self.suspect(held);
        let failure = AttemptFailure::new(Cause::Deadline, reason, DEFAULT_MAX_ATTEMPTS);
        self.settle(held, Settlement::Failed(failure)).await
    }
}
