//! Strategies that choose the worker for a job.

use std::fmt::Debug;
use std::sync::Mutex;

use pinfold_system::internal::lock;

use crate::jobs::record::JobId;

/// The job that a [`Strategy`] chooses a worker for.
#[derive(Clone, Copy, Debug)]
pub struct WaitingJob<'a> {
    /// The ID of the job.
    pub job: &'a JobId,
    /// The priority of the job, where higher values are more urgent. The job is already next in
    /// line.
    pub priority: i32,
    /// The number of the upcoming attempt, starting at 1.
    pub attempt: u32,
    /// The abilities that the job requires, in sorted order.
    pub needs: &'a [String],
    /// The size of the payload, in bytes.
    pub size: usize,
}

/// A worker that has spare capacity and all the abilities that the job requires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WorkerLoad<'a> {
    /// The ID of the worker.
    pub worker: &'a str,
    /// The number of jobs assigned to the worker, including assignments in flight.
    pub load: u32,
    /// The maximum number of jobs that the worker runs at once. For a worker that is full and
    /// prefetches short jobs, this includes the prefetched ones. Always greater than `load`.
    pub capacity: u32,
    /// The abilities that the worker advertises.
    pub abilities: &'a [String],
}

/// A policy that chooses the worker for each job.
///
/// The leading master calls the strategy for every job, so it should be fast and must not block.
/// If choosing takes time, run the master without a strategy and answer each [`crate::Question`]
/// instead.
///
/// ```
/// use pinfold_recipes::{Strategy, WaitingJob, WorkerLoad};
///
/// /// Assigns large payloads to workers that have the `near` ability.
/// #[derive(Debug)]
/// struct Near;
///
/// impl Strategy for Near {
///     fn choose(&self, job: &WaitingJob<'_>, workers: &[WorkerLoad<'_>]) -> Option<usize> {
///         let near = workers.iter().position(|w| w.abilities.iter().any(|a| a == "near"));
///         if job.size > 100_000 { near } else { Some(0) }
///     }
/// }
/// ```
pub trait Strategy: Debug + Send + Sync {
    /// Returns the index of the worker that should receive the job.
    ///
    /// `workers` is sorted by ID and is never empty. Returning `None` or an out-of-range index
    /// leaves the job waiting until the queue or the workers change. Later jobs with the same
    /// needs also wait.
    fn choose(&self, job: &WaitingJob<'_>, workers: &[WorkerLoad<'_>]) -> Option<usize>;
}

/// The default strategy, which chooses the worker with the lowest ratio of load to capacity.
#[derive(Clone, Copy, Debug, Default)]
pub struct LeastLoaded;

impl Strategy for LeastLoaded {
    fn choose(&self, _: &WaitingJob<'_>, workers: &[WorkerLoad<'_>]) -> Option<usize> {
        // Compare `load / capacity` by cross-multiplying. On a tie, the first worker wins.
        let by_load = |a: &WorkerLoad<'_>, b: &WorkerLoad<'_>| {
            let scaled = u64::from(a.load) * u64::from(b.capacity);
            scaled.cmp(&(u64::from(b.load) * u64::from(a.capacity)))
        };
        let best = workers.iter().enumerate().min_by(|(_, a), (_, b)| by_load(a, b));
        best.map(|(index, _)| index)
    }
}

/// A strategy that cycles through the workers in order of their IDs.
#[derive(Debug, Default)]
pub struct RoundRobin {
    last: Mutex<String>,
}

impl Strategy for RoundRobin {
    fn choose(&self, _: &WaitingJob<'_>, workers: &[WorkerLoad<'_>]) -> Option<usize> {
        let mut last = lock(&self.last);
        let next = workers.iter().position(|w| w.worker > last.as_str()).unwrap_or(0);
        last.clear();
        last.push_str(workers.get(next)?.worker);
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(worker: &str, load: u32, capacity: u32) -> WorkerLoad<'_> {
        WorkerLoad { worker, load, capacity, abilities: &[] }
    }

    #[test]
    fn least_loaded_picks_lowest_load_ratio() {
        let id = JobId::parse("t-1").expect("valid job ID");
        let job = WaitingJob { job: &id, priority: 0, attempt: 1, needs: &[], size: 0 };
        let workers = [load("a", 1, 2), load("b", 1, 4), load("c", 2, 8)];
        assert_eq!(LeastLoaded.choose(&job, &workers), Some(1));
        assert_eq!(LeastLoaded.choose(&job, &[]), None);
    }

    #[test]
    fn round_robin_continues_after_a_worker_leaves() {
        let id = JobId::parse("t-1").expect("valid job ID");
        let job = WaitingJob { job: &id, priority: 0, attempt: 1, needs: &[], size: 0 };
        let strategy = RoundRobin::default();
        let all = [load("a", 0, 9), load("b", 0, 9), load("c", 0, 9)];
        let mut chosen = Vec::new();
        for _ in 0..4 {
            chosen.extend(strategy.choose(&job, &all));
        }
        assert_eq!(chosen, [0, 1, 2, 0]);
        assert_eq!(strategy.choose(&job, &[load("a", 0, 9), load("c", 0, 9)]), Some(1));
        assert_eq!(strategy.choose(&job, &[]), None);
    }
}
