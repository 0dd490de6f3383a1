//! Decides which jobs are cancelled with a workflow, in which order, and which keep their keys.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;

use super::{Member, Workflow, reachable, submitter_of};
use crate::jobs::model::job::{FoundJob, Place};
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{Cause, JobHead};

/// The needs of the unfinished jobs of a whole queue.
#[derive(Default)]
pub(crate) struct Demand {
    /// Each input or part, paired with each job that needs it, and whether that accepts a failure.
    edges: BTreeMap<(CompactId, CompactId), bool>,
    /// The submitter and the needs of each job that a handler has created with a receipt.
    submitted: BTreeMap<CompactId, (CompactId, Vec<CompactId>)>,
}

impl Demand {
    /// Adds a waiting job.
    pub(crate) fn add(&mut self, job: CompactId, head: &JobHead) {
        for input in head.awaited() {
            self.add_need(job, head, input, head.options.links.accepts_failure_of(input));
        }
    }

    /// Adds the parts of an unfinished job.
    pub(crate) fn add_parts(&mut self, job: CompactId, head: &JobHead, parts: &[CompactId]) {
        for part in parts {
            self.add_need(job, head, *part, true);
        }
    }

    fn add_need(&mut self, job: CompactId, head: &JobHead, need: CompactId, accepts_failure: bool) {
        self.edges.entry((need, job)).or_insert(accepts_failure);
        if let Some(submitter) = submitter_of(head) {
            let (_, needs) = self.submitted.entry(job).or_insert((submitter, Vec::new()));
            needs.push(need);
        }
    }

    /// Returns the jobs that fail if `input` does.
    fn failing_with(&self, input: CompactId) -> impl Iterator<Item = CompactId> {
        let edges = self.edges.range((input, CompactId::LOWEST)..);
        let edges = edges.take_while(move |((from, _), _)| *from == input);
        edges.filter(|(_, accepts_failure)| !**accepts_failure).map(|((_, job), _)| *job)
    }
}

/// A job that the cancellation of its workflow must stop: an unfinished one, or a failed or
/// cancelled one whose handler may have parts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unneeded {
    pub(crate) job: CompactId,
    pub(crate) is_unfinished: bool,
    pub(crate) has_dead_letter: bool,
    pub(crate) has_key: bool,
    /// Whether a later submit could take the job's key or its receipt.
    is_replaceable: bool,
    may_have_receipts: bool,
    /// The number of jobs that its handler has created, and that are cancelled before they start.
    unstarted_parts: usize,
}

impl Unneeded {
    /// Returns `true` if [`Unneeded::may_repeat`] depends on the job's receipts.
    pub(crate) fn needs_receipt_count(&self) -> bool {
        self.is_replaceable && self.may_have_receipts
    }

    /// Returns `true` if the job gives up its key and its receipt, unless its last attempt has
    /// started.
    ///
    /// A job that replaces it has none of its `receipts`, and would submit all their jobs again.
    pub(crate) fn may_repeat(&self, receipts: usize) -> bool {
        self.is_replaceable && receipts <= self.unstarted_parts
    }
}

impl Workflow {
    /// Returns the jobs that no job needs once the root has failed, in stages.
    ///
    /// A job's stage precedes those of its inputs and its parts. If the stages are cancelled in
    /// order, no job therefore starts or fails because one of its inputs was cancelled.
    pub(crate) fn unneeded(&self, demand: &Demand) -> Vec<Vec<Unneeded>> {
        let spared = self.spared();
        let own = reachable([self.root], |job| self.cancelled_with(job, &spared));
        let needed = self.needed(&own, demand);

        // A repeated submit finds the cancelled root by its key. It must not run the root's inputs
        // again, because nothing would follow them.
        let has_lasting_key = self.members.get(&self.root).is_some_and(|root| root.has_lasting_key);
        let inputs = |job| self.members.get(&job).into_iter().flat_map(|it| &it.inputs).copied();
        let keeping = reachable([self.root], |job| inputs(job).filter(|_| has_lasting_key));

        let mut unstarted_parts = BTreeMap::<_, usize>::new();
        for part in own.difference(&needed).filter_map(|job| self.members.get(job)) {
            if let Some(submitter) = part.submitter
                && !part.was_assigned
                && !part.state.is_finished()
            {
                *unstarted_parts.entry(submitter).or_default() += 1;
            }
        }

        let unneeded = |job: CompactId| {
            let member = self.members.get(&job)?;
            let is_unfinished = !member.state.is_finished();
            let must_stop =
                if is_unfinished { !needed.contains(&job) } else { member.may_have_parts };
            let submitter = member.submitter.and_then(|job| self.members.get(&job));
            let is_wanted_again = member.has_key || submitter.is_some_and(|it| it.may_have_parts);
            must_stop.then(|| Unneeded {
                job,
                is_unfinished,
                has_dead_letter: member.place == Place::Dead,
                has_key: member.has_key,
                is_replaceable: is_wanted_again && !keeping.contains(&job) && !member.is_debounced,
                may_have_receipts: member.was_assigned || member.submits_once,
                unstarted_parts: unstarted_parts.get(&job).copied().unwrap_or(0),
            })
        };
        let stages = self.stages(&own, &spared).into_iter();
        stages.map(|stage| stage.into_iter().filter_map(unneeded).collect()).collect()
    }

