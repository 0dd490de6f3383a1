//! Tests of the console's task API, with real masters and workers. `dev/console` tests the page.

mod jobs;

use std::time::Duration;

use pinfold_client::{Acl, Client, Id, Options, Perms};
use pinfold_proto::OpCode;
use pinfold_proto::records::{SetAclRequest, StatResponse};
use pinfold_recipes::{
    Cause, JobId, KeyLimit, Master, MasterOptions, TaskOptions, TaskQueue, Worker, WorkerEvent,
    WorkerOptions,
};
use pinfold_server::Server;
use pinfold_state::acl::digest_id;
use pinfold_testkit::ensemble::Ensemble;
use pinfold_testkit::http::request;
use pinfold_testkit::process::SUPER_DIGEST;
use pinfold_testkit::{RawClient, wait_for_async};
use serde_json::{Value, json};

const SUPER: Option<&str> = Some("super:admin");
const ANN: Option<&str> = Some("ann:secret");
const BOB: Option<&str> = Some("bob:other");
const DEADLINE: Duration = Duration::from_secs(60);

pub(crate) fn serve(settings: &[(&str, &str)]) -> Server {
    let common = [
        ("admin.enableServer", "true"),
        ("admin.serverPort", "0"),
        ("DigestAuthenticationProvider.superDigest", SUPER_DIGEST),
    ];
    let settings = common.iter().chain(settings);
    let builder =
        settings.fold(Server::builder(), |it, (key, value)| it.property(key, value).unwrap());
    builder.start().unwrap()
}

/// Starts a server whose administrators include [`ANN`] and [`BOB`], to whom ACLs apply.
fn serve_administrators() -> Server {
    let server = serve(&[]);
    let grant = |user| Acl { perms: Perms::ALL, id: Id::new("digest", digest_id(user)) };
    let acl = [ANN, BOB].into_iter().flatten().map(grant).chain(Acl::open_unsafe()).collect();
    let root = SetAclRequest { path: "/".into(), acl, version: -1 };
    RawClient::connect(&server.address()).ask::<StatResponse>(OpCode::SetAcl, &root);
    server
}

/// Connects a client. With credentials, only that user can access the znodes that it creates.
async fn connect(server: &Server, credentials: Option<&'static str>) -> Client {
    let mut options = Options::new(server.address());
    if let Some(credentials) = credentials {
        options.auth = vec![("digest".to_owned(), credentials.into())];
        options.default_acl = Acl::creator_all();
    }
    Client::connect(options).await.unwrap()
}

fn call(server: &Server, user: Option<&str>, route: &str, body: Option<Value>) -> (u16, Value) {
    let authorization = user.map(|credentials| format!("digest {credentials}"));
    let headers = Vec::from_iter(authorization.as_deref().map(|text| ("Authorization", text)));
    let method = if body.is_some() { "POST" } else { "GET" };
    let body = body.map(|body| body.to_string()).unwrap_or_default();
    let address = server.admin_address().unwrap();
    let path = format!("/console/api/{route}");
    let reply = request(address, method, &path, &headers, body.as_bytes()).unwrap();
    (reply.status, serde_json::from_slice(&reply.body).unwrap())
}

fn read(server: &Server, user: Option<&str>, route: &str) -> Value {
    let (status, response) = call(server, user, route, None);
    assert_eq!(status, 200, "{route}: {response}");
    response
}

fn act(server: &Server, request: Value) -> Value {
    let (status, response) = call(server, SUPER, "queue-action", Some(request));
    assert_eq!(status, 200, "{response}");
    response
}

fn details(server: &Server, task: &JobId) -> Value {
    read(server, SUPER, &format!("task?path=/jobs&id={task}"))["task"].take()
}

async fn wait_for_reason(server: &Server, task: &JobId, expected: &str) {
    wait_for_async(async || {
        let reason = details(server, task)["wait"]["message"].take();
        let is_expected = reason.as_str().is_some_and(|reason| reason.contains(expected));
        is_expected
            .then_some(())
            .ok_or_else(|| format!("{task} waits because {reason}, not {expected:?}"))
    })
    .await;
}

