//! Keeps this server's slow or hung disk from holding up the rest of the ensemble.
//!
//! The log syncs in the background, so a server keeps sending heartbeats whatever its disk does.
//! That carries the leases through a pause of all disks. It also means that the other servers
//! cannot notice a failed disk, so its server has to get out of their way.

use std::time::Duration;

use pinfold_replication::{Consensus, NodeId, Role, internal};
use tokio::time::Instant;

use crate::connection::LEASE;
use crate::error::ServerError;
use crate::pipeline::Pipeline;
use crate::pipeline::renewals::RENEWAL_INTERVAL;
use crate::shared::{CONSENSUS_TICK, STALL_TIME};

/// The longest time for which a server keeps running during one sync.
const MAX_BACKGROUND_SYNC: Duration = Duration::from_secs(10);

/// A period in which the leader always lacks some committed entry on its own disk.
#[derive(Debug, Default)]
pub(super) struct DiskLag {
    /// The length of the period. Ticks do not count the time in which the pipeline is blocked.
    ticks: u32,
    /// The end of the log when the lease lapsed, for as long as it has not been renewed.
    lapsed_at: Option<u64>,
}

impl Pipeline {
    /// Notes whether committed entries wait for this server's disk. Call this after each batch.
    pub(super) fn track_disk_lag(&mut self) {
        let status = self.consensus.status();
        let is_lagging = status.commit > internal::synced_index(&self.consensus);
        if is_lagging && !self.consensus.store().sync_times().is_fast(Instant::now()) {
            self.shared.commit_notices.settle(status.commit);
        }
        if is_lagging && status.role == Role::Leader {
            self.disk_lag.get_or_insert_default();
        } else {
            self.disk_lag = None;
        }
    }

    /// Transfers the leadership if this server's disk costs it the lease, and the followers do
    /// better. Call this on every tick.
    ///
    /// The followers must commit all that was logged before the lapse, while the lapse lasts. If
    /// they are as slow as the leader, they do not, and an election would only cost sessions.
    pub(super) fn hand_over_if_disk_lags(&mut self) {
        let Some(lag) = &mut self.disk_lag else { return };
        lag.ticks = lag.ticks.saturating_add(1);
        let explains_lapse = CONSENSUS_TICK * lag.ticks >= LEASE - RENEWAL_INTERVAL;
        if self.shared.lease.is_held() || !explains_lapse {
            lag.lapsed_at = None;
            return;
        }
        let status = self.consensus.status();
        if status.commit >= *lag.lapsed_at.get_or_insert(status.last_index) {
            tracing::warn!(
                "this server's disk is too slow to keep the lease; giving up leadership"
            );
            self.disk_lag = None;
            self.begin_handover(None);
        }
    }

    /// Blocks in a sync that hangs, so that the peers treat this server as failed.
    ///
    /// A leader that does not hear from every voter blocks sooner. It may need its own disk to
    /// commit, while its heartbeats keep the other servers from forming a majority without it.
    pub(super) fn block_if_sync_hangs(&mut self) -> Result<(), ServerError> {
        let Some(since) = self.consensus.store().sync_times().running_since() else {
            return Ok(());
        };
        let running = since.elapsed();
        if running <= STALL_TIME {
            return Ok(());
        }
        let is_missing = |id: &NodeId| !self.hears_from(*id);
        let may_obstruct = self.consensus.status().role == Role::Leader
            && self.log.membership().voters.iter().any(is_missing);
        if may_obstruct || running > MAX_BACKGROUND_SYNC {
            self.wait_for_sync()?;
        }
        Ok(())
    }
}
