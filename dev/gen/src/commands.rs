//! Generates `docs/reference/commands.md`, the reference page for the `pinfold` program.
//!
//! The prose is in the template `commands.md.in`. The rest is the text of `--help`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::builder::StyledStr;
use clap::{Arg, Command};

use crate::Outputs;

const TEMPLATE: &str = include_str!("commands.md.in");

/// The heading in `--help` of the options that all client commands share.
const CONNECTION_HEADING: &str = "Servers and session";

pub(super) fn outputs() -> Outputs {
    let program = pinfold_cli::internal::command();
    let commands = descendants(&program);
    let client = program.find_subcommand("ls").expect("the program has the command `ls`");
    let connection: Vec<&Arg> = arguments(client).filter(has_connection_heading).collect();
    let sections: Vec<_> = commands.iter().map(|command| section(command, &connection)).collect();

    let page = TEMPLATE
        .replace("{index}\n", &index(&program))
        .replace("{connection}\n", &table(&connection))
        .replace("{variables}\n", &variables(&commands))
        .replace("{commands}\n", &sections.join("\n"));
    vec![(PathBuf::from("docs/reference/commands.md"), page)]
}

fn subcommands(command: &Command) -> impl Iterator<Item = &Command> {
    command.get_subcommands().filter(|child| !child.is_hide_set() && child.get_name() != "help")
}

/// Returns the commands below `command`, each followed by its own subcommands.
fn descendants(command: &Command) -> Vec<&Command> {
    subcommands(command).flat_map(|child| [vec![child], descendants(child)].concat()).collect()
}

fn arguments(command: &Command) -> impl Iterator<Item = &Arg> {
    command.get_arguments().filter(|arg| !arg.is_hide_set() && arg.get_id() != "help")
}

fn has_connection_heading(arg: &&Arg) -> bool {
    arg.get_help_heading() == Some(CONNECTION_HEADING)
}

/// Returns a name such as `pinfold queue submit`.
fn full_name(command: &Command) -> &str {
    command.get_bin_name().expect("clap names the subcommands of a built command")
}

/// Returns a table that links to the subcommands of `command`.
fn index(command: &Command) -> String {
    let mut table = "| Command | Effect |\n|---|---|\n".to_owned();
    for child in subcommands(command) {
        let anchor = full_name(child).replace(' ', "-");
        let effect = cell(&prose(child.get_about()));
        table += &format!("| [`{}`](#{anchor}) | {effect} |\n", child.get_name());
    }
    table
}

/// Describes `command`, with a link in place of the `connection` options.
fn section(command: &Command, connection: &[&Arg]) -> String {
    let name = full_name(command);
    let level = "#".repeat(name.split(' ').count());
    let about = prose(command.get_long_about().or(command.get_about()));
    let usage = command.clone().render_usage().to_string();
    let mut text = format!("{level} {name}\n\n{about}\n\n```text\n{}\n```\n", usage.trim_end());

    // clap also gives the heading to a command's own options if they follow the shared ones.
    let is_shared = |arg: &&Arg| has_connection_heading(arg) && connection.contains(arg);
    let (shared, own): (Vec<_>, Vec<_>) = arguments(command).partition(is_shared);
    if !own.is_empty() {
        text += &format!("\n{}", table(&own));
    }
    if !shared.is_empty() {
        text += "\nTakes the [connection options](#connection-options).\n";
    }
    if let Some(notes) = command.get_after_long_help().or(command.get_after_help()) {
        text.extend(notes.to_string().trim().split("\n\n").map(note));
    }
    if command.has_subcommands() {
        text += &format!("\n{}", index(command));
    }
    text
}

/// Converts a paragraph from the end of `--help`. One with indented lines keeps its layout.
fn note(paragraph: &str) -> String {
    let text = StyledStr::from(paragraph.to_owned());
    if !paragraph.contains("\n ") {
        return format!("\n{}\n", prose(Some(&text)));
    }

    // clap wraps long lines only when it renders a command's help.
    let wrapper = Command::new("note").term_width(100).help_template("{after-help}");
    let wrapped = wrapper.after_help(text).render_help().to_string();
    format!("\n```text\n{}\n```\n", wrapped.trim_matches('\n'))
}

fn table(args: &[&Arg]) -> String {
    let mut table = "| Argument | Effect |\n|---|---|\n".to_owned();
    for arg in args {
        let name = match (arg.get_short(), arg.get_long()) {
            (Some(short), Some(_)) => format!("`-{short}`, `{arg}`"),
            _ => format!("`{arg}`"),
        };
        table += &format!("| {} | {} |\n", cell(&name), cell(&effect(arg)));
    }
    table
}

/// Returns the help of `arg`, followed by its aliases, its possible values and its default.
fn effect(arg: &Arg) -> String {
    let mut text = prose(arg.get_long_help().or(arg.get_help()));
    for alias in arg.get_visible_aliases().unwrap_or_default() {
        text += &format!(" Alias: `--{alias}`.");
    }
    if !arg.get_action().takes_values() {
        return text;
    }

    let mut undescribed = Vec::new();
    for value in arg.get_possible_values().iter().filter(|value| !value.is_hide_set()) {
        match value.get_help() {
            Some(help) => text += &format!(" `{}`: {}", value.get_name(), prose(Some(help))),
            None => undescribed.push(format!("`{}`", value.get_name())),
        }
    }
    if !undescribed.is_empty() {
        text += &format!(" Values: {}.", undescribed.join(", "));
    }

    let defaults = arg.get_default_values().iter().map(|value| value.to_string_lossy());
    let default = defaults.collect::<Vec<_>>().join(",");
    if !default.is_empty() && !arg.is_hide_default_value_set() {
        text += &format!(" Default: `{default}`.");
    }
    text
}

/// Returns a table row for each environment variable that stands in for an option.
fn variables(commands: &[&Command]) -> String {
    let mut rows = BTreeMap::new();
    for arg in commands.iter().copied().flat_map(arguments) {
        if let (Some(variable), Some(option)) = (arg.get_env(), arg.get_long()) {
            let row = format!("| `{}` | `--{option}` |\n", variable.display());
            rows.entry(variable).or_insert(row);
        }
    }
    rows.into_values().collect()
}

/// Converts help text to Markdown, and restores the full stop that clap removes.
fn prose(help: Option<&StyledStr>) -> String {
    let mut text = String::new();
    let mut is_code = false;
    for character in help.map(ToString::to_string).unwrap_or_default().chars() {
        is_code ^= character == '`';
        match character {
            '<' if !is_code => text += "&lt;",
            '*' if !is_code => text += "\\*",
            _ => text.push(character),
        }
    }

    // clap leaves a text of several paragraphs as it is, and that can end with a command line.
    if !text.ends_with('.') && !text.contains('\n') {
        text.push('.');
    }
    text
}

fn cell(text: &str) -> String {
    text.replace("\n\n", " ").replace('\n', " ").replace('|', "\\|")
}
