//! The frames that are waiting to be written to one connection of a link.
//!
//! If nothing is waiting, the sender writes a small frame itself. A leader has therefore told its
//! followers of a commit before it replies to the client, however busy the link's thread is.

use std::sync::{Arc, Mutex};

use bytes::{Bytes, BytesMut};
use pinfold_system::internal::lock;
use tokio::io::{AsyncReadExt, AsyncWriteExt, WriteHalf};
use tokio::sync::Notify;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

use crate::connection::write_now;
use crate::environment::Socket;
use crate::message::Frame;

/// The number of queued bytes above which the connection counts as failed.
///
/// Dropping single frames would be unsafe, because the answer to a read index request must prove
/// that the session report before it has arrived.
const MAX_QUEUED_BYTES: usize = 256 << 20;
/// The target size of a write, in bytes. Queued frames are batched until they reach it.
const WRITE_BATCH_BYTES: usize = 256 << 10;
/// The size of the largest frame that the sender writes itself, in bytes.
const MAX_INLINE_BYTES: usize = 4 << 10;
/// The size of the largest consensus message that is copied into a batch, in bytes. For a larger
/// one, a write of its own costs less than the copy.
const MAX_COPIED_BYTES: usize = 64 << 10;

#[derive(Debug)]
enum Queued {
    Frame(Frame),
    /// The part of a frame that the sender could not write. The socket also needs a flush.
    Rest(BytesMut),
}

impl Queued {
    /// Returns the approximate size in bytes, which is never 0.
    fn size(&self) -> usize {
        1 + match self {
            Queued::Frame(frame) => frame.approximate_size(),
            Queued::Rest(bytes) => bytes.len(),
        }
    }

    fn encode(self, out: &mut BytesMut) {
        match self {
            Queued::Frame(frame) => frame.encode(out),
            Queued::Rest(bytes) => out.extend_from_slice(&bytes),
        }
    }

    /// Appends the frame to `batch`, except for a large consensus message. Returns that message,
    /// which must be written directly after the batch.
    fn add_to(self, batch: &mut BytesMut) -> Option<Bytes> {
        match self {
            Queued::Frame(Frame::Raft(message)) if message.len() > MAX_COPIED_BYTES => {
                Frame::encode_raft_prefix(&message, batch);
                Some(message)
            }
            other => {
                other.encode(batch);
                None
            }
        }
    }
}

#[derive(Debug, Default)]
struct SharedQueue {
    state: Mutex<State>,
    failed: Notify,
}

#[derive(Debug, Default)]
struct State {
    queued_bytes: usize,
    /// The connection, unless it is closed or the link's task is writing to it.
    output: Option<WriteHalf<Socket>>,
}

/// Closes the connection of a queue when it is dropped.
struct CloseGuard(Arc<SharedQueue>);

impl Drop for CloseGuard {
    fn drop(&mut self) {
        lock(&self.0.state).output = None;
    }
}

/// The pipeline's end of a queue.
#[derive(Debug)]
pub(crate) struct FrameSender(UnboundedSender<Queued>, Arc<SharedQueue>);

/// The link task's end of a queue.
pub(super) struct FrameReceiver(UnboundedReceiver<Queued>, Arc<SharedQueue>);

pub(super) fn frame_queue() -> (FrameSender, FrameReceiver) {
    let (sender, receiver) = unbounded_channel();
    let shared = Arc::<SharedQueue>::default();
    (FrameSender(sender, shared.clone()), FrameReceiver(receiver, shared))
}

