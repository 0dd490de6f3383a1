//! Tests of `import --zookeeper` on files that ZooKeeper only leaves behind with rare timing.

use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};

use pinfold_proto::records::{GetAclRequest, GetAclResponse};
use pinfold_proto::{Acl, OpCode, jute};
use pinfold_testkit::RawClient;
use serde::Serialize;
use serde_json::Value;
use tempfile::TempDir;

use super::{accepts_derived_password, json_of, pinfold, start, stderr_of};

const SESSION: i64 = 0x0100_0000_0000_0001;
const OPEN_ACL: i64 = -1;
/// An ACL number that is missing from the table of every snapshot.
const LATER_ACL: i64 = 7;
const DIGEST_VERSION: i32 = 2;

pub(super) fn encode(value: &impl Serialize) -> Vec<u8> {
    let mut out = bytes::BytesMut::new();
    jute::write(&mut out, value);
    out.to_vec()
}

fn adler32(bytes: &[u8]) -> i64 {
    let step = |(a, b): (i64, i64), byte: &u8| {
        let a = (a + i64::from(*byte)) % 65_521;
        (a, (b + a) % 65_521)
    };
    let (a, b) = bytes.iter().fold((1, 0), step);
    b << 16 | a
}

/// Appends the sections that follow the znodes of a snapshot, with a wrong digest.
pub(super) fn finish_snapshot(mut bytes: Vec<u8>, zxid: i64) -> Vec<u8> {
    for section in [encode(&"/"), encode(&(zxid, DIGEST_VERSION, 1_i64)), encode(&zxid)] {
        bytes.extend(section);
        bytes.extend(encode(&(adler32(&bytes), "/")));
    }
    bytes
}

/// The directories of a ZooKeeper server whose `dataLogDir` is separate.
struct ZooKeeperFiles(TempDir);

