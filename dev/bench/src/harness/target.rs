//! Performance targets. Each target compares one metric of Pinfold with a baseline.

use std::fmt;

use pinfold_bench::Measurement;

use super::cluster::Kind;
use super::library::Library;

pub(super) type Target = (Baseline, Metric, Bound);

/// The system that Pinfold is compared with.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Baseline {
    Server(Kind),
    Client(Library),
    /// Pinfold itself, without the row's bursts.
    Undisturbed,
    /// Pinfold itself, on one server instead of the row's ensemble.
    OneServer,
    /// Pinfold itself, with a tenth of the row's jobs, items or members.
    TenthOfSize,
    /// Pinfold itself, if the program converts each of the row's values to and from JSON text.
    JsonText,
}

impl Baseline {
    pub(super) fn name(self) -> &'static str {
        match self {
            Baseline::Server(kind) => kind.name(),
            Baseline::Client(library) => library.name(),
            Baseline::Undisturbed => "Pinfold, undisturbed",
            Baseline::OneServer => "Pinfold, one server",
            Baseline::TenthOfSize => "Pinfold, a tenth of the size",
            Baseline::JsonText => "Pinfold, as JSON text",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    Throughput,
    /// The rate at which a backlog is submitted.
    SubmitRate,
    Median,
    P99,
    P999,
    ServerCpu,
    ClientCpu,
    /// The CPU time of the servers and the clients together.
    TotalCpu,
    /// That time for both the submit and the drain of a backlog.
    JobCpu,
    Memory,
}

impl Metric {
    pub(super) fn name(self) -> &'static str {
        match self {
            Metric::Throughput => "operations/s",
            Metric::SubmitRate => "submitted/s",
            Metric::Median => "median time",
            Metric::P99 => "p99",
            Metric::P999 => "p99.9",
            Metric::ServerCpu => "CPU/op",
            Metric::ClientCpu => "client CPU/op",
            Metric::TotalCpu => "total CPU/op",
            Metric::JobCpu => "CPU/job",
            Metric::Memory => "resident memory",
        }
    }

    /// Returns the metric's value. Times are in microseconds, and memory is in bytes.
    pub(super) fn value(self, of: &Measurement) -> f64 {
        match self {
            Metric::Throughput => of.per_second,
            Metric::SubmitRate => of.submitted_per_second,
            Metric::Median => of.latency.p50,
            Metric::P99 => of.latency.p99,
            Metric::P999 => of.latency.p999,
            Metric::ServerCpu => of.server_us,
            Metric::ClientCpu => of.load_us,
            Metric::TotalCpu => of.server_us + of.load_us,
            Metric::JobCpu => of.job_us,
            Metric::Memory => of.resident_after as f64,
        }
    }

    pub(super) fn is_higher_better(self) -> bool {
        matches!(self, Metric::Throughput | Metric::SubmitRate)
    }

    /// Formats a value of the metric with three significant digits and its unit.
    pub(super) fn format(self, value: f64) -> String {
        match self {
            Metric::Throughput | Metric::SubmitRate => format!("{}/s", significant(value, 3)),
            Metric::Median | Metric::P99 | Metric::P999 | Metric::JobCpu => {
                format!("{} ms", significant(value / 1e3, 3))
            }
            Metric::ServerCpu | Metric::ClientCpu | Metric::TotalCpu => {
                format!("{} us", significant(value, 3))
            }
            Metric::Memory => {
                format!("{} MiB", significant(value / f64::from(1 << 20), 3))
            }
        }
    }
}

/// Rounds a non-negative value to `digits` significant digits, and separates the thousands.
pub(super) fn significant(value: f64, digits: usize) -> String {
    let scientific = format!("{value:.*e}", digits - 1);
    let rounded: f64 = scientific.parse().unwrap_or(value);
    let exponent = scientific.split_once('e').and_then(|(_, exponent)| exponent.parse().ok());
    let decimals = (digits - 1).saturating_add_signed(-exponent.unwrap_or(0_isize));
    let mut text = format!("{rounded:.decimals$}");
    let integer_digits = text.find('.').unwrap_or(text.len());
    for position in (1..integer_digits.saturating_sub(2)).rev().step_by(3) {
        text.insert(position, ',');
    }
    text
}

/// The condition that Pinfold's value must satisfy relative to the baseline's value.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Bound {
    /// The minimum ratio of Pinfold's value to the baseline's value.
    AtLeast(f64),
    /// The maximum ratio of Pinfold's value to the baseline's value.
    AtMost(f64),
    /// No condition. The comparison is only informational.
    Any,
}

impl Bound {
    /// Checks the `ratio` of Pinfold's value to the baseline's.
    pub(super) fn is_met_by(self, ratio: f64) -> bool {
        match self {
            Bound::AtLeast(bound) => ratio >= bound,
            Bound::AtMost(bound) => ratio <= bound,
            Bound::Any => true,
        }
    }
}

impl fmt::Display for Bound {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Bound::AtLeast(bound) => write!(f, ">= {bound}"),
            Bound::AtMost(bound) if *bound > 0.5 => write!(f, "<= {bound}"),
            Bound::AtMost(bound) => write!(f, "<= 1/{:.0}", 1.0 / bound),
            Bound::Any => write!(f, "any"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::significant;

    #[test]
    fn values_are_rounded_and_grouped() {
        let values = [1_104_469.0, 203_625.0, 15_249.0, 999.7, 98.22, 9.996, 0.1849, 0.0];
        let expected = ["1,100,000", "204,000", "15,200", "1,000", "98.2", "10.0", "0.185", "0.00"];
        assert_eq!(values.map(|value| significant(value, 3)), expected);
    }
}
