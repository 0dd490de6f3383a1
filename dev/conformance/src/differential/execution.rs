//! Runs a program against one server and records everything that the server sends.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use pinfold_proto::records::{ConnectRequest, ExistsRequest};
use pinfold_proto::{ErrorCode, OpCode, XID_AUTH, XID_PING, XID_SET_WATCHES};
use pinfold_testkit::wire::{self, ConnectionError, Session, create, handshake};

use super::normalizer::Normalizer;
use super::program::{Action, Handshake, Placeholders, Program, Request};
use crate::servers::SUPERUSER;

const REPLY_TIMEOUT: Duration = Duration::from_secs(20);
/// The session timeout for a session that the program lets expire.
const SHORT_TIMEOUT_MS: i32 = 300;
/// The timeout for all other sessions, which is much longer than any program runs.
const LONG_TIMEOUT_MS: i32 = 600_000;

/// Runs `program` against the server at `address`, under a temporary root znode.
///
/// Returns one list per step, with a normalized line for each reply, event and disconnect.
///
/// # Errors
/// Returns an error if the server is unreachable or the root znode cannot be created.
pub(super) fn execute(program: &Program, address: &str) -> Result<Vec<Vec<String>>> {
    let execution = Execution::new(program, address);
    let mut execution = execution.with_context(|| format!("cannot prepare {address}"))?;
    let mut trace = Vec::new();
    for step in &program.steps {
        let mut lines = execution.step(step);
        execution.flush_events(&mut lines);
        if step.ends_session() {
            sort_events(&mut lines);
        }
        trace.push(lines);
    }
    execution.clean_up().with_context(|| format!("cannot clean up {address}"))?;
    Ok(trace)
}

struct Execution<'a> {
    address: &'a str,
    placeholders: Placeholders,
    clients: Vec<ClientState>,
    /// Maps each session ID to a name that is the same on every server.
    names: HashMap<i64, String>,
    /// A superuser session for setup and cleanup. The generated program does not use this session.
    admin: Session,
}

#[derive(Default)]
struct ClientState {
    session: Option<Session>,
    is_connected: bool,
    /// The number of sessions that the client has opened so far.
    sessions_opened: usize,
}

impl<'a> Execution<'a> {
    fn new(program: &Program, address: &'a str) -> Result<Execution<'a>> {
        static NEXT: AtomicU64 = AtomicU64::new(0);

        let mut admin = Session::open(address, &handshake(LONG_TIMEOUT_MS), REPLY_TIMEOUT)?;
        // Each program runs once on each of the two servers. Dividing the counter by 2 gives both
        // runs the same root path.
        let number = NEXT.fetch_add(1, Ordering::Relaxed) / 2;
        let root = format!("/differential-{}-{number}", std::process::id());
        // Cleanup needs the superuser, because the program can set arbitrary ACLs.
        admin.authenticate("digest", SUPERUSER)?;
        let reply = admin.call(OpCode::Create, &create(&root, "", 0))?;
        let quota = format!("/zookeeper/quota{root}");
        admin.call(OpCode::Create, &create(&quota, "", 0))?;
        ensure!(reply.err == 0, "cannot create {root}: error {}", reply.err);
        let placeholders = Placeholders { root, zxid: reply.zxid };
        let clients = (0..program.clients).map(|_| ClientState::default()).collect();
        let mut execution =
            Execution { address, placeholders, clients, names: HashMap::new(), admin };
        let handshake = Handshake { timeout_ms: LONG_TIMEOUT_MS, ..Handshake::default() };
        for client in 0..program.clients {
            execution.open(client, &handshake);
        }
        Ok(execution)
    }

    fn step(&mut self, step: &Action) -> Vec<String> {
        match step {
            Action::Open { client, handshake } => self.open(*client, handshake),
            Action::Attach { client, handshake } => self.attach(*client, handshake),
            Action::Burst { client, requests } => self.burst(*client, requests),
            Action::Drop { client } => {
                self.disconnect(*client);
                Vec::new()
            }
            Action::Expire { client } => self.expire(*client),
            Action::Word(word) => self.word(word),
        }
    }

    /// Records all events that earlier requests have triggered. To receive the events still in
    /// flight, this method pings every connection and waits for the reply.
    fn flush_events(&mut self, lines: &mut Vec<String>) {
        for client in 0..self.clients.len() {
            if !self.clients[client].is_connected {
                continue;
            }
            let Some(session) = &mut self.clients[client].session else { continue };
            let ping = wire::encode(XID_PING, OpCode::Ping.code(), &[]);
            let received = session.connection.send(&ping).and_then(|()| session.reply());
            self.take_events(client, lines);
            match received {
                Ok(reply) if reply.xid == XID_PING => {}
                Ok(reply) => {
                    let normalizer = self.normalizer();
                    lines.push(format!(
                        "{client}: unsolicited reply: {}",
                        normalizer.reply(0, &reply)
                    ));
                }
                Err(error) => self.record_disconnect(client, &error, lines),
            }
        }
    }

    fn normalizer(&self) -> Normalizer<'_> {
        Normalizer { placeholders: &self.placeholders, sessions: &self.names }
    }

