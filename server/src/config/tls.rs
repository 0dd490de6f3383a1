//! TLS settings. The `ssl.` settings apply to client connections, and the `ssl.quorum.` settings
//! apply to connections between servers.

use std::path::PathBuf;
use std::time::Duration;

use crate::config::setting::{HIDDEN, Setting};
use crate::error::ServerError;

/// The name of the trust store that only verifies the certificates of clients.
pub(crate) const SERVER_TRUST_STORE: &str = "ssl.server.trustStore";

/// Whether clients must present a certificate (`ssl.clientAuth`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// The server does not request a client certificate.
    None,
    /// A client certificate is optional, but the connection is closed if a client presents an
    /// untrusted one.
    Want,
    /// Every client must present a trusted certificate.
    Need,
}

/// The settings of a key store (`ssl.keyStore.*`) or a trust store (`ssl.trustStore.*`).
#[derive(Clone, Default, PartialEq, Eq)]
pub struct StoreFile {
    /// The path of the store (`location`). Unset by default.
    pub location: Option<PathBuf>,
    /// The format of the store (`type`), which is `JKS`, `PKCS12` or `PEM`. By default it is
    /// inferred from the file extension.
    pub kind: Option<String>,
    /// The password of the store (`password`). Defaults to an empty password.
    pub password: Option<String>,
    /// A file whose first line is the password (`passwordPath`). If set, it takes precedence over
    /// `password`.
    pub password_path: Option<PathBuf>,
}

impl std::fmt::Debug for StoreFile {
    /// Omits the password so that it cannot end up in a log.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "StoreFile({:?}, {:?})", self.location, self.kind)
    }
}

/// The TLS settings for one kind of connection.
///
/// The setting names below are for client connections. For connections between servers, replace the
/// `ssl.` prefix with `ssl.quorum.`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tls {
    /// The `host:port` of the TLS-only client port (`secureClientPortAddress` and
    /// `secureClientPort`). With `None`, the default, there is no such port.
    pub listen: Option<String>,
    /// Whether the plaintext client port also accepts TLS (`client.portUnification`). Defaults to
    /// `false`.
    pub port_unification: bool,
    /// The store that holds the server's private key and certificate chain (`ssl.keyStore.*`).
    pub key_store: StoreFile,
    /// The store that holds the trusted certificates and CAs (`ssl.trustStore.*`).
    pub trust_store: StoreFile,
    /// Whether clients must present a certificate (`ssl.clientAuth`). Defaults to `need`.
    pub client_auth: ClientAuth,
    /// Whether a client's certificate must match the address that it connects from
    /// (`ssl.clientHostnameVerification`). This requires `host_verification`. Defaults to `false`
    /// for clients and to `true` between servers.
    pub verify_client_address: bool,
    /// The enabled TLS versions, by their Java names (`ssl.enabledProtocols` or `ssl.protocol`). An
    /// empty list, the default, enables TLS 1.2 and TLS 1.3.
    pub protocols: Vec<String>,
    /// The enabled cipher suites, by their Java names (`ssl.ciphersuites`). An empty list, the
    /// default, enables all supported suites.
    pub cipher_suites: Vec<String>,
    /// The time limit for an incoming TLS handshake (`ssl.handshakeDetectionTimeoutMillis`, in
    /// milliseconds). Defaults to 10 seconds.
    pub handshake_timeout: Duration,
    /// The maximum number of concurrent TLS handshakes (`netty.server.outstandingHandshake.limit`).
    /// Further connections are closed. The default of 0 means unlimited.
    pub handshake_limit: usize,
    /// Whether the key store and the trust store are reloaded when they change
    /// (`client.certReload`, or `sslQuorumReloadCertFiles` between servers). Defaults to `false`.
    pub reload: bool,
    /// The certificate subject of a user that bypasses all ACL checks
    /// (`X509AuthenticationProvider.superUser`). Unset by default.
    pub super_user: Option<String>,
    /// Whether a server's certificate must match the host in its `server.N` line
    /// (`ssl.hostnameVerification`). Defaults to `true`.
    pub host_verification: bool,
    /// Whether to accept a certificate if a host name in the certificate resolves to the peer's
    /// address (`ssl.allowReverseDnsLookup`). Defaults to `false` for clients and to `true` between
    /// servers.
    pub(crate) resolves_names: bool,
    /// The store that replaces `trust_store` on the client ports (`ssl.server.trustStore.*`).
    pub(crate) server_trust_store: StoreFile,
    /// The prefix of the setting names, which is `ssl.` or `ssl.quorum.`.
    pub(crate) prefix: &'static str,
    /// `true` if `enabledProtocols` is set, in which case `protocol` is ignored.
    has_enabled_protocols: bool,
}

