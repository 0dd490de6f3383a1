//! Compares the C ABI with `abidiff`.
//!
//! We do not compare the real libraries. Their debug information describes the Rust code instead of
//! the header, and building a release takes minutes. Instead, we generate a small stub library that
//! uses every name in the released header. We compile the stub once with the released header and
//! once with the current header. `abidiff` then compares the two builds.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, bail};
use xtask::build::{capi, debian, workspace};
use xtask::step;

use super::{Comparison, read, words};

/// The Debian packages for `abidiff` and its libraries. The list omits the libraries that come with
/// a C compiler.
const PACKAGES: &[&str] = &["abigail-tools", "libabigail0", "libdw1", "libelf1", "libxml2"];

/// The bit in the exit status of `abidiff` that reports a difference. Lower bits report errors.
const ABI_CHANGED: i32 = 4;

pub(super) fn prepare() -> Result<Comparison> {
    workspace::build()?;
    let mut nm = Command::new("nm");
    nm.args(["--dynamic", "--defined-only"]).arg(workspace::debug_dir()?.join("libpinfold.so"));
    let exported: BTreeSet<String> = words(&step::output(&mut nm)?).map(str::to_owned).collect();
    let current = preprocess(&workspace::root().join("include/pinfold.h"))?;
    Ok(Box::new(move |release| {
        let symbols = read(&release.path("include/pinfold.symbols"))?;
        let missing = symbols.lines().filter(|symbol| !exported.contains(*symbol));
        let mut differences: Vec<String> =
            missing.map(|symbol| format!("libpinfold.so does not export {symbol}")).collect();
        let released = preprocess(&release.path("include/pinfold.h"))?;
        differences.extend(compare_headers(&released, &current)?);
        Ok(differences)
    }))
}

/// Returns the header without comments, but with its macro definitions.
fn preprocess(header: &Path) -> Result<String> {
    step::output(capi::compiler().args(["-E", "-P", "-dD"]).arg(header))
}

/// Returns the report of `abidiff`, or `None` if the two preprocessed headers are compatible.
fn compare_headers(released: &str, current: &str) -> Result<Option<String>> {
    let directory = tempfile::tempdir()?;
    let stub = stub(released);
    let build = |name: &str, header: &str| -> Result<PathBuf> {
        let source = directory.path().join(name).with_extension("c");
        let library = source.with_extension("so");
        fs::write(&source, format!("{header}\n{stub}"))?;
        let mut compiler = capi::compiler();
        step::output(compiler.args(["-w", "-g", "-shared", "-o"]).arg(&library).arg(&source))?;
        Ok(library)
    };
    let old = build("released", released)?;
    let new = build("current", &without_appended_fields(released, current))
        .context("the current header lacks a released name")?;
    // By default, `abidiff` ignores a renamed field as harmless. We pass `--harmless` to report it,
    // because programs that use the old name would fail to compile.
    let output = abidiff()?.args(["--harmless", "--no-show-locs"]).args([old, new]).output()?;
    match output.status.code() {
        Some(0) => Ok(None),
        Some(code) if code & ABI_CHANGED != 0 => Ok(Some(String::from_utf8(output.stdout)?)),
        _ => bail!("abidiff failed: {}", String::from_utf8_lossy(&output.stderr)),
    }
}

/// Returns C code that uses every function, type and constant of `header`. When the code is
/// compiled, all of these items appear in the debug information.
fn stub(header: &str) -> String {
    let (mut variables, mut constants) = (String::new(), String::new());
    for name in words(header).collect::<BTreeSet<_>>() {
        let is_constant = name != "PINFOLD_H" && !name.starts_with("PINFOLD_VERSION");
        if name.starts_with("pinfold_") {
            variables += &format!("__typeof__({name}) *use_of_{name};\n");
        } else if name.starts_with("PINFOLD_") && is_constant {
            constants += &format!("value_of_{name} = {name},\n");
        }
    }
    format!("{variables}enum constants {{\n{constants}}} constants;\n")
}

/// Returns the `current` header without the struct fields that were appended after the release.
///
/// This applies only to structs that begin with a `size` field, because `include/ABI.md` allows
/// those structs to grow. We do not use an `abidiff` suppression rule for this purpose. Such a rule
/// would also hide changes to the existing fields of the struct.
fn without_appended_fields(released: &str, current: &str) -> String {
    let mut current = current.to_owned();
    for definition in released.split("typedef struct ").skip(1) {
        let Some((name, body)) = definition.split_once('{') else { continue };
        let opening = format!("typedef struct {name}{{");
        let Some(start) = current.find(&opening) else { continue };
        if !body.trim_start().starts_with("size_t size;") {
            continue;
        }
        let count = body.split('}').next().unwrap_or_default().matches(';').count();
        let end = start + current[start..].find('}').unwrap_or_default();
        if let Some((last, _)) = current[start..end].match_indices(';').nth(count - 1) {
            current.replace_range(start + last + 1..end, "");
        }
    }
    current
}

/// Returns a command that runs `abidiff` from the `PATH`, or else from Debian's packages.
fn abidiff() -> Result<Command> {
    if step::is_on_path("abidiff") {
        return Ok(Command::new("abidiff"));
    }
    let usr = debian::unpack("abigail", PACKAGES)?.join("usr");
    let libraries = usr.join(format!("lib/{}-linux-gnu", std::env::consts::ARCH));
    let mut command = Command::new(usr.join("bin/abidiff"));
    command.env("LD_LIBRARY_PATH", libraries);
    Ok(command)
}

#[cfg(test)]
mod tests {
    use super::without_appended_fields;

    #[test]
    fn only_structs_with_a_size_field_may_grow() {
        let released = "typedef struct a { size_t size; int x;} a; typedef struct b { int x;} b;";
        let grown = released.replace("int x;", "int x; int y;");
        assert_eq!(
            without_appended_fields(released, &grown),
            "typedef struct a { size_t size; int x;} a; typedef struct b { int x; int y;} b;"
        );
    }
}
