//! The background task of a member, which keeps its claims in line with the member list.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{self, FuturesUnordered, StreamExt};
use pinfold_client::ErrorCode::{NoNode, QuotaExceeded};
use pinfold_client::{Client, Error};
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use super::division::Division;
use super::owned::OwnedItems;
use super::{CLAIMS, MEMBERS};
use crate::base::bulk::window;
use crate::base::guard::wait_for_safety_margin;
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{
    ErrorClass, claim_lost, classify, wait_for_connection, wait_for_stop, wait_for_watch,
};
use crate::base::watch_thread::watching_runtime;
use crate::base::znode::{create_path, none_if_missing, parent};
use crate::data::group::{Group, GroupEvent, Members, Membership};
use crate::lock::claim::{Acquisition, EphemeralClaim};
use crate::lock::hold::{Hold, release_shared_claim};

/// The maximum number of claims that are created or released concurrently.
const MAX_CLAIMS_IN_FLIGHT: usize = 128;

/// The result of claiming an item.
struct ItemClaim {
    item: String,
    /// `None` if the attempt was cancelled.
    outcome: Option<Result<Hold, Error>>,
}

/// An item whose claim was lost.
struct LostItem {
    item: String,
    /// The fencing token of the lost claim.
    token: i64,
    reason: String,
}

type Tasks<T> = FuturesUnordered<Pin<Box<dyn Future<Output = T> + Send>>>;

pub(super) struct PartitionLoop {
    client: Client,
    claims: String,
    group: Group,
    division: Division,
    /// The data that this member publishes at each join.
    data: Bytes,
    /// The items that the latest member list assigns to this member.
    share: BTreeSet<String>,
    /// Limits the claims in flight, so that they do not delay the client's other calls.
    claim_slots: Arc<Semaphore>,
    members: Members,
    owned: Arc<OwnedItems>,
    /// The items that are being claimed. Dropping an item's sender cancels the attempt.
    pending_claims: BTreeMap<String, oneshot::Sender<()>>,
    claiming: Tasks<ItemClaim>,
    losses: Tasks<LostItem>,
}

impl PartitionLoop {
    /// Joins the group under `path`, and loads its members.
    pub(super) async fn join(
        client: Client,
        path: &str,
        division: Division,
        data: Bytes,
        owned: Arc<OwnedItems>,
    ) -> Result<(PartitionLoop, Membership), Error> {
        let claims = format!("{path}/{CLAIMS}");
        retry_on_disconnect(&client, || create_path(&client, &claims)).await?;
        let group = Group::new(client.clone(), &format!("{path}/{MEMBERS}"));
        let membership = join(&group, &division, &data).await?;

        // Like the member's task, its list of members must outlive the caller's runtime.
        let members = {
            let runtime = watching_runtime(&client);
            let _context = runtime.enter();
            group.watch()?
        };
        // Load the full member list first. With a partial list, this member could try to claim
        // every item.
        while members.next().await.is_some_and(|event| event != GroupEvent::Initialized) {}

        let partition_loop = PartitionLoop {
            claim_slots: Arc::new(Semaphore::new(window(&client, MAX_CLAIMS_IN_FLIGHT))),
            client,
            claims,
            group,
            division,
            data,
            share: BTreeSet::new(),
            members,
            owned,
            pending_claims: BTreeMap::new(),
            claiming: FuturesUnordered::new(),
            losses: FuturesUnordered::new(),
        };
        Ok((partition_loop, membership))
    }

    pub(super) async fn run(
        mut self,
        mut membership: Membership,
        mut released: mpsc::UnboundedReceiver<String>,
        mut stopped: watch::Receiver<bool>,
    ) -> Result<(), Error> {
        let outcome = loop {
            let error = tokio::select! {
                biased;
                () = wait_for_stop(&mut stopped) => break self.leave(membership).await,
                error = self.maintain_share(&membership, &mut released) => error,
            };
            self.report_all_lost(&error);
            if let Some(error) = self.members.error() {
                break Err(error);
            }
            tokio::select! {
                biased;
                () = wait_for_stop(&mut stopped) => break Ok(()),
                rejoined = self.rejoin(membership, error) => match rejoined {
                    Ok(rejoined) => membership = rejoined,
                    Err(error) => break Err(error),
                }
            }
        };
        self.owned.events.close();
        outcome
    }

