//! Compares the minimums in the manual with the pins of the tests and with the manifests.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use fs_err as fs;
use serde_json::Value;

use super::{compilers, node, python};
use crate::build::{cache, kotlin, workspace};
use crate::packages::{Job, spring_boot};
use crate::step;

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

/// The rows that are not named after their package.
const ROWS: &[(&str, &str)] = &[
    ("psycopg2-binary", "psycopg2"),
    ("opentelemetry-sdk", "OpenTelemetry for Python"),
    ("@types/node", "`@types/node`"),
    ("pg", "node-postgres"),
    ("postgres", "postgres.js"),
    ("@opentelemetry/api", "OpenTelemetry API for Node"),
];

/// The packages that only the tests need, which have no row.
const TEST_PACKAGES: &[&str] = &["hypothesis", "pytest-timeout", "@opentelemetry/sdk-trace-node"];

pub(super) fn check(_: &Job) -> Result<()> {
    let page = fs::read_to_string(workspace::root().join(PAGE))?;
    let stated = tested_minimums(&page);
    let node_manifest = serde_json::from_str(node::LIBRARIES)?;
    let pins = pins(&node_manifest);
    let mut problems = Vec::new();

    for name in stated.keys().filter(|name| !pins.contains_key(*name)) {
        problems.push(format!("no test pins {name}; mark a version that was tried by hand with *"));
    }
    for (name, pinned) in pins {
        let version = stated.get(&name).copied().unwrap_or("no tested minimum");
        // The table may leave out the last components, as in 5.4 for 5.4.2.
        if !format!("{pinned}.").starts_with(&format!("{version}.")) {
            problems.push(format!("the tests pin {name} {pinned}, but the table has {version}"));
        }
    }
    for (name, file, template) in MANIFESTS {
        let Some(version) = stated.get(&name.to_lowercase()) else { continue };
        let text = template.replace("{}", version);
        if !fs::read_to_string(workspace::root().join(file))?.contains(&text) {
            problems.push(format!("the table has {name} {version}, but {file} lacks {text}"));
        }
    }
    step::fail_if_any(&problems).with_context(|| format!("{PAGE} is out of date"))
}

/// Returns the oldest version of each row by its name in lower case, unless the row has none or
/// marks it as tried by hand.
fn tested_minimums(page: &str) -> BTreeMap<String, &str> {
    let table = page.lines().skip_while(|line| !line.starts_with(HEADER));
    let rows = table.take_while(|line| line.starts_with('|')).filter_map(|line| {
        let mut cells = line.split('|').skip(1).map(str::trim);
        Some((cells.next()?.to_lowercase(), cells.next()?))
    });
    let is_version =
        |cell: &str| !cell.is_empty() && cell.chars().all(|it| it.is_ascii_digit() || it == '.');
    rows.filter(|(_, oldest)| is_version(oldest)).collect()
}

/// Returns the oldest version that the tests use, by the name of its row in lower case.
fn pins(node_manifest: &Value) -> BTreeMap<String, &str> {
    let pip = [python::LIBRARIES, python::LONG_LIBRARIES].into_iter().flat_map(cache::pins);
    let pip = pip.filter_map(|pin| Some((pin.split(['[', '=']).next()?, pin.split_once("==")?.1)));
    let npm = node_manifest["dependencies"].as_object().into_iter().flatten();
    let npm = npm.filter_map(|(name, version)| Some((name.as_str(), version.as_str()?)));
    let row = |package| ROWS.iter().find(|row| row.0 == package).map_or(package, |row| row.1);
    let libraries = pip.chain(npm).filter(|(package, _)| !TEST_PACKAGES.contains(package));
    let libraries = libraries.map(|(package, version)| (row(package), version));

    let programs = [python::PYTHON, node::NODE, node::POSTGRESQL];
    let programs = programs.iter().chain(compilers::COMPILERS).map(|it| (it.name, it.version()));
    let others = [
        ("Django's task backend", python::DJANGO_BACKEND.trim().trim_start_matches("django==")),
        // The extended tests run only on this release.
        ("Rust", env!("CARGO_PKG_RUST_VERSION")),
        ("JDK", kotlin::OLDEST.jdk),
        ("Kotlin", kotlin::OLDEST.stdlib),
        ("kotlinx.coroutines", kotlin::OLDEST.coroutines),
        ("Spring Boot", spring_boot::RELEASES[0]),
    ];
    let all = libraries.chain(programs).chain(others);
    all.map(|(name, version)| (name.to_lowercase(), version)).collect()
}
