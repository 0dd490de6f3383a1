//! Tests how long the requests of a master on a slow link wait behind the records of jobs. A ping
//! waits as long, and the session's locks depend on its reply.

use std::future::ready;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use pinfold_client::Client;
use pinfold_recipes::internal::AppHost;
use pinfold_recipes::{Assignment, Lock, Master, MasterOptions};
use tokio::time::{Instant, sleep};

use crate::link::Extensions;
use crate::scene::{ROOT, Scene, Situation, payload, served};
use crate::simulate;

/// The shortest session timeout that a server grants by default.
const SESSION_TIMEOUT: Duration = Duration::from_secs(4);
/// The time between two batches of jobs, and between two probes.
const INTERVAL: Duration = Duration::from_millis(100);
const PROBES: u32 = 100;

/// Jobs that arrive faster than the link can carry them.
#[derive(Debug)]
struct Load {
    batches: u32,
    batch_len: usize,
    payload_bytes: usize,
}

/// Returns the longest time that a small request takes.
async fn longest_wait(client: &Client) -> Duration {
    let probes = (0..PROBES).map(async |number| {
        sleep(INTERVAL * number).await;
        let sent = Instant::now();
        client.exists("/").await.unwrap();
        sent.elapsed()
    });
    join_all(probes).await.into_iter().max().unwrap()
}

fn assert_master_keeps_its_lock(load: &Load, max_wait: Duration) {
    simulate(async {
        let scene = Scene::start(Extensions::With, Situation::Busy).await;
        let slow = scene.connect_slowly(SESSION_TIMEOUT).await;
        let hold = Lock::new(slow.clone(), "/lock").acquire(Bytes::new()).await.unwrap();
        let _master = Master::start(&slow, ROOT, MasterOptions::new("slow")).await.unwrap();
        sleep(Duration::from_secs(2)).await;

        // The App's own master finds the election taken.
        let near = scene.connect().await;
        let app = AppHost::new(ROOT).tasks(["echo"]);
        let running = app.worker().capacity(20).start(&near).await.unwrap();
        sleep(Duration::from_secs(2)).await;

        let submits = join_all((0..load.batches).map(async |number| {
            sleep(INTERVAL * number).await;
            let batch = vec![(payload(load.payload_bytes), served()); load.batch_len];
            scene.queue.submit_batch_with(batch).await.unwrap();
        }));
        let handler = |_: Assignment| ready(Ok(payload(0)));
        let (wait, _) = tokio::select! {
            () = running.worker().serve(handler) => panic!("the worker has stopped"),
            outcome = join(longest_wait(&slow), submits) => outcome,
        };

        assert!(hold.is_held(), "{load:?}: the master has lost its lock");
        assert!(wait <= max_wait, "{load:?}: a request waited for {wait:?}");
        assert!(scene.queue.counts().await.unwrap().done > 0, "{load:?}: no job has run");
    });
}

#[test]
fn burst_of_jobs_does_not_cost_a_master_its_lock() {
    let bursts = [(1_000, 100, 2_300), (100, 4_000, 1_300), (20, 15_000, 1_400)];
    for (batch_len, payload_bytes, max_wait_ms) in bursts {
        let load = Load { batches: 1, batch_len, payload_bytes };
        assert_master_keeps_its_lock(&load, Duration::from_millis(max_wait_ms));
    }
}

#[test]
fn renewed_allowance_does_not_let_a_stream_of_jobs_queue_up() {
    let load = Load { batches: PROBES, batch_len: 2, payload_bytes: 4_000 };
    assert_master_keeps_its_lock(&load, Duration::from_millis(1_300));
}
