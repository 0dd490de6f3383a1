//! Tests of the four-letter words that monitoring tools use.
//!
//! The output is compared with patterns that describe ZooKeeper's output. In a pattern, `#` matches
//! a number and `~` matches the rest of the line. Any other character matches itself.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_proto::OpCode;
use pinfold_proto::records::{AddWatchRequest, GetDataRequest};
use pinfold_server::config::Words;
use pinfold_server::{Config, Server};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::wire::create;
use pinfold_testkit::{RawClient, Target, ask, raw_client};

/// Strips a leading decimal or hexadecimal number from `text`. Returns `None` if there is no
/// number.
fn strip_number(text: &str) -> Option<&str> {
    let signed = text.strip_prefix('-').unwrap_or(text);
    let signed = signed.strip_prefix("0x").unwrap_or(signed);
    let end = signed.find(|c: char| !c.is_ascii_hexdigit()).unwrap_or(signed.len());
    (end > 0).then(|| &signed[end..])
}

fn matches_pattern(mut line: &str, pattern: &str) -> bool {
    for symbol in pattern.chars() {
        let rest = match symbol {
            '~' => return true,
            '#' => strip_number(line),
            symbol => line.strip_prefix(symbol),
        };
        match rest {
            Some(rest) => line = rest,
            None => return false,
        }
    }
    line.is_empty()
}

#[track_caller]
fn assert_lines_match(text: &str, patterns: &[&str]) {
    assert!(text.ends_with('\n'), "missing final newline: {text}");
    let lines: Vec<&str> = text.lines().collect();
    for (line, pattern) in lines.iter().zip(patterns) {
        assert!(matches_pattern(line, pattern), "{line:?} does not match {pattern:?} in:\n{text}");
    }
    assert_eq!(lines.len(), patterns.len(), "{text}");
}

const VERSION: &str = "Zookeeper version: 3.9.5-~";
const SERVER: [&str; 8] = [
    "Latency min/avg/max: #/#.#/#",
    "Received: #",
    "Sent: #",
    "Connections: #",
    "Outstanding: 0",
    "Zxid: 0x#",
    "Mode: standalone",
    "Node count: #",
];

#[test]
fn srvr_and_stat_use_the_zookeeper_format() {
    let target = Target::start();
    let client = target.connect();
    let text = ask(&target.address, "srvr");
    assert_lines_match(&text, &[&[VERSION], &SERVER[..]].concat());
    let text = ask(&target.address, "stat");
    let clients = text.lines().filter(|line| line.starts_with(" /")).count();
    let mut patterns = vec![VERSION, "Clients:"];
    patterns.extend(vec![" /127.0.0.1:#[#](queued=0,recved=#,sent=#)"; clients]);
    patterns.push("");
    patterns.extend(SERVER);
    assert_lines_match(&text, &patterns);
    let port = client.session.connection.local_address().unwrap().port();
    let expected = format!(" /127.0.0.1:{port}[1](queued=0,recved=1,sent=1)");
    assert!(text.lines().any(|line| line == expected), "{expected} in {text}");
    // The output also lists the connection that sent the four-letter word. The word is the only
    // packet on that connection.
    assert!(text.contains("[0](queued=0,recved=1,sent=0)\n"), "{text}");
}

#[test]
fn version_includes_the_build_date() {
    let target = Target::start();
    for word in ["srvr", "stat", "mntr", "envi"] {
        let text = ask(&target.address, word);
        let version = text.lines().find(|line| line.contains("ersion")).unwrap();
        let (_, date) = version.split_once(", built on ").unwrap_or_else(|| panic!("{version}"));
        assert!(matches_pattern(date, "#-#-# #:# UTC") && date.len() == 20, "{word}: {date:?}");
    }
}

