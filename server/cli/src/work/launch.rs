//! The hidden `work-child` command, which prepares a child's descriptors and becomes the child.
//!
//! A guard only passes on the three standard streams, so the child's socket arrives as standard
//! input. This command moves it to descriptor 3.

use std::ffi::OsString;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode, Stdio};

use clap::Args;
use rustix::io::{FdFlags, fcntl_dupfd_cloexec, fcntl_setfd};

use super::interpreter::NODE_PARENT_VARIABLES;
use super::protocol::{CHILD_VARIABLE, SOCKET_DESCRIPTOR, SOCKET_VARIABLE};

/// Arguments of the hidden `work-child` command.
#[derive(Debug, Args)]
pub(crate) struct Launch {
    /// Gives the interpreter.
    program: OsString,
    /// Gives the interpreter's arguments.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<OsString>,
}

/// Replaces this process with the interpreter. Returns only on failure.
pub(crate) fn launch(launch: &Launch) -> ExitCode {
    super::memory::volunteer_for_oom_kill();
    let Err(error) = execute(launch);
    crate::print_error(format_args!("cannot execute {}: {error}", launch.program.display()));
    ExitCode::from(126)
}

fn execute(launch: &Launch) -> io::Result<std::convert::Infallible> {
    // This process has opened nothing, but may have inherited the descriptor.
    let _ = nix::unistd::close(SOCKET_DESCRIPTOR);
    let socket = fcntl_dupfd_cloexec(io::stdin(), SOCKET_DESCRIPTOR)?;
    debug_assert_eq!(socket.as_raw_fd(), SOCKET_DESCRIPTOR);
    fcntl_setfd(&socket, FdFlags::empty())?;
    let mut command = Command::new(&launch.program);
    command.env(SOCKET_VARIABLE, rustix::fs::fstat(&socket)?.st_ino.to_string());
    command.env(CHILD_VARIABLE, std::process::id().to_string());
    for variable in NODE_PARENT_VARIABLES {
        command.env_remove(variable);
    }
    Err(command.args(&launch.arguments).stdin(Stdio::null()).exec())
}
