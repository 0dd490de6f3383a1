//! Distributes items across the live members of a group, with at most one owner per item.
//!
//! ```text
//! <path>/members/<id>           ephemeral; a group member with its capacity
//! <path>/claims/<item>          ephemeral; holds the member's ID and a unique ID for the claim
//! <path>/claims/<item>~<guid>   ephemeral; the claim's fence, which guarded writes check
//! ```
//!
//! There is no coordinator. Each member computes its own share of the items from the member list.
//! It uses rendezvous hashing, which respects capacities and moves as few items as possible. The
//! member then claims each item in its share. If an item is still claimed, the member watches the
//! claim's znode until the previous owner releases it.
//!
//! Members can briefly disagree about the member list, so only the claim determines who owns an
//! item. The fencing token of an item is the czxid of its claim.

use std::collections::{BTreeMap, BTreeSet};
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use futures::FutureExt;
use futures::stream::{self, FuturesUnordered, StreamExt};
use pinfold_client::ErrorCode::{NoNode, QuotaExceeded};
use pinfold_client::{Client, Error, MultiOp, MultiResult};
use pinfold_system::internal::lock;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};
use tokio::task::JoinHandle;

use crate::base::bulk::window;
use crate::base::events::EventQueue;
use crate::base::guard::{wait_for_safety_margin, wait_for_session_lapse};
use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{
    ErrorClass, claim_lost, classify, invalid_argument, wait_for_connection, wait_for_stop,
    wait_for_watch,
};
use crate::base::znode::{create_path, none_if_missing, parent};
use crate::data::group::{Group, GroupEvent, Members, Membership};
use crate::data::rendezvous::owner_of;
use crate::lock::claim::{Acquisition, EphemeralClaim};
use crate::lock::hold::Hold;

/// The maximum number of claims that are created or released concurrently.
const MAX_CLAIMS_IN_FLIGHT: usize = 128;

/// A change in the set of items that a member owns.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PartitionEvent {
    /// This member acquired the item and can start working on it.
    Gained {
        /// The name of the item.
        item: String,
        /// The fencing token, which is greater than that of every previous owner.
        token: i64,
    },
    /// The item was reassigned to another member. Finish working on it, then call
    /// [`Partitioner::release`]. This member owns the item until then.
    Revoked {
        /// The name of the item.
        item: String,
    },
    /// This member lost the item and must stop working on it immediately.
    Lost {
        /// The name of the item.
        item: String,
        /// A description of why the item was lost.
        reason: String,
    },
}

/// A member of a group that divides a set of items among its members.
///
/// All members must be started with the same items. Dropping the partitioner releases its items and
/// leaves the group.
///
/// If the session expires, the partitioner reports [`PartitionEvent::Lost`] for each of its items
/// and rejoins in a new session. It stops when the client is closed or another client deletes its
/// member znode.
///
/// [`Partitioner::write`] and [`Partitioner::release`] act on the ownership of the item's last
/// [`PartitionEvent::Gained`] that [`Partitioner::next`] has returned by their first poll, or on
/// the current ownership if there was none. Stop the work on a lost item before you read further
/// events.
///
/// ```no_run
/// # async fn doc(client: pinfold_client::Client) -> Result<(), pinfold_client::Error> {
/// use pinfold_recipes::{PartitionEvent, Partitioner};
///
/// let items = (0..64).map(|i| format!("shard-{i}"));
/// let partitioner = Partitioner::start(&client, "/shards", "server-1", items, 1).await?;
/// while let Some(event) = partitioner.next().await {
///     match event {
///         PartitionEvent::Gained { item, token } => println!("start {item} with {token}"),
///         PartitionEvent::Revoked { item } => partitioner.release(&item).await?,
///         PartitionEvent::Lost { item, reason } => println!("stop {item}: {reason}"),
///     }
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "dropping the partitioner releases its items"]
pub struct Partitioner {
    events: Arc<EventQueue<PartitionEvent>>,
    /// The token of the last gain that the application has read, by item. That is also the highest
    /// token, unless the servers have lost their data.
    received_tokens: Mutex<BTreeMap<String, i64>>,
    owned: Arc<OwnedItems>,
    released: mpsc::UnboundedSender<String>,
    stop: watch::Sender<bool>,
    task: Option<JoinHandle<Result<(), Error>>>,
}

