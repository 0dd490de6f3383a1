//! The part of the `submits` scenario in which two relays race for the rows of an outbox.

use std::time::Duration;

use pinfold_recipes::outbox::{Row, RowFate, RowId};
use pinfold_recipes::{MAX_PAYLOAD, TaskQueue};
use tokio::time::sleep;

use super::submits::{KEYS, task_options};
use super::{User, Waiting};
use crate::Random;
use crate::checks::recipes::submits::{NO_KEY, row_payload};

/// Relays batches of rows until the faults end. Each batch is relayed again later, as if its
/// deletion had been lost.
pub(super) async fn run(user: User, queue: TaskQueue, mut random: Random) {
    let _submitting = Waiting::begin(&user.recorder, "the last relayed rows");
    let mut previous = Vec::new();
    while user.phase.is_busy() {
        let (mut rows, mut unkeyed) = (Vec::new(), Vec::new());
        for index in 0..1 + random.below(4) as usize {
            let key = if random.one_in(2) { NO_KEY } else { 1 + random.below(KEYS) };
            let (payload, serial) = row_payload(key, random.next_u64());
            let id = format!("{:08x}{serial:024x}", user.now_ms() / 1_000);
            let job = (&payload[..], &task_options(key, false, &mut random));
            rows.push(RowId::parse(&id).and_then(|id| Row::new(&id, job, MAX_PAYLOAD)).unwrap());
            unkeyed.extend((key == NO_KEY).then_some((index, serial)));
        }
        let both = [&rows[..], &previous].concat();
        let outcomes = tokio::join!(queue.submit_rows(&rows), queue.submit_rows(&both));
        for (index, serial) in unkeyed {
            if [&outcomes.0, &outcomes.1].iter().any(|it| it.fates[index] != RowFate::Waits) {
                user.check(|checks| checks.recipes.submits.check_relayed(serial));
            }
        }
        previous = rows;
        sleep(Duration::from_millis(100 + random.below(900))).await;
    }
}
