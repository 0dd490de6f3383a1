//! Updates a record of a queue that the workers of several Apps share.

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::{Client, CreateMode, Error};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::payload::{decode, encode};
use crate::base::znode::none_if_missing;
use crate::tasks::layout::Layout;

/// Decodes a shared record. An invalid one counts as empty.
pub(crate) fn decode_shared<R: Default + DeserializeOwned>(data: &Bytes) -> R {
    decode(data).map(|(record, _)| record).unwrap_or_default()
}

/// Applies `change` to the record at `path`, and starts over after a concurrent write. Writes
/// nothing if the record is unchanged.
pub(crate) async fn update_shared<R>(
    client: &Client,
    layout: &Layout,
    path: &str,
    change: impl Fn(&R) -> R,
) -> Result<(), Error>
where
    R: Default + PartialEq + Serialize + DeserializeOwned,
{
    loop {
        let found = none_if_missing(client.get(path).await)?;
        let stored = found.as_ref().map(|(data, _)| decode_shared(data)).unwrap_or_default();
        let changed = change(&stored);
        if changed == stored {
            return Ok(());
        }

        let data = encode(&changed, b"");
        let written = match found {
            Some((_, stat)) => client.set(path, data, stat.version).await.map(drop),
            None => {
                let creator = layout.control_creator(client).await?;
                creator.create(client, path, data, CreateMode::Persistent).await.map(drop)
            }
        };
        match written {
            Err(error) if error.is(NoNode) => layout.prepare(client).await?,
            Err(error) if error.is(BadVersion) || error.is(NodeExists) => {}
            written => return written,
        }
    }
}
