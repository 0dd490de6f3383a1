//! Tests of what teams can see and do in the console.
//!
//! The tests call every route that the server lists, and fail if [`READS`], [`WRITES`] and
//! [`SERVER_READS`] have no sample request for one.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Write};
use std::time::Duration;

use pinfold_client::{Acl, AddWatchMode, Client, CreateMode, Id, Options, Perms, Stat};
use pinfold_recipes::{Failure, ScheduleDefinition, Schedules, TaskOptions, TaskQueue};
use pinfold_server::Server;
use pinfold_state::acl::digest_id;
use pinfold_testkit::certificates::{Authority, Issued, write};
use pinfold_testkit::http::{HttpReply, request};
use serde_json::{Value, json};

use crate::console::serve;

const TEAM_LOGIN: (&str, &str) = ("pinfold.consoleTeamLogin", "true");
const SUPER: &str = "super:admin";
const SHOP: &str = "shop:one";
const SEARCH: &str = "search:two";
/// May only read `/shop`.
const VIEWER: &str = "viewer:three";
/// May read `/shop`, and change `/audit`.
const AUDITOR: &str = "auditor:four";

const MARKUP: &str = "<img src=x onerror=alert(1)>";
/// The IDs of the failed job and of a waiting job of each queue.
const FAILED: &str = "t-0000000000";
const WAITING: &str = "t-0000000002";

/// Requests that read the znode or queue at `QUEUE`.
const READS: &[&str] = &[
    "children?path=QUEUE/tasks&data=1",
    "children?path=/&data=1",
    "dependents?path=QUEUE&first=t-0000000000&last=t-0000000003",
    "holders",
    "identity?path=QUEUE",
    "job-ids?path=QUEUE&state=failed&task=send",
    "jobs?path=QUEUE&search=onerror",
    "overview?path=QUEUE",
    "queue?path=QUEUE",
    "queues",
    "recipe?path=QUEUE",
    "retry-preview?path=QUEUE&ids=t-0000000000",
    "schedules?path=QUEUE",
    "task?path=QUEUE&id=t-0000000000",
    "workers?path=QUEUE",
    "workflow?path=QUEUE&id=t-0000000000",
    "workflows?path=QUEUE&id=t-0000000000",
    "znode?path=QUEUE/tasks",
];

/// The routes that describe the server or all of its clients.
const SERVER_READS: &[&str] = &["ensemble", "history", "sessions"];

/// The routes that write, each with the requests that it must accept from `shop` in this order.
const WRITES: &[(&str, &[&str])] = &[("write", ZNODE_WRITES), ("queue-action", ACTIONS)];

const ZNODE_WRITES: &[&str] = &[
    r#"[{"op":"create","path":"/shop/jobs/note","data":""}]"#,
    r#"[{"op":"set","path":"/shop/jobs/note","data":"","version":-1}]"#,
    r#"[{"op":"delete","path":"/shop/jobs/note","version":-1}]"#,
];

const ACTIONS: &[&str] = &[
    r#"{"path":"/shop/jobs","action":"pause"}"#,
    r#"{"path":"/shop/jobs","action":"resume"}"#,
    r#"{"path":"/shop/jobs","action":"pause_task","name":"send"}"#,
    r#"{"path":"/shop/jobs","action":"resume_task","name":"send"}"#,
    r#"{"path":"/shop/jobs","action":"limit_task","name":"send","max_running":1}"#,
    r#"{"path":"/shop/jobs","action":"pause_worker","name":"w"}"#,
    r#"{"path":"/shop/jobs","action":"resume_worker","name":"w"}"#,
    r#"{"path":"/shop/jobs","action":"run_schedule","name":"daily"}"#,
    r#"{"path":"/shop/jobs","action":"pause_schedule","name":"daily"}"#,
    r#"{"path":"/shop/jobs","action":"resume_schedule","name":"daily"}"#,
    r#"{"path":"/shop/jobs","action":"retry_workflow","job":"t-0000000000"}"#,
    r#"{"path":"/shop/jobs","action":"cancel_workflow","job":"t-0000000000"}"#,
    r#"{"path":"/shop/jobs","action":"retry","tasks":["t-0000000000"]}"#,
    r#"{"path":"/shop/jobs","action":"forget","tasks":["t-0000000001"]}"#,
    r#"{"path":"/shop/jobs","action":"cancel","tasks":["t-0000000002"],
        "selection":{"filter":{"task":"send"}}}"#,
    r#"{"path":"/shop/jobs","action":"run_now","tasks":["t-0000000003"]}"#,
    r#"{"path":"/shop/jobs","action":"purge","tasks":["t-0000000003"]}"#,
];

