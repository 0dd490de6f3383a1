//! `pinfold quota`, which reads and writes the limits that ZooKeeper stores under
//! `/zookeeper/quota`.

use std::collections::BTreeMap;

use clap::Args;
use pinfold_client::internal::has_default_acl;
use pinfold_client::{Acl, Client, CreateMode, ErrorCode, Perms};
use pinfold_state::acl::allows;
use serde_json::json;

use super::{Target, write_stdout};
use crate::commands::Failure;
use crate::commands::session::reject_final_slash;

const QUOTA: &str = "/zookeeper/quota";
const COUNT: &str = "count";
const BYTES: &str = "bytes";
const COUNT_HARD: &str = "countHardLimit";
const BYTES_HARD: &str = "byteHardLimit";

/// Arguments of `quota`.
#[derive(Debug, Args)]
pub(crate) struct Quota {
    /// Sets a soft limit on the number of znodes in the subtree, including its root. The servers
    /// log a warning when the limit is exceeded.
    #[arg(short = 'n', value_name = "NUMBER")]
    count: Option<u64>,
    /// Sets a soft limit on the total bytes of data. The servers log a warning when the limit is
    /// exceeded.
    #[arg(short = 'b', value_name = "BYTES")]
    bytes: Option<u64>,
    /// Sets a hard limit on the number of znodes. Servers with enforceQuota=true reject writes that
    /// exceed it.
    #[arg(short = 'N', value_name = "NUMBER")]
    count_hard: Option<u64>,
    /// Sets a hard limit on the total bytes of data. Servers with enforceQuota=true reject writes
    /// that exceed it.
    #[arg(short = 'B', value_name = "BYTES")]
    bytes_hard: Option<u64>,
    /// Removes all limits from the znode.
    #[arg(short, long, conflicts_with_all = ["count", "bytes", "count_hard", "bytes_hard"])]
    delete: bool,
    #[command(flatten)]
    target: Target,
}

/// Parses the named values in a quota znode, such as `count=5,bytes=-1=;countHardLimit=9`.
fn parse(text: &[u8]) -> BTreeMap<String, i64> {
    let text = String::from_utf8_lossy(text);
    let pairs = text.split([',', ';']).filter_map(|pair| {
        let mut parts = pair.split('=');
        Some((parts.next()?.to_owned(), parts.next()?.parse().ok()?))
    });
    pairs.collect()
}

fn format_limits(limits: &BTreeMap<String, i64>) -> String {
    let limit = |name| limits.get(name).copied().unwrap_or(-1);
    let mut text = format!("{COUNT}={},{BYTES}={}", limit(COUNT), limit(BYTES));
    let hard = [BYTES_HARD, COUNT_HARD].into_iter().filter(|name| limit(name) > -1);
    for (index, name) in hard.enumerate() {
        // Write an extra `=` before the hard limits. Older ZooKeeper releases do not support hard
        // limits, and they stop parsing at this `=`.
        let separator = if index == 0 { "=;" } else { ";" };
        text += &format!("{separator}{name}={}", limit(name));
    }
    text
}

