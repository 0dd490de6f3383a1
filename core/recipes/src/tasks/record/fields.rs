//! Decodes the header of a task in one pass.
//!
//! For flattened fields, serde's derive copies every value into a buffer and then searches that
//! buffer once for each part. A task's header is decoded several times, so that cost adds up.

use std::borrow::Cow;
use std::fmt;

use serde::de::{Error as _, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};

use super::{History, Scheduling, StoredOptions, TaskHead};

/// The name of a field, which is borrowed unless it contains an escape sequence.
#[derive(Deserialize)]
#[serde(transparent)]
struct Name<'a>(#[serde(borrow)] Cow<'a, str>);

/// Reads the value of the field `name` into `part`, and continues the enclosing loop. Does nothing
/// if `part` has no such field. The pattern makes the compiler check that the list is complete.
macro_rules! read_field {
    (
        $map:ident, $name:ident, $part:expr,
        $kind:ident { $($field:ident),* $(; $($other:ident),*)? }
    ) => {
        let $kind { $($field,)* $($($other: _),*)? } = &mut $part;
        match &*$name {
            $(stringify!($field) => {
                *$field = $map.next_value()?;
                continue;
            })*
            _ => {}
        }
    };
}

struct HeadVisitor;

impl<'de> Visitor<'de> for HeadVisitor {
    type Value = TaskHead;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the header of a task")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<TaskHead, A::Error> {
        let mut head = TaskHead::default();
        let mut attempt = None;
        while let Some(Name(name)) = map.next_key()? {
            read_field! { map, name, head.options, StoredOptions {
                max, priority, needs, key, keep, backoff, jitter, limits, metadata, share_last,
                failure_type, exclusive, debounced, fair; limit, links
            } }
            read_field! { map, name, head.scheduling, Scheduling {
                turn, not_before, delay, waited, progress, from, assigned_attempt, unstarted, apart,
                offer, ordinary, ended, alone, cancelled_run, follows
            } }
            read_field! { map, name, head.history, History {
                submitted, due, started, last, last_error_type, failed_on, declined_by,
                letter_version
            } }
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

impl<'de> Deserialize<'de> for TaskHead {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<TaskHead, D::Error> {
        deserializer.deserialize_map(HeadVisitor)
    }
}
