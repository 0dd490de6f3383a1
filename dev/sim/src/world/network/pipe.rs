//! One direction of a simulated connection, and the conditions under which it delivers bytes.

use std::collections::VecDeque;
use std::task::Waker;

use bytes::BytesMut;
use pinfold_server::simulation::HELLO_BYTES;

use crate::Random;
use crate::world::actor::STEP_MS;

/// The size of the length and checksum at the start of a peer frame. The frame kind follows them.
const FRAME_HEADER_BYTES: usize = 8;
const CONSENSUS_FRAME: u8 = 1;
const SESSION_REPORT_FRAME: u8 = 10;
/// The largest write that passes [`Obstacle::LargePackets`], in bytes.
const SMALL_PACKET_BYTES: usize = 1400;
/// The longest delay of a duplicated frame.
pub(crate) const MAX_ECHO_MS: u64 = 3000;

/// The delay and error rates that apply to all connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LinkQuality {
    /// The minimum and maximum delivery delay of a write, in milliseconds.
    pub(crate) delay_ms: (u64, u64),
    /// The number of consensus frames per thousand that are dropped.
    pub(crate) lost: u64,
    /// The number of consensus frames per thousand that are duplicated.
    pub(crate) duplicated: u64,
    /// The time by which a duplicate follows its original, in milliseconds.
    pub(crate) echo_ms: u64,
    /// The number of consensus frames per thousand that are reordered.
    pub(crate) reordered: u64,
}

impl LinkQuality {
    pub(crate) const GOOD: LinkQuality =
        LinkQuality { delay_ms: (2, 4), lost: 0, duplicated: 0, echo_ms: 0, reordered: 0 };
}

/// A condition that delays the bytes from one host to another. Unlike a cut, it never fails a
/// connection, so the hosts can only notice it by the delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Obstacle {
    /// No bytes arrive, as behind a stuck proxy.
    Stuck,
    /// A connection delivers nothing from its first large write onwards.
    LargePackets,
    /// Each connection delivers about 20 writes per second.
    Trickle,
    /// Each connection delivers at most this many bytes per second.
    Rate(usize),
}

/// A duplicated consensus frame, which passes every cut and obstacle, but no session report.
///
/// A follower takes the answer to a read index request as proof that its report has arrived,
/// because a connection delivers its bytes in order.
pub(super) struct Echo {
    due_ms: u64,
    /// The number of chunks that must have arrived first.
    after_chunks: usize,
    frame: Vec<u8>,
}

/// A one-way byte stream, which forms half of a connection.
#[derive(Default)]
pub(super) struct Pipe {
    /// The chunks that have not arrived yet, each with its delivery time.
    pub(super) in_flight: VecDeque<(u64, Vec<u8>)>,
    /// The number of bytes in `in_flight` and `arrived`.
    pub(super) unread: usize,
    pub(super) arrived: BytesMut,
    /// Whether the writer has shut down. The reader sees EOF once all data has arrived.
    pub(super) is_closing: bool,
    pub(super) is_closed: bool,
    pub(super) reader: Option<Waker>,
    pub(super) writer: Option<Waker>,
    pub(super) last_due_ms: u64,
    /// The number of bytes that have crossed a link with a limited rate but are not delivered yet.
    crossed: usize,
    /// The number of handshake bytes sent so far. Only used between servers.
    handshake: usize,
    /// Bytes that do not form a complete frame yet. Only used between servers.
    partial: BytesMut,
    /// A frame that is held back to simulate reordering. It is delivered after the next frame. This
    /// field is only used on connections between servers.
    held_back: Option<Vec<u8>>,
    /// The duplicated frames that have not arrived yet.
    pub(super) echoes: VecDeque<Echo>,
    /// The number of chunks that have been queued so far.
    queued_chunks: usize,
    /// The value of `queued_chunks` after the latest session report.
    chunks_through_report: usize,
}

impl Pipe {
    /// Discards all data, and wakes both ends.
    pub(super) fn reset(&mut self) {
        self.in_flight.clear();
        self.echoes.clear();
        self.arrived.clear();
        self.wake_reader();
        self.writer.take().into_iter().for_each(Waker::wake);
    }

    fn wake_reader(&mut self) {
        self.reader.take().into_iter().for_each(Waker::wake);
    }

    /// Queues a chunk for delivery at `last_due_ms`.
    pub(super) fn push(&mut self, chunk: Vec<u8>) {
        self.unread += chunk.len();
        self.queued_chunks += 1;
        self.in_flight.push_back((self.last_due_ms, chunk));
    }

