//! The rules in which the SDKs differ, and the way in which each spells its options.

use std::ops::RangeInclusive;

/// The rules of one SDK. Programs rely on both sides of each difference, so none can be removed.
#[derive(Debug)]
pub struct Dialect {
    /// The range of an option such as `max_attempts`. Where it includes 0, that means "not set".
    pub(super) counts: RangeInclusive<i64>,
    /// The options that are checked where they are given. A submit checks the others.
    pub(super) checked_early: &'static [&'static str],
    /// Whether an App's retention of 0 means forever. A task's `keep_result` of 0 is then rejected
    /// as ambiguous. Otherwise, the first is rejected and the second means "not at all".
    pub(super) zero_keeps_forever: bool,
    /// The language. It also decides the text from which the names of receipts are computed.
    pub(super) language: Language,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Language {
    Python,
    Node,
}

impl Dialect {
    /// The rules of the Python package.
    pub const PYTHON: Dialect = Dialect {
        counts: 1..=i32::MAX as i64,
        checked_early: &[
            "backoff_factor",
            "backoff_jitter",
            "key_until",
            "limit_key",
            "max_attempts",
            "max_running",
            "max_starts",
            "max_waiting",
            "period_ms",
            "priority",
        ],
        zero_keeps_forever: false,
        language: Language::Python,
    };

    /// The rules of the Node package.
    pub const NODE: Dialect = Dialect {
        counts: 0..=u32::MAX as i64,
        checked_early: &["backoff_jitter", "keep_result_ms", "key_until", "start_to_close_ms"],
        zero_keeps_forever: true,
        language: Language::Node,
    };

    /// Returns the SDK's name for an option of the API table.
    pub(super) fn option(&self, name: &str) -> String {
        let name = if name == "start_to_close_ms" { "time_limit_ms" } else { name };
        if self.language == Language::Python {
            return name.strip_suffix("_ms").unwrap_or(name).to_owned();
        }
        let mut words = name.split('_');
        let first = words.next().unwrap_or_default().to_owned();
        words.fold(first, |all, word| match word.split_at_checked(1) {
            Some((initial, rest)) => all + &initial.to_uppercase() + rest,
            None => all,
        })
    }

    /// Returns the words that refer to a task in a message.
    pub(super) fn task(&self, name: &str) -> String {
        match self.language {
            Language::Python => format!("task {name}"),
            Language::Node => format!("task {name:?}"),
        }
    }

    /// Returns the arguments of a call of `options` that gives each of `names` a constant value.
    pub(super) fn constant_options(&self, names: &[&str]) -> String {
        let argument = |name: &&str| match (self.language, *name) {
            (Language::Python, "after") => "after=None".to_owned(),
            (Language::Python, "needs") => "needs=[...]".to_owned(),
            (Language::Python, name) => format!("{}=\"...\"", self.option(name)),
            (Language::Node, "after") => "after: []".to_owned(),
            (Language::Node, "needs") => "needs: [...]".to_owned(),
            (Language::Node, name) => format!("{}: \"...\"", self.option(name)),
        };
        let arguments = names.iter().map(argument).collect::<Vec<_>>().join(", ");
        match self.language {
            Language::Python => arguments,
            Language::Node => format!("{{ {arguments} }}"),
        }
    }
}
