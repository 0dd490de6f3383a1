//! Commands that connect to the servers as a client.
//!
//! These cover znodes, ensemble status, locks, elections and task queues. Each command is an async
//! function that returns an exit status. [`run`] drives it on a single-threaded runtime and turns a
//! [`Failure`] into an error message and an exit status.

mod child;
mod contenders;
mod credentials;
mod duration;
mod ensemble;
mod follow;
mod guard;
mod holder;
mod holders;
mod lock;
mod notice;
mod orphans;
mod queue;
mod session;
mod shell;
mod signals;
mod terminal;
mod text;
mod znodes;

use std::process::ExitCode;

pub(crate) use child::{Guarded, clone_stdio, guarded, self_exe};
pub(crate) use contenders::{InspectArgs, why};
pub(crate) use duration::parse_duration;
pub(crate) use ensemble::{EnsembleCommand, HandOver, ensemble, hand_over};
pub(crate) use follow::{Follow, follow};
pub(crate) use guard::{GIVE_NOTICE, Guard, guard, send as send_streams};
pub(crate) use holders::{Holders, holders};
pub(crate) use lock::{Elect, Lock, elect, lock};
pub(crate) use notice::NOTICE_WANTED;
pub(crate) use orphans::HAS_KERNEL_SUPPORT;
pub(crate) use queue::{QueueCommand, run as queue};
pub(crate) use session::{Session, close};
pub(crate) use shell::{Shell, shell};
pub(crate) use signals::Signals;
pub(crate) use znodes::{ZnodeCommand, znodes};

/// An error that ends a client command. The variant determines the exit status.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// A request failed, or no server could be reached.
    #[error("{}", with_flag_names(&.0.to_string()))]
    Client(#[from] pinfold_client::Error),
    /// A request failed. The string is the path that the command was working on.
    #[error("{}", format_path_error(.0, .1))]
    AtPath(String, pinfold_client::Error),
    /// Any other error, such as an invalid argument or a failure to access a file or the terminal.
    #[error("{0}")]
    System(String),
    /// The command stopped waiting, for example for a lock that another client holds.
    #[error("{0}")]
    Timeout(String),
    /// The lock, leadership or session was lost. Any child program has been stopped.
    #[error("{0}")]
    Lost(String),
    /// The program to run was not found.
    #[error("{0}")]
    ProgramNotFound(String),
}

/// Replaces the names of the client's options in `message` with the flags that set them.
fn with_flag_names(message: &str) -> String {
    const FLAGS: [(&str, &str); 6] = [
        (" default_acl", " --default-acl"),
        (" max_request", " --max-request-bytes"),
        (" tls_ca_file", " --tls-ca"),
        (" tls_cert_file", " --tls-cert"),
        (" tls_key_file", " --tls-key"),
        (" tls_server_name", " --tls-server-name"),
    ];
    FLAGS.iter().fold(message.to_owned(), |text, (option, flag)| text.replace(option, flag))
}

/// Formats `error` with the path that the user typed. If the error concerns a different znode, that
/// znode's path is appended in brackets.
fn format_path_error(raw_path: &str, error: &pinfold_client::Error) -> String {
    let message = format!("{raw_path}: {}: {}", error.name(), with_flag_names(error.message()));
    match error.path() {
        Some(path) if path != raw_path => format!("{message} [{path}]"),
        _ => message,
    }
}

impl Failure {
    /// Returns the exit status, following the conventions of timeout(1) and `sysexits.h`.
    fn exit_code(&self) -> u8 {
        match self {
            Failure::Client(_) | Failure::AtPath(..) | Failure::System(_) => 125,
            Failure::Timeout(_) => 124,
            Failure::Lost(_) => 75,
            Failure::ProgramNotFound(_) => 127,
        }
    }
}

/// Help text on child processes and exit statuses, shared by `lock` and `elect`.
pub(crate) const CHILD_HELP: &str = "\
pinfold also manages the processes that CMD starts. When CMD exits, on its own or because of a \
forwarded signal, pinfold asks the rest of its process group to stop and waits up to 30 seconds \
before killing it. A daemon in its own session may keep running. If the lock or leadership is \
lost, or if pinfold dies (even from SIGKILL or lack of memory), all of these processes are killed, \
including daemons. A second pinfold process, the parent of CMD, does this well before the session \
times out and another client can take over.

pinfold cannot kill processes of other users (sudo), processes that CMD starts through another \
service (cron, systemd, containers), or processes blocked on an unresponsive disk or network \
drive. If both pinfold processes are killed at the same time, only CMD itself is killed. On \
macOS, pinfold may also miss a process that leaves the process group and loses its parent within \
0.1 seconds, as a daemon does.

Exit status:
  the exit status of CMD, or 128 plus the signal number if a signal killed it
  75   the lock or leadership was lost, and CMD was stopped
  124  `lock` timed out waiting for another holder to release the lock
  125  the command failed: the servers are unreachable or rejected a request
  126  CMD cannot be executed
  127  CMD was not found";

/// Runs a command to completion and returns its exit code. A failure is printed to standard error.
pub(crate) fn run(work: impl Future<Output = Result<u8, Failure>>) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = runtime.map_err(|error| Failure::System(error.to_string())).and_then(|runtime| {
        let outcome = runtime.block_on(work);
        // Do not wait for blocking tasks, which may be stuck in a DNS lookup or in a write to
        // standard error.
        runtime.shutdown_background();
        outcome
    });
    match outcome {
        Ok(status) => ExitCode::from(status),
        Err(failure) => {
            crate::print_error(&failure);
            ExitCode::from(failure.exit_code())
        }
    }
}
