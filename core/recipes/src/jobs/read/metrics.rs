//! Queue metrics: job counts, waiting times, processing times and storage use.

use bytes::Bytes;
use futures::future::join_all;
use pinfold_client::{Client, Error, Stat};

use crate::base::bulk::{self, read_each, window};
use crate::base::payload::decode;
use crate::base::znode::{none_if_missing, none_if_unreadable};
use crate::jobs::layout::Layout;
use crate::jobs::layout::listing::Listing;
use crate::jobs::record::compact::CompactId;
use crate::jobs::record::{JobId, ResultHead};
use crate::lock::election::LeaderElection;

/// The maximum number of recent results from which latencies are computed.
const SAMPLE_SIZE: u16 = 1_000;
/// The size limit for the sample of results, in bytes. Sampling stops once it has read this much
/// data.
const SAMPLE_BYTES: usize = 16 << 20;
/// The maximum number of results to read concurrently. This is also the sample size for dead
/// letters.
const MAX_IN_FLIGHT: u16 = 64;

/// The number of jobs in each state, the number of workers, and the leading master.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueueCounts {
    /// The number of jobs that are waiting for a worker.
    pub waiting: u64,
    /// The number of jobs that are assigned to workers.
    pub assigned: u64,
    /// The number of jobs that have a stored result.
    pub done: u64,
    /// The number of dead letters.
    pub dead: u64,
    /// The number of registered workers, including those that claim jobs without a master.
    pub workers: u64,
    /// The ID of the leading master, or `None` if there is no master.
    pub master: Option<Bytes>,
}

fn children(stat: Option<Stat>) -> u64 {
    stat.map_or(0, |stat| u64::try_from(stat.num_children).unwrap_or(0))
}

/// A snapshot of a queue's metrics.
///
/// `due`, `delayed`, `blocked` and `running` divide the waiting and assigned jobs among the states
/// of an App's jobs. They are estimated from a sample if more than 10,000 jobs or 16 MiB are
/// waiting.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct QueueMetrics {
    /// The job and worker counts.
    pub counts: QueueCounts,
    /// The number of jobs that wait only for a worker, a limit or the end of a pause.
    pub due: u64,
    /// The number of jobs that wait for a time, including retries during their backoff.
    pub delayed: u64,
    /// The number of jobs that wait for other jobs.
    pub blocked: u64,
    /// The number of jobs that a live worker has started.
    pub running: u64,
    /// Whether the queue is paused.
    pub is_paused: bool,
    /// The longest time for which a waiting job has been due, in milliseconds. `None` if no job
    /// is due.
    pub oldest_waiting_ms: Option<u64>,
    /// The time from a job's submission, or from the end of its last delay, to the start of its
    /// successful attempt.
    pub waited: Latency,
    /// The time from the start of the successful attempt to its result.
    pub worked: Latency,
    /// The estimated total size of all stored results, in bytes. The estimate uses the same sample
    /// of results as the latencies.
    pub done_bytes: u64,
    /// The estimated total size of all dead letters in bytes, extrapolated from the newest 64.
    pub dead_bytes: u64,
}

/// Latency statistics, computed from the most recent jobs that have a stored result.
///
/// The sample contains up to 1,000 jobs, or fewer if the results are large.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Latency {
    /// The number of jobs in the sample. If it is 0, the other fields carry no information.
    pub count: u64,
    /// The mean latency, in milliseconds.
    pub mean_ms: u64,
    /// The median latency, in milliseconds.
    pub median_ms: u64,
    /// The 95th percentile latency, in milliseconds.
    pub p95_ms: u64,
    /// The maximum latency, in milliseconds.
    pub max_ms: u64,
}

impl Latency {
    fn from_samples(mut spans: Vec<u64>) -> Latency {
        spans.sort_unstable();
        let Some(max_ms) = spans.last().copied() else { return Latency::default() };
        // Percentiles use the nearest-rank method.
        let quantile = |percent: usize| {
            let rank = (spans.len() * percent).div_ceil(100).max(1);
            spans[rank - 1]
        };
        let sum: u128 = spans.iter().map(|span| u128::from(*span)).sum();
        Latency {
            count: spans.len() as u64,
            mean_ms: u64::try_from(sum / spans.len() as u128).unwrap_or(u64::MAX),
            median_ms: quantile(50),
            p95_ms: quantile(95),
            max_ms,
        }
    }
}

fn span(from_ms: i64, to_ms: i64) -> u64 {
    u64::try_from(to_ms.saturating_sub(from_ms)).unwrap_or(0)
}