/// The items that this member currently owns, by name.
#[derive(Debug, Default)]
struct OwnedItems {
    entries: Mutex<BTreeMap<String, OwnedItem>>,
    /// The items that were lost after they had been revoked, and whose release is still to come,
    /// each with the token of the lost claim. This lock is only taken while `entries` is locked.
    unreleased: Mutex<BTreeMap<String, i64>>,
}

#[derive(Debug)]
struct OwnedItem {
    hold: Arc<Hold>,
    /// Whether [`PartitionEvent::Revoked`] has been emitted for the item.
    revoked: bool,
}

impl OwnedItem {
    /// Returns `true` if this is the claim with `token`. `None` matches any claim.
    fn matches(&self, token: Option<i64>) -> bool {
        token.is_none_or(|token| token == self.hold.token())
    }
}

impl OwnedItems {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, OwnedItem>> {
        lock(&self.entries)
    }

    fn unreleased(&self) -> MutexGuard<'_, BTreeMap<String, i64>> {
        lock(&self.unreleased)
    }

    /// Removes an item that the application releases. Returns `None` if the release belongs to an
    /// earlier claim, or if the item is not owned.
    fn take_released(&self, item: &str, token: Option<i64>) -> Option<OwnedItem> {
        let mut entries = self.entries();
        let mut unreleased = self.unreleased();
        let Some(entry) = entries.get(item).filter(|entry| entry.matches(token)) else {
            // The release of an even earlier claim is not the one that is still to come.
            if unreleased.get(item).is_some_and(|lost| token.is_none_or(|token| token >= *lost)) {
                unreleased.remove(item);
            }
            return None;
        };

        let is_late = unreleased.remove(item).is_some() && !entry.revoked;
        if is_late { None } else { entries.remove(item) }
    }

    /// Removes a lost item. Returns `None` if it has since been released or claimed again.
    fn take_lost(&self, item: &str, token: i64) -> Option<OwnedItem> {
        let mut entries = self.entries();
        let entry = entries.get(item).filter(|entry| entry.hold.token() == token)?;
        if entry.revoked {
            self.unreleased().insert(item.to_owned(), token);
        }
        entries.remove(item)
    }
}

impl Partitioner {
    /// Joins the group as `id` and starts claiming this member's share of `items`.
    ///
    /// The size of the share is proportional to `capacity`. A member with a capacity of 0 receives
    /// no items. If the ID is in use, even by this session, the call waits until it is released.
    /// This function must be called from within a Tokio runtime.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if `id` or an item is not a valid znode name. Also returns the
    /// errors of [`Group::join`].
    pub async fn start(
        client: &Client,
        path: &str,
        id: &str,
        items: impl IntoIterator<Item = String>,
        capacity: u32,
    ) -> Result<Partitioner, Error> {
        let mut items: Vec<String> = items.into_iter().collect();
        items.sort_unstable();
        items.dedup();
        let claims = format!("{path}/claims");
        for item in &items {
            let is_valid = !item.contains('/')
                && pinfold_client::path::validate(&format!("{claims}/{item}")).is_ok();
            if !is_valid {
                return Err(invalid_argument(format!(
                    "invalid item {item:?}: it must be a valid znode name"
                )));
            }
        }
        let client = &client.living();
        retry_on_disconnect(client, || create_path(client, &claims)).await?;
        let group = Group::new(client.clone(), &format!("{path}/members"));
        let membership = group.join(id, Bytes::new(), capacity).await?;
        let members = group.watch()?;
        // Load the full member list first. With a partial list, this member could try to claim
        // every item.
        while members.next().await.is_some_and(|event| event != GroupEvent::Initialized) {}
        let events = Arc::new(EventQueue::new());
        let owned = Arc::new(OwnedItems::default());
        let (released, inbox) = mpsc::unbounded_channel();
        let (stop, stopped) = watch::channel(false);
        let partition_loop = PartitionLoop {
            client: client.clone(),
            claims,
            group,
            id: id.to_owned(),
            capacity,
            items,
            share: BTreeSet::new(),
            claim_slots: Arc::new(Semaphore::new(window(client, MAX_CLAIMS_IN_FLIGHT))),
            members,
            events: Arc::clone(&events),
            owned: Arc::clone(&owned),
            pending_claims: BTreeMap::new(),
            claiming: FuturesUnordered::new(),
            losses: FuturesUnordered::new(),
        };
        let task = Some(tokio::spawn(partition_loop.run(membership, inbox, stopped)));
        Ok(Partitioner { events, received_tokens: Mutex::default(), owned, released, stop, task })
    }

