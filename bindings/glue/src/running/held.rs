//! The handle of a held resource: a lock, a lease, a leadership, a queue item or a partition.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use pinfold_client as core;
use pinfold_recipes::internal::{ProvidedHold, release_shared_claim, wait_for_loss};
use pinfold_recipes::{Consumption, Hold};

use super::Recipes;
use super::recipe::Recipe;
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

/// A resource that the client holds until it is released or lost.
pub(crate) enum Resource {
    /// A lock, a semaphore lease or a leadership.
    Hold(Hold),
    /// An item from a locking queue.
    Item(Consumption),
    /// An item of a partitioner's run, whose claim the partitioner shares.
    Partition(Arc<Hold>),
}

impl Deref for Resource {
    type Target = Hold;

    fn deref(&self) -> &Hold {
        match self {
            Resource::Hold(hold) => hold,
            Resource::Item(item) => item,
            Resource::Partition(hold) => hold,
        }
    }
}

/// A held resource that is registered under a handle and emits an event if it is lost.
pub(crate) struct Held {
    pub(crate) resource: Resource,
    /// The kind of event to emit when the resource is lost.
    loss_event: RecipeEventKind,
    /// Whether the event that reports a revocation or a stop is still to come.
    awaits_dismissal: AtomicBool,
}

impl Held {
    pub(crate) fn new(resource: Resource, loss_event: RecipeEventKind) -> Held {
        let awaits_dismissal = AtomicBool::new(matches!(resource, Resource::Partition(_)));
        Held { resource, loss_event, awaits_dismissal }
    }

    pub(crate) fn is_item(&self) -> bool {
        matches!(self.resource, Resource::Item(_))
    }

    /// Returns `true` if this is a term of the election at `path`, and is still held.
    pub(crate) fn leads(&self, path: &str) -> bool {
        self.loss_event == RecipeEventKind::LeadershipLost
            && self.resource.path().rsplit_once('/').is_some_and(|(parent, _)| parent == path)
            && self.resource.is_held()
    }

    pub(crate) fn record(&self, recipe: u64) -> Value {
        let mut fields = vec![
            ("recipe", Field::Handle(recipe)),
            ("token", Field::Long(self.resource.token())),
            ("path", Field::Text(self.resource.path().to_owned())),
        ];
        if let Resource::Item(consumption) = &self.resource {
            let item = consumption.item();
            fields.push(("data", Field::Bytes(item.data.clone())));
            fields.push(("priority", Field::Int(item.priority.into())));
            if let core::MultiOp::Check { path, .. } = consumption.check() {
                fields.push(("check_path", Field::Text(path)));
            }
        }
        Value::Record(Record::new(fields))
    }

    /// Completes an item from a locking queue, and applies `ops` in the same transaction. If the
    /// resource is not a queue item, this method only releases the resource.
    pub(crate) async fn complete(self, ops: Vec<core::MultiOp>) -> Result<(), core::Error> {
        match self.resource {
            Resource::Item(item) => item.complete_with(ops).await,
            _ => self.end().await,
        }
    }
}

impl Recipe for Held {
    const DESCRIPTION: &'static str = "a lock, lease, leadership or queue item";
    const ENDS_ON_LOSS: bool = true;

    fn is_held(&self) -> bool {
        self.resource.is_held()
    }

    async fn next(&self) -> Option<RecipeEvent> {
        let awaits_dismissal = self.awaits_dismissal.swap(false, Ordering::Relaxed);
        // A loss event releases the resource, which a dismissed holder must keep.
        let (kind, reason) = tokio::select! {
            biased;
            reason = wait_for_loss(&self.resource) => (self.loss_event, reason),
            reason = self.resource.lost(), if awaits_dismissal => {
                (RecipeEventKind::PartitionRevoked, reason)
            }
        };
        Some(RecipeEvent { reason, ..RecipeEvent::of(kind) })
    }

    async fn end(self) -> Result<(), core::Error> {
        match self.resource {
            Resource::Hold(hold) => hold.release().await,
            Resource::Item(item) => item.release().await,
            Resource::Partition(hold) => release_shared_claim(hold).await,
        }
    }
}

impl Recipes {
    /// Calls `inspect` on a term. Returns `None` if the term has ended.
    pub(crate) fn with_term<R>(&self, term: u64, inspect: impl FnOnce(&Hold) -> R) -> Option<R> {
        self.find::<Held>(term).ok()?.try_inspect(|held| inspect(&held.resource))
    }

    /// Returns a view of the hold `recipe`, which may have ended. Every handle that this client has
    /// issued is below `next_ticket`.
    pub(crate) fn provided_hold(
        &self,
        recipe: u64,
        next_ticket: u64,
    ) -> Result<ProvidedHold, Error> {
        if let Some(hold) = self.with_term(recipe, ProvidedHold::of) {
            return Ok(hold.until(self.closing()));
        }
        // The order of the two lookups matters, because a hold can end between them.
        let is_other = self.find::<Held>(recipe).is_err() && self.is_running(recipe);
        if is_other || !(1..next_ticket).contains(&recipe) {
            return Err(Error::invalid_handle(recipe, Held::DESCRIPTION));
        }
        Ok(ProvidedHold::default())
    }
}
