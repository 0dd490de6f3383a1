//! Repairs the damage that a running server finds in its files.
//!
//! The server still has its state, its vote and the end of its log in memory, so it needs no other
//! server. It rewrites the files on the pipeline thread, and therefore neither votes nor
//! acknowledges anything until they are whole. Only a snapshot that a restart would not need is
//! replaced in the background.
//!
//! Until then, memory may hold the only good copy. If the repair cannot proceed, the server does
//! not exit. It rejects clients, and tries again.

use std::time::Duration;

use pinfold_replication::{Consensus, LogEntry, SnapshotMeta, StoreError};
use pinfold_storage::{Error, Quarantine, SnapshotId};
use tokio::time::{Instant, timeout_at};

use crate::environment::Fault;
use crate::error::ServerError;
use crate::log_store::{SmallFile, Suspect, refusal};
use crate::message::{Frame, Message};
use crate::pipeline::Pipeline;
use crate::statistics::RepeatedWarning;

/// The time between two attempts of a repair that cannot proceed.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The remaining work of a repair. Each attempt continues where the previous one has failed.
#[derive(Default)]
struct Repair {
    /// `true` if a file is suspected, and not only a directory.
    has_suspect_file: bool,
    snapshots: Vec<(SnapshotId, StoreError)>,
    /// `true` if a snapshot has been set aside, and is yet to be replaced.
    lacks_snapshot: bool,
    /// The index from which the log must be checked again.
    suspect_log: Option<u64>,
    log_damage: Option<StoreError>,
    /// The snapshot and the later entries that replace the log, once that snapshot is durable.
    new_log: Option<(SnapshotMeta, Vec<LogEntry>)>,
    /// The destination of the files of the step that has failed.
    old: Option<Quarantine>,
}

/// The reason that an attempt to repair has failed.
enum RepairFailure {
    /// Space, permission or another server's file stands in the way, which an operator can change.
    Blocked(String),
    Fatal(ServerError),
}

impl From<Error> for RepairFailure {
    fn from(error: Error) -> RepairFailure {
        RepairFailure::Blocked(error.without_remedy())
    }
}

impl From<StoreError> for RepairFailure {
    fn from(error: StoreError) -> RepairFailure {
        RepairFailure::Blocked(error.to_string())
    }
}

fn fatal(error: impl Into<ServerError>) -> RepairFailure {
    RepairFailure::Fatal(error.into())
}

impl Repair {
    fn new(suspects: Vec<Suspect>) -> Repair {
        let mut repair = Repair::default();
        for suspect in suspects {
            repair.has_suspect_file |= !matches!(suspect, Suspect::Directory);
            match suspect {
                Suspect::Directory | Suspect::SmallFile => {}
                Suspect::Snapshot(id, damage) => repair.snapshots.push((id, damage)),
                Suspect::Record(damage) => repair.confirm_log_damage(damage),
                Suspect::Log(from) => repair.suspect_log = Some(from),
            }
        }
        repair
    }

    fn confirm_log_damage(&mut self, damage: StoreError) {
        if self.log_damage.is_none() {
            tracing::error!("{damage}; pausing to save the state in a snapshot");
            self.log_damage = Some(damage);
        }
    }
}

impl Pipeline {
    /// Repairs the files that have turned out to be damaged, and keeps the scrubber going.
    pub(super) async fn maintain_files(&mut self) -> Result<(), ServerError> {
        let suspects = self.consensus.store().suspects().take();
        if !suspects.is_empty() {
            // A repair can replace the file that a background sync is using.
            self.wait_for_sync()?;
            let mut repair = Repair::new(suspects);
            match self.try_repair(&mut repair) {
                Ok(()) => {}
                Err(RepairFailure::Blocked(reason)) => self.retry_repair(repair, reason).await?,
                Err(RepairFailure::Fatal(error)) => return Err(error),
            }
        }
        if let Some(step) = self.consensus.store_mut().next_scrub_step(Instant::now()) {
            let environment = self.shared.environment.clone();
            self.shared.runtime.spawn(async move { environment.offload(|| step.run()).await });
        }
        Ok(())
    }

    /// Rejects clients and ignores consensus messages until `repair` has succeeded.
    async fn retry_repair(
        &mut self,
        mut repair: Repair,
        mut reason: String,
    ) -> Result<(), ServerError> {
        if self.shared.environment.is_planted(Fault::ExitDuringRepair) {
            return Err(StoreError::message(reason).into());
        }
        self.shared.stop_serving();
        self.shared.connections.kill_all();

        let mut warning = RepeatedWarning::new(self.shared.config.init_timeout());
        let mut deferred = Vec::new();
        let mut is_first = true;
        loop {
            if std::mem::take(&mut is_first) || warning.is_due(true, Instant::now()) {
                tracing::error!(
                    "{reason}; rejecting clients until the repair can proceed; do not restart this \
                     server, because its memory may hold the only good copy of the data"
                );
            }

            let is_stopping = self.defer_messages(&mut deferred).await?;
            reason = match self.try_repair(&mut repair) {
                Ok(()) => break,
                Err(RepairFailure::Blocked(reason)) if is_stopping => {
                    let text = format!("stopped with an unfinished repair: {reason}");
                    return Err(StoreError::message(text).into());
                }
                Err(RepairFailure::Blocked(reason)) => reason,
                Err(RepairFailure::Fatal(error)) => return Err(error),
            };
        }

        tracing::info!("the repair has finished; accepting clients again");
        self.members.set_changed();
        deferred.into_iter().try_for_each(|message| self.handle_message(message))
    }

