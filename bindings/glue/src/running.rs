//! The recipes of one client. `executor` runs their operations, and `registry` keeps their handles.
//!
//! Some operations start a recipe that keeps running after the operation completes, such as a held
//! lock or a worker. The recipe is identified by a handle, which equals the ticket of the operation
//! that started it. A binding can therefore register callbacks for the handle before any event
//! arrives.

mod executor;
mod held;
mod hosted_worker;
mod ordering;
mod path_cache;
mod recipe;
mod registry;
mod services;
mod works;

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use executor::{Pending, Submission};
use futures::FutureExt;
use futures::future::{join, join_all};
pub(crate) use held::{Held, Resource};
pub(crate) use hosted_worker::{HostedWorker, WorkerKind, revocation_reason};
pub(crate) use ordering::Ordering;
use path_cache::PathCache;
use pinfold_client as core;
use pinfold_recipes::{Counter, LockingQueue, PriorityQueue, TaskQueue};
use pinfold_system::internal::lock;
pub(crate) use recipe::{AnyRunning, Recipe, Running};
use registry::LostRecipe;
use rustc_hash::FxHashMap;
use services::Services;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use works::Work;

use crate::inbox::Inbox;
use crate::invocation::Invocation;
use crate::{Error, RecipeEvent, RecipeEventKind};

/// The maximum time that a closing client waits for each recipe to shut down.
///
/// A recipe cannot shut down cleanly if the session has ended. The recipe leaves nothing behind in
/// that case, because the server deletes the session's ephemeral znodes.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum time that we keep an unused counter or queue object in the cache.
///
/// We keep this time short because a cached counter object owns a child znode under the counter.
/// The counter's znode cannot be deleted while that child exists.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The pending recipe operations and running recipes of one client.
pub(crate) struct Recipes {
    pub(crate) session: core::Client,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) runtime: Handle,
    pub(crate) running: Mutex<FxHashMap<u64, Box<dyn AnyRunning>>>,
    /// The application's work that may be running, by ticket.
    works: Mutex<FxHashMap<u64, Work>>,
    /// The highest ticket of a request that has timed out, or 0.
    last_timed_out: AtomicU64,
    pub(crate) services: Services,
    pub(crate) counters: PathCache<Counter>,
    queues: PathCache<PriorityQueue>,
    pub(crate) locking_queues: PathCache<LockingQueue>,
    /// The task queue objects, which are never evicted. Dropping a `TaskQueue` would unregister the
    /// worker that claims jobs through it.
    task_queues: PathCache<TaskQueue>,
    /// Becomes `true` when the client closes, which aborts all pending operations.
    closing: watch::Sender<bool>,
    /// The operations that have not completed, by ticket.
    pending: Mutex<FxHashMap<u64, Pending>>,
    /// Sends operations to the executor task. This is `None` once the client is closing.
    ops: Mutex<Option<mpsc::UnboundedSender<Submission>>>,
    /// The task that runs the operations. It exits when the channel is closed and the last
    /// operation has completed.
    executor: Mutex<Option<JoinHandle<()>>>,
    /// The recipes that most recently lost their resource. The newest comes first.
    lost: Mutex<VecDeque<LostRecipe>>,
    /// Whether we return taken items to their queues. If this flag is set, the binding does not
    /// receive the items that operations take.
    is_requeuing: Mutex<bool>,
}

impl Recipes {
    pub(crate) fn new(session: core::Client, inbox: Arc<Inbox>, runtime: Handle) -> Arc<Recipes> {
        let (ops, receiver) = mpsc::unbounded_channel();
        let recipes = Arc::new(Recipes {
            session,
            inbox,
            runtime: runtime.clone(),
            running: Mutex::default(),
            works: Mutex::default(),
            last_timed_out: AtomicU64::new(0),
            services: Services::default(),
            counters: PathCache::default(),
            queues: PathCache::default(),
            locking_queues: PathCache::default(),
            task_queues: PathCache::default(),
            closing: watch::Sender::new(false),
            pending: Mutex::default(),
            ops: Mutex::new(Some(ops)),
            executor: Mutex::default(),
            lost: Mutex::default(),
            is_requeuing: Mutex::default(),
        });
        let executor = runtime.spawn(recipes.clone().run_executor(receiver));
        *lock(&recipes.executor) = Some(executor);
        runtime.spawn(Recipes::evict_idle_paths(Arc::downgrade(&recipes)));
        recipes
    }