/// Returns the fields that `cons` reports for the client's connection.
fn fields(target: &Target, client: &RawClient) -> BTreeMap<String, String> {
    let text = ask(&target.address, "cons");
    let port = client.session.connection.local_address().unwrap().port();
    let start = format!(" /127.0.0.1:{port}[1](");
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix(start.as_str()))
        .expect("client is not listed");
    let pairs = line.trim_end_matches(')').split(',').map(|pair| pair.split_once('=').unwrap());
    pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

#[test]
fn cons_reports_the_last_response() {
    let target = Target::start();
    let mut client = target.connect();
    let text = ask(&target.address, "cons");
    let pattern = " /127.0.0.1:#[1](queued=0,recved=#,sent=#,sid=0x#,lop=~";
    assert!(text.lines().any(|line| matches_pattern(line, pattern)), "{text}");
    let names = [
        "queued", "recved", "sent", "sid", "lop", "est", "to", "lcxid", "lzxid", "lresp", "llat",
        "minlat", "avglat", "maxlat",
    ];
    let line = text.lines().find(|line| matches_pattern(line, pattern)).unwrap();
    let offsets: Vec<_> = names.iter().map(|name| line.find(&format!("{name}="))).collect();
    assert!(offsets.iter().all(Option::is_some) && offsets.is_sorted(), "{line}");
    let assert_last =
        |client: &RawClient, operation: &str, xid: &str, received: &str, sent: &str| {
            let fields = fields(&target, client);
            let lop = fields["lop"].as_str();
            let lcxid = fields["lcxid"].as_str();
            assert_eq!((lop, lcxid), (operation, xid), "{fields:?}");
            let recved = fields["recved"].as_str();
            let out = fields["sent"].as_str();
            assert_eq!((recved, out), (received, sent), "{fields:?}");
            assert_eq!(fields["sid"], format!("{:#x}", client.id()));
            assert_eq!(fields["to"], client.session.granted.timeout_ms.to_string());
            assert!(fields["minlat"].parse::<u64>().unwrap() <= fields["maxlat"].parse().unwrap());
            i64::from_str_radix(fields["lzxid"].trim_start_matches("0x"), 16).unwrap()
        };
    assert_last(&client, "SESS", "0x0", "1", "1");
    let node = target.path("/node");
    let reply = client.call(OpCode::Create, &create(&node, "", 0));
    assert_eq!(assert_last(&client, "CREA", "0x1", "2", "2"), reply.zxid);
    // A failed write is reported as `NA`.
    client.call(OpCode::Create, &create(&node, "", 0));
    assert_last(&client, "NA", "0x2", "3", "3");
    // If a read fails, the server still reports its name as the last operation.
    client.call(OpCode::GetData, &GetDataRequest { path: target.path("/none"), watch: false });
    assert_last(&client, "GETD", "0x3", "4", "4");
    // An auth packet does not count as an operation.
    client.auth("digest", "user:word");
    assert_last(&client, "GETD", "0x3", "5", "5");
    // A watch event increases the count of sent packets, but not the count of received packets.
    client.get(&node, true);
    target.connect().set(&node, "1");
    client.event();
    assert_last(&client, "GETD", "0x4", "6", "7");
}

#[test]
fn crst_resets_the_connection_statistics() {
    let target = Target::start();
    let mut client = target.connect();
    client.get(&target.root, false);
    assert_eq!(ask(&target.address, "crst"), "Connection stats reset.\n");
    let fields = fields(&target, &client);
    assert_eq!(fields.get("lcxid"), None);
    let expected = [
        ("recved", "0"),
        ("sent", "0"),
        ("lop", "NA"),
        ("lzxid", "0xffffffffffffffff"),
        ("lresp", "0"),
        ("llat", "0"),
        ("minlat", "0"),
        ("avglat", "0"),
        ("maxlat", "0"),
    ];
    for (name, value) in expected {
        assert_eq!(fields[name], value, "{name} of {fields:?}");
    }
}

