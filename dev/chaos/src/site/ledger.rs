//! The record of all acknowledged writes, and of the restores that were allowed to drop some.
//!
//! Every write creates a sequential znode under [`ROOT`]. Its name is unique, its sequence number
//! is its position in the history, and its czxid is what a recipe would use as a fencing token.
//!
//! A restore starts a new *history*, which continues an earlier one from the zxid that the command
//! has stated. Nothing else may ever lose a write.

use std::collections::{BTreeMap, HashSet};

use anyhow::{Result, bail};

/// The parent of the znodes that the clients create.
pub(crate) const ROOT: &str = "/ledger";

/// A point in one of the histories.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    /// The number of restores that preceded the history.
    pub(crate) history: usize,
    pub(crate) zxid: i64,
    /// The number of writes that had been acknowledged when the state was read from its server.
    ///
    /// A later write may be absent even if its zxid is lower. The state can end in records that
    /// were never committed, and the next leader can assign their zxids again.
    pub(crate) writes: usize,
}

/// The state of the ledger at the time when a client sent a write.
#[derive(Debug)]
pub(super) struct SentWrite {
    /// Counts the writes of all clients.
    pub(super) number: u64,
    history: usize,
    highest_zxid: i64,
}

#[derive(Debug)]
struct Acknowledged {
    name: String,
    history: usize,
    zxid: i64,
}

/// The writes of all clients of a site.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    writes: Vec<Acknowledged>,
    /// The point that each restore has reached. History N + 1 continues `restores[N]`.
    restores: Vec<Position>,
    /// The request number and the zxid of the last write that each host has acknowledged.
    last_writes: BTreeMap<usize, (u64, i64)>,
    highest_zxid: i64,
    requests: u64,
    /// The first request that must not be acknowledged, and the reason.
    outage: Option<(u64, String)>,
    violation: Option<String>,
}

impl Ledger {
    pub(super) fn begin_write(&mut self) -> SentWrite {
        self.requests += 1;
        let (history, highest_zxid) = (self.restores.len(), self.highest_zxid);
        SentWrite { number: self.requests, history, highest_zxid }
    }

    /// Records that `host` has acknowledged the creation of the znode `name`.
    pub(super) fn record_write(&mut self, host: usize, sent: &SentWrite, name: &str, zxid: i64) {
        if zxid <= sent.highest_zxid {
            let highest = sent.highest_zxid;
            self.record_violation(format!(
                "server {host} issued token {zxid:#x} after {highest:#x}"
            ));
        }
        if let Some((_, reason)) = self.outage.as_ref().filter(|(first, _)| sent.number >= *first) {
            self.record_violation(format!("server {host} acknowledged a write although {reason}"));
        }
        self.writes.push(Acknowledged { name: name.to_owned(), history: sent.history, zxid });
        self.last_writes.insert(host, (sent.number, zxid));
        self.highest_zxid = self.highest_zxid.max(zxid);
    }

    pub(super) fn record_violation(&mut self, text: String) {
        self.violation.get_or_insert(text);
    }

    /// Starts a new history that continues `reached`. All servers must be stopped.
    pub(crate) fn record_restore(&mut self, reached: Position) {
        self.restores.push(reached);
    }

    /// Treats the acknowledgement of any later request as a violation, until [`Self::end_outage`].
    pub(super) fn begin_outage(&mut self, reason: &str) {
        self.outage = Some((self.next_request(), reason.to_owned()));
    }

    pub(super) fn end_outage(&mut self) {
        self.outage = None;
    }

    /// Fails if a client has observed a violation.
    pub(super) fn check(&self) -> Result<()> {
        match &self.violation {
            Some(text) => bail!("{text}"),
            None => Ok(()),
        }
    }

    pub(super) fn next_request(&self) -> u64 {
        self.requests + 1
    }

    /// Returns `true` if `host` has acknowledged the request `first` or a later one.
    pub(super) fn has_acknowledged(&self, host: usize, first: u64) -> bool {
        self.last_writes.get(&host).is_some_and(|(number, _)| *number >= first)
    }

