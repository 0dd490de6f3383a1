//! Keeps a worker's copy of the other versions current by reading only those that have changed.
//!
//! One worker of every version follows all the others. If each of them read every version after
//! each event, restarting one worker would cost the square of the number of versions.

use std::collections::{BTreeMap, BTreeSet};

use pinfold_client::{AddWatchMode, Client, Error, SessionState, Watch};
use tokio::sync::{Mutex, watch};

use crate::base::znode::parent;
use crate::jobs::app::host::versions::{StoredVersion, Version, read_versions};
use crate::jobs::layout::Layout;

/// A watch on the versions under a root, which lasts for one connection.
pub(super) struct VersionWatch {
    client: Client,
    state: Mutex<State>,
}

struct State {
    layout: Layout,
    /// The path of the worker's znode in its own version.
    member: String,
    events: Watch,
    /// A restored watch would not report what has changed during a disconnect.
    session: watch::Receiver<SessionState>,
    /// The other versions, by path.
    known: BTreeMap<String, StoredVersion>,
    /// The paths of the versions that have changed since they were read.
    stale: BTreeSet<String>,
    /// Whether there is a change that [`VersionWatch::next_change`] has not reported.
    has_changed: bool,
    /// Whether the watch may have missed a change.
    has_ended: bool,
}

impl VersionWatch {
    /// Reads the versions other than `version`, and watches them and the worker's znode `member`.
    pub(super) async fn start(
        client: &Client,
        layout: &Layout,
        version: &Version,
        member: &str,
    ) -> Result<VersionWatch, Error> {
        let mut session = client.states();
        session.mark_unchanged();
        let mode = AddWatchMode::PersistentRecursive;
        let events = client.add_watch(&layout.versions(), mode).await?;
        let others = version.others(client).await?;
        let state = State {
            layout: layout.clone(),
            member: member.to_owned(),
            events,
            session,
            known: others.into_iter().map(|other| (other.path.clone(), other)).collect(),
            stale: BTreeSet::new(),
            has_changed: false,
            has_ended: false,
        };
        Ok(VersionWatch { client: client.clone(), state: Mutex::new(state) })
    }

    /// Returns the other versions, or `None` if the watch has ended.
    ///
    /// An event precedes the replies to later requests, so the result is at least as recent as the
    /// last reply that the worker has received.
    pub(super) async fn others(&self) -> Result<Option<Vec<StoredVersion>>, Error> {
        let state = &mut *self.state.lock().await;
        state.take_events();
        if state.has_ended {
            return Ok(None);
        }
        let found = read_versions(&self.client, state.stale.clone()).await?;
        for path in std::mem::take(&mut state.stale) {
            state.known.remove(&path);
        }
        state.known.extend(found.into_iter().map(|other| (other.path.clone(), other)));
        Ok(Some(state.known.values().cloned().collect()))
    }

    /// Waits for a change of the worker's znode or of another version. Returns `false` if the watch
    /// has ended.
    pub(super) async fn next_change(&mut self) -> bool {
        let state = self.state.get_mut();
        loop {
            // One look covers the changes that have already been reported.
            state.take_events();
            if state.has_ended || std::mem::take(&mut state.has_changed) {
                return !state.has_ended;
            }
            tokio::select! {
                biased;
                _ = state.session.changed() => state.has_ended = true,
                event = state.events.next() => match event {
                    Some(event) => state.on_event(&event.path),
                    None => state.has_ended = true,
                },
            }
        }
    }
}

impl State {
    fn take_events(&mut self) {
        while let Some(event) = self.events.try_next() {
            self.on_event(&event.path);
        }
        self.has_ended |= self.session.has_changed().unwrap_or(true);
    }

    fn on_event(&mut self, path: &str) {
        let Some(below) = path.strip_prefix(&format!("{}/", self.layout.versions())) else {
            // The watch has overflowed, or the parent of the versions has changed.
            self.has_ended = true;
            return;
        };
        let digest = below.split_once('/').map_or(below, |(digest, _)| digest);
        let version = self.layout.version(digest);
        if version == parent(&self.member) {
            self.has_changed |= path == self.member;
        } else {
            self.stale.insert(version);
            self.has_changed = true;
        }
    }
}
