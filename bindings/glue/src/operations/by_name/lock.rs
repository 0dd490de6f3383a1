//! Operations on locks, read-write locks and semaphores, including fenced writes and release.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::{Lock, LockLayout, Participant, ReadWriteLock, Semaphore};

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::running::{Held, Resource};
use crate::value::{Field, Record};
use crate::{Error, RecipeEventKind, Value};

impl Recipes {
    pub(super) async fn run_lock(&self, ticket: u64, mut call: Invocation) -> Result<Value, Error> {
        match call.operation.name {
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

    fn lock(&self, call: &mut Invocation) -> Result<Lock, Error> {
        let lock = Lock::new(self.session.clone(), &call.text("path")?);
        Ok(lock.with_layout(layout(call)?))
    }

    fn read_write_lock(&self, call: &mut Invocation) -> Result<ReadWriteLock, Error> {
        let lock = ReadWriteLock::new(self.session.clone(), &call.text("path")?);
        Ok(lock.with_layout(layout(call)?))
    }

    fn semaphore(&self, call: &mut Invocation) -> Result<Semaphore, Error> {
        let permits = call.u32("permits")?;
        Ok(Semaphore::new(self.session.clone(), &call.text("path")?, permits))
    }
}

fn layout(call: &mut Invocation) -> Result<LockLayout, Error> {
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
/// `TIMEOUT` error, depending on [`Invocation::fails_on_timeout`].
pub(super) async fn acquire_within_wait<T>(
    call: &mut Invocation,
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
        None if call.fails_on_timeout => Err(Error::wait_timed_out()),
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
