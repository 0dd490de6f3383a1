//! Tests of `/zookeeper/config` and of membership changes through `reconfig`.

use std::thread;

use pinfold_proto::records::{GetDataResponse, ReconfigRequest, SyncRequest};
use pinfold_proto::{ErrorCode, OpCode, XID_PING};
use pinfold_server::{Config, Server};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::free_port;
use pinfold_testkit::wire;
use pinfold_testkit::{RawClient, Target};
use tempfile::TempDir;

const CONFIG: &str = "/zookeeper/config";
/// Settings that enable `reconfig` and a super user with the credentials `super:test`.
const RECONFIG_SETTINGS: &str = "reconfigEnabled=true\n\
                     DigestAuthenticationProvider.superDigest=super:D/InIHSb7yEEbrWz8b9l71RjZJU=\n";

/// The configuration and data directory of a server, which may or may not be running.
struct Member {
    text: String,
    line: String,
    dir: TempDir,
    server: Option<Server>,
}

impl Member {
    /// Creates a stopped server with the given ID, whose configuration lists itself and `others`.
    fn new(id: usize, others: &[&Member]) -> Member {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("myid"), id.to_string()).unwrap();
        let peer = free_port();
        let election = free_port();
        let client = free_port();
        let line = format!("server.{id}=127.0.0.1:{peer}:{election};127.0.0.1:{client}");
        let mut text =
            format!("dataDir={}\ntickTime=500\nstandaloneEnabled=false\n", dir.path().display());
        text.push_str(RECONFIG_SETTINGS);
        for line in others.iter().map(|member| &member.line).chain([&line]) {
            text.push_str(&format!("{line}\n"));
        }
        Member { text, line, dir, server: None }
    }

    fn start(&mut self) {
        let config = Config::parse(&self.text, "test").unwrap();
        self.server = Some(Server::builder().config(config).start().unwrap());
    }

    /// Stops the server and deletes its data, as an operator would when reinstalling it.
    fn wipe(&mut self) {
        self.server.take().unwrap().stop().unwrap();
        for name in ["log", "snapshots"] {
            std::fs::remove_dir_all(self.dir.path().join(name)).unwrap();
        }
        for name in ["pinfold.id", "consensus"] {
            std::fs::remove_file(self.dir.path().join(name)).unwrap();
        }
    }

    fn address(&self) -> String {
        self.server.as_ref().unwrap().address()
    }

    fn connect(&self) -> RawClient {
        loop {
            if let Some(client) = RawClient::open(&self.address(), &wire::handshake(10_000)) {
                return client;
            }
            pinfold_testkit::pause();
        }
    }
}

fn reconfig(joining: &str, leaving: &str, config_version: i64) -> ReconfigRequest {
    let text = |text: &str| (!text.is_empty()).then(|| text.to_owned());
    ReconfigRequest {
        joining: text(joining),
        leaving: text(leaving),
        members: None,
        config_version,
    }
}

fn configuration(client: &mut RawClient) -> String {
    let path = "/".to_owned();
    assert_eq!(client.call(OpCode::Sync, &SyncRequest { path }).err, 0);
    let (data, _) = client.get(CONFIG, false);
    String::from_utf8(data.unwrap_or_default().to_vec()).unwrap()
}

/// Waits for the leader's first write, which fills `/zookeeper/config`, and returns the contents.
fn wait_for_configuration(client: &mut RawClient) -> String {
    loop {
        let text = configuration(client);
        if !text.is_empty() {
            return text;
        }
    }
}

#[test]
fn every_server_reports_the_same_membership() {
    let ensemble = Ensemble::of(3);
    let mut texts: Vec<String> =
        (0..3).map(|index| wait_for_configuration(&mut ensemble.connect(index))).collect();
    let text = texts.pop().unwrap();
    assert_eq!(texts, [text.as_str(), text.as_str()]);
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(lines.len(), 4);
    assert!(lines[0].starts_with("server.1=127.0.0.1:") && lines[0].contains(":participant;"));
    assert_eq!(lines[3], "version=0");
}

#[test]
fn invalid_or_unauthorized_reconfig_is_rejected() {
    let mut single = Member::new(1, &[]);
    single.start();
    let mut client = single.connect();
    wait_for_configuration(&mut client);
    let joining = "server.2=127.0.0.1:1:2;3";
    for (request, error) in [
        (reconfig(joining, "", 99), ErrorCode::BadVersion),
        (reconfig("server.2=nonsense", "", -1), ErrorCode::BadArguments),
        (reconfig("", "1", -1), ErrorCode::BadArguments),
        (reconfig(joining, "", -1), ErrorCode::NoAuth),
    ] {
        assert_eq!(client.code(OpCode::Reconfig, &request), error);
    }
    // Without `reconfigEnabled`, even a valid request is rejected.
    let plain = Target::start();
    let mut client = plain.connect();
    let disabled = client.code(OpCode::Reconfig, &reconfig(joining, "", -1));
    assert_eq!(disabled, ErrorCode::ReconfigDisabled);
}

