//! Runs a short program in an interpreter, and collects its output.
//!
//! The interpreter also runs the application's start-up hooks, such as a `sitecustomize` module or
//! the modules that `NODE_OPTIONS` preloads. These can print, fail, and start other processes.

use std::ffi::OsStr;
use std::io;
use std::os::fd::AsFd;
use std::path::Path;
use std::process::{Output, Stdio};
use std::time::Duration;

use rustix::io::ioctl_fionread;
use tokio::io::AsyncReadExt;
use tokio::process::Command;

use super::NODE_PARENT_VARIABLES;
use crate::commands::Failure;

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
    match tokio::time::timeout(limit, output_until_exit(command)).await {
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

/// Returns what the process has written when it exits.
///
/// [`Command::output`] also waits for the pipes to close, which a process that has inherited them
/// can prevent for ever.
async fn output_until_exit(mut command: Command) -> io::Result<Output> {
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let mut stdout_pipe = child.stdout.take().expect("stdout is piped");
    let mut stderr_pipe = child.stderr.take().expect("stderr is piped");

    // The process would block on a full pipe, so we read while we wait.
    let (mut stdout, mut stderr) = (Vec::new(), Vec::new());
    let status = loop {
        tokio::select! {
            status = child.wait() => break status?,
            Ok(1..) = stdout_pipe.read_buf(&mut stdout) => {}
            Ok(1..) = stderr_pipe.read_buf(&mut stderr) => {}
        }
    };

    stdout.extend(read_queued(&stdout_pipe)?);
    stderr.extend(read_queued(&stderr_pipe)?);
    Ok(Output { status, stdout, stderr })
}

/// Returns the bytes that are in a pipe now, without waiting for more.
fn read_queued(pipe: &impl AsFd) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; usize::try_from(ioctl_fionread(pipe)?).map_err(io::Error::other)?];
    if !bytes.is_empty() {
        let length = rustix::io::read(pipe, &mut bytes[..])?;
        bytes.truncate(length);
    }
    Ok(bytes)
}
