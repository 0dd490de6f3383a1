//! Builds a [`Config`] from zoo.cfg and from Java system properties.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::listen::Listen;
use crate::config::origins::Effect;
use crate::config::setting::Setting;
use crate::config::spelling::{Source, ignore_skip_acl};
use crate::config::{Config, properties, text};
use crate::error::ServerError;

impl Config {
    /// Reads a zoo.cfg. Settings that the file omits get ZooKeeper's defaults.
    ///
    /// # Errors
    ///
    /// Returns an error if the file cannot be read or if a known setting has an invalid value.
    /// Unknown settings only cause a warning.
    pub fn read(path: &Path) -> Result<Config, ServerError> {
        let text = text::read(path)
            .map_err(|source| ServerError::ConfigFile { path: path.to_owned(), source })?;
        let config = Config::parse(&text, &path.display().to_string())?;
        Ok(Config { file: Some(path.to_owned()), ..config })
    }

    /// Parses the contents of a zoo.cfg, and reads its `dynamicConfigFile` if it has one. `name`
    /// identifies the file in error messages.
    ///
    /// # Errors
    ///
    /// Returns an error if a known setting has an invalid value or if the `dynamicConfigFile`
    /// cannot be read.
    pub fn parse(text: &str, name: &str) -> Result<Config, ServerError> {
        let mut config = Config { tick_time_ms: 3000, ..Config::exposed() };
        config.limits.enforce_quota = false;
        let mut plain = Listen::default();
        let mut secure = Listen::default();
        let mut dynamic = None;
        config.origins.file = Some(name.to_owned());
        config.origins.text = text.to_owned();
        properties::for_each(text, name, |setting| {
            if ignore_skip_acl(setting, Source::File) {
                return Ok(());
            }
            let mut effect = Effect::Applied;
            match setting.key {
                "clientPort" => plain.port = Some(setting.number()?),
                "clientPortAddress" => plain.host = Some(setting.value.to_owned()),
                "secureClientPort" => secure.port = Some(setting.number()?),
                "secureClientPortAddress" => secure.host = Some(setting.value.to_owned()),
                "dynamicConfigFile" => {
                    dynamic = Some((setting.place.to_owned(), setting.value.to_owned()));
                }
                _ => effect = config.set(setting)?,
            }
            config.origins.record(setting, true, effect);
            config.origins.spellings.record(setting, Source::File);
            Ok(())
        })?;
        if let Some((place, value)) = dynamic {
            let pointer = Setting { place: &place, key: "dynamicConfigFile", value: &value };
            config.ensemble.read_file(&pointer)?;
        }
        config.ensemble.check(config.standalone_enabled)?;
        config.tls.listen = secure.address();
        config.set_client_port(plain);
        Ok(config)
    }

    /// Applies a Java system property. The `zookeeper.` prefix is optional, and `place` identifies
    /// the source of the property in error messages.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if a known setting has an invalid value.
    pub fn property(&mut self, place: &str, name: &str, value: &str) -> Result<(), ServerError> {
        let setting = Setting { place, key: name, value };
        let effect = self.set(&setting)?;
        self.origins.record(&setting, false, effect);
        Ok(())
    }

    /// Applies the `-Dname=value` options in a string such as `JVMFLAGS`. All other options are
    /// ignored.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if a known setting has an invalid value.
    pub fn properties(&mut self, place: &str, flags: &str) -> Result<(), ServerError> {
        definitions(flags).try_for_each(|(name, value)| self.property(place, name, value))
    }

    /// Applies `-Dname=value` options with the precedence that they have in ZooKeeper.
    ///
    /// If zoo.cfg contains the same setting, the value in zoo.cfg wins. The exceptions are the few
    /// settings that ZooKeeper only reads from the JVM. Note that [`Config::properties`] differs,
    /// because its options always override zoo.cfg.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if a known setting has an invalid value.
    pub fn java_flags(&mut self, place: &str, flags: &str) -> Result<(), ServerError> {
        for (name, value) in definitions(flags) {
            let setting = Setting { place, key: name, value };
            if ignore_skip_acl(&setting, Source::JvmFlags) {
                continue;
            }
            self.origins.spellings.record(&setting, Source::JvmFlags);
            if !self.origins.file_overrides(&setting) {
                self.property(place, name, value)?;
            }
        }
        Ok(())
    }

