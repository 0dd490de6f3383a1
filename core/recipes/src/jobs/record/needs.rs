//! The codec of the `needs` field, which stores a job's task, abilities, limit and links.
//!
//! A worker only receives a job if it advertises every entry of that list. The task, the limit
//! and the links have no other stored form than these entries:
//!
//! ```text
//! resize()         the task, which a worker that has it advertises as an ability
//! limit:{...}      a `KeyLimit` as JSON
//! workflow:{...}   the `Links` as JSON
//! ```
//!
//! A limit or a link that this release cannot enforce remains an entry that no worker advertises.

use std::sync::Arc;

use serde::{Deserialize, Serialize, Serializer};

use super::StoredOptions;
use super::key_limit::KeyLimit;
use super::links::Links;

const LIMIT_PREFIX: &str = "limit:";
const LINKS_PREFIX: &str = "workflow:";

/// The suffix that marks an ability as a task. An ability that consists only of this suffix
/// stands for the handler of unnamed jobs.
const TASK_SUFFIX: &str = "()";

/// Returns the ability that represents the task `name`. Jobs of this task list the same
/// string in their needs.
pub(crate) fn task_ability(name: &str) -> String {
    format!("{name}{TASK_SUFFIX}")
}

/// Returns `true` if `entry` has the form of a task, a limit or links.
pub(crate) fn is_reserved(entry: &str) -> bool {
    let has_object = |prefix| entry.strip_prefix(prefix).is_some_and(|json| json.starts_with('{'));
    entry.ends_with(TASK_SUFFIX) || has_object(LIMIT_PREFIX) || has_object(LINKS_PREFIX)
}

/// Separates the names of tasks from the other abilities of a worker.
pub(crate) fn split_tasks(list: &[String]) -> (Vec<&str>, Vec<&str>) {
    let tasks = list.iter().filter_map(|item| item.strip_suffix(TASK_SUFFIX));
    let others = list.iter().filter(|item| !item.ends_with(TASK_SUFFIX));
    (tasks.collect(), others.map(String::as_str).collect())
}

/// The task and abilities that a worker must advertise in order to run a job.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(from = "Vec<String>")]
pub(crate) struct Needs {
    entries: Arc<[String]>,
    /// The position of the entry that names the task.
    task: Option<usize>,
}

impl Needs {
    /// Returns the needs of a job with these abilities. An unnamed job has an empty `task`.
    pub(crate) fn new(task: &str, abilities: &[String]) -> Needs {
        let mut entries = abilities.to_vec();
        if !task.is_empty() {
            entries.push(task_ability(task));
        }
        entries.sort_unstable();
        entries.dedup();
        entries.into()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the name of the task, or an empty string if the job is unnamed.
    pub(crate) fn task(&self) -> &str {
        self.task.and_then(|at| self.entries[at].strip_suffix(TASK_SUFFIX)).unwrap_or("")
    }

    /// Returns the abilities that the job requires besides its task.
    pub(crate) fn abilities(&self) -> impl Iterator<Item = &str> {
        let task = self.task.filter(|_| !self.task().is_empty());
        let others = self.entries.iter().enumerate().filter(move |(at, _)| Some(*at) != task);
        others.map(|(_, ability)| ability.as_str())
    }

    /// Returns the task and the abilities in the form in which a worker advertises them.
    pub(crate) fn as_slice(&self) -> &[String] {
        &self.entries
    }

    /// Returns `true` if `abilities` includes the task. A worker that declares no tasks is
    /// assumed to handle unnamed jobs.
    pub(crate) fn task_is_in(&self, abilities: &[String]) -> bool {
        let mut tasks =
            abilities.iter().filter_map(|item| item.strip_suffix(TASK_SUFFIX)).peekable();
        let name = self.task();
        (name.is_empty() && tasks.peek().is_none()) || tasks.any(|item| item == name)
    }

    /// Returns `true` if a worker with these abilities can run the job.
    pub(crate) fn are_met_by(&self, abilities: &[String]) -> bool {
        self.entries.iter().all(|need| abilities.contains(need)) && self.task_is_in(abilities)
    }

    /// Removes the first entry that `parse` accepts, and returns its value.
    fn take<T>(&mut self, parse: impl Fn(&str) -> Option<T>) -> Option<T> {
        let (at, value) =
            self.entries.iter().enumerate().find_map(|(at, entry)| Some((at, parse(entry)?)))?;
        *self = [&self.entries[..at], &self.entries[at + 1..]].concat().into();
        Some(value)
    }
}

impl From<Vec<String>> for Needs {
    fn from(entries: Vec<String>) -> Needs {
        let task = entries.iter().position(|entry| entry.ends_with(TASK_SUFFIX));
        Needs { entries: entries.into(), task }
    }
}

impl Serialize for Needs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_slice().serialize(serializer)
    }
}

fn parse_entry<'a, T: Deserialize<'a>>(prefix: &str, entry: &'a str) -> Option<T> {
    serde_json::from_str(entry.strip_prefix(prefix).filter(|json| json.starts_with('{'))?).ok()
}

fn to_entry(prefix: &str, value: &impl Serialize) -> String {
    // A struct of numbers and strings always serializes.
    format!("{prefix}{}", serde_json::to_string(value).unwrap_or_default())
}

