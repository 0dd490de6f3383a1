//! Tests that an operator's routine keeps a team's queue closed to others, and running.

use std::collections::BTreeSet;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{NoAuth, NoNode};
use pinfold_client::{Acl, AddWatchMode, Client, CreateMode, Options, Perms};
use pinfold_recipes::{Failure, Master, MasterOptions, TaskOptions, TaskQueue};
use pinfold_recipes::{Worker, WorkerEvent, WorkerOptions};
use pinfold_server::Server;
use pinfold_state::acl::digest_id;
use pinfold_testkit::certificates::write;
use pinfold_testkit::http::request;
use pinfold_testkit::{ServerProcess, free_port};
use tokio::task::JoinHandle;

use super::{pinfold, text};

const OPERATOR: &str = "operator:secret";
const SHOP: &str = "shop:secret";
const SEARCH: &str = "search:secret";

/// A call of each subcommand, in an order in which all of them succeed on the queue of [`fill`].
const CALLS: &[(&str, &str)] = &[
    ("ls", ""),
    ("counts", ""),
    ("jobs", ""),
    ("metrics", ""),
    ("find", "order-1"),
    ("status", "t-0000000000"),
    ("show", "t-0000000000"),
    ("dead", ""),
    ("purge", "--dry-run"),
    ("run-now", "--all"),
    ("schedule ls", ""),
    ("retry", "t-0000000001"),
    ("replay", "t-0000000002"),
    ("forget", "t-0000000003"),
    ("cancel", "t-0000000004"),
    ("purge", "--name unused"),
    ("pause", ""),
    ("resume", ""),
    ("pause", "--name send"),
    ("resume", "--name send"),
    ("limit", "--name send --max-running 5"),
    ("drain", "--worker idle"),
    ("schedule add", "yearly card --cron @yearly"),
    ("schedule add", "unused card --cron @yearly"),
    ("schedule pause", "yearly"),
    ("schedule resume", "yearly"),
    ("schedule run", "yearly"),
    ("schedule rm", "unused"),
    ("submit", "card --key order-2 --delay 1ms"),
    ("submit", "card --after t-0000000000"),
    ("work", "--tasks 1 -- cat"),
];

/// The subcommands that may create a queue.
const WRITERS: [&str; 6] = ["submit", "work", "pause", "limit", "drain", "schedule add"];

fn grant(credentials: &str, perms: i32) -> Acl {
    Acl::new(perms, "digest", digest_id(credentials))
}

async fn connect(server: &Server, credentials: &'static str, default_acl: Vec<Acl>) -> Client {
    let auth = vec![("digest".to_owned(), Bytes::from(credentials))];
    Client::connect(Options { auth, default_acl, ..Options::new(server.address()) }).await.unwrap()
}

/// Starts the server of docs/servers/security.md, and returns a client of its operator.
async fn serve() -> (Server, Client) {
    let super_user = ("DigestAuthenticationProvider.superDigest", digest_id(OPERATOR));
    let server = Server::builder().property(super_user.0, &super_user.1).unwrap().start().unwrap();
    let operator = connect(&server, OPERATOR, Acl::open_unsafe()).await;
    operator.set_acl("/", &Acl::read_unsafe(), -1).await.unwrap();
    (server, operator)
}

async fn create_root(operator: &Client, root: &str) {
    operator.create(root, "", CreateMode::Persistent, &[grant(SHOP, Perms::ALL)]).await.unwrap();
}

/// Runs a command as the operator, who has no default ACL. Returns the error of a failed command.
async fn operate(server: &Server, line: &str) -> Result<(), String> {
    let mut command = pinfold(server, &Vec::from_iter(line.split_whitespace()));
    command.env("PINFOLD_AUTH", format!("digest:{OPERATOR}")).env("PINFOLD_LOG", "warn");
    let output = tokio::task::spawn_blocking(move || command.output()).await.unwrap().unwrap();
    assert!(!text(&output.stderr).contains("open to everyone"), "{line}: {output:?}");
    output.status.success().then_some(()).ok_or(format!("{line}: {output:?}"))
}

/// Returns the subcommands of `queue PREFIX` that have no subcommands, according to the help.
fn subcommands(server: &Server, prefix: &str) -> BTreeSet<String> {
    let arguments = Vec::from_iter(["queue"].into_iter().chain(prefix.split_whitespace()));
    let help = pinfold(server, &arguments).arg("-h").output().unwrap().stdout;
    let Some((_, listing)) = text(&help).split_once("\nCommands:\n") else {
        return [prefix.trim().to_owned()].into();
    };
    let lines = listing.lines().take_while(|line| !line.is_empty());
    let names = lines.filter_map(|line| line[2..].split(' ').next());
    let names = names.filter(|name| !["", "help"].contains(name));
    names.flat_map(|name| subcommands(server, &format!("{prefix} {name}"))).collect()
}

