//! Runs one case through one driver.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use pinfold_testkit::raw_client::RawClient;
use pinfold_testkit::relay::Relay;
use serde_json::{Value, json};

use crate::case::{
    BurstLine, BurstOp, Case, Mode, Step, Subject, applies_to, default_client, default_timeout,
};
use crate::driver::{Driver, LINE_TIMEOUT};
use crate::pattern::{Bindings, expand, expand_text, matches};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Runs `case` against the server at `hosts`.
///
/// `root` must be unique to this run. It is the chroot of the clients, or the root of the App.
///
/// # Errors
/// Returns the number of the failed step, starting at 1, with the expected and actual output.
pub(crate) fn run_case(
    (driver, language): (&mut Driver, &str),
    hosts: &str,
    root: &str,
    (subject, case): (Subject, &Case),
    mode: Mode,
) -> Result<(), String> {
    let chroot = case.chroot && subject == Subject::Client;
    let mut runner = Runner::new(driver, hosts, root, chroot, mode);
    if subject == Subject::Client {
        runner.create_root().map_err(|error| format!("cannot create {root}: {error}"))?;
    } else {
        runner.open(&default_client(), hosts, default_timeout(), &[])?;
    }
    for (index, step) in case.steps.iter().enumerate() {
        if matches!(step, Step::Call { languages, .. } if !applies_to(languages.as_ref(), language))
        {
            continue;
        }
        runner.step(step).map_err(|error| format!("step {}: {error}", index + 1))?;
    }
    runner.close_all()
}

struct Runner<'a> {
    driver: &'a mut Driver,
    server: String,
    /// The chroot of the clients. This is equal to `root`, or empty if the case uses no chroot.
    chroot: String,
    /// The relay between the clients and the server. It is started when a step first needs it.
    relay: Option<Relay>,
    root: String,
    mode: Mode,
    /// Maps each client name in the case to the name that we send to the driver. The driver's names
    /// are unique for the lifetime of the driver.
    clients: HashMap<String, String>,
    labels: HashMap<String, u64>,
    bindings: Bindings,
    next_id: u64,
}

