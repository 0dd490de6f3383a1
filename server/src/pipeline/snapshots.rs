//! Schedules snapshots and writes them on a background thread.

use std::time::Duration;

use pinfold_replication::{Consensus, SnapshotMeta, StoreError};
use pinfold_state::{BlockReader, Snapshot, StateMachine};
use pinfold_storage::{SnapshotId, SnapshotReader, SnapshotStore};
use pinfold_system::internal::lock;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use crate::environment::{Background, Environment};
use crate::error::ServerError;
use crate::log_store::write_snapshot_keeping;
use crate::message::Message;
use crate::pipeline::queue::{Owner, Waiting};
use crate::pipeline::{Pipeline, responses};

/// The size in bytes below which a state counts as small. For a small state, the entry count alone
/// triggers a snapshot.
const SMALL_BYTES: u64 = 32 << 20;
/// For a larger state, the log must also have grown by the size of the state divided by this.
///
/// Replaying a byte of the log takes several times as long as loading a byte of a snapshot. The
/// value balances the two parts of a restart, and bounds what snapshots write per logged byte.
const STATE_BYTES_PER_LOG_BYTE: u64 = 4;
/// The time between two attempts to replace a damaged snapshot in the background.
const REPLACEMENT_INTERVAL: Duration = Duration::from_secs(5);

/// Decides when a snapshot is due, and writes one at a time without blocking the pipeline.
#[derive(Debug)]
pub(crate) struct Snapshots {
    store: SnapshotStore,
    environment: Environment,
    every: u64,
    since: u64,
    /// The size in bytes of the entries applied since the last completed snapshot.
    since_bytes: u64,
    /// The part of `since_bytes` that the latest snapshot covers, in bytes. That snapshot may still
    /// be in progress.
    covered: u64,
    writer: Option<(Instant, Background)>,
    /// The last zxid in the most recently started snapshot.
    zxid: i64,
    /// The time of the next attempt to replace a damaged snapshot, or `None` if none is damaged.
    replace_at: Option<Instant>,
}

impl Snapshots {
    /// Creates a scheduler that takes a snapshot after every `every` entries.
    pub(crate) fn new(store: SnapshotStore, environment: Environment, every: u64) -> Snapshots {
        let every = every.max(2);
        Snapshots {
            store,
            environment,
            every,
            since: 0,
            since_bytes: 0,
            covered: 0,
            writer: None,
            zxid: 0,
            replace_at: None,
        }
    }

    /// Adds applied entries to the count that triggers the next snapshot. A large entry, such as a
    /// multi with many writes, takes longer to replay at startup. Such an entry therefore counts as
    /// one entry per KiB.
    fn applied(&mut self, entries: u64, bytes: u64) {
        self.since += entries.max(bytes >> 10);
        self.since_bytes += bytes;
    }

    /// Returns `true` if a snapshot is due for a state of `state_bytes` bytes.
    fn is_due(&self, state_bytes: u64) -> bool {
        let is_worth_it =
            state_bytes < SMALL_BYTES || self.since_bytes >= state_bytes / STATE_BYTES_PER_LOG_BYTE;
        self.since >= self.every && is_worth_it && !self.is_writing()
    }

    fn is_writing(&self) -> bool {
        self.writer.is_some()
    }

    /// Writes `image` on a new thread, which reports the result to the pipeline. The newest `kept`
    /// snapshots are retained.
    fn write(
        &mut self,
        meta: SnapshotMeta,
        image: Snapshot,
        kept: usize,
        report: UnboundedSender<Message>,
    ) {
        self.since = 0;
        self.covered = self.since_bytes;
        self.zxid = image.last_zxid();
        let store = self.store.clone();
        let work = move || {
            let written = write_snapshot_keeping(&store, &meta, image.blocks(), kept);
            let _ = report.send(Message::SnapshotWritten(written.map(|()| meta)));
        };
        match self.environment.spawn("pinfold-snapshot", work) {
            Ok(writer) => self.writer = Some((Instant::now(), writer)),
            Err(error) => {
                tracing::error!(%error, "cannot start the snapshot thread; keeping the log")
            }
        }
    }

    /// Loads the state from a stored snapshot.
    fn read(&self, meta: &SnapshotMeta) -> Result<StateMachine, ServerError> {
        let id = SnapshotId { index: meta.index, term: meta.term };
        restore(self.store.open_checked(id)?, &self.environment)
    }

