//! Draws the steps of a sequence from its seed. The steps do not depend on timing.
//!
//! Between two steps, a majority of the members is running with intact disks. A disk is wiped or
//! rolled back only while the other running members are a majority, so no write may be lost. The
//! only step that may lose writes is [`Step::Rebuild`], whose command has to state the last zxid
//! that it has kept.

use std::fmt;

use fastrand::Rng;

use crate::site::{HOSTS, Hosts};

/// One action of the operator, or one accident.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// Backs up a running or stopped member. The folder may be from before a restore.
    BackUp { host: usize, folder: usize },
    /// Kills a backup after `delay_ms`.
    InterruptBackup { host: usize, folder: usize, delay_ms: u64 },
    /// Runs `backup` and `restore` with a member's data directory as their destination.
    SwapArguments { host: usize, folder: usize },
    /// Kills a member and leaves it stopped.
    Kill(usize),
    /// Starts a stopped member.
    Start(usize),
    /// Kills all members but `spared`, and starts them again.
    KillMajority { spared: usize },
    /// Restarts a member with an empty data directory.
    Wipe(usize),
    /// Copies the data directory of a member.
    SaveCopy(usize),
    /// Copies the leader's data directory while its log ends in a write that is never committed.
    /// Puts the copy back after the others have overwritten that write.
    RollBackLeader,
    /// Restarts a member on its saved copy, which may be from before a restore.
    PutBackCopy(usize),
    /// Restarts one member with a zoo.cfg that lists an additional server.
    EditOneFile(usize),
    /// Changes the members, with `pinfold reconfig` if `reconfigEnabled` is set.
    ChangeMembers(Hosts),
    /// Creates a data directory on `host` and starts `members` as a new ensemble. `is_first` is
    /// `true` if `host` starts before the empty servers.
    Rebuild { source: Source, host: usize, members: Hosts, is_first: bool },
}

/// Where the data of a [`Step::Rebuild`] comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// The latest state in a backup folder.
    Backup { folder: usize },
    /// The state that a folder had after an earlier backup. `choice` selects that backup, and
    /// whether it is requested by index or by time.
    EarlierBackup { folder: usize, choice: usize },
    /// The data directory of the only member that has not lost its disk.
    Survivor(usize),
    /// The data of a member, exported to ZooKeeper's format and imported again.
    Import(usize),
}

/// The setting that keeps empty servers from bootstrapping a second ensemble.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Guard {
    /// None. The operator has to start the server with the data first.
    StartOrder,
    InitializeFile,
    /// The default, with which a bootstrap needs all voters.
    AllVoters,
}

/// The configuration and the steps of one sequence.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Plan {
    pub(super) members: Hosts,
    pub(super) reconfig_enabled: bool,
    guard: Guard,
    snap_count: u32,
    pub(super) steps: Vec<Step>,
}

impl Plan {
    /// Draws a sequence of at least `length` steps. Odd seeds set `reconfigEnabled`.
    pub(super) fn draw(seed: u64, length: usize) -> Plan {
        let mut random = Rng::with_seed(seed);
        let guard = [Guard::StartOrder, Guard::InitializeFile, Guard::AllVoters][random.usize(..3)];
        // With the lower value, a member that was down for one step has to catch up by snapshot.
        let snap_count = if random.bool() { 10 } else { 200 };
        let members: Hosts = (1..=[1, 3, 3, 3, 3, 5][random.usize(..6)]).collect();
        let mut model = Model {
            random,
            guard,
            members: members.clone(),
            stopped: Hosts::new(),
            copies: Hosts::new(),
            folders: Hosts::new(),
            folder: 0,
            steps: Vec::new(),
        };
        while model.steps.len() < length {
            model.draw_step();
        }
        Plan { members, reconfig_enabled: seed % 2 == 1, guard, snap_count, steps: model.steps }
    }

    /// Returns the lines that the sequence adds to every zoo.cfg.
    pub(super) fn settings(&self) -> String {
        let guard = match self.guard {
            Guard::StartOrder => "pinfold.bootstrapNeedsAllVoters=false\n",
            Guard::InitializeFile => "pinfold.bootstrapNeedsAllVoters=false\ndb.autocreate=false\n",
            Guard::AllVoters => "",
        };
        format!("reconfigEnabled={}\nsnapCount={}\n{guard}", self.reconfig_enabled, self.snap_count)
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let settings = self.settings().trim_end().replace('\n', ", ");
        write!(out, "  servers {:?} with {settings}", self.members)?;
        (1..).zip(&self.steps).try_for_each(|(number, step)| write!(out, "\n  {number}. {step:?}"))
    }
}

/// The state of the site after the steps that have been drawn so far.
struct Model {
    random: Rng,
    guard: Guard,
    members: Hosts,
    stopped: Hosts,
    /// The hosts that have a saved copy of their data directory.
    copies: Hosts,
    /// The folders that contain a backup.
    folders: Hosts,
    /// The folder for the backups of the current ensemble, which all members share.
    folder: usize,
    steps: Vec<Step>,
}

