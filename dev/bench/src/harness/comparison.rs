//! Compares measurements with their targets and formats the result.

use std::fmt;
use std::time::Duration;

use pinfold_bench::{Latency, Measurement};
use serde::{Deserialize, Serialize};

use super::origin::Origin;
use super::rows::Row;
use super::target::{Bound, Metric, Target};

/// The measurements of one system, with one entry per round.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Series {
    #[serde(rename = "who")]
    pub(super) system: String,
    /// The names and versions of the third-party programs that ran, separated by commas.
    pub(super) version: Option<String>,
    /// How a task queue's server stores its data.
    pub(super) durability: Option<String>,
    pub(super) rounds: Vec<Measurement>,
}

impl Series {
    pub(super) fn new(system: &str) -> Series {
        Series { system: system.to_owned(), version: None, durability: None, rounds: Vec::new() }
    }

    /// Adds a round that consists of a single timed operation.
    pub(super) fn push_duration(&mut self, duration: Duration) {
        let (seconds, us) = (duration.as_secs_f64(), duration.as_secs_f64() * 1e6);
        let latency = Latency { p50: us, p99: us, p999: us, max: us };
        self.rounds.push(Measurement { operations: 1, seconds, latency, ..Measurement::default() });
    }

    fn median(&self, metric: Metric) -> f64 {
        min_median_max(self.rounds.iter().map(|round| metric.value(round)))[1]
    }
}

/// The result of one target. `ours`, `theirs` and `ratio` are medians over all rounds.
#[derive(Debug, Serialize)]
pub(super) struct Ratio {
    pub(super) against: &'static str,
    #[serde(rename = "figure")]
    pub(super) metric: &'static str,
    pub(super) ours: f64,
    pub(super) theirs: f64,
    /// Pinfold's value divided by the baseline's value.
    pub(super) ratio: f64,
    #[serde(rename = "least")]
    pub(super) min: f64,
    #[serde(rename = "most")]
    pub(super) max: f64,
    /// The wanted ratio, or `None` if the comparison is only informational.
    target: Option<String>,
    is_met: bool,
}

/// The measurements and comparisons of one row.
#[derive(Debug, Serialize)]
pub(super) struct Outcome {
    pub(super) name: &'static str,
    #[serde(rename = "says")]
    description: &'static str,
    #[serde(flatten)]
    pub(super) origin: Origin,
    pub(super) series: Vec<Series>,
    pub(super) ratios: Vec<Ratio>,
    /// The baselines that were not measured.
    pub(super) missing: Vec<&'static str>,
}

/// Returns the minimum, median and maximum of the values, or zeros if there are no values.
fn min_median_max(values: impl Iterator<Item = f64>) -> [f64; 3] {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    let Some(last) = values.len().checked_sub(1) else { return [0.0; 3] };
    [values[0], (values[last / 2] + values[values.len() / 2]) / 2.0, values[last]]
}

impl Outcome {
    pub(super) fn new(row: &Row, origin: Origin, series: Vec<Series>) -> Outcome {
        let ratios = row.targets.iter().filter_map(|target| compare(&series, *target)).collect();
        let mut missing: Vec<_> = row.baselines().map(|baseline| baseline.name()).collect();
        missing.dedup();
        missing.retain(|name| series.iter().all(|series| series.system != *name));
        let Row { name, description, .. } = *row;
        Outcome { name, description, origin, series, ratios, missing }
    }

    /// Formats the outcome for the terminal.
    pub(super) fn text(&self) -> String {
        let mut text = format!("{}: {}\n", self.name, self.description);
        for series in &self.series {
            let columns = [
                (Metric::Throughput, 1.0, "op/s"),
                (Metric::SubmitRate, 1.0, "submitted/s"),
                (Metric::ServerCpu, 1.0, "us/op server CPU"),
                (Metric::ClientCpu, 1.0, "us/op client CPU"),
                (Metric::TotalCpu, 1.0, "us/op in total"),
                (Metric::JobCpu, 1.0, "us/job with its submit"),
                (Metric::Median, 1.0, "us p50"),
                (Metric::P99, 1.0, "us p99"),
                (Metric::P999, 1.0, "us p99.9"),
                (Metric::Memory, f64::from(1 << 20), "MiB"),
            ];
            text.push_str(&format!("  {:38}", series.system));
            // A value of 0 means that the metric was not measured.
            for (metric, unit, name) in columns {
                let value = series.median(metric) / unit;
                match value {
                    0.0 => {}
                    100.0.. => text.push_str(&format!(" {value:>9.0} {name}")),
                    _ => text.push_str(&format!(" {value:>9.2} {name}")),
                }
            }
            for detail in series.version.iter().chain(&series.durability) {
                text.push_str(&format!("  [{detail}]"));
            }
            text.push('\n');
        }
        for ratio in &self.ratios {
            text.push_str(&format!("  {ratio}\n"));
        }
        for against in &self.missing {
            text.push_str(&format!("  against {against}: not measured\n"));
        }
        text
    }