    /// Waits for the next event. Returns `None` once the partitioner has stopped and all events
    /// have been read. [`Partitioner::close`] then returns the cause. This method is cancel safe.
    pub async fn next(&self) -> Option<PartitionEvent> {
        let record_gain = |event: &PartitionEvent| {
            if let PartitionEvent::Gained { item, token } = event {
                lock(&self.received_tokens).insert(item.clone(), *token);
            }
        };
        self.events.next_inspected(record_gain).await
    }

    fn received_token(&self, item: &str) -> Option<i64> {
        lock(&self.received_tokens).get(item).copied()
    }

    /// Returns the items that this member owns, each with its fencing token.
    pub fn held(&self) -> Vec<(String, i64)> {
        let entries = self.owned.entries();
        let held = entries.iter().filter(|(_, entry)| entry.hold.is_held());
        held.map(|(item, entry)| (item.clone(), entry.hold.token())).collect()
    }

    /// Releases an item, so that another member can claim it.
    ///
    /// Call this after [`PartitionEvent::Revoked`]. If the item still belongs to this member's
    /// share, it is claimed again. The call does nothing if this member does not own the item, or
    /// owns it again and [`Partitioner::next`] has yet to report that.
    ///
    /// A revoked item can be lost and gained again before the application has finished with it. The
    /// release that follows then does nothing, unless the item has also been revoked again.
    ///
    /// In an outage, the call returns when the member loses its other items, so that the caller can
    /// read those events. The release then continues in the background.
    ///
    /// # Errors
    /// Returns an error if the server rejects the release.
    pub async fn release(&self, item: &str) -> Result<(), Error> {
        release_partition(self, item, self.received_token(item)).await
    }

    /// Applies `ops` atomically, provided that this member owns the item. See [`Hold::write`] for
    /// details.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if this member does not own the item, or owns it again and
    /// [`Partitioner::next`] has yet to report that. Also returns the errors of [`Hold::write`].
    pub async fn write(&self, item: &str, ops: Vec<MultiOp>) -> Result<Vec<MultiResult>, Error> {
        write_partition(self, item, self.received_token(item), ops).await
    }

    /// Releases all items and leaves the group. Stop working on the items first, because other
    /// members can claim them as soon as they are released.
    ///
    /// # Errors
    /// If the partitioner had already stopped, returns the cause, such as the end of the session or
    /// the deletion of the member znode.
    pub async fn close(mut self) -> Result<(), Error> {
        self.stop.send_replace(true);
        match self.task.take() {
            Some(task) => task.await.unwrap_or(Ok(())),
            None => Ok(()),
        }
    }
}

impl Drop for Partitioner {
    fn drop(&mut self) {
        self.stop.send_replace(true);
    }
}

/// Works like [`Partitioner::release`] for the claim with `token`, or the current claim for `None`.
///
/// # Errors
/// Returns an error if the server rejects the release.
pub async fn release_partition(
    partitioner: &Partitioner,
    item: &str,
    token: Option<i64>,
) -> Result<(), Error> {
    let Some(entry) = partitioner.owned.take_released(item, token) else { return Ok(()) };
    // The send fails only if the background task has already stopped.
    let _ = partitioner.released.send(item.to_owned());
    let client = entry.hold.client.clone();
    let released = tokio::select! {
        biased;
        released = entry.hold.release_shared_claim() => released,
        _ = wait_for_session_lapse(&client) => Ok(()),
    };
    match released {
        Err(error) if classify(&error) == ErrorClass::Rejected => Err(error),
        // The end of the session also releases the item.
        _ => Ok(()),
    }
}

/// Works like [`Partitioner::write`] for the claim with `token`, or the current claim for `None`.
///
/// # Errors
/// Returns `CLAIM_LOST` if that claim has ended, and the errors of [`Hold::write`].
pub async fn write_partition(
    partitioner: &Partitioner,
    item: &str,
    token: Option<i64>,
    ops: Vec<MultiOp>,
) -> Result<Vec<MultiResult>, Error> {
    let hold = match partitioner.owned.entries().get(item) {
        Some(entry) if entry.matches(token) => Arc::clone(&entry.hold),
        Some(_) => return Err(claim_lost(item, "the write belongs to an earlier ownership")),
        None => return Err(claim_lost(item, "this member does not own the item")),
    };
    hold.write(ops).await
}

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

