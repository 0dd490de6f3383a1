//! Keeps part of a hard quota free, so that accepted jobs can finish.
//!
//! Workers and masters register as znodes, and a job's record grows on its way to a result. If
//! submitters filled the quota, no job could finish and nothing would free any room.

use std::cmp::max_by_key;
use std::iter::successors;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use pinfold_client::ErrorCode::QuotaExceeded;
use pinfold_client::{Client, Error, Watch};
use tokio::time::Instant;

use super::{READING_LIFETIME, count_waiting};
use crate::base::payload::encode;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::parent;
use crate::jobs::layout::Layout;
use crate::jobs::record::JobHead;
use crate::jobs::record::call_receipt::receipt_of;

/// The reserve is a tenth of the limit. For a small limit it is a quarter, up to this amount.
const SMALL_RESERVE: Usage = Usage { znodes: 64, bytes: 64 << 10 };
/// The amount by which a job is expected to grow when it finishes.
const GROWTH: Usage = Usage { znodes: 0, bytes: 512 };
/// The growth of a job with `on_failure`, which includes that second job and its result.
const GROWTH_WITH_FAILURE_JOB: Usage = Usage { znodes: 1, bytes: 3 * GROWTH.bytes };
/// An upper bound on the data of an idempotence key's znode, in bytes.
const KEY_BYTES: i64 = 96;
/// A submitter uses one part in this many of the free room before it reads the usage again.
const SHARES: i64 = 64;
/// The value of a limit that is not set.
const UNLIMITED: i64 = i64::MAX;

/// An amount of the two resources that a quota limits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Usage {
    znodes: i64,
    bytes: i64,
}

impl Usage {
    /// Returns the room that a job needs until it has finished.
    fn of_job((head, payload): &(JobHead, Bytes)) -> Usage {
        let keys = i64::from(!head.options.key.is_empty());
        let receipts = i64::from(receipt_of(&head.id).is_some());
        let record = (encode(head, b"").len() + payload.len()) as i64;
        let growth = Usage::growth(head);
        Usage {
            znodes: 1 + keys + receipts + growth.znodes,
            bytes: record + keys * KEY_BYTES + growth.bytes,
        }
    }

    fn growth(head: &JobHead) -> Usage {
        if head.options.links.on_failure().is_empty() { GROWTH } else { GROWTH_WITH_FAILURE_JOB }
    }

    /// Parses the fields with these names in ZooKeeper's format for limits and usage.
    fn parse(data: &[u8], names: [&str; 2], default: i64) -> Usage {
        let text = String::from_utf8_lossy(data);
        let [znodes, bytes] = names.map(|name| {
            let value = |field: &str| {
                field.strip_prefix(name)?.strip_prefix('=')?.split('=').next()?.parse().ok()
            };
            text.rsplit([',', ';']).find_map(value).filter(|value| *value >= 0).unwrap_or(default)
        });
        Usage { znodes, bytes }
    }

    fn covers(self, cost: Usage) -> bool {
        cost.znodes <= self.znodes && cost.bytes <= self.bytes
    }

    /// Subtracts `cost` and returns `true`, unless that would leave a negative amount.
    fn take(&mut self, cost: Usage) -> bool {
        let is_covered = self.covers(cost);
        if is_covered {
            *self = Usage { znodes: self.znodes - cost.znodes, bytes: self.bytes - cost.bytes };
        }
        is_covered
    }
}

/// The hard quota that covers a queue, and the watches that report a change to it.
#[derive(Debug)]
pub(super) struct QuotaWatch {
    client: Client,
    watches: Vec<Watch>,
    /// `None` if there is no hard quota, or if an ACL or a chroot hides it from the client.
    pub(super) quota: Option<HardQuota>,
}

impl QuotaWatch {
    /// Finds the quota of the queue's root or of its closest ancestor, as the servers do.
    pub(super) async fn start(client: &Client, layout: &Layout) -> Result<QuotaWatch, Error> {
        let owners: Vec<&str> =
            successors(Some(layout.root()), |path| (*path != "/").then(|| parent(path))).collect();
        let reads = owners.iter().map(|owner| client.exists_watch(&quota_path(owner, "limits")));
        let mut found = QuotaWatch { client: client.clone(), watches: Vec::new(), quota: None };
        for (owner, read) in owners.iter().zip(join_all(reads).await) {
            let Some((stat, watch)) = none_if_rejected(read)? else { break };
            found.watches.push(watch);
            if stat.is_some() {
                let read = none_if_rejected(client.get(&quota_path(owner, "limits")).await)?;
                found.quota = read.and_then(|(limits, _)| HardQuota::new(owner, &limits));
                break;
            }
        }
        Ok(found)
    }

