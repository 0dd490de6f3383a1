//! Explains why a job is not running.

use std::sync::Arc;

use crate::jobs::model::definition::Definitions;
use crate::jobs::model::job::FoundJob;
use crate::jobs::model::offers::LINGERING_LIMIT;
use crate::jobs::model::state::Standing;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::key_limit::{CountedLimit, KeyLimit};
use crate::jobs::record::needs::Needs;
use crate::jobs::record::task_control::TaskControl;
use crate::jobs::record::{JobHead, JobId, StoredOptions, WorkerHead};

/// The maximum number of workers whose registrations a reader puts into a [`Workforce`].
pub(crate) const MAX_WORKERS_READ: usize = 256;
/// The maximum number of assignments that a reader examines.
pub(crate) const MAX_ASSIGNMENTS_READ: usize = 4_096;

/// The reason why a job is not running.
#[derive(Debug)]
pub(crate) struct WaitReason {
    pub(crate) reason: String,
    /// Whether the job cannot run until an operator starts a master or a suitable worker.
    pub(crate) is_unserved: bool,
    /// Whether the job only waits for a slot.
    is_queued: bool,
}

impl WaitReason {
    pub(crate) fn expected(reason: impl Into<String>) -> WaitReason {
        WaitReason { reason: reason.into(), is_unserved: false, is_queued: false }
    }

    /// Returns the reason of a job that has taken its key from one that runs on `worker`.
    pub(crate) fn follows(earlier: &JobId, worker: &str) -> WaitReason {
        WaitReason::expected(format!(
            "the job waits for the handler of {earlier}, which had its key, to return on \
             worker {worker}"
        ))
    }

    fn restarting(worker: &str) -> WaitReason {
        let reason =
            format!("the job waits for its cancelled handler to return on worker {worker}");
        WaitReason::expected(reason)
    }

    fn unserved(reason: impl Into<String>) -> WaitReason {
        WaitReason { is_unserved: true, ..WaitReason::expected(reason) }
    }

    /// Returns the reason that a status shows. It is empty if the job only waits for a slot.
    pub(crate) fn obstacle(wait: Option<WaitReason>) -> String {
        wait.filter(|wait| !wait.is_queued).map(|wait| wait.reason).unwrap_or_default()
    }

    fn queued(reason: impl Into<String>) -> WaitReason {
        WaitReason { is_queued: true, ..WaitReason::expected(reason) }
    }
}

/// The masters and workers of a queue.
#[derive(Debug, Default)]
pub(crate) struct Workforce {
    pub(crate) is_paused: bool,
    pub(crate) has_master: bool,
    /// The number of registered workers.
    pub(crate) registered: usize,
    /// The readable registrations among the first [`MAX_WORKERS_READ`].
    pub(crate) workers: Vec<RegisteredWorker>,
}

impl Workforce {
    /// Returns the limit that a job with these options would inherit now.
    fn inherited_limit(&self, options: &StoredOptions) -> Option<KeyLimit> {
        let task = options.needs.task();
        let heads = self.workers.iter().map(|worker| &worker.head);
        let mut published: Vec<_> = heads
            .filter(|head| options.may_inherit_limit() && options.needs.task_is_in(&head.abilities))
            .map(|head| &head.definitions)
            .collect();
        published.dedup();
        let limit = |published| Definitions::parse(published).of(task)?.limit(task);
        published.into_iter().filter_map(limit).reduce(KeyLimit::narrower)
    }
}

#[derive(Debug)]
pub(crate) struct RegisteredWorker {
    pub(crate) id: String,
    pub(crate) head: WorkerHead,
    pub(crate) is_paused: bool,
    /// The number of the worker's assignments.
    pub(crate) assigned: u64,
}

impl RegisteredWorker {
    /// Returns `false` for a worker that claims its jobs, because it does not publish its slots.
    fn is_full(&self) -> bool {
        (1..=self.assigned).contains(&self.head.capacity.into())
    }
}

