//! Payloads that carry serial numbers, which let the checks identify writes, jobs and queue items
//! in the log.

/// A number that uniquely identifies a write, job, queue item or counter addition within a run.
pub(crate) type Serial = u64;

const BYTES: usize = 8;

/// Returns a payload that starts with `serial` and is padded with `fill` to at least `size` bytes.
pub(crate) fn with_serial(serial: Serial, size: usize, fill: u8) -> Vec<u8> {
    let mut data = vec![fill; size.max(BYTES)];
    data[..BYTES].copy_from_slice(&serial.to_be_bytes());
    data
}

/// Encodes the result of a job. The result contains the job's serial number, followed by the
/// fencing token of the worker's assignment.
pub(crate) fn encode_result(serial: Serial, token: i64) -> Vec<u8> {
    [serial.to_be_bytes(), token.to_be_bytes()].concat()
}

/// Returns the big-endian `u64` at the start of `data`, or `None` if `data` is too short.
pub(crate) fn first_u64(data: &[u8]) -> Option<u64> {
    data.first_chunk::<BYTES>().map(|bytes| u64::from_be_bytes(*bytes))
}

/// Reads a big-endian `u64` from the end of `data`, after skipping `skip` trailing `u64` values.
///
/// We read from the end because recipes prepend their own header to the payload.
pub(crate) fn last_u64(data: &[u8], skip: usize) -> Option<u64> {
    let end = data.len().checked_sub(skip * BYTES)?;
    data[..end].last_chunk::<BYTES>().map(|bytes| u64::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_read_from_both_ends() {
        let data = [b"{}\n".as_slice(), &encode_result(7, 9)].concat();
        assert_eq!(last_u64(&data, 0), Some(9));
        assert_eq!(last_u64(&data, 1), Some(7));
        assert_eq!(last_u64(&data, 2), None);
        assert_eq!(first_u64(&with_serial(7, 0, 0)), Some(7));
        assert_eq!(with_serial(7, 20, 1).len(), 20);
    }
}
