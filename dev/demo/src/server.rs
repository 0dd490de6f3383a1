//! The demo's server, which restarts on the same port and data.

use std::fs::File;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;

use anyhow::Result;
use pinfold_process::{ServerProcess, free_port};

/// A running server. Dropping the value kills it.
pub(crate) struct Server {
    command: Command,
    process: ServerProcess,
}

impl Server {
    /// Starts `program` with its data and its log in `dir`, and waits until it serves.
    pub(crate) fn start(program: &Path, dir: &Path) -> Result<Server> {
        let mut command = Command::new(program);
        command.args(["serve", "--listen", &format!("127.0.0.1:{}", free_port())]);
        // A short tick allows short session timeouts, so a standby master takes over quickly.
        command.args(["-DtickTime=200", "--data-dir"]).arg(dir.join("data"));
        command.stderr(File::create(dir.join("server.log"))?);
        // Ctrl-C must reach only the demo, which then stops its children.
        command.process_group(0);
        Ok(Server { process: ServerProcess::serve(&mut command)?, command })
    }

    pub(crate) fn address(&self) -> &str {
        self.process.address()
    }

    /// Sends SIGKILL to the server, starts it again and waits until it serves.
    pub(crate) fn restart(&mut self) -> Result<()> {
        self.process.kill();
        self.process = ServerProcess::serve(&mut self.command)?;
        Ok(())
    }
}
