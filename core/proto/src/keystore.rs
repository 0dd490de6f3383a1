//! Reads certificates and private keys in the formats that ZooKeeper accepts: PEM, PKCS#12 and JKS.
//!
//! This module lives in the protocol crate because the client and the server accept the same files.
//! It parses in-memory bytes and returns certificates and keys as DER, so it does not depend on a
//! TLS library.

pub(crate) mod certificate;
mod elliptic;
#[cfg(feature = "key-stores")]
mod jks;
mod pem;
#[cfg(feature = "key-stores")]
mod pkcs12;

use std::path::Path;

use x509_cert::Version;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::Decode;
use x509_cert::ext::pkix::BasicConstraints;

/// The format of a key store or trust store, as selected by ZooKeeper's `type` settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StoreKind {
    /// A JKS or PKCS#12 store. Both formats share one variant because current Java tools write
    /// PKCS#12 even if the file name ends in `.jks`.
    Java,
    /// A PEM text file that contains certificates and keys.
    Pem,
}

impl StoreKind {
    /// Parses a ZooKeeper store type: `JKS`, `PKCS12` or `PEM`. Case is ignored.
    ///
    /// # Errors
    /// Returns an error for `BCFKS`, which is not supported, and for unknown types.
    pub fn from_name(name: &str) -> Result<StoreKind, StoreError> {
        match name.to_ascii_uppercase().as_str() {
            "JKS" | "PKCS12" => Ok(StoreKind::Java),
            "PEM" => Ok(StoreKind::Pem),
            "BCFKS" => fail("BCFKS stores are not supported; convert to PKCS12 with keytool"),
            _ => fail(format!("unknown store type {name:?}: expected JKS, PKCS12 or PEM")),
        }
    }

    /// Detects the format from the contents of the file.
    pub fn of(bytes: &[u8]) -> StoreKind {
        let is_java =
            bytes.first() == Some(&0x30) || [JKS, JCEKS].iter().any(|m| bytes.starts_with(m));
        if is_java { StoreKind::Java } else { StoreKind::Pem }
    }

    /// Infers the format from the file extension. Java stores use `.jks`, `.p12` or `.pfx`, and PEM
    /// files use `.pem`, `.crt` or `.key`.
    ///
    /// # Errors
    /// Returns an error if the extension is missing or not recognized.
    pub fn from_path(path: &Path) -> Result<StoreKind, StoreError> {
        match path.extension().and_then(|extension| extension.to_str()) {
            Some("jks" | "p12" | "pfx") => Ok(StoreKind::Java),
            Some("pem" | "crt" | "key") => Ok(StoreKind::Pem),
            Some("bcfks") => StoreKind::from_name("BCFKS"),
            _ => fail("unknown store type: set the type, or use a .jks, .p12 or .pem extension"),
        }
    }
}

/// Error returned when a key store or trust store cannot be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct StoreError(String);

const NO_KEY: &str = "the store has no private key";

impl StoreError {
    /// Returns `true` if [`identity`] has failed because the store has only certificates.
    pub fn is_missing_key(&self) -> bool {
        self.0 == NO_KEY
    }
}

fn fail<T>(reason: impl Into<String>) -> Result<T, StoreError> {
    Err(StoreError(reason.into()))
}

/// A private key and its certificate chain.
#[derive(Clone, PartialEq, Eq)]
pub struct Identity {
    /// The DER-encoded certificate chain. The certificate for the private key comes first, followed
    /// by the issuers' certificates.
    pub chain: Vec<Vec<u8>>,
    /// The DER-encoded private key, in PKCS#8, PKCS#1 or SEC1 format.
    pub key: Vec<u8>,
}

impl Identity {
    fn with_public_key(self) -> Identity {
        let Identity { chain, key } = self;
        let key = match chain.first() {
            Some(leaf) => elliptic::add_public_key(key, leaf),
            None => key,
        };
        Identity { chain, key }
    }
}