    /// Claims and revokes items as this member's share changes. Runs until the membership ends, and
    /// returns the error that ended it.
    async fn maintain_share(
        &mut self,
        membership: &Membership,
        released: &mut mpsc::UnboundedReceiver<String>,
    ) -> Error {
        let member_path = membership.path();
        self.rebalance(member_path).await;
        loop {
            tokio::select! {
                biased;
                reason = membership.lost() => return claim_lost(member_path, reason),
                Some(LostItem { item, token, reason }) = self.losses.next() => {
                    self.handle_lost(&item, token, reason);
                    self.start_claim(item, member_path);
                }
                Some(item) = released.recv() => self.start_claim(item, member_path),
                Some(ItemClaim { item, outcome }) = self.claiming.next() => match outcome {
                    Some(Ok(hold)) => self.handle_claimed(item, hold),
                    Some(Err(error)) => return error,
                    None => {}
                },
                event = self.members.next() => {
                    if event.is_none() && let Some(error) = self.members.error() {
                        return error;
                    }
                    while let Some(Some(_)) = self.members.next().now_or_never() {}
                    self.rebalance(member_path).await;
                }
            }
        }
    }

    /// Rejoins the group. This uses the current session if it is still alive, and a new session
    /// otherwise.
    ///
    /// # Errors
    /// Returns the error `lost` if another client deleted the member's znode. We treat such a
    /// deletion as a deliberate removal from the group. Also returns any error from joining the
    /// group.
    async fn rejoin(&mut self, previous: Membership, lost: Error) -> Result<Membership, Error> {
        // Otherwise the guard could delete the member's znode, which would look like a removal.
        previous.stop_guard();
        let mut backoff = Backoff::new();
        let mut previous = Some(previous);
        loop {
            let joined = async {
                wait_for_connection(&self.client).await?;
                if let Some(previous) = &previous {
                    let found = self.client.exists(previous.path()).await?;
                    if found.is_none_or(|stat| stat.czxid != previous.token()) {
                        return Ok(None);
                    }
                }
                if let Some(previous) = previous.take() {
                    previous.leave().await?;
                }
                let joined = join(&self.group, &self.division, &self.data).await?;
                Ok::<_, Error>(Some(joined))
            };
            match joined.await {
                Ok(joined) => return joined.ok_or(lost),
                Err(error) if error.is(QuotaExceeded) => {
                    backoff.wait_for_room("rejoin a partitioner's group", &error).await;
                }
                Err(error) => {
                    if backoff.retry_across_sessions(&mut self.client, error).await? {
                        // The old member znode was deleted when its session ended.
                        previous = None;
                    }
                }
            }
        }
    }

    /// Starts claiming the items in this member's share, and revokes the items outside it.
    async fn rebalance(&mut self, member_path: &str) {
        let members = self.members.heads();
        if !members.iter().any(|(id, _)| id == self.division.id()) {
            // The member znode was deleted. The membership guard will report the loss.
            self.share.clear();
            return;
        }
        self.share = self.division.share(&self.client, member_path, &members).await;
        self.pending_claims.retain(|item, _| self.share.contains(item));
        self.owned.revoke_outside(&self.share);
        for item in self.share.clone() {
            self.start_claim(item, member_path);
        }
    }