impl KeyLimit {
    /// Parses an entry of a job's needs. Returns `None` if the entry is an ordinary ability.
    pub(crate) fn from_need(need: &str) -> Option<KeyLimit> {
        parse_entry(LIMIT_PREFIX, need)
    }

    pub(crate) fn to_need(&self) -> String {
        to_entry(LIMIT_PREFIX, self)
    }
}

impl Links {
    /// Parses an entry of a job's needs. Returns `None` if the entry is an ordinary ability.
    pub(crate) fn from_need(need: &str) -> Option<Links> {
        parse_entry(LINKS_PREFIX, need)
    }

    fn to_need(&self) -> Option<String> {
        (!self.is_empty()).then(|| to_entry(LINKS_PREFIX, self))
    }

    /// Returns the size of the links in a header, in bytes.
    pub(crate) fn stored_len(&self) -> usize {
        self.to_need().and_then(|need| serde_json::to_vec(&need).ok()).map_or(0, |json| json.len())
    }

    /// Returns `false` for most records without links, at less cost than decoding them.
    pub(crate) fn may_be_in(record: &[u8]) -> bool {
        let header = record.split(|byte| *byte == b'\n').next().unwrap_or_default();
        str::from_utf8(header).is_ok_and(|header| header.contains(LINKS_PREFIX))
    }
}

// `StoredOptions` derives an inherent `serialize` function, which this one wraps.
impl Serialize for StoredOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.key_limit.is_none() && self.links.is_empty() {
            return StoredOptions::serialize(self, serializer);
        }
        let mut entries = self.needs.entries.to_vec();
        for entry in self.key_limit.iter().map(|limit| limit.to_need()).chain(self.links.to_need())
        {
            entries.insert(entries.partition_point(|other| *other < entry), entry);
        }
        let stored = StoredOptions { needs: entries.into(), ..self.clone() };
        StoredOptions::serialize(&stored, serializer)
    }
}

impl StoredOptions {
    /// Moves the limit and the links out of the `needs` that have just been decoded.
    pub(super) fn extract_from_needs(&mut self) {
        let valid_limit =
            |entry: &str| KeyLimit::from_need(entry).filter(|limit| limit.check().is_ok());
        self.key_limit = self.needs.take(valid_limit).map(Arc::new);
        self.links = self.needs.take(Links::from_need).unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::jobs::record::JobHead;
    use crate::jobs::record::compact::CompactId;

    fn list(all: &[&str]) -> Vec<String> {
        all.iter().map(|item| (*item).to_owned()).collect()
    }

    #[test]
    fn job_only_matches_workers_with_its_task() {
        let [plain, resize] = ["", "resize"].map(|name| Needs::new(name, &list(&["gpu"])));
        assert_eq!((plain.task(), resize.task()), ("", "resize"));
        assert_eq!(resize.abilities().collect::<Vec<_>>(), ["gpu"]);
        for (abilities, runs_plain, runs_resize) in [
            (&["gpu"][..], true, false),
            (&["gpu", "resize()"], false, true),
            (&["gpu", "mail()", "()"], true, false),
            (&["gpu", "()", "resize()"], true, true),
            (&["()", "resize()"], false, false),
        ] {
            let abilities = list(abilities);
            let actual = (plain.are_met_by(&abilities), resize.are_met_by(&abilities));
            assert_eq!(actual, (runs_plain, runs_resize), "{abilities:?}");
        }
    }

    #[test]
    fn task_limit_and_links_are_stored_as_sorted_entries() {
        let id = |name| CompactId::parse(name).expect("valid job ID");
        let mut head = JobHead { attempt: 1, ..JobHead::default() };
        let limit = KeyLimit { key: "a()".to_owned(), max_running: 3, ..KeyLimit::default() };
        head.options.needs = Needs::new("sum", &list(&["gpu", "x86"]));
        head.options.key_limit = Some(Arc::new(limit));
        head.options.links = Links::new(vec![(9, id("t-07"))], vec![id("t-05")], "alert()");
        let limit = r#"limit:{"key":"a()","max_running":3}"#;
        let links = r#"workflow:{"outputs":[[9,"t-07"]],"after":["t-05"],"on_failure":"alert()"}"#;
        let stored = json!({ "attempt": 1, "needs": ["gpu", limit, "sum()", links, "x86"] });
        assert_eq!(serde_json::to_value(&head).expect("valid JSON"), stored);
        assert_eq!(serde_json::from_value::<JobHead>(stored).expect("valid header"), head);
    }

    #[test]
    fn entry_that_cannot_be_enforced_remains_a_need() {
        for entry in [
            "limit:gpu",
            r#"limit:["a",1,0,0]"#,
            r#"limit:{"key":"a","max_starts":1}"#,
            r#"limit:{"key":"a","max_running":1,"max_bytes":2}"#,
            r#"workflow:{"unless":["t-1"]}"#,
        ] {
            let stored = json!({ "attempt": 1, "needs": [entry] });
            let options = serde_json::from_value::<JobHead>(stored).expect("valid header").options;
            assert_eq!(options.needs.as_slice(), [entry]);
            assert!(options.key_limit.is_none() && options.links.is_empty(), "{entry}");
        }
    }
}
