//! Tests of `backup` and `restore`: ranges, restore points, damaged sources and wrong arguments.
//!
//! The storage crate tests interrupted runs and sources that change during a run.

mod live_clients;
mod permissions;
mod retention;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use pinfold_proto::ErrorCode;
use pinfold_replication::EntryKind;
use pinfold_server::Server;
use pinfold_state::{Body, Entry};
use pinfold_storage::{DataDir, LogOptions, OsFileSystem, Record};
use pinfold_testkit::RawClient;
use pinfold_testkit::ensemble::Ensemble;
use serde_json::Value;
use tempfile::TempDir;

use super::{CommandOutput, files, flip_bit, populated_directory, start};

/// A temporary directory in which commands run, so that they can use relative paths.
struct Scratch(TempDir);

impl Scratch {
    fn new() -> Scratch {
        Scratch(tempfile::tempdir().unwrap())
    }

    /// Creates the directory `data`, with snapshots, and its backup `backup`.
    fn populated() -> Scratch {
        let scratch = Scratch::new();
        let data = populated_directory();
        fs::rename(data.path(), scratch.path("data")).unwrap();
        scratch.json("backup data backup");
        scratch
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn run(&self, line: &str) -> CommandOutput {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        let output = command.current_dir(&self.0).args(line.split(' ')).output().unwrap();
        let [out, err] =
            [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
        CommandOutput { out, err, status: output.status.code() }
    }

    fn lines(&self, line: &str) -> Vec<Value> {
        let result = self.run(&format!("{line} --json"));
        assert_eq!(result.status, Some(0), "{line}: {result:?}");
        result.lines()
    }

    fn json(&self, line: &str) -> Value {
        self.lines(line).pop().unwrap()
    }

    /// Runs a command that must fail with `status`, print `message` and change nothing.
    fn fails(&self, line: &str, status: i32, message: &str) {
        let before = tree(self.0.path());
        let result = self.run(line);
        assert_eq!(result.status, Some(status), "{line}: {result:?}");
        assert!(result.err.contains(message) || result.out.contains(message), "{line}: {result:?}");
        assert!(tree(self.0.path()) == before, "{line} changed a file");
    }

    /// Starts a server on the directory `name`, creates a znode and stops the server.
    fn create(&self, name: &str, znode: &str) {
        let server = Server::builder().data_dir(self.path(name)).start().unwrap();
        RawClient::connect(&server.address()).create(znode, "");
        server.stop().unwrap();
    }

    /// Returns the log record that created `znode`, as `log dump` prints it.
    fn record(&self, name: &str, znode: &str) -> Value {
        let lines = self.lines(&format!("log dump {name}"));
        lines.into_iter().find(|line| line["ops"][0]["path"] == znode).unwrap()
    }

    fn damage(&self, record: &Value) {
        let offset = record["offset"].as_u64().unwrap() as usize;
        flip_bit(&self.path(record["file"].as_str().unwrap()), offset + 30);
    }

    /// Restores into a new directory, and returns the summary and the paths of the znodes.
    fn restore(&self, source: &str) -> (Value, Vec<Value>) {
        let summary = self.json(&format!("restore {source} restored"));
        let lines = self.lines("snapshot dump restored");
        fs::remove_dir_all(self.path("restored")).unwrap();
        (summary, lines.into_iter().map(|line| line["path"].clone()).collect())
    }
}

/// Returns the contents of all files below `dir`. Directories have no contents.
fn tree(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for path in files(dir, "") {
        if path.is_dir() {
            found.extend(tree(&path));
        }
        found.insert(path.clone(), fs::read(path).ok());
    }
    found
}

fn time_of(record: &Value) -> jiff::Timestamp {
    jiff::Timestamp::from_millisecond(record["time_ms"].as_i64().unwrap()).unwrap()
}

#[test]
fn wrong_directories_are_refused_and_left_unchanged() {
    let scratch = Scratch::populated();
    scratch.create("other", "/other");
    fs::create_dir_all(scratch.path("wiped")).unwrap();
    fs::write(scratch.path("wiped/myid"), "1").unwrap();
    fs::write(scratch.path("notes"), "a file that is long enough to have a snapshot header")
        .unwrap();
    symlink("data", scratch.path("link")).unwrap();
    for (line, message) in [
        ("backup backup data", "data is the data directory of a server"),
        ("backup backup wiped", "wiped is the data directory of a server"),
        ("backup data link", "link is the data directory of a server"),
        ("backup data other", "other is the data directory of a server"),
        ("backup data wiped", "wiped is the data directory of a server"),
        ("backup data link/log/new", "data/log is reserved"),
        ("backup data .", "contains \"notes\""),
        ("backup other backup", "the backup of another data directory"),
        ("backup absent new", "absent is not a Pinfold data directory: it does not exist"),
        ("backup verify backup", "did you mean `pinfold backup --verify`"),
        ("restore backup data", "data already contains server data"),
        ("restore data backup", "backup holds a backup"),
        ("restore wiped new", "wiped is not a Pinfold data directory"),
        ("restore absent new", "absent: No such file"),
        ("restore backup new/nested --at 9999", "cannot reach record 9999; range 1 has records 1"),
        ("restore data wiped --at 9999", "cannot reach record 9999"),
        ("restore backup new --range 2", "there is no such range"),
        ("log verify notes", "notes is not a Pinfold data directory: it is a file"),
    ] {
        scratch.fails(line, 2, message);
    }
    scratch.fails("restore notes new", 1, "notes is damaged");
    scratch.fails("serve --listen 127.0.0.1:0 --data-dir backup", 1, "`pinfold restore`");
    let server = start(&scratch.path("other"));
    assert!(scratch.run("restore other new").err.contains("a server is running"));
    assert!(scratch.run("restore backup other").err.contains("already contains server data"));
    assert!(!scratch.path("new").exists());
    server.stop().unwrap();
    fs::rename(scratch.path("other"), scratch.path("verify")).unwrap();
    assert_eq!(scratch.json("backup verify list")["outcome"], "created");
}

#[test]
fn restore_reports_its_point_and_warns_past_the_end() {
    let scratch = Scratch::new();
    for znode in ["/early", "/late"] {
        scratch.create("data", znode);
    }
    let last = scratch.json("backup data backup")["last"].clone();
    let early = scratch.record("backup", "/early");
    let (summary, paths) = scratch.restore(&format!("backup --at {}", early["index"]));
    assert_eq!(summary["index"], early["index"]);
    assert_eq!(summary["time"], time_of(&early).to_string());
    assert!(paths.contains(&"/early".into()) && !paths.contains(&"/late".into()));
    let (summary, by_time) = scratch.restore(&format!("backup --before {}", time_of(&early)));
    assert_eq!((by_time, &summary["warnings"]), (paths, &Value::Array(Vec::new())));
    let (summary, _) = scratch.restore("backup --before 2200-01-01T00:00:00Z");
    assert_eq!(summary["index"], last);
    assert!(summary["warnings"][0].as_str().unwrap().contains("2200-01-01"), "{summary}");
}

#[test]
fn survivor_keeps_the_records_after_its_saved_commit_index() {
    let scratch = Scratch::new();
    let server = Server::builder().data_dir(scratch.path("data")).start().unwrap();
    let mut client = RawClient::connect(&server.address());
    let stale = fs::read(scratch.path("data/consensus")).unwrap();
    client.create("/acknowledged", "");
    server.stop().unwrap();
    // This is the register that a kill would have left.
    fs::write(scratch.path("data/consensus"), stale).unwrap();
    let (summary, paths) = scratch.restore("data");
    assert!(summary["committed"].as_u64() < summary["index"].as_u64(), "{summary}");
    assert!(paths.contains(&"/acknowledged".into()));
    let text = scratch.run("restore data new").out;
    let lost = format!("Any write after zxid {} is lost", summary["zxid"].as_str().unwrap());
    assert!(text.contains(&lost) && text.contains("may not have been committed"), "{text}");
}

#[test]
fn replaced_records_stay_restorable_in_their_range() {
    let scratch = Scratch::new();
    scratch.create("data", "/kept");
    let before = tree(&scratch.path("data"));
    scratch.create("data", "/replaced");
    let first = scratch.json("backup data backup");
    assert_eq!(scratch.json("backup backup old-copy")["outcome"], "created");
    // Drop the uncommitted tail, and let a leader with a higher term write other records.
    let tail = scratch.record("data", "/kept")["index"].as_u64().unwrap();
    let register = scratch.path("data/consensus");
    fs::write(&register, before[&register].as_ref().unwrap()).unwrap();
    let committed = scratch.restore("data").0["committed"].as_u64().unwrap();
    let directory = DataDir::open(Arc::new(OsFileSystem), &scratch.path("data"), 0).unwrap();
    directory.log(LogOptions::default()).unwrap().truncate_after(tail.max(committed)).unwrap();
    drop(directory);
    for znode in ["/new", "/newer"] {
        scratch.create("data", znode);
    }
    assert_eq!(scratch.json("backup data backup")["outcome"], "new_range");

    let at = format!("--at {}", first["last"]);
    scratch.fails(&format!("restore backup new {at}"), 2, "have different versions");
    assert!(scratch.restore(&format!("backup {at} --range 1")).1.contains(&"/replaced".into()));
    assert!(scratch.restore(&format!("backup --at {tail}")).1.contains(&"/kept".into()));
    let (_, paths) = scratch.restore("backup");
    assert!(paths.contains(&"/newer".into()) && !paths.contains(&"/replaced".into()));
    for line in ["backup --list backup", "backup --verify backup"] {
        let ranges = scratch.lines(line);
        assert_eq!((ranges.len(), &ranges[0]["last"]), (2, &first["last"]), "{ranges:?}");
    }
    // A copy of the backup gets both ranges, whether it is new or is brought up to date.
    let ranges = scratch.lines("backup --verify backup");
    for copy in ["new-copy", "old-copy"] {
        scratch.json(&format!("backup backup {copy}"));
        assert_eq!(scratch.json(&format!("backup backup {copy}"))["outcome"], "unchanged");
        assert_eq!(scratch.lines(&format!("backup --verify {copy}")), ranges);
    }
}

#[test]
fn only_damage_between_the_snapshot_and_the_point_blocks_a_restore() {
    let scratch = Scratch::populated();
    // Keep only the oldest snapshot, so that the last records come after it.
    for snapshot in files(&scratch.path("data"), "snapshots").iter().skip(1) {
        fs::remove_file(snapshot).unwrap();
    }
    fs::remove_dir_all(scratch.path("backup")).unwrap();
    scratch.json("backup data backup");
    for name in ["data", "backup"] {
        let [old, wanted, late] = ["/n3", "/n60", "/n97"].map(|znode| scratch.record(name, znode));
        scratch.damage(&old);
        assert!(scratch.restore(name).1.contains(&"/n99".into()));
        scratch.fails(&format!("backup --verify {name}"), 1, "is damaged at offset");
        scratch.damage(&late);
        let last_good = format!("--at {}", late["index"].as_u64().unwrap() - 1);
        scratch.fails(&format!("restore {name} new"), 1, &last_good);
        assert!(scratch.restore(&format!("{name} {last_good}")).1.contains(&"/n96".into()));
        let by_time = scratch.restore(&format!("{name} --before {}", time_of(&wanted)));
        assert!(by_time.1.contains(&"/n60".into()));
    }
}

#[test]
fn missing_or_shortened_log_is_reported() {
    let scratch = Scratch::new();
    for znode in ["/one", "/two", "/three"] {
        scratch.create("data", znode);
    }
    scratch.json("backup data backup");
    scratch.json("restore backup restored");
    assert!(scratch.lines("log verify restored").is_empty(), "a new directory has no log yet");
    for name in ["data", "backup"] {
        // A cut between two records leaves a file in which every checksum is correct.
        let record = scratch.record(name, "/one");
        let file = scratch.path(record["file"].as_str().unwrap());
        let opened = fs::File::options().write(true).open(&file).unwrap();
        opened.set_len(record["offset"].as_u64().unwrap()).unwrap();
        for message in ["ends at record", "missing"] {
            for line in ["log verify DIR", "backup --verify DIR", "restore DIR new"] {
                scratch.fails(&line.replace("DIR", name), 1, message);
            }
            let _ = fs::remove_file(&file);
        }
    }
    scratch.fails("backup data new", 1, "the log files of data are missing");
}

#[test]
fn restored_server_does_not_start_after_losing_its_log() {
    let scratch = Scratch::new();
    scratch.create("old", "/restored");
    scratch.json("restore old data");
    let builder = || Server::builder().data_dir(scratch.path("data"));
    let server = builder().start().unwrap();
    RawClient::connect(&server.address()).create("/acknowledged", "");
    let after_kill = fs::read(scratch.path("data/consensus")).unwrap();
    server.stop().unwrap();
    let after_stop = fs::read(scratch.path("data/consensus")).unwrap();
    for register in [after_kill, after_stop] {
        fs::write(scratch.path("data/consensus"), register).unwrap();
        for file in &files(&scratch.path("data"), "log") {
            fs::remove_file(file).unwrap();
        }
        let error = builder().start().expect_err("the server has started").to_string();
        assert!(error.contains("are missing") && error.contains("`pinfold restore`"), "{error}");
    }
}

#[test]
fn released_backup_is_verified_and_continued() {
    let scratch = Scratch::new();
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../dev/conformance/released");
    let mut tar = Command::new("tar");
    tar.current_dir(&scratch.0).args(["--strip-components=1", "-xJf"]);
    assert!(tar.arg(released.join("10b8943-backup.tar.xz")).status().unwrap().success());
    let before = scratch.json("backup --verify backup");
    assert!(scratch.run("backup backup copy").err.contains("copy is a backup too"));
    assert_eq!(scratch.json("backup --verify copy")["zxid"], before["zxid"]);
    // The backup's own files, with a register, stand in for the server that it was taken from.
    scratch.create("other", "/other");
    for (path, bytes) in tree(&scratch.path("backup")) {
        let to = scratch.path("data").join(path.strip_prefix(scratch.path("backup")).unwrap());
        fs::create_dir_all(to.parent().unwrap()).unwrap();
        if let Some(bytes) = bytes {
            fs::write(&to, bytes).unwrap();
        }
    }
    fs::copy(scratch.path("other/consensus"), scratch.path("data/consensus")).unwrap();
    scratch.create("data", "/later");
    assert_eq!(scratch.json("backup data backup")["outcome"], "extended");
    assert_eq!(scratch.json("backup --verify backup")["first"], before["first"]);
    let (summary, _) = scratch.restore(&format!("backup --at {}", before["last"]));
    assert_eq!(summary["zxid"], before["zxid"]);
    assert!(scratch.restore("backup").1.contains(&"/later".into()));
}

#[test]
fn separate_log_directory_is_backed_up_and_restored() {
    let scratch = Scratch::new();
    let start = |name: &str| {
        let log_dir = scratch.path(&format!("{name}-log"));
        let builder = Server::builder().data_dir(scratch.path(name));
        builder.property("dataLogDir", log_dir.to_str().unwrap()).unwrap().start().unwrap()
    };
    let server = start("data");
    RawClient::connect(&server.address()).create("/kept", "value");
    server.stop().unwrap();
    scratch.json("backup data backup");
    scratch.fails("backup data data-log", 2, "already contains log or snapshot files");
    scratch.json("restore backup new --data-log-dir new-log");
    let server = start("new");
    assert_eq!(RawClient::connect(&server.address()).get("/kept", false).0.unwrap(), "value");
    server.stop().unwrap();
    assert!(!scratch.path("new/log").exists());
}

#[test]
fn restore_reports_the_server_id_on_standard_error() {
    let scratch = Scratch::new();
    scratch.create("data", "/kept");
    let assert_id = |directory: &str, id: u64| {
        let result = scratch.run(&format!("restore data {directory}"));
        assert!(result.err.contains(&format!("{directory} has server ID {id};")), "{result:?}");
        assert!(!result.out.contains("server ID"), "{result:?}");
    };
    assert_id("default", 1);

    fs::write(scratch.path("data/myid"), "3\n").unwrap();
    assert_id("inherited", 3);

    fs::create_dir(scratch.path("chosen")).unwrap();
    fs::write(scratch.path("chosen/myid"), "2\n").unwrap();
    assert_id("chosen", 2);
}

#[test]
fn myid_of_minus_one_counts_as_a_missing_file() {
    let scratch = Scratch::new();
    for directory in ["data", "unset"] {
        fs::create_dir(scratch.path(directory)).unwrap();
        fs::write(scratch.path(directory).join("myid"), "-1\n").unwrap();
    }
    scratch.create("data", "/kept");
    scratch.json("backup data backup");
    for source in ["data", "backup"] {
        assert!(scratch.restore(source).1.contains(&"/kept".into()), "{source}");
    }

    fs::write(scratch.path("data/myid"), "3\n").unwrap();
    scratch.json("restore data unset");
    scratch.create("unset", "/served");
    assert_eq!(fs::read_to_string(scratch.path("unset/myid")).unwrap(), "3\n");
}

#[test]
fn restored_files_belong_to_the_owner_of_the_directory() {
    let scratch = Scratch::new();
    scratch.create("data", "/kept");
    fs::create_dir(scratch.path("service")).unwrap();
    // Only root can give the directory away. For other users, all files are their own anyway.
    let _ = chown(scratch.path("service"), Some(4321), Some(4321));
    let owner =
        |path: &Path| fs::metadata(path).map(|metadata| (metadata.uid(), metadata.gid())).unwrap();
    scratch.json("restore data service");
    scratch.json("restore data service/nested/new");
    for path in tree(&scratch.path("service")).keys() {
        assert_eq!(owner(path), owner(&scratch.path("service")), "{path:?}");
    }
}

#[test]
fn restore_and_dump_need_no_identity_file() {
    let scratch = Scratch::populated();
    let file = scratch.path("data/pinfold.id");
    let (_, znodes) = scratch.restore("data");
    let intact = fs::read(&file).unwrap();
    for damaged in [Some(&intact[1..]), Some(&[0; 64][..]), Some(&[][..]), None] {
        damaged.map_or_else(|| fs::remove_file(&file), |bytes| fs::write(&file, bytes)).unwrap();
        assert_eq!(scratch.restore("data").1, znodes);
        let dump = scratch.run("log dump data");
        assert!(
            dump.out.contains("/n99") && dump.err.contains("pinfold.id is damaged"),
            "{dump:?}"
        );
        assert_ne!(scratch.run("log verify data").status, Some(0));
    }
}

#[test]
fn restore_by_time_refuses_a_clock_that_went_back() {
    let scratch = Scratch::new();
    scratch.create("data", "/first");
    let start = time_of(&scratch.record("data", "/first")).as_millisecond();
    let directory = DataDir::open(Arc::new(OsFileSystem), &scratch.path("data"), 0).unwrap();
    let mut log = directory.log(LogOptions::default()).unwrap();
    let last = scratch.lines("log dump data").pop().unwrap();
    let [base, term] = ["index", "term"].map(|field| last[field].as_u64().unwrap());
    // The clock jumps ahead once. The last two entries are only slightly out of order.
    for (index, seconds) in (base + 1..).zip([100.0, 9000.0, 110.0, 120.0, 9500.5, 9500.0]) {
        let time_ms = start + (seconds * 1000.0) as i64;
        let data = Entry::internal(time_ms, 0, Body::Void(ErrorCode::NoNode)).encode();
        log.append(&[Record { index, term, kind: EntryKind::Normal as u8, data }]).unwrap();
    }
    log.sync().unwrap();
    drop((log, directory));
    let before = |seconds: i64| {
        format!("--before {}", jiff::Timestamp::from_millisecond(start + seconds * 1000).unwrap())
    };
    for (seconds, if_ahead) in [(105, base + 2), (115, base + 3), (200, base + 4)] {
        let advice = format!("use --at {if_ahead} if the clock was ahead");
        scratch.fails(&format!("restore data new {}", before(seconds)), 2, &advice);
    }
    assert_eq!(scratch.restore(&format!("data {}", before(99))).0["index"], base);
    assert_eq!(scratch.restore(&format!("data {}", before(9500))).0["index"], base + 4);
}

#[test]
fn metrics_file_shows_a_backup_that_has_never_succeeded() {
    let scratch = Scratch::populated();
    assert_eq!(scratch.run("backup absent backup --metrics-file backup.prom").status, Some(2));
    let metrics = fs::read_to_string(scratch.path("backup.prom")).unwrap();
    assert!(metrics.contains("last_success") && metrics.ends_with("backup\"} 0\n"), "{metrics}");
}

#[test]
fn metrics_file_shows_the_last_success_and_a_stopped_source() {
    let scratch = Scratch::populated();
    let line = "backup data backup --metrics-file backup.prom";
    let metrics = || fs::read_to_string(scratch.path("backup.prom")).unwrap();
    let labels = format!("{{folder={:?}}}", scratch.path("backup").canonicalize().unwrap());
    assert!(scratch.run(line).err.contains("warning: no server is running on data"));
    assert!(metrics().contains(&format!("source_running{labels} 0\n")), "{}", metrics());

    let _server = start(&scratch.path("data"));
    assert_eq!(scratch.run(line).err, "");
    let last = scratch.json(line)["last"].take();
    let written = metrics();
    assert!(written.contains(&format!("last_record{labels} {last}\n")), "{written}");
    assert!(written.contains(&format!("source_running{labels} 1\n")), "{written}");
    assert_eq!(scratch.path("backup.prom").metadata().unwrap().mode() & 0o777, 0o644);

    assert_eq!(scratch.run("backup none backup --metrics-file backup.prom").status, Some(2));
    assert_eq!(metrics(), written, "a failed backup must leave the old time");
    let unwritable = scratch.run("backup data backup --metrics-file none/backup.prom");
    assert!(unwritable.status == Some(2) && unwritable.err.contains("none/backup.prom"));
}

#[test]
fn data_time_advances_only_while_the_source_has_its_ensemble() {
    let scratch = Scratch::new();
    let mut ensemble = Ensemble::of(3);
    ensemble.connect(0).create("/written", "");
    let data = ensemble.config(0).data_dir;
    let line = format!("backup {} backup --metrics-file backup.prom --json", data.display());
    let back_up = || {
        let result = scratch.run(&line);
        let time: jiff::Timestamp =
            result.lines()[0]["data_time"].as_str().unwrap().parse().unwrap();
        (time, result.err)
    };
    let deadline = std::time::Instant::now() + pinfold_testkit::raw_client::PATIENCE;
    let wait_until = |is_done: &dyn Fn() -> bool| {
        while !is_done() {
            assert!(std::time::Instant::now() < deadline, "{:?}", back_up());
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
    };
    let idle_since = jiff::Timestamp::now();
    wait_until(&|| back_up().0 > idle_since);
    ensemble.stop(1);
    ensemble.stop(2);
    wait_until(&|| back_up().1.contains("has shown no contact with its ensemble"));
    assert_eq!(scratch.run(&line).status, Some(3));
    let seconds = back_up().0.as_second();
    let metrics = scratch.path("backup.prom");
    let metrics = fs::read_to_string(metrics).unwrap();
    let sample = metrics.lines().find(|line| line.starts_with("pinfold_backup_data_timestamp"));
    assert!(sample.unwrap().ends_with(&format!(" {seconds}")), "{metrics}");
}

#[test]
fn stopped_member_is_copied_but_fails_the_backup() {
    let scratch = Scratch::new();
    let mut ensemble = Ensemble::of(3);
    ensemble.connect(0).create("/written", "");
    ensemble.stop(0);
    let data = ensemble.config(0).data_dir;
    let result = scratch.run(&format!("backup {} backup", data.display()));
    assert_eq!(result.status, Some(3), "{result:?}");
    assert!(result.out.starts_with("backup: records 1 to"), "{result:?}");
    assert!(result.err.contains("back up a server that serves clients"), "{result:?}");

    scratch.json("backup backup copy");
    assert!(scratch.restore("copy").1.contains(&"/written".into()));
}

#[test]
fn stopped_observer_fails_the_backup_but_its_sole_voter_does_not() {
    let scratch = Scratch::new();
    let mut ensemble = Ensemble::mixed(1, 1, "standaloneEnabled=false\n");
    ensemble.connect(1).create("/written", "");
    let statuses = [1, 0].map(|index| {
        ensemble.stop(index);
        let data = ensemble.config(index).data_dir;
        scratch.run(&format!("backup {} backup{index}", data.display())).status
    });
    assert_eq!(statuses, [Some(3), Some(0)]);
}

#[test]
fn myid_is_read_in_the_encodings_of_zoo_cfg() {
    let scratch = Scratch::populated();
    let mut ensemble = Ensemble::prepared(2, 0, "");
    let encoded: [&[u8]; 2] = [b"\xef\xbb\xbf1\r\n", b"\xff\xfe2\0\r\0\n\0"];
    for (folder, myid) in ensemble.folders.iter().zip(encoded) {
        fs::write(folder.path().join("myid"), myid).unwrap();
    }
    let second = ensemble.folders[1].path().display();
    let restored = scratch.run(&format!("restore backup {second}"));
    assert_eq!(restored.status, Some(0), "{restored:?}");

    ensemble.start(1);
    ensemble.start(0);
    ensemble.connect(0).create("/written", "");
}

#[test]
fn source_that_is_behind_does_not_count_as_a_success() {
    let scratch = Scratch::populated();
    assert!(
        Command::new("cp")
            .current_dir(&scratch.0)
            .args(["-R", "data", "old"])
            .status()
            .unwrap()
            .success()
    );
    scratch.create("data", "/later");
    scratch.json("backup data backup --metrics-file backup.prom");
    let written = scratch.path("backup.prom").metadata().unwrap().ino();
    let behind = scratch.json("backup old backup --metrics-file backup.prom");
    assert_eq!(behind["outcome"], "source_behind");
    assert_eq!(scratch.path("backup.prom").metadata().unwrap().ino(), written);
}

#[test]
fn new_backup_is_no_more_readable_than_its_source() {
    let scratch = Scratch::populated();
    fs::set_permissions(scratch.path("data"), fs::Permissions::from_mode(0o700)).unwrap();
    fs::create_dir(scratch.path("prepared")).unwrap();
    for (source, folder) in [("data", "new"), ("data", "prepared"), ("new", "copy")] {
        scratch.json(&format!("backup {source} {folder}"));
        for path in tree(&scratch.path(folder)).keys() {
            assert_eq!(path.metadata().unwrap().mode() & 0o077, 0, "{path:?}");
        }
    }
}

#[test]
fn backup_of_a_source_in_a_private_directory_is_private() {
    let scratch = Scratch::populated();
    fs::set_permissions(scratch.path("data"), fs::Permissions::from_mode(0o755)).unwrap();
    fs::set_permissions(scratch.path("."), fs::Permissions::from_mode(0o700)).unwrap();
    scratch.json("backup data new");
    assert_eq!(scratch.path("new").metadata().unwrap().mode() & 0o077, 0);
}
