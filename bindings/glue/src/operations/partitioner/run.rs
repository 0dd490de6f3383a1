//! The private operations with which a binding runs the work for each item, or names the ownership
//! that a call belongs to. We read events ahead of the application, so only the binding knows which
//! ownership that is.

use pinfold_client as core;
use pinfold_recipes::internal::{Ownership, PartitionRun, end_partition_run, join_for_run};
use pinfold_system::internal::lock;

use super::{CAPACITY, ID, ITEM, ITEMS, Member, OPS};
use crate::api::{Arg, Default, Kind, OWNERSHIP, Operation, PATH, arg, opt};
use crate::operations::{Entry, HANDLE};
use crate::running::{AnyRunning, Held, Ordering, Resource};
use crate::value::{Field, Record};
use crate::{Error, RecipeEventKind, Value};

const TOKEN: Arg = arg("token", Kind::I64, "The token of the ownership that the call belongs to.");

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "partitioner_join",
        doc: "Works like `partitioner_start`, with further options.",
        args: &[
            PATH,
            ID,
            ITEMS,
            CAPACITY,
            opt(
                "even",
                Kind::Bool,
                Default::Bool(false),
                "Whether each share is within one item of its exact proportion. This moves more \
                 items, and has no effect unless every member has it.",
            ),
            opt(
                "for_run",
                Kind::Bool,
                Default::Bool(false),
                "Whether the join is part of a run. It then waits through an outage, and continues \
                 after an expiry if the client has `renew_session`.",
            ),
            opt(
                "data",
                Kind::Bytes,
                Default::Empty,
                "What this member publishes, such as its address. `watch_owners` reports it with \
                 each of the member's items.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "SESSION_EXPIRED", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let builder = recipes.partitioner(&mut call)?;
        let builder = builder.even(call.boolean("even")?).data(call.bytes("data")?);
        let partitioner = if call.boolean("for_run")? {
            join_for_run(builder).await?
        } else {
            builder.start().await?
        };
        Ok(recipes.register(call.ticket, Member::new(partitioner)))
    }),
    Operation {
        name: "partitioner_run",
        doc: "Begins a run, which replaces the events. From then on, `partitioner_close` only \
              stops the run, and the binding must call `partitioner_end_run`.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_ARGUMENT", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        // The event task would end the handle with the partitioner, while work is still running.
        // We await its end last, so that a stop which follows this operation finds the run.
        let running = recipes.find::<Member>(recipe)?;
        let events_stopped = running.stop_events();
        let member = running.borrow(recipe).await?;
        let run = PartitionRun::begin(&member.partitioner)?;
        member.run.get_or_init(|| run);
        events_stopped.await;
        Ok(Value::Done)
    }),
    Operation {
        name: "partitioner_next_item",
        doc: "Waits for an ownership whose work must be called. Returns null once the run has \
              stopped. The hold accepts the operations of an election's term. It emits \
              `partition_revoked` at a revocation or a stop, and `partition_lost` at a loss.",
        args: &[HANDLE],
        result: "nullable_ownership",
        errors: &["INVALID_HANDLE", "SESSION_EXPIRED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let next = async |member: &Member| {
            let run = member.run.get().ok_or_else(|| Error::invalid_handle(recipe, "a run"))?;
            let Some(ownership) = run.next().await? else { return Ok(Value::Null) };
            let hold = ownership.hold.clone();
            let record = ownership_record(call.ticket, &ownership);

            lock(&member.ownerships).insert(call.ticket, ownership);
            let held = Held::new(Resource::Partition(hold), RecipeEventKind::PartitionLost);
            recipes.register(call.ticket, held);
            recipes.begin_work(call.ticket, recipe, &[call.ticket, recipe]);
            Ok(Value::Record(record))
        };
        recipes.find::<Member>(recipe)?.wait(recipe, next).await?
    }),
    Operation {
        name: "partitioner_end_item",
        doc: "Reports that the work of an ownership has ended, or was not called. This ends its \
              hold, and lets the member release the item and claim it again.",
        args: &[
            HANDLE,
            arg("hold", Kind::I64, "The handle that `partitioner_next_item` has returned."),
            arg("error", Kind::Text, "The error of the work if it stops the run, or else empty."),
        ],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let hold = call.number("hold")?.cast_unsigned();
        let error = call.text("error")?;

        let mut ownership =
            recipes.with_member(recipe, |member| lock(&member.ownerships).remove(&hold));
        if let Some(failed) = ownership.take_if(|_| !error.is_empty()) {
            failed.fail(&error);
        }
        // This waits for the writes that the work has left pending. It fails only if the hold has
        // already been lost or released.
        let _ = recipes.stop_with(hold, async |_: Held| Ok(())).await;
        if let Some(ownership) = ownership {
            ownership.finish().await;
        }
        Ok(Value::Done)
    })
    .tracks_work(|recipes, _, call| recipes.end_work(call.peek_handle("hold"))),
    Operation {
        name: "partitioner_stop",
        doc: "Tells the work of all items to stop, and makes `partitioner_next_item` return null. \
              It does nothing before or after a run.",
        args: &[HANDLE],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop_run(call.handle()?);
        Ok(Value::Done)
    }),
    Operation {
        name: "partitioner_end_run",
        doc: "Releases all items and leaves the group, once all work has ended. It does not wait \
              in an outage. If the partitioner had stopped on its own, it fails with the cause.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let end = async |member: Member| end_partition_run(member.partitioner).await;
        recipes.stop_with(call.handle()?, end).await
    })
    .tracks_work(|recipes, _, call| recipes.end_works_of(call.peek_handle("recipe"))),
    Operation {
        name: "partitioner_release_claim",
        doc: "Works like `partitioner_release`, for one ownership of the item.",
        args: &[HANDLE, ITEM, TOKEN],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let token = call.number("token")?;
        recipes.release_item(call, Some(token)).await
    }),
    Operation {
        name: "partitioner_write_claim",
        doc: "Works like `partitioner_write`, for one ownership of the item.",
        args: &[HANDLE, ITEM, OPS, TOKEN],
        result: "multi_results",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let token = call.number("token")?;
        recipes.write_item(call, Some(token)).await
    }),
];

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
