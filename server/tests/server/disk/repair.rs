//! Tests of servers whose files are damaged or missing, at startup and while they run.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use pinfold_replication::{EntryKind, LogEntry, LogStore, Membership, SnapshotMeta};
use pinfold_server::Server;
use pinfold_server::log_store::{DiskLog, REGISTER, decode_register, write_snapshot};
use pinfold_storage::{DataDir, Inspection, LogOptions, OsFileSystem, SnapshotId};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::{RawClient, ask, wait_until};

const ALL_WORDS: &str = "4lw.commands.whitelist=*\n";
pub(super) const SEGMENT: &str = "log/0000000000000001.log";

pub(super) fn flip(path: &Path, offset: u64) {
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, offset).unwrap();
    file.write_all_at(&[byte[0] ^ 2], offset).unwrap();
}

pub(super) fn truncate(path: &Path, size: u64) {
    fs::File::options().write(true).open(path).unwrap().set_len(size).unwrap();
}

/// Returns the contents of all files under `dir`, except for the lock file.
pub(super) fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: PathBuf| {
        if path.is_dir() {
            contents(&path)
        } else {
            [(path.clone(), fs::read(path).unwrap())].into()
        }
    };
    paths.filter(|path| !path.ends_with("pinfold.lock")).flat_map(read).collect()
}

pub(super) fn repairs(address: &str) -> u64 {
    let metrics = ask(address, "mntr");
    let count = metrics.lines().find_map(|line| line.strip_prefix("zk_repair_count\t"));
    count.map_or(0, |count| count.parse().unwrap())
}

pub(super) fn is_serving(address: &str) -> bool {
    ask(address, "srvr").contains("Mode")
}

fn votes(dir: &Path) -> bool {
    let register = Inspection::open(Arc::new(OsFileSystem), dir).unwrap().register(REGISTER);
    !decode_register(&register.unwrap().unwrap()).unwrap().abstains
}

/// Starts three voters with one znode, and returns them with the indexes of the leader and of the
/// two followers.
pub(super) fn ensemble(settings: &str) -> (Ensemble, [usize; 3]) {
    let ensemble = Ensemble::with(3, &format!("{ALL_WORDS}{settings}"));
    let leader = ensemble.leader();
    ensemble.connect(leader).create("/kept", &"v".repeat(1000));
    for index in 0..3 {
        assert_eq!(ensemble.connect(index).stat("/kept").data_length, 1000);
        wait_until("the server votes", || votes(ensemble.folders[index].path()));
    }
    (ensemble, [0, 1, 2].map(|offset| (leader + offset) % 3))
}

pub(super) fn standalone(dir: &Path, properties: &[(&str, &str)]) -> Server {
    let builder = Server::builder().data_dir(dir);
    let set = |builder: pinfold_server::Builder, (name, value): &(&str, &str)| {
        builder.property(name, value).unwrap()
    };
    properties.iter().fold(builder, set).start().unwrap()
}

#[test]
fn member_repairs_each_kind_of_file_at_startup() {
    let damages: [fn(&Path); 8] = [
        |dir| truncate(&dir.join(SEGMENT), 700),
        |dir| fs::remove_dir_all(dir.join("log")).unwrap(),
        |dir| flip(&dir.join("consensus"), 20),
        |dir| fs::remove_file(dir.join("consensus")).unwrap(),
        |dir| truncate(&dir.join("pinfold.id"), 0),
        |dir| flip(&dir.join("pinfold.id"), "Pinfold data directory\nformat ".len() as u64),
        |dir| fs::remove_file(dir.join("pinfold.id")).unwrap(),
        // A crash has interrupted a repair.
        |dir| {
            for name in ["pinfold.id", SEGMENT] {
                fs::remove_file(dir.join(name)).unwrap();
            }
        },
    ];
    let (mut ensemble, [_, follower, _]) = ensemble("");
    let dir = ensemble.folders[follower].path().to_owned();
    for (number, damage) in (1..).zip(damages) {
        ensemble.stop(follower);
        damage(&dir);
        let log = fs::read(dir.join(SEGMENT)).ok();
        ensemble.start(follower);
        assert_eq!(ensemble.connect(follower).stat("/kept").data_length, 1000, "{number}");
        wait_until("the server votes again", || votes(&dir));
        assert_eq!(repairs(&ensemble.address(follower)), 1, "{number}");
        assert!(fs::read(dir.join(format!("damaged-{number}/{SEGMENT}"))).ok() == log, "{number}");
    }
    let kept = (1..=8).filter(|number| dir.join(format!("damaged-{number}")).exists());
    assert_eq!(kept.collect::<Vec<_>>(), [4, 5, 6, 7, 8]);
}

