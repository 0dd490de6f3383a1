//! Starts, supervises and stops the program that `lock`, `elect` or `queue work` runs.
//!
//! The program is not a direct child of pinfold. It runs under a guard process, which kills the
//! program if pinfold dies or stalls. See the [`guard`] module for the protocol between pinfold and
//! the guard.

use std::ffi::OsString;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{ExitCode, ExitStatus, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use clap::Args;
use pinfold_client::Client;
use pinfold_system::{descendants, monotonic_time};
use rustix::io::Errno;
use rustix::net::{Shutdown, shutdown};
use rustix::process::{Pid, Signal, getpid, getppid};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use super::Failure;
use super::credentials::Inheritance;
use super::guard::{self, DETACH, Streams, kill_descendants};
use super::orphans::{adopt_orphans, die_with_parent};
use super::session::grace_period;
use super::terminal::Terminal;

/// Arguments of the hidden `guarded` command, which runs a program under a guard process. If the
/// guard exits for any reason, the program is killed.
#[derive(Debug, Args)]
pub(crate) struct Guarded {
    /// Gives the process ID of the guard.
    parent: u32,
    /// Gives the program to run and its arguments.
    #[arg(trailing_var_arg = true, allow_hyphen_values = true, required = true)]
    program: Vec<OsString>,
}

/// Asks the kernel to kill this process when the guard exits (Linux only), then replaces this
/// process with the program.
pub(crate) fn guarded(arguments: &Guarded) -> ExitCode {
    let guard = i32::try_from(arguments.parent).ok().and_then(Pid::from_raw);
    if die_with_parent().is_err() || getppid() != guard {
        return ExitCode::from(125);
    }
    let Some((program, rest)) = arguments.program.split_first() else {
        return ExitCode::from(125);
    };
    // `exec` returns only on failure.
    let error = std::process::Command::new(program).args(rest).exec();
    crate::print_error(format_args!("{}: {error}", program.display()));
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}

/// Checks that the program exists, so that a mistyped name fails before any task is claimed.
pub(crate) fn check_program_exists(argv: &[OsString]) -> Result<(), Failure> {
    let Some(program) = argv.first() else { return Ok(()) };
    match which::which(program) {
        // If `PATH` is unset, `exec` falls back to the system's default search path.
        Ok(_) | Err(which::Error::CannotGetCurrentDirAndPathListEmpty) => Ok(()),
        Err(error) => Err(Failure::ProgramNotFound(format!("{}: {error}", program.display()))),
    }
}

/// Returns a path to the running `pinfold` executable.
///
/// An upgrade can replace or delete the executable while pinfold waits for a lock. On Linux, the
/// returned path stays valid in that case.
///
/// A process that is started through this path has the name `exe`. As a result, the guard processes
/// survive if a user kills every process named `pinfold`.
pub(crate) fn self_exe() -> io::Result<PathBuf> {
    if cfg!(target_os = "linux") {
        Ok(PathBuf::from("/proc/self/exe"))
    } else {
        std::env::current_exe()
    }
}

/// Returns the descendants that pinfold already had before starting its first program.
///
/// Such processes exist if a script starts pinfold with `exec`, because pinfold then inherits the
/// script's children.
fn inherited_children() -> &'static [Pid] {
    static INHERITED: OnceLock<Vec<Pid>> = OnceLock::new();
    INHERITED.get_or_init(|| descendants(getpid(), &[]))
}

/// Duplicates the standard input, output and error of this process.
#[expect(clippy::disallowed_methods, reason = "only the program writes to the duplicates")]
pub(crate) fn clone_stdio() -> io::Result<Streams> {
    Ok([
        io::stdin().as_fd().try_clone_to_owned()?,
        io::stdout().as_fd().try_clone_to_owned()?,
        io::stderr().as_fd().try_clone_to_owned()?,
    ])
}

/// How long the rest of the process group may take to stop after the program has exited.
const STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long to wait for killed processes to disappear. If a process remains after this time, we
/// assume that it is a zombie that will never be reaped.
const REAP_TIMEOUT: Duration = Duration::from_secs(1);
/// How often to check whether the process group is empty. Polling is needed because only a parent
/// is notified when a process exits.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// A running program, together with all processes that it starts.
pub(crate) struct Program {
    /// The client whose session holds the lock, leadership or task.
    client: Client,
    /// The program's parent process, which kills the program and its descendants if pinfold dies.
    guard: Child,
    /// The control socket to the guard process.
    socket: Arc<UnixStream>,
    /// The background task that keeps extending the guard's deadline while the session is alive.
    lease_task: JoinHandle<()>,
    /// The ID of the program's process group, or `None` after cleanup. The system can reuse the ID
    /// once the group is empty.
    group: Option<Pid>,
    /// The program's exit status, or `None` until the program has exited.
    status: Option<ExitStatus>,
    terminal: Option<Terminal>,
    /// Whether the program has been asked to stop. If so, pinfold does not send another stop
    /// signal, because many programs exit immediately on a second signal.
    is_stop_requested: bool,
    /// The deadline for killing any processes that are left in the process group after the program
    /// exits.
    deadline: Option<Instant>,
}

