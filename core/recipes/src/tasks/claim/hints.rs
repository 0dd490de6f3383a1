//! Decides which tasks the scout points out to which standbys. This module performs no I/O and
//! reads no clock.
//!
//! Standbys are answered in the order in which they asked. A hinted task is reserved for a short
//! time. If it is still waiting after that time, the standby is frozen or holds the task back, so
//! the task is hinted again, each time to more standbys at once.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::time::Instant;

use crate::tasks::claim::mailbox::{MailboxHead, Want};
use crate::tasks::claim::policy::{ClaimPolicy, Standing};
use crate::tasks::master::backlog::{Backlog, LaneId};
use crate::tasks::record::TaskId;
use crate::tasks::worker::needs::can_run;

/// How long the first hint reserves a task. The time doubles with each repetition.
const RESERVATION: Duration = Duration::from_millis(250);
/// The factor by which each repetition increases the number of standbys that receive a hint.
const FAN_OUT: usize = 8;
/// The number of repetitions after which the reservation and the number of standbys stop growing.
const MAX_ROUND: u32 = 3;
/// The maximum number of tasks in one answer.
const MAX_HINTS: usize = 256;

/// The hints for one mailbox.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct HintAnswer {
    pub(super) mailbox: String,
    /// The version of the mailbox that holds the answered wants.
    pub(super) version: i32,
    pub(super) tasks: Vec<TaskId>,
}

/// A standby that waits for an answer.
#[derive(Debug)]
struct AskingStandby {
    mailbox: String,
    version: i32,
    wants: Vec<Want>,
}

/// The latest hint of a task that is still waiting.
#[derive(Debug)]
struct HintReservation {
    mailbox: String,
    generation: u64,
    /// The number of earlier hints of the task, up to `MAX_ROUND`.
    round: u32,
    until: Instant,
}

/// A repeated hint that further standbys should receive in the same pass.
struct RepeatedHint {
    task: TaskId,
    lane: LaneId,
    waited: Duration,
    copies: usize,
}

/// The wants that the scout has not answered, and the tasks that it has reserved.
#[derive(Debug, Default)]
pub(super) struct HintPlanner {
    /// The standbys that wait for an answer, keyed by their place in the line.
    line: BTreeMap<u64, AskingStandby>,
    places: BTreeMap<String, u64>,
    reservations: BTreeMap<TaskId, HintReservation>,
    /// The mailboxes whose last hint was a suspect. Ordinary tasks come first in their next answer,
    /// so that a long series of suspects cannot starve those tasks.
    had_suspect: BTreeSet<String>,
}

impl HintPlanner {
    /// Returns `true` if a standby waits for an answer.
    pub(super) fn is_asked(&self) -> bool {
        !self.line.is_empty()
    }

    /// Returns the abilities of the waiting workers.
    pub(super) fn abilities(&self) -> impl Iterator<Item = &Vec<String>> {
        self.line.values().flat_map(|standby| &standby.wants).map(|want| &want.abilities)
    }

    pub(super) fn on_mailbox_read(
        &mut self,
        mailbox: &str,
        version: i32,
        MailboxHead { wants, hints }: MailboxHead,
        backlog: &mut Backlog,
        now: Instant,
    ) {
        self.leave_line(mailbox);
        if !wants.is_empty() {
            let place = self.line.last_key_value().map_or(0, |(last, _)| last + 1);
            self.places.insert(mailbox.to_owned(), place);
            self.line.insert(place, AskingStandby { mailbox: mailbox.to_owned(), version, wants });
        } else if hints.is_empty() {
            self.take_back(mailbox, backlog, now);
        }
    }

    pub(super) fn on_mailbox_deleted(
        &mut self,
        mailbox: &str,
        backlog: &mut Backlog,
        now: Instant,
    ) {
        self.leave_line(mailbox);
        self.had_suspect.remove(mailbox);
        self.take_back(mailbox, backlog, now);
    }

    fn leave_line(&mut self, mailbox: &str) {
        if let Some(place) = self.places.remove(mailbox) {
            self.line.remove(&place);
        }
    }

    /// Forgets the hints of a task that has left the queue or has changed.
    pub(super) fn forget_task(&mut self, task: &TaskId) {
        self.reservations.remove(task);
    }

    /// Ends the reservations of a standby that will not claim its tasks.
    pub(super) fn take_back(&mut self, mailbox: &str, backlog: &mut Backlog, now: Instant) {
        let is_open = |_: &TaskId, reserved: &mut HintReservation| {
            reserved.mailbox == mailbox && reserved.until > now
        };
        for (task, reserved) in self.reservations.extract_if(.., is_open) {
            if backlog.is_current(&task, reserved.generation) {
                backlog.postpone(&task, now);
            }
        }
    }

