//! Keeps a client's running recipes by handle, stops them, and reports their end.

use std::sync::Arc;

use pinfold_client as core;
use pinfold_recipes::QueueItem;
use pinfold_recipes::internal::wait_for_safety_margin;
use pinfold_system::internal::lock;

use super::Recipes;
use super::recipe::{AnyRunning, Recipe, Running};
use crate::error::code;
use crate::{Error, Field, Item, RecipeEvent, RecipeEventKind, Value};

/// The maximum number of entries in the list of lost recipes. A recipe is added to the list when it
/// loses its resource. Calls that use its handle fail with `CLAIM_LOST` while the entry exists, and
/// with `INVALID_HANDLE` after the entry has been evicted.
const MAX_LOST_RECIPES: usize = 1_024;

/// A recipe that has lost its resource.
pub(super) struct LostRecipe {
    handle: u64,
    reason: String,
}

/// Emits a recipe's `Ended` event on drop, so that the event is sent even if the shutdown is
/// cancelled.
pub(crate) struct EndedGuard<'a> {
    recipes: &'a Recipes,
    recipe: u64,
}

impl Drop for EndedGuard<'_> {
    fn drop(&mut self) {
        self.recipes.emit_ended(self.recipe, None);
    }
}

impl Recipes {
    /// Looks up the running recipe with the given handle.
    pub(crate) fn find<T: Recipe>(&self, recipe: u64) -> Result<Running<T>, Error> {
        let running = lock(&self.running);
        let found =
            running.get(&recipe).and_then(|entry| entry.as_any().downcast_ref::<Running<T>>());
        found.map(Running::share).ok_or_else(|| self.missing_handle_error(recipe, T::DESCRIPTION))
    }

    /// Returns `true` if the client still holds the resource identified by the handle `recipe`.
    pub(crate) fn holds(&self, recipe: u64) -> bool {
        lock(&self.running).get(&recipe).is_some_and(|running| running.is_held())
    }

    pub(crate) fn is_running(&self, recipe: u64) -> bool {
        lock(&self.running).contains_key(&recipe)
    }

    /// Returns the error for a handle that does not refer to a running recipe.
    ///
    /// The error is normally `INVALID_HANDLE`. If the recipe recently lost its resource, we return
    /// `CLAIM_LOST` instead, because the caller might not have received the loss event yet.
    pub(crate) fn missing_handle_error(&self, recipe: u64, description: &str) -> Error {
        let lost = lock(&self.lost);
        match lost.iter().find(|entry| entry.handle == recipe) {
            Some(LostRecipe { reason, .. }) => Error::new(code::CLAIM_LOST, reason.clone()),
            None => Error::invalid_handle(recipe, description),
        }
    }

    /// Registers a running recipe, using `ticket` as its handle, and returns that handle.
    pub(crate) fn register<T: Recipe>(&self, ticket: u64, recipe: T) -> Value {
        lock(&self.running).insert(ticket, Box::new(Running::new(recipe, self.session.clone())));
        Value::Recipe(ticket)
    }

    /// Stops the recipe with the given handle and emits its `Ended` event.
    pub(crate) async fn stop<T: Recipe>(&self, recipe: u64) -> Result<Value, Error> {
        self.stop_with(recipe, T::end).await
    }

    /// Runs `release`, which ends the hold `recipe` on behalf of the operation `ticket`.
    ///
    /// If the hold has already ended, this does nothing. It then succeeds, except that the first
    /// release of a lost hold fails with `CLAIM_LOST`.
    pub(crate) async fn release_once(
        &self,
        ticket: u64,
        recipe: u64,
        release: impl Future<Output = Result<Value, Error>>,
    ) -> Result<Value, Error> {
        // A handle is the ticket of an earlier operation, so we need no list of ended holds.
        if !(1..ticket).contains(&recipe) || self.is_running(recipe) {
            return release.await;
        }
        let mut lost = lock(&self.lost);
        let index = lost.iter().position(|entry| entry.handle == recipe);
        match index.and_then(|index| lost.remove(index)) {
            Some(LostRecipe { reason, .. }) => Err(Error::new(code::CLAIM_LOST, reason)),
            None => Ok(Value::Done),
        }
    }

