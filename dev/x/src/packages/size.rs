//! Measures the sizes of Pinfold's packages and of other ZooKeeper clients.

use super::Job;
use crate::build::third_party::{self, KAZOO, NODE_ZOOKEEPER_CLIENT};
use crate::build::{cache, node, python};
use crate::{files, step};
use anyhow::{Context, Result};
use fs_err as fs;
use serde_json::json;
use std::path::{Path, PathBuf};

/// The sizes of a package in bytes. `None` means that the size was not measured.
pub(super) struct Size {
    name: String,
    /// The size of the downloaded file.
    file: Option<u64>,
    /// The size after installation, including dependencies.
    installed: Option<u64>,
}

impl Size {
    pub(super) fn new(name: &str, file: Option<&Path>, installed: &[PathBuf]) -> Result<Size> {
        let existing = installed.iter().filter(|path| path.exists());
        let sum = existing.map(|path| bytes(path)).sum::<Result<u64>>()?;
        let file = file.map(bytes).transpose()?;
        Ok(Size { name: name.to_owned(), file, installed: (sum > 0).then_some(sum) })
    }

    /// Adds the target of `job` to the name.
    pub(super) fn labelled(self, job: &Job) -> Size {
        Size { name: job.label(&self.name), ..self }
    }
}

/// Returns the size of a file, or the total size of all files under a directory.
fn bytes(path: &Path) -> Result<u64> {
    let metadata = fs::symlink_metadata(path)?;
    if !metadata.is_dir() {
        return Ok(metadata.len());
    }
    files::list(path, "")?.iter().map(|entry| bytes(entry)).sum()
}

/// Returns the sizes of the ZooKeeper clients that users typically migrate from.
pub(super) fn peers() -> Vec<Size> {
    let peers = [("kazoo", kazoo()), ("node-zookeeper-client", zookeeper_client())];
    let others = [("libzookeeper-mt2", zookeeper_mt()), ("Curator, its jars", curator())];
    let mut sizes = Vec::new();
    for (name, size) in peers.into_iter().chain(others) {
        match size {
            Ok(size) => sizes.push(size),
            Err(reason) => step::skip(format!("the size of {name}"), reason),
        }
    }
    sizes
}

fn kazoo() -> Result<Size> {
    let python = cache::venv("kazoo", &[KAZOO])?;
    let wheel = cache::get_or_create("kazoo-wheel", KAZOO, |dir| {
        step::run(cache::pip()?.current_dir(dir).args(["download", "--no-deps", KAZOO]))
    })?;
    let installed = python::site_packages(&python)?.join("kazoo");
    // An ordinary installation includes the bytecode.
    step::run(std::process::Command::new(python).args(["-m", "compileall", "-q"]).arg(&installed))?;
    Size::new(KAZOO, Some(&newest(&wheel, ".whl")?), &[installed])
}

fn zookeeper_client() -> Result<Size> {
    let installed = third_party::node_modules("node-zookeeper-client", &[NODE_ZOOKEEPER_CLIENT])?;
    let tarball =
        cache::get_or_create("node-zookeeper-client-tarball", NODE_ZOOKEEPER_CLIENT, |dir| {
            step::output(node::npm(dir)?.args(["pack", "--silent", NODE_ZOOKEEPER_CLIENT]))
                .map(drop)
        })?;
    Size::new(NODE_ZOOKEEPER_CLIENT, Some(&newest(&tarball, ".tgz")?), &[installed])
}

fn zookeeper_mt() -> Result<Size> {
    let (_, library) = third_party::zookeeper_mt()?;
    Size::new("libzookeeper-mt2", None, &[fs::canonicalize(library)?])
}

fn curator() -> Result<Size> {
    Size::new("Curator 5.9.0, its jars", None, &[third_party::curator()?])
}

/// Returns the most recently modified file in `dir` whose name ends with `suffix`.
pub(super) fn newest(dir: &Path, suffix: &str) -> Result<PathBuf> {
    let files = files::list(dir, suffix)?.into_iter();
    let newest =
        files.max_by_key(|path| fs::metadata(path).and_then(|metadata| metadata.modified()).ok());
    newest.with_context(|| format!("{} has no {suffix} file", dir.display()))
}

pub(super) fn table(sizes: &[Size]) -> String {
    let megabytes = |size: Option<u64>| {
        size.map_or("-".to_owned(), |size| format!("{:.2} MB", size as f64 / 1e6))
    };
    let width = sizes.iter().map(|size| size.name.len()).max().unwrap_or(0);
    let mut table = format!("{:width$} {:>12} {:>12}\n", "", "download", "installed");
    for Size { name, file, installed } in sizes {
        table += &format!("{name:width$} {:>12} {:>12}\n", megabytes(*file), megabytes(*installed));
    }
    table
}

pub(super) fn json(sizes: &[Size]) -> String {
    let entry =
        |size: &Size| json!({"name": size.name, "file": size.file, "installed": size.installed});
    json!({"bytes": sizes.iter().map(entry).collect::<Vec<_>>()}).to_string()
}
