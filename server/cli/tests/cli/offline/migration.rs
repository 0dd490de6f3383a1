//! Tests of backup, restore, and conversion to and from ZooKeeper's format.
//!
//! `cargo x conformance migration` covers files written by a real ZooKeeper server.

mod random_trees;
mod zookeeper_files;

use std::fs;
use std::path::Path;

use pinfold_proto::records::ConnectRequest;
use pinfold_proto::{MultiOp, OpCode};
use pinfold_state::zookeeper::password;
use pinfold_testkit::RawClient;
use pinfold_testkit::wire::{handshake, set};
use serde_json::Value;

use super::{contents, files, flip_bit, pinfold, populated_directory, start};

/// Runs a command that must succeed and returns the first JSON object that it prints.
fn json_of(args: &[&str], sources: &[&Path]) -> Value {
    let result = pinfold(args, sources);
    assert_eq!(result.status, Some(0), "{args:?}: {}", result.err);
    result.lines().remove(0)
}

/// Runs a command that must fail and returns its standard error.
fn stderr_of(args: &[&str], sources: &[&Path]) -> String {
    let result = pinfold(args, sources);
    assert!(result.status.is_some_and(|status| status > 0), "{args:?}: {}", result.out);
    result.err
}

#[test]
fn state_round_trips_through_zookeeper_format() {
    let directory = populated_directory();
    let temp = tempfile::tempdir().unwrap();
    let zookeeper_dir = temp.path().join("there");
    let imported_dir = temp.path().join("back");
    let export = ["export", "--json", "--data-dir", directory.path().to_str().unwrap()];
    let exported = json_of(&[&export[..], &["--zookeeper"]].concat(), &[&zookeeper_dir]);
    assert!(exported["znodes"].as_u64().unwrap() >= 100, "{exported}");
    let repeated = stderr_of(&[&export[..], &["--zookeeper"]].concat(), &[&zookeeper_dir]);
    assert!(repeated.contains("is not empty"), "{repeated}");

    let import = ["import", "--json", "--zookeeper", zookeeper_dir.to_str().unwrap(), "--data-dir"];
    let imported = json_of(&import, &[&imported_dir]);
    for field in ["znodes", "sessions", "zxid", "digest"] {
        assert_eq!(imported[field], exported[field], "{field}");
    }
    let server = start(&imported_dir);
    let mut client = RawClient::connect(&server.address());
    assert_eq!(client.get("/n7", false).0.unwrap(), super::DATA.repeat(100));
    assert_eq!(client.get("/n7", false).1.czxid & 0xffff_ffff, 9);
    drop(client);
    server.stop().unwrap();
    let onto = stderr_of(&import, &[&imported_dir]);
    assert!(onto.contains("already contains server data"), "{onto}");
}

/// Starts a server on `directory`, and tries to resume a session with the password that ZooKeeper
/// derives from its ID.
fn accepts_derived_password(directory: &Path, session_id: i64) -> bool {
    let server = start(directory);
    let password = Some(password(session_id).to_vec().into());
    let request = ConnectRequest { session_id, password, ..handshake(10_000) };
    RawClient::open(&server.address(), &request).unwrap().session.is_granted()
}

#[test]
fn exported_sessions_do_not_get_a_derived_password() {
    let temp = tempfile::tempdir().unwrap();
    let [data, exported, imported, restored] =
        ["data", "exported", "imported", "restored"].map(|name| temp.path().join(name));
    let server = start(&data);
    let client = RawClient::connect(&server.address());
    let export = ["export", "--data-dir", data.to_str().unwrap(), "--zookeeper"];
    assert!(stderr_of(&export, &[&data]).contains("is a Pinfold data directory"));
    // The leftover of an interrupted export must not block the next one.
    fs::create_dir_all(exported.join("version-2")).unwrap();
    fs::write(exported.join("version-2/snapshot.tmp"), "ZKSN").unwrap();
    let running = pinfold(&export, &[&exported]);
    assert!(running.err.contains("its later writes are not exported"), "{running:?}");
    let import = ["import", "--json", "--zookeeper", exported.to_str().unwrap(), "--data-dir"];
    assert_eq!(json_of(&import, &[&imported])["sessions"], 1);
    assert!(!accepts_derived_password(&imported, client.id()));
    json_of(&["restore", "--json"], &[&files(&exported, "version-2")[0], &restored]);
    assert!(!accepts_derived_password(&restored, client.id()));
}

