//! The reference of all server settings, from which `cargo x gen` writes
//! `docs/reference/settings.md`.
//!
//! The entries are in `reference/entries.rs`. The tests in this module compare them with the
//! parser, and fail if a key is missing from either side or if a documented default is wrong.

mod entries;

pub use entries::{DEFAULTS_WITHOUT_FILE, REJECTED, SILENTLY_IGNORED, TOPICS};

pub use crate::config::origins::IGNORED;

/// A titled group of related settings.
#[derive(Debug)]
pub struct Topic {
    /// The heading of the topic's section.
    pub title: &'static str,
    /// The settings in the order in which they are listed.
    pub settings: &'static [SettingDoc],
}

/// The documentation of a setting, or of several settings that share a description.
#[derive(Debug)]
pub struct SettingDoc {
    /// The keys, without the `zookeeper.` prefix. A key may end in a placeholder such as `<id>`.
    pub keys: &'static [&'static str],
    /// The default as it would be written in zoo.cfg, or `None` if the setting is unset by default.
    /// In [`REJECTED`], this is the rejected value instead, and `None` means any value.
    pub value: Option<&'static str>,
    /// The unit of a numeric value.
    pub unit: Option<&'static str>,
    /// A description of the effect, in Markdown.
    pub effect: &'static str,
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::Path;

    use super::*;
    use crate::config::Config;
    use crate::error::ServerError;

    fn settings() -> impl Iterator<Item = &'static SettingDoc> {
        TOPICS.iter().flat_map(|topic| topic.settings)
    }

    fn all_entries() -> impl Iterator<Item = &'static SettingDoc> {
        settings().chain(SILENTLY_IGNORED).chain(REJECTED)
    }

    /// Returns the documented keys with their values. Placeholders are replaced with `1`.
    fn examples<'a>(
        entries: impl IntoIterator<Item = &'a SettingDoc>,
    ) -> impl Iterator<Item = (String, Option<&'a str>)> {
        let fill = |key: &str| match key.split_once('<') {
            Some((prefix, _)) => format!("{prefix}1"),
            None => key.to_owned(),
        };
        entries
            .into_iter()
            .flat_map(move |entry| entry.keys.iter().map(move |key| (fill(key), entry.value)))
    }

    fn parse(key: &str, value: &str) -> Result<Config, ServerError> {
        Config::parse(&format!("{key}={value}"), "zoo.cfg")
    }

    /// Returns the `Debug` output of `config`, with the derived default filled in.
    fn values(config: &Config) -> String {
        let mut config = config.clone();
        config.limits.total_unread_bytes = Some(config.limits.total_unread());
        format!("{config:#?}")
    }

    /// Returns `true` if the parser handles `key`, even if it rejects `value`.
    fn is_recognized(key: &str, value: &str) -> bool {
        match parse(key, value) {
            // Formatting `origins` lists the ignored settings. An empty string therefore means that
            // the parser handled the key.
            Ok(config) => config.origins.to_string().is_empty(),
            Err(error) => !error.to_string().contains("unknown TLS setting"),
        }
    }

    /// Returns a superset of the keys that the parser accepts.
    ///
    /// The set contains every string literal in the parser's source files. A literal that ends with
    /// a dot can be the prefix of a key, so the set also contains each such literal followed by
    /// every other literal.
    fn candidate_keys() -> BTreeSet<String> {
        let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/config");
        let files = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
        let is_key = |text: &&str| text.chars().all(|c| c.is_alphanumeric() || ".-_".contains(c));
        let mut literals = BTreeSet::new();
        for file in files.filter(|path| path.is_file()) {
            let text = fs::read_to_string(file).unwrap();
            let code = text.split("#[cfg(test)]\nmod ").next().unwrap();
            let quoted = code.lines().flat_map(|line| line.split('"').skip(1).step_by(2));
            literals.extend(quoted.filter(is_key).map(str::to_owned));
        }
        // Any key may have this prefix, so the reference omits it.
        literals.remove("zookeeper.");
        let mut keys = literals.clone();
        for prefix in literals.iter().filter(|literal| literal.ends_with('.')) {
            keys.extend(literals.iter().map(|suffix| format!("{prefix}{suffix}")));
        }
        let for_peers = |key: &String| Some(format!("ssl.quorum.{}", key.strip_prefix("ssl.")?));
        keys.extend(keys.iter().filter_map(for_peers).collect::<Vec<_>>());
        keys
    }

    #[test]
    fn every_recognized_key_is_documented() {
        let is_documented = |key: &str| {
            all_entries().flat_map(|entry| entry.keys).any(|known| match known.split_once('<') {
                Some((prefix, _)) => key.starts_with(prefix),
                None => key == *known,
            })
        };
        let mut missing = candidate_keys();
        missing.retain(|key| is_recognized(key, "true"));
        assert!(missing.contains("tickTime"), "the search for keys in the sources is broken");
        missing.retain(|key| !is_documented(key));
        assert!(missing.is_empty(), "add {missing:?} to server/src/config/reference/entries.rs");
    }

    #[test]
    fn every_documented_key_is_recognized_and_listed_once() {
        let mut seen = BTreeSet::new();
        for (key, value) in examples(all_entries()) {
            assert!(is_recognized(&key, value.unwrap_or("true")), "the parser ignores {key}");
            assert!(seen.insert(key.clone()), "{key} is listed twice");
        }
    }

    #[test]
    fn setting_a_documented_default_changes_nothing() {
        let default = Config::parse("", "zoo.cfg").unwrap();
        for (key, value) in examples(settings()) {
            let Some(value) = value else { continue };
            let config = parse(&key, value).unwrap();
            assert!(values(&config) == values(&default), "{key} does not default to {value}");
        }
    }

    #[test]
    fn settings_without_a_documented_default_are_unset() {
        let default = values(&Config::parse("", "zoo.cfg").unwrap());
        for (key, _) in examples(settings()).filter(|(_, value)| value.is_none()) {
            for config in ["7", "TLSv1.2", "a:1:2"].iter().flat_map(|value| parse(&key, value)) {
                // Compare the `Debug` output of the default and the changed configuration. The
                // first line that differs contains the default value of the setting's field.
                let changed = values(&config);
                let difference = default.lines().zip(changed.lines()).find(|(old, new)| old != new);
                let Some((old, _)) = difference else { continue };
                let is_unset = ["None", "[]", "{}", "\"\""].iter().any(|empty| old.contains(empty));
                assert!(is_unset, "{key} has an undocumented default: {}", old.trim());
            }
        }
    }

    #[test]
    fn all_defaults_that_differ_without_a_file_are_documented() {
        let mut loopback = Config::parse("", "zoo.cfg").unwrap();
        let mut exposed = loopback.clone();
        for (key, loopback_value, exposed_value) in DEFAULTS_WITHOUT_FILE {
            loopback.property("test", key, loopback_value).unwrap();
            exposed.property("test", key, exposed_value).unwrap();
        }
        for (mut documented, real) in [(loopback, Config::default()), (exposed, Config::exposed())]
        {
            documented.listen_on("127.0.0.1:2181");
            assert_eq!(values(&documented), values(&real));
        }
    }

    #[test]
    fn settings_documented_as_rejected_or_ignored_behave_that_way() {
        for (key, value) in examples(REJECTED) {
            assert!(parse(&key, value.unwrap_or("x")).is_err(), "{key} is accepted");
        }
        let default = Config::parse("", "zoo.cfg").unwrap();
        for (key, _) in examples(SILENTLY_IGNORED) {
            assert!(values(&parse(&key, "7").unwrap()) == values(&default), "{key} has an effect");
        }
    }
}
