//! Tests for log recovery from segment files that are truncated or corrupted at any offset.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use pinfold_storage::{Error, Log, LogOptions, OsFileSystem, Record};
use proptest::prelude::*;
use tempfile::TempDir;

const CLUSTER: u64 = 0x5eed;

fn options() -> LogOptions {
    LogOptions { segment_bytes: 400, room_bytes: 200, must_reach: 0 }
}

fn open(dir: &Path) -> Result<Log, Error> {
    Log::open(Arc::new(OsFileSystem), dir, CLUSTER, options())
}

fn record(index: u64) -> Record {
    let data = Bytes::from(vec![index as u8; (index % 7) as usize * 5]);
    Record { index, term: index / 6 + 1, kind: 1, data }
}

fn read_all(log: &Log) -> Vec<Record> {
    log.read(log.first_index(), log.last_index() + 1, u64::MAX).unwrap()
}

fn expected(last: u64) -> Vec<Record> {
    (1..=last).map(record).collect()
}

/// Writes `last` records in synced batches of three. Returns the directory, and the path and
/// contents of each file.
fn write_log(last: u64) -> (TempDir, Vec<(PathBuf, Vec<u8>)>) {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path()).unwrap();
    for batch in expected(last).chunks(3) {
        log.append(batch).unwrap();
        log.sync().unwrap();
    }
    drop(log);
    let mut files: Vec<_> = fs::read_dir(dir.path())
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect();
    files.sort();
    (dir, files)
}

fn restore(files: &[(PathBuf, Vec<u8>)]) {
    for (path, bytes) in files {
        fs::write(path, bytes).unwrap();
    }
}

#[test]
fn reopened_log_keeps_its_records_and_accepts_appends() {
    let (dir, files) = write_log(20);
    assert!(files.len() > 2, "the log must span several segments");
    let mut log = open(dir.path()).unwrap();
    assert_eq!(read_all(&log), expected(20));
    log.append(&[record(21)]).unwrap();
    log.sync().unwrap();
    drop(log);
    let log = open(dir.path()).unwrap();
    assert_eq!(read_all(&log), expected(21));
    for index in 1..=21 {
        assert_eq!(log.term(index), Some(record(index).term));
    }
    assert_eq!((log.term(0), log.term(22)), (None, None));
}

#[test]
fn truncated_last_segment_recovers_a_prefix_and_accepts_appends() {
    let (dir, files) = write_log(20);
    let (path, bytes) = files.last().unwrap();
    let before = 20 - records_in_last_segment(&files);
    let mut seen = Vec::new();
    for length in 64..bytes.len() {
        fs::write(path, &bytes[..length]).unwrap();
        let mut log = open(dir.path()).unwrap();
        let last = log.last_index();
        assert!(last >= before && last <= 20);
        assert_eq!(read_all(&log), expected(last));
        log.append(&[record(last + 1)]).unwrap();
        log.sync().unwrap();
        drop(log);
        assert_eq!(read_all(&open(dir.path()).unwrap()), expected(last + 1));
        seen.push(last);
    }
    assert!(seen.is_sorted());
    assert_eq!(*seen.last().unwrap(), 20);
}

#[test]
fn truncated_earlier_segment_is_reported_as_corrupt() {
    let (dir, files) = write_log(20);
    let (path, bytes) = &files[0];
    let used = bytes.len();
    for length in 0..used {
        fs::write(path, &bytes[..length]).unwrap();
        let error = open(dir.path()).unwrap_err();
        assert!(matches!(error, Error::Corrupt { .. }), "{length}: {error}");
    }
}

#[test]
fn flipped_byte_is_reported_as_corrupt_unless_it_is_in_the_last_batch() {
    let (dir, files) = write_log(20);
    let first_of_last_batch = 19;
    for (path, bytes) in &files {
        for at in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[at] ^= 0x41;
            restore(&files);
            fs::write(path, &damaged).unwrap();
            match open(dir.path()) {
                Ok(log) => {
                    let last = log.last_index();
                    assert!(last + 1 >= first_of_last_batch, "{} {at}: {last}", path.display());
                    assert_eq!(read_all(&log), expected(last));
                }
                Err(Error::Corrupt { path: reported, offset, .. }) => {
                    assert!(files.iter().any(|(path, _)| *path == reported));
                    assert!(offset <= at as u64 || reported != *path, "{offset} is after {at}");
                    let on_disk = fs::read(path).unwrap();
                    assert_eq!(on_disk, damaged, "a corrupt file must not be modified");
                }
                Err(other) => panic!("{other}"),
            }
        }
    }
}

