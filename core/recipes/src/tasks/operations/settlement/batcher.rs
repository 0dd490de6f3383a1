//! Combines the writes that are waiting at the same moment into one multi.
//!
//! The batcher uses no timer. It sends a write at once unless earlier batches are still in flight,
//! so batches only grow under load.

use futures::stream::{FuturesUnordered, StreamExt};
use pinfold_client::{Client, Error, MultiOp, SessionState};
use tokio::sync::{mpsc, oneshot};

use crate::base::bulk::{self, max_batch_bytes};
use crate::base::session::{ErrorClass, classify, session_ended_error};

/// The preferred size of a batch in bytes, which is far below ZooKeeper's default request limit.
const MAX_BATCH_BYTES: usize = 128 << 10;
/// The maximum number of batches in flight. With two, the server works on one batch while the reply
/// to the other is on its way.
const MAX_IN_FLIGHT: usize = 2;

/// Sends writes in batches on one session. The background task ends when the last clone is dropped.
#[derive(Clone, Debug)]
pub(crate) struct Batcher {
    client: Client,
    writes: mpsc::UnboundedSender<QueuedWrite>,
}

struct QueuedWrite {
    ops: Vec<MultiOp>,
    bytes: usize,
    /// Receives `None` if the server has rejected a batch that also contained other writes.
    reply: oneshot::Sender<Option<Result<(), Error>>>,
}

impl Batcher {
    pub(crate) fn start(client: &Client) -> Batcher {
        let (writes, queued) = mpsc::unbounded_channel();
        tokio::spawn(run(client.clone(), queued));
        Batcher { client: client.clone(), writes }
    }

    /// Applies `ops` atomically. The outcome is the same as for a multi of their own: if the server
    /// rejects the batch, the operations that `rebuild` returns are sent by themselves.
    pub(crate) async fn multi(
        &self,
        ops: Vec<MultiOp>,
        rebuild: impl FnOnce() -> Vec<MultiOp>,
    ) -> Result<(), Error> {
        let bytes = ops.iter().map(|op| self.client.multi_op_size(op)).sum();
        // Small writes, such as starts, must not wait behind a series of large ones.
        if bytes > batch_limit(&self.client) {
            return bulk::multi(&self.client, ops).await.map(drop);
        }
        let (reply, outcome) = oneshot::channel();
        // Both channels only close early if the runtime shuts down.
        drop(self.writes.send(QueuedWrite { ops, bytes, reply }));
        match outcome.await {
            Ok(Some(outcome)) => outcome,
            Ok(None) => bulk::multi(&self.client, rebuild()).await.map(drop),
            Err(_) => Err(session_ended_error(SessionState::Closed)),
        }
    }
}

/// Returns the size limit of a batch, in bytes. A larger write is sent by itself.
pub(crate) fn batch_limit(client: &Client) -> usize {
    MAX_BATCH_BYTES.min(max_batch_bytes(client) / 2)
}

async fn run(client: Client, mut queued: mpsc::UnboundedReceiver<QueuedWrite>) {
    let mut in_flight = FuturesUnordered::new();
    loop {
        let first = tokio::select! {
            biased;
            Some(()) = in_flight.next() => continue,
            Some(first) = queued.recv(), if in_flight.len() < MAX_IN_FLIGHT => first,
            else => return,
        };
        let (mut batch, mut bytes) = (Vec::new(), 0);
        let mut next = Some(first);
        while let Some(write) = next {
            let is_full = !batch.is_empty() && bytes + write.bytes > batch_limit(&client);
            if is_full {
                in_flight.push(send(&client, std::mem::take(&mut batch)));
                bytes = 0;
            }
            bytes += write.bytes;
            batch.push(write);
            next = if is_full { None } else { queued.try_recv().ok() };
        }
        in_flight.push(send(&client, batch));
    }
}

/// Sends a batch as one multi.
async fn send(client: &Client, mut batch: Vec<QueuedWrite>) {
    let mut ops = Vec::with_capacity(batch.iter().map(|write| write.ops.len()).sum());
    batch.iter_mut().for_each(|write| ops.append(&mut write.ops));
    let outcome = client.multi(ops).await.map(drop);
    let is_rejected = outcome.as_ref().is_err_and(|error| classify(error) == ErrorClass::Rejected);
    let outcome = (batch.len() == 1 || !is_rejected).then_some(outcome);
    batch.into_iter().for_each(|write| drop(write.reply.send(outcome.clone())));
}