/// Gives a queue a result, three dead letters and two delayed tasks.
async fn fill(queue: &TaskQueue) {
    let keyed = |key: &str| TaskOptions::new().key(key);
    queue.submit_with("card".into(), keyed("order-1")).await.unwrap();
    queue.claim("w").await.unwrap().complete("card".into()).await.unwrap();
    for key in ["retried", "replayed", "forgotten"] {
        queue.submit_with("card".into(), keyed(key)).await.unwrap();
        queue.claim("w").await.unwrap().fail(Failure::fatal("card")).await.unwrap();
    }
    for _ in 0..2 {
        let delayed = TaskOptions::new().delay(Duration::from_secs(3_600));
        queue.submit_with("card".into(), delayed).await.unwrap();
    }
}

/// Starts a master, and a worker that completes every task until it is aborted.
async fn start_team(client: &Client, root: &str) -> (Master, JoinHandle<()>) {
    let master = Master::start(client, root, MasterOptions::new("")).await.unwrap();
    let worker = Worker::start(client, root, WorkerOptions::new("", 4)).await.unwrap();
    let work = async move {
        while let Some(event) = worker.next().await {
            if let WorkerEvent::Assigned(assignment) = event {
                worker.complete(&assignment.task, assignment.payload).await.unwrap();
            }
        }
    };
    (master, tokio::spawn(work))
}

async fn list(operator: &Client, root: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut next = vec![root.to_owned()];
    while let Some(path) = next.pop() {
        let (names, _) = operator.get_children(&path).await.unwrap_or_default();
        next.extend(names.iter().map(|name| format!("{path}/{name}")));
        found.push(path);
    }
    found
}

/// Asserts that `outsider` can neither read nor change any znode of the subtree.
async fn assert_closed(operator: &Client, outsider: &Client, root: &str) {
    for path in list(operator, root).await {
        let child = format!("{path}/child");
        let open = Acl::open_unsafe();
        for attempt in [
            outsider.get(&path).await.map(drop),
            outsider.set(&path, "forged", -1).await.map(drop),
            outsider.set_acl(&path, &open, -1).await.map(drop),
            outsider.create(&child, "", CreateMode::Persistent, &open).await.map(drop),
            outsider.delete(&path, -1).await,
        ] {
            let is_denied =
                attempt.as_ref().is_err_and(|error| error.is(NoAuth) || error.is(NoNode));
            assert!(is_denied, "{path}: {attempt:?}");
        }
    }
}

