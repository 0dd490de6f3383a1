//! Fetches the etcd server and builds the load generator for it.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use xtask::build::{cache, debian, workspace};
use xtask::step;

use super::library;

/// The Go module of the newest etcd release, whose root package is the server program.
const MODULE: &str = "go.etcd.io/etcd/server/v3";
const MODULE_VERSION: &str = "v3.7.5";

/// The protoc packages that the etcd-client crate needs at build time.
const PROTOC: [&str; 4] = ["protobuf-compiler", "libprotoc32", "libprotobuf32", "libprotobuf-dev"];

/// The paths of the etcd server and of `etcd-load`.
pub(super) struct Etcd {
    server: PathBuf,
    /// The version that the server program reports.
    pub(super) version: String,
    pub(super) load: PathBuf,
}

impl Etcd {
    pub(super) fn prepare() -> Result<Etcd> {
        let server = fetch_server()?;
        let banner = step::output(Command::new(&server).arg("--version"))?;
        let version = banner.lines().find_map(|line| line.strip_prefix("etcd Version: "));
        let version = version.with_context(|| format!("no etcd version in {banner:?}"))?.to_owned();
        let usr = debian::unpack("protoc", &PROTOC)?.join("usr");
        let libprotoc = debian::find_file(&usr.join("lib"), "libprotoc.so.32");
        let libprotoc = libprotoc.context("the protoc packages contain no libprotoc.so.32")?;
        let target = cache::dir()?.join("etcd-load");
        eprintln!("building the load generator for etcd");
        let mut build = workspace::cargo(&["build", "--quiet", "--release", "--locked"]);
        build.arg("--manifest-path").arg(library::source("etcd/Cargo.toml"));
        build.arg("--target-dir").arg(&target).env("PROTOC", usr.join("bin/protoc"));
        step::output(build.env("LD_LIBRARY_PATH", libprotoc.parent().unwrap_or(&usr)))?;
        Ok(Etcd { server, version, load: target.join("release/etcd-load") })
    }

    /// Returns the command for a single server with default settings.
    pub(super) fn server_command(&self, data: &Path, client_port: u16, peer_port: u16) -> Command {
        let [client, peer] =
            [client_port, peer_port].map(|port| format!("http://127.0.0.1:{port}"));
        let mut command = Command::new(&self.server);
        command.arg("--data-dir").arg(data);
        command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
        command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
        command.args(["--initial-cluster", &format!("default={peer}")]);
        command
    }
}

/// Builds the newest etcd if Go is on the `PATH`, and fetches Debian's release otherwise.
fn fetch_server() -> Result<PathBuf> {
    if !step::is_on_path("go") {
        eprintln!("go is not on the PATH; using Debian's etcd instead of {MODULE_VERSION}");
        return Ok(debian::unpack("etcd", &["etcd-server"])?.join("usr/bin/etcd"));
    }
    let release = format!("{MODULE}@{MODULE_VERSION}");
    let entry = cache::get_or_create("go-etcd", &release, |dir| {
        eprintln!("building {release}");
        // `go install` rejects etcd's `replace` directives. They are ignored in a dependency, so we
        // build the server from an empty module.
        let go = |args: &[&str]| step::output(Command::new("go").current_dir(dir).args(args));
        go(&["mod", "init", "etcd-build"])?;
        go(&["get", &release])?;
        go(&["build", "-o", "etcd", MODULE]).map(drop)
    })?;
    Ok(entry.join("etcd"))
}
