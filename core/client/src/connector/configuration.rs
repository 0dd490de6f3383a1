//! Builds a rustls configuration from the [`Tls`] options and the contents of their files.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use pinfold_proto::internal::CertificateFacts;
use pinfold_proto::keystore::{self, Identity, StoreKind};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, Der, PrivateKeyDer, TrustAnchor, UnixTime};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};

use super::files::{File, Files};
use super::system_roots;
use super::verifier::{NoVerifier, Verifier};
use crate::{Error, ErrorKind, Tls, Verify};

/// The configuration for one version of a client's files.
#[derive(Clone)]
pub(super) struct Configuration {
    pub(super) rustls: Arc<ClientConfig>,
    /// The validity period of the client's certificate since the Unix epoch, if it has one.
    validity: Option<RangeInclusive<Duration>>,
}

impl Configuration {
    pub(super) fn build(tls: &Tls, files: &Files) -> Result<Configuration, Error> {
        let provider = Arc::new(ring::default_provider());
        let password = tls.store_password.as_deref().unwrap_or("");
        let verifier = verifier(tls.verify, files.ca.as_ref(), password, &provider)?;
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()
            .map_err(invalid)?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let (mut config, validity) = match &files.cert {
            None => (builder.with_no_client_auth(), None),
            Some(cert) => {
                let (identity, facts) = identity(cert, files.key.as_ref(), password, &provider)?;
                let resolver = Arc::new(SingleCertAndKey::from(identity));
                (builder.with_client_cert_resolver(resolver), Some(facts.validity))
            }
        };
        // Neither side checks a certificate in a resumed TLS session, although it may have expired.
        config.resumption = Resumption::disabled();
        Ok(Configuration { rustls: Arc::new(config), validity })
    }

    /// Returns `false` if the client's certificate is expired or not yet valid.
    pub(super) fn is_valid(&self) -> bool {
        let now = Duration::from_secs(UnixTime::now().as_secs());
        self.validity.as_ref().is_none_or(|validity| validity.contains(&now))
    }
}

fn verifier(
    verify: Verify,
    ca: Option<&File>,
    password: &str,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    if verify == Verify::None {
        return Ok(Arc::new(NoVerifier(provider.clone())));
    }
    let trusted = match ca {
        Some(ca) => {
            let trusted = keystore::trusted(StoreKind::of(&ca.bytes), &ca.bytes, password);
            let trusted = trusted.map_err(|error| ca.error(error))?;
            trusted.into_iter().map(CertificateDer::from).collect()
        }
        None => system_roots::load(),
    };
    if trusted.is_empty() {
        return Err(invalid("the system trust store contains no certificates; set tls_ca_file"));
    }
    let mut roots = RootCertStore::empty();
    // System trust stores usually contain a few certificates that rustls cannot parse.
    let authorities = trusted.iter().filter(|trusted| keystore::is_authority(trusted));
    roots.add_parsable_certificates(authorities.cloned());
    if roots.is_empty() {
        // rustls requires at least one root certificate. Add a placeholder root, because the trust
        // store contains only server certificates.
        roots.roots.push(placeholder_root());
    }
    let builder = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone());
    let authorities = builder.build().map_err(invalid)?;
    Ok(Arc::new(Verifier { authorities, trusted, checks_name: verify == Verify::Full }))
}

/// Returns a trust anchor with an empty name and key, which cannot validate any certificate.
fn placeholder_root() -> TrustAnchor<'static> {
    let empty = Der::from_slice(&[]);
    TrustAnchor { subject: empty.clone(), subject_public_key_info: empty, name_constraints: None }
}

/// Returns the client's private key and certificate chain, and the fields of its own certificate.
fn identity(
    cert: &File,
    key: Option<&File>,
    password: &str,
    provider: &CryptoProvider,
) -> Result<(CertifiedKey, CertificateFacts), Error> {
    let identity = match key {
        Some(key) => keystore::identity_of_parts(&cert.bytes, &key.bytes, password),
        None => keystore::identity(StoreKind::of(&cert.bytes), &cert.bytes, password),
    };
    let Identity { chain, key } = identity.map_err(|error| {
        if error.is_missing_key() && key.is_none() {
            cert.error(format!("{error}; set tls_key_file to the key's file"))
        } else {
            cert.error(error)
        }
    })?;
    let key = PrivateKeyDer::try_from(key).map_err(|error| cert.error(error))?;
    let key = provider
        .key_provider
        .load_private_key(key)
        .map_err(|error| cert.error(format!("{error}; use an RSA, P-256, P-384 or Ed25519 key")))?;
    // rustls can make this check too, but it rejects certificates of version 1.
    let facts = chain.first().and_then(|own| CertificateFacts::read(own));
    let facts = facts.ok_or_else(|| cert.error("the certificate is malformed"))?;
    if key.public_key().is_some_and(|public| *public != *facts.public_key) {
        return Err(cert.error("the private key does not match the first certificate"));
    }
    Ok((CertifiedKey::new(chain.into_iter().map(CertificateDer::from).collect(), key), facts))
}

fn invalid(reason: impl std::fmt::Display) -> Error {
    Error::new(ErrorKind::InvalidArgument, reason.to_string())
}
