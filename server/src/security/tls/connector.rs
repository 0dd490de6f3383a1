//! Outgoing TLS connections to peers, which use the same stores as incoming peer connections.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::client::Resumption;
use tokio_rustls::rustls::client::danger::{
    HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier,
};
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tokio_rustls::rustls::server::danger::ClientCertVerifier;
use tokio_rustls::rustls::sign::{CertifiedKey, SingleCertAndKey};
use tokio_rustls::rustls::{
    ClientConfig, DigitallySignedStruct, Error as RustlsError, SignatureScheme,
};

use super::socket::TlsSocket;
use super::verifier::{self, Verifier};
use super::{
    Reloading, Settings, describe_error, key_store_error, matches_peer, provider, subject, trusted,
    versions,
};
use crate::environment::without_interface;
use crate::error::ServerError;

/// Builds the TLS client configuration for connecting to peers.
///
/// # Errors
///
/// Returns an error that names the setting and the file if a store cannot be loaded.
pub(crate) fn connector(settings: &Settings) -> Result<Reloading<TlsConnector>, ServerError> {
    Reloading::open(settings, build)
}

fn build(settings: &Settings, identity: CertifiedKey) -> Result<TlsConnector, ServerError> {
    let provider = Arc::new(provider(settings)?);
    let verifier = PeerVerifier(trusted(settings, &provider)?);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&versions(settings))
        .map_err(|error| key_store_error(settings, &error))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
    // A resumed TLS session skips the check of the peer's certificate, which may have expired.
    config.resumption = Resumption::disabled();
    Ok(TlsConnector::from(Arc::new(config)))
}

/// Performs the client side of the handshake and checks that the peer's certificate matches `host`.
pub(crate) async fn handshake(
    connector: &TlsConnector,
    settings: &Settings,
    host: &str,
    stream: TcpStream,
) -> io::Result<TlsStream<TlsSocket>> {
    let address = stream.peer_addr()?.ip().to_canonical();
    let name =
        ServerName::try_from(without_interface(host).to_owned()).map_err(io::Error::other)?;
    let stream = verifier::with_rejected_subject(connector.connect(name, TlsSocket(stream)))
        .await
        .map_err(|(error, rejected)| match rejected {
            Some(_) => denied(describe_error(&error, rejected, settings)),
            None => error,
        })?;
    let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let certificate =
        presented.ok_or_else(|| io::Error::other("the peer presented no certificate"))?;
    let host = BTreeSet::from([host.to_owned()]);
    if settings.host_verification && !matches_peer(certificate, &host, address, settings).await {
        let subject = subject::of(certificate).unwrap_or_default();
        return Err(denied(format!(
            "the certificate of {subject} does not match the peer's host; set \
             {}hostnameVerification=false to skip this check",
            settings.prefix
        )));
    }
    Ok(stream)
}

fn denied(reason: String) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}

/// Verifies a peer's server certificate with the rules for client certificates, since every server
/// acts in both roles. The host name is checked separately after the handshake.
#[derive(Debug)]
struct PeerVerifier(Arc<Verifier>);

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, RustlsError> {
        self.0.verify_client_cert(certificate, others, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, RustlsError> {
        self.0.verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, RustlsError> {
        self.0.verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_verify_schemes()
    }
}