    /// Returns the jobs that are not cancelled, whichever jobs need them.
    ///
    /// A part that a handler has only found by its key is another caller's job, and a debounced one
    /// also stands for the submits of other callers. A late output can lead to such jobs without a
    /// receipt, but the handler has not created any job that is older than its own.
    fn spared(&self) -> BTreeSet<CompactId> {
        let parts: BTreeSet<_> = self.members.values().flat_map(|it| &it.parts).collect();
        let is_spared = |job: &CompactId, member: &Member| {
            let is_found = member.submitter.is_none_or(|it| !self.members.contains_key(&it));
            member.is_detached
                || (parts.contains(job) && (member.is_debounced || is_found))
                || (self.late_output.is_some() && (member.is_debounced || *job < self.root))
        };
        let spared = self.members.iter().filter(|(job, member)| is_spared(job, member));
        spared.map(|(job, _)| *job).collect()
    }

    /// Returns the jobs that are cancelled with `job`, unless other jobs need them.
    fn cancelled_with(
        &self,
        job: CompactId,
        spared: &BTreeSet<CompactId>,
    ) -> impl Iterator<Item = CompactId> {
        let member = self.members.get(&job).into_iter();
        let related = member.flat_map(|it| it.dependencies().chain(it.parts.iter().copied()));
        related.filter(|job| self.members.contains_key(job) && !spared.contains(job))
    }

    /// Treats every job as one that the root's handler has created, for a planted bug.
    pub(crate) fn claim_found_parts(&mut self) {
        for member in self.members.values_mut() {
            member.submitter = Some(self.root);
        }
    }

    /// Returns the jobs that the jobs outside `own` need, directly or through other jobs.
    fn needed(&self, own: &BTreeSet<CompactId>, demand: &Demand) -> BTreeSet<CompactId> {
        // The jobs that nothing protects: the root, and those that have taken over the work of a
        // job that is cancelled. Each further one can free other jobs.
        let mut heads = BTreeSet::from([self.root]);
        loop {
            let doomed = reachable(heads.iter().copied(), |job| demand.failing_with(job));
            let is_foreign = |job: &CompactId| {
                let submitter = demand.submitted.get(job).map(|(submitter, _)| submitter);
                !own.contains(job)
                    && !doomed.contains(job)
                    && submitter.is_none_or(|submitter| !own.contains(submitter))
            };
            let wanted = demand.edges.keys().filter(|(_, job)| is_foreign(job)).map(|edge| edge.0);
            let needs = |job: CompactId| match self.members.get(&job) {
                _ if heads.contains(&job) => Vec::new(),
                Some(member) if member.state.is_finished() => Vec::new(),
                Some(member) => member.related().collect(),
                None => demand.submitted.get(&job).map(|it| it.1.clone()).unwrap_or_default(),
            };
            let needed = &reachable(wanted, needs) - &heads;

            let count = heads.len();
            for job in own.difference(&needed) {
                for next in successors(self.continuation(*job), |job| self.continuation(*job)) {
                    if !heads.insert(next) {
                        break;
                    }
                }
            }
            if heads.len() == count {
                return needed;
            }
        }
    }

    /// Returns the job whose output the handler of `job` has returned, if the handler has probably
    /// submitted it for that purpose.
    fn continuation(&self, job: CompactId) -> Option<CompactId> {
        let output = self.members.get(&job)?.output.filter(|output| *output > job)?;
        let is_private = |member: &Member| !member.has_key && !member.is_detached;
        self.members.get(&output).is_some_and(is_private).then_some(output)
    }

    /// Sorts `own` into stages, so that each job precedes those that are cancelled with it.
    fn stages(
        &self,
        own: &BTreeSet<CompactId>,
        spared: &BTreeSet<CompactId>,
    ) -> Vec<Vec<CompactId>> {
        // The number of each job's dependents that are in no stage yet.
        let mut dependents: BTreeMap<_, usize> = own.iter().map(|job| (*job, 0)).collect();
        for input in own.iter().flat_map(|job| self.cancelled_with(*job, spared)) {
            *dependents.entry(input).or_default() += 1;
        }

        let mut stages = Vec::new();
        let mut stage = vec![self.root];
        dependents.remove(&self.root);
        while !stage.is_empty() {
            let mut next = Vec::new();
            for input in stage.iter().flat_map(|job| self.cancelled_with(*job, spared)) {
                if let Some(count) = dependents.get_mut(&input) {
                    *count -= 1;
                    if *count == 0 {
                        next.extend(dependents.remove_entry(&input).map(|(job, _)| job));
                    }
                }
            }
            stages.push(std::mem::replace(&mut stage, next));
        }
        // The remaining jobs are in or below a cycle that the master has not broken yet.
        stages.push(dependents.into_keys().collect());
        stages
    }
}

impl FoundJob {
    /// Returns `true` if a client has cancelled this job itself, and has not retried it since.
    pub(crate) fn is_cancelled(&self) -> bool {
        let cause = self.head.history.last_failure.as_ref().map(|last| last.cause);
        self.state() == Place::Dead
            && cause == Some(Cause::Cancelled)
            && self.failed_input.is_none()
    }

    /// Returns `true` if the job has given up its key and its receipt.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.head.history.repeatable && self.is_cancelled()
    }

    /// Returns `true` if the job was cancelled with its workflow while it was assigned.
    pub(crate) fn is_cancelled_with_workflow(&self) -> bool {
        self.head.history.with_workflow && self.is_cancelled()
    }
}
