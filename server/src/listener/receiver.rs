//! Reads a client's bytes into a buffer, within the server-wide limit on partial requests.

use std::cell::RefCell;
use std::pin::Pin;
use std::task::{Poll, ready};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use pinfold_proto::{FrameDecoder, FrameError};
use tokio::io::{AsyncRead, ReadBuf};
use tokio::sync::SemaphorePermit;
use tokio::time::{Instant, timeout_at};

use crate::connection::{Charge, READ_BYTES, RequestMemory};

/// The number of bytes that a connection may always buffer, so that small requests never wait.
const ALLOWANCE: usize = 4 << 10;
/// The time in which a client must finish its frame or send another `READ_BYTES` of it. A slower
/// client is only disconnected if the memory has run short during that time.
const STALL_TIMEOUT: Duration = Duration::from_secs(2);

thread_local! {
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// The result of waiting for more bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Received {
    Data,
    /// The stream has ended.
    Closed,
    /// The client has stopped in the middle of a frame, and the server needs the memory.
    Stalled,
}

/// The period in which the client has to make progress with its current frame.
#[derive(Clone, Copy)]
struct ProgressWindow {
    /// The time left. Only waiting for the client counts, and waiting for the server does not.
    remaining: Duration,
    /// The length of the buffer and the number of shortages at the start of the period.
    buffered: usize,
    shortages: u64,
}

/// A socket and the bytes that have been read from it but not yet decoded.
pub(super) struct Receiver<'a, R> {
    socket: R,
    frames: FrameDecoder,
    buffer: BytesMut,
    /// The size of the buffer's allocation. `capacity` would omit the frames already split off.
    charge: Charge,
    memory: &'a RequestMemory,
    turn: Option<SemaphorePermit<'a>>,
    window: Option<ProgressWindow>,
}

impl<'a, R> Receiver<'a, R> {
    pub(super) fn new(socket: R, max_frame: usize, memory: &'a RequestMemory) -> Self {
        Receiver {
            socket,
            frames: FrameDecoder { max: max_frame },
            buffer: BytesMut::new(),
            charge: memory.charge(),
            memory,
            turn: None,
            window: None,
        }
    }

    /// Returns the bytes that have not been decoded.
    pub(super) fn buffered(&self) -> &[u8] {
        &self.buffer
    }

    /// Returns `true` if other connections may be waiting until this one has decoded its frame.
    pub(super) fn has_turn(&self) -> bool {
        self.turn.is_some()
    }

    /// Removes the next complete frame from the buffer.
    pub(super) fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        let frame = self.frames.decode(&mut self.buffer);
        if !matches!(frame, Ok(None)) {
            self.turn = None;
            self.window = None;
        }
        frame
    }

    /// Frees the memory of the decoded frames if they make up most of the allocation.
    pub(super) fn shrink(&mut self) {
        if self.buffer.len() < self.charge.bytes() / 4 || self.buffer.is_empty() {
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.charge.set(self.buffer.capacity());
        }
    }

    /// Frees the buffer of a connection that reads no further requests.
    pub(super) fn discard(&mut self) {
        self.buffer = BytesMut::new();
        self.turn = None;
        self.charge.set(0);
    }

    /// Returns `true` if the memory is short and it is not this connection's turn.
    fn must_wait(&self) -> bool {
        self.turn.is_none() && self.memory.budget().is_tight()
    }

    /// Appends to the buffer. The buffer grows by doubling, but not far beyond the current frame.
    fn append(&mut self, bytes: &[u8]) {
        let length = self.buffer.len();
        let needed = self.buffer.len() + bytes.len();
        if needed > self.buffer.capacity() {
            let frame = self.buffer.first_chunk().map_or(0, |header| u32::from_be_bytes(*header));
            let doubled = (2 * length).min((frame as usize).saturating_add(READ_BYTES));
            let size = if self.must_wait() { needed } else { needed.max(doubled) };
            let mut grown = BytesMut::with_capacity(size);
            grown.extend_from_slice(&self.buffer);
            self.charge.set(grown.capacity());
            self.buffer = grown;
        }
        self.buffer.extend_from_slice(bytes);
    }
}