#[test]
fn reconfig_adds_a_server_with_a_slower_disk_under_steady_writes() {
    let mut first = Member::new(1, &[]);
    first.text += "initLimit=30\n";
    first.start();
    let mut client = first.connect();
    wait_for_configuration(&mut client);
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let mut second = Member::new(2, &[&first]);
    let faults = second.dir.path().join("faults");
    second.text += &format!("pinfold.diskFaults={}\n", faults.display());
    second.start();
    wait_for_configuration(&mut second.connect());
    std::fs::write(faults, "slow 70").unwrap();

    let mut writer = first.connect();
    let request = reconfig(&second.line, "", -1);
    let adding = thread::spawn(move || client.code(OpCode::Reconfig, &request));
    while !adding.is_finished() {
        writer.create("/busy", "");
        writer.delete("/busy");
    }
    assert_eq!(adding.join().unwrap(), ErrorCode::Ok);
}

#[test]
fn reconfig_adds_and_removes_servers() {
    let mut first = Member::new(1, &[]);
    first.start();
    let mut client = first.connect();
    wait_for_configuration(&mut client);
    client.create("/kept", "original");
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    client.get(CONFIG, true);

    let mut second = Member::new(2, &[&first]);
    let mut third = Member::new(3, &[&first, &second]);
    second.start();
    third.start();
    let joining = format!("{},{}", second.line, third.line);
    // A request that is pipelined after the `reconfig` waits for it to complete.
    let xid = client.send(OpCode::Reconfig, &reconfig(&joining, "", -1));
    let sync_xid = client.send(OpCode::Sync, &SyncRequest { path: "/kept".into() });
    let reply = client.reply().unwrap();
    assert_eq!((reply.xid, reply.err), (xid, 0));
    assert_eq!(client.reply().unwrap().xid, sync_xid);
    let response: GetDataResponse = reply.record().unwrap();
    let text = String::from_utf8(response.data.unwrap().to_vec()).unwrap();
    assert!(text.contains("server.3=") && text.ends_with(&format!("version={:x}", reply.zxid)));
    assert_eq!(response.stat.version, -1);
    assert_eq!(client.take_events(), [(3, CONFIG.to_owned())]);

    for member in [&second, &third] {
        let mut other = member.connect();
        assert_eq!(configuration(&mut other), text);
        assert_eq!(other.get("/kept", false).0.unwrap(), "original");
        other.create(&format!("/by{}", member.line.len()), "");
        other.delete(&format!("/by{}", member.line.len()));
    }
    // The two new servers form a quorum without the original one.
    drop(client);
    first.server.take().unwrap().stop().unwrap();
    let mut client = second.connect();
    client.create("/without", "first is down");
    first.start();
    let mut client = first.connect();
    configuration(&mut client);
    assert_eq!(client.get("/without", false).0.unwrap(), "first is down");

    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let response: GetDataResponse = client.ask(OpCode::Reconfig, &reconfig("", "3", -1));
    let text = String::from_utf8(response.data.unwrap().to_vec()).unwrap();
    assert!(!text.contains("server.3="), "{text}");
    third.server.take().unwrap().stop().unwrap();
    client.create("/two", "two voters");
    assert_eq!(configuration(&mut second.connect()), text);
}

#[test]
fn wiped_first_server_rejoins_instead_of_bootstrapping_again() {
    let mut first = Member::new(1, &[]);
    first.start();
    let mut client = first.connect();
    wait_for_configuration(&mut client);
    client.create("/kept", "original");
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let mut second = Member::new(2, &[&first]);
    let mut third = Member::new(3, &[&first, &second]);
    second.start();
    third.start();
    let joining = format!("{},{}", second.line, third.line);
    let _: GetDataResponse = client.ask(OpCode::Reconfig, &reconfig(&joining, "", -1));
    let known = configuration(&mut third.connect());

    first.wipe();
    first.text.push_str(&format!("{}\n{}\n", second.line, third.line));
    first.start();
    let mut client = first.connect();
    assert_eq!(client.get("/kept", false).0.unwrap(), "original");
    assert_eq!(configuration(&mut client), known);
    // With the second server stopped, the write only succeeds if the wiped server can vote again.
    second.server.take().unwrap().stop().unwrap();
    let mut client = third.connect();
    client.create("/after", "rejoined");
    let mut client = first.connect();
    configuration(&mut client);
    assert_eq!(client.get("/after", false).0.unwrap(), "rejoined");
}

