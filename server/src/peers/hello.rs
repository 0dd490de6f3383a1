//! The handshake at the start of every connection between servers.
//!
//! ```text
//! hello:    magic 8 | version u16 | cluster u64 | from u64 | to u64 | checksum u32
//! response: magic 8 | version u16 | kind u8 | number u64 | length u32 | body | checksum u32
//! ```
//!
//! The body holds the responder's capabilities in a welcome, and otherwise its cluster's initial
//! members, if any.

use std::io;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use pinfold_replication::{Membership, NodeId};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::log_store::ClusterInfo;

const MAGIC: &[u8; 8] = b"PINFPEER";
const VERSION: u16 = 1;
pub(crate) const HELLO: usize = 8 + 2 + 3 * 8 + 4;
const RESPONSE_BYTES: usize = 8 + 2 + 1 + 8 + 4;
const MAX_BODY_BYTES: usize = 1 << 16;

/// The names of the optional features that this server has, separated by commas.
///
/// To add a frame or a log entry that the last release would reject, add a name, and use the
/// feature only with peers that have announced it. A peer ignores the names that it does not know.
// Read by 0.2.0, which waits for both names. Every server of that release has these features.
const CAPABILITIES: &[u8] = b"inherited-acls,advanced-zxids";

/// The bit that marks a request for consent to bootstrap.
///
/// A server without a cluster sends its 32-bit run ID in the cluster field. The server also sets
/// this bit if it wants to bootstrap. A real cluster ID is always larger than any such value, so
/// the receiver can tell them apart.
const WANTS_BOOTSTRAP: u64 = 1 << 32;

/// The first message on a peer connection, which identifies both servers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hello {
    pub(crate) caller: Caller,
    pub(crate) from: NodeId,
    pub(crate) to: NodeId,
}

/// The cluster status of the connecting server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Caller {
    /// The server is a member of the cluster with this ID.
    Member(u64),
    /// The server has not joined a cluster yet.
    New {
        /// A random ID for this run of the process, or 0 if the server has no run ID. Peers use the
        /// ID to detect a restart, since the data directory may have been wiped between two runs.
        run_id: u32,
        /// `true` if the server is asking for consent to bootstrap a cluster.
        wants_bootstrap: bool,
    },
}

/// The response to a [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HelloResponse {
    /// The connection is accepted, and frames may follow.
    Welcome,
    /// The responder has not joined a cluster yet.
    New {
        /// `true` if the responder allows the caller to bootstrap a cluster.
        consents: bool,
    },
    /// The responder belongs to the given cluster. If the caller is a new server, it may join that
    /// cluster. If the caller belongs to a different cluster, it is rejected.
    Member(ClusterInfo),
    /// The responder bootstrapped this cluster and confirms that the caller is an original member.
    Invited(ClusterInfo),
    /// The responder has data but has not yet read which cluster it belongs to.
    Recovering,
    /// The hello was addressed to a different server ID. Contains the responder's actual ID.
    WrongId { actual_id: NodeId },
}

impl Caller {
    fn number(self) -> u64 {
        match self {
            Caller::Member(cluster) => cluster,
            Caller::New { run_id, wants_bootstrap } => {
                u64::from(run_id) | if wants_bootstrap { WANTS_BOOTSTRAP } else { 0 }
            }
        }
    }

    fn from_number(number: u64) -> Caller {
        match number & !WANTS_BOOTSTRAP & !u64::from(u32::MAX) {
            0 => Caller::New {
                run_id: number as u32,
                wants_bootstrap: number & WANTS_BOOTSTRAP != 0,
            },
            _ => Caller::Member(number),
        }
    }
}

impl Hello {
    pub(crate) async fn send(&self, socket: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let mut out = BytesMut::with_capacity(HELLO);
        out.put_slice(MAGIC);
        out.put_u16_le(VERSION);
        out.put_u64_le(self.caller.number());
        out.put_u64_le(self.from);
        out.put_u64_le(self.to);
        append_checksum(&mut out);
        socket.write_all(&out).await?;
        socket.flush().await
    }

    pub(crate) async fn receive(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Hello> {
        let mut bytes = [0; HELLO];
        socket.read_exact(&mut bytes).await?;
        let mut input = &bytes[..];
        version(&mut input)?;
        verify_checksum(&bytes)?;
        let caller = Caller::from_number(input.get_u64_le());
        Ok(Hello { caller, from: input.get_u64_le(), to: input.get_u64_le() })
    }
}

impl HelloResponse {
    pub(crate) async fn send(&self, socket: &mut (impl AsyncWrite + Unpin)) -> io::Result<()> {
        let mut out = BytesMut::with_capacity(RESPONSE_BYTES + 64);
        out.put_slice(MAGIC);
        out.put_u16_le(VERSION);
        let (kind, number, body) = match self {
            HelloResponse::Welcome => (1, 0, Bytes::from_static(CAPABILITIES)),
            HelloResponse::New { consents } => (2, u64::from(*consents), Bytes::new()),
            HelloResponse::Member(ClusterInfo { cluster, initial_members, joined_late }) => {
                (if *joined_late { 3 } else { 5 }, *cluster, initial_members.encode())
            }
            HelloResponse::Invited(ClusterInfo { cluster, initial_members, .. }) => {
                (6, *cluster, initial_members.encode())
            }
            HelloResponse::Recovering => (7, 0, Bytes::new()),
            HelloResponse::WrongId { actual_id } => (4, *actual_id, Bytes::new()),
        };
        out.put_u8(kind);
        out.put_u64_le(number);
        out.put_u32_le(body.len() as u32);
        out.put_slice(&body);
        append_checksum(&mut out);
        socket.write_all(&out).await?;
        socket.flush().await
    }

