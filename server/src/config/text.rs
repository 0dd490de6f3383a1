//! Reads hand-edited text files in any common encoding.

use std::io;
use std::path::Path;

use pinfold_proto::internal::decode_text;
use pinfold_system::internal::read_settings_file;

/// Reads a file and decodes it as text.
///
/// # Errors
///
/// Returns an error if the file cannot be read.
pub(crate) fn read(path: &Path) -> io::Result<String> {
    Ok(decode(&read_settings_file(path)?))
}

/// Decodes `bytes` as UTF-16 if they start with a byte order mark, and as UTF-8 otherwise. Invalid
/// UTF-8 is decoded as Latin-1, as in Java. This fallback ensures that a comment in another
/// encoding does not cause an error.
pub(crate) fn decode(bytes: &[u8]) -> String {
    decode_text(bytes).unwrap_or_else(|| bytes.iter().copied().map(char::from).collect())
}

#[cfg(test)]
mod tests {
    use super::decode;

    #[test]
    fn all_encodings_decode_to_the_same_text() {
        let text = "# Gr\u{f6}\u{df}e\r\ntickTime=2000\n";
        let latin: Vec<u8> = text.chars().map(|c| c as u8).collect();
        let units = text.encode_utf16();
        let little =
            [vec![0xff, 0xfe], units.clone().flat_map(u16::to_le_bytes).collect()].concat();
        let big = [vec![0xfe, 0xff], units.flat_map(u16::to_be_bytes).collect()].concat();
        let with_bom = format!("\u{feff}{text}").into_bytes();
        for bytes in [text.as_bytes().to_vec(), latin, little, big, with_bom] {
            assert_eq!(decode(&bytes), text);
        }
    }
}
