//! Records the operations of all clients and checks them for consistency.
//!
//! Zxids define the total order of all writes, so the checker does not have to search for a valid
//! order. It verifies these rules as the replies arrive:
//!
//! - A write has a higher zxid than every write that was acknowledged before it was issued.
//! - Each zxid of a register has one value and one version, and versions increase with zxids.
//! - A read after a `sync` is at least as new as the last write acknowledged before the `sync`.
//! - A session that has observed a zxid never reads a value that was overwritten by then.
//! - Sequential znodes have unique names, and no acknowledged one is lost.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::fmt;
use std::time::{Duration, Instant};

use pinfold_client::Stat;

/// An outage that lasts longer than this is printed as soon as it ends.
const LONG_OUTAGE: Duration = Duration::from_secs(3);
/// Maximum number of violations to record. The first ones are the most useful for debugging.
const MAX_VIOLATIONS: usize = 20;

/// A unique register value, which identifies the client and the write that produced it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Value {
    pub(super) client: u32,
    pub(super) sequence: u32,
}

impl Value {
    pub(super) fn encode(self) -> String {
        format!("{}-{}", self.client, self.sequence)
    }

    /// Returns `None` if `data` is not an encoded value. Registers start out with empty data.
    fn decode(data: &[u8]) -> Option<Value> {
        let (client, sequence) = std::str::from_utf8(data).ok()?.split_once('-')?;
        Some(Value { client: client.parse().ok()?, sequence: sequence.parse().ok()? })
    }
}

#[derive(Debug, Default)]
struct Register {
    /// All values that clients have tried to write.
    issued: HashSet<Value>,
    /// The version and value of each applied write, keyed by zxid. We know that a write was applied
    /// once the server acknowledges it or a client reads its value.
    applied: BTreeMap<i64, (i32, Value)>,
    /// The zxid of the last acknowledged write.
    acknowledged: i64,
}

/// The number of operations and events of each kind.
#[derive(Clone, Debug, Default, serde::Serialize)]
pub(crate) struct Counts {
    pub(crate) writes: u64,
    pub(super) unanswered_writes: u64,
    reads: u64,
    synced_reads: u64,
    pub(super) watches: u64,
    pub(super) watches_fired: u64,
    sequential: u64,
    pub(super) ephemeral_checks: u64,
    pub(super) sessions_closed: u64,
    pub(crate) sessions_expired: u64,
    pub(super) connection_errors: u64,
}

impl fmt::Display for Counts {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(out, "writes: {} acknowledged, {} failed", self.writes, self.unanswered_writes)?;
        writeln!(out, "reads: {} ({} after a sync)", self.reads, self.synced_reads)?;
        writeln!(out, "watches: {} set, {} fired", self.watches, self.watches_fired)?;
        writeln!(out, "sequential znodes: {}", self.sequential)?;
        writeln!(out, "ephemeral znode checks: {}", self.ephemeral_checks)?;
        write!(out, "sessions: {} closed, {} expired", self.sessions_closed, self.sessions_expired)
    }
}

/// The longest stall seen so far, and the name of the most recent fault when that stall ended.
#[derive(Debug, Default)]
pub(crate) struct LongestStall {
    pub(crate) duration: Duration,
    pub(crate) fault: String,
}

impl LongestStall {
    fn update(&mut self, duration: Duration, fault: &str) {
        if duration > self.duration {
            *self = LongestStall { duration, fault: fault.to_owned() };
        }
    }
}

/// The observations of all clients of a workload.
#[derive(Debug, Default)]
pub(crate) struct History {
    registers: HashMap<usize, Register>,
    sequential: HashSet<String>,
    /// The highest zxid of any acknowledged write to a register.
    acknowledged: i64,
    /// The time of the first acknowledged write under the current leader.
    pub(super) last_election: Option<Instant>,
    last_write: Option<Instant>,
    /// The time at which each client started waiting for an acknowledged write. Retries do not
    /// reset this time.
    waiting_since: HashMap<u32, Instant>,
    /// The longest period in which no client had a write acknowledged.
    pub(crate) longest_outage: LongestStall,
    /// The longest time that one client waited for an acknowledged write, including retries.
    pub(crate) longest_wait: LongestStall,
    /// The name of the most recent fault. Stalls are attributed to this fault.
    pub(crate) last_fault: String,
    pub(crate) counts: Counts,
    pub(crate) violations: Vec<String>,
}

