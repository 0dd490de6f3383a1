//! The names of receipts, which let a job's next attempt find the jobs that it has submitted.
//!
//! A name has the form `<parent>/<digest>-<count>`: the ID of the submitting job, a digest of the
//! call, and the number of equal calls that preceded it in the attempt. The new job's submission
//! ID starts with the name and a slash, and every release keeps that ID in all of its records.

use std::collections::{BTreeSet, HashMap};

use sha2::{Digest, Sha256};

use super::JobId;

/// Names the calls with which one attempt of a job submits other jobs.
///
/// A name does not depend on the order of different calls, so a handler may make them concurrently
/// or in another order in its next attempt.
#[derive(Debug)]
pub struct CallReceipts {
    parent: JobId,
    /// The number of names that have been issued for each digest.
    counts: HashMap<u128, u64>,
    /// The digests and counts of the calls that have failed.
    unused: BTreeSet<(u128, u64)>,
}

impl CallReceipts {
    /// Starts an attempt of `parent`.
    pub fn new(parent: JobId) -> CallReceipts {
        CallReceipts { parent, counts: HashMap::new(), unused: BTreeSet::new() }
    }

    /// Returns the name for the next call of the task `name`. `inputs` describes the jobs
    /// whose results the call receives, in any form that is the same in every attempt.
    pub fn take(
        &mut self,
        name: &str,
        key: &str,
        payload: &[u8],
        inputs: &str,
        after: &[String],
    ) -> String {
        let after: BTreeSet<_> = after.iter().map(String::as_bytes).collect();
        let mut hasher = Sha256::new();
        for part in
            [name.as_bytes(), key.as_bytes(), payload, inputs.as_bytes()].into_iter().chain(after)
        {
            hasher.update((part.len() as u64).to_be_bytes());
            hasher.update(part);
        }
        let digest =
            hasher.finalize()[..16].iter().fold(0, |all, byte| all << 8 | u128::from(*byte));
        let unused = self.unused.extract_if((digest, 0)..=(digest, u64::MAX), |_| true).next();
        let count = unused.map_or_else(|| self.count(digest), |(_, count)| count);
        format!("{}/{digest:032x}-{count}", self.parent)
    }

    fn count(&mut self, digest: u128) -> u64 {
        let count = self.counts.entry(digest).or_default();
        std::mem::replace(count, *count + 1)
    }

    /// Makes the names of a failed submission available again, so that repeating the call in this
    /// attempt has the same effect as repeating it in the next.
    pub fn give_back(&mut self, names: &[String]) {
        let parse = |name: &String| {
            let (digest, count) = name.split_once('/')?.1.split_once('-')?;
            Some((u128::from_str_radix(digest, 16).ok()?, count.parse().ok()?))
        };
        self.unused.extend(names.iter().filter_map(parse));
    }
}

/// Returns the name of the receipt with which the submission ID `id` starts, if there is one.
pub(crate) fn receipt_of(id: &str) -> Option<&str> {
    id.rsplit_once('/').map(|(name, _)| name).filter(|name| parent_of(name).is_some())
}

/// Returns the submitting job, given the name of a receipt or a submission ID that has one.
pub(crate) fn parent_of(id: &str) -> Option<JobId> {
    JobId::parse(id.split_once('/')?.0)
}

/// Returns the job that a receipt with this data names, or `None` if the ID has not been added.
pub(crate) fn job_in_receipt(data: &[u8]) -> Option<JobId> {
    str::from_utf8(data).ok().and_then(JobId::parse)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn attempt() -> CallReceipts {
        CallReceipts::new(JobId::parse("t-07").expect("valid job ID"))
    }

    fn take(receipts: &mut CallReceipts, payload: &str) -> String {
        receipts.take("bill", "", payload.as_bytes(), "", &[])
    }

    #[test]
    fn name_depends_only_on_the_call_and_on_the_equal_calls_before_it() {
        let mut first = attempt();
        let mut second = attempt();
        let [a, b, again] = ["a", "b", "a"].map(|payload| take(&mut first, payload));
        // Releases must agree on the names, because attempts can run on different ones.
        assert_eq!(a, "t-07/6a240cc6d1604cee7a9f30a99fc45e23-0");
        assert_eq!(BTreeSet::from([&a, &b, &again]).len(), 3);
        assert_eq!(["b", "a", "a"].map(|payload| take(&mut second, payload)), [b, a, again]);
    }

    #[test]
    fn failed_call_is_repeated_under_the_same_name() {
        let mut receipts = attempt();
        let names = ["a"; 2].map(|payload| take(&mut receipts, payload));
        receipts.give_back(&names);
        assert_eq!(["a"; 2].map(|payload| take(&mut receipts, payload)), names);
        assert!(take(&mut receipts, "a").ends_with("-2"));
    }

    #[test]
    fn name_keeps_its_stored_form() {
        let after = ["t-02".to_owned(), "t-01".to_owned()];
        let stored = "t-07/9a3b983df3f29211facb1a34d67dc9b0-0";
        assert_eq!(attempt().take("bill", "order-17", b"[null]", "t-03", &after), stored);
        assert_eq!(receipt_of(&format!("{stored}/submission")), Some(stored));
    }
}
