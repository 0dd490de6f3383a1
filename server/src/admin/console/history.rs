//! Keeps the last hour of metrics for the console's charts.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use pinfold_system::internal::lock;
use serde_json::{Value, json};

use crate::shared::Shared;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);
const MAX_SAMPLES: usize = 360;

/// The server's metrics at one point in time. Counters are cumulative, and the page computes the
/// differences between samples.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at_ms: i64,
    received: u64,
    /// The number of reads and their total duration in milliseconds. `writes` and `syncs` have the
    /// same layout.
    reads: [u64; 2],
    writes: [u64; 2],
    syncs: [u64; 2],
    clients: usize,
    outstanding: i64,
    znodes: usize,
    bytes: u64,
}

/// A ring buffer with one sample for every ten seconds, oldest first.
#[derive(Debug, Default)]
pub(super) struct History(Mutex<VecDeque<Sample>>);

impl History {
    /// Records samples until the future is dropped.
    pub(super) async fn record(&self, shared: &Shared) {
        let mut ticks = tokio::time::interval(SAMPLE_INTERVAL);
        loop {
            ticks.tick().await;
            let sample = Sample::now(shared);
            let mut samples = lock(&self.0);
            if samples.len() == MAX_SAMPLES {
                samples.pop_front();
            }
            samples.push_back(sample);
        }
    }

    /// Returns the samples as one array per metric, which is the layout that the charts need.
    pub(super) fn to_json(&self) -> Value {
        let samples = lock(&self.0);
        let column = |value: fn(&Sample) -> Value| samples.iter().map(value).collect::<Value>();
        json!({
            "at_ms": column(|sample| sample.at_ms.into()),
            "received": column(|sample| sample.received.into()),
            "reads": column(|sample| json!(sample.reads)),
            "writes": column(|sample| json!(sample.writes)),
            "syncs": column(|sample| json!(sample.syncs)),
            "clients": column(|sample| sample.clients.into()),
            "outstanding": column(|sample| sample.outstanding.into()),
            "znodes": column(|sample| sample.znodes.into()),
            "bytes": column(|sample| sample.bytes.into()),
        })
    }
}

impl Sample {
    fn now(shared: &Shared) -> Sample {
        let statistics = &shared.statistics;
        let (znodes, bytes) = {
            let state = shared.state();
            (state.node_count(), state.data_size())
        };
        let totals = |summary: &crate::statistics::Summary| [summary.count(), summary.sum()];
        Sample {
            at_ms: shared.environment.wall_ms(),
            received: statistics.received.get(),
            reads: totals(&statistics.reads.summary),
            writes: totals(&statistics.writes.summary),
            syncs: totals(&statistics.syncs.summary),
            clients: shared.connections.count(),
            outstanding: statistics.outstanding(),
            znodes,
            bytes,
        }
    }
}
