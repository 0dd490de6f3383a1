//! Consumes three partitions. The second consumer continues from the first one's checkpoints.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use pinfold_client::{Client, Error, MultiOp, Options};
use pinfold_recipes::{Hold, Partitioner, delete_tree, ensure_path};
use pinfold_server::Server;
use tokio::sync::watch;

const ITEMS: [&str; 3] = ["p0", "p1", "p2"];

/// The state that the tasks of one consumer share.
struct Consumer {
    client: Client,
    end: u32,
    processed: AtomicU32,
    finished: watch::Sender<BTreeSet<String>>,
}

impl Consumer {
    async fn work(self: Arc<Self>, item: String, hold: Arc<Hold>) -> Result<(), Error> {
        let path = format!("/offsets/{item}");
        ensure_path(&self.client, &path).await?;
        let checkpoint = self.client.get(&path).await?.0;
        for offset in String::from_utf8_lossy(&checkpoint).parse().unwrap_or(0)..self.end {
            if !hold.is_held() {
                return Ok(());
            }
            self.processed.fetch_add(1, Ordering::Relaxed);
            // The server rejects this write if the partition has another owner.
            let data = Some((offset + 1).to_string().into());
            hold.write(vec![MultiOp::SetData { path: path.clone(), data, version: -1 }]).await?;
        }

        // A service would instead wait for more records, until a signal stops it.
        self.finished.send_modify(|finished| _ = finished.insert(item));
        hold.lost().await;
        Ok(())
    }
}

/// Processes each partition up to the offset `end`.
async fn consume(client: &Client, id: &str, end: u32) -> Result<(), Error> {
    let (finished, mut progress) = watch::channel(BTreeSet::new());
    let processed = AtomicU32::new(0);
    let consumer = Arc::new(Consumer { client: client.clone(), end, processed, finished });
    let stop = async { drop(progress.wait_for(|finished| finished.len() == ITEMS.len()).await) };

    // The run spawns a task for each partition that this member owns.
    let builder = Partitioner::builder(client, "/consumers", id, ITEMS.map(String::from));
    let member = builder.even(true).start().await?;
    member.run_until(stop, |item, hold| consumer.clone().work(item, hold)).await?;
    println!("{id} processed {} records", consumer.processed.load(Ordering::Relaxed));
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let hosts_arg = std::env::args().nth(1);
    let server = if hosts_arg.is_none() { Some(Server::start()?) } else { None };
    let hosts = hosts_arg.or(server.as_ref().map(Server::address)).unwrap_or_default();
    let client = Client::connect(Options { renew_session: true, ..Options::new(hosts) }).await?;

    consume(&client, "A", 3).await?;
    consume(&client, "B", 5).await?;
    delete_tree(&client, "/offsets").await?;

    client.close().await?;
    println!("done");
    if let Some(server) = server {
        server.stop()?;
    }
    Ok(())
}
