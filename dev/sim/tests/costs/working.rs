//! The calls that the table lists for a queue whose worker has jobs to run.

use std::collections::HashMap;
use std::time::Duration;

use futures::future::join_all;
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::internal::inspect::JobReader;
use pinfold_recipes::{Assignment, JobId, TaskOptions};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::scene::{ROOT, Scene, payload, served, unserved};

/// The number of jobs in a stream. Their records far exceed what the server sends unconfirmed.
const STREAM_LEN: u32 = 300;
const STREAM_INTERVAL: Duration = Duration::from_millis(20);
/// The payload of a job whose handler never returns.
const ENDLESS: &str = "null";

/// The time at which each handler has started.
type Starts = watch::Receiver<HashMap<JobId, Instant>>;

/// Measures each call. The scene must be a new one, without the jobs that other calls leave behind.
pub(crate) async fn measure_all(scene: &Scene) {
    let (started, starts) = watch::channel(HashMap::new());
    let handler = move |job: Assignment| {
        started.send_modify(|starts| _ = starts.insert(job.task.clone(), Instant::now()));
        async move {
            if job.payload == ENDLESS {
                std::future::pending::<()>().await;
            }
            Ok(job.payload)
        }
    };
    let client = scene.connect().await;
    let app = AppHost::new(ROOT).tasks(["echo"]);
    let running = app.worker().id("worker").capacity(20).start(&client).await.unwrap();

    let measure = async {
        Box::pin(inspections(scene, &starts)).await;
        scene.measure_many("stream, 50 jobs a second", stream(scene, &starts, 1)).await;
        scene.measure_many("stream, half of it delayed", stream(scene, &starts, 2)).await;
    };
    tokio::select! {
        () = running.worker().serve(handler) => panic!("the worker has stopped"),
        () = measure => {}
    }
}

async fn inspections(scene: &Scene, starts: &Starts) {
    let queue = &scene.queue;
    let waiting = scene.submit(unserved()).await.unwrap();
    let running = queue.submit_with(ENDLESS.into(), served()).await.unwrap();
    start_of(&running, starts).await;

    for _ in 0..crate::ROUNDS {
        scene.measure("status, beside a running job", queue.status(&waiting)).await;
        scene.measure("status of a running job", queue.status(&running)).await;
        let counts = async { JobReader::open(queue).await?.counts().await };
        scene.measure("counts, beside a running job", counts).await;
    }
}

/// Submits jobs at a steady rate, of which one in `due_every` is due and the others are delayed.
/// Returns the time from each due job's submit to its start.
async fn stream(scene: &Scene, starts: &Starts, due_every: u32) -> Vec<Duration> {
    let submit = async |options: TaskOptions| {
        scene.queue.submit_with(payload(1_000), options).await.unwrap()
    };
    let waits = (0..STREAM_LEN).map(async |number| {
        sleep(STREAM_INTERVAL * number).await;
        if number % due_every > 0 {
            submit(served().delay(Duration::from_secs(3_600))).await;
            return None;
        }
        let submitted = Instant::now();
        let job = submit(served()).await;
        Some(start_of(&job, starts).await - submitted)
    });
    join_all(waits).await.into_iter().flatten().collect()
}

async fn start_of(job: &JobId, starts: &Starts) -> Instant {
    starts.clone().wait_for(|starts| starts.contains_key(job)).await.unwrap()[job]
}
