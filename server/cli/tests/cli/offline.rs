//! Tests of the offline commands on intact, damaged and live data directories.

mod backup;
mod migration;

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use pinfold_server::Server;
use pinfold_testkit::RawClient;
use serde_json::Value;
use tempfile::TempDir;

const DATA: &str = "0123456789";

fn start(directory: &Path) -> Server {
    let builder = Server::builder().data_dir(directory).property("snapCount", "40").unwrap();
    builder.start().unwrap()
}

/// Returns a data directory, with snapshots, in which a server has created `/n0` to `/n99`.
fn populated_directory() -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path());
    let mut client = RawClient::connect(&server.address());
    for round in 0..100 {
        client.create(&format!("/n{round}"), &DATA.repeat(100));
        // Wait for the first snapshot to finish. The server does not start a second snapshot while
        // it is still writing the first.
        while round == 50 && finished_snapshots(directory.path()) == 0 {
            pinfold_testkit::pause();
        }
    }
    drop(client);
    server.stop().unwrap();
    directory
}

fn finished_snapshots(directory: &Path) -> usize {
    let is_finished = |path: &&PathBuf| path.extension().is_none_or(|end| end != "tmp");
    files(directory, "snapshots").iter().filter(is_finished).count()
}

/// The standard output, standard error and exit status of a finished command.
#[derive(Debug)]
struct CommandOutput {
    out: String,
    err: String,
    status: Option<i32>,
}

impl CommandOutput {
    fn lines(&self) -> Vec<Value> {
        self.out.lines().map(|line| serde_json::from_str(line).expect(line)).collect()
    }
}

fn pinfold(args: &[&str], sources: &[&Path]) -> CommandOutput {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    let output = command.args(args).args(sources).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    CommandOutput {
        out: text(output.stdout),
        err: text(output.stderr),
        status: output.status.code(),
    }
}

fn files(directory: &Path, subdirectory: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory.join(subdirectory)).unwrap();
    let mut files: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    files.sort();
    files
}

fn flip_bit(file: &Path, offset: usize) {
    let mut bytes = fs::read(file).unwrap();
    bytes[offset] ^= 1;
    fs::write(file, bytes).unwrap();
}

fn contents(directory: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let parts =
        ["log", "snapshots", ""].iter().flat_map(|subdirectory| files(directory, subdirectory));
    parts
        .filter(|path| path.is_file())
        .map(|path| (path.clone(), fs::read(path).unwrap()))
        .collect()
}

#[test]
fn dump_prints_all_records_and_znodes_without_modifying_files() {
    let directory = populated_directory();
    let before = contents(directory.path());
    let log = pinfold(&["log", "dump", "--json"], &[directory.path()]);
    assert_eq!(log.status, Some(0), "{log:?}");
    let created: Vec<Value> =
        log.lines().into_iter().filter(|line| line["ops"][0]["op"] == "create").collect();
    assert_eq!(created.len(), 100);
    assert_eq!(created[7]["ops"][0]["path"], "/n7");
    assert_eq!(created[7]["ops"][0]["data"], DATA.repeat(100));
    let index = created[7]["index"].as_u64().unwrap().to_string();
    let one = pinfold(&["log", "dump", "--from", &index, "--to", &index], &[directory.path()]);
    assert_eq!(one.out.lines().count(), 1);
    assert!(one.out.contains("create /n7 1000 bytes \"0123"), "{one:?}");

    let all = pinfold(&["snapshot", "verify", "--json"], &[directory.path()]);
    assert_eq!(all.status, Some(0), "{all:?}");
    assert!(all.lines().len() >= 2);
    let dump = pinfold(&["snapshot", "dump"], &[directory.path()]);
    assert!(dump.out.contains("\n/n0 1000 bytes"), "{dump:?}");
    let last = log.lines().last().unwrap()["index"].as_u64().unwrap().to_string();
    let dump = pinfold(&["snapshot", "dump", "--json", "--at", &last], &[directory.path()]);
    let paths: Vec<Value> = dump.lines().iter().map(|line| line["path"].clone()).collect();
    assert!(paths.contains(&Value::from("/n99")));
    assert_eq!(contents(directory.path()), before);
}

#[test]
fn directory_of_a_running_server_can_be_read() {
    let directory = tempfile::tempdir().unwrap();
    let server = start(directory.path());
    let mut client = RawClient::connect(&server.address());
    for round in 0..100 {
        client.create(&format!("/n{round}"), DATA);
        if round % 10 == 0 {
            let log = pinfold(&["log", "verify"], &[directory.path()]);
            assert_eq!(log.status, Some(0), "{log:?}");
            let snapshots = pinfold(&["snapshot", "verify"], &[directory.path()]);
            assert_eq!(snapshots.status, Some(0), "{snapshots:?}");
        }
    }
    let log = pinfold(&["log", "dump"], &[directory.path()]);
    assert!(log.out.contains("create /n99 "), "{log:?}");
    server.stop().unwrap();
}

