//! Transfers a snapshot to a peer that is too far behind to catch up from the log.
//!
//! The transfer uses its own connection, so it does not delay other frames. A rate limit leaves
//! bandwidth for those frames. After the last block, the sender sends the consensus message that
//! announces the snapshot.

use std::io;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use pinfold_replication::{SnapshotMeta, StoreError};
use pinfold_storage::{SnapshotId, SnapshotStore, SnapshotWriter};
use tokio::io::AsyncWriteExt;
use tokio::time::{Instant, sleep, timeout};

use crate::config::Member;
use crate::log_store::Suspects;
use crate::message::{Frame, SnapshotOffer};
use crate::peers::connector::Connector;
use crate::peers::hello::{Hello, HelloResponse};

/// The time limit for the peer to accept one block, or to store the snapshot after the last one.
/// The sender keeps its log during a transfer, so a hung peer must not prolong it without limit.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// A snapshot to send to a peer.
pub(crate) struct OutgoingSnapshot {
    pub(crate) store: SnapshotStore,
    pub(crate) meta: SnapshotMeta,
    /// The consensus message that makes the peer install the snapshot.
    pub(crate) announcement: Bytes,
}

/// Sends a snapshot followed by its announcement, and waits until the peer has stored it durably. A
/// `bytes_per_second` of 0 disables the rate limit. A damaged file is reported to `suspects`.
pub(crate) async fn send(
    connector: &Connector,
    hello: Hello,
    peer: Member,
    snapshot: OutgoingSnapshot,
    suspects: Suspects,
    bytes_per_second: usize,
) -> io::Result<()> {
    let OutgoingSnapshot { store, meta, announcement } = snapshot;
    let id = SnapshotId { index: meta.index, term: meta.term };
    let opened = connector.environment.offload(move || store.open_checked(id)).await?;
    let unreadable = |error| io::Error::other(suspects.report_snapshot(id, error));
    let reader = opened.map_err(unreadable)?;

    let mut socket = connector.connect(&connector.resolve(&peer).await?, None).await?;
    hello.send(&mut socket).await?;
    let response = timeout(STALL_TIMEOUT, HelloResponse::receive(&mut socket)).await??;
    if response != HelloResponse::Welcome {
        return Err(io::Error::other("the peer rejected the snapshot connection"));
    }

    let mut out = BytesMut::new();
    let note = meta.membership.encode();
    Frame::SnapshotStart(SnapshotOffer { index: id.index, term: id.term, note }).encode(&mut out);
    let started = Instant::now();
    let mut sent = 0;
    for block in reader {
        let block = block.map_err(unreadable)?;
        sent += block.len();
        Frame::SnapshotBlock(block).encode(&mut out);
        timeout(STALL_TIMEOUT, socket.write_all_buf(&mut out)).await??;
        if bytes_per_second > 0 {
            let due = Duration::from_secs_f64(sent as f64 / bytes_per_second as f64);
            sleep(due.saturating_sub(started.elapsed())).await;
        }
    }

    // The announcement comes last, because the peer can only install a complete file.
    Frame::SnapshotEnd(announcement).encode(&mut out);
    let finish = async {
        socket.write_all_buf(&mut out).await?;
        socket.flush().await?;
        HelloResponse::receive(&mut socket).await
    };
    match timeout(STALL_TIMEOUT, finish).await?? {
        HelloResponse::Welcome => Ok(()),
        other => Err(io::Error::other(format!("unexpected response to a snapshot: {other:?}"))),
    }
}

/// The receiving side of a snapshot transfer.
#[derive(Debug, Default)]
pub(crate) struct IncomingSnapshot(Option<SnapshotWriter>);

impl IncomingSnapshot {
    /// Starts writing a new snapshot, discarding any incomplete one.
    pub(crate) fn begin(
        &mut self,
        store: &SnapshotStore,
        offer: &SnapshotOffer,
    ) -> Result<(), StoreError> {
        let id = SnapshotId { index: offer.index, term: offer.term };
        self.0 = Some(store.create(id, &offer.note).map_err(StoreError::new)?);
        Ok(())
    }

    /// Writes the next block of the snapshot.
    pub(crate) fn add(&mut self, block: &[u8]) -> Result<(), StoreError> {
        let writer = self.0.as_mut().ok_or_else(|| {
            StoreError::message("received a snapshot block outside of a transfer")
        })?;
        writer.write_block(block).map_err(StoreError::new)
    }

    /// Completes the snapshot. It is durable when this returns.
    pub(crate) fn finish(&mut self) -> Result<(), StoreError> {
        let writer = self
            .0
            .take()
            .ok_or_else(|| StoreError::message("received a snapshot end outside of a transfer"))?;
        writer.finish().map(drop).map_err(StoreError::new)
    }
}
