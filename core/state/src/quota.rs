//! Quotas, which limit the number of znodes and bytes in a subtree.
//!
//! The limits for `/a` are stored in `/zookeeper/quota/a/zookeeper_limits`, and its current usage
//! is stored in `/zookeeper/quota/a/zookeeper_stats`. Both znodes use ZooKeeper's text format. If
//! quotas are nested, only the deepest one applies. A quota on the root is ignored.
//!
//! Usage is part of the replicated state. A write that changes the subtree also updates the usage
//! in the same transaction.

mod oversized;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use arcstr::ArcStr;
use oversized::Ledger;
pub use oversized::OversizedGrowth;
use pinfold_proto::error::ErrorCode;

use crate::initial::{QUOTA, ROOT};
use crate::machine::{StateMachine, Write};

const LIMITS: &str = "/zookeeper_limits";
const STATS: &str = "/zookeeper_stats";

const COUNT: &str = "count";
const BYTES: &str = "bytes";
const COUNT_HARD: &str = "countHardLimit";
const BYTES_HARD: &str = "byteHardLimit";

/// The maximum number of bytes parsed from a limits or stats znode.
///
/// Every write under a quota reads the limits znode and rewrites the stats znode. Any client can
/// store data in those znodes, so we must bound the cost of parsing them.
const MAX_TEXT_BYTES: usize = 1024;

/// A quota limit that a write exceeded. The write may have been rejected as a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Exceeded {
    /// The path that the quota is set on.
    pub path: ArcStr,
    /// The resource that is over its limit, either `count` or `bytes`.
    pub what: &'static str,
    /// The usage including this write.
    pub would_be: i64,
    /// The configured limit.
    pub limit: i64,
    /// Whether this is a hard limit, which rejects the write. Exceeding a soft limit is only
    /// reported.
    pub is_hard: bool,
}

/// The limits and current usage of a subtree that has a quota.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quota {
    /// The root of the subtree.
    pub path: ArcStr,
    /// The number of znodes in the subtree, including its root.
    pub nodes: i64,
    /// The hard limit on znodes if one is set, and the soft limit otherwise. -1 means unlimited.
    pub max_nodes: i64,
    /// The total size of the data in the subtree, in bytes.
    pub bytes: i64,
    /// The hard limit on bytes if one is set, and the soft limit otherwise. -1 means unlimited.
    pub max_bytes: i64,
}

/// The paths that have a quota, and the long paths and ACLs below them.
#[derive(Debug, Default)]
pub(crate) struct Quotas {
    owners: BTreeSet<ArcStr>,
    oversized: Ledger,
}

impl Quotas {
    /// Updates the set after a znode is created or deleted. Paths other than limits znodes are
    /// ignored.
    pub(crate) fn track(&mut self, path: &str, exists: bool) {
        let Some(owner) = quota_root(path, LIMITS) else { return };
        self.recharge(owner, |quotas| {
            if exists {
                quotas.owners.insert(owner.into());
            } else {
                quotas.owners.remove(owner);
            }
        });
    }

    /// Returns the closest path with a quota, searching `path` itself and then its ancestors.
    fn closest_quota(&self, path: &str) -> Option<ArcStr> {
        if self.owners.is_empty() {
            return None;
        }
        let mut current = path;
        while current.len() > 1 {
            if let Some(owner) = self.owners.get(current) {
                return Some(owner.clone());
            }
            current = &current[..current.rfind('/')?];
        }
        None
    }
}

/// The named values stored in a limits or stats znode. A missing value reads as -1.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct QuotaValues(BTreeMap<String, i64>);

impl QuotaValues {
    /// Parses the contents of a limits or stats znode, skipping malformed fields.
    fn parse(data: Option<&[u8]>) -> QuotaValues {
        let data = data.unwrap_or_default();
        let text = String::from_utf8_lossy(&data[..data.len().min(MAX_TEXT_BYTES)]);
        let pairs = text.split([',', ';']).filter_map(|pair| {
            let mut parts = pair.split('=');
            let name = parts.next()?;
            let value = parts.next()?;
            Some((name.to_owned(), value.parse().ok()?))
        });
        QuotaValues(pairs.collect())
    }