#[test]
fn torn_write_is_tolerated_but_corruption_fails() {
    let directory = populated_directory();
    let file = files(directory.path(), "log").pop().unwrap();
    let intact = fs::read(&file).unwrap();
    let verified = pinfold(&["log", "verify", "--json"], &[directory.path()]);
    let end = verified.lines().last().unwrap()["bytes"].as_u64().unwrap() as usize;

    let mut torn = intact.clone();
    torn[end..end + 40].fill(0x5a);
    fs::write(&file, torn).unwrap();
    let verified = pinfold(&["log", "verify", "--json"], &[directory.path()]);
    assert_eq!(verified.status, Some(0), "{verified:?}");
    assert_eq!(verified.lines().last().unwrap()["torn_at"], end);
    let dump = pinfold(&["log", "dump"], &[directory.path()]);
    assert_eq!(dump.status, Some(0));
    assert!(dump.err.contains(&format!("offset {end}")), "{}", dump.err);

    fs::write(&file, &intact).unwrap();
    let dump = pinfold(&["log", "dump", "--json"], &[directory.path()]);
    let fifty = &dump.lines()[50];
    let offset = fifty["offset"].as_u64().unwrap() as usize;
    flip_bit(&file, offset + 60);
    for args in [["log", "verify"], ["log", "dump"]] {
        let result = pinfold(&args, &[directory.path()]);
        assert_eq!(result.status, Some(1), "{result:?}");
        assert!(result.err.contains(&format!("{} is damaged at offset {offset}", file.display())));
    }
    // The records before the damage are still printed.
    let before = pinfold(&["log", "dump", "--json"], &[directory.path()]);
    assert_eq!(before.lines().len(), 50);
}

#[test]
fn verify_reports_a_bad_block_and_reads_the_other_snapshots() {
    let directory = populated_directory();
    let snapshots = files(directory.path(), "snapshots");
    let size = fs::metadata(&snapshots[0]).unwrap().len() as usize;
    flip_bit(&snapshots[0], size / 2);
    let result = pinfold(&["snapshot", "verify"], &[directory.path()]);
    assert_eq!(result.status, Some(1), "{result:?}");
    assert_eq!(result.out.lines().count(), snapshots.len());
    let first = result.out.lines().next().unwrap();
    let name = snapshots[0].display().to_string();
    assert!(first.contains(&name) && first.contains("is damaged at offset"), "{first}");
    assert!(first.contains("checksum of block"), "{first}");
    let result = pinfold(&["snapshot", "verify"], &[&snapshots[0]]);
    assert_eq!(result.status, Some(1), "{result:?}");
    let result = pinfold(&["snapshot", "verify"], &[&snapshots[1]]);
    assert_eq!(result.status, Some(0), "{result:?}");
}

#[test]
fn diff_compares_two_states_at_the_same_record() {
    let left = populated_directory();
    let right = tempfile::tempdir().unwrap();
    for (path, bytes) in contents(left.path()) {
        let copy = right.path().join(path.strip_prefix(left.path()).unwrap());
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, bytes).unwrap();
    }
    let both = [left.path(), right.path()];
    let same = pinfold(&["snapshot", "diff"], &both);
    assert_eq!((same.status, same.out.as_str()), (Some(0), ""), "{same:?}");
    for (directory, name, data) in [(&left, "/left", "one"), (&right, "/right", "two")] {
        let server = start(directory.path());
        let mut client = RawClient::connect(&server.address());
        client.create(name, "");
        client.create("/long", &(DATA.repeat(10) + data));
        client.create("/differs", data);
        server.stop().unwrap();
    }
    let log = pinfold(&["log", "dump", "--json"], &[left.path()]);
    let last =
        log.lines().iter().rfind(|line| line["ops"][0]["path"] == "/differs").unwrap()["index"]
            .to_string();
    let result = pinfold(&["snapshot", "diff", "--at", &last], &both);
    assert_eq!(result.status, Some(1), "{result:?}");
    assert!(result.out.contains("znode /left: on the left only\n"), "{result:?}");
    assert!(result.out.contains("znode /right: on the right only\n"), "{result:?}");
    assert!(
        result.out.contains("znode /differs: data 3 bytes \"one\" / 3 bytes \"two\""),
        "{result:?}"
    );
    assert!(result.out.contains("znode /long: data, after the printed prefix"), "{result:?}");
    assert!(result.out.contains("session 0x"), "{result:?}");
    assert!(!result.out.contains("/n1"), "{result:?}");
}

#[test]
fn closed_pipe_exits_with_0_for_dump_and_141_for_checks() {
    let directory = populated_directory();
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(["log", "dump", "--json"]).arg(directory.path());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    BufReader::with_capacity(256, child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let mut stderr = String::new();
    child.stderr.take().unwrap().read_to_string(&mut stderr).unwrap();
    assert_eq!((child.wait().unwrap().code(), stderr.as_str()), (Some(0), ""));

    // A checking command must not exit with 0 if the reader closes the pipe before the report is
    // complete.
    let snapshots = files(directory.path(), "snapshots");
    let directory = vec![directory.path().to_owned()];
    for (args, sources) in [
        (["log", "verify"], &directory),
        (["snapshot", "verify"], &directory),
        (["snapshot", "diff"], &snapshots[..2].to_vec()),
    ] {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        let status = command.args(args).args(sources).stdout(writer).status().unwrap();
        assert_eq!(status.code(), Some(141), "{args:?}");
    }
}

#[test]
fn empty_directory_is_rejected() {
    let empty = tempfile::tempdir().unwrap();
    for args in [["log", "dump"], ["log", "verify"], ["snapshot", "dump"], ["snapshot", "verify"]] {
        let result = pinfold(&args, &[empty.path()]);
        assert_eq!(result.status, Some(2), "{result:?}");
        assert!(result.err.contains("is not a Pinfold data directory"), "{result:?}");
    }
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0, "no file may be created");
    let result = pinfold(&["log", "verify", "--help"], &[]);
    assert!(result.out.contains("Exit status:"), "{result:?}");
}