    /// Moves incoming messages to `deferred` for [`RETRY_INTERVAL`]. Returns `true` at once if the
    /// server is asked to stop.
    async fn defer_messages(&mut self, deferred: &mut Vec<Message>) -> Result<bool, ServerError> {
        // A liveness probe must not restart the server.
        self.shared.heartbeat(Instant::now());
        let deadline = Instant::now() + RETRY_INTERVAL;
        while let Ok(message) = timeout_at(deadline, self.inbox.recv()).await {
            match message {
                // Peers repeat these messages for as long as the wait lasts.
                Some(Message::Peer { frame: Frame::Raft(_), .. }) => {}
                Some(Message::Crash) => return Err(ServerError::Crashed),
                Some(Message::Stop) | None => {
                    deferred.push(Message::Stop);
                    return Ok(true);
                }
                Some(message) => deferred.push(message),
            }
        }
        Ok(false)
    }

    fn try_repair(&mut self, repair: &mut Repair) -> Result<(), RepairFailure> {
        let store = self.consensus.store();
        match store.verify_access() {
            // A deleted directory is no obstacle, so the files still exist somewhere.
            Err(obstacle) if !repair.has_suspect_file => return Err(fatal(obstacle)),
            verified => verified?,
        }
        // A copy has probably overwritten the log too.
        store.verify_ownership().inspect_err(|_| _ = repair.suspect_log.get_or_insert(0))?;
        if let Some(damage) = repair.suspect_log.take().and_then(|at| store.damage_in_log(at)) {
            repair.confirm_log_damage(damage);
        }
        self.repair_small_files(repair)?;
        self.set_snapshots_aside(repair)?;
        // The log comes last, because its repair relies on the other files.
        if repair.log_damage.is_some() {
            self.repair_log(repair)
        } else if repair.lacks_snapshot {
            self.replace_snapshot()
        } else {
            Ok(())
        }
    }

    fn repair_small_files(&self, repair: &mut Repair) -> Result<(), RepairFailure> {
        let store = self.consensus.store();
        for (file, damage) in store.damage_in_small_files() {
            // Startup also rewrites the sync mark, whatever the setting says.
            if file != SmallFile::Synced {
                self.check_repair_is_enabled(&damage)?;
            }
            store.rewrite(file, repair.old.get_or_insert_with(|| store.quarantine()))?;
            self.count_repair(&damage, "rewrote the file from memory", repair.old.take());
        }
        Ok(())
    }

    fn set_snapshots_aside(&mut self, repair: &mut Repair) -> Result<(), RepairFailure> {
        while let Some((id, damage)) = repair.snapshots.last() {
            let store = self.consensus.store_mut();
            if store.keeps_snapshot(*id) {
                repair.lacks_snapshot = true;
                let old = repair.old.get_or_insert_with(|| store.quarantine());
                store.drop_snapshot(*id, old)?;
                self.count_repair(damage, "writing a new snapshot from memory", repair.old.take());
            }
            repair.snapshots.pop();
        }
        Ok(())
    }

    fn replace_snapshot(&mut self) -> Result<(), RepairFailure> {
        if self.consensus.store().has_base() {
            self.replace_snapshot_in_background();
            return Ok(());
        }
        let meta = self.write_snapshot_and_wait()?;
        self.consensus.snapshot_taken(&meta).map_err(fatal)
    }

    fn repair_log(&mut self, repair: &mut Repair) -> Result<(), RepairFailure> {
        let Some(damage) = &repair.log_damage else { return Ok(()) };
        let (meta, unapplied) = match &mut repair.new_log {
            Some(new_log) => new_log,
            unknown => {
                // Memory may hold the only copy of the state, so save it even if the server then
                // stops.
                let meta = self.write_snapshot_and_wait()?;
                self.check_repair_is_enabled(damage)?;
                let unapplied = self.consensus.entries_after(meta.index).map_err(fatal)?;
                unknown.insert((meta, unapplied))
            }
        };
        let store = self.consensus.store_mut();
        let old = repair.old.get_or_insert_with(|| store.quarantine());
        store.replace_log(meta, unapplied, old)?;
        self.count_repair(
            damage,
            "replaced the log with a snapshot from memory",
            repair.old.take(),
        );
        Ok(())
    }

    fn check_repair_is_enabled(&self, damage: &StoreError) -> Result<(), RepairFailure> {
        if self.shared.config.storage.auto_repair {
            Ok(())
        } else {
            Err(fatal(refusal(damage, self.shared.config.ensemble.has_peers())))
        }
    }

    fn count_repair(&self, damage: &StoreError, action: &str, old: Option<Quarantine>) {
        if let Some(old) = old {
            tracing::warn!("{damage}; {action}; {old}");
            old.delete_surplus();
        }
        self.shared.statistics.repairs.add(1);
    }
}
