//! Reads and stores the former names of an App's tasks.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::{Client, Error};

use crate::base::znode::none_if_unreadable;
use crate::jobs::declared::fence::Fence;
use crate::jobs::declared::shared_record::update_shared;
use crate::jobs::layout::Layout;
use crate::jobs::record::aliases::Aliases;

/// Returns the queue's aliases, or none if the client may not read them.
pub(crate) async fn read_aliases(client: &Client, layout: &Layout) -> Result<Aliases, Error> {
    let found = none_if_unreadable(client.get(&layout.aliases()).await)?;
    Ok(found.map(|(data, _)| Aliases::decode(&data)).unwrap_or_default())
}

/// Stores what [`Aliases::declaring`] returns. Writes nothing if the aliases are unchanged.
pub(crate) async fn declare_aliases(
    client: &Client,
    layout: &Layout,
    fence: &Fence,
    tasks: &[String],
    renamed: &BTreeMap<String, String>,
    running: &BTreeSet<(String, String)>,
) -> Result<(), Error> {
    let declare = |stored: &Aliases| stored.declaring(tasks, renamed, running);
    update_shared(client, layout, fence, &layout.aliases(), declare).await.map(drop)
}
