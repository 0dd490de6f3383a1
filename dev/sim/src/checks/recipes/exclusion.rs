//! Checks mutual exclusion for locks, leases, leadership, group names and partitions.
//!
//! Holders report each instant at which they believe that they hold a resource. The combined shares
//! of all holders must never exceed the capacity of the resource.

use std::collections::{BTreeMap, BTreeSet};

/// How long the check remembers a holder after the holder last confirmed its share. This is longer
/// than any simulated pause.
const RETENTION_MS: u64 = 30_000;

/// The total `capacity` of a resource, and the `weight` that one holder takes from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) capacity: u32,
    pub(crate) weight: u32,
}

impl Share {
    /// The share for a resource that allows only one holder at a time.
    pub(crate) const EXCLUSIVE: Share = Share { capacity: 1, weight: 1 };
}

/// A period in which one holder held its share. The period lasts from the holder's first
/// confirmation to its latest one.
#[derive(Clone, Debug)]
struct Tenure {
    token: i64,
    /// The ID of the holder. The token is not enough to tell holders apart, because a bug could
    /// make two holders believe that they own the same claim.
    holder: u64,
    weight: u32,
    from_ms: u64,
    until_ms: u64,
}

impl Tenure {
    fn covers(&self, at_ms: u64) -> bool {
        self.from_ms <= at_ms && at_ms <= self.until_ms
    }
}

/// The recent holders of each resource.
#[derive(Default)]
pub(crate) struct Exclusion {
    by_resource: BTreeMap<String, Vec<Tenure>>,
    /// The tokens of revoked claims, which their holders did not delete. The exclusion check
    /// ignores these claims, because a holder cannot notice the deletion immediately.
    revoked: BTreeSet<i64>,
    /// The total number of acquisitions.
    pub(crate) acquired: u64,
}

impl Exclusion {
    /// Records that `holder` believes it holds a share of `resource` at `now_ms`. Fails if this
    /// exceeds the capacity of the resource.
    pub(crate) fn check_held(
        &mut self,
        resource: &str,
        share: Share,
        (token, holder): (i64, u64),
        now_ms: u64,
    ) -> Result<(), String> {
        if self.is_revoked(token) {
            return Ok(());
        }
        let tenures = self.by_resource.entry(resource.to_owned()).or_default();
        tenures.retain(|tenure| tenure.until_ms + RETENTION_MS > now_ms);
        let own =
            tenures.iter_mut().find(|tenure| (tenure.token, tenure.holder) == (token, holder));
        let from_ms = match own {
            Some(tenure) => {
                tenure.until_ms = now_ms;
                tenure.from_ms
            }
            None => {
                self.acquired += 1;
                let (weight, from_ms, until_ms) = (share.weight, now_ms, now_ms);
                tenures.push(Tenure { token, holder, weight, from_ms, until_ms });
                now_ms
            }
        };
        // The total weight of the holders only increases when a tenure starts. It is therefore
        // enough to check the start time of each tenure.
        let starts = tenures.iter().map(|tenure| tenure.from_ms).filter(|at_ms| *at_ms >= from_ms);
        for at_ms in starts {
            let held: Vec<&Tenure> = tenures.iter().filter(|tenure| tenure.covers(at_ms)).collect();
            if held.iter().map(|tenure| tenure.weight).sum::<u32>() > share.capacity {
                let tokens: Vec<String> =
                    held.iter().map(|tenure| format!("{:#x}", tenure.token)).collect();
                return Err(format!(
                    "{resource} was held at {at_ms} ms by claims {}, which exceeds its capacity",
                    tokens.join(", ")
                ));
            }
        }
        Ok(())
    }

    /// Returns `true` if `resource` had a holder at `at_ms`. Tenures older than `RETENTION_MS` may
    /// have been discarded.
    pub(crate) fn is_held(&self, resource: &str, at_ms: u64) -> bool {
        self.holder(resource, at_ms).is_some()
    }

    /// Returns the ID of a holder that `resource` had at `at_ms`.
    pub(crate) fn holder(&self, resource: &str, at_ms: u64) -> Option<u64> {
        let mut tenures = self.by_resource.get(resource).into_iter().flatten();
        tenures.find(|tenure| tenure.covers(at_ms)).map(|tenure| tenure.holder)
    }

    /// Returns `true` if the claim `token` was deleted, but not by its holder.
    pub(crate) fn is_revoked(&self, token: i64) -> bool {
        self.revoked.contains(&token)
    }

    /// Exempts the claim `token` from the check because its holder did not delete it.
    pub(crate) fn on_revoked(&mut self, token: i64) {
        self.revoked.insert(token);
        for tenures in self.by_resource.values_mut() {
            tenures.retain(|tenure| tenure.token != token);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn overlapping_holders_are_a_violation() {
        let mut exclusion = Exclusion::default();
        exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 0), 100).unwrap();
        exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 0), 200).unwrap();
        exclusion.check_held("/lock", Share::EXCLUSIVE, (2, 0), 201).unwrap();
        assert_eq!(exclusion.acquired, 2);
        assert!(exclusion.is_held("/lock", 150) && !exclusion.is_held("/lock", 202));
        let message = exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 0), 300).unwrap_err();
        assert!(message.contains("at 201 ms by claims 0x1, 0x2"), "{message}");
    }

    #[test]
    fn two_holders_of_one_claim_are_a_violation() {
        let mut exclusion = Exclusion::default();
        exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 0), 100).unwrap();
        assert!(exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 1), 100).is_err());
    }

    #[test]
    fn readers_may_overlap_each_other_but_not_a_writer() {
        let (reader, writer) = (Share { capacity: 9, weight: 1 }, Share { capacity: 9, weight: 9 });
        let mut exclusion = Exclusion::default();
        for (token, at_ms) in [(1, 10), (2, 20), (1, 30)] {
            exclusion.check_held("/rw", reader, (token, 0), at_ms).unwrap();
        }
        exclusion.check_held("/rw", writer, (3, 0), 40).unwrap();
        assert!(exclusion.check_held("/rw", reader, (2, 0), 50).is_err());
    }

    #[test]
    fn revoked_claim_is_ignored() {
        let mut exclusion = Exclusion::default();
        exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 0), 100).unwrap();
        exclusion.on_revoked(1);
        exclusion.check_held("/lock", Share::EXCLUSIVE, (2, 0), 150).unwrap();
        exclusion.check_held("/lock", Share::EXCLUSIVE, (1, 0), 160).unwrap();
    }
}
