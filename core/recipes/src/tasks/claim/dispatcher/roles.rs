//! Keeps the cost of a task independent of the number of workers.
//!
//! A dispatcher that watches the queue receives two events for each task, reads the task and
//! competes for it. In a queue with many workers, only one dispatcher does so: the *scout*. It
//! serves its own requests first. The others are *standbys*. A standby writes what its workers want
//! to a mailbox, and the scout answers with *hints*, the IDs of suitable tasks.
//!
//! A hint gives no right to a task. The standby adds the task to its backlog and claims it as
//! usual, so a lost, stale or duplicate hint can only cost time. For the same reason, a crowd can
//! share its queue with masters and with dispatchers that watch it themselves.

use std::collections::BTreeMap;

use pinfold_client::Error;
use tokio::time::Instant;

use super::Dispatcher;
use crate::base::session::{ErrorClass, classify};
use crate::base::znode::none_if_missing;
use crate::tasks::claim::mailbox::{Mailbox, Want};
use crate::tasks::claim::policy::Standing;
use crate::tasks::claim::scout::Scout;
use crate::tasks::claim::seat::Seat;
use crate::tasks::clock::poller::ClockPoller;
use crate::tasks::layout::Layout;
use crate::tasks::master::backlog::Backlog;

/// How a dispatcher learns about waiting tasks.
pub(super) enum ClaimRole {
    /// It watches the queue for its own workers.
    Independent,
    /// It watches the queue for its own workers and for the standbys.
    Scout(Scout),
    /// It receives hints from the scout.
    Standby(Mailbox),
}

impl ClaimRole {
    pub(super) fn scout(&self) -> Option<&Scout> {
        match self {
            ClaimRole::Scout(scout) => Some(scout),
            _ => None,
        }
    }

    /// Returns the parents of the znodes that only this role watches.
    pub(super) fn watched_paths(&self, layout: &Layout) -> Vec<String> {
        match self {
            ClaimRole::Independent => vec![layout.tasks()],
            ClaimRole::Scout(_) => vec![layout.tasks(), layout.mailboxes()],
            ClaimRole::Standby(_) => Vec::new(),
        }
    }

    /// Discards the state that depends on the previous backlog or connection.
    pub(super) async fn restart(&mut self) -> Result<(), Error> {
        match self {
            ClaimRole::Independent => {}
            ClaimRole::Scout(scout) => scout.restart().await?,
            ClaimRole::Standby(mailbox) => mailbox.restart(),
        }
        Ok(())
    }

    /// Waits until a mailbox request calls for another pass. This method is cancel safe.
    pub(super) async fn next(&mut self, backlog: &mut Backlog) -> Result<(), Error> {
        match self {
            ClaimRole::Independent => std::future::pending().await,
            ClaimRole::Scout(scout) => scout.next(backlog).await,
            ClaimRole::Standby(mailbox) => mailbox.next().await,
        }
    }
}

impl Dispatcher {
    pub(super) fn is_crowded(&self) -> bool {
        self.crowd.includes(self.seat.is_some(), Instant::now())
    }

    /// Adopts the role that the number of workers and the election call for.
    pub(super) async fn update_role(&mut self) -> Result<(), Error> {
        if !self.has_listed {
            let workers = none_if_missing(self.client.get_children(&self.layout.workers()).await)?;
            self.crowd.workers = workers.unwrap_or_default().0.into_iter().collect();
        }
        if !self.is_crowded() {
            if self.seat.take().is_some() {
                self.set_role(ClaimRole::Independent);
            }
            return Ok(());
        }
        let (client, layout) = (&self.client, &self.layout);
        let seat = self.seat.get_or_insert_with(|| Seat::contend(client, layout));
        let role = match (seat.is_held().await?, &self.role) {
            (true, ClaimRole::Scout(_)) | (false, ClaimRole::Standby(_)) => return Ok(()),
            (true, _) => ClaimRole::Scout(Scout::new(client, layout)),
            (false, _) => ClaimRole::Standby(Mailbox::create(client, layout).await?),
        };
        self.set_role(role);
        Ok(())
    }

    /// Makes the dispatcher independent for a while, because `error` keeps it from its role.
    pub(super) fn leave_crowd(&mut self, error: &Error) {
        if classify(error) == ErrorClass::Rejected {
            let root = self.layout.root();
            tracing::warn!(%error, root, "cannot share a scout; watching the queue directly");
        }
        self.crowd.stay_out(Instant::now());
        self.seat = None;
        self.set_role(ClaimRole::Independent);
    }

    fn set_role(&mut self, role: ClaimRole) {
        // A scout follows the servers' clock for all workers, so it reads it as often as a master.
        let poller = match role {
            ClaimRole::Scout(_) => ClockPoller::for_master(&self.client, &self.layout),
            _ => ClockPoller::for_claims(&self.client, &self.layout),
        };
        (self.role, self.clock, self.watches) = (role, poller.subscribe(), None);
    }

    /// Reads the wants of the standbys, or adds the scout's hints to the backlog.
    pub(super) async fn read_mail(&mut self) -> Result<(), Error> {
        match &mut self.role {
            ClaimRole::Independent => {}
            ClaimRole::Scout(scout) => {
                let on_want = |want: &Want| {
                    if !self.abilities.contains(&want.abilities) {
                        self.abilities.insert(want.abilities.clone());
                    }
                    if want.standing != Standing::Healthy {
                        self.policy.on_failing_standby();
                    }
                };
                scout.read_wants(&mut self.backlog, on_want).await?;
            }
            ClaimRole::Standby(mailbox) => {
                for task in mailbox.take_hints(self.requests.is_empty()) {
                    // If two attempts for one task lost their replies, both would find the
                    // assignment and take it for their own.
                    if !self.backlog.contains(&task) && !self.claiming.contains(&task) {
                        self.backlog.insert(task, None);
                    }
                }
            }
        }
        Ok(())
    }

    /// Answers the standbys, if this dispatcher is the scout.
    pub(super) fn send_hints(&mut self) {
        let ClaimRole::Scout(scout) = &mut self.role else { return };
        let (backlog, policy) = (&mut self.backlog, &mut self.policy);
        for answer in scout.planner.plan(backlog, policy, &self.paused_workers, Instant::now()) {
            scout.send(answer);
        }
    }

    /// Tells the scout about the requests that found no task, if this dispatcher is a standby.
    pub(super) fn post_wants(&mut self) {
        let ClaimRole::Standby(mailbox) = &mut self.role else { return };
        if mailbox.is_busy() {
            return;
        }
        let now = Instant::now();
        let admits = self.policy.admits_new_tasks(now);
        let mut counts = BTreeMap::new();
        for request in &self.requests {
            *counts.entry((&request.worker, &request.abilities)).or_insert(0) +=
                usize::from(admits);
        }
        let mut wants = Vec::new();
        for ((worker, abilities), count) in counts {
            let standing = self.policy.standing(worker, now);
            if !admits || standing != Standing::Healthy {
                self.policy.reconsider(now);
            }
            wants.push(Want {
                worker: worker.clone(),
                abilities: abilities.clone(),
                count,
                standing,
            });
        }
        mailbox.post(wants);
    }
}
