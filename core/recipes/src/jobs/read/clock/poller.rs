//! Polls the servers' clock while a delayed job or a schedule waits for it.
//!
//! The servers do not report a step of their clock, and each reading costs a write. The poller
//! therefore reads only on demand, and one reading serves all of its subscribers.

use std::sync::Arc;
use std::time::Duration;

use pinfold_client::Client;
use pinfold_client::internal::runtime_of;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep};

use crate::jobs::layout::Layout;
use crate::jobs::model::delays::ClockReading;
use crate::jobs::read::clock::{now, refresh_server_time};

/// The time between two readings.
const INTERVAL: Duration = Duration::from_secs(1);

/// The number of claiming workers that may each poll once per `INTERVAL`. In a queue with more
/// workers, each one polls less often, so that the total rate of writes stays the same.
const MAX_CLAIMANTS_PER_INTERVAL: u32 = 10;

/// A handle to a background task that reads the servers' clock. The task ends when this handle and
/// all of its subscriptions have been dropped.
#[derive(Debug)]
pub(crate) struct ClockPoller(ClockReadings);

/// A subscription to the readings of a [`ClockPoller`].
#[derive(Clone, Debug)]
pub(crate) struct ClockReadings {
    demand: Arc<Notify>,
    latest: watch::Receiver<Option<ClockReading>>,
}

impl ClockPoller {
    /// Starts the poller of a leading master.
    pub(crate) fn for_master(client: &Client, layout: &Layout) -> ClockPoller {
        ClockPoller::start(client, layout, false)
    }

    /// Starts the poller of a client that claims jobs.
    pub(crate) fn for_claims(client: &Client, layout: &Layout) -> ClockPoller {
        ClockPoller::start(client, layout, true)
    }

    fn start(client: &Client, layout: &Layout, is_claimant: bool) -> ClockPoller {
        let (sender, latest) = watch::channel(None);
        let readings = ClockReadings { demand: Arc::default(), latest };

        let runtime = runtime_of(client);
        let client = client.clone();
        let layout = layout.clone();
        let demand = readings.demand.clone();
        runtime.spawn(async move {
            let poll = async {
                let mut interval = INTERVAL;
                loop {
                    demand.notified().await;
                    sleep(interval).await;
                    if is_claimant {
                        interval = claimant_interval(&client, &layout).await;
                    }
                    let requested = Instant::now();
                    if refresh_server_time(&client, &layout).await {
                        let received = Instant::now();
                        let server_ms = now(&client);
                        let reading = ClockReading { requested, received, server_ms, interval };
                        sender.send_replace(Some(reading));
                    } else {
                        // Wake the subscribers anyway, so that they renew their demand.
                        sender.send_replace(None);
                    }
                }
            };

            tokio::select! {
                biased;
                () = sender.closed() => {}
                () = poll => {}
            }
        });
        ClockPoller(readings)
    }

    /// Returns a subscription to the readings after this call.
    pub(crate) fn subscribe(&self) -> ClockReadings {
        let mut readings = self.0.clone();
        readings.latest.mark_unchanged();
        readings
    }
}

impl ClockReadings {
    /// Waits for the next reading, and requests one if `is_needed` is set. The future can be
    /// dropped at any time without delaying or losing the reading.
    pub(crate) async fn next(&mut self, is_needed: bool) -> ClockReading {
        loop {
            if is_needed {
                self.demand.notify_one();
            }
            if self.latest.changed().await.is_err() {
                // The runtime is shutting down.
                return std::future::pending().await;
            }
            if let Some(reading) = *self.latest.borrow_and_update() {
                return reading;
            }
        }
    }
}

async fn claimant_interval(client: &Client, layout: &Layout) -> Duration {
    let stat = client.exists(&layout.workers()).await.ok().flatten();
    let workers = stat.map_or(0, |stat| stat.num_children.unsigned_abs());
    INTERVAL * workers.div_ceil(MAX_CLAIMANTS_PER_INTERVAL).max(1)
}
