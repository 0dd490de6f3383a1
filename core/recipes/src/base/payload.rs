//! Encoding and size limits for payloads and results. JSON is used because clients in every
//! language can read it.

use std::fmt::Display;

use bytes::Bytes;
use pinfold_client::{Client, Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::session::invalid_argument;

/// The maximum size of a payload or result with the default `max_request`, in bytes. See
/// [`max_payload`] for other clients.
///
/// A znode is moved with a single multi, which contains the payload, the record header and several
/// paths. The whole multi must fit within ZooKeeper's request limit of 1,048,575 bytes.
pub const MAX_PAYLOAD: usize = 1_000_000;

/// The part of a request that is reserved for headers, paths and ACLs, in bytes.
const REQUEST_OVERHEAD: usize = 1_048_575 - MAX_PAYLOAD;

/// The size that is enough for the header of most records, in bytes.
const TYPICAL_HEADER_BYTES: usize = 512;

/// Returns the maximum size of a payload or result for `client`, in bytes.
///
/// This is [`MAX_PAYLOAD`] by default, and follows the client's `max_request` option. All clients
/// of a queue must use the same `max_request`, because each of them may have to move any payload.
pub fn max_payload(client: &Client) -> usize {
    max_payload_for(client.options().max_request)
}

/// Returns the [`max_payload`] of a client with this `max_request`.
pub fn max_payload_for(max_request: usize) -> usize {
    max_request - REQUEST_OVERHEAD.min(max_request / 8)
}

/// Returns `INVALID_ARGUMENT` if `data` exceeds [`max_payload`]. The message includes `what`, the
/// size and the limit.
pub(crate) fn check_payload(client: &Client, what: impl Display, data: &[u8]) -> Result<(), Error> {
    check_size_limit(what, data, max_payload(client))
}

/// Encodes a record as a single-line JSON header followed by the body.
// Other crates reuse an instance of a generic function only if it is never inlined.
#[inline(never)]
pub(crate) fn encode<H: Serialize>(head: &H, body: &[u8]) -> Bytes {
    let mut record = Vec::with_capacity(TYPICAL_HEADER_BYTES + body.len());
    // Headers are plain structs of numbers and strings, so serialization cannot fail.
    serde_json::to_writer(&mut record, head).unwrap_or_default();
    record.push(b'\n');
    record.extend_from_slice(body);
    record.into()
}

/// Splits a record into its header and body, without copying the body. Returns a description of the
/// problem if the record is malformed.
#[inline(never)]
pub(crate) fn decode<H: DeserializeOwned>(data: &Bytes) -> Result<(H, Bytes), String> {
    let (head, body) = split(data)?;
    Ok((serde_json::from_str(head).map_err(|error| format!("not a record: {error}"))?, body))
}

/// Splits a record like [`decode`], but does not parse the header.
pub(crate) fn split(data: &Bytes) -> Result<(&str, Bytes), String> {
    let end = memchr::memchr(b'\n', data).ok_or("not a record: the header line is missing")?;
    let head = str::from_utf8(&data[..end]).map_err(|error| format!("not a record: {error}"))?;
    Ok((head, data.slice(end + 1..)))
}

pub(crate) fn check_size_limit(what: impl Display, data: &[u8], limit: usize) -> Result<(), Error> {
    if data.len() <= limit {
        return Ok(());
    }
    Err(invalid_argument(format!("{what} has {} bytes, the limit is {limit}", data.len())))
}

/// Serializes a value to JSON for use as a job's payload or result.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if JSON cannot represent the value, for example a map whose keys are
/// not strings.
///
/// ```
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Resize {
///     path: String,
///     width: u32,
/// }
///
/// let payload = pinfold_recipes::to_json(&Resize { path: "cat.png".into(), width: 640 })?;
/// assert_eq!(payload, r#"{"path":"cat.png","width":640}"#);
/// let resize: Resize = pinfold_recipes::from_json(&payload)?;
/// assert_eq!(resize.width, 640);
/// # Ok::<(), pinfold_client::Error>(())
/// ```
pub fn to_json(value: &impl Serialize) -> Result<Bytes, Error> {
    let data = serde_json::to_vec(value);
    data.map(Bytes::from)
        .map_err(|error| invalid_argument(format!("cannot serialize the value to JSON: {error}")))
}

/// Deserializes a job's payload or result from JSON.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if the data is not valid JSON or does not match `T`. The message
/// includes the position of the problem.
pub fn from_json<T: DeserializeOwned>(data: &[u8]) -> Result<T, Error> {
    serde_json::from_slice(data)
        .map_err(|error| invalid_argument(format!("cannot deserialize the JSON: {error}")))
}
