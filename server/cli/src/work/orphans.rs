//! Kills the programs that a stopped attempt has orphaned, before that attempt is settled.
//!
//! A handler that kills a shell or a compiler does not kill that program's own children. They lose
//! their parent, and the guard adopts them. A process is therefore abandoned if it has become an
//! orphan since the handler was cancelled. Its age says nothing, because a job often starts a pool
//! or a browser for later jobs.
//!
//! A daemon, which has a session of its own, is spared. So is a process that has started after the
//! cancellation, if another handler may have started it.

use std::collections::{BTreeMap, HashSet};
use std::rc::Rc;
use std::time::Duration;

use nix::unistd::{getpgid, getsid};
use pinfold_recipes::internal::HandlerOutcome;
use pinfold_recipes::{Assignment, JobId};
use pinfold_system::{children, start_time};
use rustix::process::{Pid, Signal, kill_process};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

use super::memory::{ProcessIds, process_tree};
use super::pool::{ChildId, Ending, Pool, PoolCommand};
use super::process::CLEANUP_TIMEOUT;
use crate::commands::HAS_KERNEL_SUPPORT;

/// The first delay between two searches for the same orphans. It grows after each search.
const INITIAL_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The delays before the searches that follow a settlement. A handler can answer before the program
/// that it has signalled is gone. A longer watch would hit more programs of other handlers.
const LATE_SEARCHES: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(200)];

/// A job and its fencing token.
type AttemptId = (JobId, i64);

fn attempt_id(job: &Assignment) -> AttemptId {
    (job.task.clone(), job.token)
}

/// Follows the attempts of a pool from their cancellation to their settlement.
#[derive(Default)]
pub(super) struct OrphanKiller {
    stopping: BTreeMap<AttemptId, StoppingAttempt>,
    /// The kills that the settlements of the current plan must wait for.
    kills: BTreeMap<AttemptId, oneshot::Receiver<()>>,
}

impl OrphanKiller {
    /// Notes the processes of the attempts that a plan cancels, and kills the orphans of those that
    /// it settles. Call this before any child receives the plan's messages.
    pub(super) fn observe(
        &mut self,
        plan: &[PoolCommand],
        pool: &Pool,
        ids_of: impl Fn(ChildId) -> Option<ProcessIds>,
    ) {
        // One scan serves all handlers of a child that are cancelled together.
        let mut scans = BTreeMap::new();
        for command in plan {
            match command {
                &PoolCommand::Cancel { child, run, .. } => {
                    let run = pool.runs(child).find(|other| other.id == run);
                    let Some((run, ids)) = run.zip(ids_of(child)) else { continue };
                    self.stopping.entry(attempt_id(&run.job)).or_insert_with(|| {
                        let scan = scans.entry(child).or_insert_with(|| Rc::new(Scan::take(ids)));
                        let is_alone = pool.runs(child).count() == 1;
                        StoppingAttempt { child, scan: Rc::clone(scan), is_alone }
                    });
                }
                _ if self.stopping.is_empty() => {}
                PoolCommand::Start(child, ..) => {
                    for attempt in self.stopping.values_mut() {
                        attempt.is_alone &= attempt.child != *child;
                    }
                }
                PoolCommand::Finish(job, ending, ..) if !has_result(ending) => self.kill(job),
                PoolCommand::Finish(job, ..)
                | PoolCommand::Release(job, ..)
                | PoolCommand::FreeSlot(job, ..) => {
                    self.stopping.remove(&attempt_id(job));
                }
                _ => {}
            }
        }
    }

    /// Returns a future that completes when the orphans of an attempt are dead.
    pub(super) fn wait(&mut self, job: &Assignment) -> impl Future<Output = ()> + use<> {
        let kill = if self.kills.is_empty() { None } else { self.kills.remove(&attempt_id(job)) };
        async move {
            if let Some(kill) = kill {
                // The sweep reports its end by dropping the sender.
                let _ = kill.await;
            }
        }
    }

    fn kill(&mut self, job: &Assignment) {
        let id = attempt_id(job);
        let Some(mut sweep) = self.stopping.remove(&id).and_then(StoppingAttempt::into_sweep)
        else {
            return;
        };
        let (done, kill) = oneshot::channel();
        sweep.search();
        if !sweep.victims.is_empty() {
            self.kills.insert(id, kill);
        }
        tokio::spawn(sweep.run(done));
    }
}

/// Returns `true` if a handler has finished its work in spite of its cancellation.
fn has_result(ending: &Ending) -> bool {
    matches!(ending, Ending::Outcome(HandlerOutcome::Done(_) | HandlerOutcome::Forwarded(_)))
}

