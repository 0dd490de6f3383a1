//! Reads a file of settings, certificates or keys, which may by mistake be a log or a device.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// The size of the largest such file, in bytes. A system's trust store has about 250 KiB.
const MAX_BYTES: u64 = 16 << 20;

/// Returns the contents of the file at `path`.
///
/// # Errors
/// Fails if the file cannot be read or exceeds 16 MiB.
pub fn read_settings_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    File::open(path)?.take(MAX_BYTES + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > MAX_BYTES {
        let message = format!("the file exceeds the limit of {MAX_BYTES} bytes");
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, message));
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endless_file_is_refused() {
        let error = read_settings_file(Path::new("/dev/zero")).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    }
}