/// Returns the route and the body of each request in [`WRITES`].
fn writes() -> impl Iterator<Item = (&'static str, &'static str)> {
    WRITES.iter().flat_map(|(route, bodies)| bodies.iter().map(|body| (*route, *body)))
}

fn grant(credentials: &str, perms: i32) -> Acl {
    Acl { perms, id: Id::new("digest", digest_id(credentials)) }
}

fn shop_acl() -> Vec<Acl> {
    vec![grant(SHOP, Perms::ALL), grant(VIEWER, Perms::READ), grant(AUDITOR, Perms::READ)]
}

async fn connect(server: &Server, credentials: &'static str, acl: Vec<Acl>) -> Client {
    let mut options = Options::new(server.address());
    options.auth = vec![("digest".to_owned(), credentials.into())];
    options.default_acl = acl;
    Client::connect(options).await.unwrap()
}

async fn create(client: &Client, path: &str, acl: &[Acl]) {
    client.create(path, "", CreateMode::Persistent, acl).await.unwrap();
}

/// Creates a queue with a failed job, a result, a waiting job, a delayed job and a schedule.
async fn fill_queue(client: &Client, root: &str, text: &'static str) {
    let queue = TaskQueue::new(client.clone(), root);
    let options = TaskOptions::new().name("send");
    let payload = json!({ "args": [text] }).to_string();
    let submit = async || queue.submit_with(payload.clone().into(), options.clone()).await.unwrap();
    let claim = async || queue.claim_able("w", &["send()".to_owned()]).await.unwrap();
    assert_eq!(submit().await.as_str(), FAILED);
    claim().await.fail(Failure::fatal(text)).await.unwrap();
    submit().await;
    claim().await.complete(text.into()).await.unwrap();
    assert_eq!(submit().await.as_str(), WAITING);
    let delayed = options.clone().delay(Duration::from_secs(3_600));
    queue.submit_with(payload.clone().into(), delayed).await.unwrap();
    let daily = ScheduleDefinition::every("daily", Duration::from_hours(24)).payload(text);
    Schedules::new(client.clone(), root).add(&daily).await.unwrap();
    // Dropping the queue deletes its ephemeral znodes in the background.
    drop(queue);
    for parent in ["workers", "submitters"].map(|name| format!("{root}/{name}")) {
        while let (names, _, mut watch) = client.get_children_watch(&parent).await.unwrap()
            && !names.is_empty()
        {
            watch.next().await;
        }
    }
}

/// Starts a server on which each team has a znode and `shop` has a queue. Returns it with a client
/// of the super user.
async fn serve_teams(settings: &[(&str, &str)]) -> (Server, Client) {
    let server = serve(settings);
    let operator = connect(&server, SUPER, shop_acl()).await;
    create(&operator, "/shop", &shop_acl()).await;
    create(&operator, "/search", &[grant(SEARCH, Perms::ALL)]).await;
    create(&operator, "/audit", &[grant(AUDITOR, Perms::ALL)]).await;
    fill_queue(&operator, "/shop/jobs", MARKUP).await;
    (server, operator)
}

/// Sends a request as a proxy would, so that the server does not trust it as local.
fn send(address: &str, user: &str, method: &str, path: &str, body: &str) -> HttpReply {
    let authorization = format!("digest {user}");
    let headers = [("X-Forwarded-For", "192.0.2.1"), ("Authorization", &authorization)];
    let headers = &headers[..if user.is_empty() { 1 } else { 2 }];
    request(address, method, path, headers, body.as_bytes()).unwrap()
}

fn get(server: &Server, user: &str, route: &str) -> HttpReply {
    send(server.admin_address().unwrap(), user, "GET", &format!("/console/api/{route}"), "")
}

fn post(server: &Server, user: &str, route: &str, body: &str) -> HttpReply {
    send(server.admin_address().unwrap(), user, "POST", &format!("/console/api/{route}"), body)
}