#[test]
fn reconfig_fails_if_the_new_servers_never_connect() {
    let mut single = Member::new(1, &[]);
    single.text.push_str("initLimit=1\n");
    single.start();
    let mut client = single.connect();
    let before = wait_for_configuration(&mut client);
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let absent = Member::new(2, &[]);
    let another = Member::new(3, &[]);
    let joining = format!("{},{}", absent.line, another.line);
    client.send(OpCode::Reconfig, &reconfig(&joining, "", -1));
    client.send(OpCode::Ping, &());
    // The server answers pings while the `reconfig` is pending. Otherwise, the client would time
    // out and switch servers.
    assert_eq!(client.reply().unwrap().xid, XID_PING);
    assert_eq!(client.reply().unwrap().err, ErrorCode::NewConfigNoQuorum.code());
    assert_eq!(configuration(&mut client), before);
    // The failed change is fully rolled back. The server is still a quorum on its own and accepts
    // another `reconfig`.
    client.create("/alone", "");
    let again = client.code(OpCode::Reconfig, &reconfig(&joining, "", -1));
    assert_eq!(again, ErrorCode::NewConfigNoQuorum);
}

/// Writes until the server has taken enough snapshots to discard the start of its log.
fn compact_log(client: &mut RawClient, dir: &std::path::Path) {
    let snapshots = || {
        let entries = std::fs::read_dir(dir.join("snapshots")).into_iter().flatten();
        let names = entries.flatten().map(|entry| entry.file_name());
        names.filter(|name| name.to_string_lossy().ends_with(".snapshot")).count()
    };
    client.create("/filled", "");
    while snapshots() < 3 {
        client.set("/filled", "again");
    }
    // Write a few more times to ensure that the log has been notified of the latest snapshot.
    for _ in 0..3 {
        client.set("/filled", "final");
    }
}

#[test]
fn new_server_joins_an_idle_ensemble_from_a_snapshot() {
    let mut first = Member::new(1, &[]);
    first.text.push_str("snapCount=20\n");
    first.start();
    let mut client = first.connect();
    wait_for_configuration(&mut client);
    compact_log(&mut client, first.dir.path());
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let mut second = Member::new(2, &[&first]);
    second.start();
    let _: GetDataResponse = client.ask(OpCode::Reconfig, &reconfig(&second.line, "", -1));
    let mut other = second.connect();
    assert_eq!(other.get("/filled", false).0.unwrap(), "final");
}

#[test]
fn new_server_accepts_a_leader_that_is_not_in_its_configuration() {
    let ensemble = Ensemble::with(3, RECONFIG_SETTINGS);
    let leader = ensemble.leader();
    let mut client = ensemble.connect(leader);
    wait_for_configuration(&mut client);
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    client.create("/there", "already");
    let mut fourth = Member::new(4, &[]);
    let known = format!("server.{}=", (leader + 1) % 3 + 1);
    let line = ensemble.texts[0].lines().find(|line| line.starts_with(&known)).unwrap();
    fourth.text.push_str(&format!("{line}\n"));
    fourth.start();
    let _: GetDataResponse = client.ask(OpCode::Reconfig, &reconfig(&fourth.line, "", -1));
    let mut other = fourth.connect();
    assert_eq!(configuration(&mut other), configuration(&mut client));
    assert_eq!(other.get("/there", false).0.unwrap(), "already");
}

#[test]
fn reconfig_can_remove_the_leader() {
    let ensemble = Ensemble::with(3, RECONFIG_SETTINGS);
    let leader = ensemble.leader();
    let mut client = ensemble.connect((leader + 1) % 3);
    wait_for_configuration(&mut client);
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let leaving = (leader + 1).to_string();
    let line = format!("server.{leaving}=");
    client.send(OpCode::Reconfig, &reconfig("", &leaving, -1));
    let text = match client.reply() {
        Some(reply) => {
            assert_eq!(reply.err, 0);
            let response: GetDataResponse = reply.record().unwrap();
            String::from_utf8(response.data.unwrap().to_vec()).unwrap()
        }
        // If the election of a new leader takes too long, the server disconnects its clients. The
        // membership change still completes.
        None => {
            client = ensemble.connect((leader + 1) % 3);
            loop {
                let text = configuration(&mut client);
                if !text.contains(&line) {
                    break text;
                }
            }
        }
    };
    assert!(!text.contains(&line), "{text}");
    client.create("/after", "removed");
    let mut other = ensemble.connect((leader + 2) % 3);
    assert_eq!(configuration(&mut other), text);
    assert_eq!(other.get("/after", false).0.unwrap(), "removed");
}

#[test]
fn reconfig_can_replace_all_servers_at_once() {
    let mut first = Member::new(1, &[]);
    first.start();
    let mut client = first.connect();
    wait_for_configuration(&mut client);
    client.create("/kept", "original");
    assert_eq!(client.auth("digest", "super:test"), Some(ErrorCode::Ok));
    let mut second = Member::new(2, &[&first]);
    second.start();
    client.send(OpCode::Reconfig, &reconfig(&second.line, "1", -1));
    // The client's server is leaving, so it may either respond or close the connection.
    client.reply();
    let mut client = second.connect();
    while configuration(&mut client).contains("server.1=") {}
    first.server.take().unwrap().stop().unwrap();
    assert_eq!(client.get("/kept", false).0.unwrap(), "original");
    client.create("/after", "removed");
}
