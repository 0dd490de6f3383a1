//! Operations on the partitioner, which distributes items among the live members of a group.

use std::sync::{Mutex, OnceLock};

use pinfold_client as core;
use pinfold_recipes::internal::{
    Ownership, PartitionRun, end_partition_run, join_for_run, release_partition, write_partition,
};
use pinfold_recipes::{PartitionEvent, Partitioner};
use pinfold_system::internal::lock;
use rustc_hash::FxHashMap;

use super::{Recipes, not_implemented};
use crate::api::OWNERSHIP;
use crate::invocation::Invocation;
use crate::running::{AnyRunning, Recipe};
use crate::running::{Held, Resource};
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind as Kind, Value};

/// A member of a partitioner's group, which either emits events or has a run.
struct Member {
    partitioner: Partitioner,
    run: OnceLock<PartitionRun>,
    /// The ownerships whose work has not ended, by the handle of their hold. A loss ends that
    /// handle, but the item must not be claimed again while its work is running.
    ownerships: Mutex<FxHashMap<u64, Ownership>>,
}

impl Recipe for Member {
    const DESCRIPTION: &'static str = "a partitioner";
    const IS_HOLD: bool = true;

    async fn next(&self) -> Option<RecipeEvent> {
        Some(match self.partitioner.next().await? {
            PartitionEvent::Gained { item, token } => {
                RecipeEvent { item, token, ..RecipeEvent::of(Kind::PartitionGained) }
            }
            PartitionEvent::Revoked { item } => {
                RecipeEvent { item, ..RecipeEvent::of(Kind::PartitionRevoked) }
            }
            PartitionEvent::Lost { item, reason } => {
                RecipeEvent { item, reason, ..RecipeEvent::of(Kind::PartitionLost) }
            }
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.partitioner.close().await
    }
}

impl Recipes {
    pub(super) async fn run_partitioner(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "start" | "join" => self.start_member(ticket, verb, call).await,
            "close" => self.close_member(call.handle()?).await,
            "run" => self.begin_run(call.handle()?).await,
            "next_item" => self.next_item(ticket, call.handle()?).await,
            "end_item" => self.end_item(call).await,
            "stop" => {
                self.stop_run(call.handle()?);
                Ok(Value::Done)
            }
            "end_run" => {
                let end = async |member: Member| end_partition_run(member.partitioner).await;
                self.stop_with(call.handle()?, end).await
            }
            _ => self.use_items(verb, call).await,
        }
    }

    async fn start_member(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        let (path, id) = (call.text("path")?, call.text("id")?);
        let builder = Partitioner::builder(&self.session, &path, &id, call.strings("items")?);
        let mut builder = builder.capacity(call.u32("capacity")?);
        let has_options = verb == "join";
        if has_options {
            builder = builder.even(call.boolean("even")?).data(call.bytes("data")?);
        }
        let partitioner = if has_options && call.boolean("for_run")? {
            join_for_run(builder).await?
        } else {
            builder.start().await?
        };

        let member = Member { partitioner, run: OnceLock::new(), ownerships: Mutex::default() };
        self.register(ticket, member);
        Ok(Value::Recipe(ticket))
    }

    /// Leaves the group. If a run's work still uses the items, this only stops that run.
    async fn close_member(&self, recipe: u64) -> Result<Value, Error> {
        if self.stop_run(recipe) { Ok(Value::Done) } else { self.stop::<Member>(recipe).await }
    }

    /// Stops the run of a member. Returns `false` if it has none, or has left its group.
    fn stop_run(&self, recipe: u64) -> bool {
        self.with_member(recipe, |member| member.run.get().map(PartitionRun::stop)).is_some()
    }

    fn with_member<R>(&self, recipe: u64, inspect: impl FnOnce(&Member) -> Option<R>) -> Option<R> {
        self.find::<Member>(recipe).ok()?.try_inspect(inspect)?
    }

    async fn begin_run(&self, recipe: u64) -> Result<Value, Error> {
        // The event task would end the handle with the partitioner, while work is still running.
        // We await its end last, so that a stop which follows this operation finds the run.
        let running = self.find::<Member>(recipe)?;
        let events_stopped = running.stop_events();
        let member = running.borrow(recipe).await?;
        let run = PartitionRun::begin(&member.partitioner)?;
        member.run.get_or_init(|| run);
        events_stopped.await;
        Ok(Value::Done)
    }

    /// Waits for the next ownership of a run, and registers its hold under `ticket`.
    async fn next_item(&self, ticket: u64, recipe: u64) -> Result<Value, Error> {
        let next = async |member: &Member| {
            let run = member.run.get().ok_or_else(|| Error::invalid_handle(recipe, "a run"))?;
            let Some(ownership) = run.next().await? else { return Ok(Value::Null) };
            let hold = ownership.hold.clone();
            let record = ownership_record(ticket, &ownership);

            lock(&member.ownerships).insert(ticket, ownership);
            self.register(ticket, Held::new(Resource::Partition(hold), Kind::PartitionLost));
            self.begin_work(ticket, recipe, &[ticket, recipe]);
            Ok(Value::Record(record))
        };
        self.find::<Member>(recipe)?.wait(recipe, next).await?
    }

    /// Ends an ownership whose work has ended, after the writes that it has left pending.
    async fn end_item(&self, mut call: Invocation) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let hold = call.number("hold")?.cast_unsigned();
        let error = call.text("error")?;

        let mut ownership =
            self.with_member(recipe, |member| lock(&member.ownerships).remove(&hold));
        if let Some(failed) = ownership.take_if(|_| !error.is_empty()) {
            failed.fail(&error);
        }
        // This fails only if the hold has already been lost or released.
        let _ = self.stop_with(hold, async |_: Held| Ok(())).await;
        if let Some(ownership) = ownership {
            ownership.finish().await;
        }
        Ok(Value::Done)
    }

