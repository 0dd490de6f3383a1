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

    fn group(&self, call: &mut Invocation) -> Result<Group, Error> {
        Ok(Group::new(self.session.clone(), &call.text("path")?))
    }
}
