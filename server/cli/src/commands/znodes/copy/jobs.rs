//! Warns about the jobs that behave differently in a copy of their queue.
//!
//! A delay counts from the creation of the job's znode, and a worker records its starts as zxids.
//! The client protocol can copy neither.

use pinfold_recipes::TaskId;
use serde::Deserialize;

use super::{Tree, Znode, text};

/// The number of jobs that one warning names.
const MAX_NAMED: usize = 5;
const REMEDY: &str = "to keep jobs exactly, use `pinfold backup` and `pinfold restore`, or \
                      `pinfold import --zookeeper`";

/// The fields of a job's header that matter here. The header is the first line of its znode.
#[derive(Deserialize)]
struct Header {
    /// Every job has this field, which distinguishes a job from another program's data.
    #[serde(rename = "attempt")]
    _attempt: u32,
    /// The delay in milliseconds. It is 0 for a job that waits for a point in time.
    #[serde(default)]
    delay: u64,
}

impl Header {
    fn of(znode: &Znode) -> Option<Header> {
        let line = znode.data.as_ref()?.split(|byte| *byte == b'\n').next()?;
        serde_json::from_slice(line).ok()
    }
}

/// The jobs that a copy changes.
#[derive(Default, PartialEq, Eq)]
pub(in crate::commands) struct ChangedJobs {
    delayed: Sample,
    assigned: Sample,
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
        let mut names = path.rsplit('/');
        if names.next().and_then(TaskId::parse).is_none() {
            return;
        }
        let Some(header) = Header::of(znode) else { return };
        match (names.next(), names.next()) {
            (Some("tasks"), _) if header.delay > 0 => self.delayed.add(path),
            (_, Some("assign")) => self.assigned.add(path),
            _ => {}
        }
    }

    /// Prints a warning to standard error for each kind of job that was found.
    pub(in crate::commands) fn warn(&self) {
        self.delayed.warn("delayed", "will wait for the whole delay again in the copy");
        self.assigned
            .warn("started or assigned", "can start again in the copy, even with max_attempts=1");
    }
}

/// A number of jobs, with the paths of the first few.
#[derive(Default, PartialEq, Eq)]
struct Sample {
    count: usize,
    paths: Vec<String>,
}

impl Sample {
    fn add(&mut self, path: &str) {
        self.count += 1;
        if self.paths.len() < MAX_NAMED {
            self.paths.push(text::line(path));
        }
    }

    fn warn(&self, kind: &str, effect: &str) {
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
            "warning: {count} {kind} {noun} {effect}: {named}; {REMEDY}"
        ));
    }
}