    fn get(&self, name: &str) -> i64 {
        self.0.get(name).copied().unwrap_or(-1)
    }

    /// Returns the effective limit and whether it is a hard limit. A hard limit overrides a soft
    /// limit.
    fn limit(&self, soft: &str, hard: &str) -> EffectiveLimit {
        let is_hard = self.get(hard) > -1;
        EffectiveLimit { limit: self.get(if is_hard { hard } else { soft }), is_hard }
    }

    fn set(&mut self, name: &str, value: i64) {
        self.0.insert(name.to_owned(), value);
    }
}

impl fmt::Display for QuotaValues {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{COUNT}={},{BYTES}={}", self.get(COUNT), self.get(BYTES))?;
        let mut others = self.0.iter().filter(|(name, _)| *name != COUNT && *name != BYTES);
        // We write an extra `=` after the byte count. Without that `=`, old clients would parse the
        // remaining fields as part of the byte count.
        let Some((name, value)) = others.next() else { return Ok(()) };
        write!(f, "=;{name}={value}")?;
        others.try_for_each(|(name, value)| write!(f, ";{name}={value}"))
    }
}

/// The limit that a quota enforces for znodes or for bytes.
struct EffectiveLimit {
    /// The limit, or a negative number if there is none.
    limit: i64,
    is_hard: bool,
}

/// The change that a write makes to a quota's usage. Both numbers may be negative.
#[derive(Clone, Copy)]
pub(crate) struct UsageChange {
    pub(crate) nodes: i64,
    pub(crate) bytes: i64,
}

impl StateMachine {
    /// Returns all quotas, ordered by path.
    pub fn quotas(&self) -> impl Iterator<Item = Quota> {
        self.tree.quotas().owners.iter().map(|path| {
            let limits = self.read_values(path, LIMITS).unwrap_or_default();
            let stats = self.read_values(path, STATS).unwrap_or_default();
            Quota {
                path: path.clone(),
                nodes: stats.get(COUNT),
                max_nodes: limits.limit(COUNT, COUNT_HARD).limit,
                bytes: stats.get(BYTES),
                max_bytes: limits.limit(BYTES, BYTES_HARD).limit,
            }
        })
    }

    /// Checks whether adding `nodes` znodes and `bytes` bytes at `path` stays within the quota.
    /// Exceeded limits are recorded in `write`, and only a hard limit causes an error.
    pub(crate) fn check_quota(
        &self,
        write: &mut Write<'_>,
        path: &str,
        UsageChange { nodes, bytes }: UsageChange,
    ) -> Result<(), ErrorCode> {
        if !write.enforce_quota {
            return Ok(());
        }
        let Some(owner) = self.tree.quotas().closest_quota(path) else { return Ok(()) };
        let limits = self.read_values(&owner, LIMITS);
        let stats = self.read_values(&owner, STATS);
        let (Some(limits), Some(stats)) = (limits, stats) else { return Ok(()) };
        for (what, hard, added) in [(COUNT, COUNT_HARD, nodes), (BYTES, BYTES_HARD, bytes)] {
            let EffectiveLimit { limit, is_hard } = limits.limit(what, hard);
            let would_be = stats.get(what).saturating_add(added);
            if added == 0 || limit <= -1 || would_be <= limit {
                continue;
            }
            write.exceeded.push(Exceeded { path: owner.clone(), what, would_be, limit, is_hard });
            if is_hard {
                return Err(ErrorCode::QuotaExceeded);
            }
        }
        Ok(())
    }