impl Program {
    /// Starts the program under `client`'s session, adding `variables` to its environment.
    ///
    /// If `streams` is `None`, the program inherits pinfold's standard streams. In that case,
    /// pinfold moves the program to the foreground when the program tries to read from the
    /// terminal.
    pub(crate) async fn start(
        client: &Client,
        argv: &[OsString],
        inheritance: Inheritance,
        variables: &[(&str, String)],
        streams: Option<Streams>,
    ) -> Result<Program, Failure> {
        let failed = |error| Failure::System(format!("cannot start the program: {error}"));
        let (mut terminal, streams) = match streams {
            Some(streams) => (None, streams),
            None => (Some(Terminal::open().map_err(failed)?), clone_stdio().map_err(failed)?),
        };
        inherited_children();
        let (socket, guard_socket) = std::os::unix::net::UnixStream::pair().map_err(failed)?;
        let mut command = Command::new(self_exe().map_err(failed)?);
        command.args(["guard", "--"]).args(argv);
        inheritance.apply(&mut command);
        command.envs(variables.iter().map(|(name, value)| (name, value)));
        command.stdin(OwnedFd::from(guard_socket)).stdout(Stdio::null()).process_group(0);
        // If the guard dies, pinfold must be able to find the program's descendants.
        adopt_orphans();
        let guard = command.spawn().map_err(failed)?;
        // `command` still owns a copy of the guard's socket. We must close that copy. Otherwise, we
        // would not see EOF when the guard exits.
        drop(command);
        guard::send(&socket, &streams).map_err(failed)?;
        socket.set_nonblocking(true).map_err(failed)?;
        let socket = Arc::new(UnixStream::from_std(socket).map_err(failed)?);
        // Send the guard its first deadline right away. The guard needs a deadline even if pinfold
        // is suspended immediately after the program starts.
        renew_lease(client, &socket);
        let group = read_from_guard(&socket).await.and_then(Pid::from_raw);
        // The guard's reply shows that it has received the streams.
        drop(streams);
        if group.is_none() {
            return Err(Failure::System(
                "cannot start the program: its guard process exited".to_owned(),
            ));
        }
        if let Some((terminal, group)) = terminal.as_mut().zip(group) {
            terminal.set_program_group(group);
        }
        let lease_client = client.clone();
        let lease_socket = Arc::clone(&socket);
        let lease_task = tokio::spawn(async move {
            while renew_lease(&lease_client, &lease_socket) {
                tokio::time::sleep(lease_client.session_timeout() / 10).await;
            }
        });
        Ok(Program {
            client: client.clone(),
            guard,
            socket,
            lease_task,
            group,
            status: None,
            terminal,
            is_stop_requested: false,
            deadline: None,
        })
    }

