//! Keeps the due times of the jobs in a copy of their queue, and warns about started ones.
//!
//! A delay counts from the creation of the job's znode, and a worker records its starts as zxids.
//! The client protocol can copy neither.

use pinfold_recipes::internal::{is_job, with_fixed_due_time};

use super::{Tree, Znode, text};

/// The number of jobs that one warning names.
const MAX_NAMED: usize = 5;
const REMEDY: &str = "to keep jobs exactly, use `pinfold backup` and `pinfold restore`, or \
                      `pinfold import --zookeeper`";

/// Makes each delayed job in `tree` wait for the point in time that its header also has.
///
/// The remaining time would differ in each pass, so `follow` could never find the copy equal.
pub(in crate::commands) fn keep_due_times(tree: &mut Tree) {
    for (path, znode) in tree {
        if let Some(data) = znode.data.as_ref().and_then(|data| with_fixed_due_time(path, data)) {
            znode.data = Some(data);
        }
    }
}

/// The started or assigned jobs of a copy: their number, and the paths of the first few.
#[derive(Default, PartialEq, Eq)]
pub(in crate::commands) struct ChangedJobs {
    count: usize,
    paths: Vec<String>,
}

impl ChangedJobs {
    pub(in crate::commands) fn of(tree: &Tree) -> ChangedJobs {
        let mut jobs = ChangedJobs::default();
        for (path, znode) in tree {
            jobs.add(path, znode);
        }
        jobs
    }

    /// Records the znode at `path` if it is a job that the copy changes.
    pub(in crate::commands) fn add(&mut self, path: &str, znode: &Znode) {
        let data = znode.data.as_deref().unwrap_or_default();
        if path.rsplit('/').nth(2) != Some("assign") || !is_job(path, data) {
            return;
        }
        self.count += 1;
        if self.paths.len() < MAX_NAMED {
            self.paths.push(text::line(path));
        }
    }

    /// Prints a warning to standard error if any job was found.
    pub(in crate::commands) fn warn(&self) {
        let count = self.count;
        if count == 0 {
            return;
        }
        let noun = if count == 1 { "job" } else { "jobs" };
        let mut named = self.paths.join(", ");
        if count > MAX_NAMED {
            named += &format!(" and {} more", count - MAX_NAMED);
        }
        crate::print_error(format_args!(
            "warning: {count} started or assigned {noun} can start again in the copy, even with \
             max_attempts=1: {named}; {REMEDY}"
        ));
    }
}
