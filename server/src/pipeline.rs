//! The write path: a single thread that orders, logs and applies writes and responds to them.
//!
//! On each iteration, the pipeline drains its inbox and proposes the new writes as one batch. A
//! batch costs one log append and one sync. While the disk is syncing, the pipeline applies the
//! committed entries. It sends their watch events first and their responses afterwards. No other
//! thread modifies the state.
//!
//! Each field of [`Pipeline`] is managed by a submodule, which also defines the field's type.

mod apply;
mod digests;
mod events;
mod followers;
mod formation;
mod handover;
mod held;
mod members;
mod propose;
mod queue;
mod quorum_health;
mod read_index;
mod renewals;
mod repair;
mod responses;
mod session_names;
mod sessions;
mod slow_disk;
mod snapshots;
mod static_members;
mod timers;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use apply::AppliedLog;
use digests::Digests;
use followers::Followers;
use formation::Formation;
use handover::Handover;
use held::Held;
use members::Members;
use pinfold_replication::internal::step_shared;
use pinfold_replication::{
    Consensus, EntryKind, Error as ConsensusError, NodeId, RaftNode, internal,
};
use pinfold_state::{Body, Entry};
use propose::Proposals;
use queue::{Owner, RequestQueue};
use read_index::ReadIndex;
use renewals::Renewals;
use session_names::NameSharing;
use sessions::Sessions;
use slow_disk::DiskLag;
pub(crate) use snapshots::{Snapshots, restore};
use timers::Timers;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::time::{Instant, timeout_at};

use crate::environment::Fault;
use crate::error::ServerError;
use crate::log_store::DiskLog;
use crate::message::{Frame, Message};
use crate::peers::Transport;
use crate::shared::Shared;
use crate::statistics::RepeatedWarning;

/// The state owned by the pipeline thread.
pub(crate) struct Pipeline {
    shared: Arc<Shared>,
    inbox: UnboundedReceiver<Message>,
    consensus: RaftNode<DiskLog>,
    transport: Transport,
    queue: RequestQueue,
    proposals: Proposals,
    log: AppliedLog,
    read_index: ReadIndex,
    held: Held,
    renewals: Renewals,
    sessions: Sessions,
    name_sharing: NameSharing,
    members: Members,
    followers: Followers,
    formation: Formation,
    quorum_warning: RepeatedWarning,
    timers: Timers,
    snapshots: Snapshots,
    digests: Digests,
    handover: Handover,
    disk_lag: Option<DiskLag>,
}

impl Pipeline {
    /// Creates the pipeline. `applied_term` is the term of the last entry in the restored state.
    pub(crate) fn new(
        shared: Arc<Shared>,
        consensus: RaftNode<DiskLog>,
        transport: Transport,
        inbox: UnboundedReceiver<Message>,
        snapshots: Snapshots,
        applied_term: u64,
    ) -> Result<Pipeline, ServerError> {
        // A random ID that distinguishes this server's entries from those of other servers.
        let server = shared.environment.random()?;
        let timers = Timers::new(&shared.config, Instant::now());
        Ok(Pipeline {
            queue: RequestQueue::new(server),
            proposals: Proposals::default(),
            log: AppliedLog::new(&consensus, applied_term),
            read_index: ReadIndex::new(server),
            held: Held::default(),
            renewals: Renewals::default(),
            sessions: Sessions::new(&shared, timers.interval()),
            name_sharing: NameSharing::new(Instant::now()),
            members: Members::new(Instant::now()),
            followers: Followers::default(),
            formation: Formation::default(),
            quorum_warning: RepeatedWarning::new(shared.config.init_timeout()),
            timers,
            snapshots,
            digests: Digests::new(shared.config.digest_every),
            handover: Handover::default(),
            disk_lag: None,
            shared,
            inbox,
            consensus,
            transport,
        })
    }

