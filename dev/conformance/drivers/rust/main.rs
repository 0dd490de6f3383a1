//! The conformance driver for the Rust client. `DRIVERS.md` describes the protocol.

mod arguments;
mod report;

use std::collections::HashMap;
use std::io::{BufRead, Write};
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use pinfold_client::{Client, Error, Options, Response, SessionState, Sink, WatchEvent};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "snake_case")]
enum Command {
    Open {
        client: String,
        hosts: String,
        #[serde(default = "default_timeout")]
        session_timeout_ms: u64,
        #[serde(default)]
        auth: Vec<(String, String)>,
    },
    Call {
        client: String,
        id: u64,
        op: String,
        #[serde(default)]
        args: Value,
    },
    Burst {
        client: String,
        from_id: u64,
        count: u64,
        ops: Vec<Op>,
    },
    Close {
        client: String,
    },
    Exit,
}

#[derive(Deserialize)]
struct Op {
    op: String,
    args: Value,
}

fn default_timeout() -> u64 {
    10_000
}

/// Prints one client's replies, events and state changes as they arrive. Each request is submitted
/// with its call ID as the ticket.
struct Printer {
    client: String,
    shutdown: Mutex<Shutdown>,
    changed: Condvar,
}

/// The progress of a client's shutdown. The driver prints the final `closed` line once the session
/// has ended and the runner has closed the client. Note that the session can end first.
#[derive(Default)]
struct Shutdown {
    ended: bool,
    closed: bool,
}

impl Printer {
    fn print(&self, mut line: Value) {
        line["client"] = self.client.clone().into();
        // A write fails only if the runner has exited, and then there is no one to report the error
        // to.
        let _ = writeln!(std::io::stdout(), "{line}");
    }

    fn print_error(&self, id: u64, error: &Error) {
        self.print(json!({"id": id, "error": report::error(error)}));
    }

    /// Applies `update`, and prints the final line once the session has ended and the client is
    /// closed.
    fn update(&self, update: impl FnOnce(&mut Shutdown)) {
        let mut shutdown = self.shutdown.lock().unwrap_or_else(PoisonError::into_inner);
        update(&mut shutdown);
        if shutdown.ended && shutdown.closed {
            self.print(json!({"closed": true}));
            self.changed.notify_all();
        }
    }

    fn wait_closed(&self) {
        let mut shutdown = self.shutdown.lock().unwrap_or_else(PoisonError::into_inner);
        while !shutdown.ended {
            shutdown = self.changed.wait(shutdown).unwrap_or_else(PoisonError::into_inner);
        }
    }
}

impl Sink for Printer {
    fn reply(&self, ticket: u64, result: Result<Response, Error>) {
        match result {
            Ok(response) => self.print(json!({"id": ticket, "ok": report::response(&response)})),
            Err(error) => self.print_error(ticket, &error),
        }
    }

    fn event(&self, ticket: u64, event: WatchEvent) {
        self.print(json!({"watch": ticket, "event": report::event(&event)}));
    }

    fn state(&self, state: SessionState) {
        self.print(json!({"state": report::state(state)}));
    }

    fn closed(&self) {
        self.update(|shutdown| shutdown.ended = true);
    }
}

struct Session {
    client: Client,
    printer: Arc<Printer>,
}

impl Session {
    fn submit(&self, id: u64, op: &str, args: &Value) {
        match arguments::request(op, args) {
            Ok(request) => {
                if let Err(error) = self.client.submit(id, request) {
                    self.printer.print_error(id, &error);
                }
            }
            Err(text) => self.printer.print(json!({"id": id, "garbage": text})),
        }
    }

    fn close(&self) {
        drop(self.client.close());
        self.printer.update(|shutdown| shutdown.closed = true);
    }
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build()?;
    let _guard = runtime.enter();
    let mut sessions = HashMap::new();
    for line in std::io::stdin().lock().lines() {
        let command = serde_json::from_str(&line?)?;
        if matches!(command, Command::Exit) {
            break;
        }
        execute(command, &mut sessions)?;
    }
    for session in sessions.values() {
        session.close();
    }
    for session in sessions.values() {
        session.printer.wait_closed();
    }
    Ok(())
}

fn execute(command: Command, sessions: &mut HashMap<String, Session>) -> Result<(), Error> {
    match command {
        Command::Open { client, hosts, session_timeout_ms, auth } => {
            let mut options = Options::new(hosts);
            options.session_timeout = Duration::from_millis(session_timeout_ms);
            options.auth = auth.into_iter().map(|(scheme, auth)| (scheme, auth.into())).collect();
            let (shutdown, changed) = (Mutex::default(), Condvar::new());
            let printer = Arc::new(Printer { client: client.clone(), shutdown, changed });
            let sink: Arc<dyn Sink> = printer.clone();
            let session = Session { client: Client::start(options, Some(sink))?, printer };
            sessions.insert(client, session);
        }
        Command::Call { client, id, op, args } => {
            if let Some(session) = sessions.get(&client) {
                session.submit(id, &op, &args);
            }
        }
        Command::Burst { client, from_id, count, ops } => {
            let Some(session) = sessions.get(&client) else { return Ok(()) };
            for (offset, op) in (0..count).zip(ops.iter().cycle()) {
                let id = from_id + offset;
                session.submit(id, &op.op, &arguments::expand_id(&op.args, id));
            }
        }
        Command::Close { client } => {
            if let Some(session) = sessions.remove(&client) {
                session.close();
            }
        }
        Command::Exit => {}
    }
    Ok(())
}
