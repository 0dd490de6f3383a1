//! Naming schemes and ordering for the znodes in a lock queue.
//!
//! A name has the form `<prefix><guid><tag><seq>`. The GUID is unique to the attempt, the tag
//! identifies the kind of access, and the server appends a ten-digit sequence number. Curator and
//! kazoo use the same structure with different tags, which lets their clients share a queue with
//! Pinfold clients.

use std::cmp::Reverse;

/// The kind of access that a contender requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Access that excludes all other contenders.
    Exclusive,
    /// Access that can be held together with other shared contenders.
    Shared,
}

/// A naming scheme for the znodes of contenders.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Naming {
    prefix: &'static str,
    exclusive: &'static str,
    /// A second exclusive tag, which this scheme recognizes but never writes.
    other_exclusive: Option<&'static str>,
    shared: Option<&'static str>,
    /// Whether the GUID is formatted as a hyphenated UUID.
    is_hyphenated: bool,
    /// The priority to include in new znode names, or `None` if the scheme has no priorities. The
    /// priority appears before the sequence number, as three digits and a dash. Higher priorities
    /// sort first.
    pub(crate) priority: Option<u16>,
}

const fn exclusive_only(prefix: &'static str, exclusive: &'static str) -> Naming {
    Naming {
        prefix,
        exclusive,
        other_exclusive: None,
        shared: None,
        is_hyphenated: false,
        priority: None,
    }
}

const fn curator(exclusive: &'static str) -> Naming {
    Naming { is_hyphenated: true, ..exclusive_only("_c_", exclusive) }
}

/// Returns a naming scheme for Curator's locks.
///
/// Curator's mutex and read-write lock use different tags for exclusive access, and this scheme
/// recognizes both tags. A Pinfold mutex and a Pinfold read-write lock on the same path therefore
/// exclude each other. Note that Curator's own locks do not, because each kind ignores the other
/// kind's tag.
const fn curator_lock(exclusive: &'static str, other: &'static str) -> Naming {
    Naming { other_exclusive: Some(other), shared: Some("-__READ__"), ..curator(exclusive) }
}

pub(crate) const ELECTION: Naming = exclusive_only("c-", "-");
/// The naming scheme for an election's priority queue. Candidates with a priority wait there before
/// they join the main queue.
pub(crate) const WAITING: Naming = Naming { priority: Some(0), ..exclusive_only("", "-waiting-") };
pub(crate) const SEMAPHORE: Naming = exclusive_only("", "-lease-");
/// The scheme for the members of a double barrier.
pub(crate) const MEMBER: Naming = exclusive_only("", "-member-");
pub(crate) const LOCK: Naming = Naming { shared: Some("-read-"), ..exclusive_only("", "-write-") };
/// The scheme of Curator's `InterProcessMutex` and `LeaderSelector`.
pub(crate) const CURATOR_MUTEX: Naming = curator_lock("-lock-", "-__WRIT__");
/// The scheme of Curator's `InterProcessReadWriteLock`.
pub(crate) const CURATOR_READ_WRITE: Naming = curator_lock("-__WRIT__", "-lock-");
/// The scheme of Curator's `LeaderLatch`.
pub(crate) const CURATOR_LATCH: Naming = curator("-latch-");
/// The scheme of the leases of Curator's `InterProcessSemaphoreV2`.
pub(crate) const CURATOR_LEASE: Naming = curator("-lease-");
/// The scheme of kazoo's `Lock`, `WriteLock`, `ReadLock` and `Election`.
pub(crate) const KAZOO: Naming =
    Naming { shared: Some("__rlock__"), ..exclusive_only("", "__lock__") };

/// The parsed name of a contender. Values sort in queue order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Ranked<N> {
    /// The priority, reversed so that the highest sorts first.
    priority: Reverse<u64>,
    pub(crate) sequence: u64,
    pub(crate) name: N,
    pub(crate) is_shared: bool,
}

impl Naming {
    /// Returns the znode name for the attempt with `guid`, without the sequence number.
    pub(crate) fn name_prefix(&self, mode: Mode, mut guid: String) -> String {
        let tag = match mode {
            Mode::Exclusive => self.exclusive,
            Mode::Shared => self.shared.unwrap_or(self.exclusive),
        };
        if self.is_hyphenated {
            for index in [20, 16, 12, 8] {
                guid.insert(index, '-');
            }
        }
        let priority = self.priority.map_or_else(String::new, |priority| format!("{priority:03}-"));
        format!("{}{guid}{tag}{priority}", self.prefix)
    }

