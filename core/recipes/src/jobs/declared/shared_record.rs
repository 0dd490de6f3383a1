//! Updates a record of a queue that the workers of several Apps share.

use bytes::Bytes;
use pinfold_client::ErrorCode::{BadVersion, NoNode, NodeExists};
use pinfold_client::{Client, Error, MultiOp};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::base::payload::{decode, encode};
use crate::base::znode::none_if_missing;
use crate::jobs::declared::fence::Fence;
use crate::jobs::layout::Layout;

/// Decodes a shared record. An invalid one counts as empty.
pub(crate) fn decode_shared<R: Default + DeserializeOwned>(data: &Bytes) -> R {
    decode(data).map(|(record, _)| record).unwrap_or_default()
}

/// Applies `change` to the record at `path`, and starts over after a concurrent write. Writes
/// nothing if the record is unchanged. Returns the record as it was before.
pub(crate) async fn update_shared<R>(
    client: &Client,
    layout: &Layout,
    fence: &Fence,
    path: &str,
    change: impl Fn(&R) -> R,
) -> Result<R, Error>
where
    R: Default + PartialEq + Serialize + DeserializeOwned,
{
    loop {
        let found = none_if_missing(client.get(path).await)?;
        let stored = found.as_ref().map(|(data, _)| decode_shared(data)).unwrap_or_default();
        let changed = change(&stored);
        if changed == stored {
            return Ok(stored);
        }

        let data = encode(&changed, b"");
        let write = match found {
            Some((_, stat)) => MultiOp::set(path, data, stat.version),
            None => layout.control_creator(client).await?.persistent_op(path.to_owned(), data),
        };
        match fence.write(client, vec![write]).await {
            Err(error) if error.is(NoNode) => layout.prepare(client).await?,
            Err(error) if error.is(BadVersion) || error.is(NodeExists) => {}
            written => return written.map(|()| stored),
        }
    }
}