    /// Validates one setting, and applies it if the configuration has a field for it.
    ///
    /// Every key that is handled here or in another `set` method needs an entry in
    /// `reference/entries.rs`.
    pub(super) fn set(&mut self, setting: &Setting) -> Result<Effect, ServerError> {
        let is_handled = self.limits.set(setting)?
            || self.ensemble.set(setting)?
            || self.four_letter_words.set(setting)
            || self.authentication.set(setting)?
            || self.credentials.set(setting)?
            || self.storage.set(setting)?
            || self.peer_tls.set(setting)?
            || self.tls.set(setting)?
            || self.sasl.set(setting)?
            || self.admin.set(setting)?
            || self.metrics.set(setting)?
            || self.audit.set(setting);
        if is_handled {
            return Ok(Effect::Applied);
        }
        match setting.name() {
            "dataDir" => self.data_dir = PathBuf::from(setting.value),
            "tickTime" => self.tick_time_ms = setting.positive()?,
            "minSessionTimeout" => self.min_session_timeout_ms = setting.timeout_ms()?,
            "maxSessionTimeout" => self.max_session_timeout_ms = setting.timeout_ms()?,
            "readonlymode.enabled" => self.read_only = setting.is_true(),
            "pinfold.diskFaults" => self.disk_faults = Some(PathBuf::from(setting.value)),
            "pinfold.digestEvery" => self.digest_every = setting.number()?,
            "pinfold.snapshotBytesPerSecond" => {
                self.snapshot_bytes_per_second = setting.bytes(usize::MAX)?;
            }
            "snapCount" => self.snapshot_every = setting.number()?,
            "extendedTypesEnabled" => self.extended_types = setting.is_true(),
            "reconfigEnabled" => self.reconfig_enabled = setting.strict_bool()?,
            "standaloneEnabled" => self.standalone_enabled = setting.strict_bool()?,
            "znode.container.checkIntervalMs" => {
                self.collect_interval = Duration::from_millis(setting.number()?);
            }
            "znode.container.maxNeverUsedIntervalMs" => self.unused_after_ms = setting.number()?,
            "znode.container.maxPerMinute" => self.collect_per_minute = setting.positive()?,
            "quorumListenOnAllIPs" => self.listens_to_peers_everywhere = setting.strict_bool()?,
            "initLimit" => self.init_limit = setting.number()?,
            "syncLimit" => self.sync_limit = setting.number()?,
            "pinfold.electionTimeoutMs" => match setting.number()? {
                ms @ 200..=60_000 => self.election_timeout = Duration::from_millis(ms),
                _ => return Err(setting.invalid("must be between 200 and 60000")),
            },
            _ => return Effect::ignored(setting),
        }
        Ok(Effect::Applied)
    }
}

