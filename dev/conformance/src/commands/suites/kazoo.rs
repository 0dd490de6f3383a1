//! Runs the tests of kazoo, the standard ZooKeeper client for Python.
//!
//! The tests start their own servers. They generate a zoo.cfg, key stores and a JAAS file, and then
//! run `java`. To test Pinfold, we put the script `dev/conformance/clients/suites/java` first on
//! the `PATH`. The tests then run that script instead of the real `java`.

use std::ffi::OsString;
use std::net::TcpListener;
use std::path::PathBuf;

use anyhow::{Context, Result};
use pinfold_testkit::free_port;
use xtask::build::{workspace, zookeeper};

use super::Args;
use super::pytest::{self, Run};
use crate::servers::Server;

const REQUIREMENTS: &str = include_str!("../../../clients/suites/requirements-kazoo.txt");

/// The test modules for `--quick`. The other modules use no server, mostly wait, or repeat these
/// tests with a different event loop.
const QUICK: &[&str] =
    &["test_client", "test_connection", "test_sasl", "test_lock", "test_queue", "test_barrier"];

pub(super) fn start(server: Server, args: &Args) -> Result<Run> {
    let mut command = pytest::command("kazoo-suite", REQUIREMENTS, args)?;
    if args.quick {
        command.args(QUICK.iter().map(|module| format!("kazoo.tests.{module}")))
    } else {
        command.arg("kazoo.tests")
    };
    if server == Server::Pinfold {
        let mut path = OsString::from(pytest::support_dir());
        path.extend([":".into(), std::env::var_os("PATH").unwrap_or_default()]);
        command.env("PATH", path).env("PINFOLD", workspace::server_binary()?);
    } else {
        // The SASL tests use DIGEST-MD5, which ZooKeeper disables in its default FIPS mode.
        command.env("JDK_JAVA_OPTIONS", "-Dzookeeper.fips-mode=false");
    }
    let jars =
        if zookeeper::unavailable_reason().is_none() { zookeeper::jars()? } else { PathBuf::new() };
    command.env("ZOOKEEPER_CLASSPATH", format!("{}/*", jars.display()));
    command.env("ZOOKEEPER_VERSION", zookeeper::VERSION);
    command.env("ZOOKEEPER_CLUSTER_SIZE", args.servers.to_string());
    command.env("ZOOKEEPER_PORT_OFFSET", free_port_block(args.servers)?.to_string());
    // The tests take a different code path if either variable is set.
    command.env_remove("CI").env_remove("ZOOKEEPER_PATH");
    Run::start(command, None)
}

/// Returns the first port of a free block of ports. kazoo reserves 10 ports for each server, but
/// only uses the first 5.
fn free_port_block(servers: u16) -> Result<u16> {
    let size = servers * 10;
    let is_free = |port| TcpListener::bind(("127.0.0.1", port)).is_ok();
    let is_block_free = |first: &u16| (0..size).all(|at| at % 10 >= 5 || is_free(first + at));
    // An earlier run might have chosen a block but not bound its ports yet. We start every block at
    // a multiple of the block size to avoid overlapping that run's block.
    let mut starts = std::iter::repeat_with(free_port).take(12_000).filter(|port| port % size == 0);
    starts.find(is_block_free).context("cannot find a block of free ports for kazoo's servers")
}
