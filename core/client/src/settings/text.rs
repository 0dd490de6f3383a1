//! The text forms of hosts, credentials and ACLs, in flags and in `PINFOLD_*` variables.
//!
//! An error is a message, to which the caller adds the name of the flag or variable.

use std::io;
use std::path::Path;

use bytes::Bytes;
use pinfold_proto::internal::decode_text;
use pinfold_system::internal::read_settings_file;

use crate::{Acl, Perms};

/// The permission bits and their letters, in the order that zkCli prints them.
pub const PERMISSION_LETTERS: [(i32, char); 5] = [
    (Perms::CREATE, 'c'),
    (Perms::DELETE, 'd'),
    (Perms::READ, 'r'),
    (Perms::WRITE, 'w'),
    (Perms::ADMIN, 'a'),
];

/// ZooKeeper's built-in schemes. After a comma, each of them starts another ACL entry.
const SCHEMES: [&str; 6] = ["world", "auth", "digest", "ip", "x509", "sasl"];

/// Returns the connect string in `text`. `@FILE` stands for the servers on the lines of a file.
///
/// # Errors
/// Fails if the file cannot be read.
pub fn hosts(text: &str) -> Result<String, String> {
    let Some(file) = text.strip_prefix('@') else { return Ok(text.to_owned()) };
    let lines = read_lines(Path::new(file))?;
    if lines.is_empty() {
        tracing::warn!("{file} is empty, so it sets no hosts");
    }
    Ok(lines.join(","))
}

/// Parses one `SCHEME:CREDENTIALS` per line. A line `@FILE` stands for the lines of a file.
///
/// # Errors
/// Fails if a file is empty or cannot be read, or if a line has no scheme. The message never
/// quotes the line, because it may contain a password.
pub fn credentials(text: &str) -> Result<Vec<(String, Bytes)>, String> {
    let mut all = Vec::new();
    for line in text.split('\n').filter(|line| !line.is_empty()) {
        match line.strip_prefix('@') {
            Some(file) => all.extend(credentials_in(Path::new(file))?),
            None => all.push(credential(line)?),
        }
    }
    Ok(all)
}

/// Parses one `SCHEME:CREDENTIALS` per line of `file`.
///
/// # Errors
/// Fails like [`credentials`].
pub fn credentials_in(file: &Path) -> Result<Vec<(String, Bytes)>, String> {
    let lines = read_lines(file)?;
    if lines.is_empty() {
        return Err(format!("{} is empty; write SCHEME:CREDENTIALS into it", file.display()));
    }
    lines.iter().map(|line| credential(line)).collect()
}

fn credential(line: &str) -> Result<(String, Bytes), String> {
    let (scheme, secret) = line
        .split_once(':')
        .filter(|(scheme, _)| !scheme.is_empty())
        .ok_or("credentials must start with a scheme and a colon, as in digest:USER:PASSWORD")?;
    Ok((scheme.to_owned(), Bytes::copy_from_slice(secret.as_bytes())))
}

/// Parses `SCHEME:ID:PERMISSIONS` entries from text that has been split at every comma.
///
/// An ID may contain commas, as the subject of a certificate does. An entry therefore continues
/// until it has its permissions, or until another entry starts.
///
/// # Errors
/// Fails if an entry is incomplete or has an unknown permission.
pub fn acl<'a>(pieces: impl IntoIterator<Item = &'a str>) -> Result<Vec<Acl>, String> {
    let mut entries: Vec<String> = Vec::new();
    for piece in pieces {
        let has_scheme = piece.split_once(':').is_some_and(|(start, _)| SCHEMES.contains(&start));
        match entries.last_mut() {
            Some(entry) if !has_scheme && acl_entry(entry).is_none() => {
                entry.push(',');
                entry.push_str(piece);
            }
            _ => entries.push(piece.to_owned()),
        }
    }
    let form = "SCHEME:ID:PERMISSIONS, with permissions from cdrwa, such as world:anyone:r";
    let invalid = |entry| format!("invalid ACL entry {entry:?}: expected {form}");
    entries.iter().map(|entry| acl_entry(entry).ok_or_else(|| invalid(entry))).collect()
}

fn acl_entry(entry: &str) -> Option<Acl> {
    let (scheme, rest) = entry.split_once(':')?;
    let (id, letters) = rest.rsplit_once(':')?;
    let perms = letters.chars().try_fold(0, |perms, letter| {
        let (bit, _) = PERMISSION_LETTERS.iter().find(|(_, known)| *known == letter)?;
        Some(perms | bit)
    })?;
    Some(Acl::new(perms, scheme, id))
}

/// Returns the non-empty lines of `file`, trimmed.
fn read_lines(file: &Path) -> Result<Vec<String>, String> {
    let read = || {
        let bytes = read_settings_file(file)?;
        decode_text(&bytes).ok_or_else(|| io::Error::other("the file is not valid UTF-8"))
    };
    let text = read().map_err(|error| format!("cannot read {}: {error}", file.display()))?;
    Ok(text.lines().map(str::trim).filter(|line| !line.is_empty()).map(str::to_owned).collect())
}
