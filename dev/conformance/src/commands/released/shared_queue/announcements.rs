//! Checks the values that current masters and workers write only for the last release.
//!
//! Without some of them, the last release would only be slower, or go wrong in a race. The other
//! scenarios cannot be relied on to notice that, so these checks read the values themselves.

use std::ffi::OsString;
use std::io::{BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use pinfold_client::{Client, Options};
use serde_json::{Value, json};
use xtask::build::release::Programs;
use xtask::build::{node, python, workspace};

use super::{POLL_INTERVAL, QueueProcess, ROUND_TIMEOUT};

const ROOT: &str = "/announced";

/// Checks the registration of a current worker.
pub(super) async fn registration(hosts: &str, current: &Programs) -> Result<()> {
    let _worker = QueueProcess::start(current, [hosts, ROOT, "worker", "current"])?;
    let client = Client::connect(Options::new(hosts)).await?;
    let name = first_child(&client, "workers").await?;
    let (record, _) = client.get(&format!("{ROOT}/workers/{name}")).await?;
    let head = serde_json::Deserializer::from_slice(&record).into_iter().next();

    // Read by 0.1.10.
    let expected =
        json!({"records_starts": true, "runs_ordinary": true, "links": true, "links_version": 2});
    expect_fields(&head.context("the registration is empty")??, &expected)
}

/// Checks the name of a current master's znode.
pub(super) async fn master_name(hosts: &str, current: &Programs) -> Result<()> {
    let _master = QueueProcess::start(current, [hosts, ROOT, "master", "current"])?;
    let client = Client::connect(Options::new(hosts)).await?;
    let name = first_child(&client, "master").await?;

    // Read by 0.1.10.
    let tagged = name.trim_end_matches(|c: char| c.is_ascii_digit());
    ensure!(tagged.ends_with("-marks-"), "{name} lacks -marks- before its sequence number");
    Ok(())
}

/// Starts a current child in `language` as the released `pinfold work` does, and checks the first
/// message that it sends.
pub(super) fn greeting(released: &Programs, current: &Programs, language: &str) -> Result<()> {
    let (socket, childs_socket) = UnixStream::pair()?;
    socket.set_read_timeout(Some(ROUND_TIMEOUT))?;
    let mut command = Command::new(&released.pinfold);
    command.args(["work-child", "--"]).args(child_command(current, language)?);
    command.current_dir(workspace::root().join("examples/app")).env("PYTHONDONTWRITEBYTECODE", "1");
    command.stdin(OwnedFd::from(childs_socket)).process_group(0);
    let _child = QueueProcess::spawn(command)?;

    let mut line = String::new();
    BufReader::new(&socket).read_line(&mut line).context("the child sent no greeting")?;
    // Read by 0.1.10.
    let expected =
        json!({"confirms_starts": true, "queues_starts": true, "withholds_partial_results": true});
    expect_fields(&serde_json::from_str(&line)?, &expected)
}

/// Builds a child in `language`, and returns the command line that starts it in examples/app.
fn child_command(current: &Programs, language: &str) -> Result<Vec<OsString>> {
    let (program, arguments) = match language {
        "python" => (python::interpreter()?, vec!["-m", "pinfold._app.child", "tasks:app"]),
        "node" => {
            node::prepare()?;
            ("node".into(), vec!["../../node/dist/app/child/main.js", "tasks.mjs"])
        }
        _ => (current.queue_process.clone(), vec!["", ROOT, "app", ""]),
    };
    Ok([program.into()].into_iter().chain(arguments.into_iter().map(Into::into)).collect())
}

/// Waits until the znode `name` of the queue has a child, and returns the child's name.
async fn first_child(client: &Client, name: &str) -> Result<String> {
    let path = format!("{ROOT}/{name}");
    loop {
        if client.exists(&path).await?.is_some()
            && let Some(child) = client.get_children(&path).await?.0.pop()
        {
            return Ok(child);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails unless the object `found` has every field of the object `expected`, with the same value.
fn expect_fields(found: &Value, expected: &Value) -> Result<()> {
    let mut missing = expected.as_object().cloned().context("expected an object")?;
    missing.retain(|name, value| found[name] != *value);
    ensure!(missing.is_empty(), "{} is missing from {found}", Value::from(missing));
    Ok(())
}