/// The jobs and starts that count against the limit of a key.
#[derive(Clone, Debug, Default)]
pub(crate) struct LimitUsage {
    /// The number of assigned jobs and lingering handlers. Counting may stop at the limit.
    pub(crate) running: u32,
    /// The number of starts within the limit's period.
    pub(crate) starts: u32,
    /// A worker on which a cancelled handler counts as running.
    pub(crate) cancelled_on: Option<String>,
}

impl LimitUsage {
    /// Counts an assigned job or a lingering handler of `worker`.
    pub(crate) fn add_running(&mut self, worker: &str, is_cancelled: bool) {
        self.running += 1;
        if is_cancelled {
            self.cancelled_on.get_or_insert_with(|| worker.to_owned());
        }
    }

    /// Returns the end of a reason, if a cancelled handler helps to fill `limit`.
    fn describe_cancelled(&self, limit: &KeyLimit) -> String {
        match &self.cancelled_on {
            Some(worker) if (1..=self.running).contains(&limit.max_running) => {
                format!("; a cancelled handler has not returned on worker {worker}")
            }
            _ => String::new(),
        }
    }

    /// Returns `true` if `limit` has no room for another job.
    pub(crate) fn exhausts(&self, limit: &KeyLimit) -> bool {
        let is_reached = |used: u32, max: u32| max > 0 && used >= max;
        is_reached(self.running, limit.max_running) || is_reached(self.starts, limit.max_starts)
    }
}

/// The pause and the limits that apply to one job.
#[derive(Clone, Debug, Default)]
pub(crate) struct Restrictions {
    /// The control of the job's task.
    pub(crate) control: TaskControl,
    /// The usage of the job's own limit, and that of its task's limit.
    pub(crate) usage: [LimitUsage; 2],
}

impl Restrictions {
    /// Returns the limits of a job, in the order of `usage`.
    pub(crate) fn limits(
        head: &JobHead,
        control: &TaskControl,
        workforce: &Workforce,
    ) -> [Option<CountedLimit>; 2] {
        let inherited = || workforce.inherited_limit(&head.options).map(Arc::new);
        let own = head.options.key_limit.clone().or_else(inherited);
        let own = own.map(|limit| CountedLimit { limit, other_keys: Vec::new() });
        [own, control.counted_limit(head.options.needs.task())]
    }

    /// Returns why a job has to wait, or `None` if its limits have room.
    fn explain_limits(&self, head: &JobHead, workforce: &Workforce) -> Option<String> {
        let [own, of_task] = Restrictions::limits(head, &self.control, workforce);
        let [own_usage, task_usage] = &self.usage;
        if let Some(counted) = of_task.filter(|counted| task_usage.exhausts(&counted.limit)) {
            let name = head.options.needs.task();
            let limit = self.control.limit();
            let cancelled = task_usage.describe_cancelled(&counted.limit);
            return Some(format!("{name} has reached its limit of {limit}{cancelled}"));
        }
        let limit = own.filter(|counted| own_usage.exhausts(&counted.limit))?.limit;
        let cancelled = own_usage.describe_cancelled(&limit);
        Some(format!("the job waits for its limit of {limit}{cancelled}"))
    }
}

impl JobHead {
    /// Returns `true` if the lingering handler of any worker can keep the job waiting.
    pub(crate) fn depends_on_handlers(&self) -> bool {
        self.options.key_limit.is_some() || self.scheduling.cancelled_run.is_some()
    }
}

