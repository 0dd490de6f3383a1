//! Tests that a backup keeps every restorable point, whatever happens to its source or to a run.
//!
//! The state in these tests is the concatenated data of all records, so a restored state shows
//! exactly which history it came from.

mod pruning;

use std::collections::BTreeSet;
use std::fs;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use pinfold_storage::BackupOutcome::{Created, Extended, NewRange, SourceBehind, Unchanged};
use pinfold_storage::{
    BackupOutcome, BackupReport, DataDir, Error, FileSystem, Inspection, Log, LogOptions,
    OsFileSystem, Record, SnapshotId, SnapshotStore, back_up,
};
use tempfile::TempDir;

use super::{Interrupted, Observed};

/// The storage of one server.
struct Member {
    root: TempDir,
    log: Log,
    snapshots: SnapshotStore,
    history: Vec<Record>,
}

impl Member {
    /// Creates a member whose log has `count` records of term 1.
    fn new(count: u64) -> Member {
        Member::with_segments(count, 300)
    }

    fn with_segments(count: u64, segment_bytes: u32) -> Member {
        let root = TempDir::new().unwrap();
        let directory = DataDir::open(Interrupted::never(), root.path(), 77).unwrap();
        directory.register("consensus").write(b"").unwrap();
        let log = directory.log(LogOptions { segment_bytes, room_bytes: 300, must_reach: 0 });
        let snapshots = directory.snapshots().unwrap();
        let mut member = Member { root, log: log.unwrap(), snapshots, history: Vec::new() };
        member.write(1..=count, 1);
        member
    }

    /// Writes records, replacing any that the log has from that index on.
    fn write(&mut self, indexes: RangeInclusive<u64>, term: u64) {
        self.log.truncate_after(indexes.start() - 1).unwrap();
        for record in self.decide(indexes, term) {
            self.log.append(&[record]).unwrap();
            self.log.sync().unwrap();
        }
    }

    fn decide(&mut self, indexes: RangeInclusive<u64>, term: u64) -> Vec<Record> {
        let kept = *indexes.start() as usize - 1;
        let data = |index| format!("{index:02}/{term} ").into();
        self.history.truncate(kept);
        self.history.extend(indexes.map(|index| Record {
            index,
            term,
            kind: 1,
            data: data(index),
        }));
        self.history[kept..].to_vec()
    }

    fn snapshot(&mut self, index: u64) {
        let id = SnapshotId { index, term: self.history[index as usize - 1].term };
        let mut writer = self.snapshots.create(id, b"").unwrap();
        writer.write_block(self.state(index).as_bytes()).unwrap();
        writer.finish().unwrap();
    }

    /// Takes a snapshot and purges everything before it.
    fn compact(&mut self, index: u64) {
        self.snapshot(index);
        self.snapshots.purge(1).unwrap();
        self.log.purge_before(index + 1).unwrap();
    }

    /// Receives records as a snapshot from the leader.
    fn catch_up(&mut self, indexes: RangeInclusive<u64>, term: u64) {
        let last = *indexes.end();
        self.decide(indexes, term);
        self.snapshot(last);
        self.log.reset(last + 1).unwrap();
    }

    fn state(&self, index: u64) -> String {
        self.history[..index as usize].iter().map(|record| text(&record.data)).collect()
    }

    fn latest(&self) -> String {
        self.state(self.history.len() as u64)
    }

    fn back_up_on(&self, fs: Arc<dyn FileSystem>, folder: &Path) -> Result<BackupReport, Error> {
        back_up(fs, &inspect(self.root.path()), folder)
    }

    /// Runs a backup that must keep all points, and add the latest state unless it is older.
    fn back_up(&self, folder: &Path) -> BackupOutcome {
        let before = points(folder);
        let fs = Interrupted::never();
        let outcome = self.back_up_on(fs.clone(), folder).unwrap().outcome;
        assert!(fs.is_durable());
        assert!(points(folder).is_superset(&before));
        assert!(outcome == SourceBehind || latest(folder) == self.latest());
        outcome
    }
}

fn text(bytes: &[u8]) -> &str {
    std::str::from_utf8(bytes).unwrap()
}

fn inspect(path: &Path) -> Inspection {
    Inspection::open(Arc::new(OsFileSystem), path).unwrap()
}

/// Returns every state that the ranges of `folder` promise, in order, by rebuilding each of them.
fn states(folder: &Path) -> Vec<String> {
    let Ok(backup) = Inspection::open(Arc::new(OsFileSystem), folder) else { return Vec::new() };
    let mut states = Vec::new();
    for range in backup.listed_ranges().map_or_else(|| backup.survey().unwrap(), <[_]>::to_vec) {
        let view = backup.within(&range);
        let load = |id| text(&view.snapshot(id).unwrap().next().unwrap().unwrap()).to_owned();
        let mut state = if range.first.index == 0 { String::new() } else { load(range.first) };
        states.push(state.clone());
        for stored in view.records_after(range.first).unwrap() {
            let Record { index, term, data, .. } = stored.unwrap().record;
            state.push_str(text(&data));
            let id = SnapshotId { index, term };
            assert!(!range.snapshots.contains(&id) || load(id) == state);
            states.push(state.clone());
        }
        assert_eq!(state.split_whitespace().count() as u64, range.last.index);
    }
    states
}

