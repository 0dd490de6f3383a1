//! The wire format of the frames that servers exchange.
//!
//! ```text
//! frame: length u32 | checksum u32 | kind u8 | body       (length counts kind and body)
//! ```

use bytes::{Buf, BufMut, Bytes, BytesMut};
use pinfold_proto::Configuration;

use super::session_clients;
use crate::connection::SessionClients;

/// The maximum size of a frame in bytes. Larger frames are never sent, and receiving one closes the
/// link.
const MAX_FRAME: usize = 256 << 20;
/// The maximum number of bytes to preallocate for an incomplete frame.
const MAX_RESERVE: usize = 1 << 20;
/// The size of a read buffer that several frames share, in bytes. The consensus layer keeps
/// messages of 32 KiB or more without copying them, so those must not fit.
const READ_BUFFER_BYTES: usize = 16 << 10;
/// The size of the length and checksum fields, in bytes.
const HEADER_BYTES: usize = 8;

const RAFT: u8 = 1;
const FORWARD: u8 = 2;
// Never reuse kind 3. It was a report of sessions that does not suffice for a lease.
const SNAPSHOT_START: u8 = 4;
const SNAPSHOT_BLOCK: u8 = 5;
const SNAPSHOT_END: u8 = 6;
const DIGEST: u8 = 7;
const MEMBERS: u8 = 8;
const CONFIGURED_MEMBERS: u8 = 9;
const CONNECTED_SESSIONS: u8 = 10;
const SESSION_CLIENTS: u8 = 11;

/// A message from one server to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Frame {
    /// An encoded consensus message.
    Raft(Bytes),
    /// Entries that a follower forwards to the leader.
    Forward(Forward),
    /// The IDs of all sessions that the sender may answer under its next lease.
    ConnectedSessions(Vec<i64>),
    /// The start of a snapshot transfer.
    SnapshotStart(SnapshotOffer),
    /// The next block of the snapshot being transferred.
    SnapshotBlock(Bytes),
    /// The end of a snapshot transfer. Contains the consensus message that announces the snapshot.
    SnapshotEnd(Bytes),
    /// The digest of the sender's state at a log index.
    Digest(Checkpoint),
    /// The sender's view of the replicated membership, in the format of `/zookeeper/config`.
    Members(Configuration),
    /// The members listed in the sender's configuration file.
    ConfiguredMembers(Configuration),
    /// The names and addresses of some sessions' clients.
    SessionClients(SessionClients),
}

/// A sequence of entries that a follower forwards to the leader of a specific term.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Forward {
    /// The term that the entries are intended for. The leader of any other term drops them.
    pub(crate) term: u64,
    /// The sequence number of the sender's oldest pending entry.
    pub(crate) oldest: u64,
    /// The encoded entries, in order.
    pub(crate) entries: Vec<Bytes>,
}

/// The metadata of a snapshot that is about to be transferred.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SnapshotOffer {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// The encoded membership as of the snapshot.
    pub(crate) note: Bytes,
}

/// The digest of the state after the log has been applied up to `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint {
    pub(crate) index: u64,
    pub(crate) digest: u64,
}

