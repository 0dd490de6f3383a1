//! Operations on locking queues, which keep an item until its consumer completes it.

use std::sync::Arc;

use pinfold_recipes::LockingQueue;

use super::lock::acquire_within_wait;
use super::queue::{ITEM, ITEMS, PRIORITY, peeked_item, priority};
use crate::api::{Default, Kind, Operation, PATH, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, WAIT_MS};
use crate::running::{Held, Ordering, Recipes, Resource};
use crate::{Error, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "locking_queue_put",
        doc: "Adds an item after the existing items of the same priority. A lost response never \
              causes a duplicate.",
        args: &[PATH, ITEM, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        let queue = recipes.locking_queue(&mut call)?;
        queue.put_at(call.bytes("data")?, priority(&mut call)?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "locking_queue_put_many",
        doc: "Adds several items of the same priority, in order. The items are written in \
              consecutive batches of up to 128 items and 500,000 bytes. Each batch is atomic, so a \
              failed call may have added the earlier batches.",
        args: &[PATH, ITEMS, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        let queue = recipes.locking_queue(&mut call)?;
        queue.put_many(call.payloads("items")?, priority(&mut call)?).await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "locking_queue_consume",
        doc: "Locks and returns the first unlocked item, waiting for one if necessary. The item \
              stays in the queue until it is completed. If the item is released or lost, another \
              consumer can take it.{events: The {loss:returned handle emits a `lost` event} if the \
              item is lost{hold_calls:, and can be passed to `hold_write` and `hold_release`}.} A \
              consumer caches the list of items for up to 100 ms, and can take less urgent items \
              first during that time.",
        args: &[PATH, WAIT_MS],
        result: "nullable_consumption",
        errors: &["CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.locking_queue(&mut call)?;
        let taken = acquire_within_wait(&mut call, queue.try_consume(), queue.consume()).await?;
        Ok(recipes.register_resource(call.ticket, taken.map(Resource::Item)))
    }),
    Operation {
        name: "locking_queue_complete",
        doc: "Deletes a consumed item and applies `ops` in the same atomic multi. If the server \
              rejects the multi, the item is returned to the queue. Fails with `CLAIM_LOST` if \
              this client has lost the item.{validity: The handle is invalid after this call, \
              whether or not the call succeeds.}",
        args: &[
            HANDLE,
            opt("ops", Kind::MultiOps, Default::Empty, "Additional operations to apply, in order."),
        ],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::OutlastsClose, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let ops = call.multi_ops("ops")?;
        if !recipes.find::<Held>(recipe)?.borrow(recipe).await?.is_item() {
            return Err(Error::invalid_handle(recipe, "a locking queue item"));
        }
        recipes.stop_with(recipe, async |held: Held| held.complete(ops).await).await
    })
    .methods(&["Consumption.complete"])
    .ends_handle(),
    Operation {
        name: "locking_queue_peek",
        doc: "Returns the first unlocked item without locking it, or {null} if there is no such \
              item.",
        args: &[PATH],
        result: "nullable_queue_item",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(recipes.locking_queue(&mut call)?.peek().await?.map_or(Value::Null, peeked_item))
    }),
    Operation {
        name: "locking_queue_length",
        doc: "Returns the number of items in the queue, including items that consumers have \
              locked.",
        args: &[PATH],
        result: "number",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::number(recipes.locking_queue(&mut call)?.len().await?))
    }),
];

impl Recipes {
    fn locking_queue(&self, call: &mut Invocation) -> Result<Arc<LockingQueue>, Error> {
        let create = |path: &str| LockingQueue::new(self.session.clone(), path);
        Ok(self.locking_queues.get_or_create(call.text("path")?, create))
    }
}
