//! Background syncs, which let the owner of a file do other work while the disk is busy.

use std::fs::File;
use std::io;
use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use pinfold_system::internal::lock;

/// Syncs the data of `file` and returns how long the sync took.
pub(crate) fn sync(file: &File) -> io::Result<Duration> {
    let start = Instant::now();
    file.sync_data()?;
    Ok(start.elapsed())
}

/// A handle to a thread that syncs one file on request. The thread exits when the handle is
/// dropped.
#[derive(Debug)]
pub(crate) struct Syncer {
    requests: Sender<()>,
    results: Receiver<io::Result<Duration>>,
    /// The task to wake when the sync ends.
    waker: Arc<Mutex<Option<Waker>>>,
    is_busy: bool,
}

impl Syncer {
    pub(crate) fn new(file: Arc<File>) -> io::Result<Syncer> {
        let (requests, request_rx) = channel();
        let (result_tx, results) = channel();
        let waker = Arc::new(Mutex::new(None::<Waker>));
        let waiting = waker.clone();
        let work = move || {
            while request_rx.recv().is_ok() && result_tx.send(sync(&file)).is_ok() {
                let waker = lock(&waiting).take();
                if let Some(waker) = waker {
                    waker.wake();
                }
            }
        };
        thread::Builder::new().name("pinfold-sync".to_owned()).spawn(work)?;
        Ok(Syncer { requests, results, waker, is_busy: false })
    }

    /// Starts a background sync. Returns `false` if a sync is already in progress or the thread has
    /// exited.
    pub(crate) fn begin(&mut self) -> bool {
        let started = !self.is_busy && self.requests.send(()).is_ok();
        self.is_busy |= started;
        started
    }

    /// Waits for the background sync and returns its result, or `None` if no sync was started.
    pub(crate) fn wait(&mut self) -> Option<io::Result<Duration>> {
        if !std::mem::take(&mut self.is_busy) {
            return None;
        }
        Some(self.results.recv().unwrap_or_else(|_| Err(exited())))
    }

    /// Like [`wait`](Self::wait), but does not block.
    pub(crate) fn poll(&mut self, context: &Context<'_>) -> Option<Poll<io::Result<Duration>>> {
        if !self.is_busy {
            return None;
        }

        // Register the waker before looking for the result. The thread sends the result before it
        // takes the waker, so no wake-up is lost.
        *lock(&self.waker) = Some(context.waker().clone());
        let result = match self.results.try_recv() {
            Err(TryRecvError::Empty) => return Some(Poll::Pending),
            received => received.unwrap_or_else(|_| Err(exited())),
        };
        self.is_busy = false;
        Some(Poll::Ready(result))
    }
}

fn exited() -> io::Error {
    io::Error::other("the background sync thread exited unexpectedly")
}
