//! The operations behind `watch_data`, `watch_children` and `watch_owners`.
//!
//! A binding requests the next state when its callback has returned. Calls therefore never overlap,
//! and a slow callback skips states instead of building a backlog.

use std::collections::BTreeMap;
use std::sync::Arc;

use pinfold_client as core;
use pinfold_recipes::internal::{OwnersView, View};
use pinfold_recipes::{CachedNode, Owner};
use rustc_hash::FxHashSet;
use tokio::sync::Mutex;

use super::group::cached_value;
use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::running::Recipe;
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, Value};

enum StateWatch {
    Data(Mutex<View<Option<CachedNode>>>),
    Children(Mutex<View<Vec<String>>>),
    Owners(Mutex<OwnersView>),
}

impl StateWatch {
    async fn next_state(&self) -> Result<Value, core::Error> {
        match self {
            StateWatch::Data(view) => view.lock().await.next().await.map(cached_value),
            StateWatch::Children(view) => view.lock().await.next().await.map(Value::Paths),
            StateWatch::Owners(view) => view.lock().await.next().await.map(owners_value),
        }
    }
}

/// Converts a table of owners to the records that `cache_watch_owners` describes.
fn owners_value(owners: BTreeMap<String, Owner>) -> Value {
    let mut listed = FxHashSet::default();
    let record = |(item, Owner { id, data, token, .. })| {
        let data = if listed.insert(id.clone()) { Field::Bytes(data) } else { Field::Null };
        Record::new([
            ("item", Field::Text(item)),
            ("id", Field::Text(id)),
            ("data", data),
            ("token", Field::Long(token)),
        ])
    };
    Value::Records(owners.into_iter().map(record).collect())
}

impl Recipe for StateWatch {
    const DESCRIPTION: &'static str = "a watch of data, children or owners";

    async fn next(&self) -> Option<RecipeEvent> {
        std::future::pending().await
    }

    async fn end(self) -> Result<(), core::Error> {
        let error = match self {
            StateWatch::Data(view) => view.into_inner().error(),
            StateWatch::Children(view) => view.into_inner().error(),
            StateWatch::Owners(view) => view.into_inner().error(),
        };
        error.map_or(Ok(()), Err)
    }
}

pub(super) fn is_view_operation(verb: &str) -> bool {
    matches!(verb, "watch_data" | "watch_children" | "watch_owners" | "next_state" | "unwatch")
}

impl Recipes {
    pub(super) async fn run_view(
        self: &Arc<Self>,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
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
            "watch_owners" => {
                let view = OwnersView::start(&self.session, &call.text("path")?).await?;
                self.register(ticket, StateWatch::Owners(view.into()));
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
