//! A serde data format for jute, ZooKeeper's record encoding.
//!
//! All numbers are big-endian. A record is encoded as its fields in order, without tags.
//!
//! Strings, buffers and vectors start with a 32-bit length, where -1 means null. A field of type
//! `Option` decodes null as `None`. A field of any other type decodes null as an empty value.

mod de;
mod ser;

use bytes::{Bytes, BytesMut};
pub use de::DecodeError;
pub use ser::EncodeError;
use serde::{Deserialize, Serialize};

/// Encodes a record into a new buffer.
///
/// # Panics
/// Panics if the record contains a type that jute cannot encode or a length greater than
/// `i32::MAX`. This does not happen for the records in this crate, which use only jute types and
/// are limited by the frame size.
pub fn to_bytes<T: Serialize + ?Sized>(record: &T) -> Bytes {
    let mut out = BytesMut::new();
    write(&mut out, record);
    out.freeze()
}

/// Appends an encoded record to `out`. Panics under the same conditions as [`to_bytes`].
pub fn write<T: Serialize + ?Sized>(out: &mut BytesMut, record: &T) {
    record.serialize(&mut ser::Serializer { out }).expect("record must be encodable as jute");
}

/// Decodes a record that spans all of `input`. The record may borrow from `input`.
pub fn from_bytes<'a, T: Deserialize<'a>>(input: &'a [u8]) -> Result<T, DecodeError> {
    let (record, rest) = from_bytes_prefix(input)?;
    if rest.is_empty() { Ok(record) } else { Err(DecodeError::TrailingBytes(rest.len())) }
}

/// Decodes a record from the start of `input` and returns it along with the remaining bytes.
pub fn from_bytes_prefix<'a, T: Deserialize<'a>>(
    input: &'a [u8],
) -> Result<(T, &'a [u8]), DecodeError> {
    let mut deserializer = de::Deserializer { input };
    let record = T::deserialize(&mut deserializer)?;
    Ok((record, deserializer.input))
}