/// The error returned for a malformed frame. It causes the link to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid frame from peer: {0}")]
pub(crate) struct InvalidFrame(&'static str);

impl Frame {
    /// Appends the encoded frame to `out`.
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        let start = out.len();
        out.put_bytes(0, HEADER_BYTES);
        match self {
            Frame::Raft(message) => {
                out.put_u8(RAFT);
                out.put_slice(message);
            }
            Frame::Forward(Forward { term, oldest, entries }) => {
                out.put_u8(FORWARD);
                out.put_u64_le(*term);
                out.put_u64_le(*oldest);
                for entry in entries {
                    out.put_u32_le(entry.len() as u32);
                    out.put_slice(entry);
                }
            }
            Frame::ConnectedSessions(sessions) => {
                out.put_u8(CONNECTED_SESSIONS);
                for id in sessions {
                    out.put_i64_le(*id);
                }
            }
            Frame::SnapshotStart(SnapshotOffer { index, term, note }) => {
                out.put_u8(SNAPSHOT_START);
                out.put_u64_le(*index);
                out.put_u64_le(*term);
                out.put_slice(note);
            }
            Frame::SnapshotBlock(block) => {
                out.put_u8(SNAPSHOT_BLOCK);
                out.put_slice(block);
            }
            Frame::SnapshotEnd(message) => {
                out.put_u8(SNAPSHOT_END);
                out.put_slice(message);
            }
            Frame::Digest(Checkpoint { index, digest }) => {
                out.put_u8(DIGEST);
                out.put_u64_le(*index);
                out.put_u64_le(*digest);
            }
            Frame::Members(configuration) => {
                out.put_u8(MEMBERS);
                out.put_slice(configuration.to_string().as_bytes());
            }
            Frame::ConfiguredMembers(configuration) => {
                out.put_u8(CONFIGURED_MEMBERS);
                out.put_slice(configuration.to_string().as_bytes());
            }
            Frame::SessionClients(clients) => {
                out.put_u8(SESSION_CLIENTS);
                session_clients::encode(clients, out);
            }
        }
        let length = out.len() - start - HEADER_BYTES;
        let checksum = crc32fast::hash(&out[start + HEADER_BYTES..]);
        out[start..start + 4].copy_from_slice(&(length as u32).to_le_bytes());
        out[start + 4..start + HEADER_BYTES].copy_from_slice(&checksum.to_le_bytes());
    }

    /// Appends the bytes that precede `message` in an encoded [`Frame::Raft`] to `out`.
    pub(crate) fn encode_raft_prefix(message: &[u8], out: &mut BytesMut) {
        let mut checksum = crc32fast::Hasher::new();
        checksum.update(&[RAFT]);
        checksum.update(message);
        out.put_u32_le(1 + message.len() as u32);
        out.put_u32_le(checksum.finalize());
        out.put_u8(RAFT);
    }

    /// Returns the approximate size of the encoded frame, in bytes.
    pub(crate) fn approximate_size(&self) -> usize {
        match self {
            Frame::Raft(bytes) | Frame::SnapshotBlock(bytes) | Frame::SnapshotEnd(bytes) => {
                bytes.len()
            }
            Frame::SnapshotStart(offer) => offer.note.len(),
            Frame::Forward(forward) => forward.entries.iter().map(|entry| entry.len() + 4).sum(),
            Frame::ConnectedSessions(sessions) => sessions.len() * 8,
            Frame::SessionClients(clients) => {
                clients.sessions.len() * session_clients::RECORD_BYTES
            }
            Frame::Digest(_) => 16,
            Frame::Members(configuration) | Frame::ConfiguredMembers(configuration) => {
                configuration.members.len() * 64
            }
        }
    }

    /// Removes and decodes the first frame in `input`. If the frame is incomplete, makes room in
    /// `input` for the next read and returns `None`.
    pub(crate) fn decode(input: &mut BytesMut) -> Result<Option<Frame>, InvalidFrame> {
        let Some(header) = input.first_chunk::<HEADER_BYTES>() else {
            make_room(input, HEADER_BYTES);
            return Ok(None);
        };
        let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
        let checksum = u32::from_le_bytes([header[4], header[5], header[6], header[7]]);
        if length == 0 || length > MAX_FRAME {
            return Err(InvalidFrame("length out of range"));
        }
        if input.len() < HEADER_BYTES + length {
            make_room(input, HEADER_BYTES + length);
            return Ok(None);
        }
        input.advance(HEADER_BYTES);
        let body = input.split_to(length).freeze();
        if crc32fast::hash(&body) != checksum {
            return Err(InvalidFrame("checksum mismatch"));
        }
        Frame::body(body).map(Some)
    }

    fn body(mut body: Bytes) -> Result<Frame, InvalidFrame> {
        let truncated = |_| InvalidFrame("truncated body");
        match body.try_get_u8().map_err(truncated)? {
            RAFT => Ok(Frame::Raft(body)),
            FORWARD => {
                let term = body.try_get_u64_le().map_err(truncated)?;
                let oldest = body.try_get_u64_le().map_err(truncated)?;
                let mut entries = Vec::new();
                while body.has_remaining() {
                    let length = body.try_get_u32_le().map_err(truncated)? as usize;
                    if length > body.len() {
                        return Err(InvalidFrame("truncated entry"));
                    }
                    entries.push(body.split_to(length));
                }
                Ok(Frame::Forward(Forward { term, oldest, entries }))
            }
            CONNECTED_SESSIONS => session_ids(&body).map(Frame::ConnectedSessions),
            SNAPSHOT_START => {
                let index = body.try_get_u64_le().map_err(truncated)?;
                let term = body.try_get_u64_le().map_err(truncated)?;
                Ok(Frame::SnapshotStart(SnapshotOffer { index, term, note: body }))
            }
            SNAPSHOT_BLOCK => Ok(Frame::SnapshotBlock(body)),
            SNAPSHOT_END => Ok(Frame::SnapshotEnd(body)),
            DIGEST => {
                let index = body.try_get_u64_le().map_err(truncated)?;
                let digest = body.try_get_u64_le().map_err(truncated)?;
                if body.is_empty() {
                    Ok(Frame::Digest(Checkpoint { index, digest }))
                } else {
                    Err(InvalidFrame("trailing bytes"))
                }
            }
            MEMBERS => configuration(&body).map(Frame::Members),
            CONFIGURED_MEMBERS => configuration(&body).map(Frame::ConfiguredMembers),
            SESSION_CLIENTS => session_clients::decode(&body)
                .map(Frame::SessionClients)
                .ok_or(InvalidFrame("malformed list of clients")),
            _ => Err(InvalidFrame("unknown frame kind")),
        }
    }
}

