//! Uses the TypeScript compiler to compare the released and current declarations of the Node
//! package.
//!
//! We do not use API Extractor. It reports that a declaration has changed, but not whether the
//! change is compatible. Instead, this module rewrites the released declarations. It renames each
//! exported declaration from `X` to `Released_X`, imports `X` from the current package, and appends
//! an assertion from `compatible.ts`. As a result, the released signatures refer to the current
//! types. A program that was written for the release would use the current types too.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, bail};
use xtask::build::{node, workspace};
use xtask::files;
use xtask::step;

use super::{Comparison, read, words};

/// The modules that `package.json` exports.
const ENTRY_POINTS: &[&str] = &["index", "testing"];

pub(super) fn prepare() -> Result<Comparison> {
    let current = tempfile::tempdir()?;
    node::declarations(current.path())?;
    fs::write(current.path().join("compatible.ts"), include_str!("compatible.ts"))?;
    Ok(Box::new(move |release| {
        let released = tempfile::tempdir()?;
        let mut emit = tsc(&release.path("node"));
        emit.args(["--emitDeclarationOnly", "--removeComments", "--noCheck", "--outDir"]);
        step::output(emit.arg(released.path()))?;
        compare(released.path(), current.path())
    }))
}

/// Returns a command that runs the package's compiler in `directory`.
fn tsc(directory: &Path) -> Command {
    let modules = workspace::root().join("node/node_modules");
    let mut command = Command::new("node");
    command.current_dir(directory).arg(modules.join("typescript/bin/tsc"));
    command.arg("--typeRoots").arg(modules.join("@types"));
    command
}

/// Rewrites the declarations in the directory `released` and compiles them against `current`.
fn compare(released: &Path, current: &Path) -> Result<Vec<String>> {
    let (mut roots, mut exports, mut homes) = (Vec::new(), BTreeMap::new(), BTreeMap::new());
    for module in ENTRY_POINTS {
        let file = released.join(module).with_extension("d.ts");
        if !file.exists() {
            continue;
        }
        for line in read(&file)?.lines().filter(|line| line.starts_with("export ")) {
            let names = match declaration(line) {
                Some((_, name)) => name,
                None => line.split(" from ").next().unwrap_or_default(),
            };
            exports.extend(words(names).map(|name| (name.to_owned(), *module)));
            homes.extend(declaring_files(released, line));
        }
        roots.push(file);
    }
    for file in files::below(released)? {
        // An internal declaration can have the name of one that another file exports.
        let mut exports = exports.clone();
        exports.retain(|name, _| homes.get(name).is_none_or(|home| *home == file));
        fs::write(&file, with_assertions(&read(&file)?, &exports, current))?;
    }
    let mut check = tsc(released);
    check.args(["--noEmit", "--noErrorTruncation", "--strict", "--exactOptionalPropertyTypes"]);
    check.args(["--module", "node16", "--lib", "esnext", "--types", "node"]);
    let output = check.args(roots).output()?;
    let mut differences = Vec::new();
    for error in String::from_utf8(output.stdout)?.lines().filter(|line| !line.starts_with(' ')) {
        if error.ends_with("does not satisfy the constraint 'never'.") && error.contains('"') {
            differences.extend(error.split('"').skip(1).step_by(2).map(str::to_owned));
        } else {
            differences.push(error.to_owned());
        }
    }
    if differences.is_empty() && !output.status.success() {
        bail!("tsc failed: {}", String::from_utf8_lossy(&output.stderr));
    }
    Ok(differences)
}

/// Returns each name that `line` re-exports from the file that declares it, with that file.
fn declaring_files(released: &Path, line: &str) -> Vec<(String, PathBuf)> {
    let Some((names, source)) = line.split_once(" from \"./") else { return Vec::new() };
    let file = released.join(format!("{}.d.ts", source.trim_end_matches(['"', ';'])));
    let text = fs::read_to_string(&file).unwrap_or_default();
    let declared = text.lines().filter_map(declaration).map(|(_, name)| name);
    let exported = declared.filter(|name| words(names).any(|word| word == *name));
    exported.map(|name| (name.to_owned(), file.clone())).collect()
}

/// Returns the keyword and the name of the exported declaration that starts on `line`.
fn declaration(line: &str) -> Option<(&str, &str)> {
    let rest = line.strip_prefix("export ")?;
    let rest = rest.trim_start_matches("declare ").trim_start_matches("abstract ");
    let (keyword, rest) = rest.split_once(' ')?;
    let is_declaration = !keyword.starts_with(['{', '*']) && !rest.starts_with('{');
    is_declaration.then_some((keyword, words(rest).next()?))
}

/// Rewrites one declaration file as the module's documentation describes.
///
/// `exports` maps each exported name to the entry point that exports it.
fn with_assertions(text: &str, exports: &BTreeMap<String, &str>, current: &Path) -> String {
    let current = current.display();
    let mut result = format!("import type * as Is from \"{current}/compatible\";\n");
    let mut appended = BTreeSet::new();
    for line in text.lines() {
        let exported = declaration(line).and_then(|found| Some((found, exports.get(found.1)?)));
        let Some(((keyword, name), module)) = exported else {
            result += &format!("{line}\n");
            continue;
        };
        let (before, after) = (format!("{keyword} {name}"), format!("{keyword} Released_{name}"));
        result += &format!("{}\n", line.replacen(&before, &after, 1));
        appended.insert(format!(
            "import {{ {name} }} from \"{current}/{module}\"; export {{ {name} }};\n"
        ));
        let generics = if line.contains(&format!("{before}<")) { "<any>" } else { "" };
        let types = format!("<\"{name}\", Released_{name}{generics}, {name}{generics}>");
        let values = format!("<\"{name}\", typeof Released_{name}, typeof {name}>");
        let comparison = match keyword {
            "class" => format!("Is.Output{types} | Is.Class{values}"),
            "interface" if name.ends_with("Options") => format!("Is.Input{types}"),
            "interface" => format!("Is.Output{types}"),
            "type" => format!("Is.Alias{types}"),
            _ => format!("Is.Value{values}"),
        };
        // With the template literal, a compiler error lists the incompatible names. Without it, the
        // error would show only the comparison type.
        appended.insert(format!("type Check_{keyword}_{name} = Is.None<`${{{comparison}}}`>;\n"));
    }
    // A private field would make the released class incompatible with every other class.
    result.replace("#private;", "") + &String::from_iter(appended)
}
