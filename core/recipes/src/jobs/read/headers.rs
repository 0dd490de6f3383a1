//! Reads the headers of scattered records, without the payloads of large ones.

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::internal::{HeadRange, read_head_page};
use pinfold_client::{Client, Error, Stat};

use crate::base::bulk::{self, HeadReader};
use crate::base::retry::retry_on_disconnect;
use crate::jobs::layout::{Layout, RecordKind};
use crate::jobs::record::JobId;

/// The size above which a record is not read whole, in bytes.
const MAX_WHOLE_RECORD: i32 = 4_096;

/// Returns `false` if the server has no pages of headers, like Apache ZooKeeper. A listing may
/// then transfer all children, and a header comes only with its payload.
pub(crate) async fn has_pages(client: &Client, layout: &Layout) -> bool {
    // Such a server lists the children instead, so this asks for a znode that has few.
    let path = layout.master();
    let read = || read_head_page(client, &path, HeadRange::new("", "", 0));
    !matches!(retry_on_disconnect(client, read).await, Ok(None))
}

/// Reads the records of jobs whose stats are known. The data of each may end after its header.
pub(crate) async fn read_headers(
    client: &Client,
    layout: &Layout,
    kind: RecordKind,
    records: &[(JobId, Stat)],
) -> Vec<Result<(Bytes, Stat), Error>> {
    let is_large = |stat: &Stat| stat.data_length > MAX_WHOLE_RECORD;
    let uses_pages =
        records.iter().any(|(_, stat)| is_large(stat)) && has_pages(client, layout).await;
    let (reader, parent) = (&HeadReader::default(), &kind.parent_path(layout));
    let mut reads = Vec::with_capacity(records.len());
    for (job, stat) in records {
        reads.push(async move {
            if uses_pages && is_large(stat) {
                reader.read(client, parent, &[job.as_str()]).await.remove(0)
            } else {
                bulk::get_sized(client, &kind.path(layout, job), stat).await
            }
        });
    }
    join_all(reads).await
}