/// Makes room for more of the first `size` bytes, of which `input` has only a part.
///
/// A large frame gets a buffer of exactly its size, so that no other frame keeps it alive.
/// `BytesMut::reserve` would round the size up, and reuse the buffer of an earlier frame.
fn make_room(input: &mut BytesMut, size: usize) {
    if input.capacity() >= size.min(MAX_RESERVE.max(input.len() + 1)) {
        return;
    }
    // The length field has not been verified yet and could be corrupt, so the buffer only grows
    // with the bytes that have arrived.
    let capacity = size.clamp(READ_BUFFER_BYTES, 2 * input.len() + MAX_RESERVE);
    let mut buffer = BytesMut::with_capacity(capacity);
    buffer.extend_from_slice(input);
    *input = buffer;
}

fn session_ids(body: &[u8]) -> Result<Vec<i64>, InvalidFrame> {
    match body.as_chunks() {
        (ids, []) => Ok(ids.iter().map(|id| i64::from_le_bytes(*id)).collect()),
        _ => Err(InvalidFrame("truncated body")),
    }
}

/// Decodes a member list, which must be in canonical form.
fn configuration(body: &[u8]) -> Result<Configuration, InvalidFrame> {
    let text = str::from_utf8(body).ok();
    let configuration = text.and_then(|text| Configuration::parse(text).ok());
    let configuration = configuration.filter(|found| found.to_string().as_bytes() == body);
    configuration.ok_or(InvalidFrame("malformed member list"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection::SessionClient;

    fn client(address: &str, name: Option<&str>) -> SessionClient {
        let name = name.map(|name| (1, name.into()));
        SessionClient { address: (2, address.parse().unwrap()), name }
    }

    fn frames() -> Vec<Frame> {
        let entries = vec![Bytes::from_static(b"one"), Bytes::new()];
        vec![
            Frame::Raft(Bytes::from_static(b"message")),
            Frame::Forward(Forward { term: 3, oldest: 9, entries }),
            Frame::ConnectedSessions(vec![1, -1]),
            Frame::SnapshotStart(SnapshotOffer {
                index: 7,
                term: 2,
                note: Bytes::from_static(b"members"),
            }),
            Frame::SessionClients(SessionClients {
                zxid: 5,
                sessions: vec![
                    (1, client("10.0.0.1:9", Some("wéb-1"))),
                    (-1, client("[::1]:9", None)),
                ],
            }),
            Frame::SnapshotBlock(Bytes::from_static(b"block")),
            Frame::SnapshotEnd(Bytes::from_static(b"message")),
            Frame::Digest(Checkpoint { index: 9, digest: u64::MAX }),
            Frame::Members(Configuration::parse("server.3=c:1:2;c:3\nversion=1f").unwrap()),
            Frame::ConfiguredMembers(
                Configuration::parse("server.0=c:1:2|d:1:2\nversion=0").unwrap(),
            ),
        ]
    }

    #[test]
    fn frames_round_trip_when_received_byte_by_byte() {
        let mut wire = BytesMut::new();
        for frame in frames() {
            frame.encode(&mut wire);
        }
        let mut input = BytesMut::new();
        let mut decoded = Vec::new();
        for byte in wire {
            input.put_u8(byte);
            decoded.extend(Frame::decode(&mut input).unwrap());
        }
        assert_eq!(decoded, frames());
        assert!(input.is_empty());
    }

    #[test]
    fn corrupted_frames_are_never_decoded() {
        for frame in frames() {
            let mut wire = BytesMut::new();
            frame.encode(&mut wire);
            for at in 0..wire.len() {
                let mut corrupted = wire.clone();
                corrupted[at] ^= 0x04;
                // If the corruption increased the frame's length field, the decoder waits for more
                // input. Any other corruption causes an error.
                assert!(!matches!(Frame::decode(&mut corrupted), Ok(Some(_))), "{frame:?} at {at}");
            }
        }
    }

    #[test]
    fn any_list_of_clients_is_rejected_or_encoded_the_same_again() {
        let mut wire = BytesMut::new();
        let clients = frames().into_iter().find(|it| matches!(it, Frame::SessionClients(_)));
        clients.unwrap().encode(&mut wire);
        let valid = &wire[HEADER_BYTES..];
        let mut bodies: Vec<_> = (1..valid.len()).map(|end| valid[..end].to_vec()).collect();
        for at in 1..valid.len() {
            bodies.extend((0..=255).map(|byte| [&valid[..at], &[byte], &valid[at + 1..]].concat()));
        }

        for body in bodies {
            let Ok(frame) = Frame::body(body.clone().into()) else { continue };
            let mut encoded = BytesMut::new();
            frame.encode(&mut encoded);
            assert_eq!(encoded[HEADER_BYTES..], body);
        }
    }

    #[test]
    fn no_frame_keeps_a_larger_frames_buffer_alive() {
        let sizes = [10, 5 * MAX_RESERVE, 10, 40_000, 300_000, 40_000, 10_000, 10_000, 10];
        let mut wire = BytesMut::new();
        for size in sizes {
            Frame::Raft(vec![7; size].into()).encode(&mut wire);
        }

        let mut input = BytesMut::new();
        for size in sizes {
            let message = loop {
                if let Some(Frame::Raft(message)) = Frame::decode(&mut input).unwrap() {
                    break message;
                }
                let room = input.capacity() - input.len();
                assert!(room > 0);
                input.put(wire.split_to(room.min(wire.len())));
            };
            assert!(message == vec![7; size]);
            // The frame ends its buffer, or it is in one of the small ones.
            let limit = if size > READ_BUFFER_BYTES { 0 } else { READ_BUFFER_BYTES };
            assert!(input.capacity() <= limit, "{} bytes after {size}", input.capacity());
        }
    }
}
