//! The private operations behind `watch_data`, `watch_children` and `watch_owners`.
//!
//! A binding requests the next state when its callback has returned. Calls therefore never overlap,
//! and a slow callback skips states instead of building a backlog.

use std::collections::BTreeMap;

use pinfold_client as core;
use pinfold_recipes::internal::{OwnersView, View};
use pinfold_recipes::{CachedNode, Owner};
use rustc_hash::FxHashSet;
use tokio::sync::Mutex;

use super::cache::cached_value;
use crate::api::{Operation, PATH};
use crate::operations::{Entry, HANDLE};
use crate::running::{Ordering, Recipe};
use crate::value::{Field, Record};
use crate::{RecipeEvent, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "cache_watch_data",
        doc: "Starts following a znode's data, and waits until it has been read.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let view = View::of_data(&recipes.session, &call.text("path")?).await?;
        Ok(recipes.register(call.ticket, StateWatch::Data(view.into())))
    }),
    Operation {
        name: "cache_watch_children",
        doc: "Starts following the names of a znode's children, and waits until they are listed.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let view = View::of_children(&recipes.session, &call.text("path")?).await?;
        Ok(recipes.register(call.ticket, StateWatch::Children(view.into())))
    }),
    Operation {
        name: "cache_watch_owners",
        doc: "Starts following the owners of a partitioner's items, and waits until they are read. \
              A state has a record for each owned item, with `item`, `id`, `data` and `token`. \
              `data` is null if an earlier record has the same `id`, so that it is copied once.",
        args: &[PATH],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let view = OwnersView::start(&recipes.session, &call.text("path")?).await?;
        Ok(recipes.register(call.ticket, StateWatch::Owners(view.into())))
    }),
    Operation {
        name: "cache_next_state",
        doc: "Waits for a new state of a watch. Data and children are returned as by `cache_get` \
              and `cache_children`. If the watch cannot continue, it ends, and the call fails.",
        args: &[HANDLE],
        result: "nullable_data",
        errors: &["INVALID_HANDLE", "NO_AUTH"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let watch = recipes.find::<StateWatch>(recipe)?;
        let state = watch.wait(recipe, async |watch| watch.next_state().await).await?;
        Ok(state.inspect_err(|_| recipes.finish(recipe, None))?)
    }),
    Operation {
        name: "cache_unwatch",
        doc: "Stops a watch of data, children or owners.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop_with(call.handle()?, async |_: StateWatch| Ok(())).await
    }),
];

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
