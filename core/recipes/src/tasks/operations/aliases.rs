//! Reads and stores the former names of an App's tasks.

use std::collections::BTreeMap;

use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::{Client, CreateMode, Error};

use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::tasks::layout::Layout;
use crate::tasks::record::aliases::Aliases;

/// Returns the queue's aliases, or none if the client may not read them.
pub(crate) async fn read_aliases(client: &Client, layout: &Layout) -> Result<Aliases, Error> {
    let found = none_if_unreadable(client.get(&layout.aliases()).await)?;
    Ok(found.map(|(data, _)| Aliases::decode(&data)).unwrap_or_default())
}

/// Replaces the aliases of `tasks` with `renamed`. Writes nothing if they are unchanged.
pub(crate) async fn declare_aliases(
    client: &Client,
    layout: &Layout,
    tasks: &[String],
    renamed: &BTreeMap<String, String>,
) -> Result<(), Error> {
    let path = layout.aliases();
    loop {
        let found = none_if_missing(client.get(&path).await)?;
        let stored = found.as_ref().map(|(data, _)| Aliases::decode(data)).unwrap_or_default();
        let declared = stored.declaring(tasks, renamed);
        let written = match found {
            _ if declared == stored => return Ok(()),
            Some((_, stat)) => client.set(&path, declared.encode(), stat.version).await.map(drop),
            None => {
                layout.prepare(client).await?;
                let creator = layout.control_creator(client).await?;
                let created =
                    creator.create(client, &path, declared.encode(), CreateMode::Persistent);
                created.await.map(drop)
            }
        };
        match written {
            Err(error) if error.is(BadVersion) || error.is(NodeExists) || error.is(NoNode) => {}
            written => return written,
        }
    }
}
