//! The wire format of Raft messages.
//!
//! A message consists of a checksum, a format version and a fixed sequence of fields. Servers never
//! exchange the protobuf encoding of the `raft` crate, so the protobuf parser (RUSTSEC-2024-0437)
//! is not exposed to untrusted input.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use raft::eraftpb::{Message, MessageType};

use crate::store::{EntryKind, LogEntry, SnapshotMeta};
use crate::{Error, Membership, translate};

const VERSION: u8 = 1;
/// The space that is reserved for the fields other than the entries, in bytes.
const FIELD_BYTES: usize = 160;
/// The size of an entry's index, term, kind and length, in bytes.
const ENTRY_HEADER_BYTES: usize = 21;
/// The size of the smallest message whose entries are not copied out of it, in bytes. A smaller
/// message may be part of a much larger read buffer, which its entries must not keep alive.
const MIN_SHARED_BYTES: usize = 32 << 10;

/// The message types that servers exchange. A type is encoded as its index in this array.
const KINDS: [MessageType; 13] = [
    MessageType::MsgAppend,
    MessageType::MsgAppendResponse,
    MessageType::MsgRequestVote,
    MessageType::MsgRequestVoteResponse,
    MessageType::MsgSnapshot,
    MessageType::MsgHeartbeat,
    MessageType::MsgHeartbeatResponse,
    MessageType::MsgTransferLeader,
    MessageType::MsgTimeoutNow,
    MessageType::MsgReadIndex,
    MessageType::MsgReadIndexResp,
    MessageType::MsgRequestPreVote,
    MessageType::MsgRequestPreVoteResponse,
];

/// Encodes a message for a peer. Returns `None` if the message type is local to a node.
///
/// The sender and the recipient are encoded as `raft` IDs, without conversion to `NodeId`.
pub(crate) fn encode(message: &Message) -> Option<Bytes> {
    let kind = KINDS.iter().position(|kind| *kind == message.get_msg_type())?;
    let sizes = message.entries.iter().map(|entry| ENTRY_HEADER_BYTES + entry.data.len());
    let mut out = BytesMut::with_capacity(FIELD_BYTES + sizes.sum::<usize>());
    // The checksum covers the rest of the message, so it is filled in last.
    out.put_u32_le(0);
    out.put_u8(VERSION);
    out.put_u8(kind as u8);
    out.put_u8(u8::from(message.reject));
    for number in [
        message.to,
        message.from,
        message.term,
        message.log_term,
        message.index,
        message.commit,
        message.commit_term,
        message.request_snapshot,
        message.reject_hint,
        message.priority as u64,
    ] {
        out.put_u64_le(number);
    }
    put_bytes(&mut out, &message.context);

    let snapshot = message.get_snapshot();
    if snapshot.is_empty() {
        out.put_u8(0);
    } else {
        let meta = translate::snapshot_from_raft(snapshot);
        out.put_u8(1);
        out.put_u64_le(meta.index);
        out.put_u64_le(meta.term);
        put_bytes(&mut out, &meta.membership.encode());
    }

    out.put_u32_le(message.entries.len() as u32);
    for entry in message.get_entries() {
        let entry = translate::entry_from_raft(entry).ok()?;
        out.put_u64_le(entry.index);
        out.put_u64_le(entry.term);
        out.put_u8(entry.kind as u8);
        put_bytes(&mut out, &entry.data);
    }

    let checksum = crc32fast::hash(&out[4..]);
    out[..4].copy_from_slice(&checksum.to_le_bytes());
    Some(out.freeze())
}

/// Decodes a message that was produced by [`encode`].
pub(crate) fn decode(bytes: &[u8]) -> Result<Message, Error> {
    decode_with(bytes, |_, data| Bytes::copy_from_slice(data))
}

/// Decodes a message for a node whose log ends at `last_index`. The entries of a large message
/// share its buffer, which is freed when the last of them leaves the cache of the log.
///
/// If the message repeats entries, the node may keep only a few of the others, so they are copied.
pub(crate) fn decode_shared(bytes: &Bytes, last_index: u64) -> Result<Message, Error> {
    decode_with(bytes, |message, data| {
        if bytes.len() >= MIN_SHARED_BYTES && message.index >= last_index {
            bytes.slice_ref(data)
        } else {
            Bytes::copy_from_slice(data)
        }
    })
}

/// Decodes a message, and calls `keep` to take ownership of the data of each entry.
fn decode_with(bytes: &[u8], keep: impl Fn(&Message, &[u8]) -> Bytes) -> Result<Message, Error> {
    let invalid = |reason: &str| Error::BadMessage { reason: reason.to_owned() };
    let truncated = || invalid("the message is truncated");
    let mut input = bytes;
    let checksum = input.try_get_u32_le().map_err(|_| truncated())?;
    if crc32fast::hash(input) != checksum {
        return Err(invalid("checksum mismatch"));
    }
    let version = input.try_get_u8().map_err(|_| truncated())?;
    if version != VERSION {
        return Err(Error::BadMessage {
            reason: format!("unsupported format version {version}, expected {VERSION}"),
        });
    }
    decode_fields(&mut input, keep)
        .ok_or_else(truncated)?
        .ok_or_else(|| invalid("a field has an invalid value"))
}

