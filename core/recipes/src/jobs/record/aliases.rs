//! The former names of an App's tasks, which let an operator name a task once.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::base::payload::decode;

/// The record of the znode `aliases`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Aliases {
    /// The current name for each former one.
    #[serde(default)]
    renamed: BTreeMap<String, String>,
    #[serde(flatten)]
    unknown: Map<String, Value>,
}

impl Aliases {
    /// Decodes the record. An invalid one has no aliases.
    pub(crate) fn decode(data: &Bytes) -> Aliases {
        decode(data).map(|(aliases, _)| aliases).unwrap_or_default()
    }

    /// Returns the record after a worker that runs `tasks` has declared `renamed` for them. The
    /// stored aliases that are among those of `running` versions stay.
    pub(crate) fn declaring(
        &self,
        tasks: &[String],
        renamed: &BTreeMap<String, String>,
        running: &BTreeSet<(String, String)>,
    ) -> Aliases {
        let mut kept = self.renamed.clone();
        kept.retain(|old, new| {
            let is_foreign = !tasks.contains(old) && !tasks.contains(new);
            // A version that renames a task back reverses the alias.
            let is_reversed = renamed.get(new) == Some(old);
            is_foreign || (running.contains(&(old.clone(), new.clone())) && !is_reversed)
        });
        let renamed = renamed.clone().into_iter().chain(kept).collect();
        Aliases { renamed, unknown: self.unknown.clone() }
    }

    /// Returns the name that the task has now.
    pub fn current_name<'a>(&'a self, name: &'a str) -> &'a str {
        self.renamed.get(name).map_or(name, String::as_str)
    }

    /// Returns the current and the former names of the tasks that have one of `names`.
    pub fn names_of<'a>(&'a self, names: impl IntoIterator<Item = &'a String>) -> Vec<String> {
        let current: BTreeSet<_> = names.into_iter().map(|name| self.current_name(name)).collect();
        let former = self.renamed.iter().filter(|(_, new)| current.contains(new.as_str()));
        let former = former.map(|(old, _)| old.clone());
        current.iter().map(|name| (*name).to_owned()).chain(former).collect()
    }

    /// Returns `names` and the former names of those that are current. Unlike in
    /// [`Aliases::names_of`], a former name stands only for itself, so that an operator can delete
    /// its remaining jobs without touching those of the current name.
    pub fn with_former_names(&self, names: &[String]) -> Vec<String> {
        let former = self.renamed.iter().filter(|(_, new)| names.contains(new));
        names.iter().chain(former.map(|(old, _)| old)).cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::base::stored_form::assert_stored;

    #[test]
    fn aliases_keep_their_stored_form() {
        let aliases = Aliases {
            renamed: [("old".into(), "new".into())].into(),
            unknown: Map::from_iter([("later".into(), 1.into())]),
        };
        assert_stored(&aliases, r#"{"renamed":{"old":"new"},"later":1}"#);
    }
}
