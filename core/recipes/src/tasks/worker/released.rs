//! The methods of [`Worker`] that a release has documented, and that now have another name or
//! belong to [`HostHandle`](crate::HostHandle). Programs of those releases still call them.

use std::time::Duration;

use pinfold_client::Error;

use crate::tasks::worker::assignment::{FailedAttempt, TaskRef, WorkerEvent};
use crate::tasks::worker::host::supervision::AttemptTerms;
use crate::tasks::worker::worker::Worker;

#[doc(hidden)]
impl Worker {
    pub fn hears(&self, hears: bool) {
        self.set_responsive(hears);
    }

    pub async fn understood(&self) {
        self.wait_until_published().await;
    }

    pub async fn next_offer(&self) -> Option<WorkerEvent> {
        self.host().next_offer().await
    }

    pub fn begin(
        &self,
        held: &dyn TaskRef,
    ) -> impl Future<Output = Result<(), Error>> + Send + use<> {
        self.host().begin(held)
    }

    pub fn free_slot(&self, held: &impl TaskRef) {
        self.host().free_slot(held);
    }

    pub async fn next_failure(&self) -> FailedAttempt {
        self.host().next_failure().await
    }

    pub fn delivery_timeout(&self, held: &impl TaskRef) -> Duration {
        self.host().delivery_timeout(held)
    }

    pub fn set_capacity(&self, capacity: u32) {
        self.host().set_capacity(capacity);
    }

    pub fn isolate_suspects(&self) {
        self.host().isolate_suspects();
    }

    pub fn terms(&self, held: &impl TaskRef) -> Option<AttemptTerms> {
        self.host().terms(held)
    }

    pub fn suspect(&self, held: &impl TaskRef) {
        self.host().suspect(held);
    }

    pub async fn time_out(&self, held: &impl TaskRef, reason: String) -> Result<(), Error> {
        self.host().suspect(held);
        self.host().time_out(held, reason).await
    }
}