    /// Answers each standby that can run a task of `backlog`, and reserves the hinted tasks.
    pub(super) fn plan(
        &mut self,
        backlog: &mut Backlog,
        policy: &mut ClaimPolicy,
        paused_workers: &BTreeSet<String>,
        now: Instant,
    ) -> Vec<HintAnswer> {
        let HintPlanner { reservations, had_suspect, .. } = self;
        let mut pass =
            HintPass { backlog, policy, reservations, had_suspect, repeated: vec![], now };
        let mut answers = Vec::new();
        for AskingStandby { mailbox, version, wants } in self.line.values() {
            if pass.repeated.is_empty() && pass.backlog.fronts().next().is_none() {
                break;
            }
            let wants = wants.iter().filter(|want| !paused_workers.contains(&want.worker));
            let tasks = pass.choose(mailbox, wants);
            if !tasks.is_empty() {
                answers.push(HintAnswer { mailbox: mailbox.clone(), version: *version, tasks });
            }
        }
        answers.iter().for_each(|answer| self.leave_line(&answer.mailbox));
        answers
    }
}

/// One pass over the line of standbys.
struct HintPass<'a> {
    backlog: &'a mut Backlog,
    policy: &'a mut ClaimPolicy,
    reservations: &'a mut BTreeMap<TaskId, HintReservation>,
    had_suspect: &'a mut BTreeSet<String>,
    repeated: Vec<RepeatedHint>,
    now: Instant,
}

impl HintPass<'_> {
    /// Chooses the tasks for one standby. A suspect runs by itself, so it is hinted by itself.
    fn choose<'w>(&mut self, mailbox: &str, wants: impl Iterator<Item = &'w Want>) -> Vec<TaskId> {
        let mut tasks = Vec::new();
        for want in wants {
            let mut standing = want.standing;
            for _ in 0..want.count.min(MAX_HINTS - tasks.len()) {
                let Some((task, lane)) = self.pick(mailbox, want, standing, &tasks) else { break };
                tasks.push(task);
                if lane.is_suspect {
                    self.had_suspect.insert(mailbox.to_owned());
                    return tasks;
                }
                self.had_suspect.remove(mailbox);
                if standing == Standing::Probing {
                    standing = Standing::Throttled;
                }
            }
        }
        tasks
    }

    /// Picks the next task for a worker, given the tasks already `chosen` for its standby.
    fn pick(
        &mut self,
        mailbox: &str,
        want: &Want,
        standing: Standing,
        chosen: &[TaskId],
    ) -> Option<(TaskId, LaneId)> {
        let (policy, now) = (&mut *self.policy, self.now);
        let mut suits = |lane: &LaneId, waited| {
            if !can_run(&want.abilities, &lane.needs) || (lane.is_suspect && !chosen.is_empty()) {
                return false;
            }
            let prefers_peer = policy.prefers_peer(&want.worker, standing, lane, waited);
            if prefers_peer {
                policy.reconsider(now);
            }
            !prefers_peer
        };
        let mut repeated = self.repeated.iter();
        let found = repeated
            .position(|hint| !chosen.contains(&hint.task) && suits(&hint.lane, hint.waited));
        if let Some(index) = found {
            let hint = &mut self.repeated[index];
            let picked = (hint.task.clone(), hint.lane.clone());
            hint.copies -= 1;
            self.repeated.retain(|hint| hint.copies > 0);
            return Some(picked);
        }
        let mut lanes = self.backlog.lanes_by_rank();
        if self.had_suspect.contains(mailbox) {
            lanes.sort_by_key(|lane| lane.is_suspect);
        }
        for lane in lanes {
            let waited = self.backlog.front_wait(&lane, now);
            if suits(&lane, waited)
                && let Some(ready) = self.backlog.take(&lane, 0)
            {
                let copies = self.reserve(mailbox, &ready.task, ready.generation) - 1;
                if copies > 0 {
                    let (task, lane) = (ready.task.clone(), lane.clone());
                    self.repeated.push(RepeatedHint { task, lane, waited, copies });
                }
                return Some((ready.task, lane));
            }
        }
        None
    }

    /// Reserves a task, and returns the number of standbys that should receive the hint.
    fn reserve(&mut self, mailbox: &str, task: &TaskId, generation: u64) -> usize {
        let round = self.reservations.get(task).map_or(0, |last| MAX_ROUND.min(last.round + 1));
        let until = self.now + RESERVATION * 2_u32.pow(round);
        self.backlog.postpone(task, until);
        let reservation = HintReservation { mailbox: mailbox.to_owned(), generation, round, until };
        self.reservations.insert(task.clone(), reservation);
        FAN_OUT.pow(round)
    }
}

#[cfg(test)]
mod tests;