    /// Records that the snapshot was written, and returns how long it took.
    fn written(&mut self) -> Duration {
        self.since_bytes -= std::mem::take(&mut self.covered);
        self.replace_at = None;
        let started = self.writer.as_ref().map(|(started, _)| *started);
        self.wait_for_writer();
        started.map_or(Duration::ZERO, |started| started.elapsed())
    }

    /// Records that the snapshot failed.
    ///
    /// The next attempt is due after the usual number of entries. A large state normally also
    /// requires the log to grow in proportion to the state. The next attempt skips that wait,
    /// because the log has already grown that much.
    fn failed(&mut self) {
        self.wait_for_writer();
    }

    /// Blocks until any snapshot in progress has finished.
    pub(super) fn wait(mut self) {
        self.wait_for_writer();
    }

    fn wait_for_writer(&mut self) {
        if let Some((_, writer)) = self.writer.take()
            && !writer.join()
        {
            tracing::error!("the snapshot thread panicked");
        }
    }
}

impl Pipeline {
    /// Records applied entries and starts a snapshot if one is due. A snapshot would slow down the
    /// replay at startup, so none starts before that has finished.
    pub(super) fn count_applied(&mut self, entries: u64, bytes: u64) {
        self.snapshots.applied(entries, bytes);
        let state_bytes = self.shared.state().data_size();
        if self.snapshots.is_due(state_bytes) && self.shared.is_running() {
            self.write_snapshot();
        }
    }

    /// Starts writing a snapshot of the current state.
    fn write_snapshot(&mut self) {
        let image = self.shared.state().snapshot();
        let kept = self.shared.config.storage.retained_snapshots();
        self.snapshots.write(self.log.last().clone(), image, kept, self.shared.pipeline());
    }

    /// Writes a snapshot of the current state on this thread, and purges nothing. An empty log
    /// needs no snapshot.
    pub(super) fn write_snapshot_and_wait(&self) -> Result<SnapshotMeta, StoreError> {
        let meta = self.log.last().clone();
        let image = self.shared.state().snapshot();
        if meta.index > 0 {
            self.snapshots.store.recreate_directory().map_err(StoreError::new)?;
            write_snapshot_keeping(&self.snapshots.store, &meta, image.blocks(), usize::MAX)?;
        }
        Ok(meta)
    }

    /// Starts a snapshot regardless of the entry count, unless one is already in progress.
    pub(super) fn take_snapshot_now(&mut self) {
        if !self.snapshots.is_writing() {
            self.write_snapshot();
        }
    }

    /// Starts a snapshot to replace a damaged one, and repeats that until one is written.
    pub(super) fn replace_snapshot_in_background(&mut self) {
        self.snapshots.replace_at = (self.log.index() > 0).then(Instant::now);
        self.provide_snapshot();
    }

    /// Starts a snapshot if a damaged one must be replaced, or if a new server needs one. A server
    /// can only install a snapshot if the server is listed in the snapshot's membership.
    pub(super) fn provide_snapshot(&mut self) {
        let now = Instant::now();
        if !self.snapshots.is_writing() && self.snapshots.replace_at.is_some_and(|at| now >= at) {
            self.snapshots.replace_at = Some(now + REPLACEMENT_INTERVAL);
            self.write_snapshot();
        }
        if !self.snapshots.is_writing() && self.consensus.lacks_snapshot() {
            tracing::info!(index = self.log.index(), "taking a snapshot for a new server");
            self.write_snapshot();
        }
    }

    /// Handles the result from the snapshot thread.
    pub(super) fn snapshot_written(
        &mut self,
        written: Result<SnapshotMeta, StoreError>,
    ) -> Result<(), ServerError> {
        match written {
            Ok(meta) => {
                let took = self.snapshots.written();
                self.shared.statistics.snapshots.add(took.as_millis() as u64);
                let written = (self.snapshots.zxid, self.shared.environment.wall_ms() / 1000);
                *lock(&self.shared.statistics.last_snapshot) = Some(written);
                self.consensus.snapshot_taken(&meta)?;
            }
            Err(error) => {
                self.snapshots.failed();
                self.shared.statistics.snapshot_errors.add(1);
                tracing::error!(%error, "cannot write a snapshot; keeping the log");
            }
        }
        Ok(())
    }

