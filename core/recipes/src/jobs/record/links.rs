//! The links from a job to other jobs. `needs` describes how a header stores them.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::{JobHead, is_default};
use crate::base::payload::MAX_PAYLOAD;
use crate::jobs::record::compact::CompactId;

/// The maximum number of distinct jobs that one job can name as inputs or wait for.
pub const MAX_INPUTS: usize = 10_000;

/// The number of ranges of IDs that fit into the header of a result of any size. A result of more
/// than a quarter of [`MAX_PAYLOAD`] omits a longer list.
const MAX_RANGES_OF_LARGE_RESULT: usize = 256;

/// The links of one job. They take no allocation if there are none, and are cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub(crate) struct Links(Option<Arc<Stored>>);

/// The position of a `null` in a payload, in bytes, and the job whose result replaces it.
pub(crate) type Placeholder = (usize, CompactId);

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
// A job with an unknown kind of link must wait for a program that understands it.
#[serde(default, deny_unknown_fields)]
struct Stored {
    /// The placeholders, in ascending order of position.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outputs: Vec<Placeholder>,
    /// The jobs of `outputs` whose failure replaces a placeholder too, in ascending order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    outcomes: Vec<CompactId>,
    /// The jobs that must be done first, and whose results are not passed on.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    after: Vec<CompactId>,
    /// The job whose output the handler has returned, and the worker that ran the handler.
    #[serde(skip_serializing_if = "Option::is_none")]
    forward: Option<(CompactId, String)>,
    #[serde(skip_serializing_if = "String::is_empty")]
    on_failure: String,
    /// The options of the `on_failure` job that differ from the defaults, under their API names.
    #[serde(skip_serializing_if = "Map::is_empty")]
    on_failure_options: Map<String, Value>,
    /// Whether the handler's submissions have receipts.
    #[serde(skip_serializing_if = "is_default")]
    submit_once: bool,
}

impl Links {
    pub(crate) fn new(outputs: Vec<Placeholder>, after: Vec<CompactId>, on_failure: &str) -> Links {
        Stored { outputs, after, on_failure: on_failure.to_owned(), ..Stored::default() }.into()
    }

    /// Lets the job run even if these inputs fail.
    pub(crate) fn with_outcomes(&self, jobs: impl Iterator<Item = CompactId>) -> Links {
        Stored { outcomes: distinct(jobs), ..self.to_stored() }.into()
    }

    pub(crate) fn with_failure_options(&self, on_failure_options: Map<String, Value>) -> Links {
        Stored { on_failure_options, ..self.to_stored() }.into()
    }

    /// Replaces the `on_failure` job with that of `other`, which has no further links.
    pub(crate) fn with_failure_job_of(&self, other: &Links) -> Links {
        if self.is_empty() {
            return other.clone();
        }
        let Stored { on_failure, on_failure_options, .. } = other.to_stored();
        Stored { on_failure, on_failure_options, ..self.to_stored() }.into()
    }

