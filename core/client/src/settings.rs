//! Client options by name, as the bindings and `pinfold work` receive them.
//!
//! This module is shared by Pinfold's own crates, and is not part of the stable API.

mod named;
pub mod text;

use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::named::{DEFAULT_HOSTS, NamedOptions, WORK_HOSTS};
use crate::{Acl, ClientBuilder, Options, Sasl, Tls, Verify};

/// The largest value of an option that the protocol stores as a signed 32-bit integer.
const MAX_I32: u32 = i32::MAX.unsigned_abs();
/// The smallest `max_request_bytes`, which rejects a value that was given in a larger unit.
const MIN_REQUEST_BYTES: u32 = 1_024;

/// The options that an application has set. The names are those of the bindings' API table.
#[derive(Clone, Default, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs, reason = "the API table documents the fields")]
pub struct Settings {
    pub session_timeout_ms: Option<u32>,
    pub connect_timeout_ms: Option<u32>,
    pub auth: Option<Vec<(String, Bytes)>>,
    pub read_only: Option<bool>,
    pub in_flight_limit: Option<u32>,
    pub renew_session: Option<bool>,
    pub default_acl: Option<Vec<AclEntry>>,
    pub max_request_bytes: Option<u32>,
    pub unread_event_limit: Option<u32>,
    #[serde(flatten)]
    pub tls: TlsSettings,
    pub sasl_user: Option<String>,
    pub sasl_password: Option<String>,
}

/// An ACL entry in the form that the bindings use.
#[derive(Clone, Serialize, Deserialize)]
pub struct AclEntry {
    perms: i32,
    scheme: String,
    id: String,
}

/// The TLS options. Setting any of them enables TLS.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TlsSettings {
    tls_ca_file: Option<PathBuf>,
    tls_cert_file: Option<PathBuf>,
    tls_key_file: Option<PathBuf>,
    tls_store_password: Option<String>,
    tls_verify: Option<VerifyName>,
    tls_server_name: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum VerifyName {
    Full,
    Ca,
    None,
}

impl Settings {
    /// Overrides `options` with the settings that are set.
    ///
    /// # Errors
    /// Returns a message that names the setting if one is invalid.
    pub fn apply(self, mut options: Options) -> Result<ClientBuilder, String> {
        if let Some(ms) = in_range("session_timeout_ms", self.session_timeout_ms, 1, MAX_I32)? {
            options.session_timeout = Duration::from_millis(ms.into());
        }
        if let Some(ms) = self.connect_timeout_ms {
            options.connect_timeout = Duration::from_millis(ms.into());
        }
        if let Some(limit) = in_range("in_flight_limit", self.in_flight_limit, 1, u32::MAX)? {
            options.in_flight_limit = limit as usize;
        }
        let max_request = self.max_request_bytes;
        if let Some(max) = in_range("max_request_bytes", max_request, MIN_REQUEST_BYTES, MAX_I32)? {
            options.max_request = max as usize;
        }
        if let Some(limit) = self.unread_event_limit {
            options.unread_event_limit = limit as usize;
        }
        options.auth = self.auth.unwrap_or(options.auth);
        options.read_only = self.read_only.unwrap_or(options.read_only);
        options.renew_session = self.renew_session.unwrap_or(options.renew_session);
        options.tls = self.tls.into_tls().or(options.tls);
        options.sasl = match (self.sasl_user, self.sasl_password) {
            (None, None) => options.sasl,
            (Some(user), Some(password)) => Some(Sasl::digest_md5(user, password)),
            (Some(_), None) => return Err("sasl_user requires sasl_password".to_owned()),
            (None, Some(_)) => return Err("sasl_password requires sasl_user".to_owned()),
        };
        let builder = ClientBuilder::from(options);
        let Some(acl) = self.default_acl else { return Ok(builder) };
        let entries = acl.into_iter().map(|entry| Acl::new(entry.perms, entry.scheme, entry.id));
        Ok(builder.with_default_acl(entries.collect()))
    }
}

impl TlsSettings {
    fn into_tls(self) -> Option<Tls> {
        (self != TlsSettings::default()).then_some(Tls {
            ca_file: self.tls_ca_file,
            cert_file: self.tls_cert_file,
            key_file: self.tls_key_file,
            store_password: self.tls_store_password,
            verify: match self.tls_verify {
                None | Some(VerifyName::Full) => Verify::Full,
                Some(VerifyName::Ca) => Verify::Ca,
                Some(VerifyName::None) => Verify::None,
            },
            server_name: self.tls_server_name,
        })
    }
}

fn in_range(name: &str, value: Option<u32>, min: u32, max: u32) -> Result<Option<u32>, String> {
    match value {
        Some(value) if !(min..=max).contains(&value) => {
            Err(format!("{name} is {value}, but must be between {min} and {max}"))
        }
        value => Ok(value),
    }
}
