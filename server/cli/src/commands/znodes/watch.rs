//! `pinfold watch`, which prints the changes of znodes or runs a program for each.
//!
//! A persistent watch misses the changes that are made while its client is disconnected. After each
//! reconnection, the command therefore compares the znodes with what it has reported.

mod known;

use std::ffi::OsString;
use std::io::ErrorKind;
use std::iter::{from_fn, once};

use clap::Args;
use pinfold_client::{AddWatchMode, Client, Error, EventKind, Outcome, WatchEvent};
use serde_json::json;

use self::known::KnownZnodes;
use super::{Target, text};
use crate::commands::Failure;
use crate::commands::credentials::Inheritance;

/// The maximum number of events that `watch` prints with one write.
const EVENTS_PER_WRITE: usize = 256;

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

pub(super) async fn watch(arguments: &Watch) -> Result<u8, Failure> {
    arguments.target.run(async |client, path| report_changes(arguments, client, path).await).await
}

/// Reports the changes at `path` until standard output is closed or the watch is lost.
async fn report_changes(arguments: &Watch, client: &Client, path: &str) -> Result<(), Failure> {
    let mut states = client.states();
    states.mark_unchanged();

    // The watch comes first, so that it covers the changes during the first read.
    let mode = if arguments.recursive {
        AddWatchMode::PersistentRecursive
    } else {
        AddWatchMode::Persistent
    };
    let mut watch = client.repeat_freely(|| client.add_watch(path, mode)).await?;
    let known = KnownZnodes::read(client, path, arguments.recursive).await;
    let mut known = known.map_err(read_failure)?;

    loop {
        let (mut events, has_reconnected): (Vec<_>, bool) = tokio::select! {
            biased;
            Ok(()) = states.changed() => {
                // The events of the old connection precede the changes that it has missed.
                let is_connected = states.borrow_and_update().is_connected();
                (from_fn(|| watch.try_next()).collect(), is_connected)
            }
            first = watch.next() => {
                let first = first.ok_or_else(session_ended)?;
                let ready = once(first).chain(from_fn(|| watch.try_next()));
                (ready.take(EVENTS_PER_WRITE).collect(), false)
            }
        };

        // The changes before an overflow are delivered before the command fails.
        let overflow = events.pop_if(|event| event.is_overflow());
        for event in &events {
            known.record(event);
        }
        if !report(arguments, &events).await? {
            return Ok(());
        }
        if overflow.is_some() {
            let limit = client.options().unread_event_limit;
            return Err(Failure::Lost(format!(
                "{path}: the watch was removed because {limit} changes were waiting; use a faster \
                 reader or watch fewer znodes"
            )));
        }

        if has_reconnected {
            let missed = known.catch_up(client).await.map_err(read_failure)?;
            if !report(arguments, &missed).await? {
                return Ok(());
            }
        }
    }
}

fn session_ended() -> Failure {
    Failure::Lost("the watch was removed because the session ended".to_owned())
}

fn read_failure(error: Error) -> Failure {
    if error.outcome() == Outcome::SessionOver { session_ended() } else { error.into() }
}

/// Prints `events`, or runs the program for each. Returns `false` if standard output is closed.
async fn report(arguments: &Watch, events: &[WatchEvent]) -> Result<bool, Failure> {
    let Watch { target, command, inheritance, .. } = arguments;
    if !command.is_empty() {
        for event in events {
            run(command, *inheritance, event).await?;
        }
        return Ok(true);
    }

    let line = |event: &WatchEvent| {
        if target.json {
            format!("{}\n", json!({ "event": kind(event), "path": event.path }))
        } else {
            format!("{} {}\n", kind(event), text::line(&event.path))
        }
    };
    for batch in events.chunks(EVENTS_PER_WRITE) {
        if !text::stream_stdout(batch.iter().map(line).collect()).await? {
            return Ok(false);
        }
    }
    Ok(true)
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