/// Returns why a job is not running, or `None` if it is running or has finished.
///
/// `workforce` and `restrictions` matter only for a due job.
pub(crate) fn explain(
    found: &FoundJob,
    standing: Standing,
    workforce: &Workforce,
    restrictions: &Restrictions,
) -> Option<WaitReason> {
    let head = &found.head;
    Some(match standing {
        Standing::Blocked { input, done } => {
            let input = input.expand();
            WaitReason::expected(match head.awaited().len() {
                _ if head.options.links.forward().is_some() => {
                    format!("the job has returned the output of {input}, and waits for it")
                }
                1 => format!("the job waits for input {input}"),
                all => {
                    format!("the job waits for input {input}; {done} of {all} inputs are done")
                }
            })
        }
        Standing::Delayed { .. } => WaitReason::expected("the job is not due yet"),
        Standing::Due { .. } => explain_due(found, workforce, restrictions),
        Standing::Offered => WaitReason::expected("the worker has not started the job yet"),
        Standing::Orphaned { .. } => {
            WaitReason::expected("the worker has vanished, and the job has not been reclaimed yet")
        }
        Standing::Restarting => WaitReason::restarting(&found.worker),
        Standing::Running | Standing::Done | Standing::Failed | Standing::Cancelled => return None,
    })
}

fn explain_due(found: &FoundJob, workforce: &Workforce, restrictions: &Restrictions) -> WaitReason {
    let head = &found.head;
    let Workforce { is_paused, has_master, registered, workers } = workforce;
    let can_run =
        |worker: &&RegisteredWorker| head.options.needs.are_met_by(&worker.head.abilities);
    let capable: Vec<_> = workers.iter().filter(can_run).collect();
    let all = |test: fn(&RegisteredWorker) -> bool| {
        !capable.is_empty() && capable.iter().all(|worker| test(worker))
    };
    // A statement about every worker needs the registrations of all of them.
    let knows_all = *registered <= MAX_WORKERS_READ;
    let has_limit = head.options.key_limit.is_some() || !restrictions.control.limit().is_empty();
    let reached_limit = restrictions.explain_limits(head, workforce);
    let has_handler = |worker: &&RegisteredWorker| head.awaits_handler([&worker.head].into_iter());
    let has_work = |worker: &&RegisteredWorker| {
        CompactId::of(&found.id).is_some_and(|job| worker.head.lingering_jobs.contains(&job))
    };

    if *is_paused {
        WaitReason::expected("the queue is paused")
    } else if restrictions.control.is_paused() {
        WaitReason::expected(format!("{} is paused", head.options.needs.task()))
    } else if *registered == 0 {
        WaitReason::unserved("no worker is registered")
    } else if knows_all && capable.is_empty() {
        WaitReason::unserved(describe_unmet_needs(&head.options.needs))
    } else if knows_all && all(|worker| worker.is_paused) {
        WaitReason::unserved("every worker that can run the job is paused")
    } else if !has_master && all(|worker| worker.head.capacity > 0) {
        // A worker that claims its own jobs has capacity 0 and needs no master.
        WaitReason::unserved("no master is running to assign the job")
    } else if !has_master && has_limit {
        WaitReason::unserved("no master is running, and a job with a limit cannot be claimed")
    } else if has_limit && reached_limit.is_none() && all(|worker| worker.head.capacity == 0) {
        WaitReason::unserved(
            "a job with a limit must be assigned by a master, but the workers that can run it \
             claim their jobs or are paused",
        )
    } else if let Some(worker) = workers.iter().find(has_handler) {
        WaitReason::restarting(&worker.id)
    } else if let Some(RegisteredWorker { id, .. }) = workers.iter().find(has_work) {
        WaitReason::expected(format!(
            "the job waits up to {LINGERING_LIMIT:?} for the work of its last attempt on \
             worker {id}"
        ))
    } else if let Some(reason) = reached_limit {
        WaitReason::expected(reason)
    } else if knows_all && all(|worker| worker.is_paused || worker.is_full()) {
        WaitReason::queued("every worker that can run the job is busy")
    } else {
        WaitReason::queued("the job waits for its turn")
    }
}

/// Returns the message which explains that no worker has the abilities that a job needs.
fn describe_unmet_needs(needs: &Needs) -> String {
    match (needs.task(), needs.as_slice()) {
        (_, []) => "no worker has a task for jobs without a name".to_owned(),
        (name, [_]) if !name.is_empty() => format!("no worker has the task {name}"),
        (_, all) => format!("no worker has all required abilities: {}", all.join(", ")),
    }
}
