//! The record of the restores that a state has been through.
//!
//! The record affects only handshakes and reads, never the effect of an entry. It is therefore not
//! part of the digest, and a server of a release that ignores it reaches the same state.

use std::ops::Range;

use bytes::{BufMut, BytesMut};

use crate::codec::{CodecError, Reader};
use crate::node::Node;

/// The zxids that restores have discarded, and the sequence numbers that they have skipped.
#[derive(Clone, Debug, Default)]
pub(crate) struct RestoreRecord {
    /// For each new history, the zxids between its last kept write and its first own one.
    pub(crate) discarded: Vec<Range<i64>>,
    pub(crate) skips: Vec<Skip>,
}

/// An advance of all sequence counters.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Skip {
    /// The first zxid after the advance.
    pub(crate) zxid: i64,
    pub(crate) count: i32,
}

impl RestoreRecord {
    /// Returns how far restores have advanced the counter of `node` since its children changed.
    pub(crate) fn skipped(&self, node: &Node) -> i32 {
        let later = self.skips.iter().rev().filter(|skip| node.pzxid < skip.zxid);
        // A skip leaves at least as many numbers as it uses.
        let undo =
            |counter: i32, skip: &Skip| (counter - skip.count.clamp(0, i32::MAX - counter)).max(0);
        let counter = node.creations.max(0);
        counter - later.fold(counter, undo)
    }

    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(self.discarded.len() as u32);
        for zxids in &self.discarded {
            out.put_i64_le(zxids.start);
            out.put_i64_le(zxids.end);
        }
        out.put_u32_le(self.skips.len() as u32);
        for skip in &self.skips {
            out.put_i64_le(skip.zxid);
            out.put_i32_le(skip.count);
        }
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<RestoreRecord, CodecError> {
        let mut record = RestoreRecord::default();
        for _ in 0..input.u32()? {
            record.discarded.push(input.i64()?..input.i64()?);
        }
        for _ in 0..input.u32()? {
            record.skips.push(Skip { zxid: input.i64()?, count: input.i32()? });
        }
        Ok(record)
    }
}
