//! A workload in which the members of a group share a fixed set of partitions.

mod run;

use std::time::Duration;

use pinfold_recipes::{PartitionEvent, Partitioner};
use tokio::time::sleep;

use super::User;
use crate::Random;
use crate::checks::recipes::exclusion::Share;
use crate::checks::recipes::partitions::Member;
use crate::checks::recipes::{PARTITIONED, PARTITIONS, claim_path};
use crate::world::phase::Phase;

/// Repeatedly joins and leaves the group. After `Phase::Finishing` begins, the user remains a
/// member until `Phase::Closing`.
///
/// The seeds take turns with groups in which all members, half of them and none divide evenly. Each
/// membership either reads the partitioner's events or uses its run.
pub(super) async fn join((mut user, mut random): (User, Random), run_seed: u64) {
    let is_even = match run_seed % 3 {
        0 => true,
        1 => user.number % 2 == 0,
        _ => false,
    };
    while !user.phase.is_closing() {
        // Some members have a capacity of 0. Client 0 always has capacity, so that every partition
        // can be assigned.
        let capacity = if user.number == 0 { 1 } else { random.below(3) as u32 };
        let (id, names) = (format!("p{}", user.number), PARTITIONS.map(str::to_owned));
        let builder = Partitioner::builder(&user.client, PARTITIONED, &id, names);
        let joined = tokio::select! {
            joined = builder.capacity(capacity).even(is_even).start() => joined,
            () = user.phase.reached(Phase::Closing) => return,
        };
        let partitioner = match joined {
            Ok(partitioner) => partitioner,
            Err(error) => {
                user.recover("joining the partitioner", error).await;
                continue;
            }
        };
        let member = Member { holder: user.holder(), capacity, is_even };
        user.recorder.with(|checks| checks.recipes.partitions.on_join(user.number, member));

        let left = if random.one_in(2) {
            user.run_partitions(partitioner, &mut random).await
        } else {
            user.hold_partitions(&partitioner, &mut random).await;
            if random.one_in(4) {
                drop(partitioner);
                Ok(())
            } else {
                partitioner.close().await
            }
        };
        if let Err(error) = left
            && error.name() != "CLAIM_LOST"
        {
            user.recover("leaving the partitioner", error).await;
        }
        sleep(Duration::from_millis(random.below(1000))).await;
    }
}

impl User {
    /// Holds the assigned partitions for a random time. Returns early if the partitioner stops or
    /// the run reaches `Phase::Closing`.
    async fn hold_partitions(&mut self, partitioner: &Partitioner, random: &mut Random) {
        let until_ms = self.now_ms() + 3000 + random.below(15_000);
        loop {
            let held = self.check_partitions(partitioner);
            let is_due = self.phase.is_busy() && self.now_ms() >= until_ms;
            if is_due || self.phase.is_closing() {
                return;
            }
            if let Some((name, token)) = held.first().filter(|_| random.one_in(10)) {
                self.write(&claim_path(name), *token, |ops| partitioner.write(name, ops)).await;
            }
            if self.phase.is_busy() && random.one_in(200) {
                self.revoke_item(&format!("{PARTITIONED}/claims")).await;
            }
            let event = tokio::select! {
                event = partitioner.next() => event,
                () = sleep(Duration::from_millis(20 + random.below(150))) => continue,
                () = self.phase.reached(Phase::Closing) => continue,
            };
            match event {
                Some(PartitionEvent::Revoked { item }) => {
                    sleep(Duration::from_millis(random.below(200))).await;
                    self.check_partitions(partitioner);
                    if let Err(error) = partitioner.release(&item).await {
                        self.recover("releasing a partition", error).await;
                    }
                }
                Some(_) => {}
                None => return,
            }
        }
    }

    /// Checks the partitions that this user currently holds, and returns them with their tokens.
    fn check_partitions(&self, partitioner: &Partitioner) -> Vec<(String, i64)> {
        let held = partitioner.held();
        held.iter()
            .for_each(|(name, token)| self.check_held(&claim_path(name), Share::EXCLUSIVE, *token));
        held
    }
}
