//! The calls whose costs the table lists.

use std::time::Duration;

use bytes::Bytes;
use pinfold_client::Error;
use pinfold_recipes::internal::inspect::{JobQuery, JobReader, JobState, PageRange};
use pinfold_recipes::{
    JobId, KeyLimit, LeaderElection, Lock, ScheduleDefinition, Schedules, TaskOptions, TaskQueue,
};
use tokio::time::sleep;

use crate::scene::{ROOT, RunningWorker, Scene, payload, served, unserved};

/// Measures each call once. `round` keeps the keys and the paths of the rounds apart.
pub(crate) async fn measure_all(scene: &Scene, round: u32) {
    let worker = Box::pin(first_worker(scene)).await;
    // The offset makes the timers of the new master coincide with other calls in each round.
    sleep(Duration::from_millis(3_300) * round).await;
    Box::pin(first_calls(scene, round)).await;
    Box::pin(submits(scene, round)).await;
    Box::pin(runs(scene)).await;
    Box::pin(workflows(scene)).await;
    Box::pin(inspections(scene)).await;
    Box::pin(repairs(scene, round)).await;
    Box::pin(claims(scene)).await;
    Box::pin(locks(scene, round)).await;
    scene.measure_idle().await;
    worker.stop().await;
}

async fn first_worker(scene: &Scene) -> RunningWorker {
    scene.submit(served()).await.unwrap();
    let start = async {
        let worker = scene.spawn_worker();
        scene.starts.notified().await;
        Ok(worker)
    };
    scene.measure_stopped("first worker, to its first job", start).await
}

async fn first_calls(scene: &Scene, round: u32) {
    let read = async {
        let client = scene.connect().await;
        client.get(ROOT).await?;
        Ok(client)
    };
    scene.measure("connect and read", read).await;
    let submit = async |root: &str| {
        let queue = TaskQueue::new(scene.connect().await, root);
        queue.submit_with(payload(100), unserved()).await?;
        Ok(queue)
    };
    scene.measure("connect and submit", submit(ROOT)).await;
    scene.measure("connect and submit, new queue", submit(&format!("/new-{round}"))).await;
}

async fn submits(scene: &Scene, round: u32) {
    scene.measure("submit", scene.submit(unserved())).await;
    let keyed = unserved().key(format!("undeployed:{round}"));
    scene.measure("submit, new key", scene.submit(keyed.clone())).await;
    scene.measure("submit, used key", scene.submit(keyed.clone())).await;
    scene.measure("submit, replace", scene.submit(keyed.replace(true))).await;
    scene.measure("submit, max_waiting", scene.submit(unserved().max_waiting(100_000))).await;
    let batch = vec![(payload(100), unserved()); 50];
    scene.measure("submit 50 jobs", scene.queue.submit_batch_with(batch)).await;
}

async fn runs(scene: &Scene) {
    let start = async {
        let started = scene.starts.notified();
        scene.submit(served()).await?;
        started.await;
        Ok(())
    };
    scene.measure("submit to start", start).await;
    let job = scene.measure("submit to result", scene.run(served())).await;
    let large = async {
        let job = scene.queue.submit_with(payload(10_000), served()).await?;
        scene.queue.result(&job).await
    };
    scene.measure("submit to result, 10 kB", large).await;
    scene.measure("submit to result, new key", scene.run(served().key(job.as_str()))).await;
    scene.measure("submit to result, one attempt", scene.run(served().max_attempts(1))).await;
    let limit = KeyLimit { key: "customer".to_owned(), max_running: 1, ..KeyLimit::default() };
    scene.measure("submit to result, limit", scene.run(served().limit(limit))).await;
    scene.measure("result of a finished job", scene.queue.result(&job)).await;
}

/// Submits 20 jobs, each of which takes the previous one's output, and returns the last.
async fn submit_chain(scene: &Scene, options: TaskOptions) -> Result<JobId, Error> {
    let mut job = scene.submit(options.clone()).await?;
    for _ in 1..20 {
        let step = options.clone().inputs([("/0", job)]);
        job = scene.queue.submit_with("[null]".into(), step).await?;
    }
    Ok(job)
}

