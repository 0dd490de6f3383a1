//! Reads ZooKeeper snapshots that are uncompressed or compressed with gzip or Snappy.

use std::io::{self, Read};

const PLAIN_MAGIC: &[u8] = b"ZKSN";
const GZIP_MAGIC: &[u8] = b"\x1f\x8b";
/// The magic bytes of a snappy-java stream. Two version numbers follow them in the header.
const SNAPPY_MAGIC: &[u8] = b"\x82SNAPPY\0";
const SNAPPY_HEADER: usize = 16;

/// Returns `true` if a file that starts with `head` is a ZooKeeper snapshot, or is compressed like
/// one.
pub(in crate::offline) fn is_snapshot(head: &[u8]) -> bool {
    [PLAIN_MAGIC, GZIP_MAGIC, SNAPPY_MAGIC].iter().any(|magic| head.starts_with(magic))
}

/// Decompresses the contents of a snapshot file if they are compressed.
pub(super) fn decompress(bytes: Vec<u8>) -> io::Result<Vec<u8>> {
    if bytes.starts_with(GZIP_MAGIC) {
        let mut decompressed = Vec::new();
        flate2::read::MultiGzDecoder::new(&bytes[..]).read_to_end(&mut decompressed)?;
        Ok(decompressed)
    } else if bytes.starts_with(SNAPPY_MAGIC) {
        decompress_snappy(&bytes).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidData, "truncated or invalid snappy-java stream")
        })
    } else {
        Ok(bytes)
    }
}

/// Decompresses a snappy-java stream, which is a header followed by length-prefixed blocks.
fn decompress_snappy(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut rest = bytes.strip_prefix(SNAPPY_MAGIC)?.get(SNAPPY_HEADER - SNAPPY_MAGIC.len()..)?;
    let mut decompressed = Vec::new();
    let mut decoder = snap::raw::Decoder::new();
    while let Some((length, tail)) = rest.split_first_chunk::<4>() {
        let (block, tail) = tail.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        decompressed.extend(decoder.decompress_vec(block).ok()?);
        rest = tail;
    }
    rest.is_empty().then_some(decompressed)
}
