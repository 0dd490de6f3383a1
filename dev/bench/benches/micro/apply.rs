//! Benchmarks for applying writes and decoding them from the log. Each batch has about as many
//! entries as a server typically writes with one fsync.

use bytes::Bytes;
use criterion::{BenchmarkId, Criterion, Throughput};
use pinfold_proto::Acl;
use pinfold_state::{Body, CreateKind, Entry, Op, Outcome, StateMachine};

const BATCH: usize = 64;
/// The number of znodes created before measuring.
const NODES: usize = 10_000;

fn entry(op: Op) -> Entry {
    Entry::internal(1000, 1, Body::Request(op))
}

fn create(path: String) -> Op {
    let data = Some(Bytes::from(vec![b'x'; 1024]));
    Op::Create { path, data, acl: Acl::open_unsafe(), flags: 0, kind: CreateKind::Plain }
}

/// Applies `entries` and returns how many succeeded.
fn apply(machine: &mut StateMachine, entries: &[Entry]) -> usize {
    let done = |entry| matches!(machine.apply(entry).outcome, Outcome::Done(_));
    entries.iter().map(done).filter(|done| *done).count()
}

pub(crate) fn benchmark(criterion: &mut Criterion) {
    let mut machine = StateMachine::new();
    let session = Body::CreateSession { password: [7; 16], timeout_ms: 4000 };
    machine.apply(&Entry::internal(1000, 1, session));
    let initial: Vec<Entry> = (0..NODES).map(|node| entry(create(format!("/n{node}")))).collect();
    assert_eq!(apply(&mut machine, &initial), NODES);
    let data = Some(Bytes::from(vec![b'y'; 1024]));
    let set = |node| Op::SetData { path: format!("/n{node}"), data: data.clone(), version: -1 };
    let sets: Vec<Entry> = (0..BATCH).map(|node| entry(set(node))).collect();
    let create = |node| entry(create(format!("/n0/c{node}")));
    let delete = |node| entry(Op::Delete { path: format!("/n0/c{node}"), version: -1 });
    let create_delete: Vec<Entry> =
        (0..BATCH / 2).flat_map(|index| [create(index), delete(index)]).collect();
    let mut group = criterion.benchmark_group("apply");
    group.throughput(Throughput::Elements(BATCH as u64));
    for (name, entries) in [("set", &sets), ("create-delete", &create_delete)] {
        group.bench_function(BenchmarkId::new(name, BATCH), |bencher| {
            assert_eq!(apply(&mut machine, entries), BATCH);
            bencher.iter(|| apply(&mut machine, entries));
        });
    }
    let encoded: Vec<Bytes> = sets.iter().map(Entry::encode).collect();
    let decode = || encoded.iter().filter(|bytes| Entry::decode(bytes).is_ok()).count();
    group.bench_function(BenchmarkId::new("decode-set", BATCH), |bencher| {
        assert_eq!(decode(), BATCH);
        bencher.iter(decode);
    });
    group.finish();
}
