//! Tests for the data directory, registers and snapshots.

mod backup;
mod interrupted;
mod observed;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use interrupted::Interrupted;
use observed::Observed;
use pinfold_storage::{
    DataDir, Error, FileSystem, Identity, Inspection, LogOptions, OsFileSystem, Record, Rest,
    SnapshotId, SnapshotStore,
};
use tempfile::TempDir;

fn open(path: &Path) -> Result<DataDir, Error> {
    DataDir::open(Arc::new(OsFileSystem), path, 77)
}

#[test]
fn reopened_directory_keeps_its_identity() {
    let root = TempDir::new().unwrap();
    let path = root.path().join("a/b");
    let first = open(&path).unwrap();
    assert!(first.is_fresh());
    drop(first);
    let second = DataDir::open(Arc::new(OsFileSystem), &path, 99).unwrap();
    assert!(!second.is_fresh());
    assert_eq!(second.cluster(), 77);
}

#[test]
fn new_directory_syncs_all_created_ancestors() {
    let root = TempDir::new().unwrap();
    let synced = Arc::new(Mutex::new(Vec::<PathBuf>::new()));
    let recorder = synced.clone();
    let fs = Observed(Arc::new(move |path| recorder.lock().unwrap().push(path.to_owned())));
    let path = root.path().join("a/b/c");
    DataDir::open(Arc::new(fs), &path, 77).unwrap();
    let synced = synced.lock().unwrap();
    for parent in path.ancestors().take(4) {
        assert!(synced.iter().any(|dir| dir == parent), "{parent:?} is not in {synced:?}");
    }
}

fn record(index: u64, length: usize) -> Record {
    Record { index, term: 1, kind: 1, data: vec![7; length].into() }
}

#[test]
fn concurrent_append_is_not_reported_as_corruption() {
    let root = TempDir::new().unwrap();
    let options = LogOptions { segment_bytes: 4096, room_bytes: 4096, must_reach: 0 };
    let mut log = open(root.path()).unwrap().log(options).unwrap();
    // The test hook interrupts the read in the middle of the file. This record ends just before
    // that point.
    log.append(&[record(1, 1940)]).unwrap();
    log.sync().unwrap();
    let log = Mutex::new((log, 2..4));
    let fs = Observed(Arc::new(move |path| {
        if path.extension().is_none_or(|end| end != "log") {
            return;
        }
        let (log, rest) = &mut *log.lock().unwrap();
        for index in rest {
            log.append(&[record(index, 40)]).unwrap();
            log.sync().unwrap();
        }
    }));
    let contents =
        Inspection::open(Arc::new(fs), root.path()).unwrap().segment(1, true, None).unwrap();
    assert!(matches!(contents.rest, Rest::Nothing), "{:?}", contents.rest);
    assert_eq!(contents.records.len(), 1);
}

#[test]
fn preallocation_grows_with_the_log() {
    let root = TempDir::new().unwrap();
    let mut log = open(root.path()).unwrap().log(LogOptions::default()).unwrap();
    let mut sizes = vec![log.disk_bytes()];
    for index in 1..=150 {
        log.append(&[record(index, 64 << 10)]).unwrap();
        sizes.push(log.disk_bytes());
    }
    sizes.dedup();
    let kib: Vec<u64> = sizes.iter().map(|bytes| bytes >> 10).collect();
    // The preallocation step is a trade-off. Small steps keep startup fast, because startup reads
    // all preallocated space. Large steps keep syncs fast, because each step slows down a sync.
    assert_eq!(kib, [256, 512, 1024, 2048, 4096, 8192, 12288]);
}

#[test]
fn open_fails_while_the_directory_is_locked() {
    let root = TempDir::new().unwrap();
    let first = open(root.path()).unwrap();
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, Error::Locked { .. }));
    let text = error.to_string();
    assert!(text.contains(&format!("(process {})", std::process::id())), "{text}");
    drop(first);
    open(root.path()).unwrap();
}

#[test]
fn foreign_directory_is_rejected_and_not_modified() {
    let root = TempDir::new().unwrap();
    fs::write(root.path().join("thesis.txt"), "mine").unwrap();
    let zookeeper_dir = root.path().join("version-2");
    fs::create_dir(&zookeeper_dir).unwrap();
    fs::write(zookeeper_dir.join("log.1"), "theirs").unwrap();
    let text = open(root.path()).unwrap_err().to_string();
    assert!(text.contains("thesis.txt") && text.contains("ZooKeeper"), "{text}");
    assert!(text.contains(root.path().to_str().unwrap()));
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 2);
    fs::remove_file(root.path().join("thesis.txt")).unwrap();
    open(root.path()).unwrap_err();
    fs::remove_file(zookeeper_dir.join("log.1")).unwrap();
    for subdir in ["logs", "conf", "backup/old"] {
        fs::create_dir_all(root.path().join(subdir)).unwrap();
    }
    open(root.path()).unwrap();
}

