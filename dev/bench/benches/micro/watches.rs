//! Measures the cost of registering watches and of finding the watchers to notify of a change.

use criterion::{BenchmarkId, Criterion, Throughput};
use pinfold_server::watches::{OneShot, WatchTable};
use pinfold_state::{TreeEvent, TreeEventKind};

const WATCHERS: u64 = 1000;

/// Registers `WATCHERS` watches on one znode and triggers them. Returns the number of watchers that
/// would be notified.
fn fan_out(table: &mut WatchTable, event: &TreeEvent) -> usize {
    (0..WATCHERS).for_each(|watcher| table.arm(OneShot::Data, &event.path, watcher));
    table.trigger(event).len()
}

pub(crate) fn benchmark(criterion: &mut Criterion) {
    let mut table = WatchTable::default();
    let kind = TreeEventKind::DataChanged;
    let event = TreeEvent { kind, path: "/load/watched".into(), zxid: 1, acl: Default::default() };
    let mut group = criterion.benchmark_group("watches");
    group.throughput(Throughput::Elements(WATCHERS));
    group.bench_function(BenchmarkId::new("arm-and-trigger", WATCHERS), |bencher| {
        assert_eq!(fan_out(&mut table, &event), WATCHERS as usize);
        bencher.iter(|| fan_out(&mut table, &event));
    });
    group.finish();
}