    /// Returns `true` if the quota may have changed, or if `client` has another session.
    pub(super) fn is_outdated(&mut self, client: &Client) -> bool {
        self.client != *client
            || self.watches.iter_mut().any(|watch| watch.next().now_or_never().is_some())
    }
}

/// The usage of a quota and the length of the backlog, which are read together.
#[derive(Clone, Copy, Debug)]
struct QuotaReading {
    used: Usage,
    waiting: i64,
    requested_at: Instant,
}

/// A quota with a hard limit, and this submitter's share of its free room.
#[derive(Debug)]
pub(super) struct HardQuota {
    /// The path that the quota is set on.
    owner: String,
    limits: Usage,
    share: Usage,
    /// The room that is left free for each waiting job. The submitter does not read the backlog,
    /// so it assumes the largest growth among its own jobs.
    growth: Usage,
    /// The time at which the usage must be read again, even if some of the share is left.
    expires: Instant,
    latest: Option<QuotaReading>,
    /// Whether the latest refusal was due to the limit on znodes, and not to that on bytes.
    pub(super) lacks_znodes: bool,
}

impl HardQuota {
    /// Parses the data of a limits znode. Returns `None` if it has no hard limit.
    fn new(owner: &str, limits: &[u8]) -> Option<HardQuota> {
        let limits = Usage::parse(limits, ["countHardLimit", "byteHardLimit"], UNLIMITED);
        let owner = owner.to_owned();
        let share = Usage::default();
        let expires = Instant::now();
        let is_hard = limits.znodes.min(limits.bytes) < UNLIMITED;
        is_hard.then_some(HardQuota {
            owner,
            limits,
            share,
            growth: GROWTH,
            expires,
            latest: None,
            lacks_znodes: false,
        })
    }

    /// Returns how many of `jobs` may be sent now, which is at least one.
    pub(super) async fn admit(
        &mut self,
        client: &Client,
        layout: &Layout,
        jobs: impl Iterator<Item = &(JobHead, Bytes)>,
        queued_at: Instant,
    ) -> Result<usize, Error> {
        let mut jobs = jobs.peekable();
        let first = jobs.peek().map_or(Usage::default(), |job| Usage::of_job(job));
        if let Some((head, _)) = jobs.peek() {
            self.expect_growth(head);
        }
        if Instant::now() >= self.expires || !self.share.covers(first) {
            let with_root = |error: Error| error.with_path(layout.root());
            if let Some(reading) = self.latest.filter(|reading| reading.requested_at > queued_at) {
                // That reading can only refuse the job, because its share may have been used.
                self.share_of(reading, first).map_err(with_root)?;
            }

            let requested_at = Instant::now();
            let stats = client.get(&quota_path(&self.owner, "stats"));
            let waiting = count_waiting(client, layout);
            let Some((stats, _)) = none_if_rejected(stats.await)? else { return Ok(usize::MAX) };
            let used = Usage::parse(&stats, ["count", "bytes"], 0);
            let waiting = none_if_rejected(waiting.await)?.unwrap_or(0) as i64;
            self.renew_share(QuotaReading { used, waiting, requested_at }, first)
                .map_err(with_root)?;
        }
        Ok(jobs.take_while(|job| self.take_room(job)).count())
    }

    /// Takes the room for `job` from the share. Returns `false` if too little is left.
    fn take_room(&mut self, job: &(JobHead, Bytes)) -> bool {
        self.expect_growth(&job.0);
        self.share.take(Usage::of_job(job))
    }

    fn expect_growth(&mut self, head: &JobHead) {
        self.growth = max_by_key(self.growth, Usage::growth(head), |growth| growth.bytes);
    }

    /// Takes a new share of the free room, which covers at least `cost`.
    fn renew_share(&mut self, reading: QuotaReading, cost: Usage) -> Result<(), Error> {
        self.latest = Some(reading);
        self.expires = Instant::now();
        self.share = self.share_of(reading, cost)?;
        if self.limits.covers(reading.used) {
            self.expires += READING_LIFETIME;
        }
        Ok(())
    }

