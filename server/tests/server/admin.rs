//! Tests of the admin server, the Prometheus endpoint and the audit log, including access control.

mod console_login;
mod metrics;
mod private_paths;
mod readiness;

use std::io::Write as _;
use std::net::{TcpListener, TcpStream};

use pinfold_proto::acl::Perms;
use pinfold_proto::records::{GetDataRequest, GetDataResponse, SetAclRequest, StatResponse};
use pinfold_proto::{Acl, ErrorCode, Id, OpCode};
use pinfold_server::{Builder, Config, Server};
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::http::{HttpReply, get, request};
use pinfold_testkit::wire::delete;
use pinfold_testkit::{RawClient, raw_client};
use serde_json::{Value, json};

const PROMETHEUS: &str = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
const SUPER: &str = "super:D/InIHSb7yEEbrWz8b9l71RjZJU=";

fn builder(settings: &[(&str, &str)]) -> Builder {
    let defaults = [("admin.enableServer", "true"), ("admin.serverPort", "0")];
    let settings = defaults.iter().chain(settings);
    settings
        .fold(Server::builder(), |builder, (name, value)| builder.property(name, value).unwrap())
}

fn serve(settings: &[(&str, &str)]) -> (Server, String) {
    let server = builder(settings).start().unwrap();
    let address = server.admin_address().unwrap().to_owned();
    (server, address)
}

fn command(address: &str, name: &str) -> Value {
    let reply = get(address, &format!("/commands/{name}")).unwrap();
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert_eq!(reply.header("content-type"), Some("application/json"));
    serde_json::from_slice(&reply.body).unwrap()
}

/// Sends a GET request that appears to come from a remote host through a local proxy.
fn get_remotely(address: &str, path: &str, authorization: Option<&str>) -> HttpReply {
    let mut headers = vec![("X-Forwarded-For", "10.0.0.9")];
    headers.extend(authorization.map(|text| ("Authorization", text)));
    request(address, "GET", path, &headers, b"").unwrap()
}

#[test]
fn every_command_responds_to_its_name_and_aliases() {
    let (_server, address) = serve(&[]);
    let list = get(&address, "/commands").unwrap().text();
    let names: Vec<&str> =
        list.lines().filter_map(|line| line.strip_suffix("</a>")?.rsplit('>').next()).collect();
    assert!(names.len() >= 28 && names.is_sorted(), "{names:?}");
    // Skip the two commands that transfer the whole database. `snapshots.rs` tests them.
    for name in names.into_iter().filter(|name| !["restore", "snapshot"].contains(name)) {
        let response = command(&address, name);
        assert_eq!(response["command"], name);
        let expects_error = ["leader", "set_trace_mask"].contains(&name);
        assert_eq!(response["error"].is_null(), !expects_error, "{response}");
    }
    for (alias, name) in
        [("mntr", "monitor"), ("srvr", "server_stats"), ("config", "configuration")]
    {
        assert_eq!(command(&address, alias)["command"], name);
    }
    let unknown = command(&address, "a%22%3Cb");
    assert_eq!(unknown, json!({"command": "a\"<b", "error": "Unknown command: a\"<b"}));
    let ruok = get(&address, "/commands/ruok").unwrap().text();
    assert_eq!(ruok, "{\n  \"command\" : \"ruok\",\n  \"error\" : null\n}");
}

#[test]
fn commands_report_the_session_ephemerals_and_watches_of_a_client() {
    let (server, address) = serve(&[]);
    let mut client = RawClient::connect(&server.address());
    let path = client.create_mode("/mine", 1);
    let watched = GetDataRequest { path, watch: true };
    client.ask::<GetDataResponse>(OpCode::GetData, &watched);
    let session = client.session.id().to_string();

    let connection = &command(&address, "connections")["connections"][0];
    assert_eq!(
        (&connection["session_id"], &connection["last_operation"]),
        (&json!(client.session.id()), &json!("GETD"))
    );
    let dump = command(&address, "dump");
    assert_eq!(dump["session_id_to_ephemeral_paths"], json!({&session: ["/mine"]}));
    let expirations = dump["expiry_time_to_session_ids"].as_object().unwrap();
    assert_eq!(expirations.values().collect::<Vec<_>>(), [&json!([client.session.id()])]);
    let watches = command(&address, "watches");
    assert_eq!(watches["session_id_to_watched_paths"], json!({&session: ["/mine"]}));
    let watches = command(&address, "watches_by_path");
    assert_eq!(watches["path_to_session_ids"], json!({"/mine": [client.session.id()]}));
    assert_eq!(command(&address, "watch_summary")["num_total_watches"], 1);
}