#[test]
fn damaged_member_keeps_its_files_until_the_others_have_a_leader() {
    let (mut ensemble, [leader, damaged, behind]) = ensemble("");
    let dir = ensemble.folders[damaged].path().to_owned();
    let address = ensemble.address(damaged);
    ensemble.stop(behind);
    ensemble.connect(leader).create("/late", "");
    ensemble.stop(damaged);
    truncate(&dir.join(SEGMENT), 700);
    let before = contents(&dir);
    // The leader is still in office, but no majority can confirm it.
    let starting = ensemble.begin(damaged);
    wait_until("the leader steps down", || {
        !ask(&ensemble.address(leader), "srvr").contains("Mode")
    });
    assert!(!starting.is_finished() && contents(&dir) == before);
    assert_eq!(ask(&address, "ruok"), "imok");

    ensemble.start(behind);
    ensemble.servers[damaged] = Some(starting.join().unwrap());
    assert_eq!(ensemble.connect(damaged).stat("/late").version, 0);
}

#[test]
fn repair_can_be_turned_off() {
    let (mut ensemble, [_, follower, _]) = ensemble("pinfold.autoRepair=false\n");
    let dir = ensemble.folders[follower].path().to_owned();
    truncate(&dir.join("consensus"), 20);
    let server = ensemble.servers[follower].take().unwrap();
    tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(server.failed());
    let stopped = server.stop().unwrap_err();
    truncate(&dir.join("consensus"), 20);
    let before = contents(&dir);
    let refused = Server::builder().config(ensemble.config(follower)).start().unwrap_err();
    for text in [stopped.to_string(), refused.to_string()] {
        assert!(text.contains("consensus is damaged") && text.contains("A damaged file"), "{text}");
    }
    assert!(contents(&dir) == before);
}

#[test]
fn running_server_rewrites_deleted_files_from_memory() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("myid"), "1\n").unwrap();
    let mut server = standalone(dir.path(), &[]);
    let mut client = RawClient::connect(&server.address());
    client.create("/before", "");
    // The directories are moved, because the server may refill them during a deletion.
    let trash = tempfile::tempdir().unwrap();
    for name in ["snapshots", "log", "consensus", "pinfold.id", "pinfold.synced"] {
        fs::rename(dir.path().join(name), trash.path().join(name)).unwrap();
    }
    client.create("/during", "");
    wait_until("all files are back", || repairs(&server.address()) >= 5);
    for name in ["myid", "pinfold.lock"] {
        let count = repairs(&server.address());
        fs::remove_file(dir.path().join(name)).unwrap();
        wait_until(name, || repairs(&server.address()) > count && dir.path().join(name).exists());
    }
    assert_eq!(fs::read_to_string(dir.path().join("myid")).unwrap(), "1\n");
    for damaged in [&b""[..], b"\0\0\0\0", b"\xff\n"] {
        let path = dir.path().join("myid");
        let temporary = dir.path().join("myid.new");
        fs::write(&temporary, damaged).and_then(|()| fs::rename(&temporary, &path)).unwrap();
        wait_until("myid is rewritten", || fs::read(&path).is_ok_and(|id| id == b"1\n"));
    }
    assert!(Server::builder().data_dir(dir.path()).start().is_err(), "the lock is held again");
    // The first client sends no pings, and the repairs can outlast its session.
    RawClient::connect(&server.address()).create("/after", "");
    server.crash();
    server.restart().unwrap();
    let mut client = RawClient::connect(&server.address());
    for path in ["/before", "/during", "/after"] {
        client.stat(path);
    }
}

#[test]
fn server_keeps_the_last_copy_in_memory_until_the_disk_has_room() {
    let [dir, control] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let faults = control.path().join("faults");
    let mut server = standalone(dir.path(), &[("pinfold.diskFaults", faults.to_str().unwrap())]);
    RawClient::connect(&server.address()).create("/kept", "");
    fs::write(&faults, "full").unwrap();
    truncate(&dir.path().join(SEGMENT), 70);
    wait_until("the server rejects clients", || !is_serving(&server.address()));
    assert_eq!(ask(&server.address(), "ruok"), "imok");

    fs::remove_file(&faults).unwrap();
    wait_until("the server serves again", || is_serving(&server.address()));
    RawClient::connect(&server.address()).create("/after", "");
    server.crash();
    server.restart().unwrap();
    let mut client = RawClient::connect(&server.address());
    for path in ["/kept", "/after"] {
        client.stat(path);
    }
}

#[test]
fn repair_at_startup_tries_again_on_a_full_disk() {
    let (mut ensemble, [_, follower, _]) = ensemble("");
    let dir = ensemble.folders[follower].path().to_owned();
    let control = tempfile::tempdir().unwrap();
    let faults = control.path().join("faults");
    ensemble.stop(follower);
    ensemble.texts[follower].push_str(&format!("pinfold.diskFaults={}\n", faults.display()));
    truncate(&dir.join(SEGMENT), 700);
    fs::write(&faults, "full").unwrap();
    let starting = ensemble.begin(follower);
    // The repair gives up the files of an earlier one before it fails.
    let earlier = dir.join("snapshots/damaged-0");
    wait_until("the repair has begun", || dir.join("damaged-1").exists());
    for _ in 0..2 {
        fs::create_dir_all(&earlier).and_then(|()| fs::write(earlier.join("myid"), "")).unwrap();
        wait_until("the repair tries again", || !earlier.join("myid").exists());
    }
    fs::remove_file(&faults).unwrap();
    ensemble.servers[follower] = Some(starting.join().unwrap());
    ensemble.connect(follower).stat("/kept");
}

