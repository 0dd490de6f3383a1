//! Takes the part of the master for the tasks of a queue in memory that depend on other tasks.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Stat;
use rustc_hash::FxHashMap;

use super::queue::StoredTask;
use super::{Agenda, MemoryQueue};
use crate::base::payload::split;
use crate::tasks::master::step::{Consequence, Ending, Finding, Step, WaitingRecord, Work};
use crate::tasks::operations::inputs::{Unresolved, insert_results, json_result, outcome_at};
use crate::tasks::operations::locate::Location;
use crate::tasks::record::compact::CompactId;
use crate::tasks::record::pointers::PLACEHOLDER;
use crate::tasks::record::{TaskHead, TaskId};

impl MemoryQueue {
    /// Enters a waiting task into the graph. Returns `true` if it waits for no other task.
    pub(super) fn track(&mut self, task: &TaskId) -> bool {
        let (Some(id), Some((head, _))) = (CompactId::of(task), self.waiting_task(task)) else {
            return false;
        };
        self.graph.track(id, &head, self.instant.into())
    }

    /// Runs the graph's steps until it has none left.
    pub(super) fn follow_dependencies(&mut self, agenda: &mut Agenda) {
        loop {
            agenda.ready.extend(self.graph.take_unblocked().into_iter().map(CompactId::expand));
            let is_unfinished =
                |task: &TaskId| self.tasks.get(task).is_some_and(StoredTask::is_unfinished);
            let steps = self.graph.take_steps(is_unfinished);
            if steps.is_empty() {
                return;
            }
            for Step { task, work } in steps {
                let finding = self.run_step(agenda, task, work);
                self.graph.on_step(task, Some(finding), self.instant);
            }
        }
    }

    fn run_step(&mut self, agenda: &mut Agenda, task: CompactId, work: Work) -> Finding {
        match work {
            Work::LookUp => {
                return match self.record(&task.expand()) {
                    Some(Location::Done(..)) => Finding::Done { age: Duration::ZERO },
                    Some(Location::Dead(..)) => Finding::Ended(Ending::Dead),
                    Some(_) => Finding::Unfinished,
                    None if self.expired.contains(&task.expand()) => Finding::Expired,
                    None => Finding::Ended(Ending::Missing),
                };
            }
            Work::Forward(input) => match (self.dependent(task, input), self.result_of(input)) {
                (Some(waiting), Some(result)) => {
                    let ops = waiting.forward_ops(&self.creator, &self.layout, result, self.now_ms);
                    self.write(agenda, &waiting.task, ops);
                }
                _ => self.fail(agenda, task, input, &Consequence::of_missing(input)),
            },
            Work::BreakCycle(input) => {
                self.fail(agenda, task, input, &Consequence::of_cycle(task, input));
            }
            Work::Fail { dependents, .. } => {
                let consequence = match self.dead_task(&task.expand()) {
                    Some(letter) => Consequence::of_dead_letter(task, letter.head, 0),
                    None => Consequence::of_missing(task),
                };
                for dependent in dependents {
                    self.fail(agenda, dependent, task, &consequence);
                }
            }
        }
        Finding::Written
    }

    /// Returns `task` if it is waiting for `input`.
    fn dependent(&self, task: CompactId, input: CompactId) -> Option<WaitingRecord> {
        let Location::Waiting(data, _) = self.record(&task.expand())? else { return None };
        WaitingRecord::waiting_for(input, task.expand(), data, Stat::default())
    }

    fn fail(&mut self, agenda: &mut Agenda, task: CompactId, input: CompactId, why: &Consequence) {
        if let Some(waiting) = self.dependent(task, input) {
            let ops = waiting.failure_ops(&self.creator, &self.layout, input, why, self.now_ms);
            self.write(agenda, &waiting.task, ops);
        }
    }

    fn result_record(&self, task: CompactId) -> Option<&Bytes> {
        let Location::Done(data, _) = self.record(&task.expand())? else { return None };
        Some(data)
    }

    fn result_of(&self, task: CompactId) -> Option<Bytes> {
        Some(split(self.result_record(task)?).ok()?.1)
    }

    /// Returns the payload that a handler receives.
    pub(super) fn with_results(
        &self,
        head: &TaskHead,
        payload: &[u8],
    ) -> Result<Bytes, Unresolved> {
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
        head: &TaskHead,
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
    head: &TaskHead,
    payload: &[u8],
    value_of: impl Fn(CompactId) -> Result<Bytes, Unresolved>,
) -> Result<Bytes, Unresolved> {
    let mut results = FxHashMap::default();
    for input in head.options.links.outputs() {
        results.insert(input, value_of(input)?);
    }
    Ok(insert_results(payload, head.options.links.placeholders(), &results)?)
}
