//! Registration of the workers that claim jobs from one queue.
//!
//! A claim uses the same records as an assignment by a master. It is a single multi that checks the
//! worker's registration, deletes the waiting job and creates the assignment. All claims on a
//! `TaskQueue` share one dispatcher, which chooses the job.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use pinfold_client::{Client, Error, SessionState};
use pinfold_system::internal::lock;
use tokio::sync::{OnceCell, mpsc, oneshot};

use crate::base::driven::driven;
use crate::base::in_transit::Transits;
use crate::base::registration::Registration;
use crate::base::retry::retry_on_disconnect;
use crate::base::session::session_ended_error;
use crate::jobs::claim::claim::Claim;
use crate::jobs::claim::dispatcher::{ClaimRequest, Dispatcher};
use crate::jobs::claim::orphans::reclaim_orphans;
use crate::jobs::layout::Layout;
use crate::jobs::master::backlog::AbilitySet;
use crate::jobs::record::WorkerHead;

type Slot = Arc<OnceCell<Arc<Registration>>>;

/// The workers that claim jobs through one `TaskQueue`.
#[derive(Debug)]
pub(crate) struct Claimants {
    client: Client,
    layout: Layout,
    requests: mpsc::UnboundedSender<ClaimRequest>,
    /// The claims that are in flight, held or being returned.
    transits: Transits,
    /// The registrations, keyed by worker ID. A worker is unregistered once this map has been
    /// dropped and none of the worker's claims remain.
    registered: Mutex<BTreeMap<String, Slot>>,
}

impl Claimants {
    pub(crate) fn start(client: Client, layout: Layout) -> Claimants {
        let transits = Transits::default();
        let requests = Dispatcher::start(&client, &layout, transits.clone());
        Claimants { client, layout, requests, transits, registered: Mutex::default() }
    }

    /// Waits until no claim is in flight, held or being returned.
    pub(crate) async fn settled(&self) {
        self.transits.settled().await;
    }

    /// Waits for a job that the worker can run, and claims it.
    pub(crate) async fn claim(&self, worker: &str, abilities: &[String]) -> Result<Claim, Error> {
        loop {
            let slot = self.slot(worker);
            let registration = self.registration(&slot, worker, abilities).await?;
            let (reply, response) = oneshot::channel();
            let name = worker.to_owned();
            let abilities = AbilitySet::new(abilities);
            let request = ClaimRequest { worker: name, abilities, registration, reply };
            // The channels to the dispatcher only close when the runtime shuts down.
            let closed = || session_ended_error(SessionState::Closed);
            self.requests.send(request).map_err(|_| closed())?;
            match response.await.map_err(|_| closed())?? {
                Some(claim) => return Ok(claim.deliver()),
                None => self.discard_registration(worker, &slot),
            }
        }
    }

    fn slot(&self, worker: &str) -> Slot {
        let mut registered = lock(&self.registered);
        Arc::clone(registered.entry(worker.to_owned()).or_default())
    }

    /// Returns the registration in `slot`. If there is none, one caller at a time tries to register
    /// the worker.
    async fn registration(
        &self,
        slot: &Slot,
        worker: &str,
        abilities: &[String],
    ) -> Result<Arc<Registration>, Error> {
        if let Some(registration) = slot.get() {
            return Ok(registration.clone());
        }

        let client = self.client.clone();
        let layout = self.layout.clone();
        let slot = slot.clone();
        let worker = worker.to_owned();
        let abilities = abilities.to_vec();
        let registering = async move {
            slot.get_or_try_init(|| register(&client, &layout, &worker, &abilities)).await.cloned()
        };
        driven(&self.client, registering).await
    }

    /// Discards a registration whose znode has been deleted or replaced. The next claim then
    /// registers the worker again.
    fn discard_registration(&self, worker: &str, slot: &Slot) {
        let mut registered = lock(&self.registered);
        if registered.get(worker).is_some_and(|known| Arc::ptr_eq(known, slot)) {
            registered.remove(worker);
        }
    }
}

/// Registers the worker. If a previous worker with the same ID left jobs behind, this function
/// reclaims them.
async fn register(
    client: &Client,
    layout: &Layout,
    worker: &str,
    abilities: &[String],
) -> Result<Arc<Registration>, Error> {
    retry_on_disconnect(client, || layout.prepare(client)).await?;
    retry_on_disconnect(client, || layout.prepare_assignments(client, worker)).await?;
    let head = WorkerHead::for_claims(abilities.to_vec());
    let creator = retry_on_disconnect(client, || layout.creator(client)).await?;
    let registration = creator.register(client, &layout.worker(worker), &head).await?;
    let registration = registration.with_companion(layout.assignments(worker));
    let since = Some(registration.czxid());
    retry_on_disconnect(client, || reclaim_orphans(client, layout, worker, since)).await?;
    Ok(Arc::new(registration))
}
