//! Tests of `pinfold watch`.

use pinfold_server::Server;
use pinfold_testkit::ask;
use pinfold_testkit::relay::Relay;
use serde_json::{Value, json};

use super::znodes::stdout_of;
use super::{Running, pinfold, server};

/// Starts `watch` with `args`, and waits until the server has its watch.
fn start(server: &Server, args: &[&str]) -> Running {
    let watch = Running::start(pinfold(server, &[&["watch"], args].concat()));
    while ask(&server.address(), "mntr").contains("zk_watch_count\t0\n") {
        pinfold_testkit::pause();
    }
    watch
}

/// A `watch` of `/app` whose connection can be interrupted.
struct Watching {
    watch: Running,
    relay: Relay,
    server: Server,
}

impl Watching {
    fn start(server: Server, flags: &[&str]) -> Watching {
        let relay = Relay::to(&server.address()).unwrap();
        let args = ["/app", "--hosts", relay.address(), "--session-timeout", "40s"];
        let watch = start(&server, &[&args, flags].concat());
        let mut watching = Watching { watch, relay, server };
        // The first event shows that the command has read its znodes.
        watching.expect_no_further_event();
        watching
    }

    /// Runs each of `commands` during an outage, and checks the events that follow it.
    fn expect_after_outage(&mut self, commands: &[&str], events: &[&str]) {
        self.relay.close();
        run_all(&self.server, commands);
        self.relay.open();
        for event in events {
            assert_eq!(self.watch.line(), *event, "after {commands:?}");
        }
    }

    fn expect_no_further_event(&mut self) {
        run_all(&self.server, &["set /app marker"]);
        assert_eq!(self.watch.line(), "NodeDataChanged /app");
    }
}

fn run_all(server: &Server, commands: &[&str]) {
    for command in commands {
        stdout_of(server, &Vec::from_iter(command.split(' ')));
    }
}

#[test]
fn watch_prints_events_as_they_arrive() {
    let server = server();
    let mut watch = start(&server, &["-R", "/", "--json"]);
    stdout_of(&server, &["create", "/new"]);
    let event: Value = serde_json::from_str(&watch.line()).unwrap();
    assert_eq!(event, json!({"event": "NodeCreated", "path": "/new"}));
    watch.signal("-INT");
    assert_eq!(watch.status(), None, "watch must die from SIGINT, so that a shell sees it");
}

#[test]
fn watch_reports_the_changes_of_a_znode_during_an_outage() {
    let server = server();
    run_all(&server, &["create /app"]);
    let mut watching = Watching::start(server, &[]);

    watching.expect_after_outage(&["create /app/a"], &["NodeChildrenChanged /app"]);
    watching.expect_after_outage(&["set /app 1", "set /app 2"], &["NodeDataChanged /app"]);
    watching.expect_after_outage(&["delete -r /app"], &["NodeDeleted /app"]);
    watching.expect_after_outage(&["create /app"], &["NodeCreated /app"]);
    watching.expect_no_further_event();
}

#[test]
fn recursive_watch_reports_only_what_has_changed_during_an_outage() {
    let server = server();
    run_all(&server, &["create /app", "create /app/private - world:anyone:c"]);
    for name in ["gone", "gone/leaf", "hidden", "replaced", "same", "set"] {
        stdout_of(&server, &["create", &format!("/app/{name}")]);
    }
    let mut watching = Watching::start(server, &["-R"]);
    run_all(&watching.server, &["create /app/private/open - world:anyone:rw", "create /app/seen"]);
    assert_eq!(watching.watch.line(), "NodeCreated /app/private/open");
    assert_eq!(watching.watch.line(), "NodeCreated /app/seen");

    let commands = [
        "delete -r /app/gone",
        "acl /app/hidden world:anyone:a",
        "create /app/new",
        "create /app/new/leaf",
        "set /app/private/open 1",
        "delete /app/replaced",
        "create /app/replaced",
        "set /app/set 1",
    ];
    let events = [
        "NodeDeleted /app/replaced",
        "NodeDeleted /app/gone/leaf",
        "NodeDeleted /app/gone",
        "NodeCreated /app/new",
        "NodeCreated /app/new/leaf",
        "NodeDataChanged /app/private/open",
        "NodeCreated /app/replaced",
        "NodeDataChanged /app/set",
    ];
    watching.expect_after_outage(&commands, &events);
    watching.expect_after_outage(&["set /app/same 1"], &["NodeDataChanged /app/same"]);
    watching.expect_no_further_event();
}