fn read_metrics(address: &str) -> BTreeMap<String, String> {
    let text = ask(address, "mntr");
    let pair = |line: &str| {
        let (name, value) = line.split_once('\t').unwrap_or_else(|| panic!("{line:?}"));
        assert!(name.starts_with("zk_") && !value.is_empty(), "{line:?}");
        (name.to_owned(), value.to_owned())
    };
    let metrics: BTreeMap<_, _> = text.lines().map(pair).collect();
    assert_eq!(metrics.len(), text.lines().count(), "duplicate metric: {text}");
    metrics
}

/// The metrics that monitoring tools commonly plot. The flag is `true` if the value has a decimal
/// point.
const METRICS: [(&str, bool); 26] = [
    ("avg_latency", true),
    ("min_latency", false),
    ("max_latency", false),
    ("packets_received", false),
    ("packets_sent", false),
    ("num_alive_connections", false),
    ("outstanding_requests", false),
    ("znode_count", false),
    ("watch_count", false),
    ("ephemerals_count", false),
    ("approximate_data_size", false),
    ("open_file_descriptor_count", false),
    ("max_file_descriptor_count", false),
    ("uptime", false),
    ("global_sessions", false),
    ("local_sessions", false),
    ("connection_drop_count", false),
    ("connection_rejected", false),
    ("large_requests_rejected", false),
    ("stale_sessions_expired", false),
    ("auth_failed_count", false),
    ("bytes_received_count", false),
    ("avg_fsynctime", true),
    ("p99_readlatency", false),
    ("p999_updatelatency", false),
    ("cnt_node_changed_watch_count", false),
];

#[test]
fn mntr_reports_the_standard_metrics() {
    let target = Target::start();
    let metrics = read_metrics(&target.address);
    assert!(metrics["zk_version"].starts_with("3.9.5-"));
    assert_eq!(metrics["zk_server_state"], "standalone");
    for (name, is_decimal) in METRICS {
        let value = &metrics[&format!("zk_{name}")];
        let pattern = if is_decimal { "#.#" } else { "#" };
        assert!(matches_pattern(value, pattern), "zk_{name} is {value:?}");
    }
}

#[test]
fn metrics_track_client_activity() {
    let target = Target::start();
    let mut client = target.connect();
    let metric =
        |name: &str| read_metrics(&target.address)[&format!("zk_{name}")].parse::<i64>().unwrap();
    let names = [
        "znode_count",
        "ephemerals_count",
        "watch_count",
        "global_sessions",
        "cnt_updatelatency",
        "cnt_readlatency",
    ];
    let before = names.map(metric);
    client.create_mode(&target.path("/e"), 1);
    client.create(&target.path("/p"), "data");
    client.get(&target.path("/p"), true);
    client.watch_children(&target.path("/p"));
    let other = target.connect();
    let deltas: Vec<i64> = names.map(metric).iter().zip(before).map(|(now, b)| now - b).collect();
    assert_eq!(deltas, [2, 1, 2, 1, 3, 2]);
    if target.server.is_some() {
        // The server closes the connections of earlier four-letter words asynchronously. Wait until
        // only the two clients and the current `mntr` connection remain.
        while metric("num_alive_connections") > 3 {}
        assert!(metric("num_alive_connections") >= 3);
    }
    drop(other);
    // Read both counters from a single response, because each four-letter word that we send
    // increments them.
    let packets = || {
        let text = ask(&target.address, "srvr");
        let value = |name| text.lines().find_map(|line| line.strip_prefix(name)).unwrap();
        ["Received: ", "Sent: "].map(|name| value(name).parse::<i64>().unwrap())
    };
    let [received, sent] = packets();
    client.get(&target.path("/p"), false);
    assert_eq!(packets(), [received + 2, sent + 2]);
    assert_eq!(metric("outstanding_requests"), 0);
}