/// Returns the commit index if `bytes` is a leader's notice that all entries that it has sent are
/// committed. This is cheap for any other message.
pub fn commit_notice(bytes: &[u8]) -> Option<u64> {
    /// An append message that is larger has entries.
    const MAX_BYTES: usize = 100;
    if bytes.len() > MAX_BYTES {
        return None;
    }
    let message = decode(bytes).ok()?;
    (message.get_msg_type() == MessageType::MsgAppend && message.commit == message.index)
        .then_some(message.commit)
}

/// Decodes the fields that follow the version. Returns `None` if the input is truncated and
/// `Some(None)` if a field is invalid.
fn decode_fields(
    input: &mut &[u8],
    keep: impl Fn(&Message, &[u8]) -> Bytes,
) -> Option<Option<Message>> {
    let mut message = Message::default();
    let kind = KINDS.get(usize::from(input.try_get_u8().ok()?)).copied();
    message.reject = input.try_get_u8().ok()? != 0;
    message.to = input.try_get_u64_le().ok()?;
    message.from = input.try_get_u64_le().ok()?;
    message.term = input.try_get_u64_le().ok()?;
    message.log_term = input.try_get_u64_le().ok()?;
    message.index = input.try_get_u64_le().ok()?;
    message.commit = input.try_get_u64_le().ok()?;
    message.commit_term = input.try_get_u64_le().ok()?;
    message.request_snapshot = input.try_get_u64_le().ok()?;
    message.reject_hint = input.try_get_u64_le().ok()?;
    message.priority = input.try_get_u64_le().ok()? as i64;
    message.context = Bytes::copy_from_slice(take_bytes(input)?);

    if input.try_get_u8().ok()? == 1 {
        let index = input.try_get_u64_le().ok()?;
        let term = input.try_get_u64_le().ok()?;
        let Some(membership) = Membership::decode(take_bytes(input)?) else {
            return Some(None);
        };
        message.set_snapshot(translate::snapshot_to_raft(&SnapshotMeta {
            index,
            term,
            membership,
        }));
    }

    for _ in 0..input.try_get_u32_le().ok()? {
        let index = input.try_get_u64_le().ok()?;
        let term = input.try_get_u64_le().ok()?;
        let kind = EntryKind::from_u8(input.try_get_u8().ok()?);
        let data = keep(&message, take_bytes(input)?);
        let entry = kind.map(|kind| LogEntry { index, term, kind, data });
        let Some(Ok(entry)) = entry.map(translate::entry_to_raft) else { return Some(None) };
        message.mut_entries().push(entry);
    }

    if input.has_remaining() {
        return Some(None);
    }
    Some(kind.map(|kind| {
        message.set_msg_type(kind);
        message
    }))
}

fn put_bytes(out: &mut BytesMut, bytes: &[u8]) {
    out.put_u32_le(bytes.len() as u32);
    out.put_slice(bytes);
}

fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = input.try_get_u32_le().ok()? as usize;
    input.split_off(..length)
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::{Entry, EntryType};

    use super::*;
    use crate::{MembershipChange, MembershipStep};

    fn sample_message() -> Message {
        let mut message = Message::default();
        message.set_msg_type(MessageType::MsgAppend);
        message.to = 2;
        message.from = 1;
        message.term = 7;
        message.priority = -3;
        message.context = Bytes::from_static(b"context");
        let data = Bytes::from_static(b"data");
        let normal = Entry { index: 5, term: 7, data, ..Entry::default() };
        let change = MembershipChange {
            steps: vec![MembershipStep::AddVoter(3)],
            data: Bytes::from_static(b"with it"),
        };
        let mut members = Entry { index: 6, term: 7, ..Entry::default() };
        members.set_entry_type(EntryType::EntryConfChangeV2);
        members.data = translate::change_to_protobuf(&change).unwrap();
        message.set_entries(vec![normal, members].into());
        let membership = Membership::single(1);
        message.set_snapshot(translate::snapshot_to_raft(&SnapshotMeta {
            index: 4,
            term: 2,
            membership,
        }));
        message
    }

    #[test]
    fn message_round_trips() {
        let message = sample_message();
        assert_eq!(decode(&encode(&message).unwrap()).unwrap(), message);
    }

    #[test]
    fn decode_rejects_truncated_and_corrupt_messages() {
        let bytes = encode(&sample_message()).unwrap();
        for at in 0..bytes.len() {
            assert!(decode(&bytes[..at]).is_err());
            let mut flipped = bytes.to_vec();
            flipped[at] ^= 0x10;
            assert!(decode(&flipped).is_err());
        }
    }

    #[test]
    fn only_a_large_message_of_new_entries_is_kept_alive() {
        let is_kept = |size: usize, last_index: u64| {
            let mut message = Message { index: 4, ..sample_message() };
            message.entries[0].data = vec![7; size].into();
            let bytes = encode(&message).unwrap();
            let decoded = decode_shared(&bytes, last_index).unwrap();
            assert_eq!(decoded, message);
            !bytes.is_unique()
        };
        assert!(is_kept(MIN_SHARED_BYTES, 4));
        assert!(!is_kept(MIN_SHARED_BYTES, 5));
        assert!(!is_kept(MIN_SHARED_BYTES / 2, 4));
    }
}
