//! Operations on barriers and double barriers.

use pinfold_client as core;
use pinfold_recipes::{Barrier, DoubleBarrier, Round};

use crate::api::{Kind, Operation, PATH, arg};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE};
use crate::running::{Ordering, Recipe, Recipes};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "barrier_set",
        doc: "Sets the barrier, blocking every client that waits on it. Does nothing if the \
              barrier is already set. The barrier stays set after this session ends. Like a queue, \
              a barrier creates the sibling znode `PATH-handles`.",
        args: &[PATH],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.barrier(&mut call)?.set().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "barrier_remove",
        doc: "Removes the barrier, unblocking every client that waits on it. Does nothing if the \
              barrier is not set.",
        args: &[PATH],
        result: "done",
        errors: &[],
    }
    .runs(Ordering::Switch, &async |recipes, mut call| {
        recipes.barrier(&mut call)?.remove().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "barrier_is_set",
        doc: "Returns whether the barrier is set.",
        args: &[PATH],
        result: "truth",
        errors: &[],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        Ok(Value::Bool(recipes.barrier(&mut call)?.is_set().await?))
    }),
    Operation {
        name: "barrier_wait",
        doc: "Waits until the barrier is removed. Completes immediately if the barrier is not set.",
        args: &[PATH],
        result: "done",
        errors: &["CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.barrier(&mut call)?.wait().await?;
        Ok(Value::Done)
    }),
    Operation {
        name: "double_barrier_enter",
        doc: "Enters a double barrier and waits until `members` clients have entered. These \
              clients form one round. If the call is cancelled, this client no longer counts as \
              having entered.{events: The {loss:returned handle emits a `lost` event} if the other \
              clients may consider this client to have left.}",
        args: &[
            PATH,
            arg(
                "members",
                Kind::U32,
                "The number of clients in a round. Must be at least 1, and all clients must use \
                 the same value.",
            ),
        ],
        result: "recipe",
        errors: &["CLAIM_LOST", "INVALID_ARGUMENT", "CLOSED", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let members = call.u32("members")?;
        let barrier = DoubleBarrier::new(recipes.session.clone(), &call.text("path")?, members);
        Ok(recipes.register(call.ticket, barrier.enter().await?))
    })
    .methods(&["DoubleBarrier.enter"]),
    Operation {
        name: "double_barrier_leave",
        doc: "Leaves the round and waits until all of its other clients have left. A client whose \
              session ends counts as having left.",
        args: &[HANDLE],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.release::<Round>(call.ticket, call.handle()?).await
    })
    .methods(&["Round.leave"])
    .ends_handle(),
];

impl Recipe for Round {
    const DESCRIPTION: &'static str = "a double barrier round";
    const ENDS_ON_LOSS: bool = true;

    fn is_held(&self) -> bool {
        self.is_in()
    }

    async fn next(&self) -> Option<RecipeEvent> {
        let reason = self.lost().await;
        Some(RecipeEvent { reason, ..RecipeEvent::of(RecipeEventKind::Lost) })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.leave().await
    }
}

impl Recipes {
    fn barrier(&self, call: &mut Invocation) -> Result<Barrier, Error> {
        Ok(Barrier::new(self.session.clone(), &call.text("path")?))
    }
}