#[test]
fn log_that_ends_before_must_reach_is_corrupt_rather_than_torn() {
    let (dir, files) = write_log(20);
    let (path, bytes) = files.last().unwrap();
    let used = bytes.iter().rposition(|byte| *byte != 0).unwrap();
    let mut damaged = bytes.clone();
    damaged[used] ^= 1;
    fs::write(path, &damaged).unwrap();
    let options = LogOptions { must_reach: 20, ..options() };
    let error = Log::open(Arc::new(OsFileSystem), dir.path(), CLUSTER, options).unwrap_err();
    assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
    assert_eq!(fs::read(path).unwrap(), damaged);
    assert_eq!(open(dir.path()).unwrap().last_index(), 19);
}

#[test]
fn missing_or_foreign_segment_is_rejected() {
    let (dir, files) = write_log(20);
    fs::remove_file(&files[1].0).unwrap();
    let error = open(dir.path()).unwrap_err().to_string();
    assert!(error.contains("missing"), "{error}");
    restore(&files);
    let error = Log::open(Arc::new(OsFileSystem), dir.path(), CLUSTER + 1, options());
    assert!(error.unwrap_err().to_string().contains("another data directory"));
}

#[test]
fn partially_written_unsynced_batch_is_a_torn_write() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path()).unwrap();
    log.append(&expected(3)).unwrap();
    log.sync().unwrap();
    let path = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().path();
    let before = fs::read(&path).unwrap();
    log.append(&[record(4), record(5), record(6)]).unwrap();
    drop(log);
    let after = fs::read(&path).unwrap();
    let from = before.iter().rposition(|byte| *byte != 0).unwrap() + 1;
    for at in from..after.len() {
        // Simulate a torn write. The whole batch reached the disk, except for one byte.
        let mut torn = after.clone();
        torn[at] ^= 0xff;
        fs::write(&path, &torn).unwrap();
        let log = open(dir.path()).unwrap();
        assert!((3..=6).contains(&log.last_index()), "{at}");
        assert_eq!(read_all(&log), expected(log.last_index()));
    }
}

#[test]
fn purged_file_is_reused_without_resurrecting_old_records() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path()).unwrap();
    let mut names = BTreeSet::new();
    let mut files = BTreeSet::new();
    for index in 1..=90 {
        log.append(&[record(index)]).unwrap();
        log.sync().unwrap();
        if index % 10 == 0 {
            log.purge_before(index - 3).unwrap();
        }
        let crashed = TempDir::new().unwrap();
        for entry in fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
            fs::copy(entry.path(), crashed.path().join(entry.file_name())).unwrap();
            if entry.path().extension().is_some_and(|end| end == "log") {
                names.insert(entry.file_name());
                files.insert(entry.metadata().unwrap().ino());
            }
        }
        let mut reopened = open(crashed.path()).unwrap();
        assert_eq!((reopened.first_index(), reopened.last_index()), (log.first_index(), index));
        reopened.append(&[record(index + 1)]).unwrap();
        reopened.sync().unwrap();
        drop(reopened);
        let reopened = open(crashed.path()).unwrap();
        let kept: Vec<Record> = (log.first_index()..=index + 1).map(record).collect();
        assert_eq!(read_all(&reopened), kept);
    }
    assert!(files.len() < names.len(), "{} files for {} segments", files.len(), names.len());
}

