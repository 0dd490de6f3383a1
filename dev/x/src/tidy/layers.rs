//! Checks that no module imports from a higher layer of its crate.
//!
//! Unit tests are exempt, just as dev-dependencies are exempt from the rules between crates.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use fs_err as fs;

use crate::build::workspace;

/// Each layered directory, with its modules from lowest to highest. A module may import only from
/// itself and from lower layers. Unlisted modules are not checked.
const LAYERS: &[(&str, &[&str])] = &[
    ("core/recipes/src", &["base", "lock", "data", "queue", "jobs", "holders"]),
    (
        "core/recipes/src/jobs",
        &[
            "record", "layout", "model", "declared", "read", "submit", "settle", "manage",
            "master", "worker", "claim", "queue", "outbox", "inspect", "memory", "app",
        ],
    ),
    (
        "server/src",
        &[
            "error",
            "environment",
            "statistics",
            "config",
            "security",
            "connection",
            "message",
            "audit",
            "log_store",
            "peers",
            "shared",
            "pipeline",
            "admin",
            "listener",
            "bootstrap",
            "embedded",
        ],
    ),
];

pub(super) fn violations() -> Result<Vec<String>> {
    let (root, files) = (workspace::root(), workspace::files()?);
    let mut violations = Vec::new();
    for (directory, layers) in LAYERS {
        for layer in *layers {
            if !root.join(directory).join(layer).with_extension("rs").is_file() {
                violations.push(format!("{}: {directory} has no module {layer}", file!()));
            }
        }
        let sources = Path::new(directory).ancestors().find(|path| path.ends_with("src"));
        let sources = sources.with_context(|| format!("{directory} is not in a crate"))?;
        let parent = module(Path::new(directory).strip_prefix(sources)?);
        let exports = exports(&fs::read_to_string(root.join(sources).join("lib.rs"))?);
        let rule = Rule { parent: &parent, layers, exports: &exports };
        for file in files.iter().filter(|file| file.extension().is_some_and(|end| end == "rs")) {
            let Ok(relative) = file.strip_prefix(sources) else { continue };
            let text = fs::read_to_string(root.join(file))?;
            for (line, message) in rule.upward_imports(&text, &module(relative)) {
                violations.push(format!("{}:{line}: {message}", file.display()));
            }
        }
    }
    Ok(violations)
}

/// Returns the module path of a source file. For example, `lock/hold.rs` is `lock::hold`.
fn module(relative: &Path) -> Vec<String> {
    let names = relative.with_extension("");
    let names = names.iter().map(|name| name.to_string_lossy().into_owned());
    names.filter(|name| !["lib", "mod"].contains(&name.as_str())).collect()
}

/// Maps each name that `lib.rs` re-exports to its full path.
fn exports(text: &str) -> BTreeMap<String, Vec<String>> {
    let tokens = tokens(text);
    let mut paths = Vec::new();
    for (at, _) in tokens.iter().enumerate().filter(|(_, (_, token))| *token == "use") {
        expand(&tokens, at + 1, &[], &mut paths);
    }
    let to_entry = |path: &Vec<&str>| match path[..] {
        [_, .., name] => Some((name.to_owned(), path.iter().map(|it| (*it).to_owned()).collect())),
        _ => None,
    };
    paths.iter().filter_map(to_entry).collect()
}

/// The order of the modules that are directly below `parent`.
struct Rule<'a> {
    parent: &'a [String],
    layers: &'a [&'a str],
    exports: &'a BTreeMap<String, Vec<String>>,
}

impl Rule<'_> {
    /// Returns the position of the layer that contains the item at `path`.
    fn layer(&self, path: &[String]) -> Option<usize> {
        let name = path.strip_prefix(self.parent)?.first()?;
        self.layers.iter().position(|layer| layer == name)
    }

    /// Finds the imports in `text` that come from a higher layer than `module`. Returns a line
    /// number and a message for each of them.
    fn upward_imports(&self, text: &str, module: &[String]) -> Vec<(usize, String)> {
        let Some(own) = self.layer(module) else { return Vec::new() };
        let upward = |(line, path): (usize, Vec<String>)| {
            let export = path.first().and_then(|name| self.exports.get(name));
            let layer = self.layer(&path).or_else(|| self.layer(export?))?;
            let (own_name, name) = (self.layers[own], self.layers[layer]);
            (layer > own).then(|| (line, format!("{own_name} must not import from {name}")))
        };
        let mut found: Vec<_> = imports(text, module).into_iter().filter_map(upward).collect();
        // A single `use` may import several items from the same module.
        found.dedup();
        found
    }
}

