//! A client that issues random writes, reads, syncs and watches, and owns one ephemeral znode.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Result;
use fastrand::Rng;
use pinfold_client::{Acl, Client, CreateMode, Error, ErrorCode, EventKind, SessionState, Watch};
use tokio::time::{sleep, timeout};

use super::history::Value;
use super::{QUEUE, REGISTERS, SESSIONS, SessionPolicy, Shared, register_path};
use crate::harness::{SESSION_TIMEOUT, connect};

/// Number of writes that a client pipelines at a time.
const BATCH: usize = 3;
/// A watch event that does not arrive within this time counts as lost.
const EVENT_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time for the server to delete an ephemeral znode after the client has abandoned the
/// owning session. It restarts with each election, because a new leader restarts the timeout of a
/// session whose server has failed.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(90);

/// A watch that has not fired yet.
struct PendingWatch {
    key: usize,
    /// The `mzxid` of the register when the watch was set.
    zxid: i64,
    watch: Watch,
}

/// A client that performs one random operation after another and records each in the history.
pub(super) struct RandomClient {
    id: u32,
    shared: Arc<Shared>,
    random: Rng,
    client: Client,
    /// The path of the session's ephemeral znode, once the znode is known to exist.
    ephemeral: Option<String>,
    /// The highest zxid that the current session has observed.
    last_seen: i64,
    watches: Vec<PendingWatch>,
    write_count: u32,
}

impl RandomClient {
    /// Connects and issues requests until the workload is stopped.
    pub(super) async fn run(id: u32, shared: Arc<Shared>, random: Rng) -> Result<()> {
        let mut client = RandomClient {
            id,
            client: connect(&shared.hosts, SESSION_TIMEOUT).await?,
            shared,
            random,
            ephemeral: None,
            last_seen: 0,
            watches: Vec::new(),
            write_count: 0,
        };
        // Before stopping, check that the session still owns its ephemeral znode. Without this
        // check, we could miss a session that expired near the end of the run.
        while !client.shared.should_stop.load(Ordering::Relaxed)
            || client.check_ephemeral().await.is_err()
        {
            client.step().await?;
        }
        Ok(())
    }

    async fn step(&mut self) -> Result<()> {
        if self.client.state().is_final() {
            self.shared.history().counts.sessions_expired += 1;
            self.open_new_session().await?;
        }
        if self.ephemeral.is_none() {
            self.create_ephemeral().await;
        }
        let result = match self.random.u32(..100) {
            0..40 => self.write().await,
            40..65 => self.read(false).await,
            65..80 => self.read(true).await,
            80..88 => self.watch().await,
            88..93 => self.create_sequential().await,
            99 if self.shared.policy == SessionPolicy::Churn => {
                let closed = self.client.close().await;
                self.shared.history().counts.sessions_closed += 1;
                self.open_new_session().await?;
                closed
            }
            _ => self.check_ephemeral().await,
        };
        if result.is_err() {
            self.shared.history().counts.connection_errors += 1;
            sleep(Duration::from_millis(20)).await;
        }
        sleep(Duration::from_millis(self.random.u64(..20))).await;
        Ok(())
    }

    fn violation(&self, text: &str) {
        self.shared.history().violation(format!("client {}: {text}", self.id));
    }

    /// Pipelines several writes and checks that their zxids follow the order of the requests.
    async fn write(&mut self) -> Result<(), Error> {
        let mut in_flight = Vec::new();
        for _ in 0..BATCH {
            let key = self.random.usize(..REGISTERS);
            self.write_count += 1;
            let value = Value { client: self.id, sequence: self.write_count };
            let floor = self.shared.history().begin_write(key, value);
            let reply = self.client.set(&register_path(key), value.encode(), -1);
            in_flight.push((key, value, floor, reply));
        }
        let (mut previous, mut result) = (0, Ok(()));
        for (key, value, floor, reply) in in_flight {
            match reply.await {
                Ok(stat) => {
                    self.shared.history().record_write(key, value, floor, &stat);
                    let zxid = stat.mzxid;
                    if zxid <= previous {
                        self.violation(&format!("a write has zxid {zxid:#x} after {previous:#x}"));
                    }
                    previous = zxid;
                    self.last_seen = self.last_seen.max(zxid);
                }
                Err(error) => {
                    self.shared.history().counts.unanswered_writes += 1;
                    result = Err(error);
                }
            }
        }
        result
    }