#[test]
fn mntr_reports_the_role_of_each_member() {
    let ensemble = Ensemble::mixed(2, 1, "4lw.commands.whitelist=*\n");
    let leader = ensemble.leader();
    ensemble.connect(2).create("/n", "observer data");
    ensemble.connect(1 - leader).create("/m", "");
    let metrics = |index| read_metrics(&ensemble.address(index));
    let observer = metrics(2);
    assert_eq!(observer["zk_peer_state"], "observing - broadcast");
    assert_eq!(observer["zk_observer_master_id"], (leader + 1).to_string());
    let follower = metrics(1 - leader);
    assert_eq!(follower["zk_peer_state"], "following - broadcast");
    assert_eq!(follower["zk_pending_syncs"], "0");
    assert_ne!(follower["zk_looking_count"], "0");
    assert!(!follower.contains_key("zk_leader_uptime"));
    let leading = metrics(leader);
    assert_eq!(leading["zk_peer_state"], "leading - broadcast");
    let number = |name: &str| leading[name].parse::<i64>().unwrap();
    assert!((0..=number("zk_uptime")).contains(&number("zk_leader_uptime")));
    let sizes = ["last", "min", "max"].map(|which| number(&format!("zk_{which}_proposal_size")));
    assert!(0 < sizes[1] && sizes[1] <= sizes[0] && sizes[0] <= sizes[2], "{sizes:?}");
    let sizes_line = format!("\nProposal sizes last/min/max: {}/", sizes[0]);
    assert!(ask(&ensemble.address(leader), "srvr").contains(&sizes_line), "{sizes_line}");
}

#[test]
fn most_words_are_unavailable_without_a_leader() {
    let mut ensemble = Ensemble::with(2, "4lw.commands.whitelist=*\n");
    ensemble.stop(1);
    let query = |word| ask(&ensemble.address(0), word);
    while query("isro") != "null" {
        pinfold_testkit::pause();
    }
    assert_eq!(query("ruok"), "imok");
    assert!(query("envi").starts_with("Environment:\n"));
    let not_serving = "This ZooKeeper instance is not currently serving requests\n";
    for word in ["srvr", "stat", "mntr", "conf", "cons", "dump", "dirs", "wchs", "srst"] {
        assert_eq!(query(word), not_serving, "{word}");
    }
}

#[test]
fn quota_metrics_are_grouped_by_namespace() {
    let server = Server::builder().property("enforceQuota", "true").unwrap().start().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.create("/app", "");
    client.create("/zookeeper/quota/app", "");
    // Both subtrees exceed their quota, but only the second one has a hard limit.
    for (node, limits) in [("/app/a", "count=1,bytes=-1"), ("/app/b", "=;countHardLimit=2")] {
        let quota = format!("/zookeeper/quota{node}");
        client.create(node, "123");
        client.create(&quota, "");
        client.create(&format!("{quota}/zookeeper_limits"), limits);
        client.create(&format!("{quota}/zookeeper_stats"), "");
        client.create(&format!("{node}/1"), "");
        client.call(OpCode::Create, &create(&format!("{node}/2"), "", 0));
    }
    let metrics = read_metrics(&server.address());
    let expected = [
        ("count_limit", "3"),
        ("bytes_limit", "-2"),
        ("count_usage", "5"),
        ("bytes_usage", "6"),
        ("exceeded_error", "1"),
    ];
    for (name, value) in expected {
        assert_eq!(metrics[&format!("zk_app_quota_{name}_per_namespace")], value, "{name}");
    }
    assert_eq!(ask(&server.address(), "srst"), "Server stats reset.\n");
    let name = "zk_app_quota_exceeded_error_per_namespace";
    assert_eq!(read_metrics(&server.address()).get(name), None);
}

#[test]
fn srst_resets_the_server_statistics() {
    let target = Target::start();
    let mut client = target.connect();
    client.get(&target.root, false);
    assert_eq!(ask(&target.address, "srst"), "Server stats reset.\n");
    let metrics = read_metrics(&target.address);
    // The counters include the response to `srst` and the `mntr` request that follows it.
    assert_eq!((&*metrics["zk_packets_received"], &*metrics["zk_packets_sent"]), ("1", "1"));
    for name in ["avg_latency", "avg_fsynctime"] {
        assert_eq!(metrics[&format!("zk_{name}")], "0.0", "{name}");
    }
    for name in ["max_latency", "cnt_readlatency", "cnt_updatelatency", "p99_updatelatency"] {
        assert_eq!(metrics[&format!("zk_{name}")], "0", "{name}");
    }
}