    /// Replays the log. A standalone server also elects itself, so it can serve clients when this
    /// returns.
    pub(crate) fn recover(&mut self) -> Result<(), ServerError> {
        self.run_until_idle()?;
        if let Some(world) = self.shared.environment.observer() {
            let uncommitted = self.consensus.entries_after(self.consensus.status().commit)?;
            let changes = uncommitted.iter().filter(|entry| entry.kind == EntryKind::Membership);
            world.recovered(self.consensus.id(), changes.count());
        }
        self.review_formation(&self.recorded_members())?;
        if self.log.membership().is_single(self.consensus.id()) && !self.postpones_election() {
            self.consensus.campaign()?;
            self.run_until_idle()?;
        }
        self.warn_on_former_members();
        Ok(())
    }

    fn run_until_idle(&mut self) -> Result<(), ServerError> {
        while self.has_work() {
            self.run_batch()?;
        }
        Ok(())
    }

    /// Runs the pipeline until the server stops. Any error is fatal, because we can no longer tell
    /// which entries are durable.
    pub(crate) async fn run(&mut self) -> Result<(), ServerError> {
        if self.shared.config.is_distributed()
            && !self.shared.environment.is_planted(Fault::BlockingSyncs)
        {
            internal::sync_in_background(&mut self.consensus);
        }
        while !self.may_stop() {
            // Messages that arrived during the disk write form the next batch.
            let was_stopping = self.is_stopping();
            self.drain_inbox()?;
            // No further message announces a stop that has just been taken from the inbox.
            let wake =
                if self.is_stopping() == was_stopping { self.next_wake() } else { Instant::now() };
            let waiting = timeout_at(wake, poll_fn(|context| self.poll_work(context)));
            waiting.await.unwrap_or(Ok(()))?;
            self.block_if_sync_hangs()?;

            // Read the inbox before the timers run. After a long wait for the disk, it holds the
            // heartbeats and session reports whose absence the timers would act on.
            self.drain_inbox()?;
            self.run_timers()?;
            self.review_session_names();
            self.maintain_files().await?;

            // The first call starts a transfer, whose messages the batch sends. The second one
            // notices if the batch has opened the route to the successor.
            self.advance_handover();
            self.run_batch()?;
            self.advance_handover();
        }
        self.wait_for_sync()
    }

    /// Blocks until the whole log is durable.
    fn wait_for_sync(&mut self) -> Result<(), ServerError> {
        Ok(self.consensus.persist(&mut |outgoing| self.transport.send_consensus(outgoing))?)
    }

    /// Completes the pending log sync, and polls until there is work or a message. In an ensemble,
    /// the sync may still be running then.
    fn poll_work(&mut self, context: &mut Context<'_>) -> Poll<Result<(), ServerError>> {
        let mut send = |outgoing| self.transport.send_consensus(outgoing);
        self.consensus.poll_persist(context, &mut send)?;
        if !self.has_work()
            && let Some(message) = ready!(self.inbox.poll_recv(context))
        {
            self.handle_message(message)?;
        }
        Poll::Ready(Ok(()))
    }

    /// Shuts down the pipeline and closes the consensus layer and its files.
    pub(crate) fn finish(mut self) {
        // Flush all connections on this thread. The runtime may shut down before its background
        // flush tasks get to run.
        for connection in self.shared.connections.all() {
            connection.flush();
        }
        // It is not fatal if we cannot save the commit index. The index only helps the next startup
        // to distinguish a truncated log from a corrupt log.
        if let Err(error) = self.consensus.close() {
            tracing::warn!(%error, "cannot save the commit index");
        }
        self.snapshots.wait();
    }

    /// Stops without writing anything further, as a killed process would. Unacknowledged writes may
    /// or may not be durable.
    pub(crate) fn abandon(self) {
        self.snapshots.wait();
    }

    /// Returns `true` if the pipeline can make progress without waiting for a message.
    fn has_work(&self) -> bool {
        self.consensus.has_ready()
            || self.queue.has_arrived()
            || self.proposals.has_work(self.holds_batch())
    }

