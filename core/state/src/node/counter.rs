//! The counter that numbers a znode's sequential children.
//!
//! As in ZooKeeper, a counter stops at 2^31 - 1. The leader can *widen* it with a log entry
//! shortly before that, and does so for the znodes of [task queues](crate::queues).
//!
//! A wide counter needs no field of its own, so every snapshot format preserves it. The sign bit of
//! `creations` marks it, the other 31 bits wrap around, and `version` counts the laps, starting at
//! 1. A client recognizes it by a `version` above 0 on a znode whose `mzxid` equals its `czxid`.

use pinfold_proto::error::ErrorCode;

use crate::machine::{OpOutcome, Outcome, StateMachine};
use crate::node::Node;

/// The value at which a counter is widened. Clients stop submitting 9 million numbers later.
const WIDEN_AT: i32 = i32::MAX - 10_000_000;
/// The digits that a wide counter assumes if a requested name ends in none. They make every wide
/// number sort after every narrow one, both as a number and as text.
const DEFAULT_PREFIX: u64 = 300_000_000;
const PREFIX_DIGITS: usize = 9;
/// The factor that puts a prefix in front of the 10 digits of a sequence number.
const PREFIX_FACTOR: u64 = 10_000_000_000;

impl Node {
    /// Returns `true` if the counter continues past 2^31 - 1.
    pub(crate) fn has_wide_counter(&self) -> bool {
        self.creations < 0 && self.version > 0 && self.mzxid == self.czxid
    }

    /// Returns `true` if the counter is not wide yet, and is high enough to be widened.
    pub(crate) fn is_counter_near_end(&self) -> bool {
        self.creations >= WIDEN_AT
    }

    /// Returns the path of the next sequential child for the requested path `prefix`.
    ///
    /// A wide counter carries into the last 9 digits of `prefix`, so the name keeps its length.
    pub(crate) fn sequential_path(&self, prefix: &str) -> String {
        if !self.has_wide_counter() {
            return format!("{prefix}{:010}", self.creations);
        }
        let digits = prefix.bytes().rev().take(PREFIX_DIGITS).take_while(u8::is_ascii_digit);
        let (stem, digits) = prefix.split_at(prefix.len() - digits.count());
        let base = digits.parse().unwrap_or(DEFAULT_PREFIX) * PREFIX_FACTOR;
        format!("{stem}{:019}", base + self.counter())
    }

    /// Returns the value of the counter, including the laps of a wide one.
    pub(crate) fn counter(&self) -> u64 {
        if self.has_wide_counter() {
            (self.version as u64) << 31 | (self.creations & i32::MAX) as u64
        } else {
            self.creations.max(0) as u64
        }
    }

    /// Advances the counter by `count`. Returns `false` and does nothing if it would overflow.
    pub(crate) fn advance_counter(&mut self, count: i32) -> bool {
        if self.has_wide_counter() {
            let next = self.counter() + u64::from(count.unsigned_abs());
            let Ok(laps) = i32::try_from(next >> 31) else { return false };
            self.version = laps;
            self.creations = next as i32 | i32::MIN;
            return true;
        }
        self.creations.checked_add(count).map(|next| self.creations = next).is_some()
    }
}

impl StateMachine {
    /// Widens the counter of the znode at `path`, unless that is already done or no longer due.
    pub(crate) fn widen_counter(&mut self, path: &str) -> Outcome {
        if !self.tree.get(path).is_some_and(Node::is_counter_near_end) {
            return Outcome::Failed(ErrorCode::BadVersion);
        }
        self.tree.update(path, |node| {
            node.version = 1;
            node.mzxid = node.czxid;
            node.skipped = 0;
            node.creations |= i32::MIN;
        });
        Outcome::Done(OpOutcome::Checked)
    }
}

#[cfg(test)]
mod tests {
    use pinfold_proto::acl::Acl;

    use super::*;
    use crate::zookeeper::{History, write_snapshot};
    use crate::{Body, CreateKind, Entry, Op};

    fn apply(state: &mut StateMachine, body: Body) -> Outcome {
        state.apply(&Entry::decode(&Entry::internal(0, 1, body).encode()).unwrap()).outcome
    }

    fn create(state: &mut StateMachine, path: &str, flags: i32) -> String {
        let path = path.to_owned();
        let acl = Acl::open_unsafe();
        let kind = CreateKind::Plain;
        match apply(
            state,
            Body::Request(Op::Create { path, data: None, acl, flags, kind, inherits_acl: false }),
        ) {
            Outcome::Done(OpOutcome::Created { path, .. }) => path.to_string(),
            other => format!("{other:?}"),
        }
    }

    /// Returns a state with the queue `/q`, whose next task gets the number `next`.
    fn with_queue(next: i32) -> StateMachine {
        let mut state = StateMachine::new();
        apply(&mut state, Body::CreateSession { password: [7; 16], timeout_ms: 4000 });
        for path in ["/q", "/q/tasks", "/q/results", "/q/dead"] {
            create(&mut state, path, 0);
        }
        state.tree.update("/q/tasks", |node| node.creations = next);
        state
    }

    #[test]
    fn counter_stops_unless_an_entry_has_widened_it() {
        let mut state = with_queue(i32::MAX);
        assert_eq!(create(&mut state, "/q/tasks/t-", 2), "/q/tasks/t-2147483647");
        assert_eq!(create(&mut state, "/q/tasks/t-", 2), "Failed(NodeExists)");
        assert!(with_queue(WIDEN_AT - 1).counters_to_widen("/q").is_empty());
    }

    #[test]
    fn wide_counter_continues_in_order_and_survives_both_snapshot_formats() {
        let mut state = with_queue(i32::MAX - 2);
        let mut names = vec![create(&mut state, "/q/tasks/t-", 2)];
        assert_eq!(state.counters_to_widen("/q"), ["/q/tasks"]);
        for _ in 0..3 {
            // Only the first of these entries has an effect.
            apply(&mut state, Body::WidenCounter("/q/tasks".into()));
            names.push(create(&mut state, "/q/tasks/t-", 2));
        }
        let mut image = Vec::new();
        write_snapshot(&state.snapshot(), &mut image).unwrap();
        let mut state = History::read_snapshot(&image, None).unwrap().adopt().unwrap().state;
        names.push(create(&mut state, "/q/tasks/t-", 2));
        let mut state = StateMachine::restore(state.snapshot().blocks()).unwrap();
        names.push(create(&mut state, "/q/tasks/t-400000000", 2));
        assert!(names.is_sorted_by(|a, b| a < b), "{names:?}");
        assert_eq!(
            names[4..],
            ["/q/tasks/t-3000000004294967297", "/q/tasks/t-4000000004294967298"]
        );
        let set = Op::SetData { path: "/q/tasks".into(), data: None, version: -1 };
        assert_eq!(apply(&mut state, Body::Request(set)), Outcome::Failed(ErrorCode::BadArguments));
        assert_eq!(state.digest(), state.computed_digest());
    }
}
