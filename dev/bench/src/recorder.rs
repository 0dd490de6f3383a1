//! Measures throughput, latency, CPU time and memory use.
//!
//! `peers/etcd` includes this file, so that etcd is measured by the same code as the other servers.

use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use crate::plan::Plan;

/// The measurements of one run. Server CPU time and memory are summed over all servers.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Measurement {
    /// The number of completed operations.
    pub operations: u64,
    /// The duration of the measurement in seconds.
    pub seconds: f64,
    /// The throughput in operations per second.
    pub per_second: f64,
    /// The rate at which a backlog of jobs was submitted, in jobs per second.
    #[serde(default)]
    pub submitted_per_second: f64,
    /// The CPU time of all processes per job, from its submit to its result, in microseconds.
    #[serde(default)]
    pub job_us: f64,
    /// The servers' CPU time per operation, in microseconds.
    pub server_us: f64,
    /// The load generator's CPU time per operation, in microseconds.
    pub load_us: f64,
    /// The latency of an operation.
    pub latency: Latency,
    /// The servers' resident memory in bytes, before the run opened sessions or created znodes.
    pub resident_before: u64,
    /// The servers' resident memory in bytes at the end of the run.
    pub resident_after: u64,
}

/// Latency percentiles in microseconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Latency {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
    /// The 99.9th percentile.
    pub p999: f64,
    /// The highest latency.
    pub max: f64,
}

/// Returns the CPU time that all threads of a process have used since the process started.
///
/// # Errors
/// Returns an error if the process does not exist.
#[cfg(target_os = "linux")]
fn processor_time(pid: u32) -> Result<Duration> {
    use nix::time::{clock_getcpuclockid, clock_gettime};
    use nix::unistd::Pid;

    let time = clock_getcpuclockid(Pid::from_raw(pid as i32)).and_then(clock_gettime);
    Ok(time.with_context(|| format!("cannot read the CPU time of process {pid}"))?.into())
}

/// Stands in for the Linux function, so that the workspace builds on every platform.
///
/// # Errors
/// Always returns an error.
#[cfg(not(target_os = "linux"))]
fn processor_time(pid: u32) -> Result<Duration> {
    anyhow::bail!("cannot read the CPU time of process {pid}: the benchmarks need Linux")
}

/// Returns the resident memory of a process in bytes.
///
/// # Errors
/// Returns an error if the process does not exist.
fn resident_bytes(pid: u32) -> Result<u64> {
    let path = format!("/proc/{pid}/status");
    let status = std::fs::read_to_string(&path).with_context(|| format!("cannot read {path}"))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.trim().strip_suffix(" kB")?.trim().parse::<u64>().ok());
    kib.map(|kib| kib << 10).with_context(|| format!("{path} has no valid VmRSS line"))
}

/// Returns the total resident memory of the plan's servers in bytes.
pub(crate) fn server_memory(plan: &Plan) -> Result<u64> {
    plan.pids.iter().copied().map(resident_bytes).sum()
}

/// The wall-clock time and the CPU time that a measurement took.
#[derive(Clone, Copy, Default)]
pub(crate) struct Usage {
    pub(crate) elapsed: Duration,
    pub(crate) server_cpu: Duration,
    pub(crate) own_cpu: Duration,
}

/// Measures the [`Usage`] of this process and of a set of server processes.
pub(crate) struct Stopwatch<'a> {
    pids: &'a [u32],
    server_cpu: Duration,
    own_cpu: Duration,
    started: Instant,
}

impl Stopwatch<'_> {
    pub(crate) fn start(pids: &[u32]) -> Result<Stopwatch<'_>> {
        let server_cpu = pids.iter().copied().map(processor_time).sum::<Result<_>>()?;
        let own_cpu = processor_time(std::process::id())?;
        Ok(Stopwatch { pids, server_cpu, own_cpu, started: Instant::now() })
    }

    pub(crate) fn stop(self) -> Result<Usage> {
        let (elapsed, end) = (self.started.elapsed(), Stopwatch::start(self.pids)?);
        let server_cpu = end.server_cpu - self.server_cpu;
        Ok(Usage { elapsed, server_cpu, own_cpu: end.own_cpu - self.own_cpu })
    }
}

/// Collects the latencies of one run. All sessions of the run share it on a single thread.
pub(crate) struct Recorder {
    histogram: RefCell<Histogram<u64>>,
    is_measuring: Cell<bool>,
    is_finished: Cell<bool>,
}

