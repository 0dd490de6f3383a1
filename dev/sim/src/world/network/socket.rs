//! The socket and listener types through which servers and clients use the simulated network.

use std::fmt;
use std::future::poll_fn;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};

use pinfold_client::simulation as client;
use pinfold_server::environment as server;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::SimDisk;
use crate::world::network::{HostId, Network, WINDOW};

/// One endpoint of a simulated connection.
pub(crate) struct Socket {
    pub(super) network: Network,
    pub(super) id: u64,
    pub(super) side: usize,
    /// The disk of the server that writes to this socket. A blocking sync takes no virtual time, so
    /// the writes that follow it in the same step are delayed instead.
    pub(crate) disk: Option<SimDisk>,
}

impl fmt::Debug for Socket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Socket {} of connection {}", self.side, self.id)
    }
}

impl Socket {
    fn close_writing(&self) {
        let mut inner = self.network.inner();
        let due_ms = inner.now_ms + inner.delay();
        if let Some(connection) = inner.connections.get_mut(&self.id) {
            let pipe = &mut connection.pipes[self.side];
            pipe.is_closing = true;
            pipe.last_due_ms = pipe.last_due_ms.max(due_ms);
        }
    }

    /// Registers `waker` to be woken when the socket is ready. Call this after an operation would
    /// block.
    fn register_waker(&self, for_writing: bool, waker: &Waker) {
        let mut inner = self.network.inner();
        let Some(connection) = inner.connections.get_mut(&self.id) else { return };
        connection.pipes[1 - self.side].reader = Some(waker.clone());
        if for_writing {
            connection.pipes[self.side].writer = Some(waker.clone());
        }
    }

    /// Returns the readiness of the socket:
    ///
    /// - `Some(true)` if the socket is readable.
    /// - `Some(false)` if `for_writing` is set and the socket is writable but not readable.
    /// - `None` if the socket is not ready.
    fn readiness(&self, for_writing: bool) -> Option<bool> {
        let inner = self.network.inner();
        let Some(connection) = inner.connections.get(&self.id) else { return Some(true) };
        let pipe = &connection.pipes[1 - self.side];
        if connection.is_reset || !pipe.arrived.is_empty() || pipe.is_closed {
            return Some(true);
        }
        let has_room = connection.pipes[self.side].unread < WINDOW;
        (for_writing && has_room).then_some(false)
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.close_writing();
        let mut inner = self.network.inner();
        if self.side == 0 {
            inner.recorder.on_closed(self.id);
        }
        let Some(connection) = inner.connections.get_mut(&self.id) else { return };
        connection.sockets -= 1;
        let other = &mut connection.pipes[1 - self.side];
        // Nothing will read from this socket again. Reset the count of unread bytes, so that the
        // peer's blocked writes can continue.
        if connection.half_open.is_none() {
            other.unread = 0;
        }
        other.writer.take().into_iter().for_each(Waker::wake);
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.network.inner().read(self.id, self.side, buffer.remaining());
        match read {
            Ok(chunk) => {
                buffer.put_slice(&chunk);
                Poll::Ready(Ok(()))
            }
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                self.register_waker(false, context.waker());
                Poll::Pending
            }
            Err(error) => Poll::Ready(Err(error)),
        }
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let late_ms = self.disk.as_ref().map_or(0, SimDisk::sync_delay_ms);
        let mut inner = self.network.inner();
        match inner.write(self.id, self.side, bytes, late_ms) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                if let Some(connection) = inner.connections.get_mut(&self.id) {
                    connection.pipes[self.side].writer = Some(context.waker().clone());
                }
                Poll::Pending
            }
            other => Poll::Ready(other),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.close_writing();
        Poll::Ready(Ok(()))
    }
}

impl client::Socket for Socket {
    fn ready(
        &self,
        for_writing: bool,
    ) -> Pin<Box<dyn Future<Output = io::Result<bool>> + Send + '_>> {
        Box::pin(poll_fn(move |context| match self.readiness(for_writing) {
            Some(is_readable) => Poll::Ready(Ok(is_readable)),
            None => {
                self.register_waker(for_writing, context.waker());
                Poll::Pending
            }
        }))
    }

    fn try_read(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let chunk = self.network.inner().read(self.id, self.side, buffer.len())?;
        buffer[..chunk.len()].copy_from_slice(&chunk);
        Ok(chunk.len())
    }

    fn try_write(&self, bytes: &[u8]) -> io::Result<usize> {
        self.network.inner().write(self.id, self.side, bytes, 0)
    }
}

/// A simulated listening socket.
#[derive(Debug)]
pub(crate) struct Listener {
    pub(super) network: Network,
    pub(super) at: (HostId, u16),
    /// The [`Socket::disk`] of the accepted sockets.
    pub(crate) disk: Option<SimDisk>,
}

impl server::VirtualListener for Listener {
    fn accept(&self) -> server::Incoming<'_> {
        Box::pin(poll_fn(|context| {
            let mut inner = self.network.inner();
            let Some(waiting) = inner.listeners.get_mut(&self.at) else { return Poll::Pending };
            match waiting.queue.pop_front() {
                Some((id, from)) => {
                    let disk = self.disk.clone();
                    let socket = Socket { network: self.network.clone(), id, side: 1, disk };
                    let stream: Box<dyn server::Stream> = Box::new(socket);
                    let [high, low] = from.to_be_bytes();
                    let address = IpAddr::V4(Ipv4Addr::new(10, 0, high, low));
                    Poll::Ready(Ok((stream, SocketAddr::new(address, 40_000))))
                }
                None => {
                    waiting.waker = Some(context.waker().clone());
                    Poll::Pending
                }
            }
        }))
    }
}

/// A simulated machine's handle to the network.
#[derive(Clone, Debug)]
pub(crate) struct Host {
    pub(crate) network: Network,
    pub(crate) id: HostId,
}

impl Host {
    pub(crate) async fn connect(&self, address: &str) -> io::Result<Socket> {
        self.network.connect(self.id, address).await
    }

    pub(crate) fn bind(&self, address: &str) -> io::Result<Listener> {
        self.network.listen(self.id, address)
    }
}
