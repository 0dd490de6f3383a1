//! Makes the submissions of one queue handle that share a key take effect in the order of the
//! calls.
//!
//! A call waits until the earlier calls with any of its keys have ended. Calls for a single job
//! that wait next to each other with the same policy need only one submission: that of the last
//! call if they replace, and otherwise that of the first. The others receive its job. A key that
//! is submitted faster than the servers answer therefore builds up no backlog.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};

use pinfold_system::internal::lock;
use tokio::sync::Notify;

use super::SubmittedJob;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::record::JobId;

/// The calls that are under way, by key.
#[derive(Debug, Default)]
pub(super) struct KeyOrder(Mutex<HashMap<String, Line>>);

/// The calls with one key. The first may proceed.
#[derive(Debug, Default)]
struct Line {
    calls: VecDeque<Arc<KeyedCall>>,
    /// The number of calls after the first that its job also answers.
    merged: usize,
}

#[derive(Debug)]
struct KeyedCall {
    /// The policy of a call for a single job. A batch is never merged.
    policy: Option<KeyPolicy>,
    answer: OnceLock<JobId>,
    wake: Notify,
}

/// A call's place among the calls with the same keys. Dropping it lets the next call proceed.
pub(crate) struct PlaceInLine<'a> {
    order: &'a KeyOrder,
    keys: Vec<String>,
    call: Option<Arc<KeyedCall>>,
}

impl KeyOrder {
    fn lines(&self) -> MutexGuard<'_, HashMap<String, Line>> {
        lock(&self.0)
    }

    /// Puts a call after all earlier ones. `policy` is set if it submits a single job.
    pub(super) fn join(&self, mut keys: Vec<String>, policy: Option<KeyPolicy>) -> PlaceInLine<'_> {
        keys.sort_unstable();
        keys.dedup();
        if keys.is_empty() {
            return PlaceInLine { order: self, keys, call: None };
        }

        let call = Arc::new(KeyedCall { policy, answer: OnceLock::new(), wake: Notify::new() });
        let mut lines = self.lines();
        for key in &keys {
            lines.entry(key.clone()).or_default().calls.push_back(call.clone());
        }
        PlaceInLine { order: self, keys, call: Some(call) }
    }
}

impl Line {
    /// Chooses the next call to proceed, after the previous one has left.
    fn advance(&mut self) {
        let Some(policy) = self.calls.front().map(|first| first.policy) else { return };
        let is_alike = |call: &&Arc<KeyedCall>| policy.is_some() && call.policy == policy;
        self.merged = self.calls.iter().skip(1).take_while(is_alike).count();
        if policy.is_some_and(|policy| policy.replaces) {
            self.calls.make_contiguous()[..=self.merged].rotate_right(1);
        }
        self.calls[0].wake.notify_one();
    }
}

impl PlaceInLine<'_> {
    /// Returns `true` if the call has no key, so that no other call waits behind it.
    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Waits until the call may proceed and returns `None`, or until another call has answered it.
    pub(crate) async fn wait(&self) -> Option<JobId> {
        let call = self.call.as_ref()?;
        let mut waiting_for = &self.keys[..];
        loop {
            {
                let lines = self.order.lines();
                if let Some(job) = call.answer.get() {
                    return Some(job.clone());
                }
                let is_first = |key: &&String| Arc::ptr_eq(&lines[*key].calls[0], call);
                waiting_for = &waiting_for[waiting_for.iter().take_while(is_first).count()..];
            }
            if waiting_for.is_empty() {
                return None;
            }
            call.wake.notified().await;
        }
    }

    /// Answers the calls that were merged into this one, which has returned `jobs`.
    pub(crate) fn finish(self, jobs: &[SubmittedJob]) {
        let ([key], [job]) = (&self.keys[..], jobs) else { return };
        let mut lines = self.order.lines();
        let Some(line) = lines.get_mut(key) else { return };
        for call in line.calls.drain(1..=std::mem::take(&mut line.merged)) {
            let _ = call.answer.set(job.id.clone());
            call.wake.notify_one();
        }
    }
}

impl Drop for PlaceInLine<'_> {
    fn drop(&mut self) {
        let Some(call) = self.call.as_ref().filter(|call| call.answer.get().is_none()) else {
            return;
        };
        let mut lines = self.order.lines();
        for key in &self.keys {
            let Some(line) = lines.get_mut(key) else { continue };
            let Some(at) = line.calls.iter().position(|queued| Arc::ptr_eq(queued, call)) else {
                continue;
            };
            line.calls.remove(at);
            match at {
                _ if line.calls.is_empty() => {
                    lines.remove(key);
                }
                0 => line.advance(),
                _ => line.merged -= usize::from(at <= line.merged),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn join(order: &KeyOrder, replaces: bool) -> PlaceInLine<'_> {
        order.join(vec!["k".to_owned()], Some(KeyPolicy { replaces, ..KeyPolicy::default() }))
    }

    fn job() -> JobId {
        JobId::parse("t-0000000001").expect("a valid ID")
    }

    #[test]
    fn call_is_only_answered_by_a_submission_that_began_after_it() {
        let order = KeyOrder::default();
        let [first, second, third] = [false; 3].map(|replaces| join(&order, replaces));
        first.finish(&[SubmittedJob::created(job())]);
        let late = join(&order, false);
        assert_eq!(second.wait().now_or_never(), Some(None));
        second.finish(&[SubmittedJob::found(job())]);
        assert_eq!(third.wait().now_or_never(), Some(Some(job())));
        assert_eq!(late.wait().now_or_never(), Some(None));
        drop((third, late));
        assert!(order.lines().is_empty());
    }

    #[test]
    fn last_replacement_proceeds_and_the_one_before_it_if_it_fails() {
        let order = KeyOrder::default();
        let [first, second, third, fourth] = [true; 4].map(|replaces| join(&order, replaces));
        let batch = order.join(vec!["other".to_owned(), "k".to_owned()], None);
        drop(first);
        assert_eq!(third.wait().now_or_never(), None);
        assert_eq!(fourth.wait().now_or_never(), Some(None));
        drop(fourth);
        assert_eq!(third.wait().now_or_never(), Some(None));
        assert_eq!(batch.wait().now_or_never(), None);
        third.finish(&[SubmittedJob::found(job())]);
        assert_eq!(second.wait().now_or_never(), Some(Some(job())));
        assert_eq!(batch.wait().now_or_never(), Some(None));
    }
}
