//! Finds the certificates that the system trusts.

use rustls::pki_types::CertificateDer;

/// Returns the certificates in the system's trust store, or in `SSL_CERT_FILE` and `SSL_CERT_DIR`
/// if one of these variables is set.
#[cfg(not(target_os = "macos"))]
pub(super) fn load() -> Vec<CertificateDer<'static>> {
    rustls_native_certs::load_native_certs().certs
}

/// Returns the certificates in `SSL_CERT_FILE`, which defaults to the bundle that macOS includes.
///
/// We do not read the keychain, because the Security framework crashes in a forked child process.
#[cfg(target_os = "macos")]
pub(super) fn load() -> Vec<CertificateDer<'static>> {
    use pinfold_proto::keystore::{self, StoreKind};

    let file = std::env::var_os("SSL_CERT_FILE").unwrap_or_else(|| "/etc/ssl/cert.pem".into());
    let bytes = std::fs::read(file).unwrap_or_default();
    let trusted = keystore::trusted(StoreKind::Pem, &bytes, "").unwrap_or_default();
    trusted.into_iter().map(CertificateDer::from).collect()
}
