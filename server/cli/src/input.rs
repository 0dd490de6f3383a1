//! Reads standard input and files up to a limit, so that endless input cannot exhaust memory.

use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;

/// The maximum size of a configuration file, in bytes.
const MAX_SMALL_FILE_BYTES: usize = 1 << 20;

/// Reads `input` to its end. Fails with `FileTooLarge` as soon as it exceeds `limit` bytes.
pub(crate) fn read_all(input: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    input.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    check_size("the input", bytes, limit)
}

/// Returns the next line without its newline, or `None` at the end of the input. Fails with
/// `FileTooLarge` as soon as the line exceeds `limit` bytes.
pub(crate) fn read_line(input: &mut impl BufRead, limit: usize) -> io::Result<Option<Vec<u8>>> {
    let mut line = Vec::new();
    if input.take(limit as u64 + 1).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    line.pop_if(|byte| *byte == b'\n');
    check_size("the line", line, limit).map(Some)
}

/// Reads a text file of at most 1 MiB.
pub(crate) fn read_small_file(path: &Path) -> io::Result<String> {
    let bytes = read_all(File::open(path)?, MAX_SMALL_FILE_BYTES)?;
    String::from_utf8(bytes).map_err(|error| io::Error::new(ErrorKind::InvalidData, error))
}

fn check_size(what: &str, bytes: Vec<u8>, limit: usize) -> io::Result<Vec<u8>> {
    if bytes.len() <= limit {
        return Ok(bytes);
    }
    let message = format!("{what} exceeds the limit of {limit} bytes");
    Err(io::Error::new(ErrorKind::FileTooLarge, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn input_of_exactly_the_limit_is_accepted() {
        assert_eq!(read_all(&b"abc"[..], 3).unwrap(), b"abc");
        assert_eq!(read_all(io::repeat(0), 3).unwrap_err().kind(), ErrorKind::FileTooLarge);
        let mut lines = &b"abc\n\nabcd\n"[..];
        assert_eq!(read_line(&mut lines, 3).unwrap().unwrap(), b"abc");
        assert_eq!(read_line(&mut lines, 3).unwrap().unwrap(), b"");
        assert_eq!(read_line(&mut lines, 3).unwrap_err().kind(), ErrorKind::FileTooLarge);
    }
}
