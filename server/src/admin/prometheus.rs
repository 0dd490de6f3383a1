//! The Prometheus endpoint: ZooKeeper's metrics under ZooKeeper's names, and Pinfold's own.
//!
//! A scrape must respond while a disk hangs, and must not take longer as queues grow. The work that
//! can block or grow therefore runs in the background, and a scrape reads its latest results.

mod names;
mod queues;
mod recipes;
mod resources;

use std::io;
use std::sync::Arc;

use pinfold_system::internal::lock;
use queues::QueueMetrics;
pub(crate) use recipes::RecipeMetrics;
pub(crate) use resources::Certificates;
use resources::ResourceMetrics;

use super::four_letter::READ_ONLY;
use super::metrics::{self, Value};
use super::process;
use crate::shared::Shared;
use crate::statistics::Quantiles;
use crate::statistics::exposition::{Exposition, Family};

/// The upper bounds of the histogram buckets, in milliseconds.
const BOUNDS_MS: [u64; 13] = [1, 2, 5, 10, 20, 50, 100, 250, 500, 1000, 2500, 5000, 10_000];
/// The length of the longest path that is exported, in bytes. Every series repeats the path.
const MAX_PATH_BYTES: usize = 1_024;

const READS: Family = Family("pinfold_read_latency_seconds", "Time to respond to a read.");
const WRITES: Family = Family("pinfold_write_latency_seconds", "Time to respond to a write.");
const SYNCS: Family = Family("pinfold_fsync_seconds", "Time to sync the log.");
const SERVING: Family = Family("pinfold_serving", "Whether the server serves reads and writes.");
const LEADER: Family = Family("pinfold_leader", "Whether the server leads an ensemble.");
const LAG_TIME: Family =
    Family("pinfold_follower_lag_seconds", "Time since a member last had every committed record.");
const LAG_RECORDS: Family =
    Family("pinfold_follower_lag_records", "Records of the leader's log that a member lacks.");

/// Collects the metrics of one server.
pub(crate) struct Exporter {
    shared: Arc<Shared>,
    queues: Arc<QueueMetrics>,
    /// The console needs these rounds too, so they are not a part of [`Exporter::collect`].
    pub(crate) recipes: Arc<RecipeMetrics>,
    resources: Arc<ResourceMetrics>,
}

impl Exporter {
    pub(crate) fn new(shared: Arc<Shared>, certificates: Certificates) -> Exporter {
        let queues = Arc::new(QueueMetrics::new(shared.clone()));
        let resources = Arc::new(ResourceMetrics::new(shared.clone(), certificates));
        let recipes = Arc::new(RecipeMetrics::new(shared.clone()));
        Exporter { shared, queues, recipes, resources }
    }

    /// Does the background work until the future is dropped.
    pub(super) async fn collect(&self) {
        tokio::join!(self.queues.run_rounds(), self.resources.sample());
    }

    /// Renders the metrics. If `may_see_names` is `false`, omits the metrics that name znodes.
    pub(super) async fn text(&self, may_see_names: bool) -> io::Result<String> {
        let shared = &*self.shared;
        let queues = self.queues.clone();
        let mut exposition = if may_see_names {
            shared.environment.offload(move || queues.export()).await?
        } else {
            queues.export_without_names()
        };
        let mode = shared.mode();
        add_monitor_metrics(&mut exposition, shared, mode.unwrap_or_default(), may_see_names);
        add_role(&mut exposition, shared, mode);
        self.recipes.export(&mut exposition, may_see_names);
        self.resources.export(&mut exposition);
        add_histogram(&mut exposition, READS, &shared.statistics.reads);
        add_histogram(&mut exposition, WRITES, &shared.statistics.writes);
        add_histogram(&mut exposition, SYNCS, &shared.statistics.syncs);
        if shared.config.metrics.tells_of_process {
            add_process(&mut exposition, shared);
        }
        Ok(exposition.into_text())
    }
}