    /// Handles queued messages until the inbox is empty or the batch is full.
    fn drain_inbox(&mut self) -> Result<(), ServerError> {
        while !self.proposals.is_full()
            && let Ok(message) = self.inbox.try_recv()
        {
            self.handle_message(message)?;
        }
        Ok(())
    }

    fn handle_message(&mut self, message: Message) -> Result<(), ServerError> {
        match message {
            Message::Submit(submissions) => {
                for (submission, ordered) in submissions {
                    self.send_session_names_before(&submission);
                    self.submit(submission, ordered);
                }
            }
            Message::Open(handshake) => self.open(handshake)?,
            Message::ConnectionClosed(connection) => {
                connection.set_drained();
                self.sessions.detach(&connection);
                let syncing = self.read_index.forget(connection.id);
                for submission in syncing.into_iter().chain(self.held.forget(connection.id)) {
                    responses::finish(submission, &self.shared, None);
                }
            }
            Message::Peer { from, frame } => {
                self.renewals.record_frame(from);
                self.handle_frame(from, frame)?;
            }
            Message::SnapshotSent { to, delivered } => {
                self.consensus.report_snapshot(to, delivered)
            }
            Message::LinkUp(peer) => self.handle_link_up(peer),
            Message::LinkBroken(peer) => self.handle_link_down(peer),
            Message::ForeignPeer(peer) => self.handle_foreign_peer(peer),
            Message::PeerExited(peer) => self.handle_peer_exit(peer),
            Message::SnapshotWritten(written) => self.snapshot_written(written)?,
            Message::Sessions(reply_tx) => {
                let _ = reply_tx.send(self.sessions.deadlines());
            }
            Message::Expire(id, reply_tx) => self.expire_now(id, reply_tx),
            Message::TakeSnapshot => self.take_snapshot_now(),
            // In read-only mode, a restore can arrive before the ensemble has formed.
            Message::Restore(_, reply_tx) if self.formation.is_waiting() => {
                let _ = reply_tx.send(None);
            }
            Message::Restore(image, reply_tx) => {
                let entry = Entry::internal(self.time_ms(), 0, Body::Restore(image));
                self.propose(entry, Owner::Restore(reply_tx));
            }
            Message::Write(write, reply_tx) => self.write_for_operator(write, reply_tx)?,
            Message::Lags(reply_tx) => {
                let members = self.log.membership();
                let others = members.voters.iter().chain(&members.learners);
                let lag = |id: &NodeId| Some((*id, self.consensus.lag(*id)?));
                let _ = reply_tx.send(others.filter_map(lag).collect());
            }
            Message::HandOver(reply_tx) => self.begin_handover(Some(reply_tx)),
            Message::Stop => self.begin_shutdown(),
            Message::Crash => return Err(ServerError::Crashed),
        }
        Ok(())
    }

    /// Handles a frame from a peer.
    fn handle_frame(&mut self, from: NodeId, frame: Frame) -> Result<(), ServerError> {
        match frame {
            Frame::Raft(message) | Frame::SnapshotEnd(message) => {
                self.followers.record_message(from);
                match step_shared(&mut self.consensus, &message) {
                    Err(error @ ConsensusError::BadMessage { .. }) => {
                        tracing::warn!(from, %error, "dropping an invalid consensus message");
                        Ok(())
                    }
                    other => Ok(other?),
                }
            }
            Frame::Forward(forward) => self.handle_forward(from, forward),
            Frame::ConnectedSessions(sessions) => {
                self.sessions.record_report(&sessions, self.shared.clock.now_ms());
                Ok(())
            }
            Frame::SessionClients(clients) => {
                self.shared.session_names.receive(clients);
                Ok(())
            }
            Frame::Digest(checkpoint) => self.compare_other(from, checkpoint),
            Frame::Members(members) => {
                self.members.record_reported(members);
                Ok(())
            }
            Frame::ConfiguredMembers(list) => {
                self.handle_member_list(from, list);
                Ok(())
            }
            // The acceptor writes these frames to disk and does not pass them on.
            Frame::SnapshotStart(_) | Frame::SnapshotBlock(_) => Ok(()),
        }
    }

