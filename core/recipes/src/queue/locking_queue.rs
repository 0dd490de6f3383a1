//! A queue that keeps each item until a consumer completes it.
//!
//! ```text
//! <path>/entries/entry-<ppp>-<seq>   persistent sequential; holds the item
//! <path>/taken/entry-<ppp>-<seq>     ephemeral; a consumer's claim on the item of the same name
//! <path>/taken/<claim>~<guid>        ephemeral; the claim's fence, which guarded writes check
//! <path>/handles/m-<guid>            ephemeral marker, one per handle that modifies the queue
//! <path>/handles/line                persistent; the lock that orders the waiting consumers
//! ```
//!
//! The `entries` and `taken` znodes match kazoo's `LockingQueue`, so kazoo and Pinfold clients can
//! share a queue.
//!
//! # Guarantees
//!
//! At most one consumer holds an item at a time. The consumer holds the item for as long as its
//! claim znode exists. That znode never outlives the consumer's session.
//!
//! Completing an item deletes the item and the claim in one multi. An item is therefore completed
//! only once, and a consumer that has lost its claim gets `CLAIM_LOST`. If the reply is lost, the
//! version of the handle's marker znode shows whether the multi was applied.
//!
//! If a consumer crashes, the item passes to the next consumer, so processing can start more than
//! once. Put writes that must happen exactly once in [`Consumption::complete_with`], or guard them
//! with the claim by using [`Hold::write`].

use std::collections::HashSet;
use std::ops::Deref;

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode};
use pinfold_client::ErrorKind::Protocol;
use pinfold_client::path::join;
use pinfold_client::{Client, Error, MultiOp};

use crate::base::session::claim_lost;
use crate::lock::claim::{Acquisition, EphemeralClaim};
use crate::lock::hold::Hold;
use crate::queue::items::{DEFAULT_PRIORITY, Items, QueueItem};
use crate::queue::standby;

/// A distributed queue in which consumers claim items and delete them only after processing.
///
/// Clones share one handle, which applies their writes one at a time. Items are added in the order
/// in which the futures are first polled. If the session has a hold at that time, the write never
/// moves to a later session.
///
/// ```no_run
/// # async fn doc(client: pinfold_client::Client) -> Result<(), pinfold_client::Error> {
/// let queue = pinfold_recipes::LockingQueue::new(client, "/work");
/// queue.put("resize 7.png").await?;
/// let item = queue.consume().await?;
/// if item.is_held() {
///     println!("processing {:?} with fencing token {}", item.item().data, item.token());
///     item.complete().await?;
/// }
/// // Dropping an item that is not complete returns it to the queue.
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Debug)]
pub struct LockingQueue(Items);

impl LockingQueue {
    /// Creates a handle to the queue at `path`. The znodes are created by the first write.
    pub fn new(client: Client, path: &str) -> LockingQueue {
        let [items, handles, claims] = ["entries", "handles", "taken"].map(|name| join(path, name));
        LockingQueue(Items::new(client, items, handles, Some(claims)))
    }

    /// Adds an item with [`DEFAULT_PRIORITY`]. See [`crate::Queue::put`] for details.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::Queue::put`].
    pub async fn put(&self, data: impl Into<Bytes>) -> Result<(), Error> {
        self.put_at(data, DEFAULT_PRIORITY).await
    }

    /// Adds an item after all items with the same priority. Priority 0 is consumed first, and 999
    /// last.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::PriorityQueue::put`].
    pub async fn put_at(&self, data: impl Into<Bytes>, priority: u16) -> Result<(), Error> {
        self.0.put(vec![data.into()], priority).await
    }

    /// Adds several items with the same priority. See [`crate::Queue::put_many`] for details.
    ///
    /// # Errors
    /// Returns the same errors as [`crate::PriorityQueue::put_many`].
    pub async fn put_many(&self, data: Vec<Bytes>, priority: u16) -> Result<(), Error> {
        self.0.put(data, priority).await
    }

    /// Claims the first unclaimed item, or returns `None` if there is none.
    ///
    /// Items that this session cannot read are skipped. If the connection drops, the call waits for
    /// it to recover. This method is cancel safe, because dropping the future releases any claim
    /// that it acquired.
    ///
    /// # Errors
    /// Returns an error if the session ends or the server rejects a request.
    pub async fn try_consume(&self) -> Result<Option<Consumption>, Error> {
        try_consume(&self.0.on_current_session()).await
    }

    /// Claims the first unclaimed item, waiting without a time limit until there is one.
    ///
    /// Waiting consumers are served in order of arrival. Like [`LockingQueue::try_consume`], this
    /// method is cancel safe.
    ///
    /// # Errors
    /// Returns the same errors as [`LockingQueue::try_consume`].
    pub async fn consume(&self) -> Result<Consumption, Error> {
        let items = &self.0.on_current_session();
        standby::wait_for_item(items, || try_consume(items)).await
    }

