//! Closes sessions with many ephemeral znodes during the `steady` workload.
//!
//! The bursts run on their own thread, so that they do not delay the sessions that measure latency.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::{Result, anyhow};
use pinfold_proto::CreateMode;

use crate::session::Session;
use crate::{Plan, znodes};

#[derive(Default)]
struct Shared {
    /// A counter that is incremented at the start and at the end of each burst. An odd value means
    /// that a burst is in progress.
    phase: AtomicUsize,
    should_stop: AtomicBool,
}

/// A thread that repeats a burst until it is stopped.
pub(crate) struct BurstThread {
    shared: Arc<Shared>,
    thread: JoinHandle<Result<()>>,
}

impl BurstThread {
    /// Starts the thread, which waits for `pause` after each burst.
    pub(crate) fn start(plan: &Plan, pause: Duration) -> Result<BurstThread> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let shared = Arc::new(Shared::default());
        let (state, plan) = (shared.clone(), plan.clone());
        let thread = std::thread::spawn(move || {
            runtime.block_on(async {
                while !state.should_stop.load(Ordering::Relaxed) {
                    close_session(&plan, &state.phase).await?;
                    tokio::time::sleep(pause).await;
                }
                Ok(())
            })
        });
        Ok(BurstThread { shared, thread })
    }

    /// Returns a closure that detects bursts. The closure returns `true` if a burst has been active
    /// since the closure was last called.
    pub(crate) fn detector(&self) -> impl FnMut() -> bool + use<> {
        let (shared, mut previous) = (self.shared.clone(), 0);
        move || {
            let phase = shared.phase.load(Ordering::Relaxed);
            phase % 2 == 1 || std::mem::replace(&mut previous, phase) != phase
        }
    }

    /// Waits for the current burst to finish and stops the thread.
    pub(crate) fn stop(self) -> Result<()> {
        self.shared.should_stop.store(true, Ordering::Relaxed);
        self.thread.join().map_err(|_| anyhow!("the burst thread panicked"))?
    }
}

/// Creates ephemeral znodes, and removes them by closing their session.
async fn close_session(plan: &Plan, phase: &AtomicUsize) -> Result<()> {
    let mut session = Session::open(&plan.servers, 0).await?;
    znodes::create_parent(&mut session, plan.nodes, CreateMode::Ephemeral).await?;
    phase.fetch_add(1, Ordering::Relaxed);
    session.close().await?;
    phase.fetch_add(1, Ordering::Relaxed);
    Ok(())
}
