//! Checks the commands, flags, defaults and exit statuses that `pinfold --help` documents.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use xtask::build::workspace;
use xtask::step;

use super::Comparison;
use super::list::{self, Entries};

pub(super) const LIST: &str = "cli.txt";

pub(super) fn prepare() -> Result<Comparison> {
    let (program, entries) = (workspace::server_binary()?, entries()?);
    Ok(Box::new(move |release| {
        list::broken(LIST, release, |command, claim| {
            entries.contains(&(command.to_owned(), claim.to_owned()))
                || accepts_hidden_flag(&program, command, claim, &entries)
        })
    }))
}

/// Returns the entries for every command of the current program.
pub(super) fn entries() -> Result<Entries> {
    let program = workspace::server_binary()?;
    let (mut entries, mut commands) = (Entries::new(), vec!["pinfold".to_owned()]);
    while let Some(command) = commands.pop() {
        let mut help = Command::new(&program);
        let help = step::output(help.args(command.split(' ').skip(1)).arg("--help"))?;
        let (claims, subcommands) = parse_help(&command, &help);
        entries.extend(claims.into_iter().map(|claim| (command.clone(), claim)));
        commands.extend(subcommands.iter().map(|name| format!("{command} {name}")));
    }
    Ok(entries)
}

/// Returns `true` if `claim` describes a hidden flag, such as the old name of a renamed flag. A
/// flag is hidden if the command accepts it but does not list it in the help.
fn accepts_hidden_flag(program: &Path, command: &str, claim: &str, entries: &Entries) -> bool {
    let flag = claim.split(' ').next().unwrap_or_default();
    let is_documented = entries
        .iter()
        .any(|(other, claim)| other == command && claim.split(' ').next() == Some(flag));
    if !flag.starts_with('-') || is_documented {
        return false;
    }
    // clap parses arguments in order, so an unknown flag causes an error even if `--help` follows.
    let mut probe = Command::new(program);
    probe.args(command.split(' ').skip(1)).arg(flag).args((claim != flag).then_some("1"));
    probe.arg("--help").output().is_ok_and(|output| output.status.success())
}

/// Parses the help text of `command`. Returns the documented facts and the list of subcommands.
fn parse_help<'a>(command: &str, help: &'a str) -> (Vec<String>, Vec<&'a str>) {
    let (mut claims, mut subcommands) = (Vec::new(), Vec::new());
    let (mut heading, mut argument, mut position) = ("", None, 0);
    for line in help.lines().filter(|line| !line.trim().is_empty()) {
        let text = line.trim_start();
        let indent = line.len() - text.len();
        let first_word = text.split(' ').next().unwrap_or_default();
        if indent == 0 {
            (heading, argument) = (text, None);
            let usage = text.strip_prefix(&format!("Usage: {command}"));
            claims.extend(usage.map(normalize_usage));
        } else if heading == "Commands:" {
            subcommands.extend((indent == 2 && first_word != "help").then_some(first_word));
        } else if heading == "Exit status:" {
            claims.extend(first_word.parse::<u8>().ok().map(|code| format!("exits with {code}")));
        } else if heading.ends_with(':') && indent < 8 && text.starts_with('-') {
            let form = text.split("  ").next().unwrap_or_default();
            let value = if form.contains('<') { " VALUE" } else { "" };
            for flag in form.split([' ', ',']).filter(|word| word.starts_with('-')) {
                claims.push(format!("{flag}{value}"));
                argument = Some(flag.to_owned());
            }
        } else if heading == "Arguments:" && indent == 2 {
            position += 1;
            argument = Some(format!("argument {position}"));
        }
        let Some(argument) = &argument else { continue };
        let note = |label| Some(line.split_once(label)?.1.split_once(']')?.0);
        // We record a default only if it is a literal value. A default that is described in prose
        // could be reworded without breaking anything.
        let default = note("[default: ").filter(|it| !it.contains(' ') || it.starts_with('"'));
        claims.extend(default.map(|value| format!("{argument} defaults to {value}")));
        let variable = note("[env: ").and_then(|note| note.split('=').next());
        claims.extend(variable.map(|name| format!("{argument} reads {name}")));
        let values = note("[possible values: ").into_iter().flat_map(|list| list.split(", "));
        claims.extend(values.map(|value| format!("{argument} accepts {value}")));
    }
    (claims, subcommands)
}

/// Replaces the argument names in a usage line with placeholders. Renaming an argument does not
/// break scripts.
fn normalize_usage(usage: &str) -> String {
    let mut shape = "usage".to_owned();
    for word in usage.split_whitespace().filter(|word| *word != "[OPTIONS]") {
        shape.push(' ');
        shape += match word.chars().next() {
            Some('<') => "ARG",
            Some('[') => "[ARG]",
            _ => word,
        };
        shape += if word.ends_with("...") { "..." } else { "" };
    }
    shape
}

#[cfg(test)]
mod tests {
    use super::parse_help;

    #[test]
    fn help_is_reduced_to_the_facts_that_scripts_depend_on() {
        let help = "Usage: pinfold ls [OPTIONS] [PATH]\n\nArguments:\n  [PATH]  [default: /]\n\n\
            Options:\n  -s, --sort <KEY>\n          [possible values: a] [env: SORT=a]\n      \
            --id <ID>  [default: the host name]\n\nExit status:\n  2  Failure\n";
        let expected = [
            "usage [ARG]",
            "argument 1 defaults to /",
            "-s VALUE",
            "--sort VALUE",
            "--sort reads SORT",
            "--sort accepts a",
            "--id VALUE",
            "exits with 2",
        ];
        assert_eq!(parse_help("pinfold ls", help).0, expected);
    }
}
