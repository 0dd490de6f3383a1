//! The frames that are waiting to be written to one connection of a link.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::BytesMut;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::environment::Socket;
use crate::message::Frame;

/// The number of queued bytes above which the connection counts as failed.
///
/// Dropping single frames would be unsafe, because the answer to a read index request must prove
/// that the session report before it has arrived.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// The target size of a write, in bytes. Queued frames are batched until they reach it.
const WRITE_BATCH_BYTES: usize = 256 << 10;

#[derive(Debug, Default)]
struct Level {
    bytes: AtomicUsize,
    failed: Notify,
}

/// The pipeline's end of a queue.
#[derive(Debug)]
pub(crate) struct FrameSender(UnboundedSender<Frame>, Arc<Level>);

/// The link task's end of a queue.
pub(super) struct FrameReceiver(UnboundedReceiver<Frame>, Arc<Level>);

pub(super) fn frame_queue() -> (FrameSender, FrameReceiver) {
    let ((sender, receiver), level) = (unbounded_channel(), Arc::<Level>::default());
    (FrameSender(sender, level.clone()), FrameReceiver(receiver, level))
}

impl FrameSender {
    /// Queues a frame. This never blocks.
    pub(crate) fn send(&self, frame: Frame) {
        let FrameSender(frames, level) = self;
        if level.bytes.fetch_add(frame.approximate_size(), Ordering::Relaxed) > MAX_QUEUED_BYTES {
            self.fail();
        }
        let _ = frames.send(frame);
    }

    /// Closes the current connection as if it had failed.
    pub(crate) fn fail(&self) {
        self.1.failed.notify_waiters();
    }
}

impl FrameReceiver {
    /// Returns `true` if the sender has been dropped.
    pub(super) fn is_closed(&self) -> bool {
        self.0.is_closed()
    }

    pub(super) fn discard(&mut self) {
        while let Ok(frame) = self.0.try_recv() {
            self.1.bytes.fetch_sub(frame.approximate_size(), Ordering::Relaxed);
        }
    }

    /// Writes the frames to `socket` until the connection fails or the sender is dropped.
    pub(super) async fn write_to(&mut self, socket: Socket) {
        let (level, (mut input, output)) = (self.1.clone(), tokio::io::split(socket));
        tokio::select! {
            biased;
            // The peer never sends data on this connection. If the read completes at all, the
            // connection has closed.
            _ = input.read_u8() => {}
            () = level.failed.notified() => {}
            _ = self.write_batches(output) => {}
        }
    }

    async fn write_batches(&mut self, mut output: impl AsyncWrite + Unpin) -> std::io::Result<()> {
        let mut out = BytesMut::new();
        while let Some(frame) = self.0.recv().await {
            let mut size = frame.approximate_size();
            frame.encode(&mut out);
            while out.len() < WRITE_BATCH_BYTES
                && let Ok(frame) = self.0.try_recv()
            {
                size += frame.approximate_size();
                frame.encode(&mut out);
            }
            self.1.bytes.fetch_sub(size, Ordering::Relaxed);
            // Avoid vectored writes, which raise `SIGPIPE` if the peer has disconnected. The flush
            // is needed for TLS.
            output.write_all(&out).await?;
            output.flush().await?;
            out.clear();
        }
        Ok(())
    }
}
