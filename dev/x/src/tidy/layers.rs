//! Checks that no module imports from a higher layer of its crate.
//!
//! Unit tests are exempt, just as dev-dependencies are exempt from the rules between crates.

mod paths;

use std::collections::BTreeMap;
use std::iter::successors;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use fs_err as fs;
use paths::{Paths, Reference};

use super::syntax;
use crate::build::workspace;

/// Each layered directory, with its modules from lowest to highest. A module may import only from
/// itself and from lower layers. Unlisted modules are not checked.
const LAYERS: &[(&str, &[&str])] = &[
    (
        "bindings/glue/src",
        &["api", "argument", "invocation", "running", "operations", "table", "op", "client"],
    ),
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
    check(&workspace::root(), LAYERS)
}

/// Checks the layered `directories`, which are relative to `root`.
fn check(root: &Path, directories: &[(&str, &[&str])]) -> Result<Vec<String>> {
    let mut crates = BTreeMap::new();
    let mut violations = Vec::new();
    for (directory, layers) in directories {
        let sources = Path::new(directory).ancestors().find(|path| path.ends_with("src"));
        let sources = sources.with_context(|| format!("{directory} is not in a crate"))?;
        if !crates.contains_key(sources) {
            crates.insert(sources, read_crate(root, sources)?);
        }
        let modules = &crates[sources];

        let parent = Path::new(directory).strip_prefix(sources)?.iter();
        let parent: Vec<_> = parent.map(|name| name.to_string_lossy().into_owned()).collect();
        for layer in *layers {
            if !modules.contains_key(&[&parent[..], &[(*layer).to_owned()]].concat()) {
                violations.push(format!("{}: {directory} has no module {layer}", file!()));
            }
        }

        let rule = Rule { parent: &parent, layers, exports: &modules[&Vec::new()].paths.exports };
        for Module { file, paths } in modules.values() {
            let found = paths.references.iter().filter_map(|reference| rule.violation(reference));
            violations.extend(found.map(|message| format!("{}:{message}", file.display())));
        }
    }
    // A single `use` may import several items from the same module.
    violations.dedup();
    Ok(violations)
}

/// A module that has its own source file.
struct Module {
    file: PathBuf,
    paths: Paths,
}

/// Reads the library in the directory `sources` by following its `mod` declarations. Returns the
/// modules by their paths, of which the root's is empty.
fn read_crate(root: &Path, sources: &Path) -> Result<BTreeMap<Vec<String>, Module>> {
    let mut modules = BTreeMap::new();
    let mut pending = vec![(Vec::new(), sources.join("lib.rs"))];
    while let Some((module, file)) = pending.pop() {
        let text = fs::read_to_string(root.join(&file))?;
        let paths = paths::find(&syntax::parse(&file, &text)?, &module);
        for child in &paths.modules {
            let directory = sources.join(child.join("/"));
            let nested = Some(directory.join("mod.rs")).filter(|file| root.join(file).is_file());
            pending.push((child.clone(), nested.unwrap_or(directory.with_extension("rs"))));
        }
        modules.insert(module, Module { file, paths });
    }
    Ok(modules)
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

    /// If `path` starts with a name that `lib.rs` re-exports, replaces that name with its origin.
    fn follow_export(&self, path: &[String]) -> Option<Vec<String>> {
        let (name, rest) = path.split_first()?;
        Some([self.exports.get(name)?, rest].concat())
    }

    /// Returns the line number and a message if `reference` leads to a higher layer.
    fn violation(&self, reference: &Reference) -> Option<String> {
        let from = self.layer(&reference.from)?;
        // One export can lead to another. After `pub use lock::lock`, it even leads to itself.
        let paths = successors(Some(reference.to.clone()), |path| self.follow_export(path));
        let to = paths.take(self.exports.len() + 1).find_map(|path| self.layer(&path))?;

        let (line, lower, higher) = (reference.line, self.layers[from], self.layers[to]);
        (to > from).then(|| format!("{line}: {lower} must not import from {higher}"))
    }
}

#[cfg(test)]
mod tests {
    use fs_err as fs;

    const CRATE: [(&str, &str); 8] = [
        (
            "lib.rs",
            "mod base; mod jobs; pub use jobs::app; pub use app::Task as Function;
             pub use jobs::record::{Cause, id::Id};",
        ),
        ("base.rs", ""),
        ("jobs.rs", "mod app; mod model; mod record;"),
        ("jobs/record.rs", ""),
        ("jobs/model/mod.rs", "mod state; #[cfg(test)] mod tests;"),
        ("jobs/model/state.rs", ""),
        ("jobs/model/tests.rs", "use crate::jobs::app::Task;"),
        ("jobs/app.rs", "use super::model::State;"),
    ];

    /// Checks a copy of [`CRATE`] in which `file` contains `text`.
    fn check(file: &str, text: &str) -> anyhow::Result<Vec<String>> {
        let root = tempfile::tempdir()?;
        fs::create_dir_all(root.path().join("src/jobs/model"))?;
        for (file, text) in CRATE.into_iter().chain([(file, text)]) {
            fs::write(root.path().join("src").join(file), text)?;
        }
        let layers: [(_, &[_]); 2] =
            [("src", &["base", "jobs"]), ("src/jobs", &["record", "model", "app"])];
        super::check(root.path(), &layers)
    }

    #[test]
    fn allows_imports_from_the_same_and_lower_layers() {
        let text = "use crate::{Cause, Id, base::Session, jobs::record::Head}; use super::Model;";
        assert_eq!(check("jobs/model/state.rs", text).unwrap(), [""; 0]);
    }

    #[test]
    fn reports_imports_from_higher_layers_with_their_line() {
        for text in [
            "\nuse crate::jobs::app::{App, Task};",
            "\nuse super::super::app::Task;",
            "\nuse crate::app::Task;",
            "\nuse crate::Function;",
            "m! {\ncrate::app::Task }",
            "#[serde(\nwith = \"crate::app::task\")] struct S;",
        ] {
            let expected = ["src/jobs/model/state.rs:2: model must not import from app"];
            assert_eq!(check("jobs/model/state.rs", text).unwrap(), expected, "{text}");
        }
    }

    #[test]
    fn exported_module_belongs_to_the_layer_that_declares_it() {
        let found = check("base.rs", "use crate::app::Task;").unwrap();
        assert_eq!(found, ["src/base.rs:1: base must not import from jobs"]);
    }

    #[test]
    fn reports_a_layer_that_is_not_declared() {
        let found = check("jobs.rs", "mod app; mod model;").unwrap();
        assert_eq!(found, [format!("{}: src/jobs has no module record", file!())]);
    }

    #[test]
    fn syntax_error_names_its_file_and_line() {
        let error = check("base.rs", "\nuse 1;").unwrap_err().to_string();
        assert!(error.starts_with("src/base.rs:2: "), "{error}");
    }
}
