//! Opens data that the released servers wrote, and compares it with its expected contents.
//!
//! An archive is named `COMMIT-KIND.tar.gz` or `.tar.xz`. It contains an `expected.json` and a file
//! `N.cfg` for each server. It also contains either the data directories, as the servers left them
//! when they were killed, or a directory `backup` that `pinfold backup` created. The later
//! archives add `till.db`, the outbox of the App that `till.py` describes, and the Apps of
//! `turns.py` and `typed.py`.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use pinfold_client::{Client, Options, SessionToken};
use pinfold_recipes::{
    JobId, Master, MasterOptions, TaskQueue, Worker, WorkerEvent, WorkerOptions,
};
use pinfold_testkit::ServerProcess;
use pinfold_testkit::process::{SUPER_DIGEST, reserve_port};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::Semaphore;
use xtask::build::release::RELEASES;
use xtask::build::{python, workspace};
use xtask::files;
use xtask::step;
use xtask::test::parallel;

use super::{fixtures, read};

/// The credentials of the super user, who can read every znode.
const SUPER_USER: &str = "super:admin";

/// The root of the task queue in every archive.
const QUEUE: &str = "/app";

/// The root of an App whose only task is `triple(number)`. The earliest archives have no App.
const APP: &str = "/shop";

/// The root of an App with workflows, whose only task is `add(numbers, extra=0)`.
const FLOWS: &str = "/flow";

/// The maximum time for checking one archive after its servers have started.
const TIMEOUT: Duration = Duration::from_secs(120);

/// The maximum time to wait for a peer port. Another test's server may have it for a whole suite.
const PORT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The number of archives that are checked at once. A check mostly waits for the archived sessions
/// to expire, but dozens of servers would slow down the tests that run beside them.
const CONCURRENT_ARCHIVES: usize = 8;

/// Limits how many archives are being opened at once. A tree must be compared before its archived
/// sessions expire, so that step must not compete with dozens of starting servers.
static OPENING: Semaphore = Semaphore::const_new(3);

/// The contents of `expected.json`.
#[derive(Deserialize)]
struct Expected {
    /// The ID of a session that was open when the servers were killed.
    session: i64,
    /// The session's password in hexadecimal.
    password: String,
    /// Every znode, in the form that [`tree`] returns.
    tree: BTreeMap<String, Value>,
    /// The ID of each waiting job, and the result that the job must produce.
    waiting: BTreeMap<String, i64>,
    /// The ID and the result of each finished or waiting job of the App at [`APP`].
    #[serde(default)]
    jobs: BTreeMap<String, i64>,
    /// The workflows at [`FLOWS`]. The earlier archives have none.
    flows: Option<Flows>,
    /// The ID and the result of each job with a fairness key. The earlier archives have none.
    turns: Option<BTreeMap<String, i64>>,
    /// The Python values of tasks without annotations. The earlier archives have none.
    typed: Option<Value>,
}

#[derive(Deserialize)]
struct Flows {
    /// The ID of the job that has failed by itself.
    retry: String,
    /// The result of each job, once that job has been retried.
    results: BTreeMap<String, i64>,
}

/// Checks every archive of every release, and adds those that fail to `failures`.
pub(super) fn check(failures: &mut Vec<String>) -> Result<()> {
    let (binary, python) = (workspace::server_binary()?, python::interpreter()?);
    let mut archives = Vec::new();
    for commit in RELEASES {
        let prefix = fixtures().join(commit).to_string_lossy().into_owned();
        let mut own = files::below(&fixtures())?;
        own.retain(|file| file.to_string_lossy().starts_with(&prefix));
        ensure!(!own.is_empty(), "no data archive matches {prefix}-*");
        archives.extend(own);
    }

    let check = |archive: &PathBuf| {
        let name = archive.file_name().unwrap_or_default().to_string_lossy();
        let mut failures = Vec::new();
        step::record_result(&name, check_archive(&binary, &python, archive), &mut failures);
        failures
    };
    failures.extend(parallel::map(CONCURRENT_ARCHIVES, &archives, check).concat());
    Ok(())
}