    /// Replaces the state with a snapshot received from the leader.
    pub(super) fn install_snapshot(&mut self, meta: SnapshotMeta) -> Result<(), ServerError> {
        let state = self.snapshots.read(&meta)?;
        tracing::info!(
            index = meta.index,
            zxid = state.last_zxid(),
            "installing a snapshot from the leader"
        );
        self.shared.environment.state(self.consensus.id(), meta.index, || state.digest());
        // The snapshot does not contain the events that watchers have missed. Disconnect all
        // clients so that they reconnect and register their watches against the new state.
        let mut current = self.shared.state_mut();
        *current = state;
        self.shared.data_limit.record_loaded(&current);
        self.shared.connections.kill_all();
        drop(current);
        self.consensus.applied(meta.index);
        self.log.restart(meta);
        self.digests.reset();
        self.review_sessions();
        // The snapshot does not tell us whether the pending requests succeeded, so we drop them
        // without a response.
        self.abandon_waiting(self.shared.environment.random()?);
        self.proposals.clear_outgoing();
        Ok(())
    }

    /// Drops all pending requests without a response and removes them from the backlog. `server` is
    /// the new origin ID for this server's entries.
    fn abandon_waiting(&mut self, server: u64) {
        self.held.cancel_turns();
        let submissions = self.queue.restart(server).filter_map(|waiting| match waiting {
            Waiting::Entry { owner: Owner::Request { submission, .. }, .. } => Some(submission),
            // A client with a pending handshake notices the failure when its connection is closed.
            Waiting::Entry { .. } => None,
            Waiting::Unlogged(submission, _) => Some(submission),
            Waiting::Sync(submission, number) => {
                self.read_index.cancel(number);
                Some(submission)
            }
        });
        for submission in submissions.chain(self.members.restart()) {
            responses::finish(submission, &self.shared, None);
        }
    }
}

/// Restores the state from a snapshot. A helper thread reads and decodes the blocks while the
/// calling thread assembles the tree.
pub(crate) fn restore(
    reader: SnapshotReader,
    environment: &Environment,
) -> Result<StateMachine, ServerError> {
    let mut failure = None;
    let mut blocks = BlockReader::default();
    let valid_blocks = reader.map_while(|block| block.map_err(|error| failure = Some(error)).ok());
    let parts = valid_blocks.map(|block| blocks.read(&block));
    let restored = environment.prefetch(parts, |parts| StateMachine::assemble(parts));
    let restored = restored.map_err(ServerError::Thread)?;
    match failure {
        Some(error) => Err(error.into()),
        None => Ok(restored?),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::Arc;

    use pinfold_replication::{Membership, StoreError};
    use pinfold_storage::OsFileSystem;
    use tokio::sync::mpsc::unbounded_channel;

    use super::{
        Environment, Message, SMALL_BYTES, SnapshotMeta, SnapshotStore, Snapshots, StateMachine,
    };

    fn write(snapshots: &mut Snapshots, index: u64) -> Result<SnapshotMeta, StoreError> {
        let (report, mut reports) = unbounded_channel();
        let meta = SnapshotMeta { index, term: 1, membership: Membership::default() };
        snapshots.write(meta, StateMachine::new().snapshot(), usize::MAX, report);
        match reports.blocking_recv() {
            Some(Message::SnapshotWritten(written)) => written,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn failed_snapshot_is_retried_without_further_log_growth() {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("snapshots");
        let store = SnapshotStore::open(Arc::new(OsFileSystem), &place, 1).unwrap();
        let mut snapshots = Snapshots::new(store, Environment::default(), 10);
        snapshots.applied(10, SMALL_BYTES);
        assert!(snapshots.is_due(SMALL_BYTES));

        fs::remove_dir(&place).unwrap();
        write(&mut snapshots, 10).unwrap_err();
        snapshots.failed();
        snapshots.applied(9, 9);
        assert!(!snapshots.is_due(SMALL_BYTES), "the retry should not be immediate");
        snapshots.applied(1, 1);
        assert!(snapshots.is_due(SMALL_BYTES));

        fs::create_dir(&place).unwrap();
        write(&mut snapshots, 20).unwrap();
        snapshots.applied(10, SMALL_BYTES / 4 - 1);
        snapshots.written();
        assert!(!snapshots.is_due(SMALL_BYTES), "the log must grow by a quarter of the state");
        snapshots.applied(1, 1);
        assert!(snapshots.is_due(SMALL_BYTES));
    }
}