    fn open(&mut self, client: usize, params: &Handshake) -> Vec<String> {
        self.disconnect(client);
        self.close_abandoned(client);
        self.connect(client, params, handshake(params.timeout_ms))
    }

    fn attach(&mut self, client: usize, params: &Handshake) -> Vec<String> {
        if params.password.is_some() {
            // If a client tries to resume a session with a wrong password, ZooKeeper closes the
            // session's old connection. Pinfold keeps that connection open (see
            // docs/compatibility.md). We close the old connection ourselves to hide this
            // difference.
            self.disconnect(client);
        }
        let slot = &mut self.clients[client];
        let Some(session) = &slot.session else { return Vec::new() };
        let request = session.takeover();
        let old = if slot.is_connected { slot.session.take() } else { None };
        let mut lines = self.connect(client, params, request);
        let slot = &mut self.clients[client];
        match old {
            // The handshake was rejected, so the client keeps its old connection.
            Some(old) if slot.session.is_none() => slot.session = Some(old),
            Some(mut old) => {
                if let Err(error) = old.reply() {
                    lines.push(format!("{client}: old connection: {error}"));
                }
            }
            None => {}
        }
        lines
    }

    fn connect(
        &mut self,
        client: usize,
        params: &Handshake,
        request: ConnectRequest,
    ) -> Vec<String> {
        let request = ConnectRequest {
            timeout_ms: params.timeout_ms,
            read_only: params.read_only,
            last_zxid_seen: if params.is_ahead { i64::MAX } else { 0 },
            password: match &params.password {
                Some(bytes) => Some(bytes.clone().into()),
                None => request.password.clone(),
            },
            ..request
        };
        match Session::open(self.address, &request, REPLY_TIMEOUT) {
            Err(error) => vec![format!("{client}: handshake: {error}")],
            Ok(session) if !session.is_granted() => {
                let granted = &session.granted;
                vec![format!(
                    "{client}: rejected: timeout {} password {:?} read only {:?}",
                    granted.timeout_ms, granted.password, granted.read_only
                )]
            }
            Ok(session) => {
                let slot = &mut self.clients[client];
                if request.session_id == 0 {
                    slot.sessions_opened += 1;
                    let name = format!("session {client}.{}", slot.sessions_opened);
                    self.names.insert(session.id(), name);
                }
                let name = self.names.get(&session.id()).cloned().unwrap_or_default();
                let (timeout, read_only) = (session.granted.timeout_ms, session.granted.read_only);
                slot.session = Some(session);
                slot.is_connected = true;
                vec![format!("{client}: {name} timeout {timeout} read only {read_only:?}")]
            }
        }
    }

    fn burst(&mut self, client: usize, requests: &[Request]) -> Vec<String> {
        let mut lines = Vec::new();
        if !self.clients[client].is_connected {
            return lines;
        }
        let Some(session) = &mut self.clients[client].session else { return lines };
        let mut bytes = Vec::new();
        let mut xids = Vec::new();
        for request in requests {
            let body = request.body(&self.placeholders);
            let reserved_xid = match OpCode::from_i32(request.op) {
                Some(OpCode::Auth) => Some(XID_AUTH),
                Some(OpCode::SetWatches | OpCode::SetWatches2) => Some(XID_SET_WATCHES),
                Some(OpCode::Ping) => Some(XID_PING),
                _ => None,
            };
            let (xid, frame) = match reserved_xid {
                Some(xid) => (xid, wire::encode(xid, request.op, &body)),
                None => session.encode(request.op, &body),
            };
            xids.push(xid);
            bytes.extend_from_slice(&frame);
        }
        let mut result = session.connection.send(&bytes);
        for (index, (request, xid)) in requests.iter().zip(xids).enumerate() {
            let Some(session) = &mut self.clients[client].session else { break };
            let received = match result {
                Ok(()) => session.reply(),
                Err(error) => Err(error),
            };
            self.take_events(client, &mut lines);
            match received {
                Ok(reply) => {
                    let text = self.normalizer().reply(request.op, &reply);
                    let suffix = if reply.xid == xid { "" } else { " with the wrong xid" };
                    // Identify the request by its index, because a rule may have changed its
                    // opcode.
                    lines.push(format!("{client}: reply {index}{suffix}: {text}"));
                    if ends_connection(request.op, reply.err) {
                        self.wait_for_close(client, &mut lines);
                        break;
                    }
                    result = Ok(());
                }
                Err(error) => {
                    self.record_disconnect(client, &error, &mut lines);
                    break;
                }
            }
        }
        lines
    }

