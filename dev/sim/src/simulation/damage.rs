//! Injects damage to files, and checks that the servers repair it.
//!
//! Each seed has a fixed minority of servers with bad disks, whose files are damaged at any time.
//! The only exception is the documented window: a log record is at least [`AGE_MS`] old when it is
//! hit, and the sync mark is not lost together with a part of the log.
//!
//! A repair may find the disk full. Any server may also lose sight of its volume,
//! which is not damage.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pinfold_server::log_store::{REGISTER, decode_register};
use pinfold_storage::{FileSystem, Inspection, Marked, Rest};

use crate::faults::schedule::{Partition, Side};
use crate::simulation::Simulation;
use crate::simulation::injection::FollowUp;
use crate::simulation::recovery::RecoveryStep;
use crate::world::actor::STEP_MS;
use crate::world::disk::Harm;
use crate::world::mount::MountFault;
use crate::world::server;
use crate::{CrashKind, SimDisk};

/// How long a server has run since it wrote a record that is damaged.
const AGE_MS: u64 = 1000;
/// How long some followers lag before a record that they lack is chosen for damage.
const LAG_MS: u64 = 1200;
/// How long a damaged server stays without a leader.
const ALONE_MS: u64 = 2500;
/// The longest time for which a repair lacks room.
const FULL_MS: u64 = 3000;
/// The number of repairs whose files a server keeps, plus two that crashes have interrupted.
const MAX_SET_ASIDE: usize = 7;
const DATA: &str = "/data";
const MARK: &str = "/data/pinfold.synced";
/// The number of bytes that identify a log record, which include its checksum and its index.
const RECORD_HEAD: usize = 29;

/// The contents of a server's files, by path.
pub(super) type Files = BTreeMap<PathBuf, Vec<u8>>;

/// Damage that waits until the server has run for long enough.
pub(super) struct PlannedDamage {
    path: PathBuf,
    harm: Harm,
    offset: usize,
    /// The offset and the first bytes of a record, which must not have been replaced meanwhile.
    record: Option<(usize, Vec<u8>)>,
    running_ms: u64,
    /// The servers that crash at the same moment, with the kind of crash and the downtime.
    crashes: Vec<(u64, CrashKind, u64)>,
}

/// A step of a fault that combines damage with the worst moment for it.
pub(super) enum DamageStep {
    /// Makes as many followers lag as the majority allows, except for this server.
    Lag(u64),
    /// Cuts the log of `server` and crashes `others`, which are the rest of the majority.
    CutLog { server: u64, others: Vec<u64> },
    /// Restarts this server with a damaged register and without a network.
    Isolate(u64),
    /// Fills the disk of this server, and deletes its last segment.
    Fill(u64),
    /// Checks that the isolated `server` still has `files`.
    Compare { server: u64, files: Files },
}

impl Simulation {
    /// Returns the servers with bad disks, which are a minority.
    fn bad_disks(&self) -> Vec<u64> {
        let servers = self.config.initial_servers();
        (0..(servers - 1) / 2).map(|at| 1 + (self.config.seed + at) % servers).collect()
    }

    /// Returns a server with a bad disk, once all the others have joined as voters.
    fn choose_victim(&mut self) -> Option<u64> {
        let bad = self.bad_disks();
        let mut good = self.configured.iter().filter(|id| !bad.contains(id));
        let has_joined = |id: &u64| check_voter(&self.servers[*id as usize - 1].disk).is_ok();
        (!bad.is_empty() && good.all(has_joined)).then(|| *self.random.pick(&bad))
    }

    /// Plans damage to a random file. With `crash`, the server finds it at its next start.
    pub(super) fn plan_damage(&mut self, crash: Option<(CrashKind, u64)>) {
        let Some(server) = self.choose_victim() else { return };
        let disk = self.server(server).disk.clone();
        let harm = *self.random.pick(&[Harm::Flip, Harm::Zero, Harm::Truncate, Harm::Delete]);
        let chosen = match self.random.below(8) {
            0..=2 => {
                let is_last = self.random.one_in(2);
                self.choose_record(&disk, is_last)
            }
            kind => {
                let path = match kind {
                    3 | 4 => self.choose_snapshot(&disk),
                    5 => Some(Path::new(DATA).join(REGISTER)),
                    6 => Some(Path::new(DATA).join("pinfold.id")),
                    _ => Some(MARK.into()),
                };
                path.map(|path| (path, self.random.below(1 << 20) as usize, None))
            }
        };
        let Some((path, offset, record)) = chosen else { return };
        let crashes = Vec::from_iter(crash.map(|(kind, down_ms)| (server, kind, down_ms)));
        let planned = PlannedDamage { path, harm, offset, record, running_ms: 0, crashes };
        self.planned_damage.entry(server).or_insert(planned);
    }

    fn choose_snapshot(&mut self, disk: &SimDisk) -> Option<PathBuf> {
        let view = inspect(disk).ok()?;
        let ids = view.snapshots().ok()?;
        let newest = *ids.last()?;
        let id = if self.random.one_in(2) { newest } else { *self.random.pick(&ids) };
        Some(view.snapshot_path(id))
    }

