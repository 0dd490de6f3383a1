//! Combines a template with the calls of one submit.

use bytes::Bytes;
use pinfold_client::Error;
use serde_json::{Value, json};

use super::Template;
use super::canonical::canonical;
use super::dialect::Language;
use crate::base::session::invalid_argument;
use crate::jobs::app::handle::parse_job_id;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::queue::batch::JobBatch;
use crate::jobs::record::JobId;
use crate::jobs::record::call_receipt::CallReceipts;

/// One call of a task, as an SDK has prepared it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TaskCall {
    /// The serialised arguments.
    pub payload: Bytes,
    /// The results of the functions that [`Template::functions`] names. That of `needs` is a JSON
    /// array.
    pub keys: Vec<String>,
    /// The placeholders among the arguments.
    pub inputs: Vec<CallInput>,
    /// The metadata, if it replaces that of the template.
    pub metadata: Option<Vec<(String, String)>>,
    /// A unique ID by which a framework finds the job. Unless empty, it replaces the stored key.
    pub id: String,
}

/// An argument that stands for the output or the outcome of another job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CallInput {
    /// The JSON pointer of the placeholder in the payload.
    pub pointer: String,
    /// The ID of the other job.
    pub job: String,
    /// Whether the call also accepts the failure of that job.
    pub is_outcome: bool,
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
    pub fn jobs(&self, calls: &[TaskCall]) -> Result<Vec<(Bytes, TaskOptions)>, Error> {
        let shared = self.0.options.clone()?.name(&self.0.name);
        let mut jobs = Vec::with_capacity(calls.len());
        for (call, options) in calls.iter().zip(std::iter::repeat_n(shared, calls.len())) {
            let mut options = self.with_keys(options, &call.keys)?.with_job_key(&self.0.name);
            if !call.id.is_empty() {
                options = options.key(&call.id);
            } else if options.key.is_some() {
                options.aliases.clone_from(&self.0.aliases);
            }
            if !call.inputs.is_empty() {
                options = with_inputs(options, &call.inputs)?;
            }
            if let Some(metadata) = &call.metadata {
                options = options.metadata(metadata.iter().cloned());
            }
            jobs.push((call.payload.clone(), options));
        }
        Ok(jobs)
    }

    /// Returns the batch that submits `calls`. `receipts` is empty, or has the names that
    /// [`SubmitOnce::take`] has returned. `is_many` says whether the caller is `submit_many`.
    ///
    /// # Errors
    /// Returns the errors of [`Template::jobs`]. Also returns `INVALID_ARGUMENT` if different calls
    /// have one key. Python rejects a constant key for any batch.
    pub fn batch(
        &self,
        calls: &[TaskCall],
        receipts: &[String],
        is_many: bool,
    ) -> Result<JobBatch, Error> {
        let dialect = self.0.dialect;
        let has_constant_key = self.0.given.is_set("key") && !self.0.given.is_function("key");
        if is_many && has_constant_key && dialect.language == Language::Python {
            let problem = "submit_many needs a function as key, not a string";
            return Err(invalid_argument(format!("{}: {problem}", dialect.task(&self.0.name))));
        }
        let batch = JobBatch::new(self.jobs(calls)?)?;
        if receipts.is_empty() {
            return Ok(batch);
        }
        let (own, foreign) = split_receipts(receipts);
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
    pub fn take(&mut self, template: &Template, calls: &[TaskCall]) -> Result<Vec<String>, Error> {
        let language = template.0.dialect.language;
        let other = if language == Language::Python { Language::Node } else { Language::Python };
        let mut names = Vec::new();
        let has_inputs = calls.iter().any(|call| !call.inputs.is_empty());
        for (call, (payload, options)) in calls.iter().zip(template.jobs(calls)?) {
            let inputs = inputs_json(&call.inputs);
            let key = options.key.as_deref();
            let payload = String::from_utf8_lossy(&payload);
            let take = |receipts: &mut CallReceipts, language| {
                // Python's stored names have no object unless a call of the submit has inputs.
                let has_object = has_inputs || language == Language::Node;
                let inputs = if has_object { canonical(&inputs, language) } else { String::new() };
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

fn with_inputs(options: TaskOptions, inputs: &[CallInput]) -> Result<TaskOptions, Error> {
    let mut outputs = Vec::new();
    let mut outcomes = Vec::new();
    for CallInput { pointer, job, is_outcome } in inputs {
        let list = if *is_outcome { &mut outcomes } else { &mut outputs };
        list.push((pointer, parse_job_id(job)?));
    }
    Ok(options.inputs(outputs).outcomes(outcomes))
}

/// Returns the inputs in the form that the names of stored receipts digest.
fn inputs_json(inputs: &[CallInput]) -> String {
    let entry = |CallInput { pointer, job, is_outcome }: &CallInput| {
        (pointer.clone(), if *is_outcome { json!({ "outcome": job }) } else { json!(job) })
    };
    inputs.iter().map(entry).collect::<Value>().to_string()
}

#[cfg(test)]
mod tests {
    use super::super::{Dialect, Templates};
    use super::*;

    /// Returns the start of the digests of each call's receipt, for Python and for Node.
    fn digests(calls: &[TaskCall]) -> Vec<String> {
        let app = Templates::new(&Dialect::PYTHON, "{}", None).unwrap();
        let template = app.template(vec!["add".to_owned()], false, "{}", None).unwrap();
        let receipts = SubmitOnce::new(JobId::from_sequence(0)).take(&template, calls).unwrap();
        let names = receipts.iter().flat_map(|receipt| receipt.split(' '));
        names.map(|name| name["t-0000000000/".len()..][..8].to_owned()).collect()
    }

    /// Receipts are stored data, so an attempt must find those of an earlier release.
    #[test]
    fn receipts_have_their_stored_names() {
        let input = |pointer: &str, job: &str, is_outcome| CallInput {
            pointer: pointer.to_owned(),
            job: job.to_owned(),
            is_outcome,
        };
        let plain = TaskCall { payload: r#"{"args":[1]}"#.into(), ..TaskCall::default() };
        let linked = TaskCall {
            payload: r#"{"args":[null,null]}"#.into(),
            inputs: vec![
                input("/args/0", "t-0000000001", false),
                input("/args/1", "t-0000000002", true),
            ],
            ..TaskCall::default()
        };
        assert_eq!(digests(std::slice::from_ref(&plain)), ["a2ca1519", "b2922b81"]);
        assert_eq!(digests(&[plain, linked]), ["4295fc9e", "b2922b81", "80779d44", "36c94e5a"]);
    }
}
