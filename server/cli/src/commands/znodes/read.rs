//! Read-only znode commands: `ls`, `get`, `stat`, `tree` and `watch`.

use std::ffi::OsString;
use std::io::ErrorKind;

use clap::Args;
use pinfold_client::{AddWatchMode, EventKind, WatchEvent};
use serde_json::json;

use super::{Target, list_subtree, text, write_stdout};
use crate::commands::Failure;
use crate::commands::credentials::Inheritance;
use crate::output;

/// The maximum number of events that `watch` prints with one write.
const EVENTS_PER_WRITE: usize = 256;

/// Arguments of `ls`.
#[derive(Debug, Args)]
pub(crate) struct Ls {
    /// Prints the znode's metadata (Stat) after its children.
    #[arg(short)]
    stat: bool,
    /// Lists the full paths of the znode and all its descendants.
    #[arg(short = 'R', conflicts_with = "stat")]
    recursive: bool,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `get`.
#[derive(Debug, Args)]
pub(crate) struct Get {
    /// Prints the znode's metadata (Stat) after its data.
    #[arg(short)]
    stat: bool,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `stat`.
#[derive(Debug, Args)]
pub(crate) struct StatArgs {
    #[command(flatten)]
    target: Target,
}

/// Arguments of `tree`.
#[derive(Debug, Args)]
pub(crate) struct Tree {
    #[command(flatten)]
    target: Target,
}

/// Arguments of `watch`.
#[derive(Debug, Args)]
pub(crate) struct Watch {
    /// Watches all descendants too.
    #[arg(short = 'R')]
    recursive: bool,
    /// Runs this program for each change, one run at a time. Its environment contains the event
    /// type in PINFOLD_EVENT and the znode's path in PINFOLD_PATH.
    #[arg(index = 2, last = true, value_name = "CMD")]
    command: Vec<OsString>,
    #[command(flatten)]
    inheritance: Inheritance,
    #[command(flatten)]
    target: Target,
}

pub(super) async fn ls(arguments: &Ls) -> Result<u8, Failure> {
    let Ls { target, stat: with_stat, recursive } = arguments;
    let work = async |client: &pinfold_client::Client, path: &str| {
        if *recursive {
            let paths = list_subtree(client, path).await?;
            let line = |path: &String| {
                if target.json {
                    format!("{}\n", json!({ "path": path }))
                } else {
                    format!("{}\n", text::line(path))
                }
            };
            return write_stdout(&paths.iter().map(line).collect::<String>()).map(drop);
        }
        let (mut names, stat) = client.get_children(path).await?;
        names.sort_unstable();
        let output = if target.json {
            let mut output = json!({ "path": path, "children": names });
            if *with_stat {
                output["stat"] = text::stat_object(&stat);
            }
            format!("{output}\n")
        } else {
            let lines: String = names.iter().map(|name| text::line(name) + "\n").collect();
            lines + &with_stat.then(|| text::stat(&stat)).unwrap_or_default()
        };
        write_stdout(&output).map(drop)
    };
    target.run(work).await
}

pub(super) async fn get(arguments: &Get) -> Result<u8, Failure> {
    let Get { target, stat: with_stat } = arguments;
    let work = async |client: &pinfold_client::Client, path: &str| {
        let (data, stat) = client.get(path).await?;
        if target.json {
            let mut output = json!({ "path": path });
            text::add_data(&mut output, &data);
            if *with_stat {
                output["stat"] = text::stat_object(&stat);
            }
            return write_stdout(&format!("{output}\n")).map(drop);
        }
        if text::is_still_open(output::print_data(&data))? && *with_stat {
            let has_newline = output::is_terminal() || data.ends_with(b"\n");
            write_stdout(&format!("{}{}", if has_newline { "" } else { "\n" }, text::stat(&stat)))?;
        }
        Ok(())
    };
    target.run(work).await
}

pub(super) async fn stat(arguments: &StatArgs) -> Result<u8, Failure> {
    let target = &arguments.target;
    let work = async |client: &pinfold_client::Client, path: &str| {
        let (_, stat) = client.get_children(path).await?;
        let output =
            if target.json { format!("{}\n", text::stat_object(&stat)) } else { text::stat(&stat) };
        write_stdout(&output).map(drop)
    };
    target.run(work).await
}

pub(super) async fn tree(arguments: &Tree) -> Result<u8, Failure> {
    let target = &arguments.target;
    let work = async |client: &pinfold_client::Client, root: &str| {
        let paths = list_subtree(client, root).await?;
        let depth = |path: &str| path.split('/').filter(|name| !name.is_empty()).count();
        let mut output = String::new();
        for batch in paths.chunks(super::BATCH_SIZE) {
            let pending: Vec<_> = batch.iter().map(|path| client.exists(path)).collect();
            for (path, response) in batch.iter().zip(pending) {
                let Some(stat) = response.await? else { continue };
                let bytes = stat.data_length;
                if target.json {
                    output += &format!("{}\n", json!({ "path": path, "data_length": bytes }));
                    continue;
                }
                let indent = "  ".repeat(depth(path) - depth(root));
                let name =
                    if path == root { path } else { path.rsplit('/').next().unwrap_or_default() };
                let owner = if stat.is_ephemeral() { ", ephemeral" } else { "" };
                output += &format!("{indent}{} ({bytes} bytes{owner})\n", text::line(name));
            }
        }
        write_stdout(&output).map(drop)
    };
    target.run(work).await
}

pub(super) async fn watch(arguments: &Watch) -> Result<u8, Failure> {
    let Watch { target, recursive, command, inheritance } = arguments;
    let work = async |client: &pinfold_client::Client, path: &str| {
        let mode =
            if *recursive { AddWatchMode::PersistentRecursive } else { AddWatchMode::Persistent };
        let mut watch = client.add_watch(path, mode).await?;
        let line = |event: &WatchEvent| {
            if target.json {
                format!("{}\n", json!({ "event": kind(event), "path": event.path }))
            } else {
                format!("{} {}\n", kind(event), text::line(&event.path))
            }
        };

        while let Some(first) = watch.next().await {
            let ready = std::iter::once(first).chain(std::iter::from_fn(|| watch.try_next()));
            let mut events: Vec<_> = ready.take(EVENTS_PER_WRITE).collect();
            // The changes before an overflow are delivered before the command fails.
            let overflow = events.pop_if(|event| event.is_overflow());
            if !command.is_empty() {
                for event in &events {
                    run(command, *inheritance, event).await?;
                }
            } else if !text::stream_stdout(events.iter().map(line).collect()).await? {
                return Ok(());
            }
            if overflow.is_some() {
                let limit = client.options().unread_event_limit;
                return Err(Failure::Lost(format!(
                    "{path}: the watch was removed because {limit} changes were waiting; use a \
                     faster reader or watch fewer znodes"
                )));
            }
        }
        Err(Failure::Lost("the watch was removed because the session ended".to_owned()))
    };
    target.run(work).await
}

/// Returns ZooKeeper's name for the type of `event`.
fn kind(event: &WatchEvent) -> &'static str {
    match event.kind {
        EventKind::Created => "NodeCreated",
        EventKind::Deleted => "NodeDeleted",
        EventKind::DataChanged => "NodeDataChanged",
        EventKind::ChildrenChanged => "NodeChildrenChanged",
        _ => "WatchRemoved",
    }
}

/// Runs the program for one event and waits for it to exit. Its exit status is ignored.
async fn run(
    command: &[OsString],
    inheritance: Inheritance,
    event: &WatchEvent,
) -> Result<(), Failure> {
    let Some((program, arguments)) = command.split_first() else { return Ok(()) };
    let mut command = tokio::process::Command::new(program);
    command.args(arguments).env("PINFOLD_EVENT", kind(event)).env("PINFOLD_PATH", &event.path);
    inheritance.apply(&mut command);
    match command.kill_on_drop(true).status().await {
        Ok(_) => Ok(()),
        Err(error) => {
            let output = format!("{}: {error}", program.display());
            Err(match error.kind() {
                ErrorKind::NotFound => Failure::ProgramNotFound(output),
                _ => Failure::System(output),
            })
        }
    }
}
