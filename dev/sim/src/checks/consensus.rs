//! Checks that the servers agree with each other.
//!
//! Each term has at most one leader. All servers must apply the same entries with the same zxids
//! and reach the same state. Slow links and the faults of clients must not cause an election.

use std::collections::BTreeMap;

/// The leaders, log entries and state digests reported by the servers.
#[derive(Default)]
pub(crate) struct Consensus {
    /// The ID of the leader of each term.
    leaders: BTreeMap<u64, u64>,
    /// The term, checksum and zxid of each applied entry, keyed by log index.
    entries: BTreeMap<u64, (u64, u32, i64)>,
    /// The first state digest that was reported for each log index, with the ID of the reporting
    /// server.
    digests: BTreeMap<u64, (u64, u64)>,
    /// The log index of the latest digest reported by each server.
    applied_indexes: BTreeMap<u64, u64>,
    /// Whether all faults so far must leave the leader in place, or `None` before the first fault.
    keeps_leader: Option<bool>,
}

impl Consensus {
    /// Returns the history of a restored ensemble, whose first entry stands for the restored state.
    pub(crate) fn restored() -> Consensus {
        Consensus { entries: [(1, (1, 0, 0))].into(), ..Consensus::default() }
    }

    /// Returns the number of committed entries.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns the highest log index that any server has applied.
    pub(crate) fn last_index(&self) -> u64 {
        self.entries.last_key_value().map_or(0, |(index, _)| *index)
    }

    /// Returns the log index of the latest digest reported by `server`, or 0 if there is none.
    pub(crate) fn applied_index(&self, server: u64) -> u64 {
        self.applied_indexes.get(&server).copied().unwrap_or(0)
    }

    /// Returns the leader of the latest term, or 0 if no leader has been elected yet.
    pub(crate) fn leader(&self) -> u64 {
        self.leaders.last_key_value().map_or(0, |(_, server)| *server)
    }

    /// Records a fault. `keeps_leader` is `true` if the fault is no reason for an election.
    pub(crate) fn on_fault(&mut self, keeps_leader: bool) {
        *self.keeps_leader.get_or_insert(true) &= keeps_leader;
    }

    /// Records that `server` is the leader of `term`. Fails if the term already has another leader,
    /// or if there was no reason for an election.
    pub(crate) fn on_leader(&mut self, server: u64, term: u64) -> Result<(), String> {
        verify!(
            self.keeps_leader != Some(true) || self.entries.is_empty(),
            "server {server} was elected in term {term}, although the leader was healthy"
        )?;
        match self.leaders.insert(term, server) {
            Some(other) if other != server => {
                Err(format!("servers {other} and {server} both lead in term {term}"))
            }
            _ => Ok(()),
        }
    }

    /// Records a server's state digest. Fails if a different digest was reported for `index`.
    pub(crate) fn on_digest(&mut self, server: u64, index: u64, digest: u64) -> Result<(), String> {
        self.applied_indexes.insert(server, index);
        let (other, known) = *self.digests.entry(index).or_insert((server, digest));
        verify!(
            known == digest,
            "servers {other} and {server} have different state digests at entry {index}: \
                 {known:x} and {digest:x}"
        )
    }

    /// Records that `server` applied an entry. Returns `true` if no server had applied it before.
    pub(crate) fn on_applied(
        &mut self,
        server: u64,
        (index, term): (u64, u64),
        bytes: &[u8],
        zxid: i64,
    ) -> Result<bool, String> {
        let found = (term, checksum(bytes), zxid);
        if let Some(known) = self.entries.get(&index) {
            return if *known == found {
                Ok(false)
            } else {
                Err(format!(
                    "server {server} applied a different entry at index {index}: term {term} and \
                     zxid {zxid:#x}, expected term {} and zxid {:#x}",
                    known.0, known.2
                ))
            };
        }
        if index < self.last_index() {
            let last = self.last_index();
            return Err(format!(
                "server {server} applied entry {index}, which others skipped on the way to {last}"
            ));
        }
        self.entries.insert(index, found);
        Ok(true)
    }
}

/// Returns the 32-bit FNV-1a hash of `bytes`.
fn checksum(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x100_0193))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_leaders_in_one_term_are_a_violation() {
        let mut consensus = Consensus::default();
        consensus.on_leader(1, 1).unwrap();
        consensus.on_leader(1, 1).unwrap();
        consensus.on_leader(2, 2).unwrap();
        assert_eq!(consensus.leader(), 2);
        let message = consensus.on_leader(3, 2).unwrap_err();
        assert_eq!(message, "servers 2 and 3 both lead in term 2");
    }

    #[test]
    fn servers_that_apply_different_entries_are_a_violation() {
        let mut consensus = Consensus::default();
        assert!(consensus.on_applied(1, (1, 1), b"a", 1).unwrap());
        assert!(!consensus.on_applied(2, (1, 1), b"a", 1).unwrap());
        assert!(consensus.on_applied(3, (1, 1), b"b", 1).is_err());
        assert!(consensus.on_applied(3, (1, 2), b"a", 1).is_err());
        assert!(consensus.on_applied(3, (1, 1), b"a", 2).is_err());
    }

    #[test]
    fn servers_with_different_states_are_a_violation() {
        let mut consensus = Consensus::default();
        consensus.on_digest(1, 100, 7).unwrap();
        consensus.on_digest(2, 100, 7).unwrap();
        assert!(consensus.on_digest(3, 100, 8).is_err());
    }
}
