//! Finds the settings about access that are written in a way that ZooKeeper ignores.
//!
//! Pinfold accepts a key with or without the `zookeeper.` prefix. ZooKeeper needs the prefix in a
//! JVM flag and must not have it in zoo.cfg, so a forgotten line can take effect after a migration.
//! The exception is `skipACL=yes`, which would open every znode.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::setting::Setting;

/// The prefixes of the settings about access that ZooKeeper reads from zoo.cfg and from JVM flags.
const ACCESS: [&str; 22] = [
    "4lw.commands.whitelist",
    "DigestAuthenticationProvider.",
    "SASLAuthenticationProvider.",
    "X509AuthenticationProvider.",
    "admin.forceHttps",
    "admin.needClientAuth",
    "admin.portUnification",
    "admin.restore.enabled",
    "admin.serverAddress",
    "admin.snapshot.enabled",
    "allowSaslFailedClients",
    "authProvider.",
    "client.certReload",
    "client.portUnification",
    "enforce.auth.",
    "ensembleAuthName",
    "fips-mode",
    "sasl.serverconfig",
    "sessionRequireClientSASLAuth",
    "skipACL",
    "ssl.",
    "superUser",
];
/// The settings about access that ZooKeeper only reads from zoo.cfg.
const FILE_ONLY: [&str; 4] =
    ["portUnification", "reconfigEnabled", "sslQuorum", "sslQuorumReloadCertFiles"];
/// The setting about access that belongs to Java, and therefore never has the prefix.
const JAAS_FILE: &str = "java.security.auth.login.config";

/// A source of settings that ZooKeeper reads too.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Source {
    File,
    JvmFlags,
}

/// Logs a warning and returns `true` if `setting` is `skipACL=yes` in a spelling that ZooKeeper
/// ignores. Other values stay in force, because they can override a `yes`.
pub(super) fn ignore_skip_acl(setting: &Setting, source: Source) -> bool {
    let Setting { place, key, value } = *setting;
    let prefix = if source == Source::JvmFlags { "zookeeper." } else { "" };
    let expected = format!("{prefix}skipACL");
    let is_ignored = setting.name() == "skipACL" && key != expected && value == "yes";
    if is_ignored {
        tracing::warn!(
            "{place}: ignoring {key}=yes, as ZooKeeper does; remove it, or write {expected}=yes to \
             turn off all ACL checks"
        );
    }
    is_ignored
}

/// The ways in which the settings about access were written.
#[derive(Clone, Default)]
pub(super) struct Spellings {
    /// The names and values that ZooKeeper would read.
    read: BTreeSet<(String, String)>,
    /// A warning for each name and value that ZooKeeper would ignore.
    ignored: BTreeMap<(String, String), String>,
}

impl Spellings {
    pub(super) fn record(&mut self, setting: &Setting, source: Source) {
        let name = setting.name();
        let (expected, expected_source) = match source {
            _ if name == JAAS_FILE => (name.to_owned(), source),
            _ if FILE_ONLY.contains(&name) => (name.to_owned(), Source::File),
            _ if !ACCESS.iter().any(|prefix| name.starts_with(prefix)) => return,
            Source::File => (name.to_owned(), source),
            Source::JvmFlags => (format!("zookeeper.{name}"), source),
        };

        let Setting { place, key, value } = *setting;
        let entry = (name.to_owned(), value.to_owned());
        if key == expected && source == expected_source {
            self.read.insert(entry);
        } else {
            let location = if source == expected_source { "" } else { " in zoo.cfg" };
            let warning = format!(
                "{place}: {key} affects access, although ZooKeeper ignores it there; remove it, or \
                 write {expected}{location} if you want its effect"
            );
            self.ignored.insert(entry, warning);
        }
    }

    /// Returns a warning if the setting `name` only has `value` because of a spelling that
    /// ZooKeeper ignores.
    pub(super) fn warning(&self, name: &str, value: &str) -> Option<&str> {
        let entry = (name.to_owned(), value.to_owned());
        self.ignored.get(&entry).filter(|_| !self.read.contains(&entry)).map(String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use crate::config::Config;

    fn warnings(text: &str, flags: &str) -> String {
        let mut config = Config::parse(text, "zoo.cfg").unwrap();
        config.java_flags("JVMFLAGS", flags).unwrap();
        config.property("command line", "fips-mode", "false").unwrap();
        Vec::from_iter(config.origins.spelling_warnings()).join("\n")
    }

    #[test]
    fn warning_names_the_key_and_the_spelling_that_zookeeper_reads() {
        let digest = "DigestAuthenticationProvider.superDigest";
        let jaas = "java.security.auth.login.config";
        for (key, expected) in [
            ("zookeeper.skipACL", "skipACL"),
            ("zookeeper.4lw.commands.whitelist", "4lw.commands.whitelist"),
            (&format!("zookeeper.{digest}"), digest),
            (&format!("zookeeper.{jaas}"), jaas),
        ] {
            let warning = warnings(&format!("{key}=hunter2"), "");
            assert!(warning.starts_with(&format!("zoo.cfg, line 1: {key} ")), "{warning}");
            assert!(warning.contains(&format!("write {expected} if")), "{warning}");
            assert!(!warning.contains("hunter2"), "{warning}");
        }
        for (flag, expected) in [
            ("-DskipACL=no", "zookeeper.skipACL"),
            ("-Dssl.clientAuth=none", "zookeeper.ssl.clientAuth"),
            ("-Dzookeeper.portUnification=true", "portUnification in zoo.cfg"),
        ] {
            let warning = warnings("", flag);
            assert!(warning.contains(&format!("write {expected} if")), "{warning}");
        }
    }

    #[test]
    fn setting_that_zookeeper_reads_or_that_has_no_effect_causes_no_warning() {
        for (text, flags) in [
            ("skipACL=yes\nsslQuorum=true", "-Dzookeeper.ssl.clientAuth=none"),
            ("", "-Djava.security.auth.login.config=jaas.conf"),
            ("zookeeper.tickTime=1\nzookeeper.pinfold.console=true", "-DsnapCount=1"),
            ("zookeeper.skipACL=yes", "-Dzookeeper.skipACL=yes"),
            ("zookeeper.skipACL=yes\nskipACL=no", "-DskipACL=yes"),
            ("zookeeper.fips-mode=true\nzookeeper.ssl.unknown=1", ""),
        ] {
            assert_eq!(warnings(text, flags), "", "{text} {flags}");
        }
    }
}