    /// Parses `names` and returns them in queue order. Names that do not match the scheme are
    /// skipped.
    pub(crate) fn ranked<'a>(&self, names: &'a [String]) -> Vec<Ranked<&'a str>> {
        let mut ranked: Vec<_> =
            names.iter().filter_map(|name| self.parse(name.as_str()).ok()).collect();
        ranked.sort_unstable();
        ranked
    }

    /// Returns `true` if `name` is that of a contender in this scheme.
    pub(crate) fn matches(&self, name: &str) -> bool {
        self.parse(name).is_ok()
    }

    /// Parses `name`, or returns it as the error if it does not match the scheme.
    pub(crate) fn parse<N: AsRef<str>>(&self, name: N) -> Result<Ranked<N>, N> {
        match self.parse_rank(name.as_ref()) {
            Some(Ranked { priority, sequence, is_shared, .. }) => {
                Ok(Ranked { priority, sequence, name, is_shared })
            }
            None => Err(name),
        }
    }

    fn parse_rank(&self, name: &str) -> Option<Ranked<()>> {
        let (mut name_prefix, sequence) = split_number(name, 10)?;
        let mut priority = 0;
        if self.priority.is_some() {
            (name_prefix, priority) = split_number(name_prefix.strip_suffix('-')?, 3)?;
        }
        // Comparing with an empty string is many times slower than testing for one.
        if !self.prefix.is_empty() && !name_prefix.starts_with(self.prefix) {
            return None;
        }
        let has_tag = |tag: &str| name_prefix.ends_with(tag);
        let is_shared = self.shared.is_some_and(has_tag);
        let is_known =
            is_shared || has_tag(self.exclusive) || self.other_exclusive.is_some_and(has_tag);
        is_known.then_some(Ranked { priority: Reverse(priority), sequence, name: (), is_shared })
    }
}

/// Splits `text` before its last `digits` bytes, which must be a decimal number.
fn split_number(text: &str, digits: usize) -> Option<(&str, u64)> {
    let (rest, number) = text.split_at_checked(text.len().checked_sub(digits)?)?;
    let append =
        |value: u64, byte: u8| byte.is_ascii_digit().then(|| value * 10 + u64::from(byte - b'0'));
    Some((rest, number.bytes().try_fold(0, append)?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn contenders_are_ordered_by_sequence_number() {
        let names = names(&[
            "c-ffff-0000000001",
            "lock-0000000000",
            "c-0000-0000000003",
            "c-aaaa-0000000002",
            "c-short",
            "c-0000",
        ]);
        let ranked: Vec<&str> = ELECTION.ranked(&names).iter().map(|entry| entry.name).collect();
        assert_eq!(ranked, ["c-ffff-0000000001", "c-aaaa-0000000002", "c-0000-0000000003"]);
    }

    #[test]
    fn higher_priority_sorts_first() {
        let names = names(&[
            "a-waiting-007-0000000001",
            "b-waiting-100-0000000003",
            "c-waiting-100-0000000002",
            "d-waiting-x00-0000000000",
            "e-waiting-0000000000",
        ]);
        let ranked: Vec<_> = WAITING.ranked(&names).iter().map(|entry| &entry.name[..1]).collect();
        assert_eq!(ranked, ["c", "b", "a"]);
    }

    #[test]
    fn parses_curator_and_kazoo_names() {
        let shared = |naming: &Naming, name: &str| {
            let names = names(&[name]);
            naming.ranked(&names).first().map(|entry| entry.is_shared)
        };
        let uuid = "4cd1fabc-ad80-444d-a9f0-1d4a7a5b2b5c";
        let mutex = format!("_c_{uuid}-lock-0000000007");
        assert_eq!(shared(&CURATOR_MUTEX, &mutex), Some(false));
        assert_eq!(shared(&CURATOR_LATCH, &mutex), None);
        assert_eq!(shared(&CURATOR_READ_WRITE, &mutex), Some(false));
        let reader = format!("_c_{uuid}-__READ__0000000007");
        for naming in [CURATOR_READ_WRITE, CURATOR_MUTEX] {
            assert_eq!(shared(&naming, &reader), Some(true));
        }
        let guid = uuid.replace('-', "");
        assert_eq!(shared(&KAZOO, &format!("{guid}__rlock__0000000001")), Some(true));
        assert_eq!(shared(&KAZOO, &format!("{guid}__lock__0000000001")), Some(false));
    }

    #[test]
    fn each_scheme_parses_the_names_it_generates() {
        let guid = || "4cd1fabcad80444da9f01d4a7a5b2b5c".to_owned();
        for naming in [ELECTION, SEMAPHORE, LOCK, CURATOR_MUTEX, CURATOR_READ_WRITE, KAZOO] {
            let names = [format!("{}0000000042", naming.name_prefix(Mode::Exclusive, guid()))];
            assert!(!naming.ranked(&names)[0].is_shared);
        }
        let names = [format!("{}0000000042", LOCK.name_prefix(Mode::Shared, guid()))];
        assert!(LOCK.ranked(&names)[0].is_shared);
        let name = CURATOR_MUTEX.name_prefix(Mode::Exclusive, guid());
        let groups: Vec<usize> = name[3..39].split('-').map(str::len).collect();
        assert_eq!(groups, [8, 4, 4, 4, 12]);
    }
}
