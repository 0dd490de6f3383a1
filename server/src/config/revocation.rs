//! Java's flag for certificate revocation, which the server cannot honour.
//!
//! ZooKeeper 3.10 uses the flag as the default of `ssl.crl`.

use crate::config::{ClientAuth, Config};
use crate::error::ServerError;

pub(super) const CHECK_REVOCATION: &str = "com.sun.net.ssl.checkRevocation";

impl Config {
    /// Returns `true` if the flag is set and `ssl.crl` does not override it.
    pub(crate) fn has_revocation_flag(&self) -> bool {
        let flag = self.origins.value(CHECK_REVOCATION);
        // The parser rejects `ssl.crl=true`, so any value turns the checks off.
        flag.is_some_and(|value| value.eq_ignore_ascii_case("true"))
            && self.origins.value("ssl.crl").is_none()
    }

    /// Returns `true` if this server verifies the certificates of clients, peers or admin callers.
    fn verifies_certificates(&self) -> bool {
        let peers = &self.peer_tls;
        let admin = self.admin.listen().and(self.admin.tls(&peers.tls));
        self.tls.is_on() && self.tls.client_auth != ClientAuth::None
            || self.is_distributed() && (peers.enabled || peers.port_unification)
            || admin.is_some_and(|tls| tls.client_auth != ClientAuth::None)
    }

    /// Keeps the server from starting if it is expected to check for revocation. This must be
    /// called after [`Config::apply_own_server_line`], and before the server creates any file.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the flag is set and the server verifies certificates.
    pub(crate) fn reject_revocation_flag(&mut self) -> Result<(), ServerError> {
        if !self.has_revocation_flag() || !self.verifies_certificates() {
            return Ok(());
        }
        self.origins.mark_as_handled(CHECK_REVOCATION);
        let reason = "not supported, so revoked certificates would be admitted; to accept that, \
                      set ssl.crl=false";
        Err(self.invalid(CHECK_REVOCATION, "true", reason.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expects_checks(text: &str, flags: &str) -> bool {
        let mut config = Config::parse(text, "zoo.cfg").unwrap();
        config.java_flags("JVMFLAGS", flags).unwrap();
        config.apply_own_server_line(1).unwrap();
        config.reject_revocation_flag().is_err()
    }

    #[test]
    fn flag_applies_wherever_certificates_are_verified_unless_it_is_overridden() {
        let flag = |value: &str| format!("-D{CHECK_REVOCATION}={value}");
        for tls in [
            "secureClientPort=2281",
            "server.1=a:1:2;;2281",
            "client.portUnification=true",
            "server.1=a:1:2\nserver.2=b:1:2\nsslQuorum=true",
            "server.1=a:1:2\nserver.2=b:1:2\nportUnification=true",
            "admin.enableServer=true\nadmin.forceHttps=true\nadmin.needClientAuth=true",
        ] {
            assert!(expects_checks(tls, &flag("True")), "{tls}");
            assert!(expects_checks(&format!("{tls}\n{CHECK_REVOCATION}=false"), &flag("true")));
            assert!(!expects_checks(tls, &flag("false")), "{tls}");
            assert!(!expects_checks(&format!("{tls}\nssl.crl=false"), &flag("true")), "{tls}");
            assert!(!expects_checks(tls, &format!("-Dzookeeper.ssl.crl=false {}", flag("true"))));
        }
        for unverified in [
            "",
            "ssl.keyStore.location=a",
            "server.2=a:1:2;;2281",
            "secureClientPort=2281\nssl.clientAuth=none",
            "sslQuorum=true",
            "admin.enableServer=true\nadmin.forceHttps=true",
        ] {
            assert!(!expects_checks(unverified, &flag("true")), "{unverified}");
        }
    }
}