#[test]
fn fake_record_headers_do_not_stall_recovery() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path()).unwrap();
    log.append(&[record(1)]).unwrap();
    drop(log);
    let path = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().path();
    let mut bytes = fs::read(&path).unwrap();
    bytes.truncate(200);
    // Each fake header looks plausible. Its length is half the file size, its durable offset is
    // past the last record, and its index is in range. Verifying the checksums of all these headers
    // would mean reading 16 TB.
    let mut fake_header = [0; 29];
    fake_header[..4].copy_from_slice(&(16_u32 << 20).to_le_bytes());
    fake_header[8..12].copy_from_slice(&200_u32.to_le_bytes());
    fake_header[13..21].copy_from_slice(&4_u64.to_le_bytes());
    bytes.extend(fake_header.iter().cycle().take(32 << 20));
    fs::write(&path, bytes).unwrap();
    assert_eq!(read_all(&open(dir.path()).unwrap()), [record(1)]);
}

#[test]
fn append_rejects_oversized_and_out_of_order_records() {
    let dir = TempDir::new().unwrap();
    let mut log = open(dir.path()).unwrap();
    let data = Bytes::from(vec![0; pinfold_storage::MAX_RECORD_DATA + 1]);
    let large = Record { index: 1, term: 1, kind: 1, data };
    assert!(matches!(log.append(&[large]), Err(Error::TooLarge { .. })));
    assert!(matches!(log.append(&[record(2)]), Err(Error::OutOfOrder { index: 2, last: 0 })));
    log.append(&expected(2)).unwrap();
    let larger_than_a_segment = Bytes::from(vec![3; 1000]);
    log.append(&[Record { data: larger_than_a_segment, ..record(3) }]).unwrap();
    log.append(&[record(4)]).unwrap();
    log.sync().unwrap();
    drop(log);
    let log = open(dir.path()).unwrap();
    assert_eq!(log.last_index(), 4);
    assert_eq!(log.read(3, 4, 1).unwrap()[0].data.len(), 1000);
    assert!(matches!(log.read(4, 6, 1), Err(Error::OutOfRange { index: 5, .. })));
}

fn records_in_last_segment(files: &[(PathBuf, Vec<u8>)]) -> u64 {
    let bytes = &files.last().unwrap().1;
    let mut first = [0; 8];
    first.copy_from_slice(&bytes[24..32]);
    20 - u64::from_le_bytes(first) + 1
}

#[derive(Clone, Debug)]
enum Step {
    Append(u64),
    Truncate(u64),
    Purge(u64),
    Reset(u64),
    Reopen,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        5 => (1..9u64).prop_map(Step::Append),
        2 => (0..12u64).prop_map(Step::Truncate),
        1 => (0..20u64).prop_map(Step::Purge),
        1 => (1..5u64).prop_map(Step::Reset),
        2 => Just(Step::Reopen),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None,
        ..ProptestConfig::default() })]
    #[test]
    fn log_behaves_like_a_vec_model(steps in prop::collection::vec(step(), 1..25)) {
        let dir = TempDir::new().unwrap();
        let mut log = open(dir.path()).unwrap();
        let mut model: Vec<Record> = Vec::new();
        let mut next = 1;
        for step in steps {
            match step {
                Step::Append(count) => {
                    let batch: Vec<_> = (next..next + count).map(record).collect();
                    log.append(&batch).unwrap();
                    log.sync().unwrap();
                    next += count;
                    model.extend(batch);
                }
                Step::Truncate(back) => {
                    let index = (next - 1).saturating_sub(back).max(log.first_index() - 1);
                    log.truncate_after(index).unwrap();
                    model.retain(|record| record.index <= index);
                    next = index + 1;
                }
                Step::Purge(index) => {
                    log.purge_before(index).unwrap();
                    prop_assert!(log.first_index() <= index.max(log.first_index()));
                    let first = log.first_index();
                    model.retain(|record| record.index >= first);
                }
                Step::Reset(gap) => {
                    next += gap;
                    log.reset(next).unwrap();
                    model.clear();
                }
                Step::Reopen => {
                    drop(log);
                    log = open(dir.path()).unwrap();
                }
            }
            prop_assert_eq!(log.last_index() + 1, next);
            prop_assert_eq!(&read_all(&log), &model);
            for record in &model {
                prop_assert_eq!(log.term(record.index), Some(record.term));
            }
        }
    }
}
