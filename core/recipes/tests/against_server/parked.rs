//! Tests that a call whose future is left unpolled, as `select!` and `buffer_unordered` leave it,
//! delays no other caller.

use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{LocalBoxFuture, join_all, poll_fn};
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use pinfold_client::{Client, Error};
use pinfold_recipes::app::{App, Task};
use pinfold_recipes::internal::outbox::{Row, RowId};
use pinfold_recipes::internal::{CallReceipts, JobBatch};
use pinfold_recipes::{
    Barrier, Counter, Group, JobId, LockingQueue, MAX_PAYLOAD, PriorityQueue, PurgeOptions, Queue,
    ScheduleDefinition, Schedules, TaskLimit, TaskOptions, TaskQueue, Timing, delete_tree,
    put_data,
};
use tokio::time::timeout;

use crate::fixture::Fixture;

/// Each case is parked after every number of polls up to this one, because some calls only reach
/// the state that they share after several requests.
const MAX_POLLS: usize = 8;

/// The setting of one run of a case.
struct Scene {
    client: Client,
    hosts: String,
    root: String,
    polls: usize,
}

impl Scene {
    /// Stops polling `parked` until `other` has finished, and then requires both to succeed.
    async fn park<A, B>(
        &self,
        parked: impl Future<Output = Result<A, Error>>,
        other: impl Future<Output = Result<B, Error>>,
    ) -> Result<(), Error> {
        let mut parked = pin!(parked);
        let mut polls = 0;
        let early = poll_fn(|context| {
            polls += 1;
            match parked.poll_unpin(context) {
                Poll::Pending if polls < self.polls => Poll::Pending,
                polled => Poll::Ready(polled),
            }
        });
        let early = early.await;

        other.await?;
        match early {
            Poll::Ready(outcome) => outcome.map(drop),
            Poll::Pending => parked.await.map(drop),
        }
    }

    fn jobs(&self) -> TaskQueue {
        TaskQueue::new(self.client.clone(), &self.root)
    }

    fn locking_queue(&self) -> LockingQueue {
        LockingQueue::new(self.client.clone(), &self.root)
    }

    /// Returns the schedules of a queue that has the schedule `daily`.
    async fn schedules(&self) -> Result<Schedules, Error> {
        let schedules = Schedules::new(self.client.clone(), &self.root);
        schedules.add(&daily()).await?;
        Ok(schedules)
    }

    /// Returns a queue with two dead letters.
    async fn dead_letters(&self) -> Result<(TaskQueue, Vec<JobId>), Error> {
        let queue = self.jobs();
        let jobs = queue.submit_many(vec![Bytes::new(); 2]).await?;
        for job in &jobs {
            queue.cancel(job, "unwanted").await?;
        }
        Ok((queue, jobs))
    }
}

fn daily() -> ScheduleDefinition {
    ScheduleDefinition::new("daily", Timing::Every { every_ms: 86_400_000 })
}

fn keyed() -> TaskOptions {
    TaskOptions::new().key("key")
}

async fn submit(queue: &TaskQueue) -> Result<JobId, Error> {
    queue.submit_with(Bytes::new(), TaskOptions::new()).await
}

/// Submits a job with a key on behalf of the running job `parent`.
async fn submit_once(queue: &TaskQueue, parent: &JobId) -> Result<Vec<JobId>, Error> {
    let name = CallReceipts::new(parent.clone()).take("", "", b"", "", &[]);
    JobBatch::new(vec![(Bytes::new(), keyed())])?.with_receipts(&[name])?.submit(queue).await
}

/// Waits for the result of a job that was never submitted.
async fn expect_missing(queue: &TaskQueue) -> Result<(), Error> {
    let missing = JobId::parse("t-0000000009").unwrap();
    assert_eq!(queue.result(&missing).await.unwrap_err().name(), "NO_NODE");
    Ok(())
}

type Case = fn(&Scene) -> LocalBoxFuture<'_, Result<(), Error>>;

/// Builds the table of cases from their names and bodies.
macro_rules! cases {
    ($($name:literal => |$scene:ident| $body:block)*) => {
        &[$(($name, |$scene| Box::pin(async move $body))),*]
    };
}