/// Returns the name and value of each `-Dname=value` option in `flags`.
fn definitions(flags: &str) -> impl Iterator<Item = (&str, &str)> {
    let words = flags.split_whitespace().filter_map(|word| word.strip_prefix("-D"));
    words.map(|word| word.split_once('=').unwrap_or((word, "")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typical_zoo_cfg_is_parsed() {
        let text = "# sample\ntickTime=1500\ninitLimit=10\n\ndataDir=/tmp/zk\nclientPort=2185\n\
                    4lw.commands.whitelist=stat, ruok\nmaxClientCnxns=7\nsomething.else=1\n\
                    zookeeper.extendedTypesEnabled=true\njute.maxbuffer=0x1fffff\n";
        let config = Config::parse(text, "zoo.cfg").unwrap();
        assert_eq!(config.listen, "0.0.0.0:2185");
        assert_eq!(config.data_dir, PathBuf::from("/tmp/zk"));
        assert_eq!(config.session_timeouts_ms(), (3000, 30_000));
        assert!(config.four_letter_words.contain("ruok"));
        assert!(config.four_letter_words.contain("srvr"), "srvr should always be allowed");
        assert!(!config.four_letter_words.contain("mntr"));
        assert_eq!(
            (config.limits.connections_per_address, config.limits.frame_bytes),
            (7, 0x1f_ffff)
        );
        assert!(config.extended_types);
    }

    #[test]
    fn zoo_cfg_accepts_java_properties_syntax() {
        let text = "clientPort 2185\ntickTime : 1500\n4lw.commands.whitelist = stat, \\\n ruok\n";
        let config = Config::parse(text, "zoo.cfg").unwrap();
        assert_eq!((&*config.listen, config.tick_time_ms), ("0.0.0.0:2185", 1500));
        assert!(config.four_letter_words.contain("ruok"));
        let error = Config::parse("\na=\\u1\n", "zoo.cfg").unwrap_err().to_string();
        assert!(error.contains("zoo.cfg, line 2"), "{error}");
    }

    #[test]
    fn unusual_values_are_interpreted_as_in_zookeeper() {
        let text = "maxClientCnxns=-1\nglobalOutstandingLimit=-1\njute.maxbuffer=50000000\n\
                    clientPort=2185\nclientPortAddress=\nrequireClientAuthScheme=sasl\n\
                    server.1=a:1:2;\nserver.2=b:1:2:OBSERVER\nserver.1=c:1:2\n\
                    server.3=d:1:2\ngroup.1=1:3\nweight.1=1\nweight.3=1\n";
        let config = Config::parse(text, "zoo.cfg").unwrap();
        let limits = &config.limits;
        assert_eq!((limits.connections_per_address, limits.outstanding_requests), (0, 0));
        assert_eq!(limits.frame_bytes, pinfold_storage::MAX_RECORD_DATA / 2);
        assert_eq!(config.listen, "127.0.0.1:2185");
        assert!(!config.sasl.is_required());
        assert_eq!(config.ensemble.founders().learners, [2]);
        assert_eq!(config.ensemble.member(1).unwrap().host, "c");
    }

    #[test]
    fn admin_server_is_disabled_by_false_in_any_case() {
        for (value, is_enabled) in [("false", false), ("False", false), ("True", true)] {
            let config = Config::parse(&format!("admin.enableServer={value}"), "zoo.cfg").unwrap();
            assert_eq!(config.admin.enabled, Some(is_enabled), "{value}");
        }
    }

    #[test]
    fn repeated_server_line_is_reported_with_both_lines() {
        let text = "server.1=a:1:2\nserver.2=b:1:2\nserver.2=c:1:2\n";
        let config = Config::parse(text, "zoo.cfg").unwrap();
        let [warning] = config.ensemble.warnings() else { panic!("expected one warning") };
        let expected = "zoo.cfg, line 3: server.2 is repeated and replaces zoo.cfg, line 2";
        assert!(warning.starts_with(expected), "{warning}");
    }

    #[test]
    fn passwords_are_masked_in_every_syntax() {
        let text = "ssl.keyStore.password secret\nssl.trustStore.password=\\\n  secret\n\
                    #ssl.keyStore.password: secret\r\nssl.quorum.keyStore.pass\\\nword a=secret\r\
                    tickTime 1000\n";
        let shown = Config::parse(text, "zoo.cfg").unwrap().origins.redacted_text();
        let expected = "ssl.keyStore.password=*****\nssl.trustStore.password=*****\n\
                        #ssl.keyStore.password=*****\nssl.quorum.keyStore.password=*****\n\
                        tickTime 1000\n";
        assert_eq!(shown, expected);
    }

    #[test]
    fn invalid_value_is_reported_with_its_line() {
        let error = Config::parse("tickTime=2000\nclientPort=none\n", "zoo.cfg").unwrap_err();
        let text = error.to_string();
        assert!(text.contains("zoo.cfg, line 2") && text.contains("clientPort"), "{text}");
    }

    #[test]
    fn unsupported_settings_are_rejected_with_their_line() {
        let texts = [
            "\ngroup.1=1:2\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n",
            "\nweight.1=10\nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n",
            "server.1=a:1:2\nserver.2=b:1:2:observer\n",
            "\nssl.crl=true\n",
            "\nssl.quorum.server.trustStore.location=a\n",
            "\nquorum.auth.enableSasl=true\n",
            "\nletAnySaslUserDoX=bob\n",
            "\nssl.quorum.clientAuth=maybe\n",
            "\nDigestAuthenticationProvider.digestAlg=MD5\n",
            "\nsslQuorum=yes\n",
            "\nreconfigEnabled=1\n",
            "\nsyncEnabled=on\n",
            "\nssl.clientAuth=maybe\n",
            "\nssl.enabledProtocols=SSLv3\n",
            "\nsecureClientPort=x\n",
        ];
        for text in texts {
            let error = Config::parse(text, "zoo.cfg").unwrap_err().to_string();
            assert!(error.contains("zoo.cfg, line 2"), "{error}");
        }
    }

    #[test]
    fn members_are_read_from_the_dynamic_config_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("zoo.cfg.dynamic.100000000");
        let parse = |lines: &str, more: &str| {
            std::fs::write(&file, lines).unwrap();
            Config::parse(&format!("dynamicConfigFile={}\n{more}", file.display()), "zoo.cfg")
        };
        let servers = "server.1=a:2888:3888:participant;0.0.0.0:2181\nserver.2=b:2888:3888";
        let config = parse(servers, "").unwrap();
        assert!(config.is_distributed());
        assert_eq!(config.ensemble.founders().voters, [1, 2]);
        let error = parse(servers, "server.3=c:2888:3888").unwrap_err().to_string();
        assert!(error.contains("zoo.cfg, line 1") && error.contains("move all"), "{error}");
        for invalid in ["\nversion=1", "\nclientPort=2181", "\nserver.1=a"] {
            let error = parse(invalid, "").unwrap_err().to_string();
            assert!(error.contains("dynamic.100000000, line 2"), "{error}");
        }
        std::fs::remove_file(&file).unwrap();
        let text = format!("dynamicConfigFile={}", file.display());
        let error = Config::parse(&text, "zoo.cfg").unwrap_err().to_string();
        assert!(error.contains("dynamic.100000000"), "{error}");
    }

    #[test]
    fn system_properties_are_read_from_jvm_flags() {
        let mut config = Config::default();
        let flags = "-Xmx1g -Dzookeeper.DigestAuthenticationProvider.superDigest=super:abc= \
                     -Djute.maxbuffer=4194304 -Dzookeeper.snapCount=10";
        config.properties("JVMFLAGS", flags).unwrap();
        assert_eq!(config.authentication.super_digest.as_deref(), Some("super:abc="));
        assert_eq!((config.limits.frame_bytes, config.snapshot_every), (4 << 20, 10));
        assert!(config.properties("JVMFLAGS", "-DtickTime=x").is_err());
    }

    #[test]
    fn zoo_cfg_overrides_jvm_flags() {
        let text = "snapCount=20\njute.maxbuffer=1000\n";
        let mut config = Config::parse(text, "zoo.cfg").unwrap();
        let flags = "-Dzookeeper.snapCount=10 -Djute.maxbuffer=2000 -Dzookeeper.enforceQuota=true";
        config.java_flags("JVMFLAGS", flags).unwrap();
        assert_eq!((config.snapshot_every, config.limits.frame_bytes), (20, 2000));
        assert!(config.limits.enforce_quota);
        config.property("command line", "zookeeper.snapCount", "30").unwrap();
        assert_eq!(config.snapshot_every, 30);
    }

    #[test]
    fn ignored_settings_are_listed_with_a_reason() {
        let text = "commitLogCount=5\ntickTme=1\nrequireClientAuthScheme=sasl\n\
                    flushDelay=9\ntickTime=1000\n";
        let mut config = Config::parse(text, "zoo.cfg").unwrap();
        config.java_flags("JVMFLAGS", "-Dlog4j.configuration=x -Dzookeeper.tickTime=1").unwrap();
        assert_eq!(
            config.origins.to_string(),
            "requireClientAuthScheme (zoo.cfg, line 3): ZooKeeper ignores it too, use \
             sessionRequireClientSASLAuth=true to require SASL; commitLogCount (zoo.cfg, line 1), \
             flushDelay (zoo.cfg, line 4): log and snapshot tuning is automatic, and every write \
             is synced; log4j.configuration (JVMFLAGS): the server does not run on a JVM; \
             tickTme (zoo.cfg, line 2): unknown setting"
        );
        assert_eq!(Config::parse("tickTime=1000", "x").unwrap().origins.to_string(), "");
    }

    #[test]
    fn autopurge_settings_control_snapshot_retention() {
        let retained =
            |text: &str| Config::parse(text, "zoo.cfg").unwrap().storage.retained_snapshots();
        assert_eq!(retained(""), 3);
        assert_eq!(retained("autopurge.snapRetainCount=1\nautopurge.purgeInterval=1"), 3);
        assert_eq!(retained("autopurge.snapRetainCount=5"), 5);
        assert_eq!(retained("autopurge.purgeInterval=0\nautopurge.snapRetainCount=5"), usize::MAX);
    }

    #[test]
    fn enabled_protocols_overrides_protocol() {
        let protocols = |text: &str| Config::parse(text, "zoo.cfg").unwrap().tls.protocols;
        assert_eq!(protocols("ssl.protocol=TLSv1.2"), ["TLSv1.2"]);
        for text in [
            "ssl.protocol=TLSv1.2\nssl.enabledProtocols=TLSv1.3",
            "ssl.enabledProtocols=TLSv1.3\nssl.protocol=TLSv1.2",
        ] {
            assert_eq!(protocols(text), ["TLSv1.3"]);
        }
    }
}
