//! Takes the part of the master for the jobs of a queue in memory that depend on other jobs.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Stat;
use rustc_hash::FxHashMap;

use super::queue::StoredJob;
use super::{Agenda, MemoryQueue};
use crate::base::payload::split;
use crate::jobs::master::step::{Consequence, Ending, Finding, Step, WaitingRecord, Work};
use crate::jobs::read::locate::Location;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::pointers::PLACEHOLDER;
use crate::jobs::record::{JobHead, JobId};
use crate::jobs::settle::payload::{Unresolved, insert_results, json_result, outcome_at};

impl MemoryQueue {
    /// Enters a waiting job into the graph. Returns `true` if it waits for no other job.
    pub(super) fn track(&mut self, job: &JobId) -> bool {
        let (Some(id), Some((head, _))) = (CompactId::of(job), self.waiting_job(job)) else {
            return false;
        };
        self.graph.track(id, &head, self.instant.into())
    }

    /// Runs the graph's steps until it has none left.
    pub(super) fn follow_dependencies(&mut self, agenda: &mut Agenda) {
        loop {
            agenda.ready.extend(self.graph.take_unblocked().into_iter().map(CompactId::expand));
            let is_unfinished =
                |job: &JobId| self.jobs.get(job).is_some_and(StoredJob::is_unfinished);
            let steps = self.graph.take_steps(is_unfinished);
            if steps.is_empty() {
                return;
            }
            for Step { job, work } in steps {
                let finding = self.run_step(agenda, job, work);
                self.graph.on_step(job, Some(finding), self.instant);
            }
        }
    }

    fn run_step(&mut self, agenda: &mut Agenda, job: CompactId, work: Work) -> Finding {
        match work {
            Work::LookUp => {
                return match self.record(&job.expand()) {
                    Some(Location::Done(..)) => Finding::Done { age: Duration::ZERO },
                    Some(Location::Dead(..)) => Finding::Ended(Ending::Dead),
                    Some(_) => Finding::Unfinished,
                    None if self.expired.contains(&job.expand()) => Finding::Expired,
                    None => Finding::Ended(Ending::Missing),
                };
            }
            Work::Forward(input) => match (self.dependent(job, input), self.result_of(input)) {
                (Some(waiting), Some(result)) => {
                    let ops = waiting.forward_ops(&self.creator, &self.layout, result, self.now_ms);
                    self.write(agenda, &waiting.job, ops);
                }
                _ => self.fail(agenda, job, input, &Consequence::of_missing(input)),
            },
            Work::BreakCycle(input) => {
                self.fail(agenda, job, input, &Consequence::of_cycle(job, input));
            }
            Work::Fail { dependents, .. } => {
                let consequence = match self.dead_job(&job.expand()) {
                    Some(letter) => Consequence::of_dead_letter(job, letter.head, 0),
                    None => Consequence::of_missing(job),
                };
                for dependent in dependents {
                    self.fail(agenda, dependent, job, &consequence);
                }
            }
        }
        Finding::Written
    }

    /// Returns `job` if it is waiting for `input`.
    fn dependent(&self, job: CompactId, input: CompactId) -> Option<WaitingRecord> {
        let Location::Waiting(data, _) = self.record(&job.expand())? else { return None };
        WaitingRecord::waiting_for(input, job.expand(), data, Stat::default())
    }

    fn fail(&mut self, agenda: &mut Agenda, job: CompactId, input: CompactId, why: &Consequence) {
        if let Some(waiting) = self.dependent(job, input) {
            let ops = waiting.failure_ops(&self.creator, &self.layout, input, why, self.now_ms);
            self.write(agenda, &waiting.job, ops);
        }
    }

    fn result_record(&self, job: CompactId) -> Option<&Bytes> {
        let Location::Done(data, _) = self.record(&job.expand())? else { return None };
        Some(data)
    }

    fn result_of(&self, job: CompactId) -> Option<Bytes> {
        Some(split(self.result_record(job)?).ok()?.1)
    }

    /// Returns the payload that a handler receives.
    pub(super) fn with_results(&self, head: &JobHead, payload: &[u8]) -> Result<Bytes, Unresolved> {
        fill(head, payload, |input| {
            let is_usable = |record: &&Location| {
                matches!(record, Location::Done(..)) || head.options.links.accepts_failure_of(input)
            };
            outcome_at(input, self.record(&input.expand()).filter(is_usable))
        })
    }

    /// Inserts the results that exist so far, and also returns the inputs that have none.
    pub(super) fn with_available_results(
        &self,
        head: &JobHead,
        payload: &Bytes,
    ) -> (Bytes, Vec<CompactId>) {
        let mut pending = head.options.links.outputs();
        pending.retain(|input| self.result_record(*input).is_none());
        let value_of = |input| match self.result_record(input) {
            Some(record) => Ok(json_result(input, record)?),
            None => Ok(Bytes::from_static(PLACEHOLDER)),
        };
        match fill(head, payload, value_of) {
            Ok(filled) => (filled, pending),
            Err(_) => (payload.clone(), head.options.links.outputs()),
        }
    }
}

fn fill(
    head: &JobHead,
    payload: &[u8],
    value_of: impl Fn(CompactId) -> Result<Bytes, Unresolved>,
) -> Result<Bytes, Unresolved> {
    let mut results = FxHashMap::default();
    for input in head.options.links.outputs() {
        results.insert(input, value_of(input)?);
    }
    Ok(insert_results(payload, head.options.links.placeholders(), &results)?)
}
