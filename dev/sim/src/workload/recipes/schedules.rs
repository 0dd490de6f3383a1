//! A workload that adds, replaces, pauses, resumes and removes schedules. It also occasionally
//! deposes the master that submits their jobs.

use std::time::Duration;

use pinfold_recipes::{MissedTimes, ScheduleDefinition, Schedules};
use tokio::time::sleep;

use super::User;
use crate::Random;
use crate::checks::recipes::schedules::SCHEDULED;
use crate::world::phase::Phase;

/// The number of distinct schedule names.
const NAMES: u64 = 6;

/// Repeatedly changes a random schedule. When the run reaches `Phase::Closing`, this function
/// checks that no schedule is overdue.
pub(super) async fn change((mut user, mut random): (User, Random)) {
    while user.phase.is_busy() {
        let schedules = Schedules::new(user.client.clone(), SCHEDULED);
        let name = format!("s{}", random.below(NAMES));
        let changed = match random.below(10) {
            0 => schedules.remove(&name).await.map(drop),
            1 | 2 => schedules.pause(&name).await,
            3 | 4 => schedules.resume(&name).await,
            _ => schedules.add(&schedule(&name, &mut random)).await,
        };
        if random.one_in(8) {
            user.revoke_first(&format!("{SCHEDULED}/master")).await;
        }
        match changed {
            Err(error) if error.name() != "NO_NODE" => {
                user.recover("changing a schedule", error).await;
            }
            _ => {}
        }
        sleep(Duration::from_millis(random.below(800))).await;
    }
    user.phase.reached(Phase::Closing).await;
    user.check(|checks| checks.recipes.schedules.check_none_overdue());
}

fn schedule(name: &str, random: &mut Random) -> ScheduleDefinition {
    let missed = *random.pick(&[MissedTimes::Once, MissedTimes::Skip]);
    let schedule = if random.one_in(6) {
        ScheduleDefinition::cron(name, "* * * * *", "UTC")
    } else {
        ScheduleDefinition::every(name, Duration::from_millis(300 + 100 * random.below(4)))
    };
    schedule.missed(missed)
}
