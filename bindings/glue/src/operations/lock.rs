//! Operations on locks, read-write locks and semaphores.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::{Lock, LockLayout, Participant, ReadWriteLock, Semaphore};

use crate::api::{Arg, Default, Kind, Operation, PATH, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, PARTICIPANT_DATA, WAIT_MS};
use crate::running::{Held, Ordering, Recipes, Resource};
use crate::value::{Field, Record};
use crate::{Error, RecipeEventKind, Value};

const LAYOUT: Arg = opt(
    "layout",
    Kind::LockLayout,
    Default::Variant("pinfold"),
    "The naming scheme for the lock's znodes. Use another library's layout to share the lock with \
     clients of that library.",
);
const REMOVE_WHEN_EMPTY: Arg = opt(
    "remove_when_empty",
    Kind::Bool,
    Default::Bool(false),
    "Whether to delete the znode at `path` when its last holder or waiting client leaves. Fencing \
     tokens keep growing.",
);
const PERMITS: Arg = arg(
    "permits",
    Kind::U32,
    "The number of permits that can be held at the same time. Must be at least 1, and all clients \
     must use the same value.",
);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "lock_acquire",
        doc: "Acquires an exclusive lock. Waiting clients acquire the lock in request order, and \
              the lock is not reentrant. Cancelling the call removes this client from the \
              queue.{events: If the lock is lost, the {loss:returned handle emits a `lost` event} \
              before the server can expire the session.}",
        args: &[PATH, PARTICIPANT_DATA, LAYOUT, WAIT_MS, REMOVE_WHEN_EMPTY],
        result: "nullable_hold",
        errors: &["CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let lock = recipes.lock(&mut call)?.remove_when_empty(call.boolean("remove_when_empty")?);
        let data = call.bytes("data")?;
        let try_acquire = lock.try_acquire(data.clone());
        let acquired = acquire_within_wait(&mut call, try_acquire, lock.acquire(data)).await?;
        Ok(recipes.register_resource(call.ticket, acquired.map(Resource::Hold)))
    }),
    Operation {
        name: "lock_participants",
        doc: "Returns the lock holder, followed by the waiting clients in order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        participants(recipes.lock(&mut call)?.participants().await)
    }),
    Operation {
        name: "read_write_lock_acquire",
        doc: "Acquires a read-write lock for reading or writing. A reader waits for the writers \
              ahead of it in the queue. A writer waits for all readers and writers ahead of it.",
        args: &[
            PATH,
            arg(
                "mode",
                Kind::LockMode,
                "Whether to acquire shared (read) or exclusive (write) access.",
            ),
            PARTICIPANT_DATA,
            LAYOUT,
            WAIT_MS,
            REMOVE_WHEN_EMPTY,
        ],
        result: "nullable_hold",
        errors: &["CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let lock = recipes.read_write_lock(&mut call)?;
        let lock = lock.remove_when_empty(call.boolean("remove_when_empty")?);
        let data = call.bytes("data")?;
        let is_write = call.number("mode")? == 2;
        let acquired = if is_write {
            acquire_within_wait(&mut call, lock.try_write(data.clone()), lock.write(data)).await?
        } else {
            acquire_within_wait(&mut call, lock.try_read(data.clone()), lock.read(data)).await?
        };
        Ok(recipes.register_resource(call.ticket, acquired.map(Resource::Hold)))
    })
    .methods(&["ReadWriteLock.acquire_read", "ReadWriteLock.acquire_write"])
    .in_node(&["ReadWriteLock.read", "ReadWriteLock.write"]),
    Operation {
        name: "read_write_lock_participants",
        doc: "Returns the lock holders and the waiting clients, in queue order.",
        args: &[PATH, LAYOUT],
        result: "participants",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        participants(recipes.read_write_lock(&mut call)?.participants().await)
    })
    .methods(&["ReadWriteLock.participants"]),
    Operation {
        name: "semaphore_acquire",
        doc: "Acquires one permit from a semaphore. A waiting client that crashes keeps its place \
              until its session expires, and ties up one permit. Later clients acquire the other \
              free permits within a fifth of their session timeout.",
        args: &[PATH, PERMITS, PARTICIPANT_DATA, WAIT_MS, REMOVE_WHEN_EMPTY],
        result: "nullable_hold",
        errors: &["INVALID_ARGUMENT", "CLAIM_LOST", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let semaphore = recipes.semaphore(&mut call)?;
        let semaphore = semaphore.remove_when_empty(call.boolean("remove_when_empty")?);
        let data = call.bytes("data")?;
        let try_acquire = semaphore.try_acquire(data.clone());
        let acquired = acquire_within_wait(&mut call, try_acquire, semaphore.acquire(data)).await?;
        Ok(recipes.register_resource(call.ticket, acquired.map(Resource::Hold)))
    })
    .methods(&["Semaphore.acquire"]),
    Operation {
        name: "semaphore_participants",
        doc: "Returns the permit holders, followed by the waiting clients in order.",
        args: &[PATH, PERMITS],
        result: "participants",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        participants(recipes.semaphore(&mut call)?.participants().await)
    })
    .methods(&["Semaphore.participants"]),
    Operation {
        name: "hold_write",
        doc: "Applies a list of operations atomically, but only if this client still holds the \
              lock, permit or leadership. The ownership check is part of the same multi. The call \
              fails with `CLAIM_LOST` if the hold was lost, and with `INVALID_HANDLE` if it was \
              released. A write that fails in an outage is not repeated, and the outcome of its \
              error says whether it may have been applied.",
        args: &[HANDLE, arg("ops", Kind::MultiOps, "The operations to apply, in order.")],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let ops = call.multi_ops("ops")?;
        let write = async |held: &Held| held.resource.write(ops).await;
        Ok(Value::Multi(recipes.find::<Held>(recipe)?.write(recipe, write).await??))
    })
    .methods(&["Hold.write"])
    .single_request(),
    Operation {
        name: "hold_release",
        doc: "Releases a lock or permit. Once the call completes, the next waiting client can \
              acquire it. Releasing it again does nothing.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.release::<Held>(call.ticket, call.handle()?).await
    })
    .methods(&["Hold.release"])
    .ends_handle(),
];

impl Recipes {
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
