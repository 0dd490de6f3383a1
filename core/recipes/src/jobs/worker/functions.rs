//! Dispatch by job name, which lets one worker run several kinds of jobs.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use pinfold_client::Error;

use crate::base::session::invalid_argument;
use crate::jobs::record::needs::task_ability;
use crate::jobs::settle::settlement::Failure;
use crate::jobs::worker::assignment::Assignment;
use crate::jobs::worker::handler::Handler;

type Control = Box<dyn Fn(Assignment) -> BoxFuture<'static, Result<Bytes, Failure>> + Send + Sync>;

/// A [`Handler`] that dispatches each job to the function registered under the job's
/// [name](crate::TaskOptions::name).
///
/// ```no_run
/// # async fn doc(client: pinfold_client::Client) -> Result<(), pinfold_client::Error> {
/// use pinfold_recipes::{Assignment, Functions, Worker, WorkerOptions};
///
/// let functions = Functions::new("shout", async |job: Assignment| {
///     Ok(job.payload.to_ascii_uppercase().into())
/// })
/// .with("count", async |job: Assignment| Ok(job.payload.len().to_string().into()))?;
/// let options = WorkerOptions::new("w1", 4);
/// let options = WorkerOptions { abilities: functions.abilities(), ..options };
/// Worker::start(&client, "/app", options).await?.serve(functions).await;
/// # Ok(())
/// # }
/// ```
pub struct Functions(BTreeMap<String, Control>);

impl Functions {
    /// Creates a set with one function. A function with an empty name handles unnamed jobs.
    pub fn new(name: impl Into<String>, handler: impl Handler) -> Functions {
        Functions(BTreeMap::from([(name.into(), boxed(handler))]))
    }

    /// Adds a function to the set.
    ///
    /// # Errors
    /// Returns `INVALID_ARGUMENT` if a function with this name already exists.
    pub fn with(
        mut self,
        name: impl Into<String>,
        handler: impl Handler,
    ) -> Result<Functions, Error> {
        let name = name.into();
        if self.0.contains_key(&name) {
            return Err(invalid_argument(format!("function {name:?} is already registered")));
        }
        self.0.insert(name, boxed(handler));
        Ok(self)
    }

    /// Returns the abilities that a worker must advertise to receive jobs for these functions.
    pub fn abilities(&self) -> Vec<String> {
        self.0.keys().map(|name| task_ability(name)).collect()
    }
}

impl std::fmt::Debug for Functions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl Handler for Functions {
    async fn handle(&self, job: Assignment) -> Result<Bytes, Failure> {
        match self.0.get(&job.name) {
            Some(function) => function(job).await,
            None => Err(Failure::from(format!("the worker has no function {:?}", job.name))),
        }
    }
}

fn boxed(handler: impl Handler) -> Control {
    let handler = Arc::new(handler);
    Box::new(move |job| {
        let handler = Arc::clone(&handler);
        Box::pin(async move { handler.handle(job).await })
    })
}