fn check_archive(binary: &Path, python: &Path, archive: &Path) -> Result<()> {
    let unpacked = tempfile::tempdir()?;
    files::unpack(archive, unpacked.path())?;
    let files = files::below(unpacked.path())?;
    let file = files.iter().find(|file| file.ends_with("expected.json"));
    let file = file.context("the archive has no expected.json")?;
    let expected: Expected = serde_json::from_str(&read(file)?).context("invalid expected.json")?;
    let directory = file.parent().unwrap_or(unpacked.path());

    let _ports = reserve_peer_ports(&files)?;
    let runtime = tokio::runtime::Runtime::new()?;
    let opening = runtime.block_on(OPENING.acquire())?;
    let is_restored = directory.join("backup").exists();
    if is_restored {
        let mut restore = Command::new(binary);
        step::output(restore.current_dir(directory).args(["restore", "backup", "data"]))?;
    }
    let configs = (1..).map(|id| directory.join(format!("{id}.cfg"))).take_while(|it| it.exists());
    let configs = Vec::from_iter(configs);
    // The servers start concurrently, because each one waits for a quorum.
    let servers =
        parallel::map(configs.len(), &configs, |config| start_server(binary, directory, config));
    let servers = servers.into_iter().collect::<Result<Vec<_>>>()?;
    ensure!(!servers.is_empty(), "the archive has no 1.cfg");

    let checks = async {
        for server in &servers {
            compare_tree(server.address(), &expected, is_restored).await?;
        }
        resume_session(&servers, &expected).await?;
        drop(opening);

        let address = servers[0].address();
        let double = |number: Value| Some(2 * number.as_i64()?);
        run_waiting_jobs(address, QUEUE, &expected.waiting, double).await?;
        let triple = |call: Value| Some(3 * call["args"][0].as_i64()?);
        run_waiting_jobs(address, APP, &expected.jobs, triple).await?;
        if let Some(database) = files.iter().find(|file| file.ends_with("till.db")) {
            run_script(python, "till.py", address, database).await?;
        }
        if let Some(turns) = &expected.turns {
            run_script(python, "turns.py", address, json!(turns).to_string()).await?;
        }
        if let Some(typed) = &expected.typed {
            run_script(python, "typed.py", address, typed.to_string()).await?;
        }
        let Some(flows) = &expected.flows else { return Ok(()) };
        finish_workflows(address, flows).await
    };
    runtime.block_on(async { tokio::time::timeout(TIMEOUT, checks).await })?
}

/// Waits until the ports in the member lines of these `files` are free, and keeps them free.
///
/// Two archives can name the same port. The ports are also in the range that the kernel assigns to
/// the sockets of other tests.
fn reserve_peer_ports(files: &[PathBuf]) -> Result<Vec<impl Sized + use<>>> {
    let mut ports = BTreeSet::new();
    for config in files.iter().filter(|file| file.to_string_lossy().contains("1.cfg")) {
        for member in read(config)?.lines().filter(|line| line.starts_with("server.")) {
            ports.extend(member.split([':', ';']).filter_map(|field| field.parse::<u16>().ok()));
        }
    }
    // The locks are taken in ascending order, so two archives cannot wait for each other.
    let locks = workspace::target_dir()?;
    let reserve = |port| {
        let lock = files::lock(&locks.join(format!("port-{port}.lock")))?;
        let socket = reserve_port(port, PORT_TIMEOUT)
            .with_context(|| format!("cannot reserve the peer port {port}"))?;
        Ok((socket, lock))
    };
    ports.into_iter().map(reserve).collect()
}

