//! Reports the end of an attempt, as one record in the log and in the metrics.

use std::time::Duration;

use pinfold_recipes::{Assignment, AttemptDetails};

use super::monitor::Monitor;
use crate::output::{MAX_DETAILS_BYTES, is_json_log, log_details, truncate};

/// The length to which the reason of an outcome is truncated, in bytes.
const MAX_REASON_BYTES: usize = 1_024;

/// The context in which the outcome of one attempt is reported.
pub(super) struct AttemptLog {
    pub(super) monitor: Monitor,
    pub(super) duration: Duration,
    pub(super) trace_id: Option<String>,
}

impl AttemptLog {
    /// Reports `outcome`. An empty `reason` or `trace` is left out.
    pub(super) fn report(
        &self,
        job: &Assignment,
        outcome: &'static str,
        reason: &str,
        trace: &str,
    ) {
        let Assignment { task: id, name, attempt, .. } = job;
        let duration = self.duration;
        self.monitor.record_outcome(name, outcome, duration);
        let reason = truncate(reason, MAX_REASON_BYTES);
        let trace = truncate(trace, MAX_DETAILS_BYTES);
        let reason = Some(&*reason).filter(|reason| !reason.is_empty());
        // In the text format, the message and the lines below it have these values.
        let is_json = is_json_log();
        macro_rules! log {
            ($level:ident) => {
                tracing::$level!(
                    job_id = is_json.then(|| id.as_str()),
                    job_name = is_json.then(|| name.as_str()),
                    outcome = is_json.then_some(outcome),
                    duration_ms = is_json.then(|| duration.as_micros() as f64 / 1000.0),
                    attempt,
                    trace_id = self.trace_id.as_deref(),
                    reason,
                    stack_trace = (is_json && !trace.is_empty()).then_some(&*trace),
                    "{name} {id} {outcome} in {duration:.1?}"
                )
            };
        }
        match outcome {
            "done" | "retry" => log!(info),
            _ => log!(warn),
        }
        if !is_json {
            log_details(&trace);
        }
    }
}

/// Returns the trace ID in a job's W3C `traceparent`, if it has a valid one.
pub(super) fn trace_id(details: &AttemptDetails) -> Option<String> {
    let id = details.metadata.get("traceparent")?.split('-').nth(1)?;
    (id.len() == 32 && id.bytes().all(|byte| byte.is_ascii_hexdigit())).then(|| id.to_owned())
}
