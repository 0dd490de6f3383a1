//! Follows the data or the children of one znode as a sequence of states.
//!
//! A view has no background task. It reads when its consumer asks for the next state, so the states
//! that a slow callback skips cost nothing. The time between two such calls is that of a callback.

mod read;

use std::future::pending;
use std::time::Duration;

use pinfold_client::internal::has_pending_calls;
use pinfold_client::{Client, Error, SessionState, Stat, Watch};
use read::{Content, Part, Reading, Version};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::base::retry::Backoff;
use crate::base::session::{invalid_argument, log_stopped};
use crate::base::znode::poll_stat;
use crate::data::cache::CachedNode;

pub(super) const MAX_RETRY_DELAY: Duration = Duration::from_millis(400);
/// How often a view checks whether the calls that its callback has left behind are answered.
const SETTLE_INTERVAL: Duration = Duration::from_millis(20);

/// The successive states of a znode's data, or of its list of children.
#[derive(Debug)]
pub struct View<T> {
    client: Client,
    path: String,
    part: Part,
    convert: fn(Option<Content>) -> T,
    /// The first state, until it has been returned.
    first: Option<T>,
    /// The version of the latest read, or `None` if the znode did not exist.
    version: Option<Version>,
    /// The size of the latest read.
    bytes: usize,
    /// The watch of the latest read, or `None` if another read is due.
    watch: Option<Watch>,
    /// Has a new value if the connection has been lost since the latest read.
    states: watch::Receiver<SessionState>,
    /// Whether the next read is returned even if nothing has changed.
    must_repeat: bool,
    /// Slows down a callback that itself breaks the connection each time.
    repeats: Backoff,
    error: Option<Error>,
}

impl View<Option<CachedNode>> {
    /// Starts following the data of the znode at `path`, and waits for the first state.
    ///
    /// # Errors
    /// Returns the errors of [`crate::watch_data`].
    pub async fn of_data(client: &Client, path: &str) -> Result<Self, Error> {
        let convert = |content: Option<Content>| {
            content.map(|Content { data, stat, .. }| CachedNode { data, stat })
        };
        View::start(client, path, Part::Data, convert).await
    }
}

impl View<Vec<String>> {
    /// Starts following the children of the znode at `path`, and waits for the first state.
    ///
    /// # Errors
    /// Returns the errors of [`crate::watch_children`].
    pub async fn of_children(client: &Client, path: &str) -> Result<Self, Error> {
        let convert = |content: Option<Content>| content.map_or_else(Vec::new, |found| found.names);
        View::start(client, path, Part::Names, convert).await
    }
}

impl<T> View<T> {
    async fn start(
        client: &Client,
        path: &str,
        part: Part,
        convert: fn(Option<Content>) -> T,
    ) -> Result<View<T>, Error> {
        check_watched_path(path)?;
        let session = client.living();
        let mut view = View {
            client: session.clone(),
            path: path.to_owned(),
            part,
            convert,
            first: None,
            version: None,
            bytes: 0,
            watch: None,
            states: session.states(),
            must_repeat: false,
            repeats: Backoff::new(),
            error: None,
        };
        let is_connecting = session.state() == SessionState::Connecting;
        let first = tokio::select! {
            biased;
            state = view.read() => state?,
            Err(error) = session.connected(), if is_connecting => return Err(error),
        };
        view.first = Some(first);
        Ok(view)
    }

    /// Waits until the znode has changed since the last call, and returns its state. Also returns
    /// if a lost connection may have failed the work on the last state. This method is cancel safe.
    ///
    /// # Errors
    /// Returns an error if a read is rejected or the client is closed.
    pub async fn next(&mut self) -> Result<T, Error> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        self.next_change().await.inspect_err(|error| {
            log_stopped("the watch", &self.path, error);
            self.error = Some(error.clone());
        })
    }

    /// Returns the error with which [`View::next`] has failed, if it has.
    pub fn error(&self) -> Option<Error> {
        self.error.clone()
    }

    async fn next_change(&mut self) -> Result<T, Error> {
        let reported = self.version;
        loop {
            self.wait_until_stale().await?;
            if self.must_repeat {
                self.repeats.wait().await;
            } else {
                self.repeats.reset();
            }
            let state = self.read().await?;
            if std::mem::take(&mut self.must_repeat) || self.version != reported {
                return Ok(state);
            }
        }
    }

    async fn wait_until_stale(&mut self) -> Result<(), Error> {
        let Some(watch) = &mut self.watch else { return Ok(()) };
        let has_changed =
            |stat: Option<Stat>| stat.map(|stat| self.part.version(&stat)) != self.version;
        tokio::select! {
            biased;
            () = wait_for_spoiled_callback(&self.client, &mut self.states) => {
                self.must_repeat = true;
            }
            _ = watch.next() => {}
            changed = poll_stat(&self.client, &self.path, has_changed) => changed?,
        }
        self.watch = None;
        Ok(())
    }

    /// Reads the current state, in a new session if necessary.
    async fn read(&mut self) -> Result<T, Error> {
        let mut backoff = Backoff::with_max_delay(MAX_RETRY_DELAY);
        let Reading { content, watch } = loop {
            match self.part.read(&self.client, &self.path, self.bytes).await {
                Ok(reading) => break reading,
                Err(error) => backoff.retry_across_sessions(&mut self.client, error).await?,
            };
        };
        self.version = content.as_ref().map(|content| self.part.version(&content.stat));
        self.bytes = content.as_ref().map_or(0, |content| content.bytes);
        self.watch = Some(watch);
        self.states = self.client.states();
        Ok((self.convert)(content))
    }
}

/// Returns `INVALID_ARGUMENT` if `path` is not a valid znode path.
pub(super) fn check_watched_path(path: &str) -> Result<(), Error> {
    pinfold_client::path::validate(path)
        .map_err(|error| invalid_argument(format!("cannot watch {path:?}: {error}")))
}

/// Completes if the connection was lost during the callback that has just returned, or is lost
/// before the server has answered its calls. A callback can leave calls behind that are
/// asynchronous, or that have timed out on a silent connection.
pub(super) async fn wait_for_spoiled_callback(
    client: &Client,
    states: &mut watch::Receiver<SessionState>,
) {
    // A binding sends the calls of a callback in a batch, shortly after it has returned.
    let sent_by = (Instant::now() + SETTLE_INTERVAL).into_std();
    let answered = async {
        while has_pending_calls(client) && client.last_contact() < sent_by {
            sleep(SETTLE_INTERVAL).await;
        }
    };
    tokio::select! {
        biased;
        _ = states.changed() => {}
        () = answered => pending().await,
    }
}
