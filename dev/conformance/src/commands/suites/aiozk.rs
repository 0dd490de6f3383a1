//! Runs the tests of aiozk, a client for Python's asyncio. They expect a running server.

use std::process::Stdio;

use anyhow::Result;

use super::Args;
use super::pytest::{self, Run};
use crate::servers::Server;

const REQUIREMENTS: &str = include_str!("../../../clients/suites/requirements-aiozk.txt");

pub(super) fn start(server: Server, args: &Args) -> Result<Run> {
    let mut command = pytest::command("aiozk-suite", REQUIREMENTS, args)?;
    let running = server.start(&[], Stdio::null())?;
    let (host, port) = running.address().rsplit_once(':').unwrap_or_default();
    command.args(["-o", "asyncio_mode=auto", "aiozk.test"]);
    command.env("ZK_HOST", host).env("ZK_PORT", port);
    Run::start(command, Some(running))
}
