//! Reads and writes snapshots in ZooKeeper's format.
//!
//! A snapshot contains the sessions, a numbered table of ACLs, the znodes and a checksum. Parents
//! come before their children. Newer ZooKeeper releases append two more sections: the tree digest
//! and the last zxid. Each of these sections ends with its own checksum. Older releases ignore both
//! sections.

use std::collections::HashMap;
use std::io::{self, Write};
use std::sync::Arc;

use adler2::Adler32;
use bytes::{BufMut, BytesMut};
use pinfold_proto::acl::Acl;
use pinfold_proto::jute;
use serde::Deserialize;

use super::FileError;
use super::history::{History, RecordedDigest, Stored, StoredStat};
use crate::acl::AclList;
use crate::initial::ROOT;
use crate::node::Node;
use crate::snapshot::Snapshot;

/// The start of every snapshot, which is `ZKSN` followed by the version number 2.
const MAGIC: [u8; 8] = [b'Z', b'K', b'S', b'N', 0, 0, 0, 2];
/// The marker that terminates the list of znodes and follows each checksum.
const END: &str = "/";
/// The ACL number that stands for the open ACL, which grants all permissions to every client.
const OPEN_ACL: i64 = -1;
/// The version of ZooKeeper's digest algorithm.
pub(super) const DIGEST_VERSION: i32 = 2;
/// The sizes in bytes of the digest section and the last-zxid section, including their checksums.
const DIGEST_BYTES: usize = 33;
const ZXID_BYTES: usize = 21;
/// The number of bytes to buffer before writing to the output.
const FLUSH_BYTES: usize = 64 << 10;

#[derive(Deserialize)]
struct StoredNode<'a> {
    #[serde(borrow)]
    data: Option<&'a [u8]>,
    acl: i64,
    stat: StoredStat,
}

struct Input<'a> {
    bytes: &'a [u8],
    offset: usize,
    sum: Adler32,
    /// The number of input bytes that have been added to `sum`.
    summed: usize,
}

impl<'a> Input<'a> {
    fn read<T: Deserialize<'a>>(&mut self, what: &str) -> Result<T, FileError> {
        let rest = &self.bytes[self.offset..];
        let (value, remainder) = jute::from_bytes_prefix(rest)
            .map_err(|error| FileError::new(self.offset, format!("cannot read {what}: {error}")))?;
        self.offset = self.bytes.len() - remainder.len();
        Ok(value)
    }

    /// Reads a checksum and verifies it against all preceding bytes.
    fn verify_checksum(&mut self) -> Result<(), FileError> {
        self.sum.write_slice(&self.bytes[self.summed..self.offset]);
        self.summed = self.offset;
        let offset = self.offset;
        let expected = i64::from(self.sum.checksum());
        let (sum, _): (i64, &str) = self.read("the checksum")?;
        if sum == expected {
            Ok(())
        } else {
            Err(FileError::new(offset, "snapshot checksum mismatch"))
        }
    }

    fn remaining(&self) -> usize {
        self.bytes.len() - self.offset
    }
}

impl History {
    /// Parses an entire snapshot.
    ///
    /// `zxid` is the number from the snapshot's file name. If it is `None`, the snapshot must
    /// record its own last zxid, as snapshots from ZooKeeper 3.9 do.
    ///
    /// # Errors
    /// Returns an error if `bytes` is not a snapshot, is truncated, has an incorrect checksum, or
    /// has no known last zxid.
    pub fn read_snapshot(bytes: &[u8], zxid: Option<i64>) -> Result<History, FileError> {
        if !bytes.starts_with(&MAGIC) {
            return Err(FileError::new(0, "not a ZooKeeper snapshot: invalid header"));
        }
        let mut input = Input { bytes, offset: 0, sum: Adler32::new(), summed: 0 };
        let _: (i64, i64) = input.read("the header")?;
        let mut history = History::empty();
        for _ in 0..input.read::<i32>("the number of sessions")? {
            let (id, timeout_ms): (i64, i32) = input.read("a session")?;
            history.sessions.insert(id, timeout_ms);
        }
        let mut acls = HashMap::from([(OPEN_ACL, Arc::new(Acl::open_unsafe()))]);
        for _ in 0..input.read::<i32>("the number of ACLs")? {
            let (number, list): (i64, AclList) = input.read("an ACL")?;
            acls.insert(number, Arc::new(list));
        }
        let mut uses_open_acl = false;
        loop {
            let path: &str = input.read("the path of a znode")?;
            if path == END {
                break;
            }
            let node: StoredNode<'_> = input.read("a znode")?;
            uses_open_acl |= node.acl == OPEN_ACL;
            let acl = acls.get(&node.acl).cloned();
            history.insert(path, Stored { data: node.data.map(Arc::from), acl, stat: node.stat });
        }
        input.verify_checksum()?;
        // Both trailing sections are optional, because ZooKeeper can be configured to omit either
        // one.
        if input.remaining() >= DIGEST_BYTES {
            let (zxid, version, digest): (i64, i32, i64) = input.read("the digest")?;
            input.verify_checksum()?;
            history.digest = RecordedDigest::new(zxid, version, digest, true);
            history.expect_zxid(zxid);
        }
        let mut recorded_zxid = None;
        if input.remaining() >= ZXID_BYTES {
            recorded_zxid = Some(input.read::<i64>("the last zxid")?);
            input.verify_checksum()?;
        }
        let missing = || FileError::new(bytes.len(), "the snapshot does not record its last zxid");
        history.last_zxid = zxid.or(recorded_zxid).ok_or_else(missing)?;
        history.expect_zxid(recorded_zxid.unwrap_or_default());
        // The format does not name its writer. ZooKeeper gives its built-in znodes the number
        // `OPEN_ACL`, which `write_snapshot` never uses.
        let digest_zxid = history.digest.map(|digest| digest.zxid);
        history.is_from_pinfold = !uses_open_acl
            && recorded_zxid == Some(history.last_zxid)
            && digest_zxid == recorded_zxid;
        Ok(history)
    }
}