impl History {
    pub(super) fn new() -> History {
        let last_fault = "no fault".to_owned();
        History { last_write: Some(Instant::now()), last_fault, ..History::default() }
    }

    /// Prints and records a violation, unless [`MAX_VIOLATIONS`] have been recorded already.
    pub(crate) fn violation(&mut self, text: String) {
        if self.violations.len() < MAX_VIOLATIONS {
            eprintln!("VIOLATION: {text}");
            self.violations.push(text);
        }
    }

    /// Returns the time since the last acknowledged write. If that time exceeds the longest outage
    /// so far, it becomes the new longest outage.
    pub(crate) fn update_longest_outage(&mut self) -> Duration {
        let outage = self.last_write.map_or(Duration::ZERO, |time| time.elapsed());
        self.longest_outage.update(outage, &self.last_fault);
        outage
    }

    /// Records a write that is about to be sent. Returns a lower bound for the write's zxid: the
    /// server must assign a higher one.
    pub(super) fn begin_write(&mut self, key: usize, value: Value) -> i64 {
        self.registers.entry(key).or_default().issued.insert(value);
        self.waiting_since.entry(value.client).or_insert_with(Instant::now);
        self.acknowledged
    }

    /// Records an acknowledged write. `floor` is the zxid that [`History::begin_write`] returned.
    pub(super) fn record_write(&mut self, key: usize, value: Value, floor: i64, stat: &Stat) {
        let zxid = stat.mzxid;
        self.count_write();
        if let Some(since) = self.waiting_since.remove(&value.client) {
            self.longest_wait.update(since.elapsed(), &self.last_fault);
        }
        self.record_applied(key, value, stat);
        if zxid <= floor {
            self.violation(format!(
                "register {key}: {value:?} has zxid {zxid:#x}, but {floor:#x} was acknowledged \
                 before the write was issued"
            ));
        }
        // An election increments the epoch, which is the upper half of a zxid.
        if zxid >> 32 > self.acknowledged >> 32 {
            self.last_election = Some(Instant::now());
        }
        self.acknowledged = self.acknowledged.max(zxid);
        let register = self.registers.entry(key).or_default();
        register.acknowledged = register.acknowledged.max(zxid);
    }

    /// Records the acknowledged creation of a sequential znode.
    pub(super) fn record_sequential(&mut self, path: &str) {
        self.count_write();
        self.counts.sequential += 1;
        if !self.sequential.insert(path.to_owned()) {
            self.violation(format!("{path} was created twice"));
        }
    }

    /// Returns the zxid of the last acknowledged write to register `key`, or 0 if there is none.
    pub(super) fn last_acknowledged(&self, key: usize) -> i64 {
        self.registers.get(&key).map_or(0, |register| register.acknowledged)
    }

    /// Records a read and advances `last_seen`, the highest zxid that the session has observed.
    ///
    /// If the read follows a `sync`, `floor` is the oldest zxid that the read may return. The
    /// caller obtains it from [`History::last_acknowledged`] before sending the `sync`.
    pub(super) fn record_read(
        &mut self,
        key: usize,
        floor: Option<i64>,
        last_seen: &mut i64,
        data: &[u8],
        stat: &Stat,
    ) {
        let zxid = stat.mzxid;
        match Value::decode(data) {
            Some(value) => self.record_applied(key, value, stat),
            None if data.is_empty() && stat.version == 0 => {}
            None => self.violation(format!("register {key} has the invalid data {data:?}")),
        }
        if let Some(floor) = floor.filter(|floor| zxid < *floor) {
            self.violation(format!(
                "register {key}: a read after a sync returned zxid {zxid:#x}, but {floor:#x} was \
                 acknowledged before the sync"
            ));
        }
        let visible = self.registers.entry(key).or_default().applied.range(..=*last_seen);
        if let Some(newer) = visible.map(|(zxid, _)| *zxid).next_back().filter(|at| *at > zxid) {
            self.violation(format!(
                "register {key}: a session that had seen zxid {last_seen:#x} read zxid {zxid:#x}, \
                 which was overwritten at {newer:#x}"
            ));
        }
        *last_seen = zxid.max(*last_seen);
        self.counts.reads += 1;
        self.counts.synced_reads += u64::from(floor.is_some());
    }

