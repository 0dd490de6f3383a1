//! Compares the minimums in the manual with the pins of the tests and with the manifests.

use super::{Minimum, compilers, node, python};
use crate::build::{kotlin, workspace};
use crate::packages::{Job, spring_boot};
use crate::step;
use anyhow::{Context, Result};
use fs_err as fs;
use std::collections::BTreeMap;

const PAGE: &str = "docs/reference/platforms.md";
const HEADER: &str = "| Software | Oldest | Newest |";

/// The minimums that manifests state: a row, the file, and the text in which `{}` is the version.
/// A unit test keeps the other minimums of the root package.json equal to those in node/.
const MANIFESTS: &[(&str, &str, &str)] = &[
    ("Python", "python/pyproject.toml", r#"requires-python = ">={}""#),
    ("Django", "python/pyproject.toml", r#""django>={}""#),
    ("Pydantic", "python/pyproject.toml", r#""pydantic>={}""#),
    ("OpenTelemetry for Python", "python/pyproject.toml", r#""opentelemetry-api>={}""#),
    ("Node", "node/package.json", r#""node": ">={}""#),
    ("`@types/node`", "node/package.json", r#""@types/node": ">={}""#),
    ("OpenTelemetry API for Node", "node/package.json", r#""@opentelemetry/api": "^{}.0""#),
    ("OpenTelemetry API for Node", "package.json", r#""@opentelemetry/api": "^{}.0""#),
];

pub(super) fn check(_: &Job) -> Result<()> {
    let page = fs::read_to_string(workspace::root().join(PAGE))?;
    let stated = tested_minimums(&page);
    let pins = pins();
    let mut problems = Vec::new();

    for name in stated.keys().filter(|name| !pins.contains_key(*name)) {
        problems.push(format!("no test pins {name}; mark a version that was tried by hand with *"));
    }
    for (name, pinned) in pins {
        let version = stated.get(name).copied().unwrap_or("no tested minimum");
        // The table may leave out the last components, as in 5.4 for 5.4.2.
        if !format!("{pinned}.").starts_with(&format!("{version}.")) {
            problems.push(format!("the tests pin {name} {pinned}, but the table has {version}"));
        }
    }
    for (name, file, template) in MANIFESTS {
        let Some(version) = stated.get(name) else { continue };
        let text = template.replace("{}", version);
        if !fs::read_to_string(workspace::root().join(file))?.contains(&text) {
            problems.push(format!("the table has {name} {version}, but {file} lacks {text}"));
        }
    }
    step::fail_if_any(&problems).with_context(|| format!("{PAGE} is out of date"))
}

/// Returns the oldest version of each row, unless the row has none or marks it as tried by hand.
fn tested_minimums(page: &str) -> BTreeMap<&str, &str> {
    let table = page.lines().skip_while(|line| !line.starts_with(HEADER));
    let rows = table.take_while(|line| line.starts_with('|')).filter_map(|line| {
        let mut cells = line.split('|').skip(1).map(str::trim);
        Some((cells.next()?, cells.next()?))
    });
    let is_version =
        |cell: &str| !cell.is_empty() && cell.chars().all(|it| it.is_ascii_digit() || it == '.');
    rows.filter(|(_, oldest)| is_version(oldest)).collect()
}

/// Returns the oldest version that the tests use, by the name of its row.
fn pins() -> BTreeMap<&'static str, &'static str> {
    let installed: [&[Minimum]; 5] = [
        &[python::PYTHON, python::DJANGO_BACKEND, node::NODE, node::POSTGRESQL],
        python::LIBRARIES,
        python::LONG_LIBRARIES,
        node::LIBRARIES,
        compilers::COMPILERS,
    ];
    let others = [
        // The extended tests run only on this release.
        ("Rust", env!("CARGO_PKG_RUST_VERSION")),
        ("JDK", kotlin::OLDEST.jdk),
        ("Kotlin", kotlin::OLDEST.stdlib),
        ("kotlinx.coroutines", kotlin::OLDEST.coroutines),
        ("Spring Boot", spring_boot::RELEASES[0]),
    ];
    installed.into_iter().flatten().map(|it| (it.name, it.version())).chain(others).collect()
}
