//! Benchmarks for decoding requests and encoding replies. Each batch is the size of a typical
//! socket read.

use std::hint::black_box;

use bytes::{Bytes, BytesMut};
use criterion::{BenchmarkId, Criterion, Throughput};
use pinfold_proto::frame::{self, DEFAULT_MAX_FRAME};
use pinfold_proto::records::{GetDataRequest, GetDataResponse, ReplyHeader, RequestHeader};
use pinfold_proto::{FrameDecoder, OpCode, Stat, jute};

const BATCH: usize = 64;

fn requests() -> Bytes {
    let mut out = BytesMut::new();
    for xid in 0..BATCH as i32 {
        let path = format!("/load/r{xid}");
        frame::write(&mut out, |out| {
            jute::write(out, &RequestHeader { xid, op: OpCode::GetData.code() });
            jute::write(out, &GetDataRequest { path, watch: false });
        });
    }
    out.freeze()
}

/// Decodes all requests in `input` and returns how many there were.
fn decode(input: &Bytes) -> usize {
    let decoder = FrameDecoder { max: DEFAULT_MAX_FRAME };
    let (mut input, mut decoded) = (BytesMut::from(&input[..]), 0);
    while let Some(frame) = decoder.decode(&mut input).expect("invalid frame") {
        let (header, rest) =
            jute::from_bytes_prefix::<RequestHeader>(&frame).expect("invalid header");
        let request: GetDataRequest = jute::from_bytes(rest).expect("invalid request");
        black_box((header, request));
        decoded += 1;
    }
    decoded
}

/// Encodes a batch of replies into `out` and returns the number of bytes written.
fn encode(out: &mut BytesMut, data: &Bytes) -> usize {
    out.clear();
    for xid in 0..BATCH as i32 {
        let response = GetDataResponse { data: Some(data.clone()), stat: Stat::default() };
        frame::write(out, |out| {
            jute::write(out, &ReplyHeader { xid, zxid: 1, err: 0 });
            jute::write(out, &response);
        });
    }
    out.len()
}

pub(crate) fn benchmark(criterion: &mut Criterion) {
    let mut group = criterion.benchmark_group("codec");
    group.throughput(Throughput::Elements(BATCH as u64));
    let input = requests();
    group.bench_function(BenchmarkId::new("decode-get", BATCH), |bencher| {
        assert_eq!(decode(&input), BATCH);
        bencher.iter(|| decode(&input));
    });
    let (mut out, data) = (BytesMut::new(), Bytes::from(vec![b'x'; 1024]));
    group.bench_function(BenchmarkId::new("encode-get", BATCH), |bencher| {
        assert!(encode(&mut out, &data) > BATCH * data.len());
        bencher.iter(|| encode(&mut out, &data));
    });
    group.finish();
}
