//! Client authentication with TLS and SASL, and the enforcement of mandatory schemes.

pub(crate) mod authentication;
pub(crate) mod jaas;
pub(crate) mod sasl;
pub(crate) mod tls;

use pinfold_proto::{Acl, Id};

use crate::config::Config;
use crate::error::ServerError;
use crate::security::authentication::proves_scheme;
use crate::security::sasl::SaslUsers;
use crate::security::tls::TlsServer;

/// The security configuration, which is loaded at startup.
#[derive(Debug)]
pub(crate) struct Security {
    pub(crate) tls: Option<TlsServer>,
    /// The users that can authenticate with SASL, or `None` if SASL is disabled.
    pub(crate) users: Option<SaslUsers>,
    /// The schemes that satisfy mandatory authentication, or `None` if authentication is optional.
    enforced: Option<Vec<String>>,
    pub(crate) schemes: Schemes,
}

/// The optional ACL schemes that are enabled on this server.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Schemes {
    digest: bool,
    sasl: bool,
    x509: bool,
}

impl Security {
    /// Loads the TLS stores and the SASL users.
    ///
    /// # Errors
    ///
    /// Returns an error if a file cannot be loaded or if an enforced scheme is not available.
    pub(crate) fn load(config: &Config) -> Result<Security, ServerError> {
        let provided = |name: &str| config.sasl.providers.contains(name);
        let tls = TlsServer::load(&config.tls)?;
        let users = SaslUsers::load(&config.sasl)?;
        let schemes = Schemes {
            digest: !config.authentication.digest_disabled,
            sasl: users.is_some() || provided("sasl"),
            x509: tls.is_some() || provided("x509"),
        };
        let enforced = config.sasl.enforced_schemes();
        if let Some(enforced) = &enforced {
            let invalid = |value: &str, reason: &str| ServerError::Setting {
                place: "settings".to_owned(),
                key: "enforce.auth.schemes".to_owned(),
                value: value.to_owned(),
                reason: reason.to_owned(),
            };
            if enforced.is_empty() {
                return Err(invalid("", "must be set when enforce.auth.enabled is true"));
            }
            if let Some(name) = enforced.iter().find(|name| !schemes.is_enabled(name)) {
                let reason = "scheme is not available; sasl needs a JAAS file in \
                              java.security.auth.login.config, and x509 a TLS port, or else an \
                              authProvider.N";
                return Err(invalid(name, reason));
            }
        }
        Ok(Security { tls, users, enforced, schemes })
    }

    /// Returns `true` if a client with these identities satisfies mandatory authentication.
    pub(crate) fn admits(&self, ids: &[Id]) -> bool {
        match &self.enforced {
            Some(schemes) => {
                ids.iter().any(|id| schemes.iter().any(|scheme| proves_scheme(id, scheme)))
            }
            None => true,
        }
    }
}

impl Schemes {
    fn is_enabled(self, scheme: &str) -> bool {
        match scheme {
            "digest" => self.digest,
            "sasl" => self.sasl,
            "x509" => self.x509,
            _ => scheme == "ip",
        }
    }

    /// Rewrites each ACL entry that uses a disabled scheme into an entry that the state machine
    /// rejects.
    ///
    /// Each server has its own setting for the enabled schemes, and the setting is not replicated.
    /// We rewrite the entries before they are logged so that every server reaches the same result.
    pub(crate) fn invalidate_disabled(self, list: &mut [Acl]) {
        for acl in list {
            let scheme = &mut acl.id.scheme;
            if matches!(scheme.as_str(), "digest" | "sasl" | "x509") && !self.is_enabled(scheme) {
                scheme.push_str(": not offered");
            }
        }
    }
}
