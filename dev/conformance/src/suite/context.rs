//! Gives a check access to the server and to a root znode of its own.

use std::time::{Duration, Instant};

use bytes::BytesMut;
use pinfold_proto::records::ConnectRequest;
use pinfold_testkit::wire::{self, Connection, ConnectionError, Session, handshake};

use super::check::{CheckError, Outcome, mismatch};
use super::client::Client;
use super::transcript::Transcript;

/// A check fails if the server sends nothing for this long. The value allows for slow machines.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Enables the checks that depend on the server's configuration.
#[derive(Clone)]
pub(crate) struct Options {
    /// The digest credentials of the server's superuser, such as `super:admin`.
    pub(crate) superuser: Option<String>,
    /// Whether the server enforces hard quotas (`enforceQuota=true`).
    pub(crate) enforces_quotas: bool,
    /// Whether to wait for the server to collect container and TTL znodes, which can take minutes.
    pub(crate) waits_for_collection: bool,
}

/// The environment of one check.
pub(super) struct Context {
    address: String,
    pub(super) options: Options,
    root: String,
    pub(super) transcript: Transcript,
}

impl Context {
    pub(super) fn new(address: &str, options: &Options, root: String) -> Context {
        let (address, options) = (address.to_owned(), options.clone());
        Context { address, options, root, transcript: Transcript::default() }
    }

    /// Returns the path of the check's root znode, which exists when the check starts.
    pub(super) fn root(&self) -> &str {
        &self.root
    }

    /// Appends `rest` to the path of the check's root znode.
    pub(super) fn path(&self, rest: &str) -> String {
        format!("{}{rest}", self.root)
    }

    /// Opens a new session with a timeout of 10 seconds.
    pub(super) fn connect(&self) -> Result<Client, CheckError> {
        self.open(&handshake(10_000))
    }

    /// Sends the handshake `request`. Returns a client even if the reply rejects the session.
    pub(super) fn open(&self, request: &ConnectRequest) -> Result<Client, CheckError> {
        Ok(Client::new(self.session(request)?, self.transcript.clone()))
    }

    /// Like [`Context::open`], but lets the caller inspect the connection error.
    pub(super) fn session(&self, request: &ConnectRequest) -> Result<Session, ConnectionError> {
        let mut body = BytesMut::new();
        request.encode(&mut body);
        self.transcript.sent("handshake", &body);
        Session::open(&self.address, request, REPLY_TIMEOUT)
    }

    /// Resumes the session of `client` on a new connection.
    pub(super) fn take_over(&self, client: &Client) -> Result<Client, CheckError> {
        self.open(&client.session.takeover())
    }

    /// Opens a connection without sending a handshake.
    pub(super) fn connection(&self) -> Result<Connection, CheckError> {
        Ok(Connection::open(&self.address, REPLY_TIMEOUT)?)
    }

    /// Returns the reply to a four-letter word, or skips the check if the word is not whitelisted.
    pub(super) fn ask(&self, word: &str) -> Result<String, CheckError> {
        self.transcript.sent("bytes", word.as_bytes());
        let text = wire::ask(&self.address, word, REPLY_TIMEOUT)
            .map_err(|error| wire::ConnectionError::Broken(error.to_string()))?;
        self.transcript.received("bytes", text.as_bytes());
        if text.contains("is not in the whitelist") {
            return Err(CheckError::NotEnabled(format!("the four-letter word {word}")));
        }
        Ok(text)
    }
}

/// Polls `condition` until it returns `true`, for effects that the server applies asynchronously.
pub(super) fn wait_until(
    what: &str,
    timeout: Duration,
    mut condition: impl FnMut() -> Result<bool, CheckError>,
) -> Outcome {
    let deadline = Instant::now() + timeout;
    while !condition()? {
        if Instant::now() > deadline {
            return Err(mismatch(what, &format!("true within {timeout:?}"), "still false"));
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    Ok(())
}
