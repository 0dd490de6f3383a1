//! Measures the memory that a master keeps for each waiting job while other jobs pass.
//!
//! The server and all clients share one heap, so the master's part is what stopping it frees.

use std::time::Duration;

use pinfold_recipes::{KeyLimit, TaskOptions};
use tokio::time::sleep;

use crate::link::Extensions;
use crate::paused_runtime;
use crate::scene::{Scene, Situation, payload, served, unserved};

/// The number of waiting jobs, and of the jobs that pass between them.
const JOBS: u64 = 200;
/// The payload of a passing job. It is so large that few waiting jobs share a read buffer.
const PASSING_BYTES: usize = 20_000;
/// The time for the tasks of a stopped worker and its session to end.
const SETTLING_TIME: Duration = Duration::from_secs(1);

/// Returns the bytes for each waiting job, by the reason for which it waits.
pub(crate) fn measure(extensions: Extensions) -> Vec<(&'static str, u64)> {
    let day = Duration::from_secs(24 * 3_600);
    let period_ms = day.as_millis() as u64;
    let limit =
        KeyLimit { key: "reports".to_owned(), max_starts: 1, period_ms, ..KeyLimit::default() };
    let reasons = [
        ("memory, job without a worker", unserved()),
        ("memory, rate-limited job", served().limit(limit)),
        ("memory, delayed job", served().delay(day)),
    ];

    let without_backlog = master_bytes(extensions, &served());
    let rows = reasons.map(|(name, options)| {
        let backlog_bytes = master_bytes(extensions, &options).saturating_sub(without_backlog);
        (name, backlog_bytes / JOBS)
    });
    assert!(rows.iter().any(|(_, bytes)| *bytes > 0), "stopping the master frees no waiting job");
    rows.into()
}

/// Alternates between jobs with `options` and jobs that pass, and returns the memory that the
/// master's process then holds.
fn master_bytes(extensions: Extensions, options: &TaskOptions) -> u64 {
    let runtime = paused_runtime();
    let scene = runtime.block_on(Scene::start(extensions, Situation::Busy));
    let worker = runtime.block_on(Box::pin(async {
        let worker = scene.spawn_worker();
        let large = payload(PASSING_BYTES);
        for _ in 0..JOBS {
            scene.submit(options.clone()).await.unwrap();
            let passing = scene.queue.submit_with(large.clone(), served()).await.unwrap();
            scene.queue.result(&passing).await.unwrap();
        }
        worker
    }));

    let change = allocation_counter::measure(|| {
        runtime.block_on(async {
            worker.stop().await;
            sleep(SETTLING_TIME).await;
        });
    });
    u64::try_from(-change.bytes_current).expect("stopping the master frees memory")
}
