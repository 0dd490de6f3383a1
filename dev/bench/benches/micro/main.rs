//! Micro-benchmarks of the hot paths.
//!
//! The number at the end of a benchmark's name is the number of operations per iteration.

mod apply;
mod codec;
mod inbox;
mod watches;

use criterion::{criterion_group, criterion_main};

criterion_group!(benches, apply::benchmark, codec::benchmark, inbox::benchmark, watches::benchmark);
criterion_main!(benches);