const CASES: &[(&str, Case)] = cases! {
    "TaskQueue::submit" => |scene| {
        let queue = scene.jobs();
        scene.park(submit(&queue), submit(&queue)).await
    }
    "TaskQueue::submit that is sent again" => |scene| {
        let queue = scene.jobs();
        submit(&queue).await?;
        delete_tree(&scene.client, &format!("{}/submitters", scene.root)).await?;
        scene.park(submit(&queue), submit(&queue)).await
    }
    "App::submit_with a key" => |scene| {
        const RUN: Task<(), ()> = Task::new("run");
        let app = App::builder(&scene.root).hosts(&scene.hosts).build()?;
        scene.park(app.submit_with(RUN, (), keyed()), app.submit_with(RUN, (), keyed())).await
    }
    "JobBatch::submit with receipts" => |scene| {
        let queue = scene.jobs();
        submit(&queue).await?;
        let parent = queue.claim("w").await?;
        scene.park(submit_once(&queue, &parent.job), submit_once(&queue, &parent.job)).await
    }
    "TaskQueue::submit_rows" => |scene| {
        let queue = scene.jobs();
        submit(&queue).await?;
        let id = RowId::parse(&format!("{:032x}", 1))?;
        let rows = [Row::new(&id, (b"", &keyed()), MAX_PAYLOAD)?];
        let relay = queue.submit_rows(&rows).map(|outcomes| outcomes.error.map_or(Ok(()), Err));
        scene.park(relay, submit(&queue)).await
    }
    "Counter::add" => |scene| {
        let counter = Counter::new(scene.client.clone(), &scene.root);
        scene.park(counter.add(1), counter.add(1)).await
    }
    "Counter::set" => |scene| {
        let counter = Counter::new(scene.client.clone(), &scene.root);
        scene.park(counter.set(1), counter.add(1)).await
    }
    "Counter::compare_and_set" => |scene| {
        let counter = Counter::new(scene.client.clone(), &scene.root);
        scene.park(counter.compare_and_set(0, 1), counter.add(1)).await
    }
    "Queue::put" => |scene| {
        let queue = Queue::new(scene.client.clone(), &scene.root);
        scene.park(queue.put("a"), queue.put("b")).await
    }
    "Queue::put_back" => |scene| {
        let queue = Queue::new(scene.client.clone(), &scene.root);
        queue.put("a").await?;
        scene.park(queue.put_back(queue.take().await?), queue.put("b")).await
    }
    "PriorityQueue::put" => |scene| {
        let queue = PriorityQueue::new(scene.client.clone(), &scene.root);
        scene.park(queue.put("a", 1), queue.put("b", 2)).await
    }
    "LockingQueue::put" => |scene| {
        let queue = scene.locking_queue();
        scene.park(queue.put("a"), queue.put("b")).await
    }
    "LockingQueue::consume" => |scene| {
        let queue = scene.locking_queue();
        queue.put("a").await?;
        delete_tree(&scene.client, &format!("{}/taken", scene.root)).await?;
        scene.park(queue.consume(), queue.put("b")).await
    }
    "Consumption::complete" => |scene| {
        let queue = scene.locking_queue();
        queue.put("a").await?;
        scene.park(queue.consume().await?.complete(), queue.put("b")).await
    }
    "put_data" => |scene| {
        let put = |data: &'static str| put_data(&scene.client, &scene.root, data);
        scene.park(put("a"), put("b")).await
    }
    "Membership::update" => |scene| {
        let member = Group::new(scene.client.clone(), &scene.root).join("a", "".into(), 1).await?;
        scene.park(member.update("busy".into()), member.update("idle".into())).await
    }
    "TaskQueue::pause" => |scene| {
        scene.park(scene.jobs().pause(), scene.jobs().resume()).await
    }
    "TaskQueue::resume" => |scene| {
        scene.park(scene.jobs().resume(), scene.jobs().resume()).await
    }
    "TaskQueue::pause_function" => |scene| {
        scene.park(scene.jobs().pause_task("f"), scene.jobs().resume_task("f")).await
    }
    "TaskQueue::resume_function" => |scene| {
        scene.park(scene.jobs().resume_task("f"), scene.jobs().pause_task("f")).await
    }
    "TaskQueue::limit_function" => |scene| {
        let queue = scene.jobs();
        let limit = TaskLimit::new().max_running(1);
        scene.park(queue.limit_task("f", limit), queue.pause_task("f")).await
    }
    "TaskQueue::pause_worker" => |scene| {
        scene.park(scene.jobs().pause_worker("w"), scene.jobs().resume_worker("w")).await
    }
    "TaskQueue::resume_worker" => |scene| {
        scene.park(scene.jobs().resume_worker("w"), scene.jobs().pause_worker("w")).await
    }
    "TaskQueue::drain_worker" => |scene| {
        scene.park(scene.jobs().drain_worker("w"), scene.jobs().resume_worker("w")).await
    }
    "Schedules::add" => |scene| {
        let schedules = scene.schedules().await?;
        scene.park(schedules.add(&daily()), schedules.pause("daily")).await
    }
    "Schedules::remove" => |scene| {
        let schedules = scene.schedules().await?;
        scene.park(schedules.remove("daily"), schedules.add(&daily())).await
    }
    "Schedules::remove_undeclared" => |scene| {
        let schedules = scene.schedules().await?;
        scene.park(schedules.remove_undeclared("daily"), schedules.add_undeclared(&daily())).await
    }
    "Schedules::pause" => |scene| {
        let schedules = scene.schedules().await?;
        scene.park(schedules.pause("daily"), schedules.resume("daily")).await
    }
    "Schedules::resume" => |scene| {
        let schedules = scene.schedules().await?;
        scene.park(schedules.resume("daily"), schedules.pause("daily")).await
    }
    "Barrier::set" => |scene| {
        let barrier = Barrier::new(scene.client.clone(), &scene.root);
        scene.park(barrier.set(), barrier.remove()).await
    }
    "Barrier::remove" => |scene| {
        let barrier = Barrier::new(scene.client.clone(), &scene.root);
        scene.park(barrier.remove(), barrier.set()).await
    }
    "TaskQueue::claim" => |scene| {
        let queue = scene.jobs();
        queue.submit_many(vec![Bytes::new(); 2]).await?;
        scene.park(queue.claim("w"), queue.claim("w")).await
    }
    "Claim::complete" => |scene| {
        let queue = scene.jobs();
        submit(&queue).await?;
        let claim = queue.claim("w").await?;
        // The report is rejected, because it follows the result.
        scene.park(claim.complete(Bytes::new()), claim.progress(b"late").map(Ok)).await
    }
    "TaskQueue::forget" => |scene| {
        let (queue, dead) = scene.dead_letters().await?;
        scene.park(queue.forget(&dead[0]), queue.forget(&dead[1])).await
    }
    "TaskQueue::replay" => |scene| {
        let (queue, dead) = scene.dead_letters().await?;
        scene.park(queue.replay(&dead[0]), queue.forget(&dead[1])).await
    }
    "TaskQueue::purge" => |scene| {
        let (queue, dead) = scene.dead_letters().await?;
        let waiting = PurgeOptions::new().only([submit(&queue).await?]);
        scene.park(queue.purge(&waiting), queue.forget(&dead[0])).await
    }
    "TaskQueue::result" => |scene| {
        let queue = scene.jobs();
        scene.park(expect_missing(&queue), expect_missing(&queue)).await
    }
};

