//! Shows the progress of a long command on one line of standard error, if that is a terminal.

use std::io::{self, Write};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use pinfold_system::internal::lock;

use super::STDERR_IS_TERMINAL;

/// The time between two updates. A step that finishes sooner shows nothing.
const REFRESH_INTERVAL: Duration = Duration::from_millis(250);

/// The width of the progress line on the screen, or 0 if there is none.
static WIDTH: Mutex<usize> = Mutex::new(0);

/// One step of a command. Its line is erased when the value is dropped.
///
/// The default value shows nothing.
#[derive(Debug, Default)]
pub(crate) struct Progress {
    done: Arc<AtomicUsize>,
    /// The thread that draws the line. It exits when the sender is dropped.
    painter: Option<(mpsc::Sender<()>, JoinHandle<()>)>,
}

impl Progress {
    /// Starts a step whose work the caller reports with [`Progress::add`].
    pub(crate) fn counting(action: &'static str, total: Option<usize>) -> Progress {
        Progress::start(move |done| match total {
            Some(total) => format!("{action}: {done} of {total}"),
            None => format!("{action}: {done}"),
        })
    }

    /// Starts a step that shows only how long it has been running.
    pub(crate) fn timing(action: &'static str) -> Progress {
        Progress::start(move |_| action.to_owned())
    }

    /// Starts a step that calls `describe` with the reported count for each update.
    pub(crate) fn start(describe: impl Fn(usize) -> String + Send + 'static) -> Progress {
        if !*STDERR_IS_TERMINAL {
            return Progress::default();
        }
        let done = Arc::new(AtomicUsize::new(0));
        let started = Instant::now();
        let count = Arc::clone(&done);
        let (running, stopped) = mpsc::channel();
        let thread = std::thread::Builder::new().spawn(move || {
            while stopped.recv_timeout(REFRESH_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let seconds = started.elapsed().as_secs();
                draw(&format!("pinfold: {} ({seconds} s)", describe(count.load(Relaxed))));
            }
            drop(erase());
        });
        Progress { done, painter: thread.ok().map(|thread| (running, thread)) }
    }

    /// Reports that `count` more items are done.
    pub(crate) fn add(&self, count: usize) {
        self.done.fetch_add(count, Relaxed);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some((running, thread)) = self.painter.take() {
            drop(running);
            let _ = thread.join();
        }
    }
}

/// Erases the progress line. It is not drawn again until the returned guard is dropped.
pub(super) fn erase() -> MutexGuard<'static, usize> {
    let mut width = lock(&WIDTH);
    if *width > 0 {
        let blank = " ".repeat(std::mem::take(&mut *width));
        let _ = io::stderr().write_all(format!("\r{blank}\r").as_bytes());
    }
    width
}

fn draw(line: &str) {
    // A background job must not overwrite the shell's prompt.
    let foreground = rustix::termios::tcgetpgrp(io::stderr());
    if foreground.is_ok_and(|group| group != rustix::process::getpgrp()) {
        return;
    }
    let mut width = lock(&WIDTH);
    *width = line.len().max(*width);
    let _ = io::stderr().write_all(format!("\r{line:0$}", *width).as_bytes());
}
