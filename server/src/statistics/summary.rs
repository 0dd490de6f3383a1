//! Lock-free summaries and histograms of recorded values.

use std::array;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// Each value below this threshold has its own histogram bucket.
const EXACT: u64 = 128;
/// The number of buckets between two powers of two, for values of at least `EXACT`.
const STEPS: u64 = 16;
const BUCKETS: usize = (EXACT + (64 - 7) * STEPS) as usize;

/// The count, sum, minimum and maximum of a series of values.
#[derive(Debug)]
pub(crate) struct Summary {
    count: AtomicU64,
    sum: AtomicU64,
    min: AtomicU64,
    max: AtomicU64,
}

impl Default for Summary {
    fn default() -> Summary {
        let zero = AtomicU64::default;
        Summary { count: zero(), sum: zero(), min: AtomicU64::new(u64::MAX), max: zero() }
    }
}

impl Summary {
    pub(crate) fn add(&self, value: u64) {
        self.add_times(value, 1);
    }

    /// Records `value` as if it had been added `times` times.
    pub(crate) fn add_times(&self, value: u64, times: u64) {
        self.count.fetch_add(times, Relaxed);
        // Skip any atomic write that would not change the stored value. Most writes can be skipped.
        // Most requests take 0 ms after rounding, and few requests set a new minimum or maximum.
        if value > 0 {
            self.sum.fetch_add(value.saturating_mul(times), Relaxed);
        }
        if value < self.min.load(Relaxed) {
            self.min.fetch_min(value, Relaxed);
        }
        if value > self.max.load(Relaxed) {
            self.max.fetch_max(value, Relaxed);
        }
    }

    pub(crate) fn count(&self) -> u64 {
        self.count.load(Relaxed)
    }

    pub(crate) fn sum(&self) -> u64 {
        self.sum.load(Relaxed)
    }

    /// Returns the mean, or 0 if no values have been recorded.
    pub(crate) fn average(&self) -> f64 {
        self.sum() as f64 / self.count().max(1) as f64
    }

    /// Returns the smallest value, or 0 if no values have been recorded.
    pub(crate) fn min(&self) -> u64 {
        match self.min.load(Relaxed) {
            u64::MAX => 0,
            min => min,
        }
    }

    /// Returns the largest value, or 0 if no values have been recorded.
    pub(crate) fn max(&self) -> u64 {
        self.max.load(Relaxed)
    }

    pub(crate) fn reset(&self) {
        for value in [&self.count, &self.sum, &self.max] {
            value.store(0, Relaxed);
        }
        self.min.store(u64::MAX, Relaxed);
    }
}

/// A [`Summary`] with a histogram for estimating quantiles. Estimates are exact below 128, and
/// accurate to within one sixteenth for larger values.
#[derive(Debug)]
pub(crate) struct Quantiles {
    pub(crate) summary: Summary,
    buckets: Box<[AtomicU64; BUCKETS]>,
    /// The sum of the recorded durations in microseconds, which `summary` rounds down.
    total_us: AtomicU64,
}

impl Default for Quantiles {
    fn default() -> Quantiles {
        let buckets = Box::new(array::from_fn(|_| AtomicU64::default()));
        Quantiles { summary: Summary::default(), buckets, total_us: AtomicU64::default() }
    }
}

impl Quantiles {
    pub(crate) fn add(&self, value: u64) {
        self.add_times(value, 1);
    }

    /// Records `value` as if it had been added `times` times.
    pub(crate) fn add_times(&self, value: u64, times: u64) {
        self.summary.add_times(value, times);
        self.buckets[bucket(value)].fetch_add(times, Relaxed);
    }

    /// Records a duration in whole milliseconds, as if it had been added `times` times.
    pub(crate) fn add_durations(&self, took: Duration, times: u64) {
        self.add_times(took.as_millis() as u64, times);
        self.total_us.fetch_add((took.as_micros() as u64).saturating_mul(times), Relaxed);
    }

    /// Returns the sum of the durations from [`Quantiles::add_durations`].
    pub(crate) fn total_time(&self) -> Duration {
        Duration::from_micros(self.total_us.load(Relaxed))
    }

    /// Returns the value at the quantile `fraction`, which must be between 0 and 1. Returns 0 if no
    /// values have been recorded.
    pub(crate) fn at(&self, fraction: f64) -> u64 {
        let counts: Vec<u64> = self.buckets.iter().map(|bucket| bucket.load(Relaxed)).collect();
        let total: u64 = counts.iter().sum();
        let rank = (total as f64 * fraction).ceil() as u64;
        let mut seen = 0;
        for (bucket, count) in counts.iter().enumerate() {
            seen += count;
            if *count > 0 && seen >= rank {
                return largest(bucket).min(self.summary.max());
            }
        }
        0
    }

    /// Returns the number of values that are at most `limit`. The count is exact below 128. For a
    /// larger limit, it may miss values that are within one sixteenth of the limit.
    pub(crate) fn up_to(&self, limit: u64) -> u64 {
        let counted = self.buckets.iter().enumerate();
        let below = counted.take_while(|(bucket, _)| largest(*bucket) <= limit);
        below.map(|(_, count)| count.load(Relaxed)).sum()
    }

    /// Returns the number of values that are greater than `limit`.
    pub(crate) fn above(&self, limit: u64) -> u64 {
        let below = self.up_to(limit);
        self.summary.count().saturating_sub(below)
    }

    pub(crate) fn reset(&self) {
        self.summary.reset();
        self.total_us.store(0, Relaxed);
        for bucket in self.buckets.iter() {
            bucket.store(0, Relaxed);
        }
    }
}

fn bucket(value: u64) -> usize {
    if value < EXACT {
        return value as usize;
    }
    let power = u64::from(value.ilog2());
    let step = (value >> (power - STEPS.ilog2() as u64)) & (STEPS - 1);
    (EXACT + (power - 7) * STEPS + step) as usize
}

/// Returns the largest value that falls into `bucket`.
fn largest(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    if bucket < EXACT {
        return bucket;
    }
    let power = (bucket - EXACT) / STEPS + 7;
    let step = (bucket - EXACT) % STEPS;
    let width = 1_u64 << (power - STEPS.ilog2() as u64);
    (1_u64 << power) + step * width + (width - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_accurate_to_one_sixteenth() {
        for value in (0..70).map(|bit| 1_u64.checked_shl(bit).unwrap_or(u64::MAX)) {
            for value in [value - 1, value, value.saturating_add(value / 3)] {
                let top = largest(bucket(value));
                assert!(top >= value && top - value <= value / 16, "{value} {top}");
            }
        }
        assert_eq!(bucket(u64::MAX), BUCKETS - 1);
    }

    #[test]
    fn quantiles_match_the_recorded_values() {
        let quantiles = Quantiles::default();
        assert_eq!((quantiles.at(0.5), quantiles.summary.min()), (0, 0));
        for value in 1..=100 {
            quantiles.add(value);
        }
        quantiles.add_times(5_000, 2);
        assert_eq!((quantiles.at(0.5), quantiles.at(0.95), quantiles.at(0.999)), (51, 97, 5_000));
        let summary = &quantiles.summary;
        assert_eq!((summary.count(), summary.sum()), (102, 15_050));
        assert_eq!((summary.min(), summary.max()), (1, 5_000));
        assert_eq!(
            [0, 99, 100, 4_000, 6_000].map(|limit| quantiles.up_to(limit)),
            [0, 99, 100, 100, 102]
        );
        quantiles.reset();
        assert_eq!((quantiles.at(0.5), quantiles.summary.max()), (0, 0));
    }
}
