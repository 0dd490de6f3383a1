//! A reader for PEM files, which contain Base64 data between labeled `BEGIN` and `END` lines.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use x509_cert::der::{self, Reader, SliceReader, asn1::AnyRef};

use super::{Contents, Identity, StoreError, fail};
use crate::text::decode_text;

const BEGIN: &str = "-----BEGIN ";
const DASHES: &str = "-----";
/// The remedy for a key whose encryption is not supported.
const CONVERT_KEY: &str = "convert it with `openssl pkcs8 -topk8 -v2 aes256 -in KEY -out NEW_KEY`";

/// Reads a private key and its certificate chain from one PEM file. The key may come before or
/// after the certificates.
pub(super) fn read(bytes: &[u8], password: &str) -> Result<Contents, StoreError> {
    let key = key(bytes, password)?;
    let chain = certificates(bytes)?;
    let identities = key.map(|key| Identity { chain, key }).into_iter().collect();
    Ok(Contents { identities, trusted: Vec::new() })
}

pub(super) fn certificates(bytes: &[u8]) -> Result<Vec<Vec<u8>>, StoreError> {
    let mut found = Vec::new();
    for section in sections(&text(bytes))? {
        match section.label {
            "CERTIFICATE" | "X509 CERTIFICATE" => found.push(section.decode()?),
            "TRUSTED CERTIFICATE" => found.push(remove_trust_settings(&section.decode()?)?),
            _ => {}
        }
    }
    Ok(found)
}

/// Returns the certificate without the trust settings that OpenSSL appends to it.
fn remove_trust_settings(bytes: &[u8]) -> Result<Vec<u8>, StoreError> {
    /// The tag of the uses for which OpenSSL rejects the certificate.
    const REJECTED_USES: u8 = 0xa0;
    let split = || -> der::Result<_> {
        let mut reader = SliceReader::new(bytes)?;
        let certificate = reader.tlv_bytes()?;
        let mut has_rejections = false;
        if !reader.is_finished() {
            let mut settings = SliceReader::new(reader.decode::<AnyRef<'_>>()?.value())?;
            while !settings.is_finished() {
                has_rejections |= settings.tlv_bytes()?.first() == Some(&REJECTED_USES);
            }
        }
        Ok((certificate, has_rejections))
    };
    match split() {
        Ok((certificate, false)) => Ok(certificate.to_vec()),
        Ok((_, true)) => fail(
            "a TRUSTED CERTIFICATE is marked as rejected for some uses; remove it, or convert it \
             with `openssl x509 -in FILE -out NEW_FILE` to trust it for all uses",
        ),
        Err(error) => fail(format!("the TRUSTED CERTIFICATE section is malformed: {error}")),
    }
}

/// Returns the first private key in the file, decrypting it if necessary.
pub(super) fn key(bytes: &[u8], password: &str) -> Result<Option<Vec<u8>>, StoreError> {
    for section in sections(&text(bytes))? {
        match section.label {
            "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                return section.decode().map(Some);
            }
            "ENCRYPTED PRIVATE KEY" => return decrypt_key(&section.decode()?, password).map(Some),
            _ => {}
        }
    }
    Ok(None)
}

#[cfg(not(feature = "key-stores"))]
fn decrypt_key(_: &[u8], _: &str) -> Result<Vec<u8>, StoreError> {
    fail(
        "this build cannot read encrypted keys; enable the `key-stores` feature, or decrypt the \
         key with `openssl pkey`",
    )
}

#[cfg(feature = "key-stores")]
fn decrypt_key(der: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    if password.is_empty() {
        return fail("the key is encrypted, but no password was given");
    }
    let Ok(encrypted) = pkcs8::EncryptedPrivateKeyInfoRef::try_from(der) else {
        return fail(format!("the key's encryption is not supported; {CONVERT_KEY}"));
    };
    match encrypted.decrypt(password) {
        Ok(key) => Ok(key.as_bytes().to_vec()),
        Err(error) if encrypted.encryption_algorithm.pbes2().is_none() => {
            fail(format!("PBES1 key encryption is not supported ({error}); {CONVERT_KEY}"))
        }
        Err(error) => fail(format!("cannot decrypt the key; check the password ({error})")),
    }
}

struct Section<'a> {
    label: &'a str,
    body: &'a str,
}

impl Section<'_> {
    fn decode(&self) -> Result<Vec<u8>, StoreError> {
        if self.body.contains("Proc-Type:") {
            return fail(format!("legacy key encryption is not supported; {CONVERT_KEY}"));
        }
        let text: String = self.body.split_ascii_whitespace().collect();
        match STANDARD.decode(text) {
            Ok(bytes) => Ok(bytes),
            Err(error) => fail(format!("the {} section is not valid Base64: {error}", self.label)),
        }
    }
}

/// Decodes a file. The comments between its sections can have any encoding.
fn text(bytes: &[u8]) -> String {
    decode_text(bytes).unwrap_or_else(|| String::from_utf8_lossy(bytes).into_owned())
}

fn sections(mut rest: &str) -> Result<Vec<Section<'_>>, StoreError> {
    let mut found = Vec::new();
    while let Some(begin) = rest.find(BEGIN) {
        rest = &rest[begin + BEGIN.len()..];
        let Some((label, remainder)) = rest.split_once(DASHES) else {
            return fail("a BEGIN line is missing its closing dashes");
        };
        let Some(end) = remainder.find(&format!("-----END {label}-----")) else {
            return fail(format!("BEGIN {label} has no matching END line"));
        };
        found.push(Section { label, body: &remainder[..end] });
        rest = &remainder[end + DASHES.len()..];
    }
    if found.is_empty() {
        return fail(
            "not a PEM file: no BEGIN line found; convert a DER file with `openssl x509 -inform \
             DER -in FILE` or `openssl pkey -inform DER -in FILE`",
        );
    }
    Ok(found)
}
