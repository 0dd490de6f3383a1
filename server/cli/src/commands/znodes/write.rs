//! Commands that modify znodes: `create`, `set`, `delete` and `acl`.

use std::time::Duration;

use clap::Args;
use pinfold_client::{Acl, Client, CreateMode};
use serde_json::json;

use super::copy::{ZnodeWrite, write_all};
use super::{Target, list_subtree, subtree_acl, text, write_stdout};
use crate::commands::session::{input_failure, reject_final_slash};
use crate::commands::text::parse_acls;
use crate::commands::{Failure, parse_duration};
use crate::input::read_all;

/// Arguments of `create`.
#[derive(Debug, Args)]
pub(crate) struct Create {
    /// Sets the znode's data. `-` reads it from standard input.
    #[arg(index = 2, default_value = "")]
    data: String,
    /// Sets the znode's ACL, as SCHEME:ID:PERMISSIONS,... Without it, the znode gets the ACL that
    /// --default-acl describes.
    #[arg(index = 3, value_delimiter = ',')]
    acl: Vec<String>,
    /// Appends a sequence number to the name.
    #[arg(short)]
    sequential: bool,
    /// Creates a container, which the server deletes some time after its last child is deleted.
    #[arg(short, conflicts_with_all = ["sequential", "ttl"])]
    container: bool,
    /// Sets a TTL. The server deletes the znode once it has no children and has not been modified
    /// for this long.
    #[arg(short, long, value_name = "TIME", value_parser = parse_duration)]
    ttl: Option<Duration>,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `set`.
#[derive(Debug, Args)]
pub(crate) struct Set {
    /// Gives the new data. `-` reads it from standard input.
    #[arg(index = 2)]
    data: String,
    /// Sets the data only if the znode has this data version. By default, any version matches.
    #[arg(short = 'v', value_name = "VERSION")]
    #[arg(default_value_t = -1, allow_negative_numbers = true, hide_default_value = true)]
    expected: i32,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// Deletes the znode only if it has this data version. By default, any version matches.
    #[arg(short = 'v', value_name = "VERSION")]
    #[arg(default_value_t = -1, allow_negative_numbers = true, hide_default_value = true)]
    expected: i32,
    /// Deletes all descendants too, like zkCli's deleteall.
    #[arg(short, conflicts_with = "expected")]
    recursive: bool,
    #[command(flatten)]
    target: Target,
}

/// Arguments of `acl`.
#[derive(Debug, Args)]
pub(crate) struct AclArgs {
    /// Sets this ACL, as SCHEME:ID:PERMISSIONS,... with permissions from cdrwa. If omitted, the
    /// current ACL is printed.
    #[arg(index = 2, value_delimiter = ',')]
    acl: Vec<String>,
    /// Sets the ACL of all descendants too, including those that are created meanwhile. On a task
    /// queue that is in use, this takes a few seconds longer.
    #[arg(short = 'R', requires = "acl")]
    recursive: bool,
    #[command(flatten)]
    target: Target,
}

/// Returns the bytes of a data argument, reading standard input if the argument is `-`.
fn data(argument: &str, target: &Target) -> Result<Vec<u8>, Failure> {
    if argument != "-" {
        return Ok(argument.as_bytes().to_vec());
    }
    read_all(std::io::stdin(), target.session.max_request())
        .map_err(|error| input_failure("standard input", &error))
}

pub(super) async fn create(arguments: &Create) -> Result<u8, Failure> {
    let target = &arguments.target;
    let data = data(&arguments.data, target)?;
    let mut acl = parse_acls(&arguments.acl)?;
    if acl.is_empty() {
        acl = Acl::client_default();
    }
    let mode = match (arguments.ttl, arguments.sequential) {
        (None, _) if arguments.container => CreateMode::Container,
        (None, false) => CreateMode::Persistent,
        (None, true) => CreateMode::PersistentSequential,
        (Some(_), false) => CreateMode::PersistentTtl,
        (Some(_), true) => CreateMode::PersistentSequentialTtl,
    };
    let ttl_ms = arguments.ttl.map_or(0, |ttl| i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX));
    let work = async |client: &Client, path: &str| {
        let created = match ttl_ms {
            0 => client.create(path, data, mode, &acl).await?,
            _ => client.create_ttl(path, data, mode, &acl, ttl_ms).await?,
        };
        let output = if target.json {
            json!({ "path": created.path }).to_string()
        } else {
            text::line(&created.path)
        };
        write_stdout(&format!("{output}\n")).map(drop)
    };
    target.run(work).await
}

pub(super) async fn set(arguments: &Set) -> Result<u8, Failure> {
    let target = &arguments.target;
    reject_final_slash(&target.path)?;
    let data = data(&arguments.data, target)?;
    let work = async |client: &Client, path: &str| {
        let stat = client.set(path, data, arguments.expected).await?;
        if target.json {
            write_stdout(&format!("{}\n", text::stat_object(&stat))).map(drop)
        } else {
            Ok(())
        }
    };
    target.run(work).await
}

pub(super) async fn delete(arguments: &Delete) -> Result<u8, Failure> {
    reject_final_slash(&arguments.target.path)?;
    let work = async |client: &Client, path: &str| {
        if !arguments.recursive {
            return Ok(client.delete(path, arguments.expected).await?);
        }
        if path == "/" {
            // Reject `/` up front. A recursive delete would remove every other znode and then fail,
            // because the root cannot be deleted.
            return Err(Failure::System(
                "/ cannot be deleted; name its children instead".to_owned(),
            ));
        }
        let children_first = list_subtree(client, path).await?.into_iter().rev();
        let writes: Vec<_> = children_first.map(|path| (path, ZnodeWrite::Delete(-1))).collect();
        write_all(client, "deleting znodes", &writes).await
    };
    arguments.target.run(work).await
}

pub(super) async fn acl(arguments: &AclArgs) -> Result<u8, Failure> {
    let target = &arguments.target;
    let acl = parse_acls(&arguments.acl)?;
    if !acl.is_empty() {
        reject_final_slash(&target.path)?;
    }
    let work = async |client: &Client, path: &str| {
        if acl.is_empty() {
            let (acl, _) = client.get_acl(path).await?;
            let entries: Vec<String> = acl.iter().map(text::acl).collect();
            let output = if target.json {
                format!("{}\n", json!({ "path": path, "acl": entries }))
            } else {
                entries.iter().map(|entry| text::line(entry) + "\n").collect()
            };
            return write_stdout(&output).map(drop);
        }
        if arguments.recursive {
            return subtree_acl::set(client, path, &acl).await;
        }
        Ok(client.set_acl(path, &acl, -1).await.map(drop)?)
    };
    target.run(work).await
}
