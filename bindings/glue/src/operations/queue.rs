//! Operations on queues, which remove an item as soon as a consumer takes it.

use pinfold_recipes::QueueItem;

use super::lock::acquire_within_wait;
use crate::api::{Arg, Default, Kind, Operation, PATH, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, WAIT_MS};
use crate::running::Ordering;
use crate::value::{Field, Record};
use crate::{Error, Value};

pub(super) const PRIORITY: Arg = opt(
    "priority",
    Kind::U32,
    Default::Number(100),
    "The priority, from 0 (delivered first) to 999 (delivered last). Items of equal priority are \
     delivered in FIFO order.",
);
pub(super) const ITEM: Arg =
    arg("data", Kind::Bytes, "The data of the item, up to 1,000,000 bytes.");
pub(super) const ITEMS: Arg =
    arg("items", Kind::BytesList, "The items to add, each up to 1,000,000 bytes.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "queue_put",
        doc: "Adds an item after the existing items of the same priority. A lost response never \
              causes a duplicate. Every kind of queue numbers up to 2^31 items. After that, the \
              call fails with `NODE_EXISTS` while an item of the same priority is waiting. To \
              start again from 0, delete the queue's znode when the queue is empty.",
        args: &[PATH, ITEM, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        let queue = recipes.queue(call.text("path")?);
        queue.put(call.bytes("data")?, priority(&mut call)?).await?;
        Ok(Value::Done)
    })
    .methods(&["Queue.put", "PriorityQueue.put"]),
    Operation {
        name: "queue_put_many",
        doc: "Adds several items of the same priority, in order, without waiting for each one. The \
              items are written in consecutive batches of up to 128 items and 500,000 bytes. Each \
              batch is atomic, so a failed call may have added the earlier batches.",
        args: &[PATH, ITEMS, PRIORITY],
        result: "done",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        let queue = recipes.queue(call.text("path")?);
        queue.put_many(call.payloads("items")?, priority(&mut call)?).await?;
        Ok(Value::Done)
    })
    .methods(&["Queue.put_many", "PriorityQueue.put_many"]),
    Operation {
        name: "queue_take",
        doc: "Removes and returns the first item, waiting for one if the queue is empty. Waiting \
              consumers are served in request order. Each item is delivered to one consumer and is \
              lost if that consumer crashes. Use a locking queue to keep items until they are \
              processed. A consumer caches the list of items for up to 100 ms, and can take less \
              urgent items first during that time.",
        args: &[PATH, WAIT_MS],
        result: "nullable_queue_item",
        errors: &["CLOSED", "CANCELLED"],
    }
    .runs(Ordering::SessionBound, &async |recipes, mut call| {
        let queue = recipes.queue(call.text("path")?);
        let taken = acquire_within_wait(&mut call, queue.try_take(), queue.take()).await?;
        Ok(taken.map_or(Value::Null, |taken| Value::Record(item(taken).into_dequeued())))
    }),
    Operation {
        name: "queue_put_back",
        doc: "Returns a previously taken item to its original position in the queue.",
        args: &[PATH, arg("item", Kind::Path, "The path that the item had in the queue."), ITEM],
        result: "done",
        errors: &["INVALID_ARGUMENT", "NODE_EXISTS"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.queue(call.text("path")?);
        let data = call.bytes("data")?;
        let path = call.text("item")?;
        let requeue = queue.put_back(QueueItem { data, priority: 0, path });
        // Closing the client aborts pending operations, so we return the item to its queue
        // from a separate task. `shutdown` waits until the item is back in the queue.
        let requeue = recipes.runtime.spawn(requeue).await;
        requeue.map_err(|_| {
            Error::panic("the task that returns an item to its queue did not finish")
        })??;
        Ok(Value::Done)
    }),
    Operation {
        name: "queue_peek",
        doc: "Returns the first item without removing it, or {null} if the queue is empty.",
        args: &[PATH],
        result: "nullable_queue_item",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.queue(call.text("path")?);
        Ok(queue.peek().await?.map_or(Value::Null, peeked_item))
    }),
    Operation {
        name: "queue_length",
        doc: "Returns the number of items in the queue.",
        args: &[PATH],
        result: "number",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let queue = recipes.queue(call.text("path")?);
        Ok(Value::number(queue.len().await?))
    }),
];

/// Takes the `priority` argument, saturating on overflow. We do not check the range here, because
/// the recipe rejects an out-of-range priority.
pub(super) fn priority(call: &mut Invocation) -> Result<u16, Error> {
    Ok(u16::try_from(call.u32("priority")?).unwrap_or(u16::MAX))
}

pub(super) fn peeked_item(peeked: QueueItem) -> Value {
    Value::Record(item(peeked))
}

fn item(item: QueueItem) -> Record {
    Record::new([
        ("data", Field::Bytes(item.data)),
        ("priority", Field::Int(item.priority.into())),
        ("path", Field::Text(item.path)),
    ])
}
