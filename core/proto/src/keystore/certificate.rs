//! Reads the fields of a certificate that rustls does not expose, or cannot parse in version 1.

use std::ops::RangeInclusive;
use std::time::Duration;

use x509_cert::Version;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::{Decode, Encode};

/// The fields of an X.509 certificate of any version. Names and keys are DER-encoded.
#[derive(Debug)]
pub struct CertificateFacts {
    /// The validity period, since the Unix epoch.
    pub validity: RangeInclusive<Duration>,
    /// The distinguished name of the owner.
    pub subject: Vec<u8>,
    /// The distinguished name of the authority that signed the certificate.
    pub issuer: Vec<u8>,
    /// The `SubjectPublicKeyInfo`.
    pub public_key: Vec<u8>,
    /// Whether the certificate has version 1, which has no extensions.
    pub is_version_1: bool,
}

impl CertificateFacts {
    /// Parses a certificate. Returns `None` if it is malformed.
    pub fn read(certificate: &[u8]) -> Option<CertificateFacts> {
        let certificate = CertificateInner::<Raw>::from_der(certificate).ok()?;
        let body = certificate.tbs_certificate();
        let period = body.validity();
        Some(CertificateFacts {
            validity: period.not_before.to_unix_duration()..=period.not_after.to_unix_duration(),
            subject: body.subject().to_der().ok()?,
            issuer: body.issuer().to_der().ok()?,
            public_key: body.subject_public_key_info().to_der().ok()?,
            is_version_1: body.version() == Version::V1,
        })
    }
}
