//! Reads the sync mark at startup, and keeps it current without adding I/O to the write path.

use std::sync::Arc;
use std::time::Duration;

use pinfold_replication::StoreError;
use pinfold_storage::{DataDir, Error, Marked};

use super::DiskLog;
use crate::environment::{Environment, Fault};

/// The time between two updates of the sync mark. After a crash, recovery cannot distinguish a torn
/// write from damage to the records that were synced since the last update.
const INTERVAL: Duration = Duration::from_millis(500);

/// Returns the sync mark that the previous run left in `dir`, if there is a readable one.
pub(super) fn read(dir: &DataDir, environment: &Environment) -> Result<Option<Marked>, StoreError> {
    if dir.is_fresh() || environment.is_planted(Fault::VoteOfDamaged) {
        return Ok(None);
    }
    match Marked::read(&*environment.fs, dir.path()) {
        Ok(recorded) => Ok(Some(recorded)),
        // Earlier releases and restores write no sync mark.
        Err(Error::Incomplete { .. }) => Ok(None),
        Err(error) if error.is_damage() => {
            let error = error.without_remedy();
            tracing::warn!("{error}; assuming that the end of the log is intact");
            Ok(None)
        }
        Err(error) => Err(StoreError::new(error)),
    }
}

impl DiskLog {
    /// Returns a task that writes the sync mark periodically, until this store is dropped.
    pub(crate) fn keep_synced_file_current(&self) -> impl Future<Output = ()> + use<> {
        let synced_file = Arc::downgrade(&self.synced_file);
        let environment = self.environment.clone();
        async move {
            let mut is_failing = false;
            loop {
                tokio::time::sleep(INTERVAL).await;
                let Some(synced_file) = synced_file.upgrade() else { return };
                let Ok(flushed) = environment.offload(move || synced_file.flush()).await else {
                    return;
                };
                if let Err(error) = &flushed
                    && !is_failing
                {
                    tracing::warn!(%error, "cannot update the sync mark; retrying");
                }
                is_failing = flushed.is_err();
            }
        }
    }
}
