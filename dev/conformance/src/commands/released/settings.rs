//! Checks that the server still accepts the released settings, and that their defaults are
//! unchanged. This covers both zoo.cfg and `-Dname=value`.
//!
//! The check passes each setting directly to `Config`. To find the default, it compares the `Debug`
//! output of the configuration with and without the setting.

use anyhow::Result;
use pinfold_server::config::reference::{REJECTED, SILENTLY_IGNORED, TOPICS, resolve};
use pinfold_server::{Config, ServerError};

use super::Comparison;
use super::list::{self, Entries};

pub(super) const LIST: &str = "settings.txt";

/// The values to try for each setting. For nearly every setting, the list includes a valid value
/// other than the default.
const VALUES: &[&str] =
    &["true", "false", "7", "yes", "sasl", "want", "TLSv1.2", "a:1:2", "/dev/null", "x"];

/// A made-up setting name that the server rejects as unknown. The prefix matters, because the
/// server ignores unknown names with other prefixes.
const MADE_UP: &str = "ssl.quorum.madeUp";

pub(super) fn prepare() -> Result<Comparison> {
    Ok(Box::new(|release| {
        list::broken(LIST, release, |name, claim| describe(name).iter().any(|it| it == claim))
    }))
}

/// Returns the entries for every setting in the server's reference.
pub(super) fn entries() -> Entries {
    let settings = TOPICS.iter().flat_map(|topic| topic.settings);
    let mut entries = Entries::new();
    for key in settings.chain(SILENTLY_IGNORED).chain(REJECTED).flat_map(|setting| setting.keys) {
        // A key may end in a placeholder such as `<id>`.
        let name = key.split_once('<').map_or(key.to_string(), |(prefix, _)| format!("{prefix}1"));
        entries.extend(describe(&name).into_iter().map(|claim| (name.clone(), claim)));
    }
    entries
}

/// Returns the facts to record about the setting `name`. The list is empty if the server does not
/// recognise the setting.
fn describe(name: &str) -> Vec<String> {
    let in_file = |name: &str, value: &str| Config::parse(&format!("{name}={value}\n"), "");
    let as_property = |name: &str, value: &str| {
        let mut config = Config::parse("", "")?;
        config.property("", name, value).map(|()| config)
    };
    if !is_known(name, in_file) {
        return Vec::new();
    }
    let mut claims = vec!["is read from zoo.cfg".to_owned()];
    claims.extend(is_known(name, as_property).then(|| "is read from -D".to_owned()));
    let Ok(default) = Config::parse("", "") else { return claims };
    let values = |config: &Config| format!("{:?}", resolve(config));
    let changed = VALUES.iter().flat_map(|value| in_file(name, value)).find(|it| *it != default);
    let replaced = changed.map(|changed| replaced_value(&values(&default), &values(&changed)));
    claims.extend(replaced.map(|value| format!("defaults to {value}")));
    claims
}

/// Returns `true` if the server recognises the setting `name`.
///
/// The function passes the setting to `apply`. The setting is unrecognised if `apply` ignores it.
/// It is also unrecognised if `apply` returns the same error as for a made-up name.
fn is_known(name: &str, apply: impl Fn(&str, &str) -> Result<Config, ServerError>) -> bool {
    let unknown = apply(MADE_UP, "true").err().map(|it| it.to_string().replace(MADE_UP, name));
    match apply(name, "true") {
        // The `Display` output of `origins` lists the settings that the server ignored.
        Ok(config) => config.origins.to_string().is_empty(),
        Err(error) => Some(error.to_string()) != unknown,
    }
}

/// Finds where two `Debug` outputs first differ, and returns the value that `old` has at that
/// position.
fn replaced_value(old: &str, new: &str) -> String {
    let is_same = |(a, b): &(char, char)| a == b;
    let length = |(c, _): (char, char)| c.len_utf8();
    let start: usize = old.chars().zip(new.chars()).take_while(is_same).map(length).sum();
    let from_end = old[start..].chars().rev().zip(new[start..].chars().rev());
    let end = old.len() - from_end.take_while(is_same).map(length).sum::<usize>();
    let is_word = |c: char| c.is_alphanumeric() || ".-_".contains(c);
    let start = old[..start].trim_end_matches(is_word).len();
    let end = old.len() - old[end..].trim_start_matches(is_word).len();
    match old[start..end].split(['"', ',', ']', '}']).next() {
        None | Some("") => "none".to_owned(),
        Some(value) => value.to_owned(),
    }
}
