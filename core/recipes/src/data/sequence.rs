//! Reads and advances the counter that numbers the sequential children of a znode.
//!
//! The protocol has no request that sets the counter. The server increments it for every child that
//! is created, so we advance it with multis that create and delete a temporary child many times.

use std::collections::VecDeque;

use pinfold_client::{Acl, Client, CreateMode, Error, MultiOp, Stat};

use crate::base::bulk::{read_each, window};
use crate::base::retry::retry_on_disconnect;
use crate::base::session::invalid_argument;

/// The name of the temporary child. No client can read it, but watchers receive its events.
const TEMPORARY_CHILD: &str = "pinfold-sequence";
/// The target size of one multi, in bytes. ZooKeeper's log record for the multi is larger than the
/// request, and must also fit into `jute.maxbuffer`.
const MULTI_BYTES: usize = 256 << 10;
const MAX_MULTIS_IN_FLIGHT: usize = 4;
/// The value at which the servers stop incrementing a counter.
const MAX_SEQUENCE: u32 = i32::MAX as u32;

/// Returns the number that the next sequential child of the znode with this `stat` will get.
pub fn next_sequence(stat: &Stat) -> u32 {
    // `cversion` is creations plus deletions, and `num_children` is creations minus deletions.
    // Their sum is therefore twice the number of creations. It can overflow into the sign bit.
    stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2
}

/// Advances the sequence counter of each znode in `counters`, so that its next sequential child
/// gets at least the given number. A missing znode is skipped, and a counter never decreases.
///
/// The time is proportional to the distance that the counters move: one multi covers about 2,000
/// steps. If the connection drops, the call waits for it to recover.
///
/// # Errors
/// Returns `INVALID_ARGUMENT` if a number exceeds 2^31 - 1, and `NO_AUTH` if the session may not
/// create and delete children of a znode whose counter is too low. Also fails if the session ends.
pub async fn advance_sequences(client: &Client, counters: &[(String, u32)]) -> Result<(), Error> {
    if let Some((path, next)) = counters.iter().find(|(_, next)| *next > MAX_SEQUENCE) {
        let message = format!("the sequence number {next} exceeds the maximum of {MAX_SEQUENCE}");
        return Err(invalid_argument(message).with_path(path));
    }
    let client = &client.living();
    // Each attempt reads the counters again, so it continues where the previous one stopped.
    retry_on_disconnect(client, || advance(client, counters)).await
}

async fn advance(client: &Client, counters: &[(String, u32)]) -> Result<(), Error> {
    let paths = counters.iter().map(|(path, _)| path.clone()).collect();
    let stats = read_each(client, paths, Client::exists).await?;
    let max_bytes = MULTI_BYTES.min(client.options().max_request / 2);
    let mut ops = Vec::new();
    let mut bytes = 0;
    let mut in_flight = VecDeque::new();
    let acl = Acl::client_default();
    for ((path, next), stat) in counters.iter().zip(stats) {
        let child = format!("{}/{TEMPORARY_CHILD}", path.trim_end_matches('/'));
        let create = MultiOp::create(&child, "", CreateMode::Persistent, &acl);
        let step = [create, MultiOp::delete(&child, -1)];
        let step_bytes: usize = step.iter().map(|op| client.multi_op_size(op)).sum();
        for _ in stat.flatten().as_ref().map_or(*next, next_sequence)..*next {
            ops.extend_from_slice(&step);
            bytes += step_bytes;
            if bytes < max_bytes {
                continue;
            }
            bytes = 0;
            in_flight.push_back(client.multi(std::mem::take(&mut ops)));
            if in_flight.len() == window(client, MAX_MULTIS_IN_FLIGHT)
                && let Some(oldest) = in_flight.pop_front()
            {
                oldest.await?;
            }
        }
    }
    if !ops.is_empty() {
        in_flight.push_back(client.multi(ops));
    }
    for multi in in_flight {
        multi.await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counter_is_recovered_from_a_wrapped_cversion() {
        let cases = [(0, 0), (0, 1), (1, 0), (1, 1), (5, 2), (1 << 30, 0), (i32::MAX, 7)];
        for (counter, num_children) in cases {
            let cversion = counter.wrapping_mul(2).wrapping_sub(num_children);
            let stat = Stat { cversion, num_children, ..Stat::default() };
            assert_eq!(next_sequence(&stat), counter.cast_unsigned());
        }
    }
}