    /// Returns a segment, an offset in its header or in one of its records, and that record.
    fn choose_record(&mut self, disk: &SimDisk, is_last: bool) -> Option<ChosenPlace> {
        let view = inspect(disk).ok()?;
        Marked::read(disk, Path::new(DATA)).ok()?;
        let numbers = view.segments().ok()?;
        let last = *numbers.last()?;
        let number = if is_last { last } else { *self.random.pick(&numbers) };
        let segment = view.segment(number, number == last, None).ok()?;
        let newest = segment.records.last()?;
        let (start, record) = if is_last { newest } else { self.random.pick(&segment.records) };
        let start = *start as usize;
        let offset = if !is_last && self.random.one_in(5) {
            self.random.below(64) as usize
        } else {
            start + self.random.below((RECORD_HEAD + record.data.len()) as u64) as usize
        };
        let head = disk.contents(&segment.path)?.get(start..start + RECORD_HEAD)?.to_vec();
        Some((segment.path, offset, Some((start, head))))
    }

    /// Inflicts the planned damage that is due.
    pub(super) fn inflict_damage(&mut self) {
        let (servers, now_ms) = (&self.servers, self.now_ms);
        let is_due = |id: &u64, planned: &mut PlannedDamage| {
            match &servers[*id as usize - 1].actor {
                Some(actor) if actor.is_paused(now_ms) => {}
                Some(_) => planned.running_ms += STEP_MS,
                None => planned.running_ms = 0,
            }
            planned.running_ms >= AGE_MS
        };
        let due: Vec<_> = self.planned_damage.extract_if(.., is_due).collect();
        for (server, PlannedDamage { path, harm, offset, record, crashes, .. }) in due {
            let disk = self.server(server).disk.clone();
            let Some(bytes) = disk.contents(&path) else { continue };
            if record.is_some_and(|(at, head)| bytes.get(at..at + RECORD_HEAD) != Some(&head))
                || path == Path::new(MARK) && check_whole(&disk).is_err()
            {
                continue;
            }
            if harm == Harm::Truncate && crashes.len() > 1 {
                // The whole end of the log is lost, so that only the sync mark reveals it.
                let is_later = |it: &PathBuf| it.parent() == path.parent() && *it > path;
                let later = files(&disk).into_keys().filter(is_later);
                later.for_each(|segment| disk.damage(&segment, Harm::Delete, 0));
            }
            crashes.into_iter().for_each(|(id, kind, down_ms)| self.crash(id, kind, down_ms));
            self.damage(server, &path, harm, offset % bytes.len().max(1));
            if self.random.one_in(4) {
                let until_ms = self.now_ms + self.random.below(FULL_MS);
                self.server(server).mount.obstruct(MountFault::Full, until_ms);
            }
        }
    }

    /// Keeps a server from its volume for `duration_ms`.
    pub(super) fn obstruct_volume(&mut self, id: u64, restarts: bool, duration_ms: u64) {
        let obstacle = match self.random.below(3) {
            // A start script may write `myid` to the bare mount point.
            0 => MountFault::Detached(server::disk(id, 0, None).expect("a new disk has no faults")),
            1 => {
                MountFault::Swapped(self.server(1 + id % self.config.initial_servers()).disk.copy())
            }
            _ => MountFault::Denied,
        };
        tracing::info!(server = id, ?obstacle, now_ms = self.now_ms, "obstructing a volume");
        let until_ms = self.now_ms + duration_ms;
        self.server(id).mount.obstruct(obstacle, until_ms);
        if restarts {
            self.crash(id, CrashKind::Process, 100);
        }
    }

    fn damage(&mut self, server: u64, path: &Path, harm: Harm, offset: usize) {
        tracing::info!(server, ?path, ?harm, offset, now_ms = self.now_ms, "damaging a file");
        self.server(server).disk.damage(path, harm, offset);
        self.server(server).has_bad_disk = true;
        self.damaged_files += 1;
    }

    /// Starts a staged fault on a server with a bad disk, once the ensemble is healthy.
    pub(super) fn stage_damage(&mut self, first_step: fn(u64) -> DamageStep) {
        if let Some(server) = self.choose_victim() {
            self.begin_recovery(RecoveryStep::Damage(first_step(server)));
        }
    }

