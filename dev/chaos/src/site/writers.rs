//! The clients of a site, each of which writes to one server only.
//!
//! The clients use the wire protocol directly. The client library would hide a server that rejects
//! them behind its retries, and would delay every step by its backoff.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use pinfold_proto::records::{ConnectRequest, Create2Response, GetChildrenResponse, SyncRequest};
use pinfold_proto::{ErrorCode, OpCode};
use pinfold_testkit::wire::{self, Session};

use super::ledger::{Ledger, ROOT};

/// Delay between two writes of a client, unless a check is waiting for its next write. A heavier
/// load would leave no CPU time for the other sites.
const PAUSE: Duration = Duration::from_millis(200);
/// A client opens a new connection if the server does not reply within this time.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
const SESSION_TIMEOUT_MS: i32 = 5_000;
/// ZooKeeper's create flags for a persistent sequential znode.
const SEQUENTIAL: i32 = 2;

#[derive(Debug, Default)]
struct Shared {
    ledger: Mutex<Ledger>,
    should_stop: AtomicBool,
}

impl Shared {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A set of client threads. Dropping it waits for them to end.
#[derive(Debug, Default)]
pub(super) struct Writers {
    shared: Arc<Shared>,
    threads: BTreeMap<usize, JoinHandle<()>>,
}

impl Writers {
    /// Starts a client that writes to the server of `host` at `address`.
    pub(super) fn spawn(&mut self, host: usize, address: &str) {
        let (shared, address) = (self.shared.clone(), address.to_owned());
        let thread = thread::spawn(move || {
            let mut writer = Writer { host, address, shared, session: None };
            while !writer.shared.should_stop.load(Ordering::Relaxed) {
                // Connection errors are expected, because the server is often down.
                let _ = writer.write();
                thread::park_timeout(PAUSE);
            }
        });
        self.threads.insert(host, thread);
    }

    /// Makes the client of `host` send its next write without a pause.
    pub(super) fn wake(&self, host: usize) {
        self.threads[&host].thread().unpark();
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.shared.ledger()
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.shared.should_stop.store(true, Ordering::Relaxed);
        self.threads.keys().for_each(|host| self.wake(*host));
        std::mem::take(&mut self.threads).into_values().for_each(|thread| drop(thread.join()));
    }
}

struct Writer {
    host: usize,
    address: String,
    shared: Arc<Shared>,
    session: Option<Session>,
}

impl Writer {
    /// Creates one znode and records the outcome. After an error, the next call reconnects.
    fn write(&mut self) -> Result<()> {
        let mut session = match self.session.take() {
            Some(session) => session,
            // Connect as a new client would. A server of a second ensemble rejects a client that
            // has seen a higher zxid, and would go unnoticed.
            None => open(&self.address, 0)?,
        };
        let (host, sent) = (self.host, self.shared.ledger().begin_write());
        let request = wire::create(&format!("{ROOT}/{host}.{}-", sent.number), "", SEQUENTIAL);
        let reply = session.call(OpCode::Create2, &request)?;
        if reply.code() == Some(ErrorCode::NoNode) {
            let text = format!("server {host} serves a second ensemble, which has no {ROOT}");
            self.shared.ledger().record_violation(text);
        }
        ensure!(reply.err == 0, "the write failed with {:?}", reply.code());
        let Create2Response { path, stat } = reply.record().map_err(|error| anyhow!(error))?;
        let name = path.rsplit('/').next().unwrap_or_default();
        self.shared.ledger().record_write(host, &sent, name, stat.czxid);
        self.session = Some(session);
        Ok(())
    }
}

fn open(address: &str, last_zxid_seen: i64) -> Result<Session> {
    let request = ConnectRequest { last_zxid_seen, ..wire::handshake(SESSION_TIMEOUT_MS) };
    let session = Session::open(address, &request, REPLY_TIMEOUT)?;
    ensure!(session.is_granted(), "the server refused the session");
    Ok(session)
}

/// Returns the children of [`ROOT`] on the server at `address` after a `sync`, oldest first.
/// Fails if the server rejects a client that has seen `last_zxid_seen`.
pub(super) fn read_entries(address: &str, last_zxid_seen: i64) -> Result<Vec<String>> {
    let mut session = open(address, last_zxid_seen)?;
    let synced = session.call(OpCode::Sync, &SyncRequest { path: ROOT.to_owned() })?;
    ensure!(synced.err == 0, "sync failed with {:?}", synced.code());
    let reply = session.call(OpCode::GetChildren, &wire::read(ROOT))?;
    ensure!(reply.err == 0, "getChildren failed with {:?}", reply.code());
    let GetChildrenResponse { mut children } = reply.record().map_err(|error| anyhow!(error))?;
    children.sort_by_cached_key(|name| name.rsplit('-').next().map(str::to_owned));
    Ok(children)
}
