//! The settings that [`Config`] has no field for.
//!
//! Programs build `Config` and its parts with struct literals, so those structs cannot grow. A
//! `Config` keeps the text of every property, and the server resolves that text when it starts.

use std::time::Duration;

use crate::config::Config;
use crate::config::setting::Setting;
use crate::error::ServerError;

/// The settings that can only be set by name, as in zoo.cfg or with [`Config::property`].
#[derive(Debug)]
pub(crate) struct Settings {
    /// Whether the server repairs damaged files instead of stopping (`pinfold.autoRepair`).
    /// Defaults to `true`.
    pub(crate) auto_repair: bool,
    /// Whether a directory without data must contain the file `initialize` or `join`
    /// (`pinfold.requireInitialize`). Defaults to `false`.
    pub(crate) requires_initialize: bool,
    /// Whether the data is deleted when the server stops (`pinfold.temporary`). Defaults to
    /// `false`.
    pub(crate) is_temporary: bool,
    /// The limit on the memory of the data, in bytes (`pinfold.dataBytes`). 0 means unlimited, and
    /// the default of `None` derives the limit from the memory that the process may use.
    pub(crate) data_bytes: Option<usize>,
    /// The shortest silence of the leader after which a follower starts an election
    /// (`pinfold.electionTimeoutMs`). Defaults to 500 milliseconds.
    pub(crate) election_timeout: Duration,
    /// The limit on the memory of all watches, in bytes (`pinfold.watchBytes`). 0 means unlimited,
    /// and the default of `None` derives the limit from the memory that the process may use.
    pub(crate) watch_bytes: Option<usize>,
    /// The maximum memory for the unread output of all connections, in bytes
    /// (`pinfold.totalUnreadBytes`). Defaults to 1 GiB, or to the limit for one connection if that
    /// is higher. 0 means unlimited.
    pub(crate) total_unread_bytes: usize,
    /// The maximum memory for the requests of all connections that have not been decoded yet, in
    /// bytes (`pinfold.partialRequestBytes`). Defaults to 256 MiB, and 0 means unlimited.
    pub(crate) partial_request_bytes: usize,
    /// The time limit for a new connection to send its handshake (`nio.sessionlessCnxnTimeout`).
    /// Defaults to 10 seconds.
    pub(crate) sessionless_timeout: Duration,
    /// The maximum number of task queues in the metrics (`pinfold.metricsQueues`). Defaults to 200.
    pub(crate) metrics_queues: usize,
    /// The bearer token with which a caller may read the metrics that contain znode names
    /// (`pinfold.metricsToken`). Unset by default.
    pub(crate) metrics_token: Option<String>,
    /// Whether identities other than administrators may use the console from any machine
    /// (`pinfold.consoleTeamLogin`). Defaults to `false`.
    pub(crate) console_team_login: bool,
}

impl Settings {
    /// Returns the defaults, which may depend on the fields of `config`.
    pub(super) fn defaults(config: &Config) -> Settings {
        Settings {
            auto_repair: true,
            requires_initialize: false,
            is_temporary: false,
            data_bytes: None,
            election_timeout: Duration::from_millis(500),
            watch_bytes: None,
            total_unread_bytes: config.limits.unread_bytes.max(1 << 30),
            partial_request_bytes: 256 << 20,
            sessionless_timeout: Duration::from_secs(10),
            metrics_queues: 200,
            metrics_token: None,
            console_team_login: false,
        }
    }

    /// Returns the longest time that it takes to detect an unresponsive leader.
    pub(crate) fn leader_timeout(&self) -> Duration {
        2 * self.election_timeout
    }

    /// Applies a setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid.
    pub(super) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "pinfold.autoRepair" => self.auto_repair = setting.strict_bool()?,
            "pinfold.temporary" => self.is_temporary = setting.strict_bool()?,
            "pinfold.requireInitialize" => self.requires_initialize = setting.strict_bool()?,
            "pinfold.dataBytes" => self.data_bytes = Some(setting.bytes(usize::MAX)?),
            "pinfold.electionTimeoutMs" => match setting.number()? {
                ms @ 200..=60_000 => self.election_timeout = Duration::from_millis(ms),
                _ => return Err(setting.invalid("must be between 200 and 60000")),
            },
            "pinfold.watchBytes" => self.watch_bytes = Some(setting.bytes(usize::MAX)?),
            "pinfold.totalUnreadBytes" => self.total_unread_bytes = setting.bytes(usize::MAX)?,
            "pinfold.partialRequestBytes" => {
                self.partial_request_bytes = setting.bytes(usize::MAX)?;
            }
            "pinfold.metricsQueues" => self.metrics_queues = setting.positive()? as usize,
            "pinfold.metricsToken" => {
                self.metrics_token =
                    Some(setting.value.to_owned()).filter(|token| !token.is_empty());
            }
            "pinfold.consoleTeamLogin" => self.console_team_login = setting.strict_bool()?,
            "nio.sessionlessCnxnTimeout" => {
                self.sessionless_timeout = Duration::from_millis(setting.positive()?.into());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl From<&Config> for Settings {
    fn from(config: &Config) -> Settings {
        let mut settings = Settings::defaults(config);
        for setting in config.origins.deferred() {
            settings.set(&setting).expect("a configuration only records valid values");
        }
        settings
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_unread_limit_follows_a_raised_limit_per_connection() {
        let total = |config: &Config| Settings::from(config).total_unread_bytes;
        let parse = |text: &str| Config::parse(text, "zoo.cfg").unwrap();
        assert_eq!(total(&parse("pinfold.unreadBytes=1000")), 1 << 30);
        assert_eq!(total(&parse("pinfold.unreadBytes=2000000000")), 2_000_000_000);
        assert_eq!(total(&parse("pinfold.totalUnreadBytes=1000")), 1000);
        let mut config = Config::default();
        config.limits.unread_bytes = 3 << 30;
        assert_eq!(total(&config), 3 << 30);
    }

    #[test]
    fn last_valid_value_is_resolved() {
        const KEY: &str = "nio.sessionlessCnxnTimeout";
        let timeout_ms = |config: &Config| Settings::from(config).sessionless_timeout.as_millis();
        let mut config = Config::parse(&format!("{KEY}=1\nzookeeper.{KEY}=2"), "zoo.cfg").unwrap();
        config.java_flags("JVMFLAGS", &format!("-D{KEY}=3")).unwrap();
        assert_eq!(timeout_ms(&config), 2);
        config.property("command line", KEY, "4").unwrap();
        let error = config.property("command line", KEY, "0").unwrap_err().to_string();
        assert!(error.contains("must be at least 1"), "{error}");
        assert_eq!(timeout_ms(&Config { tick_time_ms: 1, ..config }), 4);
    }

    #[test]
    fn configurations_are_compared_by_value_and_not_by_source() {
        let with = |place: &str, value: &str| {
            let mut config = Config::default();
            config.property(place, "pinfold.partialRequestBytes", value).unwrap();
            config
        };
        assert_eq!(with("here", "7"), with("there", "7"));
        assert_ne!(with("here", "7"), with("here", "8"));
        assert_ne!(with("here", "7"), Config::default());
    }
}