fn claim(data: &Path, log: Option<&Path>) -> Result<DataDir, Error> {
    let identity = Identity { cluster: 77, note: "a note".to_owned() };
    DataDir::claim_with_log(Arc::new(OsFileSystem), data, log)?.open(|| identity)
}

/// Appends one record and returns the log's previous last index.
fn append_one(directory: &DataDir) -> u64 {
    let mut log = directory.log(LogOptions::default()).unwrap();
    let last = log.last_index();
    log.append(&[record(last + 1, 0)]).unwrap();
    log.sync().unwrap();
    last
}

#[test]
fn external_log_directory_is_tracked_across_moves() {
    let root = TempDir::new().unwrap();
    let [data, other, third] = ["data", "other", "third"].map(|name| root.path().join(name));
    let expect_rejection = |data: &Path, log: Option<&Path>| {
        let error = claim(data, log).unwrap_err();
        assert!(matches!(error, Error::LogPlace { .. }), "{error}");
        error.to_string()
    };
    assert_eq!(append_one(&claim(&data, Some(&other)).unwrap()), 0);
    assert!(other.join("log").is_dir() && !data.join("log").exists());
    let directory = claim(&data, Some(&other)).unwrap();
    assert_eq!((append_one(&directory), directory.note()), (1, "a note"));
    let error = claim(&root.path().join("data2"), Some(&other)).unwrap_err();
    assert!(matches!(error, Error::Locked { .. }), "{error}");
    drop(directory);
    assert!(
        expect_rejection(&root.path().join("data2"), Some(&other))
            .contains("another data directory")
    );
    let inspection = Inspection::open(Arc::new(OsFileSystem), &data).unwrap();
    assert_eq!(inspection.segments().unwrap(), [1]);
    // `dataLogDir` points elsewhere. Starting a new log there would lose the records in the
    // existing log.
    for log in [None, Some(third.as_path())] {
        assert!(expect_rejection(&data, log).contains(other.to_str().unwrap()));
    }
    // A moved log is accepted, but a missing log is an error.
    fs::create_dir(&third).unwrap();
    fs::rename(other.join("log"), third.join("log")).unwrap();
    assert_eq!(append_one(&claim(&data, Some(&third)).unwrap()), 2);
    fs::rename(&third, &other).unwrap();
    assert!(expect_rejection(&data, Some(&third)).contains("mount"));
    // Move the log back into the data directory.
    fs::rename(other.join("log"), data.join("log")).unwrap();
    assert_eq!(append_one(&claim(&data, None).unwrap()), 3);
}

#[test]
fn internal_log_stays_in_use_until_it_is_moved() {
    let root = TempDir::new().unwrap();
    let [data, other] = ["data", "other"].map(|name| root.path().join(name));
    for (last, log) in [None, Some(&other), Some(&data), Some(&data.join("log"))].iter().enumerate()
    {
        let directory = claim(&data, log.map(PathBuf::as_path)).unwrap();
        assert_eq!(append_one(&directory), last as u64);
    }
    fs::create_dir(&other).unwrap();
    fs::rename(data.join("log"), other.join("log")).unwrap();
    assert!(claim(&data, None).unwrap_err().to_string().contains("mount"));
    assert_eq!(append_one(&claim(&data, Some(&other)).unwrap()), 4);
}

#[test]
fn log_of_another_cluster_is_not_taken_for_a_moved_log() {
    let root = TempDir::new().unwrap();
    let [old, restored, logs] = ["old", "restored", "logs"].map(|name| root.path().join(name));
    append_one(&claim(&old, Some(&logs)).unwrap());
    drop(DataDir::open(Arc::new(OsFileSystem), &restored, 78).unwrap());
    assert_eq!(append_one(&claim(&restored, Some(&logs)).unwrap()), 0);
    assert_eq!(append_one(&claim(&old, Some(&logs)).unwrap()), 1);
}

#[test]
fn nested_log_directory_moves_with_the_data_directory() {
    let root = TempDir::new().unwrap();
    let [data, copy] = ["data", "copy"].map(|name| root.path().join(name));
    append_one(&claim(&data, Some(&data.join("logs"))).unwrap());
    assert!(data.join("logs/log").is_dir());
    fs::rename(&data, &copy).unwrap();
    assert_eq!(append_one(&claim(&copy, None).unwrap()), 1);
    assert!(!data.exists());
}

#[test]
fn opening_a_regular_file_reports_its_path() {
    let root = TempDir::new().unwrap();
    let path = root.path().join("file");
    fs::write(&path, "").unwrap();
    let error = open(&path).unwrap_err();
    assert!(matches!(error, Error::Unwritable { .. }), "{error}");
    assert!(error.to_string().contains(path.to_str().unwrap()));
}

