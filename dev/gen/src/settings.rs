//! Generates `docs/reference/settings.md`, the reference page for server settings.
//!
//! The prose is in the template `settings.md.in`. The tables come from the server's
//! `config::reference` module, whose tests compare them with the parser.

use std::path::PathBuf;

use pinfold_server::config::reference::{
    DEFAULTS_WITHOUT_FILE, IGNORED, REJECTED, SILENTLY_IGNORED, SettingDoc, TOPICS, Topic,
};

use crate::Outputs;

const TEMPLATE: &str = include_str!("settings.md.in");

pub(super) fn outputs() -> Outputs {
    let without_file = concat(DEFAULTS_WITHOUT_FILE, |(key, loopback, exposed)| {
        format!("| `{key}` | `{loopback}` | `{exposed}` |\n")
    });
    let ignored =
        concat(IGNORED, |(reason, prefixes)| format!("| {} | {reason} |\n", code_list(prefixes)));
    let silently_ignored = concat(SILENTLY_IGNORED, |SettingDoc { keys, effect, .. }| {
        format!("| {} | {effect} |\n", code_list(keys))
    });
    let rejected = concat(REJECTED, |SettingDoc { keys, value, effect, .. }| {
        format!("| {} | {} | {effect} |\n", code_list(keys), code_or(*value, "any"))
    });
    let page = TEMPLATE
        .replace("{topics}", &concat(TOPICS, section))
        .replace("{without_file}", &without_file)
        .replace("{ignored}", &ignored)
        .replace("{silently_ignored}", &silently_ignored)
        .replace("{rejected}\n", &rejected);
    vec![(PathBuf::from("docs/reference/settings.md"), page)]
}

fn section(topic: &Topic) -> String {
    let rows = concat(topic.settings, |SettingDoc { keys, value, unit, effect }| {
        let default = code_or(*value, "unset");
        let unit = unit.unwrap_or_default();
        format!("| {} | {default} | {unit} | {effect} |\n", code_list(keys))
    });
    let title = topic.title;
    format!("\n## {title}\n\n| Setting | Default | Unit | Effect |\n|---|---|---|---|\n{rows}")
}

fn concat<T>(items: &[T], render: impl Fn(&T) -> String) -> String {
    items.iter().map(render).collect()
}

fn code_list(keys: &[&str]) -> String {
    format!("`{}`", keys.join("`, `"))
}

fn code_or(value: Option<&str>, fallback: &str) -> String {
    value.map_or(fallback.to_owned(), |value| format!("`{value}`"))
}