    /// Proposes the pending writes, and applies previously committed entries while the disk syncs
    /// the new ones.
    fn run_batch(&mut self) -> Result<(), ServerError> {
        self.route_entries()?;
        self.queue.close_batch();

        if self.consensus.has_ready() {
            self.advance()?;
        }
        // Queued reads must be served even if the consensus layer had nothing to report.
        self.apply_committed()?;
        self.track_disk_lag();

        // Renewals and `sync` requests wait for the applied index, so they come after applying. A
        // completed `sync` in turn releases the requests that it held back.
        self.complete_renewals();
        self.complete_syncs();
        self.resume_held();
        self.update_members()
    }

    /// Lets the consensus layer write and send, and acts on the progress that it reports.
    fn advance(&mut self) -> Result<(), ServerError> {
        let transport = &self.transport;
        let mut send = |outgoing| transport.send_consensus(outgoing);
        let progress = self.consensus.advance(&mut send)?;

        if let Some(role) = progress.role {
            self.change_role(role);
        }

        // A snapshot discards the queue of committed entries, so install it before adding to that
        // queue.
        if let Some(meta) = progress.snapshot {
            self.install_snapshot(meta)?;
        }

        for state in progress.read_states {
            self.confirm_read_index(state);
        }
        self.log.extend(progress.committed);
        self.apply_committed()
    }
}

#[cfg(test)]
mod tests {
    use std::io;
    use std::net::{Ipv4Addr, SocketAddr};
    use std::path::Path;
    use std::sync::atomic::{AtomicI64, Ordering};

    use pinfold_proto::acl::Acl;
    use pinfold_state::{Body, CreateKind, Entry, Op};
    use pinfold_storage::{LogOptions, OsFileSystem};
    use tokio::io::{AsyncReadExt, duplex};
    use tokio::sync::oneshot;

    use super::*;
    use crate::bootstrap::{Bootstrap, Recovered};
    use crate::config::{Config, Limits};
    use crate::connection::Sink;
    use crate::environment::{Environment, Fault, Incoming, Outgoing, VirtualListener, World};
    use crate::message::PendingHandshake;

    /// A simulated world with no network traffic and a clock that the test controls.
    #[derive(Debug)]
    struct TestWorld(AtomicI64);

    #[derive(Debug)]
    struct IdleListener;

