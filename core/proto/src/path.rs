//! Validation and manipulation of znode paths.

/// Error returned when a znode path is invalid.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("invalid path {path:?}: {reason}")]
pub struct PathError {
    /// The invalid path.
    pub path: String,
    /// A description of the violated rule. For a forbidden character, it includes the byte offset.
    pub reason: String,
}

fn invalid(path: &str, reason: impl Into<String>) -> Result<(), PathError> {
    Err(PathError { path: path.to_owned(), reason: reason.into() })
}

/// Validates a path according to ZooKeeper's rules.
///
/// - The path must start with `/`, and only the root may end with `/`.
/// - A segment must not be empty, `.` or `..`.
/// - The characters U+0000-001F, U+007F-009F, U+D800-F8FF and U+FFF0-FFFF are forbidden.
/// - Characters above U+FFFF are forbidden, because ZooKeeper sees them as surrogate pairs.
pub fn validate(path: &str) -> Result<(), PathError> {
    if path.is_empty() {
        return invalid(path, "it must not be empty");
    }
    if !path.starts_with('/') {
        return invalid(path, "it must start with '/'");
    }
    if path.len() == 1 {
        return Ok(());
    }
    if path.ends_with('/') {
        return invalid(path, "it must not end with '/'");
    }
    if is_plain(path.as_bytes()) {
        return Ok(());
    }
    if let Some((offset, character)) =
        path.char_indices().find(|(_, character)| is_forbidden(*character))
    {
        let code = character as u32;
        return invalid(path, format!("U+{code:04X} at byte {offset} is not allowed"));
    }
    for segment in path[1..].split('/') {
        match segment {
            "" => return invalid(path, "it must not contain an empty segment"),
            "." | ".." => return invalid(path, format!("{segment:?} is not allowed as a segment")),
            _ => {}
        }
    }
    Ok(())
}

/// Returns `true` if `path` is printable ASCII, and no segment is empty or starts with a dot.
/// Almost all paths are, and a loop without an early exit can be vectorized.
fn is_plain(path: &[u8]) -> bool {
    path.iter().zip(&path[1..]).fold(true, |is_plain, (&before, &byte)| {
        let is_special = (before == b'/') & ((byte == b'/') | (byte == b'.'));
        is_plain & (b' '..=b'~').contains(&byte) & !is_special
    })
}

/// Validates the path of a sequential create. The path may end with `/`, because the sequence
/// number is appended to it.
pub fn validate_for_sequence(path: &str) -> Result<(), PathError> {
    validate(&format!("{path}1")).map_err(|error| PathError { path: path.to_owned(), ..error })
}

fn is_forbidden(character: char) -> bool {
    matches!(
        u32::from(character),
        0x00..=0x1f | 0x7f..=0x9f | 0xd800..=0xf8ff | 0xfff0..=0xffff | 0x1_0000..
    )
}

/// Returns the parent of `path`, or `None` for the root.
pub fn parent(path: &str) -> Option<&str> {
    if path == "/" {
        return None;
    }
    // A name is too short for `rfind` to pay off.
    match path.bytes().rposition(|byte| byte == b'/')? {
        0 => Some("/"),
        slash => Some(&path[..slash]),
    }
}

/// Returns the last segment of `path`, or an empty string for the root.
pub fn name(path: &str) -> &str {
    path.rfind('/').map_or(path, |slash| &path[slash + 1..])
}

/// Returns the path of the child named `child` under `parent`.
pub fn join(parent: &str, child: &str) -> String {
    if parent == "/" { format!("/{child}") } else { format!("{parent}/{child}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn accepts_valid_paths() {
        for path in ["/", "/a", "/a/b", "/a.b/..c", "/é/\u{fdd0}", "/a b"] {
            assert_eq!(validate(path), Ok(()), "{path}");
        }
    }

    #[test]
    fn rejects_invalid_paths() {
        let paths = [
            "",
            "a",
            "/a/",
            "//a",
            "/a//b",
            "/.",
            "/a/..",
            "/a/./b",
            "/\0",
            "/a\u{1f}",
            "/\u{7f}",
            "/\u{e000}",
            "/\u{ffff}",
            "/\u{1f600}",
        ];
        for path in paths {
            assert!(validate(path).is_err(), "{path:?}");
        }
        assert!(validate_for_sequence("/a/").is_ok());
        assert!(validate_for_sequence("/a//").is_err());
    }

    #[test]
    fn splits_and_joins_paths() {
        assert_eq!((parent("/"), parent("/a"), parent("/a/b")), (None, Some("/"), Some("/a")));
        assert_eq!((name("/"), name("/a/b")), ("", "b"));
        assert_eq!((join("/", "a"), join("/a", "b")), ("/a".into(), "/a/b".into()));
    }
}
