//! The options of a task as an SDK gives them, and their conversion to [`TaskOptions`].
//!
//! The values are those of the API table, with three additions. `true` stands for a function that
//! computes a key or `needs`. `"inf"` stands for infinity. `false` as `keep_result_ms` keeps no
//! result.

use pinfold_client::Error;
use serde_json::{Map, Value};

use super::dialect::Dialect;
use crate::base::session::invalid_argument;
use crate::jobs::model::options::TaskOptions;
use crate::jobs::record::UNLIMITED_ATTEMPTS;
use crate::jobs::record::option_set::OptionSet;

/// The retention that stands for "forever". Every language represents it exactly.
const FOREVER_MS: u64 = (1 << 53) - 1;
/// Stands for the result of a key function until a call is known.
const PLACEHOLDER: &str = "<function>";

/// Options by their names in the API table.
#[derive(Clone, Debug, Default)]
pub(super) struct Given(Map<String, Value>);

impl Given {
    pub(super) fn parse(object: &str) -> Result<Given, Error> {
        let invalid = |error| invalid_argument(format!("options cannot be read: {error}"));
        serde_json::from_str(object).map(Given).map_err(invalid)
    }

    /// Replaces each option of `overrides` as a whole, and removes those that are null.
    pub(super) fn with(mut self, overrides: Given) -> Given {
        self.0.extend(overrides.0);
        self.0.retain(|_, value| !value.is_null());
        self
    }

    pub(super) fn without<'a>(&self, names: impl IntoIterator<Item = &'a str>) -> Given {
        let mut rest = self.clone();
        for name in names {
            rest.0.remove(name);
        }
        rest
    }

    pub(super) fn only(&self, options: OptionSet) -> Given {
        let entry = |name: &str| Some((name.to_owned(), self.get(name)?.clone()));
        Given(options.names().filter_map(entry).collect())
    }

    /// Returns the inheritable options that are mentioned.
    pub(super) fn inheritable(&self) -> OptionSet {
        OptionSet::among(self.0.keys())
    }

    /// Returns the inheritable options that are functions.
    pub(super) fn inheritable_functions(&self) -> OptionSet {
        OptionSet::among(self.0.keys().filter(|name| self.is_function(name)))
    }

    pub(super) fn get(&self, name: &str) -> Option<&Value> {
        self.0.get(name)
    }

    pub(super) fn mentions(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Returns `true` unless the option is absent, null, false, 0 or empty.
    pub(super) fn is_set(&self, name: &str) -> bool {
        self.get(name).is_some_and(|value| match value {
            Value::Array(items) => !items.is_empty(),
            _ => !(value.is_null() || *value == false || *value == 0 || *value == ""),
        })
    }

    pub(super) fn is_function(&self, name: &str) -> bool {
        (is_key(name) || name == "needs") && self.get(name) == Some(&Value::Bool(true))
    }

    /// Returns the options that are functions, in the order of their names.
    pub(super) fn functions(&self) -> Vec<&str> {
        self.0.keys().map(String::as_str).filter(|name| self.is_function(name)).collect()
    }

    pub(super) fn on_failure(&self) -> Option<&str> {
        self.get("on_failure")?.as_str().filter(|name| !name.is_empty())
    }

    /// Checks the options that the SDK rejects where they are given.
    pub(super) fn check_early(&self, dialect: &Dialect) -> Result<(), Error> {
        let early =
            self.0.iter().filter(|(name, _)| dialect.checked_early.contains(&name.as_str()));
        let early = Given(early.map(|(name, value)| (name.clone(), value.clone())).collect());
        if early.0.is_empty() {
            return Ok(());
        }
        let checked = early.convert(dialect).and_then(|options| options.validate_definition(false));
        checked.map_err(|error| match error.message().split_once(' ') {
            Some((name, rest)) if early.mentions(name) => {
                invalid_argument(format!("{} {rest}", dialect.option(name)))
            }
            _ => error,
        })
    }

    pub(super) fn convert(&self, dialect: &Dialect) -> Result<TaskOptions, Error> {
        let convert = |(name, value): (&String, &Value)| match convert(name, value, dialect) {
            Ok(value) => Ok((name.clone(), value)),
            Err(problem) => Err(invalid_argument(format!("{name} {problem}"))),
        };
        let options: Map<_, _> = self.0.iter().map(convert).collect::<Result<_, _>>()?;
        let invalid = |error| invalid_argument(format!("options cannot be read: {error}"));
        serde_json::from_value(options.into()).map_err(invalid)
    }
}

/// Returns `true` for the options whose value is a key.
fn is_key(name: &str) -> bool {
    name == "key" || name.ends_with("_key")
}

/// Returns the value that is stored for one option, or the reason why it is invalid.
fn convert(name: &str, value: &Value, dialect: &Dialect) -> Result<Value, String> {
    let in_range = |range: std::ops::RangeInclusive<i64>| match value.as_i64() {
        Some(number) if range.contains(&number) => Ok(value.clone()),
        _ => Err(format!("is {value}, but must be between {} and {}", range.start(), range.end())),
    };
    match (name, value) {
        (_, Value::Bool(true)) if is_key(name) => Ok(PLACEHOLDER.into()),
        ("needs", Value::Bool(true)) => Ok(Value::Array(Vec::new())),
        ("max_attempts", _) if value == "inf" => Ok(UNLIMITED_ATTEMPTS.into()),
        ("keep_result_ms", _) if value == "inf" => Ok(FOREVER_MS.into()),
        // A stored 0 means the App's period.
        ("keep_result_ms", Value::Bool(false)) => Ok(1.into()),
        ("keep_result_ms", _) if *value == 0 && dialect.zero_keeps_forever => {
            Err("must not be 0; use false for no result, or Infinity to keep it".to_owned())
        }
        ("keep_result_ms", _) if let Some(ms) = value.as_u64() => {
            Ok(ms.clamp(1, FOREVER_MS).into())
        }
        _ if name.ends_with("_ms") && !value.is_u64() => {
            Err(format!("must not be negative, but is {value}"))
        }
        _ if name.starts_with("max_") && !name.ends_with("_ms") => in_range(dialect.counts.clone()),
        ("priority", _) => in_range(i32::MIN.into()..=i32::MAX.into()),
        ("backoff_factor" | "backoff_jitter", Value::String(text)) => {
            Err(format!("is {text}, but must be finite"))
        }
        _ => Ok(value.clone()),
    }
}