#[test]
fn conf_dirs_envi_and_hash_use_the_zookeeper_format() {
    let target = Target::start();
    let text = ask(&target.address, "conf");
    let patterns = [
        "clientPort=#",
        "secureClientPort=-1",
        "dataDir=/~",
        "dataDirSize=#",
        "dataLogDir=/~",
        "dataLogSize=#",
        "tickTime=#",
        "maxClientCnxns=#",
        "minSessionTimeout=#",
        "maxSessionTimeout=#",
        "clientPortListenBacklog=-1",
        "serverId=0",
    ];
    assert_lines_match(&text, &patterns);
    let port = target.address.rsplit(':').next().unwrap();
    assert!(text.starts_with(&format!("clientPort={port}\n")), "{text}");
    let text = ask(&target.address, "dirs");
    assert_lines_match(&text, &["datadir_size: #", "logdir_size: #"]);
    assert!(!text.ends_with("logdir_size: 0\n"), "the log should not be empty");
    let text = ask(&target.address, "envi");
    assert!(text.starts_with("Environment:\nzookeeper.version=3.9.5-"), "{text}");
    for name in ["host.name", "os.name", "os.arch", "os.version", "user.dir", "os.memory.max"] {
        assert!(text.contains(&format!("\n{name}=")), "{name} in {text}");
    }
    for line in ask(&target.address, "hash").lines().filter(|line| !line.is_empty()) {
        assert!(matches_pattern(line, "#: #"), "{line}");
    }
}

#[test]
fn dump_shows_sessions_ephemerals_and_connections() {
    let target = Target::start();
    let mut client = target.connect();
    client.create_mode(&target.path("/e2"), 1);
    client.create_mode(&target.path("/e1"), 1);
    let text = ask(&target.address, "dump");
    let lines: Vec<&str> = text.lines().collect();
    let at = |pattern: &str| lines.iter().position(|line| matches_pattern(line, pattern));
    let order = [
        at("SessionTracker dump:"),
        at("Session Sets (#)/(#):"),
        at("ephemeral nodes dump:"),
        at("Sessions with Ephemerals (#):"),
        at("Connections dump:"),
        at("Connections Sets (#)/(#):"),
    ];
    assert!(order.iter().all(Option::is_some) && order.is_sorted(), "{text}");
    let session = format!("{:#x}", client.id());
    let sessions = &lines[..order[2].unwrap()];
    let session_line = sessions
        .iter()
        .position(|line| *line == format!("\t{session}"))
        .expect("session is not listed");
    let heading = sessions[..session_line].iter().rfind(|line| !line.starts_with('\t')).unwrap();
    assert!(matches_pattern(heading, "# expire at ~") && heading.ends_with(':'), "{heading}");
    let date = heading.trim_end_matches(':').split_once(" expire at ").unwrap().1;
    let words: Vec<&str> = date.split(' ').collect();
    assert!(
        words.len() == 6 && matches_pattern(words[3], "#:#:#") && matches_pattern(words[5], "#"),
        "{date}"
    );
    let root = &target.root;
    let owned: BTreeSet<&str> = text
        .split_once(&format!("\n{session}:\n"))
        .expect("ephemerals are not listed")
        .1
        .lines()
        .take(2)
        .collect();
    let expected = [format!("\t{root}/e1"), format!("\t{root}/e2")];
    assert_eq!(owned, expected.iter().map(String::as_str).collect());
    let port = client.session.connection.local_address().unwrap().port();
    let connection = format!("\tip: /127.0.0.1:{port} sessionId: {session}\n");
    assert!(text.contains(&connection), "{text}");
}

