//! A member that lets the partitioner call its work, which stores a checkpoint after each step.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use futures::FutureExt;
use pinfold_client::{Acl, CreateMode, Error, MultiOp};
use pinfold_recipes::internal::wait_for_loss;
use pinfold_recipes::{Hold, Partitioner};
use tokio::time::sleep;

use crate::Random;
use crate::checks::payload::first_u64;
use crate::checks::recipes::exclusion::Share;
use crate::checks::recipes::partitions::CHECKPOINTS;
use crate::checks::recipes::{PARTITIONED, claim_path};
use crate::checks::recorder::Recorder;
use crate::workload::recipes::User;
use crate::world::phase::Phase;

/// A guard that records the end of the call with this fencing token, even if the call is aborted.
struct Running(Recorder, i64);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.with(|checks| checks.recipes.partitions.on_call_end(self.1));
    }
}

impl User {
    /// Runs `partitioner` for a random time, and then stops the run or drops it. After
    /// `Phase::Finishing` begins, the run lasts until `Phase::Closing`.
    pub(super) async fn run_partitions(
        &self,
        partitioner: Partitioner,
        random: &mut Random,
    ) -> Result<(), Error> {
        let length = Duration::from_millis(3000 + random.below(15_000));
        let is_dropped = random.one_in(4);
        let due = async {
            sleep(length).await;
            if !self.phase.is_busy() {
                pending::<()>().await;
            }
        };
        let end = async {
            tokio::select! {
                () = due => {}
                () = self.phase.reached(Phase::Closing) => {}
            }
        };

        let work = |item, hold| self.clone().work(item, hold, Random::new(random.next_u64()));
        if is_dropped {
            tokio::select! {
                result = partitioner.run(work) => result,
                () = end => Ok(()),
            }
        } else {
            partitioner.run_until(end, work).await
        }
    }

    /// Works on one ownership, and checks that it could finish unless its hold was lost.
    async fn work(self, item: String, hold: Arc<Hold>, mut random: Random) -> Result<(), Error> {
        let token = hold.token();
        self.check(|checks| checks.recipes.partitions.on_call(self.holder(), &item, token));
        let _running = Running(self.recorder.clone(), token);

        let result = self.take_steps(&item, &hold, &mut random).await;
        // A write can notice the end of the session before the hold has recorded it.
        sleep(Duration::from_millis(1)).await;
        let is_lost = wait_for_loss(&hold).now_or_never().is_some_and(|it| it != "released");
        if !is_lost {
            self.check(|checks| checks.recipes.partitions.check_unreleased(token));
            if let Err(error) = &result
                && error.name() == "CLAIM_LOST"
            {
                self.report(format!("the last write to partition {item} was rejected: {error}"));
            }
        }
        result
    }

    /// Continues from the checkpoint of `item` while `hold` is held, but sometimes returns earlier.
    async fn take_steps(&self, item: &str, hold: &Hold, random: &mut Random) -> Result<(), Error> {
        let path = format!("{CHECKPOINTS}{item}");
        let mut step = match self.client.get(&path).await {
            Ok((data, _)) => first_u64(&data).unwrap_or_default(),
            Err(error) if error.name() == "NO_NODE" => 0,
            Err(error) => return Err(error),
        };

        while hold.is_held() {
            self.check_step(item, hold.token());
            sleep(Duration::from_millis(100 + random.below(900))).await;
            step += 1;
            let (path, data) = (path.clone(), [step.to_be_bytes(), hold.token().to_be_bytes()]);
            let store = if step == 1 {
                MultiOp::create(path, data.concat(), CreateMode::Persistent, &Acl::open_unsafe())
            } else {
                MultiOp::SetData { path, data: Some(data.concat().into()), version: -1 }
            };
            hold.write(vec![store]).await?;

            if self.phase.is_busy() && random.one_in(40) {
                self.revoke_item(&format!("{PARTITIONED}/claims")).await;
            }
            if self.phase.is_busy() && random.one_in(12) {
                break;
            }
        }
        Ok(())
    }

    fn check_step(&self, item: &str, token: i64) {
        self.check_held(&claim_path(item), Share::EXCLUSIVE, token);
        self.check(|checks| {
            // An owner cannot notice at once that an operator has deleted its claim.
            if checks.recipes.exclusion.is_revoked(token) {
                return Ok(());
            }
            checks.recipes.partitions.on_step(item, token)
        });
    }
}