/// Lets the team run the queue's tasks and one more, and asserts that none of them fails.
async fn assert_team_runs_every_task(shop: &Client, root: &str) {
    let queue = TaskQueue::new(shop.clone(), root);
    let dead = queue.counts().await.unwrap().dead;
    queue.resume().await.unwrap();
    queue.submit_with("card".into(), TaskOptions::new()).await.unwrap();
    let (_master, worker) = start_team(shop, root).await;
    assert_eq!(queue.drain().await.unwrap().dead, dead, "{root}");
    worker.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_queue_subcommand_opens_a_protected_queue_or_root() {
    let (server, operator) = serve().await;
    let called = BTreeSet::from_iter(CALLS.iter().map(|(name, _)| (*name).to_owned()));
    assert_eq!(called, subcommands(&server, ""));
    let shop = connect(&server, SHOP, Acl::creator_all()).await;
    let search = connect(&server, SEARCH, Acl::creator_all()).await;
    // An event reaches this watch if a znode is readable, even if it exists only for a moment.
    let mut leaks = search.add_watch("/", AddWatchMode::PersistentRecursive).await.unwrap();

    create_root(&operator, "/shop").await;
    fill(&TaskQueue::new(shop.clone(), "/shop")).await;
    for (name, arguments) in CALLS {
        operate(&server, &format!("queue {name} /shop {arguments}")).await.unwrap();
    }
    assert_closed(&operator, &search, "/shop").await;
    assert_team_runs_every_task(&shop, "/shop").await;

    for (index, (name, arguments)) in CALLS.iter().enumerate() {
        let root = format!("/empty-{index}");
        create_root(&operator, &root).await;
        let line = format!("queue {name} {root} {arguments}");
        let feed = async {
            if *name == "work" {
                // The operator's worker creates the queue, and then needs a task to exit.
                let tasks = format!("{root}/tasks");
                if let (None, mut created) = shop.exists_watch(&tasks).await.unwrap() {
                    created.next().await;
                }
                pinfold_recipes::submit(&shop, &root, "card").await.unwrap();
            }
        };
        // A call that names a task or a schedule fails here.
        let (_outcome, ()) = tokio::join!(operate(&server, &line), feed);
        if !WRITERS.contains(name) {
            assert_eq!(list(&operator, &root).await, [&*root], "{line}");
        }
        assert_closed(&operator, &search, &root).await;
        assert_team_runs_every_task(&shop, &root).await;
    }
    operator.create("/end", "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    assert_eq!(leaks.next().await.unwrap().path, "/end");
}

#[tokio::test(flavor = "multi_thread")]
async fn open_default_acl_is_honoured_if_it_is_given() {
    let (server, operator) = serve().await;
    create_root(&operator, "/shop").await;
    operate(&server, "queue submit /shop card --default-acl world:anyone:cdrwa").await.unwrap();
    assert_eq!(operator.get_acl("/shop/tasks/t-0000000000").await.unwrap().0, Acl::open_unsafe());
}

/// Follows "Change a password" and "Remove a user" of docs/servers/security.md.
#[tokio::test(flavor = "multi_thread")]
async fn password_changes_and_reader_is_removed_while_jobs_run() {
    const RENEWED: &str = "shop:renewed";
    let (server, operator) = serve().await;
    let set_acl = async |users: &[&str]| {
        let entries =
            Vec::from_iter(users.iter().map(|user| format!("digest:{}:cdrwa", digest_id(user))));
        operate(&server, &format!("acl -R /shop {}", entries.join(","))).await.unwrap();
    };
    // Starts the programs of the team with one password, and returns the function that stops them.
    let deploy = async |credentials| {
        let client = connect(&server, credentials, Acl::open_unsafe()).await;
        let (master, worker) = start_team(&client, "/shop").await;
        let queue = TaskQueue::new(client, "/shop");
        let is_stopped = Arc::<AtomicBool>::default();
        let stop = is_stopped.clone();
        let submitter = tokio::spawn(async move {
            while !is_stopped.load(Ordering::Relaxed) {
                for task in queue.submit_many(vec!["card".into(); 5]).await.unwrap() {
                    assert!(queue.result(&task).await.unwrap().result.is_ok());
                }
            }
        });
        async move || {
            stop.store(true, Ordering::Relaxed);
            submitter.await.unwrap();
            worker.abort();
            master.stop().await.unwrap();
        }
    };
    create_root(&operator, "/shop").await;
    set_acl(&[SHOP, SEARCH]).await;
    let stop_old = deploy(SHOP).await;
    set_acl(&[SHOP, RENEWED, SEARCH]).await;
    stop_old().await;
    let stop_new = deploy(RENEWED).await;
    set_acl(&[RENEWED]).await;
    stop_new().await;

    for removed in [SHOP, SEARCH] {
        assert_closed(&operator, &connect(&server, removed, Acl::open_unsafe()).await, "/shop")
            .await;
    }
    assert_team_runs_every_task(&connect(&server, RENEWED, Acl::open_unsafe()).await, "/shop")
        .await;
}

/// Follows "Remove a user" of docs/servers/security.md, on a server that has only a JAAS file.
#[test]
fn removed_sasl_user_cannot_log_in_and_the_logs_say_why() {
    let dir = tempfile::tempdir().unwrap();
    let ports = [free_port(), free_port()];
    let [address, admin] = ports.map(|port| format!("127.0.0.1:{port}"));
    let settings = format!(
        "dataDir=data\nclientPortAddress=127.0.0.1\nclientPort={}\nadmin.serverPort={}\n\
         java.security.auth.login.config=jaas.conf\nsessionRequireClientSASLAuth=true\n\
         pinfold.consoleTeamLogin=true\n",
        ports[0], ports[1]
    );
    write(dir.path(), "zoo.cfg", &settings);
    let command = |line: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_pinfold"));
        command.args(line.split(' ')).current_dir(&dir).env("PINFOLD_HOSTS", &address);
        command
    };
    let serve = |users: &str| {
        write(dir.path(), "jaas.conf", &format!("Server {{ module required {users}; }};"));
        let mut serve = command("serve --config zoo.cfg");
        let log = dir.path().join("log");
        let mut server = ServerProcess::spawn(&mut serve, &address, &log).unwrap();
        server.wait_until(|server| server.log().contains("serving on")).unwrap();
        server
    };
    let as_ann = |line: &str| {
        let mut command = command(line);
        command.env("PINFOLD_SASL_USER", "ann").env("PINFOLD_SASL_PASSWORD", "s\u{e9}same");
        text(&command.output().unwrap().stderr).to_owned()
    };
    let log_in = || {
        let header = [("Authorization", "digest ann:s\u{e9}same")];
        request(&admin, "GET", "/console/api/identity", &header, b"").unwrap().status
    };
    let server = serve("user_ann=\"s\u{e9}same\" user_bob=\"other\"");
    assert_eq!(as_ann("create /ann data sasl:ann:cdrwa"), "");
    assert_eq!(log_in(), 200);
    drop(server);
    let outage = as_ann("ls / --connect-timeout 500ms");
    assert_eq!(outage.matches("cannot connect to any server; still trying").count(), 1, "{outage}");

    let mut server = serve("user_bob=\"other\"");
    let refusal = as_ann("get /ann");
    assert!(refusal.contains("the user or the password is wrong"), "{refusal}");
    assert_eq!(log_in(), 401);
    server.wait_until(|server| server.log().contains("a login to the console")).unwrap();
    assert!(!server.log().contains("s\u{e9}same"), "{}", server.log());
}