    /// Waits for the server to close the connection after its final reply.
    ///
    /// The server closes the connection asynchronously. If another request arrives before the
    /// connection is closed, ZooKeeper might still reply to that request.
    fn wait_for_close(&mut self, client: usize, lines: &mut Vec<String>) {
        loop {
            let Some(session) = &mut self.clients[client].session else { return };
            let received = session.reply();
            self.take_events(client, lines);
            match received {
                Ok(reply) => {
                    let text = self.normalizer().reply(0, &reply);
                    lines.push(format!("{client}: after the final reply: {text}"));
                }
                Err(error) => return self.record_disconnect(client, &error, lines),
            }
        }
    }

    fn take_events(&mut self, client: usize, lines: &mut Vec<String>) {
        let Some(session) = &mut self.clients[client].session else { return };
        let events: Vec<_> = session.events.drain(..).collect();
        let normalizer = self.normalizer();
        lines.extend(
            events
                .iter()
                .map(|(zxid, event)| format!("{client}: {}", normalizer.event(*zxid, event))),
        );
    }

    fn record_disconnect(
        &mut self,
        client: usize,
        error: &ConnectionError,
        lines: &mut Vec<String>,
    ) {
        self.clients[client].is_connected = false;
        lines.push(format!("{client}: {error}"));
    }

    fn disconnect(&mut self, client: usize) {
        let slot = &mut self.clients[client];
        slot.is_connected = false;
        if let Some(session) = &mut slot.session {
            session.connection.finish();
            // Once the server closes its end, it has released the connection's watches and other
            // state.
            while session.reply().is_ok() {}
        }
    }

    /// Closes the client's previous session. If the session stayed open, it would expire at an
    /// unpredictable step.
    fn close_abandoned(&mut self, client: usize) {
        let Some(session) = self.clients[client].session.take() else { return };
        if let Ok(mut resumed) = Session::open(self.address, &session.takeover(), REPLY_TIMEOUT)
            && resumed.is_granted()
        {
            let _ = resumed.call_raw(OpCode::CloseSession.code(), &[]);
        }
    }

    /// Lets the client's session expire. To detect the expiry, we wait until the server deletes an
    /// ephemeral marker znode.
    fn expire(&mut self, client: usize) -> Vec<String> {
        let params = Handshake { timeout_ms: SHORT_TIMEOUT_MS, ..Handshake::default() };
        let mut lines = self.attach(client, &params);
        if !self.clients[client].is_connected {
            return lines;
        }
        let path = format!("{}/expiring-{client}", self.placeholders.root);
        let marker = create(&path, "", 1);
        let exists = ExistsRequest { path, watch: true };
        let Some(session) = &mut self.clients[client].session else { return lines };
        let created = session.call(OpCode::Create, &marker);
        let watched = self.admin.call(OpCode::Exists, &exists);
        self.take_events(client, &mut lines);
        self.disconnect(client);
        if let (Ok(created), Ok(watched)) = (created, watched)
            && created.err == 0
            && watched.err == 0
            && let Err(error) = self.admin.event()
        {
            lines.push(format!("{client}: the session did not expire: {error}"));
        }
        self.clients[client].session = None;
        lines
    }

    fn word(&mut self, word: &str) -> Vec<String> {
        match wire::ask(self.address, word, REPLY_TIMEOUT) {
            Ok(text) => vec![format!("{word}: {}", self.normalizer().path(&text))],
            Err(error) => vec![format!("{word}: {error}")],
        }
    }

    fn clean_up(&mut self) -> Result<()> {
        for client in 0..self.clients.len() {
            self.disconnect(client);
            self.close_abandoned(client);
        }

        let root = &self.placeholders.root;
        self.admin.delete_recursive(&format!("/zookeeper/quota{root}"))?;
        self.admin.delete_recursive(root)?;
        self.admin.call_raw(OpCode::CloseSession.code(), &[])?;
        Ok(())
    }
}

/// Returns `true` if the server closes the connection after replying to `op` with the code `err`.
fn ends_connection(op: i32, err: i32) -> bool {
    use OpCode::{Auth, Check, CloseSession, CreateSession, DeleteContainer};
    match OpCode::from_i32(op) {
        Some(CloseSession) => err == 0,
        Some(Auth) => err == ErrorCode::AuthFailed.code(),
        None | Some(Check | CreateSession | DeleteContainer) => {
            err == ErrorCode::Unimplemented.code()
        }
        Some(_) => false,
    }
}

/// Sorts consecutive events that have the same client and zxid. When a session ends, ZooKeeper
/// deletes its ephemeral znodes in hash order (see docs/compatibility.md).
fn sort_events(lines: &mut [String]) {
    let key = |line: &str| {
        let (client, rest) = line.split_once(": event ")?;
        Some((client.to_owned(), rest.rsplit_once(" at ")?.1.to_owned()))
    };
    for run in lines.chunk_by_mut(|one, next| {
        let (one, next) = (key(one), key(next));
        one.is_some() && one == next
    }) {
        run.sort();
    }
}