    /// Releases the hold `recipe` on behalf of the operation `ticket`, unless it has ended.
    pub(crate) async fn release<T: Recipe>(
        &self,
        ticket: u64,
        recipe: u64,
    ) -> Result<Value, Error> {
        self.release_once(ticket, recipe, self.stop::<T>(recipe)).await
    }

    /// Stops a recipe by passing it to the `end` function, and emits its `Ended` event.
    pub(crate) async fn stop_with<T: Recipe>(
        &self,
        recipe: u64,
        end: impl AsyncFnOnce(T) -> Result<(), core::Error>,
    ) -> Result<Value, Error> {
        let running = self.find::<T>(recipe)?;
        let _ended_guard = self.unregister(recipe);
        let taken =
            running.take().await.ok_or_else(|| Error::invalid_handle(recipe, T::DESCRIPTION))?;
        end(taken).await?;
        Ok(Value::Done)
    }

    /// Unregisters a running recipe so that the caller can stop it. Dropping the returned guard
    /// emits the `Ended` event.
    pub(crate) fn unregister(&self, recipe: u64) -> Option<(Box<dyn AnyRunning>, EndedGuard<'_>)> {
        let running = lock(&self.running).remove(&recipe)?;
        Some((running, EndedGuard { recipes: self, recipe }))
    }

    /// Releases the resource in `value` in the background. This method is used when an operation
    /// succeeds after its caller has stopped waiting.
    pub(crate) fn release_unobserved(self: &Arc<Self>, value: Value) {
        if let Some(recipe) = value.handle() {
            if let Some(running) = lock(&self.running).remove(&recipe) {
                self.runtime.spawn(running.end());
                self.services.record_end(recipe);
            }
        } else if value.is_dequeued() {
            self.put_back(value);
        }
    }

    /// Returns an item to its queue in the background, because no caller will receive it.
    fn put_back(&self, taken: Value) {
        let Value::Record(record) = taken else { return };
        let (Some(Field::Text(path)), Some(Field::Bytes(data))) =
            (record.get("path"), record.get("data"))
        else {
            return;
        };
        let item = QueueItem { data: data.clone(), priority: 0, path: path.clone() };
        let queue_path = path.rfind('/').map_or("", |index| &path[..index]);
        let queue = self.queue(queue_path.to_owned());
        self.runtime.spawn(queue.put_back(item));
    }

    pub(crate) fn emit(&self, recipe: u64, event: RecipeEvent) {
        if event.kind.is_loss() {
            self.inbox.push_loss(recipe, event);
        } else {
            self.inbox.push(Item::Recipe { recipe, event });
        }
    }

    pub(crate) fn emit_ended(&self, recipe: u64, error: Option<Error>) {
        let reason = error.as_ref().map(Error::to_string).unwrap_or_default();
        let error = error.map(Box::new);
        self.emit(recipe, RecipeEvent { reason, error, ..RecipeEvent::of(RecipeEventKind::Ended) });
        self.services.record_end(recipe);
    }

    /// Cleans up a recipe that ended without being stopped, and emits its `Ended` event. If the
    /// shutdown fails, the event contains the error.
    ///
    /// If the recipe ended because it lost a resource such as a lock, `loss` describes that loss.
    pub(crate) fn finish(self: Arc<Self>, recipe: u64, loss: Option<String>) {
        let is_lost = loss.is_some();
        if let Some(reason) = loss {
            let mut lost = lock(&self.lost);
            lost.truncate(MAX_LOST_RECIPES - 1);
            lost.push_front(LostRecipe { handle: recipe, reason });
        }
        let Some(running) = lock(&self.running).remove(&recipe) else { return };
        let runtime = self.runtime.clone();
        // The recipe's event task calls this method, and `Running::take` aborts that task. We run
        // the cleanup in a new task, so that the cleanup does not abort itself.
        runtime.spawn(async move {
            if is_lost {
                // The session may have survived, in which case ending the recipe admits a rival.
                wait_for_safety_margin(&self.session.living()).await;
            }
            self.emit_ended(recipe, running.end().await.err().map(Error::from));
        });
    }
}
