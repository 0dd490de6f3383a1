//! The secure client address at the end of a `server.N` line. It is not part of the membership.

use crate::configuration::client_address;

/// Splits a `server.N` line or its value into the part that describes the member and the secure
/// client address, which ZooKeeper 3.10 allows after a second semicolon. The address is returned as
/// `HOST:PORT`, or as `None` if it is absent.
///
/// `Member::parse` must not do this, because the state machine has to read a logged `reconfig`
/// as every release does.
///
/// # Errors
/// Returns a description of the problem if the secure client address is malformed.
pub fn split_secure_address(line: &str) -> Result<(&str, Option<String>), String> {
    // Releases up to 0.1.5 stored such a line as one client address, `[HOST:PORT;HOST]:PORT`.
    let mut is_in_brackets = false;
    let mut semicolons = line.match_indices(move |character| {
        is_in_brackets = character == '[' || is_in_brackets && character != ']';
        character == ';' && !is_in_brackets
    });
    let Some((end, _)) = semicolons.nth(1) else { return Ok((line, None)) };
    let secure = line[end..].trim_end().trim_end_matches(';').strip_prefix(';').map(str::trim);
    let parse = |text: &str| {
        let address = client_address(text).filter(|_| !text.contains(';'));
        address
            .ok_or_else(|| format!("invalid secure client address {text:?}: expected [HOST:]PORT"))
    };
    Ok((&line[..end], secure.map(parse).transpose()?))
}

/// Returns `true` if any `server.N` entry in the text of a `reconfig` has a secure client address.
pub fn has_secure_address(entries: &str) -> bool {
    entries.split([',', '\n']).any(|line| matches!(split_secure_address(line), Ok((_, Some(_)))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secure_address_follows_the_second_semicolon() {
        for (line, member, secure) in [
            ("h:1:2;3;4", "h:1:2;3", Some("0.0.0.0:4")),
            ("h:1:2:observer;h:3; g:4 ;", "h:1:2:observer;h:3", Some("g:4")),
            ("[::1]:1:2;[::1]:3;[::]:4", "[::1]:1:2;[::1]:3", Some("[::]:4")),
            ("h:1:2;;4", "h:1:2;", Some("0.0.0.0:4")),
            ("h:1:2;3;", "h:1:2;3", None),
            ("h:1:2;3", "h:1:2;3", None),
            ("h:1:2;[h:3;h]:4", "h:1:2;[h:3;h]:4", None),
        ] {
            assert_eq!(split_secure_address(line), Ok((member, secure.map(str::to_owned))));
        }
        for invalid in ["h:1:2;3;x", "h:1:2;3;h:", "h:1:2;3;70000", "h:1:2;3;4;h:5", "h:1:2;;;4"] {
            assert!(split_secure_address(invalid).is_err(), "{invalid}");
        }
    }
}
