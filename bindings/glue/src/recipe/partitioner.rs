//! Operations on the partitioner, which distributes items among the live members of a group.

use pinfold_client as core;
use pinfold_recipes::internal::{release_partition, write_partition};
use pinfold_recipes::{PartitionEvent, Partitioner};

use super::running::Recipe;
use super::{Recipes, not_implemented};
use crate::argument::RecipeCall;
use crate::value::{Field, Record};
use crate::{Error, RecipeEvent, RecipeEventKind as Kind, Value};

impl Recipe for Partitioner {
    const DESCRIPTION: &'static str = "a partitioner";
    const IS_HOLD: bool = true;

    async fn next(&self) -> Option<RecipeEvent> {
        Some(match Partitioner::next(self).await? {
            PartitionEvent::Gained { item, token } => {
                RecipeEvent { item, token, ..RecipeEvent::of(Kind::PartitionGained) }
            }
            PartitionEvent::Revoked { item } => {
                RecipeEvent { item, ..RecipeEvent::of(Kind::PartitionRevoked) }
            }
            PartitionEvent::Lost { item, reason } => {
                RecipeEvent { item, reason, ..RecipeEvent::of(Kind::PartitionLost) }
            }
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.close().await
    }
}

impl Recipes {
    pub(super) async fn run_partitioner(
        &self,
        ticket: u64,
        verb: &str,
        mut call: RecipeCall,
    ) -> Result<Value, Error> {
        if verb == "start" {
            let path = call.text("path")?;
            let id = call.text("id")?;
            let items = call.strings("items")?;
            let capacity = call.u32("capacity")?;
            let started = Partitioner::start(&self.session, &path, &id, items, capacity).await?;
            self.register(ticket, started);
            return Ok(Value::Recipe(ticket));
        }
        let recipe = call.handle()?;
        if verb == "close" {
            return self.stop::<Partitioner>(recipe).await;
        }

        // We read events ahead of the application, so only the binding knows which it has received.
        let has_token = matches!(verb, "write_claim" | "release_claim");
        let token = has_token.then(|| call.number("token")).transpose()?;

        if matches!(verb, "write" | "write_claim") {
            let item = call.text("item")?;
            let ops = call.multi_ops("ops")?;
            let write = async |partitioner: &Partitioner| {
                write_partition(partitioner, &item, token, ops).await
            };
            return Ok(Value::Multi(
                self.find::<Partitioner>(recipe)?.write(recipe, write).await??,
            ));
        }
        let partitioner = self.find::<Partitioner>(recipe)?.borrow(recipe).await?;
        match verb {
            "held" => {
                let record = |(item, token)| {
                    Record::new([("item", Field::Text(item)), ("token", Field::Long(token))])
                };
                Ok(Value::Records(partitioner.held().into_iter().map(record).collect()))
            }
            "release" | "release_claim" => {
                release_partition(&partitioner, &call.text("item")?, token).await?;
                Ok(Value::Done)
            }
            _ => Err(not_implemented(&call)),
        }
    }
}
