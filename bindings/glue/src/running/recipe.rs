//! Shared access to a running recipe.
//!
//! Any number of operations can borrow a recipe concurrently. To stop the recipe, a caller waits
//! for all borrows to end and then takes ownership of the recipe.

use std::any::Any;
use std::ops::Deref;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use pinfold_client as core;
use pinfold_client::SessionState;
use pinfold_client::internal::{last_response, latest_session};
use pinfold_system::internal::lock;
use tokio::sync::{OwnedRwLockReadGuard, RwLock, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};

use super::Recipes;
use crate::{Error, RecipeEvent};

/// How long pending writes may delay the stop of their recipe while no response arrives.
const WRITE_GRACE_PERIOD: Duration = Duration::from_secs(1);

type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A long-running recipe that is identified by a handle, emits events and can be stopped.
pub(crate) trait Recipe: Send + Sync + Sized + 'static {
    /// A noun phrase that describes this kind of recipe in error messages, such as "a worker".
    const DESCRIPTION: &'static str;
    /// Whether the recipe ends when it loses its resource. Every event of such a recipe tells
    /// the application to stop its work, and the last one reports the loss.
    const ENDS_ON_LOSS: bool = false;
    /// Whether the application works on a resource that the recipe holds. A closing client notifies
    /// the application before it stops such a recipe.
    const IS_HOLD: bool = Self::ENDS_ON_LOSS;

    /// Returns `true` if the client still holds the recipe's resource, judging by the local clock.
    fn is_held(&self) -> bool {
        true
    }

    /// Returns `true` if a pending write waits only for the server to answer the requests up to its
    /// own. The server answers in order, so each response then brings the write closer to its end.
    fn is_write_bounded(&self) -> bool {
        true
    }

    /// Waits for the next event. Returns `None` if the recipe has ended on its own.
    fn next(&self) -> impl Future<Output = Option<RecipeEvent>> + Send;

    /// Stops the recipe and releases its resources.
    fn end(self) -> impl Future<Output = Result<(), core::Error>> + Send;

    /// Stops the recipe because its client is closing. Unlike [`Recipe::end`], this uses an attempt
    /// of each running job, because one of them may have closed the client or killed its thread.
    fn abandon(self) -> impl Future<Output = Result<(), core::Error>> + Send {
        self.end()
    }
}

/// A type-erased [`Running`] recipe.
pub(crate) trait AnyRunning: Send + Sync {
    fn as_any(&self) -> &dyn Any;

    fn is_held(&self) -> bool;

    /// Returns [`Recipe::IS_HOLD`].
    fn is_hold(&self) -> bool;

    /// Records that the application's work depends on the recipe, until the result is dropped.
    fn begin_use(&self) -> watch::Receiver<()>;

    fn is_in_use(&self) -> bool;

    fn wait_until_unused(&self) -> Boxed<()>;

    /// Stops forwarding the recipe's events. No event is emitted once the future has completed.
    fn stop_events(&self) -> Boxed<()>;

    /// Spawns the task that forwards the recipe's events to the inbox.
    fn forward_events(&self, recipe: u64, recipes: Arc<Recipes>);

    fn end(self: Box<Self>) -> Boxed<Result<(), core::Error>>;

    fn abandon(self: Box<Self>) -> Boxed<Result<(), core::Error>>;
}

pub(crate) struct Running<T> {
    slot: Arc<RwLock<Option<T>>>,
    client: core::Client,
    /// The task that forwards the recipe's events. It borrows the recipe for as long as it runs.
    event_task: Arc<Mutex<Option<JoinHandle<()>>>>,
    /// Becomes `true` when [`Running::take`] is called.
    stopping: Arc<watch::Sender<bool>>,
    /// Tracks the pending calls that might end the recipe. Each of these calls holds a receiver of
    /// this channel. We do not emit a loss event until every receiver has been dropped.
    settling: Arc<watch::Sender<()>>,
    /// Has a receiver for each call of the application's work that depends on the recipe.
    uses: watch::Sender<()>,
}

/// A shared borrow of a running recipe.
pub(crate) struct Borrowed<T>(OwnedRwLockReadGuard<Option<T>, T>);

impl<T> Deref for Borrowed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T: Recipe> Running<T> {
    pub(crate) fn new(recipe: T, client: core::Client) -> Running<T> {
        Running {
            slot: Arc::new(RwLock::new(Some(recipe))),
            client,
            event_task: Arc::default(),
            stopping: Arc::new(watch::Sender::new(false)),
            settling: Arc::new(watch::Sender::new(())),
            uses: watch::Sender::new(()),
        }
    }

    pub(crate) fn share(&self) -> Running<T> {
        Running {
            slot: self.slot.clone(),
            client: self.client.clone(),
            event_task: self.event_task.clone(),
            stopping: self.stopping.clone(),
            settling: self.settling.clone(),
            uses: self.uses.clone(),
        }
    }

    /// Delays the recipe's loss events until the returned guard is dropped.
    ///
    /// A call that ends a recipe on purpose deletes the recipe's znode. The recipe would mistake
    /// this deletion for the loss of its resource. Delaying the loss event lets the call report the
    /// real outcome.
    pub(crate) fn defer_loss_events(&self) -> watch::Receiver<()> {
        self.settling.subscribe()
    }

