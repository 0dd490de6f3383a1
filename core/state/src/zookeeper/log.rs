//! A reader for ZooKeeper's transaction log. A log consists of a header, a sequence of checksummed
//! transactions, and zero padding.

use adler2::adler32_slice;

use super::FileError;

/// The size of the file header, in bytes. The header holds `ZKLG`, the version number 2, and eight
/// unused bytes.
const HEADER_LEN: usize = 16;
const MAGIC: [u8; 8] = [b'Z', b'K', b'L', b'G', 0, 0, 0, 2];
/// The size of the checksum and length that precede each transaction, in bytes.
const PREFIX_LEN: usize = 12;
/// The marker byte that follows each transaction.
const END: u8 = b'B';
/// The minimum size of a transaction in bytes, which is the size of its header.
const MIN_TRANSACTION_LEN: usize = 32;

/// The contents of a ZooKeeper transaction log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Log<'a> {
    /// The transactions, each paired with its byte offset in the file.
    pub transactions: Vec<(usize, &'a [u8])>,
    /// The offset of a torn write at the end of the log, if there is one. Such a write was
    /// interrupted by a crash and was never acknowledged.
    pub torn_at: Option<usize>,
}

/// Parses an entire transaction log.
///
/// # Errors
/// Returns an error if `bytes` is not a transaction log, or if it has corruption that a crash
/// cannot explain.
pub fn read_log(bytes: &[u8]) -> Result<Log<'_>, FileError> {
    // ZooKeeper creates the log file first and writes the header afterwards. A file with an
    // incomplete header is therefore an empty log.
    if bytes.len() < HEADER_LEN && MAGIC.starts_with(&bytes[..bytes.len().min(MAGIC.len())]) {
        return Ok(Log::default());
    }
    if !bytes.starts_with(&MAGIC) {
        return Err(FileError::new(0, "not a ZooKeeper transaction log: invalid header"));
    }
    let mut transactions = Vec::new();
    let mut offset = HEADER_LEN;
    while let Some((sum, transaction)) = read_record(bytes, offset) {
        if sum != u64::from(adler32_slice(transaction)) {
            return Err(FileError::new(offset, "transaction checksum mismatch"));
        }
        transactions.push((offset, transaction));
        offset += PREFIX_LEN + transaction.len() + 1;
    }
    let is_clean = bytes[offset.min(bytes.len())..].iter().all(|byte| *byte == 0);
    if !is_clean && let Some(later) = find_next_valid(bytes, offset) {
        let reason = format!("corrupt transaction followed by a valid one at offset {later}");
        return Err(FileError::new(offset, reason));
    }
    Ok(Log { transactions, torn_at: (!is_clean).then_some(offset) })
}

/// Returns the stored checksum and the bytes of the transaction at `offset`, or `None` if there is
/// no complete record there.
fn read_record(bytes: &[u8], offset: usize) -> Option<(u64, &[u8])> {
    let rest = bytes.get(offset..)?;
    let (sum, rest) = rest.split_first_chunk::<8>()?;
    let (length, rest) = rest.split_first_chunk::<4>()?;
    let length = usize::try_from(i32::from_be_bytes(*length)).ok()?;
    let is_complete = length >= MIN_TRANSACTION_LEN && rest.get(length) == Some(&END);
    is_complete.then(|| (u64::from_be_bytes(*sum), &rest[..length]))
}

/// Returns the position of the first valid transaction after `offset`. If such a transaction
/// exists, the unreadable data at `offset` is corruption and not a torn write.
fn find_next_valid(bytes: &[u8], offset: usize) -> Option<usize> {
    (offset + 1..bytes.len()).find(|offset| {
        read_record(bytes, *offset).is_some_and(|(sum, body)| {
            sum != 0 && sum <= u64::from(u32::MAX) && sum == u64::from(adler32_slice(body))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn log(transactions: &[&[u8]]) -> Vec<u8> {
        let mut bytes = [&MAGIC[..], &[0; 8]].concat();
        for transaction in transactions {
            bytes.extend(u64::from(adler32_slice(transaction)).to_be_bytes());
            bytes.extend((transaction.len() as u32).to_be_bytes());
            bytes.extend_from_slice(transaction);
            bytes.push(END);
        }
        bytes
    }

    #[test]
    fn reports_torn_tail_and_rejects_corruption() {
        let intact = log(&[&[1; 40], &[2; 50]]);
        let read = read_log(&intact).unwrap();
        assert_eq!((read.transactions.len(), read.torn_at), (2, None));
        assert_eq!(read.transactions[1].1, [2; 50]);
        let padded = [&intact[..], &[0; 100]].concat();
        assert_eq!(read_log(&padded).unwrap().torn_at, None);
        // Truncate the log at several points inside the second transaction.
        let second = HEADER_LEN + PREFIX_LEN + 40 + 1;
        for cut in [second + 3, second + 10, second + 30, intact.len() - 1] {
            let torn = [&intact[..cut], &[0; 100]].concat();
            let read = read_log(&torn).unwrap();
            assert_eq!(read.transactions.len(), 1);
            assert!(cut < second + 9 || read.torn_at == Some(second), "{cut}: {:?}", read.torn_at);
        }
        for damaged in [HEADER_LEN + 9, HEADER_LEN + PREFIX_LEN + 5] {
            let mut bytes = intact.clone();
            bytes[damaged] ^= 0x10;
            assert_eq!(read_log(&bytes).unwrap_err().offset, HEADER_LEN, "{damaged}");
        }
        assert!(read_log(b"no log at all, but long enough").is_err());
        assert_eq!(read_log(b"").unwrap(), Log::default());
    }
}
