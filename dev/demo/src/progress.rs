//! Prints the demo's progress to standard error.

use std::io::IsTerminal;
use std::time::{Duration, Instant};

use crate::counts::Counts;

/// A status line that updates in place on a terminal. Elsewhere it is printed every two seconds.
pub(crate) struct Progress {
    pub(crate) started: Instant,
    is_terminal: bool,
    total: usize,
    last_shown: Option<Instant>,
    /// The time and the number of finished jobs when `rate` was last computed.
    last_sample: (Instant, usize),
    /// Finished jobs per second.
    rate: f64,
}

impl Progress {
    pub(crate) fn new(total: usize) -> Progress {
        let (started, is_terminal) = (Instant::now(), std::io::stderr().is_terminal());
        Progress {
            started,
            is_terminal,
            total,
            last_shown: None,
            last_sample: (started, 0),
            rate: 0.0,
        }
    }

    /// Prints an event on a line that the status line does not overwrite.
    pub(crate) fn log(&self, text: &str) {
        self.print(text, "\n");
    }

    /// Updates the status line, at a limited rate. `counts` is `None` if the server is unavailable.
    pub(crate) fn show(&mut self, master: &str, counts: Option<&Counts>) {
        let (interval_ms, end) = if self.is_terminal { (200, "") } else { (2_000, "\n") };
        if self.last_shown.is_some_and(|time| time.elapsed().as_millis() < interval_ms) {
            return;
        }
        self.last_shown = Some(Instant::now());
        let Some(Counts { waiting, assigned, done, dead, workers }) = counts else {
            return self.print("the server is unavailable; all processes are waiting", end);
        };
        let elapsed = self.last_sample.0.elapsed();
        if elapsed >= Duration::from_secs(1) {
            self.rate = done.saturating_sub(self.last_sample.1) as f64 / elapsed.as_secs_f64();
            self.last_sample = (Instant::now(), *done);
        }
        let master = if master.is_empty() { "none" } else { master };
        let dead = if *dead > 0 { format!(" · dead {dead}") } else { String::new() };
        let status = format!(
            "master {master} · workers {workers} · waiting {waiting} · assigned {assigned} · \
             done {done}/{}{dead} · {:.0} jobs/s",
            self.total, self.rate,
        );
        self.print(&status, end);
    }

    fn print(&self, text: &str, end: &str) {
        let clear = if self.is_terminal { "\r\x1b[K" } else { "" };
        eprint!("{clear}{:6.1}s  {text}{end}", self.started.elapsed().as_secs_f64());
    }
}