fn read(server: &Server, user: &str, route: &str) -> Value {
    let reply = get(server, user, route);
    assert_eq!(reply.status, 200, "{route} as {user}: {}", reply.text());
    serde_json::from_slice(&reply.body).unwrap()
}

fn reads_of(queue: &str) -> impl Iterator<Item = String> {
    READS.iter().map(move |route| route.replace("QUEUE", queue))
}

/// Returns the names of the routes that the server lists for `method`.
fn served_routes(server: &Server, method: &str) -> BTreeSet<String> {
    let listed = read(server, "", "");
    let routes =
        listed["routes"].as_array().unwrap().iter().filter(|route| route["method"] == method);
    routes.map(|route| route["path"].as_str().unwrap().replace("/console/api/", "")).collect()
}

/// Returns the stat of every znode, which any change of the tree alters.
async fn stats(operator: &Client) -> BTreeMap<String, Stat> {
    let mut stats = BTreeMap::new();
    let mut paths = vec!["/".to_owned()];
    while let Some(path) = paths.pop() {
        let (children, stat) = operator.get_children(&path).await.unwrap();
        paths.extend(children.iter().map(|name| format!("{}/{name}", path.trim_end_matches('/'))));
        stats.insert(path, stat);
    }
    stats
}

/// Removes what changes with time alone: times, and the position of activity within a chart.
fn timeless(value: &Value) -> Value {
    match value {
        Value::Array(items) => items.iter().map(timeless).collect(),
        Value::Object(fields) => {
            let kept = fields.iter().filter(|(name, _)| !name.ends_with("_ms"));
            let field = |(name, value): (&String, &Value)| match value.as_array() {
                Some(bars) if name == "bars" => {
                    let sum = |of| bars.iter().filter_map(|bar| bar[of].as_u64()).sum::<u64>();
                    let waiting = &bars.last().unwrap()["waiting"];
                    (name.clone(), json!([sum("done"), sum("dead"), waiting]))
                }
                _ => (name.clone(), timeless(value)),
            };
            Value::Object(kept.map(field).collect())
        }
        _ => value.clone(),
    }
}

#[test]
fn every_route_has_a_sample_request() {
    let server = serve(&[]);
    let name = |route: &&str| route.split('?').next().unwrap().to_owned();
    assert_eq!(served_routes(&server, "GET"), READS.iter().chain(SERVER_READS).map(name).collect());
    assert_eq!(served_routes(&server, "POST"), WRITES.iter().map(|write| name(&write.0)).collect());
    let all = read(&server, "", "")["routes"].as_array().unwrap().len();
    assert_eq!(all, served_routes(&server, "GET").len() + served_routes(&server, "POST").len());
}

