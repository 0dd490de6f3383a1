//! Runs a short program in an interpreter, and collects its output.
//!
//! The interpreter also runs the application's start-up hooks, such as a `sitecustomize` module or
//! the modules that `NODE_OPTIONS` preloads. These can print, fail, and start other processes.

use std::ffi::OsStr;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::process::{Output, Stdio};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::process::Command;
use tokio::time::timeout;

use super::NODE_PARENT_VARIABLES;
use crate::commands::Failure;

/// How long the pipes may stay open after the interpreter's exit. A wrapper's filter needs some
/// time to pass the output on, whereas a process that a hook has started may never close them.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs an interpreter, and returns its output. It is killed if it does not exit within `limit`.
pub(super) async fn probe(
    program: &Path,
    arguments: &[&OsStr],
    limit: Duration,
) -> Result<Output, Failure> {
    let mut command = Command::new(program);
    command.args(arguments).stdin(Stdio::null()).kill_on_drop(true);
    for variable in NODE_PARENT_VARIABLES {
        command.env_remove(variable);
    }

    let program = program.display();
    match timeout(limit, collect_output(command)).await {
        Ok(Ok(output)) => Ok(output),
        Ok(Err(error)) => Err(Failure::System(format!("cannot execute {program}: {error}"))),
        Err(_) => Err(Failure::System(format!(
            "{program} did not start within {limit:?}; raise --import-timeout if it needs longer"
        ))),
    }
}

/// Describes an interpreter that has failed before it ran the program, with its own error.
pub(super) fn describe_failed_start(program: &Path, output: &Output) -> String {
    let error = String::from_utf8_lossy(&output.stderr);
    let text = format!("{} failed to start ({})\n{error}", program.display(), output.status);
    text.trim_end().to_owned()
}

/// Like [`Command::output`], but waits only [`CLOSE_TIMEOUT`] for the pipes to close.
async fn collect_output(mut command: Command) -> io::Result<Output> {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut stdout_pipe = child.stdout.take().expect("stdout is piped");
    let mut stderr_pipe = child.stderr.take().expect("stderr is piped");

    // The process would block on a full pipe, so we read while we wait.
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    let status = {
        let mut read = pin!(async {
            tokio::join!(stdout_pipe.read_to_end(&mut stdout), stderr_pipe.read_to_end(&mut stderr))
        });
        tokio::select! {
            _ = &mut read => child.wait().await?,
            status = child.wait() => {
                let _ = timeout(CLOSE_TIMEOUT, read).await;
                status?
            }
        }
    };
    Ok(Output { status, stdout, stderr })
}
