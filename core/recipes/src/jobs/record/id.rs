//! The ID of a job.

use std::borrow::Borrow;
use std::fmt;
use std::hash::{Hash, Hasher};

use smol_str::SmolStr;

use crate::base::job_znode::job_digits;

/// The ID of a job, which is `t-` followed by a sequence number from the server.
///
/// A job keeps its ID in every state. Within one queue, IDs sort in order of submission.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct JobId {
    /// The first 16 digits, packed so that they sort like `name`. Masters and workers keep jobs in
    /// ordered maps, and most comparisons then need no access to the string.
    prefix: u64,
    name: SmolStr,
}

impl JobId {
    /// Parses a job ID. Returns `None` unless `name` is `t-` followed by digits.
    pub fn parse(name: &str) -> Option<JobId> {
        job_digits(name).map(|digits| JobId { prefix: pack(digits), name: name.into() })
    }

    /// Returns the ID that the server gives to the job with this number.
    pub(crate) fn from_sequence(number: u64) -> JobId {
        let name = smol_str::format_smolstr!("t-{number:010}");
        JobId { prefix: pack(&name[2..]), name }
    }

    /// Returns the ID as a string slice.
    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Returns the sequence number, which orders the jobs of one queue.
    pub(crate) fn sequence(&self) -> u64 {
        self.name[2..].parse().unwrap_or(u64::MAX)
    }
}

/// Packs the first 16 digits into four bits each, starting at the most significant end. A missing
/// digit is 0, and so sorts before any other.
fn pack(digits: &str) -> u64 {
    let shifted = digits.bytes().zip((0..16).rev());
    shifted.map(|(digit, place)| u64::from(digit - b'0' + 1) << (4 * place)).sum()
}

impl Hash for JobId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_str().hash(state);
    }
}

impl fmt::Debug for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("JobId").field(&self.name).finish()
    }
}

impl fmt::Display for JobId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl AsRef<str> for JobId {
    fn as_ref(&self) -> &str {
        &self.name
    }
}

impl Borrow<str> for JobId {
    fn borrow(&self) -> &str {
        &self.name
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_sort_like_their_names() {
        let long = "9".repeat(16);
        let digits = ["0", "00", "0000000009", "0000000010", "1", "10", "9", &long];
        let mut names = digits.map(|digits| format!("t-{digits}")).to_vec();
        names.extend(["0", "1"].map(|last| format!("t-{long}{last}")));
        for left in &names {
            for right in &names {
                let order = JobId::parse(left).cmp(&JobId::parse(right));
                assert_eq!(order, left.cmp(right), "{left}, {right}");
            }
        }
    }
}