#[test]
fn unauthorized_remote_clients_can_only_read_metrics() {
    let (server, address) =
        serve(&[("DigestAuthenticationProvider.superDigest", SUPER), ("enforceQuota", "true")]);
    let _client = RawClient::connect(&server.address());
    for open in ["ruok", "monitor", "server_stats", "leader", "is_read_only"] {
        let reply = get_remotely(&address, &format!("/commands/{open}"), None);
        assert_eq!(reply.status, 200, "{open}");
    }
    for restricted in
        ["connections", "dump", "watches", "stat_reset", "initial_configuration", "stats"]
    {
        let path = format!("/commands/{restricted}");
        let status = |authorization| get_remotely(&address, &path, authorization).status;
        assert_eq!(status(None), 401, "{restricted}");
        assert_eq!(status(Some("digest")), 401);
        assert_eq!(status(Some("nonsense x")), 401);
        // The root ACL only has a `world` entry, which does not grant admin access to remote
        // callers. Only the super user is accepted.
        assert_eq!(status(Some("digest any:body")), 403, "{restricted}");
        assert_eq!(status(Some("ip")), 403, "{restricted}");
        assert_eq!(status(Some("digest super:test")), 200, "{restricted}");
    }
    // In a DNS rebinding attack, the browser sends the attacker's domain in the `Host` header.
    let headers = [("Host", "evil.example")];
    let reply = request(&address, "GET", "/commands/dump", &headers, b"").unwrap();
    assert_eq!(reply.status, 401);
}

#[test]
fn passwords_are_masked_in_the_reported_configuration() {
    let dir = tempfile::tempdir().unwrap();
    let text = format!(
        "dataDir={}\nadmin.serverPort=0\nadmin.enableServer=true\nclientPort=2181\n\
         ssl.keyStore.password=hidden1\nDigestAuthenticationProvider.superDigest=a:hidden2\n\
         my.own=seen\n",
        dir.path().display()
    );
    let mut config = Config::parse(&text, "zoo.cfg").unwrap();
    config.listen_on("127.0.0.1:0");
    let server = Server::builder().config(config).start().unwrap();
    let address = server.admin_address().unwrap();
    for name in ["initial_configuration", "system_properties"] {
        let response = command(address, name).to_string();
        assert!(response.contains("seen") && !response.contains("hidden"), "{response}");
    }
}

#[test]
fn readiness_probe_fails_until_a_leader_is_elected() {
    let ensemble = Ensemble::prepared(2, 0, "admin.enableServer=true\nadmin.serverPort=0\n");
    // Choose the admin port in advance, because we cannot ask the server for it. Only one of the
    // two servers is running, so there is no leader and `start` blocks.
    let port = pinfold_testkit::free_port();
    let mut config = ensemble.config(0);
    config.property("test", "admin.serverPort", &port.to_string()).unwrap();
    let first = std::thread::spawn(|| Server::builder().config(config).start().unwrap());
    let address = format!("127.0.0.1:{port}");
    let reply = loop {
        match get(&address, "/readyz") {
            Ok(reply) => break reply,
            Err(_) => pinfold_testkit::pause(),
        }
    };
    assert_eq!(reply.status, 503, "{}", reply.text());
    assert_eq!(get(&address, "/livez").unwrap().status, 200);
    let error = &command(&address, "monitor")["error"];
    assert_eq!(error, "This ZooKeeper instance is not currently serving requests");
    let second = ensemble.begin(1);
    let _servers = (first.join().unwrap(), second.join().unwrap());
    while get(&address, "/readyz").unwrap().status != 200 {
        pinfold_testkit::pause();
    }
    assert_eq!(command(&address, "leader")["leader_ip"], "127.0.0.1");
    assert_eq!(command(&address, "zabstate")["zabstate"], "broadcast");
    let view = command(&address, "voting_view");
    assert_eq!(view["current_config"].as_object().unwrap().len(), 2);
}

