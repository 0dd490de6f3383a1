//! Converts between a job and a row of an outbox.

use bytes::Bytes;
use pinfold_client::Error;
use sha2::{Digest, Sha256};

use crate::base::payload::check_size_limit;
use crate::base::session::invalid_argument;
use crate::jobs::model::job_key::TaskKeys;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::model::options::key_policy::KeyPolicy;
use crate::jobs::record::JobHead;
use crate::jobs::record::row_id::RowId;

/// The columns from which a relay submits a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Row {
    pub(crate) id: String,
    pub(super) task: String,
    pub(super) payload: String,
    pub(super) options: String,
    pub(crate) max_waiting: u32,
    /// The time since the row was inserted, on the database's clock.
    pub(super) age_ms: u64,
    /// The other names that the relay's App knows for the task.
    pub(super) aliases: Vec<String>,
}

/// A row that has been decoded and validated.
pub(crate) struct RowJob {
    pub(crate) head: JobHead,
    pub(crate) payload: Bytes,
    pub(crate) policy: KeyPolicy,
    /// The job's key under each name of its task, if that has been renamed.
    pub(crate) keys: Option<TaskKeys>,
}

impl Row {
    /// Returns the row for a job, after the checks of a submission that need no server.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if an option is invalid, or if the payload is not text of at most
    /// `max_payload` bytes.
    pub fn new(
        id: &RowId,
        (payload, options): (&[u8], &TaskOptions),
        max_payload: usize,
    ) -> Result<Row, Error> {
        validate(payload, options, 0, max_payload)?;
        let payload = str::from_utf8(payload).ok().filter(|text| !text.contains('\0'));
        let payload = payload.ok_or_else(|| invalid_argument("the payload must be JSON text"))?;
        Ok(Row {
            id: id.as_str().to_owned(),
            task: options.name.clone().unwrap_or_default(),
            payload: payload.to_owned(),
            options: options.to_column(),
            max_waiting: options.max_waiting,
            age_ms: 0,
            aliases: Vec::new(),
        })
    }

    /// Returns the job, as submitted at `now_ms`. Its delay and its start deadline count from the
    /// insertion of the row.
    pub(crate) fn decode(&self, now_ms: i64, max_payload: usize) -> Result<RowJob, Error> {
        let mut options = TaskOptions::from_column(&self.options)?;
        options.name = Some(self.task.clone()).filter(|name| !name.is_empty());
        let since_not_before = now_ms.saturating_sub(options.not_before_ms.unwrap_or(0));
        let due_ms = (self.age_ms.saturating_sub(options.delay_ms))
            .min(since_not_before.try_into().unwrap_or(0));
        options.delay_ms = options.delay_ms.saturating_sub(self.age_ms);
        let (mut head, policy) = validate(self.payload.as_bytes(), &options, now_ms, max_payload)?;
        // The deadline of a job with inputs starts when they are done.
        if head.options.timeouts.schedule_to_start_ms > 0 && !head.options.links.has_dependencies()
        {
            head.scheduling.outbox_wait_ms = due_ms;
        }
        let payload = Bytes::copy_from_slice(self.payload.as_bytes());
        let keys = TaskKeys::new(&head.options.key, &self.task, &self.aliases);
        Ok(RowJob { head, payload, policy, keys })
    }

    /// Returns the size of the payload and the options, in bytes.
    pub(crate) fn size(&self) -> u64 {
        (self.payload.len() + self.options.len()) as u64
    }
}

fn validate(
    payload: &[u8],
    options: &TaskOptions,
    now_ms: i64,
    max_payload: usize,
) -> Result<(JobHead, KeyPolicy), Error> {
    check_size_limit("the payload", payload, max_payload)?;
    Ok((options.head(payload, now_ms, max_payload)?, options.key_policy()?))
}

/// Returns the number by which the database finds the rows with the same key. It has 48 bits, so
/// JavaScript represents it exactly. A collision only makes one row wait for another.
pub(super) fn key_hash(root: &str, key: &str) -> u64 {
    let digest = Sha256::new().chain_update(root).chain_update([0]).chain_update(key).finalize();
    digest[..6].iter().fold(0, |all, byte| all << 8 | u64::from(*byte))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::jobs::record::JobId;
    use crate::{KeyLimit, MAX_PAYLOAD};

    fn row(payload: &str, options: &TaskOptions) -> Result<Row, Error> {
        Row::new(&RowId::generate()?, (payload.as_bytes(), options), MAX_PAYLOAD)
    }

    #[test]
    fn job_has_the_header_of_a_direct_submission() {
        let job = |id| JobId::parse(id).expect("a valid ID");
        let options = TaskOptions::new()
            .name("send")
            .key("send:7")
            .priority(-3)
            .max_attempts(9)
            .limit(KeyLimit { max_running: 2, ..KeyLimit::default() })
            .metadata([("traceparent", "00-é")])
            .after(["t-0000000001"])
            .inputs([("/0", job("t-0000000002"))])
            .outcomes([("/1", job("t-0000000003"))])
            .on_failure("report")
            .on_failure_options(TaskOptions::new().priority(4))
            .submit_once(true);
        let job = row("[null,null]", &options).and_then(|row| row.decode(5, MAX_PAYLOAD));
        let direct = options.head(b"[null,null]", 5, MAX_PAYLOAD).expect("valid options");
        assert_eq!(serde_json::json!(job.expect("a valid row").head), serde_json::json!(direct));
    }

    #[test]
    fn stored_form_is_stable() {
        let options = TaskOptions::new().name("send").key("k").max_waiting(5).priority(1);
        assert_eq!(
            row("[]", &options).expect("valid").options,
            r#"{"key":"k","own":[],"priority":1}"#
        );
        assert_eq!(key_hash("/shop", "k"), 0xbdbc_a014_eeae);
    }

    #[test]
    fn delay_counts_from_the_insertion() {
        let row = row("[]", &TaskOptions::new().delay(Duration::from_secs(60))).expect("valid");
        let due = |age_ms| {
            let job = Row { age_ms, ..row.clone() }.decode(1_000_000, MAX_PAYLOAD);
            job.expect("a valid row").head.scheduling.not_before_ms
        };
        assert_eq!([due(0), due(45_000), due(61_000)], [1_060_000, 1_015_000, 0]);
    }

    #[test]
    fn unknown_option_is_not_dropped() {
        let row = Row { options: r#"{"colour":1}"#.to_owned(), ..Row::default() };
        let error = row.decode(0, MAX_PAYLOAD).err().expect("the option is unknown");
        assert!(error.message().contains("\"colour\""), "{error}");
    }
}