impl Recorder {
    pub(crate) fn new() -> Recorder {
        // The histogram covers 1 ns to 10 minutes with three significant digits.
        let histogram = Histogram::new_with_bounds(1, 600_000_000_000, 3);
        Recorder {
            histogram: RefCell::new(histogram.expect("the histogram bounds are valid")),
            is_measuring: Cell::new(false),
            is_finished: Cell::new(false),
        }
    }

    /// Returns `true` from the end of the warm-up until the end of the measurement.
    pub(crate) fn is_measuring(&self) -> bool {
        self.is_measuring.get()
    }

    /// Returns `true` if the measurement has ended and the sessions should stop sending.
    pub(crate) fn is_finished(&self) -> bool {
        self.is_finished.get()
    }

    /// Records a completed operation if the measurement is in progress.
    pub(crate) fn count(&self, latency: Duration) {
        if self.is_measuring() {
            self.record(latency);
        }
    }

    /// Records a latency even if no measurement is in progress.
    pub(crate) fn record(&self, latency: Duration) {
        self.histogram.borrow_mut().saturating_record(latency.as_nanos() as u64);
    }

    pub(crate) fn latency(&self) -> Latency {
        let histogram = self.histogram.borrow();
        let at = |quantile| histogram.value_at_quantile(quantile) as f64 / 1e3;
        Latency { p50: at(0.5), p99: at(0.99), p999: at(0.999), max: at(1.0) }
    }

    /// Builds the result of a run from the recorded latencies, the number of operations and the
    /// time that the operations took.
    pub(crate) fn summarize(&self, operations: u64, usage: Usage) -> Measurement {
        let per_operation = |time: Duration| time.as_secs_f64() * 1e6 / operations.max(1) as f64;
        Measurement {
            operations,
            seconds: usage.elapsed.as_secs_f64(),
            per_second: operations as f64 / usage.elapsed.as_secs_f64(),
            server_us: per_operation(usage.server_cpu),
            load_us: per_operation(usage.own_cpu),
            latency: self.latency(),
            ..Measurement::default()
        }
    }

    /// Warms up, measures for the plan's duration, and waits for the session tasks to finish.
    pub(crate) async fn measure(&self, plan: &Plan, sessions: Tasks) -> Result<Measurement> {
        self.measure_until(plan, sessions, async {}).await
    }

    /// Works like [`Recorder::measure`], but extends the measurement until `done` completes.
    pub(crate) async fn measure_until(
        &self,
        plan: &Plan,
        mut sessions: Tasks,
        done: impl Future<Output = ()>,
    ) -> Result<Measurement> {
        let measurement = async {
            tokio::time::sleep(plan.warmup).await;
            self.is_measuring.set(true);
            let stopwatch = Stopwatch::start(&plan.pids)?;
            tokio::time::sleep(plan.duration).await;
            done.await;
            self.wait_for_first_operation().await;
            let usage = stopwatch.stop()?;
            self.is_measuring.set(false);
            self.is_finished.set(true);
            let measured = self.summarize(self.histogram.borrow().len(), usage);
            Ok(Measurement { resident_after: server_memory(plan)?, ..measured })
        };
        let measured = supervise(&mut sessions, measurement).await?;
        join_all(sessions).await?;
        Ok(measured)
    }

    /// Waits for at most 10 s until an operation is recorded. On a busy machine, a single reply can
    /// take longer than a short measurement.
    async fn wait_for_first_operation(&self) {
        let deadline = Instant::now() + Duration::from_secs(10);
        while self.histogram.borrow().is_empty() && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

/// A set of background tasks that can fail.
pub(crate) type Tasks<T = ()> = JoinSet<Result<T>>;

/// Runs `work` to completion, but returns early if one of the tasks fails.
async fn supervise<T>(tasks: &mut Tasks, work: impl Future<Output = Result<T>>) -> Result<T> {
    tokio::pin!(work);
    loop {
        tokio::select! {
            result = &mut work => return result,
            Some(result) = tasks.join_next() => result??,
        }
    }
}

/// Waits for all tasks, and returns their results or the first error.
pub(crate) async fn join_all<T: 'static>(tasks: Tasks<T>) -> Result<Vec<T>> {
    tasks.join_all().await.into_iter().collect()
}
