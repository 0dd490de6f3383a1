//! Sends random trees through every pair of the commands that copy data. Each command is
//! interrupted and repeated, and must then give an equal tree or name the difference.
//!
//! Set `PINFOLD_COPY_SEEDS=FIRST..END` to run other seeds.

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use bytes::Bytes;
use fastrand::Rng;
use pinfold_proto::frame::DEFAULT_MAX_FRAME;
use pinfold_proto::records::{ChildRange, GetAclResponse};
use pinfold_proto::{Acl, OpCode, Perms, Stat};
use pinfold_server::Server;
use pinfold_testkit::RawClient;
use pinfold_testkit::relay::Relay;
use tempfile::TempDir;

use super::zookeeper_files::{encode, finish_snapshot};

/// The root of every tree, which is also the chroot of the commands.
const AUTH: &str = "--auth=digest:copier:secret";
const ROOT: &str = "/t";
const LARGEST: &str = "/t/largest";
/// A znode whose counter has passed 2^31.
const WIDE: &str = "/t/tasks";
/// Sessions of the servers 1, 128 and 255. The last one looks like the owner of a TTL znode.
const SESSIONS: [u64; 4] =
    [0x0100_8000_0000_0001, 0x8000_8000_0000_0001, 0xff80_0000_0000_0001, 0xff00_0080_0000_0001];

#[derive(Clone, Debug, PartialEq)]
struct Znode {
    data: Option<Bytes>,
    acl: Vec<Acl>,
    counter: u64,
    is_ephemeral: bool,
}

type Tree = BTreeMap<String, Znode>;

fn random_znode(rng: &mut Rng) -> Znode {
    use Perms as P;
    let data = match rng.u8(..4) {
        0 => None,
        1 => Some(Bytes::new()),
        2 => Some(format!("\"text\"\n\u{1b}{}", rng.u32(..)).into()),
        _ => Some(std::iter::repeat_with(|| rng.u8(..)).take(20).collect()),
    };
    let extra = rng.choice([P::ALL, P::ALL, 0, 0, P::ADMIN, P::CREATE, P::WRITE]).unwrap();
    let mut acl = vec![Acl::new(P::READ | extra, "world", "anyone")];
    if rng.u8(..4) == 0 {
        acl.push(Acl::new(P::ALL, "ip", "192.0.2.1"));
    }
    Znode { data, acl, counter: rng.choice([0, 0, 1, 40]).unwrap(), is_ephemeral: false }
}

fn random_tree(rng: &mut Rng, has_wide_counter: bool) -> Tree {
    let mut tree = Tree::from([(ROOT.to_owned(), random_znode(rng))]);
    let names = ["zookeeper", "a", "a b", "é", "n-0000000000"];
    for count in 0..rng.usize(5..25) {
        let parent = rng.choice(tree.keys()).unwrap();
        let name = if count == 0 { names[0] } else { rng.choice(names).unwrap() };
        tree.insert(format!("{parent}/{name}"), random_znode(rng));
    }
    for number in 0..SESSIONS.len() {
        let lock = Znode { counter: 0, is_ephemeral: true, ..random_znode(rng) };
        tree.insert(format!("{ROOT}/lock-{number}"), lock);
    }
    // A set has 20 bytes besides its path and its data.
    let data = Some(vec![b'x'; DEFAULT_MAX_FRAME - 20 - LARGEST.len()].into());
    tree.insert(LARGEST.to_owned(), Znode { data, ..random_znode(rng) });
    if has_wide_counter {
        let data = Some(Bytes::new());
        let counter = 1 << 31 | rng.u64(..1 << 30);
        tree.insert(WIDE.to_owned(), Znode { data, counter, ..random_znode(rng) });
    }
    for path in Vec::from_iter(tree.keys().skip(1).cloned()) {
        tree.get_mut(pinfold_proto::path::parent(&path).unwrap()).unwrap().counter += 1;
    }
    tree
}

/// Encodes `tree` as a ZooKeeper snapshot, which can hold counters and sessions of any value.
fn snapshot_of(tree: &Tree) -> Vec<u8> {
    let sessions = SESSIONS.map(|id| (id as i64, 3_600_000)).to_vec();
    let acls = Vec::from_iter((1_i64..).zip(tree.values().map(|znode| znode.acl.clone())));
    let mut bytes = [&b"ZKSN"[..], &encode(&(2, -1_i64, &sessions, acls))].concat();
    let stat = |version: i32, counter: i32, owner: i64| {
        (1_i64, 1_i64, 0_i64, 0_i64, version, counter, 0, owner, 1_i64)
    };
    bytes.extend(encode(&("", "", -1_i64, stat(0, 1, 0))));
    let mut owners = sessions.iter().map(|(id, _)| *id);
    for (acl, (path, znode)) in (1_i64..).zip(tree) {
        let owner = if znode.is_ephemeral { owners.next().unwrap() } else { 0 };
        let stat = stat((znode.counter >> 31) as i32, znode.counter as i32, owner);
        bytes.extend(encode(&(path, &znode.data, acl, stat)));
    }
    finish_snapshot(bytes, 1)
}