    /// Returns the share that `reading` allows, or `QUOTA_EXCEEDED` if it has no room for `cost`.
    fn share_of(&mut self, reading: QuotaReading, cost: Usage) -> Result<Usage, Error> {
        let QuotaReading { used, waiting, .. } = reading;
        let limits = self.limits;
        // Clients cannot see whether the servers enforce quotas. Once a limit has been passed there
        // is no reserve to protect, so the servers decide.
        if !limits.covers(used) {
            return Ok(Usage { znodes: UNLIMITED, bytes: UNLIMITED });
        }
        let share = |unit: &str, limit: i64, used: i64, reserved: i64, cost: i64| {
            let free = (limit - used).saturating_sub(reserved);
            if cost <= free {
                return Ok(cost.max(free / SHARES));
            }
            let message = format!(
                "the quota of {} has no room for another job: {used} of its {limit} {unit} are in \
                 use, and {reserved} are reserved so that accepted jobs can finish",
                self.owner
            );
            Err(Error::new(QuotaExceeded, message))
        };
        let znodes = reserve(limits.znodes, SMALL_RESERVE.znodes) + waiting * self.growth.znodes;
        let bytes = reserve(limits.bytes, SMALL_RESERVE.bytes) + waiting * self.growth.bytes;
        let znode_share = share("znodes", limits.znodes, used.znodes, znodes, cost.znodes);
        self.lacks_znodes = znode_share.is_err();
        Ok(Usage {
            znodes: znode_share?,
            bytes: share("bytes", limits.bytes, used.bytes, bytes, cost.bytes)?,
        })
    }
}

/// Returns the part of `limit` that is kept free however few jobs are waiting.
fn reserve(limit: i64, small_reserve: i64) -> i64 {
    (limit / 10).max((limit / 4).min(small_reserve))
}

/// Returns the path of the znode with the `limits` or the `stats` of the quota on `owner`.
fn quota_path(owner: &str, name: &str) -> String {
    format!("/zookeeper/quota{}/zookeeper_{name}", owner.trim_end_matches('/'))
}

/// Converts a rejection to `None`. A client may submit without permission to read the quota.
fn none_if_rejected<T>(outcome: Result<T, Error>) -> Result<Option<T>, Error> {
    match outcome {
        Err(error) if classify(&error) == ErrorClass::Rejected => Ok(None),
        outcome => outcome.map(Some),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JOB: Usage = Usage { znodes: 1, bytes: 600 };

    fn quota(limits: &str) -> Option<HardQuota> {
        HardQuota::new("/app", limits.as_bytes())
    }

    fn reading(used: Usage, waiting: i64) -> QuotaReading {
        QuotaReading { used, waiting, requested_at: Instant::now() }
    }

    #[test]
    fn only_hard_limits_count() {
        let limits = |text| quota(text).map(|quota| (quota.limits.znodes, quota.limits.bytes));
        assert_eq!(limits("count=5,bytes=-1=;byteHardLimit=70;countHardLimit=9"), Some((9, 70)));
        assert_eq!(limits("count=-1,bytes=-1=;countHardLimit=0"), Some((0, UNLIMITED)));
        for text in ["count=5,bytes=7", "countHardLimit=-1", "countHardLimit=x", ""] {
            assert_eq!(limits(text), None, "{text}");
        }
    }

    #[test]
    fn share_shrinks_to_one_job_before_the_reserve() {
        let mut quota = quota("countHardLimit=100000").expect("a hard limit");
        let mut share = |znodes| {
            quota
                .renew_share(reading(Usage { znodes, bytes: 0 }, znodes), JOB)
                .map(|()| quota.share.znodes)
        };
        assert_eq!([share(26_000), share(89_999)], [Ok(1_000), Ok(1)]);
        for used in [90_000, 100_000] {
            let error = share(used).expect_err("only the reserve is left");
            assert!(error.message().contains("100000 znodes"), "{error}");
        }
        assert_eq!(share(100_001), Ok(UNLIMITED));
    }

    #[test]
    fn each_waiting_job_reserves_bytes_for_its_result() {
        let mut quota = quota("byteHardLimit=1000000").expect("a hard limit");
        let used = Usage { znodes: 0, bytes: 400_000 };
        assert!(quota.renew_share(reading(used, 900), JOB).is_ok());
        assert!(quota.renew_share(reading(used, 1_000), JOB).is_err());
    }
}