/// An attempt whose handler has been cancelled.
struct StoppingAttempt {
    child: ChildId,
    /// The child's processes just before the cancellation.
    scan: Rc<Scan>,
    /// Whether the child has had no other job since then.
    is_alone: bool,
}

impl StoppingAttempt {
    /// Returns `None` if no process can be an orphan of the attempt.
    fn into_sweep(self) -> Option<Sweep> {
        let earlier = &*self.scan;
        let mut suspects = earlier.descendants.clone();
        if self.is_alone && earlier.guard.is_some_and(Process::exists) {
            let latest = Scan::take(earlier.ids);
            suspects.extend(latest.descendants);
            suspects.extend(latest.orphans.difference(&earlier.orphans));
        }
        let sweep = Sweep { ids: earlier.ids, suspects, victims: HashSet::new() };
        (!sweep.suspects.is_empty()).then_some(sweep)
    }
}

/// The processes of a child at one time.
struct Scan {
    ids: ProcessIds,
    guard: Option<Process>,
    descendants: HashSet<Process>,
    orphans: HashSet<Process>,
}

impl Scan {
    fn take(ids: ProcessIds) -> Scan {
        let descendants = process_tree(ids.child).into_iter().skip(1);
        Scan {
            ids,
            guard: Process::find(ids.guard),
            descendants: descendants.filter_map(Process::find).collect(),
            orphans: orphans(ids).collect(),
        }
    }
}

/// Returns the processes of a child that have lost their parent, except for daemons.
fn orphans(ProcessIds { child, guard }: ProcessIds) -> impl Iterator<Item = Process> {
    // Unlike those of rustix, these calls allow for a leader outside the container, whose ID is 0.
    let to_nix = |id: Pid| nix::unistd::Pid::from_raw(id.as_raw_pid());
    let belongs = move |id: Pid| {
        if HAS_KERNEL_SUPPORT {
            getsid(Some(to_nix(id))) == getsid(None)
        } else {
            getpgid(Some(to_nix(id))) == Ok(to_nix(child))
        }
    };
    // Without a subreaper, the first process adopts the orphans of the whole machine.
    let adopted = children(if HAS_KERNEL_SUPPORT { guard } else { Pid::INIT });
    adopted.into_iter().filter(move |id| *id != child && belongs(*id)).filter_map(Process::find)
}

/// The kill of one attempt's orphans and of their descendants.
struct Sweep {
    ids: ProcessIds,
    /// The processes that are killed if they are orphans.
    suspects: HashSet<Process>,
    /// The processes that the last search has signalled.
    victims: HashSet<Process>,
}

impl Sweep {
    /// Suspends each new victim, and kills those of the last search. A victim that was killed at
    /// once could leave a child that it has just forked, and that no scan has seen.
    fn search(&mut self) {
        let abandoned = orphans(self.ids).filter(|orphan| self.suspects.contains(orphan));
        let roots = abandoned.chain(self.victims.iter().copied().filter(|victim| victim.exists()));
        let found: HashSet<Process> =
            roots.flat_map(|root| process_tree(root.id)).filter_map(Process::find).collect();
        for victim in &found {
            let signal = if self.victims.contains(victim) { Signal::KILL } else { Signal::STOP };
            // The process may have exited, or may belong to another user.
            let _ = kill_process(victim.id, signal);
        }
        self.victims = found;
    }

    /// Repeats the search while it finds a process. Returns `false` if that takes too long.
    async fn finish(&mut self) -> bool {
        let deadline = Instant::now() + CLEANUP_TIMEOUT;
        let mut delay = INITIAL_POLL_INTERVAL;
        while !self.victims.is_empty() && Instant::now() < deadline {
            sleep(delay).await;
            delay = delay * 3 / 2;
            self.search();
        }
        self.victims.is_empty()
    }

    /// Kills the victims of the first search, drops `done`, and then looks for late orphans.
    async fn run(mut self, done: oneshot::Sender<()>) {
        let mut has_finished = self.finish().await;
        drop(done);
        for delay in LATE_SEARCHES {
            if has_finished {
                sleep(delay).await;
                self.search();
                has_finished = self.finish().await;
            }
        }
        if !has_finished {
            let pids: Vec<i32> = self.victims.iter().map(|victim| victim.id.as_raw_pid()).collect();
            tracing::warn!(?pids, "cannot kill the programs of a stopped job; they keep running");
        }
    }
}

/// One process. The start time distinguishes it from a later one with the same ID.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Process {
    id: Pid,
    start_time: u64,
}

impl Process {
    fn find(id: Pid) -> Option<Process> {
        Some(Process { id, start_time: start_time(id)? })
    }

    fn exists(self) -> bool {
        Process::find(self.id) == Some(self)
    }
}