#[test]
fn import_rejects_invalid_zookeeper_data_and_creates_nothing() {
    let directory = populated_directory();
    let temp = tempfile::tempdir().unwrap();
    let zookeeper_dir = temp.path().join("there");
    let target = temp.path().join("target");
    let pinfold_dir = directory.path().to_str().unwrap();
    json_of(&["export", "--json", "--data-dir", pinfold_dir, "--zookeeper"], &[&zookeeper_dir]);
    let target = target.to_str().unwrap();
    let import = ["import", "--data-dir", target, "--zookeeper"];
    let snapshot = files(&zookeeper_dir, "version-2").remove(0);

    let held = fs::File::open(&snapshot).unwrap();
    let in_use = stderr_of(&import, &[&zookeeper_dir]);
    assert!(in_use.contains(&format!("process {}", std::process::id())), "{in_use}");
    drop(held);
    flip_bit(&snapshot, 500);
    let damaged = stderr_of(&import, &[&zookeeper_dir]);
    assert!(damaged.contains(snapshot.to_str().unwrap()), "{damaged}");
    assert!(damaged.contains("offset") && damaged.contains("nothing was changed"), "{damaged}");
    flip_bit(&snapshot, 500);
    let log = zookeeper_dir.join("version-2/log.ffffffff");
    fs::write(&log, "ZKLG").unwrap();
    fs::write(&log, "something else, which is long enough").unwrap();
    let foreign = stderr_of(&import, &[&zookeeper_dir]);
    assert!(foreign.contains("log.ffffffff: offset 0"), "{foreign}");
    let empty = stderr_of(&import, &[directory.path()]);
    assert!(empty.contains("no ZooKeeper snapshots or logs"), "{empty}");
    assert!(!Path::new(target).join("pinfold.id").exists());
    let serving = stderr_of(&["serve", "--listen", "127.0.0.1:0", "--data-dir"], &[&zookeeper_dir]);
    assert!(serving.contains("pinfold import --zookeeper"), "{serving}");
}

#[test]
fn backup_under_load_restores_a_consistent_state() {
    let temp = tempfile::tempdir().unwrap();
    let directory = temp.path().join("data");
    let backup = temp.path().join("backup");
    let server = start(&directory);
    let address = server.address();
    let mut client = RawClient::connect(&address);
    for path in ["/one", "/other"] {
        client.create(path, "0");
    }
    // Each multi sets both znodes to the same value. In a consistent state, the two values are
    // therefore equal. They must also be at least as new as the last acknowledged write.
    let mut count = 0;
    let mut write = |client: &mut RawClient| {
        count += 1;
        let ops =
            ["/one", "/other"].map(|path| MultiOp::SetData(set(path, &count.to_string(), -1)));
        client.multi(ops.to_vec());
        count
    };
    let mut points = Vec::new();
    for _ in 0..3 {
        for _ in 0..60 {
            write(&mut client);
        }
        let before = write(&mut client);
        let saved = std::thread::scope(|scope| {
            let saving = scope.spawn(|| json_of(&["backup", "--json"], &[&directory, &backup]));
            while !saving.is_finished() {
                write(&mut client);
            }
            saving.join().unwrap()
        });
        points.push((saved["last"].to_string(), before, write(&mut client)));
    }
    assert_eq!(client.code(OpCode::Sync, &"/"), pinfold_proto::ErrorCode::Ok);
    server.stop().unwrap();

    let saved = contents(&backup);
    let last_zxid = {
        let newest = json_of(&["snapshot", "dump", "--json", "--at", &points[2].0], &[&backup]);
        i64::from_str_radix(newest["zxid"].as_str().unwrap().trim_start_matches("0x"), 16).unwrap()
    };
    for (round, (record, min, max)) in points.iter().enumerate() {
        let restored = temp.path().join(format!("restored-{round}"));
        json_of(&["restore", "--json", "--at", record], &[&backup, &restored]);
        let server = start(&restored);
        let mut client = RawClient::connect(&server.address());
        let [one, other] = ["/one", "/other"].map(|path| client.get(path, false).0.unwrap());
        assert_eq!(one, other);
        let found: i32 = std::str::from_utf8(&one).unwrap().parse().unwrap();
        assert!((*min..=*max).contains(&found), "{found} is not in {min}..={max}");
        let stat = client.set("/one", "on");
        assert!(stat.mzxid > last_zxid, "clients reject a server whose zxid has gone backwards");
        drop(client);
        server.stop().unwrap();
    }
    assert_eq!(contents(&backup), saved, "restore must not modify the backup");
    let early =
        stderr_of(&["restore", "--before", "2001-01-01T00:00:00Z"], &[&backup, temp.path()]);
    assert!(early.contains("the log has no records before 20"), "{early}");
    let other = populated_directory();
    let mixed = stderr_of(&["backup"], &[other.path(), &backup]);
    assert!(mixed.contains("the backup of another data directory"), "{mixed}");
}

#[test]
fn export_names_the_setting_that_ttl_znodes_need() {
    let temp = tempfile::tempdir().unwrap();
    let data = temp.path().join("data");
    let exported = temp.path().join("exported");
    let builder = pinfold_server::Server::builder().property("extendedTypesEnabled", "true");
    let server = builder.unwrap().data_dir(&data).start().unwrap();
    let created = pinfold(&["create", "/lease", "--ttl", "24h", "--hosts", &server.address()], &[]);
    assert_eq!(created.status, Some(0), "{created:?}");
    let export = ["export", "--data-dir", data.to_str().unwrap(), "--zookeeper"];
    let warning = pinfold(&export, &[&exported]).err;
    assert!(warning.contains("/lease: ") && warning.contains("extendedTypesEnabled"), "{warning}");
}