/// Starts a server on its archived configuration, with a free client port.
///
/// The peer ports stay as archived, because the ensemble's membership is part of the data. They
/// are on 127.0.0.1, so a client port on another address cannot take one that an archive needs.
fn start_server(binary: &Path, directory: &Path, config: &Path) -> Result<ServerProcess> {
    let text = read(config)?;
    let data = text.lines().find_map(|line| line.strip_prefix("dataDir=")).map(Path::new);
    let data = data.with_context(|| format!("{} has no dataDir", config.display()))?;
    // Relative paths in the configuration start at the archive's directory or at its parent.
    let starts_at_parent = directory.file_name().is_some_and(|name| data.starts_with(name));
    let base = directory.join(if starts_at_parent { ".." } else { "." });
    let data = directory.join(data.file_name().unwrap_or_default());
    let log = config.with_extension("log");
    let mut command = Command::new(binary);
    command.current_dir(base).stderr(File::create(&log)?);
    command.args(["serve", "--listen", "127.0.0.2:0", "--data-dir"]).arg(data);
    command.arg("--config").arg(config).arg("-Dadmin.enableServer=false");
    command.arg(format!("-Dzookeeper.DigestAuthenticationProvider.superDigest={SUPER_DIGEST}"));
    // The archives contain a znode whose TTL has expired. A very long check interval keeps the
    // server from deleting that znode before we compare the trees.
    command.arg("-Dznode.container.checkIntervalMs=1000000000");
    ServerProcess::serve(&mut command).with_context(|| read(&log).unwrap_or_default())
}

/// Returns every znode with its data, `Stat` and ACL, keyed by path.
pub(crate) async fn tree(client: &Client) -> Result<BTreeMap<String, Value>> {
    /// The maximum number of znodes that are read concurrently.
    const BATCH: usize = 100;
    let mut found = BTreeMap::new();
    let mut pending = vec!["/".to_owned()];
    while !pending.is_empty() {
        let batch = pending.split_off(pending.len().saturating_sub(BATCH));
        let request = |path: &String| {
            (client.get_nullable(path), client.get_acl(path), client.get_children(path))
        };
        let requests: Vec<_> = batch.iter().map(request).collect();
        for (path, (data, acl, children)) in batch.into_iter().zip(requests) {
            let ((data, stat), (acl, _), (children, _)) =
                (data.await?, acl.await?, children.await?);
            let acl: Vec<_> =
                acl.iter().map(|it| json!([it.perms, it.id.scheme, it.id.id])).collect();
            let stat = json!([
                stat.czxid,
                stat.mzxid,
                stat.ctime,
                stat.mtime,
                stat.version,
                stat.cversion,
                stat.aversion,
                stat.ephemeral_owner,
                stat.data_length,
                stat.num_children,
                stat.pzxid
            ]);
            let data = data.map(|data| BASE64_STANDARD.encode(data));
            pending.extend(
                children.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))),
            );
            found.insert(path, json!({"data": data, "acl": acl, "stat": stat}));
        }
    }
    Ok(found)
}

/// Checks that the server at `address` has exactly the expected znodes.
async fn compare_tree(address: &str, expected: &Expected, is_restored: bool) -> Result<()> {
    let client = Client::connect(Options::new(address)).await?;
    client.add_auth("digest", SUPER_USER).await?;
    client.sync("/").await?;
    let found = tree(&client).await?;
    client.close().await?;
    let mut mismatches = Vec::new();
    for path in expected.tree.keys().chain(found.keys()).collect::<BTreeSet<_>>() {
        let (expected, found) = (json!(expected.tree.get(path)), json!(found.get(path)));
        let is_extended =
            is_restored && path.ends_with("/dead") && has_more_discards(&expected, &found);
        if expected != found && !is_extended {
            mismatches.push(format!("{path} is {found}, expected {expected}"));
        }
    }
    ensure!(mismatches.is_empty(), "{}", mismatches.join("\n"));
    Ok(())
}

/// Returns `true` if a queue's `dead` znode differs only in the range of job numbers that a restore
/// has added to its list.
fn has_more_discards(expected: &Value, found: &Value) -> bool {
    let split = |node: &Value| {
        let mut node = node.clone();
        let data =
            BASE64_STANDARD.decode(node.get_mut("data")?.take().as_str().unwrap_or("")).ok()?;
        // The length of the data.
        node["stat"][8] = Value::Null;
        let list: Value = serde_json::from_slice(&data).unwrap_or_default();
        let ranges = Vec::<[u64; 2]>::deserialize(&list["discarded"]).unwrap_or_default();
        Some((node, ranges))
    };
    let Some(((expected, before), (found, after))) = split(expected).zip(split(found)) else {
        return false;
    };
    let is_kept = |old: &[u64; 2]| after.iter().any(|new| new[0] <= old[0] && old[1] <= new[1]);
    expected == found && after.len() <= before.len() + 1 && before.iter().all(is_kept)
}