    /// Adds `nodes` and `bytes`, which may be negative, to the usage of the quota that covers
    /// `path`. Returns `true` if a stats znode was updated.
    pub(crate) fn charge(&mut self, path: &str, UsageChange { nodes, bytes }: UsageChange) -> bool {
        let Some(owner) = self.tree.quotas().closest_quota(path) else { return false };
        let Some(mut stats) = self.read_values(&owner, STATS) else { return false };
        stats.set(COUNT, stats.get(COUNT).saturating_add(nodes));
        stats.set(BYTES, stats.get(BYTES).saturating_add(bytes));
        self.write_stats(&owner, &stats);
        true
    }

    /// Initializes a newly created stats znode by measuring the subtree that it tracks. Does
    /// nothing if `path` is not a stats znode.
    pub(crate) fn init_stats(&mut self, path: &str) {
        let Some(owner) = quota_root(path, STATS) else { return };
        let mut nodes = 0;
        let mut bytes = 0;
        let mut stack: Vec<ArcStr> = vec![owner.into()];
        while let Some(path) = stack.pop() {
            let Some(node) = self.tree.get(&path) else { continue };
            nodes += 1;
            bytes += node.data_length() as i64;
            stack.extend(node.children().cloned());
        }
        let mut stats = QuotaValues::default();
        stats.set(COUNT, nodes);
        stats.set(BYTES, bytes);
        self.write_stats(owner, &stats);
    }

    fn read_values(&self, owner: &str, name: &str) -> Option<QuotaValues> {
        let node = self.tree.get(&format!("{QUOTA}{owner}{name}"))?;
        Some(QuotaValues::parse(node.data.as_deref()))
    }

    fn write_stats(&mut self, owner: &str, stats: &QuotaValues) {
        let text = stats.to_string();
        self.tree.update(&format!("{QUOTA}{owner}{STATS}"), |node| {
            node.data = Some(Arc::from(text.as_bytes()));
        });
    }
}

/// Given the path of a limits or stats znode, returns the path that the quota applies to.
///
/// `name` selects either limits znodes or stats znodes. Returns `None` if `path` is not a quota
/// znode that ends with `name`.
fn quota_root<'a>(path: &'a str, name: &str) -> Option<&'a str> {
    let owner = path.strip_prefix(QUOTA)?.strip_suffix(name)?;
    (owner.starts_with(ROOT) && owner.len() > 1).then_some(owner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_format_matches_zookeeper() {
        for text in [
            "count=3,bytes=-1",
            "count=-1,bytes=-1=;byteHardLimit=7",
            "count=1,bytes=2=;byteHardLimit=3;countHardLimit=4",
        ] {
            assert_eq!(QuotaValues::parse(Some(text.as_bytes())).to_string(), text);
        }
        let malformed = QuotaValues::parse(Some(b"count=,bytes=x,,=;other"));
        assert_eq!(malformed.to_string(), "count=-1,bytes=-1");
        assert_eq!(QuotaValues::parse(None).get(COUNT), -1);
        let long = format!("{}=1,count=3", "x".repeat(1 << 20));
        assert_eq!(QuotaValues::parse(Some(long.as_bytes())), QuotaValues::default());
    }

    #[test]
    fn deepest_quota_applies_and_root_quota_is_ignored() {
        let mut quotas = Quotas::default();
        for owner in ["/a", "/a/b", ""] {
            quotas.track(&format!("{QUOTA}{owner}{LIMITS}"), true);
        }
        quotas.track(&format!("{QUOTA}/c{STATS}"), true);
        let closest = |path: &str| quotas.closest_quota(path).map(|owner| owner.to_string());
        assert_eq!(closest("/a/b/c").as_deref(), Some("/a/b"));
        assert_eq!(closest("/a/bb").as_deref(), Some("/a"));
        assert_eq!(closest("/a").as_deref(), Some("/a"));
        assert_eq!((closest("/ab"), closest("/c"), closest("/")), (None, None, None));
    }
}
