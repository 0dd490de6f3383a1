//! Reads the facts from which `tasks::operations::status` explains why a task is waiting.

use std::cell::OnceCell;
use std::collections::HashMap;

use pinfold_client::Error;

use super::Inspector;
use super::excerpt::shorten;
use super::task::FoundTask;
use crate::base::payload::decode;
use crate::tasks::operations::status::limit::{LimitUsage, MAX_ASSIGNMENTS_READ};
use crate::tasks::operations::status::{
    MAX_WORKERS_READ, NOT_DUE, NOT_STARTED, QUEUE_PAUSED, TaskState, WaitReason, Workforce,
    awaited_reason,
};
use crate::tasks::record::key_limit::KeyLimit;
use crate::tasks::record::needs::can_run;
use crate::tasks::record::starts::StartRecord;
use crate::tasks::record::window::WindowRecord;
use crate::tasks::record::{TaskHead, worker_head};

/// The maximum length of a reason in bytes. A reason can quote the task's needs.
const MAX_REASON: usize = 512;

/// The facts that all waiting tasks of one view share.
#[derive(Default)]
pub(super) struct WaitContext {
    is_paused: bool,
    workforce: Workforce,
    /// The state of each worker in `workforce`, in the same order.
    occupations: Vec<Occupation>,
    /// The number of running tasks of each limit key. It is read for the first limited task.
    running: OnceCell<HashMap<String, u32>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Occupation {
    Paused,
    Full,
    /// The worker has a free slot, or claims its tasks and does not publish its slots.
    Unknown,
}

impl Inspector<'_> {
    /// Reads the facts that are needed to explain the tasks in `state`.
    pub(super) fn wait_context(&self, state: TaskState) -> Result<WaitContext, Error> {
        let mut context = WaitContext::default();
        if state != TaskState::Waiting {
            return Ok(context);
        }
        context.is_paused = self.has_marker(&self.layout.paused());
        context.workforce.has_master = self.masters()?.0 > 0;
        let workers = self.all_children(&self.layout.workers())?;
        context.workforce.registered = workers.len();
        for (id, znode) in workers.into_iter().take(MAX_WORKERS_READ) {
            let Some(head) = znode.and_then(|znode| worker_head(&znode.data)) else { continue };
            context.occupations.push(if self.is_worker_paused(&id) {
                Occupation::Paused
            } else if head.capacity > 0 && self.assigned_to(&id) >= u64::from(head.capacity) {
                Occupation::Full
            } else {
                Occupation::Unknown
            });
            context.workforce.heads.push(head);
        }
        Ok(context)
    }

    /// Returns why a task is not running, or `None` if it is running or has finished.
    pub(super) fn wait_reason(
        &self,
        task: &FoundTask,
        context: &WaitContext,
    ) -> Option<WaitReason> {
        let wait = match task.state {
            TaskState::Waiting => self.explain_waiting(task, context),
            TaskState::Assigned if task.head.offer => {
                let parent = self.tree.get(&self.layout.assignments(&task.worker)).ok()??;
                let starts = StartRecord::decode(&parent.data, &parent.stat);
                (!starts.covers(&task.id, task.stat.czxid))
                    .then(|| WaitReason::expected(NOT_STARTED))?
            }
            _ => return None,
        };
        Some(WaitReason { reason: shorten(&wait.reason, MAX_REASON), ..wait })
    }

    fn explain_waiting(&self, task: &FoundTask, context: &WaitContext) -> WaitReason {
        let (done, pending) = self.split_by_result(task.head.awaited());
        if let Some(input) = pending.first() {
            return awaited_reason(&task.head, *input, done.len(), done.len() + pending.len());
        }
        if task.due_ms().is_some_and(|due_ms| due_ms > self.tree.now_ms()) {
            return WaitReason::expected(NOT_DUE);
        }
        if context.is_paused {
            return WaitReason::expected(QUEUE_PAUSED);
        }
        let mut needs = task.head.needs.clone();
        let limit = KeyLimit::take_from(&mut needs);
        let workers = context.workforce.heads.iter().zip(&context.occupations);
        let capable: Vec<Occupation> = workers
            .filter_map(|(head, occupation)| {
                can_run(&head.abilities, &needs).then_some(*occupation)
            })
            .collect();
        let knows_all = !capable.is_empty() && context.workforce.registered <= MAX_WORKERS_READ;
        if knows_all && capable.iter().all(|it| *it == Occupation::Paused) {
            return WaitReason::unserved("every worker that can run the task is paused");
        }
        let usage = limit.as_ref().map(|limit| (limit, self.limit_usage(limit, context)));
        let wait = context.workforce.explain(&needs, usage);
        match context
            .workforce
            .explain_links(&task.head)
            .filter(|_| !wait.is_unserved)
            .unwrap_or(wait)
        {
            wait if !wait.reason.is_empty() => wait,
            _ if knows_all && !capable.contains(&Occupation::Unknown) => {
                WaitReason::expected("every worker that can run the task is busy")
            }
            _ => WaitReason::expected("the task waits for its turn"),
        }
    }

    fn limit_usage(&self, limit: &KeyLimit, context: &WaitContext) -> LimitUsage {
        let window = self.tree.get(&self.layout.window(&limit.key, limit.period_ms));
        let starts = window.ok().flatten().and_then(|znode| {
            let (record, _) = decode::<WindowRecord>(&znode.data).ok()?;
            Some(record.aged(&znode.stat, self.tree.now_ms()).total())
        });
        let running = context.running.get_or_init(|| self.count_running(&context.workforce));
        LimitUsage {
            running: running.get(&limit.key).copied().unwrap_or(0),
            starts: starts.unwrap_or(0),
        }
    }

    /// Counts the readable assignments and the lingering handlers of each limit key.
    fn count_running(&self, workforce: &Workforce) -> HashMap<String, u32> {
        let workers = self.all_children(&self.layout.assign()).unwrap_or_default();
        let assignments = workers.iter().flat_map(|(worker, _)| {
            self.all_children(&self.layout.assignments(worker)).unwrap_or_default()
        });
        let assigned = assignments.take(MAX_ASSIGNMENTS_READ).filter_map(|(_, znode)| {
            let (head, _) = decode::<TaskHead>(&znode?.data).ok()?;
            Some(KeyLimit::find(&head.needs)?.key)
        });
        let lingering = workforce.heads.iter().flat_map(|head| head.lingering.iter().cloned());
        let mut running = HashMap::new();
        for key in assigned.chain(lingering) {
            *running.entry(key).or_default() += 1;
        }
        running
    }
}
