//! Shares the controlling terminal between pinfold's process group and the program's.
//!
//! Only the foreground process group can read from a terminal, and only that group receives Ctrl-C.

use std::fs::File;
use std::io;

use nix::sys::signal::{SigSet, Signal, kill, killpg, raise};
use nix::unistd::{Pid, getpgrp, getppid, getsid, tcgetpgrp, tcsetpgrp};
use tokio::signal::unix::{self, SignalKind, signal};

use super::signals::is_keyboard_signal;

/// The controlling terminal, shared with a program that runs in its own process group.
///
/// pinfold's process group stays in the foreground until the program tries to read from the
/// terminal. Note that pinfold's group can also contain a script or a pager.
pub(crate) struct Terminal {
    /// The terminal device, or `None` if there is no controlling terminal.
    file: Option<File>,
    /// The stream of `SIGTTIN` signals. The kernel sends this signal to a background process group
    /// when one of the group's processes reads from the terminal.
    read_requests: unix::Signal,
    /// The ID of the program's process group.
    program: Pid,
}

impl Terminal {
    /// Opens the controlling terminal, if there is one. Call this before the program starts.
    pub(crate) fn open() -> io::Result<Terminal> {
        Ok(Terminal {
            file: File::options().read(true).write(true).open("/dev/tty").ok(),
            read_requests: signal(SignalKind::from_raw(Signal::SIGTTIN as i32))?,
            program: Pid::from_raw(0),
        })
    }

    /// Sets the ID of the program's process group, which can later be moved to the foreground.
    pub(crate) fn set_program_group(&mut self, program: rustix::process::Pid) {
        self.program = Pid::from_raw(program.as_raw_nonzero().get());
    }

    /// Moves the program to the foreground. Returns `false` if pinfold does not own the terminal,
    /// as in a background job.
    fn lend(&self) -> bool {
        let Some(file) = &self.file else { return false };
        let foreground = tcgetpgrp(file);
        if foreground == Ok(getpgrp()) {
            set_foreground(file, self.program);
            return true;
        }
        foreground == Ok(self.program)
    }

    /// Moves pinfold's process group back to the foreground. Returns `false` and does nothing if
    /// the program is not in the foreground.
    ///
    /// For example, if a shell has taken over the terminal in the meantime, the shell stays in the
    /// foreground.
    fn take_back(&self) -> bool {
        let lent = self.file.as_ref().filter(|file| tcgetpgrp(file) == Ok(self.program));
        if let Some(file) = lent {
            set_foreground(file, getpgrp());
        }
        lent.is_some()
    }

    /// Takes the terminal back after the program has exited. `signal` is the signal that killed the
    /// program, if any.
    ///
    /// If the user pressed Ctrl-C while the program was in the foreground, only the program
    /// received the signal. We send the same signal to pinfold's process group, so that an
    /// enclosing script stops too.
    pub(crate) fn on_program_exit(&self, signal: Option<i32>) {
        if self.take_back()
            && let Some(signal) = signal.filter(|signal| is_keyboard_signal(*signal))
        {
            let _ = kill(Pid::from_raw(0), Signal::try_from(signal).ok());
        }
    }

    /// Moves pinfold's process group back to the foreground whenever one of its processes tries to
    /// read from the terminal. This future never completes.
    pub(crate) async fn handle_read_requests(&mut self) {
        loop {
            self.read_requests.recv().await;
            // `SIGTTIN` has stopped the other processes in pinfold's group. If we can take the
            // terminal back from the program, we resume them. Otherwise we stop the program too, so
            // that the whole job is stopped.
            let _ = if self.take_back() {
                kill(Pid::from_raw(0), Signal::SIGCONT)
            } else {
                killpg(self.program, Signal::SIGTSTP)
            };
        }
    }

    /// Handles a program that was stopped by `signal`. Returns `true` if the caller should resume
    /// the program.
    ///
    /// - If the program stopped because it accessed the terminal, we move it to the foreground. If
    ///   that fails, pinfold suspends itself as well.
    /// - After Ctrl-Z, pinfold suspends itself as well.
    /// - Any other stop is deliberate. The program stays stopped, and pinfold keeps its lock or
    ///   leadership.
    pub(crate) fn on_program_stopped(&self, signal: i32) -> bool {
        match Signal::try_from(signal) {
            // Ctrl-Z only reaches the foreground process group. If the program was in the
            // foreground, we must suspend pinfold's whole group ourselves. If pinfold was in the
            // foreground, its group has already received the signal.
            Ok(Signal::SIGTSTP) => suspend(self.take_back()),
            Ok(Signal::SIGTTIN | Signal::SIGTTOU) => {
                if !self.lend() {
                    if getsid(Some(getppid())) == getsid(None) {
                        suspend(true);
                    } else {
                        // The parent script has exited, so no shell will ever bring this job to the
                        // foreground.
                        let _ = killpg(self.program, Signal::SIGHUP);
                    }
                }
            }
            _ => return false,
        }
        true
    }
}

/// Suspends this process, or its whole group, until the shell resumes the job.
///
/// We use `SIGTTOU` because pinfold has handlers for `SIGTSTP` and `SIGTTIN`. Unlike `SIGSTOP`,
/// `SIGTTOU` has no effect if there is no shell to resume the job.
pub(crate) fn suspend(whole_group: bool) {
    let _ =
        if whole_group { kill(Pid::from_raw(0), Signal::SIGTTOU) } else { raise(Signal::SIGTTOU) };
}

/// Makes `group` the foreground process group of `terminal`.
fn set_foreground(terminal: &File, group: Pid) {
    // A background process that calls `tcsetpgrp` is stopped unless it blocks `SIGTTOU`.
    let mut stop = SigSet::empty();
    stop.add(Signal::SIGTTOU);
    let _ = stop.thread_block();
    // Ignore errors. If the terminal was closed, it does not matter which group is in the
    // foreground.
    let _ = tcsetpgrp(terminal, group);
    let _ = stop.thread_unblock();
}