/// Adds the metrics of `mntr`. A metric that ZooKeeper lacks is also added under a name that
/// follows Prometheus's naming rules.
fn add_monitor_metrics(exposition: &mut Exposition, shared: &Shared, mode: &str, has_names: bool) {
    for metric in metrics::all(shared, mode) {
        let key = metric.namespace.as_deref().map(|namespace| ("key", namespace));
        if key.is_some() && !has_names {
            continue;
        }
        let labels = key.as_slice();
        let families = [Some(Family(metric.name, metric.name)), names::conventional(metric.name)];
        for family in families.into_iter().flatten() {
            match metric.value {
                Value::Text(_) => {}
                Value::Integer(value) => exposition.gauge(family, labels, value),
                Value::Decimal(value) => exposition.gauge(family, labels, value),
                Value::Counter(value) => exposition.counter(family, labels, value),
                Value::Basic(values) => add_summary(exposition, family, values, &[0.5]),
                Value::Advanced(values) => {
                    add_summary(exposition, family, values, &[0.5, 0.9, 0.99]);
                }
            }
        }
    }
}

fn add_role(exposition: &mut Exposition, shared: &Shared, mode: Option<&str>) {
    let is_leader = mode == Some("leader");
    exposition.gauge(SERVING, &[], u8::from(is_serving(mode)));
    exposition.gauge(LEADER, &[], u8::from(is_leader));
    let lags = if is_leader { lock(&shared.quorum).lags.clone() } else { Vec::new() };
    for lag in lags {
        let labels = [("server", &*lag.server.to_string())];
        exposition.gauge(LAG_TIME, &labels, lag.time.as_secs_f64());
        exposition.gauge(LAG_RECORDS, &labels, lag.records);
    }
}

fn is_serving(mode: Option<&str>) -> bool {
    mode.is_some_and(|mode| mode != READ_ONLY)
}

fn add_process(exposition: &mut Exposition, shared: &Shared) {
    const STARTED: &str = "process_start_time_seconds";
    let started_ms = shared.environment.wall_ms() - shared.clock.now_ms();
    exposition.gauge(Family(STARTED, STARTED), &[], started_ms / 1000);
    for (name, kind, value) in process::metrics() {
        let heap = name.starts_with("jvm_memory").then_some(("area", "heap"));
        match kind {
            "counter" => exposition.counter(Family(name, name), &[], value),
            _ => exposition.gauge(Family(name, name), heap.as_slice(), value),
        }
    }
}

fn add_summary(exposition: &mut Exposition, family: Family, values: &Quantiles, at: &[f64]) {
    let count = values.summary.count();
    let value = |quantile| if count == 0 { f64::NAN } else { values.at(quantile) as f64 };
    let quantiles = at.iter().map(|quantile| (*quantile, value(*quantile)));
    exposition.summary(family, quantiles, (count, values.summary.sum()));
}

/// Adds a histogram of durations in seconds. `values` counts them in whole milliseconds, rounded
/// down, so 0 stands for any duration under 1 ms.
fn add_histogram(exposition: &mut Exposition, family: Family, values: &Quantiles) {
    let buckets = BOUNDS_MS.map(|bound| (bound as f64 / 1000.0, values.up_to(bound - 1)));
    let totals = (values.summary.count(), values.total_time().as_secs_f64());
    exposition.histogram(family, &[], buckets, totals);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn histogram_sums_include_fractions_of_a_millisecond() {
        let values = Quantiles::default();
        let mut exposition = Exposition::default();
        add_summary(&mut exposition, Family("empty", ""), &values, &[0.5]);
        values.add_durations(Duration::from_micros(250), 2);
        values.add_durations(Duration::from_micros(3_900), 1);
        values.add_durations(Duration::from_secs(20), 1);
        add_summary(&mut exposition, Family("some", ""), &values, &[0.5]);
        add_histogram(&mut exposition, Family("seconds", ""), &values);
        let text = exposition.into_text();
        for line in [
            "empty{quantile=\"0.5\"} NaN\nempty_count 0\n",
            "# TYPE some summary\nsome{quantile=\"0.5\"} 0\nsome_count 4\nsome_sum 20003\n",
            "# TYPE seconds histogram\nseconds_bucket{le=\"0.001\"} 2\n",
            "seconds_bucket{le=\"0.005\"} 3\n",
            "seconds_bucket{le=\"10\"} 3\nseconds_bucket{le=\"+Inf\"} 4\nseconds_count 4\n",
            "seconds_sum 20.0044\n",
        ] {
            assert!(text.contains(line), "{line} in\n{text}");
        }
    }
}