    /// Waits for the program and the rest of its process group to exit.
    ///
    /// Processes that outlive the program are asked to stop, and are killed after [`STOP_TIMEOUT`].
    /// This method is cancel safe.
    pub(crate) async fn wait(&mut self) -> ExitStatus {
        let status = self.wait_for_exit().await;
        while self.group_has_processes() {
            if !self.is_stop_requested {
                self.signal(Signal::TERM);
            }
            let deadline = *self.deadline.get_or_insert_with(|| Instant::now() + STOP_TIMEOUT);
            if Instant::now() >= deadline + REAP_TIMEOUT {
                break;
            }
            if Instant::now() >= deadline {
                self.signal(Signal::KILL);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        // Tell the guard to exit without killing anything. Daemons that have started their own Unix
        // session keep running.
        send_to_guard(&self.socket, DETACH);
        self.clean_up(status.signal()).await;
        status
    }

    /// Sends `SIGTERM`, waits up to `grace`, and then kills the program and all its descendants.
    ///
    /// This includes daemons that have started their own session. None of these processes is
    /// running when this method returns.
    pub(crate) async fn stop(&mut self, grace: Duration) {
        self.signal(Signal::TERM);
        let end = async {
            self.wait_for_exit().await;
            while self.group_has_processes() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        let _ = timeout(grace, end).await;
        // The guard treats EOF as the death of pinfold and kills all remaining processes.
        let _ = shutdown(&self.socket, Shutdown::Write);
        self.clean_up(None).await;
    }

    /// Waits for the program itself to exit, and handles shell job control in the meantime.
    async fn wait_for_exit(&mut self) -> ExitStatus {
        loop {
            if let Some(status) = self.status {
                return status;
            }
            let message = tokio::select! {
                biased;
                message = read_from_guard(&self.socket) => message,
                () = handle_read_requests(self.terminal.as_mut()) => continue,
            };
            let Some(status) = message.map(ExitStatus::from_raw) else {
                // The guard was killed. The program is killed whenever the guard dies, so it is
                // dead too.
                self.signal(Signal::KILL);
                kill_descendants(inherited_children()).await;
                self.status = Some(ExitStatus::from_raw(Signal::KILL.as_raw()));
                continue;
            };
            match (status.stopped_signal(), &self.terminal) {
                (None, _) => self.status = Some(status),
                (Some(signal), Some(terminal)) if terminal.on_program_stopped(signal) => {
                    self.resume()
                }
                (Some(_), _) => {}
            }
        }
    }

    /// Resumes the stopped program if the session is still alive. If the session has expired, the
    /// program stays stopped, and the caller will soon be notified of the loss.
    fn resume(&mut self) {
        if renew_lease(&self.client, &self.socket)
            && let Some(group) = self.group
        {
            let _ = rustix::process::kill_process_group(group, Signal::CONT);
        }
    }

    /// Waits for the guard to exit and takes the terminal back. `signal` is the signal that killed
    /// the program, if any.
    async fn clean_up(&mut self, signal: Option<i32>) {
        let _ = timeout(REAP_TIMEOUT, self.guard.wait()).await;
        // Processes that outlived the guard were reparented to pinfold. Reap any that have exited.
        while let Ok(Some(_)) = rustix::process::wait(rustix::process::WaitOptions::NOHANG) {}
        self.group = None;
        if let Some(terminal) = &self.terminal {
            terminal.on_program_exit(signal);
        }
    }

    /// Sends `signal` to the program's process group.
    pub(crate) fn signal(&mut self, signal: Signal) {
        self.is_stop_requested |= signal != Signal::TSTP;
        if let Some(group) = self.group {
            // This fails if the whole group has already exited, which is harmless.
            let _ = rustix::process::kill_process_group(group, signal);
        }
    }

    /// Returns `true` if the process group is not empty. Call this only after the program itself
    /// has exited.
    fn group_has_processes(&self) -> bool {
        let found = self.group.map(rustix::process::test_kill_process_group);
        found.is_some_and(|found| found != Err(Errno::SRCH))
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.lease_task.abort();
        // The guard kills the descendants that have left the process group.
        self.signal(Signal::KILL);
        if let Some(terminal) = &self.terminal {
            terminal.on_program_exit(None);
        }
    }
}

/// Reads the next message from the guard, or returns `None` if the guard has exited.
///
/// This function is cancel safe, because the four bytes of a message arrive together.
async fn read_from_guard(socket: &UnixStream) -> Option<i32> {
    let mut number = [0; 4];
    loop {
        socket.readable().await.ok()?;
        match socket.try_read(&mut number) {
            Ok(4) => return Some(i32::from_ne_bytes(number)),
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            _ => return None,
        }
    }
}

/// Sends an eight-byte message to the guard. Errors are ignored, because the write can only fail if
/// the guard is dead. While the guard is alive, the socket buffer always has room.
fn send_to_guard(socket: &UnixStream, message: u64) {
    let _ = rustix::io::write(socket, &message.to_ne_bytes());
}

/// Sends the guard a new deadline for killing the program. Returns `false` if that deadline has
/// already passed.
///
/// The deadline only takes effect if pinfold is suspended. A running pinfold stops the program
/// itself, slightly before the deadline.
fn renew_lease(client: &Client, socket: &UnixStream) -> bool {
    // Read the guard's clock before computing the remaining time. If pinfold is suspended between
    // the two steps, the deadline then ends up too early. The opposite order would make the
    // deadline too late, which is less safe.
    let now = monotonic_time();
    let remaining = client.expires_at().saturating_duration_since(std::time::Instant::now());
    let remaining = remaining.saturating_sub(grace_period(client) / 2);
    send_to_guard(socket, u64::try_from((now + remaining).as_millis()).unwrap_or(u64::MAX));
    !remaining.is_zero()
}

async fn handle_read_requests(terminal: Option<&mut Terminal>) {
    match terminal {
        Some(terminal) => terminal.handle_read_requests().await,
        None => std::future::pending().await,
    }
}

/// Converts `status` to an exit code as a shell does, using 128 plus the signal number for a
/// process that was killed by a signal.
pub(crate) fn exit_code(status: ExitStatus) -> u8 {
    let code = status.code().or_else(|| status.signal().map(|signal| 128 + signal));
    code.and_then(|code| u8::try_from(code).ok()).unwrap_or(u8::MAX)
}