impl<R: AsyncRead + Unpin> Receiver<'_, R> {
    /// Waits for more bytes of the current frame.
    pub(super) async fn receive(&mut self) -> Received {
        self.shrink();
        if self.buffer.len() < ALLOWANCE {
            return self.read().await;
        }
        // Box the future, so that it takes no space in idle connections.
        Box::pin(self.receive_large_frame()).await
    }

    async fn receive_large_frame(&mut self) -> Received {
        let memory = self.memory;
        loop {
            if self.must_wait() {
                self.turn = Some(memory.take_turn().await);
            }
            if !memory.budget().is_tight() {
                self.turn = None;
            }
            let buffered = self.buffer.len();
            let shortages = memory.shortages();
            let window = self.window.filter(|window| buffered < window.buffered + READ_BYTES);
            let window =
                window.unwrap_or(ProgressWindow { remaining: STALL_TIMEOUT, buffered, shortages });
            let deadline = Instant::now() + window.remaining;
            match timeout_at(deadline, self.read()).await {
                Ok(received) => {
                    let remaining = deadline.saturating_duration_since(Instant::now());
                    self.window = Some(ProgressWindow { remaining, ..window });
                    return received;
                }
                Err(_) if memory.budget().is_tight() => return Received::Stalled,
                Err(_) if memory.shortages() != window.shortages => return Received::Stalled,
                Err(_) => self.window = None,
            }
        }
    }

    /// Reads from the socket once, without waiting for memory. This method is cancel safe.
    ///
    /// The read goes through a thread-local scratch buffer. An idle connection therefore holds no
    /// buffer, and an active one only holds the bytes that it has received.
    pub(super) async fn read(&mut self) -> Received {
        std::future::poll_fn(|context| {
            let size = if self.must_wait() { ALLOWANCE } else { READ_BYTES };
            SCRATCH.with_borrow_mut(|scratch| {
                scratch.resize(READ_BYTES, 0);
                let mut read_buf = ReadBuf::new(&mut scratch[..size]);
                let read = ready!(Pin::new(&mut self.socket).poll_read(context, &mut read_buf));
                self.append(read_buf.filled());
                let is_open = read.is_ok() && !read_buf.filled().is_empty();
                Poll::Ready(if is_open { Received::Data } else { Received::Closed })
            })
        })
        .await
    }
}

#[cfg(test)]
mod tests {
    use futures::future::join_all;
    use pinfold_proto::frame::frame;
    use tokio::io::{AsyncWriteExt, duplex};
    use tokio::time::{sleep, timeout};

    use super::*;

    const FRAME: usize = 1_000_000;

    /// Receives a frame of `FRAME` bytes that arrives in `pieces` with a `pause` after each.
    async fn receive_frame(memory: &RequestMemory, pieces: usize, pause: Duration) -> Received {
        let (server_end, mut client_end) = duplex(READ_BYTES);
        tokio::spawn(async move {
            for piece in frame(&vec![0; FRAME]).chunks((FRAME + 4).div_ceil(pieces)) {
                let _ = client_end.write_all(piece).await;
                sleep(pause).await;
            }
        });
        let mut receiver = Receiver::new(server_end, FRAME, memory);
        while receiver.next_frame().unwrap().is_none() {
            let received = receiver.receive().await;
            if received != Received::Data {
                return received;
            }
            assert!(memory.budget().used() <= 5 * FRAME);
        }
        Received::Data
    }

    #[tokio::test(start_paused = true)]
    async fn steady_senders_take_turns_and_are_not_disconnected() {
        let memory = RequestMemory::new(5 * FRAME, FRAME);
        let senders = (0..20).map(|_| receive_frame(&memory, 10, STALL_TIMEOUT / 2));
        assert_eq!(join_all(senders).await, [Received::Data; 20]);
        assert_eq!(memory.budget().used(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn slow_sender_is_only_disconnected_while_memory_is_short() {
        for (pieces, pause) in [(2, 10 * STALL_TIMEOUT), (200, STALL_TIMEOUT / 2)] {
            let ample = RequestMemory::new(4 * FRAME, FRAME);
            let short = RequestMemory::new(FRAME / 5, FRAME);
            assert_eq!(receive_frame(&ample, pieces, pause).await, Received::Data);
            assert_eq!(receive_frame(&short, pieces, pause).await, Received::Stalled);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn decoded_frame_is_freed_before_waiting_for_the_next() {
        let memory = RequestMemory::new(0, FRAME);
        let (server_end, mut client_end) = duplex(2 * FRAME);
        client_end.write_all(&[&frame(&vec![0; FRAME])[..], &[0]].concat()).await.unwrap();
        let mut receiver = Receiver::new(server_end, FRAME, &memory);
        while receiver.next_frame().unwrap().is_none() {
            receiver.receive().await;
        }
        timeout(STALL_TIMEOUT, receiver.receive()).await.unwrap_err();
        assert_eq!(memory.budget().used(), 1);
    }
}