    /// Returns one line for each target that the row missed.
    pub(super) fn missed_targets(&self) -> impl Iterator<Item = String> {
        let missed = self.ratios.iter().filter(|ratio| !ratio.is_met);
        missed.map(|ratio| format!("{}: {ratio}", self.name))
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Ratio { against, metric, ratio, min, max, target, is_met, .. } = self;
        write!(f, "{metric} against {against}: {ratio:.3} ({min:.3} to {max:.3})")?;
        let verdict = if *is_met { "met" } else { "MISSED" };
        target.as_ref().map_or(Ok(()), |target| write!(f, "; wanted {target}: {verdict}"))
    }
}

/// Checks Pinfold's measurements against a target, one round at a time. Returns `None` if the
/// target's baseline was not measured.
fn compare(series: &[Series], (baseline, metric, bound): Target) -> Option<Ratio> {
    let ours = series.first()?;
    let theirs = series.iter().find(|series| series.system == baseline.name())?;
    let rounds = ours.rounds.iter().zip(&theirs.rounds);
    let ratios = rounds.map(|(ours, theirs)| metric.value(ours) / metric.value(theirs).max(1e-9));
    let [min, ratio, max] = min_median_max(ratios);
    Some(Ratio {
        against: baseline.name(),
        metric: metric.name(),
        ours: ours.median(metric),
        theirs: theirs.median(metric),
        ratio,
        min,
        max,
        target: (bound != Bound::Any).then(|| bound.to_string()),
        is_met: bound.is_met_by(ratio),
    })
}

#[cfg(test)]
mod tests {
    use pinfold_bench::Measurement;

    use super::super::cluster::Kind;
    use super::super::rows::ROWS;
    use super::super::target::{Baseline, Bound, Metric};
    use super::{Outcome, Series, compare};

    fn series(system: &str, rates: &[f64]) -> Series {
        let measured = |rate: &f64| Measurement { per_second: *rate, ..Measurement::default() };
        Series { rounds: rates.iter().map(measured).collect(), ..Series::new(system) }
    }

    #[test]
    fn ratios_are_computed_round_by_round() {
        let all = [
            series("Pinfold", &[10.0, 40.0, 30.0]),
            series(Kind::ZooKeeper.name(), &[10.0, 10.0, 10.0]),
        ];
        let target = (Baseline::Server(Kind::ZooKeeper), Metric::Throughput, Bound::AtLeast(3.0));
        let ratio = compare(&all, target).unwrap();
        assert_eq!((ratio.min, ratio.ratio, ratio.max), (1.0, 3.0, 4.0));
        assert!(ratio.is_met);
        let (against, metric, _) = target;
        assert!(!compare(&all, (against, metric, Bound::AtLeast(3.5))).unwrap().is_met);
        assert!(compare(&all[..1], target).is_none(), "a missing baseline must have no ratio");
    }

    #[test]
    fn missed_targets_and_missing_baselines_are_shown() {
        let all = vec![series("Pinfold", &[1.0]), series(Kind::ZooKeeper.name(), &[10.0])];
        let outcome = Outcome::new(&ROWS[0], Default::default(), all);
        let text = outcome.text();
        assert!(text.contains("against etcd: not measured"), "{text}");
        let missed: Vec<String> = outcome.missed_targets().collect();
        let expected = "set: operations/s against Apache ZooKeeper: 0.100 (0.100 to 0.100); \
                        wanted >= 5: MISSED";
        assert_eq!(missed, [expected]);
    }
}
