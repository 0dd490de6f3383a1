//! The `watch` workload, which writes a znode that every session watches.

use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use pinfold_proto::records::GetDataRequest;
use pinfold_proto::{OpCode, XID_NOTIFICATION};
use tokio::sync::{Semaphore, watch};

use crate::recorder::{
    Measurement, Recorder, Stopwatch, Tasks, Usage, join_all, server_memory, supervise,
};
use crate::session::Session;
use crate::{Plan, znodes};

pub(crate) async fn run(plan: &Plan) -> Result<Measurement> {
    let mut writer = znodes::prepare(&Plan { sessions: 0, ..plan.clone() }).await?;
    let resident_before = server_memory(plan)?;
    // The watchers report their progress through two semaphores. A watcher adds a permit to `armed`
    // once its watch is set, and a permit to `events` when the watch fires.
    let (armed, events) = (Rc::new(Semaphore::new(0)), Rc::new(Semaphore::new(0)));
    let next_round = watch::Sender::new(());
    let mut watchers = Tasks::new();
    for mut session in Session::open_all(plan).await? {
        let (armed, events, mut rounds) = (armed.clone(), events.clone(), next_round.subscribe());
        watchers.spawn_local(async move {
            let get = GetDataRequest { path: znodes::WATCHED.to_owned(), watch: true };
            while rounds.changed().await.is_ok() {
                session.call(OpCode::GetData, &get).await?;
                armed.add_permits(1);
                session.receive().await?.check(XID_NOTIFICATION)?;
                events.add_permits(1);
            }
            session.close().await
        });
    }
    let arm = async || {
        next_round.send_replace(());
        armed.acquire_many(plan.sessions as u32).await?.forget();
        Ok(())
    };
    let set = znodes::set_request(znodes::WATCHED.to_owned(), plan);
    let write = async || writer.call(OpCode::SetData, &set).await.map(drop);
    let measured = measure_fanout(plan, &mut watchers, &events, arm, write).await?;
    // Dropping the sender ends the watchers' loops.
    drop(next_round);
    join_all(watchers).await?;
    writer.close().await?;
    Ok(Measurement { resident_before, ..measured })
}

/// Measures how long a write takes to reach all watchers.
///
/// Each round calls `arm` to register the watches and then `write` to trigger them. Every watcher
/// must add one permit to `events` when it receives its event.
async fn measure_fanout(
    plan: &Plan,
    watchers: &mut Tasks,
    events: &Semaphore,
    mut arm: impl AsyncFnMut() -> Result<()>,
    mut write: impl AsyncFnMut() -> Result<()>,
) -> Result<Measurement> {
    let rounds = async {
        let (recorder, started) = (Recorder::new(), Instant::now());
        let (mut delivered, mut total) = (0, Usage::default());
        while started.elapsed() < plan.warmup + plan.duration || delivered == 0 {
            arm().await?;
            // Let the server finish earlier work first. Otherwise, that work would be measured as
            // part of this round.
            tokio::time::sleep(Duration::from_millis(5)).await;
            ensure!(events.available_permits() == 0, "a watch fired without a write");
            let stopwatch = Stopwatch::start(&plan.pids)?;
            let last_event = async {
                events.acquire_many(plan.sessions as u32).await?.forget();
                Ok(stopwatch.elapsed())
            };
            let ((), latency) = tokio::try_join!(write(), last_event)?;
            let usage = stopwatch.stop()?;
            if started.elapsed() >= plan.warmup {
                delivered += plan.sessions as u64;
                total.elapsed += latency;
                total.server_cpu += usage.server_cpu;
                total.own_cpu += usage.own_cpu;
                recorder.record(latency);
            }
        }
        Ok(Measurement {
            resident_after: server_memory(plan)?,
            ..recorder.summarize(delivered, total)
        })
    };
    supervise(watchers, rounds).await
}
