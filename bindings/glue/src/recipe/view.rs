//! The operations behind `watch_data` and `watch_children`.
//!
//! A binding requests the next state when its callback has returned. Calls therefore never overlap,
//! and a slow callback skips states instead of building a backlog.

use std::sync::Arc;

use pinfold_client as core;
use pinfold_recipes::CachedNode;
use pinfold_recipes::internal::View;
use tokio::sync::Mutex;

use super::group::cached_value;
use super::running::Recipe;
use super::{Recipes, not_implemented};
use crate::argument::RecipeCall;
use crate::{Error, RecipeEvent, Value};

enum StateWatch {
    Data(Mutex<View<Option<CachedNode>>>),
    Children(Mutex<View<Vec<String>>>),
}

impl StateWatch {
    async fn next_state(&self) -> Result<Value, core::Error> {
        match self {
            StateWatch::Data(view) => view.lock().await.next().await.map(cached_value),
            StateWatch::Children(view) => view.lock().await.next().await.map(Value::Paths),
        }
    }
}

impl Recipe for StateWatch {
    const DESCRIPTION: &'static str = "a watch of data or children";

    async fn next(&self) -> Option<RecipeEvent> {
        std::future::pending().await
    }

    async fn end(self) -> Result<(), core::Error> {
        let error = match self {
            StateWatch::Data(view) => view.into_inner().error(),
            StateWatch::Children(view) => view.into_inner().error(),
        };
        error.map_or(Ok(()), Err)
    }
}

pub(super) fn is_view_operation(verb: &str) -> bool {
    matches!(verb, "watch_data" | "watch_children" | "next_state" | "unwatch")
}

impl Recipes {
    pub(super) async fn run_view(
        self: &Arc<Self>,
        ticket: u64,
        verb: &str,
        mut call: RecipeCall,
    ) -> Result<Value, Error> {
        match verb {
            "watch_data" => {
                let view = View::of_data(&self.session, &call.text("path")?).await?;
                self.register(ticket, StateWatch::Data(view.into()));
                Ok(Value::Recipe(ticket))
            }
            "watch_children" => {
                let view = View::of_children(&self.session, &call.text("path")?).await?;
                self.register(ticket, StateWatch::Children(view.into()));
                Ok(Value::Recipe(ticket))
            }
            "next_state" => {
                let recipe = call.handle()?;
                let watch = self.find::<StateWatch>(recipe)?;
                let state = watch.wait(recipe, async |watch| watch.next_state().await).await?;
                Ok(state.inspect_err(|_| self.clone().finish(recipe, None))?)
            }
            "unwatch" => self.stop_with(call.handle()?, async |_: StateWatch| Ok(())).await,
            _ => Err(not_implemented(&call)),
        }
    }
}