impl std::fmt::Debug for Identity {
    /// Omits the private key so that it never ends up in a log.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Identity({} certificates)", self.chain.len())
    }
}

/// The identities and trusted certificates found in a store.
#[derive(Default)]
struct Contents {
    identities: Vec<Identity>,
    trusted: Vec<Vec<u8>>,
}

/// The magic numbers that start JKS and JCEKS files.
const JKS: [u8; 4] = [0xfe, 0xed, 0xfe, 0xed];
const JCEKS: [u8; 4] = [0xce, 0xce, 0xce, 0xce];

fn read_store(kind: StoreKind, bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    match kind {
        StoreKind::Pem => pem::read(bytes, password),
        StoreKind::Java if bytes.starts_with(&JCEKS) => {
            fail("JCEKS stores are not supported; convert to PKCS12 with keytool")
        }
        StoreKind::Java => read_java_store(bytes, password),
    }
}

#[cfg(feature = "key-stores")]
fn read_java_store(bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    if bytes.starts_with(&JKS) { jks::read(bytes, password) } else { pkcs12::read(bytes, password) }
}

#[cfg(not(feature = "key-stores"))]
fn read_java_store(_: &[u8], _: &str) -> Result<Contents, StoreError> {
    fail(
        "this build cannot read PKCS12 or JKS stores; enable the `key-stores` feature, or \
         convert the PKCS12 store to PEM with `openssl pkcs12`",
    )
}

/// Reads the first private key in a store, along with its certificate chain.
///
/// # Errors
/// Returns an error if the store is corrupt, the password is wrong, or the key or its certificate
/// is missing.
pub fn identity(kind: StoreKind, bytes: &[u8], password: &str) -> Result<Identity, StoreError> {
    match read_store(kind, bytes, password)?.identities.into_iter().next() {
        Some(identity) if identity.chain.is_empty() => {
            fail("the store has a private key but no certificate")
        }
        Some(identity) => Ok(identity.with_public_key()),
        None => fail(NO_KEY),
    }
}

/// Builds an identity from separate PEM inputs for the certificates and the private key.
///
/// # Errors
/// Fails under the same conditions as [`identity`].
pub fn identity_of_parts(
    certificates: &[u8],
    key: &[u8],
    password: &str,
) -> Result<Identity, StoreError> {
    let chain = pem::certificates(certificates)?;
    match pem::key(key, password)? {
        _ if chain.is_empty() => fail("the certificate file has no certificate"),
        Some(key) => Ok(Identity { chain, key }.with_public_key()),
        None => fail("the key file has no private key"),
    }
}

/// Reads the trusted certificates from a store. All certificates in a PEM file are trusted. In a
/// Java store, only the entries marked as trusted are returned.
///
/// # Errors
/// Returns an error if the store is corrupt, the password is wrong, or there are no trusted
/// certificates.
pub fn trusted(kind: StoreKind, bytes: &[u8], password: &str) -> Result<Vec<Vec<u8>>, StoreError> {
    let trusted = match kind {
        StoreKind::Pem => pem::certificates(bytes)?,
        StoreKind::Java => read_store(kind, bytes, password)?.trusted,
    };
    if trusted.is_empty() {
        return fail("the store has no trusted certificate");
    }
    Ok(trusted)
}

/// Returns `true` if a trusted certificate is allowed to sign other certificates.
///
/// As in Java, CA certificates and X.509 version 1 certificates are allowed to sign. Version 1
/// certificates qualify because that version has no CA flag. Without this check, the owner of any
/// trusted certificate could issue certificates for other identities.
pub fn is_authority(certificate: &[u8]) -> bool {
    let Ok(certificate) = CertificateInner::<Raw>::from_der(certificate) else { return false };
    let body = certificate.tbs_certificate();
    let constraints = || body.get_extension::<BasicConstraints>().ok().flatten();
    body.version() == Version::V1 || constraints().is_some_and(|(_, constraints)| constraints.ca)
}
