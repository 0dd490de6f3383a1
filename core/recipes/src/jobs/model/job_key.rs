//! The idempotence keys of an App's jobs, which start with the name of their task.

use pinfold_client::Error;

use crate::base::session::invalid_argument;
use crate::jobs::record::StoredOptions;

/// Returns the idempotence key for a job of the App's task `name`.
///
/// All tasks of a queue share its keys, but may use the same value, such as an order ID.
pub fn job_key(name: &str, key: &str) -> String {
    format!("{name}:{key}")
}

/// Returns the key that the submitter has given, if `stored` is a key of the task `name`.
fn given_key<'a>(stored: &'a str, name: &str) -> Option<&'a str> {
    stored.strip_prefix(name)?.strip_prefix(':')
}

/// The stored keys that one given key has under the current and the former names of its task.
#[derive(Clone, Debug)]
pub(crate) struct TaskKeys {
    /// Each name with its key, starting with the current one.
    keys: Vec<(String, String)>,
}

impl TaskKeys {
    /// Returns `None` if there are no `aliases`, or if `stored` is not a key of the task `name`.
    pub(crate) fn new(stored: &str, name: &str, aliases: &[String]) -> Option<TaskKeys> {
        let given = given_key(stored, name).filter(|_| !aliases.is_empty())?;
        let names = [name].into_iter().chain(aliases.iter().map(String::as_str));
        Some(TaskKeys { keys: names.map(|name| (name.to_owned(), job_key(name, given))).collect() })
    }

    pub(crate) fn current(&self) -> &str {
        &self.keys[0].1
    }

    pub(crate) fn former(&self) -> impl Iterator<Item = &str> {
        self.keys[1..].iter().map(|(_, key)| key.as_str())
    }

    /// Returns the key that stands for all of them, whichever name is the current one.
    pub(crate) fn least(&self) -> &str {
        self.former().fold(self.current(), Ord::min)
    }

    /// Returns `true` if `task` is one of the names.
    pub(crate) fn has_name(&self, task: &str) -> bool {
        self.keys.iter().any(|(name, _)| name == task)
    }
}

impl StoredOptions {
    /// Returns `true` if a job of another task can have the same stored key. Task `email` with the
    /// key `welcome:42` shares it with task `email:welcome` and the key `42`.
    pub(crate) fn has_ambiguous_key(&self) -> bool {
        given_key(&self.key, self.needs.task()).is_some() && self.key.matches(':').count() > 1
    }

    /// Checks that the job with the same stored key, whose task is `holder`, can stand for this
    /// one.
    pub(crate) fn check_key_holder(&self, holder: &str) -> Result<(), Error> {
        let name = self.needs.task();
        match (given_key(&self.key, name), given_key(&self.key, holder)) {
            (Some(own), Some(other)) if name != holder => Err(invalid_argument(format!(
                "the key {own:?} of task {name:?} is in use as the key {other:?} of task \
                 {holder:?}, because both are stored as {:?}; change one of the keys",
                self.key
            ))),
            _ => Ok(()),
        }
    }
}
