//! Decodes the header of a job in one pass.
//!
//! For flattened fields, serde's derive copies every value into a buffer and then searches that
//! buffer once for each part. A job's header is decoded several times, so that cost adds up.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::{History, JobHead, Scheduling, StoredOptions};

/// The name of a field, which is borrowed unless it contains an escape sequence.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Declares the key under which each field of a part is stored.
///
/// The keys repeat the part's serde attributes. The compiler checks that every field is listed,
/// and `format_tests` that every key is read into the field that writes it.
macro_rules! stored_keys {
    ($part:ident { $($key:literal => $field:ident,)* } $(except $($other:ident),*)?) => {
        impl $part {
            #[cfg(test)]
            pub(super) const KEYS: &[&str] = &[$($key),*];

            /// Reads the next value of `map`. Returns `false` instead if no field has `key`.
            fn read_field<'de, A>(&mut self, key: &str, map: &mut A) -> Result<bool, A::Error>
            where
                A: MapAccess<'de>,
            {
                let $part { $($field,)* $($($other: _),*)? } = self;
                match key {
                    $($key => *$field = map.next_value()?,)*
                    _ => return Ok(false),
                }
                Ok(true)
            }
        }
    };
}

stored_keys!(StoredOptions {
    "max" => max_attempts,
    "priority" => priority,
    "needs" => needs,
    "key" => key,
    "keep" => keep_result_ms,
    "backoff" => backoff,
    "jitter" => backoff_jitter,
    "limits" => timeouts,
    "metadata" => metadata,
    "share_last" => share_last_attempt,
    "failure_type" => failure_type,
    "exclusive" => exclusive,
    "debounced" => debounced,
    "replace" => replaces,
    "fair" => fairness_key,
    "own" => own,
    "detached" => detached,
} except key_limit, links);

stored_keys!(Scheduling {
    "turn" => assignments,
    "not_before" => not_before_ms,
    "delay" => delay_ms,
    "waited" => outbox_wait_ms,
    "progress" => has_progress,
    "from" => last_worker,
    "assigned_attempt" => assigned_attempt,
    "unstarted" => unstarted,
    "apart" => keep_apart_ms,
    "offer" => offer,
    "ordinary" => ordinary,
    "awaited" => awaited,
    "ended" => ended,
    "alone" => needs_own_process,
    "cancelled_run" => cancelled_run,
    "follows" => follows,
});

stored_keys!(History {
    "submitted" => submitted_ms,
    "due" => due_ms,
    "started" => started_ms,
    "last" => last_failure,
    "last_error_type" => last_error_type,
    "failed_on" => failed_on,
    "declined_by" => declined_by,
    "letter_version" => letter_version,
    "with_workflow" => with_workflow,
    "repeatable" => repeatable,
});

struct HeadVisitor;

impl<'de> Visitor<'de> for HeadVisitor {
    type Value = JobHead;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the header of a job")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<JobHead, A::Error> {
        let mut head = JobHead::default();
        let mut attempt = None;
        while let Some(Name(name)) = map.next_key()? {
            if head.options.read_field(&name, &mut map)?
                || head.scheduling.read_field(&name, &mut map)?
                || head.history.read_field(&name, &mut map)?
            {
                continue;
            }
            match &*name {
                "attempt" => attempt = Some(map.next_value()?),
                "cancelled" => head.cancelled = map.next_value()?,
                "id" => head.id = map.next_value()?,
                _ => {
                    head.unknown.insert(name.into_owned(), map.next_value()?);
                }
            }
        }

        head.attempt = attempt.ok_or_else(|| A::Error::missing_field("attempt"))?;
        head.options.extract_from_needs();
        Ok(head)
    }
}

impl<'de> Deserialize<'de> for JobHead {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<JobHead, D::Error> {
        deserializer.deserialize_map(HeadVisitor)
    }
}
