//! Applies the retention of each job, and starts over whenever a worker changes one.

use std::convert::Infallible;
use std::future::pending;

use pinfold_client::Error;
use tokio::time::sleep;

use super::{Expiries, LeaderLoop};
use crate::base::session::{ErrorClass, classify, wait_for_watch};
use crate::jobs::declared::periods::Periods;
use crate::jobs::declared::task_periods::TaskPeriods;
use crate::jobs::layout::RecordKind;
use crate::jobs::manage::retention::RetentionSweep;
use crate::jobs::master::expiry::{Policy, RETRY_DELAY};

impl LeaderLoop<'_> {
    /// Deletes results and dead letters as they expire. Deletes none while the periods are unknown.
    pub(super) async fn expire(&self, sweep: &RetentionSweep, expiries: &Expiries) -> Infallible {
        loop {
            let Err(error) = self.expire_until_changed(sweep, expiries).await else { continue };
            if classify(&error) == ErrorClass::Rejected {
                tracing::warn!(%error, "cannot read the retention of the tasks; retrying later");
            }
            sleep(RETRY_DELAY).await;
            expiries.results.forget_events();
            expiries.dead.forget_events();
        }
    }

    async fn expire_until_changed(
        &self,
        sweep: &RetentionSweep,
        expiries: &Expiries,
    ) -> Result<(), Error> {
        let watched = self.client.exists_watch(&self.layout.retention());
        let stored = TaskPeriods::read(self.client, self.layout).await?;
        let (_, watch) = watched.await?;
        let policy = |kind, max_count| Policy { ages: stored.ages(kind, self.periods), max_count };
        let results = policy(RecordKind::Done, self.max_results);
        let dead = policy(RecordKind::Dead, None);

        // The event precedes every reply that shows a record for which the new periods are meant.
        tokio::select! {
            biased;
            changed = wait_for_watch(self.client, watch) => changed,
            never = expiries.results.run(sweep, &results, &expiries.failed) => match never {},
            never = expiries.dead.run(sweep, &dead, &expiries.failed) => match never {},
            never = announce(sweep, &results, &dead) => match never {},
        }
    }
}

/// Tells the submitters how long records are kept, and warns if results accumulate for ever.
async fn announce(sweep: &RetentionSweep, results: &Policy, dead: &Policy) -> Infallible {
    let longest = Periods::new(results.ages.longest(), dead.ages.longest());
    if let Err(error) = longest.publish(&sweep.client, &sweep.layout).await {
        tracing::debug!(%error, "cannot publish the master's retention");
    }
    if results.ages.shortest().is_none() && results.max_count.is_none() {
        sweep.warn_on_many_results().await;
    }
    // A failure also affects the leader loop, which reports it.
    pending().await
}
