//! The server side of SASL DIGEST-MD5, which authenticates a client without transmitting its
//! password.

use std::collections::BTreeMap;
use std::path::Path;

use pinfold_proto::Id;
use pinfold_proto::digest_md5::{self, DigestError, SERVER, SERVICE};
use pinfold_state::acl::SUPER_SCHEME;
use sha2::{Digest, Sha256};

use crate::config::{DEFAULT_SECTION, Sasl as Settings, text};
use crate::error::ServerError;
use crate::security::jaas;

/// The SASL users loaded from the JAAS file.
pub(crate) struct SaslUsers {
    passwords: BTreeMap<String, String>,
    settings: Settings,
}

impl std::fmt::Debug for SaslUsers {
    /// Omits the passwords so that they cannot end up in a log.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "SaslUsers({:?})", self.passwords.keys())
    }
}

impl SaslUsers {
    /// Loads the users from the JAAS file. Returns `None` if no file is configured, if the file
    /// lacks the default section, or if FIPS mode forbids MD5.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Jaas`] if the file cannot be read or parsed. If SASL is required or a
    /// custom section is configured, a missing section is also an error. So is a section in which
    /// every password contains a placeholder.
    pub(crate) fn load(settings: &Settings) -> Result<Option<SaslUsers>, ServerError> {
        let Some(path) = &settings.jaas_file else { return Ok(None) };
        let invalid = |reason: String| ServerError::Jaas { path: path.clone(), reason };
        let text = text::read(path).map_err(|error| invalid(error.to_string()))?;
        let section = &settings.section;
        let Some(users) = jaas::users(&text, section).map_err(invalid)? else {
            let reason = format!("section {section} not found");
            if settings.is_required() || section != DEFAULT_SECTION {
                return Err(invalid(reason));
            }
            // The JAAS file has no section for the server. Like ZooKeeper, we assume that the file
            // is meant for a different component.
            tracing::warn!("JAAS file {}: {reason}; SASL is disabled", path.display());
            return Ok(None);
        };
        if users.is_empty() {
            tracing::warn!(
                "JAAS file {}: section {section} has no user_NAME=\"PASSWORD\" option, so no \
                 client can log in with SASL",
                path.display()
            );
        }
        let passwords = usable_passwords(users, path, settings).map_err(invalid)?;
        if settings.fips_mode {
            tracing::warn!("SASL is disabled because fips-mode forbids DIGEST-MD5");
            return Ok(None);
        }
        Ok(Some(SaslUsers { passwords, settings: settings.clone() }))
    }

    /// Returns the identities of `user`, or `None` if the user is unknown or the password is wrong.
    pub(crate) fn check_password(&self, user: &str, password: &str) -> Option<Vec<Id>> {
        // Comparing hashes keeps the duration of the comparison from revealing the password.
        let is_correct = Sha256::digest(self.passwords.get(user)?) == Sha256::digest(password);
        is_correct.then(|| self.identities(user.to_owned()))
    }

    /// Returns the identities of a client that has authenticated as `user`.
    fn identities(&self, user: String) -> Vec<Id> {
        let is_super = self.settings.super_users.contains(&user);
        let mut ids = vec![Id::new("sasl", user)];
        if is_super {
            ids.push(Id::new(SUPER_SCHEME, ""));
        }
        ids
    }

    /// Returns `true` if a client that fails SASL may continue unauthenticated.
    pub(crate) fn allows_failed_clients(&self) -> bool {
        self.settings.allow_failed && !self.settings.is_required()
    }
}

/// Returns the passwords of the users who can log in. A placeholder is no secret, so it disables
/// its user. Fails if that leaves no user.
fn usable_passwords(
    users: jaas::Passwords,
    path: &Path,
    settings: &Settings,
) -> Result<BTreeMap<String, String>, String> {
    let path = path.display();
    let mut passwords = BTreeMap::new();
    let mut problems = Vec::new();
    for (user, password) in users {
        let line = password.line;
        if let Some(replacement) = settings.super_password.as_ref().filter(|_| user == "super") {
            passwords.insert(user, replacement.clone());
        } else if password.has_placeholder() {
            problems.push(format!(
                "line {line}: the password of {user} contains a ${{...}} placeholder, which \
                 Pinfold does not expand; write the password into the file, for example with \
                 `envsubst`"
            ));
        } else {
            if password.has_single_quotes() {
                tracing::warn!(
                    "JAAS file, line {line}: the single quotes are part of the password of {user}; \
                     use double quotes around a password"
                );
            }
            passwords.insert(user, password.text);
        }
    }
    for problem in problems {
        if passwords.is_empty() {
            return Err(format!("{problem}; no other user can log in"));
        }
        tracing::error!("JAAS file {path}: {problem}; until then, this user is disabled");
    }
    Ok(passwords)
}

/// The state of a connection's SASL exchange.
#[derive(Debug, Default)]
pub(crate) enum SaslExchange {
    /// The client has not sent a token yet.
    #[default]
    New,
    /// The server has sent a challenge with this nonce.
    Challenged(String),
    /// The exchange has succeeded or failed. It cannot be repeated on the same connection.
    Finished,
}

/// The result of a successful step in a SASL exchange.
#[derive(Debug)]
pub(crate) enum SaslStep {
    /// Send this challenge and wait for the client's response.
    Challenge(String),
    /// The client has authenticated with these identities. Send it the server's proof.
    Success(Vec<Id>, String),
}

impl SaslExchange {
    /// Processes the client's next token. The first token only requests a challenge, so its
    /// contents are ignored.
    ///
    /// # Errors
    ///
    /// Returns a reason for the server log if authentication fails.
    pub(crate) fn step(&mut self, users: &SaslUsers, token: &[u8]) -> Result<SaslStep, String> {
        match std::mem::replace(self, SaslExchange::Finished) {
            SaslExchange::New => {
                let nonce = nonce().map_err(|error| error.to_string())?;
                let challenge = digest_md5::challenge(SERVER, &nonce);
                *self = SaslExchange::Challenged(nonce);
                Ok(SaslStep::Challenge(challenge))
            }
            SaslExchange::Challenged(nonce) => {
                let uri = format!("{SERVICE}/{SERVER}");
                let password = |user: &str| users.passwords.get(user).cloned();
                let verified = digest_md5::verify(token, SERVER, &nonce, &uri, password);
                let verified = verified.map_err(|error: DigestError| error.to_string())?;
                Ok(SaslStep::Success(users.identities(verified.user), verified.proof))
            }
            SaslExchange::Finished => Err("the SASL exchange has already finished".to_owned()),
        }
    }
}

/// Generates a nonce from 30 random bytes, the same amount that Java uses.
fn nonce() -> Result<String, getrandom::Error> {
    let mut bytes = [0; 30];
    getrandom::fill(&mut bytes)?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}
