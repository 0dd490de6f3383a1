//! Operations on locks, read-write locks and semaphores, including fenced writes and release.

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::internal::{release_shared_claim, wait_for_loss};
use pinfold_recipes::{Consumption, Hold, Lock, LockLayout, Participant, ReadWriteLock, Semaphore};

use super::running::Recipe;
use super::{Recipes, not_implemented};
use crate::argument::RecipeCall;
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

/// A resource that the client holds until it is released or lost.
pub(super) enum Resource {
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
pub(super) struct Held {
    pub(super) resource: Resource,
    /// The kind of event to emit when the resource is lost.
    loss_event: RecipeEventKind,
    /// Whether the event that reports a revocation or a stop is still to come.
    awaits_dismissal: AtomicBool,
}

impl Held {
    pub(super) fn new(resource: Resource, loss_event: RecipeEventKind) -> Held {
        let awaits_dismissal = AtomicBool::new(matches!(resource, Resource::Partition(_)));
        Held { resource, loss_event, awaits_dismissal }
    }

    pub(super) fn is_item(&self) -> bool {
        matches!(self.resource, Resource::Item(_))
    }

    /// Returns `true` if this is a term of the election at `path`, and is still held.
    pub(super) fn leads(&self, path: &str) -> bool {
        self.loss_event == RecipeEventKind::LeadershipLost
            && self.resource.path().rsplit_once('/').is_some_and(|(parent, _)| parent == path)
            && self.resource.is_held()
    }

    pub(super) fn record(&self, recipe: u64) -> Value {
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
    pub(super) async fn complete(self, ops: Vec<core::MultiOp>) -> Result<(), core::Error> {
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
    pub(super) async fn run_lock(&self, ticket: u64, mut call: RecipeCall) -> Result<Value, Error> {
        match call.operation().name {
            "lock_acquire" => {
                let lock =
                    self.lock(&mut call)?.remove_when_empty(call.boolean("remove_when_empty")?);
                let data = call.bytes("data")?;
                let try_acquire = lock.try_acquire(data.clone());
                let acquired =
                    acquire_within_wait(&mut call, try_acquire, lock.acquire(data)).await?;
                Ok(self.register_resource(ticket, acquired.map(Resource::Hold)))
            }
            "lock_participants" => participants(self.lock(&mut call)?.participants().await),
            "read_write_lock_acquire" => {
                let lock = self.read_write_lock(&mut call)?;
                let lock = lock.remove_when_empty(call.boolean("remove_when_empty")?);
                let data = call.bytes("data")?;
                let is_write = call.number("mode")? == 2;
                let acquired = if is_write {
                    acquire_within_wait(&mut call, lock.try_write(data.clone()), lock.write(data))
                        .await?
                } else {
                    acquire_within_wait(&mut call, lock.try_read(data.clone()), lock.read(data))
                        .await?
                };
                Ok(self.register_resource(ticket, acquired.map(Resource::Hold)))
            }
            "read_write_lock_participants" => {
                participants(self.read_write_lock(&mut call)?.participants().await)
            }
            "semaphore_acquire" => {
                let semaphore = self.semaphore(&mut call)?;
                let semaphore = semaphore.remove_when_empty(call.boolean("remove_when_empty")?);
                let data = call.bytes("data")?;
                let try_acquire = semaphore.try_acquire(data.clone());
                let acquired =
                    acquire_within_wait(&mut call, try_acquire, semaphore.acquire(data)).await?;
                Ok(self.register_resource(ticket, acquired.map(Resource::Hold)))
            }
            "semaphore_participants" => {
                participants(self.semaphore(&mut call)?.participants().await)
            }
            "hold_write" => {
                let recipe = call.handle()?;
                let ops = call.multi_ops("ops")?;
                let write = async |held: &Held| held.resource.write(ops).await;
                Ok(Value::Multi(self.find::<Held>(recipe)?.write(recipe, write).await??))
            }
            "hold_release" => self.release::<Held>(ticket, call.handle()?).await,
            _ => Err(not_implemented(&call)),
        }
    }

    /// Registers an acquired resource, using `ticket` as its handle. Returns the record that
    /// describes the resource, or null if the operation did not acquire one.
    pub(super) fn register_resource(&self, ticket: u64, acquired: Option<Resource>) -> Value {
        let Some(resource) = acquired else { return Value::Null };
        let held = Held::new(resource, RecipeEventKind::Lost);
        let record = held.record(ticket);
        self.register(ticket, held);
        record
    }

    fn lock(&self, call: &mut RecipeCall) -> Result<Lock, Error> {
        let lock = Lock::new(self.session.clone(), &call.text("path")?);
        Ok(lock.with_layout(layout(call)?))
    }

    fn read_write_lock(&self, call: &mut RecipeCall) -> Result<ReadWriteLock, Error> {
        let lock = ReadWriteLock::new(self.session.clone(), &call.text("path")?);
        Ok(lock.with_layout(layout(call)?))
    }

    fn semaphore(&self, call: &mut RecipeCall) -> Result<Semaphore, Error> {
        let permits = call.u32("permits")?;
        Ok(Semaphore::new(self.session.clone(), &call.text("path")?, permits))
    }
}

fn layout(call: &mut RecipeCall) -> Result<LockLayout, Error> {
    Ok(match call.number("layout")? {
        1 => LockLayout::Curator,
        2 => LockLayout::Kazoo,
        _ => LockLayout::Pinfold,
    })
}

/// Acquires a resource within the call's `wait_ms`.
///
/// If `wait_ms` is 0, this awaits `try_acquire`. Otherwise it awaits `acquire`, with no timeout if
/// `wait_ms` is negative. If the resource is not acquired in time, the result is `None` or a
/// `TIMEOUT` error, depending on [`RecipeCall::fails_on_timeout`].
pub(super) async fn acquire_within_wait<T>(
    call: &mut RecipeCall,
    try_acquire: impl Future<Output = Result<Option<T>, core::Error>>,
    acquire: impl Future<Output = Result<T, core::Error>>,
) -> Result<Option<T>, Error> {
    let acquired = match u64::try_from(call.number("wait_ms")?) {
        Err(_) => Some(acquire.await?),
        Ok(0) => try_acquire.await?,
        Ok(wait_ms) => {
            let result = tokio::time::timeout(Duration::from_millis(wait_ms), acquire).await;
            result.ok().transpose()?
        }
    };
    match acquired {
        None if call.fails_on_timeout() => Err(Error::wait_timed_out()),
        acquired => Ok(acquired),
    }
}

pub(super) fn participants(
    participants: Result<Vec<Participant>, core::Error>,
) -> Result<Value, Error> {
    let record = |participant: Participant| {
        Record::new([
            ("data", Field::Bytes(participant.data)),
            ("token", Field::Long(participant.token)),
            ("path", Field::Text(participant.path)),
            ("holds", Field::Bool(participant.holds)),
        ])
    };
    Ok(Value::Records(participants?.into_iter().map(record).collect()))
}
