//! The Rust program of the `outages` scenario. See `../src/outages.rs` for the protocol.

use std::io::BufRead;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use pinfold_client::{Client, Error, Options};
use pinfold_recipes::{
    Assignment, Counter, Failure, Group, LeaderElection, Lock, Master, MasterOptions, Membership,
    NodeMode, Partitioner, PersistentNode, Queue, TaskOptions, TaskQueue, TreeCache, Worker,
    WorkerOptions, ensure_path,
};
use tokio::time::{sleep, timeout};

const ROOT: &str = "/rust";
/// Maximum time for one recipe to work again after an outage.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(50);
/// Maximum duration of a single attempt. An attempt can block on the server or on another task.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);

/// The recipes that the program creates at startup and uses until it exits.
struct Recipes {
    client: Client,
    cache: TreeCache,
    _persistent_node: PersistentNode,
    group: Group,
    member: Membership,
    shards: Arc<Partitioner>,
    election: LeaderElection,
    lock: Lock,
    counter: Counter,
    queue: Queue,
    tasks: TaskQueue,
    master: Master,
    worker: Arc<Worker>,
}

fn path(name: &str) -> String {
    format!("{ROOT}/{name}")
}

/// Retries `attempt` until it returns `true`, because the server may still be restarting.
async fn retry(name: &str, mut attempt: impl AsyncFnMut() -> Result<bool, Error>) -> Result<()> {
    let started = Instant::now();
    loop {
        let outcome = attempt().await;
        if matches!(outcome, Ok(true)) {
            return Ok(());
        }
        if started.elapsed() > RECOVERY_TIMEOUT {
            bail!("{name}: {outcome:?}");
        }
        sleep(Duration::from_millis(20)).await;
    }
}

/// Awaits `work`, or returns `None` after [`ATTEMPT_TIMEOUT`].
async fn with_timeout<T>(work: impl Future<Output = Result<T, Error>>) -> Result<Option<T>, Error> {
    timeout(ATTEMPT_TIMEOUT, work).await.ok().transpose()
}

impl Recipes {
    async fn new(hosts: String) -> Result<Recipes> {
        let mut options = Options::new(hosts);
        options.session_timeout = Duration::from_secs(1);
        options.renew_session = true;
        let client = Client::connect(options).await?;
        let (group, handle) = (Group::new(client.clone(), &path("group")), || client.clone());
        let items = ["a".to_owned(), "b".to_owned()];
        let shards = Partitioner::start(&client, &path("shards"), "rust", items, 1).await?;
        let mut master = MasterOptions::new("m");
        master.retention = Some(Duration::from_secs(1));
        let worker = Worker::start(&client, &path("tasks"), WorkerOptions::new("w", 4)).await?;
        let recipes = Recipes {
            cache: TreeCache::start(handle(), &path("conf"), None)?,
            _persistent_node: PersistentNode::start(
                &client,
                &path("kept"),
                "",
                NodeMode::Ephemeral,
            )?,
            member: group.join("rust", Bytes::new(), 1).await?,
            group,
            shards: Arc::new(shards),
            election: LeaderElection::new(handle(), &path("election")),
            lock: Lock::new(handle(), &path("lock")),
            counter: Counter::new(handle(), &path("counter")),
            queue: Queue::new(handle(), &path("queue")),
            tasks: TaskQueue::new(handle(), &path("tasks")),
            master: Master::start(&client, &path("tasks"), master).await?,
            worker: Arc::new(worker),
            client: handle(),
        };
        recipes.spawn_tasks();
        Ok(recipes)
    }

    /// Spawns three background tasks, which run the worker, poll the partitioner and take part in
    /// the election.
    fn spawn_tasks(&self) {
        let (worker, shards) = (self.worker.clone(), self.shards.clone());
        let echo = async |job: Assignment| Ok::<_, Failure>(job.payload);
        tokio::spawn(async move { worker.serve(echo).await });
        tokio::spawn(async move { while shards.next().await.is_some() {} });
        let election = self.election.clone();
        tokio::spawn(async move {
            election.lead("rust", async |_| std::future::pending::<()>().await).await
        });
    }

    async fn rejoin(&mut self) -> Result<bool, Error> {
        if !self.member.is_member() {
            match with_timeout(self.group.join("rust", Bytes::new(), 1)).await? {
                Some(member) => self.member = member,
                None => return Ok(false),
            }
        }
        Ok(self.group.members().await?.iter().any(|member| member.id == "rust"))
    }

    async fn put_and_take(&self, text: &Bytes) -> Result<bool, Error> {
        self.queue.put(text.clone()).await?;
        while let Some(item) = with_timeout(self.queue.take()).await? {
            if item.data == *text {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn work(&self, text: &Bytes) -> Result<bool, Error> {
        let job = self.tasks.submit_with(text.clone(), TaskOptions::new()).await?;
        let result = with_timeout(self.tasks.result(&job)).await?;
        Ok(result.is_some_and(|result| result.result.as_ref() == Ok(text)))
    }

    async fn check(&mut self, text: Bytes) -> Result<()> {
        let (client, conf) = (self.client.clone(), path("conf"));
        retry("writing", async || {
            ensure_path(&client, &conf).await?;
            client.set(&conf, text.clone(), -1).await.map(|_| true)
        })
        .await?;
        let cached = async || Ok(self.cache.get(&conf).is_some_and(|node| node.data == text));
        retry("the cache", cached).await?;
        let exists = async || Ok(client.exists(&path("kept")).await?.is_some());
        retry("the persistent node", exists).await?;
        retry("the member", async || self.rejoin().await).await?;
        retry("the shards", async || Ok(self.shards.held().len() == 2)).await?;
        let is_leader = async || {
            let leader = self.election.leader().await?;
            Ok(leader.is_some_and(|leader| leader.data == "rust"))
        };
        retry("the election", is_leader).await?;
        retry("the lock", async || match with_timeout(self.lock.acquire(Bytes::new())).await? {
            Some(hold) => hold.release().await.map(|()| true),
            None => Ok(false),
        })
        .await?;
        retry("the counter", async || Ok(self.counter.add(1).await? > 0)).await?;
        retry("the queue", async || self.put_and_take(&text).await).await?;
        retry("a task", async || self.work(&text).await).await
    }
}

#[tokio::main]
async fn main() -> Result<()> {
    let hosts = std::env::args().nth(1).context("usage: pinfold-outages HOSTS")?;
    let mut recipes = Recipes::new(hosts).await?;
    for line in std::io::stdin().lock().lines() {
        let line = line?;
        let Some(text) = line.strip_prefix("check ") else { break };
        match recipes.check(Bytes::from(text.to_owned())).await {
            Ok(()) => println!("ok"),
            Err(error) => println!("failed: {error:#}"),
        }
    }
    let Recipes { client, master, .. } = recipes;
    master.stop().await?;
    client.close().await?;
    Ok(())
}
