//! Formats data, `Stat` values and ACLs, and prints the output of client commands.

use std::io;

use jiff::Timestamp;
use pinfold_client::settings::text::{self, PERMISSION_LETTERS};
use pinfold_client::{Acl, Stat};
use serde_json::{Value, json};

use crate::commands::Failure;
use crate::output;
pub(super) use crate::output::escape::{data, hex, line};

/// Writes `text` to standard output. Returns `false` if the reader has closed the pipe.
pub(super) fn write_stdout(text: &str) -> Result<bool, Failure> {
    is_still_open(output::print(text))
}

/// Writes like [`write_stdout`], but on another thread. While a slow reader blocks the write, the
/// session stays alive and signals are handled.
pub(super) async fn stream_stdout(text: String) -> Result<bool, Failure> {
    let written = tokio::task::spawn_blocking(move || write_stdout(&text)).await;
    written.map_err(|error| write_failure(error.into()))?
}

/// Converts the result of a write to standard output. A closed pipe is `false`, not an error.
pub(super) fn is_still_open(written: io::Result<()>) -> Result<bool, Failure> {
    match written {
        Ok(()) => Ok(true),
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(false),
        Err(error) => Err(write_failure(error)),
    }
}

pub(super) fn write_failure(error: io::Error) -> Failure {
    Failure::System(format!("cannot write to standard output: {error}"))
}

/// Decodes a hexadecimal string. Returns `None` if it has an odd length or an invalid digit.
pub(super) fn unhex(text: &str) -> Option<Vec<u8>> {
    let digits: Vec<u32> = text.chars().map(|digit| digit.to_digit(16)).collect::<Option<_>>()?;
    let pairs = digits.chunks(2).map(|pair| match pair {
        [high, low] => u8::try_from(high << 4 | low).ok(),
        _ => None,
    });
    pairs.collect()
}

/// Adds `bytes` to a JSON object, as `data` if they are valid UTF-8 and as `data_hex` otherwise.
pub(super) fn add_data(object: &mut Value, bytes: &[u8]) {
    match std::str::from_utf8(bytes) {
        Ok(text) => object["data"] = text.into(),
        Err(_) => object["data_hex"] = hex(bytes).into(),
    }
}

/// Formats `stat` as zkCli does, with one field per line.
pub(super) fn stat(stat: &Stat) -> String {
    let date = |ms| match Timestamp::from_millisecond(ms) {
        Ok(time) => time.strftime("%a %b %d %H:%M:%S UTC %Y").to_string(),
        Err(_) => format!("{ms} ms"),
    };
    format!(
        "cZxid = {:#x}\nctime = {}\nmZxid = {:#x}\nmtime = {}\npZxid = {:#x}\ncversion = {}\n\
         dataVersion = {}\naclVersion = {}\nephemeralOwner = {:#x}\ndataLength = {}\n\
         numChildren = {}\n",
        stat.czxid,
        date(stat.ctime),
        stat.mzxid,
        date(stat.mtime),
        stat.pzxid,
        stat.cversion,
        stat.version,
        stat.aversion,
        stat.ephemeral_owner,
        stat.data_length,
        stat.num_children,
    )
}

pub(super) fn stat_object(stat: &Stat) -> Value {
    json!({
        "czxid": stat.czxid,
        "mzxid": stat.mzxid,
        "pzxid": stat.pzxid,
        "ctime_ms": stat.ctime,
        "mtime_ms": stat.mtime,
        "version": stat.version,
        "cversion": stat.cversion,
        "aversion": stat.aversion,
        "ephemeral_owner": stat.ephemeral_owner,
        "data_length": stat.data_length,
        "num_children": stat.num_children,
    })
}

/// Formats an ACL entry as `scheme:id:perms`.
pub(super) fn acl(acl: &Acl) -> String {
    let granted = PERMISSION_LETTERS.iter().filter(|(bit, _)| acl.perms & bit != 0);
    let granted: String = granted.map(|(_, letter)| letter).collect();
    format!("{}:{}:{granted}", acl.id.scheme, acl.id.id)
}

/// Parses an ACL that has been split at every comma, including those in a certificate's subject.
pub(super) fn parse_acls(pieces: &[String]) -> Result<Vec<Acl>, Failure> {
    text::acl(pieces.iter().map(String::as_str)).map_err(Failure::System)
}

#[cfg(test)]
mod tests {
    use super::{acl, parse_acls, unhex};

    #[test]
    fn only_pairs_of_hexadecimal_digits_are_decoded() {
        assert_eq!(unhex("ff00"), Some(vec![255, 0]));
        assert_eq!((unhex("f"), unhex("xx")), (None, None));
    }

    #[test]
    fn acl_entries_round_trip() {
        for entry in ["world:anyone:cdrwa", "digest:bob:hash=:r", "ip:10.0.0.0/8:"] {
            assert_eq!(acl(&parse_acls(&[entry.to_owned()]).unwrap()[0]), entry);
        }
        for invalid in ["world", "world:anyone", "world:anyone:x"] {
            assert!(parse_acls(&[invalid.to_owned()]).is_err(), "{invalid}");
        }
    }

    #[test]
    fn subject_of_a_certificate_may_contain_commas() {
        let parse = |text: &str| parse_acls(&Vec::from_iter(text.split(',').map(str::to_owned)));
        let entries = ["x509:CN=shop,O=Acme\\, Inc.,C=US:cdrwa", "x509:CN=a:r", "world:anyone:r"];
        let parsed = parse(&entries.join(",")).unwrap();
        assert_eq!(Vec::from_iter(parsed.iter().map(acl)), entries);
        assert!(parse("x509:CN=a,x509:CN=b:r").is_err(), "the first entry has no permissions");
    }
}
