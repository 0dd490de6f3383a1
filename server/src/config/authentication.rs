//! Settings for the super user, ACL enforcement and client credentials.

use std::collections::BTreeSet;

use crate::config::setting::Setting;
use crate::error::ServerError;

/// Settings for digest authentication and ACL enforcement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Authentication {
    /// The `user:hash` identity of the digest super user, which bypasses all ACL checks
    /// (`DigestAuthenticationProvider.superDigest`). Unset by default.
    pub super_digest: Option<String>,
    /// Whether the `digest` scheme is disabled
    /// (`DigestAuthenticationProvider.enabled=false`). If `true`, clients cannot authenticate with
    /// a user name and password. Defaults to `false`.
    pub digest_disabled: bool,
    /// Whether ACL checks are skipped (`skipACL=yes`), which gives every client full access.
    /// Defaults to `false`.
    pub skip_acl: bool,
}

impl Authentication {
    /// Applies a digest or ACL setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// This function accepts every value and never returns an error.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "DigestAuthenticationProvider.superDigest" => {
                self.super_digest = Some(setting.value.to_owned());
            }
            "DigestAuthenticationProvider.enabled" => self.digest_disabled = !setting.is_true(),
            "skipACL" => {
                self.skip_acl = setting.lenient_bool(setting.value == "yes", ["no", "yes"])
            }
            _ => return Ok(false),
        }
        Ok(true)
    }
}

/// The algorithm used to hash the password in a `digest` identity.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum DigestAlgorithm {
    /// SHA-1, which is ZooKeeper's default.
    #[default]
    Sha1,
    /// SHA-2 with a 256-bit output.
    Sha256,
    /// SHA-2 with a 512-bit output.
    Sha512,
    /// SHA-3 with a 256-bit output.
    Sha3,
}

/// Settings for verifying credentials, and for what HTTP callers can reach without them.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Credentials {
    /// The password hash algorithm (`DigestAuthenticationProvider.digestAlg`). Defaults to SHA-1.
    /// If the algorithm changes, the passwords no longer match the hashes in existing `digest` ACL
    /// entries.
    pub digest: DigestAlgorithm,
    /// The names of this ensemble, which clients can check with the `ensemble` scheme
    /// (`ensembleAuthName`, comma-separated). `None`, the default, accepts any name.
    pub ensemble_names: Option<BTreeSet<String>>,
    /// Whether a caller on the same machine may run admin commands and read all metrics without
    /// credentials (`pinfold.adminTrustsLocalCallers`). With `None`, the default, it may, except
    /// for the commands that list znodes on a server that has an administrator.
    pub admin_trusts_local_callers: Option<bool>,
    /// Whether the admin server offers the web console (`pinfold.console`). Defaults to `true`.
    pub console: bool,
    /// Whether identities other than administrators may use the console from any machine
    /// (`pinfold.consoleTeamLogin`). Defaults to `false`.
    pub console_team_login: bool,
}

impl Default for Credentials {
    fn default() -> Credentials {
        Credentials {
            digest: DigestAlgorithm::default(),
            ensemble_names: None,
            admin_trusts_local_callers: None,
            console: true,
            console_team_login: false,
        }
    }
}

impl Credentials {
    /// Applies a credentials setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "DigestAuthenticationProvider.digestAlg" => {
                self.digest = match setting.value.to_ascii_uppercase().as_str() {
                    "SHA1" | "SHA-1" | "SHA" => DigestAlgorithm::Sha1,
                    "SHA-256" => DigestAlgorithm::Sha256,
                    "SHA-512" => DigestAlgorithm::Sha512,
                    "SHA3-256" => DigestAlgorithm::Sha3,
                    _ => {
                        let reason = "must be SHA1, SHA-256, SHA-512 or SHA3-256";
                        return Err(setting.invalid(reason));
                    }
                };
            }
            "ensembleAuthName" => {
                let names = setting.value.split(',').map(|name| name.trim().to_owned());
                self.ensemble_names = Some(names.collect());
            }
            "pinfold.adminTrustsLocalCallers" => {
                self.admin_trusts_local_callers = Some(setting.strict_bool()?);
            }
            "pinfold.console" => self.console = setting.strict_bool()?,
            "pinfold.consoleTeamLogin" => self.console_team_login = setting.strict_bool()?,
            _ => return Ok(false),
        }
        Ok(true)
    }
}
