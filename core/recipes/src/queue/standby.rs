//! Waits for queue items without causing a thundering herd.
//!
//! Waiting consumers line up for a lock. Only the lock holder watches the queue, so a new item
//! wakes only one consumer.
//!
//! The other consumers poll the queue twice per session timeout, in case the lock holder is
//! disconnected. Without polling, new items would be stuck until the lock holder's session expired.

use bytes::Bytes;
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error, Watch};
use tokio::time::sleep;

use crate::base::retry::retry_on_disconnect;
use crate::base::session::wait_for_connection;
use crate::lock::hold::Hold;
use crate::lock::lock::Lock;
use crate::queue::items::Items;

/// Calls `attempt` until it returns an item, waiting without a time limit between calls. Dropping
/// the future also drops a running attempt, so `attempt` must be cancel safe.
pub(crate) async fn wait_for_item<T, F>(items: &Items, attempt: impl Fn() -> F) -> Result<T, Error>
where
    F: Future<Output = Result<Option<T>, Error>>,
{
    loop {
        if let Some(item) = attempt().await? {
            return Ok(item);
        }
        let lock = Lock::for_ordering(items.client.clone(), &format!("{}/line", items.handles));
        let hold = lock.acquire(Bytes::new());
        tokio::pin!(hold);
        let hold = loop {
            tokio::select! {
                hold = &mut hold => break hold?,
                () = sleep(items.client.session_timeout() / 2) => {
                    if let Some(item) = attempt().await? {
                        return Ok(item);
                    }
                }
            }
        };
        if let Some(item) = wait_as_lock_holder(items, &hold, &attempt).await? {
            return Ok(item);
        }
    }
}

/// Watches the queue and calls `attempt` until it returns an item. The caller must hold the lock
/// for waiting consumers. Returns `None` if that lock is lost.
async fn wait_as_lock_holder<T, F>(
    items: &Items,
    hold: &Hold,
    attempt: &impl Fn() -> F,
) -> Result<Option<T>, Error>
where
    F: Future<Output = Result<Option<T>, Error>>,
{
    loop {
        let watches = retry_on_disconnect(&items.client, || watch(items)).await;
        let (mut items_changed, mut claims_changed) = match watches {
            Err(error) if error.is(NoNode) => {
                items.create_parents().await?;
                continue;
            }
            outcome => outcome?,
        };
        items.invalidate_listing();
        if let Some(item) = attempt().await? {
            return Ok(Some(item));
        }
        let released = async {
            match claims_changed.as_mut() {
                Some(watch) => watch.next().await,
                None => std::future::pending().await,
            }
        };
        let event = tokio::select! {
            event = items_changed.next() => event,
            event = released => event,
            // Poll as well, because an item can become available without a change to the list of
            // children.
            () = sleep(items.client.session_timeout() / 2) => continue,
            _ = hold.lost() => return Ok(None),
        };
        if event.is_none() {
            wait_for_connection(&items.client).await?;
        }
    }
}

async fn watch(items: &Items) -> Result<(Watch, Option<Watch>), Error> {
    let client: &Client = &items.client;
    let claims = items.claims.as_ref().map(|claims| client.get_children_watch(claims));
    let (_, _, items_changed) = client.get_children_watch(&items.parent).await?;
    let claims_changed = match claims {
        Some(claims) => Some(claims.await?.2),
        None => None,
    };
    Ok((items_changed, claims_changed))
}