#[test]
fn server_starts_even_if_the_admin_port_is_in_use() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = taken.local_addr().unwrap().port().to_string();
    let server = builder(&[("admin.serverPort", &port)]).start().unwrap();
    assert_eq!(server.admin_address(), None);
    RawClient::connect(&server.address()).create("/served", "");
    assert_eq!(Server::start().unwrap().admin_address(), None, "should be off by default");
}

#[test]
fn bad_requests_are_rejected_and_idle_connections_are_closed() {
    let (_server, address) = serve(&[("admin.idleTimeout", "200"), ("admin.commandURL", "/zk/")]);
    let status =
        |method: &str, path: &str| request(&address, method, path, &[], b"x").unwrap().status;
    assert_eq!(status("GET", "/zk/ruok"), 200);
    assert_eq!(status("GET", "/commands/ruok"), 404);
    assert_eq!(status("GET", "/zkruok"), 404);
    assert_eq!(status("POST", "/zk/stat_reset"), 405);
    assert_eq!(status("GET", &format!("/zk/{}", "x".repeat(40_000))), 431);
    let mut idle = TcpStream::connect(&address).unwrap();
    idle.set_read_timeout(Some(raw_client::PATIENCE)).unwrap();
    idle.write_all(b"GET /zk/ruok HTTP/1.1\r\n").unwrap();
    // This only returns once the server closes the idle connection.
    std::io::copy(&mut idle, &mut std::io::sink()).unwrap();
}

#[test]
fn prometheus_endpoint_exports_the_metrics_used_by_standard_alerts() {
    let settings = [
        ("metricsProvider.className", PROMETHEUS),
        ("metricsProvider.httpPort", "0"),
        ("metricsProvider.httpHost", "127.0.0.1"),
    ];
    let server = builder(&settings).start().unwrap();
    let address = server.metrics_address().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.create("/secret", "");
    client.create("/zookeeper/quota/secret", "");
    client.create("/zookeeper/quota/secret/zookeeper_limits", "count=9,bytes=-1");
    let reply = get(address, "/metrics").unwrap();
    assert_eq!(reply.header("content-type"), Some("text/plain; version=0.0.4; charset=utf-8"));
    let text = reply.text();
    // The example alerts in ZooKeeper's monitoring guide depend on these metrics.
    for line in [
        "# TYPE znode_count gauge\nznode_count 7\n",
        "num_alive_connections 1\n",
        "approximate_data_size ",
        "watch_count 0\n",
        "open_file_descriptor_count ",
        "fsynctime_sum ",
        "snapshottime_sum ",
        "avg_latency ",
        "jvm_memory_bytes_used{area=\"heap\"} ",
        "jvm_memory_bytes_max{area=\"heap\"} ",
        "updatelatency{quantile=\"0.99\"} ",
        "pinfold_write_latency_seconds_bucket{le=\"+Inf\"} ",
        "quota_count_limit_per_namespace{key=\"secret\"} 9\n",
    ] {
        assert!(text.contains(line), "{line} in\n{text}");
    }
    assert!(!get_remotely(address, "/metrics", None).text().contains("secret"));
    assert_eq!(get(address, "/commands").unwrap().status, 404);
}

#[test]
fn audit_log_records_writes_and_escapes_user_names() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let settings = [("audit.enable", "true"), ("pinfold.auditFile", file.to_str().unwrap())];
    let server = builder(&settings).start().unwrap();
    let mut client = RawClient::connect(&server.address());
    client.auth("digest", "bob\nuser=root:password");
    let path = client.create_mode("/a-", 3);
    assert_eq!(client.code(OpCode::Delete, &delete("/none", -1)), ErrorCode::NoNode);
    client.set(&path, "x");
    let session = format!("session={:#x}", client.session.id());
    client.call(OpCode::CloseSession, &());
    server.stop().unwrap();
    let text = std::fs::read_to_string(&file).unwrap();
    let lines: Vec<&str> = text.lines().map(|line| line.split_once(": ").unwrap().1).collect();
    let user = lines[0].strip_suffix("\toperation=serverStart\tresult=success").unwrap();
    let client = format!("{session}\tuser=127.0.0.1,bob\\nuser=root\tip=127.0.0.1");
    let created = "znode_type=ephemeral_sequential\tresult=success";
    let expiry = "operation=ephemeralZNodeDeletionOnSessionCloseOrExpire";
    let expected = [
        format!("{user}\toperation=serverStart\tresult=success"),
        format!("{client}\toperation=create\tznode={path}\t{created}"),
        format!("{client}\toperation=delete\tznode=/none\tresult=failure"),
        format!("{client}\toperation=setData\tznode={path}\tresult=success"),
        format!("{session}\t{user}\t{expiry}\tznode={path}\tresult=success"),
        format!("{user}\toperation=serverStop\tresult=invoked"),
    ];
    assert_eq!(lines, expected);
}

