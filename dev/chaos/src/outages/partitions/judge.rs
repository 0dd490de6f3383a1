//! Checks the members' ledger and checkpoints, and measures how long a partition has no owner.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};

/// The state derived from the ledger lines read so far.
#[derive(Default)]
pub(super) struct Judge {
    /// The ownerships that have begun a step, by item and then by token.
    items: BTreeMap<String, BTreeMap<i64, Ownership>>,
    is_deploying: bool,
    longest_unowned: Duration,
}

/// One call of the work. Its times are those of the machine's monotonic clock.
struct Ownership {
    member: String,
    first_step: Duration,
    last_step: Duration,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Working,
    /// The work has stored a checkpoint and continued, since [`Judge::forget_progress`].
    Progressing,
    /// The work has ended at this time.
    Ended(Duration),
    Killed,
}

impl Ownership {
    fn is_running(&self) -> bool {
        matches!(self.state, State::Working | State::Progressing)
    }
}

impl Judge {
    /// Judges the next line of the ledger.
    pub(super) fn on_line(&mut self, line: &str) -> Result<()> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let [event @ ("step" | "end"), item, member, token, time] = fields[..] else {
            bail!("invalid line in the ledger: {line:?}");
        };
        let (token, time) = (token.parse()?, Duration::from_nanos(time.parse()?));
        if event == "step" {
            return self.on_step(item, member, token, time);
        }
        if let Some(ownership) = self.items.get_mut(item).and_then(|it| it.get_mut(&token)) {
            ownership.state = State::Ended(time);
        }
        Ok(())
    }

    /// Fails if a step has begun after a step of a later owner. The lines of two members can be out
    /// of order, so this step can be either of the two.
    fn on_step(&mut self, item: &str, member: &str, token: i64, time: Duration) -> Result<()> {
        let ownerships = self.items.entry(item.to_owned()).or_default();
        if let Some(ownership) = ownerships.get_mut(&token) {
            (ownership.last_step, ownership.state) = (time, State::Progressing);
        } else {
            if let Some((_, previous)) = ownerships.range(..token).next_back()
                && let State::Ended(ended) = previous.state
                && self.is_deploying
            {
                self.longest_unowned = self.longest_unowned.max(time.saturating_sub(ended));
            }
            let (member, state) = (member.to_owned(), State::Working);
            let ownership = Ownership { member, first_step: time, last_step: time, state };
            ownerships.insert(token, ownership);
        }

        let own = &ownerships[&token];
        let previous = ownerships.range(..token).next_back().map(|(_, rival)| (rival, own));
        let next = ownerships.range(token + 1..).next().map(|(_, rival)| (own, rival));
        for (earlier, later) in previous.into_iter().chain(next) {
            ensure!(
                earlier.last_step <= later.first_step,
                "{} began a step on {item} {:?} after its next owner, {}",
                earlier.member,
                earlier.last_step - later.first_step,
                later.member
            );
        }
        Ok(())
    }

    /// Ends the ownerships of a killed member. All its lines must have been judged.
    pub(super) fn on_killed(&mut self, member: &str) {
        for ownership in self.ownerships_mut().filter(|it| it.member == member && it.is_running()) {
            ownership.state = State::Killed;
        }
    }

    /// Makes [`Judge::check_settled`] fail until each partition has begun another step.
    pub(super) fn forget_progress(&mut self) {
        for ownership in self.ownerships_mut().filter(|it| it.is_running()) {
            ownership.state = State::Working;
        }
    }

    /// Sets whether the following changes of owner count for [`Judge::longest_unowned`].
    pub(super) fn set_deploying(&mut self, is_deploying: bool) {
        self.is_deploying = is_deploying;
    }

    /// Checks that exactly one of `members` works on each of `items` and makes progress, and that
    /// their shares differ by at most one.
    pub(super) fn check_settled(&self, items: &[String], members: &[&str]) -> Result<()> {
        let mut shares = BTreeMap::from_iter(members.iter().map(|member| (*member, 0)));
        for item in items {
            let ownerships = self.items.get(item).into_iter().flat_map(BTreeMap::values);
            let mut owners =
                ownerships.filter(|it| it.is_running() && members.contains(&&*it.member));
            let owner = owners.next().with_context(|| format!("{item} has no owner"))?;
            if let Some(rival) = owners.next() {
                bail!("both {} and {} work on {item}", owner.member, rival.member);
            }
            ensure!(owner.state == State::Progressing, "{} is stuck on {item}", owner.member);
            *shares.entry(&owner.member).or_default() += 1;
        }

        let even = items.len() / members.len()..=items.len().div_ceil(members.len());
        ensure!(shares.values().all(|share| even.contains(share)), "uneven shares: {shares:?}");
        Ok(())
    }

    /// Checks that all work of a member that has exited had ended.
    pub(super) fn check_idle(&self, member: &str) -> Result<()> {
        for (item, ownerships) in &self.items {
            let is_working = ownerships.values().any(|it| it.member == member && it.is_running());
            ensure!(!is_working, "{member} exited in the middle of its work on {item}");
        }
        Ok(())
    }

    pub(super) fn ownership_count(&self) -> usize {
        self.items.values().map(BTreeMap::len).sum()
    }

    /// Returns the longest time in a deployment from the end of an item's work to its next step.
    pub(super) fn longest_unowned(&self) -> Duration {
        self.longest_unowned
    }

    fn ownerships_mut(&mut self) -> impl Iterator<Item = &mut Ownership> {
        self.items.values_mut().flat_map(BTreeMap::values_mut)
    }
}

/// Checks that the checkpoint of `item` has never gone backwards or been repeated.
///
/// Each write raises the znode's `version` by one, and the checkpoint by at most one. After one
/// stale write, the checkpoint therefore always stays below the version.
pub(super) fn check_checkpoint(item: &str, checkpoint: u64, version: u64) -> Result<()> {
    ensure!(
        checkpoint == version,
        "the checkpoint of {item} has gone backwards: it is {checkpoint} after {version} writes"
    );
    Ok(())
}

#[cfg(test)]
mod tests;
