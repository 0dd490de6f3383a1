//! Pinfold's extension of `getChildren2` that reads the start of many children's data at once.
//!
//! The request is an empty [`ChildRange`] followed by [`HeadRange`]. The response has no names, and
//! is followed by a page: a list of [`Head`] values, and whether the range has further children. A
//! server that does not know the extension sends no page.

use serde::{Deserialize, Serialize, Serializer};

use crate::jute::from_bytes_prefix;
use crate::records::ChildRange;
use crate::stat::Stat;

/// The size at which a page ends, in bytes. Only its first child can make it larger.
pub const HEAD_PAGE_BYTES: usize = 256 << 10;

/// The name of a child, the start of its data and its stat. The data is `None`, and the stat is
/// empty, if the child's ACL does not let the client read it.
pub type Head<'a, Name = &'a str> = (Name, Option<HeadData<'a>>, Stat);

/// The start of a child's data. Serde would encode a plain slice one byte at a time.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(transparent)]
pub struct HeadData<'a>(pub &'a [u8]);

impl Serialize for HeadData<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_bytes(self.0)
    }
}

/// The children that a page is taken from, in the order of their names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeadRange {
    tag: i32,
    /// The first name in the range.
    pub first: String,
    /// The last name in the range.
    pub last: String,
    /// The size up to which a child's data is returned whole. Of other data, only the first line
    /// is.
    pub whole_bytes: i32,
}

impl HeadRange {
    const TAG: i32 = i32::from_be_bytes(*b"head");

    /// Returns the range from `first` to `last`.
    pub fn new(first: &str, last: &str, whole_bytes: u16) -> HeadRange {
        HeadRange {
            tag: HeadRange::TAG,
            first: first.to_owned(),
            last: last.to_owned(),
            whole_bytes: whole_bytes.into(),
        }
    }

    /// Decodes the bytes after a request for children. Returns `None` if they have no such range.
    pub fn decode(rest: &[u8]) -> Option<HeadRange> {
        ChildRange::decode(rest)?;
        let ((_, range), _) = from_bytes_prefix::<(ChildRange, HeadRange)>(rest).ok()?;
        (range.tag == HeadRange::TAG).then_some(range)
    }

    /// Returns the part of a child's data that a page contains.
    pub fn head_of<'a>(&self, data: &'a [u8]) -> &'a [u8] {
        if usize::try_from(self.whole_bytes).is_ok_and(|whole| data.len() <= whole) {
            data
        } else {
            data.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default()
        }
    }
}