#[test]
fn unsupported_format_or_corrupt_identity_is_rejected() {
    let root = TempDir::new().unwrap();
    drop(open(root.path()).unwrap());
    let identity = root.path().join("pinfold.id");
    let text = fs::read_to_string(&identity).unwrap();
    fs::write(&identity, text.replace("format 1", "format 3")).unwrap();
    let error = open(root.path()).unwrap_err();
    assert!(matches!(error, Error::Format { found: 3, supported: 2, .. }), "{error}");
    fs::write(&identity, text.replace("cluster 0", "cluster 1")).unwrap();
    assert!(matches!(open(root.path()).unwrap_err(), Error::Corrupt { .. }));
}

#[test]
fn interrupted_initialization_is_repeated() {
    let root = TempDir::new().unwrap();
    fs::create_dir(root.path().join("log")).unwrap();
    fs::write(root.path().join("pinfold.tmp"), "half").unwrap();
    fs::write(root.path().join("pinfold.lock"), "").unwrap();
    assert!(open(root.path()).unwrap().is_fresh());
}

#[test]
fn register_replaces_its_value_and_detects_corruption() {
    let root = TempDir::new().unwrap();
    let dir = open(root.path()).unwrap();
    let mut register = dir.register("value");
    assert_eq!(register.read().unwrap(), None);
    register.write(b"one").unwrap();
    register.write(b"three").unwrap();
    assert_eq!(register.read().unwrap().unwrap(), "three");
    let path = root.path().join("value");
    let bytes = fs::read(&path).unwrap();
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 4;
        fs::write(&path, damaged).unwrap();
        assert!(matches!(register.read(), Err(Error::Corrupt { .. })), "{at}");
        fs::write(&path, &bytes[..at]).unwrap();
        assert!(matches!(register.read(), Err(Error::Corrupt { .. })), "{at}");
    }
}

#[test]
fn register_rejects_a_value_that_it_could_not_read_back() {
    let root = TempDir::new().unwrap();
    let mut register = open(root.path()).unwrap().register("value");
    let largest = vec![7; (1 << 20) - 16];
    register.write(&largest).unwrap();
    let error = register.write(&[&largest[..], b"x"].concat()).unwrap_err();
    assert!(matches!(error, Error::TooLarge { .. }), "{error}");
    assert_eq!(register.read().unwrap().unwrap(), largest);
}

#[test]
fn purged_segment_with_a_hard_linked_copy_is_not_reused() {
    let root = TempDir::new().unwrap();
    let options = LogOptions { segment_bytes: 256, room_bytes: 256, must_reach: 0 };
    let mut log = open(root.path()).unwrap().log(options).unwrap();
    log.append(&[record(1, 150), record(2, 150)]).unwrap();
    let copy = root.path().join("copy");
    fs::hard_link(root.path().join("log/0000000000000001.log"), &copy).unwrap();
    let before = fs::read(&copy).unwrap();
    log.purge_before(2).unwrap();
    log.append(&[record(3, 150)]).unwrap();
    assert_eq!(fs::read(&copy).unwrap(), before);
}

#[test]
fn sync_reports_a_failed_reset() {
    let root = TempDir::new().unwrap();
    let mut log = open(root.path()).unwrap().log(LogOptions::default()).unwrap();
    // A directory in the place of the next segment's temporary file makes the reset fail.
    fs::create_dir(root.path().join("log/0000000000000002.tmp")).unwrap();
    log.reset(10).unwrap_err();
    log.begin_sync();
    assert!(matches!(log.sync(), Err(Error::Poisoned { .. })));
}

#[test]
fn restore_interrupted_at_any_step_never_leaves_an_empty_server() {
    let restore = |fs: Arc<dyn FileSystem>, path: &Path| {
        let claim = DataDir::claim_to_restore(fs, path, None)?;
        let fill = |directory: &DataDir| directory.register("consensus").write(b"restored");
        Ok::<_, Error>(claim.make(Identity::default(), fill).map(drop))
    };
    for steps in 0.. {
        let root = TempDir::new().unwrap();
        // An interrupted claim has not started the restore.
        let Ok(filled) = restore(Interrupted::killed_after(steps), root.path()) else { continue };
        if let Err(error) = open(root.path()) {
            assert!(error.to_string().contains("unfinished restore"), "step {steps}: {error}");
            restore(Arc::new(OsFileSystem), root.path()).unwrap().unwrap();
        }
        let value = open(root.path()).unwrap().register("consensus").read().unwrap();
        assert_eq!(value.unwrap(), "restored", "step {steps}");
        if filled.is_ok() {
            break;
        }
    }
}