fn named(name: &str) -> TaskOptions {
    TaskOptions::new().name(name)
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_is_hidden_from_callers_that_its_acl_excludes() {
    let server = serve_administrators();
    let ann = connect(&server, ANN).await;
    let anyone = connect(&server, None).await;
    let submit = async |client: &Client, root: &str, payload: &'static str| {
        TaskQueue::new(client.clone(), root).submit_with(payload.into(), named("f")).await.unwrap()
    };
    let task = submit(&ann, "/private", "classified").await;
    submit(&anyone, "/hidden/open", "public").await;
    ann.set_acl("/hidden", &Acl::creator_all(), -1).await.unwrap();
    submit(&anyone, "/shared", "public").await;
    let secret = submit(&ann, "/shared", "classified").await;

    let paths = |list: &Value| -> Value {
        list["queues"]
            .as_array()
            .unwrap()
            .iter()
            .map(|queue| queue["summary"]["path"].clone())
            .collect()
    };
    assert_eq!(
        paths(&read(&server, ANN, "queues")),
        json!(["/hidden/open", "/private", "/shared"])
    );
    let list = read(&server, BOB, "queues");
    assert_eq!(paths(&list), json!(["/shared"]));
    assert_eq!(list["chart"]["bars"][59]["waiting"], 2, "only /shared is in the chart");
    for route in ["queue", "jobs", "task", "workers", "schedules"] {
        let route = format!("{route}?path=/private&state=waiting&id={task}");
        assert_eq!(call(&server, BOB, &route, None).0, 403, "{route}");
    }
    let page = read(&server, BOB, "jobs?path=/shared").to_string();
    assert!(page.contains("public") && !page.contains("classified"), "{page}");
    assert_eq!(call(&server, BOB, &format!("task?path=/shared&id={secret}"), None).0, 403);
    ann.set_acl("/shared/results", &Acl::creator_all(), -1).await.unwrap();
    assert_eq!(paths(&read(&server, BOB, "queues")), json!([]));
    assert_eq!(call(&server, BOB, "queue?path=/shared", None).0, 403);
}

#[test]
fn only_a_server_without_an_administrator_asks_for_one() {
    let has_administrator = |server: &Server| read(server, None, "")["has_administrator"] == true;
    assert!(has_administrator(&serve(&[])));

    let builder = Server::builder().property("admin.enableServer", "true").unwrap();
    let server = builder.property("admin.serverPort", "0").unwrap().start().unwrap();
    assert!(!has_administrator(&server));
    assert_eq!(call(&server, ANN, "identity", None).0, 403);

    let mut client = RawClient::connect(&server.address());
    client.auth("digest", "ann:secret");
    let root = SetAclRequest { path: "/".into(), acl: Acl::creator_all(), version: -1 };
    client.ask::<StatResponse>(OpCode::SetAcl, &root);
    assert!(has_administrator(&server));
    let identity = json!({ "user": "ann", "may_write": true, "is_team": false });
    assert_eq!(read(&server, ANN, "identity"), identity);
    assert_eq!(call(&server, Some("ann:wrong"), "identity", None).0, 403);
}

#[tokio::test(flavor = "multi_thread")]
async fn local_user_can_act_if_clients_need_an_address() {
    let server = serve(&[
        ("enforce.auth.enabled", "true"),
        ("enforce.auth.schemes", "ip"),
        ("pinfold.consoleTeamLogin", "true"),
    ]);
    let queue = TaskQueue::new(connect(&server, ANN).await, "/jobs");
    queue.submit_with("payload".into(), named("f")).await.unwrap();
    let pause = json!({ "path": "/jobs", "action": "pause" });
    let (status, response) = call(&server, ANN, "queue-action", Some(pause));
    assert_eq!(status, 200, "{response}");
    assert!(queue.is_paused().await.unwrap());
}