#[tokio::test]
async fn parked_call_delays_no_other_caller() {
    let fixture = Fixture::start();
    let client = fixture.client().await;
    let run = async |name, case: Case, polls| {
        let root = fixture.root("parked");
        let scene = Scene { client: client.clone(), hosts: fixture.hosts.clone(), root, polls };
        match timeout(Duration::from_secs(60), case(&scene)).await {
            Ok(Ok(())) => None,
            Ok(Err(error)) => Some(format!("{name} failed if parked at poll {polls}: {error}")),
            Err(_) => Some(format!("{name} blocked another caller if parked at poll {polls}")),
        }
    };
    let first_failure = async |&(name, case): &(&'static str, Case)| {
        // `join_all` would poll all of these few runs whenever one is woken.
        let runs: FuturesOrdered<_> = (1..=MAX_POLLS).map(|polls| run(name, case, polls)).collect();
        runs.collect::<Vec<_>>().await.into_iter().flatten().next()
    };

    let outcomes = join_all(CASES.iter().map(first_failure)).await;
    let failures: Vec<_> = outcomes.into_iter().flatten().collect();
    assert!(failures.is_empty(), "{failures:#?}");
}

#[tokio::test]
async fn parked_submit_keeps_its_place_when_an_earlier_one_is_cancelled() {
    let fixture = Fixture::start();
    let queue = TaskQueue::new(fixture.client().await, &fixture.root("parked"));
    submit(&queue).await.unwrap();

    // A large request is sent by a background task, which has not run before the drop.
    let mut large = Box::pin(queue.submit_with(vec![0; 200_000].into(), TaskOptions::new()));
    let mut parked = pin!(submit(&queue));
    assert!(futures::poll!(&mut large).is_pending());
    assert!(futures::poll!(&mut parked).is_pending());
    drop(large);

    let later = submit(&queue).await.unwrap();
    assert!(parked.await.unwrap() < later);
}