impl Model {
    /// Draws a kind of step, and appends it if the current state allows it.
    fn draw_step(&mut self) -> Option<()> {
        let member = self.choose(self.members.clone())?;
        let (folder, is_ensemble) = (self.folder, self.members.len() > 1);
        let step = match self.random.u32(..100) {
            0..18 => {
                self.folders.insert(folder);
                Step::BackUp { host: member, folder }
            }
            18..22 => Step::BackUp { host: member, folder: self.choose(self.folders.clone())? },
            22..26 => {
                Step::InterruptBackup { host: member, folder, delay_ms: self.random.u64(..40) }
            }
            26..30 => {
                Step::SwapArguments { host: member, folder: self.choose(self.folders.clone())? }
            }
            30..38 => {
                let host = self.choose(&self.dispensable() - &self.stopped)?;
                self.stopped.insert(host);
                Step::Kill(host)
            }
            38..46 => Step::Start(self.stopped.pop_first()?),
            46..49 if is_ensemble => Step::KillMajority { spared: member },
            49..56 => Step::Wipe(self.choose_restarted(self.dispensable())?),
            56..62 => {
                let host = if is_ensemble { self.choose(self.dispensable())? } else { member };
                self.copies.insert(host);
                Step::SaveCopy(host)
            }
            62..72 => Step::PutBackCopy(self.choose_restarted(&self.dispensable() & &self.copies)?),
            72..75 if is_ensemble && self.stopped.is_empty() => Step::RollBackLeader,
            75..78 => Step::EditOneFile(self.choose_restarted(self.dispensable())?),
            78..86 => self.draw_member_change()?,
            86..100 => self.draw_rebuild(member)?,
            _ => return None,
        };
        self.steps.push(step);
        Some(())
    }

    fn choose(&mut self, hosts: Hosts) -> Option<usize> {
        self.random.choice(hosts)
    }

    /// Chooses a host that is running after the step.
    fn choose_restarted(&mut self, hosts: Hosts) -> Option<usize> {
        self.choose(hosts).inspect(|host| _ = self.stopped.remove(host))
    }

    /// Returns the members without which the running members are still a majority.
    fn dispensable(&self) -> Hosts {
        let running = &self.members - &self.stopped;
        let others = |host: &usize| running.iter().filter(|other| *other != host).count();
        self.members.iter().copied().filter(|host| others(host) * 2 > self.members.len()).collect()
    }

    fn draw_members(&mut self, size: usize) -> Hosts {
        let mut hosts: Vec<usize> = (1..=HOSTS).collect();
        self.random.shuffle(&mut hosts);
        hosts.into_iter().take(size).collect()
    }

    /// Draws a new member list that keeps a majority of the old members.
    fn draw_member_change(&mut self) -> Option<Step> {
        let size = self.random.usize(3..=HOSTS);
        let next = self.draw_members(size);
        let kept = (&next & &self.members).len();
        if next == self.members || kept * 2 <= self.members.len() {
            return None;
        }
        self.steps.extend(std::mem::take(&mut self.stopped).into_iter().map(Step::Start));
        self.members.clone_from(&next);
        Some(Step::ChangeMembers(next))
    }

    fn draw_rebuild(&mut self, member: usize) -> Option<Step> {
        let source = match self.random.u32(..6) {
            0 | 1 => Source::Backup { folder: self.choose(self.folders.clone())? },
            2 | 3 => {
                let folder = self.choose(self.folders.clone())?;
                Source::EarlierBackup { folder, choice: self.random.usize(..100) }
            }
            4 => Source::Survivor(member),
            _ => Source::Import(member),
        };
        let members = match self.random.u32(..6) {
            0 => self.draw_members(1),
            1 | 2 => self.draw_members(3),
            _ => self.members.clone(),
        };
        let host = self.choose(members.clone())?;
        let is_first = self.guard == Guard::StartOrder || self.random.bool();
        self.members.clone_from(&members);
        self.stopped.clear();
        self.folder += 1;
        Some(Step::Rebuild { source, host, members, is_first })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;
    use std::mem::discriminant;

    use super::{Plan, Step};

    #[test]
    fn every_kind_of_step_is_drawn_with_and_without_reconfig() {
        for first in [0, 1] {
            let plans = (first..100).step_by(2).map(|seed| Plan::draw(seed, 8));
            let kinds = plans.flat_map(|plan| plan.steps).map(|step| match &step {
                Step::Rebuild { source, .. } => (discriminant(&step), Some(discriminant(source))),
                _ => (discriminant(&step), None),
            });
            assert_eq!(kinds.collect::<HashSet<_>>().len(), 12 + 4);
        }
    }
}
