//! The format of the files in `cases/`.

use anyhow::Result;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use xtask::build::languages::{self, Program};
use xtask::build::workspace;

use crate::json_files;

/// A scenario that lists the calls of each client and the output that the client must produce.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Case {
    /// A short description, which also labels the case's row in the matrix.
    pub name: String,
    /// Whether the clients use the case's root znode as their chroot. Defaults to `true`. A case
    /// without a chroot refers to its root znode as `${root}`.
    #[serde(default = "default_chroot")]
    pub(crate) chroot: bool,
    /// The languages that have what the case needs. The default is all of them.
    pub(crate) languages: Option<Vec<String>>,
    /// The case runs once in each of these modes. The default is only [`Mode::Server`].
    #[serde(default = "default_modes")]
    pub(crate) modes: Vec<Mode>,
    pub(crate) steps: Vec<Step>,
}

/// Where an App keeps its jobs: on the server, or in a test mode of Python and Node.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Mode {
    Server,
    Eager,
    Recording,
}

/// A set of cases, with a driver of its own in each language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Subject {
    /// The requests, watches and sessions of the client.
    Client,
    /// The tasks, jobs and schedules of the App.
    Jobs,
}

impl Subject {
    /// Builds the driver for `language`.
    pub fn build_driver(self, language: &str) -> Result<Program> {
        match self {
            Subject::Client => languages::driver(language),
            Subject::Jobs => languages::job_driver(language),
        }
    }

    /// Loads the cases, sorted by file name.
    pub fn load_cases(self) -> Result<Vec<Case>> {
        let folder = if self == Subject::Jobs { "cases/jobs" } else { "cases" };
        let files = json_files::read(&workspace::root().join("dev/conformance").join(folder))?;
        Ok(files.into_iter().map(|(_, case)| case).collect())
    }
}

fn default_modes() -> Vec<Mode> {
    vec![Mode::Server]
}

fn default_chroot() -> bool {
    true
}

/// One step of a case.
///
/// The steps must expect every line that a driver prints, in the order of each client's output.
/// Every case therefore also tests the order of events and replies.
///
/// `client` is the name that an `Open` step gave to the client. `ok` and `error` are
/// [patterns](crate::pattern::matches) for the reply fields of the same names. In `args`, `${name}`
/// expands to the value that an earlier pattern bound to `name`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum Step {
    /// Opens a client and waits until it is connected.
    Open {
        client: String,
        #[serde(default = "default_timeout")]
        session_timeout_ms: u32,
        /// The client's credentials as `(scheme, secret)` pairs.
        #[serde(default)]
        auth: Vec<(String, String)>,
        /// Whether the client connects through the relay that `Hold` and `Release` control.
        #[serde(default)]
        relayed: bool,
    },
    /// Disconnects the relayed clients and prevents them from reconnecting.
    Hold {},
    /// Allows the relayed clients to reconnect.
    Release {},
    /// Expects the client's next line to report the given session state. The runner ignores the
    /// states `connecting`, `suspended` and `closed`, so a step cannot wait for those states.
    State { client: String, state: String },
    /// Makes a call and expects its reply as the client's next line.
    Call {
        #[serde(default = "default_client")]
        client: String,
        op: String,
        #[serde(default)]
        args: Value,
        /// A name for the watch that this call sets. `Event` steps use the name to refer to the
        /// watch.
        label: Option<String>,
        ok: Option<Value>,
        error: Option<Value>,
        /// The languages in which the step is made, if their released behaviour differs.
        languages: Option<Vec<String>>,
    },
    /// Repeats a call until its reply matches.
    Poll {
        #[serde(default = "default_client")]
        client: String,
        op: String,
        #[serde(default)]
        args: Value,
        ok: Option<Value>,
        error: Option<Value>,
    },
    /// Makes a call without waiting. A later `Reply` step refers to the call by `label`.
    Send {
        client: String,
        op: String,
        #[serde(default)]
        args: Value,
        label: String,
    },
    /// Expects the client's next line to be the reply to the call named `label`.
    Reply { client: String, label: String, ok: Option<Value>, error: Option<Value> },
    /// Expects the client's next line to be a watch event. `label` names the call that set the
    /// watch. `DRIVERS.md` lists the values of `kind`.
    Event { client: String, label: String, kind: String, path: String },
    /// Sends `count` calls without waiting for replies. The calls cycle through `ops`. The step
    /// then expects the output in `lines` once for each cycle.
    Burst { client: String, count: usize, ops: Vec<BurstOp>, lines: Vec<BurstLine> },
    /// Registers an idle worker that defines `task` with `options`, as an App in another language
    /// would. The queue must exist.
    Define { task: String, options: Value },
    /// Closes a client and waits for its last line.
    Close { client: String },
}

/// Returns the name of the App that the runner opens for each job case.
pub(crate) fn default_client() -> String {
    "app".to_owned()
}

pub(crate) fn default_timeout() -> u32 {
    10_000
}

/// A call in a burst. In `args`, `$i` expands to the ID of the call.
#[derive(Debug, Deserialize, Serialize)]
pub(crate) struct BurstOp {
    op: String,
    args: Value,
}

/// A line that each cycle of a burst must produce. `op` is an index into the burst's `ops`.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(crate) enum BurstLine {
    /// The reply to the call. In `ok`, `{turn}` and `{turn:010}` expand to the zero-based number of
    /// the cycle.
    Reply { op: usize, ok: Value },
    /// An event from the watch that the call set.
    Event { op: usize, kind: String, path: String },
}

/// Returns `true` if a case or a step that lists `languages` applies to `language`.
pub(crate) fn applies_to(languages: Option<&Vec<String>>, language: &str) -> bool {
    languages.is_none_or(|all| all.iter().any(|name| name == language))
}

#[cfg(test)]
mod tests {
    #[test]
    fn every_case_file_parses() {
        for subject in [super::Subject::Client, super::Subject::Jobs] {
            assert!(!subject.load_cases().unwrap().is_empty());
        }
    }
}