    /// Returns the first unclaimed item without claiming it.
    ///
    /// # Errors
    /// Returns an error if the session ends or the ACL denies listing the queue.
    pub async fn peek(&self) -> Result<Option<QueueItem>, Error> {
        self.0.on_current_session().peek().await
    }

    /// Returns the number of items in the queue, including claimed items.
    ///
    /// # Errors
    /// Returns an error if the connection drops, the session ends or the ACL denies the read.
    #[allow(clippy::len_without_is_empty)] // The length is read from the server.
    pub async fn len(&self) -> Result<usize, Error> {
        self.0.on_current_session().len().await
    }
}

async fn try_consume(items: &Items) -> Result<Option<Consumption>, Error> {
    let mut has_created_parents = false;
    let mut tried = HashSet::new();
    while let Some(name) = items.next(&tried).await? {
        let claims = items.claims.as_deref().unwrap_or_default();
        let path = format!("{claims}/{name}");
        let attempt =
            EphemeralClaim::try_acquire(&items.client, &path, &items.path(&name), "").await;
        let claim = match attempt {
            Ok(Acquisition::Acquired(claim)) => claim,
            Ok(Acquisition::Taken | Acquisition::Missing) => {
                tried.insert(name);
                continue;
            }
            // The parent znode of the claims may not exist yet. This happens if the queue has only
            // been written by other client libraries.
            Err(error) if error.is(NoNode) && !has_created_parents => {
                items.create_parents().await?;
                items.invalidate_listing();
                has_created_parents = true;
                continue;
            }
            Err(error) => return Err(error),
        };
        // The item is only missing if another client ignored our claim and deleted it. In that
        // case, we drop `claim`, which deletes the claim's znode.
        if let Some((item, stat)) = items.read(&name).await? {
            return Ok(Some(Consumption {
                hold: Hold::from_claim(claim),
                items: items.clone(),
                item,
                czxid: stat.czxid,
            }));
        }
        tried.insert(name);
    }
    Ok(None)
}

/// A claimed item that this process is working on. The item becomes available again if this value
/// is dropped or the claim is lost.
#[derive(Debug)]
pub struct Consumption {
    hold: Hold,
    items: Items,
    item: QueueItem,
    /// The czxid of the item's znode.
    czxid: i64,
}

impl Consumption {
    /// Returns the claimed item.
    pub fn item(&self) -> &QueueItem {
        &self.item
    }

    /// Completes the item by deleting it from the queue.
    ///
    /// # Errors
    /// Returns `CLAIM_LOST` if the item was deleted or another consumer has claimed it. In that
    /// case, this consumer has not completed the item. If the session ends, returns the session's
    /// error, and the item may or may not have been completed. Also fails if the server rejects the
    /// request.
    pub async fn complete(self) -> Result<(), Error> {
        self.complete_with(Vec::new()).await
    }

    /// Completes the item and applies `ops` in the same multi. An error's operation index refers to
    /// `ops`.
    ///
    /// # Errors
    /// Returns the same errors as [`Consumption::complete`]. If the server rejects one of `ops`,
    /// returns that error and releases the item.
    pub async fn complete_with(self, ops: Vec<MultiOp>) -> Result<(), Error> {
        let claim = self.hold.path().to_owned();
        let delete_item = MultiOp::Delete { path: self.item.path.clone(), version: -1 };
        let mut own_ops = self.hold.delete_ops();
        own_ops.push(delete_item);
        let offset = own_ops.len();
        own_ops.extend(ops);
        match self.items.commit_if_held(&self.hold, &self.item.path, self.czxid, own_ops).await {
            Ok(()) => {
                self.hold.mark_deleted();
                Ok(())
            }
            Err(error) => Err(match error.op_index() {
                Some(index)
                    if index < offset && matches!(error.kind(), Protocol(NoNode | BadVersion)) =>
                {
                    claim_lost(&claim, "the item was removed or claimed by another consumer")
                }
                Some(index) => error.with_op_index(index.checked_sub(offset)),
                None => error,
            }),
        }
    }

    /// Releases the claim without completing the item. On success, another consumer can claim the
    /// item.
    ///
    /// # Errors
    /// Returns an error if the session ends, which also releases the claim.
    pub async fn release(self) -> Result<(), Error> {
        let released = self.hold.release().await;
        self.items.invalidate_listing();
        released
    }
}

impl Deref for Consumption {
    type Target = Hold;

    fn deref(&self) -> &Hold {
        &self.hold
    }
}
