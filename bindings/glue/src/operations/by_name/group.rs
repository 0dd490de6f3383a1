//! Operations on groups and tree caches.

use std::time::Duration;

use pinfold_client as core;
use pinfold_recipes::internal::{is_cache_idle, wait_until_loaded};
use pinfold_recipes::{
    CacheEvent, CachedNode, Group, GroupEvent, Member, Members, Membership, TreeCache,
};
use tokio::time::timeout;

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::running::Recipe;
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind as Kind, Value};

impl Recipe for Membership {
    const DESCRIPTION: &'static str = "a group membership";
    const ENDS_ON_LOSS: bool = true;

    fn is_held(&self) -> bool {
        self.is_member()
    }

    async fn next(&self) -> Option<RecipeEvent> {
        let reason = self.lost().await;
        Some(RecipeEvent { reason, ..RecipeEvent::of(Kind::Lost) })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.leave().await
    }
}

impl Recipe for Members {
    const DESCRIPTION: &'static str = "a group watch";

    async fn next(&self) -> Option<RecipeEvent> {
        let member = |kind, member: Member| RecipeEvent {
            worker: member.id,
            payload: member.data,
            token: member.token,
            attempt: member.capacity,
            ..RecipeEvent::of(kind)
        };
        let event = tokio::select! {
            biased;
            () = self.renewed() => return Some(RecipeEvent::of(Kind::SessionRenewed)),
            event = Members::next(self) => event?,
        };
        Some(match event {
            GroupEvent::Joined(joined) => member(Kind::MemberJoined, joined),
            GroupEvent::Updated(updated) => member(Kind::MemberUpdated, updated),
            GroupEvent::Left { id } => {
                RecipeEvent { worker: id, ..RecipeEvent::of(Kind::MemberLeft) }
            }
            GroupEvent::Initialized => RecipeEvent::of(Kind::Initialized),
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.error().map_or(Ok(()), Err)
    }
}

/// A running tree cache.
struct Cache {
    tree: TreeCache,
    /// Whether the binding fetches changes with `cache_next` instead of receiving them as events.
    is_polled: bool,
}

impl Cache {
    /// Answers a lookup. Returns `None` for any other operation.
    fn look_up(&self, operation: &str, path: &str) -> Option<Value> {
        match operation {
            "cache_get" => Some(cached_value(self.tree.get(path))),
            "cache_children" => Some(Value::Paths(self.tree.children(path))),
            _ => None,
        }
    }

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
            () = self.tree.renewed() => return Some(RecipeEvent::of(Kind::SessionRenewed)),
            event = self.tree.next() => event?,
        };
        Some(match event {
            CacheEvent::Added { path, node: cached } => node(Kind::NodeAdded, path, cached),
            CacheEvent::Changed { path, node: cached } => node(Kind::NodeChanged, path, cached),
            CacheEvent::Removed { path } => {
                RecipeEvent { path, ..RecipeEvent::of(Kind::NodeRemoved) }
            }
            CacheEvent::Initialized => RecipeEvent::of(Kind::Initialized),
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

impl Recipes {
    pub(super) async fn run_group(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "join" => {
                let id = call.text("id")?;
                let data = call.bytes("data")?;
                let capacity = call.u32("capacity")?;
                let membership = self.group(&mut call)?.join(&id, data, capacity).await?;
                let record = Record::new([
                    ("recipe", Field::Handle(ticket)),
                    ("token", Field::Long(membership.token())),
                    ("path", Field::Text(membership.path().to_owned())),
                ]);
                self.register(ticket, membership);
                Ok(Value::Record(record))
            }
            "update" => {
                let recipe = call.handle()?;
                let data = call.bytes("data")?;
                let update = async |membership: &Membership| membership.update(data).await;
                self.find::<Membership>(recipe)?.write(recipe, update).await??;
                Ok(Value::Done)
            }
            "leave" => self.release::<Membership>(ticket, call.handle()?).await,
            "members" => {
                let record = |member: Member| {
                    Record::new([
                        ("id", Field::Text(member.id)),
                        ("data", Field::Bytes(member.data)),
                        ("capacity", Field::Int(member.capacity)),
                        ("token", Field::Long(member.token)),
                    ])
                };
                let members = self.group(&mut call)?.members().await?;
                Ok(Value::Records(members.into_iter().map(record).collect()))
            }
            "watch" => {
                let members = self.group(&mut call)?.watch()?;
                self.register(ticket, members);
                Ok(Value::Recipe(ticket))
            }
            "ignore" => self.stop::<Members>(call.handle()?).await,
            _ => Err(not_implemented(&call)),
        }
    }

    pub(super) async fn run_cache(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        match verb {
            "start" => {
                let path = call.text("path")?;
                let max_depth = usize::try_from(call.number("max_depth")?).ok();
                let tree = TreeCache::start(self.session.clone(), &path, max_depth)?;
                wait_until_loaded(&tree, &self.session).await?;
                self.register(ticket, Cache { tree, is_polled: call.boolean("asked")? });
                Ok(Value::Recipe(ticket))
            }
            "next" => {
                let recipe = call.handle()?;
                let wait_ms = u64::try_from(call.number("wait_ms")?).ok();
                let cache = self.find::<Cache>(recipe)?;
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
            }
            "get" | "children" => {
                let recipe = call.handle()?;
                let cache = self.find::<Cache>(recipe)?.borrow(recipe).await?;
                if let Some(error) = cache.tree.error() {
                    return Err(error.into());
                }
                let path = call.text("path")?;
                cache.look_up(call.operation.name, &path).ok_or_else(|| not_implemented(&call))
            }
            "stop" => self.stop_with(call.handle()?, async |_: Cache| Ok(())).await,
            _ => Err(not_implemented(&call)),
        }
    }

    /// Answers a cache lookup on the calling thread. Returns `None` if the executor must run it.
    ///
    /// A reply can wake its caller before the cache has applied the preceding event. Answering
    /// at that moment would often return a znode that the caller has just deleted.
    pub(crate) fn try_lookup(&self, operation: &str, recipe: u64, path: &str) -> Option<Value> {
        self.find::<Cache>(recipe).ok()?.try_inspect(|cache| {
            let is_current = is_cache_idle(&cache.tree) && cache.tree.error().is_none();
            if is_current { cache.look_up(operation, path) } else { None }
        })?
    }

    fn group(&self, call: &mut Invocation) -> Result<Group, Error> {
        Ok(Group::new(self.session.clone(), &call.text("path")?))
    }
}