impl<'a> Runner<'a> {
    fn new(
        driver: &'a mut Driver,
        hosts: &str,
        root: &str,
        chroot: bool,
        mode: Mode,
    ) -> Runner<'a> {
        let chroot = if chroot { root.to_owned() } else { String::new() };
        let bindings = Bindings::from([("root".into(), root.into())]);
        Runner {
            driver,
            server: hosts.to_owned(),
            chroot,
            relay: None,
            root: root.to_owned(),
            mode,
            clients: HashMap::new(),
            labels: HashMap::new(),
            bindings,
            next_id: 1,
        }
    }

    fn create_root(&mut self) -> Result<(), String> {
        self.open("first", &self.server.clone(), 10_000, &[])?;
        let id = self.submit("first", "create", &json!({"path": self.root.clone()}))?;
        self.reply("first", id, Some(&json!({})), None)?;
        self.close("first")
    }

    fn step(&mut self, step: &Step) -> Result<(), String> {
        match step {
            Step::Open { client, session_timeout_ms, auth, relayed } => {
                let server =
                    if *relayed { self.relay()?.address().to_owned() } else { self.server.clone() };
                let hosts = server + &self.chroot;
                self.open(client, &hosts, *session_timeout_ms, auth)
            }
            Step::Hold {} => self.relay().map(|relay| relay.close()),
            Step::Release {} => self.relay().map(|relay| relay.open()),
            Step::State { client, state } => self.expect(client, &json!({"state": state})),
            Step::Call { client, op, args, label, ok, error, .. } => {
                let id = self.submit(client, op, args)?;
                if let Some(label) = label {
                    self.labels.insert(label.clone(), id);
                }
                self.reply(client, id, ok.as_ref(), error.as_ref())
                    .map_err(|error| format!("{op} {args}: {error}"))
            }
            Step::Poll { client, op, args, ok, error } => {
                let deadline = Instant::now() + LINE_TIMEOUT;
                loop {
                    let id = self.submit(client, op, args)?;
                    let result = self.reply(client, id, ok.as_ref(), error.as_ref());
                    if result.is_ok() || Instant::now() >= deadline {
                        return result.map_err(|error| format!("{op} {args}: {error}"));
                    }
                    std::thread::sleep(POLL_INTERVAL);
                }
            }
            Step::Send { client, op, args, label } => {
                let id = self.submit(client, op, args)?;
                self.labels.insert(label.clone(), id);
                Ok(())
            }
            Step::Reply { client, label, ok, error } => {
                let id = self.label(label)?;
                self.reply(client, id, ok.as_ref(), error.as_ref())
            }
            Step::Event { client, label, kind, path } => {
                let id = self.label(label)?;
                let path = expand_text(path, &self.bindings);
                self.expect(client, &event_line(id, kind, &path))
            }
            Step::Burst { client, count, ops, lines } => self.burst(client, *count, ops, lines),
            Step::Define { task, options } => {
                self.define(task, options);
                Ok(())
            }
            Step::Close { client } => self.close(client),
        }
    }

    fn define(&self, task: &str, options: &Value) {
        let registration = json!({
            "capacity": 0,
            "abilities": [format!("{task}()")],
            "definitions": [{"options": options}],
        });
        let path = format!("{}/workers/defines-{task}", self.root);
        RawClient::connect(&self.server).create(&path, &format!("{registration}\n"));
    }

    fn relay(&mut self) -> Result<&Relay, String> {
        let relay = match self.relay.take() {
            Some(relay) => relay,
            None => Relay::to(&self.server).map_err(|error| error.to_string())?,
        };
        Ok(self.relay.insert(relay))
    }

    fn open(
        &mut self,
        client: &str,
        hosts: &str,
        timeout: u32,
        auth: &[(String, String)],
    ) -> Result<(), String> {
        let name = format!("{}:{client}", self.root);
        self.clients.insert(client.to_owned(), name.clone());
        self.driver.send(&json!({
            "do": "open", "client": name, "hosts": hosts, "root": self.root,
            "session_timeout_ms": timeout, "auth": auth, "mode": self.mode,
        }))?;
        self.expect(client, &json!({"state": "connected"}))
    }

    fn submit(&mut self, client: &str, op: &str, args: &Value) -> Result<u64, String> {
        let id = self.next_id;
        self.next_id += 1;
        let mut args = expand(args, &self.bindings);
        if args.is_null() {
            args = json!({});
        }
        // A case identifies a watch by the label of the call that set the watch. The driver expects
        // the ID of that call, so we replace the label with the ID.
        let label = args.get("watch").and_then(Value::as_str).map(str::to_owned);
        if let Some(label) = label {
            args["watch"] = self.label(&label)?.into();
        }
        let client = self.client(client)?;
        let line = json!({"do": "call", "client": client, "id": id, "op": op, "args": args});
        self.driver.send(&line)?;
        Ok(id)
    }

    fn reply(
        &mut self,
        client: &str,
        id: u64,
        ok: Option<&Value>,
        error: Option<&Value>,
    ) -> Result<(), String> {
        let expected = match (ok, error) {
            (_, Some(error)) => json!({"id": id, "error": error}),
            (Some(ok), None) => json!({"id": id, "ok": ok}),
            (None, None) => json!({"id": id, "ok": {}}),
        };
        self.expect(client, &expected)
    }

    fn burst(
        &mut self,
        client: &str,
        count: usize,
        ops: &[BurstOp],
        lines: &[BurstLine],
    ) -> Result<(), String> {
        let from = self.next_id;
        self.next_id += count as u64;
        let name = self.client(client)?;
        self.driver.send(&json!({
            "do": "burst", "client": name, "from_id": from, "count": count, "ops": ops,
        }))?;
        for turn in 0..(count / ops.len().max(1)) {
            let first = from + (turn * ops.len()) as u64;
            for line in lines {
                let expected = match line {
                    BurstLine::Reply { op, ok } => {
                        json!({"id": first + *op as u64, "ok": expand_turn(ok, turn)})
                    }
                    BurstLine::Event { op, kind, path } => {
                        event_line(first + *op as u64, kind, path)
                    }
                };
                self.expect(client, &expected).map_err(|error| format!("cycle {turn}: {error}"))?;
            }
        }
        Ok(())
    }

    fn close(&mut self, client: &str) -> Result<(), String> {
        let name = self.client(client)?;
        self.driver.send(&json!({"do": "close", "client": name}))?;
        self.expect(client, &json!({"closed": true}))?;
        self.clients.remove(client);
        match self.driver.take_remaining(&name).as_slice() {
            [] => Ok(()),
            rest => Err(format!("{client}: unexpected output after closing: {rest:?}")),
        }
    }

    fn close_all(&mut self) -> Result<(), String> {
        let mut open: Vec<String> = self.clients.keys().cloned().collect();
        open.sort();
        for client in open {
            self.close(&client).map_err(|error| format!("cannot close {client}: {error}"))?;
        }
        Ok(())
    }

    fn expect(&mut self, client: &str, expected: &Value) -> Result<(), String> {
        let name = self.client(client)?;
        let line = self.driver.next(&name)?;
        matches(expected, &line, &mut self.bindings)
            .map_err(|error| format!("{client} printed {line}, expected {expected}: {error}"))
    }

    fn client(&self, client: &str) -> Result<String, String> {
        self.clients.get(client).cloned().ok_or_else(|| format!("{client} is not open"))
    }

    fn label(&self, label: &str) -> Result<u64, String> {
        self.labels.get(label).copied().ok_or_else(|| format!("no call has the label {label}"))
    }
}

fn event_line(id: u64, kind: &str, path: &str) -> Value {
    json!({"watch": id, "event": {"kind": kind, "path": path}})
}

/// Replaces `{turn}` and `{turn:010}` in every string of `pattern`.
fn expand_turn(pattern: &Value, turn: usize) -> Value {
    match pattern {
        Value::String(text) => Value::String(
            text.replace("{turn:010}", &format!("{turn:010}")).replace("{turn}", &turn.to_string()),
        ),
        Value::Number(_) | Value::Bool(_) | Value::Null => pattern.clone(),
        Value::Array(items) => items.iter().map(|item| expand_turn(item, turn)).collect(),
        Value::Object(fields) => {
            Value::Object(fields.iter().map(|(k, v)| (k.clone(), expand_turn(v, turn))).collect())
        }
    }
}