    /// Returns the highest zxid that any client has seen.
    pub(super) fn highest_zxid(&self) -> i64 {
        self.highest_zxid
    }

    /// Returns the last write that `host` has acknowledged, which its disk must contain. The host
    /// must have acknowledged a write since its disk was last replaced.
    pub(crate) fn last_write(&self, host: usize) -> Position {
        Position { zxid: self.last_writes.get(&host).map_or(0, |(_, zxid)| *zxid), ..self.end() }
    }

    /// Returns the position after all writes that have been acknowledged.
    pub(crate) fn end(&self) -> Position {
        Position { history: self.restores.len(), zxid: i64::MAX, writes: self.writes.len() }
    }

    /// Returns what the state at `end` must and must not contain.
    pub(crate) fn requirements(&self, end: Position) -> Requirements {
        // The last surviving point of each history that leads to `end`.
        let mut limits = BTreeMap::from([(end.history, end)]);
        let mut current = end;
        while let Some(restore) = current.history.checked_sub(1) {
            current = self.restores[restore];
            limits.insert(current.history, current);
        }
        let mut requirements = Requirements::default();
        for (number, Acknowledged { name, history, zxid }) in self.writes.iter().enumerate() {
            match limits.get(history).filter(|limit| *zxid <= limit.zxid) {
                Some(limit) if number >= limit.writes => {}
                Some(_) => requirements.kept.push((name.clone(), *zxid)),
                None => requirements.dropped.push((name.clone(), *zxid)),
            }
        }
        requirements
    }
}

/// The names and zxids of the acknowledged writes that a state must and must not contain.
#[derive(Debug, Default)]
pub(crate) struct Requirements {
    kept: Vec<(String, i64)>,
    dropped: Vec<(String, i64)>,
}

impl Requirements {
    /// Checks the children of [`ROOT`]. A write that was never acknowledged may or may not exist.
    pub(crate) fn check(&self, children: &[String]) -> Result<()> {
        let children: HashSet<&String> = children.iter().collect();
        let mut missing = self.kept.iter().filter(|(name, _)| !children.contains(name));
        if let Some((name, zxid)) = missing.next() {
            let more = missing.count();
            bail!("the acknowledged write {name} (zxid {zxid:#x}) and {more} more are missing");
        }
        match self.dropped.iter().find(|(name, _)| children.contains(name)) {
            Some((name, zxid)) => {
                bail!("{name} (zxid {zxid:#x}) is after the stated restore point")
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Ledger, Position};

    fn write(ledger: &mut Ledger, name: &str, zxid: i64) {
        let sent = ledger.begin_write();
        ledger.record_write(1, &sent, name, zxid);
    }

    #[test]
    fn a_restore_excuses_exactly_the_writes_after_its_point() {
        let mut ledger = Ledger::default();
        write(&mut ledger, "a", 1);
        write(&mut ledger, "b", 2);
        ledger.record_restore(Position { history: 0, zxid: 1, writes: 2 });
        write(&mut ledger, "c", 10);
        let accepts = |ledger: &Ledger, names: &str| {
            let children: Vec<String> = names.chars().map(String::from).collect();
            ledger.requirements(ledger.end()).check(&children).is_ok()
        };
        assert!(accepts(&ledger, "ac") && accepts(&ledger, "acx"));
        assert!(!accepts(&ledger, "a") && !accepts(&ledger, "c") && !accepts(&ledger, "abc"));
        ledger.record_restore(Position { history: 0, zxid: 2, writes: 2 });
        assert!(accepts(&ledger, "ab") && !accepts(&ledger, "abc"));
        ledger.record_restore(Position { history: 1, zxid: 10, writes: 3 });
        assert!(accepts(&ledger, "ac") && !accepts(&ledger, "abc"));
        assert!(ledger.check().is_ok());
        write(&mut ledger, "d", 3);
        assert!(ledger.check().unwrap_err().to_string().contains("token 0x3 after 0xa"));
    }
}
