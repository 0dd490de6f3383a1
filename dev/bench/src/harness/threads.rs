//! Divides the cost of a benchmark among its threads, by sampling it with `perf record`.
//!
//! Counts of instructions and system calls vary far less than elapsed time, so they show gains of a
//! few percent. Unlike `perf stat`, sampling also covers the threads that start during the run.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use xtask::step;

use super::cluster::Cluster;

/// Each event in the syntax of `perf`, and the title and divisor of its column. A tracepoint has no
/// sampling period, so every system call is recorded.
const EVENTS: [(&str, &str, f64); 3] = [
    ("cpu-clock/period=250000/", "us of CPU", 1e3),
    ("instructions/period=500000/", "instructions", 1.0),
    ("raw_syscalls:sys_enter", "system calls", 1.0),
];

/// The sum of each of [`EVENTS`], by thread.
type Totals = BTreeMap<String, [f64; EVENTS.len()]>;

/// A recording of the servers and of one program, including the processes that it starts.
pub(super) struct ThreadProfile {
    dir: TempDir,
    /// The events that this machine can count. A virtual machine often cannot count instructions.
    events: Vec<String>,
    servers: Option<Child>,
}

impl ThreadProfile {
    /// Starts recording the servers.
    pub(super) fn start(cluster: &Cluster, dir: &Path) -> Result<ThreadProfile> {
        ensure!(step::is_on_path("perf"), "--threads needs perf, which is not on the PATH");
        let mut profile =
            ThreadProfile { dir: tempfile::tempdir_in(dir)?, events: Vec::new(), servers: None };
        for (name, ..) in EVENTS {
            let mut probe = Command::new("perf");
            probe.args(["stat", "--field-separator=,", "--log-fd=1", "--event", name, "true"]);
            if step::output(&mut probe).is_ok_and(|counted| !counted.contains("<not ")) {
                profile.events.push(format!("--event={name}"));
            }
        }
        let servers = cluster.members.iter().filter_map(|member| member.process.as_ref());
        let ids: Vec<_> = servers.map(|server| server.id().to_string()).collect();
        let mut record = profile.record("server");
        // The recording lasts until `cat` reaches the end of its input.
        record.args(["--pid", &ids.join(","), "--", "cat"]).stdin(Stdio::piped());
        profile.servers = Some(record.spawn().context("cannot start perf")?);
        Ok(profile)
    }

    fn record(&self, name: &str) -> Command {
        let mut command = Command::new("perf");
        command.args(["record", "--quiet", "--no-buildid", "--clockid=monotonic"]);
        command.args(&self.events).arg("--output").arg(self.dir.path().join(name));
        command
    }

    /// Returns a command that runs and records `program`.
    pub(super) fn wrap(&self, program: &Command) -> Command {
        let mut command = self.record("client");
        command.envs(program.get_envs().filter_map(|(name, value)| Some((name, value?))));
        command.arg("--").arg(program.get_program()).args(program.get_args());
        command
    }

    /// Returns a table of each thread's cost per operation. `period` is on the monotonic clock.
    pub(super) fn finish(mut self, period: Range<f64>, operations: u64) -> Result<String> {
        self.servers.take().map(|mut perf| perf.wait()).transpose()?;
        let mut totals = Totals::new();
        for side in ["client", "server"] {
            let mut script = Command::new("perf");
            script.args(["script", "--fields=comm,pid,period,event", "--input"]);
            script.arg(self.dir.path().join(side));
            script.arg(format!("--time={:.6},{:.6}", period.start, period.end));
            add_samples(&mut totals, side, &step::output(&mut script)?);
        }
        Ok(table(&totals, operations))
    }
}

/// Adds lines of the form `NAME PID PERIOD EVENT:`. Threads of one process share a line if they
/// have the same name, and processes are numbered in the order of their IDs.
fn add_samples(totals: &mut Totals, side: &str, text: &str) {
    let samples = text.lines().filter_map(|line| {
        let fields: Vec<_> = line.split_whitespace().collect();
        let [name @ .., process, period, event] = &fields[..] else { return None };
        let column = EVENTS.iter().position(|(name, ..)| event.starts_with(name))?;
        Some((process.parse::<u32>().ok()?, name.join(" "), column, period.parse::<f64>().ok()?))
    });
    let mut processes: BTreeMap<u32, Totals> = BTreeMap::new();
    for (process, name, column, period) in samples {
        processes.entry(process).or_default().entry(name).or_default()[column] += period;
    }
    for (number, threads) in (1..).zip(processes.into_values()) {
        totals
            .extend(threads.into_iter().map(|(name, it)| (format!("{side} {number}: {name}"), it)));
    }
}

/// Formats the threads that use at least 1% of the CPU time, and the sum of all threads.
fn table(totals: &Totals, operations: u64) -> String {
    let all: [f64; EVENTS.len()] =
        std::array::from_fn(|column| totals.values().map(|sums| sums[column]).sum());
    let threads = totals.iter().filter(|(_, sums)| sums[0] >= all[0] / 100.0);
    let mut text = String::new();
    for (name, sums) in threads.map(|(name, sums)| (&**name, sums)).chain([("total", &all)]) {
        text += &format!("  {name:32}");
        for (column, (_, title, divisor)) in EVENTS.iter().enumerate() {
            if all[column] > 0.0 {
                text += &format!(" {:>10.2} {title}", sums[column] / divisor / operations as f64);
            }
        }
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::{Totals, add_samples, table};

    #[test]
    fn samples_are_summed_by_process_and_thread_name() {
        let samples = "node 12 250000 cpu-clock/period=250000/:\n\
                       V8 Worker 9 500000 cpu-clock/period=250000/:\n\
                       node 12 250000 cpu-clock/period=250000/:\n\
                       node 12 1 raw_syscalls:sys_enter:\n";
        let mut totals = Totals::new();
        add_samples(&mut totals, "client", samples);
        let text = table(&totals, 10);
        let expected = "client 1: V8 Worker 50.00 us of CPU 0.00 system calls \
                        client 2: node 50.00 us of CPU 0.10 system calls \
                        total 100.00 us of CPU 0.10 system calls";
        assert_eq!(text.split_whitespace().collect::<Vec<_>>().join(" "), expected);
    }
}
