//! Tracks the log writes that are not durable yet, and the messages that wait for them.
//!
//! A member of an ensemble keeps running during a sync, so heartbeats and read index requests are
//! not delayed. The next sync covers all entries that it has appended meanwhile. A standalone
//! server has no such messages, and waits for each sync.

use std::task::{Context, Poll};

use raft::Ready;
use raft::eraftpb::{Message, MessageType};

use super::RaftNode;
use crate::consensus::{Consensus, Error, Outgoing};
use crate::store::{LogStore, StoreError};

/// The writes that `raft` does not know to be durable.
#[derive(Default)]
pub(super) struct Writes {
    /// `true` if the node keeps running during a sync.
    is_background: bool,
    /// The writes that the running background sync covers.
    syncing: Option<Batch>,
    /// The writes that need another sync.
    unsynced: Option<Batch>,
}

/// The writes of consecutive `Ready` values.
#[derive(Default)]
struct Batch {
    /// The number of the last `Ready`.
    ready: u64,
    has_entries: bool,
    /// The messages that acknowledge these writes or earlier ones.
    acks: Vec<Message>,
}

impl Writes {
    /// Returns `true` if a peer is waiting for the next sync.
    pub(super) fn has_acks(&self) -> bool {
        self.unsynced.as_ref().is_some_and(|batch| !batch.acks.is_empty())
    }
}

impl<L: LogStore> RaftNode<L> {
    pub(crate) fn sync_in_background(&mut self) {
        self.writes.is_background = true;
    }

    pub(crate) fn synced_index(&self) -> u64 {
        self.raw.raft.raft_log.persisted
    }

    /// Like [`Consensus::persist`], but does not wait if the node syncs in the background. In that
    /// case, `context` is woken when the running sync ends.
    ///
    /// # Errors
    ///
    /// Returns [`Error::Store`] if the log store fails. This error is fatal.
    pub fn poll_persist(
        &mut self,
        context: &mut Context<'_>,
        send: &mut dyn FnMut(Outgoing),
    ) -> Result<(), Error> {
        if !self.writes.is_background {
            return self.persist(send);
        }
        self.poll_writes(context, send).map_err(|error| self.fatal(error))
    }

    /// Returns `true` if there are writes that only a call to `persist` will finish.
    pub(super) fn must_wait_for_writes(&self) -> bool {
        let Writes { is_background, syncing, unsynced } = &self.writes;
        (syncing.is_some() || unsynced.is_some()) && !is_background
    }

    /// Returns `true` if the next `Ready` may be written while earlier writes are not durable.
    /// `raft` requires that a candidate's log is durable, and a snapshot replaces the log.
    pub(super) fn may_sync_in_background(&self) -> bool {
        let raft = &self.raw.raft;
        self.writes.is_background
            && (raft.term, raft.vote) == (self.saved.term, self.saved.vote)
            && raft.snap().is_none()
    }

    /// Returns `true` if this server would win an election at once, before its log is durable.
    pub(super) fn would_lead_too_early(&self) -> bool {
        let raft = &self.raw.raft;
        raft.state != raft::StateRole::Leader
            && raft.raft_log.persisted < raft.raft_log.last_index()
            && raft.prs().has_quorum(&[raft.id].into_iter().collect())
    }

    /// Writes `ready` to the store, and sends each of its messages as early as is safe.
    ///
    /// `raft` requires that a persisted message waits until its `Ready` and all earlier ones are
    /// durable. This method departs from that in two ways. Both rely on the internals of `raft`, so
    /// its version is pinned, and an upgrade must check them again.
    ///
    /// 1. Only append responses wait for the log, because `raft` counts no other message as proof
    ///    that an entry is durable. The others wait only for the term and the vote. Otherwise, a
    ///    slow disk would delay the heartbeat responses on which every lease depends.
    /// 2. A candidate requests votes before it saves its term and its own vote, so that all servers
    ///    wait for their disks at the same time. The log that the request describes is already
    ///    durable. If the candidate crashes, it may vote for another server in that term, so it
    ///    must not win with the vote that it forgot: `step` drops every response until the term
    ///    is saved.
    pub(super) fn write_ready(
        &mut self,
        ready: &mut Ready,
        send: &mut dyn FnMut(Outgoing),
    ) -> Result<(), StoreError> {
        let mut messages = ready.take_persisted_messages();
        let mut take =
            |kind| messages.extract_if(.., |message| message.get_msg_type() == kind).collect();
        let acks: Vec<Message> = take(MessageType::MsgAppendResponse);
        if ready.entries().is_empty() && ready.snapshot().is_empty() {
            self.send_all(take(MessageType::MsgRequestVote), send);
        }

        let has_entries = self.write(ready)?;
        // These messages depend only on the term and the vote, which are durable now.
        self.send_all(messages, send);

        // A running sync does not cover this write, so add it to the next batch. Responses join
        // that batch even if nothing was written, because they may acknowledge earlier entries.
        let batch = self.writes.unsynced.get_or_insert_default();
        batch.ready = ready.number();
        batch.has_entries |= has_entries;
        batch.acks.extend(acks);
        Ok(())
    }

    /// Starts a background sync, unless one is running.
    pub(super) fn begin_sync(&mut self) {
        if self.writes.syncing.is_none() {
            self.writes.syncing = self.writes.unsynced.take();
            if self.writes.syncing.as_ref().is_some_and(|batch| batch.has_entries) {
                self.tail().store.begin_sync();
            }
        }
    }

    /// Waits until all writes are durable, and acknowledges them.
    pub(super) fn finish_writes(
        &mut self,
        send: &mut dyn FnMut(Outgoing),
    ) -> Result<(), StoreError> {
        let batches = [self.writes.syncing.take(), self.writes.unsynced.take()];
        if batches.iter().flatten().any(|batch| batch.has_entries) {
            self.tail().store.sync()?;
        }

        // `raft` must learn of durable writes in order, so the older batch comes first.
        for batch in batches.into_iter().flatten() {
            self.acknowledge(batch, send)?;
        }
        Ok(())
    }

    /// Acknowledges the writes whose sync has ended, and starts the next sync.
    fn poll_writes(
        &mut self,
        context: &mut Context<'_>,
        send: &mut dyn FnMut(Outgoing),
    ) -> Result<(), StoreError> {
        loop {
            self.begin_sync();
            let Some(batch) = self.writes.syncing.take() else { return Ok(()) };
            if batch.has_entries && self.tail().store.poll_sync(context)? == Poll::Pending {
                self.writes.syncing = Some(batch);
                return Ok(());
            }
            self.acknowledge(batch, send)?;
        }
    }

    /// Reports `batch` to `raft` and to the leader. It and all earlier batches must be durable.
    fn acknowledge(
        &mut self,
        batch: Batch,
        send: &mut dyn FnMut(Outgoing),
    ) -> Result<(), StoreError> {
        self.raw.on_persist_ready(batch.ready);
        // The leader may promote this server once it has the acknowledgements. From then on, the
        // group may depend on this server's vote.
        self.stop_abstaining_if_caught_up()?;
        self.send_all(batch.acks, send);
        Ok(())
    }
}
