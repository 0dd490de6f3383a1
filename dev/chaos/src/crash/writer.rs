//! A session that pipelines writes and verifies them after a crash.

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use fastrand::Rng;
use pinfold_client::{
    Acl, Client, CreateMode, Error, ErrorCode, MultiOp, MultiResult, Outcome, SessionState,
};

use super::model::{Change, Model, Reply, Totals};
use crate::harness::{SERVING_TIMEOUT, connect};

/// The session timeout, which is long enough for every session to outlive a restart.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of writes in flight.
const WINDOW: usize = 64;
/// Number of additional writes that a session issues after it notices the disconnect.
const WRITES_AFTER_DISCONNECT: usize = 8;

/// A write in flight. It resolves to the write's zxid, or to 0 if the reply carries none.
type PendingWrite = Pin<Box<dyn Future<Output = Result<i64, Error>> + Send>>;

/// A session that writes below its own parent znode and records every write in a [`Model`].
pub(super) struct Writer {
    client: Client,
    session: i64,
    parent: String,
    random: Rng,
    model: Model,
}

impl Writer {
    /// Opens a session and creates the znode `parent`.
    pub(super) async fn connect(address: &str, parent: String, random: Rng) -> Result<Writer> {
        let client = connect(address, SESSION_TIMEOUT).await?;
        pinfold_recipes::ensure_path(&client, &parent).await?;
        let session = client.session().context("the client has no session")?.id;
        Ok(Writer { client, session, parent, random, model: Model::default() })
    }

    /// Pipelines writes until a request fails or `killed` is set. The writer then issues a few more
    /// writes and waits for all replies.
    ///
    /// The caller must set `killed` before it restarts the server, because the writer may never see
    /// an error. This happens if all requests in flight were issued while the client was
    /// disconnected. Such requests simply complete after the restart.
    pub(super) async fn write_until(mut self, killed: Arc<AtomicBool>) -> Writer {
        let mut in_flight = VecDeque::new();
        let mut is_disconnected = false;
        let mut remaining = WRITES_AFTER_DISCONNECT;
        loop {
            is_disconnected |= killed.load(Ordering::Relaxed);
            while (!is_disconnected || remaining > 0) && in_flight.len() < WINDOW {
                remaining -= usize::from(is_disconnected);
                let change = self.model.next_change(&self.parent, &mut self.random);
                in_flight.push_back(self.send(change));
            }
            let Some(oldest) = in_flight.pop_front() else { return self };
            let result = oldest.await;
            is_disconnected |= result.is_err();
            self.model.record_reply(match result {
                Ok(zxid) => Reply::Applied { zxid },
                Err(error) if error.outcome() == Outcome::MaybeApplied => Reply::Unknown,
                Err(error) if error.is(ErrorCode::ConnectionLoss) => Reply::NotSent,
                Err(error) if error.is(ErrorCode::NoNode) => Reply::NoNode,
                Err(error) => Reply::Rejected(error.to_string()),
            });
        }
    }

    fn send(&self, change: Change) -> PendingWrite {
        let acl = Acl::open_unsafe();
        match change {
            Change::Create { path, data, ephemeral } => {
                let mode = if ephemeral { CreateMode::Ephemeral } else { CreateMode::Persistent };
                let created = self.client.create(&path, data, mode, &acl);
                Box::pin(async move { Ok(created.await?.stat.czxid) })
            }
            Change::Set { path, data } => {
                let set = self.client.set(&path, data, -1);
                Box::pin(async move { Ok(set.await?.mzxid) })
            }
            Change::Delete { path } => {
                let deleted = self.client.delete(&path, -1);
                Box::pin(async move { deleted.await.map(|()| 0) })
            }
            Change::Pair { first, second, data } => {
                let create =
                    |path| MultiOp::create(path, data.clone(), CreateMode::Persistent, &acl);
                let results = self.client.multi(vec![create(first), create(second)]);
                Box::pin(async move {
                    Ok(results.await?.iter().fold(0, |zxid, result| match result {
                        MultiResult::Created { stat, .. } => zxid.max(stat.czxid),
                        _ => zxid,
                    }))
                })
            }
        }
    }

    /// Waits until the restarted server replies to this session.
    ///
    /// Checking the session state would not be enough. An idle client can still report that it is
    /// connected, because it has not yet noticed that the connection broke.
    async fn wait_reconnected(&self) -> Result<()> {
        let mut states = self.client.states();
        loop {
            let state = *states.wait_for(|state| state.is_connected() || state.is_final()).await?;
            ensure!(state == SessionState::Connected, "a session was lost: {state:?}");
            match self.client.exists(&self.parent).await {
                Ok(_) => return Ok(()),
                Err(error) if error.is(ErrorCode::ConnectionLoss) => {}
                Err(error) => return Err(error).context("the first read after the restart failed"),
            }
        }
    }

    /// Reads all of the session's znodes back and compares them with the model.
    ///
    /// `floor` is the highest zxid that any session saw in earlier rounds.
    pub(super) async fn verify(&mut self, floor: i64, totals: &mut Totals) -> Result<()> {
        let reconnected = tokio::time::timeout(SERVING_TIMEOUT, self.wait_reconnected()).await;
        reconnected.context("a session did not reconnect")??;
        let session = self.client.session().map(|token| token.id);
        ensure!(session == Some(self.session), "a session reconnected with a different ID");

        let (names, _) = self.client.get_children(&self.parent).await?;
        let paths = names.into_iter().map(|name| format!("{}/{name}", self.parent));
        let reads: Vec<_> = paths.map(|path| (self.client.get(&path), path)).collect();
        let mut found = BTreeMap::new();
        for (read, path) in reads {
            let (data, stat) = read.await?;
            found.insert(path, (String::from_utf8_lossy(&data).into_owned(), stat));
        }
        self.model.verify(found, self.session, floor, totals)
    }
}
