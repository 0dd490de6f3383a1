//! Builds the rustls configuration from the [`Tls`] options, and creates TLS connections.

mod system_roots;
mod tls_connection;
mod verifier;

use std::path::Path;
use std::sync::Arc;

use pinfold_proto::keystore::{self, Identity, StoreKind};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, Der, PrivateKeyDer, ServerName, TrustAnchor};
use rustls::{ClientConfig, ClientConnection, RootCertStore};

use crate::hosts::address::host_and_zone;
use crate::{Error, ErrorKind, Tls, Verify};
pub(crate) use tls_connection::TlsConnection;
use verifier::{NoVerifier, Verifier};

/// Creates the TLS state for each new connection.
#[derive(Clone)]
pub(crate) struct Connector {
    config: Arc<ClientConfig>,
    server_name: Option<ServerName<'static>>,
}

impl Connector {
    /// Loads the certificates and keys that `tls` refers to.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a file cannot be used. The message names the option, the file
    /// and the cause.
    pub(crate) fn load(tls: &Tls) -> Result<Connector, Error> {
        let provider = Arc::new(ring::default_provider());
        let verifier = verifier(tls, &provider)?;
        let invalid = |reason: String| Error::new(ErrorKind::InvalidArgument, reason);
        let builder = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .map_err(|error| invalid(error.to_string()))?
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let config = match load_identity(tls)? {
            None => builder.with_no_client_auth(),
            Some(Identity { chain, key }) => {
                let file = tls.cert_file.as_deref().unwrap_or(Path::new(""));
                let cert_error = |reason: String| file_error("tls_cert_file", file, &reason);
                let key =
                    PrivateKeyDer::try_from(key).map_err(|error| cert_error(error.to_owned()))?;
                let chain = chain.into_iter().map(CertificateDer::from).collect();
                builder.with_client_auth_cert(chain, key).map_err(|e| cert_error(e.to_string()))?
            }
        };
        let server_name =
            match &tls.server_name {
                Some(name) => Some(ServerName::try_from(name.clone()).map_err(|error| {
                    invalid(format!("invalid tls_server_name {name:?}: {error}"))
                })?),
                None => None,
            };
        Ok(Connector { config: Arc::new(config), server_name })
    }

    /// Creates the TLS state for a connection to `address`, which has the form `host:port`.
    pub(crate) fn connect(&self, address: &str) -> std::io::Result<TlsConnection> {
        let name = match &self.server_name {
            Some(name) => name.clone(),
            None => {
                let (host, _) = host_and_zone(address);
                ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?
            }
        };
        let connection = ClientConnection::new(self.config.clone(), name);
        Ok(TlsConnection(Box::new(connection.map_err(std::io::Error::other)?)))
    }
}

fn verifier(
    tls: &Tls,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ServerCertVerifier>, Error> {
    if tls.verify == Verify::None {
        return Ok(Arc::new(NoVerifier(provider.clone())));
    }
    let trusted = load_trusted(tls)?;
    let mut roots = RootCertStore::empty();
    // System trust stores usually contain a few certificates that rustls cannot parse.
    let authorities = trusted.iter().filter(|trusted| keystore::is_authority(trusted));
    roots.add_parsable_certificates(authorities.cloned());
    if roots.is_empty() && !trusted.is_empty() {
        // rustls requires at least one root certificate. Add a placeholder root, because the trust
        // store contains only server certificates.
        roots.roots.push(placeholder_root());
    }
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider.clone())
        .build()
        .map_err(|error| {
            let file = tls.ca_file.as_deref().unwrap_or(Path::new(""));
            file_error("tls_ca_file", file, &error.to_string())
        })?;
    let checks_name = tls.verify == Verify::Full;
    Ok(Arc::new(Verifier { authorities: verifier, trusted, checks_name }))
}

/// Returns a trust anchor with an empty name and key, which cannot validate any certificate.
fn placeholder_root() -> TrustAnchor<'static> {
    let empty = Der::from_slice(&[]);
    TrustAnchor { subject: empty.clone(), subject_public_key_info: empty, name_constraints: None }
}

/// Loads the trusted certificates from `ca_file`, or from the system store if it is not set.
fn load_trusted(tls: &Tls) -> Result<Vec<CertificateDer<'static>>, Error> {
    let Some(file) = &tls.ca_file else {
        let trusted = system_roots::load();
        if trusted.is_empty() {
            let reason = "the system trust store contains no certificates; set tls_ca_file";
            return Err(Error::new(ErrorKind::InvalidArgument, reason));
        }
        return Ok(trusted);
    };
    let bytes = read("tls_ca_file", file)?;
    let password = tls.store_password.as_deref().unwrap_or("");
    let trusted = keystore::trusted(StoreKind::of(&bytes), &bytes, password)
        .map_err(|error| file_error("tls_ca_file", file, &error.to_string()))?;
    Ok(trusted.into_iter().map(CertificateDer::from).collect())
}

/// Loads the client's private key and certificate chain, if they are configured.
fn load_identity(tls: &Tls) -> Result<Option<Identity>, Error> {
    let Some(file) = &tls.cert_file else {
        return match &tls.key_file {
            Some(key) => Err(file_error("tls_key_file", key, "tls_cert_file must also be set")),
            None => Ok(None),
        };
    };
    let bytes = read("tls_cert_file", file)?;
    let password = tls.store_password.as_deref().unwrap_or("");
    let identity = match &tls.key_file {
        Some(key_file) => {
            keystore::identity_of_parts(&bytes, &read("tls_key_file", key_file)?, password)
        }
        None => keystore::identity(StoreKind::of(&bytes), &bytes, password),
    };
    identity.map(Some).map_err(|error| file_error("tls_cert_file", file, &error.to_string()))
}

fn read(option: &str, file: &Path) -> Result<Vec<u8>, Error> {
    std::fs::read(file).map_err(|error| file_error(option, file, &error.to_string()))
}

fn file_error(option: &str, file: &Path, reason: &str) -> Error {
    Error::new(
        ErrorKind::InvalidArgument,
        format!("cannot use {option} {}: {reason}", file.display()),
    )
}
