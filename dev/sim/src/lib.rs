//! Deterministic simulation of an ensemble and its clients under faults.
//!
//! A single seed determines the entire run. Each server and each client has its own Tokio runtime
//! with a paused clock, which only advances when the simulation steps it. Sockets are in memory,
//! and the simulated disks can tear and lose writes. Everything else is production code, including
//! the pipeline, log and consensus from `server/` and the client from `core/client`.
//!
//! # Organization
//!
//! | Module | Purpose |
//! |---|---|
//! | `world` | Simulates the runtimes, clocks, network and disks. |
//! | `workload` | Issues requests, uses the recipes and reconfigures the ensemble. |
//! | `faults` | Generates the fault schedule for a seed and defines the planted bugs. |
//! | `checks` | Verifies the invariants, with one module for each. |
//!
//! Use [`run`] to simulate one seed and [`run_range`] to simulate many. If a run fails, [`shrink`]
//! finds a smaller set of faults that still causes a violation.
//!
//! # Invariants
//!
//! The checks observe the clients' traffic and the servers' logs, and compare both with a reference
//! model. The `checks` module contains the following:
//!
//! - `consensus`: Each term has at most one leader. All servers apply the same entries with the
//!   same zxids and reach the same state. Slow links and slow disks cause no election.
//! - `writes`: Each acknowledged write appears in the log once, with the zxid and result from its
//!   reply. It is ordered after every write that was acknowledged before it was sent. No reply
//!   is older than a lease.
//! - `outcomes`: If a write is reported as applied or as not applied, the log agrees.
//! - `reads`: Each read returns exactly the state as of the zxid in its reply.
//! - `recorder`: Replies arrive in request order, and a session never observes an older state than
//!   it has already seen.
//! - `watches`: Each watch delivers its events once and in order. An event arrives before any reply
//!   that reflects the change, even across reconnections.
//! - `sessions`: No session expires within its timeout of a request that was answered, or long
//!   after it. A live session is never reported as expired, and never loses its connection to an
//!   abandoned handshake. Ending a session deletes exactly its own ephemeral znodes.
//!
//! In addition, `simulation.rs` checks that writes resume and that every server catches up once the
//! faults have ended. No server may start with a membership that is two changes old.
//!
//! In [`Scenario::Recipes`], the clients use the recipes, which are checked by `checks/recipes`:
//!
//! - `exclusion`: A lock, permit, leadership, name, partition or item never has more simultaneous
//!   holders than it allows.
//! - `partitions`: No step begins after a rival's, and no checkpoint goes backwards. Unless its
//!   hold is lost, work keeps its partition and can write until it returns. A member's calls for
//!   one partition never overlap. In the end, every partition has an owner, and the shares are even
//!   if all members ask for that.
//! - `task_queue`: Each job has exactly one znode at every zxid. It ends as one dead letter, or as
//!   one result committed under its current assignment.
//! - `queue_items`: Each item is enqueued once and delivered to one consumer, even if replies are
//!   lost or callers stop waiting.
//! - `exactly_once`: Work done under a claim is committed once, and every attempt to commit
//!   receives an accurate result.
//! - `schedules`: The leading master submits exactly one job for each due time.
//! - `counter`: Each addition is applied once and returns the correct sum.
//! - `barriers`: A closed barrier blocks its callers. A double barrier cannot be entered until all
//!   parties have arrived, or left until all of them have left.
//! - `caches`: Once the faults have ended, every cache and every view of a group is current, and a
//!   cache keeps up with a znode that never stops changing.
//! - `recipes.rs`: A guarded write is rejected if its claim no longer exists. Once the faults have
//!   ended, every waiter acquires, and the election has a leader. After all recipes are closed,
//!   every queue is empty and no ephemeral znodes, watches or blocked callers remain.
//!
//! Some of these clients set `renew_session` or `read_only`, and one is far from the servers.
//!
//! In [`Scenario::Lifecycle`], the servers start one at a time, and then either one of them loses
//! its disk or their configuration files are edited. At the end of the run, the membership must
//! match the configuration files.
//!
//! In [`Scenario::Recovery`], a backup is restored after all disks are lost, or one disk is wiped
//! or replaced by an old copy. A restored server must not change the data until other voters have
//! joined, and zxids must keep growing across restores.
//!
//! In [`Scenario::Damage`], the files of a minority of the servers are flipped, zeroed, truncated
//! and deleted. A damaged server must keep its files while it has no leader, and at the end of the
//! run every server must have intact files and vote. Volumes are also detached, swapped, made
//! inaccessible and filled during a repair. A server must not change a volume that is not its own,
//! and must not exit for lack of room for a repair.
//!
//! In [`Scenario::Failover`], the servers have unequal disks, which pause, hang, slow down or are
//! replaced. The healthy majority must soon accept writes again, idle clients must keep their
//! locks, and dead clients must lose their sessions. A server whose sync hangs must not be ready,
//! and an ensemble whose servers are all ready must survive the loss of its leader.
//!
//! In [`Scenario::Workers`], workers crash on certain jobs, hang, fail everything or start late.
//! `checks/recipes/workers` checks that every healthy job completes, and that no handler starts
//! more often than `max_attempts`. The run ends early once all jobs have finished.
//!
//! In [`Scenario::Capacity`], submitters fill a znode quota, a byte quota or the servers. In some
//! runs, every attempt fails with a large stack trace until the faults end. Every accepted job must
//! finish, and in a run without faults no attempt may run twice.
//!
//! In [`Scenario::Submits`], distant clients submit jobs that move quickly and are soon deleted,
//! while replies are late or lost and clocks are stepped. `checks/recipes/submits` checks that no
//! submission is duplicated or dropped, that a key has one job, and that no job is reported as
//! missing while it exists.
//!
//! In [`Scenario::Jobs`], jobs have random combinations of inputs, keys, limits, deadlines,
//! `on_failure` and retention. Operators cancel, retry, replay, forget and purge them while the
//! masters keep resigning. `checks/recipes/jobs` checks that each job receives the right values,
//! that no repair repeats finished work, that a key ends with its job's retention, and that no job
//! is stuck. `checks/recipes/limits` checks that no key exceeds its `max_running` or `max_starts`.
//!
//! In [`Scenario::Drain`], bursts of short jobs are assigned in shared multis. Cancellations make
//! the server reject some of those, and the workers' connections pause or fail within their events.
//! Some bursts are large, some workers are on a slow link, and workers stop or crash while their
//! results wait for a commit. `checks/recipes/drain` checks the order of the assignments, what each
//! start record covers, and that only a fault repeats a job.
//!
//! In both [`Scenario::Workers`] and [`Scenario::Jobs`], most workers are those of an App, with or
//! without a supervisor, and their handlers need time to stop. `checks/recipes/handlers` compares
//! the running handlers with each other, with their limits and with their worker's capacity.
//!
//! To show that the checks are able to fail, a run can enable a deliberate [`Bug`]. These bugs are
//! off by default and are only compiled in for the simulation. The tests verify that each one is
//! caught.

/// Evaluates to `Ok(())` if the condition holds, and to an `Err` with the given message otherwise.
macro_rules! verify {
    ($condition:expr, $($message:tt)+) => {
        if $condition { Ok(()) } else { Err(format!($($message)+)) }
    };
}

mod checks;
mod faults;
mod random;
mod run;
mod seeds;
mod shrink;
mod simulation;
mod workload;
mod world;

pub use faults::planted::Bug;
pub use faults::schedule::ScheduledFault;
pub use random::Random;
pub use run::{Report, RunConfig, Scenario, Violation, run, run_with, schedule};
pub use seeds::run_range;
pub use shrink::shrink;
pub use world::disk::{CrashKind, SimDisk};
