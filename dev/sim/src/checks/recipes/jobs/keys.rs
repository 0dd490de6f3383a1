//! Checks that a key lasts exactly as long as the retention of its job.
//!
//! A key is not deleted earlier, except together with its job. It does not outlast the retention of
//! a result, even if that result is kept for another job. A job with `replace` does not start once
//! it has lost its key.

use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

use super::{CLOCK_TOLERANCE_MS, JOBS, JobChecks, Stage};
use crate::checks::recipes::assignments::read_head;

impl JobChecks {
    /// Processes one tree event, after the changes that its log entry has made to the jobs.
    pub(super) fn on_key_change(
        &mut self,
        event: &TreeEvent,
        state: &StateMachine,
    ) -> Result<(), String> {
        let Some(rest) = event.path.strip_prefix(JOBS) else { return Ok(()) };
        self.has_master |= rest.starts_with("/master/");
        let key = rest.strip_prefix("/keys/");
        let Some(key) = key.filter(|key| !key.contains('/')) else { return Ok(()) };
        if let Some(head) = read_head(state, &event.path) {
            // A new key has only the submission ID of its job.
            let mut jobs = self.jobs.iter().rev();
            let holder =
                jobs.find(|(name, it)| head["task"] == **name || head["id"] == it.head["id"]);
            if let Some(name) = holder.map(|(name, _)| name.clone())
                && let Some(former) = self.key_holders.insert(key.to_owned(), name.clone())
                && former != name
            {
                self.jobs.entry(former).and_modify(|job| job.lost_key_at = self.zxid);
            }
        } else if event.kind == TreeEventKind::Deleted
            && let Some(name) = self.key_holders.remove(key)
        {
            self.jobs.entry(name.clone()).and_modify(|job| job.lost_key_at = self.zxid);
            let job = &self.jobs[&name];
            let has_expired =
                !job.is_unfinished() && job.expiry_ms <= self.now_ms + CLOCK_TOLERANCE_MS;
            verify!(
                job.is_deleted() || has_expired,
                "the key {key} was deleted before the retention of {name} had passed"
            )?;
        }
        Ok(())
    }

    /// Returns `true` if the key of the job `name` names it.
    pub(super) fn has_key(&self, name: &str) -> bool {
        let key = self.jobs[name].head["key"].as_str();
        key.and_then(|key| self.key_holders.get(key)).is_some_and(|holder| holder == name)
    }

    /// Checks a handler that starts for the assignment with this fencing token.
    pub(crate) fn check_not_replaced(&self, name: &str, token: i64) -> Result<(), String> {
        let Some(job) = self.jobs.get(name) else { return Ok(()) };
        let was_replaced = job.head["replace"] == true && (1..token).contains(&job.lost_key_at);
        verify!(!was_replaced || self.has_key(name), "{name} started after it was replaced")
    }

    /// Checks that no result still has its key. Only a master enforces retention.
    pub(super) fn check_keys_ended(&self) -> Result<(), String> {
        let mut holders = self.key_holders.iter().map(|(key, name)| (key, name, &self.jobs[name]));
        match holders.find(|(.., job)| self.has_master && job.stage == Stage::Done) {
            Some((key, name, job)) => Err(format!(
                "{name} still has the key {key}, {} ms after its retention",
                self.now_ms - job.expiry_ms
            )),
            None => Ok(()),
        }
    }
}
