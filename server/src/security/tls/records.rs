//! Sends each frame of the client protocol in its own TLS record.
//!
//! After kazoo has handled a frame, it waits for its socket to become readable. If the record
//! contained a second frame, that frame is already in OpenSSL's buffer, and kazoo does not see it
//! until the response to its next ping arrives. Apache ZooKeeper writes one frame at a time, which
//! hides the problem.
//!
//! A record costs 22 to 29 bytes. Many records still share one system call.

use std::io::{self, Write};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_rustls::server::TlsStream;

use super::socket::TlsSocket;

/// The maximum number of frames per write. rustls passes at most 64 records to the socket at once.
const MAX_FRAMES: usize = 64;

/// A TLS stream that never puts bytes of two frames into one record.
///
/// A write must not end within the length prefix of a frame, and must be followed by a flush. Text
/// that is not framed, such as the response to a four-letter word, is passed through.
#[derive(Debug)]
pub(crate) struct RecordPerFrame {
    stream: TlsStream<TlsSocket>,
    /// The number of bytes of the current frame that have not been written.
    remaining: usize,
}

impl RecordPerFrame {
    pub(crate) fn new(stream: TlsStream<TlsSocket>) -> RecordPerFrame {
        RecordPerFrame { stream, remaining: 0 }
    }
}

impl AsyncRead for RecordPerFrame {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for RecordPerFrame {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let RecordPerFrame { stream, remaining } = self.get_mut();
        ready!(Pin::new(&mut *stream).poll_flush(context))?;
        let mut writer = stream.get_mut().1.writer();
        let mut rest = bytes;
        for _ in 0..MAX_FRAMES {
            if *remaining == 0 {
                let length = |prefix: &[u8; 4]| u32::from_be_bytes(*prefix).saturating_add(4);
                *remaining =
                    rest.first_chunk().map_or(rest.len(), |header| length(header) as usize);
            }
            // Each call encrypts its bytes at once. It accepts none if the send buffer is full.
            let count = writer.write(&rest[..rest.len().min(*remaining)])?;
            *remaining -= count;
            rest = &rest[count..];
            if count == 0 || rest.is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(bytes.len() - rest.len()))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
