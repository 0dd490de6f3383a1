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
    /// Duplicated frames, each with its delivery time. They pass every cut and obstacle.
    pub(super) echoes: VecDeque<(u64, Vec<u8>)>,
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
        self.in_flight.push_back((self.last_due_ms, chunk));
    }

    /// Delivers the chunks that are due and that `obstacle` lets through.
    pub(super) fn deliver(&mut self, now_ms: u64, obstacle: Option<Obstacle>, random: &mut Random) {
        while let Some((_, frame)) = self.echoes.pop_front_if(|(due_ms, _)| *due_ms <= now_ms) {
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
            if frame.get(FRAME_HEADER_BYTES) != Some(&CONSENSUS_FRAME) {
                roll = 1000;
            }
            let LinkQuality { lost, duplicated, echo_ms, reordered, .. } = quality;
            if roll < lost {
                continue;
            }
            if roll < lost + duplicated {
                self.echoes.push_back((self.last_due_ms + echo_ms, frame.clone()));
            } else if roll < lost + duplicated + reordered && self.held_back.is_none() {
                self.held_back = Some(frame);
                continue;
            }
            self.push(frame);
            if let Some(late) = self.held_back.take() {
                self.push(late);
            }
        }
    }
}
