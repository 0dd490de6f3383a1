//! Recognizes JSON in the encodings that Windows tools write, which no App can decode.

/// Returns the reason why an App cannot decode `payload`, if that is its encoding.
pub(crate) fn misencoded_payload(payload: &[u8]) -> Option<String> {
    // JSON starts with ASCII, so the position of the zero bytes identifies an encoding.
    let encoding = match payload {
        [0xef, 0xbb, 0xbf, ..] => "starts with a UTF-8 byte order mark",
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => "is encoded in UTF-32",
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => "is encoded in UTF-16",
        [1..0x80, 0, 1..0x80, 0, ..] | [0, 1..0x80, 0, 1..0x80, ..] => "is encoded in UTF-16",
        _ => return None,
    };
    Some(format!("the payload {encoding}; it must be JSON in UTF-8, without a byte order mark"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_names_the_encoding() {
        for (payload, encoding) in [
            (&b"\xef\xbb\xbf{}"[..], "a UTF-8 byte order mark"),
            (b"\xff\xfe{\0}\0", "in UTF-16"),
            (b"\xfe\xff\0{\0}", "in UTF-16"),
            (b"{\0}\0", "in UTF-16"),
            (b"\0{\0}", "in UTF-16"),
            (b"\xff\xfe\0\0{\0\0\0", "in UTF-32"),
        ] {
            let reason = misencoded_payload(payload).unwrap();
            assert!(reason.contains(&format!("{encoding};")), "{payload:?}: {reason}");
        }
        for payload in [&b""[..], b"{}", "\"é\"".as_bytes(), b"\0\0\0\0", b"\xff\xd8\xff"] {
            assert_eq!(misencoded_payload(payload), None, "{payload:?}");
        }
    }
}