    /// Runs the operations of a member that reads events.
    async fn use_items(&self, verb: &str, mut call: Invocation) -> Result<Value, Error> {
        let recipe = call.handle()?;

        // We read events ahead of the application, so only the binding knows which it has received.
        let has_token = matches!(verb, "write_claim" | "release_claim");
        let token = has_token.then(|| call.number("token")).transpose()?;

        if matches!(verb, "write" | "write_claim") {
            let item = call.text("item")?;
            let ops = call.multi_ops("ops")?;
            let write = async |member: &Member| {
                write_partition(&member.partitioner, &item, token, ops).await
            };
            return Ok(Value::Multi(self.find::<Member>(recipe)?.write(recipe, write).await??));
        }
        let member = self.find::<Member>(recipe)?.borrow(recipe).await?;
        let partitioner = &member.partitioner;
        match verb {
            "held" => {
                let record = |(item, token)| {
                    Record::new([("item", Field::Text(item)), ("token", Field::Long(token))])
                };
                Ok(Value::Records(partitioner.held().into_iter().map(record).collect()))
            }
            "release" | "release_claim" => {
                release_partition(partitioner, &call.text("item")?, token).await?;
                Ok(Value::Done)
            }
            _ => Err(not_implemented(&call)),
        }
    }
}

/// Describes an ownership whose hold has the handle `recipe`, as [`OWNERSHIP`] declares.
fn ownership_record(recipe: u64, ownership: &Ownership) -> Record {
    let hold = &ownership.hold;
    let mut values = vec![
        Field::Handle(recipe),
        Field::Long(hold.token()),
        Field::Text(hold.path().to_owned()),
        Field::Text(ownership.item.clone()),
    ];
    if let core::MultiOp::Check { path, .. } = hold.check() {
        values.push(Field::Text(path));
    }
    let fields: Vec<_> = OWNERSHIP.fields.iter().map(|field| field.name).zip(values).collect();
    Record::new(fields)
}
