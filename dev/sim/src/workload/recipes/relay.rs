//! The part of the `submits` scenario in which two relays race for the rows of an outbox.

use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use pinfold_recipes::internal::outbox::{Row, RowFate, RowId};
use pinfold_recipes::internal::{RelayedQueue, Trimmer};
use pinfold_recipes::{MAX_PAYLOAD, TaskQueue};
use tokio::time::sleep;

use super::submits::{KEYS, task_options};
use super::{User, Waiting};
use crate::Random;
use crate::checks::payload::Serial;
use crate::checks::recipes::submits::{NO_KEY, row_payload};

/// A committed row, with its serial number if it has no key.
type TableRow = (RowId, Row, Option<Serial>);

/// One client's database. The databases of all clients share the queue's receipts.
#[derive(Default)]
struct Table(Mutex<Vec<TableRow>>);

impl Table {
    fn rows(&self) -> MutexGuard<'_, Vec<TableRow>> {
        self.0.lock().unwrap()
    }
}

/// Commits and relays rows until the faults end, and keeps removing every receipt that may go.
pub(super) async fn run(user: User, queue: TaskQueue, mut random: Random) {
    let _submitting = Waiting::begin(&user.recorder, "the last relayed rows");
    let (table, queue) = (Table::default(), RelayedQueue(&queue));
    let [first, second] = [(); 2].map(|()| Random::new(random.next_u64()));
    let commit = async {
        while user.phase.is_busy() {
            for _ in 0..1 + random.below(4) {
                table.rows().push(new_row(&user, &mut random));
            }
            drop(queue.trim(&mut Trimmer::default(), u64::MAX).await);
            sleep(Duration::from_millis(100 + random.below(900))).await;
        }
    };
    tokio::join!(commit, relay(&user, queue, &table, first), relay(&user, queue, &table, second));
}

fn new_row(user: &User, random: &mut Random) -> TableRow {
    let key = if random.one_in(2) { NO_KEY } else { 1 + random.below(KEYS) };
    let (payload, serial) = row_payload(key, random.next_u64());
    let id = RowId::parse(&format!("{:08x}{serial:024x}", user.now_ms() / 1_000)).unwrap();
    let row = Row::new(&id, (&payload, &task_options(key, false, random)), MAX_PAYLOAD).unwrap();
    (id, row, (key == NO_KEY).then_some(serial))
}

/// Moves rows like a relay that often stands still after a read, or dies before a deletion.
async fn relay(user: &User, queue: RelayedQueue<'_>, table: &Table, mut random: Random) {
    while user.phase.is_busy() {
        sleep(Duration::from_millis(100 + random.below(400))).await;
        let Ok(epoch) = queue.epoch().await else { continue };
        let read = table.rows().clone();
        if random.one_in(4) {
            sleep(Duration::from_millis(random.below(2_000))).await;
        }
        let rows: Vec<_> = read.iter().map(|(_, row, _)| row.clone()).collect();
        let mut stored = Vec::new();
        for ((id, _, serial), fate) in read.into_iter().zip(queue.submit(&rows, epoch).await.fates)
        {
            if fate != RowFate::Waits {
                stored.push(id);
                if let Some(serial) = serial {
                    user.check(|checks| checks.recipes.submits.check_relayed(serial));
                }
            }
        }
        if !random.one_in(3) {
            table.rows().retain(|(id, ..)| !stored.contains(id));
            drop(queue.release(&stored).await);
        }
    }
}