    /// Periodically evicts unused counter and queue objects, until the client is dropped.
    ///
    /// Without eviction, the caches could grow without bound. For example, an application might use
    /// a separate counter path for each of its users.
    async fn evict_idle_paths(recipes: Weak<Recipes>) {
        loop {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            let Some(recipes) = recipes.upgrade() else { return };
            recipes.counters.evict_unused(|_| true);
            recipes.locking_queues.evict_unused(|_| true);
            // A queue object may still be returning items to its queue. We keep such an object
            // cached, because `shutdown` uses the object to wait until the items are back.
            recipes.queues.evict_unused(|queue| queue.settled().now_or_never().is_some());
        }
    }

    /// Returns a receiver whose value becomes `true` when the client closes.
    pub(crate) fn closing(&self) -> watch::Receiver<bool> {
        self.closing.subscribe()
    }

    /// Aborts all pending operations and stops all running recipes, waiting for both to finish.
    ///
    /// The application has up to `notice` to learn that a hold has ended before it is released. If
    /// work still uses a recipe after that time, only the returned future stops that recipe, once
    /// the work has ended.
    pub(crate) async fn shutdown(&self, notice: Duration) -> impl Future<Output = ()> + use<> {
        // Operations end first, because one that is still pending could start another recipe.
        self.closing.send_replace(true);
        lock(&self.ops).take();
        let executor = lock(&self.executor).take();
        if let Some(executor) = executor {
            // Operations catch their own panics, so there is no error to handle.
            let _ = executor.await;
        }

        // An aborted `take` operation may have just removed an item from its queue. Only this
        // session can put the item back, so we keep the session open until the item is back.
        let queues = self.queues.all();
        let settled = join_all(queues.iter().map(|queue| queue.settled()));
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, settled).await;

        let running: Vec<_> = lock(&self.running).drain().collect();
        let ends = running
            .into_iter()
            .map(|(recipe, running)| self.end_at_shutdown(recipe, running, notice));
        // An aborted `claim` operation may also have taken a job that only this session can return
        // without using an attempt.
        let task_queues = self.task_queues.all();
        let returns = join_all(task_queues.iter().map(|queue| queue.settled()));
        let (in_use, _) =
            join(join_all(ends), tokio::time::timeout(SHUTDOWN_TIMEOUT, returns)).await;

        let end_after_use = |running: Box<dyn AnyRunning>| async move {
            running.wait_until_unused().await;
            let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, running.abandon()).await;
        };
        let last_ends: Vec<_> = in_use.into_iter().flatten().map(end_after_use).collect();
        join_all(last_ends).map(drop)
    }

    /// Ends a recipe of a closing client. A hold reports its end before it is released, so that the
    /// application can stop its work before another client takes over. Returns the recipe instead
    /// if its work has not ended in time.
    async fn end_at_shutdown(
        &self,
        recipe: u64,
        running: Box<dyn AnyRunning>,
        notice: Duration,
    ) -> Option<Box<dyn AnyRunning>> {
        let is_hold = running.is_hold();
        if is_hold {
            running.stop_events().await;
            self.inbox.push_loss(recipe, RecipeEvent::of(RecipeEventKind::Ended));
            let stopped = join(self.inbox.wait_for_loss_delivery(), running.wait_until_unused());
            let _ = tokio::time::timeout(notice, stopped).await;
            if running.is_in_use() {
                return Some(running);
            }
        }

        // Report the recipe as ended even after a failure or timeout. Closing the session
        // cleans up whatever is left.
        let _ = tokio::time::timeout(SHUTDOWN_TIMEOUT, running.abandon()).await;
        if is_hold {
            self.services.record_end(recipe);
        } else {
            self.emit_ended(recipe, None);
        }
        None
    }

    pub(crate) fn queue(&self, path: String) -> Arc<PriorityQueue> {
        self.queues.get_or_create(path, |path| PriorityQueue::new(self.session.clone(), path))
    }

    /// Returns the task queue at the `root` of a call.
    pub(crate) fn task_queue(&self, call: &mut Invocation) -> Result<Arc<TaskQueue>, Error> {
        Ok(self.task_queue_at(call.text("root")?))
    }

    pub(crate) fn task_queue_at(&self, root: String) -> Arc<TaskQueue> {
        self.task_queues.get_or_create(root, |root| TaskQueue::new(self.session.clone(), root))
    }
}
