//! Connects a client to the server that it runs in, with the identities of an HTTP caller.
//!
//! The connection is a socket pair that the server treats like any other client connection, so
//! ACLs, quotas, connection limits and the audit log all apply.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;

use pinfold_client::simulation::{self, Connecting, World};
use pinfold_client::{Client, ClientBuilder, Error, Options};
use pinfold_proto::{Acl, Id};
use tokio::io::Interest;
use tokio::net::UnixStream;

use crate::connection::Connection;
use crate::environment::Socket;
use crate::shared::Shared;

/// Starts the task that serves an admitted client connection. The listener provides this function,
/// because it is in a higher layer than the console.
pub(in crate::admin) type ServeLocal = fn(Arc<Shared>, Arc<Connection>, Socket);

/// Opens connections to this server on behalf of one caller.
#[derive(Clone, Debug)]
pub(super) struct LocalConnector {
    pub(super) shared: Arc<Shared>,
    pub(super) serve: ServeLocal,
    pub(super) address: IpAddr,
    pub(super) ids: Vec<Id>,
}

impl LocalConnector {
    /// Opens a session whose recipes create their znodes with `acl`.
    pub(super) async fn open_session(&self, acl: Vec<Acl>) -> Result<Client, Error> {
        let mut options = Options::new("localhost");
        options.max_request = self.shared.config.limits.frame_bytes;
        options.world = Some(Arc::new(self.clone()));
        ClientBuilder::from(options).with_default_acl(acl).connect().await
    }

    fn open_socket(&self) -> io::Result<LocalSocket> {
        let shared = &self.shared;
        let (client_end, server_end) = UnixStream::pair()?;
        let peer = SocketAddr::new(self.address, 0);
        let wall_ms = shared.environment.wall_ms();
        let admitted =
            shared.connections.admit(peer, self.ids.clone(), &shared.config.limits, wall_ms);
        let connection = admitted
            .ok_or_else(|| io::Error::other("maxCnxns or maxClientCnxns has been reached"))?;
        (self.serve)(shared.clone(), connection, Socket::Boxed(Box::new(server_end)));
        Ok(LocalSocket(client_end))
    }
}

impl World for LocalConnector {
    fn connect<'a>(&'a self, _address: &'a str) -> Connecting<'a> {
        Box::pin(async { Ok(Box::new(self.open_socket()?) as Box<dyn simulation::Socket>) })
    }

    fn random(&self) -> u32 {
        // Without a random source, the server cannot open the session either.
        self.shared.environment.random().unwrap_or_default() as u32
    }

    fn wall_ms(&self) -> i64 {
        self.shared.environment.wall_ms()
    }
}

/// The client's end of the socket pair.
#[derive(Debug)]
struct LocalSocket(UnixStream);

impl simulation::Socket for LocalSocket {
    fn ready(
        &self,
        for_writing: bool,
    ) -> Pin<Box<dyn Future<Output = io::Result<bool>> + Send + '_>> {
        let interest =
            if for_writing { Interest::READABLE | Interest::WRITABLE } else { Interest::READABLE };
        Box::pin(async move { Ok(self.0.ready(interest).await?.is_readable()) })
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(buffer)
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }
}
