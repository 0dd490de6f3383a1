//! Tests that a default ACL keeps another identity out of everything that the recipes create.

mod inheritance;
mod new_queue;

use std::any::Any;
use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use pinfold_client::ErrorCode::{InvalidAcl, NoAuth};
use pinfold_client::{Acl, AddWatchMode, Client, CreateMode, EventKind, MultiOp, Options, Perms};
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{
    Barrier, Counter, DoubleBarrier, Failure, Group, KeyLimit, LeaderElection, Lock, LockingQueue,
    NodeMode, Partitioner, PersistentNode, PriorityQueue, Queue, ReadWriteLock, ScheduleDefinition,
    Schedules, Semaphore, TaskOptions, TaskQueue, advance_sequences, copy_tree, ensure_path,
};
use pinfold_server::embedded::Server;

use crate::fixture::{children, next_assignment, start_master, start_worker};
use crate::warnings::Warnings;

/// The handles that keep ephemeral znodes alive until the test has examined them.
type Handles = Vec<Box<dyn Any>>;

async fn connect(server: &Server, user: &str, default_acl: Vec<Acl>) -> Client {
    let auth = vec![("digest".to_owned(), Bytes::from(format!("{user}:secret")))];
    Client::connect(Options { auth, default_acl, ..Options::new(server.address()) }).await.unwrap()
}

/// Returns the ACL entry that grants all permissions to `user`.
async fn entry_for(server: &Server, user: &str) -> Acl {
    let client = connect(server, user, Acl::creator_all()).await;
    let path = format!("/{user}");
    client.create(&path, "", CreateMode::Ephemeral, &Acl::client_default()).await.unwrap();
    client.get_acl(&path).await.unwrap().0.remove(0)
}

async fn use_synchronization_recipes(client: &Client, parent: &str) -> Handles {
    let at = |name: &str| format!("{parent}/{name}");
    let data = Bytes::new;
    let own = || client.clone();
    let hold = Lock::new(own(), &at("lock")).acquire(data()).await.unwrap();
    let fenced = MultiOp::create(at("fenced"), "", CreateMode::Persistent, &Acl::client_default());
    hold.write(vec![fenced]).await.unwrap();
    Barrier::new(own(), &at("barrier")).set().await.unwrap();
    let removable = Lock::new(own(), &at("orders/1")).remove_when_empty(true);
    let ranked = LeaderElection::new(own(), &at("ranked")).with_priority(3);
    vec![
        Box::new(hold),
        Box::new(removable.acquire(data()).await.unwrap()),
        Box::new(ReadWriteLock::new(own(), &at("shared")).read(data()).await.unwrap()),
        Box::new(Semaphore::new(own(), &at("semaphore"), 2).acquire(data()).await.unwrap()),
        Box::new(LeaderElection::new(own(), &at("election")).campaign(data()).await.unwrap()),
        Box::new(ranked.campaign(data()).await.unwrap()),
        Box::new(DoubleBarrier::new(own(), &at("round"), 1).enter().await.unwrap()),
    ]
}

async fn use_data_recipes(client: &Client, parent: &str) -> Handles {
    let at = |name: &str| format!("{parent}/{name}");
    let own = || client.clone();
    let counter = Counter::new(own(), &at("counter"));
    counter.add(1).await.unwrap();
    let member = Group::new(own(), &at("group")).join("m", Bytes::new(), 1).await.unwrap();
    let items = ["item".to_owned()];
    let partitioner = Partitioner::start(client, &at("shards"), "m", items, 1).await.unwrap();
    partitioner.next().await.unwrap();
    let node = PersistentNode::start(client, &at("nodes/n"), "", NodeMode::Ephemeral).unwrap();
    node.next().await.unwrap();
    let queue = Queue::new(own(), &at("queue"));
    queue.put_many(vec![Bytes::new(); 2]).await.unwrap();
    queue.put_back(queue.take().await.unwrap()).await.unwrap();
    PriorityQueue::new(own(), &at("priorities")).put("", 1).await.unwrap();
    let locking = LockingQueue::new(own(), &at("locking"));
    locking.put("").await.unwrap();
    let consumption = locking.consume().await.unwrap();
    ensure_path(client, &at("tree/a/b")).await.unwrap();
    advance_sequences(client, &[(at("tree"), 3)]).await.unwrap();
    copy_tree(client, &at("tree"), &at("copies/tree")).await.unwrap();
    vec![Box::new((counter, member, partitioner, node, queue, consumption))]
}

