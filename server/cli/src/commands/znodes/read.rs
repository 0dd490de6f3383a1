//! Read-only znode commands: `ls`, `get`, `stat` and `tree`.

use clap::Args;
use serde_json::json;

use super::{Target, list_subtree, text, write_stdout};
use crate::commands::Failure;
use crate::output;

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
