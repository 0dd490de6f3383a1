//! Workloads for the barrier and the double barrier.

use std::time::Duration;

use pinfold_recipes::{Barrier, DoubleBarrier, Round};
use tokio::time::{sleep, timeout};

use super::{User, Waiting};
use crate::Random;
use crate::checks::recipes::barriers::{BARRIER, DOUBLE_BARRIER, PARTIES};
use crate::world::phase::Phase;

/// Repeatedly opens and closes the barrier. The barrier is open when this returns.
pub(super) async fn close_and_open((mut user, mut random): (User, Random)) {
    let mut barrier = Barrier::new(user.client.clone(), BARRIER);
    loop {
        // Open first, because this process may replace one that was killed with the barrier closed.
        while let Err(error) = barrier.remove().await {
            user.recover("opening the barrier", error).await;
            barrier = Barrier::new(user.client.clone(), BARRIER);
        }
        sleep(Duration::from_millis(random.below(1000))).await;
        if !user.phase.is_busy() {
            return;
        }
        barrier = Barrier::new(user.client.clone(), BARRIER);
        if let Err(error) = barrier.set().await {
            user.recover("closing the barrier", error).await;
        }
        sleep(Duration::from_millis(random.below(2000))).await;
    }
}

/// Repeatedly waits at the barrier and checks that it was open.
pub(super) async fn pass((mut user, mut random): (User, Random)) {
    while user.phase.is_busy() {
        let waiting = Waiting::begin(&user.recorder, "a barrier to open");
        let required = user.recorder.with(|checks| checks.recipes.barriers.required_openings());
        let barrier = Barrier::new(user.client.clone(), BARRIER);
        // Sometimes cancel the wait, to check that cancellation does not leak a watch.
        let passed = if random.one_in(4) {
            timeout(Duration::from_millis(random.below(2000)), barrier.wait()).await.ok()
        } else {
            Some(barrier.wait().await)
        };
        match passed {
            Some(Ok(())) => {
                user.check(|checks| checks.recipes.barriers.check_passed(required));
            }
            Some(Err(error)) => user.recover("waiting at the barrier", error).await,
            None => {}
        }
        drop(waiting);
        sleep(Duration::from_millis(random.below(1500))).await;
    }
}

/// Repeatedly enters and leaves the double barrier together with the other clients.
pub(super) async fn enter_and_leave((mut user, mut random): (User, Random)) {
    let mut fault_free_rounds = 0;
    while !user.phase.is_closing() {
        let cancels = user.phase.is_busy() && random.one_in(4);
        let max_wait = if cancels { random.below(2000) } else { u64::MAX };
        let barrier = DoubleBarrier::new(user.client.clone(), DOUBLE_BARRIER, PARTIES);
        let entered = tokio::select! {
            entered = barrier.enter() => entered,
            () = sleep(Duration::from_millis(max_wait)) => continue,
            () = user.phase.reached(Phase::Closing) => break,
        };
        match entered {
            Ok(round) => {
                user.leave_with_others(round, &mut random).await;
                fault_free_rounds += u64::from(!user.phase.is_busy());
            }
            Err(error) => user.recover("entering the double barrier", error).await,
        }
        sleep(Duration::from_millis(random.below(5000))).await;
    }
    if fault_free_rounds == 0 {
        let number = user.number;
        user.report(format!("client {number} never entered {DOUBLE_BARRIER} after faults ended"));
    }
}

impl User {
    /// Checks that the caller was allowed to enter `round`. The caller then either leaves the round
    /// normally or drops the `Round` without calling `leave`.
    async fn leave_with_others(&mut self, round: Round, random: &mut Random) {
        let number = self.check(|checks| checks.recipes.barriers.check_entered(round.path()));
        let Some(number) = number else { return };
        sleep(Duration::from_millis(random.below(300))).await;
        if random.one_in(6) {
            return drop(round);
        }
        let waiting = Waiting::begin(&self.recorder, "all parties to leave a double barrier");
        match round.leave().await {
            Ok(()) => {
                self.check(|checks| checks.recipes.barriers.check_left(number));
            }
            Err(error) => self.recover("leaving the double barrier", error).await,
        }
        drop(waiting);
    }
}
