//! Lets a test wait for a warning, which is the only sign that a recipe is repeating a request.

use std::cell::RefCell;
use std::io::{self, Write};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

thread_local! {
    static SENDER: RefCell<Option<UnboundedSender<String>>> = const { RefCell::new(None) };
}

/// The warnings of the current thread, which runs all jobs of a `#[tokio::test]`.
pub(crate) struct Warnings(UnboundedReceiver<String>);

impl Warnings {
    /// Starts collecting warnings.
    pub(crate) fn collect() -> Warnings {
        // The subscriber is global, because tracing caches for all threads whether a call site is
        // enabled. Only the first test installs it.
        let subscriber = tracing_subscriber::fmt().with_max_level(tracing::Level::WARN);
        let _ = subscriber.with_ansi(false).with_writer(|| ThreadWriter).try_init();
        let (sender, receiver) = unbounded_channel();
        SENDER.set(Some(sender));
        Warnings(receiver)
    }

    /// Waits for the next warning that contains `text`.
    pub(crate) async fn wait_for(&mut self, text: &str) {
        self.next_with(text).await;
    }

    /// Returns the next warning that contains `text`.
    pub(crate) async fn next_with(&mut self, text: &str) -> String {
        loop {
            let line = self.0.recv().await.expect("the thread has one collector");
            if line.contains(text) {
                return line;
            }
        }
    }

    /// Returns the unread warnings that contain `text`, without waiting.
    pub(crate) fn take(&mut self, text: &str) -> Vec<String> {
        std::iter::from_fn(|| self.0.try_recv().ok()).filter(|line| line.contains(text)).collect()
    }
}

struct ThreadWriter;

impl Write for ThreadWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(sender) = SENDER.with_borrow(Clone::clone) {
            let _ = sender.send(String::from_utf8_lossy(line).into_owned());
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
