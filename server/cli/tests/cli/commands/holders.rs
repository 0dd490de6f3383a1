//! Tests of `holders`, and of the layouts that it shares with `lock ls` and `why`.

use pinfold_client::{Acl, Client, CreateMode, Options};
use pinfold_proto::OpCode;
use pinfold_proto::internal::SET_CLIENT_NAME;
use pinfold_recipes::{
    Group, LeaderElection, Lock, Master, MasterOptions, PartitionEvent, Partitioner, ReadWriteLock,
    Semaphore, Worker, WorkerOptions, ensure_path,
};
use pinfold_server::Server;
use pinfold_system::internal::process_name;
use pinfold_testkit::relay::Relay;
use pinfold_testkit::{RawClient, wait_for_async};
use serde_json::{Value, json};

use super::znodes::stdout_of;
use super::{run, server, text};

const UUID: &str = "4cd1fabc-ad80-444d-a9f0-1d4a7a5b2b5c";
const GUID: &str = "4cd1fabcad80444da9f01d4a7a5b2b5c";

async fn connect(server: &Server) -> Client {
    Client::connect(Options::new(server.address())).await.unwrap()
}

fn json_lines(server: &Server, args: &[&str]) -> Vec<Value> {
    let output = run(server, &[args, &["--json"]].concat());
    text(&output.stdout).lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// Waits until the first recipe under `path` is as expected, and returns it.
async fn wait_for(server: &Server, path: &str, is_expected: impl Fn(&Value) -> bool) -> Value {
    wait_for_async(async || {
        let recipe = json_lines(server, &["holders", path]).into_iter().next().unwrap_or_default();
        if is_expected(&recipe) { Ok(recipe) } else { Err(format!("still {recipe}")) }
    })
    .await
}

/// Returns `field` of each object in `list`.
fn column(list: &Value, field: &str) -> Value {
    list.as_array().into_iter().flatten().map(|object| object[field].clone()).collect()
}

fn has_entries(count: usize) -> impl Fn(&Value) -> bool {
    move |recipe| recipe["entries"].as_array().is_some_and(|entries| entries.len() == count)
}

/// Returns the path and the kind of each recipe, and which of its entries hold it.
fn outline(server: &Server) -> Vec<Value> {
    let recipes = json_lines(server, &["holders"]).into_iter();
    recipes.map(|it| json!([it["path"], it["kind"], column(&it["entries"], "holds")])).collect()
}

async fn create(client: &Client, path: &str, data: &'static str, mode: CreateMode) {
    let (parent, _) = path.rsplit_once('/').unwrap();
    if !parent.is_empty() {
        ensure_path(client, parent).await.unwrap();
    }
    client.create(path, data, mode, &Acl::open_unsafe()).await.unwrap();
}

async fn start_member(client: &Client, id: &str, items: usize, even: bool) -> Partitioner {
    let items = (0..items).map(|index| format!("shard-{index}"));
    Partitioner::builder(client, "/shards", id, items).even(even).start().await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn election_is_listed_in_the_order_of_succession() {
    let server = server();
    let client = connect(&server).await;
    let candidate = |priority| LeaderElection::new(client.clone(), "/e").with_priority(priority);
    let term = candidate(0).campaign("first".into()).await.unwrap();
    for (priority, data) in [(1, "low"), (9, "high")] {
        let election = candidate(priority);
        tokio::spawn(async move { election.campaign(data.into()).await });
    }

    let recipe = wait_for(&server, "/", has_entries(3)).await;
    assert_eq!((&recipe["path"], &recipe["kind"]), (&json!("/e"), &json!("election")));
    assert_eq!(column(&recipe["entries"], "data"), json!(["first", "high", "low"]));
    assert_eq!(column(&recipe["entries"], "holds"), json!([true, false, false]));
    let stat = client.exists(term.path()).await.unwrap().unwrap();
    let leader = json!({
        "path": term.path(), "session": format!("{:#x}", stat.ephemeral_owner),
        "client": process_name(), "token": term.token(), "joined_ms": stat.ctime,
        "data": "first", "holds": true,
    });
    assert_eq!(recipe["entries"][0], leader);
    let listed = stdout_of(&server, &["holders"]);
    assert!(listed.starts_with(&format!("/e  election\n  leads  {}  joined ", process_name())));
}

#[tokio::test(flavor = "multi_thread")]
async fn semaphore_is_held_by_as_many_clients_as_it_has_permits() {
    let server = server();
    let client = connect(&server).await;
    for (path, data) in [("/plain", ""), ("/named", "web-1")] {
        let semaphore = Semaphore::new(client.clone(), path, 2);
        let first = semaphore.acquire(data.into()).await.unwrap();
        let _second = semaphore.acquire(data.into()).await.unwrap();
        tokio::spawn(async move { semaphore.acquire(data.into()).await });

        let recipe = wait_for(&server, path, has_entries(3)).await;
        assert_eq!(recipe["permits"], 2);
        let listed = json_lines(&server, &["lock", "ls", path]).into();
        let why = json_lines(&server, &["why", first.path()]).remove(0);
        for entries in [&recipe["entries"], &listed, &why["contenders"]] {
            assert_eq!(column(entries, "holds"), json!([true, true, false]), "{path}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn lock_ls_accepts_the_root_and_explains_its_times() {
    let server = server();
    assert_eq!(stdout_of(&server, &["lock", "ls", "/"]), "");
    stdout_of(&server, &["why", "/"]);

    let _hold = Lock::new(connect(&server).await, "/l").acquire("".into()).await.unwrap();
    let output = run(&server, &["lock", "ls", "/l"]);
    assert_eq!(text(&output.stdout).lines().count(), 1);
    assert!(text(&output.stderr).contains("joined the queue"));
}

#[tokio::test(flavor = "multi_thread")]
async fn search_finds_nested_recipes_and_skips_job_queues_and_lookalikes() {
    let server = server();
    let client = connect(&server).await;
    assert_eq!(run(&server, &["holders"]).status.code(), Some(1));
    assert_eq!(run(&server, &["holders", "/missing"]).status.code(), Some(1));

    let _master = Master::start(&client, "/app", MasterOptions::new("m")).await.unwrap();
    let _worker = Worker::start(&client, "/app", WorkerOptions::new("w", 1)).await.unwrap();
    let shared = ReadWriteLock::new(client.clone(), "/app/data");
    let _readers = [shared.read("".into()).await.unwrap(), shared.read("".into()).await.unwrap()];
    let _nested = Lock::new(client.clone(), "/app/data/row").acquire("".into()).await.unwrap();
    let _member = Group::new(client.clone(), "/members").join("a", "x".into(), 3).await.unwrap();
    create(&client, "/insurance/claims/1", "", CreateMode::Persistent).await;
    create(&client, "/insurance/members/ann", "", CreateMode::Persistent).await;
    create(&client, "/log/c-entry-", "", CreateMode::PersistentSequential).await;
    create(&client, "/services/web", "{}", CreateMode::Ephemeral).await;

    let expected = [
        json!(["/app/data", "lock", [true, true]]),
        json!(["/app/data/row", "lock", [true]]),
        json!(["/members", "group", [null]]),
    ];
    assert_eq!(outline(&server), expected);
    let member = &json_lines(&server, &["holders", "/members"])[0]["entries"][0];
    assert_eq!(json!([member["id"], member["capacity"], member["data"]]), json!(["a", 3, "x"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn layouts_of_curator_and_kazoo_are_recognized() {
    let server = server();
    let client = connect(&server).await;
    create(&client, "/pool", "1", CreateMode::Persistent).await;
    create(&client, &format!("/pool/{GUID}"), "", CreateMode::Ephemeral).await;
    for prefix in [
        "/latch/_c_UUID-latch-",
        "/latch/_c_UUID-latch-",
        "/permits/leases/_c_UUID-lease-",
        "/permits/locks/_c_UUID-lock-",
        "/permits/leases/_c_UUID-lease-",
        "/permits/locks/_c_UUID-lock-",
        "/pool-__lock__/GUID__lock__",
        "/rw/GUID__rlock__",
        "/rw/GUID__lock__",
        "/rw/GUID__rlock__",
    ] {
        let path = prefix.replace("UUID", UUID).replace("GUID", GUID);
        create(&client, &path, "", CreateMode::EphemeralSequential).await;
    }
    // Curator ignores the default layout, so both hold the lock.
    let _own = Lock::new(client.clone(), "/two").acquire("".into()).await.unwrap();
    create(&client, &format!("/two/_c_{UUID}-lock-"), "", CreateMode::EphemeralSequential).await;

    let expected = [
        json!(["/latch", "election", [true, false]]),
        json!(["/permits", "semaphore", [true, false, false]]),
        json!(["/pool", "semaphore", [true, false]]),
        json!(["/rw", "lock", [true, false, false]]),
        json!(["/two", "lock", [true]]),
        json!(["/two", "lock", [true]]),
    ];
    assert_eq!(outline(&server), expected);
    let leases = json_lines(&server, &["lock", "ls", "/permits/leases"]).into();
    assert_eq!(column(&leases, "holds"), json!([true, false, false]));
}

#[tokio::test(flavor = "multi_thread")]
async fn stuck_move_shows_the_member_that_will_get_each_item() {
    for even in [false, true] {
        let server = server();
        let client = connect(&server).await;
        let old = start_member(&client, "old", 24, even).await;
        wait_for(&server, "/", |recipe| recipe["all_owned"] == true).await;
        let _new = start_member(&client, "new", 24, even).await;

        let stuck = wait_for(&server, "/", has_entries(2)).await;
        assert_eq!(outline(&server).len(), 1, "the members are not a group of their own");
        assert_eq!((&stuck["even"], &stuck["lists_differ"]), (&json!(even), &json!(false)));
        assert_eq!(column(&stuck["items"], "owner"), json!(vec!["old"; 24]));
        assert!(stdout_of(&server, &["holders"]).contains("old has not released it to new"));
        let listed = stdout_of(&server, &["holders", "/shards"]);
        assert_eq!(listed.matches("shard-").count(), 24, "{listed}");
        assert!(listed.contains("MOVING to new"), "{listed}");

        tokio::spawn(async move {
            while let Some(event) = old.next().await {
                if let PartitionEvent::Revoked { item } = event {
                    old.release(&item).await.unwrap();
                }
            }
        });
        let targets = column(&stuck["items"], "target");
        wait_for(&server, "/", |recipe| column(&recipe["items"], "owner") == targets).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn partitioner_reports_only_what_its_digests_prove() {
    let server = server();
    let client = connect(&server).await;
    let facts = || {
        let recipe = json_lines(&server, &["holders"]).remove(0);
        json!([recipe["all_owned"], recipe["lists_differ"], recipe["items"][0]["target"]])
    };
    let member = async |id: &str, head| {
        create(&client, &format!("/shards/members/{id}"), head, CreateMode::Ephemeral).await;
    };
    member("a", "{\"capacity\":1,\"items_digest\":\"00\",\"even\":true}\n").await;
    create(&client, "/shards/claims/x", "a\n", CreateMode::Ephemeral).await;
    assert_eq!(facts(), json!([false, false, null]));
    // A member without a digest, as in a plain group, also turns the even division off.
    member("b", "{\"capacity\":0}\n").await;
    assert_eq!(facts(), json!([null, false, "a"]));
    member("c", "{\"capacity\":0,\"items_digest\":\"11\"}\n").await;
    assert_eq!(facts(), json!([null, true, "a"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn protected_recipe_is_skipped() {
    let server = server();
    let mut options = Options::new(server.address());
    options.auth = vec![("digest".to_owned(), "ann:secret".into())];
    options.default_acl = Acl::creator_all();
    let ann = Client::connect(options).await.unwrap();
    create(&ann, "/open", "", CreateMode::Persistent).await;
    let _closed = Lock::new(ann.clone(), "/closed").acquire("".into()).await.unwrap();
    let _in_open = Lock::new(ann.clone(), "/open").acquire("".into()).await.unwrap();

    let output = run(&server, &["holders"]);
    assert_eq!((output.status.code(), text(&output.stdout)), (Some(1), ""));
    assert!(text(&output.stderr).contains("skipped znodes"));
    ensure_path(&ann, "/leases").await.unwrap();
    assert_eq!(stdout_of(&server, &["lock", "ls", "/"]), "", "a mere name is no semaphore");
    assert_eq!(json_lines(&server, &["holders", "--auth", "digest:ann:secret"]).len(), 2);

    let _open = Lock::new(connect(&server).await, "/mixed").acquire("bob".into()).await.unwrap();
    ensure_path(&ann, "/mixed/waiting").await.unwrap();
    assert!(stdout_of(&server, &["lock", "ls", "/mixed"]).contains("bob"));
}

#[tokio::test(flavor = "multi_thread")]
async fn persistent_siblings_of_a_member_are_not_downloaded() {
    const SIZE: usize = 500_000;
    let server = server();
    let client = connect(&server).await;
    let _member = Group::new(client.clone(), "/group").join("a", "".into(), 1).await.unwrap();
    let open = Acl::open_unsafe();
    client.create("/group/settings", vec![0; SIZE], CreateMode::Persistent, &open).await.unwrap();

    let relay = Relay::to(&server.address()).unwrap();
    let recipes = json_lines(&server, &["holders", "--hosts", relay.address()]);
    assert_eq!(column(&recipes[0]["entries"], "path"), json!(["/group/a"]));
    assert!(relay.replied_bytes() < SIZE, "{} bytes", relay.replied_bytes());
}

#[test]
fn hostile_text_stays_on_its_line() {
    const HOSTILE: &str = "a\n\u{1b}[2J\u{9b}\u{2028}\u{202e}\"<b>";
    let server = server();
    let mut client = RawClient::connect(&server.address());
    client.call(OpCode::Exists, &("/", false, SET_CLIENT_NAME, HOSTILE));
    let root = "/p\u{2028}\u{202e}";
    for parent in ["", "/members", "/claims"] {
        client.create(&format!("{root}{parent}"), "");
    }
    for (path, data) in
        [("members/m\u{202e}", "{\"capacity\":1}\n"), ("claims/i\u{2029}", "\u{1b}")]
    {
        let path = format!("{root}/{path}");
        client.create_mode(&path, 1);
        client.set(&path, &format!("{data}{HOSTILE}"));
    }

    for (args, lines) in [(&[][..], 3), (&[root], 5), (&["--json"], 1)] {
        let output = stdout_of(&server, &[&["holders"], args].concat());
        let is_plain = |letter: char| letter == '\n' || (' '..='~').contains(&letter);
        assert!(output.chars().all(is_plain), "{output:?}");
        assert_eq!(output.lines().count(), lines, "{output}");
    }
    assert_eq!(json_lines(&server, &["holders"])[0]["entries"][0]["client"], HOSTILE);
}