#[test]
fn every_queue_action_has_a_sample_request() {
    // The error for an unknown action quotes that action, and then each known one.
    let error = post(&serve(&[]), SUPER, "queue-action", r#"{"path":"/q","action":"?"}"#).text();
    let served: BTreeSet<&str> = error.split('`').skip(3).step_by(2).collect();
    let samples = ACTIONS.iter().map(|body| serde_json::from_str(body).unwrap());
    let samples: Vec<Value> = samples.collect();
    assert_eq!(served, samples.iter().map(|sample| sample["action"].as_str().unwrap()).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn only_known_identities_log_in_and_only_if_the_operator_allows_it() {
    let (closed, _operator) = serve_teams(&[]).await;
    let (open, operator) = serve_teams(&[TEAM_LOGIN]).await;
    let assert_refused = |server: &Server, user: &str, status: u16| {
        for route in
            reads_of("/shop/jobs").chain(SERVER_READS.iter().map(|route| route.to_string()))
        {
            assert_eq!(get(server, user, &route).status, status, "{route} as {user:?}");
        }
        for (route, body) in writes() {
            assert_eq!(post(server, user, route, body).status, status, "{body} as {user:?}");
        }
    };
    assert_refused(&closed, SHOP, 403);
    for user in ["", "shop:wrong", "super:wrong", "stranger:any"] {
        assert_refused(&open, user, 401);
    }
    let identity = json!({ "user": "shop", "may_write": true, "is_team": true });
    assert_eq!(read(&open, SHOP, "identity"), identity);

    read(&open, SEARCH, "identity");
    operator.set_acl("/search", &[grant("search:new", Perms::ALL)], -1).await.unwrap();
    assert_refused(&open, SEARCH, 401);
}

#[tokio::test(flavor = "multi_thread")]
async fn every_write_succeeds_for_the_team_and_is_refused_for_readers_and_other_teams() {
    let (server, operator) = serve_teams(&[TEAM_LOGIN]).await;
    for (route, body) in writes() {
        let before = stats(&operator).await;
        for user in [VIEWER, AUDITOR, SEARCH] {
            let reply = post(&server, user, route, body);
            assert_eq!(reply.status, 403, "{body} as {user}: {}", reply.text());
        }
        assert_eq!(stats(&operator).await, before, "{body} was refused, but had an effect");

        let reply = post(&server, SHOP, route, body);
        assert_eq!(reply.status, 200, "{body}: {}", reply.text());
        let after = stats(&operator).await;
        assert_ne!(after, before, "{body} had no effect");
        for path in after.keys().filter(|path| !before.contains_key(*path)) {
            assert_eq!(operator.get_acl(path).await.unwrap().0, shop_acl(), "{path}");
        }
    }
    let cancelled = read(&server, SHOP, &format!("task?path=/shop/jobs&id={WAITING}"));
    assert!(cancelled.to_string().contains("cancelled in the console by shop"), "{cancelled}");
}

#[tokio::test(flavor = "multi_thread")]
async fn read_only_identity_is_refused_on_every_route_that_writes() {
    let (server, _operator) = serve_teams(&[TEAM_LOGIN]).await;
    for route in served_routes(&server, "POST") {
        assert_eq!(post(&server, VIEWER, &route, "").status, 403, "{route}, whatever the body");
    }
    let open_znode = r#"[{"op":"create","path":"/new","data":""}]"#;
    assert_eq!(post(&server, VIEWER, "write", open_znode).status, 403);

    let may_write =
        |user, path| read(&server, user, &format!("identity{path}"))["may_write"] == true;
    assert!(!may_write(VIEWER, "") && !may_write(VIEWER, "?path=/shop/jobs"));
    assert!(may_write(AUDITOR, "?path=/audit") && !may_write(AUDITOR, "?path=/shop/jobs"));
    assert!(may_write(SHOP, "?path=/shop/jobs"));
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_that_a_team_sees_depends_on_another_team() {
    let (server, _operator) = serve_teams(&[TEAM_LOGIN]).await;
    let view = || -> Vec<(String, u16, Value)> {
        let routes = ["/shop/jobs", "/search/jobs"].into_iter().flat_map(reads_of);
        let probe = format!("znode?path=/search/jobs/tasks/{WAITING}");
        let mut replies: Vec<_> =
            routes.chain([probe]).map(|route| (get(&server, VIEWER, &route), route)).collect();
        // A team that may write must not learn from the errors of its writes either.
        for (route, body) in writes() {
            let body = body.replace("/shop", "/search");
            replies.push((post(&server, AUDITOR, route, &body), body));
        }
        let describe = |(reply, request): (HttpReply, String)| {
            let expected = if request.contains("/search") { 403 } else { 200 };
            assert_eq!(reply.status, expected, "{request}: {}", reply.text());
            (request, reply.status, timeless(&serde_json::from_slice(&reply.body).unwrap()))
        };
        replies.into_iter().map(describe).collect()
    };
    let before = view();

    let search = connect(&server, SEARCH, Acl::creator_all()).await;
    // These jobs have the task and the text of the shop's jobs, so they match every filter.
    fill_queue(&search, "/search/jobs", MARKUP).await;
    let _watch = search.add_watch("/shop/jobs/tasks", AddWatchMode::Persistent).await;
    for route in reads_of("/search/jobs") {
        read(&server, SEARCH, &route);
    }
    for (after, before) in view().into_iter().zip(before) {
        assert_eq!(after, before);
    }
    assert_eq!(read(&server, VIEWER, "znode?path=/shop/jobs/tasks")["watchers"], Value::Null);
    assert_eq!(read(&server, SUPER, "queues")["queues"].as_array().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_of_another_team_are_hidden_in_a_shared_queue() {
    let (server, operator) = serve_teams(&[TEAM_LOGIN]).await;
    let search = connect(&server, SEARCH, Acl::creator_all()).await;
    fill_queue(&search, "/search/jobs", "classified").await;
    let is_record = |path: &str| path.contains("/t-") || path.ends_with("/daily");
    for path in stats(&operator).await.keys().filter(|path| path.starts_with("/search")) {
        if !is_record(path) {
            operator.set_acl(path, &Acl::open_unsafe(), -1).await.unwrap();
        }
    }
    for route in reads_of("/search/jobs") {
        let text = get(&server, VIEWER, &route).text();
        // `Y2xhc3NpZmll` and `ImNsYXNzaWZp` are parts of the word in Base64.
        let secrets = ["classified", "Y2xhc3NpZmll", "ImNsYXNzaWZp"];
        assert!(!secrets.iter().any(|secret| text.contains(secret)), "{route}: {text}");
    }
    // A count by task or a search must not confirm what a hidden job contains.
    for route in ["overview?", "jobs?search=classified&", "job-ids?search=classified&"] {
        let route = format!("{route}path=/search/jobs");
        let [own, other] = [SEARCH, VIEWER].map(|user| read(&server, user, &route).to_string());
        let shows_job = |text: &str| text.contains("send") || text.contains(FAILED);
        assert!(shows_job(&own) && !shows_job(&other), "{route}: {own} {other}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ensemble_sessions_watches_and_metrics_stay_with_administrators() {
    let prometheus = "org.apache.zookeeper.metrics.prometheus.PrometheusMetricsProvider";
    let (server, operator) = serve_teams(&[
        TEAM_LOGIN,
        ("metricsProvider.className", prometheus),
        ("metricsProvider.httpHost", "127.0.0.1"),
        ("metricsProvider.httpPort", "0"),
    ])
    .await;
    let _watch = operator.exists_watch("/shop/jobs").await.unwrap();
    let admin = server.admin_address().unwrap();
    for route in SERVER_READS.iter().chain(&["children?path=/zookeeper/quota"]) {
        assert_eq!(get(&server, SEARCH, route).status, 403, "{route}");
        read(&server, SUPER, route);
    }
    let quota = r#"[{"op":"create","path":"/zookeeper/quota/shop","data":""}]"#;
    assert_eq!(post(&server, SEARCH, "write", quota).status, 403, "although its ACL is open");
    assert_eq!(post(&server, SUPER, "write", quota).status, 200);

    let index = send(admin, "", "GET", "/commands", "").text();
    let commands: Vec<&str> = index.lines().filter_map(|line| line.split('"').nth(1)).collect();
    assert!(commands.contains(&"/commands/watches") && commands.contains(&"/commands/restore"));
    for (path, method) in commands.iter().flat_map(|path| [(path, "GET"), (path, "POST")]) {
        let [team, anonymous] = [SEARCH, ""].map(|user| send(admin, user, method, path, ""));
        let expected = if anonymous.status == 401 { 403 } else { anonymous.status };
        assert_eq!(team.status, expected, "{method} {path}");
        assert!(!team.text().contains("shop"), "{path}: {}", team.text());
    }
    let metrics =
        |user| send(server.metrics_address().unwrap(), user, "GET", "/metrics", "").text();
    assert!(metrics(SUPER).contains("/shop/jobs") && !metrics(SEARCH).contains("shop"));
}

#[tokio::test(flavor = "multi_thread")]
async fn very_deep_path_is_refused_without_a_lookup_of_each_ancestor() {
    let (server, _operator) = serve_teams(&[TEAM_LOGIN]).await;
    let path = format!("/shop{}", "/a".repeat(400_000));
    let body = json!([{ "op": "create", "path": path, "data": "" }]).to_string();
    // Those lookups would hash 160 GB, and the request would time out.
    assert_eq!(post(&server, SEARCH, "write", &body).status, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn team_finds_its_queue_below_a_closed_znode() {
    let (server, operator) = serve_teams(&[TEAM_LOGIN]).await;
    operator.set_acl("/", &[grant(SUPER, Perms::ALL)], -1).await.unwrap();
    assert_eq!(read(&server, VIEWER, "queues")["queues"][0]["summary"]["path"], "/shop/jobs");
    assert_eq!(read(&server, SEARCH, "queues")["queues"], json!([]));
}

/// `dev/console` checks that the page shows these values as text.
#[tokio::test(flavor = "multi_thread")]
async fn arguments_and_errors_are_never_served_as_markup() {
    let (server, _operator) = serve_teams(&[TEAM_LOGIN]).await;
    let markup_in_path = "/search/%3Cimg%20src=x%3E";
    for route in ["/shop/jobs", markup_in_path].into_iter().flat_map(reads_of) {
        let reply = get(&server, VIEWER, &route);
        assert_eq!(reply.header("content-type"), Some("application/json"), "{route}");
        assert_eq!(reply.header("x-content-type-options"), Some("nosniff"), "{route}");
    }
    let failed = read(&server, VIEWER, &format!("task?path=/shop/jobs&id={FAILED}")).to_string();
    assert!(failed.matches(MARKUP).count() >= 2, "the argument and the error: {failed}");
}

#[tokio::test(flavor = "multi_thread")]
async fn sasl_user_logs_in_with_its_password() {
    let dir = tempfile::tempdir().unwrap();
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    let jaas = format!("Server {{ {module} required user_ann=\"secret\"; }};");
    let jaas = write(dir.path(), "jaas.conf", &jaas);
    let (server, operator) = serve_teams(&[
        TEAM_LOGIN,
        ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
        ("java.security.auth.login.config", jaas.to_str().unwrap()),
    ])
    .await;
    assert_eq!(read(&server, "ann:secret", "queues")["queues"], json!([]));
    let acl = vec![Acl { perms: Perms::ALL, id: Id::new("sasl", "ann") }];
    fill_queue(&connect(&server, SUPER, acl).await, "/ann", "").await;
    let pause = r#"{"path":"/ann","action":"pause"}"#;
    assert_eq!(post(&server, "ann:wrong", "queue-action", pause).status, 401);
    assert_eq!(post(&server, "ann:secret", "queue-action", pause).status, 200);
    assert!(TaskQueue::new(operator, "/ann").is_paused().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn team_logs_in_with_the_certificate_of_its_clients() {
    logs_in_with_a_certificate_from("ssl.trustStore.location").await;
    logs_in_with_a_certificate_from("ssl.server.trustStore.location").await;
}

async fn logs_in_with_a_certificate_from(trust_store: &str) {
    let dir = tempfile::tempdir().unwrap();
    let servers = Authority::new("servers");
    let clients = Authority::new("clients");
    let file = |name, text: &str| write(dir.path(), name, text).to_str().unwrap().to_owned();
    let key_store = file("server.pem", &servers.issue("server").pem());
    let (server, operator) = serve_teams(&[
        TEAM_LOGIN,
        ("admin.forceHttps", "true"),
        ("client.portUnification", "true"),
        ("ssl.keyStore.location", &key_store),
        (trust_store, &file("clients.pem", &clients.pem)),
        ("ssl.quorum.keyStore.location", &key_store),
        ("ssl.quorum.trustStore.location", &file("servers.pem", &servers.pem)),
    ])
    .await;
    create(&operator, "/mail", &[Acl { perms: Perms::ALL, id: Id::new("x509", "CN=mail") }]).await;
    let status = |certificate: Option<Issued>, authorization: &str, path: &str| {
        let address = server.admin_address().unwrap();
        let mut stream = crate::tls::tls(address, &servers.pem, certificate.as_ref());
        let head = format!("GET /console/api/znode?path={path} HTTP/1.0");
        write!(stream, "{head}\r\nAuthorization: {authorization}\r\n\r\n").ok()?;
        let mut line = [0; 12];
        stream.read_exact(&mut line).ok()?;
        str::from_utf8(&line[9..]).ok()?.parse::<u16>().ok()
    };
    assert_eq!(status(Some(clients.issue("mail")), "x509", "/mail"), Some(200));
    assert_eq!(status(Some(clients.issue("mail")), "x509", "/shop"), Some(403));
    assert_eq!(status(Some(Authority::new("other").issue("mail")), "x509", "/mail"), None);
    assert_eq!(status(None, "x509", "/mail"), Some(401));
    assert_eq!(status(None, &format!("digest {SHOP}"), "/shop"), Some(200));
}
