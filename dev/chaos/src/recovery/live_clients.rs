//! Lock holders and waiting submitters that stay alive through every step, including restores.
//!
//! The holders use the wire protocol directly. Like kazoo and the Java client they set no watch,
//! and believe in their lock for as long as they can resume their session.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use pinfold_client::{Error, ErrorCode};
use pinfold_proto::OpCode;
use pinfold_proto::records::{ConnectRequest, StatResponse, SyncRequest};
use pinfold_recipes::{JobId, JobResult, TaskQueue};
use pinfold_testkit::wire::{self, Session};
use tokio::task::JoinSet;

use crate::harness::connect;
use crate::site::{Site, TIMEOUT};

const QUEUE: &str = "/queue";
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// ZooKeeper's create flags for an ephemeral znode.
const EPHEMERAL: i32 = 1;

/// The clients of one sequence.
#[derive(Default)]
pub(super) struct LiveClients {
    holders: [Option<Holder>; 2],
    /// The queue as the waiting submitters see it.
    queue: Option<TaskQueue>,
    issued: BTreeSet<JobId>,
    /// The jobs that have not been finished yet, and the name of each one's submitter.
    unfinished: Vec<(JobId, String)>,
    waiters: JoinSet<(String, Result<JobResult, Error>)>,
}

impl LiveClients {
    /// Checks that no client is misled, and lets each one take its next action.
    pub(super) async fn advance(
        &mut self,
        site: &mut Site,
        restore: Option<Restore>,
    ) -> Result<()> {
        let address = site.cluster.hosts(site.running().into_iter().take(1));
        // The holders take turns, so that a restore discards an acquisition and a release.
        let is_first_held = self.holders[0].as_ref().is_some_and(|holder| holder.token.is_some());
        for (slot, should_hold) in self.holders.iter_mut().zip([!is_first_held, is_first_held]) {
            let resumed = match slot.take() {
                Some(holder) => holder.resume(site, &address, restore).await?,
                None => None,
            };
            // A holder whose reply is lost no longer knows what it holds, and is replaced.
            *slot = Holder::act(resumed, &address, should_hold).ok();
        }
        self.submit(site).await?;
        if restore.is_some() {
            // These jobs would get the IDs of the discarded ones.
            for _ in 1..self.unfinished.len() {
                self.submit(site).await?;
            }
            self.finish_jobs(&address).await?;
        }
        Ok(())
    }

    /// Submits a job, and starts to wait for its result.
    async fn submit(&mut self, site: &Site) -> Result<()> {
        let queue = match self.queue.take() {
            Some(queue) => queue,
            None => TaskQueue::new(
                connect(&site.cluster.hosts(site.cluster.ids()), TIMEOUT).await?,
                QUEUE,
            ),
        };
        self.queue = Some(queue.clone());
        let name = format!("submitter {}", self.issued.len());
        let job = match queue.submit_many(vec![name.clone().into()]).await {
            Ok(mut jobs) => jobs.remove(0),
            Err(error) if error.is(ErrorCode::ConnectionLoss) => return Ok(()),
            Err(error) => return Err(error).context("cannot submit a job"),
        };
        ensure!(self.issued.insert(job.clone()), "the job ID {job} was issued twice");
        self.unfinished.push((job.clone(), name.clone()));
        self.waiters.spawn(async move { (name, queue.result(&job).await) });
        Ok(())
    }

    /// Cancels every job with the name of its submitter as the reason. Each submitter must receive
    /// that name, or learn that its job no longer exists.
    async fn finish_jobs(&mut self, address: &str) -> Result<()> {
        let queue = TaskQueue::new(connect(address, TIMEOUT).await?, QUEUE);
        for (job, name) in self.unfinished.drain(..).rev() {
            queue.cancel(&job, &name).await.with_context(|| format!("cannot cancel {job}"))?;
        }
        let hangs = "a submitter still waits for a job that is finished or discarded";
        while let Some(waited) =
            tokio::time::timeout(TIMEOUT, self.waiters.join_next()).await.context(hangs)?
        {
            match waited? {
                (name, Ok(JobResult { result: Err(reason), .. })) if reason.ends_with(&name) => {}
                (_, Err(error)) if error.is(ErrorCode::NoNode) => {}
                (name, other) => bail!("{name} received {other:?}"),
            }
        }
        Ok(())
    }
}

