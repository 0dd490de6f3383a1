//! Finds a protection whose key is misspelt.
//!
//! An unknown key only causes a warning, because releases and other tools share a zoo.cfg. For a
//! protection, that would start a server which admits more clients than its operator intends.

use crate::config::Config;
use crate::config::setting::Setting;
use crate::error::ServerError;

/// The settings that keep out strangers, each with the value that turns it off.
const PROTECTIONS: [(&str, bool); 4] = [
    ("sessionRequireClientSASLAuth", false),
    ("enforce.auth.enabled", false),
    ("sslQuorum", false),
    ("pinfold.adminTrustsLocalCallers", true),
];

/// The greatest number of edits by which a misspelt key differs from the right one.
const MAX_EDITS: usize = 2;

impl Config {
    /// Checks that no ignored key stands for a protection. Call this after all settings have been
    /// applied.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if a key resembles a protection that is not set, unless it
    /// turns that protection off.
    pub(crate) fn reject_misspelt_protections(&self) -> Result<(), ServerError> {
        let unset = PROTECTIONS.into_iter().filter(|(name, _)| self.origins.place(name).is_none());
        for (name, off) in unset {
            let is_misspelt =
                |setting: &Setting| resembles(setting.key, name) && !means(setting, off);
            if let Some(setting) = self.origins.ignored().find(is_misspelt) {
                let reason = format!("unknown setting; write {name}, or remove it");
                return Err(setting.invalid(&reason));
            }
        }
        Ok(())
    }
}

fn resembles(key: &str, name: &str) -> bool {
    strsim::osa_distance(&key.to_lowercase(), &name.to_lowercase()) <= MAX_EDITS
}

/// Returns `true` if the value of `setting` can only mean `meaning`.
fn means(setting: &Setting, meaning: bool) -> bool {
    if meaning { setting.value.eq_ignore_ascii_case("true") } else { setting.is_clearly_off() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str, flags: &str) -> Result<(), String> {
        let checked = Config::parse(text, "zoo.cfg").and_then(|mut config| {
            config.java_flags("JVMFLAGS", flags)?;
            config.reject_misspelt_protections()
        });
        checked.map_err(|error| error.to_string())
    }

    #[test]
    fn misspelt_key_is_rejected_with_its_line_and_the_right_spelling() {
        for (line, expected) in [
            ("sessionRequireClientSaslAuth=true", "sessionRequireClientSASLAuth"),
            ("zookeeper.sessionRequiresClientsSASLAuth=yes", "sessionRequireClientSASLAuth"),
            ("enforce.auth.enable=true", "enforce.auth.enabled"),
            ("ssl.quorum=true", "sslQuorum"),
            ("pinfold.adminTrustLocalCaller=false", "pinfold.adminTrustsLocalCallers"),
        ] {
            let error = check(&format!("\n{line}"), "").unwrap_err();
            assert!(error.starts_with("zoo.cfg, line 2: "), "{error}");
            assert!(error.contains(&format!("write {expected},")), "{error}");
            assert!(check("", &format!("-D{line}")).unwrap_err().starts_with("JVMFLAGS: "));
            assert_eq!(check(line, &format!("-Dzookeeper.{expected}=false")), Ok(()));
        }
    }

    #[test]
    fn key_that_promises_no_protection_is_accepted() {
        for line in [
            "sslquorum=false",
            "pinfold.adminTrustLocalCallers=true",
            "requireClientAuthScheme=sasl",
            "pinfold.settingOfALaterRelease=true",
        ] {
            assert_eq!(check(line, ""), Ok(()), "{line}");
        }
    }

    #[test]
    fn protection_must_be_true_or_clearly_off() {
        for key in [
            "sessionRequireClientSASLAuth",
            "enforce.auth.enabled",
            "admin.forceHttps",
            "admin.needClientAuth",
            "ssl.crl",
            "ssl.quorum.ocsp",
            "ssl.hostnameVerification",
            "ssl.quorum.clientHostnameVerification",
        ] {
            for value in ["yes", "1", "ture", "\"true\"", "true # for all"] {
                let error = check(&format!("{key}={value}"), "").unwrap_err();
                assert!(error.starts_with(&format!("zoo.cfg, line 1: {key} = ")), "{error}");
            }
            for value in ["False", "no", "OFF", "0", ""] {
                assert_eq!(check(&format!("{key}={value}"), ""), Ok(()), "{key}={value}");
            }
        }
    }
}