/// A server and its directory, with the tree that it must have.
struct Site {
    server: Server,
    directory: TempDir,
    expected: Tree,
}

impl Site {
    fn start(directory: TempDir, expected: Tree) -> Site {
        let builder = Server::builder().data_dir(directory.path().join("data"));
        let server = builder.property("enforceQuota", "true").unwrap().start().unwrap();
        Site { server, directory, expected }
    }

    fn hosts(&self) -> String {
        format!("{}{ROOT}", self.server.address())
    }

    fn run(&self, args: &[&str]) {
        succeed(pinfold(args).args(["--hosts", &self.server.address()]));
    }

    fn read(&self) -> Tree {
        let mut client = RawClient::connect(&self.server.address());
        let mut tree = Tree::new();
        let mut unread = vec![ROOT.to_owned()];
        while let Some(path) = unread.pop() {
            let request = (&path, false, ChildRange::new("", u16::MAX, false));
            let (names, stat): (Vec<String>, Stat) = client.ask(OpCode::GetChildren2, &request);
            unread.extend(names.iter().map(|name| format!("{path}/{name}")));
            let GetAclResponse { acl, .. } = client.ask(OpCode::GetAcl, &path);
            let laps = if path == WIDE { stat.version as u64 } else { 0 };
            let counter = laps << 31 | u64::from(pinfold_recipes::next_sequence(&stat));
            let data = client.get(&path, false).0;
            let is_ephemeral = stat.is_ephemeral();
            tree.insert(path, Znode { data, acl, counter, is_ephemeral });
        }
        tree
    }

    fn check(&self) {
        let actual = self.read();
        let describe = |znode: Option<&Znode>| format!("{znode:?}").replace("xx", "");
        for path in actual.keys().chain(self.expected.keys()) {
            let found = actual.get(path);
            let expected = self.expected.get(path);
            assert!(found == expected, "{path}: {} != {}", describe(found), describe(expected));
        }
    }

    /// Checks that a partial copy gives ordinary clients no more permissions than the source.
    fn check_acls(&self) {
        let rights = |znode: &Znode| {
            let granted = |bit: &i32| pinfold_state::acl::allows(&znode.acl, *bit, &[]);
            (0..5).map(|shift| 1 << shift).filter(granted).sum::<i32>()
        };
        // The test has created the root, which keeps its ACL until the command reaches it.
        for (path, znode) in self.read().iter().skip(1) {
            assert_eq!(rights(znode), rights(&self.expected[path]), "{path}");
        }
    }
}

fn pinfold(args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
    command.args(args).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn succeed(command: &mut Command) -> Output {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
    output
}

fn fail(command: &mut Command, reason: &str) {
    let output = command.output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains(reason), "{command:?}: {error}");
}

/// Kills `child` as soon as it `is_due`, unless it exits first.
fn kill_when(mut child: Child, mut is_due: impl FnMut() -> bool) {
    while child.try_wait().unwrap().is_none() && !is_due() {
        std::thread::yield_now();
    }
    child.kill().unwrap();
    child.wait().unwrap();
}

/// Kills an offline command once `target` has a random number of files, and runs it again unless it
/// has created the file `last`.
fn interrupt_and_repeat(rng: &mut Rng, args: &[&str], target: &Path, last: &str) {
    let count = rng.usize(..5);
    let is_due = || fs::read_dir(target).is_ok_and(|entries| entries.count() >= count);
    kill_when(pinfold(args).spawn().unwrap(), is_due);
    let names = fs::read_dir(target).into_iter().flatten().map(|entry| entry.unwrap().file_name());
    let names = Vec::from_iter(names.map(|name| name.into_string().unwrap()));
    let is_unfinished = |name: &String| name.ends_with(".tmp") || name.ends_with(".restoring");
    if names.iter().any(is_unfinished) || !names.iter().any(|name| name.starts_with(last)) {
        succeed(&mut pinfold(args));
    }
}

#[derive(Clone, Copy, Debug)]
enum Route {
    Follow,
    Export,
    Backup,
    ZooKeeperFiles,
}

const ROUTES: [Route; 4] = [Route::Follow, Route::Export, Route::Backup, Route::ZooKeeperFiles];

/// Copies and checks the tree of `source`. Returns `None` if the route has rightly refused it.
fn copy(rng: &mut Rng, source: &Site, route: Route) -> Option<Site> {
    let directory = tempfile::tempdir().unwrap();
    let target = match route {
        Route::Follow | Route::Export => copy_online(rng, source, route, directory)?,
        Route::Backup | Route::ZooKeeperFiles => copy_offline(rng, source, route, directory),
    };
    target.check();
    Some(target)
}