/// Moves jobs through every state. The submitter, master and worker have different identities.
async fn use_job_recipes(
    submitter: &Client,
    master: &Client,
    worker: &Client,
    parent: &str,
) -> Handles {
    let at = |name: &str| format!("{parent}/{name}");
    let queue = TaskQueue::new(submitter.clone(), &at("jobs"));
    let master = start_master(master, &at("jobs"), "m").await;
    let assigned = start_worker(worker, &at("jobs"), "w", 1).await;
    let submit = |options| queue.submit_with(Bytes::new(), options);
    let keyed = TaskOptions::new().key("key");
    let limit = KeyLimit { key: "api".into(), max_running: 0, max_starts: 9, period_ms: 3_600_000 };
    submit(keyed.limit(limit)).await.unwrap();
    assigned.complete(&next_assignment(&assigned).await, Bytes::new()).await.unwrap();
    let failed = submit(TaskOptions::new().initial_backoff(Duration::ZERO)).await.unwrap();
    assigned.fail(&next_assignment(&assigned).await, "retry").await.unwrap();
    assigned.fail(&next_assignment(&assigned).await, Failure::fatal("no")).await.unwrap();
    let replayed = queue.replay(&failed).await.unwrap();
    assigned.progress(&next_assignment(&assigned).await, b"half").await.unwrap();
    queue.progress(&replayed).next().await.unwrap().unwrap();
    let delayed = TaskOptions::new().delay(Duration::from_secs(3_600));
    assert!(queue.cancel(&submit(delayed).await.unwrap(), "unneeded").await.unwrap());
    let schedules = Schedules::new(submitter.clone(), &at("jobs"));
    schedules.add(&ScheduleDefinition::every("hourly", Duration::from_secs(3_600))).await.unwrap();
    schedules.run("hourly").await.unwrap();
    queue.metrics().await.unwrap();
    queue.pause_worker("w").await.unwrap();
    queue.pause().await.unwrap();

    let claims = TaskQueue::new(worker.clone(), &at("claims"));
    claims.submit_many(vec![Bytes::new(); 2]).await.unwrap();
    claims.claim("c").await.unwrap().complete(Bytes::new()).await.unwrap();
    claims.claim("c").await.unwrap().release().await.unwrap();
    let claim = claims.claim("c").await.unwrap();
    vec![Box::new((master, assigned, claims, claim))]
}

async fn assert_locked_out(outsider: &Client, path: &str) {
    let open = Acl::open_unsafe();
    let child = format!("{path}/child");
    let attempts = [
        ("read", outsider.get(path).await.map(drop)),
        ("list", outsider.get_children(path).await.map(drop)),
        ("write", outsider.set(path, "forged", -1).await.map(drop)),
        ("set the ACL of", outsider.set_acl(path, &open, -1).await.map(drop)),
        ("extend", outsider.create(&child, "", CreateMode::Persistent, &open).await.map(drop)),
    ];
    for (action, result) in attempts {
        // A znode that a recipe deleted after it was listed is not accessible either.
        let is_denied =
            result.as_ref().is_err_and(|error| error.is(NoAuth) || error.name() == "NO_NODE");
        assert!(is_denied, "another identity can {action} {path}: {result:?}");
    }
}

