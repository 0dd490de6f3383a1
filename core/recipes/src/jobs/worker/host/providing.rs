//! The steps with which a worker gains an ability for the time of a hold, and gives it up again.

use pinfold_client::Error;
use tokio::time::Instant;

use super::HostHandle;
use crate::base::failpoint::{Failpoint, is_planted};
use crate::base::payload::max_payload;
use crate::jobs::worker::assignment::Assignment;
use crate::jobs::worker::table::JobTable;
use crate::lock::provided_hold::ProvidedHold;

/// An ability that a worker provides. Dropping it cancels the handlers that still need it.
pub(crate) struct ProvidedAbility<'a> {
    host: &'a HostHandle,
    ability: &'a str,
    hold: &'a ProvidedHold,
    listing_at: Instant,
    is_withdrawn: bool,
}

impl HostHandle {
    /// Checks the holds of a job from [`HostHandle::begin`]. Call this just before the handler.
    ///
    /// If this returns `false`, the handler must not run, and the job returns to the queue.
    pub fn confirm_holds(&self, offer: &Assignment) -> bool {
        let is_confirmed = self.held_jobs.apply(|it| it.confirm_holds(&offer.task, offer.token));
        if !is_confirmed {
            self.free_slot(offer);
        }
        is_confirmed
    }

    /// Lets the jobs that need `ability` start during `hold`.
    pub(crate) fn add_ability<'a>(
        &'a self,
        ability: &'a str,
        hold: &'a ProvidedHold,
    ) -> Result<ProvidedAbility<'a>, Error> {
        // The other half of the registration is for the lingering handlers.
        let max_bytes = max_payload(&self.current.borrow()) / 2;
        let add = |table: &mut JobTable| {
            table.provisions_mut().add(ability, hold, max_bytes, Instant::now())
        };
        let listing_at = self.held_jobs.apply(add)?;
        Ok(ProvidedAbility { host: self, ability, hold, listing_at, is_withdrawn: false })
    }
}

impl ProvidedAbility<'_> {
    /// Adds the ability to the registration, together with the others that are waiting for that.
    pub(crate) async fn list(&self) {
        tokio::time::sleep_until(self.listing_at).await;
        self.host.held_jobs.apply(|table| table.provisions_mut().list(self.ability, true));
    }

    /// Lets no further handler start, and returns the jobs that have not started to the queue.
    pub(crate) fn withdraw(&mut self) {
        if !std::mem::replace(&mut self.is_withdrawn, true) {
            self.hold.withdraw();
            self.host.held_jobs.update(|table| table.withdraw_ability(self.ability));
        }
    }

    /// Waits until every handler that needs the ability has returned.
    pub(crate) async fn wait_for_handlers(&self) {
        if is_planted(&self.host.current.borrow(), Failpoint::MoveRunningShard) {
            return;
        }
        self.host.held_jobs.wait_until(|table| !table.has_handlers_of(self.ability)).await;
    }

    /// Cancels the running handlers. Each job is settled once its handler has returned.
    pub(crate) fn cancel_handlers(&self) {
        self.interrupt(&format!("the worker no longer provides {:?}", self.ability));
    }

    /// Cancels the running handlers because the hold was lost.
    pub(crate) fn report_loss(&self, reason: &str) {
        self.interrupt(&format!("the hold for {:?} has ended: {reason}", self.ability));
    }

    fn interrupt(&self, reason: &str) {
        let HostHandle { held_jobs, events, .. } = self.host;
        if held_jobs.read(|table| table.has_handlers_of(self.ability)) {
            let jobs = held_jobs.update(|it| it.interrupt_handlers_of(self.ability, reason));
            held_jobs.report_interruption(events, reason, jobs);
        }
    }
}

impl Drop for ProvidedAbility<'_> {
    fn drop(&mut self) {
        self.withdraw();
        self.cancel_handlers();
        self.host.held_jobs.apply(|table| table.provisions_mut().remove(self.ability));
    }
}
