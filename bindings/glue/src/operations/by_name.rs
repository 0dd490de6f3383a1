//! Dispatches the operations whose entries have no function.

use std::sync::Arc;

use futures::FutureExt;
use futures::future::{BoxFuture, ready};
use pinfold_recipes::internal::JobStore;
use pinfold_recipes::internal::testing::{self, Agenda};

use super::{RECIPES, Recipe};
use crate::invocation::Invocation;
use crate::jobs::AppOperation;
use crate::running::Recipes;
use crate::{Error, Value};

impl Invocation {
    fn recipe(&self) -> &'static str {
        let name = self.operation.name;
        let lists = |recipe: &&Recipe| recipe.operations.iter().any(|entry| entry.name == name);
        let starts = |recipe: &&Recipe| name.starts_with(recipe.name);
        let recipe = RECIPES.iter().find(lists).or_else(|| RECIPES.iter().find(starts));
        recipe.map_or("app", |recipe| recipe.name)
    }

    pub(crate) fn verb(&self) -> &'static str {
        let name = self.operation.name;
        name.strip_prefix(self.recipe()).and_then(|rest| rest.strip_prefix('_')).unwrap_or(name)
    }
}

pub(super) fn run_in_memory(
    queue: &mut testing::MemoryQueue,
    agenda: &mut Agenda,
    mut call: Invocation,
) -> Result<Value, Error> {
    let reply =
        AppOperation::parse(&mut call)?.run(&mut JobStore::Memory(queue, agenda)).now_or_never();
    reply.unwrap_or_else(|| Err(Error::panic("an operation in memory has tried to wait")))
}

impl Recipes {
    /// Dispatches an operation to its recipe's module. Each future is boxed separately, because a
    /// combined future would always be as large as the largest one.
    pub(super) fn run_by_name(
        self: &Arc<Self>,
        call: Invocation,
    ) -> BoxFuture<'_, Result<Value, Error>> {
        match call.recipe() {
            "app" => self.run_app(call).boxed(),
            _ => ready(Err(not_implemented(&call))).boxed(),
        }
    }

    async fn run_app(&self, mut call: Invocation) -> Result<Value, Error> {
        let queue = self.task_queue(&mut call)?;
        AppOperation::parse(&mut call)?.run(&mut JobStore::Servers(&queue)).await
    }
}

/// Returns the error for an operation that is in the API table but not implemented. This indicates
/// a bug in this crate.
pub(crate) fn not_implemented(call: &Invocation) -> Error {
    Error::panic(format!("recipe operation {} is not implemented", call.operation.name))
}
