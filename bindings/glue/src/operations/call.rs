//! Finds an operation by its name, and starts its function.

use std::sync::Arc;

use futures::FutureExt;
use pinfold_recipes::internal::JobStore;
use pinfold_recipes::internal::testing::{Agenda, MemoryQueue};

use super::entry::{Entry, Run};
use crate::invocation::Invocation;
use crate::running::Recipes;
use crate::{Argument, Error, Value};

/// A recipe operation together with its validated arguments.
#[derive(Debug, Clone)]
pub struct RecipeCall {
    pub(crate) entry: &'static Entry,
    pub(crate) invocation: Invocation,
}

impl RecipeCall {
    /// Creates a call to the recipe operation `name`.
    ///
    /// `arguments` must be in the order given by the API table. Trailing arguments may be left out.
    /// They take their default values, as does any [`Argument::Absent`].
    ///
    /// # Errors
    ///
    /// Returns `INVALID_ARGUMENT` if the operation is unknown, or if an argument is missing or
    /// invalid. The message names the argument.
    pub fn new(name: &str, arguments: Vec<Argument>) -> Result<RecipeCall, Error> {
        let entry = super::find(name)
            .ok_or_else(|| Error::invalid_argument(format!("unknown recipe operation {name:?}")))?;
        Ok(RecipeCall { entry, invocation: Invocation::new(entry, arguments)? })
    }

    /// Records what this call shows about running work. Returns `true` if it has ended the client's
    /// last work.
    pub(crate) fn track_work(&self, recipes: &Recipes, ticket: u64) -> bool {
        self.entry.work_tracker.is_some_and(|track| track(recipes, ticket, &self.invocation))
    }

    /// Starts the operation, and delivers its result under `ticket`. A cache lookup sends no
    /// request, and may overtake earlier operations.
    pub(crate) fn submit(mut self, recipes: &Arc<Recipes>, ticket: u64) -> Result<(), Error> {
        if let Some(shortcut) = self.entry.shortcut
            && let Some((recipe, path)) = self.handle_and_text()
            && let Some(value) = shortcut(recipes, recipe, path)
        {
            return recipes.complete_at_once(ticket, value);
        }
        self.invocation.ticket = ticket;
        recipes.submit(ticket, self.entry.ordering, self.run(recipes.clone()))
    }

    async fn run(self, recipes: Arc<Recipes>) -> Result<Value, Error> {
        let mut call = self.invocation;
        match self.entry.run {
            Run::Client(function) => function.start(recipes, call).await,
            Run::Store(function) => {
                let queue = recipes.task_queue(&mut call)?;
                function.start(JobStore::Servers(&queue), call).await
            }
        }
    }

    /// Runs the operation on the queue of a test mode.
    pub(crate) fn run_in_memory(
        self,
        queue: &mut MemoryQueue,
        agenda: &mut Agenda,
    ) -> Result<Value, Error> {
        let RecipeCall { entry, invocation } = self;
        match (entry.run, entry.in_memory) {
            (_, Some(function)) => function(queue, agenda, invocation),
            (Run::Store(function), None) => {
                let reply =
                    function.start(JobStore::Memory(queue, agenda), invocation).now_or_never();
                reply.unwrap_or_else(|| {
                    Err(Error::panic("an operation in memory has tried to wait"))
                })
            }
            (Run::Client(_), None) => {
                Err(Error::invalid_argument(format!("a queue in memory cannot run {}", entry.name)))
            }
        }
    }

    /// Returns the first two arguments, if they are a handle and a string.
    fn handle_and_text(&self) -> Option<(u64, &str)> {
        match &self.invocation.arguments[..] {
            [Argument::Number(recipe), Argument::Text(text), ..] => {
                Some((recipe.cast_unsigned(), text))
            }
            _ => None,
        }
    }

    /// Binds a partition's write or release to one ownership, and leaves any other call unchanged.
    /// `token_of` receives the partitioner's handle and the item, and returns the claim's token.
    #[must_use]
    pub fn with_partition_token(mut self, token_of: impl FnOnce(u64, &str) -> Option<i64>) -> Self {
        let name = match self.entry.name {
            "partitioner_write" => "partitioner_write_claim",
            "partitioner_release" => "partitioner_release_claim",
            _ => return self,
        };
        if let Some((partitioner, item)) = self.handle_and_text()
            && let Some(token) = token_of(partitioner, item)
            && let Some(entry) = super::find(name)
        {
            self.entry = entry;
            self.invocation.operation = entry;
            self.invocation.arguments.push(token.into());
        }
        self
    }
}
