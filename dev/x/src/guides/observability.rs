//! Tests the recipes in `examples/observability` with the real SDKs of both languages.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use super::Args;
use crate::build::{cache, node, python, third_party, workspace};
use crate::{files, step};

pub(crate) const REQUIREMENTS: &str =
    include_str!("../../../../examples/observability/requirements.txt");
const NODE_PACKAGES: &str = include_str!("../../../../examples/observability/package.json");

pub(super) fn run(args: &Args, sources: &Path, failures: &mut Vec<String>) {
    const NAME: &str = "observability";
    if args.selects(NAME) {
        step::record_result(NAME, test(sources), failures);
    }
}

/// Copies the recipes beside their dependencies, compiles them with `--strict` and runs their test.
fn test(sources: &Path) -> Result<()> {
    python::interpreter()?;
    node::prepare()?;
    let (root, dir) = (workspace::root(), tempfile::tempdir()?);
    let modules = dir.path().join("node_modules");
    let installed = third_party::node_modules("observability", NODE_PACKAGES)?;
    for name in ["@opentelemetry", "@sentry", "pino"] {
        files::symlink(&installed.join(name), &modules.join(name))?;
    }
    files::symlink(&root.join("node"), &modules.join("pinfold"))?;
    for source in [files::list(sources, ".mts")?, files::list(sources, ".py")?].concat() {
        fs::copy(&source, dir.path().join(source.file_name().unwrap_or_default()))?;
    }

    let mut tsc = Command::new("node");
    tsc.current_dir(&dir).arg(root.join("node/node_modules/typescript/bin/tsc"));
    step::run(tsc.args(["--strict", "--module", "nodenext", "--skipLibCheck", "checkout.mts"]))?;

    let mut pytest = Command::new(cache::venv("observability-python", REQUIREMENTS)?);
    pytest.current_dir(&dir).env("PYTHONPATH", root.join("python/src"));
    step::run(step::prepend_path(pytest.args(["-m", "pytest", "-q"]), &workspace::debug_dir()?))
}