/// The way in which a step has replaced the data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Restore {
    WithPasswords,
    /// The sessions cannot be resumed, and their locks remain until they time out.
    WithoutPasswords,
}

/// A session, and what its client believes about its own lock.
struct Holder {
    session: Session,
    last_zxid_seen: i64,
    /// The czxid of the lock, or `None` if the client has released it.
    token: Option<i64>,
}

impl Holder {
    fn path(&self) -> String {
        format!("/lock-{:x}", self.session.id())
    }

    /// Reconnects, and returns `None` if the session has expired. The lock must then be free.
    /// Otherwise it must be as the client believes.
    async fn resume(
        self,
        site: &mut Site,
        address: &str,
        restore: Option<Restore>,
    ) -> Result<Option<Holder>> {
        let (path, last_zxid_seen) = (self.path(), self.last_zxid_seen);
        let request = ConnectRequest { last_zxid_seen, ..self.session.takeover() };
        let reconnect = |_: &Site| {
            let mut session = Session::open(address, &request, REPLY_TIMEOUT)?;
            let is_granted = session.is_granted();
            let token = if is_granted { read_token(&mut session, &path)? } else { None };
            Ok(is_granted.then_some((session, token)))
        };
        if let Some((session, token)) =
            site.wait_until("a lock holder to reconnect", reconnect).await?
        {
            let believed = self.token;
            ensure!(
                token == believed,
                "{path} has the token {token:x?}, but its client believes {believed:x?}"
            );
            return Ok(Some(Holder { session, ..self }));
        }
        if restore != Some(Restore::WithoutPasswords) {
            let is_free = |_: &Site| {
                let token = read_token(&mut open(address)?, &path)?;
                ensure!(token.is_none(), "{path} still exists");
                Ok(())
            };
            site.wait_until("the lock of an expired session to be free", is_free).await?;
        }
        Ok(None)
    }

    /// Acquires or releases the lock of `holder`, or that of a new session.
    fn act(holder: Option<Holder>, address: &str, should_hold: bool) -> Result<Holder> {
        let mut holder = match holder {
            Some(holder) => holder,
            None => Holder { session: open(address)?, last_zxid_seen: 0, token: None },
        };
        let path = holder.path();
        let reply = match (should_hold, holder.token) {
            (true, None) => {
                holder.session.call(OpCode::Create, &wire::create(&path, "", EPHEMERAL))?
            }
            (false, Some(_)) => holder.session.call(OpCode::Delete, &wire::delete(&path, -1))?,
            _ => return Ok(holder),
        };
        ensure!(reply.err == 0, "the write failed with {:?}", reply.code());
        Ok(Holder {
            last_zxid_seen: reply.zxid,
            token: should_hold.then_some(reply.zxid),
            ..holder
        })
    }
}

fn open(address: &str) -> Result<Session> {
    Ok(Session::open(address, &wire::handshake(TIMEOUT.as_millis() as i32), REPLY_TIMEOUT)?)
}

/// Returns the czxid of the znode at `path`, if it exists.
fn read_token(session: &mut Session, path: &str) -> Result<Option<i64>> {
    session.call(OpCode::Sync, &SyncRequest { path: path.to_owned() })?;
    let reply = session.call(OpCode::Exists, &wire::read(path))?;
    if reply.code() == Some(ErrorCode::NoNode) {
        return Ok(None);
    }
    let StatResponse { stat } = reply.record().map_err(|error| anyhow!(error))?;
    Ok(Some(stat.czxid))
}
