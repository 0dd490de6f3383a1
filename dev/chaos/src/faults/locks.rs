//! Checks that a lock never has two holders.
//!
//! Each server has a lock of its own. One contender only connects to that server and keeps the lock
//! for as long as it can, so that every fault meets a holder. A rival that can use any server waits
//! for the lock, and hands it back at once.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use anyhow::Result;
use pinfold_recipes::{Hold, Lock};
use tokio::task::JoinSet;

use crate::cluster::Cluster;
use crate::harness::connect;

/// The shortest timeout that the servers allow, so that most faults outlast it.
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
/// The time for which a rival keeps the lock, and for which a contender waits after an error.
const PAUSE: Duration = Duration::from_millis(100);

/// The results recorded by the clients that contend for the lock.
#[derive(Clone, Debug, Default)]
pub(super) struct Record {
    pub(super) acquisitions: u64,
    pub(super) violations: Vec<String>,
    /// The holds that their contenders have not dropped yet, each with the path of its lock.
    holds: Vec<(String, Weak<Hold>)>,
}

/// The running contenders. Dropping this value aborts them.
pub(super) struct Contenders {
    record: Arc<Mutex<Record>>,
    _tasks: JoinSet<()>,
}

impl Contenders {
    pub(super) fn start(cluster: &Cluster) -> Contenders {
        let (record, mut tasks) = (Arc::<Mutex<Record>>::default(), JoinSet::new());
        for id in cluster.ids() {
            let roles = [(cluster.hosts([id]), true), (cluster.hosts(cluster.ids()), false)];
            for (hosts, keeps) in roles {
                let (path, record) = (format!("/chaos-lock-{id}"), record.clone());
                tasks.spawn(async move {
                    // Errors are expected: the session ends whenever a fault outlasts it.
                    while contend(&hosts, &path, keeps, &record).await.is_err() {
                        tokio::time::sleep(PAUSE).await;
                    }
                });
            }
        }
        Contenders { record, _tasks: tasks }
    }

    pub(super) fn record(&self) -> MutexGuard<'_, Record> {
        lock(&self.record)
    }
}

fn lock(record: &Mutex<Record>) -> MutexGuard<'_, Record> {
    record.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Acquires the lock again and again in one session, until that session ends.
async fn contend(hosts: &str, path: &str, keeps: bool, record: &Mutex<Record>) -> Result<()> {
    let recipe = Lock::new(connect(hosts, SESSION_TIMEOUT).await?, path);
    loop {
        let hold = Arc::new(recipe.acquire(Default::default()).await?);
        lock(record).add(path, &hold);
        if keeps {
            drop(hold.lost().await)
        } else {
            tokio::time::sleep(PAUSE).await
        }
        // Dropping the hold releases it. The mutex keeps `add` from prolonging it.
        let _record = lock(record);
        drop(hold);
    }
}

impl Record {
    fn add(&mut self, path: &str, hold: &Arc<Hold>) {
        self.acquisitions += 1;
        self.holds.retain(|(_, hold)| hold.strong_count() > 0);
        let others = self.holds.iter().filter(|(other, _)| other == path);
        for other in others.filter_map(|(_, hold)| hold.upgrade()) {
            if other.is_held() && hold.is_held() {
                let (first, second) = (other.token(), hold.token());
                self.violations.push(format!("{path} has two holders: {first:#x} and {second:#x}"));
            }
        }
        self.holds.push((path.to_owned(), Arc::downgrade(hold)));
    }
}