/// Returns up to `limit` of the jobs with the highest numbers under `parent`, and the total number
/// of its children.
async fn newest(client: &Client, parent: String, limit: u16) -> Result<(Vec<JobId>, u64), Error> {
    let mut listing = Listing::descending(parent, limit);
    let jobs = listing.next(client).await?.unwrap_or_default();
    Ok((jobs.into_iter().map(CompactId::expand).collect(), children(Some(*listing.stat()))))
}

/// Counts the jobs and workers from the stats of their parent znodes, without reading any job.
pub(crate) async fn counts(client: &Client, layout: &Layout) -> Result<QueueCounts, Error> {
    let waiting = client.exists(&layout.jobs());
    let done = client.exists(&layout.results());
    let dead = client.exists(&layout.dead());
    let workers = client.exists(&layout.workers());
    let parents = client.get_children(&layout.assign());
    let parents = none_if_missing(parents.await)?.unwrap_or_default().0;
    let parents = parents.iter().map(|worker| layout.assignments(worker)).collect();
    let assigned = read_each(client, parents, Client::exists).await?;
    let mut counts = QueueCounts {
        waiting: children(waiting.await?),
        done: children(done.await?),
        dead: children(dead.await?),
        workers: children(workers.await?),
        ..QueueCounts::default()
    };
    for stat in assigned {
        counts.assigned += children(stat.flatten());
    }
    let election = LeaderElection::new(client.clone(), &layout.master());
    counts.master = election.leader().await?.map(|leader| leader.data);
    Ok(counts)
}

/// Statistics from a sample of a queue's most recent results.
pub(crate) struct ResultSample {
    pub(crate) waited: Latency,
    pub(crate) worked: Latency,
    /// The estimated size of all results.
    pub(crate) total_bytes: u64,
}

/// Reads the most recent results.
pub(crate) async fn sample_results(
    client: &Client,
    layout: &Layout,
) -> Result<ResultSample, Error> {
    let (jobs, total) = newest(client, layout.results(), SAMPLE_SIZE).await?;
    let mut waited = Vec::new();
    let mut worked = Vec::new();
    let mut bytes = 0;
    let mut count = 0;
    for batch in jobs.chunks(window(client, MAX_IN_FLIGHT.into())) {
        if bytes > SAMPLE_BYTES {
            break;
        }
        let reads: Vec<_> =
            batch.iter().map(|job| bulk::get(client, &layout.result(job))).collect();
        for read in join_all(reads).await {
            let Some((data, _)) = none_if_unreadable(read)? else { continue };
            bytes += data.len();
            count += 1;
            let Ok((head, _)) = decode::<ResultHead>(&data) else { continue };
            // A stored result can lack the timestamps.
            if head.submitted_ms == 0 || head.started_ms == 0 || head.ended_ms == 0 {
                continue;
            }
            waited.push(span(head.submitted_ms.max(head.due_ms), head.started_ms));
            worked.push(span(head.started_ms, head.ended_ms));
        }
    }
    Ok(ResultSample {
        waited: Latency::from_samples(waited),
        worked: Latency::from_samples(worked),
        total_bytes: extrapolate(bytes, count, total),
    })
}

/// Returns the estimated total size of all dead letters, in bytes.
pub(crate) async fn dead_bytes(client: &Client, layout: &Layout) -> Result<u64, Error> {
    let (jobs, total) = newest(client, layout.dead(), MAX_IN_FLIGHT).await?;
    let last = jobs.iter().take(window(client, MAX_IN_FLIGHT.into()));
    let stats: Vec<_> = last.map(|job| client.exists(&layout.dead_letter(job))).collect();
    let mut bytes = 0;
    let mut count = 0;
    for reply in join_all(stats).await {
        if let Some(stat) = none_if_unreadable(reply)?.flatten() {
            bytes += usize::try_from(stat.data_length).unwrap_or(0);
            count += 1;
        }
    }
    Ok(extrapolate(bytes, count, total))
}

/// Estimates the size of `total` records from a sample of `count` records that occupy `bytes`.
fn extrapolate(bytes: usize, count: usize, total: u64) -> u64 {
    (bytes as u64).saturating_mul(total) / (count as u64).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_reports_mean_percentiles_and_maximum() {
        assert_eq!(Latency::from_samples(Vec::new()), Latency::default());
        let one = Latency { count: 1, mean_ms: 7, median_ms: 7, p95_ms: 7, max_ms: 7 };
        assert_eq!(Latency::from_samples(vec![7]), one);
        let spans: Vec<u64> = (1..=100).rev().collect();
        let hundred = Latency { count: 100, mean_ms: 50, median_ms: 50, p95_ms: 95, max_ms: 100 };
        assert_eq!(Latency::from_samples(spans), hundred);
        assert_eq!(span(10, 7), 0);
    }
}