pub(super) async fn quota(arguments: &Quota) -> Result<u8, Failure> {
    let Quota { count, bytes, count_hard, bytes_hard, delete, target } = arguments;
    let requested =
        [(COUNT, count), (BYTES, bytes), (COUNT_HARD, count_hard), (BYTES_HARD, bytes_hard)];
    let requested: Vec<(&str, i64)> = requested
        .into_iter()
        .filter_map(|(name, limit)| Some((name, i64::try_from((*limit)?).unwrap_or(i64::MAX))))
        .collect();
    if *delete || !requested.is_empty() {
        reject_final_slash(&target.path)?;
    }
    let work = async |client: &Client, path: &str| {
        if client.options().hosts.contains('/') {
            let reason = "quotas are stored outside the chroot";
            return Err(Failure::System(format!(
                "{path}: {reason}; remove the chroot from --hosts"
            )));
        }
        let quota_path = format!("{QUOTA}{}", path.trim_end_matches('/'));
        let limits = format!("{quota_path}/zookeeper_limits");
        let stats = format!("{quota_path}/zookeeper_stats");
        if *delete {
            for path in [&limits, &stats] {
                ignore_no_node(client.delete(path, -1).await)?;
            }
            return Ok(());
        }
        if path == "/" {
            let reason = "the root cannot have a quota; set one on each top-level znode, or limit \
                          all data with the server setting pinfold.dataBytes";
            return Err(Failure::System(format!("{path}: {reason}")));
        }
        let current = match client.get(&limits).await {
            Ok((data, _)) => Some(parse(&data)),
            Err(error) if error.is(ErrorCode::NoNode) => None,
            Err(error) => return Err(error.into()),
        };
        if requested.is_empty() {
            let Some(current) = current else {
                return Err(Failure::System(format!("{path}: the znode has no quota")));
            };
            let used = client.get(&stats).await.map(|(data, _)| parse(&data)).unwrap_or_default();
            return print_quota(path, &current, &used, target.json);
        }
        if client.exists(path).await?.is_none() {
            return Err(Failure::System(format!("{path}: the znode does not exist")));
        }
        let mut merged = current.clone().unwrap_or_default();
        merged.extend(requested.iter().map(|(name, limit)| ((*name).to_owned(), *limit)));
        let text = format_limits(&merged);
        if current.is_some() {
            return Ok(client.set(&limits, text, -1).await.map(drop)?);
        }
        let names = path.split('/').filter(|name| !name.is_empty());
        let mut parent = QUOTA.to_owned();
        for name in names {
            parent = format!("{parent}/{name}");
            create(client, &parent, "").await?;
        }
        create(client, &limits, &text).await?;
        // The zeros are only initial values. When the stats znode is created, the servers fill in
        // the subtree's actual znode count and size.
        create(client, &stats, "count=0,bytes=0").await
    };
    target.run(work).await
}

fn ignore_no_node(result: Result<(), pinfold_client::Error>) -> Result<(), Failure> {
    match result {
        Err(error) if !error.is(ErrorCode::NoNode) => Err(error.into()),
        _ => Ok(()),
    }
}

async fn create(client: &Client, path: &str, data: &str) -> Result<(), Failure> {
    let acl = Acl::client_default();
    match client.create(path, data.to_owned(), CreateMode::Persistent, &acl).await {
        Ok(_) if !has_default_acl(client) => make_readable(client, path).await,
        Err(error) if !error.is(ErrorCode::NodeExists) => Err(error.into()),
        _ => Ok(()),
    }
}

/// Lets everyone read a znode that has inherited a private ACL. A queue that cannot read its quota
/// leaves no room for its jobs to finish.
async fn make_readable(client: &Client, path: &str) -> Result<(), Failure> {
    let (acl, stat) = client.get_acl(path).await?;
    if !allows(&acl, Perms::READ, &[]) {
        client.set_acl(path, &[acl, Acl::read_unsafe()].concat(), stat.aversion).await?;
    }
    Ok(())
}

fn print_quota(
    path: &str,
    limits: &BTreeMap<String, i64>,
    used: &BTreeMap<String, i64>,
    as_json: bool,
) -> Result<(), Failure> {
    let limit = |name| limits.get(name).copied().filter(|limit| *limit > -1);
    let used = |name| used.get(name).copied().unwrap_or_default();
    let output = if as_json {
        json!({
            "path": path, "znodes": used(COUNT), "bytes": used(BYTES),
            "most_znodes": limit(COUNT), "most_bytes": limit(BYTES),
            "most_znodes_hard": limit(COUNT_HARD), "most_bytes_hard": limit(BYTES_HARD),
        })
        .to_string()
    } else {
        let format_limit = |name| limit(name).map_or("-".to_owned(), |limit| limit.to_string());
        format!(
            "znodes  {} of {}, at all {}\nbytes   {} of {}, at all {}",
            used(COUNT),
            format_limit(COUNT),
            format_limit(COUNT_HARD),
            used(BYTES),
            format_limit(BYTES),
            format_limit(BYTES_HARD)
        )
    };
    write_stdout(&format!("{output}\n")).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_round_trip_in_zookeeper_format() {
        let text = "count=5,bytes=-1=;byteHardLimit=70;countHardLimit=9";
        let limits = parse(text.as_bytes());
        assert_eq!(limits[COUNT_HARD], 9);
        assert_eq!(limits[BYTES], -1);
        assert_eq!(format_limits(&limits), text);
        assert_eq!(format_limits(&parse(b"count=5,bytes=7")), "count=5,bytes=7");
    }
}