fn snapshot(store: &SnapshotStore, index: u64, blocks: &[&[u8]]) -> SnapshotId {
    let id = SnapshotId { index, term: 1 };
    let mut writer = store.create(id, b"note").unwrap();
    for block in blocks {
        writer.write_block(block).unwrap();
    }
    writer.finish().unwrap()
}

#[test]
fn snapshots_round_trip_and_purge_keeps_the_newest() {
    let root = TempDir::new().unwrap();
    let store = open(root.path()).unwrap().snapshots().unwrap();
    assert!(store.latest_valid().unwrap().0.is_none());
    for index in 1..=5 {
        snapshot(&store, index, &[b"first", b"", &[index as u8; 3000]]);
    }
    let kept: Vec<_> = store.purge(3).unwrap().iter().map(|id| id.index).collect();
    assert_eq!(kept, [3, 4, 5]);
    let reader = store.latest_valid().unwrap().0.unwrap();
    assert_eq!((reader.id().index, reader.note().clone()), (5, Bytes::from_static(b"note")));
    let blocks: Vec<_> = reader.map(Result::unwrap).collect();
    assert_eq!(blocks, [&b"first"[..], b"", &[5; 3000]]);
}

#[test]
fn snapshot_corrupted_at_any_offset_is_skipped() {
    let root = TempDir::new().unwrap();
    let store = open(root.path()).unwrap().snapshots().unwrap();
    snapshot(&store, 1, &[b"old"]);
    snapshot(&store, 2, &[b"new", b"more"]);
    let path = root.path().join("snapshots/0000000000000002-0000000000000001.snapshot");
    let bytes = fs::read(&path).unwrap();
    let latest = || {
        let (reader, errors) = store.latest_valid().unwrap();
        (reader.unwrap().id().index, errors.len())
    };
    assert_eq!(latest(), (2, 0));
    for at in 0..bytes.len() {
        let mut damaged = bytes.clone();
        damaged[at] ^= 0x20;
        fs::write(&path, damaged).unwrap();
        assert_eq!(latest(), (1, 1), "byte {at}");
        fs::write(&path, &bytes[..at]).unwrap();
        assert_eq!(latest(), (1, 1), "truncated at {at}");
    }
}

#[test]
fn unfinished_snapshot_is_not_listed_and_is_deleted() {
    let root = TempDir::new().unwrap();
    let dir = open(root.path()).unwrap();
    let store = dir.snapshots().unwrap();
    let path = root.path().join("snapshots");
    let files = || fs::read_dir(&path).unwrap().count();
    let id = SnapshotId { index: 9, term: 1 };
    let begin = || {
        let mut writer = store.create(id, b"").unwrap();
        writer.write_block(&[1; 100]).unwrap();
        writer
    };
    drop(begin());
    assert_eq!(files(), 0);
    // Simulate a crash by leaking the writer.
    std::mem::forget(begin());
    assert_eq!((store.list().unwrap(), files()), (Vec::new(), 1));
    dir.snapshots().unwrap();
    assert_eq!(files(), 0);
    // Dropping a writer must not affect another writer with the same snapshot ID.
    let abandoned = begin();
    let finished = begin();
    drop(abandoned);
    finished.finish().unwrap();
    assert_eq!((store.list().unwrap(), files()), (vec![id], 1));
    store.open_checked(id).unwrap();
}

#[test]
fn only_the_blocks_after_the_first_32_mib_are_compressed() {
    let root = TempDir::new().unwrap();
    let store = open(root.path()).unwrap().snapshots().unwrap();
    let leading = vec![1; 32 << 20];
    let repetitive = vec![2; 1 << 20];
    let write_and_verify = |index, blocks: &[&[u8]]| {
        let reader = store.open_checked(snapshot(&store, index, blocks)).unwrap();
        let path = reader.path().to_owned();
        assert!(reader.map(Result::unwrap).eq(blocks.iter().copied()));
        (fs::read(&path).unwrap(), path)
    };
    let (bytes, _) = write_and_verify(1, &[&repetitive, &leading, b"incompressible"]);
    assert!(bytes.starts_with(b"PINFSNP1"));

    let (mut bytes, path) = write_and_verify(2, &[&leading, &repetitive, b"", b"x", &repetitive]);
    assert!(bytes.starts_with(b"PINFSNP2"));
    assert!(bytes.len() < leading.len() + repetitive.len() / 4, "{} bytes", bytes.len());

    // The checksum also covers the bit that marks a block as compressed.
    let second_block = 40 + b"note".len() + 8 + leading.len();
    assert_eq!(std::mem::take(&mut bytes[second_block + 3]), 0x80);
    fs::write(path, bytes).unwrap();
    let (reader, errors) = store.latest_valid().unwrap();
    assert_eq!(reader.unwrap().id().index, 1);
    assert!(errors[0].to_string().contains("the checksum of block 1 does not match"), "{errors:?}");
}
