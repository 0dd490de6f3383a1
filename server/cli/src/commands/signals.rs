//! Signal handling for client commands and the programs that they run.

use std::future::poll_fn;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus};
use std::task::Poll;

use pinfold_system::is_signal_ignored;
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind, signal};

use super::Failure;
use super::child::exit_code;
use super::terminal::suspend;

/// The signals that ask a command to exit.
pub(crate) const SHUTDOWN_SIGNALS: [Signal; 2] = [Signal::INT, Signal::TERM];
/// The signals that pinfold forwards to a child program. The terminal does not normally send these
/// signals to the program, because the program runs in its own process group.
pub(crate) const FORWARDED_SIGNALS: [Signal; 5] =
    [Signal::INT, Signal::TERM, Signal::QUIT, Signal::HUP, Signal::TSTP];

/// A listener for a set of signals.
///
/// Registering a listener permanently disables the default action of these signals in this process.
/// From then on, any code that waits must also poll the listener. Otherwise, a signal cannot
/// interrupt the wait.
pub(crate) struct Signals {
    streams: Vec<(Signal, unix::Signal)>,
}

impl Signals {
    pub(crate) fn listen(signals: &[Signal]) -> Result<Signals, Failure> {
        let mut streams = Vec::new();
        for &kind in signals {
            // If our parent process set a signal to be ignored, as nohup(1) does, we do not install
            // a handler for it. The program then ignores the signal too. Shutdown signals are
            // always handled.
            if SHUTDOWN_SIGNALS.contains(&kind) || !is_signal_ignored(kind) {
                let stream = signal(SignalKind::from_raw(kind.as_raw()));
                streams.push((kind, stream.map_err(|error| Failure::System(error.to_string()))?));
            }
        }
        Ok(Signals { streams })
    }

    /// Waits for the next signal, including one that arrived before this call. This method is
    /// cancel safe.
    pub(crate) async fn next(&mut self) -> Signal {
        poll_fn(|context| {
            let mut streams = self.streams.iter_mut();
            streams
                .find_map(|(signal, stream)| {
                    stream.poll_recv(context).is_ready().then_some(*signal)
                })
                .map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    /// Waits for a signal that asks pinfold to exit.
    ///
    /// Only use this method while no child program is running. On Ctrl-Z, this method suspends only
    /// pinfold, so a child program would keep running.
    pub(crate) async fn next_shutdown(&mut self) -> Signal {
        loop {
            match self.next().await {
                Signal::TSTP => suspend(false),
                signal => return signal,
            }
        }
    }
}

/// Returns the status of a process that was killed by `signal`.
pub(crate) fn killed_by(signal: Signal) -> ExitStatus {
    ExitStatus::from_raw(signal.as_raw())
}

/// Returns the exit code that corresponds to `status`. If `status` shows that a process was killed
/// by `SIGINT` or `SIGQUIT`, this function instead kills pinfold with the same signal.
///
/// This matters when pinfold runs in a shell script. After Ctrl-C, the shell aborts the script only
/// if the signal actually killed the command. Exiting with code 130 is not enough.
pub(crate) fn propagate_status(status: ExitStatus) -> u8 {
    let code = exit_code(status);
    if let Some(signal) = status.signal().filter(|signal| is_keyboard_signal(*signal)) {
        // Our own signal handler would catch the signal. We therefore `exec` a shell, which
        // restores the default action, and let the shell send the signal to itself.
        let script = format!("ulimit -c 0; kill -{signal} $$; exit {code}");
        let _ = Command::new("sh").args(["-c", &script]).exec();
    }
    code
}

/// Returns `true` if `signal` is one that Ctrl-C or Ctrl-\ sends.
pub(crate) fn is_keyboard_signal(signal: i32) -> bool {
    [Signal::INT, Signal::QUIT].iter().any(|key| key.as_raw() == signal)
}
