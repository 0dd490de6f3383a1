//! Repairs the damage that a running server finds in its files.
//!
//! The server still has its state, its vote and the end of its log in memory, so it needs no other
//! server. It rewrites the files on the pipeline thread, and therefore neither votes nor
//! acknowledges anything until they are whole. Only snapshots are replaced in the background.

use pinfold_replication::StoreError;
use pinfold_storage::{Quarantine, SnapshotId};
use tokio::time::Instant;

use crate::error::ServerError;
use crate::log_store::{SmallFile, Suspect, refusal};
use crate::pipeline::Pipeline;

impl Pipeline {
    /// Repairs the files that have turned out to be damaged, and keeps the scrubber going.
    pub(super) fn maintain_files(&mut self, now: Instant) -> Result<(), ServerError> {
        let mut suspects = self.consensus.store().suspects().take();
        if !suspects.is_empty() {
            self.consensus.store().verify_directory()?;
        }
        // The log comes last, because its repair relies on the other files.
        suspects.sort_by_key(|suspect| matches!(suspect, Suspect::Log(_) | Suspect::Record(_)));
        let mut log_damage = None;
        for suspect in suspects {
            match suspect {
                Suspect::SmallFile => self.repair_small_files()?,
                Suspect::Snapshot(id, damage) => self.repair_snapshot(id, &damage)?,
                Suspect::Record(damage) => log_damage = Some(damage),
                Suspect::Log(from) => {
                    log_damage = log_damage.or(self.consensus.store().damage_in_log(from));
                }
            }
        }
        if let Some(damage) = log_damage {
            self.repair_log(&damage)?;
        }
        if let Some(step) = self.consensus.store_mut().next_scrub_step(now) {
            let environment = self.shared.environment.clone();
            self.shared.runtime.spawn(async move { environment.offload(|| step.run()).await });
        }
        Ok(())
    }

    fn repair_small_files(&mut self) -> Result<(), ServerError> {
        let store = self.consensus.store();
        for (file, damage) in store.damage_in_small_files() {
            // Startup also rewrites the mark, whatever the setting says.
            if file != SmallFile::Mark {
                self.check_repair_is_enabled(&damage)?;
            }
            let mut old = store.quarantine();
            store.rewrite(file, &mut old)?;
            self.count_repair(&damage, "rewrote the file from memory", &old);
        }
        Ok(())
    }

    fn repair_snapshot(&mut self, id: SnapshotId, damage: &StoreError) -> Result<(), ServerError> {
        let store = self.consensus.store_mut();
        if !store.keeps_snapshot(id) {
            return Ok(());
        }
        let mut old = store.quarantine();
        store.drop_snapshot(id, &mut old)?;
        self.count_repair(damage, "writing a new snapshot from memory", &old);
        if self.log.index() > 0 {
            self.take_snapshot_now();
        }
        Ok(())
    }

    fn repair_log(&mut self, damage: &StoreError) -> Result<(), ServerError> {
        tracing::error!("{damage}; pausing to save the state in a snapshot");
        // Memory may hold the only copy of the state, so save it even if the server then stops.
        let meta = self.write_snapshot_and_wait()?;
        self.check_repair_is_enabled(damage)?;
        let unapplied = self.consensus.entries_after(meta.index)?;
        let store = self.consensus.store_mut();
        let mut old = store.quarantine();
        store.replace_log(&meta, &unapplied, &mut old)?;
        self.count_repair(damage, "replaced the log with a snapshot from memory", &old);
        Ok(())
    }

    fn check_repair_is_enabled(&self, damage: &StoreError) -> Result<(), StoreError> {
        match self.shared.settings.auto_repair {
            true => Ok(()),
            false => Err(refusal(damage, self.shared.config.ensemble.has_peers())),
        }
    }

    fn count_repair(&self, damage: &StoreError, action: &str, old: &Quarantine) {
        tracing::warn!("{damage}; {action}; {old}");
        self.shared.statistics.repairs.add(1);
    }
}
