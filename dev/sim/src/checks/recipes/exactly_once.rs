//! Checks the commits of claimed jobs and queue items.
//!
//! The work must be committed exactly once, by the current holder of the claim. Every attempt to
//! commit must receive an accurate result.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::Error;

/// The commits of jobs or queue items, each with the fencing token of the claim that it used.
#[derive(Default)]
pub(crate) struct ExactlyOnce {
    committed: BTreeMap<String, i64>,
    /// The claims whose commit failed with `CLAIM_LOST`.
    rejected: BTreeSet<(String, i64)>,
    /// The claims whose commit returned success.
    confirmed: BTreeSet<(String, i64)>,
}

impl ExactlyOnce {
    /// Records that the log contains a commit of `name` under the claim `token`.
    pub(crate) fn on_commit(&mut self, name: &str, token: i64) -> Result<(), String> {
        self.committed.insert(name.to_owned(), token);
        if self.rejected.contains(&(name.to_owned(), token)) {
            Err(format!("{name} was committed, but its holder received CLAIM_LOST"))
        } else {
            Ok(())
        }
    }

    /// Checks the result of an attempt to commit. `token` identifies the claim that the caller
    /// held.
    pub(crate) fn check_result(
        &mut self,
        name: &str,
        token: i64,
        result: Result<(), Error>,
    ) -> Result<(), String> {
        let succeeded = match result {
            Ok(()) => true,
            Err(error) if error.name() == "CLAIM_LOST" => false,
            // The claim was deleted when its session ended, so we cannot tell whether the commit
            // succeeded. Either this holder committed just in time, or the next holder will commit.
            Err(_) => return Ok(()),
        };
        let committed = self.committed.get(name).copied();
        let known = if succeeded { &mut self.confirmed } else { &mut self.rejected };
        let is_first = known.insert((name.to_owned(), token));
        if succeeded && !is_first {
            return Err(format!("two commits of {name} both returned success"));
        }
        verify!(
            succeeded == (committed == Some(token)),
            "commit of {name} under claim {token:#x} returned success = {succeeded}, but the \
                 committed claim is {committed:x?}"
        )
    }
}

#[cfg(test)]
mod tests {
    use pinfold_client::ErrorKind;

    use super::*;

    #[test]
    fn commit_result_must_match_the_committed_claim() {
        let lost = || Err(Error::new(ErrorKind::ClaimLost, "claim lost"));
        let mut commits = ExactlyOnce::default();
        commits.check_result("a", 1, lost()).unwrap();
        commits.on_commit("a", 2).unwrap();
        commits.check_result("a", 2, Ok(())).unwrap();
        assert!(commits.check_result("a", 2, Ok(())).is_err());
        assert!(commits.check_result("a", 2, lost()).is_err());
        assert!(commits.check_result("a", 1, Ok(())).is_err());
        assert!(commits.on_commit("a", 1).is_err());
    }
}
