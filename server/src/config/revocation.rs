//! Java's flag for certificate revocation, which the server cannot honour.
//!
//! ZooKeeper 3.10 uses the flag as the default of `ssl.crl`. Only a server without data refuses to
//! start. A server with data logs an error, because its refusal would be an outage.

use pinfold_storage::{DataDir, FileSystem};

use crate::config::Config;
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

    /// Returns `true` if the flag asks this server to check certificates for revocation.
    fn expects_revocation_checks(&self) -> bool {
        let peers = &self.peer_tls;
        let has_https = self.admin.listen().is_some() && self.admin.tls(&peers.tls).is_some();
        let has_tls = self.tls.is_on() || peers.enabled || peers.port_unification || has_https;
        has_tls && self.has_revocation_flag()
    }

    /// Keeps a new server from starting if it is expected to check for revocation. This must be
    /// called after [`Config::apply_own_server_line`], and before the server creates any file.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the flag applies and the data directory is blank.
    pub(crate) fn reject_revocation_flag(
        &mut self,
        fs: &dyn FileSystem,
    ) -> Result<(), ServerError> {
        if !self.expects_revocation_checks() {
            return Ok(());
        }
        self.origins.mark_as_handled(CHECK_REVOCATION);
        if DataDir::is_blank(fs, &self.data_dir) {
            let reason = "not supported, so revoked certificates would be admitted; to accept \
                          that, set ssl.crl=false";
            return Err(self.invalid(CHECK_REVOCATION, "true", reason.to_owned()));
        }
        Ok(())
    }

    /// Logs an error if this server is expected to check for revocation.
    pub(crate) fn report_revocation_flag(&self) {
        if self.expects_revocation_checks()
            && let Some(place) = self.origins.place(CHECK_REVOCATION)
        {
            tracing::error!(
                "{place}: {CHECK_REVOCATION}=true is not supported, so revoked certificates are \
                 admitted; to accept that, set ssl.crl=false"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expects_checks(text: &str, flags: &str) -> bool {
        let mut config = Config::parse(text, "zoo.cfg").unwrap();
        config.java_flags("JVMFLAGS", flags).unwrap();
        config.apply_own_server_line(1).unwrap();
        config.expects_revocation_checks()
    }

    #[test]
    fn flag_applies_to_every_kind_of_tls_unless_it_is_overridden() {
        let flag = |value: &str| format!("-D{CHECK_REVOCATION}={value}");
        for tls in [
            "secureClientPort=2281",
            "server.1=a:1:2;;2281",
            "client.portUnification=true",
            "sslQuorum=true",
            "portUnification=true",
            "admin.enableServer=true\nadmin.forceHttps=true",
        ] {
            assert!(expects_checks(tls, &flag("True")), "{tls}");
            assert!(expects_checks(&format!("{tls}\n{CHECK_REVOCATION}=false"), &flag("true")));
            assert!(!expects_checks(tls, &flag("false")), "{tls}");
            assert!(!expects_checks(&format!("{tls}\nssl.crl=false"), &flag("true")), "{tls}");
            assert!(!expects_checks(tls, &format!("-Dzookeeper.ssl.crl=false {}", flag("true"))));
        }
        for plaintext in ["", "ssl.keyStore.location=a", "server.2=a:1:2;;2281"] {
            assert!(!expects_checks(plaintext, &flag("true")), "{plaintext}");
        }
    }
}
