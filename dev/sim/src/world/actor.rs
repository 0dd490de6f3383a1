//! Gives each server and each client its own runtime, with a paused clock that only advances when
//! the simulation steps it.

use std::cell::RefCell;
use std::panic;
use std::sync::Once;
use std::time::Duration;

use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// The length of one simulation step, in milliseconds. An actor's output becomes visible to other
/// actors in the next step at the earliest.
pub(crate) const STEP_MS: u64 = 2;

/// A simulated process, whose tasks share a single-threaded runtime and a clock.
pub(crate) struct Actor {
    runtime: Runtime,
    /// The virtual time until which the actor is suspended.
    paused_until_ms: u64,
    /// The time that the actor has spent suspended. This time has not been added to the actor's
    /// clock yet.
    skipped_ms: u64,
}

impl Actor {
    /// Creates an actor.
    ///
    /// If the `tokio_unstable` cfg is set, `seed` determines which of several ready futures runs
    /// first. Without the cfg, the runtime picks its own seed. `cargo x sim` always sets the cfg.
    pub(crate) fn new(seed: u64) -> Actor {
        install_panic_hook();
        pinfold_recipes::internal::enable_invariant_checks();
        let mut builder = Builder::new_current_thread();
        builder.enable_time().start_paused(true);
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
        #[cfg(not(tokio_unstable))]
        let _ = seed;
        let runtime = builder.build().expect("a runtime without an I/O driver always builds");
        Actor { runtime, paused_until_ms: 0, skipped_ms: 0 }
    }

    pub(crate) fn spawn<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> JoinHandle<T> {
        self.runtime.spawn(work)
    }

    /// Suspends the actor until `until_ms`. Its clock jumps forward on resumption, as after
    /// `SIGCONT`.
    pub(crate) fn pause(&mut self, until_ms: u64) {
        self.paused_until_ms = self.paused_until_ms.max(until_ms);
    }

    /// Returns `true` if the actor is suspended at `now_ms`.
    pub(crate) fn is_paused(&self, now_ms: u64) -> bool {
        now_ms < self.paused_until_ms
    }

    /// Returns the remaining time of the current suspension, in milliseconds.
    pub(crate) fn remaining_pause_ms(&self, now_ms: u64) -> u64 {
        self.paused_until_ms.saturating_sub(now_ms)
    }

    /// Runs the actor for one step, unless it is suspended. Fails if one of its tasks panicked.
    pub(crate) fn step(&mut self, now_ms: u64) -> Result<(), String> {
        if self.is_paused(now_ms) {
            self.skipped_ms += STEP_MS;
            return Ok(());
        }
        let skipped_ms = std::mem::take(&mut self.skipped_ms);
        self.runtime.block_on(async {
            if skipped_ms > 0 {
                tokio::time::advance(Duration::from_millis(skipped_ms)).await;
            }
            tokio::time::sleep(Duration::from_millis(STEP_MS)).await;
        });
        match PANIC.take() {
            Some(panic) => Err(format!("a task panicked: {panic}")),
            None => Ok(()),
        }
    }

    /// Returns the output of a finished task.
    pub(crate) fn finish<T>(&self, task: JoinHandle<T>) -> Result<T, String> {
        self.runtime.block_on(task).map_err(|error| error.to_string())
    }
}

/// Installs a panic hook that records panics in tasks, which the runtime would otherwise swallow.
fn install_panic_hook() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let is_in_runtime = tokio::runtime::Handle::try_current().is_ok();
            if is_in_runtime {
                PANIC.set(Some(info.to_string()));
            } else {
                previous(info);
            }
        }));
    });
}