#[tokio::test(flavor = "multi_thread")]
async fn actions_follow_the_recipes_and_keep_the_acl_of_the_queue() {
    let server = serve(&[]);
    let ann = connect(&server, ANN).await;
    let queue = TaskQueue::new(ann.clone(), "/jobs");
    let options = named("f").key("order-1");
    let task = queue.submit_with("payload".into(), options.clone()).await.unwrap();
    let on = |action: &str, task: &JobId| {
        let tasks = [task.as_str()];
        json!({ "path": "/jobs", "action": action, "tasks": tasks })
    };
    let private = ann.get_acl("/jobs/tasks").await.unwrap().0;
    let assert_private = async |path: String| {
        assert_eq!(ann.get_acl(&path).await.unwrap().0, private, "{path}");
    };
    // An open record in a protected queue must not lead to further open records.
    ann.set_acl(&format!("/jobs/tasks/{task}"), &Acl::open_unsafe(), -1).await.unwrap();

    act(&server, on("cancel", &task));
    let letter = queue.dead_letter(&task).await.unwrap().unwrap();
    assert_eq!(letter.cause, Cause::Cancelled);
    assert_eq!(letter.reason, "cancelled in the console by super");
    assert_private(format!("/jobs/dead/{task}")).await;
    assert_eq!(call(&server, SUPER, "queue-action", Some(on("cancel", &task))).0, 409);

    act(&server, on("retry", &task));
    assert_eq!(call(&server, SUPER, "queue-action", Some(on("retry", &task))).0, 404);
    let retried = queue.submit_with("again".into(), options).await.unwrap();
    assert_eq!(details(&server, &retried)["payload"]["text"], "payload", "the key has moved");
    assert_private(format!("/jobs/tasks/{retried}")).await;

    act(&server, json!({ "path": "/jobs", "action": "pause" }));
    assert_private("/jobs/paused".to_owned()).await;
    act(&server, json!({ "path": "/jobs", "action": "resume" }));
    assert!(!queue.is_paused().await.unwrap());
    let create = json!([{ "op": "create", "path": "/jobs/note", "data": "" }]);
    assert_eq!(call(&server, SUPER, "write", Some(create)).0, 200);
    assert_private("/jobs/note".to_owned()).await;

    let elsewhere = json!({ "path": "/zookeeper", "action": "pause" });
    assert_eq!(call(&server, SUPER, "queue-action", Some(elsewhere)).0, 404);
}

