//! Operations on queues and locking queues.
//!
//! A plain queue removes an item as soon as a consumer takes it. A locking queue keeps the item
//! until the consumer completes it.

use pinfold_client as core;
use pinfold_recipes::{LockingQueue, QueueItem};

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::operations::lock::acquire_within_wait;
use crate::running::{Held, Resource};
use crate::value::{Field, Record};
use crate::{Error, Value};

impl Recipes {
    pub(super) async fn run_locking_queue(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        if verb == "complete" {
            return self.complete_item(call.handle()?, call.multi_ops("ops")?).await;
        }
        let queue = self.locking_queues.get_or_create(call.text("path")?, |path| {
            LockingQueue::new(self.session.clone(), path)
        });
        match verb {
            "put" => queue.put_at(call.bytes("data")?, priority(&mut call)?).await?,
            "put_many" => queue.put_many(call.payloads("items")?, priority(&mut call)?).await?,
            "consume" => {
                let taken =
                    acquire_within_wait(&mut call, queue.try_consume(), queue.consume()).await?;
                return Ok(self.register_resource(ticket, taken.map(Resource::Item)));
            }
            "peek" => return Ok(queue.peek().await?.map_or(Value::Null, peeked_item)),
            "length" => return Ok(number(queue.len().await?)),
            _ => return Err(not_implemented(&call)),
        }
        Ok(Value::Done)
    }

    /// Completes an item from a locking queue and applies `ops` in the same transaction.
    async fn complete_item(&self, recipe: u64, ops: Vec<core::MultiOp>) -> Result<Value, Error> {
        if !self.find::<Held>(recipe)?.borrow(recipe).await?.is_item() {
            return Err(Error::invalid_handle(recipe, "a locking queue item"));
        }
        self.stop_with(recipe, async |held: Held| held.complete(ops).await).await
    }
}

/// Takes the `priority` argument, saturating on overflow. We do not check the range here, because
/// the recipe rejects an out-of-range priority.
fn priority(call: &mut Invocation) -> Result<u16, Error> {
    Ok(u16::try_from(call.u32("priority")?).unwrap_or(u16::MAX))
}

fn number(count: usize) -> Value {
    Value::Number(i64::try_from(count).unwrap_or(i64::MAX))
}

fn peeked_item(peeked: QueueItem) -> Value {
    Value::Record(item(peeked))
}

fn item(item: QueueItem) -> Record {
    Record::new([
        ("data", Field::Bytes(item.data)),
        ("priority", Field::Int(item.priority.into())),
        ("path", Field::Text(item.path)),
    ])
}
