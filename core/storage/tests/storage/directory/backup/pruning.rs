//! Tests that pruning a backup deletes only old history, even if it fails at any step.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use pinfold_storage::BackupOutcome::{Extended, NewRange};
use pinfold_storage::{Error, FileSystem, SnapshotId, prune_backup};
use tempfile::TempDir;

use super::{Interrupted, Member, copy_of, files, inspect, points};

/// Returns a member and its backup. The first range has the records up to 10, and the second those
/// from 20 to 50. There are snapshots of the records 5, 20, 25, 35 and 45.
fn history() -> (Member, TempDir) {
    let folder = TempDir::new().unwrap();
    let mut member = Member::new(10);
    member.snapshot(5);
    member.back_up(folder.path());
    member.catch_up(11..=20, 1);
    assert_eq!(member.back_up(folder.path()), NewRange);
    for start in [21, 31, 41] {
        member.write(start..=start + 9, 1);
        member.snapshot(start + 4);
        assert_eq!(member.back_up(folder.path()), Extended);
    }
    (member, folder)
}

/// Prunes `folder`, in which the snapshots up to record `old` are old. Returns the new base.
fn prune_on(
    fs: Arc<dyn FileSystem>,
    member: &Member,
    folder: &Path,
    old: u64,
) -> Result<Option<u64>, Error> {
    let source = inspect(member.root.path());
    let base = prune_backup(fs, &source, folder, |_, id| Some(id.index <= old))?;
    Ok(base.map(|id| id.index))
}

fn prune(member: &Member, folder: &Path, old: u64) -> Option<u64> {
    prune_on(Interrupted::never(), member, folder, old).unwrap()
}

/// Asserts that exactly the states from record `first` on can be restored, and that reading the
/// files finds the ranges that the manifest lists.
fn assert_starts_at(member: &Member, folder: &Path, first: u64) {
    let last = member.history.len() as u64;
    assert_eq!(points(folder), (first..=last).map(|index| member.state(index)).collect());
    let backup = inspect(folder);
    let listed = backup.listed_ranges().unwrap();
    assert_eq!(listed.len(), 1);
    assert_eq!(backup.survey().unwrap(), listed);
}

#[test]
fn history_before_the_newest_old_snapshot_is_deleted_and_the_backup_continues() {
    let (mut member, folder) = history();
    let folder = folder.path();
    let before = files(folder);
    assert_eq!(prune(&member, folder, 4), None);
    assert_eq!(files(folder), before);

    assert_eq!(prune(&member, folder, 40), Some(35));
    assert_starts_at(&member, folder, 35);
    assert_eq!(files(&folder.join("log")).len(), 2);
    assert_eq!(files(&folder.join("snapshots")).len(), 2);
    assert_eq!(prune(&member, folder, 40), None);

    member.write(51..=55, 1);
    assert_eq!(member.back_up(folder), Extended);
    assert_eq!(prune(&member, folder, u64::MAX), Some(45));
    assert_starts_at(&member, folder, 45);
}

#[test]
fn range_still_starts_at_the_first_record_while_that_record_is_kept() {
    let folder = TempDir::new().unwrap();
    let mut member = Member::new(10);
    member.snapshot(3);
    member.snapshot(6);
    member.back_up(folder.path());
    assert_eq!(prune(&member, folder.path(), 10), Some(6));
    assert_starts_at(&member, folder.path(), 0);
}

#[test]
fn damaged_snapshot_is_not_relied_on() {
    let (member, folder) = history();
    let damaged = inspect(folder.path()).snapshot_path(SnapshotId { index: 35, term: 1 });
    fs::write(damaged, "damaged").unwrap();
    assert_eq!(prune(&member, folder.path(), 40), Some(25));
}

#[test]
fn snapshot_that_looks_older_than_a_recent_one_deletes_nothing_recent() {
    let (member, folder) = history();
    let source = inspect(member.root.path());
    let base =
        prune_backup(Interrupted::never(), &source, folder.path(), |_, id| Some(id.index != 35));
    assert_eq!(base.unwrap().map(|id| id.index), Some(25));
}

#[test]
fn failure_at_any_step_keeps_the_recent_points_and_the_next_run_finishes() {
    let (member, original) = history();
    let all = points(original.path());
    for steps in 0.. {
        let folder = copy_of(original.path());
        let fs = Interrupted::killed_after(steps);
        let result = prune_on(fs.clone(), &member, folder.path(), 40);
        let left = points(folder.path());
        assert!(left.is_subset(&all) && (35..=50).all(|at| left.contains(&member.state(at))));

        prune(&member, folder.path(), 40);
        assert_starts_at(&member, folder.path(), 35);
        if !fs.has_failed() {
            assert_eq!(result.unwrap(), Some(35));
            break;
        }
    }
}

#[test]
fn volume_without_room_for_the_manifest_is_pruned() {
    let (member, original) = history();
    let mut has_lacked_room = false;
    for steps in 0.. {
        let folder = copy_of(original.path());
        let fs = Interrupted::failing_once_after(steps);
        match prune_on(fs.clone(), &member, folder.path(), 40) {
            Ok(_) => {
                assert_starts_at(&member, folder.path(), 35);
                has_lacked_room |= fs.has_failed();
            }
            Err(error) => assert!(!error.to_string().contains("pinfold.tmp"), "{error}"),
        }
        if !fs.has_failed() {
            break;
        }
    }
    assert!(has_lacked_room);
}
