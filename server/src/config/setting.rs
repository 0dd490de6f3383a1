//! A single unparsed setting, with methods to parse its value.

use std::str::FromStr;

use crate::error::ServerError;

/// The placeholder that is shown instead of a password.
pub(super) const HIDDEN: &str = "*****";

/// Returns `true` if the value of the setting is a password or can be used as one, even if its name
/// is misspelt.
pub(super) fn is_secret(name: &str) -> bool {
    let name = name.trim().to_ascii_lowercase();
    let is_path = name.ends_with("path") || name.ends_with("file");
    let has_part = ["pass", "pw", "secret", "jaas"].iter().any(|part| name.contains(part));
    let resembles = |word: &&str| fewest_edits(word, &name) <= 2;
    !is_path && (has_part || ["password", "superdigest", "metricstoken"].iter().any(resembles))
}

/// Returns the number of letters of `word` that must be added, removed or replaced before `text`
/// contains it.
fn fewest_edits(word: &str, text: &str) -> usize {
    // The edits for the letters of `word` so far, for each position at which the match can end.
    let mut edits = vec![0; text.len() + 1];
    for letter in word.bytes() {
        let mut next = vec![edits[0] + 1];
        for (at, other) in text.bytes().enumerate() {
            let replaced = edits[at] + usize::from(letter != other);
            next.push(replaced.min(edits[at + 1] + 1).min(next[at] + 1));
        }
        edits = next;
    }
    edits.into_iter().min().unwrap_or(0)
}

/// A key and its value, together with their source.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Setting<'a> {
    /// The source of the setting for error messages, such as `zoo.cfg, line 3`, `command line` or
    /// `JVMFLAGS`.
    pub(crate) place: &'a str,
    /// The key exactly as written, including any `zookeeper.` prefix.
    pub(crate) key: &'a str,
    pub(crate) value: &'a str,
}

impl<'a> Setting<'a> {
    /// Returns the key without the `zookeeper.` prefix, which system properties use but zoo.cfg
    /// does not.
    pub(crate) fn name(&self) -> &'a str {
        self.key.strip_prefix("zookeeper.").unwrap_or(self.key)
    }

    /// Creates an error that rejects this setting for the given reason.
    pub(crate) fn invalid(&self, reason: &str) -> ServerError {
        ServerError::Setting {
            place: self.place.to_owned(),
            key: self.key.to_owned(),
            value: if is_secret(self.key) { HIDDEN } else { self.value }.to_owned(),
            reason: reason.to_owned(),
        }
    }

    /// Parses the value like Java's `Boolean.parseBoolean`, which treats anything other than `true`
    /// as false. ZooKeeper reads most boolean settings this way.
    pub(crate) fn is_true(&self) -> bool {
        self.lenient_bool(self.value.eq_ignore_ascii_case("true"), ["false", "true"])
    }

    /// Parses a boolean setting that turns on a protection. ZooKeeper takes a value such as `yes`
    /// for `false`, which would leave the server open.
    pub(crate) fn protection(&self) -> Result<bool, ServerError> {
        if self.value.eq_ignore_ascii_case("true") || self.is_clearly_off() {
            return Ok(self.is_true());
        }
        Err(self.invalid("must be exactly true or false; any other text would turn the check off"))
    }

    /// Returns `true` if the value can only mean `false`.
    pub(crate) fn is_clearly_off(&self) -> bool {
        ["false", "no", "off", "0", ""].iter().any(|word| self.value.eq_ignore_ascii_case(word))
    }

    /// Returns `meaning`, which is what ZooKeeper takes the value to be. Logs a warning unless the
    /// value is the word for that meaning. `words` are those for `false` and for `true`.
    pub(crate) fn lenient_bool(&self, meaning: bool, words: [&str; 2]) -> bool {
        let [no, yes] = words;
        let word = words[usize::from(meaning)];
        if !self.value.eq_ignore_ascii_case(word) {
            let Setting { place, key, value } = self;
            tracing::warn!(
                "{place}: {key}={value:?} is read as {word}; write exactly {yes} or {no}"
            );
        }
        meaning
    }

    /// Parses a boolean setting for which ZooKeeper only accepts `true` or `false`.
    pub(crate) fn strict_bool(&self) -> Result<bool, ServerError> {
        match self.value.to_ascii_lowercase().as_str() {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err(self.invalid("must be true or false")),
        }
    }

    pub(crate) fn number<N: FromStr>(&self) -> Result<N, ServerError> {
        self.value.parse().map_err(|_| self.invalid("must be an integer within the valid range"))
    }

    /// Parses a number that must be at least 1.
    pub(crate) fn positive(&self) -> Result<u32, ServerError> {
        match self.number()? {
            0 => Err(self.invalid("must be at least 1")),
            number => Ok(number),
        }
    }

    /// Parses a limit. Zero and negative values are returned as 0, which means unlimited.
    pub(crate) fn limit(&self) -> Result<usize, ServerError> {
        Ok(usize::try_from(self.number::<i64>()?).unwrap_or(0))
    }

    /// Parses a timeout in milliseconds. Returns `None` for -1, which ZooKeeper uses to mean "not
    /// set".
    pub(crate) fn timeout_ms(&self) -> Result<Option<i32>, ServerError> {
        Ok(Some(self.number::<i32>()?).filter(|ms| *ms != -1))
    }

    /// Parses a size in bytes. Like Java's `Integer.getInteger`, this accepts decimal numbers as
    /// well as hexadecimal ones such as `0x1fffff`.
    pub(crate) fn bytes(&self, limit: usize) -> Result<usize, ServerError> {
        let hex = self.value.strip_prefix("0x").or_else(|| self.value.strip_prefix("0X"));
        let size = match hex {
            Some(hex) => usize::from_str_radix(hex, 16).ok(),
            None => self.value.parse().ok(),
        };
        match size {
            Some(size) if size <= limit => Ok(size),
            Some(_) => Err(self.invalid(&format!("must be at most {limit} bytes"))),
            None => Err(self.invalid("must be a number of bytes")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::is_secret;
    use crate::config::Config;
    use crate::config::reference::TOPICS;

    #[test]
    fn misspelt_secrets_are_never_shown() {
        for key in [
            "ssl.quorum.keystore.password",
            "ssl.quorum.keyStore.x",
            "ssl.keyStore.pasword",
            "ssl.keyStore.apssword",
            "ssl.trustStore.pw",
            "sasl.jaas.config",
            "sslKeyStorePasword",
            "DigestAuthenticationProvider.superDigets",
            "pinfold.metricToken",
        ] {
            let shown = match Config::parse(&format!("{key}=hunter2"), "zoo.cfg") {
                Ok(Config { origins, .. }) => {
                    let properties = Vec::from_iter(origins.properties());
                    format!("{origins} {properties:?} {}", origins.redacted_text())
                }
                Err(error) => error.to_string(),
            };
            assert!(shown.contains(key) && !shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn only_the_secrets_among_the_known_settings_are_hidden() {
        for key in TOPICS.iter().flat_map(|topic| topic.settings).flat_map(|entry| entry.keys) {
            let ends = ["assword", "superDigest", "metricsToken"];
            assert_eq!(is_secret(key), ends.iter().any(|end| key.ends_with(end)), "{key}");
        }
    }
}
