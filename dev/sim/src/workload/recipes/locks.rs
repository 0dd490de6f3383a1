//! A workload that contends for locks, semaphore permits, leadership, group names and ephemeral
//! znodes.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use futures::future::{BoxFuture, FutureExt, Shared};
use pinfold_client::{Client, Error};
use pinfold_recipes::{
    Group, Hold, LeaderElection, Lock, Membership, NodeEvent, NodeMode, PersistentNode,
    ReadWriteLock, Semaphore,
};
use tokio::time::{sleep, timeout};

use super::{User, Waiting};
use crate::Random;
use crate::checks::recipes::TERMS;
use crate::checks::recipes::exclusion::Share;
use crate::world::phase::Phase;

/// The capacity used to model the read-write lock. It exceeds the number of readers in any run.
const READERS: u32 = 100;
const PERMITS: u32 = 2;
/// The time that it usually takes to create a znode with a fixed name, in milliseconds.
const CREATE_MS: u64 = 12;

/// A resource that users contend for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Resource {
    Lock,
    Reading,
    Writing,
    Permit,
    Leadership,
    /// Leadership in an election that prefers the candidate with the highest priority.
    RankedLeadership,
    /// One of a small set of member names in a group.
    Name(u64),
    /// An ephemeral `PersistentNode`. Each user in a process needs its own path, because these
    /// users share a session. If two of them used the same path, both would assume that they own
    /// the znode.
    Node(u64),
}

const RESOURCES: &[Resource] = &[
    Resource::Lock,
    Resource::Lock,
    Resource::Reading,
    Resource::Reading,
    Resource::Writing,
    Resource::Permit,
    Resource::Permit,
    Resource::Leadership,
    Resource::Leadership,
    Resource::RankedLeadership,
    Resource::Name(0),
    Resource::Name(1),
];

impl Resource {
    fn path(self) -> String {
        match self {
            Resource::Lock => "/lock".to_owned(),
            Resource::Reading | Resource::Writing => "/rwlock".to_owned(),
            Resource::Permit => "/leases".to_owned(),
            Resource::Leadership => "/election".to_owned(),
            Resource::RankedLeadership => "/ranked".to_owned(),
            Resource::Name(name) => format!("/group/n{name}"),
            Resource::Node(user) => format!("/kept-{user}"),
        }
    }

    fn share(self) -> Share {
        match self {
            Resource::Reading => Share { capacity: READERS, weight: 1 },
            Resource::Writing => Share { capacity: READERS, weight: READERS },
            Resource::Permit => Share { capacity: PERMITS, weight: 1 },
            _ => Share::EXCLUSIVE,
        }
    }
}

/// A handle to an acquired resource.
enum Held {
    Hold(Box<Hold>),
    Name(Membership),
    Node(PersistentNode),
}

impl Held {
    /// Returns the fencing token, or `None` if the resource is not currently held.
    fn token(&self) -> Option<i64> {
        match self {
            Held::Hold(hold) => hold.is_held().then(|| hold.token()),
            Held::Name(name) => name.is_member().then(|| name.token()),
            Held::Node(node) => node.now().map(|(_, token)| token),
        }
    }

    /// Waits until the resource may have been lost.
    async fn lost(&self) {
        match self {
            Held::Hold(hold) => drop(hold.lost().await),
            Held::Name(name) => drop(name.lost().await),
            Held::Node(node) => while let Some(NodeEvent::Kept { .. }) = node.next().await {},
        }
    }

    async fn release(self) -> Result<(), Error> {
        match self {
            Held::Hold(hold) => hold.release().await,
            Held::Name(name) => name.leave().await,
            Held::Node(node) => node.close().await,
        }
    }
}

type Acquiring = Pin<Box<dyn Future<Output = Result<Option<Held>, Error>> + Send>>;

/// The close of the last persistent node whose start a user has cancelled. The user must not start
/// another node at that path until it has finished.
type Closing = Arc<Mutex<Option<Shared<BoxFuture<'static, ()>>>>>;

/// A persistent node that has no znode yet. Dropping it begins its close.
struct StartingNode(Option<PersistentNode>, Closing);

impl Drop for StartingNode {
    fn drop(&mut self) {
        if let Some(node) = self.0.take() {
            let close = node.close().map(drop).boxed().shared();
            close.clone().now_or_never();
            *self.1.lock().expect("no holder panics") = Some(close);
        }
    }
}

/// Starts a persistent node after its predecessor has closed, and waits until its znode exists.
async fn keep_node(
    client: &Client,
    path: &str,
    data: Bytes,
    closing: Closing,
) -> Result<Option<Held>, Error> {
    let previous = closing.lock().expect("no holder panics").clone();
    if let Some(close) = previous {
        close.await;
    }

    let node = PersistentNode::start(client, path, data, NodeMode::Ephemeral)?;
    let mut starting = StartingNode(None, closing);
    starting.0.insert(node).kept().await?;
    Ok(starting.0.take().map(Held::Node))
}