#[tokio::test(flavor = "multi_thread")]
async fn administrator_cannot_change_a_queue_that_its_acl_protects() {
    let server = serve(&[]);
    let ann = connect(&server, ANN).await;
    let operator = connect(&server, Some("ops:pw")).await;
    let queue = TaskQueue::new(ann.clone(), "/jobs");
    let task = queue.submit_with("payload".into(), named("f")).await.unwrap();
    operator.set_acl("/", &Acl::creator_all(), -1).await.unwrap();
    let readable = [Acl::creator_all(), Acl::read_unsafe()].concat();
    for path in ["", "/master", "/workers", "/tasks", "/assign", "/results", "/dead"] {
        ann.set_acl(&format!("/jobs{path}"), &readable, -1).await.unwrap();
    }
    ann.set_acl(&format!("/jobs/tasks/{task}"), &readable, -1).await.unwrap();
    read(&server, Some("ops:pw"), &format!("task?path=/jobs&id={task}"));
    for action in ["cancel", "pause"] {
        let request = json!({ "path": "/jobs", "action": action, "tasks": [task.as_str()] });
        let (status, response) = call(&server, Some("ops:pw"), "queue-action", Some(request));
        assert_eq!(status, 403, "{action}: {response}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn super_user_can_act_if_clients_need_sasl() {
    let dir = tempfile::tempdir().unwrap();
    let jaas = dir.path().join("jaas.conf");
    let module = "org.apache.zookeeper.server.auth.DigestLoginModule";
    std::fs::write(&jaas, format!("Server {{ {module} required user_ann=\"secret\"; }};")).unwrap();
    let server = serve(&[
        ("authProvider.1", "org.apache.zookeeper.server.auth.SASLAuthenticationProvider"),
        ("java.security.auth.login.config", jaas.to_str().unwrap()),
        ("sessionRequireClientSASLAuth", "true"),
    ]);
    let parents = ["", "/master", "/workers", "/tasks", "/assign"];
    let creates = parents
        .map(|suffix| json!({ "op": "create", "path": format!("/jobs{suffix}"), "data": "" }));
    assert_eq!(call(&server, SUPER, "write", Some(json!(creates))).0, 200);
    act(&server, json!({ "path": "/jobs", "action": "pause" }));
    assert_eq!(read(&server, SUPER, "queue?path=/jobs")["summary"]["is_paused"], true);
}

#[tokio::test(flavor = "multi_thread")]
async fn task_page_follows_a_task_from_each_wait_to_its_result() {
    let server = serve(&[]);
    let client = connect(&server, None).await;
    let queue = TaskQueue::new(client.clone(), "/jobs");
    let submit =
        async |options| queue.submit_with(r#"{"args":[1,2]}"#.into(), options).await.unwrap();
    let limit = KeyLimit { key: "acme".to_owned(), max_running: 1, ..KeyLimit::default() };
    let first = submit(named("add").limit(limit.clone())).await;
    wait_for_reason(&server, &first, "no worker is registered").await;
    let options =
        WorkerOptions { abilities: vec!["add()".to_owned()], ..WorkerOptions::new("w", 1) };
    let worker = Worker::start(&client, "/jobs", options).await.unwrap();
    wait_for_reason(&server, &first, "no master is running").await;
    wait_for_reason(&server, &submit(named("mail")).await, "no worker has the task mail").await;
    let delayed = submit(named("add").delay(Duration::from_secs(3_600))).await;
    wait_for_reason(&server, &delayed, "not due yet").await;
    assert_eq!(details(&server, &delayed)["wait"]["message"], "the job is not due yet");
    let unserved = details(&server, &submit(named("end the task")).await);
    assert_eq!(unserved["wait"]["message"], "no worker has the task end the task");

    let _master = Master::start(&client, "/jobs", MasterOptions::new("m")).await.unwrap();
    let Some(WorkerEvent::Assigned(running)) = worker.next().await else { panic!("no task") };
    worker.progress(&running, b"0.5").await.unwrap();
    let shown = details(&server, &first);
    assert_eq!((&shown["progress"]["text"], &shown["wait"]), (&json!("0.5"), &Value::Null));
    let limited = submit(named("add").limit(limit)).await;
    wait_for_reason(&server, &limited, r#"its limit of 1 running for key "acme""#).await;
    // The master may offer a busy worker some tasks in advance, so look at the last of many.
    let batch = (0..100).map(|_| ("{}".into(), named("add"))).collect();
    let last = queue.submit_batch_with(batch).await.unwrap().pop().unwrap();
    wait_for_reason(&server, &last, "every worker that can run the job is busy").await;
    act(&server, json!({ "path": "/jobs", "action": "pause_worker", "name": "w" }));
    wait_for_reason(&server, &last, "every worker that can run the job is paused").await;
    queue.pause().await.unwrap();
    wait_for_reason(&server, &last, "the queue is paused").await;

    worker.complete(&running, "3".into()).await.unwrap();
    let done = read(&server, SUPER, "jobs?path=/jobs&state=done&task=add");
    let row = &done["jobs"][0];
    assert_eq!(row["payload"]["text"], r#"{"args":[1,2]}"#);
    assert_eq!(row["result"]["text"], "3");

    queue.cancel(&delayed, "not needed").await.unwrap();
    assert!(queue.forget(&first).await.unwrap() && queue.forget(&delayed).await.unwrap());
    let listed = &read(&server, SUPER, "queues")["queues"][0];
    assert_eq!((&listed["summary"]["done"], &listed["summary"]["dead"]), (&json!(0), &json!(0)));
    let charted = (&listed["recently_done"], &listed["recently_dead"]);
    assert_eq!(charted, (&json!(1), &json!(1)), "deleted records stay in the chart");
}

#[test]
fn follower_reports_no_lifetime_for_the_sessions_of_other_servers() {
    let settings = format!(
        "admin.enableServer=true\nadmin.serverPort=0\n\
         DigestAuthenticationProvider.superDigest={SUPER_DIGEST}\n"
    );
    let ensemble = Ensemble::with(2, &settings);
    let leader = ensemble.leader();
    let _remote = ensemble.connect(leader);
    let _own = ensemble.connect(1 - leader);
    let known_lifetimes = |index: usize| {
        let listed = read(ensemble.servers[index].as_ref().unwrap(), SUPER, "sessions");
        let sessions = listed["sessions"].as_array().unwrap();
        assert_eq!(sessions.len(), 2);
        sessions.iter().filter(|session| session["ends_in_ms"].is_u64()).count()
    };
    assert_eq!((known_lifetimes(leader), known_lifetimes(1 - leader)), (2, 1));
}

#[test]
fn data_limit_is_shown_and_applies_to_the_operator() {
    let server = serve(&[("pinfold.dataBytes", "5000")]);
    let create = json!([{ "op": "create", "path": "/big", "data": "AAAA".repeat(2000) }]);
    let (status, response) = call(&server, SUPER, "write", Some(create));
    assert_eq!(status, 507, "{response}");
    let status = read(&server, SUPER, "ensemble");
    assert_eq!(status["data_bytes_limit"], 5000);
    assert!(status["data_bytes"].as_u64() > status["bytes"].as_u64(), "{status}");
}