fn points(folder: &Path) -> BTreeSet<String> {
    states(folder).into_iter().collect()
}

fn latest(folder: &Path) -> String {
    states(folder).pop().unwrap()
}

fn files(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let nested = entries.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] });
    nested.collect::<BTreeSet<_>>().into_iter().collect()
}

fn copy_of(dir: &Path) -> TempDir {
    let copy = TempDir::new().unwrap();
    for file in files(dir) {
        let to = copy.path().join(file.strip_prefix(dir).unwrap());
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        fs::copy(file, to).unwrap();
    }
    copy
}

/// Returns a backup in format 1, which is a copy of the files without the register.
fn backup_without_manifest(member: &Member) -> TempDir {
    let copy = copy_of(member.root.path());
    fs::remove_file(copy.path().join("consensus")).unwrap();
    fs::create_dir_all(copy.path().join("snapshots")).unwrap();
    copy
}

fn flip(file: &Path, offset: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[offset] ^= 1;
    fs::write(file, bytes).unwrap();
}

/// Interrupts a backup of `member` into a copy of `folder` at every step, then backs up `member`
/// into `folder` itself.
fn interrupt_everywhere(member: &Member, folder: &Path) -> BackupOutcome {
    let before = points(folder);
    for interrupt in [Interrupted::killed_after, Interrupted::failing_once_after] {
        for steps in 0.. {
            let copy = copy_of(folder);
            let fs = interrupt(steps);
            let result = member.back_up_on(fs.clone(), copy.path());
            assert!(points(copy.path()).is_superset(&before), "step {steps}");
            assert!(result.is_err() || latest(copy.path()) == member.latest(), "step {steps}");
            if !fs.has_failed() {
                break;
            }
            member.back_up(copy.path());
        }
    }
    member.back_up(folder)
}

#[test]
fn run_interrupted_at_any_step_loses_no_point() {
    let mut member = Member::new(8);
    let folder = TempDir::new().unwrap();
    member.snapshot(5);
    assert_eq!(interrupt_everywhere(&member, folder.path()), Created);
    let old_format = backup_without_manifest(&member);
    member.write(9..=12, 1);
    member.snapshot(10);
    assert_eq!(interrupt_everywhere(&member, folder.path()), Extended);
    assert_eq!(interrupt_everywhere(&member, old_format.path()), Extended);
    member.write(12..=13, 2);
    assert_eq!(interrupt_everywhere(&member, folder.path()), NewRange);
}

#[test]
fn gap_or_catch_up_starts_a_new_range() {
    let mut member = Member::new(10);
    let folder = TempDir::new().unwrap();
    assert_eq!(member.back_up(folder.path()), Created);
    assert_eq!(member.back_up(folder.path()), Unchanged);
    member.write(11..=40, 1);
    member.compact(35);
    assert_eq!(member.back_up(folder.path()), NewRange);
    member.catch_up(41..=60, 2);
    assert_eq!(member.back_up(folder.path()), NewRange);
    assert_eq!(member.back_up(folder.path()), Unchanged);
    member.write(61..=62, 2);
    assert_eq!(member.back_up(folder.path()), Extended);
    // The files alone describe the same points.
    let listed = points(folder.path());
    fs::remove_file(folder.path().join("pinfold.manifest")).unwrap();
    assert_eq!(points(folder.path()), listed);
    assert_eq!(member.back_up(folder.path()), Unchanged);
}

#[test]
fn any_member_continues_the_backup() {
    let folder = TempDir::new().unwrap();
    Member::new(10).back_up(folder.path());
    assert_eq!(Member::with_segments(20, 500).back_up(folder.path()), Extended);
    assert_eq!(Member::new(15).back_up(folder.path()), SourceBehind);
    let mut wiped = Member::new(0);
    assert_eq!(wiped.back_up(folder.path()), SourceBehind);
    wiped.catch_up(1..=18, 1);
    wiped.write(19..=25, 1);
    assert_eq!(wiped.back_up(folder.path()), Extended);
}

#[test]
fn diverged_source_is_accepted_only_with_a_higher_term() {
    let mut member = Member::new(10);
    let folder = TempDir::new().unwrap();
    member.write(11..=12, 2);
    member.back_up(folder.path());
    let mut same_term = Member::new(7);
    same_term.write(8..=14, 2);
    for rejected in [Member::new(11), Member::new(30), same_term] {
        let error = rejected.back_up_on(Interrupted::never(), folder.path()).unwrap_err();
        assert!(error.to_string().contains("has a different history"), "{error}");
        assert_eq!(latest(folder.path()), member.latest());
    }
    member.write(11..=11, 3);
    assert_eq!(member.back_up(folder.path()), NewRange);
}

