//! SASL authentication, which runs on every new connection before any request is sent.

#[cfg(feature = "sasl")]
mod exchange;
#[cfg(not(feature = "sasl"))]
#[path = "sasl/disabled.rs"]
mod exchange;

pub(crate) use exchange::authenticate;
use pinfold_proto::records::{SASL_SERVER, SASL_SERVICE};

/// A SASL mechanism and its credentials.
#[derive(Clone, PartialEq, Eq)]
pub enum Sasl {
    /// DIGEST-MD5 authentication, using a user name and password from the server's JAAS file.
    ///
    /// The mechanism is outdated and weak, so it should be combined with TLS. The password itself
    /// is never sent to the server.
    DigestMd5 {
        /// The user name.
        user: String,
        /// The user's password.
        password: String,
        /// The SASL service name. Servers use `zookeeper` by default.
        service: String,
        /// The SASL server name. Servers use `zk-sasl-md5` by default.
        server: String,
    },
}

impl Sasl {
    /// Creates DIGEST-MD5 credentials with ZooKeeper's default service name and server name.
    pub fn digest_md5(user: impl Into<String>, password: impl Into<String>) -> Sasl {
        Sasl::DigestMd5 {
            user: user.into(),
            password: password.into(),
            service: SASL_SERVICE.to_owned(),
            server: SASL_SERVER.to_owned(),
        }
    }
}

impl std::fmt::Debug for Sasl {
    /// Omits the password, so that it cannot end up in a log.
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Sasl::DigestMd5 { user, .. } = self;
        write!(formatter, "DigestMd5({user:?})")
    }
}

/// The reason why a SASL exchange failed.
pub(crate) enum SaslError {
    /// The server rejected the client or failed to prove its own identity. Retrying will not help.
    Rejected(String),
    /// The connection failed during the exchange.
    Io(std::io::Error),
}

impl From<std::io::Error> for SaslError {
    fn from(error: std::io::Error) -> SaslError {
        SaslError::Io(error)
    }
}
