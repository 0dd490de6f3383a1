//! Warns if the key of `queue submit --name` does not have the effect that it has in an App.
//!
//! An App stores a key as `TASK:KEY`, and the command stores it as given. Adding the prefix here
//! would repeat the jobs that scripts have already submitted.

use std::pin::pin;
use std::slice;
use std::time::Duration;

use futures::future::{join, join_all, maybe_done};
use pinfold_client::Error;
use pinfold_recipes::internal::job_key;
use pinfold_recipes::{SubmittedTask, TaskId, TaskQueue};
use tokio::time::timeout;

use super::selection::with_aliases;
use crate::print_error;

/// How long the lookup may outlast the submission. It would otherwise wait out an outage.
const LOOKUP_GRACE: Duration = Duration::from_secs(1);

/// Runs `submission`, whose first job has the task `name` and `key`, and warns if that key misses
/// an App's job or returns a job of another task. A lookup that fails only omits the warning.
pub(super) async fn with_key_check(
    queue: &TaskQueue,
    name: Option<&str>,
    key: Option<&str>,
    submission: impl Future<Output = Result<Vec<SubmittedTask>, Error>>,
) -> Result<Vec<SubmittedTask>, Error> {
    let (Some(name), Some(key)) = (name, key) else { return submission.await };

    // The lookup shares the round trips of the submission. It starts first, so that it does not
    // find and read the new job.
    let mut lookup = pin!(maybe_done(KeyUses::find(queue, name, key)));
    let mut submission = pin!(submission);
    let jobs = tokio::select! {
        biased;
        () = &mut lookup => submission.await?,
        jobs = &mut submission => jobs?,
    };

    if timeout(LOOKUP_GRACE, &mut lookup).await.is_ok()
        && let Some(uses) = lookup.take_output()
        && let Some(job) = jobs.first()
    {
        uses.warn(&job.id, name, key);
    }
    Ok(jobs)
}

/// The existing jobs that a key could be meant for.
struct KeyUses {
    /// The job that an App has submitted with the key, and its stored key.
    app_job: Option<(TaskId, String)>,
    /// The job of another task that has the key as given, and the name of that task.
    other_job: Option<(TaskId, String)>,
}

impl KeyUses {
    async fn find(queue: &TaskQueue, name: &str, key: &str) -> KeyUses {
        let find_under = async |name: &String| {
            let job = queue.find_job(slice::from_ref(name), key).await.ok()??;
            Some((job, job_key(name, key)))
        };
        let find_app_job = async {
            let given = vec![name.to_owned()];
            let names = with_aliases(queue, &given).await.unwrap_or(given);
            let found = join_all(names.iter().map(&find_under)).await;
            (found.into_iter().flatten().next(), names)
        };

        let (holder, (app_job, names)) = join(queue.holder_of(key), find_app_job).await;
        let other_job = holder.unwrap_or_default().filter(|(_, task)| !names.contains(task));
        KeyUses { app_job, other_job }
    }

    fn warn(self, returned: &TaskId, name: &str, key: &str) {
        if let Some((job, task)) = self.other_job
            && job == *returned
        {
            let owner = match task.as_str() {
                "" => "a job without a task name".to_owned(),
                task => format!("a job of the task {task:?}"),
            };
            print_error(format_args!(
                "warning: the key {key:?} belongs to {job}, {owner}, so no job of {name:?} was \
                 submitted for it; to keep the keys of tasks apart, pass the key {:?}",
                job_key(name, key)
            ));
        }
        if let Some((job, stored)) = self.app_job {
            print_error(format_args!(
                "warning: {returned} may repeat {job}, which has the App's key {key:?}; to match \
                 an App's job, pass the key {stored:?}"
            ));
        }
    }
}
