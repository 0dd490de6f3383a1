//! Compresses the blocks of large snapshots, which would otherwise delay the log's syncs.

use bytes::Bytes;
use snap::raw::{Decoder, Encoder, decompress_len, max_compress_len};

use super::MAX_BLOCK;

/// The bit of a block's length field that is set if the block is compressed.
pub(super) const COMPRESSED: u32 = 1 << 31;

/// The file size from which further blocks are compressed. A smaller snapshot is cheap to write
/// without compression.
const UNCOMPRESSED_BYTES: u64 = 32 << 20;

/// Chooses the stored form of each block.
#[derive(Debug)]
pub(super) struct Compressor {
    encoder: Encoder,
    output: Vec<u8>,
}

impl Compressor {
    pub(super) fn new() -> Compressor {
        Compressor { encoder: Encoder::new(), output: Vec::new() }
    }

    /// Returns the length field and the bytes to store for `block`. They are never longer than it.
    pub(super) fn encode<'a>(&'a mut self, block: &'a [u8], file_size: u64) -> (u32, &'a [u8]) {
        if file_size >= UNCOMPRESSED_BYTES {
            self.output.resize(max_compress_len(block.len()), 0);
            if let Ok(size) = self.encoder.compress(block, &mut self.output)
                && size < block.len()
            {
                return (size as u32 | COMPRESSED, &self.output[..size]);
            }
        }
        (block.len() as u32, block)
    }
}

/// Returns the block that `stored` encodes, unless it would exceed [`MAX_BLOCK`].
pub(super) fn decompress(stored: &[u8]) -> Result<Bytes, snap::Error> {
    match decompress_len(stored)? {
        ..=MAX_BLOCK => Decoder::new().decompress_vec(stored).map(Bytes::from),
        size => Err(snap::Error::TooBig { given: size as u64, max: MAX_BLOCK as u64 }),
    }
}

#[cfg(test)]
mod tests {
    use super::decompress;

    #[test]
    fn a_block_that_declares_a_gibibyte_is_rejected_by_its_size() {
        let error = decompress(&[0x80, 0x80, 0x80, 0x80, 0x04]).unwrap_err();
        assert_eq!(error, snap::Error::TooBig { given: 1 << 30, max: 64 << 20 });
    }
}
