//! Tests the module in `examples/frameworks/nestjs` with the real NestJS.

use std::path::Path;
use std::process::Command;

use anyhow::Result;
use fs_err as fs;

use super::{Args, start_server};
use crate::build::{node, third_party, workspace};
use crate::{files, step};

const PACKAGES: &str = include_str!("../../../../examples/frameworks/nestjs/package.json");

pub(super) fn run(args: &Args, sources: &Path, failures: &mut Vec<String>) {
    const NAME: &str = "nestjs";
    if args.selects(NAME) {
        step::record_result(NAME, test(sources), failures);
    }
}

/// Copies the module beside its dependencies, compiles it with `--strict` and runs its tests.
fn test(sources: &Path) -> Result<()> {
    node::prepare()?;
    let (root, dir) = (workspace::root(), tempfile::tempdir()?);
    let modules = dir.path().join("node_modules");
    let installed = third_party::node_modules("nestjs", PACKAGES)?;
    files::symlink(&installed.join("@nestjs"), &modules.join("@nestjs"))?;
    files::symlink(&root.join("node"), &modules.join("pinfold"))?;
    files::symlink(&root.join("node/node_modules/@types"), &modules.join("@types"))?;
    for source in files::list(sources, ".mts")? {
        fs::copy(&source, dir.path().join(source.file_name().unwrap_or_default()))?;
    }

    let mut tsc = Command::new("node");
    tsc.current_dir(&dir).arg(root.join("node/node_modules/typescript/bin/tsc"));
    tsc.args(["--strict", "--module", "nodenext", "--types", "node", "--skipLibCheck"]);
    tsc.args(["--experimentalDecorators", "--emitDecoratorMetadata"]);
    step::run(tsc.args(["worker.mts", "shop.test.mts"]))?;

    let (_data, server) = start_server()?;
    let mut tests = Command::new("node");
    tests
        .current_dir(&dir)
        .args(["--test", "shop.test.mjs"])
        .env("PINFOLD_HOSTS", server.address());
    step::run(step::prepend_path(&mut tests, &workspace::debug_dir()?))
}
