//! Operations on persistent nodes, which recreate a znode whenever it disappears.

use pinfold_client as core;
use pinfold_recipes::{NodeEvent, NodeMode, PersistentNode};

use crate::api::{Default, Kind, Operation, PATH, arg, opt};
use crate::invocation::Invocation;
use crate::operations::{Entry, HANDLE};
use crate::running::{Ordering, Recipe};
use crate::value::{Field, Record};
use crate::{Error, Outcome, RecipeEvent, RecipeEventKind, Value};

pub(crate) static OPERATIONS: &[Entry] = &[
    Operation {
        name: "persistent_node_start",
        doc: "Creates a znode, along with any missing parents, and recreates it whenever it is \
              deleted or its session ends. The recipe opens a new session if necessary.{events: \
              The returned {handle} {emits} an event each time the znode appears or disappears.} \
              The recipe never takes over another session's ephemeral znode, and waits for its \
              deletion instead. If a full quota rejects the recreation, the recipe logs a warning \
              and tries again.",
        args: &[
            PATH,
            opt(
                "data",
                Kind::Bytes,
                Default::Empty,
                "The data of the znode, up to 1,000,000 bytes.",
            ),
            opt(
                "mode",
                Kind::CreateMode,
                Default::Variant("ephemeral"),
                "The mode of the znode, which must be `ephemeral`, `ephemeral_sequential` or \
                 `persistent`. A persistent znode remains after the recipe is closed.",
            ),
        ],
        result: "recipe",
        errors: &["INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let path = call.text("path")?;
        let data = call.bytes("data")?;
        let node = PersistentNode::start(&recipes.session, &path, data, mode(&mut call)?)?;
        Ok(recipes.register(call.ticket, node))
    })
    .methods(&["persistent_node"])
    .in_node(&["PersistentNode.start"]),
    Operation {
        name: "persistent_node_kept",
        doc: "Waits until the znode exists, and returns its path and `czxid`.",
        args: &[HANDLE],
        result: "kept_node",
        errors: &["CLAIM_LOST", "INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        recipes.find::<PersistentNode>(recipe)?.wait(recipe, wait_until_created).await?
    }),
    Operation {
        name: "persistent_node_now",
        doc: "Returns the path and `czxid` of the znode, or {null} if the znode is not known to \
              exist. Does not contact a server.",
        args: &[HANDLE],
        result: "nullable_kept_node",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let node = recipes.find::<PersistentNode>(recipe)?.borrow(recipe).await?;
        Ok(node.now().map_or(Value::Null, |(path, token)| record(path, token)))
    }),
    Operation {
        name: "persistent_node_set",
        doc: "Waits until the znode exists, then sets its data. The recipe also uses the new data \
              whenever it recreates the znode. Calls that wait for an earlier one share one write \
              of the newest data.",
        args: &[HANDLE, arg("data", Kind::Bytes, "The new data, up to 1,000,000 bytes.")],
        result: "done",
        errors: &["CLAIM_LOST", "INVALID_HANDLE", "INVALID_ARGUMENT"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        let recipe = call.handle()?;
        let node = recipes.find::<PersistentNode>(recipe)?;
        let data = call.bytes("data")?;
        let written = node.write(recipe, async |node| node.set(data).await).await;
        // Like every call that a close interrupts, this one fails with `INVALID_HANDLE`.
        written.map_err(|_| Error {
            outcome: Outcome::MaybeApplied,
            ..Error::invalid_handle(recipe, PersistentNode::DESCRIPTION)
        })??;
        Ok(Value::Done)
    }),
    Operation {
        name: "persistent_node_close",
        doc: "Stops maintaining the znode. An ephemeral znode is deleted before the call \
              completes.",
        args: &[HANDLE],
        result: "done",
        errors: &["INVALID_HANDLE"],
    }
    .runs(Ordering::Plain, &async |recipes, mut call| {
        recipes.stop::<PersistentNode>(call.handle()?).await
    })
    .ends_handle(),
];

impl Recipe for PersistentNode {
    const DESCRIPTION: &'static str = "a persistent node";

    /// A write waits for the znode, whose path another session can occupy for any time.
    fn is_write_bounded(&self) -> bool {
        self.now().is_some()
    }

    async fn next(&self) -> Option<RecipeEvent> {
        Some(match PersistentNode::next(self).await? {
            NodeEvent::Kept { path, token } => {
                RecipeEvent { path, token, ..RecipeEvent::of(RecipeEventKind::NodeKept) }
            }
            NodeEvent::Gone { reason } => {
                RecipeEvent { reason, ..RecipeEvent::of(RecipeEventKind::NodeGone) }
            }
            NodeEvent::Waiting { owner } => {
                RecipeEvent { token: owner, ..RecipeEvent::of(RecipeEventKind::NodeWaiting) }
            }
        })
    }

    async fn end(self) -> Result<(), core::Error> {
        self.close().await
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