/// The TLS settings for connections between the servers of an ensemble.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerTls {
    /// Whether this server uses TLS to connect to its peers (`sslQuorum`). Defaults to `false`.
    pub enabled: bool,
    /// Whether the peer port accepts both TLS and plaintext connections (`portUnification`), which
    /// allows TLS to be enabled in a rolling restart. Defaults to `false`.
    pub port_unification: bool,
    /// The key store, the trust store and the other `ssl.quorum.*` settings.
    pub tls: Tls,
}

impl Default for PeerTls {
    fn default() -> PeerTls {
        let tls = Tls {
            verify_client_address: true,
            resolves_names: true,
            prefix: "ssl.quorum.",
            ..Tls::default()
        };
        PeerTls { enabled: false, port_unification: false, tls }
    }
}

impl PeerTls {
    /// Applies a setting for TLS between servers. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid, if it enables an unsupported
    /// feature, or if the setting has the `ssl.quorum.` prefix but does not exist.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        match setting.name() {
            "sslQuorum" => self.enabled = setting.strict_bool()?,
            "portUnification" => self.port_unification = setting.strict_bool()?,
            "sslQuorumReloadCertFiles" => self.tls.reload = setting.strict_bool()?,
            name => {
                let Some(part) = name.strip_prefix(self.tls.prefix) else { return Ok(false) };
                let key = &format!("ssl.{part}");
                let is_for_clients_only = key.starts_with(SERVER_TRUST_STORE);
                return match self.tls.set(&Setting { key, ..*setting }) {
                    Ok(true) if !is_for_clients_only => Ok(true),
                    Ok(_) => {
                        Err(Setting { value: HIDDEN, ..*setting }.invalid("unknown TLS setting"))
                    }
                    // The error must name the key as it was written.
                    Err(ServerError::Setting { reason, .. }) => Err(setting.invalid(&reason)),
                    Err(error) => Err(error),
                };
            }
        }
        Ok(true)
    }
}

impl Default for Tls {
    fn default() -> Tls {
        Tls {
            listen: None,
            port_unification: false,
            key_store: StoreFile::default(),
            trust_store: StoreFile::default(),
            client_auth: ClientAuth::Need,
            verify_client_address: false,
            protocols: Vec::new(),
            cipher_suites: Vec::new(),
            handshake_timeout: Duration::from_secs(10),
            handshake_limit: 0,
            reload: false,
            super_user: None,
            host_verification: true,
            resolves_names: false,
            server_trust_store: StoreFile::default(),
            prefix: "ssl.",
            has_enabled_protocols: false,
        }
    }
}

impl Tls {
    /// Returns `true` if any client port accepts TLS.
    pub fn is_on(&self) -> bool {
        self.listen.is_some() || self.port_unification
    }

    /// Returns `true` if a client's certificate must match the address that it connects from.
    pub fn checks_addresses(&self) -> bool {
        self.host_verification && self.verify_client_address
    }

    /// Returns the name and the settings of the trust store that verifies certificates. As in
    /// ZooKeeper, `ssl.server.trustStore` inherits neither a type nor a password.
    pub(crate) fn trust_store_in_use(&self) -> (String, &StoreFile) {
        match self.server_trust_store.location {
            Some(_) => (SERVER_TRUST_STORE.to_owned(), &self.server_trust_store),
            None => (format!("{}trustStore", self.prefix), &self.trust_store),
        }
    }

