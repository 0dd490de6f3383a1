//! Decides with which jobs a retry begins. This module performs no I/O.
//!
//! A job that failed because of an input is revived by that input. A retry therefore follows the
//! inputs of the jobs that it was asked for, and begins with those that failed by themselves.

use std::collections::{BTreeMap, BTreeSet};

use crate::jobs::read::dead_letter::DeadJob;
use crate::jobs::record::compact::CompactId;

/// The state of a job when a retry reads it.
pub(crate) enum Fate {
    Dead(Box<DeadJob>),
    /// The job is unfinished or has a result.
    Alive,
    /// The job has been deleted, and has succeeded or may have.
    Expired,
    /// The job has been deleted without succeeding.
    Discarded,
}

/// The parts of a dead letter that the decision needs.
struct Letter {
    czxid: i64,
    is_cancelled: bool,
    failed_input: Option<CompactId>,
    returned_output: Option<CompactId>,
    /// The jobs that must succeed first, in ascending order.
    inputs: Vec<CompactId>,
    /// The jobs whose records must exist, in ascending order.
    results: Vec<CompactId>,
}

/// A job with which a retry begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Origin {
    /// The czxid of the dead letter on which the decision rests.
    pub(crate) czxid: i64,
    /// Whether the handler must run again although it has returned an output.
    pub(crate) drops_output: bool,
}

/// The job at the start of a chain of failures.
pub(crate) struct FirstFailure {
    pub(crate) job: CompactId,
    pub(crate) stays_cancelled: bool,
}

/// The search for the causes of some jobs' failures.
#[derive(Default)]
pub(crate) struct Causes {
    named: BTreeSet<CompactId>,
    seen: BTreeSet<CompactId>,
    unread: Vec<CompactId>,
    letters: BTreeMap<CompactId, Letter>,
    expired: BTreeSet<CompactId>,
    discarded: BTreeSet<CompactId>,
}

impl Causes {
    pub(crate) fn of(named: impl IntoIterator<Item = CompactId>) -> Causes {
        let named: BTreeSet<_> = named.into_iter().collect();
        let unread = named.iter().copied().collect();
        Causes { seen: named.clone(), named, unread, ..Causes::default() }
    }

    /// Returns up to `limit` jobs whose fates must be passed to [`Causes::add`].
    pub(crate) fn next_reads(&mut self, limit: usize) -> Vec<CompactId> {
        self.unread.split_off(self.unread.len().saturating_sub(limit))
    }

    pub(crate) fn add(&mut self, job: CompactId, fate: Fate) {
        match fate {
            Fate::Alive => {}
            Fate::Expired => {
                self.expired.insert(job);
            }
            Fate::Discarded => {
                self.discarded.insert(job);
            }
            Fate::Dead(dead) => {
                let mut inputs = dead.needed_inputs();
                inputs.retain(|input| !dead.accepts_failure_of(*input));
                let letter = Letter {
                    czxid: dead.stat.czxid,
                    is_cancelled: dead.is_cancelled(),
                    failed_input: dead.head.failed_input,
                    returned_output: dead.returned_output(),
                    inputs,
                    results: dead.needed_results(),
                };

                if self.may_revive(job, &letter) {
                    let needed = letter.inputs.iter().chain(&letter.results);
                    self.unread.extend(needed.filter(|input| self.seen.insert(**input)));
                }
                self.letters.insert(job, letter);
            }
        }
    }

    fn may_revive(&self, job: CompactId, letter: &Letter) -> bool {
        !letter.is_cancelled || self.named.contains(&job)
    }

    /// Returns the jobs to revive first. Their dependents follow.
    pub(crate) fn origins(&self) -> BTreeMap<CompactId, Origin> {
        let hopeless = self.hopeless();
        let mut origins = BTreeMap::new();
        let mut visited = BTreeSet::new();
        let mut todo: Vec<_> = self.named.iter().copied().collect();
        while let Some(job) = todo.pop() {
            let Some(letter) = self.letters.get(&job) else { continue };
            if !self.may_revive(job, letter) || !visited.insert(job) {
                continue;
            }
            let drops_output =
                letter.returned_output.is_some() && self.lacks_input(letter, &hopeless);
            if drops_output || self.reviver(job).is_none() {
                origins.insert(job, Origin { czxid: letter.czxid, drops_output });
            }
            if !drops_output {
                todo.extend(&letter.inputs);
            }
        }
        origins
    }

    /// Returns the jobs that can never succeed, because a job that they need has been deleted.
    ///
    /// A job that has returned an output is not among them, because it can run again. All other
    /// inputs are older than their dependents, so one pass in ascending order is enough.
    fn hopeless(&self) -> BTreeSet<CompactId> {
        let mut hopeless = self.discarded.clone();
        for (job, letter) in &self.letters {
            if letter.returned_output.is_none()
                && self.may_revive(*job, letter)
                && self.lacks_input(letter, &hopeless)
            {
                hopeless.insert(*job);
            }
        }
        hopeless
    }

    /// Maps each dead job that can never succeed to a deleted job that it needs.
    pub(crate) fn lost_inputs(&self) -> BTreeMap<CompactId, CompactId> {
        let is_deleted =
            |input: &CompactId| self.expired.contains(input) || self.discarded.contains(input);
        let mut lost = BTreeMap::new();
        for job in self.hopeless() {
            let Some(letter) = self.letters.get(&job) else { continue };
            let through = |input| self.discarded.get(input).or(lost.get(input)).copied();
            let input = letter.inputs.iter().find_map(through);
            if let Some(input) = input.or_else(|| letter.results.iter().copied().find(is_deleted)) {
                lost.insert(job, input);
            }
        }
        lost
    }

    fn lacks_input(&self, letter: &Letter, hopeless: &BTreeSet<CompactId>) -> bool {
        letter.inputs.iter().any(|input| hopeless.contains(input))
            || letter
                .results
                .iter()
                .any(|input| self.expired.contains(input) || self.discarded.contains(input))
    }

    /// Returns the input whose revival revives `job`. An input that has failed again since does
    /// not know of the job any more.
    fn reviver(&self, job: CompactId) -> Option<CompactId> {
        let letter = self.letters.get(&job)?;
        letter.failed_input.filter(|input| {
            self.letters.get(input).is_some_and(|failed| failed.czxid < letter.czxid)
        })
    }

    /// Returns the job whose failure has led to that of `job`, or `None` if `job` has no dead
    /// letter.
    pub(crate) fn first_failure(&self, job: CompactId) -> Option<FirstFailure> {
        let first = std::iter::successors(Some(job), |job| self.reviver(*job)).last()?;
        let stays_cancelled = !self.may_revive(first, self.letters.get(&first)?);
        Some(FirstFailure { job: first, stays_cancelled })
    }
}
