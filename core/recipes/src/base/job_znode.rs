//! Recognizes the znode of a job, for code that copies a tree without knowing its queues.

use bytes::Bytes;
use serde_json::{Map, Value};

/// Returns the digits of a job's ID, or `None` unless `name` is `t-` followed by digits.
pub(crate) fn job_digits(name: &str) -> Option<&str> {
    let digits = name.strip_prefix("t-")?;
    (!digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit())).then_some(digits)
}

/// Returns `true` if the znode at `path` is a job.
pub fn is_job(path: &str, data: &[u8]) -> bool {
    split_job(path, data).is_some()
}

/// Returns the data for the copy of a delayed job, or `None` for any other znode.
///
/// A delay counts from the creation of the job's znode, so it would start again in a copy. The copy
/// waits for the point in time that the header also has.
pub fn with_fixed_due_time(path: &str, data: &[u8]) -> Option<Bytes> {
    if path.rsplit('/').nth(1) != Some("tasks") {
        return None;
    }
    let (mut header, rest) = split_job(path, data)?;
    let is_delayed = header.contains_key("not_before") && header.remove("delay").is_some();
    is_delayed.then(|| [Value::from(header).to_string().as_bytes(), rest].concat().into())
}

/// Returns the header and the rest of the data, if the znode at `path` is a job.
fn split_job<'a>(path: &str, data: &'a [u8]) -> Option<(Map<String, Value>, &'a [u8])> {
    job_digits(path.rsplit('/').next()?)?;
    let line = data.split(|byte| *byte == b'\n').next()?;
    let header: Map<String, Value> = serde_json::from_slice(line).ok()?;
    // Every job has this field, which distinguishes a job from another program's data.
    header.contains_key("attempt").then(|| (header, &data[line.len()..]))
}
