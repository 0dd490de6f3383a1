//! Fails if a key of `queue submit --name` does not have the effect that it has in an App.
//!
//! An App stores a key as `TASK:KEY`, and the command stores it as given. Adding the prefix here
//! would repeat the jobs that scripts have already submitted.

use futures::future::join_all;
use futures::stream::{self, StreamExt};
use pinfold_recipes::internal::job_key;
use pinfold_recipes::{SubmittedJob, TaskQueue};

use super::selection::with_aliases;
use crate::commands::Failure;

/// The number of existing jobs that are read concurrently.
const MAX_IN_FLIGHT: usize = 16;

/// The checks of the keys of one task. A lookup that fails passes its check, because a client may
/// submit jobs without the permission to read them.
pub(super) struct KeyCheck<'a> {
    queue: &'a TaskQueue,
    name: &'a str,
    /// The current and the former names of the task.
    names: Vec<String>,
}

impl<'a> KeyCheck<'a> {
    pub(super) async fn new(queue: &'a TaskQueue, name: &'a str) -> KeyCheck<'a> {
        let given = vec![name.to_owned()];
        let names = with_aliases(queue, &given).await.unwrap_or(given);
        KeyCheck { queue, name, names }
    }

    /// Fails if an App has submitted a job with `key`, which a submit would repeat. Passes if the
    /// task also has a job under the key as it is given, which a submit finds instead.
    pub(super) async fn reject_key_of_app(&self, key: &str) -> Result<(), Failure> {
        let find_under = async |name: &String| {
            let stored = job_key(name, key);
            let (job, task) = self.queue.holder_of(&stored).await.ok()??;
            self.names.contains(&task).then_some((job, stored))
        };
        let found = join_all(self.names.iter().map(&find_under)).await;
        let Some((job, stored)) = found.into_iter().flatten().next() else { return Ok(()) };
        if let Ok(Some((_, task))) = self.queue.holder_of(key).await
            && self.names.contains(&task)
        {
            return Ok(());
        }
        Err(Failure::System(format!(
            "a job with the key {key:?} would repeat {job}, to which an App has given that key; to \
             match an App's job, pass the key {stored:?}"
        )))
    }

    /// Fails if the key of one of `jobs` has returned a job of another task.
    pub(super) async fn reject_other_tasks(&self, jobs: &[SubmittedJob]) -> Result<(), Failure> {
        let existing = jobs.iter().filter(|job| job.existed);
        let reads = existing.map(async |job| (job, self.queue.name_of(&job.id).await));
        let mut reads = stream::iter(reads).buffered(MAX_IN_FLIGHT);
        while let Some((job, read)) = reads.next().await {
            let owner = match read {
                Ok(Some(task)) if task.is_empty() => "a job without a task name".to_owned(),
                Ok(Some(task)) if !self.names.contains(&task) => {
                    format!("a job of the task {task:?}")
                }
                _ => continue,
            };
            return Err(Failure::System(format!(
                "a key belongs to {}, {owner}, so no job of {:?} was submitted for it; to keep the \
                 keys of tasks apart, pass each as {:?}",
                job.id,
                self.name,
                job_key(self.name, "KEY")
            )));
        }
        Ok(())
    }
}
