//! Decides which of an outbox's relays move rows, and which stand by.
//!
//! The leader always moves rows. It may be dead, unable to reach the database or connected to
//! another one, so a standby helps as soon as it sees that the first row stays where it is.

use std::convert::Infallible;
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::jobs::queue::TaskQueue;
use crate::lock::election::LeaderElection;
use crate::lock::terms::{OnExpiredClient, terms};

/// How long a standby keeps helping after it has last moved a row.
const HELP_PERIOD: Duration = Duration::from_secs(60);
/// The pause after the servers have rejected a candidacy.
const CAMPAIGN_DELAY: Duration = Duration::from_secs(5);

/// The state of a relay apart from its leadership.
#[derive(Debug, Default)]
pub(super) struct Role {
    /// The ID of the first row at the previous poll.
    first_row: Option<String>,
    helps_until: Option<Instant>,
}

impl Role {
    pub(super) fn is_helping(&self) -> bool {
        self.helps_until.is_some_and(|until| Instant::now() < until)
    }

    /// Notes the first row at a standby's poll. Returns `true` if the standby starts to help.
    pub(super) fn observe(&mut self, first_row: Option<String>) -> bool {
        let is_stuck = first_row.is_some() && first_row == self.first_row;
        self.first_row = first_row.filter(|_| !is_stuck);
        self.helps_until = is_stuck.then(|| Instant::now() + HELP_PERIOD);
        is_stuck
    }

    /// Notes whether the relay has moved rows, and whether another one had submitted any of them.
    pub(super) fn record(&mut self, has_moved: bool, has_rival: bool) {
        if has_rival {
            self.helps_until = None;
        } else if has_moved && self.is_helping() {
            self.helps_until = Some(Instant::now() + HELP_PERIOD);
        }
    }
}

/// Stands for election among the relays of `table`, and publishes whether this one leads.
pub(super) async fn campaign(
    queue: &TaskQueue,
    table: &str,
    is_leader: watch::Sender<bool>,
) -> Infallible {
    let (client, layout) = queue.session();
    let mut candidacy = None;
    loop {
        let elected = async {
            let creator = layout.creator(&client.living()).await?;
            let candidacy = candidacy.get_or_insert_with(|| {
                let mut election =
                    LeaderElection::new(creator.attach(&client), &layout.relays(table));
                // This election protects none of the application's own data.
                election.queue.binds_writes = false;
                terms(&election, "".into(), OnExpiredClient::Lead)
            });
            candidacy.next().await
        };
        match elected.await {
            Ok(leadership) => {
                is_leader.send_replace(true);
                drop(leadership.lost().await);
                is_leader.send_replace(false);
            }
            Err(error) => {
                tracing::debug!(%error, table, "cannot join the election of the outbox's relays");
                sleep(CAMPAIGN_DELAY).await;
            }
        }
    }
}
