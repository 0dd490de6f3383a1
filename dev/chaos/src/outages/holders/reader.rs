//! Reads the holders' znodes, and passes what is new to the judge.
//!
//! The journal is complete. The counters and the queue are sampled, because the holders overwrite
//! and consume them. A missed call can only hide a violation.

use std::collections::HashSet;

use anyhow::{Context, Result};
use pinfold_client::ErrorCode::NoNode;
use pinfold_client::{Client, Error};
use pinfold_recipes::ensure_path;

use super::RESOURCES;
use super::judge::{CALLS_PER_BATCH, Call, Judge};
use crate::harness::{SESSION_TIMEOUT, connect};

const JOURNAL: &str = "/holders/journal";
const BATCHES: &str = "/holders/batches";
const COUNTERS: &str = "/holders/counters";
const QUEUE_ITEMS: &str = "/holders/queue/entries";
/// The maximum number of journal entries that are requested at once.
const MAX_IN_FLIGHT: i32 = 500;

pub(super) struct Reader {
    address: String,
    /// `None` before the first read and after a failed one.
    client: Option<Client>,
    /// The sequence number of the first journal entry that the judge has not seen.
    next_entry: i32,
    /// The zxids of the counter and queue calls that the judge has seen.
    seen_calls: HashSet<i64>,
}

impl Reader {
    pub(super) fn new(address: &str) -> Reader {
        let address = address.to_owned();
        Reader { address, client: None, next_entry: 0, seen_calls: HashSet::new() }
    }

    pub(super) fn forget_znodes(&mut self) {
        *self = Reader::new(&self.address);
    }

    /// Passes the new writes to `judge`. After an error, the next call continues where this one
    /// has stopped.
    pub(super) async fn read(&mut self, judge: &mut Judge) -> Result<()> {
        let client = match self.client.take() {
            Some(client) => client,
            None => self.prepare().await?,
        };
        self.read_calls(&client, "counter", COUNTERS, judge).await?;
        self.read_calls(&client, "queue", QUEUE_ITEMS, judge).await?;
        self.read_journal(&client, judge).await?;
        self.client = Some(client);
        Ok(())
    }

    /// Opens a session, and creates the znodes without which the holders' writes fail.
    async fn prepare(&self) -> Result<Client> {
        let client = connect(&self.address, SESSION_TIMEOUT).await?;
        for path in [JOURNAL, BATCHES, COUNTERS, QUEUE_ITEMS] {
            ensure_path(&client, path).await?;
        }
        for resource in RESOURCES {
            ensure_path(&client, &format!("/holders/checkpoints/{resource}")).await?;
        }
        Ok(client)
    }

    async fn read_journal(&mut self, client: &Client, judge: &mut Judge) -> Result<()> {
        // No entry is deleted, so the sequence numbers have no gaps.
        let count = client.get(JOURNAL).await?.1.num_children;
        while self.next_entry < count {
            let numbers = self.next_entry..count.min(self.next_entry + MAX_IN_FLIGHT);
            let request = |number| client.get(&format!("{JOURNAL}/entry-{number:010}"));
            for reply in Vec::from_iter(numbers.map(request)) {
                let (data, stat) = reply.await?;
                let line = String::from_utf8_lossy(&data);
                let judged = judge.add_entry(stat.czxid, &line);
                judged.with_context(|| format!("invalid journal entry {line:?}"))?;
                self.next_entry += 1;
            }
        }
        Ok(())
    }

    /// Reads the calls that have written the children of `parent`.
    async fn read_calls(
        &mut self,
        client: &Client,
        recipe: &'static str,
        parent: &str,
        judge: &mut Judge,
    ) -> Result<()> {
        let (names, _) = client.get_children(parent).await?;
        let replies = Vec::from_iter(names.iter().map(|it| client.get(&format!("{parent}/{it}"))));
        for (name, reply) in names.iter().zip(replies) {
            let (data, stat) = match reply.await {
                Err(error) if error.is(NoNode) => continue,
                reply => reply?,
            };
            if data.is_empty() || self.seen_calls.contains(&stat.mzxid) {
                continue;
            }

            // A counter has the language in its name, and an item has it in its data.
            let text = str::from_utf8(&data)?;
            let (language, number) = match text.split_once('-') {
                Some(parts) => parts,
                None => (name.split('-').next().unwrap_or_default(), text),
            };
            let number: u64 = number.parse().with_context(|| format!("invalid call {text:?}"))?;
            let batch = format!("{BATCHES}/{language}-{}", number / CALLS_PER_BATCH);
            let session_end = read_session_end(client, &batch).await?;
            judge.add_call(&Call { recipe, language, number, zxid: stat.mzxid, session_end });
            self.seen_calls.insert(stat.mzxid);
        }
        Ok(())
    }
}

/// Returns the zxid with which the session of `batch` has ended, or `None` if that session is alive
/// or unknown.
async fn read_session_end(client: &Client, batch: &str) -> Result<Option<i64>, Error> {
    let stat = client.exists(batch).await?;
    Ok(stat.filter(|stat| stat.num_children == 0).map(|stat| stat.pzxid))
}