struct Output<W> {
    out: W,
    buffer: BytesMut,
    sum: Adler32,
}

impl<W: Write> Output<W> {
    fn flush(&mut self) -> io::Result<()> {
        self.sum.write_slice(&self.buffer);
        self.out.write_all(&self.buffer)?;
        self.buffer.clear();
        Ok(())
    }

    fn text(&mut self, text: &str) {
        self.buffer.put_i32(text.len() as i32);
        self.buffer.put_slice(text.as_bytes());
    }

    fn write_checksum(&mut self) -> io::Result<()> {
        self.flush()?;
        self.buffer.put_i64(self.sum.checksum().into());
        self.text(END);
        self.flush()
    }

    fn node(&mut self, path: &str, node: &Node, list: i64) {
        self.text(if path == ROOT { "" } else { path });
        self.buffer.put_i32(node.data.as_ref().map_or(-1, |data| data.len() as i32));
        self.buffer.put_slice(node.data.as_deref().unwrap_or_default());
        for number in [list, node.czxid, node.mzxid, node.ctime_ms, node.mtime_ms] {
            self.buffer.put_i64(number);
        }
        for number in [node.version, node.creations, node.aversion] {
            self.buffer.put_i32(number);
        }
        self.buffer.put_i64(node.owner);
        self.buffer.put_i64(node.pzxid);
    }
}

/// Writes a snapshot in the format of ZooKeeper 3.9, which older releases can also read.
///
/// # Errors
/// Returns any I/O error from writing to `out`.
pub fn write_snapshot(snapshot: &Snapshot, out: impl Write) -> io::Result<()> {
    let mut output =
        Output { out, buffer: BytesMut::with_capacity(2 * FLUSH_BYTES), sum: Adler32::new() };
    output.buffer.put_slice(&MAGIC);
    output.buffer.put_i64(-1);
    output.buffer.put_i32(snapshot.sessions().len() as i32);
    for (id, session) in snapshot.sessions().iter() {
        output.buffer.put_i64(id);
        output.buffer.put_i32(session.timeout_ms);
    }
    // We identify an ACL by its address. This works because equal ACLs share one allocation, and
    // the snapshot keeps that allocation alive.
    let mut acls: HashMap<usize, (i64, &Arc<AclList>)> = HashMap::new();
    for (_, node) in snapshot.nodes() {
        let next = acls.len() as i64 + 1;
        acls.entry(Arc::as_ptr(&node.acl) as usize).or_insert((next, &node.acl));
    }
    let mut numbered: Vec<_> = acls.values().collect();
    numbered.sort_unstable_by_key(|(number, _)| *number);
    output.buffer.put_i32(numbered.len() as i32);
    for (number, list) in numbered {
        output.buffer.put_i64(*number);
        jute::write(&mut output.buffer, &***list);
    }
    for (path, node) in snapshot.walk() {
        let list =
            acls.get(&(Arc::as_ptr(&node.acl) as usize)).map_or(OPEN_ACL, |(number, _)| *number);
        output.node(&path, &node, list);
        if output.buffer.len() >= FLUSH_BYTES {
            output.flush()?;
        }
    }
    output.text(END);
    output.write_checksum()?;
    output.buffer.put_i64(snapshot.last_zxid());
    output.buffer.put_i32(DIGEST_VERSION);
    output.buffer.put_i64(snapshot.zookeeper_digest());
    output.write_checksum()?;
    output.buffer.put_i64(snapshot.last_zxid());
    output.write_checksum()?;
    output.out.flush()
}

/// Returns the number of bytes that [`write_snapshot`] would write.
pub fn snapshot_size(snapshot: &Snapshot) -> u64 {
    struct Count(u64);
    impl Write for Count {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0 += bytes.len() as u64;
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let mut count = Count(0);
    // Writing to `Count` cannot fail.
    let _ = write_snapshot(snapshot, &mut count);
    count.0
}