    /// Runs a step of a staged fault.
    pub(super) fn run_damage_step(&mut self, step: DamageStep) {
        let leader = self.recorder.with(|checks| checks.consensus.leader());
        match step {
            DamageStep::Lag(server) if server != leader => {
                let mut others = self.configured.clone();
                others.retain(|id| *id != server && *id != leader);
                let lagging = others.split_off(others.len() - (self.configured.len() - 1) / 2);
                self.partition(&lagging, Partition::Symmetric, Side::Others, LAG_MS + AGE_MS + 100);
                others.push(leader);
                let next = DamageStep::CutLog { server, others };
                return self.schedule_after(LAG_MS, FollowUp::Damage(next));
            }
            DamageStep::Lag(_) => return self.when_healthy(0, RecoveryStep::Resume),
            DamageStep::CutLog { server, others } => {
                let disk = self.server(server).disk.clone();
                if let Some((path, offset, record)) = self.choose_record(&disk, true) {
                    let mut crashes = vec![(server, CrashKind::Process, 100)];
                    crashes.extend(others.iter().map(|id| (*id, CrashKind::Process, ALONE_MS)));
                    let (harm, running_ms) = (Harm::Truncate, 0);
                    let planned = PlannedDamage { path, harm, offset, record, running_ms, crashes };
                    self.planned_damage.insert(server, planned);
                }
            }
            DamageStep::Isolate(server) => {
                self.crash(server, CrashKind::Process, 100);
                self.partition(&[server], Partition::Symmetric, Side::Others, ALONE_MS + 100);
                self.damage(server, &Path::new(DATA).join(REGISTER), Harm::Truncate, 20);
                let next = DamageStep::Compare { server, files: files(&self.server(server).disk) };
                return self.schedule_after(ALONE_MS, FollowUp::Damage(next));
            }
            DamageStep::Fill(server) => {
                let (disk, until_ms) = (self.server(server).disk.clone(), self.now_ms + FULL_MS);
                if let Some((path, ..)) = self.choose_record(&disk, true) {
                    self.server(server).mount.obstruct(MountFault::Full, until_ms);
                    self.damage(server, &path, Harm::Delete, 0);
                }
            }
            DamageStep::Compare { server, files: before } => {
                let after = files(&self.server(server).disk);
                let changed = before.iter().find(|(path, bytes)| after.get(*path) != Some(bytes));
                self.recorder.check(|_| match changed {
                    Some((path, _)) => {
                        Err(format!("server {server} gave up {path:?} without a leader"))
                    }
                    None => Ok(()),
                });
            }
        }
        self.when_healthy(AGE_MS + 200, RecoveryStep::Resume);
    }

    /// Checks that every member votes, and has intact files that lead to its state.
    pub(super) fn check_repaired(&self) -> Result<(), String> {
        self.configured.iter().try_for_each(|id| {
            let disk = &self.servers[*id as usize - 1].disk;
            let whole = check_whole(disk).and_then(|()| check_set_aside(disk));
            whole.map_err(|reason| format!("server {id} has not been repaired: {reason}"))
        })
    }
}

/// A file, an offset in it, and the value of [`PlannedDamage::record`].
type ChosenPlace = (PathBuf, usize, Option<(usize, Vec<u8>)>);

fn inspect(disk: &SimDisk) -> Result<Inspection, String> {
    Inspection::open(Arc::new(disk.clone()), Path::new(DATA)).map_err(|it| it.without_remedy())
}

/// Returns the files that hold a server's data.
fn files(disk: &SimDisk) -> Files {
    let dirs = ["", "log", "snapshots"].map(|name| Path::new(DATA).join(name));
    let names =
        |dir| disk.list(dir).unwrap_or_default().into_iter().map(move |it| Path::join(dir, it));
    let paths = dirs.iter().map(PathBuf::as_path).flat_map(names);
    let lasting = paths.filter(|path| path.extension().is_none_or(|it| it != "tmp"));
    lasting.filter_map(|path| Some((path.clone(), disk.contents(&path)?))).collect()
}

pub(super) fn check_voter(disk: &SimDisk) -> Result<(), String> {
    let register = inspect(disk)?.register(REGISTER).map_err(|it| it.without_remedy())?;
    let state = register.and_then(|bytes| decode_register(&bytes));
    verify!(state.is_some_and(|it| it.term > 0 && !it.abstains), "its register is {state:?}")
}

fn check_set_aside(disk: &SimDisk) -> Result<(), String> {
    let names = disk.list(Path::new(DATA)).unwrap_or_default();
    let count = names.iter().filter(|name| name.starts_with("damaged-")).count();
    verify!(count <= MAX_SET_ASIDE, "it keeps the files of {count} repairs")
}

fn check_whole(disk: &SimDisk) -> Result<(), String> {
    check_voter(disk)?;
    let view = inspect(disk)?;
    let read_all = || {
        for id in view.snapshots()? {
            view.snapshot(id)?.try_for_each(|block| block.map(drop))?;
        }
        let (numbers, mut before) = (view.segments()?, None);
        for number in &numbers {
            let segment = view.segment(*number, Some(number) == numbers.last(), before.as_ref())?;
            if let Rest::Damaged(error) = segment.rest {
                return Err(error);
            }
            before = Some(segment);
        }
        let reached = view.survey()?.last().map_or(0, |range| range.last.index);
        Ok((reached, Marked::read(disk, Path::new(DATA))?.synced))
    };
    let (reached, synced) = read_all().map_err(|it| it.without_remedy())?;
    verify!(reached >= synced, "its files lead to record {reached}, but it has synced {synced}")
}