#[test]
fn watches_are_listed_by_session_and_by_path() {
    let target = Target::start();
    let mut first = target.connect();
    let mut second = target.connect();
    let node = target.path("/node");
    first.create(&node, "");
    first.get(&node, true);
    first.exists(&target.path("/none"), true);
    // Child watches are not included in the output.
    first.watch_children(&target.root);
    let request = AddWatchRequest { path: node.clone(), mode: 1 };
    second.call(OpCode::AddWatch, &request);
    let ids = [&first, &second].map(|client| format!("{:#x}", client.id()));
    let sections = |word: &str| {
        let text = ask(&target.address, word);
        assert!(text.ends_with("\n\n"), "{text:?}");
        let mut sections: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        let mut last = String::new();
        for line in text.lines().filter(|line| !line.is_empty()) {
            match line.strip_prefix('\t') {
                Some(item) => {
                    sections
                        .get_mut(&last)
                        .expect("item without a heading")
                        .insert(item.to_owned());
                }
                None => {
                    last = line.to_owned();
                    sections.insert(last.clone(), BTreeSet::new());
                }
            }
        }
        sections
    };
    let by_session = sections("wchc");
    let expected = BTreeSet::from([node.clone(), target.path("/none")]);
    assert_eq!(by_session[&ids[0]], expected);
    assert_eq!(by_session[&ids[1]], BTreeSet::from([node.clone()]));
    let by_path = sections("wchp");
    assert_eq!(by_path[&node], BTreeSet::from(ids.clone()));
    assert_eq!(by_path.get(&target.root), None);
    let text = ask(&target.address, "wchs");
    assert_lines_match(&text, &["# connections watching # paths", "Total watches:#"]);
    if target.server.is_some() {
        assert_eq!(text, "2 connections watching 2 paths\nTotal watches:3\n");
    }
}

#[test]
fn words_may_be_fragmented_or_followed_by_other_bytes() {
    let target = Target::start();
    assert_eq!(ask(&target.address, "ruok\r\n"), "imok");
    assert_eq!(ask(&target.address, "isro and trailing text"), "rw");
    let mut connection = raw_client::connection(&target.address);
    // Send each byte in a separate packet.
    for byte in "ruok".bytes() {
        connection.send(&[byte]).unwrap();
    }
    assert_eq!(connection.rest().unwrap(), "imok");
    for bytes in [[0xff, 0xf4, 0xff, 0xfd], *b"RUOK", *b"none"] {
        assert_eq!(ask(&target.address, bytes), "", "{bytes:?}");
    }
}

#[test]
fn gtmk_returns_the_mask_set_by_stmk() {
    let target = Target::start();
    let set = |mask: i64| ask(&target.address, [b"stmk", &mask.to_be_bytes()[..]].concat());
    assert_eq!(set(0x1ff), "511");
    assert_eq!(ask(&target.address, "gtmk"), "511");
    assert_eq!(set(-2), "-2");
    assert_eq!(set(306), "306");
    if target.server.is_some() {
        // Skip this case on ZooKeeper, which fails unless the whole command arrives at once.
        let mut connection = raw_client::connection(&target.address);
        connection.send(b"stmk\0\0\0").unwrap();
        connection.finish();
        assert_eq!(connection.rest().unwrap(), "");
        assert_eq!(ask(&target.address, "gtmk"), "306");
    }
}

#[test]
fn words_outside_the_whitelist_are_rejected() {
    let config = Config {
        listen: "127.0.0.1:0".into(),
        four_letter_words: Words::Some(BTreeSet::from(["isro".to_owned()])),
        ..Config::default()
    };
    let server = Server::builder().config(config).temporary_data_dir().start().unwrap();
    for word in ["ruok", "stmk", "hash"] {
        let rejection = format!("{word} is not executed because it is not in the whitelist.\n");
        assert_eq!(ask(&server.address(), word), rejection);
    }
    assert_eq!(ask(&server.address(), "isro"), "rw");
    // `srvr` is always allowed, because ZooKeeper's own scripts depend on it.
    assert!(ask(&server.address(), "srvr").contains("Mode: standalone"));
}
