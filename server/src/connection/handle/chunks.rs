//! The queue that stores a connection's unsent bytes.

use std::collections::VecDeque;
use std::mem::take;

use bytes::BytesMut;

/// The capacity of a chunk in a backlog, in bytes.
const CHUNK_BYTES: usize = 256 << 10;
/// The length from which a chunk receives no further frames. The margin lets a typical frame fit
/// without growing the chunk.
const FULL_BYTES: usize = CHUNK_BYTES - (16 << 10);

/// A queue of bytes, stored in chunks.
///
/// A single growing buffer would be copied each time it doubles, and would keep all of its memory
/// until its last byte has been sent.
#[derive(Debug, Default)]
pub(super) struct Chunks {
    /// The chunks that precede `tail`, each with the size of its allocation.
    full: VecDeque<(BytesMut, usize)>,
    full_len: usize,
    full_memory: usize,
    tail: BytesMut,
}

impl Chunks {
    /// Returns the number of queued bytes.
    pub(super) fn len(&self) -> usize {
        self.full_len + self.tail.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the allocated size of all chunks, in bytes.
    pub(super) fn memory(&self) -> usize {
        self.full_memory + self.tail.capacity()
    }

    /// Returns the chunk to append the next frame to.
    pub(super) fn tail(&mut self) -> &mut BytesMut {
        if self.tail.len() >= FULL_BYTES {
            let chunk = std::mem::replace(&mut self.tail, BytesMut::with_capacity(CHUNK_BYTES));
            let memory = chunk.capacity();
            self.full_len += chunk.len();
            self.full_memory += memory;
            self.full.push_back((chunk, memory));
        }
        &mut self.tail
    }

    /// Removes the oldest chunk, and returns it with the size of its allocation.
    pub(super) fn pop_front(&mut self) -> (BytesMut, usize) {
        let Some((chunk, memory)) = self.full.pop_front() else {
            let memory = self.tail.capacity();
            return (take(&mut self.tail), memory);
        };
        self.full_len -= chunk.len();
        self.full_memory -= memory;
        (chunk, memory)
    }

    /// Puts back the unsent rest of a chunk. `memory` is the value that `pop_front` returned.
    pub(super) fn push_front(&mut self, chunk: BytesMut, memory: usize) {
        if !chunk.is_empty() {
            self.full_len += chunk.len();
            self.full_memory += memory;
            self.full.push_front((chunk, memory));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backlog_keeps_its_order_and_wastes_little_memory() {
        let mut chunks = Chunks::default();
        let mut expected = Vec::new();
        for number in 0..10_000_u32 {
            let frame = number.to_be_bytes().repeat(250);
            chunks.tail().extend_from_slice(&frame);
            expected.extend(frame);
        }
        assert_eq!(chunks.len(), expected.len());
        assert!((chunks.len()..chunks.len() / 10 * 11).contains(&chunks.memory()));
        let mut received = Vec::new();
        while !chunks.is_empty() {
            received.extend_from_slice(&chunks.pop_front().0);
        }
        assert!(received == expected);
        assert_eq!(chunks.memory(), 0);
    }
}
