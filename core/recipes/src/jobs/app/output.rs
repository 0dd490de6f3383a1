//! Values in their JSON form, with placeholders for the results of other jobs.

use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::App;
use super::finite::check_finite;
use super::job::Job;
use super::origin::describe_foreign_job;
use crate::jobs::record::JobId;

/// A value of type `T` that a job may still have to compute.
///
/// [`Job::output`] returns one. Pass it as an argument, alone or in a `Vec`, to make the new job
/// wait for that result. If a handler returns it, the handler's job ends as the other job ends.
///
/// Any plain value or reference converts into an `Output`, so a handler can return either.
pub struct Output<T> {
    /// The value, or the reason why JSON cannot represent it.
    encoded: Result<Encoded, String>,
    value: PhantomData<fn() -> T>,
}

#[derive(Clone, Debug)]
struct Encoded {
    json: String,
    /// The JSON pointer of each `null` that stands for the result of a job.
    inputs: Vec<(String, Job<Value>)>,
}

/// An encoded value whose inputs all belong to the App's queue.
pub(super) struct OutputParts {
    pub(super) json: String,
    /// The JSON pointer and the job of each placeholder.
    pub(super) inputs: Vec<(String, JobId)>,
}

impl<T> Output<T> {
    fn new(encoded: Result<Encoded, String>) -> Output<T> {
        Output { encoded, value: PhantomData }
    }

    /// Creates a value in which the `null` at each JSON pointer stands for the result of a job.
    #[doc(hidden)]
    pub fn with_inputs(value: &Value, inputs: Vec<(String, Job<Value>)>) -> Output<T> {
        Output::new(Ok(Encoded { json: value.to_string(), inputs }))
    }

    /// Creates an array. An error names the invalid element by `noun` and its position.
    pub(super) fn array<E>(elements: impl IntoIterator<Item = Output<E>>, noun: &str) -> Output<T> {
        let mut texts = Vec::new();
        let mut all = Vec::new();
        for (index, element) in elements.into_iter().enumerate() {
            let Encoded { json, inputs } = match element.encoded {
                Ok(encoded) => encoded,
                Err(reason) => return Output::new(Err(format!("{noun} {}: {reason}", index + 1))),
            };
            texts.push(json);
            all.extend(inputs.into_iter().map(|(at, job)| (format!("/{index}{at}"), job)));
        }
        Output::new(Ok(Encoded { json: format!("[{}]", texts.join(",")), inputs: all }))
    }

    pub(super) fn cast<U>(self) -> Output<U> {
        Output::new(self.encoded)
    }

    /// Fails if the value is not JSON, or if an input does not belong to the queue of `app`.
    pub(super) fn into_parts(self, app: &App) -> Result<OutputParts, String> {
        let Encoded { json, inputs } = self.encoded?;
        let own = |(pointer, job): (String, Job<Value>)| {
            if job.app.has_queue_of(app) {
                Ok((pointer, job.id().clone()))
            } else {
                Err(describe_foreign_job(job.id().as_str(), job.app.root(), app.root()))
            }
        };
        Ok(OutputParts { json, inputs: inputs.into_iter().map(own).collect::<Result<_, _>>()? })
    }
}

impl<T: Serialize + DeserializeOwned> From<T> for Output<T> {
    fn from(value: T) -> Output<T> {
        Output::from(&value)
    }
}

impl<T: Serialize> From<&T> for Output<T> {
    fn from(value: &T) -> Output<T> {
        let encode = || {
            let json = serde_json::to_string(value)?;
            if json.contains("null") {
                check_finite(value)?;
            }
            Ok(Encoded { json, inputs: Vec::new() })
        };
        Output::new(encode().map_err(|error: serde_json::Error| error.to_string()))
    }
}

impl From<&str> for Output<String> {
    fn from(text: &str) -> Output<String> {
        text.to_owned().into()
    }
}

impl<T> From<Vec<Output<T>>> for Output<Vec<T>> {
    fn from(elements: Vec<Output<T>>) -> Output<Vec<T>> {
        Output::array(elements, "element")
    }
}

impl<T> Clone for Output<T> {
    fn clone(&self) -> Self {
        Output::new(self.encoded.clone())
    }
}

impl<T> std::fmt::Debug for Output<T> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Output").field(&self.encoded).finish()
    }
}
