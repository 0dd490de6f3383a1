//! Producer and consumer workloads for the plain, priority and locking queues.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::{Client, Error, MultiOp};
use pinfold_recipes::{
    Consumption, DEFAULT_PRIORITY, LockingQueue, PriorityQueue, Queue, QueueItem,
};
use tokio::time::{sleep, timeout};

use super::User;
use crate::Random;
use crate::checks::payload::last_u64;
use crate::checks::recipes::exclusion::Share;
use crate::world::phase::Phase;

/// The path of the locking queue, whose items stay in the queue while they are processed.
const LOCKING: &str = "/jobs";

/// A handle to each of the three queues.
struct Queues {
    plain: Queue,
    priority: PriorityQueue,
    locking: LockingQueue,
}

/// An item received from one of the queues.
enum Taken {
    Item { item: QueueItem, has_priority: bool },
    Locked(Box<Consumption>),
}

impl Queues {
    fn new(client: &Client) -> Queues {
        Queues {
            plain: Queue::new(client.clone(), "/plain"),
            priority: PriorityQueue::new(client.clone(), "/ranks"),
            locking: LockingQueue::new(client.clone(), LOCKING),
        }
    }

    async fn put(&self, random: &mut Random, data: Vec<Bytes>) -> Result<(), Error> {
        match random.below(3) {
            0 => self.plain.put_many(data).await,
            1 => self.priority.put_many(data, random.below(3) as u16).await,
            _ => self.locking.put_many(data, DEFAULT_PRIORITY).await,
        }
    }

    async fn take(&self, queue: u64) -> Result<Taken, Error> {
        match queue % 3 {
            0 => Ok(Taken::Item { item: self.plain.take().await?, has_priority: false }),
            1 => Ok(Taken::Item { item: self.priority.take().await?, has_priority: true }),
            _ => Ok(Taken::Locked(Box::new(self.locking.consume().await?))),
        }
    }
}

/// Repeatedly enqueues items, creating new queue handles every few operations.
pub(super) async fn put((mut user, mut random): (User, Random)) {
    while user.phase.is_busy() {
        let queues = Queues::new(&user.client);
        for _ in 0..1 + random.below(12) {
            if !user.phase.is_busy() {
                return;
            }
            if let Err(error) = user.put_items(&queues, &mut random).await {
                user.recover("putting an item", error).await;
                break;
            }
            sleep(Duration::from_millis(random.below(3000))).await;
        }
    }
}

/// Consumes items until `Phase::Closing`, creating new queue handles every few operations. The
/// consumer stays on one queue until a `take` times out.
pub(super) async fn take((mut user, mut random): (User, Random)) {
    let (mut queue, mut previous) = (random.below(3), None);
    while !user.phase.is_closing() {
        let queues = Queues::new(&user.client);
        for _ in 0..1 + random.below(12) {
            let max_wait = Duration::from_millis(500 + random.below(2000));
            // Cancelling a `take` must not lose an item.
            let taken = tokio::select! {
                taken = queues.take(queue) => taken,
                () = sleep(max_wait) => {
                    queue += 1;
                    continue;
                }
                () = user.phase.reached(Phase::Closing) => break,
            };
            let done = match taken {
                Ok(Taken::Item { item, has_priority }) => {
                    user.keep_or_put_back(&queues, item, has_priority, &mut random).await
                }
                Ok(Taken::Locked(item)) => {
                    if let Some((check, token)) = previous.replace((item.check(), item.token())) {
                        user.write_after_the_end(check, token).await;
                    }
                    user.consume(*item, &mut random).await
                }
                Err(error) => Err(error),
            };
            if let Err(error) = done {
                user.recover("taking an item", error).await;
                break;
            }
        }
    }
}

impl User {
    async fn put_items(&mut self, queues: &Queues, random: &mut Random) -> Result<(), Error> {
        let first = self.serial + 1;
        self.serial += if random.one_in(4) { 3 } else { 1 };
        let serials = first..=self.serial;
        let items = serials.clone().map(|serial| Bytes::copy_from_slice(&serial.to_be_bytes()));
        let max_wait = Duration::from_millis(200 + random.below(10_000));
        let putting = queues.put(random, items.collect());
        // After a timeout the items may or may not be enqueued, but they must not be duplicated.
        let Ok(result) = timeout(max_wait, putting).await else { return Ok(()) };
        for serial in serials {
            let result = result.as_ref().map_err(Clone::clone);
            self.check(|checks| checks.outcomes.check_result(serial, result));
        }
        result
    }

    /// Checks a received item, and occasionally puts it back into its queue.
    async fn keep_or_put_back(
        &mut self,
        queues: &Queues,
        item: QueueItem,
        has_priority: bool,
        random: &mut Random,
    ) -> Result<(), Error> {
        let (session, serial) = (self.session(), last_u64(&item.data, 0).unwrap_or_default());
        self.check(|checks| checks.recipes.items.check_taken(&item.path, serial));
        if !random.one_in(8) {
            return Ok(());
        }
        self.recorder.with(|checks| checks.recipes.items.on_put_back(serial, session));
        if has_priority {
            queues.priority.put_back(item).await
        } else {
            queues.plain.put_back(item).await
        }
    }

    /// Sends a write that is guarded by the `check` of a claim that has ended. The claim that this
    /// user has now may have the same name.
    async fn write_after_the_end(&mut self, check: MultiOp, token: i64) {
        let client = self.client.clone();
        self.write(LOCKING, token, |ops| client.multi([vec![check], ops].concat())).await;
    }

    /// Processes an item of the locking queue, and then completes, releases or drops it.
    async fn consume(&mut self, item: Consumption, random: &mut Random) -> Result<(), Error> {
        let (path, token) = (item.item().path.clone(), item.token());
        for _ in 0..1 + random.below(3) {
            if item.is_held() {
                self.check_held(&path, Share::EXCLUSIVE, token);
            }
            if random.one_in(4) {
                self.write(LOCKING, token, |ops| item.write(ops)).await;
            }
            sleep(Duration::from_millis(random.below(100))).await;
        }
        if self.phase.is_busy() && random.one_in(8) {
            self.revoke_item(&format!("{LOCKING}/taken")).await;
        }
        match random.below(8) {
            0 => return item.release().await,
            1 => {
                drop(item);
                return Ok(());
            }
            _ => {}
        }
        let result = item.complete().await;
        self.check(|checks| {
            checks.recipes.items.commits.check_result(&path, token, result.clone())
        });
        result.or_else(|error| if error.name() == "CLAIM_LOST" { Ok(()) } else { Err(error) })
    }
}