impl ZooKeeperFiles {
    fn new() -> ZooKeeperFiles {
        let files = ZooKeeperFiles(tempfile::tempdir().unwrap());
        for name in ["data", "logs"] {
            fs::create_dir_all(files.path(name).join("version-2")).unwrap();
        }
        files
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Writes a snapshot with one session and a wrong digest. Each znode is given by its path, ACL
    /// number and czxid. The root's counter is at its maximum.
    fn snapshot(&self, zxid: i64, znodes: &[(&str, i64, i64)]) -> PathBuf {
        let mut bytes = b"ZKSN".to_vec();
        bytes.extend(encode(&(2, -1_i64, vec![(SESSION, 30_000)], 0)));
        for (path, acl, czxid) in [("", OPEN_ACL, 0)].iter().chain(znodes) {
            let counter = if path.is_empty() { i32::MAX } else { 0 };
            let stat = (czxid, czxid, 0_i64, 0_i64, 0, counter, 0, 0_i64, czxid);
            bytes.extend(encode(&(path, "", acl, stat)));
        }
        let file = self.path("data").join(format!("version-2/snapshot.{zxid:x}"));
        fs::write(&file, finish_snapshot(bytes, zxid)).unwrap();
        file
    }

    /// Writes a log that starts at `first` and creates each path with a read-only ACL.
    fn log(&self, first: i64, paths: &[&str]) {
        let create = |path| (OpCode::Create, encode(&(path, "", Acl::read_unsafe(), false, -1)));
        self.log_of(first, paths.iter().map(create));
    }

    /// Writes a log that starts at `first`, from the types and bodies of its transactions.
    fn log_of(&self, first: i64, transactions: impl IntoIterator<Item = (OpCode, Vec<u8>)>) {
        let mut bytes = b"ZKLG".to_vec();
        bytes.extend(encode(&(2, 0_i64)));
        for (zxid, (kind, body)) in (first..).zip(transactions) {
            let record = [encode(&(SESSION, 0, zxid, 0_i64, kind.code())), body].concat();
            bytes.extend(encode(&(adler32(&record), record.len() as i32)));
            bytes.extend(record);
            bytes.push(b'B');
        }
        fs::write(self.path("logs").join(format!("version-2/log.{first:x}")), bytes).unwrap();
    }

    /// Runs `pinfold import` through `run`, with `flags` and the target directory `target`.
    fn import<T>(&self, run: fn(&[&str], &[&Path]) -> T, flags: &[&str], target: &str) -> T {
        let [data, logs] = ["data", "logs"].map(|name| self.path(name).display().to_string());
        let mut args = vec!["import", "--json", "--zookeeper", &data];
        for flag in flags {
            args.push(flag);
            if *flag == "--log-dir" {
                args.push(&*logs);
            }
        }
        args.push("--data-dir");
        run(&args, &[&self.path(target)])
    }

    /// Runs an import that must fail without creating its target, and returns the error.
    fn rejected(&self, flags: &[&str]) -> String {
        let error = self.import(stderr_of, flags, "rejected");
        assert!(!self.path("rejected").exists());
        error
    }
}

#[test]
fn acl_that_a_snapshot_lacks_comes_from_the_log() {
    let files = ZooKeeperFiles::new();
    let snapshot = files.snapshot(5, &[("/new", LATER_ACL, 7)]);
    let alone = stderr_of(&["restore"], &[&snapshot, &files.path("restored")]);
    assert!(alone.contains("lacks the ACL of \"/new\""), "{alone}");
    files.log(6, &["/other"]);
    let short = files.rejected(&["--log-dir"]);
    assert!(short.contains("the logs end at 0x6, but a snapshot has seen 0x7"), "{short}");

    files.log(6, &["/other", "/new"]);
    assert_eq!(files.import(json_of, &["--log-dir"], "imported")["zxid"], "0x7");
    let server = start(&files.path("imported"));
    let request = GetAclRequest { path: "/new".into() };
    let found: GetAclResponse = RawClient::connect(&server.address()).ask(OpCode::GetAcl, &request);
    assert_eq!(found.acl, Acl::read_unsafe());
}

#[test]
fn snapshot_without_logs_is_only_imported_on_request() {
    let files = ZooKeeperFiles::new();
    let snapshot = files.snapshot(5, &[("/old", OPEN_ACL, 3)]);
    for flags in [&[][..], &["--log-dir"]] {
        let error = files.rejected(flags);
        assert!(error.contains("--log-dir") && error.contains("--allow-missing-logs"), "{error}");
    }
    // The digest in a snapshot does not have to match.
    let imported = files.import(json_of, &["--allow-missing-logs"], "imported");
    assert_eq!((&imported["zxid"], &imported["digest"]), (&"0x5".into(), &Value::Null));
    json_of(&["restore", "--json"], &[&snapshot, &files.path("restored")]);
}

#[test]
fn logs_must_continue_a_snapshot_or_start_at_the_first_write() {
    let files = ZooKeeperFiles::new();
    files.log(0x3_0000_0500, &["/late"]);
    let error = files.rejected(&["--log-dir"]);
    assert!(error.contains("no snapshot, and the logs only start at 0x300000500"), "{error}");
    files.snapshot(5, &[]);
    let error = files.rejected(&["--log-dir", "--allow-missing-logs"]);
    assert!(error.contains("between 0x5 and 0x300000500 are missing"), "{error}");

    let files = ZooKeeperFiles::new();
    files.log(1, &["/first"]);
    assert_eq!(files.import(json_of, &["--log-dir"], "imported")["zxid"], "0x1");
}

#[test]
fn zookeeper_sessions_are_resumed_unless_told_to_expire() {
    let files = ZooKeeperFiles::new();
    files.snapshot(5, &[]);
    files.log(6, &["/a"]);
    files.import(json_of, &["--log-dir"], "kept");
    assert!(accepts_derived_password(&files.path("kept"), SESSION));
    files.import(json_of, &["--log-dir", "--expire-sessions"], "expired");
    assert!(!accepts_derived_password(&files.path("expired"), SESSION));
}

#[test]
fn logs_must_reach_the_snapshot() {
    let files = ZooKeeperFiles::new();
    files.snapshot(3, &[]);
    files.log(1, &["/a", "/b"]);
    // An empty log is no evidence of the transactions before it.
    files.log(4, &[]);
    let error = files.rejected(&["--log-dir"]);
    assert!(error.contains("the logs end at 0x2, but a snapshot has seen 0x3"), "{error}");
    files.import(json_of, &["--log-dir", "--allow-missing-logs"], "forced");
    files.log(1, &["/a", "/b", "/c"]);
    assert_eq!(files.import(json_of, &["--log-dir"], "imported")["zxid"], "0x3");
}

#[test]
fn change_of_epoch_without_a_digest_is_reported() {
    const NEXT_EPOCH: i64 = 0x2_0000_0001;
    let files = ZooKeeperFiles::new();
    files.log(0x1_0000_0001, &["/a"]);
    files.log_of(NEXT_EPOCH, [(OpCode::SetData, encode(&("/a", "", 2)))]);
    let error = files.rejected(&["--log-dir"]);
    assert!(error.contains("between 0x100000001 and 0x200000001 are missing"), "{error}");
    files.log_of(NEXT_EPOCH, [(OpCode::SetData, encode(&("/a", "", 1)))]);
    let imported = files.import(pinfold, &["--log-dir"], "imported");
    assert!(imported.status == Some(0) && imported.err.contains("have no digest"), "{imported:?}");
}

#[test]
fn compressed_snapshot_is_restored() {
    let files = ZooKeeperFiles::new();
    let snapshot = files.snapshot(5, &[("/old", OPEN_ACL, 3)]);
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    gzip.write_all(&fs::read(&snapshot).unwrap()).unwrap();
    fs::write(&snapshot, gzip.finish().unwrap()).unwrap();
    json_of(&["restore", "--json"], &[&snapshot, &files.path("restored")]);
    let server = start(&files.path("restored"));
    assert_eq!(RawClient::connect(&server.address()).stat("/old").czxid, 3);
}

#[test]
fn export_that_an_ensemble_has_used_needs_its_logs() {
    let files = ZooKeeperFiles::new();
    let source = files.path("source");
    let server = start(&source);
    let client = RawClient::connect(&server.address());
    let export = ["export", "--json", "--data-dir", source.to_str().unwrap(), "--zookeeper"];
    json_of(&export, &[&files.path("data")]);
    fs::write(files.path("data/version-2/SHA256SUMS"), "").unwrap();
    files.import(json_of, &[], "unused");

    fs::write(files.path("data/version-2/currentEpoch"), "2").unwrap();
    let error = files.rejected(&[]);
    assert!(error.contains("no transaction log follows the snapshot"), "{error}");
    files.import(json_of, &["--log-dir"], "without-writes");
    files.import(json_of, &["--allow-missing-logs"], "forced");
    assert!(!accepts_derived_password(&files.path("forced"), client.id()));
}
