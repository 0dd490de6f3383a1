//! Checks on the configuration as a whole. They reject the same configurations as ZooKeeper does.

use crate::config::{Config, ListenSource};
use crate::error::ServerError;

impl Config {
    /// Checks that the configuration file sets `dataDir`. Call this unless the data directory was
    /// specified in some other way.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Unset`] if a configuration file was read and it has no `dataDir`.
    pub fn require_data_dir(&self) -> Result<(), ServerError> {
        const KEY: &str = "dataDir";
        let Some(file) = self.origins.file.as_ref() else { return Ok(()) };
        let places = (self.origins.place(KEY), self.origins.find_ignoring_case(KEY));
        let (place, reason) = match places {
            (Some(_), _) if !self.data_dir.as_os_str().is_empty() => return Ok(()),
            (Some(place), _) => (place, "its value is empty"),
            (None, Some(place)) => (place, "setting names are case-sensitive"),
            (None, None) => (&**file, "set it to the data directory, or pass --data-dir"),
        };
        Err(unset(place, KEY, reason))
    }

    /// Validates the configuration. Call this after all settings have been applied.
    ///
    /// # Errors
    ///
    /// Returns an error if settings contradict each other, or if a directory is missing and
    /// `datadir.autocreate` is `false`.
    pub fn check(&self) -> Result<(), ServerError> {
        let has_port = |name| self.origins.place(name).is_some();
        let plain = self.listen_source != ListenSource::Chosen && !has_port("clientPort");
        let secure = self.tls.listen.is_none() && !has_port("secureClientPort");
        for (is_missing, port, address) in [
            (plain, "clientPort", "clientPortAddress"),
            (secure, "secureClientPort", "secureClientPortAddress"),
        ] {
            if let Some(place) = self.origins.place(address).filter(|_| is_missing) {
                return Err(unset(place, port, &format!("it is required by {address}")));
            }
        }
        self.check_timeouts()?;
        if self.storage.creates_directories { Ok(()) } else { self.check_directories() }
    }

    fn check_timeouts(&self) -> Result<(), ServerError> {
        let (min, max) = self.timeouts_ms();
        if min <= max {
            return Ok(());
        }
        let (key, value, reason) = match self.min_session_timeout_ms {
            Some(_) => (
                "minSessionTimeout",
                min,
                format!("must not exceed maxSessionTimeout, which is {max} (20 ticks by default)"),
            ),
            None => (
                "maxSessionTimeout",
                max,
                format!("must be at least minSessionTimeout, which is {min} (2 ticks by default)"),
            ),
        };
        Err(self.invalid(key, &value.to_string(), reason))
    }

    pub(super) fn check_directories(&self) -> Result<(), ServerError> {
        match self.directories().find(|directory| !directory.is_dir()) {
            None => Ok(()),
            Some(missing) => {
                let missing = missing.display();
                let reason = format!("{missing} does not exist; create it or mount its disk");
                Err(self.invalid("datadir.autocreate", "false", reason))
            }
        }
    }

    pub(super) fn invalid(&self, key: &str, value: &str, reason: String) -> ServerError {
        let place = self.origins.place(key).unwrap_or("settings").to_owned();
        ServerError::Setting { place, key: key.to_owned(), value: value.to_owned(), reason }
    }
}

fn unset(place: &str, key: &str, reason: &str) -> ServerError {
    let [place, key, reason] = [place, key, reason].map(str::to_owned);
    ServerError::Unset { place, key, reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(text: &str) -> Result<(), String> {
        let config = Config::parse(text, "zoo.cfg").unwrap();
        config.check().map_err(|error| error.to_string())
    }

    #[test]
    fn zoo_cfg_requires_data_dir() {
        let require = |text: &str| {
            let config = Config::parse(text, "zoo.cfg").unwrap();
            config.require_data_dir().map_err(|error| error.to_string())
        };
        assert!(require("dataDir=").unwrap_err().contains("line 1: dataDir is not set: its value"));
        assert!(require("").unwrap_err().starts_with("zoo.cfg: dataDir is not set"));
        let text = require("tickTime=2000\ndatadir=./w/data\n").unwrap_err();
        assert!(text.starts_with("zoo.cfg, line 2: dataDir") && text.contains("case-"), "{text}");
        assert_eq!(require("dataDir=./w/data"), Ok(()));
        Config::default().require_data_dir().unwrap();
    }

    #[test]
    fn port_address_requires_a_port() {
        let text = check("secureClientPort=2281\nclientPortAddress=127.0.0.1").unwrap_err();
        assert!(text.starts_with("zoo.cfg, line 2: clientPort is not set"), "{text}");
        let text = check("clientPort=2181\nsecureClientPortAddress=127.0.0.1").unwrap_err();
        assert!(text.starts_with("zoo.cfg, line 2: secureClientPort is not set"), "{text}");
        assert_eq!(check("clientPort=2181\nclientPortAddress=127.0.0.1"), Ok(()));
        let mut config = Config::parse("clientPortAddress=127.0.0.1", "zoo.cfg").unwrap();
        config.listen_on("127.0.0.1:0");
        config.check().unwrap();
    }

    #[test]
    fn min_session_timeout_must_not_exceed_max() {
        let text = check("minSessionTimeout=60001").unwrap_err();
        assert!(text.contains("zoo.cfg, line 1: minSessionTimeout") && text.contains("60000"));
        assert!(check("maxSessionTimeout=5999").unwrap_err().contains("maxSessionTimeout"));
        assert!(check("tickTime=2000\nminSessionTimeout=60000").is_err());
        // The default maximum is 20 ticks of 3000 ms each.
        assert_eq!(check("minSessionTimeout=60000"), Ok(()));
    }

    #[test]
    fn directories_must_exist_without_autocreate() {
        let dir = tempfile::tempdir().unwrap();
        let existing = dir.path().display();
        let missing = dir.path().join("missing");
        let missing = missing.display();
        assert_eq!(check(&format!("dataDir={existing}\ndatadir.autocreate=false")), Ok(()));
        for text in
            [format!("dataDir={missing}"), format!("dataDir={existing}\ndataLogDir={missing}")]
        {
            assert_eq!(check(&text), Ok(()));
            let text = check(&format!("datadir.autocreate=false\n{text}")).unwrap_err();
            assert!(text.contains("line 1") && text.contains(&missing.to_string()), "{text}");
        }
    }
}
