//! The outcomes, run times and waiting times of attempts, by the name of the task.

use std::collections::BTreeMap;
use std::time::Duration;

use pinfold_server::exposition::{Exposition, Family, Labels};

use crate::output::truncate;

/// The maximum number of tasks that have series of their own.
const MAX_TASKS: usize = 100;
/// The label of all further tasks.
const OTHER_TASKS: &str = "(other)";
/// The length to which a name is truncated, in bytes.
const MAX_NAME_BYTES: usize = 200;
/// The upper bounds of the histogram buckets, in seconds.
const BOUNDS: [f64; 12] =
    [0.005, 0.025, 0.1, 0.25, 1.0, 2.5, 10.0, 30.0, 60.0, 300.0, 900.0, 3600.0];

const ATTEMPTS: Family =
    Family("pinfold_worker_attempts_total", "Attempts that ended, by outcome.");
const RUN: Family = Family("pinfold_worker_run_seconds", "Time for which an attempt ran.");
const WAIT: Family =
    Family("pinfold_worker_wait_seconds", "Time for which a job was due before its assignment.");

#[derive(Default)]
pub(super) struct TaskMetrics(BTreeMap<String, TaskSeries>);

#[derive(Default)]
struct TaskSeries {
    outcomes: BTreeMap<&'static str, u64>,
    run: Histogram,
    wait: Histogram,
}

#[derive(Default)]
struct Histogram {
    /// The number of values up to each of [`BOUNDS`].
    buckets: [u64; BOUNDS.len()],
    count: u64,
    sum: f64,
}

impl TaskMetrics {
    /// Adds the tasks, unless there are too many. In that case, the first ones to run get series.
    pub(super) fn declare(&mut self, names: &[&String]) {
        if names.len() <= MAX_TASKS {
            for name in names {
                self.series(name);
            }
        }
    }

    pub(super) fn record_start(&mut self, task: &str, waited: Duration) {
        self.series(task).wait.add(waited);
    }

    pub(super) fn record_outcome(&mut self, task: &str, outcome: &'static str, ran: Duration) {
        let series = self.series(task);
        *series.outcomes.entry(outcome).or_default() += 1;
        series.run.add(ran);
    }

    fn series(&mut self, task: &str) -> &mut TaskSeries {
        let name = truncate(task, MAX_NAME_BYTES);
        let has_room = self.0.len() < MAX_TASKS || self.0.contains_key(&*name);
        let name = if has_room { &*name } else { OTHER_TASKS };
        self.0.entry(name.to_owned()).or_insert_with(|| TaskSeries {
            outcomes: [("done", 0), ("failed", 0)].into(),
            ..TaskSeries::default()
        })
    }

    pub(super) fn export(&self, exposition: &mut Exposition) {
        for (task, series) in &self.0 {
            for (outcome, count) in &series.outcomes {
                exposition.counter(ATTEMPTS, &[("task", task), ("outcome", outcome)], count);
            }
            series.run.export(exposition, RUN, &[("task", task)]);
            series.wait.export(exposition, WAIT, &[("task", task)]);
        }
    }
}

impl Histogram {
    fn add(&mut self, duration: Duration) {
        let seconds = duration.as_secs_f64();
        let first = BOUNDS.partition_point(|bound| *bound < seconds);
        for count in &mut self.buckets[first..] {
            *count += 1;
        }
        self.count += 1;
        self.sum += seconds;
    }

    fn export(&self, exposition: &mut Exposition, family: Family, labels: Labels<'_>) {
        let buckets = BOUNDS.into_iter().zip(self.buckets);
        exposition.histogram(family, labels, buckets, (self.count, self.sum));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ten_thousand_names_share_a_bounded_number_of_series() {
        let mut metrics = TaskMetrics::default();
        let mut exposition = Exposition::default();
        metrics.record_start(&"x".repeat(1 << 20), Duration::ZERO);
        for number in (0..10_000).chain([0]) {
            metrics.record_outcome(&format!("t{number}"), "done", Duration::from_millis(250));
        }
        metrics.export(&mut exposition);
        let text = exposition.into_text();
        assert!(text.lines().count() < 4_000 && text.len() < 1 << 20, "{}", text.len());
        for line in [
            "attempts_total{task=\"t0\",outcome=\"done\"} 2\n",
            "attempts_total{task=\"(other)\",outcome=\"done\"} 9901\n",
            "run_seconds_bucket{task=\"t0\",le=\"0.1\"} 0\n",
            "run_seconds_bucket{task=\"t0\",le=\"0.25\"} 2\n",
            "run_seconds_sum{task=\"t0\"} 0.5\n",
        ] {
            assert!(text.contains(line), "{line}");
        }
    }
}
