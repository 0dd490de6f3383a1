//! Operations on persistent nodes, which recreate their znode whenever it is deleted.

use pinfold_client as core;
use pinfold_recipes::{NodeEvent, NodeMode, PersistentNode};

use super::{Recipes, not_implemented};
use crate::invocation::Invocation;
use crate::running::Recipe;
use crate::value::{Field, Record};
use crate::{Error, Outcome, RecipeEvent, RecipeEventKind as Kind, Value};

impl Recipe for PersistentNode {
    const DESCRIPTION: &'static str = "a persistent node";

    /// A write waits for the znode, whose path another session can occupy for any time.
    fn is_write_bounded(&self) -> bool {
        self.now().is_some()
    }

    async fn next(&self) -> Option<RecipeEvent> {
        Some(match PersistentNode::next(self).await? {
            NodeEvent::Kept { path, token } => {
                RecipeEvent { path, token, ..RecipeEvent::of(Kind::NodeKept) }
            }
            NodeEvent::Gone { reason } => RecipeEvent { reason, ..RecipeEvent::of(Kind::NodeGone) },
            NodeEvent::Waiting { owner } => {
                RecipeEvent { token: owner, ..RecipeEvent::of(Kind::NodeWaiting) }
            }
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.close().await
    }
}

impl Recipes {
    pub(super) async fn run_persistent_node(
        &self,
        ticket: u64,
        verb: &str,
        mut call: Invocation,
    ) -> Result<Value, Error> {
        if verb == "start" {
            let path = call.text("path")?;
            let data = call.bytes("data")?;
            let mode = mode(&mut call)?;
            let node = PersistentNode::start(&self.session, &path, data, mode)?;
            self.register(ticket, node);
            return Ok(Value::Recipe(ticket));
        }
        let recipe = call.handle()?;
        if verb == "close" {
            return self.stop::<PersistentNode>(recipe).await;
        }
        let node = self.find::<PersistentNode>(recipe)?;
        match verb {
            "now" => Ok(node
                .borrow(recipe)
                .await?
                .now()
                .map_or(Value::Null, |(path, token)| record(path, token))),
            "kept" => node.wait(recipe, wait_until_created).await?,
            "set" => {
                let data = call.bytes("data")?;
                let written = node.write(recipe, async |node| node.set(data).await).await;
                // Like every call that a close interrupts, this one fails with `INVALID_HANDLE`.
                written.map_err(|_| Error {
                    outcome: Outcome::MaybeApplied,
                    ..Error::invalid_handle(recipe, PersistentNode::DESCRIPTION)
                })??;
                Ok(Value::Done)
            }
            _ => Err(not_implemented(&call)),
        }
    }
}

async fn wait_until_created(node: &PersistentNode) -> Result<Value, Error> {
    loop {
        node.kept().await?;
        // The znode may already have been deleted again.
        if let Some((path, token)) = node.now() {
            return Ok(record(path, token));
        }
    }
}

fn record(path: String, token: i64) -> Value {
    Value::Record(Record::new([("path", Field::Text(path)), ("token", Field::Long(token))]))
}

/// Parses the `mode` argument. A persistent node supports only three of the create modes.
fn mode(call: &mut Invocation) -> Result<NodeMode, Error> {
    match call.number("mode")? {
        0 => Ok(NodeMode::Persistent),
        1 => Ok(NodeMode::Ephemeral),
        3 => Ok(NodeMode::EphemeralSequential),
        _ => Err(Error::invalid_argument(
            "the mode of a persistent node must be ephemeral, ephemeral_sequential or persistent",
        )),
    }
}
