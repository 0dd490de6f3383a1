//! Describes the job at the end of a chain of inputs, for which a blocked job really waits.

use crate::jobs::model::state::JobState;
use crate::jobs::model::view::JobView;

/// The job that holds up a blocked job.
#[derive(Debug)]
pub struct HoldUp {
    /// The job, which is itself blocked if the search has not gone further.
    pub job: JobView,
    /// The servers' time when the job was read, in milliseconds since the Unix epoch.
    pub(crate) now_ms: i64,
}

impl HoldUp {
    /// Returns a sentence about the blocked job. An error omits the `arguments`, because
    /// applications log errors and pass them on.
    pub fn describe(&self, arguments: Option<&str>) -> String {
        let JobView { id, name, state, worker, attempts, waits_for, .. } = &self.job;
        let task = if name.is_empty() { String::new() } else { format!(" of task {name}") };
        let arguments = arguments.map(|text| format!(" with the arguments {text}"));
        let activity = match state {
            JobState::Running => {
                let seconds = self.job.age_ms(self.now_ms) / 1_000;
                format!("has run for {seconds} s on worker {worker} (attempt {attempts})")
            }
            JobState::Failed => "has failed".to_owned(),
            JobState::Waiting if waits_for.is_empty() => "is waiting for a free worker".to_owned(),
            _ if waits_for.is_empty() => format!("is {}", state.as_str()),
            _ => format!("is {}: {waits_for}", state.as_str()),
        };
        format!("it is held up by {id}{task}{}, which {activity}", arguments.unwrap_or_default())
    }
}