    /// Starts claiming `item` if it is in this member's share, and is neither owned nor being
    /// claimed.
    fn start_claim(&mut self, item: String, member_path: &str) {
        if !self.share.contains(&item)
            || self.pending_claims.contains_key(&item)
            || !self.owned.can_claim(&item)
        {
            return;
        }
        let (cancel, cancelled) = oneshot::channel::<()>();
        self.pending_claims.insert(item.clone(), cancel);
        let client = self.client.clone();
        let slots = Arc::clone(&self.claim_slots);
        let path = format!("{}/{item}", self.claims);
        let owner = format!("{}\n", self.division.id());
        let member_path = member_path.to_owned();
        self.claiming.push(Box::pin(async move {
            let claiming = claim(&client, &slots, &path, &member_path, &owner);
            tokio::select! {
                biased;
                _ = cancelled => ItemClaim { item, outcome: None },
                claimed = claiming => ItemClaim { item, outcome: Some(claimed) },
            }
        }));
    }

    fn handle_claimed(&mut self, item: String, hold: Hold) {
        if self.pending_claims.remove(&item).is_none() {
            return;
        }
        let token = hold.token();
        let lost = hold.lost_owned();
        let lost_item = item.clone();
        self.losses
            .push(Box::pin(async move { LostItem { item: lost_item, token, reason: lost.await } }));
        self.owned.gain(item, hold);
    }

    fn handle_lost(&self, item: &str, token: i64, reason: String) {
        let Some(hold) = self.owned.take_lost(item, token, reason) else { return };
        let client = self.client.clone();
        tokio::spawn(async move {
            wait_for_safety_margin(&client).await;
            drop(hold);
        });
    }

    /// Reports every item as lost. We try to release the claims in the background. If that fails,
    /// the server releases them when the session ends.
    fn report_all_lost(&mut self, error: &Error) {
        self.pending_claims.clear();
        self.claiming.clear();
        for (item, hold) in self.owned.holds() {
            self.handle_lost(&item, hold.token(), error.to_string());
        }
    }

    /// Releases all claims, then leaves the group.
    async fn leave(&mut self, membership: Membership) -> Result<(), Error> {
        self.pending_claims.clear();
        self.claiming.clear();
        let holds = self.owned.take_all().into_iter();
        let releases: Vec<_> = holds.map(release_shared_claim).collect();
        let concurrency = window(&self.client, MAX_CLAIMS_IN_FLIGHT);
        let mut releases = stream::iter(releases).buffer_unordered(concurrency);
        while let Some(released) = releases.next().await {
            released?;
        }
        membership.leave().await
    }
}

async fn join(group: &Group, division: &Division, data: &Bytes) -> Result<Membership, Error> {
    group.join_with_head(division.id(), data.clone(), division.head().clone()).await
}

/// Claims an item, waiting until the current owner releases it.
///
/// If the server rejects the claim, this function retries indefinitely instead of failing. This
/// way, one bad item cannot cause the member to lose its other items.
async fn claim(
    client: &Client,
    slots: &Semaphore,
    path: &str,
    member: &str,
    owner: &str,
) -> Result<Hold, Error> {
    let mut backoff = Backoff::new();
    loop {
        let slot = slots.acquire().await;
        let attempt = EphemeralClaim::try_acquire(client, path, member, owner).await;
        drop(slot);
        let next = match attempt {
            Ok(Acquisition::Acquired(claim)) => return Ok(Hold::from_claim(claim)),
            Ok(Acquisition::Missing) => {
                return Err(claim_lost(member, "the member's znode was removed"));
            }
            Ok(Acquisition::Taken) => wait_for_release(client, path).await,
            Err(error) if error.is(NoNode) => {
                // Another client deleted the parent of the claims.
                retry_on_disconnect(client, || create_path(client, parent(path))).await
            }
            Err(error) => Err(error),
        };
        match next {
            Err(error) if classify(&error) == ErrorClass::Rejected => {
                tracing::warn!(%error, path, "cannot claim an item; retrying");
                backoff.wait().await;
            }
            outcome => outcome?,
        }
    }
}

/// Waits until the claim at `path` changes, which may mean that it was released.
async fn wait_for_release(client: &Client, path: &str) -> Result<(), Error> {
    match none_if_missing(retry_on_disconnect(client, || client.get_watch(path)).await)? {
        Some((_, _, watch)) => wait_for_watch(client, watch).await,
        None => Ok(()),
    }
}
