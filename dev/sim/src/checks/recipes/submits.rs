//! Checks submissions and idempotence keys against the log.
//!
//! A submission that succeeds has exactly one job, and one that fails has at most one. A key has at
//! most one job that counts under its lifetime, and a submission never returns a job that had
//! stopped counting before the call began.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::{Error, Outcome};
use pinfold_recipes::{JobId, KeyUntil};
use pinfold_state::{StateMachine, TreeEvent, TreeEventKind};

use crate::checks::payload::{Serial, last_u64};
use crate::checks::reference_model::read;

/// The root of the queue. A payload ends with the number of its key and its serial number.
pub(crate) const SUBMITS: &str = "/submits";

/// The number that stands for no key.
pub(crate) const NO_KEY: u64 = 0;

/// Added to the number of a key in the payload of an outbox row, which must be text.
const ROW_KEY_OFFSET: u64 = u64::from_be_bytes(*b"row key0");

/// Returns the payload of an outbox row and its serial number, which is made of random letters.
pub(crate) fn row_payload(key: u64, random: u64) -> (Vec<u8>, Serial) {
    let letters = random.to_be_bytes().map(|byte| b'a' + byte % 26);
    ([(ROW_KEY_OFFSET + key).to_be_bytes(), letters].concat(), u64::from_be_bytes(letters))
}

/// Returns the lifetime of a key. The keys that last until the start also replace their jobs.
pub(crate) fn lifetime(key: u64) -> KeyUntil {
    [KeyUntil::Deleted, KeyUntil::Finished, KeyUntil::Started][key as usize % 3]
}

#[derive(Default)]
struct Job {
    key: u64,
    serial: Serial,
    /// The number of znodes, which is 0 once the job has been deleted.
    znodes: u32,
    was_assigned: bool,
    finished_ms: Option<u64>,
    deleted_ms: Option<u64>,
}

impl Job {
    /// Returns the time from which the job no longer holds its key. For a key that lasts until the
    /// start, this is an upper bound.
    fn released_ms(&self) -> Option<u64> {
        match lifetime(self.key) {
            KeyUntil::Deleted => self.deleted_ms,
            _ => self.finished_ms,
        }
    }
}

/// One call that submits a job.
#[derive(Clone, Copy)]
pub(crate) struct Call {
    pub(crate) serial: Serial,
    pub(crate) key: u64,
    pub(crate) began_ms: u64,
}

#[derive(Default)]
pub(crate) struct SubmitChecks {
    jobs: BTreeMap<String, Job>,
    /// The job that has each payload, unless the payload has been replaced.
    by_serial: BTreeMap<Serial, String>,
    /// The latest job of each key.
    holders: BTreeMap<u64, String>,
    /// The submissions that were reported as not applied.
    refused: BTreeSet<Serial>,
}

impl SubmitChecks {
    /// Returns the number of jobs that have finished.
    pub(crate) fn finished(&self) -> u64 {
        self.jobs.values().filter(|job| job.finished_ms.is_some()).count() as u64
    }

    /// Processes the tree events of one log entry.
    pub(crate) fn on_change(
        &mut self,
        events: &[TreeEvent],
        now_ms: u64,
        state: &StateMachine,
    ) -> Result<(), String> {
        let mut touched = BTreeSet::new();
        for event in events {
            let Some(path) = event.path.strip_prefix(SUBMITS) else { continue };
            let Some((parent, name)) = path.rsplit_once('/') else { continue };
            if JobId::parse(name).is_none() {
                continue;
            }
            if let (Some((Some(data), _)), "/tasks") = (read(state, &event.path), parent) {
                self.on_payload(name, &data)?;
            }
            let job = self.jobs.entry(name.to_owned()).or_default();
            match event.kind {
                TreeEventKind::Created => job.znodes += 1,
                TreeEventKind::Deleted => job.znodes -= 1,
                _ => {}
            }
            job.was_assigned |= parent.starts_with("/assign/");
            if matches!(parent, "/results" | "/dead") {
                job.finished_ms.get_or_insert(now_ms);
            }
            touched.insert(name);
        }
        for name in touched {
            if let Some(job) = self.jobs.get_mut(name).filter(|job| job.znodes == 0) {
                job.deleted_ms = Some(now_ms);
            }
        }
        Ok(())
    }

    /// Checks the payload of a waiting job, which is new, has returned or has been replaced.
    fn on_payload(&mut self, name: &str, data: &[u8]) -> Result<(), String> {
        let [serial, key] = [0, 1].map(|skip| last_u64(data, skip).unwrap_or_default());
        let key = key.checked_sub(ROW_KEY_OFFSET).unwrap_or(key);
        verify!(!self.refused.contains(&serial), "{name} comes from a refused submission")?;
        if !self.jobs.contains_key(name) && key != NO_KEY {
            self.check_key_is_free(name, key)?;
        }
        let job = self.jobs.entry(name.to_owned()).or_default();
        self.by_serial.remove(&job.serial);
        (job.key, job.serial) = (key, serial);
        match self.by_serial.insert(serial, name.to_owned()) {
            Some(other) => Err(format!("a job was submitted twice, as {other} and {name}")),
            None => Ok(()),
        }
    }

    fn check_key_is_free(&mut self, name: &str, key: u64) -> Result<(), String> {
        let Some(holder) = self.holders.insert(key, name.to_owned()) else { return Ok(()) };
        let job = &self.jobs[&holder];
        verify!(
            (lifetime(key) == KeyUntil::Started && job.was_assigned) || job.released_ms().is_some(),
            "{name} was created while {holder} still held their key {key}"
        )
    }

    /// Checks what a submission has returned.
    pub(crate) fn check_submit(
        &mut self,
        call: Call,
        outcome: Result<&JobId, &Error>,
    ) -> Result<(), String> {
        let Call { serial, key, began_ms } = call;
        let stored = self.by_serial.get(&serial);
        let id = match outcome {
            Ok(id) => id.as_str(),
            Err(error) if error.outcome() == Outcome::NotApplied => {
                self.refused.insert(serial);
                return verify!(stored.is_none(), "a submission has a job, but returned: {error}");
            }
            Err(_) => return Ok(()),
        };
        let job = self.jobs.get(id).ok_or(format!("a submission returned the unknown {id}"))?;
        verify!(
            job.key == key && stored.map_or(key != NO_KEY, |stored| stored == id),
            "a submission returned {id}, but its job is {stored:?}"
        )?;
        verify!(
            job.released_ms().is_none_or(|released_ms| released_ms >= began_ms),
            "a submission was dropped for {id}, which had released their key {key} before the call"
        )
    }

    /// Checks the verdict that an outbox row without a key may be deleted.
    pub(crate) fn check_relayed(&self, serial: Serial) -> Result<(), String> {
        verify!(self.by_serial.contains_key(&serial), "an outbox row was dropped without a job")
    }

    /// Checks a report that `job` does not exist.
    pub(crate) fn check_missing(&self, job: &JobId) -> Result<(), String> {
        let is_deleted = self.jobs.get(job.as_str()).is_some_and(|it| it.deleted_ms.is_some());
        verify!(is_deleted, "{job} was reported as missing, but it exists")
    }

    /// Checks that every job has finished.
    pub(crate) fn check_end(&self) -> Result<(), String> {
        match self.jobs.iter().find(|(_, job)| job.finished_ms.is_none()) {
            Some((name, _)) => Err(format!("{SUBMITS}/{name} never finished")),
            None => Ok(()),
        }
    }
}