    async fn read(&mut self, with_sync: bool) -> Result<(), Error> {
        let key = self.random.usize(..REGISTERS);
        let path = register_path(key);
        let floor = with_sync.then(|| self.shared.history().last_acknowledged(key));
        // Pipeline the sync and the read, as an application would.
        let sync = with_sync.then(|| self.client.sync(&path));
        let read = self.client.get(&path);
        if let Some(sync) = sync {
            sync.await?;
        }
        let (data, stat) = read.await?;
        self.shared.history().record_read(key, floor, &mut self.last_seen, &data, &stat);
        self.expect_events(key, stat.mzxid).await;
        Ok(())
    }

    async fn watch(&mut self) -> Result<(), Error> {
        let key = self.random.usize(..REGISTERS);
        let (data, stat, watch) = self.client.get_watch(&register_path(key)).await?;
        self.shared.history().record_read(key, None, &mut self.last_seen, &data, &stat);
        self.expect_events(key, stat.mzxid).await;
        self.shared.history().counts.watches += 1;
        self.watches.push(PendingWatch { key, zxid: stat.mzxid, watch });
        Ok(())
    }

    /// Checks that the pending watches on register `key` fire exactly once. Only watches that were
    /// set before `zxid` are checked.
    async fn expect_events(&mut self, key: usize, zxid: i64) {
        let is_due = |pending: &mut PendingWatch| pending.key == key && pending.zxid < zxid;
        let due: Vec<PendingWatch> = self.watches.extract_if(.., is_due).collect();
        for mut pending in due {
            let name = format!("the watch set on register {key} at zxid {:#x}", pending.zxid);
            match timeout(EVENT_TIMEOUT, pending.watch.next()).await {
                Ok(Some(event)) if event.kind == EventKind::DataChanged => {
                    if event.zxid != -1 && event.zxid <= pending.zxid {
                        self.violation(&format!("{name} fired for the old zxid {:#x}", event.zxid));
                    } else if pending.watch.try_next().is_some() {
                        self.violation(&format!("{name} fired twice"));
                    }
                    self.shared.history().counts.watches_fired += 1;
                }
                // All watches end when their session ends.
                Ok(_) if self.client.state().is_final() => return,
                Err(_) if self.client.state() != SessionState::Connected => {
                    self.watches.push(pending);
                }
                other => self.violation(&format!("{name} missed zxid {zxid:#x}: {other:?}")),
            }
        }
    }

    async fn create_sequential(&mut self) -> Result<(), Error> {
        let (prefix, mode) = (format!("{QUEUE}/n-"), CreateMode::PersistentSequential);
        let created = self.client.create(&prefix, "", mode, &Acl::open_unsafe()).await?;
        self.shared.history().record_sequential(&created.path);
        self.last_seen = self.last_seen.max(created.stat.czxid);
        Ok(())
    }

    /// Creates the session's ephemeral znode. If the reply is lost, the next step tries again.
    async fn create_ephemeral(&mut self) {
        let Some(session) = self.client.session() else { return };
        let path = format!("{SESSIONS}/{:x}", session.id);
        let created = self.client.create(&path, "", CreateMode::Ephemeral, &Acl::open_unsafe());
        if created.await.err().is_none_or(|error| error.is(ErrorCode::NodeExists)) {
            self.ephemeral = Some(path);
        }
    }

    /// Checks that the live session still owns its ephemeral znode.
    async fn check_ephemeral(&mut self) -> Result<(), Error> {
        let Some(path) = &self.ephemeral else { return Ok(()) };
        let session = self.client.session().map_or(0, |session| session.id);
        let owner = self.client.exists(path).await?.map(|stat| stat.ephemeral_owner);
        self.shared.history().counts.ephemeral_checks += 1;
        if owner != Some(session) {
            self.violation(&format!("session {session:#x} is alive, but {owner:?} owns {path}"));
        }
        Ok(())
    }

    /// Opens a new session and checks that the previous session's ephemeral znode gets deleted.
    ///
    /// Note that the request to close the previous session can be lost. In that case, the znode
    /// remains until that session expires.
    async fn open_new_session(&mut self) -> Result<()> {
        self.watches.clear();
        self.last_seen = 0;
        self.client = connect(&self.shared.hosts, SESSION_TIMEOUT).await?;
        let Some(path) = self.ephemeral.take() else { return Ok(()) };
        let started = Instant::now();
        loop {
            let since = self.shared.history().last_election.map_or(started, |at| at.max(started));
            let (sync, exists) = (self.client.sync(&path), self.client.exists(&path));
            match (sync.await, exists.await) {
                (Ok(()), Ok(None)) => return Ok(()),
                (Ok(()), Ok(Some(_))) if since.elapsed() >= CLEANUP_TIMEOUT => {
                    self.violation(&format!("{path} has outlived its session"));
                    return Ok(());
                }
                _ if self.client.state().is_final() => return Ok(()),
                _ => sleep(Duration::from_millis(50)).await,
            }
        }
    }
}
