//! Creates TLS connections with the certificates that are in the client's files at the time.

mod configuration;
mod files;
mod system_roots;
mod tls_connection;
mod verifier;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use configuration::Configuration;
use files::Files;
use pinfold_system::internal::lock;
use rustls::ClientConnection;
use rustls::pki_types::ServerName;
pub(crate) use tls_connection::TlsConnection;

use crate::hosts::address::host_and_zone;
use crate::{Error, ErrorKind, Tls, Verify};

/// How long a connection attempt waits for the files before it uses their previous contents.
const RELOAD_TIMEOUT: Duration = Duration::from_millis(500);
/// The minimum time between two reads of the system's trust store, which is large.
const SYSTEM_ROOTS_LIFETIME: Duration = Duration::from_secs(5);

/// Creates the TLS state for each new connection.
#[derive(Clone)]
pub(crate) struct Connector(Arc<ConnectorState>);

struct ConnectorState {
    tls: Tls,
    server_name: Option<ServerName<'static>>,
    current: Mutex<Configuration>,
    /// This is `None` while a reload is in progress.
    latest: Mutex<Option<Latest>>,
}

/// The latest contents of the files, which may be unusable.
struct Latest {
    files: Files,
    built: Result<Configuration, Error>,
    built_at: Instant,
    /// The problem with the files that was last logged.
    problem: Option<String>,
}

impl Connector {
    /// Loads the certificates and keys that `tls` refers to.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a file cannot be used. The message names the option, the file
    /// and the cause.
    pub(crate) fn load(tls: &Tls) -> Result<Connector, Error> {
        let files = Files::read(tls)?;
        let current = Configuration::build(tls, &files)?;
        let parse = |name: &String| {
            ServerName::try_from(name.clone()).map_err(|error| {
                let message = format!("invalid tls_server_name {name:?}: {error}");
                Error::new(ErrorKind::InvalidArgument, message)
            })
        };
        let server_name = tls.server_name.as_ref().map(parse).transpose()?;
        let built = Ok(current.clone());
        let built_at = Instant::now();
        let latest = Mutex::new(Some(Latest { files, built, built_at, problem: None }));
        let tls = tls.clone();
        let current = Mutex::new(current);
        Ok(Connector(Arc::new(ConnectorState { tls, server_name, current, latest })))
    }

    /// Reads the files again. The previous certificates stay in use if the files are unusable, or
    /// while only the previous client certificate is valid.
    pub(crate) async fn reload(&self) {
        let inner = self.0.clone();
        let reload = tokio::task::spawn_blocking(move || inner.reload());
        // A reload that takes longer serves the next attempt.
        let _ = tokio::time::timeout(RELOAD_TIMEOUT, reload).await;
    }

    /// Creates the TLS state for a connection to `address`, which has the form `host:port`.
    pub(crate) fn connect(&self, address: &str) -> std::io::Result<TlsConnection> {
        let name = match &self.0.server_name {
            Some(name) => name.clone(),
            None => {
                let (host, _) = host_and_zone(address);
                ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?
            }
        };
        let config = lock(&self.0.current).rustls.clone();
        let connection = ClientConnection::new(config, name);
        Ok(TlsConnection(Box::new(connection.map_err(std::io::Error::other)?)))
    }
}

impl ConnectorState {
    fn reload(&self) {
        let Some(mut latest) = lock(&self.latest).take() else { return };
        let before = latest.files.clone();
        let read = latest.files.read_again();
        let uses_system_roots = self.tls.ca_file.is_none() && self.tls.verify != Verify::None;
        if latest.files != before
            || (uses_system_roots && latest.built_at.elapsed() >= SYSTEM_ROOTS_LIFETIME)
        {
            latest.built = Configuration::build(&self.tls, &latest.files);
            latest.built_at = Instant::now();
        }
        let problem = read.and(self.adopt(&latest)).err().map(|error| error.message().to_owned());
        if let Some(error) = problem.as_ref().filter(|_| problem != latest.problem) {
            tracing::warn!(error, "cannot reload a TLS file; using its previous contents");
        }
        *lock(&self.latest) = Some(Latest { problem, ..latest });
    }

    /// Uses the latest configuration for new connections, or returns the reason not to.
    fn adopt(&self, latest: &Latest) -> Result<(), Error> {
        let built = latest.built.clone()?;
        let mut current = lock(&self.current);
        if let Some(cert) = &latest.files.cert
            && !built.is_valid()
            && current.is_valid()
        {
            return Err(cert.error("the certificate is expired or not yet valid"));
        }
        *current = built;
        Ok(())
    }
}
