//! Operations on tree caches.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::internal::{is_cache_idle, wait_until_loaded};
use pinfold_recipes::{CacheEvent, CachedNode, TreeCache};
use tokio::time::timeout;

use crate::api::{Default as DefaultValue, Kind, Operation, PATH, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE, WAIT_MS};
use crate::running::{Ordering, Recipe, Recipes};
use crate::{Error, RecipeEvent, RecipeEventKind, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "cache_start",
        doc: "Starts caching a znode and its descendants, and waits until the cache is populated. \
              The znode does not need to exist.{events: The returned {handle} {emits} an event for \
              each existing znode, then `initialized`, then an event for each change.} After a \
              lost connection or an expired session, the cache reports the differences that it \
              finds. Rapid changes may be merged into one event.{events: When the cache continues \
              in a new session, the {handle} also {emits} `session_renewed`, which has an empty \
              `path`.}",
        args: &[
            PATH,
            opt(
                "max_depth",
                Kind::I32,
                DefaultValue::Number(-1),
                "The number of levels to cache below the znode. 0 caches only the znode, 1 adds \
                 its children, and -1 caches the whole subtree.",
            ),
            opt(
                "asked",
                Kind::Bool,
                DefaultValue::Bool(false),
                "If true, the handle does not emit changes as events, and the caller fetches them \
                 with `cache_next`. Pending changes are merged into one change per znode.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT", "NO_AUTH"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let path = call.text("path")?;
        let max_depth = usize::try_from(call.number("max_depth")?).ok();
        let tree = TreeCache::start(recipes.session.clone(), &path, max_depth)?;
        wait_until_loaded(&tree, &recipes.session).await?;
        Ok(recipes.register(call.ticket, Cache { tree, is_polled: call.boolean("asked")? }))
    })
    .methods(&["tree_cache"])
    .in_node(&["TreeCache.start"]),
    Operation {
        name: "cache_next",
        doc: "Waits for the next change in a cache that was started with `asked`, and returns it \
              as an event. If an error has stopped the cache, the call fails with that error.",
        args: &[HANDLE, WAIT_MS],
        result: "nullable_recipe_event",
        errors: &["INVALID_HANDLE", "CANCELLED"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let wait_ms = u64::try_from(call.number("wait_ms")?).ok();
        let cache = recipes.find::<Cache>(recipe)?;
        let change = cache.wait(recipe, async |cache| match wait_ms {
            None => Some(cache.change_or_error().await),
            Some(wait_ms) => {
                timeout(Duration::from_millis(wait_ms), cache.change_or_error()).await.ok()
            }
        });
        match change.await? {
            None if call.fails_on_timeout => Err(Error::wait_timed_out()),
            None => Ok(Value::Null),
            Some(change) => Ok(Value::Record(change?.into())),
        }
    }),
    Operation {
        name: "cache_get",
        doc: "Returns the cached data and stat of a znode, or {null} if the znode is not in the \
              cache. Does not contact a server. Fails once an error has stopped the cache.",
        args: &[HANDLE, PATH],
        result: "nullable_data",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, call| recipes.look_up(call, data).await)
    .shortcut(|recipes, cache, path| recipes.look_up_at_once(cache, path, data)),
    Operation {
        name: "cache_children",
        doc: "Returns the sorted names of a znode's cached children. Does not contact a server. \
              Fails once an error has stopped the cache.",
        args: &[HANDLE, PATH],
        result: "paths",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, call| recipes.look_up(call, children).await)
    .shortcut(|recipes, cache, path| recipes.look_up_at_once(cache, path, children)),
    Operation {
        name: "cache_stop",
        doc: "Stops the cache.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop_with(call.handle()?, async |_: Cache| Ok(())).await
    })
    .methods(&["TreeCache.close"])
    .ends_handle(),
];

/// A running tree cache.
struct Cache {
    tree: TreeCache,
    /// Whether the binding fetches changes with `cache_next` instead of receiving them as events.
    is_polled: bool,
}

impl Cache {
    /// Waits for the next change. Returns `None` once the cache has stopped.
    async fn change(&self) -> Option<RecipeEvent> {
        let node = |kind, path, node: CachedNode| RecipeEvent {
            path,
            payload: node.data,
            token: node.stat.mzxid,
            ..RecipeEvent::of(kind)
        };
        let event = tokio::select! {
            biased;
            () = self.tree.renewed() => {
                return Some(RecipeEvent::of(RecipeEventKind::SessionRenewed));
            }
            event = self.tree.next() => event?,
        };
        Some(match event {
            CacheEvent::Added { path, node: cached } => {
                node(RecipeEventKind::NodeAdded, path, cached)
            }
            CacheEvent::Changed { path, node: cached } => {
                node(RecipeEventKind::NodeChanged, path, cached)
            }
            CacheEvent::Removed { path } => {
                RecipeEvent { path, ..RecipeEvent::of(RecipeEventKind::NodeRemoved) }
            }
            CacheEvent::Initialized => RecipeEvent::of(RecipeEventKind::Initialized),
        })
    }

    /// Waits for the next change, and fails once the cache has stopped.
    async fn change_or_error(&self) -> Result<RecipeEvent, Error> {
        self.change().await.ok_or_else(|| self.tree.error().map_or_else(Error::closed, Error::from))
    }
}

impl Recipe for Cache {
    const DESCRIPTION: &'static str = "a cache";

    async fn next(&self) -> Option<RecipeEvent> {
        if self.is_polled { std::future::pending().await } else { self.change().await }
    }

    async fn end(self) -> Result<(), core::Error> {
        self.tree.error().map_or(Ok(()), Err)
    }
}

pub(super) fn cached_value(node: Option<CachedNode>) -> Value {
    node.map_or(Value::Null, |node| Value::Data { data: Some(node.data), stat: node.stat })
}

/// Reads the cached state of a path.
type Lookup = fn(&TreeCache, &str) -> Value;

fn data(tree: &TreeCache, path: &str) -> Value {
    cached_value(tree.get(path))
}

fn children(tree: &TreeCache, path: &str) -> Value {
    Value::Paths(tree.children(path))
}

impl Recipes {
    async fn look_up(&self, mut call: Invocation, lookup: Lookup) -> Result<Value, Error> {
        let recipe = call.handle()?;
        let cache = self.find::<Cache>(recipe)?.borrow(recipe).await?;
        if let Some(error) = cache.tree.error() {
            return Err(error.into());
        }
        Ok(lookup(&cache.tree, &call.text("path")?))
    }

    /// Answers a cache lookup on the calling thread. Returns `None` if the executor must run it.
    ///
    /// A reply can wake its caller before the cache has applied the preceding event. Answering
    /// at that moment would often return a znode that the caller has just deleted.
    fn look_up_at_once(&self, recipe: u64, path: &str, lookup: Lookup) -> Option<Value> {
        self.find::<Cache>(recipe).ok()?.try_inspect(|cache| {
            let is_current = is_cache_idle(&cache.tree) && cache.tree.error().is_none();
            is_current.then(|| lookup(&cache.tree, path))
        })?
    }

    /// Answers the operation `name` like [`Recipes::look_up_at_once`], if it is a cache lookup.
    pub(crate) fn try_lookup(&self, name: &str, recipe: u64, path: &str) -> Option<Value> {
        OPERATIONS.iter().find(|entry| entry.name == name)?.shortcut?(self, recipe, path)
    }
}