    /// Checks that `names`, the children of `parent`, include every acknowledged sequential znode.
    pub(super) fn check_sequential(&mut self, parent: &str, names: &[String]) {
        let found: HashSet<String> = names.iter().map(|name| format!("{parent}/{name}")).collect();
        for path in &self.sequential - &found {
            self.violation(format!("{path} was acknowledged but is missing"));
        }
    }

    fn count_write(&mut self) {
        let outage = self.update_longest_outage();
        if outage > LONG_OUTAGE {
            eprintln!("no write was acknowledged for {outage:.1?} (after {})", self.last_fault);
        }
        self.last_write = Some(Instant::now());
        self.counts.writes += 1;
    }

    /// Records that register `key` had `value` at the zxid and version in `stat`.
    fn record_applied(&mut self, key: usize, value: Value, stat: &Stat) {
        let (zxid, version) = (stat.mzxid, stat.version);
        let register = self.registers.entry(key).or_default();
        let mut problems = Vec::new();
        if !register.issued.contains(&value) {
            problems.push(format!("no client wrote {value:?}"));
        }
        let previous = register.applied.insert(zxid, (version, value));
        if let Some(previous) = previous.filter(|previous| *previous != (version, value)) {
            problems.push(format!("the value is {value:?}, but the same zxid had {previous:?}"));
        }
        // Every write increments the version, so versions must increase strictly with zxids.
        let before = register.applied.range(..zxid).next_back().filter(|(_, (v, _))| *v >= version);
        let after = register.applied.range(zxid + 1..).next().filter(|(_, (v, _))| *v <= version);
        for (other, (version, _)) in before.into_iter().chain(after) {
            problems.push(format!("zxid {other:#x} has version {version}: lost or repeated write"));
        }
        for problem in problems {
            self.violation(format!("register {key}, zxid {zxid:#x}, version {version}: {problem}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(sequence: u32) -> Value {
        Value { client: 1, sequence }
    }

    fn stat(mzxid: i64, version: i32) -> Stat {
        Stat { mzxid, version, ..Stat::default() }
    }

    /// Returns a history in which writes 1 and 2 are acknowledged and write 3 is in flight.
    fn history() -> History {
        let mut history = History::new();
        for number in 1..=2 {
            let floor = history.begin_write(0, value(number));
            history.record_write(0, value(number), floor, &stat(number.into(), number as i32));
        }
        history.begin_write(0, value(3));
        assert!(history.violations.is_empty());
        history
    }

    fn is_valid_read(floor: Option<i64>, mut last_seen: i64, write: u32, stat: Stat) -> bool {
        let mut history = history();
        history.record_read(0, floor, &mut last_seen, value(write).encode().as_bytes(), &stat);
        history.violations.is_empty()
    }

    #[test]
    fn consistent_reads_are_accepted() {
        assert!(is_valid_read(None, 0, 1, stat(1, 1)));
        assert!(is_valid_read(Some(2), 2, 2, stat(2, 2)));
        assert!(is_valid_read(Some(2), 2, 3, stat(5, 3)), "a write in flight may be applied");
    }

    #[test]
    fn inconsistent_reads_and_writes_are_violations() {
        assert!(!is_valid_read(Some(2), 0, 1, stat(1, 1)), "stale read after a sync");
        assert!(!is_valid_read(None, 2, 1, stat(1, 1)), "a session went back in time");
        assert!(!is_valid_read(None, 0, 9, stat(5, 3)), "no client wrote the value");
        assert!(!is_valid_read(None, 0, 3, stat(5, 2)), "a write was lost");
        assert!(!is_valid_read(None, 0, 3, stat(2, 2)), "two values at one zxid");
        let mut reordered = history();
        reordered.record_write(0, value(3), 9, &stat(9, 3));
        assert!(!reordered.violations.is_empty(), "zxid order contradicts real-time order");
        let mut sequential = history();
        sequential.record_sequential("/q/n-1");
        sequential.check_sequential("/q", &["n-2".to_owned()]);
        assert_eq!(sequential.violations.len(), 1);
        sequential.record_sequential("/q/n-1");
        assert_eq!(sequential.violations.len(), 2);
    }
}
