//! Gives an App's worker an ability during a hold, which usually belongs to another client.

use std::time::Duration;

use pinfold_recipes::internal::{ProvidedHold, stopped_worker_error};

use super::Recipes;
use crate::invocation::Invocation;
use crate::running::Held;
use crate::running::Recipe;
use crate::running::{HostedWorker, WorkerKind};
use crate::{Error, Value};

impl Recipes {
    /// Returns a view of the hold `recipe`, which may have ended. Every handle that this client has
    /// issued is below `next_ticket`.
    pub(crate) fn provided_hold(
        &self,
        recipe: u64,
        next_ticket: u64,
    ) -> Result<ProvidedHold, Error> {
        if let Some(hold) = self.with_term(recipe, ProvidedHold::of) {
            return Ok(hold.until(self.closing()));
        }
        // The order of the two lookups matters, because a hold can end between them.
        let is_other = self.find::<Held>(recipe).is_err() && self.is_running(recipe);
        if is_other || !(1..next_ticket).contains(&recipe) {
            return Err(Error::invalid_handle(recipe, Held::DESCRIPTION));
        }
        Ok(ProvidedHold::default())
    }

    pub(super) async fn run_provide(&self, mut call: Invocation) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let ability = call.text("ability")?;
        let hold = call.hold()?;
        let grace = Duration::from_millis(call.milliseconds("grace_ms")?);

        // A borrow of the worker would keep it from being stopped.
        let provider = |hosted: &HostedWorker| match &hosted.kind {
            WorkerKind::App(app) => Some(app.provider()),
            WorkerKind::Plain(_) => None,
        };
        let found = self.find::<HostedWorker>(recipe).ok();
        let provider = found.and_then(|worker| worker.try_inspect(provider).flatten());
        let provider = provider.ok_or_else(|| stopped_worker_error(&ability))?;
        provider.provide(&ability, &hold, grace).await?;
        Ok(Value::Done)
    }
}