struct PartitionLoop {
    client: Client,
    claims: String,
    group: Group,
    id: String,
    capacity: u32,
    items: Vec<String>,
    /// The items that the latest member list assigns to this member.
    share: BTreeSet<String>,
    /// Limits the claims in flight, so that they do not delay the client's other calls.
    claim_slots: Arc<Semaphore>,
    members: Members,
    events: Arc<EventQueue<PartitionEvent>>,
    owned: Arc<OwnedItems>,
    /// The items that are being claimed. Dropping an item's sender cancels the attempt.
    pending_claims: BTreeMap<String, oneshot::Sender<()>>,
    claiming: Tasks<ItemClaim>,
    losses: Tasks<LostItem>,
}

impl PartitionLoop {
    async fn run(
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
        self.events.close();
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
        self.rebalance(member_path);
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
                    self.rebalance(member_path);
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
                let joined = self.group.join(&self.id, Bytes::new(), self.capacity).await?;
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
    fn rebalance(&mut self, member_path: &str) {
        let members = self.members.now();
        if !members.iter().any(|member| member.id == self.id) {
            // The member znode was deleted. The membership guard will report the loss.
            self.share.clear();
            return;
        }
        let is_own = |item: &&String| {
            let weights = members.iter().map(|member| (member.id.as_str(), member.capacity));
            owner_of(item, weights) == Some(self.id.as_str())
        };
        self.share = self.items.iter().filter(is_own).cloned().collect();
        self.pending_claims.retain(|item, _| self.share.contains(item));
        for (item, entry) in self.owned.entries().iter_mut() {
            if !self.share.contains(item) && !std::mem::replace(&mut entry.revoked, true) {
                self.events.push(PartitionEvent::Revoked { item: item.clone() });
            }
        }
        for item in self.share.clone() {
            self.start_claim(item, member_path);
        }
    }

    /// Starts claiming `item` if it is in this member's share, and is neither owned nor being
    /// claimed.
    fn start_claim(&mut self, item: String, member_path: &str) {
        if !self.share.contains(&item)
            || self.pending_claims.contains_key(&item)
            || self.owned.entries().contains_key(&item)
        {
            return;
        }
        let (cancel, cancelled) = oneshot::channel::<()>();
        self.pending_claims.insert(item.clone(), cancel);
        let client = self.client.clone();
        let slots = Arc::clone(&self.claim_slots);
        let path = format!("{}/{item}", self.claims);
        let owner = format!("{}\n", self.id);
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
        let entry = OwnedItem { hold: Arc::new(hold), revoked: false };
        self.owned.entries().insert(item.clone(), entry);
        self.events.push(PartitionEvent::Gained { item, token });
    }

    fn handle_lost(&self, item: &str, token: i64, reason: String) {
        let Some(entry) = self.owned.take_lost(item, token) else { return };
        self.events.push(PartitionEvent::Lost { item: item.to_owned(), reason });
        let client = self.client.clone();
        tokio::spawn(async move {
            wait_for_safety_margin(&client).await;
            drop(entry);
        });
    }

    /// Reports every item as lost. We try to release the claims in the background. If that fails,
    /// the server releases them when the session ends.
    fn report_all_lost(&mut self, error: &Error) {
        self.pending_claims.clear();
        self.claiming.clear();
        let claim = |(item, entry): (&String, &OwnedItem)| (item.clone(), entry.hold.token());
        let claims: Vec<_> = self.owned.entries().iter().map(claim).collect();
        for (item, token) in claims {
            self.handle_lost(&item, token, error.to_string());
        }
    }

    /// Releases all claims, then leaves the group.
    async fn leave(&mut self, membership: Membership) -> Result<(), Error> {
        self.pending_claims.clear();
        self.claiming.clear();
        let entries = std::mem::take(&mut *self.owned.entries()).into_values();
        let releases: Vec<_> = entries.map(|entry| entry.hold.release_shared_claim()).collect();
        let concurrency = window(&self.client, MAX_CLAIMS_IN_FLIGHT);
        let mut releases = stream::iter(releases).buffer_unordered(concurrency);
        while let Some(released) = releases.next().await {
            released?;
        }
        membership.leave().await
    }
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
