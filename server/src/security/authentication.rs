//! Converts client credentials into identities.

use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use pinfold_proto::records::AuthPacket;
use pinfold_proto::{ErrorCode, Id};
use pinfold_state::acl::{self, SUPER_SCHEME};
use sha2::{Digest, Sha256, Sha512};
use sha3::Sha3_256;

use crate::config::{Config, DigestAlgorithm};

/// The scheme that marks a client whose verified certificate has no subject. No ACL can name it,
/// and the creator ACL leaves it out.
const UNNAMED_CERTIFICATE: &str = "unnamed-certificate";

/// Returns `true` if a client that has `id` has authenticated with `scheme`.
pub(crate) fn proves_scheme(id: &Id, scheme: &str) -> bool {
    id.scheme == scheme || (scheme == "x509" && id.scheme == UNNAMED_CERTIFICATE)
}

/// Returns the identities that a connection has before it authenticates.
pub(crate) fn initial(config: &Config, address: IpAddr) -> Vec<Id> {
    let mut ids = vec![Id::new("ip", address.to_canonical().to_string())];
    if config.authentication.skip_acl {
        ids.push(Id::new(SUPER_SCHEME, ""));
    }
    ids
}

/// Returns the identities for a verified certificate with the given subject.
///
/// An empty subject has no `x509` identity, because all certificates without a subject would share
/// it. Such a certificate only satisfies mandatory authentication.
pub(crate) fn certificate_ids(config: &Config, subject: String) -> Vec<Id> {
    if subject.is_empty() {
        let enforced = config.sasl.enforced_schemes().unwrap_or_default();
        let is_enforced = enforced.iter().any(|scheme| scheme == "x509");
        return if is_enforced { vec![Id::new(UNNAMED_CERTIFICATE, "")] } else { Vec::new() };
    }
    let is_super = config.tls.super_user.as_deref() == Some(&subject);
    let super_id = is_super.then(|| Id::new(SUPER_SCHEME, subject.clone()));
    super_id.into_iter().chain([Id::new("x509", subject)]).collect()
}

/// Checks an auth packet and returns the identities that it adds. `known` contains the client's
/// existing identities.
///
/// # Errors
///
/// Returns `AuthFailed` if the scheme is not enabled or the credentials are missing. Returns
/// `ConnectionLoss` if the client expects a different ensemble. In that case the caller must close
/// the connection without a response, so that the client tries its next server.
pub(crate) fn check(
    config: &Config,
    packet: &AuthPacket,
    known: &[Id],
) -> Result<Vec<Id>, ErrorCode> {
    match packet.scheme.as_str() {
        "digest" if !config.authentication.digest_disabled => {
            let bytes = packet.auth.as_deref().ok_or(ErrorCode::AuthFailed)?;
            // Replace invalid UTF-8 with U+FFFD, as Java does.
            let id = digest_id(config.credentials.digest, &String::from_utf8_lossy(bytes));
            let is_super = config.authentication.super_digest.as_deref() == Some(&id);
            let mut ids = Vec::new();
            if is_super {
                ids.push(Id::new(SUPER_SCHEME, ""));
            }
            ids.push(Id::new("digest", id));
            Ok(ids)
        }
        // The connection already has the identities for its address and its certificate. These
        // schemes therefore add no new identity.
        "ip" => Ok(Vec::new()),
        "x509" if known.iter().any(|id| proves_scheme(id, "x509")) => Ok(Vec::new()),
        "ensemble" if config.sasl.providers.contains("ensemble") => {
            let name = String::from_utf8_lossy(packet.auth.as_deref().unwrap_or_default());
            let names = config.credentials.ensemble_names.as_ref();
            if names.is_some_and(|names| !name.is_empty() && !names.contains(&*name)) {
                Err(ErrorCode::ConnectionLoss)
            } else {
                Ok(Vec::new())
            }
        }
        _ => Err(ErrorCode::AuthFailed),
    }
}

/// Computes the `digest` identity for `user:password` credentials.
fn digest_id(algorithm: DigestAlgorithm, credentials: &str) -> String {
    let hash = match algorithm {
        DigestAlgorithm::Sha1 => return acl::digest_id(credentials),
        DigestAlgorithm::Sha256 => STANDARD.encode(Sha256::digest(credentials)),
        DigestAlgorithm::Sha512 => STANDARD.encode(Sha512::digest(credentials)),
        DigestAlgorithm::Sha3 => STANDARD.encode(Sha3_256::digest(credentials)),
    };
    let user = credentials.split(':').next().unwrap_or("");
    format!("{user}:{hash}")
}

/// Returns the name that `whoAmI` reports for an identity, which excludes any password hash.
pub(crate) fn user_name(id: &Id) -> String {
    match id.scheme.as_str() {
        "digest" => id.id.split(':').next().unwrap_or("").to_owned(),
        _ => id.id.clone(),
    }
}