#[test]
fn leader_with_a_damaged_record_brings_a_follower_up_to_date() {
    let (mut ensemble, [leader, behind, _]) = ensemble("");
    ensemble.stop(behind);
    let mut client = ensemble.connect(leader);
    // Write more than the leader caches for its followers.
    for _ in 0..12 {
        client.set("/kept", &"w".repeat(1_000_000));
    }
    let dir = ensemble.folders[leader].path().to_owned();
    flip(&dir.join(SEGMENT), 500_000);
    ensemble.start(behind);
    wait_until("the follower serves", || ask(&ensemble.address(behind), "srvr").contains("Mode"));
    assert_eq!(ensemble.connect(behind).stat("/kept").version, 12);
    assert_eq!(repairs(&ensemble.address(leader)), 1);
    assert!(dir.join("damaged-1").join(SEGMENT).exists());
}

#[test]
fn startup_purges_surplus_snapshots_and_replaces_a_damaged_one() {
    let dir = tempfile::tempdir().unwrap();
    let snapshots = || Inspection::open(Arc::new(OsFileSystem), dir.path()).unwrap();
    let listed = || snapshots().snapshots().unwrap();
    let server = standalone(dir.path(), &[("snapCount", "10"), ("autopurge.purgeInterval", "0")]);
    let mut client = RawClient::connect(&server.address());
    while listed().len() < 6 {
        client.set("/", "v");
    }
    server.stop().unwrap();
    let before = listed();
    standalone(dir.path(), &[]).stop().unwrap();
    assert_eq!(listed(), before[before.len() - 3..]);

    let newest = before[before.len() - 1];
    flip(&snapshots().snapshot_path(newest), 100);
    let _server = standalone(dir.path(), &[]);
    wait_until("a new snapshot exists", || listed().last() > Some(&newest));
    assert!(!listed().contains(&newest));
    assert_eq!(contents(&dir.path().join("damaged-1")).len(), 1);
}

#[test]
fn log_that_ends_before_the_mark_is_damaged_even_if_a_snapshot_covers_the_mark() {
    let dir = tempfile::tempdir().unwrap();
    let directory = DataDir::open(Arc::new(OsFileSystem), dir.path(), 1).unwrap();
    let membership = Membership::single(1);
    let mut opened = DiskLog::open(&directory, &membership, LogOptions::default()).unwrap();
    for index in 1..=4 {
        let entry = LogEntry { index, term: 0, kind: EntryKind::Normal, data: "v".into() };
        opened.log.append(&[entry]).unwrap();
        opened.log.sync().unwrap();
        if index == 2 {
            // The mark stays here, as it does until its next update.
            opened.log.close().unwrap();
        }
    }
    let meta = SnapshotMeta { index: 3, term: 0, membership: membership.clone() };
    write_snapshot(&opened.snapshots, &meta, []).unwrap();
    drop((opened, directory));
    truncate(&dir.path().join(SEGMENT), 100);

    let directory = DataDir::open(Arc::new(OsFileSystem), dir.path(), 1).unwrap();
    let error = DiskLog::open(&directory, &membership, LogOptions::default()).unwrap_err();
    assert!(error.to_string().contains("ends at record 1, but record 2 was durable"), "{error}");
}

#[test]
fn snapshot_and_its_log_are_kept_while_it_is_pinned() {
    let dir = tempfile::tempdir().unwrap();
    let directory = DataDir::open(Arc::new(OsFileSystem), dir.path(), 1).unwrap();
    let membership = Membership::single(1);
    let mut opened = DiskLog::open(&directory, &membership, LogOptions::default()).unwrap();
    let sent = SnapshotId { index: 2, term: 1 };
    let pin = opened.snapshots.pin(sent);
    let mut snapshot_at = |index| {
        let entry = LogEntry { index, term: 1, kind: EntryKind::Normal, data: "v".into() };
        opened.log.append(&[entry]).unwrap();
        let meta = SnapshotMeta { index, term: 1, membership: membership.clone() };
        write_snapshot(&opened.snapshots, &meta, []).unwrap();
        opened.log.snapshot_taken(&meta).unwrap();
        (opened.snapshots.list().unwrap()[0].index, opened.log.first_index())
    };
    assert_eq!((1..=8).map(&mut snapshot_at).collect::<Vec<_>>()[7], (2, 3));
    drop(pin);
    assert_eq!(snapshot_at(9), (7, 8));
}
