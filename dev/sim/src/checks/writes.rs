//! Checks that acknowledged writes are durable and correctly ordered.
//!
//! Each acknowledged write must appear in the log exactly once, with the zxid and the error code
//! from its reply. It must be ordered after every write that was acknowledged before it was sent. A
//! `sync` must also observe all of those earlier writes, and any other reply must observe those
//! that were acknowledged at least one lease before its request was sent.

use std::collections::BTreeMap;

use pinfold_proto::ErrorCode;
use pinfold_proto::records::ReplyHeader;
use pinfold_state::Entry;

/// The documented bound on the staleness of a read.
const MAX_STALENESS_MS: u64 = 2000;

/// A client request that has been committed to the log.
struct CommittedWrite {
    session: i64,
    cxid: i32,
    error: i32,
}

/// The committed writes. A client's write reply is checked against these writes.
#[derive(Default)]
pub(crate) struct Writes {
    by_zxid: BTreeMap<i64, CommittedWrite>,
    /// The highest zxid of any write that has been acknowledged to a client.
    pub(crate) acknowledged: i64,
    /// The value of `acknowledged` at each time at which it rose.
    acknowledged_at: BTreeMap<u64, i64>,
}

impl Writes {
    /// Records a committed write and its error code, which is 0 on success.
    pub(crate) fn on_committed(&mut self, zxid: i64, entry: &Entry, error: i32) {
        let write = CommittedWrite { session: entry.session_id, cxid: entry.cxid, error };
        self.by_zxid.insert(zxid, write);
    }

    /// Checks the reply to a write. `acknowledged` is the highest zxid that any client had received
    /// for a write before this write was sent.
    pub(crate) fn check_write(
        &mut self,
        session: i64,
        header: ReplyHeader,
        is_multi: bool,
        acknowledged: i64,
        now_ms: u64,
    ) -> Result<(), String> {
        self.check_committed(session, header, is_multi)?;
        let zxid = header.zxid;
        if zxid <= acknowledged {
            return Err(format!(
                "write {zxid:#x} was sent after {acknowledged:#x} had been acknowledged"
            ));
        }
        self.acknowledged = self.acknowledged.max(zxid);
        self.acknowledged_at.insert(now_ms, self.acknowledged);
        Ok(())
    }

    /// Checks that the reply to a request that was sent at `sent_ms` is recent enough.
    pub(crate) fn check_staleness(&self, zxid: i64, sent_ms: u64) -> Result<(), String> {
        let mut older = self.acknowledged_at.range(..sent_ms.saturating_sub(MAX_STALENESS_MS));
        let Some((at_ms, required)) = older.next_back() else { return Ok(()) };
        verify!(
            zxid >= *required,
            "a request that was sent at {sent_ms} ms was answered at zxid {zxid:#x}, but \
             {required:#x} had been acknowledged at {at_ms} ms"
        )
    }

    fn check_committed(
        &self,
        session: i64,
        ReplyHeader { xid, zxid, err }: ReplyHeader,
        is_multi: bool,
    ) -> Result<(), String> {
        if [ErrorCode::SessionExpired.code(), ErrorCode::SessionMoved.code()].contains(&err) {
            return Ok(());
        }
        match self.by_zxid.get(&zxid) {
            Some(write) if write.session == session && write.cxid == xid => {
                // A server that is full logs a refused write as one that is certain to fail.
                let is_refused = err == ErrorCode::QuotaExceeded.code() && write.error != 0;
                verify!(
                    is_multi || is_refused || write.error == err,
                    "write {zxid:#x} returned code {err}, expected {}",
                    write.error
                )
            }
            Some(CommittedWrite { session, cxid, error }) => Err(format!(
                "request {xid} returned code {err} at zxid {zxid:#x}, but that zxid belongs to \
                 request {cxid} of session {session:#x} with code {error}"
            )),
            None => {
                Err(format!("write {zxid:#x} of request {xid} was acknowledged but not committed"))
            }
        }
    }
}

/// Checks the reply to a `sync`. `acknowledged` is the highest zxid that had been acknowledged when
/// the request was sent.
pub(crate) fn check_sync(zxid: i64, acknowledged: i64) -> Result<(), String> {
    if zxid < acknowledged {
        Err(format!("a sync returned zxid {zxid:#x} after {acknowledged:#x} had been acknowledged"))
    } else {
        Ok(())
    }
}