#[tokio::test]
async fn no_recipe_creates_a_znode_that_another_identity_can_access() {
    let server = Server::start().unwrap();
    let mut team = Vec::new();
    for user in ["app", "master", "worker"] {
        team.push(entry_for(&server, user).await);
    }
    // A renewed session must keep the option.
    let app = connect(&server, "app", team.clone()).await.renew().await.unwrap();
    let master = connect(&server, "master", team.clone()).await;
    let worker = connect(&server, "worker", team.clone()).await;
    let outsider = connect(&server, "outsider", Acl::open_unsafe()).await;
    // The server sends an event only if the watcher may read the znode. The outsider's watch
    // therefore also detects open znodes that exist only for a moment.
    let mut leaked = outsider.add_watch("/team", AddWatchMode::PersistentRecursive).await.unwrap();
    let mut seen = app.add_watch("/team", AddWatchMode::PersistentRecursive).await.unwrap();

    let _handles = (
        use_synchronization_recipes(&app, "/team").await,
        use_data_recipes(&app, "/team").await,
        use_job_recipes(&app, &master, &worker, "/team").await,
    );

    app.create("/team/open", "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    assert_eq!(leaked.next().await.unwrap().path, "/team/open");
    let events = std::iter::from_fn(|| seen.try_next());
    let mut created: BTreeSet<String> =
        events.filter(|event| event.kind == EventKind::Created).map(|event| event.path).collect();
    assert!(created.remove("/team/open"));
    for path in &created {
        assert_locked_out(&outsider, path).await;
    }
    let kinds = [
        "assign/w",
        "dead",
        "keys",
        "limits",
        "progress",
        "resting",
        "results",
        "schedules",
        "tasks",
    ];
    for kind in kinds {
        let parent = format!("/team/jobs/{kind}");
        let child = children(&app, &parent).await.pop().unwrap_or_else(|| panic!("no {kind}"));
        assert!(outsider.delete(&format!("{parent}/{child}"), -1).await.unwrap_err().is(NoAuth));
    }
}

#[tokio::test]
async fn clients_without_a_default_acl_give_every_znode_the_acl_of_the_queue() {
    let server = Server::start().unwrap();
    let mut team = Vec::new();
    let mut clients = Vec::new();
    for user in ["app", "master", "worker"] {
        team.push(entry_for(&server, user).await);
        clients.push(connect(&server, user, Acl::open_unsafe()).await);
    }
    let app = &clients[0];
    for path in ["/team", "/team/jobs", "/team/claims"] {
        app.create(path, "", CreateMode::Persistent, &team).await.unwrap();
    }
    let outsider = connect(&server, "outsider", Acl::open_unsafe()).await;
    let mut leaked = outsider.add_watch("/team", AddWatchMode::PersistentRecursive).await.unwrap();

    let _handles = use_job_recipes(app, &clients[1], &clients[2], "/team").await;

    // The first event that the outsider receives must be that of this open znode.
    app.create("/team/jobs/own", "", CreateMode::Persistent, &Acl::open_unsafe()).await.unwrap();
    assert_eq!(leaked.next().await.unwrap().path, "/team/jobs/own");
}

#[tokio::test]
async fn first_worker_with_an_alias_keeps_the_queue_protected() {
    let server = Server::start().unwrap();
    let team = [entry_for(&server, "shop").await];
    let client = connect(&server, "shop", Acl::open_unsafe()).await;
    client.create("/shop", "", CreateMode::Persistent, &team).await.unwrap();

    let app = AppHost::new("/shop").tasks(["new", "old"]).aliases([("old".into(), "new".into())]);
    let _worker = app.worker().start(&client).await.unwrap();

    let names = children(&client, "/shop").await;
    assert!(names.contains(&"aliases".to_owned()), "{names:?}");
    for name in names {
        assert_eq!(client.get_acl(&format!("/shop/{name}")).await.unwrap().0, team, "{name}");
    }
}

#[tokio::test]
async fn client_that_cannot_inherit_a_private_acl_is_refused() {
    let server = Server::start().unwrap();
    let owner = entry_for(&server, "owner").await;
    let web = entry_for(&server, "web").await;
    let operator = connect(&server, "owner", Acl::creator_all()).await;
    let client = connect(&server, "web", Acl::open_unsafe()).await;
    for (perms, below, reason) in [
        (Perms::ALL & !Perms::ADMIN, "", "may not copy"),
        (Perms::ALL & !Perms::WRITE, "", "would not let the client use"),
        (Perms::ALL & !Perms::ADMIN, "/new/jobs", "may not copy"),
        (Perms::ALL & !Perms::WRITE, "/new/jobs", "would not let the client use"),
    ] {
        let path = format!("/{perms}-{}", below.len());
        let acl = [owner.clone(), Acl { perms, ..web.clone() }];
        operator.create(&path, "", CreateMode::Persistent, &acl).await.unwrap();
        let queue = TaskQueue::new(client.clone(), &format!("{path}{below}"));
        let error = queue.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap_err();
        assert!(error.is(NoAuth) && error.message().contains(reason), "{error}");
        let app = AppHost::new(format!("{path}{below}")).tasks(["job"]);
        assert!(app.worker().start(&client).await.unwrap_err().is(NoAuth));
        for child in children(&operator, &path).await {
            assert_eq!(operator.get_acl(&format!("{path}/{child}")).await.unwrap().0, acl);
        }
    }
}

#[tokio::test]
async fn public_queue_with_an_administrator_takes_jobs() {
    let server = Server::start().unwrap();
    let public = Acl::new(Perms::ALL & !Perms::ADMIN, "world", "anyone");
    let acl = [public, entry_for(&server, "owner").await];
    let client = connect(&server, "web", Acl::open_unsafe()).await;
    client.create("/jobs", "", CreateMode::Persistent, &acl).await.unwrap();
    let queue = TaskQueue::new(client, "/jobs");
    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap();
    queue.claim("w").await.unwrap().complete(Bytes::new()).await.unwrap();
    assert!(queue.result(&job).await.unwrap().result.is_ok());
}

#[tokio::test]
async fn worker_that_loses_the_acl_stores_its_outcome_privately_and_fails() {
    let server = Server::start().unwrap();
    let mut warnings = Warnings::collect();
    let team = [entry_for(&server, "owner").await, entry_for(&server, "web").await];
    let owner = connect(&server, "owner", Acl::open_unsafe()).await;
    owner.create("/jobs", "", CreateMode::Persistent, &team).await.unwrap();
    let _master = start_master(&owner, "/jobs", "m").await;
    let web = connect(&server, "web", Acl::open_unsafe()).await;
    let worker = start_worker(&web, "/jobs", "w", 1).await;
    let job = pinfold_recipes::submit(&owner, "/jobs", "").await.unwrap();
    let assignment = next_assignment(&worker).await;

    let reduced = [team[0].clone(), Acl { perms: Perms::ALL & !Perms::ADMIN, ..team[1].clone() }];
    owner.set_acl("/jobs/tasks", &reduced, -1).await.unwrap();
    warnings.wait_for("stopping the worker").await;
    worker.complete(&assignment, Bytes::new()).await.unwrap();

    assert!(worker.next().await.is_none());
    assert!(worker.stop().await.unwrap_err().is(NoAuth));
    assert_eq!(owner.get_acl(&format!("/jobs/results/{job}")).await.unwrap().0, team);
}

#[tokio::test]
async fn reads_create_no_queue() {
    let server = Server::start().unwrap();
    let client = connect(&server, "reader", Acl::open_unsafe()).await;
    let queue = TaskQueue::new(client.clone(), "/jobs");
    let mut results = queue.results();
    queue.metrics().await.unwrap();
    assert_eq!(queue.forget_results(std::time::Duration::ZERO).await.unwrap(), 0);
    assert_eq!(client.exists("/jobs").await.unwrap(), None);

    let job = queue.submit_with(Bytes::new(), TaskOptions::new()).await.unwrap();
    queue.claim("w").await.unwrap().complete(Bytes::new()).await.unwrap();
    assert_eq!(results.next().await.unwrap().unwrap().job, job);
}

#[tokio::test]
async fn job_runs_once_its_acl_is_repaired() {
    let server = Server::start().unwrap();
    let mut warnings = Warnings::collect();
    let team = vec![entry_for(&server, "shop").await, entry_for(&server, "web").await];
    let shop = connect(&server, "shop", team.clone()).await;
    let web = connect(&server, "web", Acl::creator_all()).await;
    let _master = start_master(&shop, "/assigned", "m").await;
    let worker = start_worker(&shop, "/assigned", "w", 1).await;
    let claims = TaskQueue::new(shop.clone(), "/claimed");
    // After one job, the master and the claiming worker have listed their queues.
    for root in ["/assigned", "/claimed"] {
        pinfold_recipes::submit(&shop, root, "").await.unwrap();
    }
    worker.complete(&next_assignment(&worker).await, Bytes::new()).await.unwrap();
    claims.claim("w").await.unwrap().complete(Bytes::new()).await.unwrap();
    let claim = tokio::spawn(async move { claims.claim("w").await.map(drop) });

    let mut paths = Vec::new();
    for root in ["/assigned", "/claimed"] {
        let job = pinfold_recipes::submit(&web, root, "").await.unwrap();
        paths.push(format!("{root}/tasks/{job}"));
    }
    warnings.wait_for("NO_AUTH").await;
    for path in paths {
        web.set_acl(&path, &team, -1).await.unwrap();
    }
    next_assignment(&worker).await;
    claim.await.unwrap().unwrap();
}

#[tokio::test]
async fn pause_gets_the_acl_of_the_queue_instead_of_the_operators() {
    for operator_acl in [Acl::creator_all(), Acl::open_unsafe()] {
        let server = Server::start().unwrap();
        let team = vec![entry_for(&server, "shop").await, entry_for(&server, "operator").await];
        let shop = connect(&server, "shop", team.clone()).await;
        let _master = start_master(&shop, "/jobs", "m").await;
        let operator = TaskQueue::new(connect(&server, "operator", operator_acl).await, "/jobs");
        for _ in 0..2 {
            operator.pause().await.unwrap();
            operator.pause_worker("w").await.unwrap();
        }
        assert!(TaskQueue::new(shop.clone(), "/jobs").is_paused().await.unwrap());
        for path in ["/jobs/paused", "/jobs/resting", "/jobs/resting/w"] {
            assert_eq!(shop.get_acl(path).await.unwrap().0, team, "{path}");
        }
    }
}

#[tokio::test]
async fn operator_who_may_only_read_the_workers_can_pause_them() {
    let server = Server::start().unwrap();
    let client = connect(&server, "operator", Acl::open_unsafe()).await;
    let queue = TaskQueue::new(client.clone(), "/jobs");
    queue.pause().await.unwrap();
    let read_only = [Acl::new(Perms::READ, "world", "anyone")];
    client.set_acl("/jobs/workers", &read_only, -1).await.unwrap();
    for worker in ["a", "a", "b"] {
        queue.pause_worker(worker).await.unwrap();
    }
    queue.resume_worker("a").await.unwrap();
    assert_eq!(children(&client, "/jobs/resting").await, ["b"]);
}

#[tokio::test]
async fn recipes_work_below_ancestors_that_the_client_cannot_read() {
    let server = Server::start().unwrap();
    let operator = connect(&server, "operator", Acl::creator_all()).await;
    ensure_path(&operator, "/teams/shop").await.unwrap();
    operator.set_acl("/teams/shop", &[entry_for(&server, "shop").await], -1).await.unwrap();
    operator.set_acl("/", &Acl::client_default(), -1).await.unwrap();
    let shop = connect(&server, "shop", Acl::creator_all()).await;
    ensure_path(&shop, "/teams/shop/a/b").await.unwrap();
    let denied = ensure_path(&shop, "/teams/search/a").await.unwrap_err();
    assert_eq!((denied.name(), denied.path()), ("NO_AUTH", Some("/teams/search")));
}

#[tokio::test]
async fn unusable_default_acl_is_explained() {
    let server = Server::start().unwrap();
    let with =
        |default_acl| Client::connect(Options { default_acl, ..Options::new(server.address()) });
    let password = vec![Acl::new(Perms::ALL, "digest", "shop:hunter2")];
    for (acl, reason) in [(Vec::new(), "it is empty"), (password, "USER:HASH")] {
        let message = with(acl).await.unwrap_err().to_string();
        assert!(message.contains(reason) && !message.contains("hunter2"), "{message}");
    }
    let client = with(Acl::creator_all()).await.unwrap();
    let anonymous = ensure_path(&client, "/a").await.unwrap_err();
    assert!(anonymous.is(InvalidAcl) && anonymous.message().contains("no identity"), "{anonymous}");
    client.add_auth("digest", "shop:secret").await.unwrap();
    ensure_path(&client, "/a").await.unwrap();
}

#[tokio::test]
async fn submitter_that_cannot_read_the_root_creates_no_queue() {
    let server = Server::start().unwrap();
    let acl = [
        entry_for(&server, "admin").await,
        Acl { perms: Perms::CREATE | Perms::WRITE, ..entry_for(&server, "web").await },
    ];
    let admin = connect(&server, "admin", Acl::open_unsafe()).await;
    admin.create("/shop", "", CreateMode::Persistent, &acl).await.unwrap();

    let web = connect(&server, "web", Acl::open_unsafe()).await;
    let error = pinfold_recipes::submit(&web, "/shop", "").await.unwrap_err();
    assert!(error.is(NoAuth), "{error}");
    assert!(children(&admin, "/shop").await.is_empty());
}
