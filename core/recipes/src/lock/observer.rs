//! A stream that reports changes of leader in an election.

use std::pin::Pin;
use std::sync::{Arc, Mutex, OnceLock};
use std::task::{Context, Poll, ready};

use futures::Stream;
use pinfold_client::{AddWatchMode, Error, ErrorCode, EventKind, WatchEvent};
use pinfold_system::internal::lock;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;

use crate::base::retry::{Backoff, retry_on_disconnect};
use crate::base::session::{ErrorClass, classify, log_stopped, wait_for_connection};
use crate::base::znode::poll_stat;
use crate::lock::election::{Leader, read_leader};
use crate::lock::lock_queue::LockQueue;

/// The latest state of the election, unless it has been read.
type Unread = Arc<Mutex<Option<Option<Leader>>>>;

/// A stream of the successive leaders of an election. An item is `None` while the election has no
/// leader.
///
/// The observer survives session expiry. It stops when the client is closed or the server rejects a
/// request, which [`Observer::error`] reports. It keeps only the latest unread leader, so a slow
/// reader skips the earlier ones.
#[derive(Debug)]
pub struct Observer {
    unread: Unread,
    /// Receives a message after each change of `unread`, and closes when the task ends.
    changes: mpsc::Receiver<()>,
    renewed: Arc<Notify>,
    error: Arc<OnceLock<Error>>,
    task: JoinHandle<()>,
}

impl Observer {
    /// Waits for the next change of leader. The first call returns the current leader. This method
    /// is cancel safe.
    pub async fn next(&mut self) -> Option<Option<Leader>> {
        loop {
            self.changes.recv().await?;
            if let Some(leader) = lock(&self.unread).take() {
                return Some(leader);
            }
        }
    }

    /// Returns the error that stopped the observer, or `None` while it is running.
    pub fn error(&self) -> Option<Error> {
        self.error.get().cloned()
    }

    /// Waits until the observer switches to a new session. Returns immediately if it has switched
    /// since the last call. The future is cancel safe.
    pub fn renewed(&self) -> impl Future<Output = ()> + Send + use<> {
        let renewed = self.renewed.clone();
        async move { renewed.notified().await }
    }
}

impl Stream for Observer {
    type Item = Option<Leader>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        while ready!(self.changes.poll_recv(cx)).is_some() {
            if let Some(leader) = lock(&self.unread).take() {
                return Poll::Ready(Some(leader));
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for Observer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) fn observe(mut queue: LockQueue) -> Observer {
    let (sender, changes) = mpsc::channel(1);
    let unread = Unread::default();
    let latest = unread.clone();
    let renewed = Arc::new(Notify::new());
    let next_session = renewed.clone();
    let error = Arc::new(OnceLock::new());
    let cause = error.clone();
    let task = tokio::spawn(async move {
        let mut backoff = Backoff::new();
        let mut last_sent = None;
        while let Err(error) = watch_leader(&queue, &latest, &sender, &mut last_sent).await {
            match backoff.retry_across_sessions(&mut queue.client, error).await {
                Ok(true) => next_session.notify_one(),
                Ok(false) => {}
                Err(error) => {
                    let error = cause.get_or_init(|| error);
                    return log_stopped("the election observer", &queue.path, error);
                }
            }
        }
    });
    Observer { unread, changes, renewed, error, task }
}

/// Stores each leader in `unread` and notifies `sender`, until the session ends or a request fails.
/// `last_sent` is the most recently stored value.
async fn watch_leader(
    queue: &LockQueue,
    unread: &Unread,
    sender: &mpsc::Sender<()>,
    last_sent: &mut Option<Option<Leader>>,
) -> Result<(), Error> {
    let LockQueue { client, path, .. } = queue;
    let added =
        retry_on_disconnect(client, || client.add_watch(path, AddWatchMode::PersistentRecursive));
    let mut watch = added.await?;
    let mut states = client.states();
    loop {
        states.mark_unchanged();
        match read_leader(queue).await {
            Ok(leader) => {
                if last_sent.as_ref() != Some(&leader) {
                    *lock(unread) = Some(leader.clone());
                    // This fails if the reader has already been notified, or has been dropped.
                    let _ = sender.try_send(());
                    *last_sent = Some(leader);
                }
            }
            Err(error) if classify(&error) == ErrorClass::Connection => {
                wait_for_connection(client).await?;
                continue;
            }
            Err(error) => return Err(error),
        }
        loop {
            let leader = last_sent.as_ref().and_then(Option::as_ref);
            tokio::select! {
                event = watch.next() => match event {
                    Some(event) if affects_leader(&event, leader) => break,
                    Some(_) => {}
                    None => {
                        wait_for_connection(client).await?;
                        // The watch was removed. Return a retryable error, so that the caller adds
                        // the watch again.
                        return Err(Error::protocol(ErrorCode::ConnectionLoss));
                    }
                },
                changed = states.changed() => {
                    if changed.is_err() {
                        return Ok(());
                    }
                    // A persistent watch misses changes during a disconnect, so read the leader
                    // again.
                    wait_for_connection(client).await?;
                    break;
                }
                Err(denied) = poll_stat(client, path, |_| false) => return Err(denied),
                () = sender.closed() => return Ok(()),
            }
        }
    }
}

/// Returns `true` if `event` can indicate a change of leader. While the election has a leader, a
/// new candidate cannot cause such a change.
fn affects_leader(event: &WatchEvent, leader: Option<&Leader>) -> bool {
    match leader {
        None => event.kind == EventKind::Created,
        Some(leader) => event.path == leader.candidate && event.kind != EventKind::Created,
    }
}