#[test]
fn snapshot_from_the_leader_wins_over_a_log_that_was_not_reset_yet() {
    for snapshot in [8, 30] {
        let mut member = Member::new(10);
        let folder = TempDir::new().unwrap();
        member.back_up(folder.path());
        member.decide(6..=snapshot, 2);
        member.snapshot(snapshot);
        assert_eq!(member.back_up(folder.path()), NewRange);
    }
}

#[test]
fn source_that_changes_during_any_read_is_copied_consistently() {
    let changes: [fn(&mut Member); 3] = [
        |member| member.write(15..=22, 2),
        |member| member.catch_up(15..=20, 2),
        |member| {
            member.write(21..=40, 1);
            member.compact(38);
            member.write(41..=60, 1);
        },
    ];
    let base = TempDir::new().unwrap();
    Member::new(6).back_up(base.path());
    for change in changes {
        for read in 0.. {
            let mut member = Member::new(20);
            member.snapshot(10);
            let path = member.root.path().to_owned();
            let old = member.latest();
            let shared = Arc::new(Mutex::new((member, 0)));
            let hooked = shared.clone();
            let fs = Observed(Arc::new(move |_| {
                let (member, reads) = &mut *hooked.lock().unwrap();
                if *reads == read {
                    change(member);
                }
                *reads += 1;
            }));
            let source = Inspection::open(Arc::new(fs), &path);
            let folder = copy_of(base.path());
            back_up(Interrupted::never(), &source.unwrap(), folder.path()).unwrap();
            let (member, reads) = &*shared.lock().unwrap();
            let new = member.latest();
            let found = latest(folder.path());
            assert!(found == old || new.starts_with(&found), "read {read}: {found}");
            assert!(found.len() >= member.state(14).len(), "read {read}: {found}");
            if *reads <= read {
                break;
            }
        }
    }
}

#[test]
fn damage_matters_only_after_the_snapshot() {
    let mut member = Member::with_segments(9, 4096);
    member.snapshot(5);
    let source = inspect(member.root.path());
    let base = SnapshotId { index: 5, term: 1 };
    let records = source.records_up_to(9, 9);
    for offset in 0..records[8].offset {
        flip(&records[0].path, offset as usize);
        let read: Result<Vec<_>, _> = source.records_after(base).unwrap().collect();
        let expected = (offset < records[5].offset).then_some(4);
        assert_eq!(read.ok().map(|records| records.len()), expected, "offset {offset}");
        flip(&records[0].path, offset as usize);
    }
    let folder = TempDir::new().unwrap();
    flip(&records[0].path, records[1].offset as usize + 10);
    assert_eq!(member.back_up(folder.path()), Created);
    flip(&records[0].path, records[6].offset as usize + 10);
    let error = member.back_up_on(Interrupted::never(), folder.path()).unwrap_err();
    assert!(matches!(error, Error::Corrupt { .. }), "{error}");
}

#[test]
fn damaged_end_of_the_backup_is_copied_again() {
    for kind in ["log", "snapshots"] {
        let mut member = Member::new(10);
        let folder = TempDir::new().unwrap();
        member.snapshot(5);
        member.back_up(folder.path());
        let file = files(&folder.path().join(kind)).pop().unwrap();
        flip(&file, fs::metadata(&file).unwrap().len() as usize - 1);
        let report = member.back_up_on(Interrupted::never(), folder.path()).unwrap();
        assert_eq!(report.outcome, NewRange);
        let backup = inspect(folder.path());
        let range = &backup.listed_ranges().unwrap()[1];
        assert_eq!(backup.within(range).survey().unwrap(), std::slice::from_ref(range));
    }
}

#[test]
fn manifest_detects_damage_but_tolerates_other_line_endings() {
    let folder = TempDir::new().unwrap();
    Member::new(3).back_up(folder.path());
    let path = folder.path().join("pinfold.manifest");
    let intact = fs::read_to_string(&path).unwrap();
    let before = points(folder.path());
    for offset in 0..intact.len() - 1 {
        fs::write(&path, &intact[..offset]).unwrap();
        Inspection::open(Arc::new(OsFileSystem), folder.path()).unwrap_err();
        fs::write(&path, &intact).unwrap();
        flip(&path, offset);
        Inspection::open(Arc::new(OsFileSystem), folder.path()).unwrap_err();
    }
    fs::write(&path, format!("\u{feff}{}", intact.replace('\n', " \r\n"))).unwrap();
    assert_eq!(points(folder.path()), before);
}

#[test]
fn claim_of_a_backup_excludes_other_runs_and_servers() {
    let member = Member::new(3);
    let folder = TempDir::new().unwrap();
    let claim = || DataDir::claim(Arc::new(OsFileSystem), folder.path()).unwrap();
    for _ in 0..2 {
        let first = claim();
        let error = member.back_up_on(Interrupted::never(), folder.path()).unwrap_err();
        assert!(matches!(error, Error::Locked { .. }), "{error}");
        assert_eq!(first.back_up(&inspect(member.root.path())).unwrap().last, 3);
    }
    let error = DataDir::open(Arc::new(OsFileSystem), folder.path(), 77).unwrap_err();
    assert!(error.to_string().contains("pinfold restore"), "{error}");
}
