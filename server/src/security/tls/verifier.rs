//! Verifies client certificates against the trust store.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use pinfold_proto::internal::CertificateFacts;
use pinfold_proto::keystore::is_authority;
use tokio_rustls::rustls::client::danger::HandshakeSignatureValid;
use tokio_rustls::rustls::crypto::WebPkiSupportedAlgorithms;
use tokio_rustls::rustls::pki_types::{CertificateDer, UnixTime};
use tokio_rustls::rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use tokio_rustls::rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
};

use super::subject;
use super::version1::{self, Version1};

tokio::task_local! {
    /// The subject of the certificate that the current handshake rejected. The rustls error does
    /// not include it.
    static REJECTED_SUBJECT: Cell<Option<String>>;
}

/// Runs a handshake. If it fails because a certificate was rejected, the certificate's subject is
/// returned along with the error.
pub(super) async fn with_rejected_subject<T>(
    handshake: impl Future<Output = io::Result<T>>,
) -> Result<T, (io::Error, Option<String>)> {
    let named =
        async { handshake.await.map_err(|error| (error, REJECTED_SUBJECT.with(Cell::take))) };
    REJECTED_SUBJECT.scope(Cell::default(), named).await
}

/// A verifier for client certificates. It accepts a certificate that was issued by a CA in the
/// trust store. Like Java, it also accepts a certificate that is itself in the trust store.
/// Operators rely on the second rule for self-signed certificates.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) authorities: Arc<dyn ClientCertVerifier>,
    pub(super) trusted: Vec<CertificateDer<'static>>,
    pub(super) issuers: Vec<DistinguishedName>,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

/// Returns the issuers of the certificates that `trusted` admits, by which a client chooses among
/// its certificates. The list is empty if it would be too long, which lets a client offer any.
pub(super) fn issuers(trusted: &[CertificateDer<'_>]) -> Vec<DistinguishedName> {
    /// Java rejects a handshake message of more than 32 KiB.
    const MAX_BYTES: usize = 30_000;
    let mut names = BTreeSet::new();
    for certificate in trusted {
        let Some(facts) = CertificateFacts::read(certificate) else { continue };
        let is_authority = is_authority(certificate);
        if is_authority {
            names.insert(facts.subject);
        }
        // A version 1 certificate does not show whether it belongs to an authority or a client.
        if !is_authority || facts.is_version_1 {
            names.insert(facts.issuer);
        }
    }
    if names.iter().map(|name| 2 + name.len()).sum::<usize>() > MAX_BYTES {
        names.clear();
    }
    names.into_iter().map(DistinguishedName::from).collect()
}

impl Verifier {
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self.authorities.verify_client_cert(certificate, others, now);
        match verified {
            // Accept a certificate that is itself in the trust store. An expired certificate never
            // reaches this branch, because the verifier checks the validity period before the
            // issuer.
            Err(Error::InvalidCertificate(error))
                if is_issuer_error(&error) && self.trusted.iter().any(|t| t == certificate) =>
            {
                Ok(ClientCertVerified::assertion())
            }
            Err(error) if version1::is_unsupported_version(&error) => {
                let Some(certificate) = Version1::read(certificate) else { return Err(error) };
                certificate.verify(&self.trusted, now, &self.algorithms)?;
                Ok(ClientCertVerified::assertion())
            }
            verified => verified,
        }
    }
}

impl ClientCertVerifier for Verifier {
    fn offer_client_auth(&self) -> bool {
        self.authorities.offer_client_auth()
    }

    fn client_auth_mandatory(&self) -> bool {
        self.authorities.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.issuers
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, others, now).inspect_err(|_| {
            let _ =
                REJECTED_SUBJECT.try_with(|rejected| rejected.set(subject::of(certificate).ok()));
        })
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Version1::read(certificate) {
            Some(certificate) => {
                certificate.verify_tls12_signature(message, signed, &self.algorithms)
            }
            None => self.authorities.verify_tls12_signature(message, certificate, signed),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        match Version1::read(certificate) {
            Some(certificate) => {
                certificate.verify_tls13_signature(message, signed, &self.algorithms)
            }
            None => self.authorities.verify_tls13_signature(message, certificate, signed),
        }
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

/// Returns `true` if the error only concerns the certificate's issuer. Either the issuer is
/// unknown, or the certificate is itself a CA certificate.
pub(super) fn is_issuer_error(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer => true,
        CertificateError::Other(other) => {
            let error = other.0.downcast_ref::<webpki::Error>();
            matches!(error, Some(webpki::Error::CaUsedAsEndEntity))
        }
        _ => false,
    }
}