    /// Borrows the recipe. [`Running::take`] waits until the borrow is dropped.
    pub(crate) async fn borrow(self, recipe: u64) -> Result<Borrowed<T>, Error> {
        let guard = self.slot.read_owned().await;
        OwnedRwLockReadGuard::try_map(guard, Option::as_ref)
            .map(Borrowed)
            .map_err(|_| Error::invalid_handle(recipe, T::DESCRIPTION))
    }

    /// Borrows the recipe for an operation that can wait indefinitely. If the recipe is stopped in
    /// the meantime, the operation fails with `INVALID_HANDLE`.
    pub(crate) async fn wait<R>(
        self,
        recipe: u64,
        wait: impl AsyncFnOnce(&T) -> R,
    ) -> Result<R, Error> {
        let mut stopping = self.stopping.subscribe();
        let borrowed = self.borrow(recipe).await?;
        tokio::select! {
            biased;
            _ = stopping.wait_for(|stopping| *stopping) => {
                Err(Error::invalid_handle(recipe, T::DESCRIPTION))
            }
            outcome = wait(&borrowed) => Ok(outcome),
        }
    }

    /// Borrows the recipe for a write that can wait indefinitely. If the recipe is stopped in the
    /// meantime, the write fails with a timeout after [`WRITE_GRACE_PERIOD`] without a response.
    pub(crate) async fn write<R>(
        self,
        recipe: u64,
        write: impl AsyncFnOnce(&T) -> R,
    ) -> Result<R, Error> {
        let mut stopping = self.stopping.subscribe();
        let client = self.client.clone();
        let borrowed = self.borrow(recipe).await?;
        let overdue = async {
            drop(stopping.wait_for(|stopping| *stopping).await);
            wait_until_stalled(&*borrowed, &client).await;
        };
        tokio::select! {
            biased;
            outcome = write(&borrowed) => Ok(outcome),
            () = overdue => Err(Error::timeout()),
        }
    }

    /// Calls `inspect` on the recipe without blocking. Returns `None` if the recipe is being
    /// stopped.
    pub(crate) fn try_inspect<R>(&self, inspect: impl FnOnce(&T) -> R) -> Option<R> {
        self.slot.try_read().ok()?.as_ref().map(inspect)
    }

    /// Takes ownership of the recipe in order to stop it, after waiting for all borrows to end.
    pub(crate) async fn take(self) -> Option<T> {
        self.stopping.send_replace(true);
        self.stop_events().await;
        self.slot.write().await.take()
    }
}

/// Waits until the writes of `recipe` have made no progress for [`WRITE_GRACE_PERIOD`].
async fn wait_until_stalled(recipe: &impl Recipe, client: &core::Client) {
    let mut deadline = Instant::now() + WRITE_GRACE_PERIOD;
    while Instant::now() < deadline {
        sleep_until(deadline).await;

        // A read-only server answers reads, but a write waits for another server.
        let session = latest_session(client);
        if recipe.is_write_bounded() && session.state() == SessionState::Connected {
            deadline = last_response(&session) + WRITE_GRACE_PERIOD;
        }
    }
}

impl<T: Recipe> AnyRunning for Running<T> {
    fn as_any(&self) -> &dyn Any {
        self
    }

    fn is_held(&self) -> bool {
        self.try_inspect(T::is_held).unwrap_or(false)
    }

    fn is_hold(&self) -> bool {
        T::IS_HOLD
    }

    fn begin_use(&self) -> watch::Receiver<()> {
        self.uses.subscribe()
    }

    fn is_in_use(&self) -> bool {
        !self.uses.is_closed()
    }

    fn wait_until_unused(&self) -> Boxed<()> {
        let uses = self.uses.clone();
        Box::pin(async move { uses.closed().await })
    }

    fn stop_events(&self) -> Boxed<()> {
        let event_task = lock(&self.event_task).take();
        Box::pin(async move {
            if let Some(event_task) = event_task {
                event_task.abort();
                // The task was just aborted, so a cancellation error is expected.
                let _ = event_task.await;
            }
        })
    }

    fn forward_events(&self, recipe: u64, recipes: Arc<Recipes>) {
        let shared = self.share();
        let settling = self.settling.clone();
        let runtime = recipes.runtime.clone();
        let event_task = runtime.spawn(async move {
            let mut loss = None;
            if let Ok(running) = shared.borrow(recipe).await {
                while let Some(event) = running.next().await {
                    if !T::ENDS_ON_LOSS {
                        recipes.emit(recipe, event);
                        let limit = recipes.session.options().unread_event_limit;
                        recipes.inbox.wait_for_room(limit).await;
                        continue;
                    }

                    settling.closed().await;
                    loss = event.kind.is_loss().then(|| event.reason.clone());
                    recipes.inbox.push_loss(recipe, event);
                    if loss.is_some() {
                        break;
                    }
                }
            }
            recipes.finish(recipe, loss);
        });
        *lock(&self.event_task) = Some(event_task);
    }

    fn end(self: Box<Self>) -> Boxed<Result<(), core::Error>> {
        Box::pin(async move {
            match self.take().await {
                Some(recipe) => recipe.end().await,
                None => Ok(()),
            }
        })
    }

    fn abandon(self: Box<Self>) -> Boxed<Result<(), core::Error>> {
        Box::pin(async move {
            match self.take().await {
                Some(recipe) => recipe.abandon().await,
                None => Ok(()),
            }
        })
    }
}
