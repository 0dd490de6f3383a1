//! Checks the work that a partitioner's run calls, its checkpoints, and the final shares.
//!
//! The `exclusion` module checks that the steps of two owners never interleave.

use std::collections::BTreeMap;

use crate::checks::payload::first_u64;
use crate::checks::recipes::exclusion::Exclusion;
use crate::checks::recipes::{PARTITIONS, claim_path};

/// The path prefix of the checkpoints, which are guarded znodes. A checkpoint holds the number of
/// its step, followed by the fencing token.
pub(crate) const CHECKPOINTS: &str = "/guarded-checkpoint-";

/// The options with which a client has joined the group.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Member {
    /// The ID under which the member reports its partitions to the `exclusion` module.
    pub(crate) holder: u64,
    pub(crate) capacity: u32,
    pub(crate) is_even: bool,
}

/// A call of the work that has not ended.
#[derive(Debug)]
struct Call {
    holder: u64,
    item: String,
    /// Whether the member itself has deleted the claim.
    is_released: bool,
}

/// The members of the group, and the progress of their work.
#[derive(Default)]
pub(crate) struct Partitions {
    /// The latest membership of each client, by the client's number.
    members: BTreeMap<u64, Member>,
    /// The running calls, by fencing token.
    calls: BTreeMap<i64, Call>,
    /// The highest fencing token under which a step has begun, by item.
    stepped: BTreeMap<String, i64>,
    /// The latest stored step, by the path of the checkpoint.
    checkpoints: BTreeMap<String, u64>,
}

impl Partitions {
    pub(crate) fn on_join(&mut self, number: u64, member: Member) {
        self.members.insert(number, member);
    }

    /// Records that `holder` has called its work. Fails if its previous call for `item` is running.
    pub(crate) fn on_call(&mut self, holder: u64, item: &str, token: i64) -> Result<(), String> {
        let overlaps = self.calls.values().any(|call| call.holder == holder && call.item == item);
        self.calls.insert(token, Call { holder, item: item.to_owned(), is_released: false });
        verify!(!overlaps, "two calls for partition {item} overlap in one member")
    }

    /// Records the start of a step. Fails if a later owner of `item` has already begun one.
    pub(crate) fn on_step(&mut self, item: &str, token: i64) -> Result<(), String> {
        let highest = self.stepped.entry(item.to_owned()).or_default();
        *highest = token.max(*highest);
        verify!(
            token == *highest,
            "claim {token:#x} began a step on partition {item} after its rival {highest:#x}"
        )
    }

    /// Records that the owner of the claim with `token` has deleted it.
    pub(crate) fn on_released(&mut self, token: i64) {
        if let Some(call) = self.calls.get_mut(&token) {
            call.is_released = true;
        }
    }

    /// Checks a call that is about to return with a hold that was not lost. Its claim must still
    /// keep the rivals out.
    pub(crate) fn check_unreleased(&self, token: i64) -> Result<(), String> {
        match self.calls.get(&token) {
            Some(Call { item, is_released: true, .. }) => {
                Err(format!("partition {item} was released while its work was running"))
            }
            _ => Ok(()),
        }
    }

    /// Records that a call has returned or was aborted.
    pub(crate) fn on_call_end(&mut self, token: i64) {
        self.calls.remove(&token);
    }

    /// Checks that a write to a checkpoint stores the step after the previous one.
    pub(crate) fn on_write(&mut self, path: &str, data: &[u8]) -> Result<(), String> {
        let Some(item) = path.strip_prefix(CHECKPOINTS) else { return Ok(()) };
        let step = first_u64(data).unwrap_or_default();
        let previous = self.checkpoints.insert(path.to_owned(), step).unwrap_or_default();
        verify!(
            step == previous + 1,
            "the checkpoint of partition {item} went from step {previous} to {step}"
        )
    }

    /// Checks that every partition had a working owner at `at_ms`. If all members divide evenly,
    /// each must also have been within one partition of its quota.
    pub(crate) fn check_shares(&self, exclusion: &Exclusion, at_ms: u64) -> Result<(), String> {
        let mut owners = Vec::new();
        for item in PARTITIONS {
            let unowned = || format!("partition {item} had no owner at {at_ms} ms, without faults");
            owners.push(exclusion.holder(&claim_path(item), at_ms).ok_or_else(unowned)?);
        }
        if !self.members.values().all(|member| member.is_even) {
            return Ok(());
        }

        let total: usize = self.members.values().map(|member| member.capacity as usize).sum();
        self.members.iter().try_for_each(|(number, member)| {
            let share = owners.iter().filter(|owner| **owner == member.holder).count();
            let scaled = PARTITIONS.len() * member.capacity as usize;
            verify!(
                (scaled / total..=scaled.div_ceil(total)).contains(&share),
                "client {number} owned {share} partitions at {at_ms} ms, but its quota is \
                 {scaled}/{total}"
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::recipes::exclusion::Share;

    #[test]
    fn calls_for_one_item_may_only_overlap_in_different_members() {
        let mut partitions = Partitions::default();
        partitions.on_call(1, "a", 10).unwrap();
        partitions.on_call(2, "a", 11).unwrap();
        partitions.on_call_end(10);
        partitions.on_call(1, "a", 12).unwrap();
        assert!(partitions.on_call(1, "a", 13).is_err());
    }

    #[test]
    fn step_after_that_of_a_rival_is_a_violation() {
        let mut partitions = Partitions::default();
        partitions.on_step("a", 11).unwrap();
        partitions.on_step("b", 10).unwrap();
        assert!(partitions.on_step("a", 10).is_err());
    }

    #[test]
    fn repeated_checkpoint_is_a_violation() {
        let (mut partitions, path) = (Partitions::default(), format!("{CHECKPOINTS}a"));
        partitions.on_write(&path, &1_u64.to_be_bytes()).unwrap();
        partitions.on_write(&path, &2_u64.to_be_bytes()).unwrap();
        assert!(partitions.on_write(&path, &2_u64.to_be_bytes()).is_err());
    }

    #[test]
    fn uneven_shares_are_a_violation_only_if_all_members_divide_evenly() {
        let (mut partitions, mut exclusion) = (Partitions::default(), Exclusion::default());
        for item in PARTITIONS {
            exclusion.check_held(&claim_path(item), Share::EXCLUSIVE, (1, 0), 100).unwrap();
        }
        partitions.on_join(0, Member { holder: 0, capacity: 1, is_even: true });
        partitions.on_join(1, Member { holder: 1, capacity: 1, is_even: false });
        partitions.check_shares(&exclusion, 100).unwrap();
        partitions.on_join(1, Member { holder: 1, capacity: 1, is_even: true });
        assert!(partitions.check_shares(&exclusion, 100).is_err());
    }
}
