//! Settings for SASL and for mandatory authentication.

use std::collections::BTreeSet;
use std::path::PathBuf;

use crate::config::setting::Setting;
use crate::error::ServerError;

/// The Java package of ZooKeeper's built-in authentication providers.
const PROVIDERS: &str = "org.apache.zookeeper.server.auth.";

/// The JAAS section to use unless `sasl.serverconfig` is set.
pub(crate) const DEFAULT_SECTION: &str = "Server";

/// Settings for SASL authentication and for the schemes that clients are required to use.
#[derive(Clone, PartialEq, Eq)]
pub struct Sasl {
    /// The JAAS file that lists the users and their passwords (`java.security.auth.login.config`).
    /// With `None`, the default, SASL is disabled.
    pub jaas_file: Option<PathBuf>,
    /// The section of the JAAS file to read (`sasl.serverconfig`). Defaults to `Server`.
    pub section: String,
    /// The SASL users that bypass all ACL checks (`superUser` and `superUser.*`). Empty by default.
    pub super_users: BTreeSet<String>,
    /// The password of the user `super` (`SASLAuthenticationProvider.superPassword`). This setting
    /// overrides the password in the JAAS file. Unset by default.
    pub super_password: Option<String>,
    /// Whether a client that fails SASL may continue unauthenticated (`allowSaslFailedClients`).
    /// Defaults to `false`.
    pub allow_failed: bool,
    /// Whether FIPS mode is enabled (`fips-mode`). It disables DIGEST-MD5, which is the only
    /// supported SASL mechanism. Defaults to `false`.
    pub fips_mode: bool,
    /// The authentication schemes enabled by `authProvider.*` settings. Empty by default.
    pub providers: BTreeSet<String>,
    enforced: bool,
    enforced_schemes: Vec<String>,
    client_sasl_required: bool,
}

impl Default for Sasl {
    fn default() -> Sasl {
        Sasl {
            jaas_file: None,
            section: DEFAULT_SECTION.to_owned(),
            super_users: BTreeSet::new(),
            super_password: None,
            allow_failed: false,
            fips_mode: false,
            providers: BTreeSet::new(),
            enforced: false,
            enforced_schemes: Vec::new(),
            client_sasl_required: false,
        }
    }
}

impl std::fmt::Debug for Sasl {
    /// Omits the password so that it cannot end up in a log.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Sasl({:?}, {:?})", self.jaas_file, self.enforced_schemes())
    }
}

impl Sasl {
    /// Returns the schemes that satisfy mandatory authentication, or `None` if authentication is
    /// optional. A client must authenticate with one of these schemes before it sends other
    /// requests.
    pub fn enforced_schemes(&self) -> Option<Vec<String>> {
        if self.client_sasl_required {
            return Some(vec!["sasl".to_owned()]);
        }
        self.enforced.then(|| self.enforced_schemes.clone())
    }

    /// Returns `true` if authentication is mandatory and `sasl` is one of the enforced schemes.
    pub fn is_required(&self) -> bool {
        self.enforced_schemes().is_some_and(|schemes| schemes.iter().any(|name| name == "sasl"))
    }

    /// Applies a SASL or authentication provider setting. Returns `false` if the setting is not
    /// recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid or enables an unsupported feature.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        let name = setting.name();
        if let Some(provider) = name.strip_prefix("authProvider.") {
            self.add_provider(setting, provider);
            return Ok(true);
        }
        match name {
            "java.security.auth.login.config" => {
                self.jaas_file = Some(PathBuf::from(setting.value));
            }
            "sasl.serverconfig" => self.section = setting.value.to_owned(),
            "SASLAuthenticationProvider.superPassword" => {
                self.super_password = Some(setting.value.to_owned());
            }
            "allowSaslFailedClients" => self.allow_failed = setting.is_true(),
            "fips-mode" => self.fips_mode = setting.is_true(),
            "enforce.auth.enabled" => self.enforced = setting.protection()?,
            "enforce.auth.schemes" => {
                let schemes = setting.value.split(',').map(|scheme| scheme.trim().to_owned());
                self.enforced_schemes = schemes.filter(|scheme| !scheme.is_empty()).collect();
            }
            "quorum.auth.enableSasl"
            | "quorum.auth.learnerRequireSasl"
            | "quorum.auth.serverRequireSasl" => {
                if setting.strict_bool()? {
                    return Err(
                        setting.invalid("SASL between servers is not supported; use sslQuorum")
                    );
                }
            }
            "letAnySaslUserDoX" => {
                return Err(setting.invalid("not supported; permissions are only granted by ACLs"));
            }
            "sessionRequireClientSASLAuth" => self.client_sasl_required = setting.protection()?,
            _ if name == "superUser" || name.starts_with("superUser.") => {
                self.super_users.insert(setting.value.to_owned());
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn add_provider(&mut self, setting: &Setting, name: &str) {
        let class = setting.value.strip_prefix(PROVIDERS).unwrap_or(setting.value);
        match class {
            "SASLAuthenticationProvider" => {
                self.providers.insert("sasl".to_owned());
            }
            "X509AuthenticationProvider" => {
                self.providers.insert("x509".to_owned());
            }
            "EnsembleAuthenticationProvider" => {
                self.providers.insert("ensemble".to_owned());
            }
            "DigestAuthenticationProvider" | "IPAuthenticationProvider" => {}
            _ => {
                let place = setting.place;
                let class = setting.value;
                tracing::warn!("{place}: ignoring authProvider.{name}: cannot load {class}");
            }
        }
    }
}