/// Repeatedly acquires, holds and releases a random resource.
pub(super) async fn contend((mut user, mut random): (User, Random)) {
    let resources = [RESOURCES, &[Resource::Node(user.index()); 3]].concat();
    let closing = Closing::default();
    while user.phase.is_busy() {
        let resource = *random.pick(&resources);
        let max_wait = Duration::from_millis(200 + random.below(6000));
        let acquiring = user.acquiring(resource, closing.clone(), &mut random);
        if matches!(resource, Resource::Name(_) | Resource::Node(_)) && random.one_in(2) {
            user.reset_connection_after(Duration::from_millis(random.below(CREATE_MS)));
        }
        // Cancelling an acquisition must not leak a znode or a watch.
        let held = tokio::select! {
            held = timeout(max_wait, acquiring) => held.unwrap_or(Ok(None)),
            () = user.finishing() => Ok(None),
        };
        match held {
            Ok(Some(held)) => user.hold(resource, held, &mut random).await,
            Ok(None) => {}
            // Another user revoked the claim before the resource was acquired.
            Err(error) if error.name() == "CLAIM_LOST" => {}
            // The other contender in this process already holds the name.
            Err(error)
                if matches!(resource, Resource::Name(_)) && error.name() == "INVALID_ARGUMENT" => {}
            Err(error) => user.recover(&format!("contending for {resource:?}"), error).await,
        }
        if random.one_in(20) {
            let resource = *random.pick(&resources);
            match resource {
                Resource::Name(_) | Resource::Node(_) => user.revoke(&resource.path()).await,
                _ => {
                    user.revoke_first(&resource.path()).await;
                    // If the parent is empty, the next contender has to create it again.
                    let _ = user.client.delete(&resource.path(), -1).await;
                }
            }
        }
        sleep(Duration::from_millis(random.below(400))).await;
    }
    // Without faults, nothing may keep a waiter from its turn.
    let _waiting = Waiting::begin(&user.recorder, "a lock, a permit or leadership");
    for resource in [Resource::Lock, Resource::Writing, Resource::Permit, Resource::Leadership] {
        loop {
            match user.acquiring(resource, closing.clone(), &mut random).await {
                Ok(Some(held)) => break user.hold(resource, held, &mut random).await,
                Ok(None) | Err(_) => sleep(Duration::from_millis(100)).await,
            }
        }
    }
}

/// Campaigns for one term after another. After `Phase::Finishing` begins, a leader stays in office
/// until `Phase::Closing`.
pub(super) async fn lead((user, mut random): (User, Random)) {
    let mut terms = LeaderElection::new(user.client.clone(), TERMS).terms("sim");
    while !user.phase.is_closing() {
        let term = tokio::select! {
            biased;
            () = user.phase.reached(Phase::Closing) => return,
            term = terms.next() => match term {
                Ok(term) => term,
                Err(error) => return user.report(format!("the terms have ended: {error}")),
            },
        };
        let until_ms = user.now_ms() + random.below(8000);
        while term.is_held() {
            user.check_held(TERMS, Share::EXCLUSIVE, term.token());
            if user.phase.is_closing() || (user.phase.is_busy() && user.now_ms() >= until_ms) {
                break;
            }
            sleep(Duration::from_millis(100)).await;
        }
    }
}

impl User {
    /// Drops the replies that are in flight after `delay`.
    ///
    /// A client that loses the reply to a create must find out which session owns the znode. The
    /// scheduled faults rarely hit that moment.
    fn reset_connection_after(&self, delay: Duration) {
        let host = self.host.clone();
        tokio::spawn(async move {
            sleep(delay).await;
            host.network.reset(host.id);
        });
    }

    fn acquiring(&self, resource: Resource, closing: Closing, random: &mut Random) -> Acquiring {
        let (client, path, data) =
            (self.client.clone(), resource.path(), Bytes::from_static(b"sim"));
        let (is_nonblocking, rank) = (random.one_in(4), random.below(1000) as u16);
        Box::pin(async move {
            let acquired = match resource {
                Resource::Lock if is_nonblocking => {
                    Lock::new(client, &path).try_acquire(data).await?
                }
                Resource::Lock => Some(Lock::new(client, &path).acquire(data).await?),
                Resource::Reading => Some(ReadWriteLock::new(client, &path).read(data).await?),
                Resource::Writing => Some(ReadWriteLock::new(client, &path).write(data).await?),
                Resource::Permit => {
                    Some(Semaphore::new(client, &path, PERMITS).acquire(data).await?)
                }
                Resource::Leadership => {
                    Some(LeaderElection::new(client, &path).campaign(data).await?.into())
                }
                Resource::RankedLeadership => {
                    let mut election = LeaderElection::new(client, &path);
                    // A candidate without a priority moves between the election's two queues.
                    if rank % 3 != 0 {
                        election = election.with_priority(rank);
                    }
                    Some(election.campaign(data).await?.into())
                }
                Resource::Name(name) => {
                    let group = Group::new(client, "/group");
                    let joined = group.join(&format!("n{name}"), data, 1).await?;
                    return Ok(Some(Held::Name(joined)));
                }
                Resource::Node(_) => return keep_node(&client, &path, data, closing).await,
            };
            Ok(acquired.map(Box::new).map(Held::Hold))
        })
    }

    /// Holds a resource for a random time while making guarded writes, and then releases it.
    async fn hold(&mut self, resource: Resource, held: Held, random: &mut Random) {
        let (path, share) = (resource.path(), resource.share());
        let until_ms = self.now_ms() + random.below(1500);
        loop {
            let (token, now_ms) = (held.token(), self.now_ms());
            if let Some(token) = token {
                self.check_held(&path, share, token);
            }
            if token.is_none() || now_ms >= until_ms || !self.phase.is_busy() {
                break;
            }
            match &held {
                Held::Hold(hold) if random.one_in(6) => {
                    self.write(&path, hold.token(), |ops| hold.write(ops)).await;
                }
                _ => {}
            }
            let pause = sleep(Duration::from_millis(1 + random.below(60)));
            tokio::select! {
                () = pause => {}
                () = held.lost() => {}
            }
        }
        // Always close a `PersistentNode` explicitly instead of dropping it. The close must finish
        // before the session starts another `PersistentNode` at the same path.
        if random.one_in(4) && !matches!(held, Held::Node(_)) {
            return drop(held);
        }
        if let Err(error) = held.release().await {
            self.recover(&format!("releasing {path}"), error).await;
        }
    }
}