/// Returns the paths that the source of `module` refers to, relative to the crate's root, each with
/// its line number. Only paths that start with `crate::` or `super::` are considered.
fn imports(text: &str, module: &[String]) -> Vec<(usize, Vec<String>)> {
    let tokens = tokens(text.split("#[cfg(test)]\nmod ").next().unwrap_or_default());
    let mut found = Vec::new();
    for (at, (line, token)) in tokens.iter().enumerate() {
        let continues = at > 0 && tokens[at - 1].1 == "::";
        if continues || !["crate", "super"].contains(token) {
            continue;
        }
        let mut paths = Vec::new();
        expand(&tokens, at, &[], &mut paths);
        for path in paths.into_iter().filter(|path| path.len() > 1) {
            let (base, rest) = match path.iter().take_while(|name| **name == "super").count() {
                0 => (&[][..], &path[1..]),
                supers => (&module[..module.len().saturating_sub(supers)], &path[supers..]),
            };
            let rest = rest.iter().map(|name| (*name).to_owned());
            found.push((*line, base.iter().cloned().chain(rest).collect()));
        }
    }
    found
}

/// Splits source text into identifiers, `::` and single characters, each with its line number.
/// Comments are skipped.
fn tokens(text: &str) -> Vec<(usize, &str)> {
    let is_identifier = |character: char| character.is_alphanumeric() || character == '_';
    let mut tokens = Vec::new();
    for (index, line) in text.lines().enumerate() {
        let mut rest = line.split("//").next().unwrap_or_default().trim_start();
        while let Some(first) = rest.chars().next() {
            let name = rest.find(|character| !is_identifier(character)).unwrap_or(rest.len());
            let length = match name {
                0 if rest.starts_with("::") => 2,
                0 => first.len_utf8(),
                name => name,
            };
            tokens.push((index + 1, &rest[..length]));
            rest = rest[length..].trim_start();
        }
    }
    tokens
}

/// Expands the path that starts at token `at` and appends the results to `paths`. For example,
/// `a::{b, c::d}` yields `a::b` and `a::c::d`. Returns the index of the token after the path.
fn expand<'a>(
    tokens: &[(usize, &'a str)],
    mut at: usize,
    prefix: &[&'a str],
    paths: &mut Vec<Vec<&'a str>>,
) -> usize {
    let token = |at: usize| tokens.get(at).map_or("}", |(_, token)| *token);
    let mut path = prefix.to_vec();
    while token(at) != "{" {
        path.push(token(at));
        at += 1;
        if token(at) != "::" {
            paths.push(path);
            return at;
        }
        at += 1;
    }
    at += 1;
    while token(at) != "}" {
        at = expand(tokens, at, &path, paths);
        // Skip an `as` clause.
        while !["}", ","].contains(&token(at)) {
            at += 1;
        }
        at += usize::from(token(at) == ",");
    }
    at + 1
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Rule, exports, imports, module};

    fn paths(text: &str) -> Vec<String> {
        let own = module(Path::new("lock/hold.rs"));
        imports(text, &own).into_iter().map(|(_, path)| path.join("::")).collect()
    }

    #[test]
    fn finds_grouped_inline_and_relative_imports() {
        let text = "use crate::{\n    base::Session,\n    lock::{Hold, Lock},\n};";
        assert_eq!(paths(text), ["base::Session", "lock::Hold", "lock::Lock"]);
        assert_eq!(paths("let x = crate::data::read(); // crate::tasks::no"), ["data::read"]);
        assert_eq!(paths("use super::super::Task;\nuse super::Lock;"), ["Task", "lock::Lock"]);
        assert_eq!(paths("pub(crate) fn f() {}\n#[cfg(test)]\nmod t { use crate::x; }"), [""; 0]);
    }

    #[test]
    fn reports_imports_from_higher_layers() {
        let exports = exports("pub use tasks::record::{Cause, id::Id};\npub use tasks::worker::A;");
        let (parent, layers) = (["tasks".to_owned()], ["record", "model", "worker"]);
        let rule = Rule { parent: &parent, layers: &layers, exports: &exports };
        let found = |text| rule.upward_imports(text, &module(Path::new("tasks/model/state.rs")));
        assert!(found("use crate::tasks::record::Head;\nuse crate::{Cause, Id};").is_empty());
        let expected = [(2, "model must not import from worker".to_owned())];
        assert_eq!(found("\nuse crate::tasks::worker::{A, B};"), expected);
        assert_eq!(found("\nuse super::super::worker::A;"), expected);
        assert_eq!(found("\nuse crate::A;"), expected, "re-exports must be resolved");
    }
}
