//! Operations on the partitioner, which divides items among the live members of a group.

pub(crate) mod run;

use std::sync::{Mutex, OnceLock};

use pinfold_client as core;
use pinfold_recipes::internal::{Ownership, PartitionRun, release_partition, write_partition};
use pinfold_recipes::{PartitionEvent, Partitioner, PartitionerBuilder};
use rustc_hash::FxHashMap;

use crate::api::{Arg, Default, Kind, Operation, PATH, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE};
use crate::running::{Ordering, Recipe, Recipes};
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

const ITEM: Arg = arg("item", Kind::Text, "The name of the item.");
const OPS: Arg = arg("ops", Kind::MultiOps, "The operations to apply, in order.");

const ID: Arg =
    arg("id", Kind::Text, "The ID of this member, which must be unique within the group.");
const ITEMS: Arg = arg(
    "items",
    Kind::TextList,
    "The items to distribute. Each must be a valid znode name, and all members must pass the same \
     items.",
);
const CAPACITY: Arg = opt(
    "capacity",
    Kind::U32,
    Default::Number(1),
    "The amount of work that this member can take, relative to the other members. A member with \
     capacity 0 receives no items.",
);

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "partitioner_start",
        doc: "Joins a group whose live members divide a set of items among themselves. Each item \
              has at most one owner at a time.{events: The returned {handle} {emits} an event when \
              this member gains an item, must release an item or loses an item.} If another member \
              has the same ID, the call waits until that member is gone, even if it belongs to \
              this client. After a session expires, the member rejoins in a new session. Python \
              and Node also accept `even`, which keeps each share within one item of its exact \
              proportion if every member has it, and `data`, which `watch_owners` reports with \
              each of the member's items. C and C++ accept both only in their run, as Kotlin does \
              `even`.",
        args: &[PATH, ID, ITEMS, CAPACITY],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let partitioner = recipes.partitioner(&mut call)?.start().await?;
        Ok(recipes.register(call.ticket, Member::new(partitioner)))
    })
    .methods(&["partitioner"])
    .in_node(&["Partitioner.start"]),
    Operation {
        name: "partitioner_held",
        doc: "Returns the items that this member currently owns. Does not contact a server.",
        args: &[HANDLE],
        result: "partitions",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let member = recipes.find::<Member>(recipe)?.borrow(recipe).await?;
        let record = |(item, token)| {
            Record::new([("item", Field::Text(item)), ("token", Field::Long(token))])
        };
        Ok(Value::Records(member.partitioner.held().into_iter().map(record).collect()))
    }),
    Operation {
        name: "partitioner_release",
        doc: "Releases an item. Once the call completes, another member can acquire the item. If \
              the item is still part of this member's share, this member acquires it again. The \
              call applies to the ownership of the item's last `partition_gained` event that the \
              application has received, or to the current one if there was none. It does nothing \
              if that ownership has ended.",
        args: &[HANDLE, ITEM],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, call| recipes.release_item(call, None).await),
    Operation {
        name: "partitioner_write",
        doc: "Applies a list of operations atomically, but only if this member still owns the \
              item. The ownership check is part of the same multi. The call applies to the \
              ownership of the item's last `partition_gained` event that the application has \
              received, or to the current one if there was none. It fails with `CLAIM_LOST` if \
              that ownership has ended, even if this member owns the item again.",
        args: &[HANDLE, ITEM, OPS],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, call| recipes.write_item(call, None).await),
    Operation {
        name: "partitioner_close",
        doc: "Releases all items and leaves the group. Finish all work on the items before making \
              this call.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        // If the work of a run still uses the items, this only stops that run.
        if recipes.stop_run(recipe) {
            Ok(Value::Done)
        } else {
            recipes.stop::<Member>(recipe).await
        }
    })
    .ends_handle(),
];

/// A member of a partitioner's group, which either emits events or has a run.
struct Member {
    partitioner: Partitioner,
    run: OnceLock<PartitionRun>,
    /// The ownerships whose work has not ended, by the handle of their hold. A loss ends that
    /// handle, but the item must not be claimed again while its work is running.
    ownerships: Mutex<FxHashMap<u64, Ownership>>,
}

impl Member {
    fn new(partitioner: Partitioner) -> Member {
        Member { partitioner, run: OnceLock::new(), ownerships: Mutex::default() }
    }
}

impl Recipe for Member {
    const DESCRIPTION: &'static str = "a partitioner";
    const IS_HOLD: bool = true;

    async fn next(&self) -> Option<RecipeEvent> {
        Some(match self.partitioner.next().await? {
            PartitionEvent::Gained { item, token } => {
                RecipeEvent { item, token, ..RecipeEvent::of(RecipeEventKind::PartitionGained) }
            }
            PartitionEvent::Revoked { item } => {
                RecipeEvent { item, ..RecipeEvent::of(RecipeEventKind::PartitionRevoked) }
            }
            PartitionEvent::Lost { item, reason } => {
                RecipeEvent { item, reason, ..RecipeEvent::of(RecipeEventKind::PartitionLost) }
            }
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.partitioner.close().await
    }
}

impl Recipes {
    fn partitioner(&self, call: &mut Invocation) -> Result<PartitionerBuilder, Error> {
        let (path, id) = (call.text("path")?, call.text("id")?);
        let builder = Partitioner::builder(&self.session, &path, &id, call.strings("items")?);
        Ok(builder.capacity(call.u32("capacity")?))
    }

    /// Stops the run of a member. Returns `false` if it has none, or has left its group.
    fn stop_run(&self, recipe: u64) -> bool {
        self.with_member(recipe, |member| member.run.get().map(PartitionRun::stop)).is_some()
    }

    fn with_member<R>(&self, recipe: u64, inspect: impl FnOnce(&Member) -> Option<R>) -> Option<R> {
        self.find::<Member>(recipe).ok()?.try_inspect(inspect)?
    }

    /// Releases the ownership with `token`, or else the current one.
    async fn release_item(&self, mut call: Invocation, token: Option<i64>) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let member = self.find::<Member>(recipe)?.borrow(recipe).await?;
        release_partition(&member.partitioner, &call.text("item")?, token).await?;
        Ok(Value::Done)
    }

    /// Writes under the ownership with `token`, or else under the current one.
    async fn write_item(&self, mut call: Invocation, token: Option<i64>) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let item = call.text("item")?;
        let ops = call.multi_ops("ops")?;
        let write =
            async |member: &Member| write_partition(&member.partitioner, &item, token, ops).await;
        Ok(Value::Multi(self.find::<Member>(recipe)?.write(recipe, write).await??))
    }
}