/// Checks that the open session can be resumed, and that closing it deletes its ephemeral znodes.
async fn resume_session(servers: &[ServerProcess], expected: &Expected) -> Result<()> {
    let password =
        u128::from_str_radix(&expected.password, 16).context("invalid session password")?;
    let token = SessionToken { id: expected.session, password: password.to_be_bytes() };
    let hosts: Vec<&str> = servers.iter().map(ServerProcess::address).collect();
    let mut options = Options::new(hosts.join(","));
    options.session = Some(token);
    let client = Client::connect(options).await?;
    let owned = client.get_ephemerals("/").await?;
    let is_owner = |node: &&Value| node["stat"][7] == expected.session;
    let wanted = expected.tree.values().filter(is_owner).count();
    if client.session() != Some(token) || owned.len() != wanted || wanted == 0 {
        bail!("expected to resume a session with {wanted} ephemeral znodes, found {owned:?}");
    }
    client.close().await?;
    let other = Client::connect(Options::new(hosts[0])).await?;
    other.sync("/").await?;
    for path in owned {
        if other.exists(&path).await?.is_some() {
            bail!("{path} still exists after its session was closed");
        }
    }
    Ok(other.close().await?)
}

/// Runs one of the scripts in this directory, which finish a stored App with the current package.
async fn run_script(
    python: &Path,
    name: &str,
    address: &str,
    argument: impl AsRef<OsStr>,
) -> Result<()> {
    let script = workspace::root().join("dev/conformance/src/commands/released").join(name);
    let mut command = tokio::process::Command::new(python);
    command.arg(script).arg(address).arg(argument);
    let output = command.kill_on_drop(true).output().await?;
    ensure!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

/// Retries the failed job, and checks that every job of the workflows reaches its result.
async fn finish_workflows(address: &str, flows: &Flows) -> Result<()> {
    let client = Client::connect(Options::new(address)).await?;
    let failed = JobId::parse(&flows.retry).context("invalid ID of the failed job")?;
    ensure!(TaskQueue::new(client.clone(), FLOWS).retry(&failed).await?, "{failed} has not failed");
    client.close().await?;
    let add = |call: Value| {
        let numbers = call["args"][0].as_array()?.iter().map(Value::as_i64);
        Some(numbers.sum::<Option<i64>>()? + call["kwargs"]["extra"].as_i64().unwrap_or(0))
    };
    run_waiting_jobs(address, FLOWS, &flows.results, add).await
}

/// Checks that a current master and worker complete the waiting jobs of the queue at `root`, and
/// that every job has its expected result. `handler` computes a result from a JSON payload.
async fn run_waiting_jobs(
    address: &str,
    root: &str,
    expected: &BTreeMap<String, i64>,
    handler: fn(Value) -> Option<i64>,
) -> Result<()> {
    let client = Client::connect(Options::new(address)).await?;
    let master = Master::start(&client, root, MasterOptions::new("current")).await?;
    let abilities = ["()", "triple()", "add()"].map(str::to_owned).into();
    let options = WorkerOptions { abilities, ..WorkerOptions::new("current", 2) };
    let worker = Worker::start(&client, root, options).await?;
    let work = async {
        while let Some(event) = worker.next().await {
            let WorkerEvent::Assigned(job) = event else { continue };
            let result = handler(serde_json::from_slice(&job.payload)?);
            worker.complete(&job, result.context("invalid payload")?.to_string().into()).await?;
        }
        Err(anyhow!("the worker stopped before all jobs were complete"))
    };
    let results = async {
        let queue = TaskQueue::new(client.clone(), root);
        for (name, wanted) in expected {
            let job = JobId::parse(name).with_context(|| format!("invalid job ID {name}"))?;
            let result = queue.result(&job).await?.result;
            if result.as_deref() != Ok(wanted.to_string().as_bytes()) {
                bail!("job {name} returned {result:?}, expected {wanted}");
            }
        }
        Ok(())
    };
    tokio::select! {
        outcome = work => outcome,
        outcome = results => outcome,
    }?;
    worker.stop().await?;
    master.stop().await?;
    Ok(client.close().await?)
}
