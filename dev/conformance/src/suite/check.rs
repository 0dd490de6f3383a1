//! Defines a check and the assertions that checks use.

use std::fmt::{self, Debug};

use pinfold_proto::ErrorCode;
use pinfold_testkit::wire::ConnectionError;

use super::context::Context;

/// A test of one behaviour that every ZooKeeper-compatible server must have.
pub(super) struct Check {
    /// The ID of the protocol topic, as listed in `WIRE.md`. Several checks can share an ID.
    pub(super) item: &'static str,
    /// A description of the expected behaviour. Titles are unique, so they also identify checks.
    pub(super) title: &'static str,
    pub(super) run: fn(&Context) -> Outcome,
}

pub(super) const fn check(
    item: &'static str,
    title: &'static str,
    run: fn(&Context) -> Outcome,
) -> Check {
    Check { item, title, run }
}

impl Check {
    /// Returns `true` if `filters` is empty, or if a filter equals the item ID or occurs in the
    /// title. A numeric filter is never matched against the title.
    pub(super) fn matches(&self, filters: &[String]) -> bool {
        let is_number = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
        let matches = |filter: &String| {
            self.item == filter || !is_number(filter) && self.title.contains(filter)
        };
        filters.is_empty() || filters.iter().any(matches)
    }
}

/// The checks that appear under one heading of the report.
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) checks: &'static [Check],
    /// Whether the checks read server-wide counters and therefore must run one at a time.
    pub(super) exclusive: bool,
}

pub(super) type Outcome = Result<(), CheckError>;

/// The reason why a check did not pass.
pub(super) enum CheckError {
    /// The server returned a different value than ZooKeeper does. `what` describes the value.
    Mismatch { what: String, expected: String, actual: String },
    /// The check needs the named feature, which is disabled on the server or on the command line.
    NotEnabled(String),
}

impl From<ConnectionError> for CheckError {
    fn from(error: ConnectionError) -> CheckError {
        mismatch("the connection", "a reply", &error.to_string())
    }
}

pub(super) fn mismatch(what: &str, expected: &str, actual: &str) -> CheckError {
    CheckError::Mismatch { what: what.into(), expected: expected.into(), actual: actual.into() }
}

/// Fails the check unless `actual` equals `expected`.
pub(super) fn ensure_eq<T, E>(what: &str, actual: T, expected: E) -> Outcome
where
    T: PartialEq<E> + Debug,
    E: Debug,
{
    if actual == expected {
        return Ok(());
    }
    let (expected, actual) = (format!("{expected:?}"), format!("{actual:?}"));
    let (expected, actual) = differing_fields(&expected, &actual).unwrap_or((expected, actual));
    Err(mismatch(what, &expected, &actual))
}

/// Fails the check unless `condition` is `true`. The failure report shows `actual`.
pub(super) fn ensure(what: &str, condition: bool, actual: &impl Debug) -> Outcome {
    if condition { Ok(()) } else { Err(mismatch(what, "true", &format!("{actual:?}"))) }
}

/// Reduces the `Debug` output of two structs to the fields that differ.
///
/// Returns `None` unless both strings describe flat structs of the same type.
fn differing_fields(expected: &str, actual: &str) -> Option<(String, String)> {
    let ((name, left), (other, right)) = (parse_struct(expected)?, parse_struct(actual)?);
    let (expected, actual): (Vec<&str>, Vec<&str>) =
        left.iter().zip(&right).filter(|(left, right)| left != right).unzip();
    let rest = if expected.len() < left.len() { ", .." } else { "" };
    let format = |fields: &[&str]| format!("{name} {{ {}{rest} }}", fields.join(", "));
    (name == other && left.len() == right.len()).then(|| (format(&expected), format(&actual)))
}

/// Splits the `Debug` output of a struct without nested values into its name and fields.
fn parse_struct(text: &str) -> Option<(&str, Vec<&str>)> {
    let (name, rest) = text.split_once(" { ")?;
    let fields = rest.strip_suffix(" }")?;
    let is_flat = !fields.contains(['{', '(', '[', '"']) && !name.contains(['(', '[', '"']);
    is_flat.then(|| (name, fields.split(", ").collect()))
}

/// Formats bytes as hex in groups of four, which is the size of a jute integer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Hex<'a>(pub(super) &'a [u8]);

impl Debug for Hex<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, byte) in self.0.iter().enumerate() {
            let separator = if index > 0 && index % 4 == 0 { " " } else { "" };
            write!(f, "{separator}{byte:02x}")?;
        }
        Ok(())
    }
}

/// Formats an error code as its number followed by its name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Code(pub(super) i32);

impl Code {
    pub(super) fn of(code: ErrorCode) -> Code {
        Code(code.code())
    }
}

impl Debug for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match ErrorCode::from_i32(self.0) {
            Some(code) => write!(f, "{} {}", self.0, code.name()),
            None => write!(f, "{}", self.0),
        }
    }
}

#[cfg(test)]
mod tests {
    use pinfold_proto::Stat;

    use super::*;

    #[test]
    fn a_mismatch_shows_only_the_differing_fields() {
        let expected = Stat { version: 1, mzxid: 7, ..Stat::default() };
        let actual = Stat { version: 2, mzxid: 7, pzxid: 8, ..Stat::default() };
        let Err(CheckError::Mismatch { expected, actual, .. }) = ensure_eq("", actual, expected)
        else {
            panic!("expected a mismatch");
        };
        assert_eq!(expected, "Stat { version: 1, pzxid: 0, .. }");
        assert_eq!(actual, "Stat { version: 2, pzxid: 8, .. }");
        assert_eq!(differing_fields("\"a { b: 1 }\"", "\"a { b: 2 }\""), None);
    }

    #[test]
    fn hex_groups_bytes_in_fours() {
        assert_eq!(format!("{:?}", Hex(&[0, 0, 0, 9, 0xff])), "00000009 ff");
    }
}
