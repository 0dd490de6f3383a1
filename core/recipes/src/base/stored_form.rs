//! Assertions for the tests that pin the stored form of a record.
//!
//! Programs of different releases share their znodes. If such a test fails, restore the stored
//! form instead of changing the test's JSON.

use std::fmt::Debug;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::payload::{decode, encode};

/// Removes the line breaks and the indentation of a literal.
pub(crate) fn one_line(json: &str) -> String {
    json.lines().map(str::trim).collect()
}

/// Returns the record with the header `json` and no body.
pub(crate) fn record(json: &str) -> Bytes {
    format!("{}\n", one_line(json)).into()
}

/// Decodes the header `json`.
#[track_caller]
pub(crate) fn read<H: DeserializeOwned>(json: &str) -> H {
    decode(&record(json)).expect("valid header").0
}

/// Asserts that `head` is written as exactly `json`, and that `json` is read as `head`.
#[track_caller]
pub(crate) fn assert_stored<H>(head: &H, json: &str)
where
    H: Debug + PartialEq + Serialize + DeserializeOwned,
{
    assert_eq!(encode(head, b""), record(json));
    assert_eq!(read::<H>(json), *head);
}
