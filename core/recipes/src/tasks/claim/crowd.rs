//! Decides whether a dispatcher joins the crowd, which is the set of claiming clients that share
//! one scout. This module reads no clock.

use std::collections::BTreeSet;
use std::time::Duration;

use pinfold_client::Client;
use tokio::time::Instant;

/// The number of registered workers at which a dispatcher joins a crowd. With fewer workers, a
/// scout's mail costs more than it saves.
const JOIN_AT: usize = 9;
/// The number of registered workers at which a dispatcher leaves a crowd. The gap to `JOIN_AT`
/// keeps a restarting worker from making all the others list the queue.
const LEAVE_AT: usize = 6;
/// How long a dispatcher stays out of the crowd after the server has rejected one of its requests.
const ABSENCE: Duration = Duration::from_secs(60);

/// The registered workers, from which a dispatcher decides whether to share a scout.
#[derive(Debug, Default)]
pub(super) struct Crowd {
    /// The IDs of the registered workers.
    pub(super) workers: BTreeSet<String>,
    absent_until: Option<Instant>,
}

impl Crowd {
    /// Returns `true` if the dispatcher should be part of the crowd, given whether it is now.
    pub(super) fn includes(&self, is_member: bool, now: Instant) -> bool {
        let minimum = if is_member { LEAVE_AT + 1 } else { JOIN_AT };
        self.workers.len() >= minimum && self.absent_until.is_none_or(|until| until <= now)
    }

    /// Keeps the dispatcher out of the crowd for a while.
    pub(super) fn stay_out(&mut self, now: Instant) {
        self.absent_until = Some(now + ABSENCE);
    }
}

/// Returns a random number, or 0 if no source of randomness is available. Dispatchers use it to
/// avoid acting in step.
pub(super) fn random(client: &Client) -> usize {
    let mut bytes = [0; 4];
    let _ = client.fill_random(&mut bytes);
    u32::from_ne_bytes(bytes) as usize
}

#[cfg(test)]
mod tests {
    use super::*;

    fn crowd(size: usize) -> Crowd {
        Crowd { workers: (0..size).map(|n| n.to_string()).collect(), absent_until: None }
    }

    #[test]
    fn a_member_stays_in_a_crowd_that_is_too_small_to_join() {
        let now = Instant::now();
        for (size, joins, stays) in [(6, false, false), (7, false, true), (9, true, true)] {
            let crowd = crowd(size);
            assert_eq!((crowd.includes(false, now), crowd.includes(true, now)), (joins, stays));
        }
    }

    #[test]
    fn a_dispatcher_returns_after_its_absence() {
        let (mut crowd, now) = (crowd(20), Instant::now());
        crowd.stay_out(now);
        assert!(!crowd.includes(true, now + ABSENCE / 2));
        assert!(crowd.includes(false, now + ABSENCE));
    }
}