    /// Delivers the chunks that are due and that `obstacle` lets through.
    pub(super) fn deliver(&mut self, now_ms: u64, obstacle: Option<Obstacle>, random: &mut Random) {
        let arrived_chunks = self.queued_chunks - self.in_flight.len();
        let is_due = |echo: &mut Echo| echo.due_ms <= now_ms && echo.after_chunks <= arrived_chunks;
        while let Some(Echo { frame, .. }) = self.echoes.pop_front_if(is_due) {
            self.unread += frame.len();
            self.arrived.extend_from_slice(&frame);
            self.wake_reader();
        }
        self.crossed = match obstacle {
            Some(Obstacle::Rate(rate)) if !self.in_flight.is_empty() => {
                self.crossed + rate * STEP_MS as usize / 1000
            }
            _ => 0,
        };
        while let Some((due_ms, chunk)) = self.in_flight.front()
            && *due_ms <= now_ms
        {
            let passes = match obstacle {
                None => true,
                Some(Obstacle::Stuck) => false,
                Some(Obstacle::LargePackets) => chunk.len() <= SMALL_PACKET_BYTES,
                Some(Obstacle::Trickle) => random.one_in(50 / STEP_MS),
                Some(Obstacle::Rate(_)) => chunk.len() <= self.crossed,
            };
            if !passes {
                break;
            }
            self.crossed = self.crossed.saturating_sub(chunk.len());
            self.arrived.extend_from_slice(chunk);
            self.in_flight.pop_front();
            self.wake_reader();
        }
        let is_drained = self.in_flight.is_empty() && self.last_due_ms <= now_ms;
        if self.is_closing && !self.is_closed && is_drained && obstacle != Some(Obstacle::Stuck) {
            self.is_closed = true;
            self.echoes.clear();
            self.wake_reader();
        }
    }

    /// Splits the traffic between servers into frames and queues them for delivery. Consensus
    /// frames are dropped, duplicated or reordered according to `quality`.
    pub(super) fn relay(&mut self, bytes: &[u8], quality: LinkQuality, random: &mut Random) {
        let first = bytes.len().min(HELLO_BYTES - self.handshake);
        self.handshake += first;
        if first > 0 {
            self.push(bytes[..first].to_vec());
        }
        self.partial.extend_from_slice(&bytes[first..]);
        while let Some(head) = self.partial.first_chunk::<4>() {
            let length = FRAME_HEADER_BYTES + u32::from_le_bytes(*head) as usize;
            if self.partial.len() < length {
                return;
            }
            let frame = self.partial.split_to(length).to_vec();
            let mut roll = random.below(1000);
            let kind = frame.get(FRAME_HEADER_BYTES).copied();
            if kind != Some(CONSENSUS_FRAME) {
                roll = 1000;
            }
            let LinkQuality { lost, duplicated, echo_ms, reordered, .. } = quality;
            if roll < lost {
                continue;
            }
            if roll < lost + duplicated {
                self.echoes.push_back(Echo {
                    due_ms: self.last_due_ms + echo_ms,
                    after_chunks: self.chunks_through_report,
                    frame: frame.clone(),
                });
            } else if roll < lost + duplicated + reordered && self.held_back.is_none() {
                self.held_back = Some(frame);
                continue;
            }
            self.push(frame);
            if kind == Some(SESSION_REPORT_FRAME) {
                self.chunks_through_report = self.queued_chunks;
            }
            if let Some(late) = self.held_back.take() {
                self.push(late);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a frame that consists of its header and its kind.
    fn frame(kind: u8) -> [u8; FRAME_HEADER_BYTES + 1] {
        [1, 0, 0, 0, 0, 0, 0, 0, kind]
    }

    /// Returns the kinds of the frames that arrive by `now_ms`.
    fn receive(pipe: &mut Pipe, now_ms: u64, obstacle: Option<Obstacle>) -> Vec<u8> {
        pipe.deliver(now_ms, obstacle, &mut Random::new(0));
        let bytes = pipe.arrived.split();
        bytes.chunks(FRAME_HEADER_BYTES + 1).map(|frame| frame[FRAME_HEADER_BYTES]).collect()
    }

    #[test]
    fn duplicate_passes_an_obstacle_but_not_a_session_report() {
        let mut pipe = Pipe { handshake: HELLO_BYTES, ..Pipe::default() };
        let quality = LinkQuality { duplicated: 1000, echo_ms: 10, ..LinkQuality::GOOD };
        let sent = [CONSENSUS_FRAME, SESSION_REPORT_FRAME, CONSENSUS_FRAME];
        for kind in sent {
            pipe.relay(&frame(kind), quality, &mut Random::new(0));
        }

        assert_eq!(receive(&mut pipe, 100, Some(Obstacle::Stuck)), [CONSENSUS_FRAME]);
        assert_eq!(receive(&mut pipe, 200, None), sent);
        assert_eq!(receive(&mut pipe, 300, None), [CONSENSUS_FRAME]);
    }
}