    pub(crate) async fn receive(
        socket: &mut (impl AsyncRead + Unpin),
    ) -> io::Result<HelloResponse> {
        let mut bytes = vec![0; RESPONSE_BYTES];
        socket.read_exact(&mut bytes).await?;
        let mut input = &bytes[..];
        version(&mut input)?;
        let kind = input.get_u8();
        let number = input.get_u64_le();
        let length = input.get_u32_le() as usize;
        if length > MAX_BODY_BYTES {
            return Err(invalid("the peer's hello response is too long".to_owned()));
        }
        bytes.resize(RESPONSE_BYTES + length + 4, 0);
        socket.read_exact(&mut bytes[RESPONSE_BYTES..]).await?;
        verify_checksum(&bytes)?;
        let body = &bytes[RESPONSE_BYTES..RESPONSE_BYTES + length];
        match kind {
            1 => Ok(HelloResponse::Welcome),
            2 => Ok(HelloResponse::New { consents: number > 0 }),
            3 | 5 | 6 => {
                let initial_members = Membership::decode(body)
                    .ok_or_else(|| invalid("invalid initial members".to_owned()))?;
                let cluster_info =
                    ClusterInfo { cluster: number, initial_members, joined_late: kind == 3 };
                Ok(match kind {
                    6 => HelloResponse::Invited(cluster_info),
                    _ => HelloResponse::Member(cluster_info),
                })
            }
            7 => Ok(HelloResponse::Recovering),
            4 => Ok(HelloResponse::WrongId { actual_id: number }),
            _ => Err(invalid(format!("unknown hello response type {kind}"))),
        }
    }
}

fn append_checksum(out: &mut BytesMut) {
    let checksum = crc32fast::hash(out);
    out.put_u32_le(checksum);
}

fn verify_checksum(bytes: &[u8]) -> io::Result<()> {
    match bytes.split_last_chunk::<4>() {
        Some((rest, checksum)) if crc32fast::hash(rest) == u32::from_le_bytes(*checksum) => Ok(()),
        _ => Err(invalid("checksum mismatch in the peer handshake".to_owned())),
    }
}

fn version(input: &mut &[u8]) -> io::Result<()> {
    if input.copy_to_bytes(MAGIC.len())[..] != MAGIC[..] {
        return Err(invalid("the peer is not a Pinfold server".to_owned()));
    }
    match input.get_u16_le() {
        VERSION => Ok(()),
        other => {
            let text = format!("unsupported peer protocol version {other}; expected {VERSION}");
            Err(invalid(text))
        }
    }
}

fn invalid(text: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, text)
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn receive_error(bytes: &[u8]) -> String {
        Hello::receive(&mut &bytes[..])
            .await
            .map_or_else(|error| error.to_string(), |_| String::new())
    }

    #[test]
    fn caller_round_trips_through_the_cluster_field() {
        let new_callers = [(0, false), (u32::MAX, true)]
            .map(|(run_id, wants_bootstrap)| Caller::New { run_id, wants_bootstrap });
        for caller in
            new_callers.into_iter().chain([Caller::Member(1 << 33), Caller::Member(u64::MAX)])
        {
            assert_eq!(Caller::from_number(caller.number()), caller);
        }
    }

    /// Returns the bytes of a welcome with this number and body.
    fn welcome(number: u64, body: &str) -> BytesMut {
        let mut out = BytesMut::from(&b"PINFPEER\x01\x00\x01"[..]);
        out.put_u64_le(number);
        out.put_u32_le(body.len() as u32);
        out.put_slice(body.as_bytes());
        append_checksum(&mut out);
        out
    }

    // Read by 0.2.0.
    #[tokio::test]
    async fn welcome_has_the_names_that_the_last_release_reads() {
        let mut sent = Vec::new();
        HelloResponse::Welcome.send(&mut sent).await.unwrap();
        assert_eq!(sent, welcome(0, "inherited-acls,advanced-zxids"));
    }

    #[tokio::test]
    async fn welcome_of_another_release_is_accepted() {
        let bytes = welcome(1, "inherited-acls,unknown");
        assert_eq!(HelloResponse::receive(&mut &bytes[..]).await.unwrap(), HelloResponse::Welcome);
    }

    #[tokio::test]
    async fn bad_magic_version_and_checksum_have_distinct_errors() {
        let hello = Hello { caller: Caller::Member(7 << 40), from: 1, to: 2 };
        let mut bytes = Vec::new();
        hello.send(&mut bytes).await.unwrap();
        assert_eq!(Hello::receive(&mut &bytes[..]).await.unwrap(), hello);
        let change = |at: usize| {
            let mut other = bytes[..HELLO - 4].to_vec();
            other[at] ^= 2;
            let mut other = BytesMut::from(&other[..]);
            append_checksum(&mut other);
            other
        };
        assert_eq!(receive_error(&change(0)).await, "the peer is not a Pinfold server");
        let version = receive_error(&change(MAGIC.len())).await;
        assert_eq!(version, "unsupported peer protocol version 3; expected 1");
        bytes[HELLO - 5] ^= 1;
        assert_eq!(receive_error(&bytes).await, "checksum mismatch in the peer handshake");
    }
}