async fn workflows(scene: &Scene) {
    let queue = &scene.queue;
    queue.pause().await.unwrap();
    let chain = submit_chain(scene, served()).await.unwrap();
    let finish = async {
        queue.resume().await?;
        queue.result(&chain).await
    };
    scene.measure_stopped("run a chain of 20", finish).await;
    scene.measure("workflow, 20 finished steps", queue.workflow(&chain)).await;

    let chain = scene.measure("submit a chain of 20", submit_chain(scene, unserved())).await;
    scene.measure("workflow, 20 waiting steps", queue.workflow(&chain)).await;

    let parts = queue.submit_batch_with(vec![(payload(100), unserved()); 50]).await.unwrap();
    let group = scene.submit(unserved().after(parts.iter().map(JobId::as_str))).await.unwrap();
    scene.measure("workflow, 50 waiting inputs", queue.workflow(&group)).await;
}

async fn inspections(scene: &Scene) {
    let queue = &scene.queue;
    let job = scene.submit(unserved()).await.unwrap();
    scene.measure("status of a waiting job", queue.status(&job)).await;
    scene.measure("counts", async { JobReader::open(queue).await?.counts().await }).await;
    let page = async |state: Option<JobState>| {
        let query = JobQuery { states: Vec::from_iter(state), ..JobQuery::default() };
        let range = PageRange { after: None, is_descending: false, limit: 10 };
        JobReader::open(queue).await?.jobs(&query, &range).await
    };
    scene.measure("page of 10 jobs", page(None)).await;
    scene.measure("page of 10 waiting jobs", page(Some(JobState::Waiting))).await;
    scene.measure("page of 10 blocked jobs", page(Some(JobState::Blocked))).await;
}

async fn repairs(scene: &Scene, round: u32) {
    let queue = &scene.queue;
    let job = scene.submit(unserved()).await.unwrap();
    assert!(scene.measure("cancel a waiting job", queue.cancel(&job, "")).await);
    assert!(scene.measure("retry a job", queue.retry(&job)).await);
    let job = scene.run(served()).await.unwrap();
    assert!(scene.measure("forget a result", queue.forget(&job)).await);

    let schedules = Schedules::new(scene.client.clone(), ROOT);
    let name = format!("daily-{round}");
    scene
        .measure(
            "add a schedule",
            schedules.add(&ScheduleDefinition::every(&name, Duration::from_secs(86_400))),
        )
        .await;
    // While a schedule exists, the master keeps reading the servers' clock.
    schedules.remove(&name).await.unwrap();
}

async fn claims(scene: &Scene) {
    let queue = TaskQueue::new(scene.connect().await, "/claimed");
    queue.submit_many(vec![payload(100); 2]).await.unwrap();
    let claim = queue.claim("claimant").await.unwrap();
    scene.measure("complete a claim", claim.complete(payload(100))).await;
    let claim = scene.measure("claim a job", queue.claim("claimant")).await;
    claim.complete(payload(100)).await.unwrap();
}

async fn locks(scene: &Scene, round: u32) {
    let lock = || Lock::new(scene.client.clone(), &format!("/locks/{round}"));
    let hold = scene.measure("acquire a lock, new name", lock().acquire(Bytes::new())).await;
    scene.measure("release a lock", hold.release()).await;
    let hold = scene.measure("acquire a lock", lock().acquire(Bytes::new())).await;
    hold.release().await.unwrap();

    let election = LeaderElection::new(scene.client.clone(), "/election");
    let leadership = election.campaign(Bytes::new()).await.unwrap();
    let rival = LeaderElection::new(scene.connect().await, "/election");
    let successor = tokio::spawn(async move { rival.campaign(Bytes::new()).await });
    let hand_over = async {
        leadership.resign().await?;
        successor.await.unwrap()
    };
    scene.measure("hand over leadership", hand_over).await.resign().await.unwrap();
}