    pub(crate) fn with_submit_once(&self, submit_once: bool) -> Links {
        Stored { submit_once, ..self.to_stored() }.into()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn placeholders(&self) -> &[Placeholder] {
        self.0.as_ref().map_or(&[], |stored| &stored.outputs)
    }

    fn after(&self) -> &[CompactId] {
        self.0.as_ref().map_or(&[], |stored| &stored.after)
    }

    /// Returns the inputs whose failure the handler receives, in ascending order.
    pub(crate) fn outcomes(&self) -> &[CompactId] {
        self.0.as_ref().map_or(&[], |stored| &stored.outcomes)
    }

    /// Returns `true` if the job continues although `input` has failed.
    pub(crate) fn accepts_failure_of(&self, input: CompactId) -> bool {
        self.forward().is_none() && self.outcomes().binary_search(&input).is_ok()
    }

    /// Returns the distinct jobs whose results the handler receives, in ascending order.
    pub(crate) fn outputs(&self) -> Vec<CompactId> {
        distinct(self.placeholders().iter().map(|(_, job)| *job))
    }

    /// Returns the distinct jobs that must be done before the handler runs, in ascending order.
    pub(crate) fn inputs(&self) -> Vec<CompactId> {
        distinct(self.placeholders().iter().map(|(_, job)| job).chain(self.after()).copied())
    }

    /// Returns `true` if the job waits for `input` without needing its result.
    pub(crate) fn only_follows(&self, input: CompactId) -> bool {
        (self.placeholders().is_empty() || self.after().contains(&input))
            && self.forward().is_none()
            && self.placeholders().iter().all(|(_, job)| *job != input)
    }

    /// Returns the job whose outcome becomes the outcome of this one.
    pub(crate) fn forward(&self) -> Option<CompactId> {
        Some(self.0.as_ref()?.forward.as_ref()?.0)
    }

    /// Returns the worker whose handler has returned an output, or an empty string.
    pub(crate) fn forwarding_worker(&self) -> &str {
        self.0.as_ref().and_then(|links| links.forward.as_ref()).map_or("", |(_, worker)| worker)
    }

    /// Returns the name of the job that is submitted with the dead letter, or an empty string.
    pub(crate) fn on_failure(&self) -> &str {
        self.0.as_ref().map_or("", |stored| &stored.on_failure)
    }

    pub(crate) fn on_failure_options(&self) -> Map<String, Value> {
        self.0.as_ref().map(|stored| stored.on_failure_options.clone()).unwrap_or_default()
    }

    pub(crate) fn submits_once(&self) -> bool {
        self.0.as_ref().is_some_and(|stored| stored.submit_once)
    }

    /// Returns `true` if the job depends on any other job.
    pub(crate) fn has_dependencies(&self) -> bool {
        !self.placeholders().is_empty() || !self.after().is_empty() || self.forward().is_some()
    }

    /// Returns the job's inputs, followed by the job whose output its handler has returned.
    pub(crate) fn dependencies(&self) -> Vec<CompactId> {
        let mut jobs = self.inputs();
        jobs.extend(self.forward());
        jobs
    }

    /// Returns the dependencies for the header of a result with `result_len` bytes. Returns none
    /// if their ranges could make the record exceed the size limit.
    pub(crate) fn to_ranges(&self, result_len: usize) -> Vec<[CompactId; 2]> {
        let ranges = CompactId::to_ranges(&self.dependencies());
        let fits = ranges.len() <= MAX_RANGES_OF_LARGE_RESULT || result_len <= MAX_PAYLOAD / 4;
        if fits { ranges } else { Vec::new() }
    }

    fn to_stored(&self) -> Stored {
        self.0.as_deref().cloned().unwrap_or_default()
    }

    pub(crate) fn with_forward(&self, forward: Option<(CompactId, String)>) -> Links {
        Stored { forward, ..self.to_stored() }.into()
    }

    /// Returns the links of a job that need not wait for the sorted `done` jobs.
    pub(crate) fn without_after(&self, done: &[CompactId]) -> Links {
        let mut stored = self.to_stored();
        stored.after.retain(|input| done.binary_search(input).is_err());
        stored.into()
    }

    /// Returns the links for a payload in which the placeholders have been replaced.
    pub(crate) fn without_placeholders(&self) -> Links {
        let mut after = self.inputs();
        after.retain(|input| !self.accepts_failure_of(*input));
        Stored { outputs: Vec::new(), outcomes: Vec::new(), after, ..self.to_stored() }.into()
    }

    /// Returns the memory that the links take, in bytes.
    pub(crate) fn memory(&self) -> usize {
        size_of_val(self.placeholders()) + size_of_val(self.outcomes()) + size_of_val(self.after())
    }
}

impl From<Links> for Stored {
    fn from(links: Links) -> Stored {
        links.to_stored()
    }
}

impl From<Stored> for Links {
    fn from(stored: Stored) -> Links {
        Links((stored != Stored::default()).then(|| Arc::new(stored)))
    }
}

fn distinct(jobs: impl Iterator<Item = CompactId>) -> Vec<CompactId> {
    let mut jobs: Vec<_> = jobs.collect();
    jobs.sort_unstable();
    jobs.dedup();
    jobs
}

impl JobHead {
    /// Returns the jobs that must have a result before this waiting job can continue.
    ///
    /// A job that has been assigned no longer waits for its inputs, because they were all done.
    /// The exception is a job with outcomes, because an input that had failed can be retried.
    pub(crate) fn awaited(&self) -> Vec<CompactId> {
        match self.options.links.forward() {
            Some(job) => vec![job],
            None if self.scheduling.assignments == 0 => self.options.links.inputs(),
            None if !self.options.links.outcomes().is_empty() => self.options.links.outputs(),
            None => Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn links_keep_their_stored_form() {
        let id = |name| CompactId::parse(name).expect("valid job ID");
        let links = Links::from(Stored {
            outputs: vec![(9, id("t-01"))],
            outcomes: vec![id("t-01")],
            after: vec![id("t-02")],
            forward: Some((id("t-03"), "w1".into())),
            on_failure: "alert".into(),
            on_failure_options: Map::from_iter([("priority".into(), 4.into())]),
            submit_once: true,
        });
        let json = r#"{
            "outputs":[[9,"t-01"]],"outcomes":["t-01"],"after":["t-02"],"forward":["t-03","w1"],
            "on_failure":"alert","on_failure_options":{"priority":4},"submit_once":true
        }"#;
        assert_stored(&links, json);
    }
}
