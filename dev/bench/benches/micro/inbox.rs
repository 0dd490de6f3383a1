//! Measures the cost of pushing completions into the inbox and draining them in one batch.

use criterion::{BenchmarkId, Criterion, Throughput};
use pinfold_glue::Value;
use pinfold_glue::inbox::Inbox;

const BATCH: usize = 1000;

/// Completes `BATCH` tickets, drains the inbox and returns the number of items drained.
fn complete_and_drain(inbox: &Inbox) -> usize {
    (0..BATCH as u64).for_each(|ticket| inbox.complete(ticket, Ok(Value::Done)));
    inbox.drain(usize::MAX).len()
}

pub(crate) fn benchmark(criterion: &mut Criterion) {
    let inbox = Inbox::default();
    let mut group = criterion.benchmark_group("inbox");
    group.throughput(Throughput::Elements(BATCH as u64));
    group.bench_function(BenchmarkId::new("complete-and-drain", BATCH), |bencher| {
        assert_eq!(complete_and_drain(&inbox), BATCH);
        bencher.iter(|| complete_and_drain(&inbox));
    });
    group.finish();
}