#[test]
fn console_api_enforces_authentication_and_acls() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("audit.log");
    let settings = [("audit.enable", "true"), ("pinfold.auditFile", file.to_str().unwrap())];
    let (server, address) = serve(&settings);
    let mut client = RawClient::connect(&server.address());
    client.auth("digest", "bob:secret");
    client.create("/open", "seen");
    let hidden = SetAclRequest { path: "/hidden".into(), acl: Acl::creator_all(), version: -1 };
    client.create("/hidden", "unseen");
    client.ask::<StatResponse>(OpCode::SetAcl, &hidden);
    client.create("/local", "");
    let acl = vec![Acl { perms: Perms::ALL, id: Id::new("ip", "127.0.0.1") }];
    let local = SetAclRequest { path: "/local".into(), acl, version: -1 };
    client.ask::<StatResponse>(OpCode::SetAcl, &local);

    let api = |endpoint: &str| format!("/console/api/{endpoint}");
    assert_eq!(get_remotely(&address, "/console", None).status, 200, "the page contains no data");
    let bob = [("Authorization", "digest bob:secret")];
    let read = |headers: &[(&str, &str)], endpoint: &str| {
        request(&address, "GET", &api(endpoint), headers, b"").unwrap()
    };
    let change = |headers: &[(&str, &str)], body: &str| {
        request(&address, "POST", &api("write"), headers, body.as_bytes()).unwrap().status
    };
    let endpoints = ["znode?path=/open", "children?path=/", "sessions", "ensemble", "history"];
    for endpoint in endpoints {
        assert_eq!(read(&[], endpoint).status, 401, "{endpoint} needs a login on this machine too");
        assert_eq!(read(&bob, endpoint).status, 403, "the ACL of / does not name bob");
    }
    let delete = r#"[{"op":"delete","path":"/open","version":0}]"#;
    assert_eq!(change(&[], delete), 401, "a cross-site request must not be able to write");
    assert_eq!(change(&bob, delete), 403, "the ACL of / does not name bob");

    let mut both = RawClient::connect(&server.address());
    both.auth("digest", "eve:other");
    both.auth("digest", "bob:secret");
    let acl = [Acl::open_unsafe(), Acl::creator_all()].concat();
    let root = SetAclRequest { path: "/".into(), acl, version: -1 };
    both.ask::<StatResponse>(OpCode::SetAcl, &root);
    for endpoint in endpoints {
        assert_eq!(read(&bob, endpoint).status, 200, "{endpoint}");
    }
    let eve = [("Authorization", "digest eve:other")];
    assert!(read(&bob, "znode?path=/hidden").text().contains("dW5zZWVu"));
    assert_eq!(read(&eve, "znode?path=/hidden").status, 403);
    assert!(!read(&eve, "children?path=/&data=1").text().contains("dW5zZWVu"));
    assert_eq!(read(&bob, "znode?path=/local").status, 403, "the caller could be a proxy");
    assert_eq!(change(&bob, r#"[{"op":"set","path":"/local","data":"","version":0}]"#), 403);
    assert_eq!(change(&bob, r#"[{"op":"delete","path":"/open","version":7}]"#), 409);
    assert_eq!(change(&bob, r#"[{"op":"delete","path":"open","version":7}]"#), 400);
    assert_eq!(change(&bob, delete), 200);
    assert_eq!(client.exists("/open", false), ErrorCode::NoNode);
    assert_eq!(request(&address, "GET", &api("write"), &bob, b"").unwrap().status, 405);
    let audited = std::fs::read_to_string(&file).unwrap();
    let written = "user=bob\tip=127.0.0.1\toperation=delete\tznode=/open\tresult=success";
    assert!(audited.contains(written), "{audited}");
}
