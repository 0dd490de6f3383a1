//! The supervisor's end of the socket to a child.
//!
//! A child writes once for each job, so that a crash loses no result. Every write wakes the
//! runtime while the socket is registered for reading, even if nothing awaits it. The registration
//! can therefore be suspended, and one read then serves many jobs.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream as StdUnixStream;
use std::time::Duration;

use bytes::{Buf, BytesMut};
use rustix::io::ioctl_fionread;
use rustix::net::{Shutdown, shutdown};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::time::{Instant, sleep_until};

/// The time for which reads are deferred. Tokio rounds it up to the next millisecond.
const READ_DELAY: Duration = Duration::from_micros(100);
/// The least room for one read. It holds the answers to a full queue of jobs with short results.
const READ_BYTES: usize = 64 << 10;

/// The outcome of [`ChildSocket::transfer`].
#[derive(Debug, PartialEq, Eq)]
pub(super) enum SocketEvent {
    /// The input has grown.
    Read,
    /// The child has closed its end.
    Closed,
}

/// A socket and its buffers. It is either `registered` or `deferred`, until a method has failed.
pub(super) struct ChildSocket {
    registered: Option<UnixStream>,
    /// The socket while the runtime ignores it, and the time at which that ends.
    deferred: Option<(StdUnixStream, Instant)>,
    is_closed: bool,
    pub(super) input: BytesMut,
    pub(super) output: BytesMut,
}

impl ChildSocket {
    pub(super) fn new(stream: StdUnixStream) -> io::Result<ChildSocket> {
        stream.set_nonblocking(true)?;
        Ok(ChildSocket {
            registered: Some(UnixStream::from_std(stream)?),
            deferred: None,
            is_closed: false,
            input: BytesMut::new(),
            output: BytesMut::new(),
        })
    }

    fn fd(&self) -> io::Result<BorrowedFd<'_>> {
        let deferred = self.deferred.as_ref().map(|(stream, _)| stream.as_fd());
        let fd = self.registered.as_ref().map(AsFd::as_fd).or(deferred);
        Ok(fd.ok_or(io::ErrorKind::NotConnected)?)
    }

    /// Ignores the child's writes for about a millisecond.
    pub(super) fn defer_reads(&mut self) -> io::Result<()> {
        if let Some(stream) = self.registered.take() {
            self.deferred = Some((stream.into_std()?, Instant::now() + READ_DELAY));
        }
        Ok(())
    }

    /// Writes the output, until there is new input. This method is cancel safe.
    pub(super) async fn transfer(&mut self) -> io::Result<SocketEvent> {
        let ChildSocket { registered, deferred, is_closed, input, output } = self;
        if let Some((stream, until)) = deferred {
            if !output.is_empty() {
                output.advance(rustix::io::write(stream, output).unwrap_or(0));
            }
            sleep_until(*until).await;
            *registered =
                deferred.take().map(|(stream, _)| UnixStream::from_std(stream)).transpose()?;
        }
        let stream = registered.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        let (mut reader, mut writer) = stream.split();
        input.reserve(READ_BYTES);
        loop {
            tokio::select! {
                biased;
                written = writer.write_buf(output), if !output.is_empty() => {
                    // If the child has died, the guard is about to report how.
                    if written.is_err() {
                        output.clear();
                    }
                }
                read = reader.read_buf(input), if !*is_closed => {
                    *is_closed = !matches!(read, Ok(1..));
                    return Ok(if *is_closed { SocketEvent::Closed } else { SocketEvent::Read });
                }
                else => std::future::pending().await,
            }
        }
    }

    /// Reads the bytes that are in the socket now, which the runtime may not have noticed yet.
    pub(super) fn read_queued(&mut self) -> io::Result<()> {
        let mut unread = ioctl_fionread(self.fd()?)?;
        let mut chunk = [0; READ_BYTES];
        while unread > 0
            && let Ok(length @ 1..) = rustix::io::read(self.fd()?, &mut chunk)
        {
            unread = unread.saturating_sub(length as u64);
            self.input.extend_from_slice(&chunk[..length]);
        }
        Ok(())
    }

    /// Makes the child read EOF.
    pub(super) fn shut_down(&self) -> io::Result<()> {
        Ok(shutdown(self.fd()?, Shutdown::Write)?)
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};

    use futures::FutureExt;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn deferred_socket_writes_at_once_and_reads_after_the_delay() {
        let (ours, mut child) = StdUnixStream::pair().unwrap();
        let mut socket = ChildSocket::new(ours).unwrap();
        let started = Instant::now();
        socket.defer_reads().unwrap();
        socket.output.extend_from_slice(b"s");
        child.write_all(b"a").unwrap();
        assert!(socket.transfer().now_or_never().is_none());
        child.set_nonblocking(true).unwrap();
        assert_eq!(child.read(&mut [0]).unwrap(), 1);
        child.write_all(b"b").unwrap();
        drop(child);
        assert_eq!(socket.transfer().await.unwrap(), SocketEvent::Read);
        assert!(socket.input == "ab" && started.elapsed() >= READ_DELAY);
        assert_eq!(socket.transfer().await.unwrap(), SocketEvent::Closed);
    }
}
