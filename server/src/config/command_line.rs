//! The client addresses that the options and the `-D` flags of `pinfold serve` name.

use crate::config::listen::Listen;
use crate::config::reference::DEFAULTS_WITHOUT_FILE;
use crate::config::setting::Setting;
use crate::config::{Config, ListenSource};
use crate::environment::resolve;
use crate::error::ServerError;

const PORT: &str = "clientPort";
const HOST: &str = "clientPortAddress";

/// The client address of a server without a zoo.cfg, of which a flag can replace either part.
const DEFAULT_HOST: &str = "127.0.0.1";
const DEFAULT_PORT: i32 = 2181;

impl Config {
    /// Applies `-DclientPort` and `-DclientPortAddress`, and then the options `--listen` and
    /// `--listen-secure`. Without a zoo.cfg, the addresses also decide some defaults.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the port is invalid.
    pub(crate) fn apply_addresses(
        &mut self,
        listen: Option<&str>,
        listen_secure: Option<&str>,
    ) -> Result<(), ServerError> {
        let has_file = self.origins.file.is_some();
        if self.origins.is_flag(PORT) || self.origins.is_flag(HOST) {
            self.apply_port_flags(has_file)?;
        } else if listen_secure.is_some() && self.listen_source != ListenSource::ClientPort {
            // Nothing has asked for the default port.
            self.listen.clear();
        }
        if let Some(address) = listen {
            self.listen_on(address);
        }
        if let Some(address) = listen_secure {
            self.tls.listen = Some(address.to_owned());
        }

        if !has_file && self.is_exposed() {
            for (key, _, exposed) in DEFAULTS_WITHOUT_FILE {
                if self.origins.place(key).is_none() {
                    self.set(&Setting { place: "defaults", key, value: exposed })?;
                }
            }
        }
        Ok(())
    }

    fn apply_port_flags(&mut self, has_file: bool) -> Result<(), ServerError> {
        let port = self.origins.setting(PORT).map(|setting| setting.number()).transpose()?;
        let host = self.origins.value(HOST).map(str::to_owned);
        if has_file {
            self.set_client_port(Listen { host, port });
        } else {
            let host = host.or_else(|| Some(DEFAULT_HOST.to_owned()));
            let address = Listen { host, port: port.or(Some(DEFAULT_PORT)) }.address();
            self.listen_on(&address.unwrap_or_default());
        }
        self.origins.mark_as_handled(PORT);
        self.origins.mark_as_handled(HOST);
        Ok(())
    }

    /// Returns `true` if other machines may be able to reach a client port. An address that cannot
    /// be resolved counts as reachable.
    fn is_exposed(&self) -> bool {
        let is_local = |address: &String| {
            resolve(address).is_ok_and(|found| found.iter().all(|at| at.ip().is_loopback()))
        };
        let plain = Some(&self.listen).filter(|address| !address.is_empty());
        !plain.into_iter().chain(&self.tls.listen).all(is_local)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the configuration for an optional zoo.cfg, `-D` flags and `--listen-secure`.
    fn config_of(text: Option<&str>, flags: &str, listen_secure: Option<&str>) -> Config {
        let parse = |text| Config::parse(text, "zoo.cfg").unwrap();
        let mut config = text.map_or_else(Config::default, parse);
        config.properties("command line", flags).unwrap();
        config.apply_addresses(None, listen_secure).unwrap();
        config
    }

    #[test]
    fn flags_name_the_client_port() {
        for (text, flags, expected) in [
            (None, "", "127.0.0.1:2181"),
            (None, "-DclientPort=7", "127.0.0.1:7"),
            (None, "-DclientPortAddress=::1", "[::1]:2181"),
            (Some(""), "-DclientPort=7", "0.0.0.0:7"),
            (Some("clientPort=6"), "-DclientPortAddress=127.0.0.1", "127.0.0.1:6"),
            (Some("clientPort=6\nclientPortAddress=::1"), "-DclientPort=7", "[::1]:7"),
            (Some("clientPort=6"), "-DclientPort=0", ""),
        ] {
            let config = config_of(text, flags, None);
            assert_eq!(config.listen, expected, "{text:?} {flags}");
            assert_eq!(config.origins.to_string(), "", "a flag is reported as ignored");
        }
    }

    #[test]
    fn secure_address_opens_no_plaintext_port_that_is_not_named() {
        let listen = |text, flags| config_of(text, flags, Some("127.0.0.1:2281")).listen;
        assert_eq!(listen(None, ""), "");
        assert_eq!(listen(Some(""), ""), "");
        assert_eq!(listen(None, "-DclientPort=7"), "127.0.0.1:7");
        assert_eq!(listen(Some("clientPort=6"), ""), "0.0.0.0:6");
    }

    #[test]
    fn reachable_server_without_a_file_gets_the_stricter_defaults() {
        let limits = |flags, secure| {
            let config = config_of(None, flags, secure);
            (config.limits.connections_per_address, config.four_letter_words.contain("dump"))
        };
        assert_eq!(limits("-DclientPort=7", Some("127.0.0.1:2281")), (0, true));
        assert_eq!(limits("", Some("0.0.0.0:2281")), (60, false));
        assert_eq!(limits("-DclientPortAddress=0.0.0.0", None), (60, false));
        assert_eq!(limits("-DclientPortAddress=0.0.0.0 -DmaxClientCnxns=5", None), (5, false));
    }
}