fn copy_offline(rng: &mut Rng, source: &Site, route: Route, directory: TempDir) -> Site {
    let paths: [PathBuf; 3] =
        [(&source.directory, "data"), (&directory, "files"), (&directory, "data")]
            .map(|(directory, name)| directory.path().join(name));
    let [from, files, to] = paths.each_ref().map(|path| path.to_str().unwrap());
    let mut expected = source.expected.clone();
    if let Route::Backup = route {
        let skip = rng.u64(..50);
        interrupt_and_repeat(rng, &["backup", from, files], &paths[1], "never complete");
        let restore = ["restore", files, to, "--skip-sequences", &skip.to_string()];
        interrupt_and_repeat(rng, &restore, &paths[2], "pinfold.id");
        for znode in expected.values_mut().filter(|znode| !znode.is_ephemeral) {
            znode.counter += skip;
        }
    } else {
        let export = ["export", "--zookeeper", files, "--data-dir", from];
        interrupt_and_repeat(rng, &export, &paths[1].join("version-2"), "snapshot.");
        let import = ["import", "--zookeeper", files, "--data-dir", to];
        interrupt_and_repeat(rng, &import, &paths[2], "pinfold.id");
    }
    Site::start(directory, expected)
}

fn copy_online(rng: &mut Rng, source: &Site, route: Route, directory: TempDir) -> Option<Site> {
    let file = directory.path().join("export");
    let from = source.hosts();
    let mut expected = source.expected.clone();
    expected.retain(|_, znode| !znode.is_ephemeral);
    let target = Site::start(directory, expected);
    target.run(&["create", ROOT]);
    let empty = target.read();
    let to = target.hosts();
    let mut args = vec!["follow", &from, "--once", "--overwrite", AUTH, "--hosts"];
    if let Route::Export = route {
        args = vec!["import", "/", file.to_str().unwrap(), "--overwrite", AUTH, "--hosts"];
        let export = succeed(&mut pinfold(&["export", "/", "--hosts", &from])).stdout;
        let lines = Vec::from_iter(export.split_inclusive(|byte| *byte == b'\n'));
        fs::write(&file, lines[..rng.usize(1..lines.len())].concat()).unwrap();
        let reason = if target.expected.contains_key(WIDE) { "pinfold: " } else { "is incomplete" };
        fail(pinfold(&args).arg(&to), reason);
        assert!(target.read() == empty, "a part of an export has changed the target");
        fs::write(&file, export).unwrap();
    }
    if let Some(wide) = target.expected.get(WIDE) {
        fail(pinfold(&args).arg(&to), &format!("sequence counter {} exceeds", wide.counter));
        assert!(target.read() == empty, "a refused copy has changed the target");
        return None;
    }
    for _ in 0..2 {
        interrupt_online(rng, &target, &args);
        target.check_acls();
    }
    if matches!(route, Route::Follow) && rng.bool() {
        let mut child =
            pinfold(&["follow", &from, "--overwrite", AUTH, "--hosts", &to]).spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        assert!(lines.next().is_some(), "{:?}", child.wait_with_output());
        succeed(Command::new("kill").arg(child.id().to_string()));
        assert!(child.wait().unwrap().success());
    } else {
        succeed(pinfold(&args).arg(&to));
    }
    Some(target)
}

/// Runs a command that is killed, or that exceeds a quota, after a random number of writes.
fn interrupt_online(rng: &mut Rng, target: &Site, args: &[&str]) {
    let count = rng.usize(1..2 * target.expected.len());
    if rng.bool() {
        target.run(&["quota", ROOT, "-N", &count.div_ceil(2).to_string()]);
        let output = pinfold(args).arg(target.hosts()).output().unwrap();
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success() || error.contains("QUOTA_EXCEEDED"), "{error}");
        return target.run(&["delete", "-r", &format!("/zookeeper/quota{ROOT}")]);
    }
    let relay = Relay::to(&target.server.address()).unwrap();
    let mut client = RawClient::connect(&target.server.address());
    let mut zxid = || client.call(OpCode::Sync, &"/").zxid;
    // `follow` may move the zxid to the clock, so the writes are counted from each jump.
    let mut first = zxid();
    let has_written = || {
        let now = zxid();
        if now >> 32 != first >> 32 {
            first = now;
        }
        now >= first + count as i64
    };
    let child = pinfold(args).arg(format!("{}{ROOT}", relay.address())).spawn().unwrap();
    kill_when(child, has_written);
    relay.close();
    // This write follows those that the server had already received.
    client.set("/", "");
}

fn run_seed(seed: u64) {
    let mut rng = Rng::with_seed(seed);
    let tree = random_tree(&mut rng, seed % 3 == 2);
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("snapshot.1"), snapshot_of(&tree)).unwrap();
    let import = ["import", "--zookeeper", ".", "--allow-missing-logs", "--data-dir", "data"];
    succeed(pinfold(&import).current_dir(&directory));
    let source = Site::start(directory, tree);
    source.check();
    for first in ROUTES {
        println!("seed {seed}: {first:?}");
        let Some(middle) = copy(&mut rng, &source, first) else { continue };
        for second in ROUTES {
            println!("seed {seed}: {first:?}, then {second:?}");
            copy(&mut rng, &middle, second);
        }
    }
}

#[test]
fn every_pair_of_commands_copies_a_random_tree_or_names_the_difference() {
    let seeds = std::env::var("PINFOLD_COPY_SEEDS").unwrap_or_else(|_| "1..3".to_owned());
    let (first, end) = seeds.split_once("..").expect("PINFOLD_COPY_SEEDS must be FIRST..END");
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        run_seed(seed);
    }
}
