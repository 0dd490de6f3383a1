//! Compares what common calls cost with `table.txt`, and fails if a cost has grown.
//!
//! A real server and real clients share one runtime with a paused clock. Only the network takes
//! time, so a call's duration gives its sequential round trips exactly, on any machine.
//!
//! Set `PINFOLD_WRITE_COSTS=1` to rewrite the table after a deliberate change.

mod calls;
mod cliffs;
mod commits;
mod link;
mod memory;
mod scene;
mod slow_link;
mod table;
mod versions;
mod working;
mod world;

use tokio::runtime::{Builder, Runtime};

use crate::link::Extensions;
use crate::scene::{Scene, Situation};
use crate::table::{Column, Table};

const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/costs/table.txt");

/// How often each call is measured. The lowest cost counts, because a periodic request of the
/// master or of a worker can coincide with one measurement.
const ROUNDS: u32 = 3;

fn paused_runtime() -> Runtime {
    let mut builder = Builder::new_current_thread();
    builder.enable_time().start_paused(true);
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(b"costs"));
    builder.build().unwrap()
}

/// Runs `test` with a paused clock.
fn simulate<T>(test: impl Future<Output = T>) -> T {
    paused_runtime().block_on(Box::pin(test))
}

fn measure(extensions: Extensions, situation: Situation) -> Column {
    let column = simulate(async {
        let scene = Scene::start(extensions, situation).await;
        for round in 0..ROUNDS {
            calls::measure_all(&scene, round).await;
        }
        scene.into_column()
    });
    column.append(simulate(async {
        let scene = Scene::start(extensions, situation).await;
        working::measure_all(&scene).await;
        scene.into_column()
    }))
}

#[test]
fn no_call_costs_more_than_the_table_allows() {
    let table = Table::measure(measure);
    if std::env::var_os("PINFOLD_WRITE_COSTS").is_some() {
        std::fs::write(TABLE, table.to_string()).unwrap();
    }
    let growth = table.growth_since(&std::fs::read_to_string(TABLE).unwrap());
    assert!(growth.is_empty(), "calls cost more than {TABLE} allows:\n{}", growth.join("\n"));
}
