//! Operations on barriers, double barriers and counters.

use std::sync::Arc;

use pinfold_client as core;
use pinfold_recipes::{Barrier, Counter, DoubleBarrier, Round};

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::running::Recipe;
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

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
    pub(super) async fn run_barrier(
        &self,
        ticket: u64,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match call.operation.name {
            "barrier_set" => self.barrier(&mut call)?.set().await?,
            "barrier_remove" => self.barrier(&mut call)?.remove().await?,
            "barrier_is_set" => {
                return Ok(Value::Bool(self.barrier(&mut call)?.is_set().await?));
            }
            "barrier_wait" => self.barrier(&mut call)?.wait().await?,
            "double_barrier_enter" => {
                let members = call.u32("members")?;
                let path = call.text("path")?;
                let barrier = DoubleBarrier::new(self.session.clone(), &path, members);
                let round = barrier.enter().await?;
                self.register(ticket, round);
                return Ok(Value::Recipe(ticket));
            }
            "double_barrier_leave" => return self.release::<Round>(ticket, call.handle()?).await,
            _ => return Err(not_implemented(&call)),
        }
        Ok(Value::Done)
    }

    fn barrier(&self, call: &mut Invocation) -> Result<Barrier, Error> {
        Ok(Barrier::new(self.session.clone(), &call.text("path")?))
    }
}
