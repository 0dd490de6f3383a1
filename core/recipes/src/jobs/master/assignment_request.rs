//! Tracks the master's questions to the application.
//!
//! A master that has no strategy asks the application which worker should receive each job. This
//! module performs no I/O.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::jobs::master::backlog::Ready;
use crate::jobs::master::strategy::WorkerLoad;
use crate::jobs::record::JobId;

/// A request to choose the worker for a job. Answer it with [`crate::Master::assign`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The ID of the job.
    pub job: JobId,
    /// The priority of the job, where higher values are more urgent. The job is already next in
    /// line.
    pub priority: i32,
    /// The number of the upcoming attempt, starting at 1.
    pub attempt: u32,
    /// The abilities that the job requires, in sorted order.
    pub needs: Vec<String>,
    /// The size of the payload, in bytes.
    pub size: usize,
    /// The eligible workers, sorted by ID. The list is never empty.
    pub workers: Arc<[FreeWorker]>,
}

/// A worker that has spare capacity and all the abilities that a job requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FreeWorker {
    /// The ID of the worker.
    pub worker: String,
    /// The number of jobs assigned to the worker, including assignments in flight.
    pub load: u32,
    /// The maximum number of jobs that the worker runs at once. For a worker that is full and
    /// prefetches short jobs, this includes the prefetched ones. Always greater than `load`.
    pub capacity: u32,
    /// The abilities that the worker advertises.
    pub abilities: Vec<String>,
}

impl FreeWorker {
    fn as_load(&self) -> WorkerLoad<'_> {
        let FreeWorker { worker, load, capacity, abilities } = self;
        WorkerLoad { worker, load: *load, capacity: *capacity, abilities }
    }
}

impl From<&WorkerLoad<'_>> for FreeWorker {
    fn from(source: &WorkerLoad<'_>) -> FreeWorker {
        let &WorkerLoad { worker, load, capacity, abilities } = source;
        FreeWorker { worker: worker.to_owned(), load, capacity, abilities: abilities.to_vec() }
    }
}

#[derive(Debug)]
enum Decision {
    Pending,
    Declined,
    Worker(String),
}

#[derive(Debug)]
struct OpenQuestion {
    /// The job's generation in the backlog. A requeued job has a new generation and needs a new
    /// question.
    generation: u64,
    workers: Arc<[FreeWorker]>,
    answer: Decision,
}

impl OpenQuestion {
    /// Returns `true` if the eligible workers have not changed since the question was asked. `free`
    /// must list the same workers, each in the same state.
    fn matches(&self, free: &[WorkerLoad<'_>]) -> bool {
        self.workers.iter().map(FreeWorker::as_load).eq(free.iter().copied())
    }
}

/// The result of looking up the application's choice of worker for a job.
pub(crate) enum Choice {
    Worker(String),
    /// The master must send this question to the application.
    Ask(Question),
    /// The application has not answered yet, or has declined to assign the job for now.
    Pending,
}

/// The questions that the master has asked the application. Only questions about waiting jobs are
/// kept.
#[derive(Debug, Default)]
pub(crate) struct AssignmentRequests {
    asked: BTreeMap<JobId, OpenQuestion>,
}

impl AssignmentRequests {
    /// Keeps only the questions about jobs for which `is_waiting` returns `true`.
    pub(crate) fn retain(&mut self, is_waiting: impl Fn(&JobId, u64) -> bool) {
        self.asked.retain(|job, asked| is_waiting(job, asked.generation));
    }

    /// Records the application's answer. An answer to an obsolete question is ignored.
    pub(crate) fn answer(&mut self, job: &JobId, worker: Option<String>) {
        let Some(asked) = self.asked.get_mut(job) else { return };
        // If the application chose an ineligible worker, treat the job as declined. If we asked
        // again, the application would repeat the same answer forever.
        let known = worker.filter(|worker| {
            let known = asked.workers.iter().any(|candidate| candidate.worker == *worker);
            if !known {
                tracing::warn!(
                    task = %job,
                    worker,
                    "chosen worker is not eligible; the job waits"
                );
            }
            known
        });
        asked.answer = known.map_or(Decision::Declined, Decision::Worker);
    }

    /// Returns `true` if the application has declined to assign the job for now.
    pub(crate) fn is_declined(&self, job: &JobId) -> bool {
        self.asked.get(job).is_some_and(|asked| matches!(asked.answer, Decision::Declined))
    }

    /// Returns the worker that the application chose for a job. Returns a new question instead if
    /// we have no usable answer and are not already waiting for one.
    pub(crate) fn choose(&mut self, ready: &Ready, free: &[WorkerLoad<'_>]) -> Choice {
        let asked =
            self.asked.remove(&ready.job).filter(|asked| asked.generation == ready.generation);
        let is_open = match asked.as_ref().map(|asked| &asked.answer) {
            // If the chosen worker has since left or reached its capacity, ask again.
            Some(Decision::Worker(worker))
                if free.iter().any(|candidate| candidate.worker == worker) =>
            {
                return Choice::Worker(worker.clone());
            }
            Some(Decision::Worker(_)) | None => false,
            Some(Decision::Pending) => true,
            Some(Decision::Declined) => asked.as_ref().is_some_and(|asked| asked.matches(free)),
        };
        if is_open && let Some(asked) = asked {
            self.asked.insert(ready.job.clone(), asked);
            return Choice::Pending;
        }

        let workers: Arc<[FreeWorker]> = free.iter().map(FreeWorker::from).collect();
        let asked = OpenQuestion {
            generation: ready.generation,
            workers: Arc::clone(&workers),
            answer: Decision::Pending,
        };
        self.asked.insert(ready.job.clone(), asked);
        Choice::Ask(Question {
            job: ready.job.clone(),
            priority: ready.head.options.priority,
            attempt: ready.head.attempt,
            needs: ready.head.options.needs.as_slice().to_vec(),
            size: ready.payload.len(),
            workers,
        })
    }
}

/// The application's answer to a question.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) job: JobId,
    /// The chosen worker, or `None` if the job must wait.
    pub(crate) worker: Option<String>,
}
