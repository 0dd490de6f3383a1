//! Combines a template with the calls of one submit.

use std::collections::BTreeMap;

use bytes::Bytes;
use pinfold_client::Error;
use serde::Deserialize;

use super::Template;
use super::canonical::canonical;
use super::dialect::Language;
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::queue::batch::JobBatch;
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::CallReceipts;

/// The calls of one submit. Each list has an entry for every payload, or is empty.
#[derive(Debug, Default)]
pub struct Calls {
    /// The payloads.
    pub payloads: Vec<Bytes>,
    /// For each call in turn, the results of the functions that [`Template::functions`] names.
    /// That of `needs` is a JSON array.
    pub keys: Vec<String>,
    /// JSON objects from the pointer of each placeholder to a job's ID, or to `{"outcome": ID}`.
    pub inputs: Vec<String>,
    /// JSON objects that replace the template's metadata.
    pub metadata: Vec<String>,
    /// The names that [`SubmitOnce::take`] has returned.
    pub receipts: Vec<String>,
    /// Whether the calls come from `submit_many`.
    pub is_many: bool,
    /// A unique ID by which a framework finds the job. Unless empty, it replaces the stored key.
    pub id: String,
}

impl Template {
    /// Returns the options whose functions the SDK must call for each call, by the SDK's names.
    pub fn functions(&self) -> Vec<String> {
        self.0.given.functions().into_iter().map(|name| self.0.dialect.option(name)).collect()
    }

    /// Returns the payload and the options of each call.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if an option, a key, an input or the metadata is invalid.
    pub fn jobs(&self, calls: &Calls) -> Result<Vec<(Bytes, TaskOptions)>, Error> {
        let shared = self.0.options.clone()?.name(&self.0.name);
        let per_call = calls.keys.len() / calls.payloads.len().max(1);
        let job = |(index, payload): (usize, &Bytes)| {
            let keys = &calls.keys[index * per_call..][..per_call];
            let mut options = self.with_keys(shared.clone(), keys)?.with_job_key(&self.0.name);
            if !calls.id.is_empty() {
                options = options.key(&calls.id);
            }
            if let Some(inputs) = calls.inputs.get(index) {
                options = with_inputs(options, inputs)?;
            }
            if let Some(metadata) = calls.metadata.get(index) {
                options =
                    options.metadata(parse::<BTreeMap<String, String>>("metadata", metadata)?);
            }
            Ok((payload.clone(), options))
        };
        calls.payloads.iter().enumerate().map(job).collect()
    }

    /// Returns the batch that submits `calls`.
    ///
    /// # Errors
    /// Returns the errors of [`Template::jobs`]. Also returns `INVALID_ARGUMENT` if different calls
    /// have one key. Python rejects a constant key for any batch.
    pub fn batch(&self, calls: &Calls) -> Result<JobBatch, Error> {
        let dialect = self.0.dialect;
        let has_constant_key = self.0.given.is_set("key") && !self.0.given.is_function("key");
        if calls.is_many && has_constant_key && dialect.language == Language::Python {
            let problem = "submit_many needs a function as key, not a string";
            return Err(invalid_argument(format!("{}: {problem}", dialect.task(&self.0.name))));
        }
        let batch = JobBatch::new(self.jobs(calls)?)?;
        if calls.receipts.is_empty() {
            return Ok(batch);
        }
        let (own, foreign) = split_receipts(&calls.receipts);
        Ok(batch.with_receipts(&own)?.with_foreign_receipts(&foreign))
    }

    /// Sets the options that are functions to their results for one call.
    pub(super) fn with_keys(
        &self,
        mut options: TaskOptions,
        keys: &[String],
    ) -> Result<TaskOptions, Error> {
        if keys.is_empty() {
            return Ok(options);
        }
        for (name, key) in self.0.given.functions().into_iter().zip(keys) {
            // The queue would take an empty key for none, and silently drop the guarantee.
            if key.is_empty() {
                let name = self.0.dialect.option(name);
                let message = format!("the result of the {name} function must not be empty");
                return Err(invalid_argument(message));
            }
            options = options.with_computed_key(name, key.clone())?;
        }
        Ok(options)
    }
}

/// Names the submits of one attempt, so that the next attempt finds their jobs.
///
/// Each SDK computes a name from its own form of the call, stored receipts have both forms, and an
/// attempt may follow one in the other language. A receipt is therefore written under the SDK's
/// own name, and is also looked for under the name that the other SDK would have given it.
#[derive(Debug)]
pub struct SubmitOnce {
    own: CallReceipts,
    foreign: CallReceipts,
}

impl SubmitOnce {
    /// Starts an attempt of the job `parent`.
    pub fn new(parent: JobId) -> SubmitOnce {
        SubmitOnce { own: CallReceipts::new(parent.clone()), foreign: CallReceipts::new(parent) }
    }

    /// Returns the receipt of each call.
    ///
    /// # Errors
    /// Returns the errors of [`Template::jobs`].
    pub fn take(&mut self, template: &Template, calls: &Calls) -> Result<Vec<String>, Error> {
        let language = template.0.dialect.language;
        let other = if language == Language::Python { Language::Node } else { Language::Python };
        let mut names = Vec::new();
        for (index, (payload, options)) in template.jobs(calls)?.into_iter().enumerate() {
            let key = options.key.as_deref();
            let payload = String::from_utf8_lossy(&payload);
            let take = |receipts: &mut CallReceipts, language| {
                let none = if language == Language::Node { "{}" } else { "" };
                let inputs =
                    canonical(calls.inputs.get(index).map_or(none, |inputs| inputs), language);
                let name = &template.0.name;
                let payload = canonical(&payload, language);
                receipts.take(name, key.unwrap_or(""), payload.as_bytes(), &inputs, &options.after)
            };
            let own = take(&mut self.own, language);
            let foreign = take(&mut self.foreign, other);
            names.push(format!("{own} {foreign}"));
        }
        Ok(names)
    }

    /// Makes the receipts of a failed submit available again.
    pub fn give_back(&mut self, receipts: &[String]) {
        let (own, foreign) = split_receipts(receipts);
        self.own.give_back(&own);
        self.foreign.give_back(&foreign);
    }
}

/// Returns the SDK's own names and the other SDK's.
fn split_receipts(receipts: &[String]) -> (Vec<String>, Vec<String>) {
    let pairs = receipts.iter().filter_map(|receipt| receipt.split_once(' '));
    pairs.map(|(own, foreign)| (own.to_owned(), foreign.to_owned())).unzip()
}

fn with_inputs(options: TaskOptions, object: &str) -> Result<TaskOptions, Error> {
    #[derive(Deserialize)]
    #[serde(untagged)]
    enum Input {
        Output(String),
        Outcome { outcome: String },
    }
    let id = |job: &str| {
        JobId::parse(job).ok_or_else(|| invalid_argument(format!("invalid job ID {job:?}")))
    };
    let mut outputs = Vec::new();
    let mut outcomes = Vec::new();
    for (pointer, input) in parse::<rustc_hash::FxHashMap<String, Input>>("inputs", object)? {
        match input {
            Input::Output(job) => outputs.push((pointer, id(&job)?)),
            Input::Outcome { outcome } => outcomes.push((pointer, id(&outcome)?)),
        }
    }
    Ok(options.inputs(outputs).outcomes(outcomes))
}

fn parse<'a, T: Deserialize<'a>>(subject: &str, json: &'a str) -> Result<T, Error> {
    serde_json::from_str(json)
        .map_err(|error| invalid_argument(format!("invalid {subject}: {error}")))
}
