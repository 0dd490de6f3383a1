//! Reads, from a server's tree, the facts from which the model derives the state of a job and the
//! reason why it is waiting.

use std::cell::OnceCell;
use std::collections::HashMap;

use pinfold_client::{Error, Stat};
use serde::Serialize;

use super::Inspector;
use super::excerpt::shorten;
use crate::base::payload::decode;
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::model::state::{Facts, Holder, Inputs, Standing, classify};
use crate::jobs::model::waiting::{
    LimitUsage, MAX_ASSIGNMENTS_READ, MAX_WORKERS_READ, RegisteredWorker, Restrictions, WaitReason,
    Workforce, explain,
};
use crate::jobs::read::controls::Controls;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::key_limit::CountedLimit;
use crate::jobs::record::starts::StartRecord;
use crate::jobs::record::window::WindowRecord;
use crate::jobs::record::{JobHead, worker_head};

/// The maximum length of a reason in bytes. A reason can quote the job's needs.
const MAX_REASON: usize = 512;

/// Why a job is not running.
#[derive(Debug, Serialize)]
pub(super) struct WaitView {
    message: String,
    is_unserved: bool,
}

/// The facts that all waiting jobs of one view share.
#[derive(Default)]
pub(super) struct WaitContext {
    workforce: Workforce,
    controls: Controls,
    /// The running jobs of each limit key. They are read for the first limited job.
    running: OnceCell<HashMap<String, LimitUsage>>,
}

impl Inspector<'_> {
    /// Reads the facts that are needed to explain the jobs in `place`.
    pub(super) fn wait_context(&self, place: Place) -> Result<WaitContext, Error> {
        if place != Place::Waiting {
            return Ok(WaitContext::default());
        }
        let registrations = self.all_children(&self.layout.workers())?;
        let workers = registrations.iter().take(MAX_WORKERS_READ).filter_map(|(id, znode)| {
            Some(RegisteredWorker {
                id: id.clone(),
                head: worker_head(&znode.as_ref()?.data)?,
                is_paused: self.is_worker_paused(id),
                assigned: self.assigned_to(id),
            })
        });
        let workforce = Workforce {
            is_paused: self.has_marker(&self.layout.paused()),
            has_master: self.masters()?.candidates > 0,
            registered: registrations.len(),
            workers: workers.collect(),
        };
        let controls = self.task_controls().unwrap_or_default().into_iter().collect();
        Ok(WaitContext { workforce, controls, running: OnceCell::new() })
    }

    /// Returns the state of a job.
    pub(super) fn standing(&self, job: &FoundJob) -> Standing {
        let awaited = if job.place == Place::Waiting { job.head.awaited() } else { Vec::new() };
        let mut inputs = Inputs::default();
        for input in awaited {
            self.add_input(&mut inputs, job, input);
        }
        let holder = (job.place == Place::Assigned).then(|| self.holder(&job.worker));
        classify(job, &Facts { now_ms: self.tree.now_ms(), inputs, holder: holder.as_ref() })
    }

    pub(super) fn add_input(&self, inputs: &mut Inputs, job: &FoundJob, input: CompactId) {
        // A record that the user may not read does exist.
        let stat = |path: String| {
            self.tree
                .get(&path)
                .map_or(Some(Stat::default()), |found| found.map(|znode| znode.stat))
        };
        let mut found = stat(self.layout.result(&input.expand()));
        if found.is_none() && job.head.options.links.accepts_failure_of(input) {
            found = stat(self.layout.dead_letter(&input.expand()));
        }
        let has_expired = || {
            let id = input.expand();
            job.head.options.links.only_follows(input)
                && !self.has_marker(&self.layout.job(&id))
                && self.locate(&id).is_err()
        };
        inputs.add(input, found.or_else(|| has_expired().then(Stat::default)).as_ref());
    }

    pub(super) fn holder(&self, worker: &str) -> Holder {
        let registration = self.tree.get(&self.layout.worker(worker));
        let parent = self.tree.get(&self.layout.assignments(worker)).ok().flatten();
        Holder {
            registered: registration.map_or(Some(0), |found| found.map(|znode| znode.stat.czxid)),
            starts: parent
                .map(|znode| StartRecord::decode(&znode.data, &znode.stat))
                .unwrap_or_default(),
        }
    }

    /// Returns why a job is not running, or `None` if it is running or has finished.
    pub(super) fn wait_reason(&self, job: &FoundJob, context: &WaitContext) -> Option<WaitView> {
        let standing = self.standing(job);
        let control = context.controls.get(job.head.options.needs.task());
        let control = control.cloned().unwrap_or_default();
        let usage =
            Restrictions::limits(&job.head, &control, &context.workforce).map(|limit| {
                match (standing, limit) {
                    (Standing::Due { .. }, Some(limit)) => self.limit_usage(&limit, context),
                    _ => LimitUsage::default(),
                }
            });
        let restrictions = Restrictions { control, usage };
        let follows =
            job.head.scheduling.follows.filter(|_| matches!(standing, Standing::Due { .. }));
        let predecessor = follows.and_then(|other| self.locate(&other.expand()).ok());

        let wait = match &predecessor {
            Some(other) if other.place == Place::Assigned => {
                WaitReason::follows(&other.id, &other.worker)
            }
            _ => explain(job, standing, &context.workforce, &restrictions)?,
        };
        Some(WaitView { message: shorten(&wait.reason, MAX_REASON), is_unserved: wait.is_unserved })
    }

    fn limit_usage(&self, counted: &CountedLimit, context: &WaitContext) -> LimitUsage {
        let limit = &counted.limit;
        let window = self.tree.get(&self.layout.window(&limit.key, limit.period_ms));
        let starts = window.ok().flatten().and_then(|znode| {
            let (record, _) = decode::<WindowRecord>(&znode.data).ok()?;
            Some(record.aged(&znode.stat, self.tree.now_ms()).total())
        });
        let running = context.running.get_or_init(|| self.count_running(&context.workforce));
        let usages = || counted.keys().filter_map(|key| running.get(key));
        LimitUsage {
            running: usages().map(|usage| usage.running).sum(),
            cancelled_on: usages().find_map(|usage| usage.cancelled_on.clone()),
            starts: starts.unwrap_or(0),
        }
    }

    /// Counts the readable assignments and the lingering handlers of each limit key.
    fn count_running(&self, workforce: &Workforce) -> HashMap<String, LimitUsage> {
        let workers = self.all_children(&self.layout.assign()).unwrap_or_default();
        let assignments = workers.iter().flat_map(|(worker, _)| {
            let jobs = self.all_children(&self.layout.assignments(worker)).unwrap_or_default();
            jobs.into_iter().map(move |(_, znode)| (worker, znode))
        });
        let mut running = HashMap::<_, LimitUsage>::new();
        for (worker, znode) in assignments.take(MAX_ASSIGNMENTS_READ) {
            let record = znode.and_then(|znode| decode::<JobHead>(&znode.data).ok());
            let Some((head, _)) = record else { continue };
            for key in head.limit_keys().into_iter().flatten() {
                running.entry(key).or_default().add_running(worker, head.mark().is_some());
            }
        }
        for worker in &workforce.workers {
            for key in &worker.head.lingering_keys {
                running.entry(key.clone()).or_default().add_running(&worker.id, true);
            }
        }
        running
    }
}