    impl VirtualListener for IdleListener {
        fn accept(&self) -> Incoming<'_> {
            Box::pin(std::future::pending())
        }
    }

    impl World for TestWorld {
        fn connect<'a>(&'a self, _: &'a str) -> Outgoing<'a> {
            Box::pin(std::future::pending())
        }

        fn bind(&self, _: &str) -> io::Result<Box<dyn VirtualListener>> {
            Ok(Box::new(IdleListener))
        }

        fn wall_ms(&self) -> i64 {
            self.0.load(Ordering::Relaxed)
        }

        fn fill(&self, buffer: &mut [u8]) {
            buffer.fill(7);
        }

        fn run(&self, work: Box<dyn FnOnce() + Send>) {
            work();
        }

        fn leads(&self, _: NodeId, _: u64) {}

        fn applied(&self, _: NodeId, _: (u64, u64), _: &[u8], _: i64) {}

        fn state(&self, _: NodeId, _: u64, _: u64) {}

        fn is_planted(&self, _: Fault) -> bool {
            false
        }
    }

    fn standalone(world: &Arc<TestWorld>, data_dir: &Path) -> Recovered {
        let log = LogOptions::default();
        let environment = Environment::of(world.clone(), Arc::new(OsFileSystem), log);
        let config = Config { data_dir: data_dir.to_owned(), ..Config::default() };
        Bootstrap::begin(config, environment).unwrap().start_alone().unwrap()
    }

    #[tokio::test]
    async fn finish_flushes_pending_responses() {
        let dir = tempfile::tempdir().unwrap();
        let server = standalone(&Arc::new(TestWorld(AtomicI64::new(1))), dir.path());
        let shared = server.pipeline.shared.clone();
        let mut clients = Vec::new();
        // Use so many connections that the pipeline leaves the flush to a background task. That
        // task never runs in this test.
        for port in 1..100 {
            let peer = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
            let admitted = shared.connections.admit(peer, Vec::new(), &Limits::default(), 1);
            let connection = admitted.unwrap();
            let (server_end, client_end) = duplex(64);
            connection.open_output(Sink {
                socket: Box::new(server_end),
                controls: shared.environment.controls.clone(),
            });
            connection.append(|out| out.extend_from_slice(b"done"));
            clients.push((connection, client_end));
        }
        let connections = clients.iter().map(|(connection, _)| connection.clone()).collect();
        shared.connections.flush(connections, &shared.runtime);
        assert!(clients.iter().any(|(connection, _)| connection.has_output()));
        server.pipeline.finish();
        assert!(clients.iter().all(|(connection, _)| !connection.has_output()));
        for (_, client) in &mut clients {
            let mut received = [0; 4];
            client.read_exact(&mut received).await.unwrap();
            assert_eq!(&received, b"done");
        }
    }

    #[tokio::test]
    async fn session_id_taken_by_another_server_is_skipped() {
        let dir = tempfile::tempdir().unwrap();
        let mut server = standalone(&Arc::new(TestWorld(AtomicI64::new(1))), dir.path());
        let pipeline = &mut server.pipeline;
        // Simulate server 257 starting in the same millisecond as this server. Both server IDs have
        // the same low byte.
        let taken = (1 << 56) + (1 << 16);
        let body = Body::CreateSession { password: [1; 16], timeout_ms: 9000 };
        pipeline.proposals.push(&Entry::internal(1, taken, body));

        let peer = "127.0.0.1:9".parse().unwrap();
        let connection = pipeline.shared.connections.admit(peer, Vec::new(), &Limits::default(), 1);
        let connection = connection.unwrap();
        let (done, mut opened) = oneshot::channel();
        let handshake = PendingHandshake {
            connection: connection.clone(),
            session: None,
            attachment: 0,
            timeout_ms: 9000,
            echo_read_only: false,
            received: Instant::now(),
            done,
        };
        pipeline.handle_message(Message::Open(handshake)).unwrap();
        while opened.is_empty() {
            pipeline.run_until_idle().unwrap();
            pipeline.drain_inbox().unwrap();
        }
        assert_eq!(opened.try_recv(), Ok(true));
        assert_eq!(connection.session_id(), taken + 1);
    }

    #[tokio::test]
    async fn znode_times_follow_the_wall_clock_when_it_goes_back() {
        let dir = tempfile::tempdir().unwrap();
        let world = Arc::new(TestWorld(AtomicI64::new(0)));
        let mut server = standalone(&world, dir.path());
        let pipeline = &mut server.pipeline;
        let body = Body::CreateSession { password: [1; 16], timeout_ms: 9000 };
        pipeline.proposals.push(&Entry::internal(0, 5, body));
        for time_ms in [9_000_000, 1_000, 2_000] {
            world.0.store(time_ms, Ordering::Relaxed);
            let path = format!("/n{time_ms}");
            let kind = CreateKind::Ttl { ttl_ms: 60_000, enabled: true };
            let acl = Acl::open_unsafe();
            let op = Op::Create {
                path: path.clone(),
                data: None,
                acl,
                flags: 5,
                kind,
                inherits_acl: false,
            };
            pipeline.proposals.push(&Entry::internal(pipeline.time_ms(), 5, Body::Request(op)));
            pipeline.run_until_idle().unwrap();
            let state = pipeline.shared.state();
            assert_eq!(state.node_at(&path).unwrap().ctime_ms, time_ms);
            assert!(
                state.collectable(pipeline.time_ms(), 0).is_empty(),
                "a new znode must not expire"
            );
        }
    }
}