    /// Describes the store that a TLS port would need, if that store is not configured.
    pub(super) fn missing_store(&self) -> Option<&'static str> {
        let (_, trust_store) = self.trust_store_in_use();
        if self.key_store.location.is_none() {
            Some("ssl.keyStore.location is not set")
        } else if self.client_auth != ClientAuth::None && trust_store.location.is_none() {
            Some("ssl.trustStore.location is not set")
        } else {
            None
        }
    }

    /// Applies a TLS setting. Returns `false` if the setting is not recognized.
    ///
    /// # Errors
    ///
    /// Returns [`ServerError::Setting`] if the value is invalid or enables an unsupported feature.
    pub(crate) fn set(&mut self, setting: &Setting) -> Result<bool, ServerError> {
        let name = setting.name();
        if let Some(part) = name.strip_prefix("ssl.keyStore.") {
            return Ok(self.key_store.set(part, setting));
        }
        if let Some(part) = name.strip_prefix("ssl.trustStore.") {
            return Ok(self.trust_store.set(part, setting));
        }
        if let Some(part) = name.strip_prefix("ssl.server.trustStore.") {
            return Ok(self.server_trust_store.set(part, setting));
        }
        match name {
            "client.portUnification" => self.port_unification = setting.is_true(),
            "client.certReload" => self.reload = setting.is_true(),
            "ssl.clientAuth" => self.client_auth = client_auth(setting)?,
            "ssl.hostnameVerification" => self.host_verification = setting.protection()?,
            "ssl.clientHostnameVerification" => self.verify_client_address = setting.protection()?,
            "ssl.allowReverseDnsLookup" => self.resolves_names = setting.is_true(),
            "ssl.protocol" => {
                let protocols = protocols(setting)?;
                if !self.has_enabled_protocols {
                    self.protocols = protocols;
                }
            }
            "ssl.enabledProtocols" => {
                self.protocols = protocols(setting)?;
                self.has_enabled_protocols = true;
            }
            "ssl.ciphersuites" => self.cipher_suites = split_list(setting.value),
            "ssl.handshakeDetectionTimeoutMillis" => {
                self.handshake_timeout = Duration::from_millis(setting.number::<u64>()?.max(1));
            }
            "netty.server.outstandingHandshake.limit" => {
                self.handshake_limit = usize::try_from(setting.number::<i64>()?).unwrap_or(0);
            }
            "X509AuthenticationProvider.superUser" => {
                self.super_user = Some(setting.value.to_owned());
            }
            "ssl.authProvider" if setting.value != "x509" => {
                return Err(setting.invalid("only x509 is supported"));
            }
            "ssl.crl" | "ssl.ocsp" if !setting.is_clearly_off() => {
                let reason = "not supported; to accept revoked certificates, set it to false";
                return Err(setting.invalid(reason));
            }
            "ssl.context.supplier.class" => {
                return Err(setting.invalid("Java classes cannot be loaded"));
            }
            "ssl.authProvider"
            | "ssl.crl"
            | "ssl.ocsp"
            | "ssl.sslProvider"
            // This setting has no effect. ZooKeeper offers two connection factories, but Pinfold
            // has a single implementation with the features of both.
            | "serverCnxnFactory" => {}
            _ => return Ok(false),
        }
        Ok(true)
    }
}

impl StoreFile {
    fn set(&mut self, part: &str, setting: &Setting) -> bool {
        let value = setting.value;
        match part {
            "location" => self.location = Some(PathBuf::from(value)).filter(|_| !value.is_empty()),
            "type" => self.kind = Some(value.to_owned()).filter(|_| !value.is_empty()),
            "password" => self.password = Some(value.to_owned()),
            "passwordPath" => {
                self.password_path = Some(PathBuf::from(value)).filter(|_| !value.is_empty());
            }
            _ => return false,
        }
        true
    }
}

fn client_auth(setting: &Setting) -> Result<ClientAuth, ServerError> {
    match setting.value.to_ascii_lowercase().as_str() {
        "none" => Ok(ClientAuth::None),
        "want" => Ok(ClientAuth::Want),
        "need" | "" => Ok(ClientAuth::Need),
        _ => Err(setting.invalid("must be none, want or need")),
    }
}

fn split_list(text: &str) -> Vec<String> {
    let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
    words.map(str::to_owned).collect()
}

/// Parses a list of TLS versions. Versions before TLS 1.2 are insecure and are dropped with a
/// warning.
fn protocols(setting: &Setting) -> Result<Vec<String>, ServerError> {
    let (supported, unsupported): (Vec<String>, Vec<String>) = split_list(setting.value)
        .into_iter()
        .partition(|name| matches!(name.as_str(), "TLS" | "TLSv1.2" | "TLSv1.3"));
    if supported.is_empty() {
        return Err(setting.invalid("must include TLSv1.2 or TLSv1.3"));
    }
    if !unsupported.is_empty() {
        let place = setting.place;
        tracing::warn!(
            "{place}: {}: ignoring unsupported protocols {}",
            setting.key,
            unsupported.join(", ")
        );
    }
    Ok(supported)
}