impl FrameSender {
    /// Writes or queues a frame. This never blocks.
    pub(crate) fn send(&self, frame: Frame) {
        let mut state = lock(&self.1.state);
        let is_inline = state.queued_bytes == 0 && frame.approximate_size() <= MAX_INLINE_BYTES;
        let mut queued = Queued::Frame(frame);
        // The lock keeps the rest of a frame from being queued for the next connection.
        if is_inline && let Some(output) = &mut state.output {
            let mut bytes = BytesMut::new();
            queued.encode(&mut bytes);
            if write_now(output, &mut bytes) {
                return;
            }
            queued = Queued::Rest(bytes);
        }
        if state.queued_bytes > MAX_QUEUED_BYTES {
            self.fail();
        }
        state.queued_bytes += queued.size();
        let _ = self.0.send(queued);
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
        while let Ok(queued) = self.0.try_recv() {
            lock(&self.1.state).queued_bytes -= queued.size();
        }
    }

    /// Writes the frames to `socket` until the connection fails or the sender is dropped.
    pub(super) async fn write_to(&mut self, socket: Socket) {
        let guard = CloseGuard(self.1.clone());
        let (mut input, output) = tokio::io::split(socket);
        tokio::select! {
            biased;
            // The peer never sends data on this connection. If the read completes at all, the
            // connection has closed.
            _ = input.read_u8() => {}
            () = guard.0.failed.notified() => {}
            _ = self.write_batches(output) => {}
        }
    }

    async fn write_batches(&mut self, mut output: WriteHalf<Socket>) -> std::io::Result<()> {
        let mut out = BytesMut::new();
        loop {
            lock(&self.1.state).output = Some(output);
            let Some(first) = self.0.recv().await else { return Ok(()) };
            let Some(idle) = lock(&self.1.state).output.take() else { return Ok(()) };
            output = idle;
            let mut size = first.size();
            let mut large = first.add_to(&mut out);
            while large.is_none()
                && out.len() < WRITE_BATCH_BYTES
                && let Ok(queued) = self.0.try_recv()
            {
                size += queued.size();
                large = queued.add_to(&mut out);
            }
            lock(&self.1.state).queued_bytes -= size;
            // Avoid vectored writes, which raise `SIGPIPE` if the peer has disconnected. The flush
            // is needed for TLS.
            output.write_all(&out).await?;
            if let Some(message) = large {
                output.write_all(&message).await?;
            }
            output.flush().await?;
            out.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use futures::FutureExt;
    use tokio::io::duplex;

    use super::*;

    #[tokio::test]
    async fn small_frames_are_written_at_once_and_stay_in_order_on_a_full_socket() {
        let (sender, mut receiver) = frame_queue();
        let (socket, mut peer) = duplex(100);
        let mut writing = Box::pin(receiver.write_to(Socket::Boxed(Box::new(socket))));
        assert_eq!((&mut writing).now_or_never(), None);
        let mut expected = BytesMut::new();
        for (byte, size) in (0..).zip([10, 200, 10, 2 * MAX_INLINE_BYTES, 10]) {
            let frame = || Frame::Raft(Bytes::from(vec![byte; size]));
            frame().encode(&mut expected);
            sender.send(frame());
        }
        let mut received = vec![0; expected.len()];
        let (inline, queued) = received.split_at_mut(100);
        peer.read_exact(inline).now_or_never().expect("the link's task has not run").unwrap();
        drop(sender);
        tokio::join!(writing, peer.read_exact(queued)).1.unwrap();
        assert_eq!(received, expected);
        assert_eq!(peer.read(&mut [0]).await.unwrap(), 0, "the connection is closed");
    }

    #[tokio::test]
    async fn large_messages_keep_their_encoding_and_their_order() {
        let (sender, mut receiver) = frame_queue();
        let (socket, mut peer) = duplex(1000);
        let large = MAX_COPIED_BYTES + 1;
        let mut expected = BytesMut::new();
        for (byte, size) in (0..).zip([large, 10, large, large, MAX_COPIED_BYTES, 10]) {
            let frame = Frame::Raft(Bytes::from(vec![byte; size]));
            frame.encode(&mut expected);
            sender.send(frame);
        }
        drop(sender);
        let mut received = Vec::new();
        let writing = receiver.write_to(Socket::Boxed(Box::new(socket)));
        tokio::join!(writing, peer.read_to_end(&mut received)).1.unwrap();
        assert!(received == expected);
    }
}
