//! Checks the writes that the server has accepted from the holders.
//!
//! Every rule compares tokens, zxids or checkpoints and reads no clock, so a slow machine causes no
//! violation. A write may always fail, and a holder may lose its resource at any time.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

use anyhow::{Result, bail};

/// The factor of the batch's number in the number of a call.
pub(super) const CALLS_PER_BATCH: u64 = 1_000;

const STALE_WRITE: &str = "a write of an old ownership was accepted";
const REORDERED_WRITES: &str = "the guarded writes of one ownership were reordered";
const CHECKPOINT_REVERTED: &str = "a checkpoint went backwards";
const PARTITION_DOUBLED: &str = "a partition was started twice";
const COMPLETED_ITEM_USED: &str = "a completed item was processed again";
const CALL_MOVED: &str = "a holder's call was applied after its session had ended";
const REORDERED_CALLS: &str = "a holder's calls were reordered or repeated";

/// A counter or queue call that the server has applied.
pub(super) struct Call<'a> {
    pub(super) recipe: &'static str,
    pub(super) language: &'a str,
    /// [`CALLS_PER_BATCH`] times the batch's number, plus the index of the call.
    pub(super) number: u64,
    pub(super) zxid: i64,
    /// The zxid that ended the holder's session, if the call is known to have been made in it.
    pub(super) session_end: Option<i64>,
}

#[derive(Default)]
pub(super) struct Judge {
    resources: HashMap<String, Resource>,
    /// The numbers of the calls by their zxids, for each recipe, language and batch.
    batches: HashMap<(&'static str, String, u64), BTreeMap<i64, u64>>,
    /// The resource and the language of each piece of work that has been finished.
    progress: Vec<(String, String)>,
    entry_count: u64,
    /// The violations of each rule, recipe and language.
    findings: BTreeMap<(&'static str, String, String), Finding>,
}

#[derive(Default)]
struct Resource {
    highest_token: i64,
    /// The token of the write that has stored `checkpoint`.
    checkpoint_token: i64,
    checkpoint: u64,
    is_completed: bool,
}

struct Finding {
    count: u64,
    /// The evidence of the first violation.
    first: String,
}

impl Judge {
    /// Judges the next entry of the journal. Fails if `line` is malformed.
    pub(super) fn add_entry(&mut self, zxid: i64, line: &str) -> Result<()> {
        let [name, language, token, event] = line.split(' ').collect::<Vec<_>>()[..] else {
            bail!("expected a resource, a language, a token and an event");
        };
        let token: i64 = token.parse()?;
        let recipe = name.split(':').next().unwrap_or_default();
        let place = format!("{name} at zxid {zxid}");
        if event == "doubled" {
            let evidence = format!("{place}: gained with token {token}, without a loss before it");
            self.report(PARTITION_DOUBLED, recipe, language, evidence);
            return Ok(());
        }

        let mut broken = Vec::new();
        let resource = self.resources.entry(name.to_owned()).or_default();
        if token < resource.highest_token {
            let evidence = format!("token {token} after token {}", resource.highest_token);
            broken.push((STALE_WRITE, evidence));
        }
        resource.highest_token = resource.highest_token.max(token);

        if let "started" | "completed" = event {
            if resource.is_completed {
                broken.push((COMPLETED_ITEM_USED, format!("{event} with token {token}")));
            }
            resource.is_completed |= event == "completed";
        } else {
            let (previous, checkpoint) = (resource.checkpoint, event.parse()?);
            if token == resource.checkpoint_token && checkpoint <= previous {
                let evidence = format!("{checkpoint} after {previous}, both with token {token}");
                broken.push((REORDERED_WRITES, evidence));
            } else if checkpoint < previous {
                broken.push((CHECKPOINT_REVERTED, format!("from {previous} to {checkpoint}")));
            }
            (resource.checkpoint, resource.checkpoint_token) = (checkpoint, token);
        }

        self.entry_count += 1;
        if broken.is_empty() && event != "started" {
            self.progress.push((name.to_owned(), language.to_owned()));
        }
        for (rule, evidence) in broken {
            self.report(rule, recipe, language, format!("{place}: {evidence}"));
        }
        Ok(())
    }

    /// Judges a call. The calls can be added in any order, but each only once.
    pub(super) fn add_call(&mut self, call: &Call<'_>) {
        let Call { recipe, language, number, zxid, session_end } = *call;
        let place = format!("call {number} at zxid {zxid}");

        let key = (recipe, language.to_owned(), number / CALLS_PER_BATCH);
        let batch = self.batches.entry(key).or_default();
        let is_misplaced = |(other_zxid, other): &(&i64, &u64)| {
            if **other_zxid < zxid { **other >= number } else { **other <= number }
        };
        let misplaced = batch.iter().find(is_misplaced).map(|(zxid, number)| (*zxid, *number));
        batch.insert(zxid, number);
        if let Some((other_zxid, other)) = misplaced {
            let evidence = format!("{place}, and call {other} at zxid {other_zxid}");
            self.report(REORDERED_CALLS, recipe, language, evidence);
        }

        if let Some(end) = session_end.filter(|end| *end < zxid) {
            let evidence = format!("{place}: the session ended at zxid {end}");
            self.report(CALL_MOVED, recipe, language, evidence);
        } else if recipe == "counter" {
            // The queue makes progress when an item is completed.
            self.progress.push((recipe.to_owned(), language.to_owned()));
        }
    }

    /// Forgets all writes, but keeps the violations.
    pub(super) fn forget_znodes(&mut self) {
        self.resources.clear();
        self.batches.clear();
        self.progress.clear();
    }

    /// Returns the resource and the language of the work that was finished since the last call.
    pub(super) fn take_progress(&mut self) -> Vec<(String, String)> {
        std::mem::take(&mut self.progress)
    }

    pub(super) fn entry_count(&self) -> u64 {
        self.entry_count
    }

    /// Returns one line for each rule that a recipe has broken in a language.
    pub(super) fn violations(&self) -> Vec<String> {
        let mut lines = Vec::new();
        for ((rule, recipe, language), Finding { count, first }) in &self.findings {
            lines.push(format!("{rule}: {recipe} in {language}, {count} in all; first {first}"));
        }
        lines
    }

    fn report(&mut self, rule: &'static str, recipe: &str, language: &str, evidence: String) {
        let key = (rule, recipe.to_owned(), language.to_owned());
        self.findings.entry(key).or_insert(Finding { count: 0, first: evidence }).count += 1;
    }
}
